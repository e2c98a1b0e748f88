//! `cargo xtask api` checks that the libraries still have the whole public API of the last release.
//!
//! The program in `xtask/api` lists the API of a library, with one line for each promise. [`LISTINGS`] has the lines of the last
//! release, and none of them may be lost. Each release has the API of the releases before it, so one listing is enough.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};
use clap::Args;
use prerequisites::Prerequisite;
use support::{packages, run};

use super::workspace::{Package, Workspace};

/// The directory with the listing of each package.
const LISTINGS: &str = "tests/released-api-listings";
/// The packages that services may depend on.
const PUBLIC: [&str; 7] =
    ["cadole", "cadole-client", "cadole-codec", "cadole-env", "cadole-os", "cadole-proto", "cadole-test"];
const LISTER: &str = "cadole-api";
/// The exit status of the lister when it cannot read the format of this rustdoc.
const UNKNOWN_FORMAT: i32 = 3;
/// Stable Rust writes JSON only with this variable. Cargo itself must not have it, or it would compile many libraries again.
const RUSTDOC: &str = "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc \"$@\"\n";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// After the check, make the present API the one that later versions have to keep. This is a step of a release.
    #[arg(long)]
    pin: bool,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    packages::ensure_compilers()?;
    let listings = list()?.context("this rustdoc writes JSON in a format that `public-api` does not know")?;
    compare(&listings)?;
    if arguments.pin {
        for (package, listing) in &listings {
            fs::write(Path::new(LISTINGS).join(format!("{package}.txt")), listing)?;
        }
        println!("{LISTINGS} has the present API: commit it");
    }
    Ok(())
}

/// The step of `cargo xtask test`. Returns the line that reports it as skipped, if it cannot run.
pub(super) fn check() -> anyhow::Result<Option<String>> {
    let Some(listings) = list()? else {
        let reason = "`public-api` does not know the JSON of this rustdoc";
        return Prerequisite::RustdocJson
            .excuse("cargo xtask api", reason)
            .map(Some)
            .map_err(anyhow::Error::msg);
    };
    compare(&listings)?;
    Ok(None)
}

/// Each public package with its present listing. `None` if the lister cannot read the JSON of this rustdoc.
fn list() -> anyhow::Result<Option<Vec<(&'static str, String)>>> {
    let workspace = Workspace::read()?;
    let bin = run::build(run::Profile::Dev, &[LISTER])?;
    write_json(&workspace, &bin)?;
    let mut listings = Vec::new();
    for name in PUBLIC {
        let package = workspace.packages.iter().find(|package| package.name == name);
        let package = package.with_context(|| format!("the released package {name} is gone"))?;
        let library = package.library().with_context(|| format!("{name} has no library"))?;
        let json = bin.with_file_name("doc").join(format!("{library}.json"));
        let listed = Command::new(bin.join(LISTER)).arg(json).stderr(Stdio::inherit()).output()?;
        if listed.status.code() == Some(UNKNOWN_FORMAT) {
            return Ok(None);
        }
        ensure!(listed.status.success(), "the API of {name} cannot be listed");
        listings.push((name, features(package) + &String::from_utf8(listed.stdout)?));
    }
    Ok(Some(listings))
}

/// Lets rustdoc describe the public packages, with the features and the checked libraries of clippy.
fn write_json(workspace: &Workspace, bin: &Path) -> anyhow::Result<()> {
    let rustdoc = bin.join("rustdoc-for-json");
    fs::write(&rustdoc, RUSTDOC)?;
    fs::set_permissions(&rustdoc, fs::Permissions::from_mode(0o755))?;
    let mut packages = workspace.feature_arguments();
    packages.extend(PUBLIC.map(|name| format!("--package={name}")));
    let mut arguments = vec!["doc", "--lib", "--no-deps", "--all-features", "--quiet"];
    arguments.extend(packages.iter().map(String::as_str));
    let variables = [
        ("RUSTDOC", &*rustdoc.to_string_lossy()),
        // The nightly job `rustdoc` checks the comments.
        ("RUSTDOCFLAGS", "-Zunstable-options --output-format=json --cap-lints=allow"),
    ];
    run::cargo(&arguments, &variables)
}

/// A service names features in its manifest, so they are a part of the API.
fn features(package: &Package) -> String {
    package.features.keys().map(|name| format!("feature {name}\n")).collect()
}

fn compare(listings: &[(&str, String)]) -> anyhow::Result<()> {
    let mut kept = 0;
    let mut lost = Vec::new();
    for (package, present) in listings {
        let file = Path::new(LISTINGS).join(format!("{package}.txt"));
        let released =
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        kept += released.lines().count();
        lost.extend(lost_lines(&released, present).iter().map(|line| format!("  {package}: {line}")));
    }
    if !lost.is_empty() {
        bail!(
            "programs for the last release can rely on these lines of {LISTINGS}, which are not true any more:\n{}\n\
             Restore these items, and give the new forms new names: see docs/internals/releases.md, \"Libraries\"",
            lost.join("\n")
        );
    }
    eprintln!("the libraries have all {kept} items of the released API");
    Ok(())
}

fn lost_lines<'a>(released: &'a str, present: &str) -> Vec<&'a str> {
    let present = BTreeSet::from_iter(present.lines());
    released.lines().filter(|line| !present.contains(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// New lines and another order are allowed. A listing that git has checked out with CRLF means the same.
    #[test]
    fn only_missing_lines_count() {
        assert!(
            lost_lines("pub fn a()\r\npub fn b()\r\n", "pub fn b()\npub fn c()\npub fn a()\n").is_empty()
        );
        assert_eq!(lost_lines("pub fn a()\npub fn b()\n", "pub fn a() -> u8\npub fn b()\n"), ["pub fn a()"]);
    }
}
