//! The buckets and the recovery points of a site, as the rows of a metadata server have them. No digest is used.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Table};
use meta::state::db::tables as t;
use proto::prost::Message;
use proto::wire::{self, Collection, ObjectRow};

use crate::model::message;
use crate::run::attack::contents::rows;
use crate::world::cluster::MISBEHAVING_BUCKET;

/// The beginning of the keys of authors among the records of a tenant.
const AUTHOR: &str = "author/";

/// The versions of a collection without their placement, by key and number. Settings, access keys and authors have the number 0.
pub(super) type Rows = BTreeMap<(Bytes, u64), Arc<ObjectRow>>;
/// The collections that have rows.
pub(super) type Contents = BTreeMap<Collection, Rows>;

/// The copy of one collection.
#[derive(Clone, Default)]
pub(super) struct Copied {
    /// Its part of the table `copies`.
    pub(super) stored: Vec<(Bytes, Bytes)>,
    pub(super) points: BTreeMap<u64, (wire::Point, Arc<Rows>)>,
}

fn all<M: Message + Default>(kv: &impl KvRead, table: Table) -> Vec<(Bytes, M)> {
    rows(kv, table, &t::whole_table())
}

/// The rows of one kind in the table `sites`.
pub(super) fn sites<M: Message + Default>(kv: &impl KvRead, kind: u8) -> impl Iterator<Item = M> {
    rows(kv, t::SITES, &KeyRange::prefix(&[0, 0, kind])).into_iter().map(|(_, row)| row)
}

/// A row without the fields that describe its stay at one site.
fn entry(key: Bytes, mut row: ObjectRow) -> ((Bytes, u64), Arc<ObjectRow>) {
    (row.extents, row.content, row.replaced_ms, row.arrived_ms, row.stay) = Default::default();
    if row.version != 0 {
        row.inline.clear();
    }
    ((key, row.version), Arc::new(row))
}

fn record(key: &str, record: &impl Message) -> ((Bytes, u64), Arc<ObjectRow>) {
    entry(
        key.to_owned().into(),
        message!(ObjectRow { size: record.encoded_len() as u64, inline: record.encode_to_vec() }),
    )
}

/// A row of a copy, as [`own`] would give it. The keys of a tenant are not compared: a gateway reads with them after a take-over.
fn copied(of: &Collection, key: Bytes, row: ObjectRow) -> Option<((Bytes, u64), Arc<ObjectRow>)> {
    if of.is_bucket() || !key.is_empty() {
        return Some(entry(key, row));
    }
    let wire::TenantRecord { created_ms, quota, rate_limit, is_removed, .. } =
        Message::decode(row.inline).ok()?;
    (!is_removed).then(|| record("", &message!(TenantRecord { created_ms, quota, rate_limit })))
}

/// The site's own tenants and buckets, without that of the clients that break the rules.
pub(super) fn own(kv: &impl KvRead) -> Contents {
    let (mut contents, mut tenants) = (Contents::new(), BTreeMap::new());
    for (_, wire::TenantRow { id, name, created_ms, quota, rate_limit, .. }) in all(kv, t::TENANTS) {
        let settings = record("", &message!(TenantRecord { created_ms, quota, rate_limit }));
        contents.insert(Collection::new(&name, ""), [settings].into());
        tenants.insert(id, name);
    }
    for (_, key) in all::<wire::AccessKey>(kv, t::ACCESS_KEYS) {
        let key = wire::AccessKey { losses: Vec::new(), reads: Vec::new(), last_use: None, ..key };
        contents.entry(Collection::new(&key.tenant, "")).or_default().extend([record(&key.id, &key)]);
    }
    for (key, author) in all::<wire::Author>(kv, t::AUTHORS) {
        // The key has the partition, the name, the byte 0 and the id. The authors of a deleted tenant are not copied.
        let tenant = String::from_utf8_lossy(&key[2..key.len() - 9]);
        if let Some(rows) = contents.get_mut(&Collection::new(&tenant, "")) {
            rows.extend([record(&format!("{AUTHOR}{:016x}", author.id()), &author)]);
        }
    }
    for (base, bucket) in all::<wire::BucketRow>(kv, t::BUCKETS) {
        let Some(tenant) = tenants
            .get(&bucket.tenant)
            .filter(|_| bucket.clearing.is_none() && bucket.name != MISBEHAVING_BUCKET)
        else {
            continue;
        };
        let (range, wire::BucketRow { created_ms, versioning, quota, .. }) =
            (KeyRange::prefix(&base), &bucket);
        let settings = message!(BucketRecord {
            created_ms: *created_ms,
            versioning: *versioning,
            quota: *quota,
            is_quota_of_tenant: bucket.is_quota_of_tenant,
            allows_public: bucket.allows_public,
            has_short_name: bucket.has_short_name,
            routine: bucket.routine,
            lock: bucket.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, holds: 0, ..lock }),
            settings: rows::<wire::BucketSettings>(kv, t::BUCKET_SETTINGS, &range).pop().map(|(_, row)| row),
        });
        let mut versions = Rows::from([record("", &settings)]);
        for (table, tail) in [(t::OBJECTS, 0), (t::VERSIONS, 9)] {
            let found = rows(kv, table, &range).into_iter();
            versions.extend(found.map(|(key, row)| entry(key.slice(base.len()..key.len() - tail), row)));
        }
        contents.insert(Collection::new(tenant, &bucket.name), versions);
    }
    contents
}

/// Points of different times may give one short name to two buckets. A take-over leaves it to the first.
pub(super) fn with_unique_short_names(mut contents: Contents) -> Contents {
    let mut taken = BTreeSet::new();
    for (of, rows) in contents.iter_mut().filter(|(of, _)| of.is_bucket()) {
        let stored = rows.get(&(Bytes::new(), 0)).map(|row| row.inline.clone()).unwrap_or_default();
        let settings = wire::BucketRecord::decode(stored).unwrap_or_default();
        if settings.has_short_name && !taken.insert(&of.bucket) {
            rows.extend([record("", &wire::BucketRecord { has_short_name: false, ..settings })]);
        }
    }
    contents
}

/// A site that takes over may still know authors from the time when it served, which the points do not have.
pub(super) fn without_other_authors(mut contents: Contents, points: &Contents) -> Contents {
    for (of, rows) in contents.iter_mut().filter(|(of, _)| !of.is_bucket()) {
        let is_copied = |name: &(Bytes, u64)| points.get(of).is_some_and(|rows| rows.contains_key(name));
        rows.retain(|name, _| !name.0.starts_with(AUTHOR.as_bytes()) || is_copied(name));
    }
    contents
}

impl Copied {
    /// Reads the present state of this copy. Rows are decoded only if something has changed.
    pub(super) fn read_again(&self, kv: &impl KvRead, of: &Collection) -> Self {
        let base = format!("\0\0{}\0{}\0", of.tenant, of.bucket);
        let range = KeyRange::prefix(base.as_bytes());
        let stored = kv.scan(t::COPIES, &range, Order::Ascending, usize::MAX).unwrap_or_default();
        let decoded = std::cell::LazyCell::new(|| {
            let decode = |(key, row): (Bytes, ObjectRow)| {
                Some((row.stay.unwrap_or_default(), copied(of, key.slice(base.len()..key.len() - 17), row)?))
            };
            Vec::from_iter(rows(kv, t::COPIES, &range).into_iter().filter_map(decode))
        });
        let (is_same, mut points) = (stored == self.stored, BTreeMap::new());
        for (_, point @ wire::Point { number, .. }) in rows(kv, t::POINTS, &range) {
            let has = |stay: &wire::Stay| stay.arrived <= number && !(1..=number).contains(&stay.left);
            let rows = match self.points.get(&number) {
                Some((_, rows)) if is_same => rows.clone(),
                _ => Arc::new(decoded.iter().filter(|it| has(&it.0)).map(|it| it.1.clone()).collect()),
            };
            points.insert(number, (point, rows));
        }
        Self { stored, points }
    }

    /// The newest proven point that was complete at a time.
    pub(super) fn as_of(&self, time_ms: u64) -> Option<&(wire::Point, Arc<Rows>)> {
        self.points.values().rfind(|(point, _)| !point.is_unproven && point.completed_ms <= time_ms)
    }
}
