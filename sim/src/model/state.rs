//! The facts that the rules are about, and their place in the rows of the metadata.
//!
//! The state has no counters. The model counts the versions themselves, so a wrong counter leads to a wrong decision.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use env::Table;
use meta::state::db::tables as t;
use proto::limits::NULL_VERSION;
use proto::prost::Message;
use proto::wire::{self, Quantity};

use super::alarm::Alarm;
use super::losses::{Evidence, Hour};
use super::{Checked, same};

/// The id of a bucket, a key, and the number of a version.
pub(crate) type Name = (u32, Bytes, u64);
/// The names of a tenant and a bucket, a key, and the number of a version.
pub(crate) type Path = (String, String, Bytes, u64);

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Version {
    pub(crate) size: u64,
    /// The tenant key of an encrypted version, which is 0 for the first format.
    pub(crate) tenant_key: Option<u64>,
    /// Each drawn put has another content type, which stands for its content.
    pub(crate) content_type: String,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) lock: wire::Lock,
    /// It has the ACL `public-read`.
    pub(crate) is_public: bool,
    pub(crate) modified_ms: u64,
    pub(crate) replaced_ms: u64,
    pub(crate) deleted_ms: u64,
    /// False for the version `null`.
    pub(crate) is_named: bool,
    pub(crate) is_marker: bool,
    /// The ids of the authors who have added the version, and who have deleted it. They are 0 below level 5.
    pub(crate) author: u64,
    pub(crate) deleted_by: u64,
}

/// A multipart upload.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Upload {
    pub(crate) bucket: u32,
    pub(crate) key: Bytes,
    /// The attributes of the future object. They are empty after the completion.
    pub(crate) object: Version,
    pub(crate) completed_ms: Option<u64>,
    pub(crate) is_hidden: bool,
    /// The id of the author who has begun the upload. It is 0 after the completion.
    pub(crate) author: u64,
}

/// The freeze, the limit and the alarms of a tenant. They outlive the tenant.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Watch {
    pub(crate) frozen_ms: Option<u64>,
    pub(crate) thawed_ms: u64,
    pub(crate) purge_until_ms: u64,
    pub(crate) limit: Option<wire::LossLimit>,
    pub(crate) alarm_percent: Option<u32>,
    pub(crate) alarms: Vec<Alarm>,
    /// The losses that count for the limit.
    pub(crate) losses: Vec<wire::LossHour>,
    /// From level 5 on: those that count for the alarm of the whole tenant.
    pub(crate) counted: Vec<wire::LossHour>,
}

/// Everything that tenants and operators have stored or set.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) level: u32,
    /// Cluster time.
    pub(crate) now_ms: u64,
    pub(crate) protection: wire::ProtectionRow,
    pub(crate) tenants: BTreeMap<String, wire::TenantRow>,
    pub(crate) watches: BTreeMap<String, Watch>,
    pub(crate) keys: BTreeMap<String, wire::AccessKey>,
    pub(crate) sealing: wire::Sealing,
    pub(crate) tenant_keys: BTreeMap<String, wire::TenantKeys>,
    pub(crate) buckets: BTreeMap<u32, wire::BucketRow>,
    pub(crate) settings: BTreeMap<u32, wire::BucketSettings>,
    pub(crate) versions: BTreeMap<Name, Version>,
    pub(crate) deleted: BTreeMap<Path, Version>,
    pub(crate) uploads: BTreeMap<Bytes, Upload>,
    /// The size and the MD5 of each part, by upload and number.
    pub(crate) parts: BTreeMap<(Bytes, u32), Part>,
    pub(crate) requests: BTreeMap<Bytes, wire::SignedChange>,
    pub(crate) revoked: BTreeSet<Bytes>,
    /// The extensions of locks that are counted, and not recorded yet.
    pub(crate) extensions: BTreeMap<String, wire::LockExtensions>,
    /// The deletions and restores that have not ended.
    pub(crate) tasks: BTreeMap<u32, wire::Task>,
    /// From level 5 on: the losses by author, and the losses that count for the alarm of each bucket.
    pub(crate) evidence: BTreeMap<Hour, Evidence>,
    pub(crate) bucket_losses: BTreeMap<u32, Vec<wire::LossHour>>,
    /// The name of each author, by tenant and id. The model takes these from the product, for the draws.
    pub(crate) authors: BTreeMap<(String, u64), wire::Actor>,
    /// The time of each author's first change, and the puts of each hour. The model reads these only in the product's state.
    pub(crate) first_changes_ms: BTreeMap<(String, u64), u64>,
    pub(crate) puts: BTreeMap<Hour, u64>,
    /// The number of the last report of traffic, by the holder of a certificate and its process.
    pub(crate) reports: BTreeMap<(String, u64), u64>,
}

impl Version {
    pub(super) fn new(size: u64, content_type: &str, facts: &Option<wire::S3Facts>) -> Self {
        let (tags, lock) =
            facts.as_ref().map(|it| (it.tags.clone(), it.lock.unwrap_or_default())).unwrap_or_default();
        Self {
            size,
            tenant_key: super::keys::key_of(facts),
            content_type: content_type.to_owned(),
            tags,
            lock,
            is_public: facts.iter().any(|it| it.is_public),
            ..Self::default()
        }
    }

    fn decode(value: Bytes) -> Checked<(u64, Self)> {
        let row = wire::ObjectRow::decode(value)?;
        let wire::ObjectRow { modified_ms, replaced_ms, deleted_ms, named: is_named, is_marker, .. } = row;
        let content = Self::new(row.size, &row.content_type, &row.s3);
        let content = Self { author: row.author, deleted_by: row.deleted_by, ..content };
        Ok((row.version, Self { modified_ms, replaced_ms, deleted_ms, is_named, is_marker, ..content }))
    }

    /// The part of the version that an undelete or a restore copies.
    pub(super) fn content(&self) -> Self {
        Self {
            tags: self.tags.clone(),
            is_public: self.is_public,
            tenant_key: self.tenant_key,
            ..Self::new(self.size, &self.content_type, &None)
        }
    }

    /// The size without the tags of the authenticated format.
    pub(super) fn plain_size(&self) -> u64 {
        let segments = if self.tenant_key > Some(0) { self.size.div_ceil(64 << 10) } else { 0 };
        self.size.saturating_sub(16 * segments)
    }

    /// The id by which clients name the version with this number.
    pub(crate) fn id(&self, number: u64) -> u64 {
        if self.is_named { number } else { NULL_VERSION }
    }
}

impl State {
    pub(crate) fn safeguards(&self) -> wire::Safeguards {
        self.protection.safeguards.unwrap_or_default()
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.protection.safeguards.is_some()
    }

    /// The buckets of a tenant, without those that are being deleted.
    pub(crate) fn buckets_of(&self, tenant: &str) -> impl Iterator<Item = &wire::BucketRow> + use<'_> {
        let id = self.tenants.get(tenant).map(|row| row.id);
        self.buckets.values().filter(move |row| Some(row.tenant) == id && row.clearing.is_none())
    }

    pub(crate) fn bucket(&self, tenant: &str, name: &str) -> Option<&wire::BucketRow> {
        self.buckets_of(tenant).find(|row| row.name == name)
    }

    /// The names of a bucket's tenant and of the bucket. They are empty for an unknown bucket.
    pub(crate) fn names(&self, bucket: u32) -> (&str, &str) {
        let Some(row) = self.buckets.get(&bucket) else { return ("", "") };
        let tenant = match &row.clearing {
            Some(clearing) => self.tasks.get(&clearing.task).map(|task| &task.tenant),
            None => self.tenants.values().find(|tenant| tenant.id == row.tenant).map(|tenant| &tenant.name),
        };
        (tenant.map_or("", String::as_str), &row.name)
    }

    pub(super) fn path(&self, (bucket, key, number): &Name) -> Path {
        let (tenant, bucket) = self.names(*bucket);
        (tenant.to_owned(), bucket.to_owned(), key.clone(), *number)
    }

    pub(crate) fn versions_in(&self, bucket: u32) -> impl Iterator<Item = (&Name, &Version)> {
        self.versions.range((bucket, Bytes::new(), 0)..).take_while(move |(name, _)| name.0 == bucket)
    }

    /// The versions of a key, the newest first.
    pub(super) fn versions_of(
        &self,
        bucket: u32,
        key: &Bytes,
    ) -> impl Iterator<Item = (&Name, &Version)> + use<'_> {
        self.versions.range((bucket, key.clone(), 0)..=(bucket, key.clone(), u64::MAX)).rev()
    }

    /// The version or delete marker with this id. The id 0 stands for the current object.
    pub(super) fn find(&self, bucket: u32, key: &Bytes, id: u64) -> Option<(Name, Version)> {
        let mut versions = self.versions_of(bucket, key);
        let found = match id {
            0 => versions.next().filter(|(_, version)| !version.is_marker),
            _ => versions.find(|(name, version)| version.id(name.2) == id),
        };
        found.map(|(name, version)| (name.clone(), version.clone()))
    }

    /// Objects, older versions, delete markers and parts of uploads count.
    pub(super) fn usage(&self, counts: impl Fn(&wire::BucketRow) -> bool) -> Quantity {
        let mut sum = Quantity::default();
        for row in self.buckets.values().filter(|row| counts(row)) {
            self.versions_in(row.id).for_each(|(_, version)| sum.add(Quantity::version(version.size)));
            sum.bytes += self.open_uploads(row.id).map(|(id, _)| self.bytes_of_parts(id)).sum::<u64>();
        }
        sum
    }

    pub(super) fn usage_of(&self, tenant: &str) -> Quantity {
        let id = self.tenants.get(tenant).map(|row| row.id);
        self.usage(|row| Some(row.tenant) == id)
    }

    /// Checks the facts about versions that later commands rely on.
    pub(super) fn check_versions(&self) -> Checked {
        let mut nulls = BTreeSet::new();
        for (name @ (bucket, key, _), version) in &self.versions {
            ensure!(version.is_named || nulls.insert((bucket, key)), "{name:?} is a second version null");
            ensure!(!self.deleted.contains_key(&self.path(name)), "{name:?} is both present and deleted");
        }
        Ok(())
    }

    /// Describes the first difference from the state that the model expects.
    pub(super) fn compare(&self, expected: &Self) -> Checked {
        same("level and cluster time", (self.level, self.now_ms), (expected.level, expected.now_ms))?;
        same("protection", &self.protection, &expected.protection)?;
        same("revoked certificates", &self.revoked, &expected.revoked)?;
        same_entries("version", &self.versions, &expected.versions)?;
        same_entries("deleted version", &self.deleted, &expected.deleted)?;
        same_entries("tenant", &self.tenants, &expected.tenants)?;
        same_entries("freeze and limit of", &self.watches, &expected.watches)?;
        same_entries("evidence of", &self.evidence, &expected.evidence)?;
        same_entries("losses of bucket", &self.bucket_losses, &expected.bucket_losses)?;
        same_entries("access key", &self.keys, &expected.keys)?;
        same("sealing keys", &self.sealing, &expected.sealing)?;
        same_entries("keys of tenant", &self.tenant_keys, &expected.tenant_keys)?;
        same_entries("bucket", &self.buckets, &expected.buckets)?;
        same_entries("settings of bucket", &self.settings, &expected.settings)?;
        same_entries("upload", &self.uploads, &expected.uploads)?;
        same_entries("part", &self.parts, &expected.parts)?;
        same_entries("count", &self.extensions, &expected.extensions)?;
        same_entries("request", &self.requests, &expected.requests)?;
        same_entries("task", &self.tasks, &expected.tasks)
    }

    /// Adds the facts of a row, or removes them. `docs/internals/formats.md` has the keys.
    pub(super) fn read_row(&mut self, table: Table, key: &Bytes, value: Bytes, adds: bool) -> Checked {
        let key = key.slice(2..);
        match table {
            t::OBJECTS | t::VERSIONS => {
                let (number, version) = Version::decode(value)?;
                let end = key.len() - if table == t::VERSIONS { 9 } else { 0 };
                set(&mut self.versions, (number_at(&key, 0)?, key.slice(4..end), number), version, adds);
            }
            t::DELETED => {
                let (number, version) = Version::decode(value)?;
                let mut names =
                    key.split(|byte| *byte == 0).map(|it| String::from_utf8_lossy(it).into_owned());
                let (tenant, bucket) = (names.next().unwrap_or_default(), names.next().unwrap_or_default());
                let object = key.slice(tenant.len() + bucket.len() + 2..key.len() - 9);
                set(&mut self.deleted, (tenant, bucket, object, number), version, adds);
            }
            t::UPLOADS => {
                let row = wire::UploadRow::decode(value)?;
                let completed_ms = row.completed.and_then(|reply| reply.object).map(|it| it.modified_ms);
                let object =
                    Version::new(0, if completed_ms.is_some() { "" } else { &row.content_type }, &row.s3);
                set(
                    &mut self.uploads,
                    key,
                    Upload {
                        bucket: row.bucket,
                        key: row.key,
                        object,
                        completed_ms,
                        is_hidden: row.is_hidden,
                        author: if completed_ms.is_some() { 0 } else { row.author },
                    },
                    adds,
                );
            }
            t::PARTS => {
                let row = wire::PartRow::decode(value)?;
                let part = part_of(row.size, row.s3);
                set(&mut self.parts, (key.slice(..16), number_at(&key, 16)?), part, adds);
            }
            t::BUCKETS => {
                let mut row = wire::BucketRow::decode(value)?;
                (row.objects, row.bytes, row.older_versions, row.older_bytes, row.upload_bytes) =
                    (0, 0, 0, 0, 0);
                (row.upload_objects, row.settings_bytes, row.feed) = (0, 0, None);
                row.lock.iter_mut().for_each(|lock| lock.holds = 0);
                row.clearing = row.clearing.map(|it| message!(Clearing { task: it.task }));
                set(&mut self.buckets, row.id, row, adds);
            }
            t::BUCKET_SETTINGS => set(&mut self.settings, number_at(&key, 0)?, Message::decode(value)?, adds),
            t::KEYS if key[0] == 0 => {
                self.sealing = wire::Sealing { changed_ms: 0, ..Message::decode(value)? }
            }
            t::KEYS if key[0] == 1 => set(
                &mut self.tenant_keys,
                String::from_utf8(key[1..].to_vec())?,
                Message::decode(value)?,
                adds,
            ),
            t::ACTIVITY if key[0] == 0 => {
                let row = Message::decode(value)?;
                set(&mut self.extensions, super::extensions::name_of(&row), row, adds);
            }
            t::ACTIVITY | t::AUTHORS | t::LOSSES => self.read_evidence(table, &key, value, adds)?,
            t::TRAFFIC if key[0] == 0 => {
                let holder = String::from_utf8(key[1..].to_vec())?;
                for last in wire::Reporter::decode(value)?.processes {
                    set(&mut self.reports, (holder.clone(), last.instance), last.sequence, adds);
                }
            }
            // The accounts of tenants follow the first row.
            t::TOTALS if !key.is_empty() => {}
            t::CHANGES => set(&mut self.requests, key, Message::decode(value)?, adds),
            _ => self.read_setting(table, value, adds)?,
        }
        Ok(())
    }

    fn read_evidence(&mut self, table: Table, key: &[u8], value: Bytes, adds: bool) -> Checked {
        if table == t::LOSSES {
            set(&mut self.bucket_losses, number_at(key, 0)?, wire::BucketLosses::decode(value)?.hours, adds);
            return Ok(());
        }
        let end = key.iter().position(|byte| *byte == 0).ok_or("a key has no tenant")?;
        let tenant = String::from_utf8(key[..end].to_vec())?;
        let number = u64::from_be_bytes(*key[end + 1..].first_chunk().ok_or("a key has no number")?);
        if table == t::AUTHORS {
            let author = wire::Author::decode(value)?;
            set(&mut self.first_changes_ms, (tenant.clone(), number), author.first_ms, adds);
            set(&mut self.authors, (tenant, number), author.actor(), adds);
            return Ok(());
        }
        let row = wire::Activity::decode(value)?;
        // A row from before level 5 names no bucket.
        if let Some(actor) = row.actor.as_ref().filter(|_| !row.bucket.is_empty()) {
            let hour = Hour { tenant, bucket: row.bucket.clone(), author: actor.author_id(), number };
            set(&mut self.puts, hour.clone(), row.put.unwrap_or_default().versions, adds);
            set(&mut self.evidence, hour, Evidence::of(&row), adds);
        }
        Ok(())
    }

    fn read_setting(&mut self, table: Table, value: Bytes, adds: bool) -> Checked {
        match table {
            t::TOTALS if adds => {
                let totals = wire::Totals::decode(value)?;
                (self.level, self.now_ms) = (totals.level.max(1), totals.cluster_time_ms);
            }
            t::PROTECTION if adds => {
                let mut row = wire::ProtectionRow::decode(value)?;
                row.time.iter_mut().chain(&mut row.returned).for_each(|time| time.testimonies.clear());
                self.protection = wire::ProtectionRow { full: None, alarm: None, ..row };
            }
            t::TENANTS => {
                let row = wire::TenantRow::decode(value)?;
                set(&mut self.tenants, row.name.clone(), row, adds);
            }
            t::ACCESS_KEYS => {
                let key = wire::AccessKey { last_use: None, ..Message::decode(value)? };
                set(&mut self.keys, key.id.clone(), key, adds);
            }
            t::LEDGERS => {
                let row = wire::Ledger::decode(value)?;
                let watch = Watch {
                    frozen_ms: row.frozen.as_ref().map(|it| it.since_ms),
                    thawed_ms: row.thawed_ms,
                    purge_until_ms: row.purge_until_ms,
                    limit: row.limit,
                    alarm_percent: row.alarm_percent,
                    alarms: row.alarms().iter().map(Alarm::of).collect(),
                    losses: row.losses,
                    counted: row.counted,
                };
                let adds = adds && watch != Watch::default();
                set(&mut self.watches, row.tenant, watch, adds);
            }
            t::TASKS => {
                let wire::Task {
                    id, kind, state, created_ms, ended_ms, tenant, bucket, restore, author, ..
                } = Message::decode(value)?;
                let adds = adds && ended_ms == 0 && !tenant.is_empty();
                set(
                    &mut self.tasks,
                    id,
                    message!(Task { id, kind, state, created_ms, tenant, bucket, restore, author }),
                    adds,
                );
            }
            t::REVOKED if adds => drop(self.revoked.insert(value)),
            t::REVOKED => drop(self.revoked.remove(&value)),
            _ => {}
        }
        Ok(())
    }
}

/// The time in the id of a command, an upload or a request.
pub(crate) fn made_ms(id: &[u8]) -> u64 {
    id.iter().take(6).fold(0, |ms, byte| ms << 8 | u64::from(*byte))
}

fn number_at(key: &[u8], at: usize) -> Checked<u32> {
    Ok(u32::from_be_bytes(key.get(at..at + 4).unwrap_or_default().try_into()?))
}

/// Inserts an entry, or removes it.
pub(super) fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V, adds: bool) {
    if adds {
        map.insert(key, value);
    } else {
        map.remove(&key);
    }
}

pub(crate) fn same_entries<K: Ord + Debug, V: PartialEq + Debug>(
    subject: &str,
    found: &BTreeMap<K, V>,
    expected: &BTreeMap<K, V>,
) -> Checked {
    if found == expected {
        return Ok(());
    }
    let mut keys = found.keys().chain(expected.keys());
    keys.try_for_each(|key| same(&format!("{subject} {key:?}"), found.get(key), expected.get(key)))
}

/// The size, the MD5 and the salts of a part.
type Part = (u64, Bytes, Vec<u64>);

pub(super) fn part_of(size: u64, facts: Option<wire::S3Facts>) -> Part {
    let facts = facts.unwrap_or_default();
    (size, facts.md5.clone(), salts_of(&facts))
}

pub(super) fn salts_of(facts: &wire::S3Facts) -> Vec<u64> {
    facts.encryption.iter().flat_map(|it| it.salts.clone()).collect()
}
