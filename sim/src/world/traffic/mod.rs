//! The records of the messages on the network, and the changes that faults and planted bugs make to messages.
//!
//! The tap (`checkers/tap.rs`) passes every message through this state. [`rules`] says which requests must be refused, [`places`]
//! records the reported places of slots, and [`recorder`] records requests to repeat them later.

mod garble;
mod listener;
mod odd_answers;
pub(crate) mod old_work;
pub(crate) mod places;
pub(crate) mod recorder;
mod room;
pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use proto::ShardName;
use proto::frame::{self, LENGTH_BYTES};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::net::Sent;
use simhost::{HostId, Stream};

use crate::world::process::{SECOND_PORT, lock};
use garble::Garbled;
pub(crate) use garble::changed;
pub(crate) use listener::{Listener, Origin};
use odd_answers::OddAnswers;
use old_work::{OldWork, SlotOnDisk};
use places::Places;
use rules::{ExecutedCommands, ReportedWork, Violation, WorkItem};

/// The epochs of groups that a node has received.
type Epochs = BTreeMap<u32, u64>;

/// Changes messages as if their sender or receiver had a bug.
pub(crate) trait Mutation: Send {
    /// Changes a request. Returns false if it is unchanged.
    fn request(&mut self, call: &mut Call) -> bool;

    /// Changes a reply. Returns false if it is unchanged.
    fn reply(&mut self, asked: &Call, reply: &mut Reply) -> bool;

    /// Changes a piece of payload, the write number `index` after a header.
    fn payload(&mut self, asked: &Call, request: bool, index: u64, bytes: &Bytes) -> Option<Bytes>;
}

/// The state that the tap shares with faults and checkers.
#[derive(Default)]
pub struct Traffic {
    pub(crate) state: Mutex<State>,
    listener: OnceLock<Arc<dyn Listener>>,
}

/// The records of the tap, and the changes that it makes at present.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) asked: BTreeMap<(u64, u64), PendingRequest>,
    knowledge: BTreeMap<HostId, Knowledge>,
    /// The servers of another cluster, or of one whose metadata was restored.
    pub(crate) unchecked: BTreeSet<HostId>,
    /// Hosts that have run two daemons of one node.
    doubled: BTreeSet<HostId>,
    leaders: BTreeMap<u64, u64>,
    pub(crate) places: Places,
    pub(crate) room: room::RoomReports,
    pub(crate) out_of_service: Arc<OutOfService>,
    pub(crate) done: ExecutedCommands,
    /// For each extent, the mask of the slots of which nodes have acknowledged a shard.
    pub(crate) written: BTreeMap<Bytes, u32>,
    /// The sites that the receipt of each version has promised, until the checker of receipts takes them.
    pub(crate) promised_sites: BTreeMap<u64, proto::wire::SiteTolerance>,
    /// The checksums of the blocks of each shard that a node has acknowledged.
    pub(crate) acknowledged: BTreeMap<ShardName, Vec<u32>>,
    /// The checksums that the shards of the ledger's committed puts must have.
    pub(crate) committed: BTreeMap<ShardName, Vec<u32>>,
    /// For each upload of a value, that value and the sizes of the committed parts.
    pub(crate) uploads: BTreeMap<Bytes, (String, BTreeMap<u32, u64>)>,
    reported: ReportedWork,
    old_work: Option<OldWork>,
    pub(crate) odd_answers: Option<OddAnswers>,
    /// Present if transfers of snapshots break at random until the faults end.
    pub(crate) snapshot_breaks: Option<simhost::Stream>,
    pub(crate) mutation: Option<Box<dyn Mutation>>,
    /// Machines whose messages are changed on the way.
    pub(crate) garbled: BTreeMap<HostId, Garbled>,
    /// Number of requests by name.
    pub(crate) calls: BTreeMap<&'static str, u64>,
}

/// A request whose reply has not been seen.
pub(crate) struct PendingRequest {
    pub(crate) call: Call,
    /// The reason why the request must be refused, if there is one.
    pub(crate) violation: Option<Violation>,
    /// The failed and retired disks at that time.
    pub(crate) out_of_service: Arc<OutOfService>,
}

/// Disks that receive no new data.
#[derive(Debug, Default)]
pub(crate) struct OutOfService {
    /// Retired disks.
    pub(crate) retired: BTreeSet<u32>,
    /// Disks that operators marked as failed, with the reason.
    pub(crate) failed: BTreeMap<u32, String>,
}

/// The facts that a node certainly knows.
#[derive(Default)]
struct Knowledge {
    /// The maps that were sent to the node, by version.
    told: BTreeMap<u64, Epochs>,
    /// The map that the node reported last.
    known: Epochs,
}

impl Traffic {
    /// From now on, this listener hears all checked messages. A run has one listener, and a second one is ignored.
    pub(crate) fn listen(&self, listener: Arc<dyn Listener>) {
        self.listener.get_or_init(|| listener);
    }

    pub(crate) fn listener(&self) -> Option<&dyn Listener> {
        self.listener.get().map(Arc::as_ref)
    }

    /// Whether this server belongs to the cluster, and its metadata has never gone back.
    pub(crate) fn is_checked(&self, server: HostId) -> bool {
        !lock(&self.state).unchecked.contains(&server)
    }

    /// From now on, the tap changes messages in this way.
    pub(crate) fn mutate(&self, mutation: Box<dyn Mutation>) {
        lock(&self.state).mutation = Some(mutation);
    }

    /// From now on, some messages to this machine are invalid. With `is_sender`, some messages from it are invalid, too.
    pub(crate) fn garble(&self, host: HostId, draws: Stream, is_sender: bool) {
        lock(&self.state).garbled.insert(host, Garbled { draws, is_sender });
    }

    /// Until this time, some of the work that nodes receive is outdated.
    pub(crate) fn make_work_old(&self, draws: Stream, until: Duration) {
        let mut state = lock(&self.state);
        let before = state.old_work.take();
        state.old_work = Some(OldWork::new(draws, until).after(before));
    }

    /// Until this time, this many replies in a million have the wrong type.
    pub(crate) fn make_answers_odd(&self, draws: Stream, ppm: u32, until: Duration) {
        lock(&self.state).odd_answers = Some(OddAnswers { draws, ppm, until });
    }

    /// Sets the disks that receive no new data, according to the present metadata.
    pub(crate) fn learn_out_of_service(&self, out_of_service: OutOfService) {
        lock(&self.state).out_of_service = Arc::new(out_of_service);
    }

    /// Reads the reported places.
    pub(crate) fn places<T>(&self, ask: impl FnOnce(&Places) -> T) -> T {
        ask(&lock(&self.state).places)
    }

    /// Returns true if a node may have reported this work under the epoch `since` or a later one.
    pub(crate) fn may_be_reported(&self, bit: &WorkItem, since: u64) -> bool {
        lock(&self.state).reported.may_have(bit, since)
    }

    /// Number of requests so far, by name.
    pub fn calls(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.state).calls.clone()
    }
}

impl State {
    /// Records the information about the sender in a request. Returns a description if a rule of Raft is violated.
    pub(crate) fn note_request(&mut self, sent: Sent<'_>, call: &Call, is_late: bool) -> Option<String> {
        match call {
            Call::ReportWork(report) if !is_late => {
                self.reported.note(report);
                None
            }
            Call::RegisterNode(register) => {
                self.note_daemon(sent.from, &register.address);
                self.knowledge.remove(&sent.from);
                None
            }
            Call::Heartbeat(beat) => {
                self.note_daemon(sent.from, &beat.address);
                let knowledge = self.knowledge.entry(sent.from).or_default();
                if let Some(map) = knowledge.told.get(&beat.map_version) {
                    knowledge.known = map.clone();
                }
                knowledge.told.retain(|version, _| *version >= beat.map_version);
                None
            }
            Call::RaftAppend(append) => {
                let vote = append.vote.as_ref()?;
                let leader = *self.leaders.entry(vote.term).or_insert(vote.leader);
                (leader != vote.leader).then(|| {
                    format!(
                        "term {} has two leaders that append: meta-{leader} and meta-{}",
                        vote.term, vote.leader
                    )
                })
            }
            _ => None,
        }
    }

    pub(crate) fn note_reply(&mut self, to: HostId, asked: &Call, reply: &Reply) {
        if let (Call::WriteShard(write), Reply::WriteShard(_)) = (asked, reply)
            && let Some(shard) = &write.shard
        {
            self.acknowledged
                .extend(ShardName::try_from(shard.clone()).map(|name| (name, write.block_crc32c.clone())));
            *self.written.entry(Bytes::copy_from_slice(&shard.extent)).or_default() |=
                1_u32.unbounded_shl(shard.slot);
        }
        if let Call::CreateUpload(create) = asked
            && let Some(value) = create.user_metadata.get(crate::history::verify::VALUE)
        {
            self.uploads.entry(create.command_id.clone()).or_insert((value.clone(), BTreeMap::new()));
        }
        match reply {
            Reply::GetNodeMap(map) => {
                map.placements.iter().for_each(|placement| self.places.learn(placement));
                let epochs = map.placements.iter().map(|placement| (placement.group, placement.epoch));
                let told = &mut self.knowledge.entry(to).or_default().told;
                let before = match asked {
                    Call::GetNodeMap(get) if map.is_difference => told.get(&get.known_version).cloned(),
                    _ => None,
                };
                let after = told.entry(map.map_version).or_insert(before.unwrap_or_default());
                after.retain(|group, _| !map.gone.contains(group));
                after.extend(epochs);
            }
            Reply::CommitObject(receipt) => {
                self.promised_sites.extend(receipt.site_tolerance.map(|sites| (receipt.version, sites)));
            }
            Reply::OpenPut(open) => {
                open.small_groups
                    .iter()
                    .chain(&open.groups)
                    .for_each(|placement| self.places.learn(placement));
            }
            _ => {}
        }
    }

    /// Detects a second daemon on a host. Two daemons have separate maps, so the host's epochs are unknown, and writes
    /// to the host are not checked.
    fn note_daemon(&mut self, host: HostId, address: &str) {
        if address.ends_with(&format!(":{SECOND_PORT}")) {
            self.doubled.insert(host);
        }
    }

    /// The reason why a request must be refused, if one is known now.
    pub(crate) fn violation_of(&self, to: HostId, call: &Call) -> Option<Violation> {
        match call {
            Call::WriteShard(write) => {
                let group = write.shard.as_ref()?.group;
                let known = self.knowledge.get(&to).filter(|_| !self.doubled.contains(&to));
                let fence = known.and_then(|knowledge| knowledge.known.get(&group).copied());
                rules::of_write(write, fence, &self.places)
            }
            Call::CommitObject(commit) => {
                rules::of_commit(commit, &self.places, &self.out_of_service.retired)
            }
            _ => None,
        }
    }

    /// Dropped slots that the node was asked to drop by outdated work.
    pub(crate) fn dropped_by(&self, call: &Call) -> Vec<(SlotOnDisk, u64)> {
        match (call, &self.old_work) {
            (Call::ReportWork(report), Some(old)) => old.done(report),
            _ => Vec::new(),
        }
    }

    pub(crate) fn make_old(&mut self, now: Duration, asked: &Call, reply: &mut Reply) -> bool {
        let Self { old_work, places, .. } = self;
        old_work.as_mut().is_some_and(|old| old.rewrite(now, places, asked, reply))
    }
}

pub(crate) fn parse<M: proto::prost::Message + Default>(bytes: &Bytes) -> Option<M> {
    if bytes.len() < LENGTH_BYTES {
        return None;
    }
    frame::decode(bytes.slice(LENGTH_BYTES..)).ok()
}
