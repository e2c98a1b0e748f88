//! Finds the versions of objects that can be saved. This module does no I/O.
//!
//! A put is one version, or a part of an upload; all parts of an upload together are one version. Each stripe has a place in
//! the object. If the writer replaced an extent by another one, stripes of both have the same bytes, and either can be used. A
//! version is complete if every byte belongs to a stripe with `k` shards. Its end is certain after a stripe that is not full,
//! since only the last stripe of an object can be so. The end is likely if a full stripe ends at the length that the client
//! announced. Otherwise the end is unknown.
//!
//! After a recoding, the stripes of a put have several codes, and may overlap. Any recoded extent may end with a short stripe, so
//! its hint says where the put ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use codec::{Geometry, SlotMask};
use proto::limits::OBJECT_BYTES_MAX;
use proto::prost::Message;
use proto::wire::{Encryption, S3Facts};
use proto::{BucketName, CommandId, ExtentId, ObjectHint, ObjectKey, SlotIndex, TenantName, Timestamp};

use super::inventory::{Inventory, Shard, StripeName, Stripes};
use super::owners::LastOwners;

/// Selects objects.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only objects of this tenant.
    pub tenant: Option<TenantName>,
    /// Only objects in buckets of this name.
    pub bucket: Option<BucketName>,
    /// Only keys that begin with this text.
    pub prefix: String,
}

/// The objects that can be saved, and those that cannot.
#[derive(Debug, Default)]
pub struct Plan {
    /// Objects in the order of their names.
    pub objects: Vec<Object>,
    /// Stripes of which no shard carries a hint.
    pub nameless: u64,
    /// Number of stripes with an invalid hint, by error.
    pub refused: BTreeMap<String, u64>,
}

/// The full name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// The tenant that owns the object.
    pub tenant: TenantName,
    /// The bucket of the object.
    pub bucket: BucketName,
    /// The key of the object.
    pub key: ObjectKey,
}

/// All versions of an object.
#[derive(Debug)]
pub struct Object {
    /// The name of the object.
    pub name: ObjectName,
    /// The creation time of its tenant, if a later tenant has had the same name.
    pub removed_tenant: Option<u64>,
    /// The key of another object begins with this key and a slash, so both cannot be files.
    pub is_directory: bool,
    /// Versions that can be saved, the best first: versions with a known end, then the others; each time the newest first.
    pub versions: Vec<Version>,
    /// Versions that cannot be saved; the newest first.
    pub lost: Vec<Version>,
}

/// One put, or an upload in parts.
#[derive(Debug)]
pub struct Version {
    /// The id of the put; for an upload, that of its newest part.
    pub put: ExtentId,
    /// See [`ObjectHint::tenant_created_ms`].
    pub(super) tenant_created_ms: u64,
    /// The stripes, in order.
    pub parts: Vec<Part>,
    /// The length up to the end of the last stripe.
    pub bytes: u64,
    /// Whether the object ends there.
    pub end: End,
    /// The reasons why the version cannot be saved.
    pub missing: Vec<Missing>,
    /// The id of the upload, and the puts of its parts by their numbers.
    pub(super) upload: Option<(CommandId, BTreeMap<u32, PartPut>)>,
}

/// The put of one part of an upload.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartPut {
    pub(super) put: ExtentId,
    pub(super) bytes: u64,
    pub(super) end: End,
    /// See [`ObjectHint::object_bytes`].
    pub(super) announced: Option<u64>,
    pub(super) is_whole: bool,
}

/// How certain the end of a version is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Certain: the last stripe that the client wrote is not full.
    Certain,
    /// Likely: the version is as long as the client announced.
    Announced,
    /// Unknown: more stripes may have existed.
    Open,
}

/// One stripe of a version, or the rest of one that overlaps the stripe before it.
#[derive(Debug)]
pub struct Part {
    /// Offset in the object.
    pub offset: u64,
    /// The number of the upload's part that has the stripe; 0 without an upload.
    pub(super) number: u32,
    /// Offset in the put.
    pub in_put: u64,
    /// See [`ObjectHint::encryption`].
    pub encryption: Bytes,
    /// Number of bytes of the object in the stripe.
    pub bytes: u32,
    /// Stripes with these bytes. Each has at least `k` shards; the best comes first.
    pub(super) copies: Vec<Copy>,
}

/// A stripe that was found.
#[derive(Clone, Debug)]
pub(super) struct Copy {
    pub(super) stripe: StripeName,
    /// Number of the extent in the put.
    extent: u32,
    /// Offset in the put.
    pub(super) offset: u64,
    bytes: u32,
    pub(super) geometry: Geometry,
    ends_put: bool,
    /// The shards by slot. A slot may have several shards.
    pub(super) shards: Vec<(SlotIndex, usize)>,
    /// The digests that some of these shards must have.
    pub(super) digests: BTreeMap<(SlotIndex, usize), u64>,
}

/// A part that is missing, so that the version cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// A stripe has too few shards.
    Shards {
        /// Offset of the stripe in the object.
        offset: u64,
        /// Number of bytes of the object in the stripe.
        bytes: u32,
        /// The stripe.
        stripe: StripeName,
        /// Number of slots with a shard.
        found: usize,
        /// Number of data shards of the code.
        needed: usize,
    },
    /// No stripe was found for these bytes.
    Bytes {
        /// Offset of the first missing byte.
        from: u64,
        /// Offset behind the last missing byte.
        to: u64,
    },
}

/// The puts of each object, by its name and [`Object::removed_tenant`].
type Objects = BTreeMap<(ObjectName, Option<u64>), BTreeMap<ExtentId, Building>>;

/// A version while its stripes are collected.
struct Building {
    hint: Arc<ObjectHint>,
    /// The code with which the client wrote.
    geometry: Option<Geometry>,
    stripes: Vec<Copy>,
}

impl Filter {
    pub(super) fn takes(&self, hint: &ObjectHint) -> bool {
        self.tenant.as_ref().is_none_or(|tenant| *tenant == hint.tenant)
            && self.bucket.as_ref().is_none_or(|bucket| *bucket == hint.bucket)
            && hint.key.as_str().starts_with(&self.prefix)
    }
}

impl Plan {
    /// Total size of all versions that can be saved.
    pub fn bytes(&self) -> u64 {
        self.objects.iter().flat_map(|object| &object.versions).map(|version| version.bytes).sum()
    }
}

/// Builds the plan from the shards that were found.
pub fn plan(found: &Inventory, filter: &Filter) -> Plan {
    let mut last_owners = LastOwners::default();
    found.hints.iter().flatten().for_each(|hint| last_owners.add(hint));
    plan_stripes(found, &found.stripes, filter, &last_owners)
}

/// Builds the plan of some stripes, whose hints the inventory has.
pub(super) fn plan_stripes(
    found: &Inventory,
    stripes: &Stripes,
    filter: &Filter,
    last_owners: &LastOwners,
) -> Plan {
    let mut plan = Plan::default();
    let mut objects = Objects::new();
    for (stripe, shards) in stripes {
        let said: BTreeSet<usize> = shards.iter().filter_map(|shard| shard.hint).collect();
        if said.is_empty() {
            plan.nameless += 1;
        }
        for number in &said {
            let Some(hint) = found.hints.get(*number) else { continue };
            // Shards without a hint are used if all hints of their stripe agree.
            let agrees = |shard: &&Shard| shard.hint.map_or(said.len() == 1, |hint| hint == *number);
            let shards = shards.iter().filter(agrees);
            let added = match hint {
                Ok(hint) if filter.takes(hint) => add(&mut objects, last_owners, hint, *stripe, shards),
                Ok(_) => Ok(()),
                Err(problem) => Err(problem.clone()),
            };
            if let Err(problem) = added {
                *plan.refused.entry(problem).or_default() += 1;
            }
        }
    }
    plan.objects = objects
        .into_iter()
        .map(|((name, removed_tenant), puts)| Object::new(name, removed_tenant, puts))
        .collect();
    mark_directories(&mut plan.objects);
    plan
}

fn add<'a>(
    objects: &mut Objects,
    last_owners: &LastOwners,
    hint: &Arc<ObjectHint>,
    stripe: StripeName,
    shards: impl Iterator<Item = &'a Shard>,
) -> Result<(), String> {
    let geometry = Geometry::new(hint.k, hint.m, hint.shard_bytes)
        .and_then(|geometry| geometry.with_local_groups(hint.local_groups().unwrap_or(0)))
        .map_err(|error| error.to_string())?;
    let offset = u64::from(stripe.stripe.0) * hint.full_stripe_bytes() + hint.extent_offset;
    if offset > OBJECT_BYTES_MAX {
        return Err("its offset is beyond the size of the largest possible object".to_owned());
    }
    let removed_tenant = Some(hint.tenant_created_ms).filter(|ms| !last_owners.is_last(&hint.tenant, *ms));
    let building = objects
        .entry((ObjectName::of(hint), removed_tenant))
        .or_default()
        .entry(hint.put)
        .or_insert_with(|| Building { hint: hint.clone(), geometry: None, stripes: Vec::new() });
    if hint.origin.is_none() && *building.geometry.get_or_insert(geometry) != geometry {
        return Err("it contradicts other stripes of the same put".to_owned());
    }
    // The length of a stripe fits, since `Geometry::new` accepted it.
    let shard_bytes = geometry.shard_bytes_for(hint.stripe_bytes as usize);
    let fits = |shard: &&Shard| {
        usize::from(shard.slot.0) < geometry.slots() && shard.shard_bytes as usize == shard_bytes
    };
    let fitting = Vec::from_iter(shards.filter(fits));
    let digests = fitting.iter().filter_map(|it| Some(((it.slot, it.disk), it.digest?.get()))).collect();
    let mut shards = Vec::from_iter(fitting.iter().map(|shard| (shard.slot, shard.disk)));
    shards.sort();
    let ends_put = hint.ends_put(offset);
    building.stripes.push(Copy {
        stripe,
        extent: hint.extent,
        offset,
        bytes: hint.stripe_bytes,
        geometry,
        ends_put,
        shards,
        digests,
    });
    Ok(())
}

impl Object {
    /// The tenant's name. For a removed tenant, `%removed-` and its creation time follow. Names of tenants contain no `%`.
    pub fn owner(&self) -> String {
        let name = &self.name.tenant;
        self.removed_tenant
            .map_or_else(|| name.to_string(), |created_ms| format!("{name}%removed-{created_ms}"))
    }

    fn new(name: ObjectName, removed_tenant: Option<u64>, puts: BTreeMap<ExtentId, Building>) -> Self {
        let mut all = Vec::new();
        let mut uploads: BTreeMap<CommandId, BTreeMap<u32, Version>> = BTreeMap::new();
        let ids = BTreeSet::from_iter(puts.values().filter_map(|building| Some(building.hint.part?.0)));
        // The first part of a long put was written before its upload existed.
        let link = |put: ExtentId| CommandId::of_long_put(Timestamp::ZERO, put);
        let long_ids = ids.into_iter().filter(|id| id.is_of_long_put());
        let long_ids = BTreeMap::from_iter(long_ids.map(|id| (link(ExtentId(id.0)), id)));
        for (put, building) in puts {
            let part = building.hint.part.or_else(|| Some((*long_ids.get(&link(put))?, 1)));
            let version = building.judge(put, part);
            match part {
                None => all.push(version),
                // If a part was sent again, the last one counts.
                Some((upload, number)) => {
                    uploads.entry(upload).or_default().insert(number, version);
                }
            }
        }
        let joined =
            uploads.into_values().filter_map(|parts| parts.into_values().reduce(Version::followed_by));
        all.extend(joined.map(Version::ended_if_long));
        all.sort_by_key(|version| std::cmp::Reverse(version.put));
        let (mut versions, lost): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|version| version.missing.is_empty());
        versions.sort_by_key(|version| version.end == End::Open);
        Self { name, removed_tenant, is_directory: false, versions, lost }
    }
}

impl Part {
    /// The offset in the put behind its last byte.
    pub(super) fn end(&self) -> u64 {
        self.in_put + u64::from(self.bytes)
    }

    /// Whether its best stripe was written by a recoding.
    pub(super) fn is_recoded(&self) -> bool {
        self.copies.first().is_some_and(|copy| copy.stripe.extent.is_of_recoding())
    }

    /// `None` if the stripe is not encrypted, or its hint is invalid.
    pub(super) fn parsed_encryption(&self) -> Option<Encryption> {
        Encryption::decode(self.encryption.clone()).ok().filter(|_| !self.encryption.is_empty())
    }
}

impl Version {
    /// The length of the decrypted version. The authenticated format has a tag in each segment of each stream.
    pub fn plain_bytes(&self) -> u64 {
        let continues =
            |_: &Part, next: &Part| next.in_put > 0 || next.parsed_encryption().is_some_and(|it| it.from > 0);
        let tags = self.parts.chunk_by(continues).map(|stream| {
            let stored: u64 = stream.iter().map(|part| u64::from(part.bytes)).sum();
            stored.saturating_sub(self.plain_size(stored))
        });
        self.bytes.saturating_sub(tags.sum())
    }

    /// The plain size of one of its streams.
    pub(super) fn plain_size(&self, stored: u64) -> u64 {
        let encryption = self.parts.first().and_then(Part::parsed_encryption);
        keys::cipher::plain_size(stored, &S3Facts { encryption, ..Default::default() })
    }

    /// Compares the length with the one that the client has announced.
    fn expect(&mut self, announced: Option<u64>) {
        if let (End::Open, Some(announced)) = (self.end, announced) {
            match announced.cmp(&self.bytes) {
                std::cmp::Ordering::Equal => self.end = End::Announced,
                std::cmp::Ordering::Greater => {
                    self.missing.push(Missing::Bytes { from: self.bytes, to: announced })
                }
                // The client announced a wrong length.
                std::cmp::Ordering::Less => {}
            }
        }
    }

    /// A long put ends as a single put does, if all its parts were found.
    fn ended_if_long(mut self) -> Self {
        let Some((_, puts)) = self.upload.as_ref().filter(|(id, _)| id.is_of_long_put()) else { return self };
        self.end = End::Open;
        if let Some((first, (&count, last))) = puts.get(&1).zip(puts.last_key_value())
            && count as usize == puts.len()
        {
            self.end = last.end;
            self.expect(first.announced);
        }
        self
    }

    /// Adds the next part of the same upload. Only the metadata had the number of parts.
    fn followed_by(mut self, next: Self) -> Self {
        let start = self.bytes;
        self.put = self.put.max(next.put);
        self.tenant_created_ms = self.tenant_created_ms.max(next.tenant_created_ms);
        self.parts.extend(next.parts.into_iter().map(|part| Part { offset: start + part.offset, ..part }));
        self.missing.extend(next.missing.into_iter().map(|missing| missing.behind(start)));
        self.bytes += next.bytes;
        self.end = End::Open;
        if let (Some((_, puts)), Some((_, more))) = (&mut self.upload, next.upload) {
            puts.extend(more);
        }
        self
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shards {
                offset, stripe: StripeName { group, extent, stripe, .. }, found, needed, ..
            } => {
                write!(f, "stripe {group}/{extent}/{stripe} at byte {offset} has {found} of {needed} shards")
            }
            Self::Bytes { from, to } => write!(f, "bytes {from} to {to} were not found"),
        }
    }
}

impl Missing {
    fn behind(self, start: u64) -> Self {
        match self {
            Self::Shards { offset, bytes, stripe, found, needed } => {
                Self::Shards { offset: start + offset, bytes, stripe, found, needed }
            }
            Self::Bytes { from, to } => Self::Bytes { from: start + from, to: start + to },
        }
    }
}

impl Building {
    fn judge(mut self, put: ExtentId, part: Option<(CommandId, u32)>) -> Version {
        let (mut parts, mut missing, mut end, mut bytes) = (Vec::new(), Vec::new(), End::Open, 0);
        self.stripes.sort_by_key(|copy| std::cmp::Reverse(copy.offset));
        // The stripes that have the next byte.
        let mut here: Vec<Copy> = Vec::new();
        loop {
            here.extend(std::iter::from_fn(|| self.stripes.pop_if(|copy| copy.offset <= bytes)));
            here.retain(|copy| copy.end() > bytes && end == End::Open || copy.offset == bytes);
            here.sort_by_key(Copy::rank);
            let Some(best) = here.first() else {
                let Some(next) = self.stripes.last() else { break };
                missing.push(Missing::Bytes { from: bytes, to: next.offset });
                bytes = next.offset;
                continue;
            };
            let offset = std::mem::replace(&mut bytes, best.end());
            let length = u32::try_from(bytes - offset).unwrap_or(best.bytes);
            if !best.is_whole() {
                let (stripe, found) = (best.stripe, best.slots().len());
                missing.push(Missing::Shards {
                    offset,
                    bytes: length,
                    stripe,
                    found,
                    needed: best.geometry.k(),
                });
            }
            end = if best.ends_put { End::Certain } else { End::Open };
            let copies = here.iter().filter(|copy| copy.is_whole() && copy.end() >= bytes).cloned().collect();
            let encryption = self.hint.encryption.clone();
            let number = part.map_or(0, |(_, number)| number);
            parts.push(Part { offset, number, in_put: offset, encryption, bytes: length, copies });
        }
        let ObjectHint { tenant_created_ms, object_bytes: announced, .. } = *self.hint;
        let mut version = Version { put, tenant_created_ms, parts, bytes, end, missing, upload: None };
        // The first part of a long put announces the length of the whole object.
        version.expect(announced.filter(|_| part.is_none_or(|(upload, _)| !upload.is_of_long_put())));
        let of_part =
            PartPut { put, bytes, end: version.end, announced, is_whole: version.missing.is_empty() };
        Version { upload: part.map(|(upload, number)| (upload, [(number, of_part)].into())), ..version }
    }
}

impl Copy {
    fn end(&self) -> u64 {
        self.offset + u64::from(self.bytes)
    }

    fn is_whole(&self) -> bool {
        self.geometry.local_groups().determine(self.geometry.k(), self.geometry.m(), self.slots().to_wire())
    }

    /// The best stripe has the lowest rank. A second node may have rejected a recoded stripe, so the client's own comes first. Of
    /// several attempts of a client or of a recoding, the last one was committed.
    fn rank(&self) -> (bool, bool, std::cmp::Reverse<(u32, ExtentId)>) {
        let id = self.stripe.extent;
        (!self.is_whole(), id.is_of_recoding(), std::cmp::Reverse((self.extent, id)))
    }

    /// Number of slots with a shard.
    fn slots(&self) -> SlotMask {
        self.shards.iter().map(|(slot, _)| *slot).collect()
    }
}

fn mark_directories(objects: &mut [Object]) {
    let path = |object: &Object| object.name.path_below(&object.owner());
    let keys: BTreeSet<String> = objects.iter().map(path).collect();
    for object in objects {
        let directory = format!("{}/", path(object));
        let mut after = keys.range(directory.clone()..);
        object.is_directory = after.next().is_some_and(|key| key.starts_with(&directory));
    }
}

impl ObjectName {
    pub(super) fn of(hint: &ObjectHint) -> Self {
        Self { tenant: hint.tenant.clone(), bucket: hint.bucket.clone(), key: hint.key.clone() }
    }

    /// `TENANT/BUCKET/KEY`.
    pub fn path(&self) -> String {
        self.path_below(self.tenant.as_str())
    }

    fn path_below(&self, owner: &str) -> String {
        format!("{owner}/{}/{}", self.bucket, self.key)
    }
}

#[cfg(test)]
pub(super) mod tests;
