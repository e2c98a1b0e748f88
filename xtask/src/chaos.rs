//! `cargo xtask chaos` builds and starts the chaos test. `cargo xtask chaos-plants` shows that the test finds bugs which
//! the simulator cannot reach.

use std::ffi::OsString;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

use anyhow::{Context, ensure};
use prerequisites::RELEASED_DIRECTORY;
use support::{packages, run, tree};

use crate::release::folder;

/// Names the bug that is switched on.
const SWITCH: &str = "CADOLE_PLANT";
/// Runs its arguments, and succeeds if their exit status reports lost or wrong data, a cluster that does not recover, or a
/// crashed daemon. A signal to the shell also ends the run.
const FINDS: &str = r#""$@" & trap 'kill $!' INT TERM; wait $!; case $? in 3|4|101) ;; *) exit 1;; esac"#;

/// A mistake in production code: the expression `wrong` instead of `right`.
pub(crate) struct Plant {
    pub(crate) name: &'static str,
    file: &'static str,
    right: &'static str,
    wrong: &'static str,
    /// The faults of the run that has to find the bug.
    faults: &'static str,
}

pub(crate) const PLANTS: [Plant; 3] = [
    Plant {
        name: "store-not-flushed",
        file: "os/src/kv/store.rs",
        right: "db.flush_wal(true)",
        wrong: "db.flush_wal(false)",
        faults: "power-cut",
    },
    Plant {
        name: "ring-not-flushed",
        file: "os/src/disk/file.rs",
        right: "ring.flush(self)",
        wrong: "return Ok(())",
        faults: "power-cut",
    },
    Plant {
        name: "completion-without-condition",
        file: "bin/cadole-s3/src/api/uploads.rs",
        right: "call.condition()?",
        wrong: "Default::default()",
        faults: "kill",
    },
];

fn build() -> anyhow::Result<PathBuf> {
    packages::ensure_compilers()?;
    packages::ensure_for_root()?;
    Ok(run::build(run::Profile::Dev, &[&run::CLUSTER[..], &[run::CHAOS]].concat())?.join(run::CHAOS))
}

/// Builds the programs, and returns the command of the chaos test. It knows the released versions that this machine has.
pub(crate) fn command() -> anyhow::Result<Command> {
    let mut command = Command::new(build()?);
    command.env(RELEASED_DIRECTORY, folder::directory()?);
    Ok(command)
}

/// Replaces this process with the chaos test.
///
/// # Errors
///
/// When the programs cannot be built or started.
pub(crate) fn run(arguments: &[OsString]) -> anyhow::Result<ExitCode> {
    Err(command()?.args(arguments).exec()).context("cannot start the chaos test")
}

/// Runs the chaos test with each planted bug.
///
/// # Errors
///
/// When a bug is not found.
pub(crate) fn plants() -> anyhow::Result<()> {
    let mut missed = Vec::new();
    for plant in &PLANTS {
        let is_found = plant.prepare(&simdriver::fresh_seed()?.to_string())?.status()?.success();
        println!("{}: {}", plant.name, if is_found { "found" } else { "NOT FOUND" });
        missed.extend((!is_found).then_some(plant.name));
    }
    ensure!(missed.is_empty(), "the chaos test has not found {}", missed.join(", "));
    Ok(())
}

impl Plant {
    /// Builds the programs, and returns a command that succeeds if a run with this seed finds the bug.
    pub(crate) fn prepare(&self, seed: &str) -> anyhow::Result<Command> {
        static PLANTED: OnceLock<()> = OnceLock::new();
        let target = run::target_directory()?;
        let dir = target.join("chaos-plants");
        if PLANTED.get().is_none() {
            packages::ensure_compilers()?;
            build_planted(&target, &dir)?;
            PLANTED.get_or_init(|| ());
        }
        let mut command = Command::new("sh");
        command.args(["-c", FINDS, "sh"]);
        // This also puts the correct programs back into cargo's directory.
        command.arg(build()?);
        command
            .args([
                "--seed",
                seed,
                "--from",
                "current",
                "--minutes",
                "3",
                "--only",
                self.faults,
                "--programs",
            ])
            .arg(&dir);
        command.arg("--dir").arg(dir.join(self.name)).env(SWITCH, self.name);
        Ok(command)
    }
}

/// Builds the programs from a copy of the checkout with all bugs, and puts them into `dir`.
fn build_planted(target: &Path, dir: &Path) -> anyhow::Result<()> {
    let copy = dir.join("copy");
    tree::copy_checkout(&copy)?;
    for Plant { name, file, right, wrong, .. } in PLANTS {
        let is_on = format!("std::env::var({SWITCH:?}).is_ok_and(|name| name == {name:?})");
        let planted = format!("std::convert::identity(if {is_on} {{ {wrong} }} else {{ {right} }})");
        fs::write(copy.join(file), fs::read_to_string(file)?.replace(right, &planted))?;
    }
    let places = [
        format!("--manifest-path={}/Cargo.toml", copy.display()),
        format!("--target-dir={}", target.display()),
    ];
    let mut build = vec!["build", "--workspace", &places[0], &places[1]];
    // With other settings, cargo keeps the planted crates and their dependents apart from the correct ones.
    build.extend([
        "--config=profile.dev.package.cadole-os.codegen-units=16",
        "--config=profile.dev.package.cadole-meta-daemon.opt-level=0",
        "--config=profile.dev.package.cadole-node-daemon.opt-level=0",
    ]);
    build.extend(run::CLUSTER.iter().flat_map(|program| ["--bin", program]));
    run::cargo(&build, &[])?;
    for program in run::CLUSTER {
        fs::rename(target.join("debug").join(program), dir.join(program))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finding_counts() {
        let is_found = |status: &u8| {
            let script = format!("exit {status}");
            Command::new("sh").args(["-c", FINDS, "sh", "sh", "-c", &script]).status().unwrap().success()
        };
        assert_eq!(Vec::from_iter([0, 1, 2, 3, 4, 5, 101].into_iter().filter(is_found)), [3, 4, 101]);
    }

    #[test]
    fn each_bug_has_one_place() {
        for Plant { name, file, right, .. } in PLANTS {
            assert_eq!(
                fs::read_to_string(Path::new("..").join(file)).unwrap().matches(right).count(),
                1,
                "{name}"
            );
        }
    }
}
