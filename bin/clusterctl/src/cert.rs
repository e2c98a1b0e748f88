//! `clusterctl cert`: revocation of certificates.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use env::Clock;
use proto::wire::change_request::Change;
use proto::{Identity, Serial, Timestamp, wire};
use serde::Serialize;

use crate::shared::approval;
use crate::shared::arguments::parse_time;
use crate::shared::output::{count, note};
use crate::shared::session::Session;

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
    /// Revoke all certificates that were issued to a holder so far, and their renewals. Later ones are valid.
    RevokeAll {
        /// For example tenant/dijon, writer/dijon, gateway/s3-1 or operator/alice.
        holder: Identity,
        /// Only the certificates that were issued until this time.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Option<Timestamp>,
        /// Only the certificates that were issued before this one.
        #[arg(long = "older-than", alias = "keep", value_name = "FILE", conflicts_with = "until")]
        keep: Option<PathBuf>,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// List the serial numbers of revoked certificates.
    Revoked {
        /// List the holders whose certificates are revoked up to a time instead.
        #[arg(long)]
        holders: bool,
    },
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Revoke { certificate, yes } => {
            let serial = if certificate.contains(['.', '/']) {
                let os::Certificate { identity: holder, serial, .. } =
                    os::Certificate::open(Path::new(&certificate))?;
                session.check_owner("the certificate", tenant_of(&holder))?;
                note(&format!(
                    "this is a certificate of {holder}. Any other one stays valid, also an earlier one that this file \
                     has replaced; to revoke them all: clusterctl cert revoke-all {holder}"
                ));
                serial
            } else {
                let serial: Serial = certificate.parse()?;
                session.check_owner("a serial number", None)?;
                ensure!(
                    serial.to_wire().len() == Serial::BYTES,
                    "a serial number has 32 digits: copy all of them, or name the file of the certificate"
                );
                serial
            };
            approval::request(session, Change::Revoke(serial.to_wire()), yes).await.map(drop)
        }
        Command::RevokeAll { holder, until, keep, yes } => {
            session.check_owner(&holder.to_string(), tenant_of(&holder))?;
            let until_ms = match (until, keep) {
                (Some(until), _) => until.as_millis(),
                (None, Some(file)) => before(&os::Certificate::open(&file)?, &holder)?,
                // A revocation is permanent, so one clock that is ahead must not date it.
                (None, None) => {
                    let admin = session.admin().await?;
                    if let Some(name) = tenant_of(&holder) {
                        let exists = admin.tenants().await?.iter().any(|tenant| tenant.name == name);
                        ensure!(
                            exists,
                            "there is no tenant {name}: correct the name, or add --until for a deleted tenant"
                        );
                    }
                    let cluster_time_ms = admin.status().await?.cluster_time_ms;
                    cluster_time_ms.min(os::clock::OsClock::new().wall().as_millis())
                }
            };
            let revoke = wire::RevokeHolder { identity: holder.to_string(), until_ms };
            approval::request(session, Change::RevokeHolder(revoke), yes).await.map(drop)
        }
        Command::Revoked { holders } => list(session, holders).await,
    }
}

fn tenant_of(holder: &Identity) -> Option<&str> {
    match holder {
        Identity::Tenant(name) | Identity::Writer(name) => Some(name.as_str()),
        _ => None,
    }
}

/// The last millisecond before a certificate of this holder was issued.
fn before(kept: &os::Certificate, holder: &Identity) -> anyhow::Result<u64> {
    ensure!(
        kept.identity == *holder,
        "--older-than names a certificate of {}, not of {holder}",
        kept.identity
    );
    let issued_ms = kept.serial.issued().as_millis();
    ensure!(
        issued_ms > 0,
        "--older-than needs a certificate from cadoled 0.3.0 or later: issue one with `{}`",
        holder.issue_command()
    );
    Ok(issued_ms - 1)
}

async fn list(session: &Session, holders: bool) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    // Only the leader answers this, and then the next question, too.
    admin.tasks().await?;
    let wire::ClusterInfoReply { revoked, revoked_holders, .. } = admin.cluster_info().await?;
    if holders {
        let entry = |(holder, ms): (&String, &u64)| HolderJson { holder: holder.clone(), until_ms: *ms };
        let line =
            |(holder, ms): (&String, &u64)| format!("{holder}  issued until {}", Timestamp::from_millis(*ms));
        let lines = Vec::from_iter(revoked_holders.iter().map(line));
        let reply = Vec::from_iter(revoked_holders.iter().map(entry));
        session.format.print(&reply, || lines_or(&lines, "no holder is revoked"));
        return Ok(());
    }
    if !revoked_holders.is_empty() {
        let holders = count(revoked_holders.len() as u64, "holder");
        note(&format!(
            "the certificates of {holders} are revoked up to a time: clusterctl cert revoked --holders"
        ));
    }
    let serials: Vec<_> = revoked.iter().map(|serial| Serial::new(serial).to_string()).collect();
    let none =
        if revoked_holders.is_empty() { "no certificate is revoked" } else { "no serial number is revoked" };
    session.format.print(&serials, || lines_or(&serials, none));
    Ok(())
}

/// A holder whose certificates are revoked if they were issued until a time.
#[derive(Serialize)]
struct HolderJson {
    holder: String,
    until_ms: u64,
}

fn lines_or(lines: &[String], if_empty: &str) -> String {
    if lines.is_empty() { if_empty.to_owned() } else { lines.join("\n") }
}
