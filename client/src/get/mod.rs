//! Getting an object.
//!
//! A get must return correct bytes or an error, although disks fail, slots move and other clients replace the object meanwhile. It
//! holds no lock. So it reads by a [`Plan`], which has the places of the bytes at one moment, and asks for a new plan when these
//! places fail.
//!
//! 1. [`plan`] names the next part of a stripe to fetch.
//! 2. [`under_way`] gives each part a task of its own, so that a slow reader delays only itself.
//! 3. [`fetch`] reads and verifies the blocks of the part, from the shards that [`stripe`] chooses.
//! 4. [`ObjectStream`] returns the parts in order, and computes the checksum of the object. The last piece of a whole object is held
//!    back until that checksum has been found correct.

mod fetch;
mod plan;
mod retries;
mod stripe;
mod under_way;

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codec::Crc32c;
use env::{BackOff, Clock, Env, Monotonic};
use futures_util::future::TryFutureExt;
use proto::limits::BLOCK_BYTES;
use proto::{BucketName, ErrorCode, Failure, ObjectKey, Remedy, TenantName, TenantTag, wire};
use tokio::sync::Mutex;

use crate::error::{Error, GetError};
use crate::exact::{self, Selection};
use crate::memory::{Lender, STRIPES_MAX, Window};
use crate::object::{ObjectInfo, S3Object, Tolerance};
use crate::options::GetOptions;
use crate::session::Session;
use fetch::{Fetch, Fetched, Verified};
use plan::{EXTENTS_ASKED, Piece, Plan};
use retries::Retries;
use under_way::{Fetching, Source, UnderWay};

/// A range of at most this length in one stripe is fetched without a task, since nothing can be read ahead.
const DIRECT_BYTES_MAX: u64 = 128 << 10;
/// How many times a stream asks again for the places of its object after a failed stripe, without a pause.
const REPLANS_MAX: u32 = 3;
/// The pause before a stripe is tried again.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(50), Duration::from_secs(1));
/// An attempt with less time than this would only run out of time.
const ATTEMPT_MIN: Duration = Duration::from_millis(50);
/// How many times a stream asks again for the places of its object because places no longer have their slots,
/// although the stripe arrived.
const REFRESHES_MAX: u32 = 16;

/// The bytes of an object, or of a range of it, as they arrive.
///
/// Dropping the stream stops all its reads.
pub struct ObjectStream<E: Env> {
    session: Arc<Session<E>>,
    /// The request for a new plan.
    call: wire::GetObject,
    tag: TenantTag,
    options: GetOptions,
    timeout: Duration,
    plan: Plan,
    range: Range<u64>,
    /// Offset in the object up to which the bytes have been requested.
    fetched_to: u64,
    /// The parts from `arrived_to` to `fetched_to`, in order.
    under_way: VecDeque<UnderWay<E>>,
    window: Window,
    /// The time at which the part that the reader is taking has become ready.
    offered_at: Option<Monotonic>,
    /// Pieces that have arrived, but were not yet returned.
    ready: VecDeque<Bytes>,
    /// Offset in the object up to which the bytes have been returned or are in `ready`.
    arrived_to: u64,
    /// The checksum of the bytes that have arrived.
    crc32c: Crc32c,
    binding: Binding,
    /// The error that no further attempt can mend.
    failure: Option<GetError>,
    /// The stream requests no bytes that lie further than this behind `arrived_to`. It doubles with each part.
    ahead_bytes: u64,
    retries: Retries,
    /// Number of new plans that were requested although their stripe had arrived.
    refreshes: u32,
}

/// What a new plan must have in common with the current one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Binding {
    /// The reader has seen no byte yet, so the stream may begin again with a newer version.
    Free,
    /// The stream stays on its version, and fails if that version is gone.
    Version,
    /// The stream also stays on its extents, so it does not follow a recoding.
    Extents,
}

impl<E: Env> fmt::Debug for ObjectStream<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { plan, range, arrived_to, .. } = self;
        f.debug_struct("ObjectStream")
            .field("info", &plan.object.info)
            .field("range", range)
            .field("arrived_to", arrived_to)
            .finish_non_exhaustive()
    }
}

impl<E: Env> ObjectStream<E> {
    pub(crate) async fn open(
        session: Arc<Session<E>>,
        tenant: &TenantName,
        bucket: &BucketName,
        key: &ObjectKey,
        version: Option<u64>,
        options: GetOptions,
    ) -> Result<Self, GetError> {
        let call = first_call(tenant, bucket, key, version, &options);
        let plan = ask_plan(&session, call.clone(), session.limit(options.timeout)).await?;
        Self::planned(session, TenantTag::of(tenant), call, plan, options)
    }

    /// Opens a stream that stays on the selected version.
    pub(crate) async fn select(
        session: Arc<Session<E>>,
        tenant: &TenantName,
        bucket: &BucketName,
        key: &ObjectKey,
        selection: Selection,
        mut options: GetOptions,
    ) -> Result<Self, GetError> {
        let (plan, call) = {
            let limit = exact::SharedLimit::new(&session, options.timeout);
            let ask = |version| {
                let call = first_call(tenant, bucket, key, Some(version), &options);
                limit.named_in(ask_plan(&session, call.clone(), limit.left())).map_ok(|plan| (plan, call))
            };
            exact::find(key, (selection.version, false), ask, |found| &found.0.object).await?
        };
        let ObjectInfo { version, size, .. } = plan.object.info;
        if let Some(expected) = selection.if_version
            && expected != version
        {
            let text = format!("{key:?} has version {version}, not {expected}");
            return Err(Error::Refused(Failure::new(ErrorCode::PreconditionFailed, text)).into());
        }
        if let Some(bytes) = selection.suffix {
            options.range = Some(size.saturating_sub(bytes)..size);
        }
        let mut stream = Self::planned(session, TenantTag::of(tenant), call, plan, options)?;
        stream.binding = Binding::Version;
        Ok(stream)
    }

    /// Opens the object that `reply` describes. The metadata service is asked only when its places fail, or for further extents.
    /// `reply` was limited to `extents_max` extents.
    pub(crate) fn described(
        session: Arc<Session<E>>,
        call: wire::GetObject,
        reply: wire::GetObjectReply,
        extents_max: u32,
        options: GetOptions,
    ) -> Result<Self, GetError> {
        let tag = TenantTag::of(&call.tenant.parse().map_err(Error::from)?);
        let plan = Plan::parse(reply, extents_max).map_err(Error::from)?;
        Self::planned(session, tag, call, plan, options)
    }

    /// Reads only the version and the extents with which the stream was opened, as a check of older metadata has to. The stream
    /// still follows slots that have moved. Its first answer must name all extents.
    #[must_use]
    pub fn keep_extents(mut self) -> Self {
        self.binding = Binding::Extents;
        self
    }

    /// Takes the memory for the stripes from `lender`. This method must be called before the first piece is read.
    #[doc(hidden)]
    pub fn borrow_from(&mut self, lender: Arc<dyn Lender>) {
        self.window = Window::new(Some(lender));
    }

    /// Makes the stream fetch one block first, and more at a time the longer it is read. That suits a reader who may stop at any byte.
    #[doc(hidden)]
    pub fn begin_slowly(&mut self) {
        self.ahead_bytes = 1;
    }

    fn planned(
        session: Arc<Session<E>>,
        tag: TenantTag,
        call: wire::GetObject,
        plan: Plan,
        options: GetOptions,
    ) -> Result<Self, GetError> {
        let timeout = session.limit(options.timeout);
        let range = plan.range(options.range.as_ref())?;
        Ok(Self {
            session,
            call,
            tag,
            options,
            timeout,
            fetched_to: range.start,
            arrived_to: range.start,
            plan,
            range,
            under_way: VecDeque::with_capacity(STRIPES_MAX),
            window: Window::default(),
            offered_at: None,
            ready: VecDeque::new(),
            crc32c: Crc32c::new(),
            binding: Binding::Free,
            failure: None,
            ahead_bytes: u64::MAX,
            retries: Retries::default(),
            refreshes: 0,
        })
    }

    /// The metadata of the object. Until the first piece has been returned, a newer version may replace this
    /// one.
    pub fn info(&self) -> &ObjectInfo {
        &self.plan.object.info
    }

    /// The object with its S3 metadata.
    pub fn s3_object(&self) -> &S3Object {
        &self.plan.object
    }

    /// The versioning state of the object's bucket.
    pub fn versioning(&self) -> wire::Versioning {
        self.plan.versioning
    }

    /// Limits the stream to `range`. This method must be called before the first piece is read. It serves
    /// callers whose range depends on the size of the object.
    ///
    /// # Errors
    ///
    /// [`GetError::BadRange`].
    pub fn narrow(&mut self, range: Range<u64>) -> Result<(), GetError> {
        self.range = self.plan.range(Some(&range))?;
        self.options.range = Some(range);
        self.arrived_to = self.range.start;
        self.cancel_fetches();
        self.ready.clear();
        Ok(())
    }

    /// The failures that the object tolerated when the metadata service was asked.
    pub fn tolerates(&self) -> Tolerance {
        self.plan.tolerates
    }

    /// The range of the object that the stream returns.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// Returns the next bytes, in order, and `None` after the last. Dropping the future loses nothing. After an
    /// error, the next call goes on at the same byte, or fails again.
    ///
    /// # Errors
    ///
    /// See [`GetError`]. The bytes that were returned before an error are correct, but incomplete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, GetError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let next = self.advance().await;
        match &next {
            Ok(Some(_)) => {
                // The reader has bytes of this version now, and must not get the rest from another one.
                if self.binding == Binding::Free {
                    self.binding = Binding::Version;
                }
            }
            Ok(None) => {}
            Err(error) => {
                self.cancel_fetches();
                self.retries = Retries::default();
                if matches!(
                    error,
                    GetError::Damaged(_) | GetError::Changed { .. } | GetError::BadRange { .. }
                ) {
                    self.failure = Some(error.clone());
                    self.ready.clear();
                }
            }
        }
        next
    }

    async fn advance(&mut self) -> Result<Option<Bytes>, GetError> {
        loop {
            if let Some(piece) = self.take_ready()? {
                return Ok(Some(piece));
            }
            self.start_fetching().await?;
            let Some(front) = self.under_way.front_mut() else {
                if self.fetched_to >= self.range.end {
                    return Ok(None);
                }
                // The plan ends before the range does.
                self.plan_further().await?;
                continue;
            };

            let Fetched { result, is_stale, is_temporary } = front.wait().await;
            match result {
                Ok(pieces) => {
                    self.arrived(pieces)?;
                    self.retries = Retries::default();
                    // Other shards have made up for a place that has lost its slot. With a new plan, the next stripes need not
                    // ask that place in vain.
                    let has_more = self.arrived_to < self.range.end;
                    if is_stale && has_more && self.refreshes < REFRESHES_MAX {
                        self.refreshes += 1;
                        self.replan().await?;
                    }
                }
                Err(error) if error.remedy() == Remedy::Retry => {
                    self.prepare_retry(error, is_stale, is_temporary).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Prepares another attempt for the front part, which has failed with `error`. Returns an error if no further attempt would
    /// help. The flags are those of [`Fetched`].
    async fn prepare_retry(
        &mut self,
        error: GetError,
        is_stale: bool,
        is_temporary: bool,
    ) -> Result<(), GetError> {
        // The caller may drop this future, and the failed part must not be awaited again.
        self.cancel_fetches();
        let error = self.retries.most_telling(error, self.timeout);
        if self.time_left().is_zero() {
            return Err(error);
        }

        tracing::debug!(%error, is_stale, "stripe did not come: asking where it lies");
        let has_new_places = self.replan().await?;
        let was_plan_outdated = has_new_places || is_stale;
        let retries_at_once = was_plan_outdated && self.retries.count() < REPLANS_MAX;
        if !retries_at_once {
            // The same places would fail again, unless their failures pass.
            if !is_temporary {
                return Err(error);
            }
            self.pause().await;
        }

        if self.time_left() < ATTEMPT_MIN {
            return Err(error);
        }
        self.retries.note_retry(error);
        Ok(())
    }

    /// The remaining time of the front part, which has failed to arrive at the first attempt.
    fn time_left(&mut self) -> Duration {
        let now = self.session.env.clock().now();
        self.retries.time_left(now, self.timeout)
    }

    /// Pauses before the next attempt, since failed places may recover soon. The pause grows with each attempt.
    async fn pause(&mut self) {
        let pause = BACK_OFF.jittered(self.retries.count(), self.session.env.rng());
        let pause = pause.min(self.time_left());
        self.session.env.clock().sleep(pause).await;
    }

    /// Stops all fetches. The next ones begin behind the bytes that have arrived.
    fn cancel_fetches(&mut self) {
        self.under_way.clear();
        self.fetched_to = self.arrived_to;
    }

    /// Takes the bytes of the front part, which has arrived.
    fn arrived(&mut self, pieces: Vec<Verified>) -> Result<(), GetError> {
        let Some(part) = self.under_way.pop_front() else { return Ok(()) };
        let length: u64 = pieces.iter().map(|(piece, _)| piece.len() as u64).sum();
        if length != part.length {
            return Err(GetError::Damaged(format!("{length} bytes came for {}", part.length)));
        }
        self.arrived_to = part.start + part.length;
        self.ahead_bytes = self.ahead_bytes.max(BLOCK_BYTES as u64).saturating_mul(2);
        self.offered_at = Some(self.session.env.clock().now());
        if self.arrived_to >= self.range.end {
            // A slow reader may keep the last part for long, so the memory for further stripes goes back now.
            self.window.keep_only(part.memory.arrived_bytes);
        }
        for (piece, block_checksums) in pieces {
            self.crc32c.update_verified(&piece, &block_checksums);
            self.ready.push_back(piece);
        }
        Ok(())
    }

    /// Returns a piece that has arrived. The last piece is returned only if the checksum of the whole object is
    /// correct.
    fn take_ready(&mut self) -> Result<Option<Bytes>, GetError> {
        let is_last = self.ready.len() == 1 && self.arrived_to == self.range.end;
        let is_whole = self.range == (0..self.plan.object.info.size);
        let expected = self.plan.object.info.crc32c;
        let found = self.crc32c.finish();
        if is_last && is_whole && found != expected {
            let text = format!("CRC-32C {found:#010x} of the whole, expected {expected:#010x}");
            return Err(GetError::Damaged(text));
        }
        Ok(self.ready.pop_front())
    }

    /// Starts reads until the window is full. The reader has taken all parts that have arrived.
    async fn start_fetching(&mut self) -> Result<(), Error> {
        let reader_took = match self.offered_at.take() {
            Some(offered_at) => self.session.env.clock().now().since(offered_at),
            None => Duration::ZERO,
        };
        let stripes_max = self.window.stripes_for_reader(reader_took);
        let mut held_bytes: u64 = self.under_way.iter().map(|part| part.memory.fetched_bytes).sum();
        // Nodes read whole blocks.
        let horizon =
            self.arrived_to.saturating_add(self.ahead_bytes).checked_next_multiple_of(BLOCK_BYTES as u64);
        let end = horizon.map_or(self.range.end, |horizon| horizon.min(self.range.end));
        while self.under_way.len() < stripes_max && self.fetched_to < end {
            let Some((piece, length)) = self.plan.next(self.fetched_to..end) else { break };
            let memory = piece.footprint();
            // The stream needs one part to make progress, and waits for its memory. It reads ahead only if memory is to spare.
            if self.under_way.is_empty() {
                self.window.reserve(memory.fetched_bytes).await?;
            } else if !self.window.covers(held_bytes + memory.fetched_bytes) {
                break;
            }
            held_bytes += memory.fetched_bytes;
            let source = self.request(piece, length);
            self.under_way.push_back(UnderWay { start: self.fetched_to, length, memory, source });
            self.fetched_to += length;
        }
        // The memory of the parts that the reader has taken goes back, unless further parts use it.
        self.window.covers(held_bytes);
        Ok(())
    }

    /// Begins to fetch a piece of `length` bytes.
    fn request(&mut self, piece: Piece, length: u64) -> Source<E> {
        let (extent, part) = match piece {
            Piece::Inline(bytes) => return Source::Here(bytes),
            Piece::Stripe(extent, part) => (extent, part),
        };
        let timeout = if self.retries.has_failed() { self.time_left() } else { self.timeout };
        let fetch = Fetch { session: self.session.clone(), extent, part, tag: self.tag, timeout };
        let is_whole_range = length == self.range.end - self.range.start;
        if is_whole_range && length <= DIRECT_BYTES_MAX {
            Source::Direct(Mutex::new(Box::pin(fetch.run())))
        } else {
            Source::Task(Fetching::start(fetch))
        }
    }

    /// Asks for the places of the next bytes of an object that has many extents.
    async fn plan_further(&mut self) -> Result<(), GetError> {
        let located = self.plan.located.clone();
        self.replan().await?;
        // Without this check, the stream would ask for the same plan for ever.
        if self.plan.located == located && !located.contains(&self.fetched_to) {
            let text = format!("nobody says where byte {} lies", self.fetched_to);
            return Err(GetError::Damaged(text));
        }
        Ok(())
    }

    /// Asks again for the places of the object, and restarts the reads that are in progress from there. Returns
    /// true when something has changed.
    async fn replan(&mut self) -> Result<bool, GetError> {
        let version = self.plan.object.info.version;
        let needs_version = self.binding != Binding::Free;
        self.call.from = self.arrived_to;
        if needs_version && self.plan.object.is_named {
            // The bytes of a named version are kept even if another version has replaced it.
            self.call.version = version.0;
        }
        let plan = match ask_plan(&self.session, self.call.clone(), self.timeout).await {
            Ok(plan) => plan,
            Err(GetError::NoSuchObject(_)) if needs_version => return Err(GetError::Changed { version }),
            Err(error) => return Err(error),
        };

        if plan.object.info.version != version {
            if needs_version {
                return Err(GetError::Changed { version });
            }
            self.begin_again_with(plan)?;
            return Ok(true);
        }
        if self.binding == Binding::Extents && !self.plan.has_extents_of(&plan) {
            // The object has been recoded. The stream continues with its old plan.
            return Ok(false);
        }
        let has_new_places = plan.differs(&self.plan);
        self.plan = plan;
        self.cancel_fetches();
        Ok(has_new_places)
    }

    /// Changes to another version of the object. The reader must not have seen any byte of the old one.
    fn begin_again_with(&mut self, plan: Plan) -> Result<(), GetError> {
        self.plan = plan;
        self.range = self.plan.range(self.options.range.as_ref())?;
        self.arrived_to = self.range.start;
        self.crc32c = Crc32c::new();
        self.ready.clear();
        self.cancel_fetches();
        Ok(())
    }
}

fn first_call(
    tenant: &TenantName,
    bucket: &BucketName,
    key: &ObjectKey,
    version: Option<u64>,
    options: &GetOptions,
) -> wire::GetObject {
    wire::GetObject {
        tenant: tenant.to_string(),
        bucket: bucket.to_string(),
        key: key.as_bytes().clone(),
        from: options.range.as_ref().map_or(0, |range| range.start),
        version: version.unwrap_or_default(),
        markers: version.is_some(),
        extents_max: EXTENTS_ASKED,
        ..Default::default()
    }
}

async fn ask_plan<E: Env>(
    session: &Session<E>,
    call: wire::GetObject,
    timeout: Duration,
) -> Result<Plan, GetError> {
    let extents_max = call.extents_max;
    let reply = session.look_up(call, timeout).await?;
    Ok(Plan::parse(reply, extents_max).map_err(Error::from)?)
}
