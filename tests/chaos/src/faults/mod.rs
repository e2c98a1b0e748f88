//! Makes the faults of a round, each on its own thread. A fault returns when its cause is removed.

mod failures;
mod procedures;

use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};
use load::lock;
use rustix::process::Signal;
use simhost::Stream;

use crate::clients::Load;
use crate::cluster::{Cluster, Machine};
use crate::journal::Span;
use crate::schedule::{Fault, Kind, Round, Victim};
pub(crate) use procedures::replace_failed_disks;

/// Runs a round to its end.
pub(crate) fn run(round: &Round, cluster: &Cluster, load: &Load) -> anyhow::Result<()> {
    let make = |fault: Fault| {
        thread::sleep(fault.delay);
        let injection = Injection {
            cluster,
            load,
            fault,
            victims: cluster.select(fault.victim),
            draws: Stream::new(fault.seed),
            is_tolerated: round.is_tolerated(),
            begun: Mutex::default(),
        };
        injection.run().with_context(|| format!("during {}", fault.kind))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = round.0.iter().map(|fault| scope.spawn(|| make(*fault))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a fault has panicked"))?)
    })
}

/// A fault in progress.
struct Injection<'a> {
    cluster: &'a Cluster,
    load: &'a Load,
    fault: Fault,
    victims: Vec<&'a Machine>,
    draws: Stream,
    is_tolerated: bool,
    /// The time at which the fault has begun, and its description.
    begun: Mutex<Option<(Duration, String)>>,
}

impl<'a> Injection<'a> {
    fn run(&self) -> anyhow::Result<()> {
        let kind = self.fault.kind;
        let result = match kind {
            Kind::Kill | Kind::PowerCut => self.stop(Signal::KILL),
            Kind::Restart => self.stop(Signal::TERM),
            Kind::Pause => self.pause(),
            Kind::Partition | Kind::OneWay | Kind::PacketLoss | Kind::SilentRack => self.drop_packets(),
            Kind::Reset => self.reset(),
            Kind::DiskFull | Kind::DataFull => self.fill(),
            Kind::DiskErrors | Kind::DiskVanishes => self.break_disk(),
            Kind::DataHangs => self.hang(),
            Kind::ClockJump => self.jump(),
            Kind::CertExpires => self.expire(),
            Kind::DiskRot => self.rot(),
            Kind::DiskLost | Kind::ReplaceDisk => self.replace_disk(),
            Kind::CertRevoked => self.revoke(),
            Kind::Maintenance => self.maintain(),
            Kind::Drain => self.drain(),
            Kind::Rebalance => self.rebalance(),
            Kind::Recode => self.recode(),
            Kind::ReplaceMeta => self.replace_meta(),
            Kind::Restore => self.restore(),
            Kind::Upgrade => self.upgrade(),
        };
        let journal = &self.cluster.journal;
        if let Some((start, text)) = lock(&self.begun).take() {
            journal.note(&format!("{kind} ends"));
            journal.entries().faults.push(Span { kind, text, time: start..journal.now() });
        }
        result
    }

    /// Records that the fault begins. `details` follows the names of the victims.
    fn begin(&self, details: &str) {
        let names = self.victims.iter().map(|machine| machine.name.as_str()).collect::<Vec<_>>().join(", ");
        let text = match self.fault.victim {
            Victim::Leader => format!("the leader {names}{details}"),
            Victim::Nodes => format!("all nodes{details}"),
            Victim::All => format!("all machines{details}"),
            _ => format!("{names}{details}"),
        };
        self.cluster.journal.tell(&format!("  {}: {text}", self.fault.kind));
        *lock(&self.begun) = Some((self.cluster.journal.now(), text));
    }

    /// Lets the fault last. A tolerated fault lasts until the clients have been served in spite of it.
    fn last(&self) -> anyhow::Result<()> {
        thread::sleep(self.fault.duration);
        if self.is_tolerated { self.load.expect_service(&self.victims) } else { Ok(()) }
    }

    fn claim(&self) -> Vec<MutexGuard<'a, ()>> {
        self.victims.iter().map(|machine| machine.claim()).collect()
    }

    fn each(&self, act: impl FnMut(&'a Machine) -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.victims.iter().copied().try_for_each(act)
    }

    /// The victim of a fault that hits one machine.
    fn victim(&self) -> anyhow::Result<&'a Machine> {
        self.victims.first().copied().context("the fault has no victim")
    }
}
