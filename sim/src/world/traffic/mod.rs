//! The messages on the network: the tap records them in the trace, checks them, and changes them for planted bugs.
//!
//! The tap decodes requests and replies like their receivers. It checks the promises that are visible only here: invalid and outdated
//! requests must be refused, whoever sends them ([`rules`]: "fencing", "quorum"), and only the leader of a term appends entries in it
//! ("raft"). [`places`] records the reported places of slots, and [`late`](crate::late) records requests to repeat them later.

mod garble;
mod odd_answers;
mod old_work;
pub(crate) mod places;
pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use placement::AdminState;
use proto::calls::Access;
use proto::frame::{self, LENGTH_BYTES};
use proto::wire;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, GroupId, calls};
use simhost::net::{Sent, Tap, Verdict};
use simhost::{HostId, Stream};

use crate::checkers::ReplyChecks;
use crate::cluster::{Cluster, SECOND_PORT};
use crate::plants::Mutation;
use crate::process::lock;
use crate::verdict::Kind;
use crate::{oracle, probes};
use garble::Garbled;
pub(crate) use garble::changed;
use odd_answers::OddAnswers;
use old_work::{OldWork, Spot};
use places::Places;
use rules::{Bit, Done, Fault, Reported};

/// The epochs of groups that a node has received.
type Epochs = BTreeMap<u32, u64>;

/// The tap of a cluster.
pub struct Wire {
    cluster: Weak<Cluster>,
    state: Mutex<State>,
    told: ReplyChecks,
}

#[derive(Default)]
struct State {
    asked: BTreeMap<(u64, u64), Asked>,
    knowledge: BTreeMap<HostId, Knowledge>,
    /// Hosts that have run two daemons of one node.
    doubled: BTreeSet<HostId>,
    leaders: BTreeMap<u64, u64>,
    places: Places,
    given_up: Arc<GivenUp>,
    done: Done,
    reported: Reported,
    old_work: Option<OldWork>,
    odd_answers: Option<OddAnswers>,
    mutation: Option<Mutation>,
    /// Machines whose messages are changed on the way.
    garbled: BTreeMap<HostId, Garbled>,
    /// Number of requests by name.
    calls: BTreeMap<&'static str, u64>,
}

/// A request whose reply has not been seen.
struct Asked {
    call: Call,
    /// The reason why the request must be refused, if there is one.
    fault: Option<Fault>,
    /// The failed and retired disks at that time.
    given_up: Arc<GivenUp>,
}

/// Disks that receive no new data.
#[derive(Debug, Default)]
pub(crate) struct GivenUp {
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

/// Installs the tap of a cluster.
pub fn install(cluster: &Arc<Cluster>) {
    let tap =
        Wire { cluster: Arc::downgrade(cluster), state: Mutex::default(), told: ReplyChecks::default() };
    let tap = Arc::new(tap);
    cluster.world.network().set_tap(Some(tap.clone()));
    lock(&cluster.tap).replace(tap);
}

impl Wire {
    /// From now on, the tap changes messages in this way.
    pub fn mutate(&self, mutation: Mutation) {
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
    pub(crate) fn learn_given_up(&self, given_up: GivenUp) {
        lock(&self.state).given_up = Arc::new(given_up);
    }

    /// Reads the reported places.
    pub(crate) fn places<T>(&self, ask: impl FnOnce(&Places) -> T) -> T {
        ask(&lock(&self.state).places)
    }

    /// Returns true if a node may have reported this work under the epoch `since` or a later one.
    pub(crate) fn may_be_reported(&self, bit: &Bit, since: u64) -> bool {
        lock(&self.state).reported.may_have(bit, since)
    }

    /// Number of requests so far, by name.
    pub fn calls(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.state).calls.clone()
    }

    fn request(&self, cluster: &Arc<Cluster>, sent: Sent<'_>) -> Verdict {
        let Some(mut request) = parse::<wire::Request>(sent.bytes) else { return Verdict::Pass };
        let Some(mut call) = request.call.take() else { return Verdict::Pass };
        let mut state = lock(&self.state);
        let changed = state.mutation.as_mut().is_some_and(|mutation| mutation.request(&mut call));
        let is_late = cluster.late.is_odd(sent.from);
        let broken = state.note_request(sent, &call, is_late);
        // Requests of an old process may claim false things.
        let dropped = if is_late { Vec::new() } else { state.dropped_by(&call) };
        let fault = state.fault_of(sent.to, &call);
        if is_late && fault.is_some() {
            cluster.world.probe("something was asked for that must be refused");
        }
        *state.calls.entry(calls::rule(&call).name).or_insert(0) += 1;
        let name = |host| cluster.world.host_name(Some(host));
        // Places may change during a commit, so a normal client may send an outdated epoch. The number of needed slots
        // never changes.
        let rude = fault.clone().filter(|(checker, _)| *checker == rules::QUORUM && !is_late);
        let given_up = state.given_up.clone();
        state.asked.insert((sent.connection, sent.stream), Asked { call: call.clone(), fault, given_up });
        drop(state);
        if !is_late {
            cluster.late.remember(sent, &call, request.payload_bytes);
        }
        let broken = broken.map(|text| ("raft", text)).or_else(|| self.still_needed(cluster, &dropped));
        let broken = broken
            .or_else(|| rude.map(|(checker, text)| (checker, format!("{} sent {text}", name(sent.from)))));
        if let Some((checker, text)) = broken {
            cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
        }
        cluster.world.tell(Some(sent.from), || {
            format!("-> {}: {}", cluster.world.host_name(Some(sent.to)), story_of(&call))
        });
        self.told.request(cluster, sent.from, &call);
        if !changed {
            return Verdict::Pass;
        }
        request.call = Some(call);
        frame::encode(&request).map_or(Verdict::Pass, Verdict::Replace)
    }

    fn reply(&self, cluster: &Arc<Cluster>, sent: Sent<'_>) -> Verdict {
        let Some(mut response) = parse::<wire::Response>(sent.bytes) else { return Verdict::Pass };
        let Some(mut result) = response.result.take() else { return Verdict::Pass };
        let mut state = lock(&self.state);
        let Some(asked) = state.asked.remove(&(sent.connection, sent.stream)) else { return Verdict::Pass };
        let changed =
            state.mutation.as_mut().is_some_and(|mutation| mutation.reply(&asked.call, &mut result));
        let is_old = state.make_old(cluster.world.now(), &asked.call, &mut result);
        if is_old && matches!(result, Reply::TakeWork(_)) {
            cluster.world.probe("a node was asked to drop what it needs");
        }
        let changed = changed || is_old;
        state.note_reply(sent.to, &asked.call, &result);
        if matches!(result, Reply::CompleteUpload(_) | Reply::CopyObject(_)) && !cluster.late.is_odd(sent.to)
        {
            cluster.late.remember_done(sent, &asked.call);
        }
        let again = state.done.note(&asked.call, &result);
        let broken = asked.fault.clone().filter(|_| is_accepted(&result)).or(again);
        self.told.reply(cluster, sent.from, &asked.call, &result);
        // Replies to operators are not changed, since operators act on them.
        let is_for_operators =
            matches!(calls::rule(&asked.call).roles, [Access::Operator] | [Access::Viewer, Access::Operator]);
        let odd = state.odd_answers.as_ref().filter(|_| !is_for_operators && !cluster.nemesis.is_calm());
        let odd = odd.and_then(|odd| odd.in_place_of(cluster.world.now(), &result));
        let granted = rules::granted_on_failed(&result, &asked.given_up.failed);
        if state.mutation.is_some() {
            // The payload that follows may be changed, too.
            state.asked.insert((sent.connection, sent.stream), asked);
        }
        drop(state);
        if let Some((disk, reason)) = granted.filter(|(disk, reason)| is_still_failed(cluster, *disk, reason))
        {
            let text =
                format!("a put was granted disk {disk} as if it were well, which has failed: {reason}");
            cluster.findings.report(&cluster.world, Kind::Correctness, rules::FENCING, text);
        }
        if let Some((checker, text)) = broken {
            let text = format!("{} accepted {text}", cluster.world.host_name(Some(sent.from)));
            cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
        }
        if let Reply::Failure(failure) = &result {
            if let Some(probe) = probes::of_code(failure.code) {
                cluster.world.probe(probe);
            }
            cluster.world.tell(Some(sent.from), || {
                format!(
                    "-> {}: refused, code {}: {}",
                    cluster.world.host_name(Some(sent.to)),
                    failure.code,
                    failure.message
                )
            });
        }
        if odd.is_some() {
            cluster.world.probe("an answer was of another kind");
        } else if !changed {
            return Verdict::Pass;
        }
        response.result = odd.or(Some(result));
        frame::encode(&response).map_or(Verdict::Pass, Verdict::Replace)
    }

    /// A node reports that it has dropped these slots. Returns an error if one of them still belonged to the node.
    fn still_needed(&self, cluster: &Cluster, dropped: &[(Spot, u64)]) -> Option<Fault> {
        let metadata = if dropped.is_empty() { None } else { oracle::latest(cluster) }?;
        dropped.iter().find_map(|((group, slot, disk), since)| {
            let found = metadata.machine.map().groups().get(&GroupId(*group))?;
            let at = found.slots.get(usize::try_from(*slot).ok()?)?;
            // After a power loss, the servers may still have to apply entries that they have already reported.
            let has_moved = self.places(|places| places.newest(*group)) > Some(found.epoch.0);
            (!has_moved && at.disk.0 == *disk && at.since_epoch.0 == *since).then(|| {
                let text = format!(
                    "slot {slot} of group {group} was dropped from disk {disk}, which has had it since epoch {since}"
                );
                (rules::FENCING, text)
            })
        })
    }

    fn payload(&self, cluster: &Cluster, sent: Sent<'_>) -> Verdict {
        if sent.opener {
            cluster.late.remember_payload(sent);
        }
        let mut state = lock(&self.state);
        let state = &mut *state;
        let asked = state.asked.get(&(sent.connection, sent.stream));
        let (Some(mutation), Some(asked)) = (state.mutation.as_mut(), asked) else { return Verdict::Pass };
        mutation
            .payload(&asked.call, sent.opener, sent.index, sent.bytes)
            .map_or(Verdict::Pass, Verdict::Replace)
    }
}

impl Tap for Wire {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(cluster) = self.cluster.upgrade() else { return Verdict::Pass };
        let garbled = |host, bytes, is_request: bool| {
            let state = lock(&self.state);
            let garbled = state.garbled.get(&host).filter(|garbled| garbled.is_sender || !is_request);
            garbled.and_then(|garbled| garbled.change(bytes))
        };
        // The checks use the messages as the servers receive and send them.
        let (verdict, changed) = match (sent.opener, sent.index) {
            (true, 0) => {
                let changed = garbled(sent.from, sent.bytes, true);
                let heard = Sent { bytes: changed.as_ref().unwrap_or(sent.bytes), ..sent };
                (self.request(&cluster, heard), changed)
            }
            (false, 0) => (self.reply(&cluster, sent), garbled(sent.to, sent.bytes, false)),
            _ => (self.payload(&cluster, sent), None),
        };
        match changed {
            Some(bytes) if verdict == Verdict::Pass => Verdict::Replace(bytes),
            _ => verdict,
        }
    }
}

impl State {
    /// Records the information about the sender in a request. Returns a description if a rule of Raft is violated.
    fn note_request(&mut self, sent: Sent<'_>, call: &Call, is_late: bool) -> Option<String> {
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

    fn note_reply(&mut self, to: HostId, asked: &Call, reply: &Reply) {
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
    fn fault_of(&self, to: HostId, call: &Call) -> Option<Fault> {
        match call {
            Call::WriteShard(write) => {
                let group = write.shard.as_ref()?.group;
                let known = self.knowledge.get(&to).filter(|_| !self.doubled.contains(&to));
                let fence = known.and_then(|knowledge| knowledge.known.get(&group).copied());
                rules::of_write(write, fence, &self.places)
            }
            Call::CommitObject(commit) => rules::of_commit(commit, &self.places, &self.given_up.retired),
            _ => None,
        }
    }

    /// Dropped slots that the node was asked to drop by outdated work.
    fn dropped_by(&self, call: &Call) -> Vec<(Spot, u64)> {
        match (call, &self.old_work) {
            (Call::ReportWork(report), Some(old)) => old.done(report),
            _ => Vec::new(),
        }
    }

    fn make_old(&mut self, now: Duration, asked: &Call, reply: &mut Reply) -> bool {
        let Self { old_work, places, .. } = self;
        old_work.as_mut().is_some_and(|old| old.rewrite(now, places, asked, reply))
    }
}

/// Returns true if the request was executed now, rather than answered again.
fn is_accepted(reply: &Reply) -> bool {
    match reply {
        Reply::WriteShard(_) => true,
        Reply::CommitObject(done) => !done.repeated,
        _ => false,
    }
}

/// Returns true if the disk is still marked as failed, for the same reason.
fn is_still_failed(cluster: &Cluster, disk: u32, reason: &str) -> bool {
    let Some(metadata) = oracle::latest(cluster) else { return false };
    let known = metadata.machine.map().disks().get(&DiskId(disk));
    known.is_some_and(|disk| disk.duty == AdminState::Failed && disk.duty_reason == reason)
}

pub(crate) fn parse<M: proto::prost::Message + Default>(bytes: &Bytes) -> Option<M> {
    if bytes.len() < LENGTH_BYTES {
        return None;
    }
    frame::decode(bytes.slice(LENGTH_BYTES..)).ok()
}

/// Describes a request in one line.
fn story_of(call: &Call) -> String {
    let name = calls::rule(call).name;
    let shard = |shard: &Option<wire::ShardName>| {
        let name = shard.clone().and_then(|shard| proto::ShardName::try_from(shard).ok());
        name.map_or_else(|| "no shard".to_owned(), |name| name.to_string())
    };
    match call {
        Call::WriteShard(call) => {
            format!("{name} {} to disk {} under epoch {}", shard(&call.shard), call.disk, call.epoch)
        }
        Call::ReadShard(call) => format!("{name} {} from disk {}", shard(&call.shard), call.disk),
        Call::CommitObject(call) => {
            format!("{name} {:?}, {} bytes, extents {:?}", call.key, call.size, call.extents)
        }
        Call::GetObject(call) => format!("{name} {:?}", call.key),
        Call::DeleteObject(call) => format!("{name} {:?}", call.key),
        Call::ReportWork(call) => format!("{name} {call:?}"),
        Call::RaftVote(call) => format!("{name} {:?}, pre-vote {}", call.vote, call.pre_vote),
        Call::RaftAppend(call) => format!(
            "{name} {} entries after {:?}, committed {:?}",
            call.entries.len(),
            call.prev_log_id.as_ref().map(|id| id.index),
            call.leader_commit.as_ref().map(|id| id.index)
        ),
        _ => name.to_owned(),
    }
}
