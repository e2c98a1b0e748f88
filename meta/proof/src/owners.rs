//! Names the objects that contain some extents.
//!
//! Copies share extents, and no index leads from an extent to all of its objects. So this module searches a checkpoint of the
//! metadata, which it reads like a backup. [`tables`] describes the keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::{Env, Table};
use meta::state::db::tables::{
    self, BUCKETS, CONTENTS, COPIES, DELETED, OBJECTS, PARTS, RECODED, TENANTS, UPLOADS, VERSIONS,
};
use proto::prost::Message;
use proto::{InvalidInput, wire};

use crate::report::{Finding, Owner, OwnerKind};
use crate::{Error, Progress, Prover};

/// The rows of each table are understood with those of the tables before it.
const SEARCHED: [Table; 9] = [TENANTS, BUCKETS, CONTENTS, PARTS, UPLOADS, OBJECTS, VERSIONS, DELETED, COPIES];
/// The search ends when the names outnumber the findings by this much.
const COPIES_MAX: usize = 100_000;
/// The end of the key of a version: a zero byte and the version.
const VERSION_BYTES: usize = 9;

/// Adds the objects to the findings. `ids` has the group and the extent of each finding.
pub(crate) async fn name<E: Env>(
    prover: &Prover<E>,
    ids: Vec<(u32, Bytes)>,
    findings: &mut [Finding],
    progress: &dyn Fn(Progress<'_>),
) -> Result<(), Error> {
    if findings.is_empty() {
        return Ok(());
    }
    let wire::BackupHead { index, totals, .. } =
        prover.ask(wire::BeginBackup { after_index: 0 }).await?.head.unwrap_or_default();
    let extents = ids.into_iter().zip((0..).map(|finding| BTreeSet::from([finding]))).collect();
    let has_hops_left = totals.is_some_and(|totals| totals.has_recoded);
    let mut search = Search { extents, findings, has_hops_left, ..Search::default() };
    let mut searched = 0;
    let mut others = SEARCHED.into_iter();
    while let Some(table) =
        if std::mem::take(&mut search.has_hops_left) { Some(RECODED) } else { others.next() }
    {
        let mut next = Some(tables::totals_key());
        while let Some(after_key) = next {
            let read = wire::ReadBackup { index, after_index: 0, after_table: table.to_owned(), after_key };
            let rows = prover.ask(read).await?.page.unwrap_or_default().rows;
            next = rows.last().filter(|row| row.table == table).map(|row| row.key.clone());
            for row in rows.iter().filter(|row| row.table == table) {
                search
                    .row(table, row)
                    .ok_or_else(|| InvalidInput::new(format!("a row of {table} is invalid")))?;
                if search.names > search.findings.len() + COPIES_MAX {
                    return Err(InvalidInput::new(format!(
                        "more than {COPIES_MAX} copies share these extents"
                    ))
                    .into());
                }
                searched += 1;
            }
            progress(Progress::Naming(searched));
        }
    }
    Ok(())
}

/// The state of the search. Each `usize` in a map is an index of `findings`.
#[derive(Default)]
struct Search<'a> {
    findings: &'a mut [Finding],
    names: usize,
    /// The findings in each extent, or in its successors.
    extents: BTreeMap<(u32, Bytes), BTreeSet<usize>>,
    /// The forwarding rows have to be searched once more, for the names of extents before an earlier recoding.
    has_hops_left: bool,
    /// The findings in old extents that a recoding still keeps.
    replaced: BTreeSet<usize>,
    tenants: BTreeMap<u32, String>,
    /// The names of the tenant and of the bucket.
    buckets: BTreeMap<u32, (String, String)>,
    contents: BTreeMap<Vec<u8>, Vec<usize>>,
    /// The affected parts of each upload.
    uploads: BTreeMap<Vec<u8>, Vec<(u32, usize)>>,
}

impl Search<'_> {
    /// Returns `None` for an invalid row.
    fn row(&mut self, table: Table, row: &wire::SnapshotRow) -> Option<()> {
        let (key, value) = (row.key.get(size_of::<proto::PartitionId>()..)?, row.value.clone());
        match table {
            RECODED => {
                let (group, id) = tables::extent_of(&row.key).ok()?;
                let old = (group.0, id.to_wire());
                let is_own = |finding: &&usize| self.findings[**finding].extent == id.to_string();
                self.replaced.extend(self.extents.get(&old).into_iter().flatten().filter(is_own));
                for finding in self.among(&wire::ForwardingRow::decode(value).ok()?.new) {
                    self.has_hops_left |=
                        self.extents.entry(old.clone()).or_default().insert(finding) && id.is_of_recoding();
                }
            }
            TENANTS => {
                let tenant = wire::TenantRow::decode(value).ok()?;
                self.tenants.insert(tenant.id, tenant.name);
            }
            BUCKETS => {
                let bucket = wire::BucketRow::decode(value).ok()?;
                let tenant = self.tenants.get(&bucket.tenant).cloned().unwrap_or_default();
                self.buckets.insert(bucket.id, (tenant, bucket.name));
            }
            CONTENTS => {
                for finding in self.among(&wire::ContentRow::decode(value).ok()?.extents) {
                    self.contents.entry(key.get(..size_of::<u128>())?.to_vec()).or_default().push(finding);
                }
            }
            PARTS => {
                let (upload, part) = key.split_last_chunk()?;
                for finding in self.among(&wire::PartRow::decode(value).ok()?.extents) {
                    self.uploads
                        .entry(upload.to_vec())
                        .or_default()
                        .push((u32::from_be_bytes(*part), finding));
                }
            }
            UPLOADS => {
                let upload = wire::UploadRow::decode(value).ok()?;
                for (part, finding) in self.uploads.remove(key).unwrap_or_default() {
                    self.add(finding, self.bucket(upload.bucket), &upload.key, OwnerKind::Part, part.into());
                }
            }
            _ => self.version(table, key, &wire::ObjectRow::decode(value).ok()?)?,
        }
        Some(())
    }

    fn version(&mut self, table: Table, key: &[u8], object: &wire::ObjectRow) -> Option<()> {
        let mut affected = self.among(&object.extents);
        affected.extend(self.contents.get(&object.content[..]).into_iter().flatten());
        let key = if table == COPIES { key.split_last_chunk::<8>()?.0 } else { key };
        let key = if table == OBJECTS { key } else { key.get(..key.len().checked_sub(VERSION_BYTES)?)? };
        for finding in affected {
            let (bucket, key, kind) = if table == DELETED || table == COPIES {
                let kind = if table == DELETED { OwnerKind::Deleted } else { OwnerKind::Copied };
                let mut parts = key.splitn(3, |byte| *byte == 0);
                ((text(parts.next()?), text(parts.next()?)), parts.next()?, kind)
            } else {
                let (bucket, key) = key.split_first_chunk()?;
                let kind = if table == OBJECTS { OwnerKind::Current } else { OwnerKind::Noncurrent };
                (self.bucket(u32::from_be_bytes(*bucket)), key, kind)
            };
            self.add(finding, bucket, key, kind, object.version);
        }
        Some(())
    }

    fn among(&self, extents: &[wire::ExtentRef]) -> Vec<usize> {
        extents
            .iter()
            .filter_map(|extent| self.extents.get(&(extent.group, extent.id.clone())))
            .flatten()
            .copied()
            .collect()
    }

    fn bucket(&self, id: u32) -> (String, String) {
        self.buckets.get(&id).cloned().unwrap_or_default()
    }

    fn add(
        &mut self,
        finding: usize,
        (tenant, bucket): (String, String),
        key: &[u8],
        kind: OwnerKind,
        number: u64,
    ) {
        self.names += 1;
        let kind = if self.replaced.contains(&finding) { OwnerKind::Recoded } else { kind };
        self.findings[finding].objects.push(Owner { tenant, bucket, key: text(key), kind, number });
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
