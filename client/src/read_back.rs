//! The one check that ends a recovery: are the selected versions readable now? This is no part of the stable API.
//!
//! That a task has ended says nothing about the bytes. A restore brings back rows, and the disks behind them may be lost. So each
//! recovery reads its selection back, and the result sets its exit status.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use futures_util::{FutureExt, StreamExt, stream};
use proto::limits::{INLINE_BYTES_MAX, NULL_VERSION};
use proto::text::{quoted, with_causes};
use proto::wire::{self, Collection, Health, SlotState};
use proto::{ErrorCode, selects};

use crate::cluster::Cluster;
use crate::error::{Error, GetError};
use crate::get::ObjectStream;
use crate::options::GetOptions;

/// The versions that are read at the same time.
const READS_AT_ONCE: usize = 16;
/// The versions of one page.
const PAGE_VERSIONS: u32 = 256;
/// Such a page takes as long as its slowest read.
const SHORT_PAGE_VERSIONS: u32 = 16;
/// The extents that one request locates.
const EXTENTS_MAX: u32 = 64;
/// Further faults are only counted.
const NAMED_MAX: usize = 1000;
/// If the cluster map expects a read to fail, waiting for the client's whole timeout would take days for a large loss.
const DOUBTED_TIMEOUT: Duration = Duration::from_secs(3);

/// How much of each version is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Depth {
    /// The last stripe of each extent, and all of an extent whose group lacks too many disks. Scrubs find damage in between.
    #[default]
    Ends,
    /// Every byte.
    Whole,
}

/// The versions that a recovery was asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The tenant.
    pub tenant: String,
    /// Empty for all buckets.
    pub bucket: String,
    /// Only the keys that begin with this text.
    pub prefix: Bytes,
    /// The prefix is the one key.
    pub is_key: bool,
    /// Only the current version of each key.
    pub only_current: bool,
}

impl From<&wire::Restore> for Selection {
    fn from(restore: &wire::Restore) -> Self {
        let bucket = if restore.into.is_empty() { &restore.bucket } else { &restore.into };
        Self {
            tenant: restore.tenant.clone(),
            bucket: bucket.clone(),
            prefix: restore.prefix.clone(),
            is_key: restore.is_key,
            only_current: false,
        }
    }
}

/// A version that cannot be read.
#[derive(Clone, Debug, PartialEq)]
pub struct Unreadable {
    /// Its bucket.
    pub of: Collection,
    /// The version as a listing has it.
    pub object: wire::Object,
    /// The failure of the read.
    pub reason: String,
}

impl std::fmt::Display for Unreadable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { of, object, reason } = self;
        write!(f, "version {:016x} of {} in {of}: {reason}", object.version, quoted(&object.key))
    }
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Findings {
    /// The versions that the selection has, without delete markers.
    pub versions: wire::Quantity,
    /// Those of them that cannot be read.
    pub unreadable: u64,
    /// The first of these.
    pub examples: Vec<Unreadable>,
}

impl Findings {
    /// Counts a version that stays unreadable.
    pub fn note(&mut self, version: Unreadable) {
        self.unreadable += 1;
        if self.examples.len() < NAMED_MAX {
            self.examples.push(version);
        }
    }

    /// Adds the result for another selection.
    pub fn add(&mut self, other: Self) {
        self.versions.add(other.versions);
        self.unreadable += other.unreadable;
        self.examples.extend(other.examples);
        self.examples.truncate(NAMED_MAX);
    }
}

/// All that is known at the end of a recovery.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The selection has matched no version, so nothing was asked for.
    pub is_empty: bool,
    /// The versions that were asked for, and are absent or different.
    pub missing: u64,
    /// The versions of the requested time that may have been purged. It is `Some(0)` if their number is unknown.
    pub purged: Option<u64>,
    /// The files and settings that somebody has to look at.
    pub doubts: u64,
    /// The result of reading the selection.
    pub read: Findings,
}

/// The worst fact about a recovery. The better ones come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// All that was asked for is there, and can be read.
    Back,
    /// Somebody has to look at the result, or versions may be purged.
    InDoubt,
    /// The selection has matched nothing.
    NothingFound,
    /// Versions are missing or unreadable.
    Incomplete,
}

impl Outcome {
    /// Every recovery takes its status from here.
    pub fn verdict(&self) -> Verdict {
        if self.missing > 0 || self.read.unreadable > 0 {
            Verdict::Incomplete
        } else if self.is_empty && self.purged.is_none() {
            Verdict::NothingFound
        } else if self.doubts > 0 || self.purged.is_some() {
            Verdict::InDoubt
        } else {
            Verdict::Back
        }
    }
}

/// A check that is under way. Dropping it, or the future of a page, ends its reads.
#[derive(Debug)]
pub struct ReadBack<E: Env> {
    cluster: Cluster<E>,
    selection: Selection,
    depth: Depth,
    /// The buckets that are not finished, and the position in the first of them.
    buckets: VecDeque<String>,
    after: (Bytes, u64),
    page_versions: u32,
    /// It has the unreadable versions that the caller has [noted](Findings::note).
    pub findings: Findings,
}

impl<E: Env> ReadBack<E> {
    /// Lists the buckets of the selection. A bucket that does not exist has no versions.
    ///
    /// # Errors
    ///
    /// Those of the metadata service.
    pub async fn new(cluster: &Cluster<E>, selection: Selection, depth: Depth) -> Result<Self, Error> {
        let mut buckets = VecDeque::from([selection.bucket.clone()]);
        if selection.bucket.is_empty() {
            let list = wire::ListBuckets { tenant: selection.tenant.clone(), bucket: String::new() };
            buckets = cluster.ask(list).await?.buckets.into_iter().map(|bucket| bucket.name).collect();
        }
        let (after, findings) = Default::default();
        Ok(Self {
            cluster: cluster.clone(),
            selection,
            depth,
            buckets,
            after,
            page_versions: PAGE_VERSIONS,
            findings,
        })
    }

    /// Prepares a check for a caller with little time: each page is read at once, and the check goes on behind an earlier one.
    pub fn in_short_steps(&mut self, after: Option<&wire::PortalPlace>) {
        self.page_versions = SHORT_PAGE_VERSIONS;
        let Some(after) = after else { return };
        self.buckets.retain(|bucket| *bucket >= after.bucket);
        if self.buckets.front() == Some(&after.bucket) {
            self.after = (after.key.clone(), after.version);
        }
    }

    /// The place behind which the next page begins. `None` after the last page.
    pub fn place(&self) -> Option<wire::PortalPlace> {
        let (key, version) = self.after.clone();
        Some(wire::PortalPlace { bucket: self.buckets.front()?.clone(), key, version })
    }

    /// Checks all versions. `progress` is called after each page.
    ///
    /// # Errors
    ///
    /// Those of the metadata service.
    pub async fn run(mut self, mut progress: impl FnMut(&Findings)) -> Result<Findings, Error> {
        while let Some(page) = self.next().await? {
            page.into_iter().for_each(|version| self.findings.note(version));
            progress(&self.findings);
        }
        Ok(self.findings)
    }

    /// Checks a page, and returns its unreadable versions, which the caller may repair. `None` after the last page.
    ///
    /// # Errors
    ///
    /// Those of the metadata service. The call may be repeated.
    pub async fn next(&mut self) -> Result<Option<Vec<Unreadable>>, Error> {
        let Some(bucket) = self.buckets.front() else { return Ok(None) };
        let Selection { tenant, prefix, is_key, only_current, .. } = &self.selection;
        let of = Collection::new(tenant, bucket);
        let list = wire::ListVersions {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            prefix: prefix.clone(),
            after_key: self.after.0.clone(),
            after_version: self.after.1,
            limit: self.page_versions,
            ..Default::default()
        };
        let mut page = match self.cluster.ask(list).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => Default::default(),
            page => page?,
        };
        let is_last = page.next_key.is_empty() || !selects(prefix, *is_key, &page.next_key);
        page.versions.retain(|it| {
            !it.is_marker && (it.is_latest || !only_current) && selects(prefix, *is_key, &it.key)
        });

        let reads = Vec::from_iter(
            page.versions.iter().map(|it| self.cluster.read_back(&of, it, self.depth).boxed()),
        );
        let results: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).collect().await;
        let results = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut unreadable = Vec::new();
        for (object, failure) in page.versions.into_iter().zip(results) {
            self.findings.versions.add(wire::Quantity::version(object.size));
            unreadable.extend(failure.map(|reason| Unreadable { of: of.clone(), object, reason }));
        }
        self.after = (page.next_key, page.next_version);
        if is_last {
            self.buckets.pop_front();
            self.after = Default::default();
        }
        Ok(Some(unreadable))
    }
}

#[doc(hidden)]
impl<E: Env> Cluster<E> {
    /// Reads one version of a bucket. Returns the reason if it is unreadable.
    ///
    /// # Errors
    ///
    /// Those of the metadata service.
    pub async fn read_back(
        &self,
        of: &Collection,
        object: &wire::Object,
        depth: Depth,
    ) -> Result<Option<String>, Error> {
        if object.size <= INLINE_BYTES_MAX as u64 && object.s3.as_ref().is_none_or(|facts| facts.parts == 0) {
            // The bytes are in the row that was listed.
            return Ok(None);
        }
        let get = wire::GetObject {
            tenant: of.tenant.clone(),
            bucket: of.bucket.clone(),
            key: object.key.clone(),
            version: if object.named { object.version } else { NULL_VERSION },
            markers: true,
            ..Default::default()
        };
        self.read_located(get, 0..object.size, depth).await
    }

    /// Like [`read_back`](Self::read_back), for the extents in a range of the version that `get` names.
    ///
    /// # Errors
    ///
    /// Those of the metadata service.
    pub async fn read_located(
        &self,
        get: wire::GetObject,
        range: Range<u64>,
        depth: Depth,
    ) -> Result<Option<String>, Error> {
        match Box::pin(self.read_extents(get, range, depth)).await {
            // A client has deleted or replaced the version meanwhile.
            Ok(())
            | Err(GetError::NoSuchObject(_) | GetError::NoSuchBucket(_) | GetError::Changed { .. }) => {
                Ok(None)
            }
            Err(GetError::Service(error)) if error.code() == Some(ErrorCode::NoSuchObject) => Ok(None),
            Err(GetError::Service(error)) => Err(error),
            Err(error) => Ok(Some(with_causes(&error))),
        }
    }

    async fn read_extents(
        &self,
        get: wire::GetObject,
        range: Range<u64>,
        depth: Depth,
    ) -> Result<(), GetError> {
        let mut from = range.start;
        while from < range.end {
            let call = wire::GetObject { from, extents_max: EXTENTS_MAX, ..get.clone() };
            let reply = self.ask(call.clone()).await?;
            let size = reply.object.as_ref().map_or(0, |object| object.size);
            if reply.extents.is_empty() {
                return Ok(());
            }
            let parts = parts_to_read(&reply, depth);
            from = parts.last().map_or(u64::MAX, |(part, _)| part.end);
            for (mut part, timeout) in
                parts.into_iter().filter(|(part, _)| part.start < range.end && part.end > range.start)
            {
                // Only a read of the whole object verifies its checksum.
                if depth == Depth::Whole && range == (0..size) && timeout.is_none() && part.start == 0 {
                    part.end = size;
                }
                let is_whole = part == (0..size);
                let options = GetOptions { range: Some(part), timeout };
                let mut stream = ObjectStream::described(
                    self.session.clone(),
                    call.clone(),
                    reply.clone(),
                    EXTENTS_MAX,
                    options,
                )?;
                while stream.next().await?.is_some() {}
                if is_whole {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// One range for each extent of a reply, with its timeout.
fn parts_to_read(reply: &wire::GetObjectReply, depth: Depth) -> Vec<(Range<u64>, Option<Duration>)> {
    let mut parts = Vec::new();
    let mut start = reply.extents_from;
    for extent in &reply.extents {
        let end = start.saturating_add(extent.length);
        let placement = reply.placements.iter().find(|placement| placement.group == extent.group);
        parts.push(match placement {
            Some(placement) if lacks_slots(placement, extent.missing) => (start..end, Some(DOUBTED_TIMEOUT)),
            Some(placement) if depth == Depth::Ends => {
                let stripe_bytes = (u64::from(placement.k) * u64::from(placement.shard_bytes)).max(1);
                (start + extent.length.saturating_sub(1) / stripe_bytes * stripe_bytes..end, None)
            }
            _ => (start..end, None),
        });
        start = end;
    }
    parts
}

/// Whether the cluster map knows of fewer than `k` slots that have the extent on a disk that is up.
fn lacks_slots(placement: &wire::Placement, missing: u32) -> bool {
    let has_extent = |(slot, place): &(u32, &wire::Place)| {
        let is_in_place = place.state() != SlotState::Rebuilding && place.health() != Health::Down;
        let is_at_source = place.source_disk != 0 && place.source_health() != Health::Down;
        missing.checked_shr(*slot).is_some_and(|bits| bits & 1 == 0) && (is_in_place || is_at_source)
    };
    (0..).zip(&placement.places).filter(has_extent).count() < placement.k as usize
}
