//! Decides where the bytes of an object are stored, and stores them.

use std::pin::pin;
use std::sync::atomic::AtomicU32;

use env::{Clock, Env};
use proto::limits::INLINE_BYTES_MAX;

use super::back_references::ObjectFacts;
use super::backlog::{self, Backlog};
use super::lease::{Size, no_group};
use super::parts::Parts;
use super::sequence::ExtentSequence;
use super::stripes::{self, Stripes};
use super::{Body, Put};
use crate::error::PutError;
use crate::leases::{GroupKind, WriteLease};
use crate::memory::Window;
use crate::source::{Feed, Source};

/// Maximum length of a short object. Its bytes stay in memory until its commit, so that it can be written again.
const SHORT_BYTES_MAX: usize = 1 << 20;

impl<E: Env> Put<'_, E> {
    /// Writes all bytes of the source. In its first attempt, a short object may use a kept lease.
    pub(super) async fn store<S: Source>(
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
        let (lease, kind) = self.first_lease(&mut feed, early.or(kept)).await?;
        if is_short && !is_lease_kept {
            self.session.leases().keep(self.tenant, self.bucket, &lease, now);
        }
        let geometry = lease.offered(kind).first().ok_or_else(no_group)?.geometry();
        // A small object has been read to its end.
        let object_bytes =
            if kind == GroupKind::Small { Some(feed.totals().0) } else { self.options.size_hint };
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
            let crc32c = &AtomicU32::new(0);
            let stream = pin!(stripes::cut(&mut feed, geometry.stripe_bytes(), crc32c));
            let stripes = Stripes { stream, backlog, crc32c };
            let mut sequence = ExtentSequence::new(self, &lease, kind, facts);
            sequence.write(lease, stripes, &mut body, parts.filter(|_| kind == GroupKind::Large)).await?;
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
    ) -> Result<(WriteLease, GroupKind), PutError> {
        let lease = match early {
            Some(lease) => lease,
            None => self.open(Size::AtLeast(feed.totals().0), &[]).await?,
        };
        let kind = self.kind_for(feed, &lease).await?;
        if !lease.offered(kind).is_empty() {
            return Ok((lease, kind));
        }
        let is_longer = !lease.small_groups.is_empty();
        let size = if is_longer {
            Size::Known(lease.size_of_kind(GroupKind::Large))
        } else {
            Size::AtLeast(feed.totals().0)
        };
        let lease = self.open(size, &[]).await?;
        let kind = self.kind_for(feed, &lease).await?;
        Ok((lease, kind))
    }

    /// Returns the kind of group in which the object belongs.
    async fn kind_for<S: Source>(
        &self,
        feed: &mut Feed<S>,
        lease: &WriteLease,
    ) -> Result<GroupKind, PutError> {
        let has_small = lease.small_bytes_max > 0 && !lease.small_groups.is_empty();
        if has_small && self.moving(feed.ends_within(lease.small_bytes_max)).await? {
            Ok(GroupKind::Small)
        } else {
            Ok(GroupKind::Large)
        }
    }
}
