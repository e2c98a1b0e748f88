//! Decides where the bytes of an object are stored, and stores them.
//!
//! The best way depends on the size of the object, but a size hint may be absent or wrong. So the put reads ahead until the source
//! has ended or has exceeded a limit:
//!
//! | the object is | if it has at most | and then |
//! | --- | --- | --- |
//! | inline | [`INLINE_BYTES_MAX`] | needs no shards, because the commit carries its bytes |
//! | small | [`WriteLease::small_bytes_max`] | goes to a group that replicates it |
//! | short | [`SHORT_BYTES_MAX`] | shares its lease with other puts, and stays in memory until its commit |
//!
//! "Small" chooses the group, and "short" chooses the lease. An object can be both.

use std::pin::pin;
use std::sync::atomic::AtomicU32;

use codec::Geometry;
use env::{Clock, Env};
use proto::limits::INLINE_BYTES_MAX;

use super::back_references::ObjectFacts;
use super::backlog::{self, Backlog};
use super::lease::{Size, no_group};
use super::parts::Parts;
use super::sequence::ExtentSequence;
use super::stripes::{self, Stripes};
use super::{Attempt, Body, LeaseOrigin, Put, Retained};
use crate::error::PutError;
use crate::leases::{GroupKind, WriteLease};
use crate::memory::Window;
use crate::source::{Feed, Source};

/// Maximum length of a short object. Its bytes stay in memory until its commit, so that it can be written again.
const SHORT_BYTES_MAX: usize = 1 << 20;

/// The decisions that precede the first extent of an object.
struct Start {
    lease: WriteLease,
    kind: GroupKind,
    /// The length of a short object. `None` for a long one.
    short_bytes: Option<u64>,
    retained: Option<Retained>,
}

impl<E: Env> Put<'_, E> {
    /// Writes all bytes of the source.
    pub(super) async fn store<S: Source>(
        &self,
        source: S,
        attempt: Attempt,
        parts: Option<&mut Parts<'_, E>>,
    ) -> Result<Body, PutError> {
        let mut feed = Feed::new(source, self.idle.clone());
        let mut window = Window::new(self.lender.clone());
        let early_lease = self.use_size_hint(&mut feed, &mut window).await?;

        // Parts are never inline, because an upload joins the extents of its parts.
        let is_part = self.part.is_some() || parts.as_deref().is_some_and(Parts::has_upload);
        if !is_part && self.within_idle_limit(feed.ends_within(INLINE_BYTES_MAX)).await? {
            let inline = self.within_idle_limit(feed.stripe(INLINE_BYTES_MAX)).await?.unwrap_or_default();
            let (size, crc32c) = feed.totals();
            return Ok(Body { inline, size, crc32c, ..Body::default() });
        }

        // An object with an early lease was announced as long, and is treated so.
        let is_short =
            early_lease.is_none() && self.within_idle_limit(feed.ends_within(SHORT_BYTES_MAX)).await?;
        let Start { lease, kind, short_bytes, retained } = if is_short {
            self.start_short(&mut feed, attempt).await?
        } else {
            let (lease, kind) = self.first_lease(&mut feed, early_lease).await?;
            Start { lease, kind, short_bytes: None, retained: None }
        };

        // The first group decides the erasure code of the whole object.
        let geometry = lease.offered(kind).first().ok_or_else(no_group)?.geometry();
        let declared_bytes = match kind {
            // A small object has been read to its end.
            GroupKind::Small => Some(bytes_read(&feed)),
            GroupKind::Large => self.options.size_hint,
        };
        let backlog = Backlog::new(window, geometry, short_bytes.or(declared_bytes)).await?;
        let mut facts = self.object_facts(&lease, geometry, declared_bytes);
        if let Some(parts) = &parts {
            parts.describe(&mut facts);
        }
        let parts = match kind {
            // A small object is never cut into parts.
            GroupKind::Small => None,
            GroupKind::Large => parts,
        };

        let mut body = Body { retained, ..Body::default() };
        // The stream borrows the feed until the end of this block.
        {
            let crc32c = &AtomicU32::new(0);
            let stream = pin!(stripes::cut(&mut feed, geometry.stripe_bytes(), crc32c));
            let stripes = Stripes { stream, backlog, crc32c };
            let mut sequence = ExtentSequence::new(self, &lease, kind, facts);
            sequence.write(lease, stripes, &mut body, parts).await?;
        }
        (body.size, body.crc32c) = feed.totals();
        Ok(body)
    }

    /// Prepares the first read for the announced size. Returns a lease if that size is the size of a long object.
    async fn use_size_hint<S: Source>(
        &self,
        feed: &mut Feed<S>,
        window: &mut Window,
    ) -> Result<Option<WriteLease>, PutError> {
        let Some(size_hint) = self.options.size_hint else { return Ok(None) };
        let bytes = usize::try_from(size_hint).unwrap_or(usize::MAX);
        if bytes <= INLINE_BYTES_MAX {
            return Ok(None);
        }
        if bytes <= SHORT_BYTES_MAX {
            feed.begin_with(bytes, size_hint);
            return Ok(None);
        }

        // The lease is requested before the source is read, so that the sender of a large object learns at once that there is no
        // place for it.
        let lease = self.open(Size::Known(size_hint), &[]).await?;
        // The first read takes a whole stripe, so the memory for it is reserved now.
        if let Some(group) = lease.groups.first() {
            backlog::reserve(window, group.geometry(), Some(size_hint)).await?;
        }
        feed.begin_with(bytes.min(lease.stripe_bytes_max()), size_hint);
        Ok(Some(lease))
    }

    /// Gets the lease for a short object, which has been read to its end.
    ///
    /// A kept lease saves a call to the metadata service, but may be out of date. So only the first attempt uses one, and retains
    /// the bytes for a second attempt.
    async fn start_short<S: Source>(&self, feed: &mut Feed<S>, attempt: Attempt) -> Result<Start, PutError> {
        let now = self.session.env.clock().now();
        let bytes = bytes_read(feed);
        let kept_lease = match attempt {
            Attempt::First => self.session.leases().reuse(self.tenant, self.bucket, bytes, now),
            Attempt::Second => None,
        };
        let lease_origin = if kept_lease.is_some() { LeaseOrigin::Kept } else { LeaseOrigin::Requested };
        let retained = match attempt {
            Attempt::First => Some(Retained { bytes: feed.held(), lease_origin }),
            Attempt::Second => None,
        };

        let (lease, kind) = self.first_lease(feed, kept_lease).await?;
        if lease_origin == LeaseOrigin::Requested {
            self.session.leases().keep(self.tenant, self.bucket, &lease, now);
        }
        Ok(Start { lease, kind, short_bytes: Some(bytes), retained })
    }

    /// Returns a lease that has groups for the actual size of the source, and the kind of these groups. The lease `at_hand` is used
    /// if it has such groups.
    async fn first_lease<S: Source>(
        &self,
        feed: &mut Feed<S>,
        at_hand: Option<WriteLease>,
    ) -> Result<(WriteLease, GroupKind), PutError> {
        let lease = match at_hand {
            Some(lease) => lease,
            None => self.open(Size::AtLeast(bytes_read(feed)), &[]).await?,
        };
        let kind = self.kind_for(feed, &lease).await?;
        if !lease.offered(kind).is_empty() {
            return Ok((lease, kind));
        }

        // The size hint was wrong, or only objects of the other kind had a place.
        let size = if lease.small_groups.is_empty() {
            Size::AtLeast(bytes_read(feed))
        } else {
            // The object is too long for the small groups. A request that names such a size gets other groups, or an error that
            // says why there are none.
            Size::Known(lease.size_of_kind(GroupKind::Large))
        };
        let lease = self.open(size, &[]).await?;
        let kind = self.kind_for(feed, &lease).await?;
        Ok((lease, kind))
    }

    /// Returns the kind of group in which the object belongs. Without groups for small objects, these go to the other groups.
    async fn kind_for<S: Source>(
        &self,
        feed: &mut Feed<S>,
        lease: &WriteLease,
    ) -> Result<GroupKind, PutError> {
        if lease.small_bytes_max == 0 || lease.small_groups.is_empty() {
            return Ok(GroupKind::Large);
        }
        let is_small = self.within_idle_limit(feed.ends_within(lease.small_bytes_max)).await?;
        Ok(if is_small { GroupKind::Small } else { GroupKind::Large })
    }

    fn object_facts(
        &self,
        lease: &WriteLease,
        geometry: Geometry,
        object_bytes: Option<u64>,
    ) -> ObjectFacts<'_> {
        ObjectFacts {
            tenant: self.tenant,
            tenant_created_ms: lease.tenant_created_ms,
            bucket: self.bucket,
            key: self.key,
            geometry,
            object_bytes,
            part: self.part,
            encryption: self.encryption.clone(),
            dated: self.dated,
        }
    }
}

/// The number of bytes that the source has given so far.
fn bytes_read<S: Source>(feed: &Feed<S>) -> u64 {
    let (bytes, _crc32c) = feed.totals();
    bytes
}
