//! The S3 gateway of a development cluster, and the settings of its clients.
//!
//! ```text
//! DIR/s3-1/  s3.toml  sealing.key  env  log  pid
//! ```

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keys::SealingKeyRing;
use launcher::{Layout, S3Gateway, ports};
use os::rng::OsRng;
use proto::wire::AccessKey;
use s3::access_keys::{self, Preset};

use super::{BUCKET, PROFILE, SAMPLE, TENANT, bootstrap, word};

/// The name of the gateway.
const NAME: &str = "s3-1";

/// The data that S3 clients need to reach the cluster.
#[derive(Clone, Debug)]
pub struct Access {
    /// The name of the gateway's daemon.
    pub gateway: String,
    /// `host:port` of the gateway.
    pub address: String,
    /// A shell file that sets the environment variables of S3 clients.
    pub variables: PathBuf,
}

/// If the user creates a bucket with this name, its objects are public.
const PUBLIC: &str = "website";

impl Access {
    /// The path of [`Self::variables`] for the cluster in `dir`.
    pub fn variables_in(dir: &Path) -> PathBuf {
        dir.join(NAME).join("env")
    }

    /// Creates the gateway's files and its first access key, unless they exist.
    ///
    /// # Errors
    ///
    /// When files cannot be written, or the cluster does not answer.
    pub async fn open_or_make(dir: &Path, layout: &Layout) -> anyhow::Result<Self> {
        let variables = Self::variables_in(dir);
        let known = layout.gateways.first().filter(|_| variables.exists());
        let address = match known {
            Some(gateway) => gateway.address.clone(),
            None => make(dir, layout, &variables).await.context("the S3 gateway cannot be set up")?,
        };
        Ok(Self { gateway: NAME.to_owned(), address, variables })
    }

    /// Creates the files of a vault's gateway, unless they exist. It has the sealing key and the access key of the source.
    pub(super) fn of_vault(dir: &Path, layout: &Layout, source: &Path) -> anyhow::Result<Self> {
        let variables = Self::variables_in(dir);
        let address = if let Some(gateway) = layout.gateways.first().filter(|_| variables.exists()) {
            gateway.address.clone()
        } else {
            let original =
                Layout::open(source)?.gateways.into_iter().next().context("the source has no S3 gateway")?;
            let read = |name: &str| {
                let file = source.join(NAME).join(name);
                fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
            };
            let address = configure(dir, layout, &read("sealing.key")?)?;
            fs::write(&variables, read("env")?.replace(&original.address, &address))?;
            address
        };
        Ok(Self { gateway: NAME.to_owned(), address, variables })
    }

    /// Returns true if the gateway accepts connections.
    pub fn is_served(&self) -> bool {
        TcpStream::connect(&self.address).is_ok()
    }

    /// Example commands that use the gateway. `aws` before 2.13 ignores the variable for the endpoint and would contact
    /// Amazon.
    pub fn commands(&self) -> String {
        format!(
            "or, with tools for S3:\n\
             \x20 . {}\n\
             \x20 aws --endpoint-url http://{} s3 cp {SAMPLE} s3://{BUCKET}/\n\
             \x20 rclone ls cadole:{BUCKET}\n\n",
            word(&self.variables),
            self.address
        )
    }
}

/// Writes the files of the gateway itself, and returns its address.
fn configure(dir: &Path, layout: &Layout, sealing: &str) -> anyhow::Result<String> {
    let address = ports::free_address()?;
    let gateway = S3Gateway { name: NAME.to_owned(), address: address.clone() };
    let daemon = layout.installer(dir)?.gateway(&gateway, PROFILE, "sealing.key")?;
    daemon.set(&format!("public = ['{TENANT}/{PUBLIC}']"))?;
    layout.pass_on_log_filter(dir, &daemon)?;
    fs::write(dir.join(NAME).join("sealing.key"), sealing)?;
    let operators = Layout::clusterctl_config(dir);
    let text = fs::read_to_string(&operators)?;
    if !text.contains("[s3]") {
        fs::write(&operators, format!("{text}\n[s3]\nsealing_key = \"{NAME}/sealing.key\"\n"))?;
    }
    let mut layout = layout.clone();
    layout.gateways = vec![gateway];
    layout.save(dir)?;
    Ok(address)
}

/// Writes all files, creates an access key and returns the address.
async fn make(dir: &Path, layout: &Layout, variables: &Path) -> anyhow::Result<String> {
    let rng = OsRng::new();
    // An interrupted attempt may have sealed the tenant's key already.
    let earlier = os::text::read(&dir.join(NAME).join("sealing.key")).ok();
    let ring = earlier
        .and_then(|text| SealingKeyRing::parse(&text).ok())
        .unwrap_or_else(|| SealingKeyRing::generate(&rng));
    let address = configure(dir, layout, &ring.text())?;
    let (id, secret) = access_keys::random(&rng);
    let grants = vec![Preset::Full.grant(None, "")];
    let key = AccessKey { id: id.clone(), tenant: TENANT.to_owned(), grants, ..AccessKey::default() };
    let cluster = bootstrap::connect(dir, layout).await?;
    cluster.admin().add_access_key(access_keys::seal(&cluster, &ring, key, &secret).await?).await?;
    // This file is written last. If it is missing, the next start repeats all steps.
    let remote = "RCLONE_CONFIG_CADOLE";
    let text = format!(
        "export AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret} AWS_DEFAULT_REGION=us-east-1\n\
         export AWS_ENDPOINT_URL=http://{address} AWS_EC2_METADATA_DISABLED=true\n\
         export {remote}_TYPE=s3 {remote}_PROVIDER=Other {remote}_ENV_AUTH=true {remote}_ENDPOINT=http://{address}\n"
    );
    fs::write(variables, text)?;
    Ok(address)
}
