//! Checks licences, sources and known vulnerabilities of the dependencies: `cargo deny` with the rules of `deny.toml`.
//! `cargo machete` finds the dependencies that no source file uses.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use prerequisites::Prerequisite;
use support::{run, tools};

use super::workspace::Workspace;
use crate::standalone::{self, Standalone};

/// The versions that are compiled where the tools are neither installed nor available from conda-forge.
const DENY_VERSION: &str = "0.22.3";
const MACHETE_VERSION: &str = "0.10.1";

/// Checks all dependencies, and returns a line if the check of advisories was skipped.
///
/// # Errors
///
/// When a dependency breaks a rule, or a tool is missing and cannot be installed.
pub(super) fn check() -> anyhow::Result<Option<String>> {
    let workspace = Workspace::read()?;
    check_features(&workspace)?;
    check_apart()?;
    check_unused(&workspace)?;
    let program = tools::of_cargo("cargo-deny", DENY_VERSION)?;
    deny(&program, &["--locked", "check", "bans", "licenses", "sources"])?;
    for workspace in standalone::ALL {
        deny_standalone(&program, &workspace)?;
    }
    let databases = cargo_home().map(|home| home.join("advisory-dbs"));
    if databases.is_some_and(|dir| fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some())) {
        // Works offline, because a change must not fail when a remote server is unavailable.
        return deny(&program, &["--locked", "--offline", "check", "advisories"]).map(|()| None);
    }
    let reason = "the database of security advisories is missing";
    Prerequisite::Advisories.excuse("cargo deny", reason).map(Some).map_err(anyhow::Error::msg)
}

/// Programs, single suites and all tests must get the same features. Otherwise cargo compiles a library twice, together with
/// everything that depends on it.
fn check_features(workspace: &Workspace) -> anyhow::Result<()> {
    let libraries = |packages: &[String], edges: &str| -> anyhow::Result<BTreeSet<String>> {
        let tree = ["tree", "--prefix=none", "--format={p} {f}", "--edges", edges];
        let lines = run::output(run::cargo_command().args(tree).args(packages))?;
        Ok(lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
    };
    let all = ["--workspace".to_owned()];
    let of_programs = libraries(&all, "normal,build")?;
    let twice = &of_programs - &libraries(&all, "normal,build,dev")?;
    anyhow::ensure!(
        twice.is_empty(),
        "tests enable more features of {twice:?}: add these features to tests/Cargo.toml, too"
    );
    let missing = &of_programs - &libraries(&workspace.feature_arguments(), "normal,build")?;
    anyhow::ensure!(
        missing.is_empty(),
        "single suites lack {missing:?}: add the new crate to xtask/features/Cargo.toml"
    );
    Ok(())
}

/// The gateway is stateless, and an edit of one daemon must not compile the others. The backup, the import and the vault
/// need keys, but answer no S3 requests.
fn check_apart() -> anyhow::Result<()> {
    for (package, banned) in [
        (
            "cadole-gateway",
            &["cadole-cadoled", "cadole-meta", "cadole-node", "librocksdb-sys", "openraft"][..],
        ),
        ("cadole-meta-daemon", &["cadole-client", "cadole-node", "cadole-s3"]),
        ("cadole-node-daemon", &["cadole-client", "cadole-meta", "cadole-s3"]),
        ("cadole-backup", &["cadole-s3"]),
        ("cadole-import", &["cadole-s3"]),
        ("cadole-vault", &["cadole-s3"]),
    ] {
        let tree = ["tree", "--package", package, "--prefix=none", "--format={p}"];
        let lines = run::output(run::cargo_command().args(tree))?;
        let names = lines.lines().filter_map(|line| line.split(' ').next());
        let found: BTreeSet<_> = names.filter(|name| banned.contains(name)).collect();
        anyhow::ensure!(
            found.is_empty(),
            "{package} depends on {found:?}: `cargo tree --package {package} --invert NAME` shows why"
        );
    }
    Ok(())
}

/// Each member of the workspace uses all its dependencies.
fn check_unused(workspace: &Workspace) -> anyhow::Result<()> {
    let mut machete = Command::new(tools::of_cargo("cargo-machete", MACHETE_VERSION)?);
    eprintln!("+ cargo machete --with-metadata");
    // Without cargo's metadata, it would not check the dependencies of tests.
    machete.arg("--with-metadata").args(workspace.packages.iter().map(|package| &package.manifest_path));
    run::check(&mut machete)
}

fn deny(program: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    eprintln!("+ cargo deny {}", arguments.join(" "));
    run::check(Command::new(program).args(arguments))
}

/// Its libraries need only some of the allowed licences. They reach no user, so their advisories do not matter.
fn deny_standalone(program: &Path, workspace: &Standalone) -> anyhow::Result<()> {
    let check = ["--manifest-path", &workspace.manifest(), "--locked", "check"];
    let rules = ["--allow", "license-not-encountered", "bans", "licenses", "sources"];
    deny(program, &[&check[..], &rules].concat())
}

fn cargo_home() -> Option<PathBuf> {
    let named = |name: &str| env::var_os(name).map(PathBuf::from);
    named("CARGO_HOME").or_else(|| Some(named("HOME")?.join(".cargo")))
}
