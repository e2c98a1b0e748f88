//! The network between all hosts: links, listeners, connections, and their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::conn::{Conn, Side, StreamId};
use super::faults::{Direction, Link, NetFaults, Tap};
use super::listener::Inbox;
use super::wait::STALLED;
use crate::host::{Death, HostId, Life};
use crate::rng::Stream;
use crate::world::{World, lock, time_for};

/// A connection without received data for this time is lost, as `os` configures quinn.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest interval between two messages on a connection.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The longest time until lost data is sent again, once the link works.
const RESEND_MAX: Duration = Duration::from_secs(1);
/// The approximate maximum of a round trip.
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// How often an end of a broken connection notices the loss immediately, in a million.
const PROMPT_PPM: u32 = 600_000;
/// How often a restarted listener tells an old peer that its connection is gone, in a million.
const STATELESS_RESET_PPM: u32 = 750_000;
/// The first port that the system assigns automatically.
const FIRST_FREE_PORT: u16 = 40_000;

/// The network of a world.
pub struct Network {
    stream: Stream,
    wire: Mutex<Wire>,
    registry: Mutex<Registry>,
    messages: AtomicU64,
}

#[derive(Default)]
struct Wire {
    faults: NetFaults,
    /// All links that are slow or cut.
    links: BTreeMap<(HostId, HostId), LinkState>,
    cuts: u64,
    has_tcp: bool,
    tap: Option<Arc<dyn Tap>>,
    second_tap: Option<Arc<dyn Tap>>,
    /// The hosts whose bandwidth is limited.
    ports: BTreeMap<HostId, Port>,
    /// The rack of each host that is behind an uplink.
    racks: BTreeMap<HostId, u32>,
    uplinks: BTreeMap<u32, Port>,
    sites: Sites,
}

/// The sites of the hosts, and the links between them. A host without a site is close to all others.
#[derive(Default)]
struct Sites {
    of_hosts: BTreeMap<HostId, u32>,
    delay_us: u64,
    bytes_per_s: u64,
    /// By the sending and the receiving site.
    links: BTreeMap<(u32, u32), Port>,
    carried_bytes: u64,
}

impl Sites {
    /// The sites of two hosts, if they differ.
    fn between(&self, from: HostId, to: HostId) -> Option<(u32, u32)> {
        let ends = (*self.of_hosts.get(&from)?, *self.of_hosts.get(&to)?);
        (ends.0 != ends.1).then_some(ends)
    }
}

/// The network port of a host, or the uplink of a rack. Each direction carries one write at a time.
struct Port {
    bytes_per_s: u64,
    /// Until when the port sends, and until when it receives.
    busy_until: [Duration; 2],
}

impl Port {
    fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, busy_until: [Duration::ZERO; 2] }
    }

    /// The time at which bytes that come now have passed.
    fn carry(&mut self, direction: usize, bytes: u64, now: Duration) -> Duration {
        let busy_until = &mut self.busy_until[direction];
        *busy_until = (*busy_until).max(now) + time_for(bytes, self.bytes_per_s);
        *busy_until
    }
}

struct LinkState {
    link: Link,
    /// The number of the cut.
    cut: u64,
}

#[derive(Default)]
struct Registry {
    next_conn: u64,
    conns: BTreeMap<u64, Weak<Conn>>,
    listeners: BTreeMap<(HostId, u16), Weak<Inbox>>,
    next_pause: u64,
    pauses: BTreeMap<HostId, u64>,
    /// Machines whose kernels answer for their last dead process.
    refusing: BTreeSet<HostId>,
    /// Machines that drop the packets of incoming connections.
    firewalled: BTreeSet<HostId>,
}

/// The random decisions about a write, made before it is sent.
pub(super) struct WriteDraws {
    /// The taps, in the order in which they see the write.
    pub(super) taps: [Option<Arc<dyn Tap>>; 2],
    pub(super) breaks: bool,
    pub(super) splits: bool,
}

impl Network {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, wire: Mutex::default(), registry: Mutex::default(), messages: AtomicU64::new(0) }
    }

    /// Sets the behaviour of the network.
    pub fn configure(&self, faults: NetFaults) {
        lock(&self.wire).faults = faults;
    }

    /// Sets whether connections behave as with TCP: the machine of a dead process closes them and refuses new ones, and unread
    /// streams leave a part of the window free.
    pub fn set_tcp(&self, has_tcp: bool) {
        lock(&self.wire).has_tcp = has_tcp;
    }

    pub(super) fn has_tcp(&self) -> bool {
        lock(&self.wire).has_tcp
    }

    /// Limits the rate at which a host sends, and the rate at which it receives.
    pub fn set_bandwidth(&self, host: HostId, bytes_per_s: u64) {
        lock(&self.wire).ports.insert(host, Port::new(bytes_per_s));
    }

    /// Puts a host into a rack, whose hosts share an uplink for their traffic with all other hosts.
    pub fn set_rack(&self, host: HostId, rack: u32, uplink_bytes_per_s: u64) {
        let mut wire = lock(&self.wire);
        wire.racks.insert(host, rack);
        wire.uplinks.insert(rack, Port::new(uplink_bytes_per_s));
    }

    /// Puts a host at a site. Each pair of sites has a link with this delay and this rate in each direction.
    pub fn set_site(&self, host: HostId, site: u32, delay_us: u64, bytes_per_s: u64) {
        let sites = &mut lock(&self.wire).sites;
        sites.of_hosts.insert(host, site);
        sites.delay_us = delay_us;
        sites.bytes_per_s = bytes_per_s;
    }

    /// The hosts at a site.
    pub fn hosts_at(&self, site: u32) -> Vec<HostId> {
        lock(&self.wire).sites.of_hosts.iter().filter(|(_, at)| **at == site).map(|(host, _)| *host).collect()
    }

    /// The bytes that all links between sites have carried so far.
    pub fn bytes_between_sites(&self) -> u64 {
        lock(&self.wire).sites.carried_bytes
    }

    /// The time at which bytes that are sent now have passed the ports of both hosts, and the uplinks between them.
    pub(super) fn carry(&self, from: HostId, to: HostId, bytes: u64, now: Duration) -> Duration {
        let Wire { ports, racks, uplinks, sites, .. } = &mut *lock(&self.wire);
        let mut passed = now;
        if let Some(ends) = sites.between(from, to) {
            sites.carried_bytes += bytes;
            let rate = sites.bytes_per_s;
            passed = sites.links.entry(ends).or_insert_with(|| Port::new(rate)).carry(0, bytes, now);
        }
        for (direction, host) in [from, to].into_iter().enumerate().filter(|_| from != to) {
            let rack = racks.get(&host).filter(|_| racks.get(&from) != racks.get(&to));
            for port in ports.get_mut(&host).into_iter().chain(rack.and_then(|rack| uplinks.get_mut(rack))) {
                passed = passed.max(port.carry(direction, bytes, now));
            }
        }
        passed
    }

    /// The present behaviour of the network.
    pub fn faults(&self) -> NetFaults {
        lock(&self.wire).faults
    }

    /// Sets the tap, which observes each write.
    pub fn set_tap(&self, tap: Option<Arc<dyn Tap>>) {
        let before = std::mem::replace(&mut lock(&self.wire).tap, tap);
        drop(before);
    }

    /// Sets a further tap, which observes each write as the first one has let it pass.
    pub fn set_second_tap(&self, tap: Option<Arc<dyn Tap>>) {
        let before = std::mem::replace(&mut lock(&self.wire).second_tap, tap);
        drop(before);
    }

    /// Lets the writes arrive that a tap has held up. Nothing happens if their connection is gone.
    pub fn release(&self, held: Direction) {
        let conn = lock(&self.registry).conns.get(&held.connection).and_then(Weak::upgrade);
        let Some(conn) = conn else { return };
        let stream = StreamId(held.stream);
        let writer = if held.is_from_opener { stream.opener() } else { stream.opener().other() };
        conn.release(writer, stream);
    }

    /// Changes the link from one host to another.
    ///
    /// Data sent over a cut link waits, and arrives some time after the link works again. If a connection receives
    /// nothing in one direction for 5 s, it is lost, and each side notices this at a different time.
    pub fn set_link(&self, from: HostId, to: HostId, link: Link) {
        let (before, cut) = {
            let mut wire = lock(&self.wire);
            let before = wire.links.get(&(from, to)).map_or(Link::Up, |state| state.link);
            wire.cuts += 1;
            let cut = wire.cuts;
            match link {
                Link::Up => wire.links.remove(&(from, to)),
                // A continuing cut keeps its number.
                Link::Cut if before == Link::Cut => None,
                link => wire.links.insert((from, to), LinkState { link, cut }),
            };
            (before, cut)
        };
        for (conn, side) in
            self.conns_of(from).into_iter().filter(|(conn, side)| conn.host(side.other()) == to)
        {
            match (before == Link::Cut, link == Link::Cut) {
                (false, true) => conn.link_cut(side, cut),
                (true, false) => conn.link_healed(side),
                _ => {}
            }
        }
    }

    /// While a machine is behind a firewall, no connection to it succeeds, and the existing ones break. Its own connections work.
    pub fn set_firewall(&self, host: HostId, is_on: bool) {
        if !is_on {
            lock(&self.registry).firewalled.remove(&host);
            return;
        }
        lock(&self.registry).firewalled.insert(host);
        for (conn, _) in self.conns_of(host).iter().filter(|(_, side)| *side == Side::Listening) {
            self.break_one(conn);
        }
    }

    pub(super) fn has_firewall(&self, host: HostId) -> bool {
        lock(&self.registry).firewalled.contains(&host)
    }

    /// The link from one host to another.
    pub fn link(&self, from: HostId, to: HostId) -> Link {
        lock(&self.wire).links.get(&(from, to)).map_or(Link::Up, |state| state.link)
    }

    /// Restores all links.
    pub fn heal(&self) {
        let links: Vec<_> = lock(&self.wire).links.keys().copied().collect();
        for (from, to) in links {
            self.set_link(from, to, Link::Up);
        }
    }

    /// Breaks all connections between two hosts. Each side notices this at a different time, up to seconds apart.
    pub fn break_connections(&self, a: HostId, b: HostId) {
        for (conn, side) in self.conns_of(a) {
            if conn.host(side.other()) == b {
                self.break_one(&conn);
            }
        }
    }

    /// Number of connections, including half-open ones.
    pub fn connections(&self) -> usize {
        lock(&self.registry).conns.len()
    }

    pub(super) fn break_one(&self, conn: &Arc<Conn>) {
        let now = conn.world().now();
        let learns = Side::BOTH.map(|_| {
            Some(if self.stream.chance(PROMPT_PPM) {
                self.later(now, ROUND_TRIP)
            } else {
                self.later(now, IDLE_TIMEOUT)
            })
        });
        conn.sever(self.later(now, ROUND_TRIP), learns, "reset by the network");
    }

    /// Handles the death of a process. Its peers notice it after the idle timeout, when its successor listens, or when its
    /// machine closes the TCP connections.
    pub(crate) fn host_died(&self, world: &World, host: HostId, death: Death) {
        let kernel_answers = self.has_tcp() && death == Death::Process;
        {
            let mut registry = lock(&self.registry);
            registry.pauses.remove(&host);
            registry.refusing.remove(&host);
            registry.refusing.extend(kernel_answers.then_some(host));
        }
        let now = world.now();
        for (conn, side) in self.conns_of(host) {
            if !conn.life(side).is_alive() {
                let closed =
                    if kernel_answers { self.transit(host, conn.host(side.other()), now) } else { STALLED };
                let mut learns = [None; 2];
                learns[side.other().index()] = Some(self.silence(now).min(closed));
                let reason =
                    if closed == STALLED { "no sign of life" } else { "the peer has ended or restarted" };
                conn.sever(self.later(now, ROUND_TRIP), learns, reason);
            }
        }
    }

    /// The time at which `from` learns that no process listens at the address; none if one does, or if no such answer comes.
    pub(super) fn refusal(&self, from: HostId, to: HostId, port: u16, now: Duration) -> Option<Duration> {
        let is_refusing = lock(&self.registry).refusing.contains(&to);
        let round_trip = || self.transit(to, from, self.transit(from, to, now));
        (is_refusing && self.inbox(to, port).is_none()).then(round_trip).filter(|at| *at != STALLED)
    }

    /// Handles the pause of a process. If it lasts longer than the idle timeout, the peers close its connections.
    pub(crate) fn host_paused(&self, host: HostId) {
        let pause = {
            let mut registry = lock(&self.registry);
            if registry.pauses.contains_key(&host) {
                return;
            }
            registry.next_pause += 1;
            let pause = registry.next_pause;
            registry.pauses.insert(host, pause);
            pause
        };
        for (conn, side) in self.conns_of(host) {
            let world = conn.world().clone();
            world.clone().spawn("net.idle", async move {
                world.sleep(IDLE_TIMEOUT).await;
                let network = world.network();
                if lock(&network.registry).pauses.get(&host) == Some(&pause) {
                    let mut learns = [None; 2];
                    learns[side.other().index()] = Some(network.soon(world.now()));
                    conn.sever(world.now(), learns, "no sign of life");
                }
            });
        }
    }

    /// Handles the end of a pause. The process then notices which of its connections are lost.
    pub(crate) fn host_resumed(&self, host: HostId) {
        lock(&self.registry).pauses.remove(&host);
        for (conn, side) in self.conns_of(host).into_iter().filter(|(conn, side)| conn.is_unaware(*side)) {
            let now = conn.world().now();
            let limit = if self.stream.chance(PROMPT_PPM) { ROUND_TRIP } else { IDLE_TIMEOUT };
            conn.lose(side, self.later(now, limit), "no sign of life");
        }
    }

    /// A new process listens at the address of an earlier one. It can tell the peers of the earlier process that their
    /// connections are gone (RFC 9000, section 10.3).
    fn reset_predecessors(&self, life: &Life, port: u16) {
        let now = life.world().now();
        for (conn, side) in self.conns_of(life.host.id()) {
            let was_ours = side == Side::Listening && conn.port() == port && !conn.life(side).is_alive();
            if was_ours && self.stream.chance(STATELESS_RESET_PPM) {
                let at = self.later(now, KEEP_ALIVE) + ROUND_TRIP;
                conn.lose(side.other(), at, "the peer has restarted");
                life.world().probe("a restarted listener reset its predecessor's connection");
            }
        }
    }

    /// The arrival time of data that is sent now. [`STALLED`] if the link is cut.
    pub(super) fn transit(&self, from: HostId, to: HostId, now: Duration) -> Duration {
        let (faults, extra_us) = {
            let wire = lock(&self.wire);
            let link = if wire.links.is_empty() || from == to { None } else { wire.links.get(&(from, to)) };
            let distance_us = wire.sites.between(from, to).map_or(0, |_| wire.sites.delay_us);
            match link.map(|state| state.link) {
                Some(Link::Cut) => return STALLED,
                Some(Link::Slow { extra_us }) => (wire.faults, extra_us.saturating_add(distance_us)),
                Some(Link::Up) | None => (wire.faults, distance_us),
            }
        };
        let (low, high) = faults.latency_us;
        let mut us = self.stream.between(low, high).saturating_add(extra_us);
        if faults.spike_ppm > 0 && self.stream.chance(faults.spike_ppm) {
            let (low, high) = faults.spike_us;
            us = us.saturating_add(self.stream.between(low, high));
        }
        // At least 1 µs, because data must not arrive before the sender continues.
        now.saturating_add(Duration::from_micros(us.max(1)))
    }

    /// The number of the present cut of a link. `None` if the link is not cut.
    pub(super) fn cut_of(&self, from: HostId, to: HostId) -> Option<u64> {
        let wire = lock(&self.wire);
        wire.links.get(&(from, to)).filter(|state| state.link == Link::Cut).map(|state| state.cut)
    }

    /// Number of writes on all connections so far.
    pub fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// Number of unread bytes on all existing connections.
    pub fn unread_bytes(&self) -> u64 {
        let conns: Vec<Arc<Conn>> = lock(&self.registry).conns.values().filter_map(Weak::upgrade).collect();
        conns.iter().map(|conn| conn.unread_bytes()).sum()
    }

    pub(super) fn fate(&self) -> WriteDraws {
        self.messages.fetch_add(1, Ordering::Relaxed);
        let (taps, reset_ppm, split_ppm) = {
            let wire = lock(&self.wire);
            ([wire.tap.clone(), wire.second_tap.clone()], wire.faults.reset_ppm, wire.faults.split_ppm)
        };
        let chance = |ppm| ppm > 0 && self.stream.chance(ppm);
        WriteDraws { taps, breaks: chance(reset_ppm), splits: chance(split_ppm) }
    }

    /// A random time, at most `within` after `now`.
    pub(super) fn later(&self, now: Duration, within: Duration) -> Duration {
        let us = u64::try_from(within.as_micros()).unwrap_or(u64::MAX);
        now + Duration::from_micros(self.stream.between(1, us))
    }

    /// The time at which a peer detects the idle timeout. The last packet may have been received or sent up to one keep-alive
    /// interval later.
    pub(super) fn soon(&self, now: Duration) -> Duration {
        self.later(now, KEEP_ALIVE)
    }

    /// The time at which a peer that receives nothing from now on closes the connection.
    pub(super) fn silence(&self, now: Duration) -> Duration {
        self.soon(now + IDLE_TIMEOUT)
    }

    /// The time at which data is sent again after a delay of `held_up`. The pauses between attempts grow.
    pub(super) fn resent(&self, now: Duration, held_up: Duration) -> Duration {
        self.later(now, held_up.min(RESEND_MAX))
    }

    /// A random position from 1 to `length` at which data is split.
    pub(super) fn cut_point(&self, length: usize) -> usize {
        self.stream.index(length) + 1
    }

    pub(super) fn chance(&self, ppm: u32) -> bool {
        self.stream.chance(ppm)
    }

    fn conns_of(&self, host: HostId) -> Vec<(Arc<Conn>, Side)> {
        let conns: Vec<_> = lock(&self.registry).conns.values().filter_map(Weak::upgrade).collect();
        let sides = |conn: Arc<Conn>| Side::BOTH.map(|side| (conn.clone(), side));
        conns.into_iter().flat_map(sides).filter(|(conn, side)| conn.host(*side) == host).collect()
    }

    pub(super) fn new_conn(&self, lives: [Life; 2], port: u16) -> Arc<Conn> {
        let mut registry = lock(&self.registry);
        registry.next_conn += 1;
        let conn = Arc::new(Conn::new(registry.next_conn, lives, port));
        registry.conns.insert(conn.id(), Arc::downgrade(&conn));
        conn
    }

    pub(super) fn forget(&self, conn: u64) {
        lock(&self.registry).conns.remove(&conn);
    }

    /// The listener of a living process at an address.
    pub(super) fn inbox(&self, host: HostId, port: u16) -> Option<Arc<Inbox>> {
        let inbox = lock(&self.registry).listeners.get(&(host, port)).and_then(Weak::upgrade);
        inbox.filter(|inbox| inbox.is_open())
    }

    /// Reserves a port, or any free one if `port` is 0. `None` if the port is in use.
    pub(super) fn bind(&self, life: &Life, port: u16) -> Option<Arc<Inbox>> {
        let host = life.host.id();
        let port = match port {
            0 => (FIRST_FREE_PORT..).find(|port| self.inbox(host, *port).is_none())?,
            port if self.inbox(host, port).is_some() => return None,
            port => port,
        };
        let inbox = Arc::new(Inbox::new(life.clone(), port));
        let before = lock(&self.registry).listeners.insert((host, port), Arc::downgrade(&inbox));
        drop(before);
        self.reset_predecessors(life, port);
        Some(inbox)
    }
}
