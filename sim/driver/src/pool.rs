//! Runs as many processes at once as there are cores.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The source of work and the receiver of its results. Called by one worker at a time.
pub trait Work: Send {
    /// A unit of work.
    type Task: Send;
    /// The result of a task.
    type Done: Send;

    /// The next task. `None` if there is no more work for the calling worker.
    fn next(&mut self) -> Option<Self::Task>;

    /// Receives the result of a task.
    fn finished(&mut self, task: Self::Task, done: Self::Done);
}

/// Executes all of `work`, with `jobs` tasks at a time. If `perform` returns `None`, the task was stopped: its worker
/// ends, and the task does not count as done.
///
/// # Errors
///
/// The first error of `perform`. Running tasks are completed before.
pub fn run<W, P>(jobs: usize, work: &mut W, perform: &P) -> anyhow::Result<()>
where
    W: Work,
    P: Fn(&W::Task) -> anyhow::Result<Option<W::Done>> + Sync,
{
    let shared = Mutex::new((work, None));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(task) = next(&shared) {
                    match perform(&task) {
                        Ok(Some(done)) => lock(&shared).0.finished(task, done),
                        Ok(None) => break,
                        Err(error) => {
                            lock(&shared).1.get_or_insert(error);
                        }
                    }
                }
            });
        }
    });
    shared.into_inner().unwrap_or_else(PoisonError::into_inner).1.map_or(Ok(()), Err)
}

type Queue<'a, W> = Mutex<(&'a mut W, Option<anyhow::Error>)>;

fn lock<'a, 'w, W>(shared: &'a Queue<'w, W>) -> MutexGuard<'a, (&'w mut W, Option<anyhow::Error>)> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// After an error, no further task begins.
fn next<W: Work>(shared: &Queue<'_, W>) -> Option<W::Task> {
    let mut shared = lock(shared);
    if shared.1.is_some() { None } else { shared.0.next() }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Squares {
        next: u64,
        done: Vec<(u64, u64)>,
    }

    impl Work for Squares {
        type Task = u64;
        type Done = u64;

        fn next(&mut self) -> Option<u64> {
            self.next += 1;
            (self.next <= 100).then_some(self.next)
        }

        fn finished(&mut self, task: u64, done: u64) {
            self.done.push((task, done));
        }
    }

    /// Every task is executed exactly once, with any number of workers.
    #[test]
    fn everything_is_done_once() {
        for jobs in [0, 1, 7] {
            let mut work = Squares { next: 0, done: Vec::new() };
            run(jobs, &mut work, &|task| Ok(Some(task * task))).expect("done");
            work.done.sort_unstable();
            assert_eq!(work.done, (1..=100).map(|n| (n, n * n)).collect::<Vec<_>>(), "{jobs} jobs");
        }
    }

    /// An error ends the work and is returned. A stopped task is not counted.
    #[test]
    fn errors_and_stops_end_the_work() {
        let mut work = Squares { next: 0, done: Vec::new() };
        let failed = run(1, &mut work, &|task| if *task == 5 { anyhow::bail!("five") } else { Ok(Some(0)) });
        assert_eq!(failed.expect_err("an error").to_string(), "five");
        assert_eq!(work.done.len(), 4);
        let mut work = Squares { next: 0, done: Vec::new() };
        run(1, &mut work, &|task| Ok((*task < 3).then_some(0))).expect("stopped");
        assert_eq!(work.done.len(), 2);
    }
}
