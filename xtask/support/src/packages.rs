//! Installs the Debian packages that a build needs.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;
use rustix::process::geteuid;

use crate::run;

/// A requirement of the build, how to check for it, and the packages that provide it.
pub struct Need {
    what: &'static str,
    present: fn() -> bool,
    packages: &'static [&'static str],
}

/// What the programs need to compile.
const COMPILERS: [Need; 3] = [
    Need { what: "a C compiler", present: || runs("cc"), packages: &["gcc", "libc6-dev"] },
    Need { what: "a C++ compiler", present: || runs("g++"), packages: &["g++"] },
    Need {
        what: "libclang, with which the bindings of RocksDB are made",
        present: has_libclang,
        packages: &["libclang1-14", "libclang-common-14-dev"],
    },
];

/// For the tests of released versions.
pub const ZSTD: Need =
    Need { what: "zstd, which packs the released versions", present: || runs("zstd"), packages: &["zstd"] };
/// For the checks of the Python files.
pub(crate) const PIP: Need = Need {
    what: "pip, which installs ruff and mypy",
    present: || is_packaged("pip"),
    packages: &["python3-pip"],
};
/// For the tests and benchmarks that use S3.
pub const S3_CLIENTS: Need = Need {
    what: "programs that speak S3, which tests run",
    present: || ["aws", "boto3", "rclone", "restic", "s3cmd"].into_iter().all(is_packaged),
    packages: &["awscli", "python3-boto3", "rclone", "restic", "s3cmd"],
};
/// For the tests of web pages.
pub const BROWSER: Need = Need {
    what: "a browser and curl, with which tests read the status page",
    present: || runs("chromium") && runs("curl"),
    packages: &["chromium", "curl", "fonts-dejavu-core"],
};
/// For the tests of the portal.
pub const PORTAL: Need = Need {
    what: "a driver for the browser, a library for signatures and PHP, for the tests of the portal",
    present: || {
        ["chromedriver", "selenium", "cryptography", "php"].into_iter().all(is_packaged)
            && Path::new("/usr/share/zoneinfo/Europe/Paris").exists()
    },
    packages: &["chromium-driver", "python3-selenium", "python3-cryptography", "php-cli", "tzdata"],
};
/// For the tests of HTTPS.
pub const OPENSSL: Need = Need {
    what: "openssl, which makes certificates for tests of HTTPS",
    present: || is_packaged("openssl"),
    packages: &["openssl"],
};
/// For the tests of the systemd units.
pub const SYSTEMD: Need = Need {
    what: "systemd-analyze, which checks the units",
    present: || runs("systemd-analyze"),
    packages: &["systemd"],
};

/// For the tests on booted machines.
pub const CONTAINERS: Need = Need {
    what: "systemd-nspawn and mmdebstrap, which boot and install Debian",
    present: || ["systemd-nspawn", "mmdebstrap", "python3"].into_iter().all(is_packaged),
    packages: &["systemd-container", "mmdebstrap", "python3"],
};
/// For the tests with a kernel of their own.
pub const QEMU: Need =
    Need { what: "QEMU", present: || is_packaged("qemu-system-x86_64"), packages: &["qemu-system-x86"] };

/// The further requirement of `cargo xtask deb`.
const PACKAGING: Need = Need {
    what: "Debian's tools that build packages",
    present: || runs("dpkg-shlibdeps"),
    packages: &["dpkg-dev"],
};

/// The further requirement of `cargo xtask release` and `cargo xtask rebuild-release`.
pub const RELEASE_FOLDER: Need = Need {
    what: "boto3 and ip, with which the cluster of a release is written",
    present: || is_packaged("boto3") && Path::new("/sbin/ip").exists(),
    packages: &["python3-boto3", "iproute2"],
};

/// For the nightly check of the Debian packages.
pub const LINTIAN: Need = Need {
    what: "lintian, which checks the packages",
    present: || is_packaged("lintian"),
    packages: &["lintian"],
};
/// For the nightly tests behind a proxy.
pub const HAPROXY: Need =
    Need { what: "HAProxy", present: || Path::new("/usr/sbin/haproxy").exists(), packages: &["haproxy"] };
/// For the nightly tests that back up a database.
pub const PGBACKREST: Need = Need {
    what: "pgBackRest and PostgreSQL",
    present: || is_packaged("pgbackrest") && has_postgres(),
    packages: &["pgbackrest", "postgresql"],
};
/// For the nightly test of the Docker registry.
pub const SKOPEO: Need = Need {
    what: "skopeo, which pushes and pulls images",
    present: || is_packaged("skopeo"),
    packages: &["skopeo"],
};

/// Installs the missing packages that compiling needs, as root or with sudo.
///
/// # Errors
///
/// When a package is missing and cannot be installed. The error contains the command to type.
pub fn ensure_compilers() -> anyhow::Result<()> {
    install(&COMPILERS)
}

/// Installs the missing packages that compiling and the tests need.
///
/// # Errors
///
/// As [`ensure_compilers`].
pub fn ensure() -> anyhow::Result<()> {
    install(COMPILERS.iter().chain([&ZSTD, &PIP, &S3_CLIENTS, &BROWSER, &PORTAL, &OPENSSL, &SYSTEMD]))?;
    ensure_for_root()
}

/// Installs the missing packages that compiling and packaging need.
///
/// # Errors
///
/// As [`ensure_compilers`].
pub fn ensure_packaging() -> anyhow::Result<()> {
    install(COMPILERS.iter().chain([&PACKAGING]))
}

/// Installs the packages of the needs that are not met.
///
/// # Errors
///
/// As [`ensure_compilers`].
pub fn install<'a>(needs: impl IntoIterator<Item = &'a Need>) -> anyhow::Result<()> {
    let missing: Vec<&Need> = needs.into_iter().filter(|need| !(need.present)()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = missing.iter().flat_map(|need| need.packages).copied().collect();
    let what: Vec<&str> = missing.iter().map(|need| need.what).collect();
    // A new machine may still be installing its updates, so this waits for other installations.
    let install = format!(
        "apt-get -o DPkg::Lock::Timeout=300 install --yes --no-install-recommends {}",
        packages.join(" ")
    );
    let by_hand = format!("missing: {}\ntype: sudo apt-get update && sudo {install}", what.join("; "));
    eprintln!("installing {}", packages.join(" "));
    as_root("apt-get update").and_then(|()| as_root(&install)).context(by_hand)
}

/// Installs the missing packages of the tests that run only as root. Other users need none of them.
///
/// # Errors
///
/// As [`ensure`].
pub fn ensure_for_root() -> anyhow::Result<()> {
    let need = Need {
        what: "tools for file systems, networks and clocks, for power cuts and the chaos test",
        present: || {
            let faketime = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
            let paths = [
                "/sbin/mkfs.ext4",
                "/sbin/mkfs.xfs",
                "/sbin/ip",
                "/usr/sbin/nft",
                "/usr/bin/zstd",
                &faketime,
            ];
            !geteuid().is_root() || paths.iter().all(|path| Path::new(path).exists())
        },
        packages: &["e2fsprogs", "xfsprogs", "iproute2", "nftables", "zstd", "libfaketime"],
    };
    install([&need])
}

/// Runs a line of words as root, with sudo if that needs no password.
///
/// # Errors
///
/// When the command fails.
pub(crate) fn as_root(line: &str) -> anyhow::Result<()> {
    let prefix = if geteuid().is_root() { "" } else { "sudo -n " };
    run::check(run::words(&format!("{prefix}{line}")).env("DEBIAN_FRONTEND", "noninteractive"))
}

/// Returns true if the program is on `PATH`, and reports its version.
pub fn runs(program: &str) -> bool {
    succeeds(Command::new(program).arg("--version"))
}

/// Accepts only the program from Debian's package, because the tests expect its version.
fn is_packaged(name: &str) -> bool {
    let places = [format!("/usr/bin/{name}"), format!("/usr/lib/python3/dist-packages/{name}")];
    places.iter().any(|place| Path::new(place).exists())
}

fn has_postgres() -> bool {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    versions.any(|version| version.path().join("bin/postgres").exists())
}

fn succeeds(command: &mut Command) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

/// Searches Debian's directories and `LIBCLANG_PATH`, like bindgen. The compiler's own headers must exist, too.
fn has_libclang() -> bool {
    if std::env::var_os("LIBCLANG_PATH").is_some() {
        return true;
    }
    let names = |dir: &str| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect::<Vec<_>>()
    };
    let library = |name: &String| name.starts_with("libclang.so") || name.starts_with("libclang-");
    names("/usr/lib").iter().filter(|name| name.starts_with("llvm-")).any(|version| {
        let lib = format!("/usr/lib/{version}/lib");
        names(&lib).iter().any(library) && !names(&format!("{lib}/clang")).is_empty()
    })
}
