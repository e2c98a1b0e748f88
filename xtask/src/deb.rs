//! `cargo xtask deb` builds the Debian packages that `deploy/debian/control` describes.
//!
//! The files of each package are collected in `debian/PACKAGE` below a work directory, where Debian's tools expect them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::Context;
use support::run::{self, Profile};
use support::{packages, tree};

use crate::manual;
use crate::release::libraries::Libraries;
use crate::release::licenses;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-1");
const SERVERS: &str = "cadole";
const CLIENT: &str = "cadole-client";
const CHAOS: &str = "cadole-chaos";
const SYMBOLS: &str = "cadole-dbg";
const MANUAL: &str = "usr/share/doc/cadole";

/// Each program with its package.
const PROGRAMS: [(&str, &str); 5] = [
    ("cadoled", SERVERS),
    ("cadole-s3", SERVERS),
    ("cadole-portal", SERVERS),
    ("clusterctl", CLIENT),
    (run::CHAOS, CHAOS),
];

/// Files and folders of the repository, with their places in the package of the servers.
const FILES: [(&str, &str); 11] = [
    ("deploy/debian/preinst", "DEBIAN/preinst"),
    ("deploy/debian/postinst", "DEBIAN/postinst"),
    ("deploy/debian/prerm", "DEBIAN/prerm"),
    ("deploy/systemd/prepare-backup", "usr/libexec/cadole/prepare-backup"),
    ("deploy/systemd/prepare-drill", "usr/libexec/cadole/prepare-drill"),
    ("deploy/systemd/raise-socket-buffers", "usr/libexec/cadole/raise-socket-buffers"),
    ("deploy/systemd/read-smart", "usr/libexec/cadole/read-smart"),
    ("deploy/systemd/sysusers.conf", "usr/lib/sysusers.d/cadole.conf"),
    ("deploy/systemd/tmpfiles.conf", "usr/lib/tmpfiles.d/cadole.conf"),
    ("deploy/prometheus", "usr/share/cadole/prometheus"),
    ("deploy/grafana", "usr/share/cadole/grafana"),
];

/// Builds the packages, and prints and returns their paths.
///
/// # Errors
///
/// When a program cannot be built or packaged.
pub(crate) fn build(profile: Profile) -> anyhow::Result<Vec<PathBuf>> {
    packages::ensure_packaging()?;
    let bin = run::build(profile, &run::INSTALLED)?;
    run::build(profile, &[run::CHAOS])?;
    let began = Instant::now();
    let (stage, out) = (Stage::create(bin.join("packaged"))?, run::target_directory()?.join("debian"));
    for (program, package) in PROGRAMS {
        eprintln!("moving the symbols of {program} into {SYMBOLS}");
        stage.add_symbols(&bin, program)?;
        stage.add_program(&bin, program, package)?;
        stage.add_help(&bin, program, package)?;
    }
    stage.add_files()?;
    manual::install(&stage.root(SERVERS).join(MANUAL))?;
    // The other packages depend on that of the client, so each installation has this file.
    let licenses = stage.place(CLIENT, "usr/share/doc/cadole-client/third-party-licenses.txt")?;
    fs::write(licenses, licenses::text(&Libraries::of_programs(profile)?)?)?;
    fs::create_dir_all(&out)?;
    let mut built = Vec::new();
    // The symbols are several times as large as the programs, and are rarely installed.
    for (package, compression) in [(SERVERS, "xz"), (CLIENT, "xz"), (CHAOS, "xz"), (SYMBOLS, "gzip")] {
        eprintln!("compressing {package}");
        built.push(stage.pack(package, compression, &out)?);
    }
    fs::remove_dir_all(&stage.dir)?;
    eprintln!("packaged in {:.0} s", began.elapsed().as_secs_f64());
    for path in &built {
        println!("{} ({} MB)", path.display(), fs::metadata(path)?.len() / 1_000_000);
    }
    Ok(built)
}

/// Packages the programs of the tests for a server, without compression. Returns the directory of the two packages.
///
/// # Errors
///
/// As [`build`].
pub(crate) fn build_for_tests() -> anyhow::Result<PathBuf> {
    packages::ensure_packaging()?;
    let bin = run::build(Profile::Dev, &run::INSTALLED)?;
    let stage = Stage::create(bin.join("packaged"))?;
    for (program, package) in PROGRAMS.into_iter().filter(|(_, package)| *package != CHAOS) {
        stage.add_program(&bin, program, package)?;
        stage.add_help(&bin, program, package)?;
    }
    stage.add_files()?;
    manual::install(&stage.root(SERVERS).join(MANUAL))?;
    let out = bin.join("packages");
    tree::clear(&out)?;
    fs::create_dir_all(&out)?;
    for package in [SERVERS, CLIENT] {
        stage.pack(package, "none", &out)?;
    }
    fs::remove_dir_all(&stage.dir)?;
    Ok(out)
}

/// Whether this is the package with the debug symbols.
pub(crate) fn has_symbols(package: &Path) -> bool {
    package.file_name().is_some_and(|name| name.to_string_lossy().starts_with(SYMBOLS))
}

/// The command that checks packages against Debian's policy.
///
/// # Errors
///
/// When lintian cannot be installed.
pub(crate) fn lint(built: &[PathBuf]) -> anyhow::Result<Command> {
    packages::install([&packages::LINTIAN])?;
    let mut lintian = run::words("lintian --fail-on error");
    lintian.args(built);
    Ok(lintian)
}

/// The work directory.
struct Stage {
    dir: PathBuf,
}

impl Stage {
    /// Creates the directory with the description of the packages, and with nothing of an earlier run.
    fn create(dir: PathBuf) -> anyhow::Result<Self> {
        tree::clear(&dir)?;
        fs::create_dir_all(dir.join("debian"))?;
        let control = fs::read_to_string(run::root()?.join("deploy/debian/control"))?;
        let maintainer = control.lines().find_map(|line| line.strip_prefix("Maintainer: "));
        let changelog = format!(
            "cadole ({VERSION}) stable; urgency=medium\n\n  * Cadole {}.\n\n -- {}  {}",
            env!("CARGO_PKG_VERSION"),
            maintainer.context("deploy/debian/control names no maintainer")?,
            run::output(&mut run::words("date --rfc-email"))?
        );
        fs::write(dir.join("debian/changelog"), changelog)?;
        fs::write(dir.join("debian/control"), control)?;
        Ok(Self { dir })
    }

    /// The directory with the files of a package.
    fn root(&self, package: &str) -> PathBuf {
        self.dir.join("debian").join(package)
    }

    /// The path of a file in a package. Its directory is created.
    fn place(&self, package: &str, path: &str) -> anyhow::Result<PathBuf> {
        let place = self.root(package).join(path);
        fs::create_dir_all(place.parent().context("a file lies in a directory")?)?;
        Ok(place)
    }

    /// Copies a file or a folder into a package.
    fn copy(&self, from: &Path, package: &str, to: &str) -> anyhow::Result<()> {
        run::check(run::words("cp --recursive --no-target-directory").arg(from).arg(self.place(package, to)?))
    }

    /// Adds the symbols of a program under the name of its build id, where debuggers look for them.
    fn add_symbols(&self, bin: &Path, name: &str) -> anyhow::Result<()> {
        let program = bin.join(name);
        let notes = run::output(run::words("readelf --notes").arg(&program).env("LC_ALL", "C"))?;
        let id = notes.lines().find_map(|line| line.trim().strip_prefix("Build ID: ")?.split_at_checked(2));
        let (folder, file) = id.with_context(|| format!("{name} has no build id"))?;
        let symbols = self.place(SYMBOLS, &format!("usr/lib/debug/.build-id/{folder}/{file}.debug"))?;
        run::check(run::words("objcopy --only-keep-debug").arg(&program).arg(&symbols))?;
        run::check(run::words("chmod a-x").arg(symbols))
    }

    /// Adds the stripped program.
    fn add_program(&self, bin: &Path, name: &str, package: &str) -> anyhow::Result<()> {
        let program = bin.join(name);
        let stripped = self.place(package, &format!("usr/bin/{name}"))?;
        run::check(run::words("objcopy --strip-all --remove-section=.comment").arg(program).arg(stripped))
    }

    /// Adds the man pages and the shell completions that the program generates.
    fn add_help(&self, bin: &Path, name: &str, package: &str) -> anyhow::Result<()> {
        let (program, pages) = (|| Command::new(bin.join(name)), self.place(package, "usr/share/man/man1")?);
        fs::create_dir_all(&pages)?;
        if ["cadole-s3", "cadole-portal", run::CHAOS].contains(&name) {
            // These programs have no subcommands, and so no completions.
            return run::check(program().arg("--manual").arg(pages));
        }
        run::check(program().arg("manual").arg(pages))?;
        for (shell, path) in [
            ("bash", format!("usr/share/bash-completion/completions/{name}")),
            ("fish", format!("usr/share/fish/vendor_completions.d/{name}.fish")),
            ("zsh", format!("usr/share/zsh/vendor-completions/_{name}")),
        ] {
            fs::write(self.place(package, &path)?, run::output(program().args(["completions", shell]))?)?;
        }
        Ok(())
    }

    /// Adds [`FILES`] and the units of systemd.
    fn add_files(&self) -> anyhow::Result<()> {
        let repository = run::root()?;
        for (from, to) in FILES {
            self.copy(&repository.join(from), SERVERS, to)?;
        }
        for unit in fs::read_dir(repository.join("deploy/systemd"))? {
            let unit = unit?;
            if let Some(name) = unit.file_name().to_str().filter(|name| name.starts_with("cadole-")) {
                self.copy(&unit.path(), SERVERS, &format!("lib/systemd/system/{name}"))?;
            }
        }
        Ok(())
    }

    /// Adds the files that every package must have, and writes the package into `out`. Returns its path.
    fn pack(&self, package: &str, compression: &str, out: &Path) -> anyhow::Result<PathBuf> {
        let (root, docs) = (self.root(package), format!("usr/share/doc/{package}"));
        self.copy(&run::root()?.join("deploy/debian/copyright"), package, &format!("{docs}/copyright"))?;
        self.copy(&self.dir.join("debian/changelog"), package, &format!("{docs}/changelog.Debian"))?;
        fs::create_dir_all(root.join("DEBIAN"))?;
        let variables = format!("-Tdebian/{package}.substvars");
        let mut gzip = run::words("gzip --best --no-name --recursive");
        gzip.arg(root.join(docs).join("changelog.Debian"));
        let programs = PROGRAMS.iter().filter(|(_, of)| *of == package);
        let programs: Vec<PathBuf> = programs.map(|(name, _)| root.join("usr/bin").join(name)).collect();
        if !programs.is_empty() {
            gzip.arg(root.join("usr/share/man"));
            run::check(Command::new("dpkg-shlibdeps").arg(&variables).args(programs).current_dir(&self.dir))?;
        }
        run::check(&mut gzip)?;
        let sums = "find * -type f ! -path 'DEBIAN/*' -exec md5sum {} +";
        let sums = run::output(Command::new("sh").args(["-c", sums]).current_dir(&root))?;
        fs::write(root.join("DEBIAN/md5sums"), sums)?;
        run::check(
            run::words(&format!("dpkg-gencontrol -p{package} -Pdebian/{package} {variables}"))
                .current_dir(&self.dir),
        )?;
        // The modes must not depend on the user's umask.
        run::check(run::words("chmod --recursive u=rwX,go=rX").arg(&root))?;
        let architecture = run::output(&mut run::words("dpkg --print-architecture"))?;
        let path = out.join(format!("{package}_{VERSION}_{}.deb", architecture.trim()));
        run::output(
            run::words(&format!("dpkg-deb --root-owner-group -z1 -Z{compression} --build"))
                .arg(root)
                .arg(&path),
        )?;
        Ok(path)
    }
}
