//! Tests of older versions, against a simple model.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proptest::prelude::*;
use proto::limits::{NO_QUOTA, NULL_VERSION};
use wire::{ExpiryRule, Quota, Versioning};

use super::*;
use crate::features::expiry::Search;
use crate::features::{deletion, get, list};

const KEYS: [&str; 4] = ["a", "a/b", "a/c", "d"];

#[derive(Clone, Debug)]
enum Step {
    Put {
        key: usize,
        length: u64,
    },
    Delete {
        key: usize,
    },
    /// Selects one of the key's versions, or a number that no version has.
    DeleteVersion {
        key: usize,
        pick: usize,
    },
    DeleteNull {
        key: usize,
    },
    Copy {
        from: usize,
        pick: usize,
        to: usize,
    },
    Tag {
        key: usize,
        pick: usize,
        value: u8,
    },
    Set {
        versioning: Versioning,
    },
    /// Sets the limits of the bucket and of the tenant.
    Limit {
        bucket: Quota,
        tenant: Quota,
    },
    /// Lets time pass. The cluster then deletes the versions that have expired under the rule.
    Expire {
        rule: ExpiryRule,
        minutes: u64,
    },
    Reload,
}

fn quotas() -> impl Strategy<Value = Quota> {
    let limit = |limit| prop::option::of(prop_oneof![Just(NO_QUOTA), limit]);
    (limit(0..800_000u64), limit(0..12u64)).prop_map(|(bytes, objects)| Quota { bytes, objects })
}

fn rules() -> impl Strategy<Value = ExpiryRule> {
    let minutes = || prop_oneof![Just(0), (1..10u64).prop_map(|minutes| minutes * MINUTE_MS)];
    let prefix = prop_oneof![Just(""), Just("a/")];
    let made = |(prefix, after_ms, older_after_ms, older_kept, markers): (&str, _, _, _, _)| ExpiryRule {
        prefix: Bytes::copy_from_slice(prefix.as_bytes()),
        after_ms,
        older_after_ms,
        older_kept,
        markers,
        ..Default::default()
    };
    (prefix, minutes(), minutes(), 0..3u32, any::<bool>()).prop_map(made)
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = 0..KEYS.len();
    let length = prop_oneof![0..4_096u64, 70_000..300_000u64];
    let versioning = prop_oneof![Just(Versioning::Enabled), Just(Versioning::Suspended)];
    let step = prop_oneof![
        6 => (key.clone(), length).prop_map(|(key, length)| Step::Put { key, length }),
        3 => key.clone().prop_map(|key| Step::Delete { key }),
        4 => (key.clone(), any::<usize>()).prop_map(|(key, pick)| Step::DeleteVersion { key, pick }),
        2 => key.clone().prop_map(|key| Step::DeleteNull { key }),
        2 => (key.clone(), any::<usize>(), key.clone())
            .prop_map(|(from, pick, to)| Step::Copy { from, pick, to }),
        1 => (key, any::<usize>(), any::<u8>()).prop_map(|(key, pick, value)| Step::Tag { key, pick, value }),
        2 => versioning.prop_map(|versioning| Step::Set { versioning }),
        1 => (quotas(), quotas()).prop_map(|(bucket, tenant)| Step::Limit { bucket, tenant }),
        2 => (rules(), 0..8u64).prop_map(|(rule, minutes)| Step::Expire { rule, minutes }),
        1 => Just(Step::Reload),
    ];
    prop::collection::vec(step, 1..60)
}

#[derive(Clone, Debug, PartialEq)]
struct Version {
    number: u64,
    size: u64,
    is_named: bool,
    is_marker: bool,
    tag: Option<u8>,
    made_ms: u64,
    /// The time at which the version became an older one.
    replaced_ms: u64,
}

struct Run {
    cluster: Cluster,
    /// The quotas of the bucket and of the tenant. The tenant has no other bucket.
    quotas: [Quota; 2],
    versioning: Versioning,
    /// The versions of each key, the newest first.
    keys: BTreeMap<&'static str, Vec<Version>>,
}

impl Run {
    fn new() -> Self {
        let mut cluster = Cluster::with_racks(3);
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::S3.number() }));
        let quotas = [Quota::default(); 2];
        Self { cluster, quotas, versioning: Versioning::Never, keys: BTreeMap::new() }
    }

    fn of(&mut self, key: usize) -> &mut Vec<Version> {
        self.keys.entry(KEYS[key]).or_default()
    }

    fn picked(&mut self, key: usize, pick: usize) -> Option<Version> {
        let versions = self.of(key);
        versions.get(pick % versions.len().max(1)).cloned()
    }

    /// Adds a new version or marker by the rules of S3.
    fn add(&mut self, key: usize, version: Version) {
        let (versioning, now_ms) = (self.versioning, self.cluster.now_ms);
        let versions = self.of(key);
        if let Some(latest) = versions.first_mut().filter(|latest| !latest.is_marker) {
            latest.replaced_ms = now_ms;
        }
        match versioning {
            Versioning::Never => versions.clear(),
            Versioning::Enabled => {}
            Versioning::Suspended => versions.retain(|version| version.is_named),
        }
        versions.insert(0, version);
    }

    fn made(&self, number: u64, size: u64, is_marker: bool, tag: Option<u8>) -> Version {
        let is_named = self.versioning == Versioning::Enabled;
        let made_ms = self.cluster.now_ms;
        Version { number, size, is_named, is_marker, tag, made_ms, replaced_ms: made_ms }
    }

    /// Whether both quotas have room for a new version of this size. A version that needs no more than it replaces always has
    /// room.
    fn has_room(&mut self, key: usize, size: u64) -> bool {
        let usage = |keys: &BTreeMap<_, Vec<Version>>| {
            let all = || keys.values().flatten();
            (all().map(|version| version.size).sum::<u64>(), all().count() as u64)
        };
        let (before, kept) = (usage(&self.keys), self.keys.clone());
        self.add(key, self.made(0, size, false, None));
        let after = usage(&self.keys);
        self.keys = kept;
        let fits = |before: u64, after: u64, limit: Option<u64>| {
            after <= before || limit.is_none_or(|limit| after <= limit)
        };
        self.quotas
            .iter()
            .all(|quota| fits(before.0, after.0, quota.bytes) && fits(before.1, after.1, quota.objects))
    }

    /// Deletes the versions that have expired under a rule, until none is left.
    fn expire(&mut self, rule: &ExpiryRule) {
        for key in (0..KEYS.len()).filter(|key| KEYS[*key].as_bytes().starts_with(&rule.prefix)) {
            loop {
                let before = self.of(key).clone();
                self.expire_once(key, rule);
                if *self.of(key) == before {
                    break;
                }
            }
        }
    }

    fn expire_once(&mut self, key: usize, rule: &ExpiryRule) {
        let now_ms = self.cluster.now_ms;
        let is_past = |since: u64, after: u64| after > 0 && since + after <= now_ms;
        let versions = self.of(key);
        let mut place = 0;
        versions.retain(|version| {
            place += 1;
            let is_kept = place <= 1 + rule.older_kept as usize;
            is_kept || !is_past(version.replaced_ms, rule.older_after_ms)
        });
        let Some(latest) = versions.first().cloned() else { return };
        let is_of_age = is_past(latest.made_ms, rule.after_ms);
        if latest.is_marker {
            if versions.len() == 1 && (rule.markers || is_of_age) {
                versions.clear();
            }
        } else if is_of_age {
            if self.versioning == Versioning::Never {
                self.of(key).clear();
            } else {
                self.add(key, self.made(0, 0, true, None));
            }
        }
    }

    /// The leader searches until it finds no more expired versions.
    fn look_for_expired(&mut self) {
        loop {
            self.cluster.flush();
            let (mut search, mut found) = (Search::default(), false);
            loop {
                let now = Timestamp::from_millis(self.cluster.now_ms);
                let expire = search.next(&self.cluster.kv, now, Monotonic::default(), Duration::ZERO);
                if let Some(expire) = expire.unwrap() {
                    self.cluster.done(Action::Expire(expire));
                    found = true;
                }
                if !search.is_under_way() {
                    break;
                }
            }
            if !found {
                return;
            }
        }
    }

    /// Takes over the numbers of markers that the cluster created itself.
    fn learn_numbers(&mut self) {
        let all = listed(&self.cluster, 100);
        for (name, versions) in &mut self.keys {
            let marker = versions.first_mut().filter(|marker| marker.number == 0);
            if let Some(marker) = marker {
                let found = all.iter().find(|(key, _, is_marker, _)| key == name && *is_marker);
                marker.number = found.map_or(0, |found| found.1);
            }
        }
    }

    /// In the end, the bucket is deleted with all its versions. Its name is free at once.
    fn delete_bucket(mut self) {
        let kind = wire::TaskKind::DeleteBucket.into();
        let (tenant, bucket) = ("t".to_owned(), "b".to_owned());
        let command_id = self.cluster.command_id();
        let begin = wire::BeginTask { kind, tenant, bucket, command_id, ..Default::default() };
        let Outcome::Task(task) = self.cluster.done(Action::BeginTask(begin)) else { panic!("no task") };
        let versions = self.keys.values().flatten().count() as u64;
        assert_eq!(task.slots_total, versions);
        assert!(self.cluster.state.bucket("t", "b").is_err());
        while let Some(clear) = deletion::deletions(&self.cluster.state).pop() {
            self.cluster.done(Action::Clear(clear));
            self.cluster.verify();
            self.cluster.flush();
        }
        let done = self.cluster.state.task_rows().get(proto::TaskId(task.id)).cloned().unwrap();
        assert_eq!((done.state(), done.slots_done), (wire::TaskState::Done, versions));
        assert_eq!(self.cluster.state.totals().objects, 0);
    }

    fn delete(&mut self, key: usize, version: u64) -> wire::DeleteObjectReply {
        let delete = wire::DeleteObject {
            tenant: "t".into(),
            bucket: "b".into(),
            key: KEYS[key].into(),
            command_id: self.cluster.command_id(),
            version,
            ..Default::default()
        };
        match self.cluster.done(Action::DeleteObject(delete)) {
            Outcome::DeleteObject(reply) => reply,
            answer => panic!("{answer:?}"),
        }
    }

    fn delete_version(&mut self, key: usize, asked: u64, found: Option<&Version>) {
        let reply = self.delete(key, asked);
        assert_eq!(reply.existed, found.is_some());
        assert_eq!(reply.marker, found.filter(|version| version.is_marker).map_or(0, |marker| marker.number));
        self.of(key).retain(|version| Some(version) != found);
    }

    fn put(&mut self, key: usize, length: u64) {
        let bytes = vec![1; usize::try_from(length).unwrap()];
        let put = if length < 4_096 {
            self.cluster.inline(KEYS[key], &bytes)
        } else {
            self.cluster.extents(KEYS[key], &[length]).unwrap()
        };
        if !self.has_room(key, length) {
            self.cluster.refused(Action::CommitObject(put), ErrorCode::QuotaExceeded, "has no room");
            return;
        }
        let reply = self.cluster.commit(put);
        assert_eq!(reply.versioning(), self.versioning);
        self.add(key, self.made(reply.version, length, false, None));
    }

    fn copy(&mut self, from: usize, pick: usize, to: usize) {
        let Some(source) = self.picked(from, pick).filter(|source| !source.is_marker) else { return };
        let copy = wire::CopyObject {
            tenant: "t".into(),
            from_bucket: "b".into(),
            from_key: KEYS[from].into(),
            from_version: source.number,
            bucket: "b".into(),
            key: KEYS[to].into(),
            command_id: self.cluster.command_id(),
            ..Default::default()
        };
        if !self.has_room(to, source.size) {
            self.cluster.refused(Action::CopyObject(copy), ErrorCode::QuotaExceeded, "has no room");
            return;
        }
        let Outcome::CopyObject(wire::CopyObjectReply { object: Some(reply) }) =
            self.cluster.done(Action::CopyObject(copy))
        else {
            panic!("the bucket codes its objects alike")
        };
        self.add(to, self.made(reply.version, source.size, false, None));
    }

    fn tag(&mut self, key: usize, pick: usize, value: u8) {
        let Some(found) = self.picked(key, pick).filter(|found| !found.is_marker) else { return };
        let set = wire::SetObjectTags {
            tenant: "t".into(),
            bucket: "b".into(),
            key: KEYS[key].into(),
            command_id: self.cluster.command_id(),
            version: if found.is_named { found.number } else { NULL_VERSION },
            tags: Some(wire::Tags { tags: [("v".into(), value.to_string())].into() }),
        };
        self.cluster.done(Action::SetObjectTags(set));
        let version = self.of(key).iter_mut().find(|version| version.number == found.number);
        version.unwrap().tag = Some(value);
    }

    fn limit(&mut self, bucket: Quota, tenant: Quota) {
        for (kept, set) in self.quotas.iter_mut().zip([bucket, tenant]) {
            let limit = |new: Option<u64>, old| new.map_or(old, |new| (new != NO_QUOTA).then_some(new));
            let (bytes, objects) = (limit(set.bytes, kept.bytes), limit(set.objects, kept.objects));
            *kept = Quota { bytes, objects };
        }
        let set = set_bucket(&mut self.cluster, |set| set.quota = Some(bucket));
        self.cluster.done(set);
        let command_id = self.cluster.command_id();
        let set = wire::SetTenant { tenant: "t".into(), command_id, quota: Some(tenant), rate_limit: None };
        self.cluster.done(Action::SetTenant(set));
    }

    fn expire_after(&mut self, rule: ExpiryRule, minutes: u64) {
        self.cluster.now_ms += minutes * MINUTE_MS;
        self.cluster.done(Action::Tick(wire::Tick {}));
        let expiry = |rules| Some(wire::ExpiryRules { rules });
        let set = set_bucket(&mut self.cluster, |set| set.expiry = expiry(vec![rule.clone()]));
        if rule.after_ms + rule.older_after_ms == 0 && !rule.markers {
            self.cluster.refused(set, ErrorCode::InvalidRequest, "deletes nothing");
            return;
        }
        self.cluster.done(set);
        self.look_for_expired();
        self.expire(&rule);
        self.learn_numbers();
        let set = set_bucket(&mut self.cluster, |set| set.expiry = expiry(vec![]));
        self.cluster.done(set);
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Put { key, length } => self.put(key, length),
            Step::Delete { key } => {
                let is_there = self.of(key).first().is_some_and(|latest| !latest.is_marker);
                let reply = self.delete(key, 0);
                assert_eq!(reply.existed, is_there);
                assert_eq!(reply.marker == 0, self.versioning == Versioning::Never);
                self.add(key, self.made(reply.marker, 0, true, None));
                if self.versioning == Versioning::Never {
                    self.of(key).clear();
                }
            }
            Step::DeleteVersion { key, pick } => {
                let found = self.picked(key, pick);
                let asked = found.as_ref().map_or(77, |found| found.number);
                // A version without a name cannot be selected by a number.
                self.delete_version(key, asked, found.filter(|found| found.is_named).as_ref());
            }
            Step::DeleteNull { key } => {
                let found = self.of(key).iter().find(|version| !version.is_named).cloned();
                self.delete_version(key, NULL_VERSION, found.as_ref());
            }
            Step::Copy { from, pick, to } => self.copy(from, pick, to),
            Step::Tag { key, pick, value } => self.tag(key, pick, value),
            Step::Set { versioning } => {
                let set = set_bucket(&mut self.cluster, |set| set.versioning = Some(versioning.into()));
                self.cluster.done(set);
                self.versioning = versioning;
            }
            Step::Limit { bucket, tenant } => self.limit(bucket, tenant),
            Step::Expire { rule, minutes } => self.expire_after(rule, minutes),
            Step::Reload => {
                self.cluster.flush();
                self.cluster.state = MetaState::load(&self.cluster.kv).unwrap();
            }
        }
    }

    fn check(&self, limit: u32) {
        self.cluster.verify();
        let kv = self.cluster.pending.over(&self.cluster.kv);
        let expected: Vec<(String, u64, bool, bool)> = self
            .keys
            .iter()
            .flat_map(|(key, versions)| {
                let told = |(place, version): (usize, &Version)| {
                    ((*key).to_owned(), version.number, version.is_marker, place == 0)
                };
                versions.iter().enumerate().map(told)
            })
            .collect();
        assert_eq!(listed(&self.cluster, limit), expected);
        for (key, versions) in &self.keys {
            let get = |version, markers| {
                let get = wire::GetObject {
                    tenant: "t".into(),
                    bucket: "b".into(),
                    key: (*key).into(),
                    version,
                    markers,
                    ..Default::default()
                };
                get::get_object(&self.cluster.state, &kv, &get).ok().and_then(|reply| reply.object)
            };
            for version in versions {
                let found = get(if version.is_named { version.number } else { NULL_VERSION }, true).unwrap();
                let tag = found.s3.unwrap_or_default().tags.get("v").map(|tag| tag.parse().unwrap());
                let (number, size, is_named, is_marker) =
                    (found.version, found.size, found.named, found.is_marker);
                let Version { replaced_ms, .. } = *version;
                let made_ms = found.modified_ms;
                assert_eq!(
                    Version { number, size, is_named, is_marker, tag, made_ms, replaced_ms },
                    *version
                );
            }
            let latest = |markers| get(0, markers).map(|object| object.version);
            assert_eq!(latest(true), versions.first().map(|version| version.number));
            let object = versions.first().filter(|version| !version.is_marker);
            assert_eq!(latest(false), object.map(|version| version.number));
        }
        let all = wire::ListObjects { tenant: "t".into(), bucket: "b".into(), ..Default::default() };
        let objects = list::list_objects(&self.cluster.state, &kv, &all).unwrap().objects;
        let latest = self.keys.values().filter_map(|versions| versions.first());
        let latest: Vec<u64> =
            latest.filter(|latest| !latest.is_marker).map(|latest| latest.number).collect();
        assert_eq!(objects.iter().map(|object| object.version).collect::<Vec<_>>(), latest);
    }
}

fn set_bucket(cluster: &mut Cluster, change: impl FnOnce(&mut wire::SetBucket)) -> Action {
    let command_id = cluster.command_id();
    let mut set =
        wire::SetBucket { tenant: "t".into(), bucket: "b".into(), command_id, ..Default::default() };
    change(&mut set);
    Action::SetBucket(set)
}

/// For each version: key, number, whether it is a marker, and whether it is the latest. The list is read in pages of `limit`.
fn listed(cluster: &Cluster, limit: u32) -> Vec<(String, u64, bool, bool)> {
    let kv = cluster.pending.over(&cluster.kv);
    let mut ask = wire::ListVersions { tenant: "t".into(), bucket: "b".into(), limit, ..Default::default() };
    let mut all = Vec::new();
    loop {
        let page = list::list_versions(&cluster.state, &kv, &ask).unwrap();
        assert!(page.versions.len() <= limit as usize);
        all.extend(page.versions.into_iter().map(|found| {
            (String::from_utf8(found.key.to_vec()).unwrap(), found.version, found.is_marker, found.is_latest)
        }));
        if page.next_key.is_empty() {
            return all;
        }
        (ask.after_key, ask.after_version) = (page.next_key, page.next_version);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// After each step, exactly the expected versions exist, their counters are right, and listings of both kinds return them in
    /// order.
    #[test]
    fn like_the_model(steps in steps(), limit in 1..6u32) {
        let mut run = Run::new();
        for step in steps {
            run.step(step);
            run.check(limit);
        }
        run.delete_bucket();
    }
}

/// Keys are folded into prefixes, whether they have objects, older versions or only markers.
#[test]
fn versions_fold() {
    let mut run = Run::new();
    run.step(Step::Set { versioning: Versioning::Enabled });
    for key in 0..KEYS.len() {
        run.step(Step::Put { key, length: 1 });
        run.step(Step::Put { key, length: 2 });
    }
    run.step(Step::Delete { key: 1 });
    run.step(Step::Delete { key: 2 });
    let kv = run.cluster.pending.over(&run.cluster.kv);
    let mut ask = wire::ListVersions {
        tenant: "t".into(),
        bucket: "b".into(),
        delimiter: "/".into(),
        limit: 3,
        ..Default::default()
    };
    let first = list::list_versions(&run.cluster.state, &kv, &ask).unwrap();
    assert_eq!((first.versions.len(), &first.prefixes[..]), (2, &[Bytes::from("a/")][..]));
    (ask.after_key, ask.after_version) = (first.next_key, first.next_version);
    let rest = list::list_versions(&run.cluster.state, &kv, &ask).unwrap();
    assert_eq!((rest.versions.len(), rest.prefixes.len(), rest.next_key.is_empty()), (2, 0, true));
}

/// A bucket with older versions is not empty. A bucket that once had versioning can only suspend it.
#[test]
fn versioned_buckets_stay_so() {
    let mut run = Run::new();
    run.step(Step::Set { versioning: Versioning::Enabled });
    run.step(Step::Put { key: 0, length: 1 });
    run.step(Step::Delete { key: 0 });
    let delete =
        wire::DeleteBucket { tenant: "t".into(), bucket: "b".into(), command_id: run.cluster.command_id() };
    run.cluster.refused(Action::DeleteBucket(delete), ErrorCode::NotEmpty, "versions");
    let never = set_bucket(&mut run.cluster, |set| set.versioning = Some(Versioning::Never.into()));
    run.cluster.refused(never, ErrorCode::InvalidRequest, "suspended");
}

/// A batch that names a key twice makes one marker, which counts once.
#[test]
fn a_key_that_a_batch_names_twice_gets_one_marker() {
    for versioning in [Versioning::Enabled, Versioning::Suspended] {
        for is_there in [true, false] {
            let mut run = Run::new();
            run.step(Step::Set { versioning });
            if is_there {
                run.step(Step::Put { key: 0, length: 1 });
            }
            let keys = vec![Bytes::from(KEYS[0]); 3];
            let command_id = run.cluster.command_id();
            let (tenant, bucket) = ("t".into(), "b".into());
            let delete = wire::DeleteObjects { tenant, bucket, keys, command_id, ..Default::default() };
            run.cluster.done(Action::DeleteObjects(delete));
            run.cluster.verify();
        }
    }
}
