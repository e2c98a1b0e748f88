//! Starts each run as a separate process, so that nothing outlives it.
//!
//! As root, a run has its own namespaces for processes, mounts and the network. It cannot reach the machine's network,
//! and the kernel removes its devices and mounts when it ends.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{env, thread};

use anyhow::{Context, ensure};
use load::lock;

use crate::arguments::Arguments;
use crate::journal::{NO_VERDICT, worst};
use crate::schedule::Kind;
use crate::system::{has_compiler, libfaketime, run, words};

/// Tells the process of a run its seed, and whether it has namespaces.
pub(crate) const VARIABLE: &str = "CADOLE_CHAOS_RUN";
const UNSHARE: &str = "unshare --mount --net --pid --fork --kill-child --mount-proc";
/// Kills its process group when its input closes, which also happens when this process is killed.
const WATCHDOG: &str = "trap '' HUP; read -r line; kill -9 0";

/// The means that a run has on this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Abilities {
    /// Machines have their own network namespaces and file systems.
    pub(crate) is_isolated: bool,
}

impl Abilities {
    pub(crate) fn allow(self, kind: Kind) -> bool {
        match kind {
            Kind::ClockJump => libfaketime().is_some(),
            Kind::DataHangs => has_compiler(),
            _ => self.is_isolated || !kind.needs_root(),
        }
    }
}

/// The seed and the abilities, if this process is a run.
pub(crate) fn inside() -> Option<(u64, Abilities)> {
    let text = env::var(VARIABLE).ok()?;
    let (seed, is_isolated) = text.split_once(' ')?;
    Some((seed.parse().ok()?, Abilities { is_isolated: is_isolated.parse().ok()? }))
}

/// Makes all runs, and returns the worst exit status.
pub(crate) fn run_all(arguments: &Arguments) -> anyhow::Result<u8> {
    let fresh = SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos();
    let first = arguments.seed.unwrap_or(fresh.into());
    arguments.programs()?;
    arguments.release(first)?;
    let abilities = examine(arguments)?;
    let seeds = Mutex::new((0..arguments.runs).map(|number| first.wrapping_add(number)));
    let failures = Mutex::new(Vec::new());
    let work = || {
        for seed in std::iter::from_fn(|| lock(&seeds).next()) {
            let status = run_one(seed, abilities).unwrap_or_else(|error| {
                eprintln!("seed {seed}: {error:#}");
                NO_VERDICT
            });
            lock(&failures).extend((status != 0).then_some((seed, status)));
        }
    };
    thread::scope(|scope| (0..arguments.jobs).for_each(|_| drop(scope.spawn(work))));
    let (failed, statuses): (Vec<u64>, Vec<u8>) = lock(&failures).iter().copied().unzip();
    match (arguments.runs, &failed[..]) {
        (1, _) => {}
        (runs, []) => println!("all {runs} runs have passed"),
        (runs, _) => println!("of {runs} runs, those with these seeds have failed: {failed:?}"),
    }
    Ok(worst(&statuses))
}

/// Finds the abilities, and names the faults that cannot be made.
fn examine(arguments: &Arguments) -> anyhow::Result<Abilities> {
    let isolation = isolation(arguments);
    let abilities = Abilities { is_isolated: isolation.is_ok() };
    let (possible, impossible): (Vec<Kind>, _) =
        arguments.kinds().iter().partition(|kind| abilities.allow(**kind));
    let (of_root, others): (Vec<Kind>, _) = impossible.iter().partition(|kind| kind.needs_root());
    if let (Err(reason), [_, ..]) = (isolation, &of_root[..]) {
        eprintln!("these faults are left out, because {reason:#}: {}", Kind::list(&of_root));
    }
    for kind in others {
        let tool = if kind == Kind::ClockJump { "libfaketime" } else { "cc" };
        eprintln!("these faults are left out, because {tool} is not installed: {kind}");
    }
    if arguments.releases()?.is_empty() && arguments.only.is_empty() && arguments.command.is_empty() {
        eprintln!(
            "upgrades are left out, because neither --released nor CADOLE_RELEASED names released versions"
        );
    }
    ensure!(!possible.is_empty(), "no fault is left: change --only or --without");
    Ok(abilities)
}

/// Succeeds if machines can have namespaces and file systems.
fn isolation(arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(!arguments.loopback, "the cluster runs on loopback");
    ensure!(rustix::process::geteuid().is_root(), "they need root");
    for (probe, lack) in [
        ("true", "namespaces are not permitted"),
        ("ip link add name a type veth peer name b", "iproute2 or veth is missing"),
        ("nft add table bridge probe", "nftables is missing"),
        ("losetup --find", "there are no loop devices"),
        ("mkfs.ext4 -V", "e2fsprogs is missing"),
        ("xfs_io -V", "xfsprogs is missing"),
    ] {
        run(&mut words(&format!("{UNSHARE} {probe}"))).ok().context(lack)?;
    }
    Ok(())
}

fn run_one(seed: u64, Abilities { is_isolated }: Abilities) -> anyhow::Result<u8> {
    let mut watchdog =
        Command::new("sh").args(["-c", WATCHDOG]).stdin(Stdio::piped()).process_group(0).spawn()?;
    let mut command = words(if is_isolated { UNSHARE } else { "env" });
    command
        .arg(env::current_exe()?)
        .args(env::args_os().skip(1))
        .env(VARIABLE, format!("{seed} {is_isolated}"));
    let status = command.stdin(Stdio::null()).process_group(watchdog.id().try_into()?).status();
    watchdog.wait()?;
    let status = status?;
    status
        .code()
        .and_then(|code| code.try_into().ok())
        .with_context(|| format!("the run ended with {status}"))
}
