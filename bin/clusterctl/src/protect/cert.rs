//! `clusterctl cert`: revocation of certificates.

use std::path::Path;

use proto::Serial;
use proto::wire::change_request::Change;
use serde_json::json;

use super::approval;
use crate::Session;
use crate::output::note;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Revoke a certificate and its renewals permanently. Daemons refuse it within seconds, also on open connections.
    Revoke {
        /// The serial number, from `cadoled ca list` or from the audit; or the file of the certificate.
        certificate: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// List the serial numbers of revoked certificates.
    Revoked,
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Revoke { certificate, yes } => {
            let serial = if certificate.contains(['.', '/']) {
                let found = os::Certificate::open(Path::new(&certificate))?;
                note(&format!("this is a certificate of {}", found.identity));
                found.serial
            } else {
                let serial: Serial = certificate.parse()?;
                anyhow::ensure!(
                    serial.to_wire().len() == Serial::BYTES,
                    "a serial number has 32 digits: copy all of them, or name the file of the certificate"
                );
                serial
            };
            approval::request(session, Change::Revoke(serial.to_wire()), yes).await.map(drop)
        }
        Command::Revoked => {
            let admin = session.admin().await?;
            // Only the leader answers this, and then the next question, too.
            admin.tasks().await?;
            let serials: Vec<_> = admin
                .cluster_info()
                .await?
                .revoked
                .iter()
                .map(|serial| Serial::new(serial).to_string())
                .collect();
            session.format.print(&json!(serials), || {
                if serials.is_empty() { "no certificate is revoked".to_owned() } else { serials.join("\n") }
            });
            Ok(())
        }
    }
}
