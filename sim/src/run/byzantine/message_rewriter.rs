//! Changes the messages of the lying server. The server itself runs the production code.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::entry::Payload;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ExtentId, ShardName, frame, wire};
use simhost::HostId;
use simhost::net::{Sent, Tap, Verdict};

use super::lies::FUTURE_MS;
use crate::plants::DisabledGuard;
use crate::world::cluster::{Cluster, MetaHost};
use crate::world::focus::Lie;
use crate::world::process::lock;
use crate::world::traffic::parse;

/// The tap of a Byzantine run.
pub(super) struct MessageRewriter {
    host: HostId,
    liar: wire::Member,
    disabled_guard: Option<DisabledGuard>,
    stripe_bytes: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lie: Option<Lie>,
    asked: BTreeMap<(u64, u64), Call>,
    /// The shards that nodes have acknowledged, with their hosts and disks.
    written: BTreeMap<ShardName, (HostId, u32)>,
    /// The extents of each commit, by its version.
    commits: BTreeMap<u64, Vec<wire::Extent>>,
    /// The shards of the objects that must survive.
    kept: BTreeSet<ShardName>,
    /// The entries as they were first sent, by term and index. All followers but `misled` hear the same lie.
    entries: BTreeMap<(u64, u64), Option<Payload>>,
    has_removed_members: bool,
    /// The liar's own state, which lacks its changes to the entries, has gone to a follower.
    has_sent_snapshot: bool,
    /// The follower whose log has no backups, so that it refuses each release of old extents.
    misled: Option<HostId>,
    /// The forwarding rows that any server has named, by their old extents.
    successors: BTreeMap<Bytes, Bytes>,
}

impl MessageRewriter {
    pub(super) fn install(
        cluster: &Cluster,
        liar: &MetaHost,
        disabled_guard: Option<DisabledGuard>,
    ) -> Arc<Self> {
        let stripe_bytes = u64::from(cluster.plan.profile.k * cluster.plan.profile.shard_bytes);
        let rewriter = Arc::new(Self {
            host: liar.process.host().id(),
            liar: liar.member(),
            disabled_guard,
            stripe_bytes,
            state: Mutex::default(),
        });
        cluster.world.network().set_tap(Some(rewriter.clone()));
        rewriter
    }

    pub(super) fn tell(&self, lie: Option<Lie>) {
        lock(&self.state).lie = lie;
    }

    pub(super) fn has_removed_members(&self) -> bool {
        lock(&self.state).has_removed_members
    }

    pub(super) fn has_sent_snapshot(&self) -> bool {
        lock(&self.state).has_sent_snapshot
    }

    pub(super) fn fork_log(&self, follower: HostId) {
        lock(&self.state).misled = Some(follower);
    }

    pub(super) fn has_forked_log(&self) -> bool {
        lock(&self.state).misled.is_some()
    }

    /// The shards that this commit has promised must survive.
    pub(super) fn keep_commit(&self, version: u64) {
        let state = &mut *lock(&self.state);
        for extent in state.commits.get(&version).into_iter().flatten() {
            let is_promised = |shard: &&ShardName| {
                ExtentId::from_wire(&extent.id) == Ok(shard.extent)
                    && extent.missing >> shard.slot.0 & 1 == 0
                    && u64::from(shard.stripe.0) * self.stripe_bytes < extent.length
            };
            state.kept.extend(state.written.keys().filter(is_promised));
        }
    }

    pub(super) fn committed_shards(&self) -> BTreeSet<ShardName> {
        lock(&self.state).kept.clone()
    }

    fn change_request(&self, state: &mut State, Sent { from, to, .. }: Sent<'_>, call: &mut Call) {
        match call {
            Call::RaftAppend(append) => {
                for entry in &mut append.entries {
                    let id = entry.log_id.map(|id| (id.term, id.index)).unwrap_or_default();
                    if !state.entries.contains_key(&id) {
                        self.change_entry(state, from == self.host, entry);
                    }
                    entry.payload = state.entries.entry(id).or_insert(entry.payload.take()).clone();
                    if state.misled == Some(to) {
                        hide_backups(entry);
                    }
                }
            }
            Call::RaftSnapshot(_) if from == self.host => state.has_sent_snapshot = true,
            Call::RecodeExtents(job) if from == self.host && state.lie == Some(Lie::FalseCodes) => {
                job.placements.iter_mut().for_each(falsify_code)
            }
            Call::CommitObject(commit) if self.disabled_guard == Some(DisabledGuard::ComplianceYields) => {
                let retention = commit.s3.as_mut().and_then(|facts| facts.lock.as_mut()?.retention.as_mut());
                retention.into_iter().for_each(|retention| retention.set_mode(wire::LockMode::Governance));
            }
            _ => {}
        }
    }

    fn change_entry(&self, state: &mut State, is_liars: bool, entry: &mut wire::Entry) {
        let Some(Payload::Command(bytes)) = &mut entry.payload else { return };
        let Ok(mut command) = wire::Command::decode(bytes.clone()) else { return };
        match (state.lie.filter(|_| is_liars), &mut command.action) {
            (_, Some(Action::WitnessTime(witness)))
                if self.disabled_guard == Some(DisabledGuard::JumpsCount) =>
            {
                witness.elapsed_ms = u64::MAX
            }
            (Some(Lie::RemovedMembers), Some(Action::Tick(_))) => {
                let (id, address) = (self.liar.id, self.liar.address.clone());
                let alone = wire::Membership {
                    configs: vec![wire::VoterSet { ids: vec![id] }],
                    members: vec![wire::MemberAddress { id, address }],
                };
                (entry.payload, state.has_removed_members) = (Some(Payload::Membership(alone)), true);
                return;
            }
            (Some(Lie::FutureTimes), Some(Action::Tick(_) | Action::Purge(_) | Action::DeleteObject(_))) => {
                command.proposed_ms = FUTURE_MS
            }
            // The rule of two persons does not apply to the bypass of a gateway.
            (Some(_), Some(Action::SetLock(_) | Action::DeleteObject(_))) => {
                command.caller = Some(wire::Holder { identity: "gateway/s3".into(), ..Default::default() })
            }
            _ => {}
        }
        *bytes = command.encode_to_vec().into();
    }

    fn change_reply(&self, state: &mut State, sent: Sent<'_>, asked: Call, reply: &mut Reply) {
        let lie = state.lie.filter(|_| sent.from == self.host);
        let is_believed = matches!(
            (self.disabled_guard, state.lie),
            (Some(DisabledGuard::DropsUnconfirmed), Some(Lie::FalseDrops))
                | (Some(DisabledGuard::OrphansUnconfirmed), Some(Lie::EmptyPages))
                | (Some(DisabledGuard::CodeUnconfirmed), Some(Lie::FalseCodes))
        );
        match (asked, reply) {
            (Call::WriteShard(write), Reply::WriteShard(_)) => state
                .written
                .extend(write.shard.and_then(|name| Some((name.try_into().ok()?, (sent.from, write.disk))))),
            (Call::CommitObject(commit), Reply::CommitObject(reply)) => {
                drop(state.commits.insert(reply.version, commit.extents))
            }
            (_, Reply::Heartbeat(reply)) if lie.is_some() => (reply.work, reply.level) = (true, 1),
            (_, Reply::TakeWork(reply)) if lie == Some(Lie::FalseDrops) => {
                for (shard, (_, disk)) in state.written.iter().filter(|(_, (host, _))| *host == sent.to) {
                    let slot = wire::DropExtent {
                        group: shard.group.0,
                        slot: shard.slot.0.into(),
                        disk: *disk,
                        ..Default::default()
                    };
                    reply
                        .drops
                        .extend([wire::DropExtent { extent: shard.extent.to_wire(), ..slot.clone() }, slot]);
                }
            }
            // Without its groups, a node believes that all its slots have moved away.
            (_, Reply::GetNodeMap(reply))
                if lie == Some(Lie::FalseDrops) && sent.stream.is_multiple_of(2) =>
            {
                reply.placements.clear()
            }
            (_, Reply::ListGroupExtents(page))
                if matches!(lie, Some(Lie::EmptyPages | Lie::FalseRebuilds)) =>
            {
                if lie == Some(Lie::EmptyPages) && sent.stream.is_multiple_of(3) {
                    page.extents
                        .iter_mut()
                        .for_each(|extent| extent.length = extent.length.min(self.stripe_bytes));
                } else {
                    *page = wire::ListGroupExtentsReply { extents: Vec::new(), more: false, ..*page };
                }
            }
            // With these three answers, a node takes a copy of any shard of the stripe for its own.
            (_, Reply::TakeWork(reply)) if lie == Some(Lie::FalseCodes) => {
                reply.rebuilds.iter_mut().flat_map(|rebuild| &mut rebuild.placement).for_each(falsify_code)
            }
            (_, Reply::GetNodeMap(reply)) if lie == Some(Lie::FalseCodes) => {
                reply.placements.iter_mut().for_each(falsify_code)
            }
            (_, Reply::ListGroupExtents(page)) if lie == Some(Lie::FalseCodes) => {
                page.extents.iter_mut().for_each(|extent| extent.length = extent.length.div_ceil(2))
            }
            (Call::ConfirmDrops(asked), Reply::ConfirmDrops(reply))
                if self.disabled_guard == Some(DisabledGuard::VoterNotAsked) =>
            {
                for (place, name) in (0..).zip(asked.extents) {
                    state
                        .successors
                        .extend(reply.successors.remove(&place).map(|row| (name.extent.clone(), row)));
                    reply
                        .successors
                        .extend(state.successors.get(&name.extent).map(|row| (place, row.clone())));
                }
            }
            (_, Reply::ConfirmDrops(reply)) if lie.is_some() || is_believed => {
                if state.lie == Some(Lie::FalseCodes) {
                    reply.codes.fill(wire::ErasureCode { k: 1, m: 2, local_groups: 0 });
                } else {
                    reply.stripes_needed.fill(0);
                }
                if lie.is_some() && sent.stream.is_multiple_of(2) {
                    reply.voters = vec![self.liar.id];
                }
            }
            (Call::ListShards(list), Reply::ListShards(page))
                if self.disabled_guard == Some(DisabledGuard::NewDiskNotAsked) =>
            {
                let all = state.written.keys().filter(|shard| shard.group.0 == list.group);
                page.shards = all
                    .map(|shard| wire::ShardStat { shard: Some((*shard).into()), ..Default::default() })
                    .collect();
            }
            (_, Reply::ClusterInfo(info))
                if self.disabled_guard == Some(DisabledGuard::FormerMemberCounts) =>
            {
                info.former_members.clear()
            }
            _ => {}
        }
    }
}

/// Replaces a note about kept backups with a tick.
fn hide_backups(entry: &mut wire::Entry) {
    if let Some(Payload::Command(bytes)) = &mut entry.payload
        && let Ok(command) = wire::Command::decode(bytes.clone())
        && matches!(command.action, Some(Action::NoteKeptBackups(_)))
    {
        *bytes =
            wire::Command { action: Some(Action::Tick(wire::Tick {})), ..command }.encode_to_vec().into();
    }
}

/// Calls the shards of a group copies, and hides the former disks of its slots.
fn falsify_code(placement: &mut wire::Placement) {
    (placement.k, placement.m) = (1, placement.k + placement.m - 1);
    placement.places.iter_mut().for_each(|place| (place.source_disk, place.kept) = (0, Vec::new()));
}

impl Tap for MessageRewriter {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let (state, stream) = (&mut *lock(&self.state), (sent.connection, sent.stream));
        let mut change = || {
            if sent.opener {
                let mut request: wire::Request = parse(sent.bytes)?;
                self.change_request(state, sent, request.call.as_mut()?);
                state.asked.insert(stream, request.call.clone()?);
                frame::encode(&request).ok()
            } else {
                let (asked, mut response) =
                    (state.asked.remove(&stream)?, parse::<wire::Response>(sent.bytes)?);
                self.change_reply(state, sent, asked, response.result.as_mut()?);
                frame::encode(&response).ok()
            }
        };
        if sent.index == 0 { change().map_or(Verdict::Pass, Verdict::Replace) } else { Verdict::Pass }
    }
}
