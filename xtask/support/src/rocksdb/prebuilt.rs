//! RocksDB from conda-forge, as one object file that takes the place of the compiled parts.
//!
//! The object file contains the libraries that this build of RocksDB needs. So the programs depend on no file of conda-forge,
//! and can be copied or run by another user.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::FROM_SOURCE;
use super::store::{self, Parts};
use crate::{packages, run, tools};

/// The C++ library of conda-forge's compiler, which is newer than Debian's.
const STANDARD_LIBRARY: &str = "libstdcxx-devel_linux-64=14";
/// Debian's packages and static libraries for the compression that conda-forge enables. Cadole compresses nothing.
const COMPRESSION: [(&str, &str); 4] =
    [("liblz4-dev", "lz4"), ("libsnappy-dev", "snappy"), ("libzstd-dev", "zstd"), ("zlib1g-dev", "z")];
/// A program that shows whether the object file links and runs on this machine.
const TRIAL: &str =
    "extern \"C\" void* rocksdb_options_create();\nint main() { return !rocksdb_options_create(); }\n";

/// The object file for the build script that writes to `out`. `None` if RocksDB has to be compiled.
///
/// # Errors
///
/// When `out` cannot be written.
pub(super) fn object(compiler: &Path, out: &Path) -> anyhow::Result<Option<PathBuf>> {
    if !is_allowed(|name| env::var(name).unwrap_or_default()) || !packages::runs("micromamba") {
        return Ok(None);
    }
    // All compilers of one build must decide alike, so an empty file records a failure.
    let object = Parts::at(out).object("prebuilt", |object| match install(compiler) {
        Ok(installed) => Ok(fs::copy(installed, object).map(drop)?),
        Err(error) => {
            store::tell(&format!(
                "RocksDB will be compiled, because that of conda-forge is not usable: {error:#}"
            ));
            Ok(fs::write(object, "")?)
        }
    })?;
    Ok((fs::metadata(&object)?.len() > 0).then_some(object))
}

/// Decides from the variables of the build script.
fn is_allowed(variable: impl Fn(&str) -> String) -> bool {
    variable("PROFILE") == "debug"
        && variable("TARGET") == "x86_64-unknown-linux-gnu"
        && !matches!(variable(FROM_SOURCE).to_lowercase().as_str(), "1" | "true")
}

fn install(compiler: &Path) -> anyhow::Result<PathBuf> {
    let of_crate = env::var("CARGO_PKG_VERSION")?;
    let (_, version) =
        of_crate.split_once('+').context("the crate's version does not name that of RocksDB")?;
    let root = tools::installed(&format!("rocksdb-{version}"), |root| {
        store::tell(&format!(
            "downloading RocksDB {version} from conda-forge; {FROM_SOURCE}=1 compiles it instead"
        ));
        let work = tempfile::tempdir_in(root)?;
        let conda = work.path().join("conda");
        tools::create_conda(&format!("--no-deps rocksdb={version}=*_default {STANDARD_LIBRARY}"), &conda)?;
        let debian = COMPRESSION.map(|(package, _)| package);
        tools::unpack(run::words("apt-get download").args(debian), work.path())?;
        link(compiler, work.path(), &root.join("rocksdb.o"))
    })?;
    Ok(root.join("rocksdb.o"))
}

/// Joins the C interface of RocksDB with all that it calls, and tries the result.
fn link(compiler: &Path, work: &Path, object: &Path) -> anyhow::Result<()> {
    let standard = run::output(run::words("find conda -name libstdc++.a -print -quit").current_dir(work))?;
    let mut linker =
        run::words("ld --relocatable --strip-debug --undefined=rocksdb_open conda/lib/librocksdb.a");
    linker.args(COMPRESSION.map(|(_, library)| format!("usr/lib/x86_64-linux-gnu/lib{library}.a")));
    run::check(linker.args([standard.trim(), "-o"]).arg(object).current_dir(work))?;
    fs::write(work.join("trial.cc"), TRIAL)?;
    run::check(Command::new(compiler).args(["-o", "trial", "trial.cc"]).arg(object).current_dir(work))?;
    run::check(&mut Command::new(work.join("trial")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Release builds, other processors, and builds that ask for it compile RocksDB.
    #[test]
    fn only_development_uses_the_prebuilt_library() {
        let usual = [("PROFILE", "debug"), ("TARGET", "x86_64-unknown-linux-gnu")];
        let with = |changed: (&str, &str)| {
            is_allowed(|name| {
                let found = [changed].into_iter().chain(usual).find(|(known, _)| *known == name);
                found.unwrap_or_default().1.to_owned()
            })
        };
        assert!(with((FROM_SOURCE, "0")));
        assert!(!with((FROM_SOURCE, "1")));
        assert!(!with(("PROFILE", "release")));
        assert!(!with(("TARGET", "aarch64-unknown-linux-gnu")));
    }
}
