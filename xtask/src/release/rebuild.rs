//! `cargo xtask rebuild-release` makes the [`folder`] of a released version from its commit, so that a clone can run all tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use prerequisites::{RELEASES, Release};
use support::{cache, packages, run, tree};

use super::folder;

/// The programs, each with the level of the first release that has it.
const PROGRAMS: [(&str, u32); 4] =
    [("cadoled", 1), ("clusterctl", 1), ("cadole-s3", 2), ("cadole-portal", 3)];
/// This replaces the profiles of a release. It compiles quickly, and lets all releases share the compiled libraries.
const PROFILE: &str = r#"
[profile.dev]
opt-level = 1
debug = false
debug-assertions = false
overflow-checks = true
incremental = false
lto = "off"
build-override.opt-level = 0
package.cadole-codec.opt-level = 3
"#;

#[derive(Debug, Args)]
#[command(
    after_help = "The folders go into the directory that CADOLE_RELEASED names, or else into ~/.cache/cadole/released. \
    `cargo xtask test` finds them there."
)]
pub(crate) struct Arguments {
    /// The releases to rebuild. Default: all. A release that has its folder is left alone.
    #[arg(value_name = "VERSION", value_parser = PossibleValuesParser::new(RELEASES.map(|release| release.version)))]
    versions: Vec<String>,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let directory = folder::directory()?;
    let mut missing = Vec::new();
    for release in RELEASES {
        if !arguments.versions.is_empty() && !arguments.versions.iter().any(|name| name == release.version) {
            continue;
        }
        let folder = directory.join(release.folder());
        if folder.exists() {
            println!(
                "{} has its folder {}. To rebuild it, delete it first",
                release.version,
                folder.display()
            );
        } else {
            check_history(&release)?;
            missing.push((release, folder));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    packages::ensure_compilers()?;
    folder::check_machine()?;

    // Within the checkout, cargo would add today's `.cargo/config.toml` to that of the release.
    let work =
        cache::dir("rebuild").context("there is no directory for the build: set HOME or XDG_CACHE_HOME")?;
    let lock = fs::File::create(work.with_extension("lock"))?;
    ensure!(lock.try_lock().is_ok(), "another `cargo xtask rebuild-release` is running: wait for its end");
    for (release, folder) in missing {
        eprintln!("rebuilding {} from commit {}", release.version, release.folder());
        let programs = compile(&release, &work)?;
        folder::write(&programs, release.level, &folder)?;
        println!("{} has its folder {}", release.version, folder.display());
    }
    // After a failure, the compiled files stay for the next attempt.
    tree::clear(&work)
}

fn check_history(release: &Release) -> anyhow::Result<()> {
    let mut git = run::words(&format!("git cat-file -e {}^{{commit}}", release.commit));
    run::check(git.stderr(Stdio::null())).with_context(|| {
        format!(
            "this checkout lacks the commit of {}. It has to be a clone with the whole history: try `git fetch --unshallow`",
            release.version
        )
    })
}

/// Compiles the programs of a release with the versions of its lock file, and returns their directory.
fn compile(release: &Release, work: &Path) -> anyhow::Result<PathBuf> {
    let source = work.join(release.folder());
    tree::clear(&source)?;
    fs::create_dir(&source)?;
    let archive = tempfile::NamedTempFile::new_in(work)?;
    run::check(Command::new("git").args(["archive", release.commit, "--output"]).arg(archive.path()))?;
    run::check(run::words("tar --extract --no-same-owner --file").arg(archive.path()).current_dir(&source))?;

    // The profiles are the last tables in the manifest of each release.
    let manifest = fs::read_to_string(source.join("Cargo.toml"))?;
    let (without_profiles, _) = manifest.split_once("\n[profile.").context("the manifest has no profile")?;
    fs::write(source.join("Cargo.toml"), format!("{without_profiles}{PROFILE}"))?;

    let target = work.join("target");
    let mut cargo = run::cargo_command();
    cargo.args(["build", "--locked", "--workspace", "--target-dir"]).arg(&target);
    for (program, since_level) in PROGRAMS {
        if release.level >= since_level {
            cargo.args(["--bin", program]);
        }
    }
    let status = support::rocksdb::run(cargo.current_dir(&source))?;
    ensure!(status.success(), "{} cannot be compiled: {status}", release.version);
    Ok(target.join("debug"))
}
