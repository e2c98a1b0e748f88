//! The buckets and versions of a tenant, as the rows of a metadata server have them. No counter of the servers is used.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Table};
use meta::state::db::tables as t;
use proto::prost::Message;
use proto::wire;

/// The bytes that end a key of `versions` and of `deleted`: 0, and the number of the version.
const VERSION_BYTES: usize = 9;

/// The name of a version within its tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) bucket: String,
    pub(super) key: Bytes,
    pub(super) version: u64,
}

/// A version, as clients see it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Version {
    /// The content type, which is different for each put, and determines the bytes.
    pub(super) label: String,
    pub(super) size: u64,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) lock: wire::Lock,
    pub(super) is_named: bool,
    pub(super) is_marker: bool,
    pub(super) is_current: bool,
}

/// The settings of a bucket.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settings {
    pub(super) versioning: wire::Versioning,
    pub(super) quota: Option<wire::Quota>,
    /// `None` without object lock.
    pub(super) default_retention: Option<Option<wire::DefaultRetention>>,
    pub(super) others: wire::BucketSettings,
}

/// The data of a tenant.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Contents {
    pub(super) buckets: BTreeMap<String, Settings>,
    pub(super) live: BTreeMap<Name, Version>,
    /// Versions in their grace period, and those of buckets that are being deleted.
    pub(super) deleted: BTreeMap<Name, Version>,
}

/// The rows of a table in a range. Invalid rows are left out, since `verify` reports them at the end of the run.
pub(crate) fn rows<M: Message + Default>(
    kv: &impl KvRead,
    table: Table,
    range: &KeyRange,
) -> Vec<(Bytes, M)> {
    let rows = kv.scan(table, range, Order::Ascending, usize::MAX).unwrap_or_default();
    rows.into_iter().filter_map(|(key, value)| Some((key, M::decode(value).ok()?))).collect()
}

impl Version {
    fn of(row: wire::ObjectRow, is_current: bool) -> Self {
        Self {
            lock: row.lock(),
            label: row.content_type,
            size: row.size,
            tags: row.s3.unwrap_or_default().tags,
            is_named: row.named,
            is_marker: row.is_marker,
            is_current,
        }
    }

    /// The id under which clients ask for the version.
    pub(super) fn id(&self, name: &Name) -> u64 {
        if self.is_named { name.version } else { proto::limits::NULL_VERSION }
    }
}

impl Contents {
    pub(super) fn read(kv: &impl KvRead, tenant: &str) -> Self {
        let mut contents = Self::default();
        let tenants = rows::<wire::TenantRow>(kv, t::TENANTS, &t::whole_table());
        let id = tenants.iter().find(|(_, row)| row.name == tenant).map(|(_, row)| row.id);
        for (base, row) in rows::<wire::BucketRow>(kv, t::BUCKETS, &t::whole_table()) {
            if Some(row.tenant) == id {
                contents.read_bucket(kv, &base, row);
            }
        }
        let base = [&t::totals_key()[..], tenant.as_bytes(), &[0]].concat();
        for (key, row) in rows::<wire::ObjectRow>(kv, t::DELETED, &KeyRange::prefix(&base)) {
            let path = key.slice(base.len()..key.len() - VERSION_BYTES);
            let Some(end) = path.iter().position(|byte| *byte == 0) else { continue };
            let bucket = String::from_utf8_lossy(&path[..end]).into_owned();
            let name = Name { bucket, key: path.slice(end + 1..), version: row.version };
            contents.deleted.insert(name, Version::of(row, false));
        }
        contents
    }

    fn read_bucket(&mut self, kv: &impl KvRead, base: &[u8], bucket: wire::BucketRow) {
        let (range, is_clearing) = (KeyRange::prefix(base), bucket.clearing.is_some());
        let versions = if is_clearing { &mut self.deleted } else { &mut self.live };
        for (table, tail) in [(t::OBJECTS, 0), (t::VERSIONS, VERSION_BYTES)] {
            for (key, row) in rows::<wire::ObjectRow>(kv, table, &range) {
                let key = key.slice(base.len()..key.len() - tail);
                let name = Name { bucket: bucket.name.clone(), key, version: row.version };
                versions.insert(name, Version::of(row, table == t::OBJECTS));
            }
        }
        if !is_clearing {
            let settings = Settings {
                versioning: bucket.versioning(),
                quota: bucket.quota,
                default_retention: bucket.lock.map(|lock| lock.default_retention),
                others: rows(kv, t::BUCKET_SETTINGS, &range).pop().map(|(_, row)| row).unwrap_or_default(),
            };
            self.buckets.insert(bucket.name, settings);
        }
    }

    /// Returns true if the version is in its bucket, or can be restored.
    pub(super) fn has(&self, name: &Name) -> bool {
        self.live.contains_key(name) || self.deleted.contains_key(name)
    }

    /// The label and the tags of each current object of a bucket.
    pub(super) fn objects(&self, bucket: &str) -> BTreeMap<&Bytes, (&str, &BTreeMap<String, String>)> {
        let current = self.live.iter().filter(|(name, version)| name.bucket == bucket && version.is_current);
        current.map(|(name, version)| (&name.key, (version.label.as_str(), &version.tags))).collect()
    }
}
