//! A process on a machine, with a supervisor that restarts it, like systemd.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::Level;

pub(crate) use simhost::lock;
use simhost::{Death, Host, SimEnv, World};

/// Port of a second daemon of a node.
pub(crate) const SECOND_PORT: u16 = 7101;
/// Interval at which the supervisor checks the process.
const LOOK: Duration = Duration::from_millis(250);
/// Pause before the restart of a process that ended by itself.
const RESTART_AFTER: Duration = Duration::from_secs(1);

type Main = Arc<dyn Fn(SimEnv, Level) + Send + Sync>;

/// A machine with its supervised process. Clones share the process.
#[derive(Clone)]
pub struct Process(Arc<Inner>);

struct Inner {
    host: Host,
    main: Main,
    wanted: AtomicBool,
    /// The newest level that the installed version knows.
    version: Mutex<Level>,
    newest_started: Mutex<Level>,
    not_before: Mutex<Duration>,
}

impl Process {
    /// Supervises a process from now on. `main` is called at each start with a new environment, and starts the tasks of
    /// the process. Its second argument is the newest level that the installed version knows.
    pub fn supervise(
        host: Host,
        version: Level,
        main: impl Fn(SimEnv, Level) + Send + Sync + 'static,
    ) -> Self {
        let world = host.world().clone();
        let process = Self(Arc::new(Inner {
            host,
            main: Arc::new(main),
            wanted: AtomicBool::new(true),
            version: Mutex::new(version),
            newest_started: Mutex::new(version),
            not_before: Mutex::new(Duration::ZERO),
        }));
        process.start_if_due(&world);
        let supervised = process.clone();
        world.clone().spawn("supervisor", async move {
            let mut was_alive = true;
            loop {
                world.sleep(LOOK).await;
                let alive = supervised.0.host.is_alive();
                if was_alive && !alive {
                    let mut not_before = lock(&supervised.0.not_before);
                    *not_before = (*not_before).max(world.now() + RESTART_AFTER);
                }
                was_alive = alive || supervised.start_if_due(&world);
            }
        });
        process
    }

    fn start_if_due(&self, world: &World) -> bool {
        let due = !self.0.host.is_alive()
            && self.0.wanted.load(Ordering::Relaxed)
            && world.now() >= *lock(&self.0.not_before);
        if due {
            let (env, newest) = (self.0.host.boot(), self.newest_started().max(self.version()));
            *lock(&self.0.newest_started) = newest;
            (self.0.main)(env, self.version());
        }
        due
    }

    /// The newest level that the installed version knows.
    pub fn version(&self) -> Level {
        *lock(&self.0.version)
    }

    /// The newest level that the process has known at any start.
    pub fn newest_started(&self) -> Level {
        *lock(&self.0.newest_started)
    }

    /// Installs another version, which takes effect at the next start.
    pub fn install(&self, version: Level) {
        *lock(&self.0.version) = version;
    }

    /// The machine.
    pub fn host(&self) -> &Host {
        &self.0.host
    }

    /// Kills the process, and keeps it down for at least `rest`.
    pub fn kill(&self, death: Death, rest: Duration) {
        self.rest(rest);
        self.0.host.kill(death);
    }

    /// Prevents a start of the process before this time has passed. A running process continues.
    pub fn rest(&self, rest: Duration) {
        *lock(&self.0.not_before) = self.0.host.world().now() + rest;
    }

    /// Sets whether the process should run.
    pub fn want(&self, wanted: bool) {
        self.0.wanted.store(wanted, Ordering::Relaxed);
        if wanted {
            *lock(&self.0.not_before) = Duration::ZERO;
        }
    }

    /// Returns true if the process should run.
    pub fn is_wanted(&self) -> bool {
        self.0.wanted.load(Ordering::Relaxed)
    }
}
