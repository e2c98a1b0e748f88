//! The file that describes the source. Nothing comes from the environment, or from the files of other S3 clients.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use reqwest::Url;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Config {
    pub(super) endpoint: String,
    pub(super) region: Option<String>,
    pub(super) access_key: String,
    pub(super) secret_key: String,
    pub(super) session_token: Option<String>,
    pub(super) ca: Option<PathBuf>,
    #[serde(default)]
    virtual_hosts: bool,
    #[serde(default)]
    pub(super) opaque_etags: bool,
}

impl Config {
    pub(super) fn open(file: &Path) -> anyhow::Result<Self> {
        let text = os::text::read(file).context("cannot be read")?;
        // The full text of the parser's error quotes the line, which may have the secret.
        let mut config: Self = toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let plain = format!("line {}: {}", before.split('\n').count(), error.message());
            anyhow!(os::text::typographic_mistake(&text).unwrap_or(plain))
        })?;
        os::text::resolve(file.parent().unwrap_or(file), config.ca.iter_mut().map(|ca| ("ca", ca)))?;
        for (name, value) in [
            ("access_key", Some(&config.access_key)),
            ("region", config.region.as_ref()),
            ("session_token", config.session_token.as_ref()),
        ] {
            ensure!(
                value.is_none_or(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic())),
                "{name} is empty, or has a space or a character outside ASCII"
            );
        }
        Ok(config)
    }

    /// The address of a bucket, without a slash at its end.
    pub(super) fn address_of(&self, bucket: &str) -> anyhow::Result<String> {
        let is_bare = |url: &Url| url.as_str() == format!("{}/", url.origin().ascii_serialization());
        let url =
            Url::parse(&self.endpoint).ok().filter(|url| url.scheme().starts_with("http") && is_bare(url));
        let url = url.context("endpoint must look like https://minio.example:9000, without a bucket")?;
        ensure!(
            self.ca.is_none() || url.scheme() == "https",
            "ca is set, but endpoint does not begin with https"
        );
        if !self.virtual_hosts {
            return Ok(format!("{url}{bucket}"));
        }
        ensure!(
            url.domain().is_some(),
            "virtual_hosts needs an endpoint with a name instead of an IP address"
        );
        Ok(format!("{}://{bucket}.{}", url.scheme(), url.authority()))
    }
}
