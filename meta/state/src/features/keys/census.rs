//! Finds the keys that stored objects need, by reading their rows.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Table};
use proto::wire::{self, ObjectRow, Quantity};
use proto::{BucketId, TenantName};

use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{CHUNK, decode, for_each_row, row};
use crate::sites::SiteLayer;

/// An object moves through the tables in this order, so a count misses none that is completed, replaced or deleted meanwhile.
const TABLES: [Table; 4] = [t::OPEN_UPLOADS, t::OBJECTS, t::VERSIONS, t::DELETED];

/// Counts one page. The token is the index of a table, and the last key that was read in it.
///
/// # Errors
///
/// `InvalidRequest`; those of the store.
pub fn count(
    state: &SiteLayer,
    kv: &dyn KvRead,
    count: &wire::CountEncrypted,
) -> Result<wire::CountEncryptedReply> {
    count.tenant.parse::<TenantName>()?;
    let (&first, mut after) = count.token.split_first().unwrap_or((&0, &[]));
    if usize::from(first) >= TABLES.len() {
        return Err(invalid("the token is not one of this call: start again without it"));
    }
    let (mut reply, mut room) = (wire::CountEncryptedReply::default(), CHUNK);
    for (index, table) in (0_u8..).zip(TABLES).skip(first.into()) {
        for range in ranges(state, &count.tenant, table) {
            if range.end.as_deref().is_some_and(|end| end <= after) {
                continue;
            }
            let range = if after < range.start.as_slice() { range } else { range.after(after) };
            for (key, value) in kv.scan(table, &range, Order::Ascending, room)? {
                let row = read(kv, table, &key, value)?;
                if !row.is_marker {
                    class_of(&mut reply, &row)
                        .add(Quantity::version(proto::keys::plain_size(row.size, row.s3.as_ref())));
                }
                reply.locked += u64::from(
                    matches!(table, t::OBJECTS | t::VERSIONS) && state.release(&row, false).is_err(),
                );
                room -= 1;
                if room == 0 {
                    return Ok(wire::CountEncryptedReply {
                        next: [&[index], &key[..]].concat().into(),
                        ..reply
                    });
                }
            }
        }
        after = &[];
    }
    Ok(reply)
}

/// The rows of a tenant in a table, in their order. Buckets that are being deleted count, too.
fn ranges(state: &SiteLayer, tenant: &str, table: Table) -> Vec<KeyRange> {
    if table == t::DELETED {
        return vec![KeyRange::prefix(&t::tenant_key(tenant, &[]))];
    }
    let own = state
        .bucket_rows()
        .keys()
        .filter(|id| state.names_of(**id).is_some_and(|(owner, _)| owner == tenant));
    own.map(|id| t::rows_of(id.0)).collect()
}

/// An upload counts as a version without bytes.
fn read(kv: &dyn KvRead, table: Table, key: &Bytes, value: Bytes) -> Result<ObjectRow> {
    if table != t::OPEN_UPLOADS {
        return Ok(decode(table, value)?);
    }
    let upload: Option<wire::UploadRow> = row(kv, t::UPLOADS, &t::command_key(t::open_upload_of(key)?.1))?;
    Ok(ObjectRow { s3: upload.and_then(|upload| upload.s3), ..Default::default() })
}

fn class_of<'a>(counts: &'a mut wire::CountEncryptedReply, row: &ObjectRow) -> &'a mut Quantity {
    let encryption = row.s3.as_ref().and_then(|facts| facts.encryption.as_ref());
    match encryption.map(|it| (it.tenant_key(), it.is_customers)) {
        None => counts.plain.get_or_insert_default(),
        Some((Some(id), _)) => counts.by_tenant_key.entry(id).or_default(),
        Some((None, true)) => counts.with_customer_keys.get_or_insert_default(),
        Some((None, false)) => counts.first_format.get_or_insert_default(),
    }
}

/// Visits the tenant, the bucket, the key and the encryption of each encrypted version, including deleted ones.
///
/// # Errors
///
/// Those of the store.
pub fn for_each_encrypted(
    state: &SiteLayer,
    kv: &dyn KvRead,
    mut visit: impl FnMut(&str, &str, &[u8], &wire::Encryption),
) -> Result<()> {
    for table in [t::OBJECTS, t::VERSIONS, t::DELETED] {
        for_each_row(kv, table, t::whole_table(), |key, value| {
            let Some(encryption) = decode::<ObjectRow>(table, value)?.s3.and_then(|facts| facts.encryption)
            else {
                return Ok(());
            };
            if table == t::DELETED {
                let tenant = t::tenant_of(&key);
                let bucket = t::name_at(&key, t::tenant_key(&tenant, &[]).len());
                visit(
                    &tenant,
                    &bucket,
                    &t::deleted_object_of(&key, t::deleted_of(&tenant, &bucket).len())?,
                    &encryption,
                );
            } else {
                let (tenant, bucket) = state.names_of(BucketId(t::number_of(&key)?)).unwrap_or_default();
                let object =
                    if table == t::OBJECTS { t::object_of(&key) } else { t::versioned_object_of(&key) };
                visit(tenant, bucket, &object?, &encryption);
            }
            Ok(())
        })?;
    }
    Ok(())
}
