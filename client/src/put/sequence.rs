//! Writes the stripes of an object, extent after extent.
//!
//! An extent lies in one group, and has a limited length. So an object needs a further extent when it is long, when its group
//! fails or is late, and when a part of a slow put ends. Each further extent gets a new lease, whose groups reflect the current
//! health of the cluster.

use std::fmt::Display;
use std::time::Duration;

use env::{Clock, Env, Monotonic};
use proto::{ExtentId, GroupId, TenantTag, wire};

use super::back_references::{BackReferences, ObjectFacts};
use super::choice::{BadPlaces, Choice, choose};
use super::detour::Detour;
use super::extent::{Breakage, End, ExtentWriter, Limits, Written};
use super::lease::{Size, no_group};
use super::parts::{Due, Parts, WrittenPart};
use super::retries::{Retries, Retry, Strategy};
use super::stripes::{StripeStream, Stripes};
use super::{Body, Put};
use crate::error::PutError;
use crate::group::Group;
use crate::leases::{GroupKind, WriteLease};

/// A lease that has waited this long for the first stripe is requested again.
const LEASE_AGE_MAX: Duration = Duration::from_mins(1);
/// Maximum number of groups that are avoided.
const AVOID_MAX: usize = 64;

/// The state that a put carries from one extent to the next.
pub(super) struct ExtentSequence<'a, E: Env> {
    put: &'a Put<'a, E>,
    kind: GroupKind,
    /// A size for which leases have groups of this kind.
    size: Size,
    facts: ObjectFacts<'a>,
    /// The first extent of the current part, or of the whole put if it has no parts. Its id names the put in back-references.
    first_extent: Option<ExtentId>,
    /// Number of extents that were begun from `first_extent` on, including those that failed.
    extents_begun: u32,
    /// The groups that the put has left before the end of an extent.
    avoid: Vec<GroupId>,
    retries: Retries,
}

impl<'a, E: Env> ExtentSequence<'a, E> {
    pub(super) fn new(
        put: &'a Put<'a, E>,
        lease: &WriteLease,
        kind: GroupKind,
        facts: ObjectFacts<'a>,
    ) -> Self {
        Self {
            put,
            kind,
            size: Size::OfKind(lease.size_of_kind(kind)),
            facts,
            first_extent: None,
            extents_begun: 0,
            avoid: Vec::new(),
            retries: Retries::default(),
        }
    }

    /// Writes all stripes, and adds their extents to `body`. With `parts`, a slow put commits the extents on its way.
    pub(super) async fn write<S: StripeStream>(
        &mut self,
        mut lease: WriteLease,
        mut stripes: Stripes<'_, S>,
        body: &mut Body,
        mut parts: Option<&mut Parts<'_, E>>,
    ) -> Result<(), PutError> {
        let put = self.put;
        let clock = put.session.env.clock();
        // The time of the first lease of the uncommitted extents.
        let mut leased_at = clock.now();
        if !stripes.has_more(put).await? {
            return Ok(());
        }
        if clock.now().since(leased_at) > LEASE_AGE_MAX {
            lease = put.open(self.size, &[]).await?;
        }

        loop {
            if body.extents.is_empty() {
                leased_at = clock.now();
            }
            let due = match &parts {
                Some(parts) => parts.due(put.session, leased_at, lease.level),
                None => Due::NEVER,
            };
            let (writer, first_extent) = self.begin_extent(lease, body, due)?;
            let written = writer.run(&mut stripes.stream, &mut stripes.backlog, self.detour()).await?;

            match self.record(written, body) {
                End::Source => return Ok(()),
                end @ (End::Full | End::Due) => {
                    if let Some(parts) = &mut parts
                        && let Some(timeout) = source_timeout(&end, due, clock.now())
                        && let Some(source_crc32c) = stripes.end_of_part(put, timeout).await?
                    {
                        let part = WrittenPart { first_extent, leased_at, source_crc32c };
                        // Few puts get here, so the others need no room for this future.
                        Box::pin(parts.checkpoint(put, body, part)).await?;
                        // If the cluster has refused an upload, the extents are still there, and the part continues.
                        if body.extents.is_empty() {
                            self.begin_part(parts);
                        }
                    }
                    // The lease is requested only when there is a stripe for it.
                    if !stripes.has_more(put).await? {
                        return Ok(());
                    }
                }
                End::Overdue(group, better_lease) => {
                    self.leave(group, &"shards are overdue");
                    lease = better_lease;
                    continue;
                }
                End::Broken(breakage) => {
                    if let Some(pause) = self.prepare_retry(breakage)? {
                        clock.sleep(pause).await;
                    }
                }
            }
            lease = put.open(self.size, &self.avoid).await?;
        }
    }

    /// Begins an extent in the best group of the lease. Also returns the first extent of the current part.
    fn begin_extent(
        &mut self,
        mut lease: WriteLease,
        body: &Body,
        due: Due,
    ) -> Result<(ExtentWriter<'a, E>, ExtentId), PutError> {
        let put = self.put;
        let strategy = self.retries.strategy();
        let offered = std::mem::take(lease.offered_mut(self.kind));
        let choice = self.choose_group(offered, strategy).ok_or_else(no_group)?;

        let id = put.session.extent_id(lease.granted);
        let first_extent = *self.first_extent.get_or_insert(id);
        let back_references =
            BackReferences::new(&self.facts, first_extent, self.extents_begun, body.uncommitted_bytes());
        self.extents_begun += 1;

        let limits =
            Limits { idle: put.idle.clone(), timeout: put.session.options.shard_timeout, strategy, due };
        let tag = TenantTag::of(put.tenant);
        let writer = ExtentWriter::new(put.session, tag, lease.token, id, choice, back_references, limits);
        Ok((writer, first_extent))
    }

    /// Chooses the group of the next extent. Among groups that are as safe, those with a slow disk come last.
    fn choose_group(&self, mut groups: Vec<Group>, strategy: Strategy) -> Option<Choice> {
        // A running put keeps its erasure code, even if the bucket has got another profile meanwhile.
        groups.retain(|group| group.geometry() == self.facts.geometry);

        let now = self.put.session.env.clock().now();
        let suspects = self.put.session.suspects();
        // The service orders unhealthy groups by their damage, which matters more than a slow disk.
        if groups.iter().all(is_healthy) {
            groups.sort_by_key(|group| {
                let has_suspect = group.places.iter().any(|place| suspects.suspect(place, now));
                (group.below_policy, has_suspect)
            });
        }

        let bad_places = match strategy {
            Strategy::SeekBetterGroup => BadPlaces::LeaveOut,
            Strategy::StayInGroup => BadPlaces::Try,
        };
        choose(groups, &self.avoid, bad_places, |place| suspects.failed(place, now))
    }

    fn detour(&self) -> Detour<'a, E> {
        Detour { put: self.put, kind: self.kind, size: self.size, has_moved: !self.avoid.is_empty() }
    }

    /// Adds the written stripes of an extent to `body`, and returns the reason for its end.
    fn record(&mut self, written: Written, body: &mut Body) -> End {
        match written.extent {
            Some(extent) => {
                self.retries.note_progress();
                body.below_policy |= written.below_policy;
                body.extents.push(extent);
            }
            None => self.retries.note_empty_extent(),
        }
        written.end
    }

    /// Makes the following extents belong to the next part. In back-references, each part is a put of its own.
    fn begin_part(&mut self, parts: &Parts<'_, E>) {
        parts.describe(&mut self.facts);
        self.first_extent = None;
        self.extents_begun = 0;
    }

    /// Leaves the group of a broken extent. Returns the pause before the next extent, or an error if the put gives up.
    fn prepare_retry(&mut self, breakage: Breakage) -> Result<Option<Duration>, PutError> {
        let Breakage { group, durable, needed, reasons, has_unreachable_node } = breakage;
        let clock = self.put.session.env.clock();
        if has_unreachable_node {
            self.retries.note_unreachable_node(clock.now(), self.put.idle.limit);
        }
        let pause = match self.retries.after_broken_extent(clock.now()) {
            Retry::AtOnce => None,
            Retry::After(pause) => Some(pause),
            Retry::GiveUp => return Err(PutError::NotDurable { durable, needed, reasons }),
        };
        self.leave(group, &reasons);
        Ok(pause)
    }

    /// Notes that the put leaves a group before the end of its extent.
    fn leave(&mut self, group: GroupId, reasons: &impl Display) {
        tracing::debug!(%group, %reasons, "put goes on in another group");
        // The kept lease of the bucket might send further puts to the same places.
        self.put.session.leases().forget(self.put.tenant, self.put.bucket);
        if self.avoid.len() < AVOID_MAX {
            self.avoid.push(group);
        }
    }
}

/// How long the current part waits for the next stripe after an extent with this end. `None` if the part does not end.
fn source_timeout(end: &End, due: Due, now: Monotonic) -> Option<Duration> {
    match end {
        End::Due => Some(Duration::ZERO),
        _ => due.source_timeout(now),
    }
}

fn is_healthy(group: &Group) -> bool {
    group.places.iter().all(|place| place.health == wire::Health::Up)
}
