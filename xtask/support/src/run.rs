//! Runs other programs.

use std::env;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, bail};

use crate::{procfs, rocksdb};

/// The duration of the first build, for messages.
const FIRST_BUILD: &str = "some twenty minutes of processor time";

/// Number of processor cores that this process and its children may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The command with the words of this line: a program and its arguments. No shell is involved.
pub fn words(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

/// Runs a command and waits for its end.
///
/// # Errors
///
/// When the command cannot be started or fails.
pub fn check(command: &mut Command) -> anyhow::Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let status = command.status().with_context(|| format!("cannot start {name}"))?;
    if !status.success() {
        let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy().into_owned()).collect();
        bail!("{name} {} failed: {status}", arguments.join(" "));
    }
    Ok(())
}

/// Runs a command and returns its output.
///
/// # Errors
///
/// When the command cannot be started or fails.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("cannot start {name}"))?;
    if !output.status.success() {
        bail!("{name} failed: {}", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs cargo in this workspace.
///
/// # Errors
///
/// When cargo fails.
pub fn cargo(arguments: &[&str], environment: &[(&str, &str)]) -> anyhow::Result<()> {
    let shown = arguments.join(" ");
    eprintln!("+ cargo {shown}");
    let mut command = cargo_command();
    let status = rocksdb::run(command.args(arguments).envs(environment.iter().copied()))?;
    if !status.success() {
        bail!("cargo {shown} failed: {status}");
    }
    Ok(())
}

/// The compiler settings for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// For tests: fast to compile, with overflow checks.
    Dev,
    /// Like `Dev`, but never with a prebuilt RocksDB.
    Packaged,
    /// Like `Dev`, with optimised daemons and benches. This takes minutes, and shares RocksDB and most libraries with `Dev`.
    Optimized,
    /// Only for the simulator: optimised throughout. This takes ten minutes, and shares nothing with `Dev`.
    Campaign,
    /// As operators install the programs.
    Release,
}

/// The crates on the path of a request that `Dev` optimises less. Generic code is compiled in the crate that uses it.
const OPTIMIZED: &str = "cadole-benches cadole-cadoled cadole-client cadole-daemon cadole-gateway cadole-meta cadole-node cadole-os \
                         cadole-placement cadole-s3 cadole-state cadole-store cadole-env cadole-meta-daemon cadole-node-daemon cadole-proto \
                         cadole-keys futures-util http httparse hyper hyper-util io-uring md5-many openraft openraft-rt quinn \
                         quinn-proto quinn-udp rustls s3s tracing-subscriber";

/// The programs of a cluster: the daemon, the operators' tool and the S3 gateway.
pub const CLUSTER: [&str; 3] = ["cadoled", "clusterctl", "cadole-s3"];
/// The programs that operators install: those of a cluster, and the portal.
pub const INSTALLED: [&str; 4] = ["cadoled", "clusterctl", "cadole-s3", "cadole-portal"];
/// The chaos test.
pub const CHAOS: &str = "cadole-chaos";
/// The programs of a release. The chaos test is built apart, so that the others do not get the features of its libraries.
pub const PACKAGED: [&[&str]; 2] = [&INSTALLED, &[CHAOS]];
/// The program that configures and starts the daemons of test clusters.
pub const LAUNCHER: &str = "cadole-launcher";

/// Builds programs of the workspace, prints how long that takes, and returns their directory.
///
/// # Errors
///
/// When the build fails.
pub fn build(profile: Profile, programs: &[&str]) -> anyhow::Result<PathBuf> {
    let optimize = |name| {
        ["opt-level=3", "codegen-units=1", "incremental=false"]
            .map(|setting| format!("--config=profile.dev.package.{name}.{setting}"))
    };
    let optimized: Vec<String> = OPTIMIZED.split(' ').flat_map(optimize).collect();
    let optimized: Vec<&str> = optimized.iter().map(String::as_str).collect();
    let (options, folder) = match profile {
        Profile::Dev | Profile::Packaged => (&[][..], "debug"),
        Profile::Optimized => (&optimized[..], "debug"),
        Profile::Campaign => (&["--profile=campaign"][..], "campaign"),
        Profile::Release => (&["--release"][..], "release"),
    };
    let dir = target_directory()?.join(folder);
    let names = programs.join(", ");
    if programs.iter().all(|program| dir.join(program).exists()) {
        eprintln!("building {names}");
    } else {
        eprintln!("building {names}: the first time with all libraries, {FIRST_BUILD}");
    }
    let began = Instant::now();
    let cpu_before = procfs::cpu_seconds_of_children();
    let selection = selection(profile, programs);
    let selection: Vec<&str> = selection.iter().map(String::as_str).collect();
    let programs: Vec<&str> = programs.iter().flat_map(|program| ["--bin", program]).collect();
    let from_source = (profile == Profile::Packaged).then_some((rocksdb::FROM_SOURCE, "1"));
    cargo(&[&["build"], &selection[..], options, &programs].concat(), from_source.as_slice())?;
    let cpu = procfs::cpu_seconds_of_children() - cpu_before;
    eprintln!("built {names} in {:.0} s, {cpu:.0} s of processor time", began.elapsed().as_secs_f64());
    Ok(dir)
}

/// The arguments that select the packages for a build of these programs.
///
/// Cargo compiles each library with the features that any selected package wants. With the whole workspace, programs and tests
/// share all libraries. Programs that operators install must not get the features of the tests.
pub fn selection(profile: Profile, programs: &[&str]) -> Vec<String> {
    let built_together =
        PACKAGED.into_iter().find(|build| programs.iter().all(|program| build.contains(program)));
    let packages = match (profile, built_together) {
        (Profile::Campaign, _) => vec!["cadole-sim"],
        (Profile::Release, Some(build)) => build.iter().filter_map(|program| package_of(program)).collect(),
        _ => return vec!["--workspace".to_owned()],
    };
    packages.iter().map(|package| format!("--package={package}")).collect()
}

/// The package of a program of [`PACKAGED`].
pub fn package_of(program: &str) -> Option<&'static str> {
    match program {
        "cadoled" => Some("cadole-cadoled"),
        "clusterctl" => Some("cadole-clusterctl"),
        "cadole-s3" => Some("cadole-gateway"),
        "cadole-portal" => Some("cadole-portal"),
        CHAOS => Some("cadole-chaos"),
        _ => None,
    }
}

/// The directory of the workspace.
///
/// # Errors
///
/// When the working directory is in no workspace.
pub fn root() -> anyhow::Result<PathBuf> {
    let manifest = output(cargo_command().args(["locate-project", "--workspace", "--message-format=plain"]))?;
    Ok(PathBuf::from(manifest).with_file_name(""))
}

/// The directory for cargo's build results.
///
/// # Errors
///
/// When cargo does not report the directory.
pub fn target_directory() -> anyhow::Result<PathBuf> {
    let metadata = output(cargo_command().args(["metadata", "--format-version", "1", "--no-deps"]))?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata).context("cargo metadata is no JSON")?;
    let target = metadata["target_directory"].as_str().context("cargo names no target directory")?;
    Ok(target.into())
}

/// Variables with which `cargo run` describes the package of the program that it starts, here `xtask`.
const OWN_PACKAGE: [&str; 4] = ["CARGO_BIN_", "CARGO_MANIFEST_", "CARGO_PKG_", "CARGO_PRIMARY_"];

/// The cargo that started this program.
pub fn cargo_command() -> Command {
    command_beside_cargo(env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned()))
}

/// A program that is or starts cargo, without the variables of [`OWN_PACKAGE`]. Some build scripts read these variables, and
/// cargo would compile their crates again whenever `cargo xtask` and `cargo build` alternate.
pub fn command_beside_cargo(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    let names = env::vars_os().map(|(name, _)| name);
    let own = names.filter(|name| OWN_PACKAGE.iter().any(|own| name.to_string_lossy().starts_with(own)));
    own.for_each(|name| {
        command.env_remove(name);
    });
    command
}
