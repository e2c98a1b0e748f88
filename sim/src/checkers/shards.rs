//! Each shard of an acknowledged put has the bytes that follow from the put's value.
//!
//! A read would notice wrong shards only if it came before the next put of the key, and only in the slots that it uses. So the tap
//! compares the acknowledged shards at each commit, and each sample compares the shards that have appeared on the disks since.

use std::collections::BTreeSet;

use bytes::Bytes;
use codec::{Codec, block_checksums};
use proto::{DiskUuid, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, wire};
use store::offline::RecordPlace;

use crate::history::verify::VALUE;
use crate::history::{ValueId, content};
use crate::model::{Checked, ensure};
use crate::world::cluster::{BUCKET, Cluster, TENANT};
use crate::world::oracle::{self, Disks};
use crate::world::process::lock;
use crate::world::traffic::State;
use crate::world::verdict::{Kind, SHARDS};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = SHARDS;

/// Computes the shards of a commit that has succeeded, and compares them with those that nodes have acknowledged.
pub(super) fn check_commit(state: &mut State, commit: &wire::CommitObject) -> Checked {
    let is_recorded = commit.tenant == TENANT && commit.bucket == BUCKET;
    let mut value = commit.user_metadata.get(VALUE);
    let mut offset = 0;
    if let Some(part) = &commit.part
        && let Some((of_upload, sizes)) = state.uploads.get_mut(&part.upload)
    {
        sizes.insert(part.number, commit.size);
        // The parts of a resumable upload may be replaced, so each names its offset.
        let named =
            commit.s3.as_ref().and_then(|facts| facts.md5.first_chunk().copied()).map(u64::from_le_bytes);
        offset = named.unwrap_or(sizes.range(..part.number).map(|(_, size)| size).sum());
        value = Some(of_upload);
    }
    let Some(value) = value.filter(|_| is_recorded) else { return Ok(()) };
    let value = ValueId(value.parse()?);
    for extent in &commit.extents {
        let geometry =
            state.places.geometry(extent.group).ok_or("a commit names a group that no lease has named")?;
        let layout = geometry.extent(extent.length)?;
        let codec = Codec::new(geometry);
        for stripe in (0..layout.stripes()).map(StripeIndex) {
            let mut bytes = vec![0; layout.stripe_bytes(stripe).unwrap_or_default()];
            content::fill(value, offset, &mut bytes);
            offset += bytes.len() as u64;
            for (slot, shard) in (0..).map(SlotIndex).zip(codec.encode(Bytes::from(bytes))?.shards()) {
                let name = ShardName {
                    group: GroupId(extent.group),
                    extent: ExtentId::from_wire(&extent.id)?,
                    stripe,
                    slot,
                };
                let right = block_checksums(shard);
                let is_missing = extent.missing & 1 << slot.0 != 0;
                let sent = state.acknowledged.get(&name);
                ensure!(
                    sent.map_or(is_missing, |sent| *sent == right),
                    "{name} of {value} was acknowledged with the checksums {sent:?}, and needs {right:?}"
                );
                state.committed.insert(name, right);
            }
        }
    }
    Ok(())
}

/// The shards that were compared, each with its disk and the offset of its bytes.
#[derive(Default)]
pub(super) struct Shards(BTreeSet<(DiskUuid, ShardName, u64)>);

impl Shards {
    /// Reads the intact shards of committed puts that are new in their place: those of clients, repairs, moves and compactions.
    pub(super) fn check(&mut self, cluster: &Cluster, disks: &Disks) {
        let Some(traffic) = cluster.traffic() else { return };
        let state = lock(&traffic.state);
        for (uuid, disk) in &disks.by_uuid {
            for shard in disk.survey.shards.iter().filter(|shard| shard.whole) {
                let Some(right) = state.committed.get(&shard.name) else { continue };
                let RecordPlace { file, shard: range, .. } = &shard.place;
                if self.0.insert((*uuid, shard.name, range.start))
                    && oracle::read(&disk.device.forensic(), file, range.clone())
                        .is_none_or(|bytes| block_checksums(&bytes) != *right)
                {
                    let text = format!(
                        "{} on node {} {} has valid checksums and wrong content",
                        shard.name, disk.node, disk.path
                    );
                    cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
                }
            }
        }
    }
}
