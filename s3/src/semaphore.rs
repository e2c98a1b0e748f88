//! Fair shares of a gateway's resources among tenants.
//!
//! A [`FairSemaphore`] holds one resource: memory, or slots for requests. A party gets more of it only while it holds at most twice as much
//! as stays free. So one party gets two thirds at most, the next one two thirds of the rest, and so on. When
//! requests wait, the next permit goes to the party that holds the least.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Lock, Monotonic};
use proto::TenantName;
use tokio::sync::oneshot;

/// The longest time that a request waits. Clients wait a minute.
const WAIT_MAX: Duration = Duration::from_secs(45);
/// Requests do not wait behind transfers that have moved less than [`PROGRESS_BYTES`] in this time.
const STALLED_AFTER: Duration = Duration::from_secs(10);
const PROGRESS_BYTES: u64 = 16 << 10;
/// Time between two checks of the progress.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The owner of a share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Party {
    Tenant(TenantName),
    /// All readers of public buckets together. They need no key, so one of them could otherwise take the shares of many tenants.
    Anonymous,
}

/// A limited resource. Clones share the same limit.
#[derive(Clone)]
pub(crate) struct FairSemaphore(Arc<Lock<State>>);

struct State {
    free: u64,
    parties: BTreeMap<Party, Queue>,
    /// The parties with waiting requests. Only they are compared, so the lock is held briefly however many tenants are active.
    waiting: BTreeSet<Party>,
}

/// The requests of a party. A party without requests has no queue.
#[derive(Default)]
struct Queue {
    /// The amount that the party holds.
    taken: u64,
    waiting: VecDeque<(u64, oneshot::Sender<Permit>)>,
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
    pub(crate) fn new(capacity: u64) -> Self {
        Self(Arc::new(Lock::new(State {
            free: capacity,
            parties: BTreeMap::new(),
            waiting: BTreeSet::new(),
        })))
    }

    /// Whether a party that holds nothing would get this amount now.
    pub(crate) fn has_capacity(&self, amount: u64) -> bool {
        self.0.lock().free >= amount
    }

    /// Takes the amount if the party's share allows it now, and no request waits.
    pub(crate) fn try_take(&self, party: &Party, amount: u64) -> Option<Permit> {
        let state = &mut *self.0.lock();
        let taken = state.parties.get(party).map_or(0, |queue| queue.taken);
        (state.waiting.is_empty() && is_fair(taken, amount, state.free))
            .then(|| self.grant(state, party, amount))
    }

    fn grant(&self, state: &mut State, party: &Party, amount: u64) -> Permit {
        let queue = state.parties.entry(party.clone()).or_default();
        state.free -= amount;
        queue.taken += amount;
        queue.moved_bytes = PROGRESS_BYTES;
        Permit { semaphore: self.clone(), party: party.clone(), amount }
    }

    /// Waits for the amount. Gives up when that takes long, and at once when the party's own transfers have stalled.
    pub(crate) async fn take(&self, clock: &impl Clock, party: &Party, amount: u64) -> Option<Permit> {
        if let Some(permit) = self.try_take(party, amount) {
            return Some(permit);
        }
        let (mut permit, deadline) = (self.queue(party, amount), clock.now().after(WAIT_MAX));
        if let Ok(permit) = permit.try_recv() {
            return Some(permit);
        }
        while clock.now() < deadline && !self.has_stalled(party, clock.now()) {
            if let Ok(permit) = clock.timeout(CHECK_EVERY, &mut permit).await {
                return permit.ok();
            }
        }
        None
    }

    fn has_stalled(&self, party: &Party, now: Monotonic) -> bool {
        let mut state = self.0.lock();
        let Some(queue) = state.parties.get_mut(party) else { return false };
        if queue.moved_bytes >= PROGRESS_BYTES {
            (queue.moved_bytes, queue.progressed) = (0, now);
        }
        queue.taken > 0 && now.since(queue.progressed) >= STALLED_AFTER
    }

    fn queue(&self, party: &Party, amount: u64) -> oneshot::Receiver<Permit> {
        let (sender, permit) = oneshot::channel();
        {
            let mut state = self.0.lock();
            state.parties.entry(party.clone()).or_default().waiting.push_back((amount, sender));
            state.waiting.insert(party.clone());
        }
        self.give();
        permit
    }

    /// Grants permits to waiting requests while capacity is free.
    fn give(&self) {
        while let Some((sender, permit)) = self.next() {
            // If the request is gone, the permit is dropped, which releases it again.
            drop(sender.send(permit));
        }
    }

    fn next(&self) -> Option<(oneshot::Sender<Permit>, Permit)> {
        let state = &mut *self.0.lock();
        let State { free, parties, waiting } = state;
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
        let party = waiting.iter().min_by_key(|party| parties.get(party).map(|queue| queue.taken))?.clone();
        let queue = parties.get_mut(&party)?;
        // A large request is not overtaken. Otherwise it might wait for ever.
        queue.waiting.front().filter(|(amount, _)| is_fair(queue.taken, *amount, *free))?;
        let (amount, sender) = queue.waiting.pop_front()?;
        Some((sender, self.grant(state, &party, amount)))
    }
}

/// Whether a party that holds `taken` may have `amount` more.
fn is_fair(taken: u64, amount: u64, free: u64) -> bool {
    free.checked_sub(amount).is_some_and(|left| taken == 0 || (taken + amount).div_ceil(2) <= left)
}

impl Permit {
    /// Notes that the transfer has moved these bytes.
    pub(crate) fn note_progress(&self, bytes: u64) {
        if let Some(queue) = self.semaphore.0.lock().parties.get_mut(&self.party) {
            queue.moved_bytes = queue.moved_bytes.saturating_add(bytes);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        {
            let mut state = self.semaphore.0.lock();
            state.free += self.amount;
            if let Some(queue) = state.parties.get_mut(&self.party) {
                queue.taken = queue.taken.saturating_sub(self.amount);
                if queue.taken == 0 && queue.waiting.is_empty() {
                    state.parties.remove(&self.party);
                }
            }
        }
        self.semaphore.give();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn party(name: &str) -> Party {
        Party::Tenant(name.parse().unwrap())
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
        let state = semaphore.0.lock();
        assert_eq!((state.free, state.parties.len()), (90, 0));
    }

    /// A tenant with a thousand waiting requests does not delay another tenant, whose share grows as the first one releases permits.
    #[test]
    fn one_backup_does_not_starve_the_others() {
        let semaphore = FairSemaphore::new(6);
        let ask =
            |name: &str, count| (0..count).map(|_| semaphore.queue(&party(name), 1)).collect::<Vec<_>>();
        let granted = |waiting: &mut [oneshot::Receiver<Permit>]| -> Vec<Permit> {
            waiting.iter_mut().filter_map(|permit| permit.try_recv().ok()).collect()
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
        let small = semaphore.queue(&dijon, 1).try_recv().unwrap();
        let (gone, mut large, mut later) =
            (semaphore.queue(&dijon, 8), semaphore.queue(&dijon, 8), semaphore.queue(&dijon, 1));
        drop(gone);
        assert!(large.try_recv().is_err() && later.try_recv().is_err());
        drop(small);
        let permit = large.try_recv().unwrap();
        assert!(later.try_recv().is_err());
        drop(permit);
        drop(later.try_recv().unwrap());
        assert_eq!(semaphore.0.lock().free, 8);
    }

    /// Transfers that trickle have stalled; slow ones have not.
    #[test]
    fn stalls_are_recognised() {
        let (semaphore, dijon) = (FairSemaphore::new(1), party("dijon"));
        let permit = semaphore.queue(&dijon, 1).try_recv().unwrap();
        for (step, (bytes, has_stalled)) in (1..).zip([(0, false), (PROGRESS_BYTES, false), (10, true)]) {
            permit.note_progress(bytes);
            assert_eq!(semaphore.has_stalled(&dijon, Monotonic::new(STALLED_AFTER * step)), has_stalled);
        }
    }
}
