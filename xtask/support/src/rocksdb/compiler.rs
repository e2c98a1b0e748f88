//! The program that build scripts start as the C++ compiler.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use anyhow::{Context, bail};

use super::parts::{self, Part, Request};
use super::prebuilt;
use super::store::{self, Parts};
use crate::run;

/// The name under which build scripts look for a C++ compiler.
pub(super) const NAME: &str = "c++";
/// The list of RocksDB's source files, in the working directory of the crate's build script.
const LIST: &str = "rocksdb_lib_sources.txt";
/// This file is in the list, but the build script compiles its own version instead.
const REPLACED: &str = "util/build_version.cc";

/// Returns true if this program was started as the C++ compiler.
pub fn is_asked_for() -> bool {
    env::args_os().next().is_some_and(|name| Path::new(&name).file_name() == Some(OsStr::new(NAME)))
}

/// Acts as the C++ compiler for this program's arguments.
pub fn run() -> ExitCode {
    let arguments: Vec<OsString> = env::args_os().skip(1).collect();
    match compile(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask, as the C++ compiler: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn compile(arguments: &[OsString]) -> anyhow::Result<()> {
    let compiler = compiler()?;
    if let Some(request) = Request::parse(arguments)
        && let Some(sources) = sources()
    {
        if let Some((part, all)) = part_of(&request, &sources)
            && part.sources[0] == request.source
        {
            match prebuilt::object(&compiler, request.directory())? {
                None => return join(&compiler, &request, &part, all, &sources),
                Some(whole) if part.number == 1 => return Ok(fs::copy(whole, &request.object).map(drop)?),
                Some(_) => {}
            }
        }
        // The source is unused, or its code is in another object file. The build script still expects one for it.
        let empty = ["-x", "assembler", "-Wa,--noexecstack", "-c", "/dev/null", "-o"];
        return run::check(Command::new(compiler).args(empty).arg(request.object));
    }
    Err(Command::new(&compiler).args(arguments).exec())
        .with_context(|| format!("cannot start {}", compiler.display()))
}

/// The C++ compiler: the first program with this name on `PATH`, except this one.
fn compiler() -> anyhow::Result<PathBuf> {
    let this = env::current_exe()?.canonicalize()?;
    let path = env::var_os("PATH").unwrap_or_default();
    let programs = env::split_paths(&path).map(|dir| dir.join(NAME));
    let other = |program: &PathBuf| program.canonicalize().is_ok_and(|program| program != this);
    programs.into_iter().find(other).context("there is no C++ compiler: type `cargo xtask packages`")
}

/// RocksDB's source files that are used, with their lengths. `None` if the list is not in the working directory.
fn sources() -> Option<Vec<(String, u64)>> {
    let list = fs::read_to_string(LIST).ok()?;
    let names = list.lines().map(str::trim).filter(|name| !name.is_empty() && *name != REPLACED);
    names
        .filter(|name| parts::is_used(name))
        .map(|name| Some((name.to_owned(), fs::metadata(Path::new("rocksdb").join(name)).ok()?.len())))
        .collect()
}

/// The part that the source belongs to, and the number of parts.
fn part_of<'a>(request: &Request<'_>, sources: &'a [(String, u64)]) -> Option<(Part<'a>, usize)> {
    let sources: Vec<(&str, u64)> = sources.iter().map(|(name, bytes)| (name.as_str(), *bytes)).collect();
    let parts = parts::cut(&sources);
    let all = parts.len();
    Some((parts.into_iter().find(|part| part.sources.contains(&request.source))?, all))
}

/// Compiles the whole part into the object file of its first source.
fn join(
    compiler: &Path,
    request: &Request<'_>,
    part: &Part<'_>,
    all: usize,
    sources: &[(String, u64)],
) -> anyhow::Result<()> {
    let out = request.directory();
    let number = part.number;
    let object = Parts::open(&key(compiler, request, sources)?, out)?.object(&format!("part-{number}"), |object| {
        store::tell(&format!(
            "compiling RocksDB, part {number} of {all}: a few minutes of processor time, and kept for later builds"
        ));
        let began = Instant::now();
        let joined = object.with_extension("cc");
        let lines: String = part.sources.iter().map(|source| format!("#include \"{source}\"\n")).collect();
        fs::write(&joined, lines)?;
        let mut command = Command::new(compiler);
        if run::check(command.args(request.flags).arg("-o").arg(object).arg("-c").arg(&joined)).is_err() {
            // The complete command fills a page, and the compiler has already printed the error.
            bail!(
                "{} does not compile. Type `cargo build`, which compiles RocksDB's sources one by one and takes \
                 several times as long; then repeat the command",
                joined.display()
            );
        }
        store::tell(&format!("compiled RocksDB, part {number} of {all}, in {} s", began.elapsed().as_secs()));
        Ok(())
    })?;
    fs::copy(&object, &request.object).with_context(|| format!("cannot copy {}", object.display()))?;
    Ok(())
}

/// A key for everything that determines the object files: the sources, the compiler and the flags.
fn key(compiler: &Path, request: &Request<'_>, sources: &[(String, u64)]) -> anyhow::Result<String> {
    let mut hasher = DefaultHasher::new();
    run::output(Command::new(compiler).arg("--version"))?.hash(&mut hasher);
    request.flags.hash(&mut hasher);
    sources.hash(&mut hasher);
    parts::PARTS.hash(&mut hasher);
    let crate_dir = env::current_dir()?;
    let version = crate_dir.file_name().unwrap_or_default().to_string_lossy();
    Ok(format!("{version}-{:016x}", hasher.finish()))
}
