//! Fair shares of one resource, such as memory or places for requests.
//!
//! Nothing can be taken back from a party, so some of the resource has to stay free for the next one. A party gets more only while it
//! holds at most twice as much as stays free. So one party gets two thirds at most, the next one two thirds of the rest, and so on.
//! When requests wait, the next permit goes to the party that holds the least, and among equals to the one that has waited longest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::Party;
use crate::{Clock, Lock, Monotonic};

/// Requests do not wait behind transfers that have moved less than [`PROGRESS_BYTES`] in this time.
const STALLED_AFTER: Duration = Duration::from_secs(10);
const PROGRESS_BYTES: u64 = 16 << 10;
/// Time between two checks of the progress.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A limited resource. Clones share the same limit.
#[derive(Clone)]
pub struct FairSemaphore {
    capacity: u64,
    state: Arc<Lock<State>>,
}

struct State {
    free: u64,
    parties: BTreeMap<Party, Queue>,
    /// The parties with waiting requests. Only they are compared, so the lock is held briefly however many tenants are active.
    waiting: BTreeSet<Party>,
    /// Counts the grants and the parties that begin to wait, which orders the turns.
    turns: u64,
}

/// The requests of a party. A party without requests has no queue.
#[derive(Default)]
struct Queue {
    /// The amount that the party holds.
    taken: u64,
    waiting: VecDeque<(u64, oneshot::Sender<Permit>)>,
    /// The turn at which the party was last served, or began to wait.
    last_turn: u64,
    /// Bytes that the party's transfers have moved since `progressed`.
    moved_bytes: u64,
    progressed: Monotonic,
}

/// A request's share of a resource. Dropping it releases the share.
pub struct Permit {
    semaphore: FairSemaphore,
    party: Party,
    amount: u64,
}

impl FairSemaphore {
    /// A resource of which nothing is taken.
    pub fn new(capacity: u64) -> Self {
        let state = State { free: capacity, parties: BTreeMap::new(), waiting: BTreeSet::new(), turns: 0 };
        Self { capacity, state: Arc::new(Lock::new(state)) }
    }

    /// The whole resource. A request for more gets this amount, and so runs alone.
    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Whether a party that holds nothing would get this amount now.
    pub fn has_capacity(&self, amount: u64) -> bool {
        self.state.lock().free >= amount
    }

    /// The amount that the party holds.
    pub fn taken_by(&self, party: &Party) -> u64 {
        self.state.lock().parties.get(party).map_or(0, |queue| queue.taken)
    }

    /// Takes the amount if the party's share allows it now, and no request waits.
    pub fn try_take(&self, party: &Party, amount: u64) -> Option<Permit> {
        let amount = amount.min(self.capacity);
        let state = &mut *self.state.lock();
        let taken = state.parties.get(party).map_or(0, |queue| queue.taken);
        if !state.waiting.is_empty() || !is_fair(taken, amount, state.free) {
            return None;
        }
        Some(self.grant(state, party, amount))
    }

    /// Takes the amount if it is free, whatever the party holds and whoever waits. This is for a request that holds a permit already,
    /// and cannot end without more. If many such requests waited for their turn, they would wait for each other.
    pub fn take_out_of_turn(&self, party: &Party, amount: u64) -> Option<Permit> {
        let state = &mut *self.state.lock();
        (amount <= state.free).then(|| self.grant(state, party, amount))
    }

    /// Waits for the amount. Dropping the future gives up the place in the queue.
    pub async fn take(&self, party: &Party, amount: u64) -> Permit {
        match self.try_take(party, amount) {
            Some(permit) => permit,
            None => self.queue(party, amount).granted().await,
        }
    }

    /// Waits for the amount, at most for `patience`. Gives up at once when the party's own transfers have
    /// [stalled](Permit::note_progress).
    pub async fn take_within(
        &self,
        clock: &impl Clock,
        patience: Duration,
        party: &Party,
        amount: u64,
    ) -> Option<Permit> {
        if let Some(permit) = self.try_take(party, amount) {
            return Some(permit);
        }
        let (mut waiter, deadline) = (self.queue(party, amount), clock.now().after(patience));
        if let Ok(permit) = waiter.permit.try_recv() {
            return Some(permit);
        }
        while clock.now() < deadline && !self.has_stalled(party, clock.now()) {
            if let Ok(permit) = clock.timeout(CHECK_EVERY, waiter.granted()).await {
                return Some(permit);
            }
        }
        None
    }

    fn grant(&self, state: &mut State, party: &Party, amount: u64) -> Permit {
        let queue = state.parties.entry(party.clone()).or_default();
        state.free -= amount;
        state.turns += 1;
        queue.taken += amount;
        queue.last_turn = state.turns;
        queue.moved_bytes = PROGRESS_BYTES;
        Permit { semaphore: self.clone(), party: party.clone(), amount }
    }

    fn has_stalled(&self, party: &Party, now: Monotonic) -> bool {
        let mut state = self.state.lock();
        let Some(queue) = state.parties.get_mut(party) else { return false };
        if queue.moved_bytes >= PROGRESS_BYTES {
            (queue.moved_bytes, queue.progressed) = (0, now);
        }
        queue.taken > 0 && now.since(queue.progressed) >= STALLED_AFTER
    }

    fn queue(&self, party: &Party, amount: u64) -> Waiter {
        let (sender, permit) = oneshot::channel();
        {
            let state = &mut *self.state.lock();
            let queue = state.parties.entry(party.clone()).or_default();
            queue.waiting.push_back((amount.min(self.capacity), sender));
            if state.waiting.insert(party.clone()) {
                state.turns += 1;
                queue.last_turn = state.turns;
            }
        }
        self.give();
        Waiter { semaphore: self.clone(), permit }
    }

    /// Grants permits to waiting requests while capacity is free.
    fn give(&self) {
        while let Some((sender, permit)) = self.next() {
            // If the request is gone, the permit is dropped, which releases it again.
            drop(sender.send(permit));
        }
    }

    fn next(&self) -> Option<(oneshot::Sender<Permit>, Permit)> {
        let state = &mut *self.state.lock();
        let State { free, parties, waiting, .. } = state;
        waiting.retain(|party| {
            let Some(queue) = parties.get_mut(party) else { return false };
            while queue.waiting.front().is_some_and(|(_, sender)| sender.is_closed()) {
                queue.waiting.pop_front();
            }
            let waits = !queue.waiting.is_empty();
            if !waits && queue.taken == 0 {
                parties.remove(party);
            }
            waits
        });
        let rank = |party: &&Party| parties.get(party).map(|queue| (queue.taken, queue.last_turn));
        let party = waiting.iter().min_by_key(rank)?.clone();
        let queue = parties.get_mut(&party)?;
        // A large request is not overtaken. Otherwise it might wait for ever.
        queue.waiting.front().filter(|(amount, _)| is_fair(queue.taken, *amount, *free))?;
        let (amount, sender) = queue.waiting.pop_front()?;
        Some((sender, self.grant(state, &party, amount)))
    }

    fn release(&self, party: &Party, amount: u64) {
        let has_waiters = {
            let mut state = self.state.lock();
            state.free += amount;
            if let Some(queue) = state.parties.get_mut(party) {
                queue.taken = queue.taken.saturating_sub(amount);
                if queue.taken == 0 && queue.waiting.is_empty() {
                    state.parties.remove(party);
                }
            }
            !state.waiting.is_empty()
        };
        if has_waiters {
            self.give();
        }
    }
}

/// Whether a party that holds `taken` may have `amount` more.
fn is_fair(taken: u64, amount: u64, free: u64) -> bool {
    free.checked_sub(amount).is_some_and(|left| taken == 0 || (taken + amount).div_ceil(2) <= left)
}

/// A request in the queue of its party.
struct Waiter {
    semaphore: FairSemaphore,
    permit: oneshot::Receiver<Permit>,
}

impl Waiter {
    async fn granted(&mut self) -> Permit {
        match (&mut self.permit).await {
            Ok(permit) => permit,
            // The semaphore keeps the sender of each request that still waits.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Drop for Waiter {
    /// A large request that gives up may have held back smaller ones.
    fn drop(&mut self) {
        self.permit.close();
        self.semaphore.give();
    }
}

impl Permit {
    /// The amount that the permit holds.
    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// Adds another permit of the same party and semaphore to this one.
    pub fn merge(&mut self, mut other: Self) {
        assert!(Arc::ptr_eq(&self.semaphore.state, &other.semaphore.state), "permits of two semaphores");
        assert_eq!(self.party, other.party, "permits of two parties");
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Moves up to `amount` into a permit of its own. Dropping that one releases it.
    pub fn split_off(&mut self, amount: u64) -> Self {
        let amount = amount.min(self.amount);
        self.amount -= amount;
        Self { semaphore: self.semaphore.clone(), party: self.party.clone(), amount }
    }

    /// Notes that the transfer has moved these bytes.
    pub fn note_progress(&self, bytes: u64) {
        if let Some(queue) = self.semaphore.state.lock().parties.get_mut(&self.party) {
            queue.moved_bytes = queue.moved_bytes.saturating_add(bytes);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.amount > 0 {
            self.semaphore.release(&self.party, self.amount);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn party(name: &str) -> Party {
        Party::Tenant(proto::TenantTag::of_text(name))
    }

    /// Parties that take all they can get leave something for the next one.
    #[test]
    fn no_party_takes_everything() {
        let semaphore = FairSemaphore::new(90);
        let all = |name: &str| std::iter::from_fn(|| semaphore.try_take(&party(name), 1)).collect::<Vec<_>>();
        let held = ["dijon", "beaune", "autun"].map(all);
        assert_eq!(held.each_ref().map(Vec::len), [60, 20, 6]);
        assert!(semaphore.has_capacity(4));
        drop(held);
        let state = semaphore.state.lock();
        assert_eq!((state.free, state.parties.len()), (90, 0));
    }

    /// A tenant with a thousand waiting requests does not delay another tenant, whose share grows as the first one releases permits.
    #[test]
    fn one_backup_does_not_starve_the_others() {
        let semaphore = FairSemaphore::new(6);
        let ask =
            |name: &str, count| (0..count).map(|_| semaphore.queue(&party(name), 1)).collect::<Vec<_>>();
        let granted = |waiting: &mut [Waiter]| -> Vec<Permit> {
            waiting.iter_mut().filter_map(|waiter| waiter.permit.try_recv().ok()).collect()
        };
        let (mut backup, mut other) = (ask("dijon", 1_000), ask("beaune", 10));
        let (mut of_backup, of_other) = (granted(&mut backup), granted(&mut other));
        assert_eq!((of_backup.len(), of_other.len()), (4, 1));
        of_backup.truncate(2);
        assert_eq!((granted(&mut backup).len(), granted(&mut other).len()), (0, 1));
    }

    /// A request that is dropped releases its share, whether it was waiting or not. A large request comes before small ones that arrived
    /// later.
    #[test]
    fn dropped_requests_release_their_share() {
        let (semaphore, dijon) = (FairSemaphore::new(8), party("dijon"));
        let small = semaphore.queue(&dijon, 1).permit.try_recv().unwrap();
        let (gone, mut large, mut later) =
            (semaphore.queue(&dijon, 8), semaphore.queue(&dijon, 8), semaphore.queue(&dijon, 1));
        drop(gone);
        assert!(large.permit.try_recv().is_err() && later.permit.try_recv().is_err());
        drop(small);
        let permit = large.permit.try_recv().unwrap();
        assert!(later.permit.try_recv().is_err());
        drop(permit);
        drop(later.permit.try_recv().unwrap());
        assert_eq!(semaphore.state.lock().free, 8);
    }

    /// Parties that hold nothing are served in turns, so the order of their names starves none of them.
    #[test]
    fn equal_parties_take_turns() {
        let semaphore = FairSemaphore::new(1);
        let mut held = semaphore.try_take(&party("first"), 1);
        let names = ["a", "a", "a", "b", "b", "c"];
        let mut waiters = names.map(|name| semaphore.queue(&party(name), 1));
        let mut served = String::new();
        for _ in names {
            drop(held.take());
            for (name, waiter) in names.iter().zip(&mut waiters) {
                if let Ok(permit) = waiter.permit.try_recv() {
                    held = Some(permit);
                    served += name;
                }
            }
        }
        assert_eq!(served, "abcaba");
    }

    /// A request that gives up lets those behind it pass, although no permit is released.
    #[test]
    fn a_request_that_gives_up_holds_back_nobody() {
        let semaphore = FairSemaphore::new(8);
        let _held = semaphore.try_take(&party("dijon"), 1).unwrap();
        let (large, mut small) = (semaphore.queue(&party("beaune"), 8), semaphore.queue(&party("autun"), 1));
        assert!(small.permit.try_recv().is_err());
        drop(large);
        assert!(small.permit.try_recv().is_ok());
    }

    /// Permits that are split and merged release what was taken, once.
    #[test]
    fn permits_change_their_size() {
        let (semaphore, dijon) = (FairSemaphore::new(9), party("dijon"));
        let mut permit = semaphore.try_take(&dijon, 6).unwrap();
        assert!(semaphore.try_take(&dijon, 1).is_none());
        permit.merge(semaphore.take_out_of_turn(&dijon, 3).unwrap());
        assert!(semaphore.take_out_of_turn(&dijon, 1).is_none());
        drop(permit.split_off(4));
        assert_eq!((permit.amount(), semaphore.taken_by(&dijon)), (5, 5));
        drop(permit);
        assert!(semaphore.has_capacity(9));
    }

    /// Transfers that trickle have stalled; slow ones have not.
    #[test]
    fn stalls_are_recognised() {
        let (semaphore, dijon) = (FairSemaphore::new(1), party("dijon"));
        let permit = semaphore.queue(&dijon, 1).permit.try_recv().unwrap();
        for (step, (bytes, has_stalled)) in (1..).zip([(0, false), (PROGRESS_BYTES, false), (10, true)]) {
            permit.note_progress(bytes);
            assert_eq!(semaphore.has_stalled(&dijon, Monotonic::new(STALLED_AFTER * step)), has_stalled);
        }
    }
}
