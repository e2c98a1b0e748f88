//! Runs the system's tools, and waits for conditions.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

/// The command with the words of this line. No shell is involved.
pub(crate) fn words(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

/// Runs a command, which has to succeed. The error contains its output.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot start {}", command.get_program().display()))?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}: {}", output.status, String::from_utf8_lossy(&printed).trim());
    Ok(())
}

/// Repeats an attempt until it succeeds. After `limit`, returns its last error.
pub(crate) fn retry<T>(limit: Duration, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => {
                thread::sleep((start.elapsed() / 8).clamp(Duration::from_millis(50), Duration::from_secs(2)));
            }
            result => return result,
        }
    }
}

/// The library that gives a process another clock.
pub(crate) fn libfaketime() -> Option<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let places = [&debian, "/usr/lib64", "/usr/lib", "/usr/local/lib"];
    places.iter().map(|dir| PathBuf::from(dir).join("faketime/libfaketimeMT.so.1")).find(|path| path.exists())
}

/// Whether the library `hang.c` can be compiled.
pub(crate) fn has_compiler() -> bool {
    run(&mut words("cc --version")).is_ok()
}
