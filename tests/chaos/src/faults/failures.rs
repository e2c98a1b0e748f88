//! Failures that destroy no flushed data, and end after their duration.

use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;

use super::Injection;
use crate::cluster::network::{Filter, SUBNET};
use crate::cluster::{Machine, Role, VALIDITY, Volume};
use crate::schedule::{DISKS, Kind, Victim};

const DAY_S: u64 = 24 * 3600;
/// A daemon sees a change of its clock within this time.
const CLOCK_CACHE: Duration = Duration::from_secs(3);
/// The validity of a certificate that is about to expire.
const SHORT_VALIDITY: Duration = Duration::from_secs(3);

impl Injection<'_> {
    pub(super) fn stop(&self, signal: Signal) -> anyhow::Result<()> {
        let _claims = self.claim();
        self.begin("");
        Machine::end(&self.victims, signal)?;
        if self.fault.kind == Kind::PowerCut {
            self.each(|machine| machine.volumes.iter().try_for_each(Volume::fail))?;
            self.each(|machine| machine.volumes.iter().try_for_each(Volume::remount))?;
        }
        self.last()?;
        self.each(Machine::start)
    }

    pub(super) fn pause(&self) -> anyhow::Result<()> {
        let _claims = self.claim();
        self.begin("");
        self.each(|machine| machine.signal(Signal::STOP))?;
        self.last()?;
        self.each(|machine| machine.signal(Signal::CONT))
    }

    pub(super) fn drop_packets(&self) -> anyhow::Result<()> {
        let inside = self.victims.iter().map(|machine| machine.ip.as_str()).collect::<Vec<_>>().join(", ");
        let crossing = |spared: &str| {
            [("saddr", "daddr"), ("daddr", "saddr")]
                .map(|(near, far)| format!("ip {near} {{ {inside} }} ip {far} != {{ {inside}{spared} }}"))
        };
        let ([sent, received], coin) = (crossing(""), self.draws.chance(500_000));
        let (matches, details) = match self.fault.kind {
            Kind::OneWay if coin => (vec![sent], " cannot send".to_owned()),
            Kind::OneWay => (vec![received], " cannot receive".to_owned()),
            Kind::PacketLoss => {
                let percent = self.draws.skewed(2, 30);
                let some = |side| format!("ip {side} {{ {inside} }} numgen random mod 100 < {percent}");
                (vec![some("saddr"), some("daddr")], format!(", {percent} %"))
            }
            // A deposed leader can then still answer clients.
            Kind::Partition if coin => {
                (crossing(&format!(", {SUBNET}.1")).into(), ", but not from the clients".to_owned())
            }
            _ => (vec![sent, received], String::new()),
        };
        self.begin(&details);
        let filter = Filter::drop_packets(&matches)?;
        self.last()?;
        filter.remove()
    }

    pub(super) fn reset(&self) -> anyhow::Result<()> {
        let percent = self.draws.skewed(1, 100);
        self.begin(&format!(", {percent} % of the TCP packets"));
        let filters = self.victims.iter().map(|machine| Filter::reset_connections(&machine.name, percent));
        let filters: Vec<Filter> = filters.collect::<Result<_, _>>()?;
        self.last()?;
        filters.into_iter().try_for_each(Filter::remove)
    }

    pub(super) fn fill(&self) -> anyhow::Result<()> {
        let _claims = self.claim();
        self.begin("");
        let mut volumes = Vec::new();
        for machine in &self.victims {
            let (disks, data) = machine.volumes.split_at(machine.volumes.len() - 1);
            volumes.extend(if self.fault.kind == Kind::DiskFull { disks } else { data });
            if machine.role == Role::Meta {
                machine.set_excused(true);
            }
        }
        volumes.iter().try_for_each(|volume| volume.fill())?;
        if self.fault.kind == Kind::DiskFull {
            self.load.flood()?;
        }
        self.last()?;
        volumes.iter().try_for_each(|volume| volume.free())
    }

    pub(super) fn hang(&self) -> anyhow::Result<()> {
        let _claims = self.claim();
        let hangs = [
            ("f /data/", ", flushes"),
            ("rf /data/", ", reads and flushes"),
            ("rwf /data/state-", ", all calls on the state"),
        ];
        let (order, details) = hangs[self.draws.index(hangs.len())];
        self.begin(details);
        self.each(|machine| Ok(fs::write(machine.home.join("hang"), order)?))?;
        self.last()?;
        self.each(|machine| Ok(fs::remove_file(machine.home.join("hang"))?))
    }

    pub(super) fn break_disk(&self) -> anyhow::Result<()> {
        let (_claims, node, number) = (self.claim(), self.victim()?, self.draws.index(DISKS));
        self.begin(&format!(", disk-{number}"));
        let disk = &node.volumes[number];
        disk.is_damaged.store(true, std::sync::atomic::Ordering::SeqCst);
        disk.fail()?;
        if self.fault.kind == Kind::DiskErrors {
            self.last()?;
            // After a failed write, a disk serves again only when its node restarts.
            return node.restart(|| disk.remount());
        }
        disk.unmount()?;
        node.restart(|| Ok(()))?;
        self.last()?;
        disk.remount()
    }

    pub(super) fn jump(&self) -> anyhow::Result<()> {
        // After a jump of all clocks, cluster time stands still for as long as the jump was.
        let size_s = self.draws.skewed(2, if self.fault.victim == Victim::All { 60 } else { 1_000 * DAY_S });
        let offset_s = i64::try_from(size_s)? * if self.draws.chance(500_000) { 1 } else { -1 };
        self.begin(&format!(", {offset_s:+} s"));
        self.victims.iter().for_each(|machine| machine.set_excused(true));
        self.each(|machine| machine.set_clock(offset_s))?;
        self.last()?;
        self.each(|machine| machine.set_clock(0))?;
        thread::sleep(CLOCK_CACHE);
        let _claims = self.claim();
        // The manual asks for this restart after a correction of more than a day.
        if size_s > DAY_S && self.victim()?.role == Role::Meta {
            return self.victim()?.restart(|| Ok(()));
        }
        // Under a wrong clock, a daemon may have refused a new certificate. It would try again only after an hour.
        self.each(|machine| machine.signal(Signal::HUP))
    }

    pub(super) fn expire(&self) -> anyhow::Result<()> {
        let (_claims, machine) = (self.claim(), self.victim()?);
        self.begin("");
        machine.set_excused(true);
        let identity = machine.identity()?;
        machine.restart(|| self.cluster.issue(&identity, SHORT_VALIDITY).map(drop))?;
        thread::sleep(SHORT_VALIDITY);
        // Only new connections are refused.
        if self.cluster.is_isolated {
            let filter = Filter::reset_connections(&machine.name, 100)?;
            thread::sleep(Duration::from_secs(2));
            filter.remove()?;
        }
        self.last()?;
        self.renew(machine)
    }

    /// Gives a running daemon a new certificate.
    pub(super) fn renew(&self, machine: &Machine) -> anyhow::Result<()> {
        self.cluster.issue(&machine.identity()?, VALIDITY)?;
        machine.signal(Signal::HUP)
    }
}
