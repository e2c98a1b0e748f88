//! The cluster under test, and its operator.

mod machine;
pub(crate) mod network;
mod setup;
mod volume;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use launcher::Installer;
use load::Promise;
use os::Host;
use proto::wire;
use tokio::runtime::Handle;

use crate::journal::{Health, Journal};
use crate::schedule::{NODES, RACKS, Victim};
use crate::system::{retry, run, words};
pub(crate) use machine::{Machine, Role};
pub(crate) use setup::{GRACE, GUEST, SECRET, TENANT, VALIDITY, access_key};
pub(crate) use volume::Volume;

/// The longest time for healing, or for a command. It is generous, since no verdict may depend on the machine's speed.
pub(crate) const DEADLINE: Duration = Duration::from_secs(240);

/// The places of the machines. Each of the three has two storage nodes and a metadata server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Racks,
    /// Each node has a rack of its own at its site.
    Sites,
}

impl Layout {
    /// The first profile, and the one of recodings. Each name has the form `rs-K-M`.
    pub(crate) fn profiles(self) -> [&'static str; 2] {
        match self {
            Self::Racks => ["rs-4-2", "rs-3-2"],
            Self::Sites => ["rs-3-3", "rs-2-3"],
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) layout: Layout,
    pub(crate) dir: PathBuf,
    /// The directory of the current programs.
    pub(crate) programs: PathBuf,
    pub(crate) machines: Vec<Machine>,
    pub(crate) is_isolated: bool,
    pub(crate) journal: Arc<Journal>,
    pub(crate) runtime: Handle,
    installer: Installer,
    operator: std::sync::OnceLock<client::Cluster<Host>>,
    /// The id of the last known leader.
    leader: AtomicU64,
}

impl Cluster {
    /// All machines of a role, also those that are out of service.
    pub(crate) fn of(&self, role: Role) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(move |machine| machine.role == role)
    }

    /// The machines that a victim stands for now. They are always in the same order, in which faults claim them.
    pub(crate) fn select(&self, victim: Victim) -> Vec<&Machine> {
        let metas = || self.of(Role::Meta).filter(|meta| meta.is_in_service());
        match victim {
            Victim::Leader => {
                Vec::from_iter(metas().max_by_key(|meta| meta.id() == self.leader.load(Ordering::SeqCst)))
            }
            Victim::Meta(index) => Vec::from_iter(metas().nth(index)),
            Victim::Node(index) => Vec::from_iter(self.of(Role::Node).nth(index)),
            Victim::Gateway(index) => Vec::from_iter(self.of(Role::Gateway).nth(index)),
            Victim::Rack(index) => {
                let nodes = self.of(Role::Node).skip(index * NODES / RACKS).take(NODES / RACKS);
                metas().nth(index).into_iter().chain(nodes).collect()
            }
            Victim::Metas => metas().collect(),
            Victim::Nodes => self.of(Role::Node).collect(),
            Victim::All => self.machines.iter().collect(),
        }
    }

    /// Runs `clusterctl` once.
    pub(crate) fn clusterctl(&self, line: &str) -> anyhow::Result<()> {
        let mut command = words(&format!("timeout --foreground {}", DEADLINE.as_secs()));
        command
            .arg(self.programs.join("clusterctl"))
            .args(["--config", "operator.toml"])
            .args(line.split(' '));
        // Variables of the user could name another cluster.
        let result = run(command
            .current_dir(&self.dir)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path))));
        let outcome = result.as_ref().map_or_else(ToString::to_string, |()| "done".to_owned());
        self.journal.note(&format!("clusterctl {line}: {outcome}"));
        result
    }

    /// Repeats a command until it succeeds, as the manual tells operators to do after an interruption.
    pub(crate) fn operate(&self, line: &str) -> anyhow::Result<()> {
        retry(DEADLINE, || self.clusterctl(line))
            .map_err(|error| Promise::PROCEDURES.broken(format!("clusterctl {line}: {error:#}")).into())
    }

    /// Repeats the first rotation until the shared file has retired its key. A further repeat would begin another rotation.
    pub(crate) fn rotate_first_key(&self) -> anyhow::Result<()> {
        let attempt = || {
            let is_done = std::fs::read_to_string(self.dir.join("sealing.key"))?.contains("retired");
            self.clusterctl(if is_done { "s3 sealing-key status" } else { "s3 sealing-key rotate --yes" })
        };
        retry(DEADLINE, attempt)
            .map_err(|error| Promise::PROCEDURES.broken(format!("the rotation: {error:#}")).into())
    }

    fn admin(&self) -> anyhow::Result<client::Admin<os::Host>> {
        Ok(self.operator.get().context("the cluster is not founded")?.admin())
    }

    pub(crate) fn status(&self) -> anyhow::Result<wire::GetStatusReply> {
        let status = self.runtime.block_on(self.admin()?.status())?;
        self.leader.store(status.leader_id, Ordering::SeqCst);
        Ok(status)
    }

    /// The profile of the first bucket.
    pub(crate) fn profile(&self) -> anyhow::Result<String> {
        let tenant = self.operator.get().context("the cluster is not founded")?.tenant(TENANT.parse()?);
        Ok(self.runtime.block_on(tenant.bucket("plain".parse()?).settings())?.profile)
    }

    pub(crate) fn tasks(&self) -> anyhow::Result<wire::ListTasksReply> {
        Ok(self.runtime.block_on(self.admin()?.tasks())?)
    }

    /// Waits until all daemons and disks answer, and no shard is missing or misplaced.
    pub(crate) fn wait_until_whole(&self) -> anyhow::Result<()> {
        retry(DEADLINE, || check_whole(&self.status()?)).map_err(|error| {
            Promise::HEALS.broken(format!("after {DEADLINE:?} without faults: {error:#}")).into()
        })
    }

    /// Starts the daemons that have ended by themselves, and records the health.
    pub(crate) fn watch(&self) {
        for error in self.machines.iter().filter_map(|machine| machine.supervise().err()) {
            self.journal.report(Promise::NO_CRASH.broken(format!("{error:#}")));
        }
        let asked = self.journal.now();
        let health = match self.status() {
            Err(_) => Health::NoLeader,
            Ok(status) if status.bytes_unreadable > 0 => Health::Unreadable,
            Ok(status) => check_whole(&status).map_or(Health::Degraded, |()| Health::Whole),
        };
        let changes = &mut self.journal.entries().health;
        if changes.last().is_none_or(|(_, last)| *last != health) {
            self.journal.note(&format!("health: {health:?}"));
            changes.push((asked, health));
        }
    }
}

/// The disks that are not retired.
pub(crate) fn disks(status: &wire::GetStatusReply) -> impl Iterator<Item = &wire::Disk> {
    status
        .disks
        .iter()
        .filter_map(|disk| disk.disk.as_ref())
        .filter(|disk| disk.duty() != wire::Duty::Retired)
}

fn check_whole(status: &wire::GetStatusReply) -> anyhow::Result<()> {
    let is_recent = |ms_ago: Option<u64>| ms_ago.is_some_and(|ms| ms < 2_000);
    for member in &status.members {
        let follows = is_recent(member.answered_ms_ago) && member.matched_index + 200 > status.applied_index;
        ensure!(member.is_leader || follows, "a metadata server does not follow: {member:?}");
    }
    for node in &status.nodes {
        let is_up = node.node.as_ref().is_some_and(|node| node.health() == wire::Health::Up);
        ensure!(is_up && is_recent(node.heard_ms_ago), "a node is not up: {:?}", node.node);
    }
    for disk in disks(status) {
        ensure!(
            disk.health() == wire::Health::Up,
            "{} of node {} is not up: {}",
            disk.name,
            disk.node,
            disk.reason
        );
    }
    ensure!(status.slots_missing == 0, "{} slots miss shards", status.slots_missing);
    ensure!(status.slots_rebuilding == 0, "{} slots are being rebuilt", status.slots_rebuilding);
    ensure!(status.groups_below_policy == 0, "{} groups are below policy", status.groups_below_policy);
    Ok(())
}
