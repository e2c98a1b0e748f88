//! `cargo xtask bench s3` provides the programs of all systems to `benches/s3`, which compares them.

use std::path::{Path, PathBuf};

use support::run::Profile;
use support::{packages, run, tools};

use super::machine;

pub(super) fn run(
    options: &[String],
    build: impl FnOnce() -> anyhow::Result<PathBuf>,
    dir: &Path,
) -> anyhow::Result<()> {
    let has = |name| options.iter().any(|option| option.split('=').next() == Some(name));
    // The load generator shares the cores with the servers, and Debian's Python is an optimised build.
    let mut script = run::words("/usr/bin/python3 -B benches/s3");
    if !has("--help") && !has("-h") {
        packages::install([&packages::S3_CLIENTS])?;
        packages::ensure_for_root()?;
        for link in [tools::link_s3_peers, tools::link_ceph] {
            if let Err(error) = link(dir) {
                eprintln!("the comparison will have gaps: {error:#}");
            }
        }
        if has("--hard-disks") {
            script.arg("--model").arg(run::build(Profile::Dev, &["bench-disks"])?.join("bench-disks"));
        }
        if !has("--bin") {
            script.arg("--bin").arg(build()?);
        }
    }
    run::check(
        script.args(["--machine", &machine()]).arg("--peers").arg(dir).arg("--dir").arg(dir).args(options),
    )
}
