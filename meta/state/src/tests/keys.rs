//! A tenant's keys are lost only when operators have signed that, and never while its objects are locked.

use proto::limits::{DAY_MS, TENANT_KEYS_MAX, WRAPS_MAX};
use proto::prost::Message;
use wire::change_request::Change;
use wire::{Collection, CopyRow, KeyOrigin, TenantKey};

use super::cluster::protection::sign;
use super::*;
use crate::features::keys::{census, queries};
use crate::tenants::{self};

/// The id of the tenant's first key. Sealing keys have small ids.
const KEY: u64 = 700;

pub(super) fn sealed(by: u64, content: u8) -> Bytes {
    [&[2][..], &by.to_be_bytes(), &[content]].concat().into()
}

fn encrypted(key: u64) -> wire::S3Facts {
    message!(S3Facts, encryption: message!(Encryption, sealed_key: sealed(key, 0)))
}

fn adding(id: u64, sealing_key: u64, origin: KeyOrigin) -> Action {
    Action::AddTenantKey(
        message!(AddTenantKey, tenant: "t", key: TenantKey::new(id, sealed(sealing_key, 0)), origin: origin),
    )
}

fn erasure() -> Change {
    Change::EraseTenant(message!(EraseTenant, tenant: "t", keys: [KEY]))
}

/// A command for the bucket of the tests.
macro_rules! command {
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)*) => {
        Action::$kind(message!($kind, tenant: "t", bucket: "b", command_id: $cluster.command_id() $(, $field: $value)*))
    };
}

impl Cluster {
    fn with_key() -> Self {
        let mut cluster = Self::newest();
        cluster.done(adding(KEY, 1, KeyOrigin::FirstUse));
        cluster
    }

    fn own_keys(&self) -> wire::TenantKeys {
        self.verify();
        queries::get(&self.state, &message!(GetTenantKeys, tenant: "t")).unwrap().keys.unwrap()
    }

    fn key_ids(&self) -> Vec<u64> {
        self.own_keys().keys.iter().map(|key| key.id).collect()
    }

    fn making_current(&mut self, id: u64) -> Action {
        Action::SetSealingKey(
            message!(SetSealingKey, command_id: self.command_id(), id: id, expected: self.state.sealing().current),
        )
    }

    /// Makes a sealing key current, and returns the rewrap of the first key.
    fn rewrapping(&mut self, id: u64, content: u8) -> Action {
        let set = self.making_current(id);
        self.done(set);
        let value =
            message!(Resealed, owner: "t", old: self.own_keys().keys[0].wraps[0], new: sealed(id, content));
        Action::Rewrap(message!(Rewrap, command_id: self.command_id(), tenant_keys: [value]))
    }

    /// Rotates, and returns the retirement that ends the rotation.
    fn rotate(&mut self, id: u64, content: u8) -> Change {
        let rewrap = self.rewrapping(id, content);
        self.done(rewrap);
        Change::RetireSealingKeys(wire::RetireSealingKeys::new(id, &[self.own_keys()]))
    }

    /// Checks that one operator changes no key, and returns the approval of a second one.
    fn approving(&mut self, change: Change) -> Action {
        let (before, request) = (self.own_keys(), self.ask_for(change));
        self.done(Action::SignChange(sign(&request, "operator/alice")));
        assert_eq!(self.own_keys(), before);
        Action::SignChange(sign(&request, "operator/bob"))
    }

    fn sign_twice(&mut self, change: Change) {
        let approval = self.approving(change);
        self.done(approval);
    }

    fn putting(&mut self, key: &str, s3: Option<wire::S3Facts>) -> Action {
        Action::CommitObject(wire::CommitObject { s3, ..self.inline(key, &[0; 20]) })
    }

    fn put_with_lock(&mut self, lock: wire::Lock) {
        for action in [
            command!(self, SetBucket, versioning: i32::from(wire::Versioning::Enabled)),
            command!(self, SetBucketLock),
            self.putting("locked", Some(wire::S3Facts { lock: Some(lock), ..encrypted(KEY) })),
        ] {
            self.done(action);
        }
    }

    fn lock_for_a_day(&mut self) {
        self.put_with_lock(message!(Lock, retention: message!(Retention, mode: wire::LockMode::Compliance, until_ms: self.now_ms + DAY_MS)));
    }

    /// Prepares each command that makes an object or a part with this metadata.
    fn all_writes(&mut self, s3: Option<wire::S3Facts>) -> [Action; 6] {
        let (put, create) = (self.putting("a", s3.clone()), command!(self, CreateUpload, key: "u", s3: s3));
        let upload = create.command_id().unwrap().clone();
        let [first, second] = [1_u32, 2].map(|number| {
            command!(self, CommitObject, key: "u", s3: s3, part: message!(PartOf, upload: upload, number: number))
        });
        for action in [create, first, put] {
            self.done(action);
        }
        [
            self.putting("b", s3.clone()),
            command!(self, CopyObject, key: "c", s3: s3, from_bucket: "b", from_key: "a", from_version: self.index),
            command!(self, CreateUpload, key: "d", s3: s3),
            second,
            command!(self, CompleteUpload, key: "u", s3: s3, upload: upload, parts: [message!(NamedPart, number: 1_u32)]),
            command!(self, ImportVersions, added: [message!(Arrival, row: CopyRow::from(message!(Object, key: "e", s3: s3)))]),
        ]
    }

    fn adding_secret(&mut self, id: &str, secret: &Bytes) -> Action {
        let key = message!(AccessKey, id: id, tenant: "t", sealed_secret: secret, grants: [message!(Grant, rights: [1])]);
        Action::AddAccessKey(message!(AddAccessKey, command_id: self.command_id(), key: key))
    }

    fn saved(&mut self) -> (MetaState, TestKv) {
        self.flush();
        (self.state.clone(), self.kv.clone())
    }

    /// Completes a point of the tenant's records with the keys of a source, and returns its time.
    fn pull_keys(&mut self, source: &Self) -> u64 {
        let (of, row) = (Collection::new("t", ""), CopyRow::of_record("", &source.state.record_of_keys("t")));
        let mut summary = wire::Summary::default();
        summary.insert(&row);
        self.pass(MINUTE_MS);
        let completion =
            message!(Completion, summary: summary, source: sites::follow().source, time_ms: self.now_ms);
        for action in [
            Action::CopyRows(
                message!(CopyRows, command_id: self.command_id(), collection: of, added: [message!(Arrival, row: row)]),
            ),
            Action::MarkCopy(
                message!(MarkCopy, command_id: self.command_id(), collection: of, completion: completion),
            ),
        ] {
            self.done(action);
        }
        self.now_ms
    }
}

#[test]
fn the_first_key_wins() {
    Cluster::protected().refused(adding(KEY, 1, KeyOrigin::FirstUse), ErrorCode::UpgradeNeeded, "level 3");
    let mut cluster = Cluster::with_key();
    for (id, origin) in
        [(8, KeyOrigin::FirstUse), (9, KeyOrigin::Import), (10, KeyOrigin::Renewal), (9, KeyOrigin::Import)]
    {
        cluster.done(adding(id, 1, origin));
    }
    assert_eq!(cluster.key_ids(), [9, KEY, 10]);
    assert_eq!(cluster.records().iter().filter(|record| record.act == "add-tenant-key").count(), 3);
    cluster.refused(adding(11, 2, KeyOrigin::Import), ErrorCode::StaleKey, "sealing key file");
    cluster.refused(adding(11, 0, KeyOrigin::Import), ErrorCode::InvalidRequest, "names its sealing key");
    let put = cluster.putting("a", Some(encrypted(8)));
    cluster.refused(put, ErrorCode::StaleKey, "does not have");
    for id in 3..TENANT_KEYS_MAX as u64 {
        cluster.done(adding(KEY + id, 1, KeyOrigin::Import));
    }
    cluster.refused(adding(11, 1, KeyOrigin::Import), ErrorCode::InvalidRequest, "at most");
}

#[test]
fn a_rotation_misses_no_value() {
    let (mut cluster, first_format) = (Cluster::with_key(), Bytes::from("\x01 released"));
    let add = cluster.adding_secret("OLD", &first_format);
    cluster.done(add);
    let (rival, retirement) = (cluster.making_current(3), cluster.rotate(2, 0));
    cluster.refused(rival, ErrorCode::PreconditionFailed, "latest rotation");
    let late = cluster.adding_secret("LATE", &sealed(1, 0));
    cluster.refused(late, ErrorCode::StaleKey, "sealing key file");
    let secrets = [("OLD", 1), ("OLD", 2), ("GONE", 3)]
        .map(|(owner, content)| message!(Resealed, owner: owner, old: first_format, new: sealed(2, content)));
    let rewrap = message!(Rewrap, command_id: cluster.command_id(), secrets: secrets);
    cluster.done(Action::Rewrap(rewrap));
    assert!(cluster.state.sealed_access_keys().map(|key| &key.sealed_secret).eq([&sealed(2, 1)]));
    assert_eq!(queries::status(&cluster.state).unwrap().values_behind, 1);
    cluster.ask_for(retirement);
    assert_eq!(cluster.own_keys().keys[0].wraps, [sealed(2, 0)]);
    assert_eq!(queries::status(&cluster.state).unwrap().values_behind, 0);
    for action in [cluster.adding_secret("LATE", &first_format), cluster.making_current(1)] {
        cluster.refused(action, ErrorCode::StaleKey, "sealing key");
    }
}

/// A thief fills a key with wrong wraps. The right one stays, and two operators remove the others.
#[test]
fn one_operator_cannot_destroy_a_protected_key() {
    let rule: fn(&mut Cluster) = |cluster| drop(cluster.ask_for(Change::NeedsTwoPersons(true)));
    for protect in [rule, Cluster::lock_for_a_day] {
        let mut cluster = Cluster::with_key();
        protect(&mut cluster);
        let mut retirements = Vec::from_iter((1..=WRAPS_MAX as u64).map(|id| cluster.rotate(id, 66)));
        let (outdated, too_many) =
            (cluster.approving(retirements.pop().unwrap()), cluster.rewrapping(99, 66));
        cluster.refused(too_many, ErrorCode::InvalidRequest, "retire the others");
        let retirement = cluster.rotate(1, 66);
        assert_eq!(cluster.refusal(outdated), ErrorCode::PreconditionFailed.number());
        cluster.sign_twice(retirement);
        assert_eq!(cluster.own_keys().keys[0].wraps, [sealed(1, 0)]);
    }
}

#[test]
fn a_retirement_covers_only_the_wraps_that_its_signers_saw() {
    let mut cluster = Cluster::with_key();
    cluster.ask_for(Change::NeedsTwoPersons(true));
    let rewrap = cluster.rewrapping(2, 66);
    let retirement = Change::RetireSealingKeys(wire::RetireSealingKeys::new(2, &[cluster.own_keys()]));
    cluster.sign_twice(retirement.clone());
    assert_eq!(cluster.state.sealing().previous, [1], "a key depends on it");
    let approval = cluster.approving(retirement);
    cluster.done(rewrap);
    assert_eq!(cluster.refusal(approval), ErrorCode::PreconditionFailed.number());
}

#[test]
fn an_erasure_waits_for_locks_and_freezes() {
    let mut cluster = Cluster::with_key();
    let approval = cluster.approving(erasure());
    cluster.lock_for_a_day();
    cluster.refused(approval, ErrorCode::Locked, "retentions until");
    cluster.pass(DAY_MS);
    let approval = cluster.approving(erasure());
    cluster.put_with_lock(message!(Lock, hold: wire::Hold::Set));
    cluster.refused(approval.clone(), ErrorCode::Locked, "legal hold");
    for action in [
        command!(cluster, SetLock, key: "locked", hold: false, bypass: true),
        Action::Freeze(message!(Freeze, command_id: cluster.command_id())),
    ] {
        cluster.done(action);
    }
    cluster.refused(approval.clone(), ErrorCode::Locked, "frozen");
    for action in [Action::Thaw(message!(Thaw, command_id: cluster.command_id())), approval] {
        cluster.done(action);
    }
    assert!(cluster.key_ids().is_empty());
}

#[test]
fn an_erasure_refuses_writes_until_it_is_undone() {
    let mut cluster = Cluster::with_key();
    let (writes, _) = (cluster.all_writes(Some(encrypted(KEY))), cluster.rotate(2, 0));
    let before = queries::news(&cluster.state).unwrap().keys_version;
    cluster.sign_twice(erasure());
    assert_ne!(queries::news(&cluster.state).unwrap().keys_version, before);
    assert_eq!(cluster.own_keys().erased[0].wrapped_by, [1, 2]);
    assert_eq!(queries::status(&cluster.state).unwrap().open_erasures, ["t"]);
    for action in
        writes.iter().cloned().chain([adding(8, 2, KeyOrigin::FirstUse), adding(KEY, 2, KeyOrigin::Import)])
    {
        cluster.refused(action, ErrorCode::KeyErased, "erased");
    }
    cluster.sign_twice(Change::UndoErasure(
        message!(UndoErasure, tenant: "t", keys: [TenantKey::new(KEY, sealed(2, 0))]),
    ));
    for action in writes {
        cluster.done(action);
    }
}

#[test]
fn keys_outlive_their_tenant() {
    let mut cluster = Cluster::with_key();
    cluster.ask_for(Change::DeleteTenant(message!(DeleteTenant, tenant: "t")));
    assert_eq!(cluster.key_ids(), [KEY]);
    cluster.sign_twice(erasure());
    let create = message!(CreateTenant, tenant: "t", command_id: cluster.command_id());
    cluster.done(Action::CreateTenant(create));
    cluster.refused(adding(KEY, 1, KeyOrigin::Import), ErrorCode::KeyErased, "erased");
    cluster.done(adding(8, 1, KeyOrigin::FirstUse));
    assert_eq!(cluster.key_ids(), [8]);
}

#[test]
fn required_encryption_refuses_all_plain_writes() {
    for tenant in ["t", ""] {
        let mut cluster = Cluster::with_key();
        let plain = cluster.all_writes(None);
        let require =
            message!(RequireEncryption, command_id: cluster.command_id(), tenant: tenant, is_required: true);
        cluster.done(Action::RequireEncryption(require));
        for action in plain.into_iter().chain([command!(cluster, SetBucket, encrypts: false)]) {
            cluster.refused(action, ErrorCode::WrongBucketState, "require encryption");
        }
        let listed = tenants::list::list_buckets(
            &cluster.state,
            &cluster.kv,
            &message!(ListBuckets, tenant: "t", bucket: "b"),
        );
        assert!(listed.unwrap().buckets[0].encrypts);
        for action in cluster.all_writes(Some(encrypted(KEY))) {
            cluster.done(action);
        }
    }
}

#[test]
fn authenticated_salts_are_never_corrected() {
    let facts = |salt: u64, mac: &[u8]| {
        let encryption = message!(Encryption, sealed_key: sealed(KEY, 0), salts: [salt], mac: mac.to_vec());
        message!(S3Facts, parts: 1_u32, part_sizes: [message!(PartSizes, parts: 1_u32)], encryption: encryption)
    };
    let part = message!(PartRow, s3: facts(5, &[]));
    let passes =
        |made| crate::versions::rechecks::completed_facts(Some(&encrypted(KEY)), &[&part], made).is_ok();
    assert_eq!([facts(5, &[1; 32]), facts(4, &[1; 32]), facts(5, &[])].map(passes), [true, false, false]);
}

#[test]
fn a_snapshot_loses_no_key_without_signatures() {
    let mut cluster = Cluster::with_key();
    cluster.lock_for_a_day();
    let own = cluster.saved();
    for id in [2, 3] {
        let retirement = cluster.rotate(id, 0);
        cluster.sign_twice(retirement);
    }
    let honest = cluster.saved();
    cluster.follows(&own).unwrap();
    let (place, row) = (tables::key(&[&[1], b"t"]), cluster.own_keys());
    let mut forge = |table, change: &dyn Fn(&[u8], Bytes) -> Vec<u8>, part: &str| {
        for (key, value) in cluster.kv.tables.get_mut(table).unwrap() {
            *value = change(key, value.clone()).into();
        }
        cluster.state = MetaState::load(&cluster.kv).unwrap();
        let error = cluster.follows(&own).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
        (cluster.state, cluster.kv) = honest.clone();
    };
    for keys in [Vec::new(), vec![TenantKey::new(KEY, sealed(3, 66))]] {
        let row = wire::TenantKeys { keys, ..row.clone() };
        forge(
            tables::KEYS,
            &|key, value| if key == place { row.encode_to_vec() } else { value.into() },
            "loses or changes key",
        );
    }
    let with_one_signer = |_: &[u8], value: Bytes| {
        let mut change = wire::SignedChange::decode(value).unwrap();
        change.signatures.truncate(1);
        change.encode_to_vec()
    };
    forge(tables::CHANGES, &with_one_signer, "key of a locked version");
    cluster.pass(DAY_MS);
    cluster.sign_twice(erasure());
    cluster.flush();
    cluster.follows(&own).unwrap();
}

/// The points are: before a second key, after a rotation, and after the erasure.
#[test]
fn a_take_over_has_the_keys_that_were_not_erased_by_its_time() {
    for (point, ids, current) in [(0, vec![8, KEY], 1), (1, vec![KEY, 8], 2), (2, vec![], 2)] {
        let (mut source, mut vault) = (Cluster::with_key(), Cluster::as_vault());
        let mut times = vec![vault.pull_keys(&source)];
        let retirement = source.rotate(2, 0);
        source.ask_for(retirement);
        source.done(adding(8, 2, KeyOrigin::Renewal));
        times.push(vault.pull_keys(&source));
        assert!(vault.state.sites_status().unwrap().alarms.is_empty());
        source.sign_twice(Change::EraseTenant(message!(EraseTenant, tenant: "t", keys: [KEY, 8])));
        times.push(vault.pull_keys(&source));
        assert!(vault.state.sites_status().unwrap().alarms[0].conflict.contains("was erased"));
        vault
            .ask_for(Change::TakeOver(message!(TakeOver, as_of_ms: times[point], without_access_keys: true)));
        vault.tend(0);
        assert_eq!((vault.key_ids(), vault.state.sealing().current), (ids, current), "point {point}");
    }
}

#[test]
fn the_census_counts_each_version_once() {
    let mut cluster = Cluster::with_key();
    cluster.all_writes(Some(encrypted(0)));
    for number in 0..1_100 {
        let put = cluster.putting(&(number % 1_050).to_string(), (number > 0).then(|| encrypted(KEY)));
        cluster.done(put);
    }
    cluster.lock_for_a_day();
    let ((state, kv), mut sum, mut visited) = (cluster.saved(), wire::CountEncryptedReply::default(), 0);
    for is_last in [false, true] {
        sum.add_page(
            census::count(&state, &kv, &message!(CountEncrypted, tenant: "t", token: sum.next)).unwrap(),
        );
        assert_eq!(sum.next.is_empty(), is_last);
    }
    assert_eq!(sum.by_tenant_key[&KEY], wire::Quantity { versions: 1_100, bytes: 4_400 });
    assert_eq!([sum.plain.unwrap().versions, sum.first_format.unwrap().versions, sum.locked], [1, 2, 1]);
    census::for_each_encrypted(&state, &kv, |tenant, bucket, _, _| {
        visited += u32::from((tenant, bucket) == ("t", "b"))
    })
    .unwrap();
    assert_eq!(visited, 1_101);
}

impl Cluster {
    /// Removes the tenant with an encrypted object, and gives its name to a new tenant with a key. Returns a time in between.
    fn reuse_name(&mut self) -> u64 {
        let put = self.putting("old", Some(encrypted(KEY)));
        self.done(put);
        self.pass(2);
        let with_object = self.now_ms - 1;
        let task = self.state.totals.next_task.max(1);
        let [remove, create] = [(); 2].map(|()| self.command_id());
        self.done(Action::BeginTask(
            message!(BeginTask, command_id: remove, kind: wire::TaskKind::DeleteTenant, tenant: "t"),
        ));
        while self.state.task_rows().active().next().is_some() {
            self.done(Action::Clear(wire::Clear { task }));
        }
        assert_eq!(self.own_keys().removed_ms, self.now_ms);
        self.pass(1);
        self.done(Action::CreateTenant(message!(CreateTenant, command_id: create, tenant: "t")));
        self.done(adding(KEY + 1, 1, KeyOrigin::FirstUse));
        assert_eq!((self.key_ids(), self.own_keys().former_ids()), (vec![KEY, KEY + 1], vec![KEY]));
        with_object
    }
}

/// The locks of the new tenant do not keep the old key, and the erasure leaves that tenant its own key.
#[test]
fn the_key_of_a_removed_tenant_is_erased_alone() {
    let mut cluster = Cluster::with_key();
    cluster.reuse_name();
    let lock = Some(message!(Lock, hold: wire::Hold::Set));
    for action in [
        command!(cluster, CreateBucket, profile: "rs-2-1"),
        command!(cluster, SetBucket, versioning: i32::from(wire::Versioning::Enabled)),
        command!(cluster, SetBucketLock),
        cluster.putting("new", Some(wire::S3Facts { lock, ..encrypted(KEY + 1) })),
    ] {
        cluster.done(action);
    }
    cluster.sign_twice(erasure());
    assert_eq!((cluster.key_ids(), cluster.own_keys().is_erased), (vec![KEY + 1], false));
}

/// A restore takes the data back, and its key with it. That key can then no longer be erased alone.
#[test]
fn a_restored_version_brings_its_key() {
    let mut cluster = Cluster::with_key();
    let as_of_ms = cluster.reuse_name();
    let approval = cluster.approving(erasure());
    cluster.restore_as(&message!(Restore, tenant: "t", as_of_ms: as_of_ms), 0);
    assert!(cluster.own_keys().former_ids().is_empty());
    cluster.refused(approval, ErrorCode::PreconditionFailed, "other keys");
}

/// An erased key passes to the tenant, too. Otherwise it could be erased alone again after its erasure is undone.
#[test]
fn a_restored_version_brings_its_erased_key() {
    let mut cluster = Cluster::with_key();
    let as_of_ms = cluster.reuse_name();
    cluster.sign_twice(erasure());
    assert!(cluster.own_keys().erased[0].is_former);
    cluster.restore_as(&message!(Restore, tenant: "t", as_of_ms: as_of_ms), 0);
    assert!(!cluster.own_keys().erased[0].is_former);
}

/// A request to remove a tenant does not remove the next tenant of its name.
#[test]
fn a_new_tenant_inherits_no_request() {
    let mut cluster = Cluster::with_key();
    cluster.ask_for(Change::NeedsTwoPersons(true));
    let request = cluster.request(Change::DeleteTenant(message!(DeleteTenant, tenant: "t")));
    cluster.done(Action::SignChange(sign(&request, "operator/alice")));
    cluster.sign_twice(Change::NeedsTwoPersons(false));
    cluster.reuse_name();
    cluster.refused(
        Action::SignChange(sign(&request, "operator/bob")),
        ErrorCode::InvalidRequest,
        "rejected",
    );
}

/// The source comes back with metadata from before a removal.
#[test]
fn a_vault_remembers_a_removal() {
    let mut source = Cluster::with_key();
    let mut vault = Cluster::as_vault();
    vault.apply(Action::RaiseLevel(wire::RaiseLevel { level: Level::IDENTITIES.number() }));
    source.reuse_name();
    vault.pull_keys(&source);
    vault.pull_keys(&Cluster::with_key());
    assert!(vault.state.sites_status().unwrap().alarms[0].conflict.contains("this tenant was removed"));
}
