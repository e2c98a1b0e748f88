//! Reads all versions of a tenant, the deleted ones among the others: by bucket, by key, and from the newest to the oldest.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError, Table};
use proto::{BucketId, wire};

use crate::db::pages::Cursor;
use crate::db::tables as t;
use crate::db::tx::{decode, row};
use crate::globals::bounds::{EXTENTS_PER_COMMAND, work_of};
use crate::versions::VersionLayer;
use crate::versions::older::{Versions, find_version};

/// A version as a walk has found it. Later changes of the same command may have moved it.
pub(crate) struct Found {
    pub(crate) key: Bytes,
    pub(crate) row: wire::ObjectRow,
    /// `objects`, `versions` or `deleted`.
    pub(crate) table: Table,
}

impl Found {
    pub(crate) fn is_deleted(&self) -> bool {
        self.table == t::DELETED
    }
}

/// The versions of one bucket, or of a part of it. The bucket itself may be deleted.
#[derive(Clone, Copy)]
pub(crate) struct Walk<'a> {
    pub(crate) tenant: &'a str,
    pub(crate) bucket: &'a str,
    pub(crate) prefix: &'a [u8],
    /// The prefix is the only key.
    pub(crate) is_key: bool,
}

impl Walk<'_> {
    /// At most `limit` versions behind this one, or from the beginning if the key is empty. Also returns whether more may follow.
    pub(crate) fn read(
        self,
        state: &VersionLayer,
        kv: &dyn KvRead,
        (key, version): (&Bytes, u64),
        mut limit: usize,
    ) -> Result<(Vec<Found>, bool), StorageError> {
        let Self { tenant, bucket, prefix, is_key } = self;
        let mut found = Vec::new();
        let is_enough = |work: usize| state.has_bounds() && work >= EXTENTS_PER_COMMAND / 2;
        if let Ok(row) = state.bucket(tenant, bucket) {
            let mut versions = Versions::new(kv, BucketId(row.id), prefix, limit);
            if !key.is_empty() {
                versions.go_behind(key, version);
                // An older version of the key may have become its current one.
                let latest =
                    find_version(kv, BucketId(row.id), key, 0)?.filter(|latest| latest.version < version);
                found.extend(latest.map(|row| Found { key: key.clone(), row, table: t::OBJECTS }));
            }
            let mut work = 0;
            while let Some((key, is_latest)) = versions.peek()?.filter(|_| found.len() < limit) {
                let table = if is_latest { t::OBJECTS } else { t::VERSIONS };
                found.extend(versions.next(is_latest)?.map(|row| Found { key, row, table }));
                work += found.last().map_or(0, |last| work_of(&last.row));
                if is_enough(work) {
                    limit = found.len();
                }
            }
        }
        let base = t::deleted_of(tenant, bucket);
        let range = KeyRange::prefix(&[&base[..], prefix].concat())
            .after(&t::deleted_key(tenant, bucket, key, version));
        let mut deleted = Cursor { kv, table: t::DELETED, range, rows: Vec::new().into_iter() };
        let mut work = 0;
        for count in 1..=limit {
            let Some((key, value)) = deleted.next(limit)? else { break };
            let key = t::deleted_object_of(&key, base.len())?;
            found.push(Found { key, row: decode(t::DELETED, value)?, table: t::DELETED });
            work += found.last().map_or(0, |last| work_of(&last.row));
            if is_enough(work) {
                limit = count;
                break;
            }
        }
        found.sort_by(|a, b| (&a.key, b.row.version).cmp(&(&b.key, a.row.version)));
        found.truncate(limit);
        found.retain(|found| proto::selects(prefix, is_key, &found.key));
        let is_full = found.len() == limit;
        Ok((found, is_full))
    }

    /// The newest versions of one key whose numbers are lower than `below`. Unlike [`read`](Self::read), this reads no other key.
    pub(crate) fn read_key(
        self,
        state: &VersionLayer,
        kv: &dyn KvRead,
        (key, below): (&Bytes, u64),
        limit: usize,
    ) -> Result<Vec<Found>, StorageError> {
        let mut found = Vec::new();
        let mut bases = vec![(t::DELETED, t::deleted_of(self.tenant, self.bucket))];
        if let Ok(bucket) = state.bucket(self.tenant, self.bucket) {
            let latest: Option<wire::ObjectRow> =
                row(kv, t::OBJECTS, &t::object_key(BucketId(bucket.id), key))?;
            if let Some(row) = latest.filter(|latest| latest.version < below) {
                found.push(Found { key: key.clone(), row, table: t::OBJECTS });
            }
            if bucket.older_versions > 0 {
                bases.push((t::VERSIONS, t::number_key(bucket.id)));
            }
        }
        for (table, base) in bases {
            let of_key = [&base[..], key, &[0]].concat();
            let range = KeyRange::prefix(&of_key).after(&[&of_key[..], &(!below).to_be_bytes()].concat());
            for (_, value) in kv.scan(table, &range, Order::Ascending, limit)? {
                found.push(Found { key: key.clone(), row: decode(table, value)?, table });
            }
        }
        found.sort_by_key(|found| std::cmp::Reverse(found.row.version));
        found.truncate(limit);
        Ok(found)
    }

    /// The name of a version in the history.
    pub(crate) fn subject(self, found: &Found) -> Bytes {
        t::version_history(self.tenant, self.bucket, &found.key, found.row.version)
    }

    /// Whether a version of these keys has a history. Most have none, and one scan shows that.
    pub(crate) fn has_history(self, kv: &dyn KvRead, found: &[Found]) -> Result<bool, StorageError> {
        let (Some(first), Some(last)) = (found.first(), found.last()) else { return Ok(false) };
        let subject = |key: &[u8], version| t::version_history(self.tenant, self.bucket, key, version);
        let range = KeyRange { end: Some(subject(&last.key, 0).to_vec()), ..t::whole_table() }
            .from(&subject(&first.key, u64::MAX));
        Ok(!kv.scan(t::HISTORY, &range, Order::Ascending, 1)?.is_empty())
    }
}

/// The first name from `from` on, among the buckets that exist, have a history, or have left deleted versions.
pub(crate) fn next_bucket(
    state: &VersionLayer,
    kv: &dyn KvRead,
    tenant: &str,
    from: &[u8],
) -> Result<Option<String>, StorageError> {
    let mut names =
        Vec::from_iter(state.bucket_names(tenant).find(|name| name.as_bytes() >= from).map(str::to_owned));
    for (table, base) in [(t::HISTORY, t::bucket_histories(tenant)), (t::DELETED, t::tenant_key(tenant, &[]))]
    {
        let range = KeyRange::prefix(&base).from(&[&base, from].concat());
        let first = kv.scan(table, &range, Order::Ascending, 1)?.pop();
        names.extend(first.map(|(key, _)| t::name_at(&key, base.len())));
    }
    Ok(names.into_iter().min())
}

/// The first such bucket behind this one. The empty name is before all others.
pub(crate) fn bucket_behind(
    state: &VersionLayer,
    kv: &dyn KvRead,
    tenant: &str,
    bucket: &str,
) -> Result<Option<String>, StorageError> {
    // In keys, a name ends with the byte 0.
    next_bucket(state, kv, tenant, &[bucket.as_bytes(), &[1]].concat())
}
