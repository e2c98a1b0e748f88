//! The portal of a development cluster, and the links that sign in without an identity provider.
//!
//! ```text
//! DIR/portal/  portal.toml  log  pid
//! ```

use std::fs;
use std::net::TcpStream;
use std::path::Path;

use anyhow::Context;
use keys::SealingKeyRing;
use launcher::{Daemon, Layout, PORTAL, ports, read_toml, write_toml};
use proto::wire::PortalRole;

use super::{Access, TENANT, bootstrap};

/// The people as whom developers sign in, with their roles.
const PEOPLE: [(&str, PortalRole, &str); 2] = [
    ("Camille Martin", PortalRole::Administrator, "an administrator"),
    ("Dominique Petit", PortalRole::Member, "a member"),
];

/// A portal whose files exist.
pub(super) struct Portal {
    address: String,
    /// A paragraph with the links.
    pub(super) links: String,
}

impl Portal {
    /// Configures the portal and the gateway's API for it, unless that is done. New links replace those of the last start.
    pub(super) async fn prepare(dir: &Path, layout: &Layout, access: &Access) -> anyhow::Result<Self> {
        let address = configure(dir, layout, access)?;
        let ring = SealingKeyRing::parse(&os::text::read(&dir.join(&access.gateway).join("sealing.key"))?)?;
        let cluster = bootstrap::connect(dir, layout).await?;
        let mut links = "or open the tenant's portal in a browser on this machine:\n".to_owned();
        for (name, role, label) in PEOPLE {
            let secret =
                s3::portal::add_developer(cluster.env(), &cluster, &ring, &TENANT.parse()?, name, role)
                    .await?;
            links += &format!("  http://{address}/development?secret={secret}  as {label}\n");
        }
        Ok(Self { address, links: links + "\n" })
    }

    pub(super) fn is_served(&self) -> bool {
        TcpStream::connect(&self.address).is_ok()
    }
}

/// Returns the portal's address.
fn configure(dir: &Path, layout: &Layout, access: &Access) -> anyhow::Result<String> {
    let [own_file, gateway_file] = [PORTAL, &access.gateway].map(|name| Daemon::new(dir, name).config());
    if own_file.exists() {
        return listen(&read_toml(&own_file)?.into());
    }
    // The gateway may not hold its own port yet.
    let free = ports::free(0, 3)?.into_iter().map(|port| format!("127.0.0.1:{port}"));
    let mut free = free.filter(|address| *address != access.address);
    let (address, mut api) = free.next().zip(free.next()).context("no port is free")?;
    if let Some(section) = read_toml(&gateway_file)?.get("portal") {
        api = listen(section)?;
    } else {
        let text = os::text::read(&gateway_file)?;
        fs::write(&gateway_file, format!("{text}\n[portal]\nlisten = \"{api}\"\ndevelopment = true\n"))?;
    }
    let [url, api, s3_url] = [&address, &api, &access.address].map(|address| format!("http://{address}"));
    let config = toml::toml! {
        listen = (address.clone())
        url = url
        gateways = [api]
        s3_url = s3_url
        development = true
    };
    fs::create_dir_all(dir.join(PORTAL))?;
    write_toml(&own_file, &config)?;
    layout.pass_on_log_filter(dir, &Daemon::new(dir, PORTAL))?;
    Ok(address)
}

fn listen(section: &toml::Value) -> anyhow::Result<String> {
    Ok(section.get("listen").and_then(toml::Value::as_str).context("the key `listen` is missing")?.to_owned())
}
