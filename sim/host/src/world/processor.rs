//! A processor with one core, for hosts whose computing has to take virtual time.
//!
//! The simulator cannot time code, since its results would then depend on the machine. It counts what a metadata server mostly does:
//! polls of tasks, and rows. The host's tasks run in the order in which they became ready, and none interrupts another. The time of a
//! poll passes after its effects, so it delays the next tasks, but not the messages that the poll itself has sent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc;

use super::{Task, World, lock};

/// The time that each kind of work takes.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorSpeed {
    /// One poll of a task, without its rows. It must not be zero.
    pub poll: Duration,
    /// Finding a row by its key: a read, a write, or the start of a scan.
    pub seek: Duration,
    /// Each row of a scan.
    pub step: Duration,
}

pub(crate) struct Processor {
    speed: ProcessorSpeed,
    queue: mpsc::UnboundedSender<Arc<Task>>,
    /// The id of the task that may run next.
    turn: Mutex<Option<u64>>,
    /// The time of the rows that the running task has used.
    owed: Mutex<Duration>,
}

impl Processor {
    pub(crate) fn start(world: &World, speed: ProcessorSpeed) -> Arc<Self> {
        #[expect(clippy::disallowed_methods, reason = "each task of the host is in this queue at most once")]
        let (queue, waiting) = mpsc::unbounded_channel();
        let processor = Arc::new(Self { speed, queue, turn: Mutex::default(), owed: Mutex::default() });
        world.spawn("processor", processor.clone().give_turns(world.clone(), waiting));
        processor
    }

    async fn give_turns(self: Arc<Self>, world: World, mut waiting: mpsc::UnboundedReceiver<Arc<Task>>) {
        while let Some(task) = waiting.recv().await {
            *lock(&self.turn) = Some(task.id);
            world.unpark(vec![task]);
            // Time passes only after all ready tasks have run.
            world.sleep(self.speed.poll).await;
            let owed = std::mem::take(&mut *lock(&self.owed));
            world.sleep(owed).await;
        }
    }

    /// Returns true if it is the task's turn. Otherwise keeps the task until then.
    pub(super) fn admit(&self, task: &Arc<Task>) -> bool {
        if lock(&self.turn).take_if(|id| *id == task.id).is_some() {
            return true;
        }
        // The queue closes only when the world ends.
        drop(self.queue.send(task.clone()));
        false
    }

    pub(crate) fn count_rows(&self, seeks: usize, steps: usize) {
        let times = |time: Duration, count: usize| time.saturating_mul(count.try_into().unwrap_or(u32::MAX));
        *lock(&self.owed) += times(self.speed.seek, seeks) + times(self.speed.step, steps);
    }
}

#[cfg(test)]
mod tests {
    use env::{Batch, DaemonEnv, Env, KeyRange, Kv, KvRead, Kvs, Order, Spawn, Task as _};

    use super::*;
    use crate::WorldOptions;

    /// A task waits for the rows of the tasks before it, on its own host only.
    #[test]
    fn rows_delay_the_other_tasks_of_their_host() {
        let ms = Duration::from_millis;
        let world = World::new(WorldOptions::new(1));
        let [busy, other] = ["meta/1", "meta/2"].map(|name| world.add_host(name, name.parse().unwrap()));
        let (busy_env, other_env) = (busy.boot(), other.boot());
        let run = async {
            let kv = busy_env.kvs().open("store", &["rows"]).await.unwrap();
            busy.limit_processor(ProcessorSpeed { poll: ms(1), seek: ms(10), step: ms(100) });
            let began = world.now();
            busy_env.spawn().spawn("rows", async move {
                let mut batch = Batch::default();
                batch.put("rows", "a", "1");
                batch.put("rows", "b", "2");
                kv.write(batch).unwrap();
                kv.get("rows", b"a").unwrap();
                kv.scan("rows", &KeyRange::prefix(b""), Order::Ascending, 9).unwrap();
            });
            world.sleep(ms(1)).await;
            other_env.spawn().spawn("free", async {}).join().await;
            assert_eq!(world.now(), began + ms(1));
            busy_env.spawn().spawn("delayed", async {}).join().await;
            assert_eq!(world.now(), began + ms(1 + 4 * 10 + 2 * 100));
        };
        world.run(Duration::from_secs(10), run).unwrap();
        world.end_of_days();
    }
}
