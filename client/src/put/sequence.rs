//! Writes the stripes of an object, extent after extent.

use std::fmt::Display;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use codec::Geometry;
use env::{BackOff, Clock, Env};
use futures_util::stream::{FusedStream, Stream, StreamExt};
use proto::{GroupId, TenantTag, wire};

use super::back_references::{BackReferences, ObjectFacts};
use super::backlog::Backlog;
use super::choice::{BadPlaces, Choice, choose};
use super::detour::Detour;
use super::extent::{End, ExtentWriter, Limits, Written};
use super::lease::{Size, no_group};
use super::parts::{Due, Parts, WrittenPart};
use super::{Body, Put};
use crate::error::PutError;
use crate::group::Group;
use crate::leases::WriteLease;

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
/// A lease that has waited this long for the first stripe is requested again.
const LEASE_AGE_MAX: Duration = Duration::from_mins(1);
/// Maximum number of groups that are avoided.
const AVOID_MAX: usize = 64;

/// The stripes of a source.
pub(super) struct Stripes<'a, S> {
    pub(super) stream: S,
    pub(super) backlog: Backlog,
    /// The checksum of all stripes that were read.
    pub(super) crc32c: &'a AtomicU32,
}

impl<E: Env> Put<'_, E> {
    /// Writes all stripes, extent after extent.
    pub(super) async fn write<S>(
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
            let due = parts.as_ref().map_or(Due::NEVER, |parts| parts.due(self.session, since, lease.level));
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
                        due.source_timeout(clock.now())
                    };
                    if let Some((parts, patience)) = parts.as_mut().zip(patience)
                        && let Some(crc32c) = self.ends_part(&mut stripes, patience).await?
                    {
                        let part =
                            WrittenPart { first_extent: first, leased_at: since, source_crc32c: crc32c };
                        Box::pin(parts.checkpoint(self, body, part)).await?;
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
}
