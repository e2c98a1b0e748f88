//! The procedures of operators, with the commands of the manual, and the losses that call for them.
//!
//! A procedure never waits for the cluster while it has claimed a machine: another fault may need that machine to end.

use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, ensure};
use history::{ValueId, content};
use load::Promise;
use proto::wire;
use rustix::process::Signal;

use super::Injection;
use crate::cluster::{Cluster, DEADLINE, GRACE, Machine, Role, Volume, disks};
use crate::schedule::{DISKS, Kind};
use crate::system::retry;

/// The absence of a node in maintenance. Without the announcement, its disks would be out after 21 s.
const AWAY: Duration = Duration::from_secs(25);

impl Injection<'_> {
    pub(super) fn rot(&self) -> anyhow::Result<()> {
        let (claims, node, number) = (self.claim(), self.victim()?, self.draws.index(DISKS));
        self.begin(&format!(", disk-{number}"));
        let places = node.volumes[number].rot(self.draws.between(1, 8), &self.draws)?;
        self.cluster.journal.note(&format!("inverted bytes: {places:?}"));
        drop(claims);
        self.last()?;
        self.cluster.operate(&format!("scrub start --node {} --yes", node.id()))
    }

    pub(super) fn replace_disk(&self) -> anyhow::Result<()> {
        let number = self.draws.index(DISKS);
        self.begin(&format!(", disk-{number}"));
        replace_disk(self.cluster, self.victim()?, number, self.fault.kind == Kind::ReplaceDisk)
    }

    pub(super) fn revoke(&self) -> anyhow::Result<()> {
        let (cluster, machine) = (self.cluster, self.victim()?);
        self.begin("");
        machine.set_excused(true);
        let file = format!("certs/{}.crt", machine.identity()?.to_string().replace('/', "-"));
        fs::copy(cluster.dir.join(file), cluster.dir.join("revoked.crt"))?;
        cluster.operate("cert revoke revoked.crt --yes")?;
        self.last()?;
        let _claims = self.claim();
        self.renew(machine)
    }

    /// Switches a node off for longer than the cluster waits for its disks.
    pub(super) fn maintain(&self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let node = self.victim()?;
        self.begin("");
        cluster.operate(&format!("maintenance start node {} --for 1h", node.id()))?;
        let out_before = retry(DEADLINE, || cluster.status())?.disks_out;
        let claims = self.claim();
        node.restart(|| {
            thread::sleep(AWAY);
            // Another fault may have stopped the metadata service, or ended the maintenance with a jump of the clock.
            let Ok(status) = cluster.status() else { return Ok(()) };
            let is_given_up = |disk: &&wire::Disk| {
                status.maintenance_of(disk.node).is_some()
                    && status.disks_out.contains(&disk.id)
                    && !out_before.contains(&disk.id)
            };
            let given_up = disks(&status)
                .find(is_given_up)
                .map(|disk| format!("disk {} is out during its maintenance", disk.id));
            given_up.map_or(Ok(()), |text| Err(Promise::PROCEDURES.broken(text).into()))
        })?;
        drop(claims);
        cluster.operate(&format!("maintenance end node {}", node.id()))
    }

    pub(super) fn drain(&self) -> anyhow::Result<()> {
        let id = self.victim()?.id();
        self.begin("");
        self.cluster.operate(&format!("node drain {id} --yes"))?;
        self.cluster.operate(&format!("node undrain {id}"))?;
        self.cluster.operate("rebalance --yes")
    }

    pub(super) fn rebalance(&self) -> anyhow::Result<()> {
        self.begin("");
        self.cluster.operate("rebalance --yes")
    }

    /// Recodes all data to the other of two profiles. The task would then wait two hours for running puts, so it is cancelled.
    pub(super) fn recode(&self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let profiles = cluster.layout.profiles();
        let has_second = retry(DEADLINE, || cluster.profile())? == profiles[1];
        let [from, to] = [has_second, !has_second].map(|second| profiles[usize::from(second)]);
        self.begin(&format!(", to {to}"));
        cluster.create_profile(to)?;
        cluster.operate(&format!("recode --from {from} --to {to} --keep-old 0s --yes --no-wait"))?;
        let task = retry(DEADLINE, || cluster.tasks())?
            .tasks
            .into_iter()
            .rfind(|task| task.recoding.is_some())
            .context("the task is missing")?;
        fs::create_dir_all(cluster.dir.join("backups"))?;
        let is_done = || {
            let reason =
                cluster.tasks()?.paces.into_iter().find(|pace| pace.id == task.id).unwrap_or_default().stuck;
            if reason.contains("backup") {
                cluster.clusterctl(
                    "meta backup backups --key-file backup.key --full-every 0s --keep 0s --yes",
                )?;
            }
            ensure!(
                reason.contains("running puts"),
                Promise::PROCEDURES.broken(format!("the recoding does not end: {reason}"))
            );
            Ok(())
        };
        retry(2 * DEADLINE, is_done)?;
        cluster.operate(&format!("task cancel {}", task.id))
    }

    /// Adds a server on the spare machine, and removes the victim, whose machine becomes the spare one.
    pub(super) fn replace_meta(&self) -> anyhow::Result<()> {
        let (cluster, old) = (self.cluster, self.victim()?);
        let new = cluster.of(Role::Meta).find(|meta| !meta.is_in_service()).context("no machine is spare")?;
        let id = cluster.of(Role::Meta).map(Machine::id).max().unwrap_or(0) + 1;
        self.begin(&format!(", by server {id} on {}", new.name));
        let claim = new.claim();
        new.set_id(id);
        new.volumes.iter().try_for_each(Volume::format)?;
        cluster.commission(new)?;
        drop(claim);
        cluster.operate(&format!("meta add {id}={}", new.address()))?;
        old.set_excused(true);
        cluster.operate(&format!("meta rm {}", old.id()))?;
        let _claims = self.claim();
        old.set_in_service(false);
        Machine::end(&[old], Signal::TERM)
    }

    /// Destroys the data of all metadata servers, and restores a backup. The load rests meanwhile, since a restore discards
    /// the changes after its backup. One object is put after the backup, and has to be salvaged.
    pub(super) fn restore(&self) -> anyhow::Result<()> {
        let (cluster, first) = (self.cluster, self.victim()?);
        self.begin("");
        let rest = self.load.rest();
        // A purge after the backup would drop shards that the restored metadata needs.
        cluster.operate("protect grace 7d --yes")?;
        cluster.wait_until_whole()?;
        fs::create_dir_all(cluster.dir.join("backups"))?;
        cluster.operate("meta backup backups --key-file backup.key")?;
        let (key, mut late) = (self.fault.seed, vec![0; 300_000]);
        content::fill(ValueId(key), 0, &mut late);
        fs::write(cluster.dir.join("late"), &late)?;
        cluster.operate(&format!("object put late salvaged/{key}"))?;
        fs::remove_file(cluster.dir.join("late"))?;

        Machine::end(&self.victims, Signal::KILL)?;
        self.each(|meta| meta.volumes.iter().try_for_each(Volume::format))?;
        self.victims[1..].iter().try_for_each(|meta| meta.start())?;
        cluster.operate(&format!(
            "meta restore backups --key-file backup.key --server {}/meta.toml --yes",
            first.name
        ))?;
        first.start()?;
        cluster.of(Role::Node).try_for_each(|node| node.restart(|| Ok(())))?;
        drop(rest);
        cluster.operate(&format!("meta salvage --bucket salvaged --prefix {key} --yes"))?;
        cluster.operate("scrub start --yes")?;
        cluster.operate(&format!("object get salvaged/{key} late"))?;
        ensure!(
            fs::read(cluster.dir.join("late"))? == late,
            Promise::BYTES.broken("a salvaged object differs")
        );
        cluster.operate(GRACE)
    }

    pub(super) fn upgrade(&self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        self.begin("");
        for machine in &cluster.machines {
            // Leaders of the first release cannot answer `can-stop`, so metadata servers wait for a whole cluster instead.
            match machine.role {
                Role::Node => cluster.operate(&format!("can-stop node {}", machine.id()))?,
                Role::Meta | Role::Gateway => cluster.wait_until_whole()?,
            }
            let claim = machine.claim();
            machine.install(&cluster.programs);
            machine.restart(|| Ok(()))?;
            drop(claim);
            self.load.expect_service(&[])?;
        }
        cluster.operate("upgrade finalize --yes")?;
        if cluster.of(Role::Gateway).any(Machine::is_in_service) {
            cluster.rotate_first_key()
        } else {
            cluster.start_gateways()
        }
    }
}

/// Replaces the disks that the cluster has marked as failed. It may do that only to a disk that a fault has damaged.
pub(crate) fn replace_failed_disks(cluster: &Cluster) -> anyhow::Result<()> {
    let status = retry(DEADLINE, || cluster.status())?;
    for disk in disks(&status).filter(|disk| disk.duty() == wire::Duty::Failed) {
        let node = cluster
            .of(Role::Node)
            .find(|node| node.id() == u64::from(disk.node))
            .context("an unknown node")?;
        let number: usize = disk.name.trim_start_matches("disk-").parse()?;
        ensure!(
            node.volumes[number].is_damaged.load(Ordering::SeqCst),
            Promise::HEALS.broken(format!("disk {} is intact, and was marked as failed", disk.id))
        );
        replace_disk(cluster, node, number, true)?;
    }
    Ok(())
}

/// A disk that works is drained first.
fn replace_disk(cluster: &Cluster, node: &Machine, number: usize, works: bool) -> anyhow::Result<()> {
    let volume = &node.volumes[number];
    let name = format!("disk-{number}");
    let find = || {
        let status = cluster.status()?;
        let mut there = disks(&status).filter(|disk| u64::from(disk.node) == node.id() && disk.name == name);
        anyhow::Ok(there.next().map(|disk| disk.id))
    };
    let id = retry(DEADLINE, find)?.context("the node lacks the disk")?;
    if works {
        cluster.operate(&format!("disk replace {id} --yes --no-wait"))?;
        retry(DEADLINE, || {
            ensure!(find()?.is_none(), Promise::PROCEDURES.broken(format!("disk {id} is not retired")));
            Ok(())
        })?;
    }
    let claim = node.claim();
    volume.fail()?;
    // A plain directory cannot be pulled from a running node.
    if volume.is_mounted() {
        volume.format()?
    } else {
        node.restart(|| volume.format())?
    }
    drop(claim);
    cluster.operate(&format!("disk replace {id} --yes"))?;
    cluster.operate("rebalance --yes")
}
