//! Random commands of tenants and operators. Most values lie at a limit of the present state, or one step beside it.

pub(crate) mod disks;
pub(crate) mod distort;
mod focus;
pub(crate) mod intruders;
mod keys;
mod operators;
pub(crate) mod portal;
pub(crate) mod prepare;
pub(crate) mod sites;
mod tenants;

use bytes::Bytes;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{CommandId, Timestamp, wire};
use simhost::Stream;

use super::state::Name;
use super::{DAY_MS, GUESTS, HOUR_MS, State};

pub(crate) use focus::{Focus, Subject};

/// The holders of certificates. The first operator has two certificates.
pub(crate) const HOLDERS: [&str; 10] = [
    "operator/carol",
    "operator/dave",
    "operator/carol",
    "operator/erin",
    "gateway/guests",
    "tenant/lille",
    "tenant/lille-sud",
    "writer/lille",
    "writer/lille-sud",
    "viewer/guests",
];
/// Places in [`HOLDERS`]. The operators are in front of the gateway.
const GATEWAY: usize = 4;
const TENANTS: usize = 5;
const WRITERS: usize = 7;

const BUCKETS: [&str; 3] = ["vault", "files", "files-old"];
const KEYS: [&str; 3] = ["a/1", "a/10", "b"];

/// A kind of command: its weight, its subject, whether only operators may send it, and the function that draws it.
type Kind = (usize, Subject, bool, fn(&Draw<'_>, Target) -> Call);

const KINDS: &[Kind] = &[
    (16, Subject::Objects, false, tenants::put),
    (4, Subject::Objects, false, tenants::copy),
    (10, Subject::Objects, false, tenants::delete),
    (3, Subject::Objects, false, tenants::delete_many),
    (3, Subject::Objects, false, tenants::set_tags),
    (12, Subject::Locks, false, tenants::set_lock),
    (12, Subject::Uploads, false, tenants::upload),
    (7, Subject::Objects, false, tenants::set_bucket),
    (3, Subject::Locks, false, tenants::set_bucket_lock),
    (2, Subject::Objects, false, tenants::create_or_delete_bucket),
    (4, Subject::Objects, true, tenants::publish),
    (3, Subject::Limits, true, operators::set_tenant),
    (1, Subject::Objects, true, operators::delete_all),
    (5, Subject::Limits, true, operators::access_key),
    (5, Subject::Recovery, true, operators::freeze_or_thaw),
    (2, Subject::Limits, true, operators::set_loss_rules),
    (2, Subject::Limits, true, intruders::set_routine),
    (3, Subject::Recovery, true, operators::undelete),
    (3, Subject::Recovery, true, operators::restore),
    (9, Subject::Approvals, true, operators::request),
    (7, Subject::Approvals, true, operators::approve),
    (7, Subject::Keys, true, keys::command),
    (1, Subject::Uploads, false, tenants::withdraw),
];

/// A call and its sender. The signature of a change is still missing.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    /// A place in [`HOLDERS`].
    pub(crate) sender: usize,
    pub(crate) access_key: &'static str,
    pub(crate) call: Call,
}

/// The subject of a command. Its ids may belong to another key, bucket or tenant.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) tenant: String,
    pub(crate) bucket: String,
    pub(crate) key: Bytes,
    pub(crate) version: u64,
    pub(crate) upload: Bytes,
    pub(crate) command_id: Bytes,
}

/// Draws commands for one state.
pub(crate) struct Draw<'a> {
    pub(crate) state: &'a State,
    pub(crate) draws: &'a Stream,
    pub(crate) focus: &'a Focus,
    /// The times of earlier commands that were carried out.
    pub(crate) times_ms: &'a [u64],
    /// The certificates of [`HOLDERS`].
    pub(crate) certificates: &'a [wire::Holder],
    /// The cluster time that the command will probably have.
    pub(crate) now_ms: u64,
    /// On a copy of the metadata: a group and its epoch, for extents without shards. On the running cluster, objects are
    /// inline, periods are short, and no command affects other tenants than the guests.
    pub(crate) group: Option<(u32, u64)>,
}

impl Draw<'_> {
    /// A command of a kind in the focus. Missing tenants and buckets are usually created first.
    pub(crate) fn command(&self) -> Draft {
        let known = self.maybe(self.focus.aimed_percent, || self.any(self.state.versions.keys())).flatten();
        let target = known.map_or_else(|| self.target(), |name| self.target_at(name));
        let (_, _, is_for_operators, make) = KINDS[self.one_of(&self.focus.kinds)];
        if !self.state.tenants.contains_key(&target.tenant) && self.chance(60) {
            self.by_operator(call!(CreateTenant { tenant: target.tenant, command_id: target.command_id }))
        } else if self.state.bucket(&target.tenant, &target.bucket).is_none() && self.chance(50) {
            self.by_user(tenants::create_bucket(self, target))
        } else if self.state.is_frozen(&target.tenant) && self.chance(4) {
            self.by_operator(call!(Thaw { tenant: target.tenant, command_id: target.command_id }))
        } else if is_for_operators && self.chance(97) {
            self.by_operator(make(self, target))
        } else {
            self.by_user(make(self, target))
        }
    }

    /// A command that the lock of this version may forbid.
    pub(crate) fn against(&self, name: &Name) -> Draft {
        let target = self.target_at(name);
        match self.draws.below(8) {
            0 => self.by_operator(operators::delete_all(self, target)),
            1..4 => self.by_user(tenants::set_lock(self, target)),
            4 => self.by_user(tenants::delete_many(self, target)),
            _ => self.by_user(tenants::delete(self, target)),
        }
    }

    /// Deletes some versions of the target's bucket, or the bucket, or the tenant.
    pub(crate) fn loss(&self, target: Target) -> Draft {
        let make = if self.chance(70) { operators::delete_all } else { tenants::delete_many };
        self.by_operator(make(self, target))
    }

    /// Undeletes a version of the target, or restores its bucket or its tenant to a time.
    pub(crate) fn recovery(&self, target: Target, as_of_ms: u64) -> Draft {
        let make = if self.chance(85) { operators::restore } else { operators::undelete };
        let mut call = make(self, Target { command_id: self.id(), ..target });
        if let Call::BeginRestore(wire::BeginRestore { restore: Some(restore), .. }) = &mut call {
            restore.as_of_ms = as_of_ms;
        }
        self.by_operator(call)
    }

    /// A new request for a change, without its signature.
    pub(crate) fn signed(&self, change: Change) -> Action {
        action!(SignChange { request: message!(ChangeRequest { id: self.id(), change }).encode_to_vec() })
    }

    pub(crate) fn by_operator(&self, call: Call) -> Draft {
        Draft { sender: self.draws.index(GATEWAY), access_key: "", call }
    }

    fn by_user(&self, call: Call) -> Draft {
        let action = Action::from_call(call.clone());
        let names = action.as_ref().and_then(|(action, _)| super::rights::bucket_of(action));
        let guest = usize::from(names.is_some_and(|(tenant, _)| tenant == GUESTS[1]));
        let sender = match self.draws.below(20) {
            0 => self.draws.index(HOLDERS.len()),
            1 => WRITERS + guest,
            2..6 => TENANTS + guest,
            6..11 => self.draws.index(GATEWAY),
            _ => GATEWAY,
        };
        Draft {
            sender,
            access_key: if sender == GATEWAY || self.chance(1) { self.key_id() } else { "" },
            call,
        }
    }

    pub(crate) fn target(&self) -> Target {
        let tenant = self.one_of(self.focus.tenants);
        let bucket = self.one_of(self.focus.buckets);
        let key = self.key();
        let id = self.state.bucket(tenant, bucket).map_or(0, |row| row.id);
        let version = match self.draws.below(12) {
            0 => self.any(self.state.versions.keys()).map_or(1, |name| name.2),
            1 => u64::MAX,
            2..6 => 0,
            _ => self.any(self.state.versions_of(id, &key)).map_or(0, |(name, version)| version.id(name.2)),
        };
        let upload = self.any(self.state.uploads.keys()).cloned().unwrap_or_else(|| self.id());
        Target {
            tenant: tenant.to_owned(),
            bucket: bucket.to_owned(),
            key,
            version,
            upload,
            command_id: self.id(),
        }
    }

    pub(crate) fn target_at(&self, name: &Name) -> Target {
        let (tenant, bucket, key, number) = self.state.path(name);
        let version = self.state.versions.get(name).map_or(number, |version| version.id(number));
        Target { tenant, bucket, key, version, ..self.target() }
    }

    /// The id of a new command. A few are about an hour early or late.
    pub(crate) fn id(&self) -> Bytes {
        let is_odd = !self.is_live() && self.chance(1);
        let made_ms = if is_odd {
            self.near(self.one_of(&[self.now_ms - HOUR_MS, self.now_ms + HOUR_MS]))
        } else {
            self.now_ms
        };
        CommandId::new(Timestamp::from_millis(made_ms), self.draws.u128()).to_wire()
    }

    fn key(&self) -> Bytes {
        self.one_of(self.focus.keys).into()
    }

    pub(super) fn key_id(&self) -> &'static str {
        self.one_of(&["KEY1", "KEY1", "KEY2", "KEY3"])
    }

    /// A size that often just fills a quota, or equals the size of the object that it replaces.
    pub(super) fn size(&self, target: &Target) -> u64 {
        let row = self.row(target);
        let room =
            |quota: Option<wire::Quota>, used: wire::Quantity| Some(quota?.bytes?.saturating_sub(used.bytes));
        let room = match self.draws.below(4) {
            0 => room(row.quota, self.state.usage(|other| other.id == row.id)),
            1 => room(
                self.state.tenants.get(&target.tenant).and_then(|it| it.quota),
                self.state.usage_of(&target.tenant),
            ),
            _ => self.maybe(5, || self.one_of(&[0, 0, 1 << 29, 1 << 30])),
        };
        let freed = self.state.freed_by_put(&row, &target.key).bytes;
        let size = room.map_or_else(|| self.draws.below(8), |room| self.near(room.saturating_add(freed)));
        size.min(if self.is_live() { 64 } else { 1 << 30 })
    }

    /// An earlier time, which is often that of a change.
    pub(crate) fn past_ms(&self) -> u64 {
        if let Some(time_ms) = self.draws.pick(self.times_ms).filter(|_| self.chance(70)) {
            // At the time of its put, a deleted version and its bucket had none of their later changes.
            let deleted = self.any(self.state.deleted.values()).filter(|_| self.chance(60));
            return deleted.map_or(*time_ms, |version| version.modified_ms);
        }
        let all = self.state.versions.values().chain(self.state.deleted.values());
        let times = Vec::from_iter(all.map(|version| version.modified_ms.max(version.deleted_ms)));
        let latest = (0..self.draws.below(12)).filter_map(|_| self.draws.pick(&times)).max();
        self.near(latest.copied().unwrap_or(self.now_ms))
    }

    pub(crate) fn period_ms(&self) -> u64 {
        let periods = [20, 1_000, 3_000, 10_000, HOUR_MS, HOUR_MS, DAY_MS, 3 * DAY_MS, 30 * DAY_MS];
        self.one_of(if self.is_live() { &periods[..4] } else { &periods }).min(self.focus.period_ms_max)
    }

    fn row(&self, target: &Target) -> wire::BucketRow {
        self.state.bucket(&target.tenant, &target.bucket).cloned().unwrap_or_default()
    }

    fn is_live(&self) -> bool {
        self.group.is_none()
    }

    pub(crate) fn near(&self, value: u64) -> u64 {
        value.saturating_add(self.draws.below(3)).saturating_sub(1)
    }

    pub(crate) fn chance(&self, percent: u32) -> bool {
        self.draws.chance(percent * 10_000)
    }

    fn maybe<T>(&self, percent: u32, make: impl FnOnce() -> T) -> Option<T> {
        self.chance(percent).then(make)
    }

    fn several<T>(&self, make: impl Fn() -> T) -> Vec<T> {
        (0..self.one_of(&[1, 1, 1, 2, 3])).map(|_| make()).collect()
    }

    pub(crate) fn one_of<T: Copy>(&self, values: &[T]) -> T {
        values[self.draws.index(values.len())]
    }

    pub(crate) fn any<T>(&self, values: impl Iterator<Item = T>) -> Option<T> {
        let mut values = Vec::from_iter(values);
        (!values.is_empty()).then(|| values.swap_remove(self.draws.index(values.len())))
    }
}
