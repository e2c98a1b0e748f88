//! Getting an object.
//!
//! A [`Plan`] names the next part of a stripe to fetch. A task of its own fetches each part, so that a slow
//! reader delays only itself. The stream returns the parts in order and computes the checksum of the object.
//! Each returned block was verified. The last piece of a whole object is held back until the checksum of the
//! object has been found correct.

mod fetch;
mod plan;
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
    call: wire::GetObject,
    tag: TenantTag,
    options: GetOptions,
    timeout: Duration,
    plan: Plan,
    range: Range<u64>,
    /// Offset in the object up to which the bytes have been requested.
    fetched_to: u64,
    under_way: VecDeque<UnderWay<E>>,
    window: Window,
    /// The time at which the part that the reader is taking has become ready.
    offered_at: Option<Monotonic>,
    /// Pieces that have arrived, but were not yet returned.
    ready: VecDeque<Bytes>,
    /// Offset in the object up to which the bytes have been returned or are in `ready`.
    arrived_to: u64,
    crc32c: Crc32c,
    /// The stream may not change to another version, as after its first piece.
    is_pinned: bool,
    /// The stream does not follow a recoding.
    keeps_extents: bool,
    ended: bool,
    replans: u32,
    /// The time since which the front part has failed to arrive.
    trouble_since: Option<Monotonic>,
    /// The last error of the front part.
    last_trouble: Option<GetError>,
    refreshes: u32,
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
        if let Some(expected) = selection.if_version.filter(|expected| *expected != version) {
            let text = format!("{key:?} has version {version}, not {expected}");
            return Err(Error::Refused(Failure::new(ErrorCode::PreconditionFailed, text)).into());
        }
        options.range = selection.suffix.map(|bytes| size.saturating_sub(bytes)..size).or(options.range);
        let mut stream = Self::planned(session, TenantTag::of(tenant), call, plan, options)?;
        stream.is_pinned = true;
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
        Self::planned(session, tag, call, Plan::parse(reply, extents_max).map_err(Error::from)?, options)
    }

    /// Reads only the version and the extents with which the stream was opened, as a check of older metadata has to. The stream
    /// still follows slots that have moved. Its first answer must name all extents.
    #[must_use]
    pub fn keep_extents(mut self) -> Self {
        self.is_pinned = true;
        self.keeps_extents = true;
        self
    }

    /// Takes the memory for the stripes from `lender`. This method must be called before the first piece is read.
    #[doc(hidden)]
    pub fn borrow_from(&mut self, lender: Arc<dyn Lender>) {
        self.window = Window::new(Some(lender));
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
            is_pinned: false,
            keeps_extents: false,
            ended: false,
            replans: 0,
            trouble_since: None,
            last_trouble: None,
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
        (self.fetched_to, self.arrived_to) = (self.range.start, self.range.start);
        self.under_way.clear();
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
    /// error, the stream has ended.
    ///
    /// # Errors
    ///
    /// See [`GetError`]. The bytes that were returned before an error are correct, but incomplete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, GetError> {
        let next = self.advance().await;
        self.is_pinned |= matches!(next, Ok(Some(_)));
        if !matches!(next, Ok(Some(_))) {
            self.ended = true;
            self.under_way.clear();
            self.ready.clear();
        }
        next
    }

    async fn advance(&mut self) -> Result<Option<Bytes>, GetError> {
        while !self.ended {
            if let Some(piece) = self.take_ready()? {
                return Ok(Some(piece));
            }
            self.start_fetching().await?;
            if self.under_way.is_empty() && self.fetched_to < self.range.end {
                self.read_on().await?;
                continue;
            }
            let Some(front) = self.under_way.front_mut() else { return Ok(None) };
            let Fetched { result, is_stale, may_pass } = front.wait().await;
            match result {
                Ok(pieces) => {
                    self.arrived(pieces)?;
                    (self.replans, self.trouble_since, self.last_trouble) = (0, None, None);
                    let is_all = self.arrived_to >= self.range.end;
                    if is_stale && !is_all && self.refreshes < REFRESHES_MAX {
                        self.refreshes += 1;
                        self.replan().await?;
                    }
                }
                Err(error) if error.remedy() == Remedy::Retry => {
                    // The caller may drop this future, and the failed part must not be awaited again.
                    self.under_way.clear();
                    self.fetched_to = self.arrived_to;
                    let error = self.explained(error);
                    if self.left().is_zero() {
                        return Err(error);
                    }
                    tracing::debug!(%error, is_stale, "stripe did not come: asking where it lies");
                    let is_news = self.replan().await?;
                    let at_once = (is_news || is_stale) && self.replans < REPLANS_MAX;
                    if !at_once && !may_pass {
                        return Err(error);
                    }
                    if !at_once {
                        self.pause().await;
                    }
                    if self.left() < ATTEMPT_MIN {
                        return Err(error);
                    }
                    self.replans += 1;
                    self.last_trouble = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Chooses the error to report. The last attempt may have had too little time to learn a reason; then the
    /// error of the attempt before it is reported.
    fn explained(&mut self, error: GetError) -> GetError {
        match (error, self.last_trouble.take()) {
            (GetError::DeadlineExceeded { reasons, .. }, Some(before)) if reasons.lines().is_empty() => {
                before
            }
            (GetError::DeadlineExceeded { reasons, .. }, _) => {
                GetError::DeadlineExceeded { after: self.timeout, reasons }
            }
            (error, _) => error,
        }
    }

    /// The remaining time of the front stripe, which has failed to arrive at the first attempt.
    fn left(&mut self) -> Duration {
        let now = self.session.env.clock().now();
        let since = *self.trouble_since.get_or_insert(now);
        since.after(self.timeout).since(now)
    }

    /// Pauses before the next attempt, since failed places may recover soon. The pause grows with each attempt.
    async fn pause(&mut self) {
        let pause = BACK_OFF.jittered(self.replans, self.session.env.rng()).min(self.left());
        self.session.env.clock().sleep(pause).await;
    }

    /// Takes the bytes of the front part, which has arrived.
    fn arrived(&mut self, pieces: Vec<Verified>) -> Result<(), GetError> {
        let Some(part) = self.under_way.pop_front() else { return Ok(()) };
        let length: u64 = pieces.iter().map(|(piece, _)| piece.len() as u64).sum();
        if length != part.length {
            return Err(GetError::Damaged(format!("{length} bytes came for {}", part.length)));
        }
        self.arrived_to = part.start + part.length;
        self.offered_at = Some(self.session.env.clock().now());
        if self.arrived_to >= self.range.end {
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
        let (expected, found) = (self.plan.object.info.crc32c, self.crc32c.finish());
        if is_last && is_whole && found != expected {
            let text = format!("CRC-32C {found:#010x} of the whole, expected {expected:#010x}");
            return Err(GetError::Damaged(text));
        }
        Ok(self.ready.pop_front())
    }

    /// Starts reads until the window is full. The reader has taken all parts that have arrived.
    async fn start_fetching(&mut self) -> Result<(), Error> {
        let reader_took = self.offered_at.take().map(|at| self.session.env.clock().now().since(at));
        let stripes_max = self.window.stripes_for_reader(reader_took.unwrap_or_default());
        let mut held: u64 = self.under_way.iter().map(|part| part.memory.fetched_bytes).sum();
        while self.under_way.len() < stripes_max {
            let Some((piece, length)) = self.plan.next(self.fetched_to..self.range.end) else { break };
            let memory = piece.footprint();
            if self.under_way.is_empty() {
                self.window.reserve(memory.fetched_bytes).await?;
            } else if !self.window.covers(held + memory.fetched_bytes) {
                break;
            }
            held += memory.fetched_bytes;
            let source = match piece {
                Piece::Inline(bytes) => Source::Here(bytes),
                Piece::Stripe(extent, part) => {
                    let (session, tag) = (self.session.clone(), self.tag);
                    let timeout = self.trouble_since.map_or(self.timeout, |_| self.left());
                    let fetch = Fetch { session, extent, part, tag, timeout };
                    if length <= DIRECT_BYTES_MAX && length == self.range.end - self.range.start {
                        Source::Direct(Mutex::new(Box::pin(fetch.run())))
                    } else {
                        Source::Task(Fetching::start(fetch))
                    }
                }
            };
            self.under_way.push_back(UnderWay { start: self.fetched_to, length, memory, source });
            self.fetched_to += length;
        }
        // The memory of the parts that the reader has taken goes back, unless further parts use it.
        self.window.covers(held);
        Ok(())
    }

    /// Asks for the places of the next bytes of an object that has many extents.
    async fn read_on(&mut self) -> Result<(), GetError> {
        let located = self.plan.located.clone();
        self.replan().await?;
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
        self.call.from = self.arrived_to;
        if self.is_pinned && self.plan.object.is_named {
            // The bytes of a named version are kept even if another version has replaced it.
            self.call.version = version.0;
        }
        let plan = match ask_plan(&self.session, self.call.clone(), self.timeout).await {
            Ok(plan) => plan,
            Err(GetError::NoSuchObject(_)) if self.is_pinned => return Err(GetError::Changed { version }),
            Err(error) => return Err(error),
        };
        let is_same = plan.object.info.version == version;
        if !is_same && self.is_pinned {
            return Err(GetError::Changed { version });
        }
        if self.keeps_extents && !self.plan.has_extents_of(&plan) {
            return Ok(false);
        }
        let is_news = !is_same || plan.differs(&self.plan);
        self.plan = plan;
        if !is_same {
            self.range = self.plan.range(self.options.range.as_ref())?;
            self.arrived_to = self.range.start;
            self.crc32c = Crc32c::new();
            self.ready.clear();
        }
        self.under_way.clear();
        self.fetched_to = self.arrived_to;
        Ok(is_news)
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
