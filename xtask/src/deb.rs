//! `cargo xtask deb` builds the Debian packages. Their contents are listed in the manifests of `cadoled` and `clusterctl`.

use std::fs;
use std::process::Command;

use crate::run::{self, Profile};
use crate::{packages, tools};

const CARGO_DEB_VERSION: &str = "3.8.0";

/// Builds both packages, and prints their paths.
///
/// # Errors
///
/// When a program cannot be built or packaged.
pub(crate) fn build(profile: Profile) -> anyhow::Result<()> {
    packages::ensure()?;
    let (cargo_deb, bin) =
        (tools::of_cargo("cargo-deb", CARGO_DEB_VERSION)?, run::build(profile, &run::CLUSTER)?);
    let packaged = bin.join("packaged");
    // The man page of a command that is gone must not stay. There is nothing to remove the first time.
    let _ = fs::remove_dir_all(&packaged);
    for name in run::CLUSTER {
        let (program, directory) = (|| Command::new(bin.join(name)), packaged.join(name));
        fs::create_dir_all(directory.join("man"))?;
        let is_gateway = name == "cadole-s3";
        run::check(program().arg(if is_gateway { "--manual" } else { "manual" }).arg(directory.join("man")))?;
        run::check(run::words("gzip --best --no-name --recursive man").current_dir(&directory))?;
        for shell in ["bash", "fish", "zsh"].into_iter().filter(|_| !is_gateway) {
            fs::write(directory.join(shell), run::output(program().args(["completions", shell]))?)?;
        }
    }
    let options = if profile == Profile::Dev { &["--profile", "dev", "--fast", "--strip"][..] } else { &[] };
    for package in ["cadole-cadoled", "cadole-clusterctl"] {
        run::check(Command::new(&cargo_deb).args(["--no-build", "--package", package]).args(options))?;
    }
    Ok(())
}
