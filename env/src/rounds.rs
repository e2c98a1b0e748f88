//! Rounds, in which concurrent operations share one request.
//!
//! An operation that finds no round under way begins one at once. Those that arrive meanwhile share the next round. So batches
//! grow with the load, and a lone operation waits for nobody. A round always begins after its operations have joined it, which
//! linearizable reads rely on.

use std::mem::take;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};

use crate::{Clock, Env, Lock, Spawn};

/// A round waits at most this long for the one before it, which may never end.
const WAIT_MAX: Duration = Duration::from_millis(20);

/// Gathers operations `T`, and gives each its result `R`. Clones share the rounds.
pub struct Rounds<T, R>(Arc<Shared<T, R>>);

struct Shared<T, R> {
    name: &'static str,
    operations_max: usize,
    next: Lock<Next<T, R>>,
    /// Held by the round that is under way.
    turn: Mutex<()>,
}

/// The round that has not begun.
struct Next<T, R> {
    waiting: Vec<(T, oneshot::Sender<R>)>,
    /// Alive while a task waits for the turn of this round. The runtime of a caller may drop that task.
    task: Weak<()>,
}

impl<T, R> Clone for Rounds<T, R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Send + 'static, R: Send + 'static> Rounds<T, R> {
    /// `name` appears in traces. A round that reaches `operations_max` begins at once, beside the others.
    pub fn new(name: &'static str, operations_max: usize) -> Self {
        let next = Lock::new(Next { waiting: Vec::new(), task: Weak::new() });
        Self(Arc::new(Shared { name, operations_max, next, turn: Mutex::default() }))
    }

    /// Adds an operation to the next round, and returns its result, or `None` if the round has none for it.
    ///
    /// `work` carries out a round, and returns the results in the order of the operations. A round uses the `context` and the
    /// `work` of any caller. If the future is dropped, the operation may still be carried out, and the others are not disturbed.
    pub async fn join<C, F>(
        &self,
        env: &impl Env,
        operation: T,
        context: &C,
        work: fn(C, Vec<T>) -> F,
    ) -> Option<R>
    where
        C: Clone + Send + 'static,
        F: Future<Output = Vec<R>> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        let (full, task) = {
            let mut next = self.0.next.lock();
            next.waiting.push((operation, sender));
            let full = (next.waiting.len() >= self.0.operations_max).then(|| take(&mut next.waiting));
            let task = (full.is_none() && next.task.strong_count() == 0).then(|| Arc::new(()));
            (full, task.inspect(|task| next.task = Arc::downgrade(task)))
        };
        if let Some(full) = full {
            env.spawn().spawn(self.0.name, run(full, context.clone(), work));
        } else if let Some(task) = task {
            let (shared, clock, context) = (self.0.clone(), env.clock().clone(), context.clone());
            env.spawn().spawn(self.0.name, async move {
                let _turn = clock.timeout(WAIT_MAX, shared.turn.lock()).await;
                // Requests that have arrived already join the round.
                clock.sleep(Duration::ZERO).await;
                let waiting = {
                    let mut next = shared.next.lock();
                    drop(task);
                    take(&mut next.waiting)
                };
                run(waiting, context, work).await;
            });
        }
        result.await.ok()
    }
}

/// Carries out a round, as long as a caller waits for it.
async fn run<T, R, C, F>(waiting: Vec<(T, oneshot::Sender<R>)>, context: C, work: fn(C, Vec<T>) -> F)
where
    F: Future<Output = Vec<R>>,
{
    let (operations, mut senders): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
    let abandoned = async {
        for sender in &mut senders {
            sender.closed().await;
        }
    };
    let results = tokio::select! {
        biased;
        () = abandoned => return,
        results = work(context, operations) => results,
    };
    for (sender, result) in senders.into_iter().zip(results) {
        // The caller may be gone.
        let _ = sender.send(result);
    }
}
