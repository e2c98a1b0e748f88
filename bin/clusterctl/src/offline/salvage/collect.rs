//! Collects the hints of all shards of all disks.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use proto::hint::without_digests;
use proto::{ExtentId, GroupId, ObjectHint, SlotIndex, StripeIndex, TenantTag};
use store::{ShardHeader, ShardStat};

use crate::offline::PRIORITY;
use crate::offline::disks::{OfflineDisk, Unusable};
use crate::progress::counter;

/// Records that are read at the same time.
const IN_FLIGHT: usize = 16;

/// A stripe of a tenant. The tenant's tag is part of the name, so that the shards of two tenants are never mixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StripeName {
    pub(super) group: GroupId,
    pub(super) extent: ExtentId,
    pub(super) stripe: StripeIndex,
    pub(super) tag: TenantTag,
}

/// One shard on one disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    pub(super) slot: SlotIndex,
    /// Index of the disk.
    pub(super) disk: usize,
    pub(super) shard_bytes: u32,
    /// Index of the hint; `None` for a shard without a hint.
    pub(super) hint: Option<usize>,
}

/// All shards and hints that were found, without the bytes of the shards.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Each distinct hint, or the error in it.
    pub(super) hints: Vec<Result<Arc<ObjectHint>, String>>,
    numbers: BTreeMap<(TenantTag, Bytes), usize>,
    pub(super) stripes: BTreeMap<StripeName, Vec<Shard>>,
    /// Shards in the log whose record cannot be read.
    pub(super) unreadable: u64,
}

/// Lists the shards of all disks with their hints. If a disk fails meanwhile, the shards that were read before are used, the
/// others count as unreadable, and the disk is returned with its error.
pub(super) async fn collect(disks: &[OfflineDisk]) -> (Inventory, Vec<Unusable>) {
    let (mut found, mut failed) = (Inventory::default(), Vec::new());
    for (number, disk) in disks.iter().enumerate() {
        let shards = disk.store.report().await.shards;
        let bar = counter(&format!("shards of {}", disk.path.display()), shards);
        let done = disk
            .for_each_page(None, async |page: Vec<ShardStat>| {
                let mut reads = stream::iter(page)
                    .map(async |stat| disk.store.header(stat.name, PRIORITY).await)
                    .buffered(IN_FLIGHT);
                while let Some(header) = reads.next().await {
                    match header? {
                        Some(header) => found.add(number, &header),
                        None => found.unreadable += 1,
                    }
                    bar.inc(1);
                }
                Ok(())
            })
            .await;
        bar.finish_and_clear();
        if let Err(error) = done {
            let rest = shards.saturating_sub(bar.position());
            found.unreadable += rest;
            let problem = format!("it failed, and {rest} of its {shards} shards were not read: {error:#}");
            failed.push(Unusable { path: disk.path.clone(), problem });
        }
    }
    (found, failed)
}

impl Inventory {
    /// A shard is on that disk.
    pub(super) fn add(&mut self, disk: usize, header: &ShardHeader) {
        let (name, tag) = (header.stat.name, header.tenant_tag);
        let hint = (!header.hint.is_empty()).then(|| self.number(tag, &header.hint));
        let shard = Shard { slot: name.slot, disk, shard_bytes: header.stat.shard_bytes, hint };
        let stripe = StripeName { group: name.group, extent: name.extent, stripe: name.stripe, tag };
        self.stripes.entry(stripe).or_default().push(shard);
    }

    fn number(&mut self, tag: TenantTag, hint: &Bytes) -> usize {
        // The fields about single stripes are not needed. With them, memory would hold one hint for each stripe.
        let key = (tag, without_digests(hint));
        if let Some(number) = self.numbers.get(&key) {
            return *number;
        }
        self.hints.push(parse(tag, hint));
        let number = self.hints.len() - 1;
        self.numbers.insert(key, number);
        number
    }
}

/// Hints are not trustworthy, since clients write them. A hint may only name the tenant that wrote the shard.
fn parse(tag: TenantTag, hint: &Bytes) -> Result<Arc<ObjectHint>, String> {
    let hint = ObjectHint::decode(hint.clone()).map_err(|error| error.to_string())?;
    if TenantTag::of(&hint.tenant) != tag {
        return Err(format!("it names tenant {}, but another tenant wrote it", hint.tenant));
    }
    if hint.local_groups().is_none() {
        return Err(format!("it uses code matrix {}, which this version does not support", hint.matrix));
    }
    Ok(Arc::new(hint))
}
