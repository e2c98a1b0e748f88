//! Programs of others that the commands need. They are installed into the user's cache, and change nothing else.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::{cache, packages, run};

/// Debian's Python, for which Debian's packages install their modules.
pub const PYTHON: &str = "/usr/bin/python3";

/// The oldest version of Node.js that the tests run on. `engines` in `tests/portal/package.json` names it, too.
const NODE_VERSION: u32 = 26;

fn directory(name: &str) -> anyhow::Result<PathBuf> {
    Ok(cache::dir("tools").context("there is no directory for tools: set HOME or XDG_CACHE_HOME")?.join(name))
}

/// The user's installation of a cargo command, or else that of conda-forge, or else `version` compiled from its source.
///
/// # Errors
///
/// When the program is missing and cannot be compiled.
pub fn of_cargo(name: &str, version: &str) -> anyhow::Result<PathBuf> {
    if packages::runs(name) {
        return Ok(name.into());
    }
    if packages::runs("micromamba")
        && let Ok(dir) = of_conda(name, name)
    {
        return Ok(dir.join(name));
    }
    let root = directory(&format!("{name}-{version}"))?;
    let program = root.join("bin").join(name);
    if !program.exists() {
        eprintln!("compiling {name}, once: some minutes of processor time");
        let mut cargo = run::cargo_command();
        // It runs only for seconds, so it is not optimised.
        cargo
            .args(["install", name, "--version", version, "--locked", "--debug", "--quiet", "--root"])
            .arg(root);
        // This uses a separate build directory, which cargo removes afterwards.
        run::check(cargo.env_remove("CARGO_TARGET_DIR").env("CARGO_PROFILE_DEV_DEBUG", "0"))?;
    }
    Ok(program)
}

/// The directory with these packages from PyPI, each given as `NAME==VERSION`. Their programs are in its `bin`.
///
/// # Errors
///
/// When a package cannot be downloaded.
pub fn of_python(requirements: &[&str]) -> anyhow::Result<PathBuf> {
    installed(&format!("{}-python", requirements.join("-").replace("==", "-")), |root| {
        packages::install([&packages::PIP])?;
        let mut pip = Command::new(PYTHON);
        pip.args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "--root-user-action=ignore",
            "--only-binary=:all:",
            "--target",
        ]);
        run::check(pip.arg(root).args(requirements))
    })
}

/// The program `actionlint`, which checks the workflows for a forge.
///
/// # Errors
///
/// When it is not installed, and cannot be downloaded.
pub fn actionlint() -> anyhow::Result<PathBuf> {
    if packages::runs("actionlint") {
        return Ok("actionlint".into());
    }
    let programs =
        of_conda("actionlint", "actionlint").context("install actionlint, or put micromamba on PATH")?;
    Ok(programs.join("actionlint"))
}

/// Links Debian's `prometheus`, `promtool` and `nginx` into `bin`. The packages are only unpacked, because installing them
/// starts servers.
///
/// # Errors
///
/// When a package cannot be downloaded.
pub fn link_servers(bin: &Path) -> anyhow::Result<()> {
    link(&unpacked("prometheus")?.join("usr/bin"), &["prometheus", "promtool"], bin)?;
    link(&unpacked("nginx")?.join("usr/sbin"), &["nginx"], bin)
}

/// Links `minio`, from which a test imports, into `bin`. Without `micromamba`, that test reports its missing prerequisite.
///
/// # Errors
///
/// When the package cannot be downloaded.
pub fn link_minio(bin: &Path) -> anyhow::Result<()> {
    if !directory("minio")?.exists() && !packages::runs("micromamba") {
        return Ok(());
    }
    link(&of_conda("minio", "minio-server")?, &["minio"], bin)
}

/// Links `minio`, `weed` and `garage`, with which a benchmark compares, into `bin`.
///
/// # Errors
///
/// When a package cannot be downloaded.
pub fn link_s3_peers(bin: &Path) -> anyhow::Result<()> {
    link(&of_conda("s3-peers", "seaweedfs garage")?, &["weed", "garage"], bin)?;
    link_minio(bin)
}

/// Links a directory `usr` with Debian's Ceph, and the libraries that this machine lacks for it, into `dir`. The packages are
/// only unpacked, because installing them starts servers.
///
/// # Errors
///
/// When a package cannot be downloaded.
pub fn link_ceph(dir: &Path) -> anyhow::Result<()> {
    let root = installed("ceph", |root| {
        fs::create_dir(root.join("partial"))?;
        let mut apt = run::words("apt-get install --download-only --reinstall --no-install-recommends -qq");
        apt.args(["-oDebug::NoLocking=1", &format!("-oDir::Cache::archives={}", root.display())]);
        unpack(apt.args(["ceph-base", "ceph-common", "ceph-mon", "ceph-osd", "radosgw"]), root)
    })?;
    link(&root, &["usr"], dir)
}

/// Links the user's Node.js into `bin`, because tests have a `PATH` of their own, on which Debian's older one may be.
fn link_node(bin: &Path) -> anyhow::Result<()> {
    let advice =
        format!("the tests need Node.js {NODE_VERSION} or later on PATH, with npm: see https://nodejs.org");
    let print = |expression| run::output(Command::new("node").args(["--print", expression]));
    let major = print("process.versions.node.split('.')[0]").context(advice.clone())?;
    let major: u32 = major.trim().parse()?;
    anyhow::ensure!(major >= NODE_VERSION, "`node` is version {major}, but {advice}");
    replace_link(Path::new(print("process.execPath")?.trim()), &bin.join("node"))
}

/// Links the S3 clients that Debian does not have into `bin`: `mc`, `s5cmd`, and `node` with the `node_modules` of the SDK for
/// JavaScript.
///
/// # Errors
///
/// When a client cannot be installed.
pub fn link_s3_clients(bin: &Path) -> anyhow::Result<()> {
    let programs = of_conda("s3-clients", "minio-client s5cmd")
        .context("mc and s5cmd come from conda-forge: install micromamba, and put it on PATH")?;
    link(&programs, &["mc", "s5cmd"], bin)?;
    link_node(bin)?;
    let sdk = installed("s3-sdk", |root| {
        let packages = ["client-s3", "lib-storage", "s3-request-presigner"];
        let packages = packages.map(|name| format!("@aws-sdk/{name}@3"));
        run::check(run::words("npm install --ignore-scripts --prefix").arg(root).args(packages))
    })?;
    link(&sdk, &["node_modules"], bin)
}

/// Links the programs of the recipes into `bin`: `litestream`, `docker-registry`, and `python-modules` with Delta Lake. The
/// registry's package is only unpacked, because installing it starts a server.
///
/// # Errors
///
/// When a program cannot be installed.
pub fn link_applications(bin: &Path) -> anyhow::Result<()> {
    let litestream = of_conda("litestream", "litestream=0.5")
        .context("Litestream comes from conda-forge: install micromamba, and put it on PATH")?;
    link(&litestream, &["litestream"], bin)?;
    link(&unpacked("docker-registry")?.join("usr/bin"), &["docker-registry"], bin)?;
    replace_link(&of_python(&["deltalake==1.8.0"])?, &bin.join("python-modules"))
}

/// Links `node` and `portal/node_modules` into `bin`: the OpenID provider and `axe-core`, in the versions that `tests/portal`
/// pins.
///
/// # Errors
///
/// When a module cannot be installed.
pub fn link_portal_modules(bin: &Path) -> anyhow::Result<()> {
    const FILES: [(&str, &str); 2] = [
        ("package.json", include_str!("../../../tests/portal/package.json")),
        ("package-lock.json", include_str!("../../../tests/portal/package-lock.json")),
    ];
    link_node(bin)?;
    let mut versions = DefaultHasher::new();
    FILES.hash(&mut versions);
    let root = installed(&format!("portal-{:x}", versions.finish()), |root| {
        FILES.iter().try_for_each(|(name, text)| fs::write(root.join(name), text))?;
        let install =
            || run::check(run::words("npm ci --ignore-scripts --no-audit --no-fund").current_dir(root));
        install().or_else(|_| install())
    })?;
    fs::create_dir_all(bin.join("portal"))?;
    link(&root, &["node_modules"], &bin.join("portal"))
}

/// The directory with the files of a Debian package.
fn unpacked(package: &str) -> anyhow::Result<PathBuf> {
    installed(package, |root| unpack(run::words("apt-get download").arg(package), root))
}

/// Unpacks the Debian packages that `apt` downloads into `root`.
pub(crate) fn unpack(apt: &mut Command, root: &Path) -> anyhow::Result<()> {
    run::check(apt.current_dir(root))
        .or_else(|_| packages::as_root("apt-get update").and_then(|()| run::check(apt)))?;
    let extract = "for file in *.deb; do dpkg-deb --extract $file .; rm $file; done";
    run::check(Command::new("sh").args(["-ec", extract]).current_dir(root))
}

/// The directory with the programs of packages from conda-forge.
fn of_conda(name: &str, packages: &str) -> anyhow::Result<PathBuf> {
    Ok(installed(name, |root| create_conda(packages, &root.join("conda")))?.join("conda/bin"))
}

/// Installs packages from conda-forge into the new directory `prefix`.
pub(crate) fn create_conda(packages: &str, prefix: &Path) -> anyhow::Result<()> {
    let line = format!(
        "micromamba create --quiet --yes --override-channels --channel conda-forge {packages} --prefix"
    );
    let create = || run::check(run::words(&line).arg(prefix));
    create().or_else(|_| create())
}

/// The directory of a tool, which `install` fills once. It gets its name only when it is complete.
pub(crate) fn installed(
    name: &str,
    install: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<PathBuf> {
    let root = directory(name)?;
    if !root.exists() {
        let partial = root.with_extension("partial");
        // It exists only if an earlier attempt failed.
        let _ = fs::remove_dir_all(&partial);
        fs::create_dir_all(&partial)?;
        install(&partial)?;
        fs::rename(partial, &root)?;
    }
    Ok(root)
}

fn link(from: &Path, names: &[&str], bin: &Path) -> anyhow::Result<()> {
    names.iter().try_for_each(|name| replace_link(&from.join(name), &bin.join(name)))
}

fn replace_link(target: &Path, link: &Path) -> anyhow::Result<()> {
    // The link of an earlier run may not exist.
    let _ = fs::remove_file(link);
    Ok(symlink(target, link)?)
}
