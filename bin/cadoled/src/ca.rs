//! `cadoled ca`: the cluster's own certificates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use daemon::config::Log;
use daemon::logging::init_log;
use daemon::renewals::Renewals;
use daemon::runtime;
use daemon::signals::Signals;
use env::Clock;
use os::ca::{Authority, Token};
use proto::wire::Right;
use proto::{BucketName, Confinement, Identity, InvalidInput, NodeId, Timestamp, check_address};
use s3::access_keys::Preset;

use crate::config::Config;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The validity of a certificate, unless the operator chooses another.
pub(crate) const CERTIFICATE_DAYS: u32 = 825;

/// The subcommands of `cadoled ca`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create the cluster's CA. Do this once, on a machine that you keep safe.
    Init {
        /// Directory for ca.crt and ca.key.
        #[arg(long, default_value = "ca")]
        dir: PathBuf,
    },
    /// Issue a certificate. Its role determines what the holder may do.
    Issue(Issue),
    /// List the certificates that were issued from this directory, with their serial numbers.
    List {
        /// Directory of the CA.
        #[arg(long, default_value = "ca")]
        dir: PathBuf,
    },
    /// Print a token with which a new storage node gets its certificate. It works once, within 24 hours.
    Token {
        /// Directory of the CA.
        #[arg(long, default_value = "ca")]
        dir: PathBuf,
        /// The id of the node.
        #[arg(long)]
        node: NodeId,
        /// HOST:PORT at which the node reaches `cadoled ca serve`.
        #[arg(long)]
        address: String,
        /// Days until the certificate expires.
        #[arg(long, default_value_t = CERTIFICATE_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
    },
    /// Renew the certificates of daemons and redeem tokens, until stopped.
    Serve {
        /// Directory of the CA.
        #[arg(long, default_value = "ca")]
        dir: PathBuf,
        /// HOST:PORT on which to listen for TCP.
        #[arg(long)]
        listen: String,
        /// Also renew the reader of this name, with which a vault pulls from this cluster. May be repeated.
        #[arg(long, value_name = "NAME")]
        renew_reader: Vec<proto::OperatorName>,
    },
}

/// A certificate to issue.
#[derive(Debug, Args)]
pub struct Issue {
    /// Directory of the CA.
    #[arg(long, default_value = "ca")]
    dir: PathBuf,
    /// The role of the holder.
    #[arg(long)]
    role: RoleName,
    /// The id of the holder: a number for meta and node, the tenant's name for tenant and writer, else a name.
    #[arg(long)]
    id: String,
    /// Directory for the certificate and its key.
    #[arg(long, default_value = ".")]
    out: PathBuf,
    /// Days until the certificate expires.
    #[arg(long, default_value_t = CERTIFICATE_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
    #[command(flatten)]
    limits: Limits,
}

/// The limits of a service's certificate. They are those of `clusterctl s3 key add`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Limits, for the roles tenant and writer")]
struct Limits {
    /// Limit the certificate to this bucket.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Limit the certificate to objects whose keys begin with this prefix.
    #[arg(long, requires = "bucket")]
    prefix: Option<String>,
    /// Limit the certificate to these permissions. The default is full.
    #[arg(long, value_enum)]
    preset: Option<PresetName>,
    /// Also let the certificate set retentions and legal holds, as the preset full does.
    #[arg(long, requires = "preset")]
    lock: bool,
    /// Also let the certificate delete versions that have no lock, as the preset full can.
    #[arg(long, requires = "preset")]
    delete_versions: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum PresetName {
    /// Everything that the role allows, including the settings of buckets.
    Full,
    /// Read, write, delete and list.
    Backup,
    /// Read and list.
    Read,
}

impl Limits {
    /// `None` for a certificate that has all rights of its role.
    fn confinement(&self) -> anyhow::Result<Option<Confinement>> {
        let preset = match self.preset {
            None | Some(PresetName::Full) if self.bucket.is_none() => return Ok(None),
            None | Some(PresetName::Full) => Preset::Full,
            Some(PresetName::Backup) => Preset::Backup,
            Some(PresetName::Read) => Preset::Read,
        };
        let mut grant = preset.grant(self.bucket.as_ref(), self.prefix.as_deref().unwrap_or_default());
        if self.lock {
            grant.push_rights(Right::Lock);
        }
        if self.delete_versions {
            ensure!(
                grant.rights().any(|right| right == Right::Delete),
                "--delete-versions needs a preset that deletes: backup"
            );
            grant.push_rights(Right::DeleteVersions);
        }
        Ok(Some(Confinement::of_grant(&grant)?))
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RoleName {
    Meta,
    Node,
    Tenant,
    Gateway,
    Operator,
    Writer,
    Viewer,
    Reader,
    Importer,
}

impl Issue {
    fn identity(&self) -> Result<Identity, InvalidInput> {
        Ok(match self.role {
            RoleName::Meta => Identity::Meta(self.id.parse()?),
            RoleName::Node => Identity::Node(self.id.parse()?),
            RoleName::Tenant => Identity::Tenant(self.id.parse()?),
            RoleName::Gateway => Identity::Gateway(self.id.parse()?),
            RoleName::Writer => Identity::Writer(self.id.parse()?),
            RoleName::Viewer => Identity::Viewer(self.id.parse()?),
            RoleName::Reader => Identity::Reader(self.id.parse()?),
            RoleName::Importer => Identity::Importer(self.id.parse()?),
            RoleName::Operator => Identity::Operator(self.id.parse()?),
        })
    }
}

/// Carries out the command and returns the message for the user.
///
/// # Errors
///
/// When files exist already or cannot be written, or the CA cannot be read.
pub fn run(command: &Command) -> anyhow::Result<String> {
    match command {
        Command::Init { dir } => {
            Authority::init(dir)?;
            Ok(format!(
                "created {}: keep ca.key on a machine that you trust, and back it up\nnext: cadoled ca issue --dir {} --role operator --id YOUR-NAME",
                dir.display(),
                dir.display()
            ))
        }
        Command::List { dir } => {
            let mut lines = String::new();
            for (issued, confinement) in Authority::open(dir)?.issued_with_limits()? {
                lines += &format!("\n{}  {}  {}", issued.serial, issued.not_after, issued.identity);
                if let Some(confinement) = confinement {
                    lines += &format!(", limited to {confinement}");
                }
            }
            Ok(format!("{:32}  {:20}  holder{lines}", "serial", "ends"))
        }
        Command::Token { dir, node, address, days } => {
            check_address(address)?;
            Ok(Authority::open(dir)?.token(&Identity::Node(*node), address, DAY, DAY * *days)?.to_string())
        }
        Command::Serve { dir, listen, renew_reader } => {
            serve(Authority::open(dir)?.renewing_readers(renew_reader.clone()), listen)
                .map(|()| String::new())
        }
        Command::Issue(issue) => issue.run(),
    }
}

impl Issue {
    fn run(&self) -> anyhow::Result<String> {
        let identity = self.identity()?;
        let confinement = self.limits.confinement()?;
        let authority = Authority::open(&self.dir)?;
        // The file that is replaced counts too, since an authority may have kept no copy of it.
        let replaced =
            os::Certificate::open_confined(&os::CredentialPaths::of(&self.out, &identity).certificate);
        let mut earlier = authority.issued_with_limits().unwrap_or_default();
        earlier.extend(replaced);

        let (paths, limits) = match &confinement {
            Some(confinement) => {
                let issued = authority.issue_confined(&identity, confinement, DAY * self.days)?;
                (issued.write(&self.out)?, format!("\nit is limited to {confinement}"))
            }
            None => (issue_into(&authority, &identity, self.days, &self.out)?, String::new()),
        };
        let now = os::clock::OsClock::new().wall();
        let warning = still_valid(&earlier, (&identity, &confinement), &paths.certificate, now);
        Ok(format!("created {} and {}{limits}{warning}", paths.certificate.display(), paths.key.display()))
    }
}

/// The lines about the earlier certificates with this holder and these limits that have not expired; empty if there are none.
fn still_valid(
    earlier: &[(os::Certificate, Option<Confinement>)],
    (holder, confinement): (&Identity, &Option<Confinement>),
    new: &Path,
    now: Timestamp,
) -> String {
    let valid = earlier.iter().filter(|(known, _)| known.identity == *holder && known.not_after >= now);
    let (alike, others): (Vec<_>, Vec<_>) = valid.partition(|(_, limits)| limits == confinement);
    let ends: BTreeMap<_, _> = alike.iter().map(|(known, _)| (&known.serial, known.not_after)).collect();
    if ends.is_empty() {
        return String::new();
    }
    let lines: Vec<_> = ends.iter().map(|(serial, end)| format!("  {serial}  until {end}")).collect();
    // Certificates with other limits belong to other services, which a revocation of all would stop.
    let revocation = if others.is_empty() && confinement.is_none() {
        format!("clusterctl cert revoke-all {holder} --older-than {}", new.display())
    } else {
        "clusterctl cert revoke SERIAL".to_owned()
    };
    format!(
        "\nthese earlier certificates of {holder} stay valid, unless they were revoked:\n{}\n\
         to revoke them, once the new one is in use: {revocation}",
        lines.join("\n"),
    )
}

fn serve(authority: Authority, listen: &str) -> anyhow::Result<()> {
    init_log(&Log::default())?;
    let runtime = runtime()?;
    let _survives_hangups = Renewals::new(&runtime)?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind(listen)
            .await
            .with_context(|| format!("cannot listen on {listen}"))?;
        let mut signals = Signals::ready()?;
        tracing::info!(address = %listener.local_addr()?, "certificate authority started");
        tokio::select! {
            biased;
            () = signals.stop() => Ok(()),
            never = os::ca::serve(authority, listener) => match never {},
        }
    })
}

/// Gets the certificate of a node, and returns the message for the user.
///
/// # Errors
///
/// When the token is not for this node, or the authority refuses it.
pub fn join(file: &Path, token: &Path) -> anyhow::Result<String> {
    let config = Config::read(file)?;
    let text = os::text::read(token).context("cannot read the token file")?;
    let token: Token = text.parse().with_context(|| token.display().to_string())?;
    if config.node.map(|node| Identity::Node(node.id)).as_ref() != Some(&token.identity) {
        bail!("the token is for {}, but {} configures a different daemon", token.identity, file.display());
    }
    runtime()?.block_on(os::ca::join(&token, &config.tls))?;
    Ok(format!(
        "created {} for {}\nnext: cadoled config chown {file}, and systemctl enable --now cadole-node\n\
         or, without the packages: cadoled node --config {file}",
        config.tls.certificate.display(),
        token.identity,
        file = file.display()
    ))
}

/// Issues a certificate into a directory.
///
/// # Errors
///
/// When the files exist already or cannot be written.
pub fn issue_into(
    authority: &Authority,
    identity: &Identity,
    days: u32,
    out: &Path,
) -> anyhow::Result<os::CredentialPaths> {
    Ok(authority.issue(identity, DAY * days, &[])?.write(out)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the certificates of the same holder that have not expired are named.
    #[test]
    fn earlier_certificates_are_named() {
        let at = Timestamp::from_millis;
        let known = |holder: &str, serial, end_ms| os::Certificate {
            identity: holder.parse().unwrap(),
            serial: proto::Serial::new(&[serial; 4]),
            not_before: at(0),
            not_after: at(end_ms),
        };
        let all = [known("tenant/a", 0x41, 9), known("tenant/a", 0x42, 10), known("writer/a", 0x43, 10)];
        let mut all = Vec::from(all.map(|certificate| (certificate, None)));
        let holder = all[0].0.identity.clone();
        let text = |ms| still_valid(&all, (&holder, &None), Path::new("new.crt"), at(ms));
        assert_eq!(
            ["41414141", "42424242", "43434343"].map(|serial| text(10).contains(serial)),
            [false, true, false]
        );
        assert!(text(10).ends_with("clusterctl cert revoke-all tenant/a --older-than new.crt"));
        assert_eq!(text(11), "");

        all.push((known("tenant/a", 0x44, 10), Confinement::parse("rights=read").ok()));
        let beside_another_service = still_valid(&all, (&holder, &None), Path::new("new.crt"), at(10));
        assert!(
            !beside_another_service.contains("44444444") && !beside_another_service.contains("revoke-all")
        );
    }
}
