//! The connections of a server, and the choice of the one that has to go when the server is full.
//!
//! Connections that never had an admitted request go first, so that strangers do not push out the idle connections of known
//! clients. A connection with an admitted request stays, because the service limits those requests itself. It is evicted only as a
//! last resort, if its other streams take places without being admitted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::Lock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// A new connection has this time to send a request before it can be evicted. A longer time would let silent clients slow down the
/// acceptance of all others.
const NEW_FOR: Duration = Duration::from_millis(500);
/// The service has this time to admit the first request of a connection.
const ADMISSION_TIME: Duration = Duration::from_secs(5);
/// After a request, a connection has this time to deliver the answer and to begin the next request.
const USED_FOR: Duration = Duration::from_millis(200);
/// Time between two attempts to make room.
const RETRY: Duration = Duration::from_millis(20);
/// Known connections are evicted only while strangers have less than this fraction of the places.
const STRANGERS_FRACTION: usize = 8;

/// All connections of a server. Clones are the same table.
#[derive(Clone)]
pub(super) struct Table(Arc<Lock<State>>);

#[derive(Default)]
struct State {
    places_max: usize,
    /// The sum of [`Entry::places`].
    places: usize,
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
    /// Connections that never had an admitted request, the oldest first.
    strangers: BTreeSet<(Instant, u64)>,
    /// Connections that had an admitted request and have none now, the longest unused first.
    known: BTreeSet<(Instant, u64)>,
}

struct Entry {
    requests: usize,
    admitted: usize,
    has_asked: bool,
    /// The time from which the connection can be evicted while it has no admitted request.
    protected_until: Instant,
    /// When the connection was accepted, or its last request ended.
    idle_since: Instant,
    evicted: Arc<Notify>,
}

impl Entry {
    fn places(&self) -> usize {
        self.requests.max(1)
    }
}

/// The place of one connection. Dropping it frees the place.
pub(super) struct Place {
    table: Table,
    id: u64,
    evicted: Arc<Notify>,
}

impl Table {
    pub(super) fn new(places_max: usize) -> Self {
        Self(Arc::new(Lock::new(State { places_max, ..State::default() })))
    }

    /// Waits until there is a place for a new connection.
    pub(super) async fn enter(&self) -> Place {
        while !self.0.lock().make_room(1) {
            sleep(RETRY).await;
        }
        let (mut state, now, evicted) = (self.0.lock(), Instant::now(), Arc::new(Notify::new()));
        state.last_id += 1;
        state.places += 1;
        let id = state.last_id;
        let entry = Entry {
            requests: 0,
            admitted: 0,
            has_asked: false,
            protected_until: now + NEW_FOR,
            idle_since: now,
            evicted: evicted.clone(),
        };
        state.entries.insert(id, entry);
        state.strangers.insert((now + NEW_FOR, id));
        Place { table: self.clone(), id, evicted }
    }

    /// Evicts one connection, if any may be evicted.
    pub(super) fn evict(&self) {
        self.0.lock().evict();
    }
}

impl State {
    fn make_room(&mut self, places: usize) -> bool {
        while self.places + places > self.places_max {
            if !self.evict() {
                return false;
            }
        }
        true
    }

    fn evict(&mut self) -> bool {
        let has_many_strangers = self.strangers.len() > self.places_max / STRANGERS_FRACTION;
        let is_due = |(until, _): &&(Instant, u64)| *until <= Instant::now();
        let stranger = self.strangers.first().filter(is_due).map(|(_, id)| *id);
        let known = || self.known.first().filter(is_due).map(|(_, id)| *id);
        let greediest = || {
            let mixed =
                self.entries.iter().filter(|(_, entry)| (1..entry.requests).contains(&entry.admitted));
            mixed.max_by_key(|(_, entry)| entry.requests - entry.admitted).map(|(id, _)| *id)
        };
        let victim = if has_many_strangers { stranger } else { known().or(stranger).or_else(greediest) };
        victim.and_then(|id| self.remove(id)).map(|entry| entry.evicted.notify_one()).is_some()
    }

    /// Changes the end of a connection's protection, if it is a stranger.
    fn protect_stranger(&mut self, id: u64, change: impl FnOnce(Instant) -> Instant) {
        if let Some(entry) = self.entries.get_mut(&id)
            && self.strangers.remove(&(entry.protected_until, id))
        {
            entry.protected_until = change(entry.protected_until);
            self.strangers.insert((entry.protected_until, id));
        }
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.places -= entry.places();
        self.strangers.remove(&(entry.protected_until, id));
        self.known.remove(&(entry.protected_until, id));
        Some(entry)
    }
}

impl Place {
    /// Ends when the connection has to make room for another one.
    pub(super) async fn evicted(&self) {
        self.evicted.notified().await;
    }

    /// For how long the connection has had no request.
    pub(super) fn idle_for(&self) -> Duration {
        let state = self.table.0.lock();
        let idle = state.entries.get(&self.id).filter(|entry| entry.requests == 0);
        idle.map_or(Duration::ZERO, |entry| entry.idle_since.elapsed())
    }

    pub(super) fn begin_request(&self) {
        let state = &mut *self.table.0.lock();
        let Some(entry) = state.entries.get_mut(&self.id) else { return };
        entry.requests += 1;
        if entry.requests > 1 {
            state.places += 1;
            state.make_room(0);
        } else if !std::mem::replace(&mut entry.has_asked, true) {
            state.protect_stranger(self.id, |_| Instant::now() + ADMISSION_TIME);
        }
    }

    pub(super) fn admit_request(&self) {
        let state = &mut *self.table.0.lock();
        let Some(entry) = state.entries.get_mut(&self.id) else { return };
        entry.admitted += 1;
        state.strangers.remove(&(entry.protected_until, self.id));
        state.known.remove(&(entry.protected_until, self.id));
    }

    /// Notes that a request was answered without being admitted. A stranger then loses the protection of a new connection.
    pub(super) fn refuse_request(&self) {
        self.table.0.lock().protect_stranger(self.id, |until| until.min(Instant::now() + USED_FOR));
    }

    pub(super) fn end_request(&self, was_admitted: bool) {
        let state = &mut *self.table.0.lock();
        let Some(entry) = state.entries.get_mut(&self.id) else { return };
        state.places -= usize::from(entry.requests > 1);
        entry.requests -= 1;
        entry.idle_since = Instant::now();
        entry.admitted -= usize::from(was_admitted);
        if was_admitted && entry.admitted == 0 {
            entry.protected_until = entry.idle_since + USED_FOR;
            state.known.insert((entry.protected_until, self.id));
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.table.0.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn is_evicted(place: &Place) -> bool {
        place.evicted().now_or_never().is_some()
    }

    /// Strangers make room first, then idle known connections. A connection with an admitted request stays.
    #[tokio::test(start_paused = true)]
    async fn strangers_go_first() {
        let table = Table::new(3);
        let (busy, known, stranger) = (table.enter().await, table.enter().await, table.enter().await);
        for place in [&busy, &known] {
            place.begin_request();
            place.admit_request();
        }
        known.end_request(true);
        stranger.begin_request();
        let fourth = table.enter().await;
        assert_eq!([&busy, &known, &stranger].map(is_evicted), [false, false, true]);
        fourth.begin_request();
        fourth.admit_request();
        let fifth = table.enter().await;
        assert_eq!([&busy, &known].map(is_evicted), [false, true]);
        fifth.begin_request();
        fifth.admit_request();
        assert!(tokio::time::timeout(Duration::from_secs(60), table.enter()).await.is_err());
        stranger.end_request(false);
        drop((busy, known, stranger, fourth, fifth));
        assert_eq!(table.0.lock().places, 0);
    }

    /// One admitted request does not protect streams that fill the server.
    #[tokio::test(start_paused = true)]
    async fn unadmitted_streams_do_not_keep_places() {
        let table = Table::new(3);
        let greedy = table.enter().await;
        greedy.begin_request();
        greedy.admit_request();
        greedy.begin_request();
        greedy.begin_request();
        let _next = table.enter().await;
        assert!(is_evicted(&greedy));
    }

    /// A stranger that was refused goes before an older one that has not sent its request yet.
    #[tokio::test(start_paused = true)]
    async fn refused_strangers_go_before_new_ones() {
        let table = Table::new(2);
        let (new, refused) = (table.enter().await, table.enter().await);
        refused.refuse_request();
        let _next = table.enter().await;
        assert_eq!([&new, &refused].map(is_evicted), [false, true]);
    }

    /// The streams of one connection take a place each.
    #[tokio::test(start_paused = true)]
    async fn streams_take_places() {
        let table = Table::new(2);
        let (first, second) = (table.enter().await, table.enter().await);
        sleep(NEW_FOR).await;
        second.begin_request();
        assert!(!is_evicted(&first));
        second.begin_request();
        assert!(is_evicted(&first));
    }
}
