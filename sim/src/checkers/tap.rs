//! The tap sees every message on the network. It records messages in the trace, checks them, and lets faults and planted
//! bugs change them.
//!
//! The tap decodes requests and replies like their receivers. It checks the promises that are visible only here: invalid and outdated
//! requests must be refused, whoever sends them ([`rules`]: "fencing", "quorum"), and only the leader of a term appends entries in it
//! ("raft"). Its records are in [`Traffic`], where faults and other checkers can read them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use placement::AdminState;
use proto::calls::Access;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, ErrorCode, GroupId, calls, frame, wire};
use simhost::net::{Sent, Tap, Verdict};

use super::durable_replies::ReplyChecks;
use super::shards;
use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::traffic::old_work::SlotOnDisk;
use crate::world::traffic::rules::{self, Violation};
use crate::world::traffic::{Origin, PendingRequest, Traffic, parse};
use crate::world::verdict::Kind;
use crate::world::{oracle, probes};

/// How often a piece of a snapshot is lost in runs with `break-snapshots`, in a million.
const SNAPSHOT_BREAK_PPM: u32 = 150_000;

/// The tap of a cluster.
struct CheckingTap {
    cluster: Weak<Cluster>,
    traffic: Arc<Traffic>,
    replies: ReplyChecks,
    /// The requests without a reply that are not checked, by connection and stream.
    asked: Mutex<BTreeMap<(u64, u64), Call>>,
}

/// Installs the tap of a cluster.
pub fn install(cluster: &Arc<Cluster>) {
    let traffic = Arc::<Traffic>::default();
    lock(&cluster.traffic).replace(traffic.clone());
    let tap = CheckingTap {
        cluster: Arc::downgrade(cluster),
        traffic,
        replies: ReplyChecks::default(),
        asked: Mutex::default(),
    };
    cluster.world.network().set_tap(Some(Arc::new(tap)));
}

impl CheckingTap {
    fn request(&self, cluster: &Arc<Cluster>, sent: Sent<'_>) -> Verdict {
        let Some(mut request) = parse::<wire::Request>(sent.bytes) else { return Verdict::Pass };
        let Some(mut call) = request.call.take() else { return Verdict::Pass };
        let mut state = lock(&self.traffic.state);
        if let Some(text) = state.room.request(cluster.world.now(), sent.from, &call) {
            cluster.findings.report(&cluster.world, Kind::Correctness, super::recoding::NAME, text);
        }
        let changed = state.mutation.as_mut().is_some_and(|mutation| mutation.request(&mut call));
        let is_late = cluster.late.is_odd(sent.from);
        let broken = state.note_request(sent, &call, is_late);
        // Requests of a zombie process may claim false things.
        let dropped = if is_late { Vec::new() } else { state.dropped_by(&call) };
        let violation = state.violation_of(sent.to, &call);
        if is_late && violation.is_some() {
            cluster.world.probe("something was asked for that must be refused");
        }
        *state.calls.entry(calls::rule(&call).name).or_insert(0) += 1;
        let name = |host| cluster.world.host_name(Some(host));
        // Places may change during a commit, so a normal client may send an outdated epoch. The number of needed slots
        // never changes.
        let too_few_slots = violation.clone().filter(|(checker, _)| *checker == rules::QUORUM && !is_late);
        let out_of_service = state.out_of_service.clone();
        state.asked.insert(
            (sent.connection, sent.stream),
            PendingRequest { call: call.clone(), violation, out_of_service },
        );
        drop(state);
        if !is_late {
            cluster.late.remember(sent, &call, request.payload_bytes);
        }
        let broken = broken.map(|text| ("raft", text)).or_else(|| self.still_needed(cluster, &dropped));
        let broken = broken.or_else(|| {
            too_few_slots.map(|(checker, text)| (checker, format!("{} sent {text}", name(sent.from))))
        });
        if let Some((checker, text)) = broken {
            cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
        }
        cluster.world.tell(Some(sent.from), || {
            format!("-> {}: {}", cluster.world.host_name(Some(sent.to)), story_of(&call))
        });
        self.replies.request(cluster, sent.from, &call);
        if let Some(listener) = self.traffic.listener() {
            listener.request(
                cluster,
                sent,
                &call,
                if is_late { Origin::Misbehaving } else { Origin::Honest },
            );
        }
        if !changed {
            return Verdict::Pass;
        }
        request.call = Some(call);
        frame::encode(&request).map_or(Verdict::Pass, Verdict::Replace)
    }

    fn reply(&self, cluster: &Arc<Cluster>, sent: Sent<'_>) -> Verdict {
        let Some(mut response) = parse::<wire::Response>(sent.bytes) else { return Verdict::Pass };
        let Some(mut result) = response.result.take() else { return Verdict::Pass };
        let mut state = lock(&self.traffic.state);
        let Some(asked) = state.asked.remove(&(sent.connection, sent.stream)) else { return Verdict::Pass };
        let changed =
            state.mutation.as_mut().is_some_and(|mutation| mutation.reply(&asked.call, &mut result));
        let is_old = state.make_old(cluster.world.now(), &asked.call, &mut result);
        if is_old && matches!(result, Reply::TakeWork(_)) {
            cluster.world.probe("a node was asked to drop what it needs");
        }
        let changed = changed || is_old;
        state.note_reply(sent.to, &asked.call, &result);
        if let (Call::Heartbeat(beat), Reply::Heartbeat(_)) = (&asked.call, &result) {
            state.room.acknowledged(cluster.world.now(), sent.from, beat);
        }
        if matches!(result, Reply::CompleteUpload(_) | Reply::CopyObject(_)) && !cluster.late.is_odd(sent.to)
        {
            cluster.late.remember_done(sent, &asked.call);
        }
        let is_snapshot = matches!(asked.call, Call::RaftSnapshot(_)) && !cluster.late.is_odd(sent.to);
        let again = state.done.note(&asked.call, &result);
        let broken = asked.violation.clone().filter(|_| is_accepted(&result)).or(again);
        let broken = broken.map(|(checker, text)| (checker, format!("accepted {text}"))).or_else(|| {
            let is_honest = !cluster.late.is_odd(sent.to) && !state.garbled.contains_key(&sent.to);
            let (Call::CommitObject(commit), Reply::CommitObject(_), true) =
                (&asked.call, &result, is_honest)
            else {
                return None;
            };
            Some((
                shards::NAME,
                format!("has committed a put, but {}", shards::check_commit(&mut state, commit).err()?),
            ))
        });
        self.replies.reply(cluster, sent.from, &asked.call, &result);
        if let Some(listener) = self.traffic.listener() {
            let origin = if is_old { Origin::Misbehaving } else { Origin::Honest };
            listener.reply(cluster, sent, &asked.call, &result, origin);
        }
        // Replies to operators are not changed, since operators act on them.
        let is_for_operators =
            matches!(calls::rule(&asked.call).roles, [Access::Operator] | [Access::Viewer, Access::Operator]);
        let odd = state.odd_answers.as_ref().filter(|_| !is_for_operators && !cluster.faults.is_calm());
        let odd = odd.and_then(|odd| odd.in_place_of(cluster.world.now(), &result));
        let granted = rules::granted_on_failed(&result, &asked.out_of_service.failed);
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
            let text = format!("{} {text}", cluster.world.host_name(Some(sent.from)));
            cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
        }
        if let Reply::Failure(failure) = &result {
            // The store may fail, and the leader may give the transfer up.
            let is_fault =
                [ErrorCode::Unavailable, ErrorCode::Internal].map(ErrorCode::number).contains(&failure.code)
                    || failure.message.ends_with("without its last chunk");
            if is_snapshot && !is_fault {
                let text = format!("a server has refused the snapshot of an honest leader: {failure:?}");
                cluster.findings.report(&cluster.world, Kind::Correctness, "raft", text);
            }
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
    fn still_needed(&self, cluster: &Cluster, dropped: &[(SlotOnDisk, u64)]) -> Option<Violation> {
        let metadata = if dropped.is_empty() { None } else { oracle::latest(cluster) }?;
        dropped.iter().find_map(|((group, slot, disk), since)| {
            let found = metadata.machine.map().groups().get(&GroupId(*group))?;
            let at = found.slots.get(usize::try_from(*slot).ok()?)?;
            // After a power loss, the servers may still have to apply entries that they have already reported.
            let has_moved = self.traffic.places(|places| places.newest(*group)) > Some(found.epoch.0);
            (!has_moved && at.disk.0 == *disk && at.since_epoch.0 == *since).then(|| {
                let text = format!(
                    "slot {slot} of group {group} was dropped from disk {disk}, which has had it since epoch {since}"
                );
                (rules::FENCING, text)
            })
        })
    }

    /// Only lets planted bugs change a message.
    fn mutate(&self, sent: Sent<'_>) -> Option<bytes::Bytes> {
        let stream = (sent.connection, sent.stream);
        let mut state = lock(&self.traffic.state);
        let bug = state.mutation.as_mut().filter(|_| sent.index == 0)?;
        if sent.opener {
            let mut request: wire::Request = parse(sent.bytes)?;
            let is_changed = bug.request(request.call.as_mut()?);
            lock(&self.asked).insert(stream, request.call.clone()?);
            is_changed.then(|| frame::encode(&request).ok())?
        } else {
            let asked = lock(&self.asked).remove(&stream)?;
            let mut response: wire::Response = parse(sent.bytes)?;
            bug.reply(&asked, response.result.as_mut()?).then(|| frame::encode(&response).ok())?
        }
    }

    /// Whether this piece of a snapshot is lost with its stream.
    fn breaks_snapshot(&self, sent: Sent<'_>) -> bool {
        let state = lock(&self.traffic.state);
        let Some(draws) = &state.snapshot_breaks else { return false };
        match state.asked.get(&(sent.connection, sent.stream)).map(|asked| &asked.call) {
            Some(Call::RaftFile(_) | Call::RaftSnapshot(_)) => draws.chance(SNAPSHOT_BREAK_PPM),
            _ => false,
        }
    }

    fn payload(&self, cluster: &Cluster, sent: Sent<'_>) -> Verdict {
        if sent.opener {
            cluster.late.remember_payload(sent);
        }
        let mut state = lock(&self.traffic.state);
        let state = &mut *state;
        let asked = state.asked.get(&(sent.connection, sent.stream));
        let (Some(mutation), Some(asked)) = (state.mutation.as_mut(), asked) else { return Verdict::Pass };
        mutation
            .payload(&asked.call, sent.opener, sent.index, sent.bytes)
            .map_or(Verdict::Pass, Verdict::Replace)
    }
}

impl Tap for CheckingTap {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(cluster) = self.cluster.upgrade() else { return Verdict::Pass };
        // The rules of the tap hold for one cluster whose metadata never goes back.
        let server = if sent.opener { sent.to } else { sent.from };
        if cluster.plan.focus.is_alone || !self.traffic.is_checked(server) {
            return self.mutate(sent).map_or(Verdict::Pass, Verdict::Replace);
        }
        let garbled = |host, bytes, is_request: bool| {
            let state = lock(&self.traffic.state);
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
        if sent.opener && !cluster.faults.is_calm() && self.breaks_snapshot(sent) {
            cluster.world.probe("the transfer of a snapshot broke");
            cluster.faults.snapshot_has_broken.notify_waiters();
            return Verdict::Reset;
        }
        match changed {
            Some(bytes) if verdict == Verdict::Pass => Verdict::Replace(bytes),
            _ => verdict,
        }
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
