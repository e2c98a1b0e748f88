//! The coverage-guided fuzzers. Their programs and their corpora stay in the cache, so each run continues the last one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use support::{cache, run, tools};

const PACKAGES: [&str; 2] = ["codec/fuzz", "node/store/fuzz"];
const LIMITS: &str = "-max_total_time=180 -malloc_limit_mb=16 -rss_limit_mb=1024 -timeout=25";

pub(super) struct Fuzzer {
    pub(super) name: String,
    package: PathBuf,
}

pub(super) fn all(root: &Path) -> anyhow::Result<Vec<Fuzzer>> {
    let mut fuzzers = Vec::new();
    for package in PACKAGES.map(|package| root.join(package)) {
        for file in fs::read_dir(package.join("fuzz_targets"))? {
            let name = file?.path().file_stem().unwrap_or_default().display().to_string();
            fuzzers.push(Fuzzer { name, package: package.clone() });
        }
    }
    Ok(fuzzers)
}

impl Fuzzer {
    /// Compiles the fuzzer, and returns its command.
    pub(super) fn prepare(&self, seed: &str) -> anyhow::Result<Command> {
        let cache =
            cache::dir("fuzz").context("there is no directory for corpora: set HOME or XDG_CACHE_HOME")?;
        let program = tools::of_cargo("cargo-fuzz", "0.13.2")?;
        let cargo_fuzz = |verb: &str| {
            let mut command = run::command_beside_cargo(&program);
            command.args([verb, &self.name, "--fuzz-dir"]).arg(&self.package);
            // Stable Rust has the sanitizers only with this variable.
            command.env("RUSTC_BOOTSTRAP", "1").env("CARGO_TARGET_DIR", cache.join("target"));
            // The flags of cargo-fuzz replace those of `.cargo/config.toml`, and the simulated disks need this one.
            command.env("RUSTFLAGS", "--cfg tokio_unstable");
            command
        };
        run::check(&mut cargo_fuzz("build"))?;

        let corpus = cache.join(&self.name);
        fs::create_dir_all(&corpus)?;
        let seeds = self.package.join("seeds").join(&self.name);
        let lengths = match self.name.as_str() {
            "disk" => "-max_len=512 -len_control=0",
            "stripe" => "-max_len=300000",
            _ => "-max_len=8192",
        };
        let mut command = cargo_fuzz("run");
        command.arg(corpus).args(seeds.exists().then_some(seeds));
        command.args(format!("-- {LIMITS} {lengths} -seed={seed}").split(' '));
        Ok(command)
    }
}
