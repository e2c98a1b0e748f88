//! Finds the hidden uploads of slow puts that have committed no part for hours.
//!
//! Such a put aborts its upload when it fails. If its process dies, or the abort is refused during a freeze, the parts stay. They then
//! count for the tenant's quota, and no S3 client can see them.

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use proto::limits::{PARTS_MAX, SILENT_PUT_MS};
use proto::{BucketId, Timestamp, wire};

use crate::db::tables as t;
use crate::db::tx::CHUNK;
use crate::versions::VersionLayer;
use crate::versions::uploads::{HIDDEN, details};

/// A page of the search.
#[derive(Debug, Default, PartialEq)]
pub struct SilentPuts {
    /// The commands that abort the uploads. They have no ids yet.
    pub aborts: Vec<wire::AbortUpload>,
    /// The key in `open_uploads` after which the search goes on; `None` at its end.
    pub next_after: Option<Bytes>,
}

/// Looks at the open uploads after a key.
///
/// # Errors
///
/// Those of the store.
pub fn search(
    state: &VersionLayer,
    kv: &dyn KvRead,
    after: &[u8],
    now: Timestamp,
) -> Result<SilentPuts, StorageError> {
    let is_old = |time_ms: u64| time_ms.saturating_add(SILENT_PUT_MS) < now.as_millis();
    let mut found = SilentPuts::default();
    // A salvage joins the parts of such uploads, so nothing goes meanwhile.
    if state.is_salvaging() {
        return Ok(found);
    }
    let mut parts_read = 0;
    for (place, value) in kv.scan(t::OPEN_UPLOADS, &t::whole_table().after(after), Order::Ascending, CHUNK)? {
        if parts_read >= PARTS_MAX {
            break;
        }
        found.next_after = Some(place.clone());
        let (key, id) = t::open_upload_of(&place)?;
        if value != HIDDEN || !is_old(id.made().as_millis()) {
            continue;
        }
        let details = details(kv, id, true)?;
        parts_read += details.parts;
        if details.kind() == wire::UploadKind::SlowPut
            && is_old(details.changed_ms)
            && let Some((tenant, bucket)) = state.names_of(BucketId(t::number_of(&place)?))
        {
            let (tenant, bucket) = (tenant.to_owned(), bucket.to_owned());
            found.aborts.push(wire::AbortUpload {
                tenant,
                bucket,
                key,
                upload: id.to_wire(),
                ..Default::default()
            });
        }
    }
    Ok(found)
}
