//! The shards that were found on disks, and their hints.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use proto::hint::{digests, without_digests};
use proto::{ExtentId, GroupId, ObjectHint, ShardName, SlotIndex, StripeIndex, TenantTag};

/// A shard as its record describes it.
#[derive(Clone, Debug)]
pub struct FoundShard {
    /// The name of the shard.
    pub name: ShardName,
    /// Its length.
    pub shard_bytes: u32,
    /// The tenant that wrote it.
    pub tenant_tag: TenantTag,
    /// Its hint, which may be empty.
    pub hint: Bytes,
}

/// A stripe of a tenant. The tenant's tag is part of the name, so that the shards of two tenants are never mixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StripeName {
    /// The placement group of the extent.
    pub group: GroupId,
    /// The extent.
    pub extent: ExtentId,
    /// The stripe within the extent.
    pub stripe: StripeIndex,
    /// The tenant that wrote the shards.
    pub tag: TenantTag,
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
    /// The digest that the writer of a recoded shard has meant it to have.
    pub(super) digest: Option<NonZeroU64>,
}

/// The shards of each stripe.
pub(super) type Stripes = BTreeMap<StripeName, Vec<Shard>>;

/// All shards and hints that were found, without the bytes of the shards.
#[derive(Debug, Default)]
pub struct Inventory {
    /// Each distinct hint, or the error in it.
    pub(super) hints: Vec<Result<Arc<ObjectHint>, String>>,
    numbers: BTreeMap<(TenantTag, Bytes), usize>,
    pub(super) stripes: Stripes,
    /// Shards in the log whose record cannot be read.
    pub unreadable: u64,
}

impl Inventory {
    /// Adds a shard of the disk with this index.
    pub fn add(&mut self, disk: usize, found: &FoundShard) {
        let (name, tag) = (found.name, found.tenant_tag);
        // The fields about single stripes are not needed. With them, memory would hold one hint for each stripe.
        let hint = Some(without_digests(&found.hint)).filter(|hint| !hint.is_empty());
        let hint = hint.map(|hint| self.number(tag, hint));
        // A client may have stored wrong digests for right bytes, so those of its shards do not count.
        let digest = if name.extent.is_of_recoding() {
            digests(&found.hint).get(usize::from(name.slot.0)).copied().and_then(NonZeroU64::new)
        } else {
            None
        };
        let shard = Shard { slot: name.slot, disk, shard_bytes: found.shard_bytes, hint, digest };
        let stripe = StripeName { group: name.group, extent: name.extent, stripe: name.stripe, tag };
        self.stripes.entry(stripe).or_default().push(shard);
    }

    /// Removes the recoded stripes. Returns them by the extent that the client has written, with the hint on which the most shards of
    /// one stripe agree.
    pub(super) fn take_recoded(&mut self) -> BTreeMap<(GroupId, ExtentId), (Arc<ObjectHint>, Stripes)> {
        let stripes = self.stripes.extract_if(.., |stripe, _| stripe.extent.is_of_recoding());
        let mut stripes = Vec::from_iter(stripes.filter_map(|(stripe, shards)| {
            let votes = |hint| shards.iter().filter(|shard| shard.hint == Some(hint)).count();
            let common =
                shards.iter().filter_map(|shard| shard.hint).map(|hint| (votes(hint), hint)).max()?;
            Some((common, stripe, shards))
        }));
        stripes.sort_by_key(|((votes, _), ..)| std::cmp::Reverse(*votes));
        let mut recoded = BTreeMap::new();
        for ((_, hint), stripe, shards) in stripes {
            if let Ok(hint) = &self.hints[hint]
                && let Some(origin) = &hint.origin
                && let Ok(id) = ExtentId::from_wire(&origin.extent)
            {
                let entry = recoded.entry((GroupId(origin.group), id));
                entry.or_insert_with(|| (hint.clone(), Stripes::new())).1.insert(stripe, shards);
            }
        }
        recoded
    }

    /// The stripes of one extent.
    pub(super) fn stripes_of(
        &self,
        group: GroupId,
        extent: ExtentId,
    ) -> impl Iterator<Item = (&StripeName, &Vec<Shard>)> {
        let first = StripeName { group, extent, stripe: StripeIndex(0), tag: TenantTag(0) };
        self.stripes.range(first..).take_while(move |(stripe, _)| stripe.extent == extent)
    }

    fn number(&mut self, tag: TenantTag, hint: Bytes) -> usize {
        let key = (tag, hint);
        if let Some(number) = self.numbers.get(&key) {
            return *number;
        }
        // The parsed hint shares the memory of its input, so it is made from the copy.
        self.hints.push(parse(tag, &key.1));
        let number = self.hints.len() - 1;
        self.numbers.insert(key, number);
        number
    }
}

/// Hints are not trustworthy, since clients write them. A hint may only name the tenant that wrote the shard.
pub(super) fn parse(tag: TenantTag, hint: &Bytes) -> Result<Arc<ObjectHint>, String> {
    let hint = ObjectHint::decode(hint.clone()).map_err(|error| error.to_string())?;
    if TenantTag::of(&hint.tenant) != tag {
        return Err(format!("it names tenant {}, but another tenant wrote it", hint.tenant));
    }
    if hint.local_groups().is_none() {
        return Err(format!("it uses code matrix {}, which this version does not support", hint.matrix));
    }
    Ok(Arc::new(hint))
}
