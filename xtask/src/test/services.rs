//! Builds programs that use the library as services do: from its packages, in a separate workspace.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use support::{run, tree};

/// The packages that services compile.
const PACKAGES: [&str; 8] = [
    "cadole-proto",
    "cadole-codec",
    "cadole-env",
    "cadole-os",
    "cadole-client",
    "cadole-keys",
    "cadole-objects",
    "cadole",
];
/// The programs in `tests` that were written for the releases.
const RELEASED: [&str; 3] = ["released-api", "released-api-2", "released-api-3"];

/// Creates the packages, and compiles the examples of `cadole` and the programs for earlier releases with them. The
/// results are put into `bin`, where tests search for them.
///
/// # Errors
///
/// When a package is incomplete, or the libraries have removed a part of their API.
pub(super) fn build(bin: &Path) -> anyhow::Result<()> {
    let target = bin.parent().context("the binaries lie in no directory")?;
    let root = run::root()?;
    let services = target.join("services");
    fs::create_dir_all(&services)?;

    // All packages must be created together, because each depends on the previous ones.
    let of_each = PACKAGES.iter().flat_map(|package| ["--package", package]);
    let package = ["package", "--no-verify", "--allow-dirty", "--exclude-lockfile", "--offline", "--quiet"];
    run::cargo(&package.into_iter().chain(of_each).collect::<Vec<_>>(), &[])?;
    let version = env!("CARGO_PKG_VERSION");
    for package in PACKAGES {
        unpack(&target.join(format!("package/{package}-{version}.crate")), &services)?;
    }
    for program in RELEASED {
        tree::mirror(&root.join("tests").join(program), &services.join(program))?;
    }

    let patch = |package: &&str| format!("{package} = {{ path = \"{package}-{version}\" }}\n");
    let patches: String = PACKAGES.iter().map(patch).collect();
    let members = RELEASED.map(|program| format!("\"{program}\"")).join(", ");
    let workspace = format!(
        "[workspace]\nresolver = \"3\"\nmembers = [\"cadole-{version}\", {members}]\n\n[patch.crates-io]\n{patches}"
    );
    fs::write(services.join("Cargo.toml"), workspace)?;
    // With the same versions and the same profile, cargo can reuse compiled dependencies.
    fs::copy(root.join("Cargo.lock"), services.join("Cargo.lock")).context("cannot copy Cargo.lock")?;
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let (profile, manifest) = (text(&root.join("Cargo.toml")), text(&services.join("Cargo.toml")));
    let where_to = ["--config", &profile, "--manifest-path", &manifest, "--target-dir", &text(target)];
    let what = ["build", "--workspace", "--bins", "--examples", "--features", "cadole/object_store"];
    // These programs move few bytes, and optimising the packages would take most of this step's time.
    let own = PACKAGES.iter().chain(&RELEASED);
    let levels: Vec<_> =
        own.map(|package| format!("--config=profile.dev.package.{package}.opt-level=0")).collect();
    run::cargo(&[&what[..], &where_to, &Vec::from_iter(levels.iter().map(String::as_str))].concat(), &[])
}

/// Keeps the unchanged files of a package, because cargo compiles files again if their time has changed.
fn unpack(package: &Path, to: &Path) -> anyhow::Result<()> {
    let name = package.file_stem().context("a package has a name")?;
    let fresh = tempfile::tempdir()?;
    run::check(Command::new("tar").arg("-xzf").arg(package).arg("-C").arg(fresh.path()))?;
    tree::mirror(&fresh.path().join(name), &to.join(name))
}
