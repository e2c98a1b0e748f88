//! The order in which waiting commands enter the log.
//!
//! One command may be a thousand times the work of another, and a sender may have a thousand commands waiting. So each sender has a
//! queue, and an account of the work that its trials have really done. Each round pays every sender the same small amount. A sender
//! that has spent more than it was paid sits out rounds, unless no other waits. This is deficit round-robin.

use std::collections::{BTreeMap, VecDeque};

/// The work that each sender is paid in each round.
const PAY_PER_ROUND: u64 = 512;

/// The queues of all senders `K`.
pub(super) struct Turns<K, T> {
    queues: BTreeMap<K, Queue<T>>,
    /// The pay of all rounds so far.
    paid: u64,
}

struct Queue<T> {
    waiting: VecDeque<T>,
    /// The work of the sender, on the scale of `Turns::paid`. Pay that a sender has not used is lost.
    spent: u64,
}

impl<K: Ord + Clone, T> Turns<K, T> {
    pub(super) fn new() -> Self {
        Self { queues: BTreeMap::new(), paid: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.values().all(|queue| queue.waiting.is_empty())
    }

    /// Adds a command behind the others of its sender.
    pub(super) fn push(&mut self, sender: &K, command: T) {
        self.queue(sender).waiting.push_back(command);
    }

    /// Returns a command that its round had no room for. It is the next one of its sender again.
    pub(super) fn put_back(&mut self, sender: &K, command: T) {
        self.queue(sender).waiting.push_front(command);
    }

    /// Counts the work of a trial.
    pub(super) fn charge(&mut self, sender: &K, work: u64) {
        let before_this_round = self.paid.saturating_sub(PAY_PER_ROUND);
        let queue = self.queue(sender);
        queue.spent = queue.spent.max(before_this_round) + work;
    }

    /// Takes up to `commands_max` commands for the next round: one of each sender in turn, beginning with the least served.
    pub(super) fn next_round(&mut self, commands_max: usize) -> VecDeque<T> {
        let least =
            self.queues.values().filter(|queue| !queue.waiting.is_empty()).map(|queue| queue.spent).min();
        self.paid = (self.paid + PAY_PER_ROUND).max(least.map_or(0, |spent| spent + 1));
        let paid = self.paid;
        self.queues.retain(|_, queue| !queue.waiting.is_empty() || queue.spent > paid);
        let mut in_credit: Vec<_> = self.queues.values_mut().filter(|queue| queue.spent < paid).collect();
        in_credit.sort_by_key(|queue| queue.spent);
        let mut round = VecDeque::new();
        while !in_credit.is_empty() && round.len() < commands_max {
            for queue in in_credit.iter_mut().take(commands_max - round.len()) {
                round.extend(queue.waiting.pop_front());
            }
            in_credit.retain(|queue| !queue.waiting.is_empty());
        }
        round
    }

    /// Removes the commands for which `is_meant` holds.
    pub(super) fn remove(&mut self, is_meant: impl Fn(&T) -> bool) -> Vec<T> {
        let mut removed = Vec::new();
        for queue in self.queues.values_mut().filter(|queue| queue.waiting.iter().any(&is_meant)) {
            let (meant, others): (VecDeque<T>, _) = queue.waiting.drain(..).partition(&is_meant);
            queue.waiting = others;
            removed.extend(meant);
        }
        removed
    }

    fn queue(&mut self, sender: &K) -> &mut Queue<T> {
        let spent = self.paid;
        self.queues.entry(sender.clone()).or_insert_with(|| Queue { waiting: VecDeque::new(), spent })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a round that ends when `work_max` is spent. A command is its sender and its work. Returns the senders that were served.
    fn round(turns: &mut Turns<u32, (u32, u64)>, work_max: u64) -> Vec<u32> {
        let (mut waiting, mut served, mut spent) = (turns.next_round(256), Vec::new(), 0);
        while spent < work_max
            && let Some((sender, work)) = waiting.pop_front()
        {
            turns.charge(&sender, work);
            served.push(sender);
            spent += work;
        }
        waiting.into_iter().rev().for_each(|command| turns.put_back(&command.0, command));
        served
    }

    /// A modest sender's command is the first of the next round, and no heavy command shares that round. The greedy sender still
    /// advances while the modest one sends all the time.
    #[test]
    fn a_modest_sender_waits_for_no_backlog() {
        let mut turns = Turns::new();
        (0..1000).for_each(|_| turns.push(&1, (1, 10_000)));
        assert_eq!(round(&mut turns, 2048), [1]);
        let mut rounds_with_greedy = 0;
        for _ in 0..100 {
            turns.push(&2, (2, 20));
            let served = round(&mut turns, 2048);
            assert_eq!(served[0], 2);
            rounds_with_greedy += served.len() - 1;
        }
        assert_eq!(rounds_with_greedy, 5);
    }

    /// A sender that is alone fills each round, whatever it has spent before.
    #[test]
    fn a_lone_sender_loses_nothing() {
        let mut turns = Turns::new();
        (0..1000).for_each(|_| turns.push(&1, (1, 100)));
        assert!((0..10).all(|_| round(&mut turns, 8000).len() == 80));
    }

    /// With more senders than a round has room for, all are served equally often.
    #[test]
    fn many_senders_all_advance() {
        let mut turns = Turns::new();
        for sender in (0..100).flat_map(|_| 0..400) {
            turns.push(&sender, (sender, 20));
        }
        let mut served = [0; 400];
        for sender in (0..40).flat_map(|_| round(&mut turns, 2000)) {
            served[sender as usize] += 1;
        }
        assert_eq!(served, [10; 400]);
    }
}
