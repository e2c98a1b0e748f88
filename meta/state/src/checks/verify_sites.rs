//! Computes the digests of a source and of a vault again from all rows.

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use proto::BucketId;
use proto::digest::Digest;
use proto::wire::{ObjectRow, Point};

use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row, row};
use crate::sites::feed::is_summed;
use crate::sites::rows::to_copy;
use crate::sites::{SiteLayer, keys};

/// Each discrepancy is a sentence.
pub(crate) fn verify(state: &SiteLayer, kv: &dyn KvRead) -> Result<Vec<String>, StorageError> {
    let mut wrong = Vec::new();
    for (BucketId(id), bucket) in state.bucket_rows().iter().filter(|(_, bucket)| bucket.clearing.is_none()) {
        let Some(feed) = &bucket.feed else { continue };
        let mut sum = Digest::default();
        for (table, object_of) in
            [(t::OBJECTS, t::object_of as fn(&_) -> _), (t::VERSIONS, t::versioned_object_of)]
        {
            for_each_row(kv, table, t::rows_of(*id), |key, value| {
                let row = to_copy(&object_of(&key)?, &decode(table, value)?);
                if is_summed(feed, &row.name()) {
                    sum = sum + Digest::of(&row);
                }
                Ok(())
            })?;
        }
        wrong.extend(
            (sum.to_wire() != feed.digest).then(|| format!("bucket {id} has another digest than its rows")),
        );
    }
    for (of, head) in state.site_rows().heads.iter() {
        // The change of the digest from each point to the next.
        let mut steps = BTreeMap::<u64, Digest>::new();
        for_each_row(kv, t::COPIES, keys::copies_after(of, None), |key, value| {
            let row: ObjectRow = decode(t::COPIES, value)?;
            let (stay, digest) =
                (row.stay.unwrap_or_default(), Digest::of(&to_copy(&keys::name_of(of, &key)?.key, &row)));
            for (number, change) in [(stay.arrived, digest), (stay.left, Digest::default() - digest)] {
                if number != 0 {
                    let step = steps.entry(number.max(head.expired + 1)).or_default();
                    *step = *step + change;
                }
            }
            Ok(())
        })?;
        let mut sum = Digest::default();
        for number in head.expired + 1..=head.open_point() {
            sum = sum + steps.remove(&number).unwrap_or_default();
            let stated = row::<Point>(kv, t::POINTS, &keys::point(of, number))?
                .map_or(head.open.clone(), |point| point.summary);
            if stated.unwrap_or_default().digest != sum.to_wire() {
                wrong.push(format!("point {number} of {of} has another digest than its rows"));
            }
        }
    }
    Ok(wrong)
}
