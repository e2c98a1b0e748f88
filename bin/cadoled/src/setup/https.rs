//! The certificate that the clients of a gateway or of the portal see.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use daemon::config::machine::check_https;
use os::ca::SelfSigned;

use super::document::Document;
use crate::ca::{CERTIFICATE_DAYS, DAY};
use crate::init::files::write_secret;

/// The name of a self-signed certificate in the directory of its daemon.
const SELF_SIGNED: &str = "self-signed.crt";

/// The options for HTTPS.
#[derive(Debug, Args)]
pub(super) struct Https {
    /// Your certificate for HTTPS, followed by its intermediate ones. It is copied. Without it, a self-signed one is made.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// The private key of that certificate.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
}

impl Https {
    pub(super) fn is_chosen(&self) -> bool {
        self.certificate.is_some()
    }

    /// Checks the files before anything is changed.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => check_https(("--certificate", certificate), ("--key", key)),
            _ => Ok(()),
        }
    }

    /// Puts a certificate and its key into `directory`, and names them in the configuration. A new configuration without the
    /// operator's own certificate gets a self-signed one for `names`. Returns whether a file has changed.
    pub(super) fn install(
        &self,
        config: &mut Document,
        directory: &Path,
        names: &[String],
    ) -> anyhow::Result<bool> {
        let mut has_changed = false;
        let certificate = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                has_changed |= copy(key, &directory.join("public.key"))?;
                has_changed |= copy(certificate, &directory.join("public.crt"))?;
                directory.join("public.crt")
            }
            _ if config.is_new() => {
                let made =
                    SelfSigned::new(names, DAY * CERTIFICATE_DAYS).context("cannot make a certificate")?;
                let certificate = directory.join(SELF_SIGNED);
                write_secret(&certificate.with_extension("key"), made.key_pem.as_bytes())?;
                write_secret(&certificate, made.certificate_pem.as_bytes())?;
                certificate
            }
            _ => return Ok(false),
        };
        config.set_path("https.certificate", &certificate)?;
        config.set_path("https.key", &certificate.with_extension("key"))?;
        Ok(has_changed)
    }
}

/// The file of the daemon's certificate, if that is the self-signed one.
pub(super) fn self_signed(config: &Document) -> Option<PathBuf> {
    config.path("https.certificate").filter(|path| path.ends_with(SELF_SIGNED))
}

/// The line that says how clients come to trust a self-signed certificate. `None` for any other certificate.
pub(super) fn advice(config: &Document) -> Option<String> {
    let file = self_signed(config)?;
    Some(format!(
        "its certificate is self-signed: give {} to its clients, or repeat this command with --certificate and --key",
        file.display()
    ))
}

/// Copies a file for this user alone, unless the copy has its content. Returns whether it has written.
pub(super) fn copy(from: &Path, to: &Path) -> anyhow::Result<bool> {
    let bytes = fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
    if fs::read(to).is_ok_and(|present| present == bytes) {
        return Ok(false);
    }
    write_secret(to, &bytes)?;
    Ok(true)
}
