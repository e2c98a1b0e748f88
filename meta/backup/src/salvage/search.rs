//! Asks the storage nodes for the shards that the metadata lacks.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::Admin;
use env::Env;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::{DiskId, NodeId, ShardName, TenantTag, wire};

use super::inventory::{FoundShard, Inventory, parse};
use super::owners::LastOwners;
use super::plan::{Filter, ObjectName};
use super::read::Disks;
use super::{Event, Options};

/// Disks that are listed at the same time.
const DISKS_AT_ONCE: usize = 64;
/// The name and the hints of an object take as much memory as this many shards.
const OBJECT_WEIGHT: usize = 30;

/// The shards of a range of names. The range shrinks when the shards exceed their budget, but always keeps one object.
pub(super) struct Batch<'a> {
    filter: &'a Filter,
    weight_max: usize,
    weight: usize,
    from: Option<ObjectName>,
    /// The first name of the next batch; `None` if this batch is the last.
    pub(super) end: Option<ObjectName>,
    /// The shards of each object, and their weight.
    pub(super) objects: BTreeMap<ObjectName, (Inventory, usize)>,
    pub(super) nameless_shards: u64,
    /// From all shards, also those of other batches and those that the filter leaves out.
    pub(super) last_owners: LastOwners,
}

impl<'a> Batch<'a> {
    pub(super) fn new(options: &'a Options, from: Option<ObjectName>) -> Self {
        let (filter, weight_max) = (&options.filter, options.memory_shards_max);
        Self {
            filter,
            weight_max,
            weight: 0,
            from,
            end: None,
            objects: BTreeMap::new(),
            nameless_shards: 0,
            last_owners: LastOwners::default(),
        }
    }

    fn add(&mut self, disk: usize, shard: &FoundShard) {
        // A name that shared the memory of a reply would keep the whole reply.
        let Ok(hint) = parse(shard.tenant_tag, &Bytes::copy_from_slice(&shard.hint)) else {
            self.nameless_shards += 1;
            return;
        };
        self.last_owners.add(&hint);
        let name = ObjectName::of(&hint);
        let is_in_range = self.from.as_ref().is_none_or(|from| *from <= name)
            && self.end.as_ref().is_none_or(|end| name < *end);
        if !is_in_range || !self.filter.takes(&hint) {
            return;
        }
        let (inventory, weight) = self.objects.entry(name).or_default();
        inventory.add(disk, shard);
        let added = if *weight == 0 { 1 + OBJECT_WEIGHT } else { 1 };
        (*weight, self.weight) = (*weight + added, self.weight + added);
        while self.weight > self.weight_max
            && self.objects.len() > 1
            && let Some((last, (_, weight))) = self.objects.pop_last()
        {
            (self.end, self.weight) = (Some(last), self.weight - weight);
        }
    }

    fn add_page(&mut self, disk: usize, page: wire::ListOrphansReply) {
        self.nameless_shards += u64::from(page.unreadable);
        for wire::Orphan { shard, shard_bytes, tenant_tag, hint } in page.shards {
            match shard.and_then(|name| ShardName::try_from(name).ok()) {
                Some(name) => {
                    self.add(disk, &FoundShard { name, shard_bytes, tenant_tag: TenantTag(tenant_tag), hint })
                }
                None => self.nameless_shards += 1,
            }
        }
    }
}

/// All disks of the cluster. Slots may have moved since the backup, so each disk may have shards of any group.
pub(super) struct NodeDisks<E: Env> {
    admin: Admin<E>,
    disks: Vec<NodeDisk>,
}

struct NodeDisk {
    id: DiskId,
    node: NodeId,
    address: String,
}

impl<E: Env> NodeDisks<E> {
    pub(super) async fn new(admin: Admin<E>) -> Result<Self, client::Error> {
        let map = admin.map().await?;
        let addresses: BTreeMap<_, _> = map.nodes.iter().map(|node| (node.id, &node.address)).collect();
        let reach = |disk: &wire::Disk| {
            let address = (*addresses.get(&disk.node)?).clone();
            Some(NodeDisk { id: DiskId(disk.id), node: NodeId(disk.node), address })
        };
        let disks =
            map.disks.iter().filter(|disk| disk.duty() != wire::Duty::Retired).filter_map(reach).collect();
        Ok(Self { admin, disks })
    }

    /// Adds the shards that the request selects to a batch. A disk that fails is added to `silent`.
    pub(super) async fn list(
        &self,
        first_page: &wire::ListOrphans,
        batch: &mut Batch<'_>,
        silent: &mut BTreeMap<DiskId, String>,
        tell: &mut impl FnMut(Event),
    ) {
        let (mut waiting, mut pages, mut done) = (self.disks.iter().enumerate(), FuturesUnordered::new(), 0);
        loop {
            while pages.len() < DISKS_AT_ONCE
                && let Some((number, disk)) = waiting.next()
            {
                pages.push(self.page(number, disk, first_page.clone()));
            }
            tell(Event::Listed { done, disks: self.disks.len() });
            let Some((number, disk, page)) = pages.next().await else { return };
            let after = match page {
                Ok(mut page) => {
                    let after = page.next.take();
                    batch.add_page(number, page);
                    after
                }
                Err(problem) => {
                    silent.insert(disk.id, problem);
                    None
                }
            };
            match after {
                Some(_) => {
                    pages.push(self.page(number, disk, wire::ListOrphans { after, ..first_page.clone() }))
                }
                None => done += 1,
            }
        }
    }

    async fn page<'a>(
        &self,
        number: usize,
        disk: &'a NodeDisk,
        list: wire::ListOrphans,
    ) -> (usize, &'a NodeDisk, Result<wire::ListOrphansReply, String>) {
        let position = |name: &Option<wire::ShardName>| ShardName::try_from(name.clone()?).ok();
        let after = position(&list.after);
        let page =
            self.admin.list_orphans(&disk.address, disk.node, wire::ListOrphans { disk: disk.id.0, ..list });
        let page = match page.await {
            Ok(page) if page.next.is_some() && position(&page.next) <= after => {
                Err("its list does not advance".to_owned())
            }
            page => page.map_err(|error| proto::text::with_causes(&error)),
        };
        (number, disk, page)
    }
}

impl<E: Env> Disks for NodeDisks<E> {
    async fn read(&self, disk: usize, shard: ShardName) -> Result<Bytes, String> {
        let NodeDisk { id, node, address } = self.disks.get(disk).ok_or("no such disk")?;
        self.admin.read_shard(address, *node, *id, shard).await.map_err(|error| format!("disk {id}: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::salvage::plan::plan;
    use crate::salvage::plan::tests::{header, hint, short};

    /// Whatever the budget, the batches stay within it, and have each object once, in order, with all its shards.
    #[test]
    fn batches_cover_all_objects() {
        let keys = ["d", "a", "e", "c", "b"];
        for (memory_shards_max, passes) in [(1, 5), (70, 3), (1000, 1)] {
            let options = Options { memory_shards_max, ..Options::default() };
            let (mut from, mut batches) = (None, Vec::new());
            while batches.is_empty() || from.is_some() {
                let mut batch = Batch::new(&options, from);
                for (slot, key) in (0..4).flat_map(|slot| keys.map(|key| (slot, key))) {
                    batch.add(usize::from(slot), &header(&short(&hint(key, 1)), 0, slot));
                }
                assert!(batch.weight <= memory_shards_max || batch.objects.len() == 1);
                let is_whole =
                    |(found, _): &(Inventory, usize)| plan(found, &Filter::default()).bytes() == 100;
                assert!(batch.objects.values().all(is_whole));
                batches.push(batch.objects.keys().map(|name| name.key.to_string()).collect::<String>());
                from = batch.end;
            }
            assert_eq!((batches.concat().as_str(), batches.len()), ("abcde", passes));
        }
    }

    /// A shard whose hint names another tenant than its writer belongs to no object.
    #[test]
    fn foreign_hints_are_counted() {
        let options = Options::default();
        let mut batch = Batch::new(&options, None);
        batch.add(0, &FoundShard { tenant_tag: TenantTag(1), ..header(&hint("a", 1), 0, 0) });
        assert_eq!((batch.objects.len(), batch.nameless_shards), (0, 1));
    }
}
