//! A machine with one daemon.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use launcher::Daemon;
use load::{Promise, lock};
use proto::Identity;
use rustix::process::{Pid, Signal, kill_process};

use super::network;
use super::volume::Volume;
use crate::schedule::DISKS;
use crate::system::{has_compiler, libfaketime, retry, run, words};

/// The time that systemd gives a daemon after SIGTERM.
const STOP: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Meta,
    Node,
    Gateway,
}

pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) ip: String,
    pub(crate) home: PathBuf,
    pub(crate) daemon: Daemon,
    /// The disks, and then the data directory.
    pub(crate) volumes: Vec<Volume>,
    /// The id of the daemon. A machine gets a new one with each new metadata server.
    id: AtomicU64,
    /// False for the spare machine, and for gateways that the cluster's level does not allow yet.
    is_in_service: AtomicBool,
    is_isolated: bool,
    is_excused: AtomicBool,
    programs: Mutex<PathBuf>,
    process: Mutex<Option<Child>>,
    turn: Mutex<()>,
}

impl Machine {
    /// Creates the machine with its volumes. With a directory for `images`, it has its own network and file systems.
    pub(super) fn create(
        role: Role,
        number: u8,
        ip: String,
        dir: &Path,
        images: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let (name, disks) = match role {
            Role::Meta => (format!("meta-{}", char::from(b'a' + number - 1)), 0),
            Role::Node => (format!("node-{number}"), DISKS),
            Role::Gateway => (format!("s3-{number}"), 0),
        };
        let home = dir.join(&name);
        fs::create_dir_all(&home)?;
        if role == Role::Meta && has_compiler() {
            fs::write(home.join("hang.c"), include_str!("../hang.c"))?;
            run(words("cc -shared -fPIC -o hang.so hang.c").current_dir(&home))?;
        }
        let volume = |folder: String| Volume {
            is_damaged: false.into(),
            image: images.map(|images| images.join(format!("{name}-{folder}"))),
            path: home.join(folder),
        };
        let data = (role != Role::Gateway).then(|| "data".to_owned());
        let volumes: Vec<Volume> =
            (0..disks).map(|disk| format!("disk-{disk}")).chain(data).map(volume).collect();
        volumes.iter().try_for_each(Volume::format)?;
        if images.is_some() {
            network::attach(&name, &ip)?;
        }
        let machine = Self {
            daemon: Daemon::new(dir, &name),
            name,
            role,
            ip,
            home,
            volumes,
            id: AtomicU64::new(number.into()),
            is_in_service: AtomicBool::new(false),
            is_isolated: images.is_some(),
            is_excused: AtomicBool::new(false),
            programs: Mutex::default(),
            process: Mutex::default(),
            turn: Mutex::default(),
        };
        machine.set_clock(0)?;
        Ok(machine)
    }

    pub(crate) fn id(&self) -> u64 {
        self.id.load(Ordering::SeqCst)
    }

    pub(crate) fn set_id(&self, id: u64) {
        self.id.store(id, Ordering::SeqCst);
    }

    pub(crate) fn is_in_service(&self) -> bool {
        self.is_in_service.load(Ordering::SeqCst)
    }

    pub(crate) fn set_in_service(&self, is_in_service: bool) {
        self.is_in_service.store(is_in_service, Ordering::SeqCst);
    }

    pub(crate) fn identity(&self) -> anyhow::Result<Identity> {
        let text = match self.role {
            Role::Meta => format!("meta/{}", self.id()),
            Role::Node => format!("node/{}", self.id()),
            Role::Gateway => format!("gateway/{}", self.name),
        };
        Ok(text.parse()?)
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:7100", self.ip)
    }

    /// Waits until no other fault changes the process or the volumes.
    pub(crate) fn claim(&self) -> MutexGuard<'_, ()> {
        lock(&self.turn)
    }

    /// Chooses the directory of the programs for the next start.
    pub(crate) fn install(&self, programs: &Path) {
        *lock(&self.programs) = programs.to_owned();
    }

    /// Sets the error of the wall clock.
    pub(crate) fn set_clock(&self, offset_s: i64) -> anyhow::Result<()> {
        fs::write(self.home.join("clock.new"), format!("{offset_s:+}\n"))?;
        Ok(fs::rename(self.home.join("clock.new"), self.home.join("clock"))?)
    }

    /// Starts the daemon, unless it runs or the machine is out of service.
    pub(crate) fn start(&self) -> anyhow::Result<()> {
        let mut process = lock(&self.process);
        if process.is_none() && self.is_in_service() {
            *process = Some(self.spawn()?);
        }
        Ok(())
    }

    fn spawn(&self) -> anyhow::Result<Child> {
        let mut command = network::within(self.is_isolated.then_some(&self.name));
        // Daemons have the threads of a server, also on a small machine.
        command.env("TOKIO_WORKER_THREADS", if self.role == Role::Meta { "16" } else { "4" });
        let mut libraries =
            Vec::from_iter(self.home.join("hang.so").exists().then(|| "./hang.so".to_owned()));
        if let Some(library) = libfaketime() {
            libraries.push(library.display().to_string());
            command.args([
                "FAKETIME_TIMESTAMP_FILE=clock",
                "FAKETIME_CACHE_DURATION=1",
                "FAKETIME_DONT_FAKE_MONOTONIC=1",
                "NO_FAKE_STAT=1",
            ]);
        }
        command.arg(format!("LD_PRELOAD={}", libraries.join(":")));
        let daemon = self.daemon.command(&lock(&self.programs).join("cadoled"));
        // Without root, the daemons share the machine's file system, and the launcher's variables tell them so.
        command.envs(daemon.get_envs().filter_map(|(name, value)| Some((name, value?))));
        self.daemon.spawn(command.arg(daemon.get_program()).args(daemon.get_args()).current_dir(&self.home))
    }

    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(lock(&self.process).iter().try_for_each(|child| kill_process(Pid::from_child(child), signal))?)
    }

    /// Sends the signal to all these daemons at once, and waits for their end.
    pub(crate) fn end(machines: &[&Self], signal: Signal) -> anyhow::Result<()> {
        let children = machines.iter().filter_map(|machine| Some((machine, lock(&machine.process).take()?)));
        let children: Vec<_> = children.collect();
        children.iter().try_for_each(|(_, child)| kill_process(Pid::from_child(child), signal))?;
        for (machine, mut child) in children {
            let hangs =
                || Promise::NO_CRASH.broken(format!("{} still runs {STOP:?} after {signal:?}", machine.name));
            retry(STOP, || Ok(child.try_wait()?.ok_or_else(hangs)?))?;
        }
        Ok(())
    }

    /// Stops the daemon cleanly, makes the change, and starts the daemon again.
    pub(crate) fn restart(&self, change: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        Self::end(&[self], Signal::TERM)?;
        change()?;
        self.start()
    }

    /// Says whether the daemon may end with an error, because it lacks space, a valid certificate or its membership.
    pub(crate) fn set_excused(&self, is_excused: bool) {
        self.is_excused.store(is_excused, Ordering::SeqCst);
    }

    /// Starts the daemon again if it has ended by itself, as systemd does. Fails if no fault explains the end.
    pub(super) fn supervise(&self) -> anyhow::Result<()> {
        let mut process = lock(&self.process);
        let Some(status) = process.as_mut().map(Child::try_wait).transpose()?.flatten() else {
            return Ok(());
        };
        let log = self.log();
        *process = Some(self.spawn()?);
        // A daemon that is just starting does not handle SIGHUP yet.
        if status.signal().is_none_or(|signal| signal == Signal::HUP.as_raw())
            && self.is_excused.load(Ordering::SeqCst)
        {
            return Ok(());
        }
        let last = log.lines().last().unwrap_or_default();
        Err(Promise::NO_CRASH.broken(format!("{} has ended with {status}: {last}", self.name)).into())
    }

    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.daemon.log()).unwrap_or_default()).into_owned()
    }
}
