//! Invalid requests are refused with the correct code, and change nothing.

mod proposals;

use std::sync::Arc;

use bytes::Bytes;
use env::rpc::CallError;
use proto::error::ErrorCode::{self, *};
use proto::limits::{
    EXTENTS_MAX, INLINE_BYTES_MAX, KEY_BYTES_MAX, OBJECT_BYTES_MAX, USER_METADATA_BYTES_MAX,
};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{CommandId, ExtentId, Timestamp, wire};
use simhost::Stream;

use crate::faults::ask;
use crate::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use crate::world::oracle;
use crate::world::verdict::{Kind, REFUSALS};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = REFUSALS;

/// The key that the refused commits name.
const KEY: &[u8] = b"refused";
/// An unused id.
const NOBODY: u32 = 4_000_000;

/// Sends invalid requests.
pub async fn refusals(cluster: &Arc<Cluster>) {
    if cluster.plan.beyond || !cluster.findings.is_empty() {
        return;
    }
    let open = wire::OpenPut { bytes_hint: 1 << 20, ..open_put() };
    let Ok(Reply::OpenPut(grant)) = ask(cluster, Call::OpenPut(open)).await else { return };
    let Some(before) = totals(cluster) else { return };
    let draws = cluster.world.stream(NAME);
    let requests = Requests { cluster, draws, grant };
    let mut wrong = Vec::new();
    for (code, call) in requests.all() {
        let answer = ask(cluster, call.clone()).await;
        let is_answered = !matches!(answer, Err(CallError::Net { .. } | CallError::TimedOut { .. }));
        if is_answered && answer.as_ref().err().and_then(CallError::code) != Some(code) {
            wrong.push(format!(
                "expected the refusal {}, the answer is {answer:.300?}: {call:.400?}",
                code.name()
            ));
        }
    }
    wrong.extend(proposed(&requests).await);
    let after = totals(cluster);
    if after.as_ref() != Some(&before) {
        wrong.push(format!("requests that were refused changed the totals from {before:?} to {after:?}"));
    }
    if !wrong.is_empty() {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, wrong.join("; "));
    }
}

/// Makes the leader propose invalid commands.
async fn proposed(requests: &Requests<'_>) -> Vec<String> {
    let Some(latest) = oracle::latest(requests.cluster) else { return Vec::new() };
    let mut wrong = Vec::new();
    for action in proposals::all(&latest, &|| requests.id()) {
        if let Some(Ok(outcome)) = requests.cluster.propose(action.clone()).await {
            wrong.push(format!(
                "a proposal that breaks a rule was carried out, with {outcome:?}: {action:.400?}"
            ));
        }
    }
    wrong
}

/// The numbers of objects, bytes, extents and profiles. Groups are not counted, since the leader may add some at any time.
fn totals(cluster: &Cluster) -> Option<[u64; 4]> {
    let machine = &oracle::latest(cluster)?.machine;
    let totals = machine.totals();
    let profiles = u64::try_from(machine.map().profiles().len()).ok()?;
    Some([totals.objects, totals.object_bytes, totals.extents, profiles])
}

fn open_put() -> wire::OpenPut {
    wire::OpenPut { tenant: TENANT.to_owned(), bucket: BUCKET.to_owned(), ..Default::default() }
}

/// The invalid requests.
struct Requests<'a> {
    cluster: &'a Cluster,
    draws: Stream,
    grant: wire::OpenPutReply,
}

impl Requests<'_> {
    fn id_of(&self, time_ms: u64) -> Bytes {
        CommandId::new(Timestamp::from_millis(time_ms), self.draws.u128()).to_wire()
    }

    fn id(&self) -> Bytes {
        self.id_of(self.grant.granted_ms)
    }

    fn extent_of(&self, time_ms: u64) -> Bytes {
        ExtentId::new(Timestamp::from_millis(time_ms), self.draws.u128()).to_wire()
    }

    /// Invalid requests, each with the expected error code.
    fn all(&self) -> Vec<(ErrorCode, Call)> {
        let mut all = self.commits();
        all.extend(self.commits_of_extents());
        all.extend(self.of_names());
        all.extend(self.of_profiles());
        all.extend(self.of_operators());
        all
    }

    /// Valid commits with one change each.
    fn commit(&self, change: impl FnOnce(&mut wire::CommitObject)) -> Call {
        let inline = Bytes::from_static(b"bytes");
        let mut commit = wire::CommitObject {
            tenant: TENANT.to_owned(),
            bucket: BUCKET.to_owned(),
            key: KEY.into(),
            command_id: self.id(),
            size: 5,
            crc32c: codec::block_checksums(&inline).first().copied().unwrap_or_default(),
            inline,
            ..Default::default()
        };
        change(&mut commit);
        Call::CommitObject(commit)
    }

    fn commits(&self) -> Vec<(ErrorCode, Call)> {
        let metadata = |name: &str, bytes| [(name.to_owned(), "x".repeat(bytes))].into();
        let condition = |condition| Some(wire::Precondition { condition });
        vec![
            (InvalidRequest, self.commit(|commit| commit.size = 6)),
            (InvalidRequest, self.commit(|commit| commit.size = OBJECT_BYTES_MAX + 1)),
            (ChecksumMismatch, self.commit(|commit| commit.crc32c ^= 1)),
            (InvalidRequest, self.commit(|commit| commit.key = Bytes::new())),
            (InvalidRequest, self.commit(|commit| commit.key = vec![b'x'; KEY_BYTES_MAX + 1].into())),
            (InvalidRequest, self.commit(|commit| commit.command_id = vec![0; 16].into())),
            (InvalidRequest, self.commit(|commit| commit.content_type = "x".repeat(256))),
            (InvalidRequest, self.commit(|commit| commit.content_type = "a\nb".to_owned())),
            (InvalidRequest, self.commit(|commit| commit.user_metadata = metadata("", 1))),
            (
                InvalidRequest,
                self.commit(|commit| commit.user_metadata = metadata("x", USER_METADATA_BYTES_MAX)),
            ),
            (InvalidRequest, self.commit(|commit| commit.precondition = condition(None))),
            (
                InvalidRequest,
                self.commit(|commit| {
                    commit.inline = vec![0; INLINE_BYTES_MAX + 1].into();
                    commit.size = INLINE_BYTES_MAX as u64 + 1;
                }),
            ),
        ]
    }

    fn commits_of_extents(&self) -> Vec<(ErrorCode, Call)> {
        const LENGTH: u64 = 100_000;
        let Some(placement) = self.grant.groups.first() else { return Vec::new() };
        let (now, day) = (self.grant.granted_ms, 24 * 3_600_000);
        let right = wire::Extent {
            id: self.extent_of(now),
            group: placement.group,
            epoch: placement.epoch,
            length: LENGTH,
            missing: 0,
        };
        let with = |extents: Vec<wire::Extent>, size| {
            self.commit(|commit| (commit.inline, commit.extents, commit.size) = (Bytes::new(), extents, size))
        };
        let changed = |change: &dyn Fn(&mut wire::Extent)| {
            let mut extent = right.clone();
            change(&mut extent);
            let size = extent.length;
            with(vec![extent], size)
        };
        // An extent that already belongs to another object.
        let taken = oracle::latest(self.cluster)
            .and_then(|latest| latest.committed().into_iter().max_by_key(|extent| extent.id));
        let half_an_hour = 30 * 60 * 1_000;
        let taken = taken.filter(|taken| taken.id.granted().as_millis() + half_an_hour > now);
        let taken = taken.map(|taken| {
            let (id, length) = (taken.id.to_wire(), taken.length);
            let (group, epoch) = (taken.group.id.0, taken.group.epoch.0);
            (InvalidRequest, with(vec![wire::Extent { id, group, epoch, length, missing: 0 }], length))
        });
        let small = self.grant.small_groups.first().map(|small| {
            let length = u64::from(self.grant.small_bytes_max) + 1;
            let right = wire::Extent { group: small.group, epoch: small.epoch, length, ..right.clone() };
            (InvalidRequest, with(vec![right], length))
        });
        let more = taken.into_iter().chain(small);
        more.chain([
            (InvalidRequest, self.commit(|commit| commit.extents = vec![right.clone()])),
            (InvalidRequest, with(vec![right.clone(); 2], 2 * LENGTH)),
            (InvalidRequest, with(vec![right.clone()], LENGTH + 1)),
            (InvalidRequest, with(vec![right.clone(); EXTENTS_MAX + 1], LENGTH)),
            (InvalidRequest, changed(&|extent| extent.length = 0)),
            (InvalidRequest, changed(&|extent| extent.id = vec![0; 16].into())),
            (CommandExpired, changed(&|extent| extent.id = self.extent_of(now - day))),
            (InvalidRequest, changed(&|extent| extent.id = self.extent_of(now + day))),
            (InvalidRequest, changed(&|extent| extent.epoch += 1_000)),
            (InvalidRequest, changed(&|extent| extent.missing = 1 << 31)),
            (InvalidRequest, changed(&|extent| extent.group = NOBODY)),
        ])
        .collect()
    }

    fn of_names(&self) -> Vec<(ErrorCode, Call)> {
        let (tenant, bucket) = (TENANT.to_owned(), BUCKET.to_owned());
        let list = wire::ListObjects { tenant, bucket, ..Default::default() };
        let create = |bucket: &str, profile: &str| {
            Call::CreateBucket(wire::CreateBucket {
                tenant: TENANT.to_owned(),
                bucket: bucket.to_owned(),
                profile: profile.to_owned(),
                command_id: self.id(),
                ..Default::default()
            })
        };
        vec![
            (InvalidRequest, Call::OpenPut(wire::OpenPut { bytes_hint: u64::MAX, ..open_put() })),
            (InvalidRequest, Call::OpenPut(wire::OpenPut { avoid_groups: vec![1; 10_000], ..open_put() })),
            (
                InvalidRequest,
                Call::ListObjects(wire::ListObjects {
                    prefix: vec![b'x'; KEY_BYTES_MAX + 1].into(),
                    ..list.clone()
                }),
            ),
            (
                InvalidRequest,
                Call::ListObjects(wire::ListObjects { prefix: "a".into(), token: "b".into(), ..list }),
            ),
            (InvalidRequest, create("Not a name", PROFILE)),
            (NoSuchProfile, create("new", "none")),
            (InvalidRequest, create("new", &format!("{PROFILE}.small"))),
            (
                InvalidRequest,
                Call::CreateTenant(wire::CreateTenant { tenant: String::new(), command_id: self.id() }),
            ),
        ]
    }

    fn of_profiles(&self) -> Vec<(ErrorCode, Call)> {
        let plan = &self.cluster.plan.profile;
        let profile = |change: &dyn Fn(&mut wire::CreateProfile)| {
            let mut create = wire::CreateProfile {
                name: "wrong".to_owned(),
                k: plan.k,
                m: plan.m,
                shard_bytes: plan.shard_bytes,
                failure_domain: wire::Domain::Disk.into(),
                command_id: self.id(),
                ..Default::default()
            };
            change(&mut create);
            Call::CreateProfile(create)
        };
        vec![
            (InvalidRequest, profile(&|create| create.k = 0)),
            (InvalidRequest, profile(&|create| create.m = 0)),
            (InvalidRequest, profile(&|create| create.k = 200)),
            (InvalidRequest, profile(&|create| create.shard_bytes = 1)),
            (InvalidRequest, profile(&|create| create.failure_domain = 99)),
            (InvalidRequest, profile(&|create| create.min_durable = 100)),
            (InvalidRequest, profile(&|create| create.slots_per_disk = 1_000_000)),
            (InvalidRequest, profile(&|create| create.name = "x".repeat(64))),
            (InvalidRequest, profile(&|create| create.name = "x".repeat(60))),
            (InvalidRequest, profile(&|create| create.name = "wrong.small".to_owned())),
            (AlreadyExists, profile(&|it| (it.name, it.k) = (PROFILE.to_owned(), plan.k % 20 + 1))),
        ]
    }

    fn of_operators(&self) -> Vec<(ErrorCode, Call)> {
        let begin = |kind: i32, node, disk, to_disk| {
            let command_id = self.id();
            Call::BeginTask(wire::BeginTask { kind, node, disk, to_disk, command_id, ..Default::default() })
        };
        let stop = |daemons| Call::CanStop(wire::CanStop { daemons: Some(daemons) });
        let member = |id, address: &str| wire::AddMember { id, address: address.to_owned() };
        let set = |id, state: wire::TaskState| {
            let command_id = self.id();
            Call::SetTask(wire::SetTask { id, state: state.into(), command_id, limit_bytes_per_s: None })
        };
        let running = self.cluster.metas().into_iter().filter(|meta| meta.process.is_wanted());
        let ids = running.map(|meta| meta.id.0).chain([NOBODY.into()]);
        let members =
            ids.map(|id| wire::Member { id, address: format!("meta-{id}:7000"), voter: true }).collect();
        let (drain, replace) = (wire::TaskKind::DrainNode.into(), wire::TaskKind::ReplaceDisk.into());
        vec![
            (InvalidRequest, begin(99, 0, 0, 0)),
            (InvalidRequest, begin(drain, 0, 0, 0)),
            (InvalidRequest, begin(drain, NOBODY, 0, 0)),
            (InvalidRequest, begin(drain, 1, 1, 0)),
            (InvalidRequest, begin(wire::TaskKind::Rebalance.into(), 1, 0, 0)),
            (InvalidRequest, begin(replace, 0, 1, 1)),
            (InvalidRequest, set(NOBODY, wire::TaskState::Paused)),
            (InvalidRequest, set(1, wire::TaskState::Done)),
            (InvalidRequest, set(1, wire::TaskState::Unspecified)),
            (InvalidRequest, Call::Undrain(wire::Undrain { command_id: self.id(), ..Default::default() })),
            (InvalidRequest, Call::ForgetNode(wire::ForgetNode { node: NOBODY, command_id: self.id() })),
            (StaleNode, stop(wire::can_stop::Daemons::Node(NOBODY))),
            (StaleNode, stop(wire::can_stop::Daemons::Rack("nowhere".to_owned()))),
            (StaleNode, stop(wire::can_stop::Daemons::Meta(NOBODY.into()))),
            (InvalidRequest, Call::AddMember(member(0, "meta-0:7000"))),
            (InvalidRequest, Call::AddMember(member(NOBODY.into(), "no port"))),
            (InvalidRequest, Call::TransferLeader(wire::TransferLeader { to: NOBODY.into() })),
            (AlreadyBootstrapped, Call::Bootstrap(wire::Bootstrap { members })),
        ]
    }
}
