//! The code takes only steps that the model of a shard's life allows.
//!
//! A missing guard seldom loses data, since that takes a second fault at the right moment. So this checker does not wait for a
//! loss. It turns each decision into a step of the model, and judges it at that moment with the [`guards`] that the exhaustive model
//! uses, too. Where the manual sets further conditions, such as the time for which a recoding keeps old shards, it checks those as well.
//!
//! | source | steps | module |
//! | --- | --- | --- |
//! | the committed log, when the first server applies an entry | commits, swaps, releases | [`commits`], [`recodings`] |
//! | the same | the hints of new and of repaired shards | [`hints`] |
//! | the same | moves, and reports that take effect | [`slots`] |
//! | the network | answers of voters, grants, and the drops that the leader orders | [`votes`], [`offers`] |
//! | the network, and the indexes of the disks | reports of repairs, and each shard that a node deletes | [`repairs`], [`drops`] |
//!
//! The checker never asks the product whether a step was right. It runs the product's state machine only to learn what each entry
//! has changed. It ends when operators restore the metadata, since it knows one log only.

mod commits;
mod drops;
mod extents;
mod hints;
mod history;
mod index;
mod log;
mod offers;
mod recodings;
mod repairs;
mod slots;
mod votes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use env::kv::Change;
use guards::{Refusal, Rules};
use meta::raft::inspect;
use proto::wire;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::kv::KvAct;
use simhost::net::Sent;
use simhost::{Host, HostId};

use crate::model::Checked;
use crate::world::cluster::{Cluster, MetaHost};
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::traffic::{Listener, Origin};
use crate::world::verdict::Kind;
use drops::Drops;
use extents::{ExtentKey, Extents};
use history::{History, Step};
use log::{Effect, Log};
use recodings::Batch;
use repairs::Repairs;
use votes::Ballots;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "lifecycle";

/// Why a step was wrong.
#[derive(Debug)]
enum Breach {
    /// A guard of the model refuses it.
    Model(Refusal),
    /// It breaks this condition of the manual, which the model is too small to have.
    Manual(&'static str),
}

/// The result for one step.
type Judged = Result<(), Breach>;

impl From<Refusal> for Breach {
    fn from(refusal: Refusal) -> Self {
        Self::Model(refusal)
    }
}

fn manual(condition: &'static str, holds: bool) -> Judged {
    if holds { Ok(()) } else { Err(Breach::Manual(condition)) }
}

/// Everything that the checker knows of a run.
struct Judge {
    rules: Rules,
    log: Log,
    history: History,
    extents: Extents,
    /// The swaps, by their index in the log.
    batches: BTreeMap<u64, Batch>,
    ballots: Ballots,
    repairs: Repairs,
    drops: Drops,
    /// The requests without a reply whose beginning matters, by connection and stream.
    asked: BTreeMap<(u64, u64), Asked>,
    /// Orders the events, of which many can have the same virtual time.
    tick: u64,
}

/// The moment at which a request was sent.
#[derive(Clone, Copy)]
struct Asked {
    tick: u64,
    /// The last entry that its metadata server had applied.
    applied: Option<u64>,
}

/// Judges all steps from now on.
pub(super) fn start(cluster: &Arc<Cluster>) {
    let (Some(traffic), Some(latest)) = (cluster.traffic(), oracle::latest(cluster)) else { return };
    let log = Log::new(latest);
    let mut extents = Extents::default();
    report(cluster, extents.remember_all(&log));
    let judge = Arc::new(Mutex::new(Judge {
        rules: Rules::of_product(),
        ballots: Ballots::new(log.machine.level()),
        log,
        history: History::default(),
        extents,
        batches: BTreeMap::new(),
        repairs: Repairs::default(),
        drops: Drops::default(),
        asked: BTreeMap::new(),
        tick: 0,
    }));
    traffic.listen(judge.clone());

    let weak = Arc::downgrade(cluster);
    cluster.observe(move |meta, store, act| {
        if matches!(act, KvAct::Written(_))
            && store.starts_with("state-")
            && let Some(cluster) = weak.upgrade()
            && traffic.is_checked(meta.process.host().id())
        {
            report(&cluster, lock(&judge).follow(&cluster, meta));
        }
    });
}

/// Reports rows or messages that the checker cannot read.
fn report(cluster: &Cluster, checked: Checked) {
    if let Err(error) = checked {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
}

impl Judge {
    /// Judges the entries that this server is the first to apply. So no server ever answers from a later state than the judge has.
    fn follow(&mut self, cluster: &Cluster, meta: &MetaHost) -> Checked {
        let host = meta.process.host();
        let Some(applied) = applied_by(host).filter(|applied| *applied > self.log.index) else {
            return Ok(());
        };
        let mut entries = self.log.entries(host, applied)?.into_iter();
        // The servers write the voters into the state, which no command does.
        while !self.log.lacks_voters()
            && let Some(commands) = entries.next()
        {
            self.log.index += 1;
            for (position, command) in commands.into_iter().enumerate() {
                let action = command.action.clone().ok_or("a command has no action")?;
                let effect = self.log.apply(position, command)?;
                self.judge_command(cluster, &action, &effect)?;
                let changed = self.log.write(effect)?;
                changed.into_iter().try_for_each(|key| self.extents.remember(&self.log, key))?;
            }
        }
        if self.log.index < applied || self.log.lacks_voters() {
            self.log.reload(oracle::metadata(cluster)?);
            self.extents.remember_all(&self.log)?;
        }
        Ok(())
    }

    /// Judges a command by the rows that it changes, which are not written yet.
    fn judge_command(
        &mut self,
        cluster: &Cluster,
        action: &wire::command::Action,
        effect: &Effect,
    ) -> Checked {
        use wire::command::Action;
        match action {
            Action::CommitObject(commit) => self.judge_commit(cluster, commit, effect)?,
            Action::SwapExtents(signed) => self.judge_swaps(cluster, signed, effect)?,
            Action::ReportWork(report) => {
                self.judge_losses(cluster, report, effect)?;
                self.judge_dropped(cluster, report, effect)?;
            }
            Action::EndTask(end) => self.judge_end_of_drain(cluster, end, effect)?,
            _ => {}
        }
        self.judge_releases(cluster, effect)?;
        self.judge_slots(cluster, action, effect)
    }

    fn note_request(&mut self, cluster: &Cluster, sent: Sent<'_>, call: &Call, origin: Origin) -> Checked {
        self.tick += 1;
        let mut asked = Asked { tick: self.tick, applied: None };
        match call {
            Call::WriteShard(_) | Call::CommitObject(_) if origin == Origin::Misbehaving => {
                self.extents.distrust(call);
                return Ok(());
            }
            Call::ReportWork(report) if origin == Origin::Honest => {
                return self.judge_repairs(cluster, sent.from, report);
            }
            Call::OpenPut(_) | Call::TakeWork(_) => {
                asked.applied = meta_at(cluster, sent.to).and_then(|meta| applied_by(meta.process.host()));
            }
            Call::WriteShard(_) | Call::ListShards(_) => {}
            _ => return Ok(()),
        }
        self.asked.insert((sent.connection, sent.stream), asked);
        Ok(())
    }

    fn note_reply(
        &mut self,
        cluster: &Cluster,
        sent: Sent<'_>,
        call: &Call,
        reply: &Reply,
        origin: Origin,
    ) -> Checked {
        self.tick += 1;
        let asked = self.asked.remove(&(sent.connection, sent.stream));
        // A server may answer from any state between the request and the reply. With a new entry between them, its state is unknown.
        let is_state_known =
            origin == Origin::Honest && asked.is_some_and(|it| it.applied == Some(self.log.index));
        match (call, reply, asked) {
            (Call::WriteShard(write), Reply::WriteShard(_), Some(asked)) => {
                let shard =
                    write.shard.clone().ok_or("a write without a shard is acknowledged")?.try_into()?;
                self.drops.note_write(write.disk, shard, asked.tick);
                if self.extents.note_write(write.disk, shard, &write.hint) {
                    let step = Step::Write { slot: shard.slot, disk: write.disk, epoch: write.epoch };
                    self.history.record(cluster, ExtentKey::of(shard), step, Ok(()));
                }
            }
            (Call::ListShards(list), Reply::ListShards(page), Some(asked))
                if node_at(cluster, sent.to).is_some() =>
            {
                self.drops.note_listing(sent.to, list, page, asked.tick)?;
            }
            (Call::ConfirmDrops(question), Reply::ConfirmDrops(answers), _) => {
                self.judge_answers(cluster, sent, question, answers)?;
            }
            (Call::OpenPut(_), Reply::OpenPut(grant), _) if is_state_known => {
                self.judge_grant(cluster, grant)
            }
            (Call::TakeWork(_), Reply::TakeWork(work), _) => {
                self.repairs.note_orders(work);
                self.drops.note_orders(work, self.tick);
                if is_state_known {
                    self.judge_orders(cluster, work)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Listener for Mutex<Judge> {
    fn request(&self, cluster: &Cluster, sent: Sent<'_>, call: &Call, origin: Origin) {
        report(cluster, lock(self).note_request(cluster, sent, call, origin));
    }

    fn reply(&self, cluster: &Cluster, sent: Sent<'_>, call: &Call, reply: &Reply, origin: Origin) {
        report(cluster, lock(self).note_reply(cluster, sent, call, reply, origin));
    }

    fn node_wrote(&self, cluster: &Cluster, host: &Host, store: &str, changes: &[Change]) {
        report(cluster, lock(self).judge_index(cluster, host, store, changes));
    }
}

/// The last entry that the metadata server on this machine has applied.
fn applied_by(host: &Host) -> Option<u64> {
    let store = inspect::state_store(&host.kvs().forensic("raft")?).ok()?;
    Some(inspect::applied(&host.kvs().forensic(&store)?).ok()??.index)
}

fn meta_at(cluster: &Cluster, host: HostId) -> Option<Arc<MetaHost>> {
    cluster.metas().into_iter().find(|meta| meta.process.host().id() == host)
}

fn node_at(cluster: &Cluster, host: HostId) -> Option<Host> {
    cluster.nodes().iter().map(|node| node.process.host()).find(|it| it.id() == host).cloned()
}
