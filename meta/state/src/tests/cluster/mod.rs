//! A cluster for tests: one state over one store in memory.
//!
//! The tests of the leader's jobs in `meta` compile these files, too. So the files use only the public items of `state`.
#![allow(dead_code, unused_macros, reason = "each of the two crates needs only a part")]

/// A message with these fields, and defaults for the others.
macro_rules! message {
    ($kind:ident $(, $field:ident: $value:expr)*) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion)]
        wire::$kind { $($field: $value.clone().into(),)* ..Default::default() }
    }};
}

macro_rules! command {
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let id = $cluster.command_id();
        Action::$kind(message!($kind, command_id: id $(, $field: $value)*))
    }};
}

/// Sends a command that succeeds, or is refused with a code and a part of the message.
macro_rules! send {
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let action = command!($cluster, $kind $(, $field: $value)*);
        $cluster.done(action)
    }};
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)* => $code:ident, $part:literal) => {{
        let action = command!($cluster, $kind $(, $field: $value)*);
        $cluster.refused(action, ErrorCode::$code, $part)
    }};
}

pub(crate) mod kv;
pub(crate) mod protection;

use std::collections::BTreeSet;

use bytes::Bytes;
use placement::Health;
use proto::{CommandId, ErrorCode, ExtentId, Level, NodeId, Timestamp, wire};
use state::MetaState;
use state::checks::verify::verify;
use state::db::pending::Pending;
use state::db::tables;
use state::features::can_stop::{ReportedDisks, obstacles};
use state::features::open_put::{OpenOptions, Opened, open_put};
use state::map::work::assign::{self, Attendance, Cursors};
use state::map::work::batching::Batching;
use wire::command::Action;
use wire::outcome::Outcome;

use kv::TestKv;

pub(crate) const MINUTE_MS: u64 = 60_000;
pub(crate) const START_MS: u64 = 1_000 * MINUTE_MS;

/// One `MetaState` over one store, with pending changes.
pub(crate) struct Cluster {
    pub(crate) state: MetaState,
    pub(crate) kv: TestKv,
    pub(crate) pending: Pending,
    pub(crate) index: u64,
    pub(crate) now_ms: u64,
    pub(crate) log: Vec<(u64, wire::Command)>,
    random: u128,
}

impl Cluster {
    /// A cluster that is not bootstrapped.
    pub(crate) fn empty() -> Self {
        Self {
            state: MetaState::default(),
            kv: TestKv::default(),
            pending: Pending::new(),
            index: 0,
            now_ms: START_MS,
            log: Vec::new(),
            random: 1,
        }
    }

    /// A cluster of `racks` racks, each with one node of two disks. It has the profile `rs-2-1` over racks, the tenant `t` and
    /// the bucket `b`.
    pub(crate) fn with_racks(racks: u32) -> Self {
        let mut cluster = Self::empty();
        cluster.done(Action::FoundCluster(wire::FoundCluster {
            cluster_id: Bytes::from_static(&[7; 16]),
            level: 0,
        }));
        for node in 1..=racks {
            cluster.done(Action::RegisterNode(register(node, 1)));
        }
        let profile = cluster.profile("rs-2-1");
        cluster.done(profile);
        let command_id = cluster.command_id();
        cluster.done(Action::CreateTenant(wire::CreateTenant { tenant: "t".into(), command_id }));
        let bucket = cluster.bucket("b", "rs-2-1");
        cluster.done(bucket);
        cluster
    }

    pub(crate) fn random(&mut self) -> u128 {
        self.random += 1;
        self.random
    }

    pub(crate) fn command_id(&mut self) -> Bytes {
        let random = self.random();
        CommandId::new(Timestamp::from_millis(self.now_ms), random).to_wire()
    }

    pub(crate) fn extent_id(&mut self) -> Bytes {
        let random = self.random();
        ExtentId::new(Timestamp::from_millis(self.now_ms), random).to_wire()
    }

    pub(crate) fn profile(&mut self, name: &str) -> Action {
        Action::CreateProfile(wire::CreateProfile {
            name: name.into(),
            k: 2,
            m: 1,
            shard_bytes: 1 << 16,
            failure_domain: wire::Domain::Rack.into(),
            min_durable: 2,
            slots_per_disk: 3,
            command_id: self.command_id(),
            ..Default::default()
        })
    }

    pub(crate) fn bucket(&mut self, name: &str, profile: &str) -> Action {
        Action::CreateBucket(wire::CreateBucket {
            tenant: "t".into(),
            bucket: name.into(),
            profile: profile.into(),
            command_id: self.command_id(),
            ..Default::default()
        })
    }

    /// A commit with these bytes inline.
    pub(crate) fn inline(&mut self, key: &str, bytes: &[u8]) -> wire::CommitObject {
        wire::CommitObject {
            tenant: "t".into(),
            bucket: "b".into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            command_id: self.command_id(),
            size: bytes.len() as u64,
            crc32c: crc32c::crc32c(bytes),
            inline: Bytes::copy_from_slice(bytes),
            ..Default::default()
        }
    }

    /// A commit with extents of these lengths, in groups that the state offers. Forms substitutes if they are needed.
    pub(crate) fn extents(&mut self, key: &str, lengths: &[u64]) -> Option<wire::CommitObject> {
        let mut commit = wire::CommitObject { size: lengths.iter().sum(), ..self.inline(key, b"") };
        for length in lengths {
            let placement = self.open(*length)?;
            let missing = places_down(&placement);
            commit.extents.push(wire::Extent {
                id: self.extent_id(),
                group: placement.group,
                epoch: placement.epoch,
                length: *length,
                missing,
            });
        }
        Some(commit)
    }

    /// The group for an extent of an object of this size.
    pub(crate) fn open(&mut self, bytes_hint: u64) -> Option<wire::Placement> {
        let open = wire::OpenPut { tenant: "t".into(), bucket: "b".into(), bytes_hint, ..Default::default() };
        self.open_as(&open)
    }

    /// The first group of the answer. Forms substitutes if they are needed.
    pub(crate) fn open_as(&mut self, open: &wire::OpenPut) -> Option<wire::Placement> {
        let full_disks = BTreeSet::new();
        let mut tried = BTreeSet::new();
        loop {
            let spread = u64::try_from(self.random()).unwrap().wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let now = Timestamp::from_millis(self.now_ms);
            let options = OpenOptions { spread, now, tried: &tried, full_disks: &full_disks };
            match open_put(&self.state, open, options) {
                Ok(Opened::Granted(reply)) => {
                    return reply.groups.into_iter().chain(reply.small_groups).next();
                }
                Ok(Opened::NeedSubstitutes { profile }) => {
                    self.apply(Action::FormSubstitutes(wire::FormSubstitutes {
                        profile: profile.0,
                        groups: 4,
                    }));
                    tried.insert(profile);
                }
                Err(_) => return None,
            }
        }
    }

    pub(crate) fn apply(&mut self, action: Action) -> Outcome {
        let command = wire::Command { proposed_ms: self.now_ms, action: Some(action), ..Default::default() };
        self.apply_command(command)
    }

    pub(crate) fn apply_command(&mut self, command: wire::Command) -> Outcome {
        self.index += 1;
        self.log.push((self.index, command.clone()));
        let outcome = self.state.apply(&self.kv, self.index, command, &mut self.pending).unwrap();
        outcome.outcome.unwrap()
    }

    pub(crate) fn done(&mut self, action: Action) -> Outcome {
        let what = format!("{action:?}");
        let answer = self.apply(action);
        assert!(!matches!(answer, Outcome::Failure(_)), "{what}: {answer:?}");
        answer
    }

    /// Applies an action that must be refused with this code, and with a sentence that contains `part`. The refusal must not
    /// change the state.
    pub(crate) fn refused(&mut self, action: Action, code: ErrorCode, part: &str) {
        self.flush();
        let (rows, before) = (self.kv.clone(), format!("{:?}", self.state));
        let has_id = !matches!(action, Action::SignChange(_));
        match self.apply(action) {
            Outcome::Failure(failure) => {
                assert_eq!(failure.code, code.number(), "{failure:?}");
                assert!(failure.message.contains(part), "{:?} lacks {part:?}", failure.message);
            }
            answer => panic!("expected {code:?} ({part}), got {answer:?}"),
        }
        assert_eq!(format!("{:?}", self.state), before, "{part}: a refusal changed memory");
        self.flush();
        let mut found = self.kv.clone();
        if code == ErrorCode::PreconditionFailed && has_id {
            // The refusal is stored under the command's id. Nothing else is stored.
            let outcomes = |kv: &TestKv| kv.tables.get(tables::COMMANDS).cloned().unwrap_or_default();
            assert_eq!(outcomes(&found).len(), outcomes(&rows).len() + 1, "{part}");
            found.tables.insert(tables::COMMANDS, outcomes(&rows));
        }
        assert!(found == rows, "{part}: a refusal changed rows");
    }

    pub(crate) fn commit(&mut self, commit: wire::CommitObject) -> wire::CommitObjectReply {
        match self.done(Action::CommitObject(commit)) {
            Outcome::CommitObject(reply) => reply,
            answer => panic!("{answer:?}"),
        }
    }

    /// Writes the pending changes.
    pub(crate) fn flush(&mut self) {
        self.kv.write(std::mem::take(&mut self.pending).into_batch());
    }

    /// Checks all counters and references, in memory and in the rows.
    pub(crate) fn verify(&self) {
        let wrong = verify(&self.state, &self.pending.over(&self.kv)).unwrap();
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    pub(crate) fn set_node(&mut self, node: u32, health: Health) {
        let incarnation = self.state.map().nodes()[&NodeId(node)].incarnation.0;
        let node = wire::NodeHealth { node, incarnation, health: health.to_wire() };
        self.done(Action::SetHealth(wire::SetHealth { nodes: vec![node], disks: vec![] }));
    }

    /// The next work of a node that asks for the first time.
    pub(crate) fn take(&self, node: u32, limit: u32) -> wire::TakeWorkReply {
        self.take_behind(node, limit, &mut Cursors::default())
    }

    /// The next work of a node.
    pub(crate) fn take_behind(&self, node: u32, limit: u32, cursors: &mut Cursors) -> wire::TakeWorkReply {
        let take = wire::TakeWork { node, limit, ..Default::default() };
        assign::assign_work(
            &self.state,
            &self.pending.over(&self.kv),
            &take,
            cursors,
            Batching::Off,
            Attendance::AllVoters,
        )
        .unwrap()
    }

    /// Does all work that a node is given, until there is none. Returns the number of pieces.
    pub(crate) fn work(&mut self, node: u32) -> usize {
        let mut pieces = 0;
        loop {
            let report = report(node, self.take(node, 3));
            let items = report.dropped.len() + report.filled.len() + report.rebuilt.len();
            if items == 0 {
                return pieces;
            }
            pieces += items;
            self.done(Action::ReportWork(report));
        }
    }
}

/// The report of a node that has done all of the work.
pub(crate) fn report(node: u32, work: wire::TakeWorkReply) -> wire::ReportWork {
    let disk_of = |placement: &wire::Placement, slot: u32| placement.places[slot as usize].disk;
    let filled = work.fills.into_iter().map(|fill| {
        let placement = fill.placement.unwrap();
        let disk = disk_of(&placement, fill.slot);
        let (group, epoch) = (placement.group, placement.epoch);
        wire::SlotFilled { group, extent: fill.extent, slot: fill.slot, disk, epoch }
    });
    let rebuilt = work.rebuilds.into_iter().map(|rebuild| {
        let placement = rebuild.placement.unwrap();
        let disk = disk_of(&placement, rebuild.slot);
        wire::SlotRebuilt { group: placement.group, slot: rebuild.slot, disk, epoch: placement.epoch }
    });
    wire::ReportWork {
        node,
        filled: filled.collect(),
        rebuilt: rebuilt.collect(),
        dropped: work.drops,
        ..Default::default()
    }
}

/// Slots that a writer could not reach.
pub(crate) fn places_down(placement: &wire::Placement) -> u32 {
    let down = |place: &&wire::Place| place.health == Health::Down.to_wire();
    (0u32..).zip(&placement.places).filter(|(_, place)| down(place)).map(|(slot, _)| 1 << slot).sum()
}

/// Node `n` of rack `r<n>`, with two disks of uuids `10 n` and `10 n + 1`.
pub(crate) fn register(node: u32, incarnation: u64) -> wire::RegisterNode {
    let disk = |at: u32| wire::DiskReport {
        uuid: Bytes::copy_from_slice(&u128::from(node * 10 + at).to_be_bytes()),
        name: format!("d{at}"),
        capacity_bytes: 1 << 40,
        ..Default::default()
    };
    wire::RegisterNode {
        node,
        incarnation,
        site: "s".into(),
        rack: format!("r{node}"),
        address: format!("node{node}:7000"),
        disks: vec![disk(0), disk(1)],
        takes_refusals: false,
    }
}

/// These disks take no slots.
pub(crate) fn closed(disks: &[u32]) -> placement::Fills {
    placement::Fills { closed: disks.iter().copied().map(proto::DiskId).collect(), ..Default::default() }
}

/// The cluster also has the profile `other`, whose code is 1+1.
pub(crate) fn with_other_profile(mut cluster: Cluster) -> Cluster {
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    let Action::CreateProfile(other) = cluster.profile("other") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile { k: 1, ..other }));
    cluster
}

/// Names one storage node.
pub(crate) fn node(id: u32) -> wire::CanStop {
    wire::CanStop { daemons: Some(wire::can_stop::Daemons::Node(id)) }
}

/// The obstacles to stopping these nodes, while all disks that are up serve.
pub(crate) fn ask(cluster: &Cluster, stopped: &[u32]) -> Vec<String> {
    let map = cluster.state.map();
    let serving = map.disks().keys().copied().filter(|disk| map.disk_health(*disk) == Health::Up);
    let heard = ReportedDisks { serving: serving.collect(), full: BTreeSet::new() };
    let stopped = stopped.iter().copied().map(NodeId).collect();
    obstacles(&cluster.state, &cluster.pending.over(&cluster.kv), &stopped, &heard).unwrap()
}
