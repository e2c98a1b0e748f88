//! Putting an object.
//!
//! The size of the object decides where [`Put`] stores the bytes: in the commit itself, in a group that
//! replicates, or in erasure-coded groups, extent after extent. An [`ExtentWriter`] sends the stripes of one
//! extent. When too few disks store their shards, the stripes that are still in memory begin another extent in
//! another group. One commit at the end makes the whole object visible. The commit names the slots that miss
//! shards, including the slots that moved during the put. While shards are overdue, a [`Detour`] looks for a better group.
//! A slow put commits [`Parts`] on its way.

mod back_references;
mod backlog;
mod choice;
mod detour;
mod extent;
pub(crate) mod parts;
mod progress;
pub(crate) mod shard;

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use codec::{Geometry, SlotMask};
use env::rpc::CallError;
use env::{BackOff, Clock, Env};
use futures_util::stream::{FusedStream, Stream, StreamExt, unfold};
use proto::limits::{INLINE_BYTES_MAX, SLOTS_MAX};
use proto::{
    BucketName, CommandId, Epoch, ErrorCode, Failure, GroupId, InvalidInput, ObjectKey, TenantName,
    TenantTag, Timestamp, Version, wire,
};

use crate::bucket::Bucket;
use crate::copying::{Purpose, Stored};
use crate::error::{Error, PutError, SourceError};
use crate::group::Group;
use crate::leases::WriteLease;
use crate::memory::{Lender, Window};
use crate::object::Receipt;
use crate::options::PutOptions;
use crate::session::Session;
use crate::source::{Feed, Idle, Source};
use back_references::{BackReferences, ObjectFacts};
use backlog::Backlog;
use choice::{BadPlaces, Choice, choose};
use detour::Detour;
use extent::{End, ExtentWriter, Limits, Written, slots_missing};
use parts::{Due, Parts};

/// Number of consecutive extents without any written stripe, before the put fails.
const FAILED_EXTENTS_MAX: u32 = 6;
/// A put that cannot reach a node tries more extents for this time, within its timeout. The machine of a node that restarts
/// refuses each attempt at once.
const NODE_RESTART: Duration = Duration::from_secs(18);
/// After this many consecutive extents without any written stripe, a put stops looking for a better group. Its further extents
/// try all places, and stay in their group when a place fails.
const RESTARTS_MAX: u32 = 3;
/// The pause between later attempts. A node that has just started opens its disks during this time.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(500), Duration::from_secs(2));
/// Number of commits that are refused because groups changed, before the put fails.
const STALE_COMMITS_MAX: u32 = 4;
/// A lease that has waited this long for the first stripe is requested again.
const LEASE_AGE_MAX: Duration = Duration::from_mins(1);
/// Maximum number of groups that are avoided.
const AVOID_MAX: usize = 64;
/// Maximum length of a short object. Its bytes stay in memory until its commit, so that it can be written again.
const SHORT_BYTES_MAX: usize = 1 << 20;

/// One put.
pub(crate) struct Put<'a, E: Env> {
    session: &'a Arc<Session<E>>,
    tenant: &'a TenantName,
    bucket: &'a BucketName,
    lender: Option<Arc<dyn Lender>>,
    key: &'a ObjectKey,
    options: PutOptions,
    part: Option<(CommandId, u32)>,
    encryption: Bytes,
    purpose: Purpose,
    idle: Idle,
}

/// The size of an object, as far as it is known when a lease is requested.
#[derive(Clone, Copy)]
enum Size {
    Known(u64),
    /// The source has given this many bytes so far.
    AtLeast(u64),
    /// This size only selects the kind of group for a further extent. It says nothing about quotas.
    OfKind(u64),
}

/// The written bytes of an object.
#[derive(Default)]
struct Body {
    inline: Bytes,
    /// The extents that are not committed yet.
    extents: Vec<wire::Extent>,
    /// The missing slots of the other extents.
    slots_missing: usize,
    below_policy: bool,
    size: u64,
    crc32c: u32,
    facts: Option<wire::S3Facts>,
    /// The bytes of a short object, until they have been written a second time.
    again: Option<VecDeque<Bytes>>,
    /// Whether an earlier put has requested the lease.
    is_lease_kept: bool,
}

/// The stripes of a source.
struct Stripes<'a, S> {
    stream: S,
    backlog: Backlog,
    /// The checksum of all stripes that were read.
    crc32c: &'a AtomicU32,
}

impl<'a, E: Env> Put<'a, E> {
    pub(crate) fn new(bucket: &'a Bucket<E>, key: &'a ObjectKey, options: PutOptions) -> Self {
        let session = bucket.session();
        let idle = Idle::new(session.limit(options.timeout));
        Self {
            session,
            tenant: bucket.tenant(),
            bucket: bucket.name(),
            lender: bucket.lender.clone(),
            key,
            options,
            part: None,
            encryption: Bytes::new(),
            purpose: Purpose::Bucket,
            idle,
        }
    }

    /// Turns the put into the put of a part of an upload.
    pub(crate) fn of_part(self, upload: CommandId, number: u32) -> Self {
        Self { part: Some((upload, number)), ..self }
    }

    /// Declares that a gateway has encrypted the bytes of the source. The shards keep `encryption`, an encoded
    /// [`Encryption`](wire::Encryption).
    pub(crate) fn encrypted(self, encryption: Bytes) -> Self {
        Self { encryption, ..self }
    }

    /// Runs the put. `facts` is awaited after the end of the source and before the commit. Without `parts`, the put has a single
    /// commit, however long it takes.
    pub(crate) async fn run<S, F>(
        self,
        source: S,
        mut parts: Option<Parts<'_, E>>,
        facts: F,
    ) -> Result<(Receipt, wire::Versioning), PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let mut body = self.store(source, true, parts.as_mut()).await?;
        body.facts = self.moving(async { Ok(facts.await?) }).await?;
        match parts.filter(Parts::has_upload) {
            // Few puts get here, so the others need no room for this future.
            Some(parts) => Box::pin(parts.complete(&self, body)).await,
            None => self.commit(body).await,
        }
    }

    /// Runs the put up to its commit.
    pub(crate) async fn without_commit<S: Source>(
        self,
        purpose: Purpose,
        source: S,
    ) -> Result<Stored, PutError> {
        let Body { inline, extents, size, crc32c, .. } =
            Self { purpose, ..self }.store(source, true, None).await?;
        Ok(Stored { inline, extents, size, crc32c })
    }

    /// Writes all bytes of the source. In its first attempt, a short object may use a kept lease.
    async fn store<S: Source>(
        &self,
        source: S,
        is_first: bool,
        parts: Option<&mut Parts<'_, E>>,
    ) -> Result<Body, PutError> {
        let mut feed = Feed::new(source, self.idle.clone());
        let mut window = Window::new(self.lender.clone());
        let mut early = None;
        if let Some(bytes) = self.options.size_hint.filter(|bytes| *bytes > INLINE_BYTES_MAX as u64) {
            let mut first_bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
            if first_bytes > SHORT_BYTES_MAX {
                // The lease is requested before the source is read, so that the sender of a large object learns at
                // once that there is no place for it.
                let lease = self.open(Size::Known(bytes), &[]).await?;
                first_bytes = first_bytes.min(lease.stripe_bytes_max());
                if let Some(group) = lease.groups.first() {
                    backlog::reserve(&mut window, group.geometry(), Some(bytes)).await?;
                }
                early = Some(lease);
            }
            feed.begin_with(first_bytes, bytes);
        }
        // Parts are never inline, because an upload joins the extents of its parts.
        let is_part = self.part.is_some() || parts.as_ref().is_some_and(|parts| parts.has_upload());
        if !is_part && self.moving(feed.ends_within(INLINE_BYTES_MAX)).await? {
            let inline = self.moving(feed.stripe(INLINE_BYTES_MAX)).await?.unwrap_or_default();
            let (size, crc32c) = feed.totals();
            return Ok(Body { inline, size, crc32c, ..Body::default() });
        }
        let is_short = early.is_none() && self.moving(feed.ends_within(SHORT_BYTES_MAX)).await?;
        let now = self.session.env.clock().now();
        let kept = if is_short && is_first {
            self.session.leases().reuse(self.tenant, self.bucket, feed.totals().0, now)
        } else {
            None
        };
        let (again, is_lease_kept) = ((is_short && is_first).then(|| feed.held()), kept.is_some());
        let (lease, is_small) = self.first_lease(&mut feed, early.or(kept)).await?;
        if is_short && !is_lease_kept {
            self.session.leases().keep(self.tenant, self.bucket, &lease, now);
        }
        let geometry = lease.offered(is_small).first().ok_or_else(no_group)?.geometry();
        // A small object has been read to its end.
        let object_bytes = if is_small { Some(feed.totals().0) } else { self.options.size_hint };
        let known_bytes = if is_short { Some(feed.totals().0) } else { object_bytes };
        let backlog = Backlog::new(window, geometry, known_bytes).await?;
        let Self { tenant, bucket, key, part, .. } = *self;
        let encryption = self.encryption.clone();
        let tenant_created_ms = lease.tenant_created_ms;
        let mut facts =
            ObjectFacts { tenant, tenant_created_ms, bucket, key, geometry, object_bytes, part, encryption };
        parts.iter().for_each(|parts| parts.describe(&mut facts));
        let mut body = Body { again, is_lease_kept, ..Body::default() };
        {
            let stripe_bytes = geometry.stripe_bytes();
            let crc32c = &AtomicU32::new(0);
            let stream = unfold(&mut feed, move |feed| async move {
                let stripe = feed.stripe(stripe_bytes).await.transpose()?;
                crc32c.store(feed.returned_crc32c(), Ordering::Relaxed);
                Some((stripe, feed))
            });
            let stream = pin!(stream.fuse());
            let stripes = Stripes { stream, backlog, crc32c };
            self.write(lease, is_small, facts, stripes, &mut body, parts.filter(|_| !is_small)).await?;
        }
        (body.size, body.crc32c) = feed.totals();
        Ok(body)
    }

    /// Returns a lease that has groups for the actual size of the source, and whether the object is small. The
    /// lease is requested again when the size hint was wrong, or when only objects of the other kind had a
    /// place.
    async fn first_lease<S: Source>(
        &self,
        feed: &mut Feed<S>,
        early: Option<WriteLease>,
    ) -> Result<(WriteLease, bool), PutError> {
        let lease = match early {
            Some(lease) => lease,
            None => self.open(Size::AtLeast(feed.totals().0), &[]).await?,
        };
        let is_small = self.is_small(feed, &lease).await?;
        if !lease.offered(is_small).is_empty() {
            return Ok((lease, is_small));
        }
        let is_longer = !lease.small_groups.is_empty();
        let size =
            if is_longer { Size::Known(lease.size_of_kind(false)) } else { Size::AtLeast(feed.totals().0) };
        let lease = self.open(size, &[]).await?;
        let is_small = self.is_small(feed, &lease).await?;
        Ok((lease, is_small))
    }

    /// Returns true if the object belongs in the groups for small objects.
    async fn is_small<S: Source>(&self, feed: &mut Feed<S>, lease: &WriteLease) -> Result<bool, PutError> {
        let has_small = lease.small_bytes_max > 0 && !lease.small_groups.is_empty();
        Ok(has_small && self.moving(feed.ends_within(lease.small_bytes_max)).await?)
    }

    /// Writes all stripes, extent after extent.
    async fn write<S>(
        &self,
        mut lease: WriteLease,
        is_small: bool,
        mut facts: ObjectFacts<'_>,
        mut stripes: Stripes<'_, S>,
        body: &mut Body,
        mut parts: Option<&mut Parts<'_, E>>,
    ) -> Result<(), PutError>
    where
        S: Stream<Item = Result<Bytes, PutError>> + FusedStream + Unpin + Send,
    {
        let size = Size::OfKind(lease.size_of_kind(is_small));
        let (mut begun, mut put_id) = (0, None);
        let mut avoid: Vec<GroupId> = Vec::new();
        let clock = self.session.env.clock();
        let (mut fruitless, mut awaits_node_until) = (0, None);
        // The time of the first lease of the uncommitted extents.
        let mut since = clock.now();
        if !self.await_stripe(&mut stripes).await? {
            return Ok(());
        }
        if clock.now().since(since) > LEASE_AGE_MAX {
            lease = self.open(size, &[]).await?;
        }
        loop {
            since = if body.extents.is_empty() { clock.now() } else { since };
            let due =
                parts.as_ref().map_or(Due::default(), |parts| parts.due(self.session, since, lease.level));
            let offered = if is_small { lease.small_groups } else { lease.groups };
            let may_restart = fruitless < RESTARTS_MAX;
            let choice = self.choose(offered, facts.geometry, &avoid, may_restart).ok_or_else(no_group)?;
            let timeout = self.session.options.shard_timeout;
            let limits = Limits { idle: self.idle.clone(), timeout, may_restart, due };
            let id = self.session.extent_id(lease.granted);
            let before = body.extents.iter().map(|extent| extent.length).sum();
            let first = *put_id.get_or_insert(id);
            let back_references = BackReferences::new(&facts, first, begun, before);
            begun += 1;
            let tag = TenantTag::of(self.tenant);
            let writer =
                ExtentWriter::new(self.session, tag, lease.token, id, choice, back_references, limits);
            let detour = Detour { put: self, is_small, size, has_moved: !avoid.is_empty() };
            let Written { extent, below_policy, end } =
                writer.run(&mut stripes.stream, &mut stripes.backlog, detour).await?;
            (fruitless, awaits_node_until) =
                if extent.is_some() { (0, None) } else { (fruitless + 1, awaits_node_until) };
            if matches!(end, End::Broken { misses_node: true, .. }) {
                awaits_node_until.get_or_insert(clock.now().after(NODE_RESTART.min(self.idle.limit)));
            }
            let gives_up =
                fruitless >= FAILED_EXTENTS_MAX && awaits_node_until.is_none_or(|until| until <= clock.now());
            body.below_policy |= below_policy && extent.is_some();
            body.extents.extend(extent);
            match end {
                End::Source => return Ok(()),
                End::Full | End::Due => {
                    let patience = if matches!(end, End::Due) {
                        Some(Duration::ZERO)
                    } else {
                        due.patience(clock.now())
                    };
                    if let Some((parts, patience)) = parts.as_mut().zip(patience)
                        && let Some(crc32c) = self.ends_part(&mut stripes, patience).await?
                    {
                        Box::pin(parts.checkpoint(self, body, crc32c, (first, since))).await?;
                        if body.extents.is_empty() {
                            parts.describe(&mut facts);
                            (begun, put_id) = (0, None);
                        }
                    }
                    if !self.await_stripe(&mut stripes).await? {
                        return Ok(());
                    }
                }
                End::Overdue(group, better) => {
                    self.leave(group, &"shards are overdue", &mut avoid);
                    lease = better;
                    continue;
                }
                End::Broken { durable, needed, reasons, .. } if gives_up => {
                    return Err(PutError::NotDurable { durable, needed, reasons });
                }
                End::Broken { group, reasons, .. } => {
                    self.leave(group, &reasons, &mut avoid);
                    if let Some(pauses) = fruitless.checked_sub(RESTARTS_MAX) {
                        clock.sleep(BACK_OFF.pause(pauses)).await;
                    }
                }
            }
            lease = self.open(size, &avoid).await?;
        }
    }

    /// Chooses the group of the next extent. Among groups that are as safe, those with a slow disk come last.
    fn choose(
        &self,
        mut groups: Vec<Group>,
        geometry: Geometry,
        avoid: &[GroupId],
        may_restart: bool,
    ) -> Option<Choice> {
        let bad_places = if may_restart { BadPlaces::LeaveOut } else { BadPlaces::Try };
        groups.retain(|group| group.geometry() == geometry);
        let (now, suspects) = (self.session.env.clock().now(), self.session.suspects());
        // The service orders unhealthy groups by their damage, which matters more.
        if groups.iter().flat_map(|group| &group.places).all(|place| place.health == wire::Health::Up) {
            groups.sort_by_key(|group| {
                (group.below_policy, group.places.iter().any(|place| suspects.suspect(place, now)))
            });
        }
        choose(groups, avoid, bad_places, |place| suspects.failed(place, now))
    }

    /// Notes that the put leaves a group before the end of its extent.
    fn leave(&self, group: GroupId, reasons: &impl Display, avoid: &mut Vec<GroupId>) {
        tracing::debug!(%group, %reasons, "put goes on in another group");
        self.session.leases().forget(self.tenant, self.bucket);
        if avoid.len() < AVOID_MAX {
            avoid.push(group);
        }
    }

    /// Waits until the backlog has a stripe. Returns false at the end of the source. Dropping the future loses nothing.
    async fn await_stripe<S>(&self, stripes: &mut Stripes<'_, S>) -> Result<bool, PutError>
    where
        S: Stream<Item = Result<Bytes, PutError>> + FusedStream + Unpin + Send,
    {
        if stripes.backlog.is_empty() {
            let next = self.moving(async { stripes.stream.next().await.transpose() }).await?;
            stripes.backlog.stripes.extend(next);
        }
        Ok(!stripes.backlog.is_empty())
    }

    /// Decides between two extents whether a part ends there. It does if the source has not ended, and the `patience` for the next
    /// stripe has run out. Returns the checksum of the written stripes then.
    async fn ends_part<S>(
        &self,
        stripes: &mut Stripes<'_, S>,
        patience: Duration,
    ) -> Result<Option<u32>, PutError>
    where
        S: Stream<Item = Result<Bytes, PutError>> + FusedStream + Unpin + Send,
    {
        if !stripes.backlog.is_empty() {
            return Ok(None);
        }
        let crc32c = stripes.crc32c.load(Ordering::Relaxed);
        let ends = match self.session.env.clock().timeout(patience, self.await_stripe(stripes)).await {
            Ok(has_more) => has_more? && patience.is_zero(),
            Err(env::Elapsed) => true,
        };
        Ok(ends.then_some(crc32c))
    }

    /// Requests a lease for an object. Groups and disks that failed are avoided, unless no group would be left.
    async fn open(&self, size: Size, avoid: &[GroupId]) -> Result<WriteLease, PutError> {
        self.open_despite(size, avoid, Vec::new()).await
    }

    /// Requests a lease as [`open`](Self::open) does. If any disks are late, the session learns which nodes are unresponsive.
    async fn open_despite(
        &self,
        size: Size,
        avoid: &[GroupId],
        late_disks: Vec<u32>,
    ) -> Result<WriteLease, PutError> {
        let is_late = !late_disks.is_empty();
        let (Size::Known(bytes_hint) | Size::AtLeast(bytes_hint) | Size::OfKind(bytes_hint)) = size;
        let call = wire::OpenPut {
            tenant: self.tenant.to_string(),
            bucket: self.bucket.to_string(),
            bytes_hint,
            size_unknown: matches!(size, Size::AtLeast(_)),
            avoid_groups: avoid.iter().map(|group| group.0).collect(),
            avoid_disks: self.session.failed_disks(),
            key: if matches!(size, Size::OfKind(_)) { Bytes::new() } else { self.key.as_bytes().clone() },
            part: self.part_of(),
            for_vault: self.purpose == Purpose::Vault,
            is_restore: self.purpose == Purpose::Restore,
            late_disks,
        };
        let avoids = !call.avoid_groups.is_empty() || !call.avoid_disks.is_empty();
        let reply = match self.session.ask_within(call.clone(), self.idle.limit).await {
            Err(error) if avoids && error.code() == Some(ErrorCode::NoLegalPlace) => {
                let call = wire::OpenPut { avoid_groups: Vec::new(), avoid_disks: Vec::new(), ..call };
                self.session.ask_within(call, self.idle.limit).await?
            }
            other => other?,
        };
        if is_late {
            self.session
                .suspects()
                .set_unresponsive(&reply.unresponsive_nodes, self.session.env.clock().now());
        }
        let parse = |placements: Vec<wire::Placement>| {
            placements.into_iter().map(Group::parse).collect::<Result<Vec<_>, InvalidInput>>()
        };
        Ok(WriteLease {
            granted: Timestamp::from_millis(reply.granted_ms),
            tenant_created_ms: reply.tenant_created_ms,
            token: reply.grant,
            level: reply.level,
            small_bytes_max: reply.small_bytes_max as usize,
            small_groups: parse(reply.small_groups)?,
            groups: parse(reply.groups)?,
        })
    }

    /// Makes the object visible. A short object is written again if too many of its slots have moved.
    async fn commit(&self, mut body: Body) -> Result<(Receipt, wire::Versioning), PutError> {
        loop {
            let call = wire::CommitObject {
                precondition: self.options.precondition.to_wire(),
                size: body.size,
                crc32c: body.crc32c,
                content_type: self.options.content_type.clone(),
                user_metadata: self.options.user_metadata.clone(),
                inline: body.inline.clone(),
                s3: body.facts.take(),
                part: self.part_of(),
                ..self.new_commit()
            };
            let facts = body.again.as_ref().and_then(|_| call.s3.clone());
            let error = match self.send(call, &mut body.extents).await {
                Ok(reply) => return Ok((receipt(&reply, &body), reply.versioning())),
                Err(error) => error,
            };
            // The bucket may have been created anew, with another profile, since its lease was kept.
            let may_repeat =
                matches!(error, PutError::PlacementChanged(_)) || body.is_lease_kept && is_invalid(&error);
            self.session.leases().forget(self.tenant, self.bucket);
            let Some(source) = body.again.take().filter(|_| may_repeat) else { return Err(error) };
            body = Body { facts, ..self.store(source, false, None).await? };
        }
    }

    /// A commit with a new id, and without content.
    fn new_commit(&self) -> wire::CommitObject {
        wire::CommitObject {
            tenant: self.tenant.to_string(),
            bucket: self.bucket.to_string(),
            key: self.key.as_bytes().clone(),
            command_id: self.session.command_id().to_wire(),
            ..Default::default()
        }
    }

    /// Commits the extents. When that is refused because slots of a group moved, the client commits again and names these slots as
    /// missing, as long as enough slots remain.
    async fn send(
        &self,
        call: wire::CommitObject,
        extents: &mut [wire::Extent],
    ) -> Result<wire::CommitObjectReply, PutError> {
        // No slot can move under a commit without extents, so it needs no copy.
        if extents.is_empty() {
            return self.session.ask_within(call, self.idle.limit).await.map_err(commit_error);
        }
        for _ in 0..STALE_COMMITS_MAX {
            let call = wire::CommitObject { extents: extents.to_vec(), ..call.clone() };
            match self.session.ask_within(call, self.idle.limit).await {
                Err(Error::Refused(failure)) if failure.code == ErrorCode::StaleEpoch => {
                    self.mark_moved(extents, &failure).await?;
                }
                other => return other.map_err(commit_error),
            }
        }
        Err(PutError::PlacementChanged(Failure::new(ErrorCode::StaleEpoch, "groups kept changing")))
    }

    fn part_of(&self) -> Option<wire::PartOf> {
        self.part.map(|(upload, number)| wire::PartOf { upload: upload.to_wire(), number })
    }

    /// Adds the slots that moved since their extent was written to the missing slots of the extent.
    async fn mark_moved(&self, extents: &mut [wire::Extent], failure: &Failure) -> Result<(), PutError> {
        let changed = || PutError::PlacementChanged(failure.clone());
        let mut fresh: BTreeMap<u32, Group> = BTreeMap::new();
        for extent in extents.iter() {
            if let Entry::Vacant(entry) = fresh.entry(extent.group) {
                let group = self.session.placement(GroupId(extent.group), self.idle.limit).await;
                entry.insert(group.map_err(|error| match error {
                    Error::Unavailable(_) => PutError::Service(error),
                    _ => changed(),
                })?);
            }
        }
        let mut is_news = false;
        for extent in extents {
            let Some(group) = fresh.get(&extent.group) else { continue };
            let missing = with_moved(extent, group).ok_or_else(changed)?;
            is_news |= missing != extent.missing;
            extent.missing = missing;
        }
        // An unchanged commit would be refused again.
        if is_news { Ok(()) } else { Err(changed()) }
    }

    /// Waits for `work` within the idle limit.
    async fn moving<T: Send>(
        &self,
        work: impl Future<Output = Result<T, PutError>> + Send,
    ) -> Result<T, PutError> {
        self.idle.wait(self.session.env.clock(), work).await?
    }
}

/// Returns the slots that the extent misses in the current group, or `None` when too few slots are left for a
/// commit.
fn with_moved(extent: &wire::Extent, group: &Group) -> Option<u32> {
    let missing = SlotMask::from_wire(extent.missing, group.slots().min(SLOTS_MAX)).ok()?;
    let missing = missing.union(group.changed_since(Epoch(extent.epoch)));
    (group.slots() - missing.len() >= group.min_durable).then(|| missing.to_wire())
}

/// Returns true if the metadata service refuses the commit as it is.
fn is_invalid(error: &PutError) -> bool {
    matches!(error, PutError::Service(Error::Refused(failure)) if failure.code == ErrorCode::InvalidRequest)
}

fn no_group() -> PutError {
    let text = "the metadata service offered no group to write to";
    Error::Refused(Failure::new(ErrorCode::NoLegalPlace, text)).into()
}

pub(crate) fn commit_error(error: Error) -> PutError {
    match error {
        Error::Refused(failure) if failure.code == ErrorCode::PreconditionFailed => {
            PutError::PreconditionFailed(failure)
        }
        // An earlier attempt may have been carried out, and the cluster may have forgotten its outcome since.
        Error::Refused(failure) if failure.code == ErrorCode::CommandExpired => {
            PutError::Unknown(CallError::Failed(failure))
        }
        // An earlier attempt may have been carried out, whatever the last attempt reports.
        Error::Unavailable(error) => PutError::Unknown(error),
        other => PutError::Service(other),
    }
}

fn receipt(reply: &wire::CommitObjectReply, body: &Body) -> Receipt {
    Receipt {
        version: Version(reply.version),
        size: body.size,
        crc32c: body.crc32c,
        modified: Timestamp::from_millis(reply.modified_ms),
        tolerates: reply.tolerance.unwrap_or_default().into(),
        below_policy: body.below_policy,
        slots_missing: slots_missing(&body.extents),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::tests::placement;

    /// Moved slots are added to what an extent misses, once, and only while enough remain.
    #[test]
    fn moved_slots_are_named() {
        let mut wire = placement(4, 2);
        wire.epoch = 9;
        wire.places[3].since_epoch = 8;
        let extent = wire::Extent { epoch: 7, missing: 0, ..Default::default() };
        let group = Group::parse(wire.clone()).unwrap();
        assert_eq!(with_moved(&extent, &group), Some(0b1000));
        assert_eq!(with_moved(&wire::Extent { epoch: 8, ..extent.clone() }, &group), Some(0));
        assert_eq!(with_moved(&wire::Extent { missing: 0b1000, ..extent.clone() }, &group), Some(0b1000));
        assert_eq!(with_moved(&wire::Extent { missing: 0b1, ..extent.clone() }, &group), None);
        assert_eq!(with_moved(&wire::Extent { missing: 0b100_0000, ..extent }, &group), None);
    }

    /// A refused precondition is distinguished from a commit whose outcome is unknown.
    #[test]
    fn commit_errors_are_told_apart() {
        let refused = |code| commit_error(CallError::from(Failure::new(code, "x")).into());
        assert!(matches!(refused(ErrorCode::PreconditionFailed), PutError::PreconditionFailed(_)));
        for code in [ErrorCode::Unavailable, ErrorCode::NotLeader, ErrorCode::CommandExpired] {
            assert!(matches!(refused(code), PutError::Unknown(_)), "{}", code.name());
        }
        assert!(matches!(refused(ErrorCode::NoSuchBucket), PutError::Service(Error::Refused(_))));
        let silent = CallError::TimedOut { address: "a".into(), call: "x", after: Duration::ZERO };
        assert!(matches!(commit_error(silent.into()), PutError::Unknown(_)));
    }
}
