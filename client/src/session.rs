//! The state that all operations on a cluster share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::fair::{FairSemaphore, Party, Permit};
use env::rpc::{CallError, Caller, Leader, Local};
use env::{Clock, Env, Lock, LockGuard, NetError, Rng};
use proto::{ClusterId, CommandId, ErrorCode, ExtentId, Failure, GroupId, Request, Timestamp, limits, wire};
use tokio::sync::watch;

use crate::doubts::Doubts;
use crate::error::Error;
use crate::group::{Group, SlotPlace};
use crate::lanes::Lanes;
use crate::latency::Latencies;
use crate::leases::WriteLeases;
use crate::link::{Direction, InFlight, Link};
use crate::lookups::Lookups;
use crate::options::Options;
use crate::put::parts::PART_TIME;
use crate::put::shard::ShardRounds;
use crate::suspects::Suspects;

/// The calls of a gateway's tenants that wait for the metadata service at the same time. The connection has 256 streams, and the
/// gateway needs a few for itself.
const CALLS_MAX: u64 = 240;

/// The state that all operations on a cluster share.
#[derive(Clone)]
pub(crate) struct Session<E: Env> {
    pub(crate) env: E,
    pub(crate) local: Local,
    pub(crate) leader: Leader<E>,
    pub(crate) options: Arc<Options>,
    pub(crate) shard_rounds: Arc<ShardRounds<E>>,
    pub(crate) lanes: Arc<Lanes<E>>,
    link: Arc<Link<E::Clock>>,
    lookups: Arc<Lookups<E>>,
    /// The party for which a gateway uses this session. It takes turns with the gateway's other parties.
    pub(crate) party: Option<Party>,
    calls: FairSemaphore,
    /// Whether the calls name an access key, which only those of a gateway may.
    is_gateway: bool,
    /// Maximum number of stripes of an extent, if that is less than the format allows.
    pub(crate) extent_stripes_max: Arc<AtomicU64>,
    /// The longest time of a part of a slow put, in milliseconds.
    pub(crate) part_ms: Arc<AtomicU64>,
    /// Each abort that is under way holds a receiver.
    pub(crate) aborts: watch::Sender<()>,
    /// The changes that have got no answer, if this session remembers them.
    pub(crate) doubts: Option<Arc<Doubts>>,
    /// Counts the extents, so that the ids under one lease are in the order of their puts. A salvage relies on that.
    extents_begun: Arc<AtomicU64>,
    suspects: Arc<Lock<Suspects>>,
    latencies: Arc<Lock<Latencies>>,
    leases: Arc<Lock<WriteLeases>>,
}

impl<E: Env> Session<E> {
    pub(crate) fn new(env: E, options: Options) -> Self {
        let local = Local::new();
        let leader = Leader::new(Caller::new(env.clone(), local.clone()), options.metas.clone());
        let (options, extent_stripes_max) = (Arc::new(options), Arc::new(AtomicU64::new(u64::MAX)));
        let (extents_begun, suspects, latencies, leases) = Default::default();
        Self {
            lookups: Lookups::new(leader.clone()),
            shard_rounds: Arc::default(),
            lanes: Arc::new(Lanes::new(leader.caller())),
            link: Arc::new(Link::new(env.clock().clone())),
            party: None,
            calls: FairSemaphore::new(CALLS_MAX),
            is_gateway: false,
            env,
            local,
            leader,
            options,
            extent_stripes_max,
            part_ms: Arc::new(AtomicU64::new(PART_TIME.as_secs() * 1000)),
            aborts: watch::Sender::new(()),
            doubts: None,
            extents_begun,
            suspects,
            latencies,
            leases,
        }
    }

    /// A session that shares all state with this one, and whose calls name this access key.
    pub(crate) fn acting_for(&self, access_key: &str) -> Self {
        Self { leader: self.leader.acting_for(access_key), is_gateway: true, ..self.clone() }
    }

    /// A session that shares all state with this one, and remembers its own unanswered changes.
    pub(crate) fn remembering(&self) -> Self {
        Self { doubts: Some(Arc::default()), ..self.clone() }
    }

    /// A session that shares all state with this one, and works for one party of a gateway.
    pub(crate) fn serving(&self, party: Party, access_key: Option<&str>) -> Self {
        let session = access_key.map_or_else(|| self.clone(), |key| self.acting_for(key));
        Self { party: Some(party), ..session }
    }

    /// Waits until the link has room for a stripe, as [`Link::enter`] does. A gateway does not wait here, since one queue for all
    /// its tenants would be unfair. Its memory bounds its stripes.
    pub(crate) async fn enter_link(
        &self,
        direction: Direction,
        bytes: usize,
        timeout: Duration,
        note_progress: impl Fn(),
    ) -> InFlight<E::Clock> {
        if self.party.is_some() {
            return InFlight::uncounted(self.env.clock().now());
        }
        self.link.enter(direction, bytes as u64, timeout, note_progress).await
    }

    /// Asks the metadata service, within `Options::timeout`.
    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, Error> {
        self.ask_within(request, self.limit(None)).await
    }

    /// Asks the metadata service.
    pub(crate) async fn ask_within<R: Request>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, Error> {
        let (_turn, left) = self.take_turn(timeout).await?;
        self.leader.ask(request, left).await.map_err(|error| Error::of_call(R::NAME, error))
    }

    /// Waits until a gateway's party may call the metadata service. Also returns the rest of the timeout.
    async fn take_turn(&self, timeout: Duration) -> Result<(Option<Permit>, Duration), Error> {
        let Some(party) = &self.party else { return Ok((None, timeout)) };
        if let Some(turn) = self.calls.try_take(party, 1) {
            return Ok((Some(turn), timeout));
        }
        let clock = self.env.clock();
        let began = clock.now();
        let turn = clock.timeout(timeout, self.calls.take(party, 1)).await;
        let waited = clock.now().since(began);
        self.local.load().add(party, 0, 0, waited);
        let text = "too many requests of the tenant wait for the metadata service: send fewer at a time";
        let turn = turn.map_err(|_| Error::Refused(Failure::new(ErrorCode::Overloaded, text)))?;
        Ok((Some(turn), timeout.saturating_sub(waited)))
    }

    /// Notes a request that shows objects to the caller.
    pub(crate) fn note_read(&self, request: &impl Request) {
        if let Some(doubts) = &self.doubts {
            doubts.note_read(request);
        }
    }

    /// Asks the metadata service for an object.
    pub(crate) async fn look_up(
        &self,
        get: wire::GetObject,
        timeout: Duration,
    ) -> Result<wire::GetObjectReply, Error> {
        self.note_read(&get);
        if !self.is_gateway {
            return self.ask_within(get, timeout).await;
        }
        self.lookups.ask(get, timeout).await.map_err(|error| Error::of_call(wire::GetObject::NAME, error))
    }

    /// Asks the metadata servers for their cluster. From then on, this process belongs to that cluster.
    pub(crate) async fn cluster_info(&self) -> Result<wire::ClusterInfoReply, Error> {
        let info = self.ask_within(wire::ClusterInfo {}, self.options.timeout).await?;
        if !info.cluster_id.is_empty() {
            let cluster = ClusterId::from_wire(&info.cluster_id)?;
            self.local.join(cluster).map_err(Error::Refused)?;
        }
        Ok(info)
    }

    /// Returns the current places of the group's slots.
    pub(crate) async fn placement(&self, group: GroupId, timeout: Duration) -> Result<Group, Error> {
        let reply = self.ask_within(wire::GetPlacement { group: group.0 }, timeout).await?;
        let placement = reply.placement.ok_or_else(|| Error::odd_reply("get-placement"))?;
        Ok(Group::parse(placement)?)
    }

    /// The time limit of an operation: the limit `asked`, or the default. The limit is never more than a server
    /// accepts.
    pub(crate) fn limit(&self, asked: Option<Duration>) -> Duration {
        asked.unwrap_or(self.options.timeout).min(Duration::from_millis(limits::TIMEOUT_MS_MAX))
    }

    pub(crate) fn command_id(&self) -> CommandId {
        CommandId::new(self.leader.cluster_now(), self.env.rng().u128())
    }

    pub(crate) fn extent_id(&self, granted: Timestamp) -> ExtentId {
        // Of the 80 bits behind the time, 24 count and 56 are random.
        let count = self.extents_begun.fetch_add(1, Ordering::Relaxed);
        ExtentId::new(granted, (u128::from(count) << 56) | (self.env.rng().u128() >> 72))
    }

    pub(crate) fn is_suspect(&self, place: &SlotPlace) -> bool {
        let now = self.env.clock().now();
        self.suspects().suspect(place, now)
    }

    pub(crate) fn has_failed(&self, place: &SlotPlace) -> bool {
        let now = self.env.clock().now();
        self.suspects().failed(place, now)
    }

    pub(crate) fn failed_disks(&self) -> Vec<u32> {
        let now = self.env.clock().now();
        self.suspects().failed_disks(now)
    }

    /// Marks the place of a failed call as failed or as slow, depending on the error.
    pub(crate) fn note_failure(&self, place: &SlotPlace, error: &CallError) {
        let now = self.env.clock().now();
        match error {
            CallError::Net { error: NetError::Reset, .. } => self.suspects().disk_slow(place.disk, now),
            CallError::Net { .. } | CallError::TimedOut { .. } => {
                let mut suspects = self.suspects();
                suspects.disk_failed(place.disk, now);
                suspects.address_failed(&place.address, now);
            }
            CallError::Failed(failure) => match failure.code {
                ErrorCode::DiskFull | ErrorCode::DiskFailed => self.suspects().disk_failed(place.disk, now),
                ErrorCode::VersionMismatch | ErrorCode::WrongCluster => {
                    self.suspects().address_failed(&place.address, now);
                }
                ErrorCode::Overloaded | ErrorCode::Unavailable | ErrorCode::DeadlineExceeded => {
                    self.suspects().disk_slow(place.disk, now);
                }
                _ => {}
            },
        }
    }

    pub(crate) fn note_slow(&self, place: &SlotPlace) {
        let now = self.env.clock().now();
        self.suspects().disk_slow(place.disk, now);
    }

    pub(crate) fn latencies(&self) -> LockGuard<'_, Latencies> {
        self.latencies.lock()
    }

    pub(crate) fn leases(&self) -> LockGuard<'_, WriteLeases> {
        self.leases.lock()
    }

    pub(crate) fn suspects(&self) -> LockGuard<'_, Suspects> {
        self.suspects.lock()
    }
}
