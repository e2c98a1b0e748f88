//! `clusterctl meta restore` and `clusterctl meta recover`.
//!
//! Both write the data directory of a stopped server, and speak with that server's certificate. No call of the cluster can do
//! this, so an operator's certificate cannot roll the metadata back.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use backup::losses::{self, Losses};
use env::rpc::{Caller, Local};
use env::{Clock, Env};
use meta::raft::Restore;
use os::file::directory_of;
use os::kv::OsKvs;
use os::{CredentialPaths, Host, HostOptions};
use proto::text::hex;
use proto::{ClusterId, MetaId, NodeId, wire};
use serde::{Deserialize, Serialize};

use super::discarded::DiscardedJson;
use super::place::Chain;
use super::removals::{Removals, RemovalsJson};
use super::{KeyFile, discarded};
use crate::meta::parse_member;
use crate::shared::exposure::{self, PublicJson};
use crate::shared::output::{Format, count, line, size, time};
use crate::shared::progress;
use crate::shared::question::ask;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct FromBackup {
    /// The directory of the backups, or the last backup to use.
    from: PathBuf,
    #[command(flatten)]
    key: KeyFile,
    /// Let the tenants that newer backups show as removed return with their credentials. The newer backups are not read.
    #[arg(long)]
    revive_removed: bool,
    /// A directory with space for the metadata of the newest backup, if an older one is restored.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    scratch: PathBuf,
    #[command(flatten)]
    server: Server,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Server {
    /// The configuration file of the stopped metadata server on this machine.
    #[arg(long, value_name = "FILE", default_value = "/etc/cadole/meta.toml")]
    server: PathBuf,
    /// All future members as ID=HOST:PORT, this server included. Default: the former members, at their former addresses.
    #[arg(value_parser = parse_member)]
    members: Vec<wire::Member>,
    /// Discard this entry of the log and all later ones. This is the last resort when no server can apply the entry.
    #[arg(long, value_name = "INDEX")]
    before_entry: Option<u64>,
    /// Only show what would be lost.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// The flags with which `recover` restores the metadata.
#[derive(Debug, clap::Args)]
pub(crate) struct Backups {
    /// If no metadata service answers: restore the newest backup in this directory, for the stopped server on this machine.
    #[arg(long, value_name = "DIR")]
    backups: Option<PathBuf>,
    #[command(flatten)]
    key: KeyFile,
    /// With --backups: the configuration file of that server.
    #[arg(long, value_name = "FILE", default_value = "/etc/cadole/meta.toml")]
    server: PathBuf,
}

impl Backups {
    /// Returns false if the operator has named no backups.
    pub(crate) async fn restore(&self, session: &Session, dry_run: bool, yes: bool) -> anyhow::Result<bool> {
        let Some(from) = self.backups.clone() else { return Ok(false) };
        let server =
            Server { server: self.server.clone(), members: Vec::new(), before_entry: None, dry_run, yes };
        // The newest backup needs no scratch space.
        let arguments = FromBackup {
            from,
            key: self.key.clone(),
            revive_removed: false,
            scratch: PathBuf::new(),
            server,
        };
        restore(session, &arguments).await.map(|()| true)
    }
}

/// The keys of a server's configuration that a restore needs.
#[derive(Deserialize)]
struct Config {
    tls: CredentialPaths,
    meta: Meta,
}

#[derive(Deserialize)]
struct Meta {
    id: MetaId,
    data: PathBuf,
}

/// A state that is built, and not yet in use.
struct Prepared {
    restore: Restore<OsKvs>,
    /// The time up to which it has all changes, if that is not its cluster time.
    time_ms: Option<u64>,
    removals: Removals,
}

pub(super) async fn restore(session: &Session, arguments: &FromBackup) -> anyhow::Result<()> {
    let (key, chain) = (arguments.key.read()?, Chain::find(session, &arguments.from, false).await?);
    arguments
        .server
        .run(session, async |stores, id| {
            let mut restore = Restore::empty(stores, id).await?;
            let end = arguments.server.before_entry;
            restore.end_before(end);
            let time_ms = chain.restore_into(&mut restore, &key).await?;
            let removals = match chain.newer().await?.filter(|_| !arguments.revive_removed) {
                Some(newest) => Removals::find(&mut restore, &newest, &key, &arguments.scratch).await?,
                None => Removals::default(),
            };
            Ok(Prepared { restore, time_ms: end.is_none().then_some(time_ms), removals })
        })
        .await
}

pub(super) async fn recover(session: &Session, server: &Server) -> anyhow::Result<()> {
    server
        .run(session, async |stores, id| {
            let restore = Restore::survivor(stores, id, server.before_entry).await?;
            Ok(Prepared { restore, time_ms: None, removals: Removals::default() })
        })
        .await
}

impl Server {
    async fn run(
        &self,
        session: &Session,
        prepare: impl AsyncFnOnce(OsKvs, MetaId) -> anyhow::Result<Prepared>,
    ) -> anyhow::Result<()> {
        let Config { tls, meta: Meta { id, data } } = self.config()?;
        let host = Host::start(HostOptions::new(tls.credentials()?))?;
        let owner = data.ancestors().find_map(|path| fs::metadata(path).ok());
        let done = async {
            let prepared = prepare(OsKvs::new(Some(data.clone())), id).await.map_err(|error| {
                if is_locked(&error) { error.context("stop this metadata server first") } else { error }
            })?;
            self.finish(session, &host, id, prepared).await
        };
        let done = done.await;
        // Even a dry run leaves new files, which the daemon's user must be able to open.
        if let Some(owner) = owner.filter(|_| rustix::process::geteuid().is_root() && data.exists()) {
            hand_over(&data, &owner)
                .with_context(|| format!("cannot give {} back to its owner", data.display()))?;
        }
        done
    }

    fn config(&self) -> anyhow::Result<Config> {
        let file = self.server.display();
        let text = os::text::read(&self.server).with_context(|| {
            format!("cannot read {file}: specify the server's configuration with --server")
        })?;
        let mut config: Config = toml::from_str(&text).map_err(|error| {
            let problem = os::text::typographic_mistake(&text).unwrap_or_else(|| error.message().to_owned());
            anyhow!("{file} is not the configuration of a metadata server: {problem}")
        })?;
        for path in
            [&mut config.tls.ca, &mut config.tls.certificate, &mut config.tls.key, &mut config.meta.data]
        {
            *path = directory_of(&self.server).join(&*path);
        }
        Ok(config)
    }

    async fn finish(
        &self,
        session: &Session,
        host: &Host,
        id: MetaId,
        Prepared { mut restore, time_ms, removals }: Prepared,
    ) -> anyhow::Result<()> {
        let (members, state) = (restore.members(&self.members)?, restore.replica()?);
        let discarded = restore.discarded()?;
        let last_entry = restore.next_index()?.saturating_sub(1);
        let time_ms = time_ms.unwrap_or_else(|| state.read_memory(|state| state.cluster_time().as_millis()));
        let totals = state.read_memory(|state| state.totals().clone());
        let caller = Caller::new(host.clone(), Local::new());
        caller.local().join(ClusterId::from_wire(&totals.cluster_id)?)?;
        let spinner = progress::spinner("comparing the state with the storage nodes");
        let losses = losses::find(&caller, &state).await?;
        spinner.finish_and_clear();
        let public = state.read(|state, kv| state.public_buckets(kv))?;
        let listed: Vec<String> =
            members.iter().map(|member| format!("{}={}", member.id, member.address)).collect();
        if session.format == Format::Text {
            line(&plan(&totals, time_ms, &listed, &losses));
            line(&format!("log      up to entry {last_entry}"));
            for text in removals.text() {
                line(&text);
            }
            for (tenant, bucket) in &public {
                let warning = exposure::warning(&format!("{tenant}/{}", bucket.name), bucket);
                if let Some(text) = warning {
                    line(&format!("warning  {text}"));
                }
            }
            if let Some(discarded) = &discarded {
                line(&discarded::text(discarded));
            }
        }
        if !self.dry_run {
            for member in members.iter().filter(|member| member.id != id.0) {
                losses::check_empty(&caller, member).await?;
            }
            ask(session, self.yes, "discard these changes, and continue from this state?", "add --yes")?;
            restore.finish(&self.members, host.clock().wall()).await?;
        }
        let json = RestoreJson {
            cluster_id: hex(&totals.cluster_id),
            time_ms,
            objects: totals.objects,
            members: listed,
            extents_lost: losses.extents,
            bytes_lost: losses.bytes,
            map_changed: losses.has_map_changed,
            silent_nodes: losses.silent_nodes.clone(),
            groups_unknown: losses.groups_unknown,
            extents_recoded: losses.recoded,
            done: !self.dry_run,
            last_entry,
            discarded: discarded.as_ref().map(discarded::to_json),
            removals: removals.to_json(),
            public_buckets: Vec::from_iter(public.iter().map(|(tenant, bucket)| PublicBucketJson {
                tenant: tenant.clone(),
                bucket: bucket.name.clone(),
                public: exposure::to_json(bucket),
            })),
        };
        session.format.print(&json, || match self.dry_run {
            true => "nothing was changed".to_owned(),
            false => format!(
                "meta-{id} has this state now. Next:\n  systemctl start cadole-meta\n  systemctl restart cadole-node    # on each storage \
                 node\n  clusterctl recover               # brings back the later changes; with a vault, add --from vault.toml\n\
                 Keep the gateways stopped until that is done. If a sealing key is newer than this state, repair the keys first."
            ),
        });
        Ok(())
    }
}

/// The reply of `meta restore` and `meta recover`.
#[derive(Serialize)]
struct RestoreJson {
    cluster_id: String,
    time_ms: u64,
    objects: u64,
    members: Vec<String>,
    extents_lost: u64,
    bytes_lost: u64,
    map_changed: bool,
    silent_nodes: Vec<NodeId>,
    groups_unknown: u64,
    extents_recoded: u64,
    done: bool,
    last_entry: u64,
    discarded: Option<DiscardedJson>,
    removals: RemovalsJson,
    public_buckets: Vec<PublicBucketJson>,
}

/// A bucket that is public in the restored state.
#[derive(Serialize)]
struct PublicBucketJson {
    tenant: String,
    bucket: String,
    public: PublicJson,
}

fn plan(totals: &wire::Totals, time_ms: u64, members: &[String], losses: &Losses) -> String {
    let mut lines = vec![
        format!("cluster  {}", hex(&totals.cluster_id)),
        format!("state    of {}: {}, {}", time(time_ms), count(totals.objects, "object"), size(totals.object_bytes)),
        format!("members  {}", members.join(" ")),
        "lost     every later change: puts, deletes, locks, access keys, revocations, freezes, removals of tenants, counted traffic and audit log records".to_owned(),
        match losses.extents {
            0 => "         no newer extent was found in the groups that this state knows; objects of up to 4 KiB leave no trace there".to_owned(),
            extents => format!(
                "         the disks have {} with about {} that this state lacks; for 7 days, `clusterctl meta salvage` can take them back",
                count(extents, "extent"),
                size(losses.bytes)
            ),
        },
    ];
    if losses.has_map_changed {
        lines.push(
            "         the cluster map has changed since: newer groups may have more, and the scrub repairs slots that have moved"
                .to_owned(),
        );
    }
    // The state does not know the groups of a newer profile, so their extents are not counted.
    if losses.recoded > 0 || losses.has_map_changed {
        lines.push(format!(
            "recoded  {} in the groups that this state knows; newer groups are not counted. If data was recoded and this backup is older than those that `meta backup` \
             keeps, `clusterctl meta salvage` has to rebuild that data within 7 days: see \"Backups\" in docs/operators/routine/change-the-erasure-code.md",
            count(losses.recoded, "extent")
        ));
    }
    if !losses.silent_nodes.is_empty() || losses.groups_unknown > 0 {
        let (nodes, groups) =
            (count(losses.silent_nodes.len() as u64, "node"), count(losses.groups_unknown, "group"));
        lines.push(format!("unknown  {nodes} did not answer, and {groups} could not be compared"));
    }
    lines.join("\n")
}

/// Gives a tree to the owner of another file.
fn hand_over(path: &Path, owner: &fs::Metadata) -> std::io::Result<()> {
    std::os::unix::fs::chown(path, Some(owner.uid()), Some(owner.gid()))?;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => hand_over(&entry.path(), owner)?,
            false => lchown(entry.path(), Some(owner.uid()), Some(owner.gid()))?,
        }
    }
    Ok(())
}

/// Whether another process has a store open.
fn is_locked(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<std::io::Error>()
        .is_some_and(|error| error.kind() == std::io::ErrorKind::ResourceBusy)
}
