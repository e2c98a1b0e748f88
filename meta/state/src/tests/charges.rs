//! Each byte that a tenant's commands add to the metadata counts for that tenant.

use std::collections::BTreeMap;

use env::{Batch, Kv, MemoryKv};
use proptest::prelude::*;
use proto::TenantId;
use proto::calls::{self, Access};
use proto::limits::{
    CONTENT_TYPE_BYTES_MAX, DAY_MS, INLINE_BYTES_MAX, KEY_BYTES_MAX, TAG_NAME_CHARS_MAX, TAG_VALUE_CHARS_MAX,
    TAGS_MAX, USER_METADATA_BYTES_MAX,
};
use proto::wire::portal_request::Call;

use super::portal::act;
use super::*;
use crate::db::cost::Growth;
use crate::features::shares::Shares;

const REPEATS: usize = 12;
/// The counters in the cluster's own rows get longer, and a group gets its row of bytes. None of that grows with the repeats.
const UNOWNED_BYTES_MAX: u64 = 200;

type Steps = fn(&mut Run);

/// The name of each command that a tenant can send, and the steps that send it once.
const COMMANDS: [(&str, Steps); 20] = [
    ("commit-object", Run::put_inline),
    ("commit-object", |run| drop(run.put_extents())),
    ("commit-object", |run| drop(run.upload())),
    ("commit-object", Run::put_under_false_condition),
    ("copy-object", Run::copy),
    ("delete-object", Run::delete),
    ("delete-objects", Run::delete_missing_keys),
    ("set-object-tags", Run::tag),
    ("set-object-access", Run::set_access),
    ("create-upload", |run| drop(run.begin_upload())),
    ("complete-upload", Run::complete_twice),
    ("abort-upload", Run::abort),
    ("withdraw", Run::withdraw),
    ("create-bucket", |run| drop(run.create_bucket())),
    ("set-bucket", Run::tag_bucket),
    ("delete-bucket", Run::delete_bucket),
    ("set-lock", Run::hold),
    ("set-bucket-lock", Run::set_default_retention),
    ("portal-act", Run::sign_in),
    ("portal-act", Run::act_in_portal),
];

/// Sends a command for the bucket `b` through a gateway, and expects that it is carried out.
macro_rules! send {
    ($run:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let id = $run.cluster.command_id();
        let action = Action::$kind(message!($kind, tenant: "t", bucket: "b", command_id: id $(, $field: $value)*));
        let name = action.name();
        assert_eq!($run.cluster.send("NIGHTLY", action), None, "{name}");
        id
    }};
}

/// A cluster with a vault, a member of the portal, and a bucket with object lock.
struct Run {
    cluster: Cluster,
    member: wire::PortalSession,
    /// Each field has this share of its longest length.
    percent: usize,
    count: usize,
}

impl Run {
    fn new(percent: usize) -> Self {
        let mut cluster = Cluster::with_ledgers();
        for level in [Level::BOUNDS, Level::CHARGES] {
            cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
        }
        cluster.done(Action::NoteVault(message!(NoteVault, vault: "vault-1")));
        // Under this code, an extent may miss a slot at its commit.
        let Action::CreateProfile(profile) = cluster.profile("rs-2-2") else { panic!("another action") };
        cluster.done(Action::CreateProfile(wire::CreateProfile { m: 2, ..profile }));
        let member = cluster.new_member("claire", wire::PortalRole::Administrator);
        let mut run = Self { cluster, member, percent, count: 0 };
        send!(run, SetBucketProfile, profile: "rs-2-2");
        send!(run, SetBucket, versioning: i32::from(wire::Versioning::Enabled));
        send!(run, SetBucketLock, default_retention: wire::DefaultRetention::default());
        run
    }

    /// A new text, whose longest form has `bytes_max`.
    fn text(&mut self, bytes_max: usize) -> String {
        self.count += 1;
        format!("{:x<1$}", self.count, bytes_max * self.percent / 100)
    }

    fn key(&mut self) -> Bytes {
        self.text(KEY_BYTES_MAX).into()
    }

    fn tags(&mut self) -> BTreeMap<String, String> {
        (0..TAGS_MAX).map(|_| (self.text(TAG_NAME_CHARS_MAX), self.text(TAG_VALUE_CHARS_MAX))).collect()
    }

    fn facts(&mut self) -> wire::S3Facts {
        message!(S3Facts, tags: self.tags())
    }

    fn user_metadata(&mut self) -> BTreeMap<String, String> {
        [("a".to_owned(), self.text(USER_METADATA_BYTES_MAX - 1))].into()
    }

    /// Many tiny extents, each of which misses a slot.
    fn extents(&mut self) -> Vec<wire::Extent> {
        let one = self.cluster.extents("k", &[100_000]).unwrap().extents.remove(0);
        (0..40)
            .map(|_| wire::Extent { id: self.cluster.extent_id(), length: 1, missing: 1, ..one.clone() })
            .collect()
    }

    fn put_inline(&mut self) {
        let (key, facts, metadata) = (self.key(), self.facts(), self.user_metadata());
        let wire::CommitObject { inline, size, crc32c, .. } =
            self.cluster.inline("k", &[7; INLINE_BYTES_MAX]);
        send!(self, CommitObject, key: key, inline: inline, size: size, crc32c: crc32c, s3: facts, user_metadata: metadata);
    }

    fn put_extents(&mut self) -> Bytes {
        let (key, extents) = (self.key(), self.extents());
        send!(self, CommitObject, key: key, size: extents.len() as u64, extents: extents);
        key
    }

    fn put_under_false_condition(&mut self) {
        let key = self.put_extents();
        let absent = message!(Precondition, condition: wire::precondition::Condition::IfAbsent(true));
        let id = self.cluster.command_id();
        let put =
            message!(CommitObject, tenant: "t", bucket: "b", command_id: id, key: key, precondition: absent);
        assert_eq!(
            self.cluster.send("NIGHTLY", Action::CommitObject(put)),
            Some(ErrorCode::PreconditionFailed)
        );
    }

    fn copy(&mut self) {
        let from = self.put_extents();
        let (version, key, facts) = (self.cluster.index, self.key(), self.facts());
        send!(self, CopyObject, from_bucket: "b", from_key: from, from_version: version, key: key, s3: facts);
    }

    fn delete(&mut self) {
        let key = self.put_extents();
        let version = self.cluster.index;
        send!(self, DeleteObject, key: key);
        send!(self, DeleteObject, key: key, version: version);
    }

    fn delete_missing_keys(&mut self) {
        let keys: Vec<Bytes> = (0..50).map(|_| self.key()).collect();
        send!(self, DeleteObjects, keys: keys, versions: vec![7_u64; 50], bypass: true);
    }

    fn tag(&mut self) {
        let key = self.put_extents();
        for _ in 0..2 {
            let tags = message!(Tags, tags: self.tags());
            send!(self, SetObjectTags, key: key, tags: tags);
        }
    }

    fn set_access(&mut self) {
        let key = self.put_extents();
        send!(self, SetObjectAccess, key: key);
    }

    fn begin_upload(&mut self) -> (Bytes, Bytes) {
        let (key, facts, metadata) = (self.key(), self.facts(), self.user_metadata());
        let content_type = self.text(CONTENT_TYPE_BYTES_MAX);
        let id = send!(self, CreateUpload, key: key, s3: facts, user_metadata: metadata, content_type: content_type);
        (key, id)
    }

    /// Begins an upload, and sends its first part twice.
    fn upload(&mut self) -> (Bytes, Bytes) {
        let (key, upload) = self.begin_upload();
        for _ in 0..2 {
            let (part, extents) = (message!(PartOf, upload: upload, number: 1_u32), self.extents());
            send!(self, CommitObject, key: key, part: part, size: extents.len() as u64, extents: extents);
        }
        (key, upload)
    }

    fn complete_twice(&mut self) {
        let (key, upload) = self.upload();
        for _ in 0..2 {
            send!(self, CompleteUpload, key: key, upload: upload, parts: [message!(NamedPart, number: 1_u32)]);
        }
    }

    fn abort(&mut self) {
        let (key, upload) = self.upload();
        send!(self, AbortUpload, key: key, upload: upload);
    }

    fn create_bucket(&mut self) -> String {
        let name = format!("b{}b", self.text(61));
        let create = self.cluster.bucket(&name, "rs-2-2");
        assert_eq!(self.cluster.send("NIGHTLY", create), None);
        name
    }

    fn tag_bucket(&mut self) {
        let tags = message!(Tags, tags: self.tags());
        send!(self, SetBucket, tags: tags);
    }

    /// The bucket leaves a completed upload, a deleted version and its extents behind.
    fn delete_bucket(&mut self) {
        let (bucket, key, extents) = (self.create_bucket(), self.key(), self.extents());
        let [upload, ids @ ..] = [(); 5].map(|()| self.cluster.command_id());
        let (part, named) =
            (message!(PartOf, upload: upload, number: 1_u32), message!(NamedPart, number: 1_u32));
        for action in [
            Action::CreateUpload(
                message!(CreateUpload, tenant: "t", bucket: bucket, command_id: upload, key: key),
            ),
            Action::CommitObject(
                message!(CommitObject, tenant: "t", bucket: bucket, command_id: ids[0], key: key, part: part, size: 40_u64, extents: extents),
            ),
            Action::CompleteUpload(
                message!(CompleteUpload, tenant: "t", bucket: bucket, command_id: ids[1], key: key, upload: upload, parts: [named]),
            ),
            Action::DeleteObject(
                message!(DeleteObject, tenant: "t", bucket: bucket, command_id: ids[2], key: key),
            ),
            Action::DeleteBucket(message!(DeleteBucket, tenant: "t", bucket: bucket, command_id: ids[3])),
        ] {
            assert_eq!(self.cluster.send("NIGHTLY", action), None);
        }
    }

    fn withdraw(&mut self) {
        let id = self.cluster.command_id();
        let withdraw = Action::Withdraw(message!(Withdraw, tenant: "t", command: id));
        assert_eq!(self.cluster.send("NIGHTLY", withdraw), None);
    }

    fn hold(&mut self) {
        let key = self.put_extents();
        send!(self, SetLock, key: key, hold: true);
    }

    /// The retention belongs to another bucket, so that the versions in `b` can be deleted.
    fn set_default_retention(&mut self) {
        let (bucket, ids) = (self.create_bucket(), [(); 2].map(|()| self.cluster.command_id()));
        let default = message!(DefaultRetention, mode: wire::LockMode::Governance, period_ms: DAY_MS);
        let versioning = i32::from(wire::Versioning::Enabled);
        for action in [
            Action::SetBucket(
                message!(SetBucket, tenant: "t", bucket: bucket, command_id: ids[0], versioning: versioning),
            ),
            Action::SetBucketLock(
                message!(SetBucketLock, tenant: "t", bucket: bucket, command_id: ids[1], default_retention: default),
            ),
        ] {
            assert_eq!(self.cluster.send("NIGHTLY", action), None);
        }
    }

    fn sign_in(&mut self) {
        let session = self.cluster.new_session("claire");
        assert_eq!(self.cluster.begin(&session, None), None);
    }

    fn act_in_portal(&mut self) {
        assert_eq!(self.cluster.problem(act(&self.member, Call::ExportUsage(wire::PortalEmpty {}))), None);
    }

    /// The bytes of all rows, and the share of the tenant.
    fn measure(&mut self) -> (u64, u64) {
        self.cluster.flush();
        let (store, mut batch, mut bytes) = (MemoryKv::new(&tables::ALL), Batch::new(), 0);
        for (table, rows) in &self.cluster.kv.tables {
            for (key, value) in rows {
                bytes += (key.len() + value.len()) as u64;
                batch.put(table, key.clone(), value.clone());
            }
        }
        store.write(batch).unwrap();
        (bytes, Shares::measure(&self.cluster.state, &store).unwrap().tenants["t"].bytes)
    }

    fn growth_of(&mut self, action: Action) -> Growth {
        let Cluster { state, kv, pending, index, now_ms, .. } = &mut self.cluster;
        *index += 1;
        let command = wire::Command { proposed_ms: *now_ms, action: Some(action), ..Default::default() };
        state.apply_with_cost(kv, *index, 0, command, pending).unwrap().1.growth
    }
}

/// A new command that tenants may send needs a line in `COMMANDS`.
#[test]
fn all_commands_of_tenants_are_tried() {
    for call in calls::all("t", 1) {
        let rule = calls::rule(&call);
        let is_of_tenants = rule.roles.contains(&Access::Tenant) || rule.roles.contains(&Access::Writer);
        if is_of_tenants && Action::from_call(call).is_some() {
            assert!(COMMANDS.iter().any(|(name, _)| *name == rule.name), "{}", rule.name);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3))]

    /// Each command is sent again and again, in any order of the commands, and mostly with the longest fields. All growth of the
    /// rows appears in the tenant's share, and the share has nothing else.
    #[test]
    fn no_growth_is_charged_to_nobody(
        order in Just(Vec::from_iter(0..COMMANDS.len())).prop_shuffle(),
        percent in prop_oneof![3 => Just(100), 1 => 5..100_usize],
    ) {
        let mut run = Run::new(percent);
        for (name, send) in order.into_iter().map(|place| COMMANDS[place]) {
            let (rows_before, share_before) = run.measure();
            (0..REPEATS).for_each(|_| send(&mut run));
            let (rows, share) = run.measure();
            let (grown, charged) = (rows - rows_before, share - share_before);
            prop_assert!(grown > 2 * UNOWNED_BYTES_MAX, "{name} has added only {grown} bytes");
            prop_assert!(grown.abs_diff(charged) <= UNOWNED_BYTES_MAX, "{name} has added {grown} bytes, and {charged} are charged");
        }
        run.cluster.verify();
    }
}

/// Replies and completed uploads are refunded when they go, although the commands of the leader remove them.
#[test]
fn charges_end_with_their_rows() {
    let mut run = Run::new(100);
    run.complete_twice();
    let charges = |run: &Run| run.cluster.state.charges(TenantId(1));
    assert!(charges(&run).reply_bytes > 3_000 && charges(&run).upload_bytes > 3_000, "{:?}", charges(&run));
    for _ in 0..8 {
        run.cluster.step_clocks(DAY_MS, DAY_MS);
        run.cluster.done(Action::Tick(wire::Tick {}));
    }
    assert_eq!((charges(&run).reply_bytes, charges(&run).upload_bytes), (0, 0));
    run.cluster.verify();
}

/// Only a command that removes something may use the reserve. The kind of the command does not show that.
#[test]
fn the_rows_say_whether_a_command_frees_space() {
    let mut run = Run::new(100);
    let key = run.put_extents();
    let (version, (upload_key, upload)) = (run.cluster.index, run.upload());
    let delete = |run: &mut Run, version: u64| {
        let id = run.cluster.command_id();
        Action::DeleteObject(
            message!(DeleteObject, tenant: "t", bucket: "b", command_id: id, key: key, version: version),
        )
    };
    let (marker, real, missing) = (delete(&mut run, 0), delete(&mut run, version), delete(&mut run, version));
    let [first, second] = [(); 2].map(|()| run.cluster.command_id());
    let abort = |id: &Bytes| {
        Action::AbortUpload(
            message!(AbortUpload, tenant: "t", bucket: "b", command_id: id, key: upload_key, upload: upload),
        )
    };
    for (case, action, expected) in [
        ("a delete marker", marker, Growth::Adds),
        ("the delete of a version", real.clone(), Growth::Frees),
        ("its repeat", real, Growth::None),
        ("the delete of a missing version", missing, Growth::Adds),
        ("an abort", abort(&first), Growth::Frees),
        ("a refused abort", abort(&second), Growth::None),
    ] {
        assert_eq!(run.growth_of(action), expected, "{case}");
    }
}
