//! Runs the binaries under test as users and scripts do.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// The path of the binary `name` from the same build as this test.
pub fn path(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("this test's own path");
    // Tests lie below target/debug/build, and the programs beside that directory.
    let build = test.ancestors().find(|dir| dir.ends_with("build")).expect("cargo's build directory");
    let program = build.with_file_name(name);
    assert!(
        program.exists(),
        "{} is missing: build the programs first, as `cargo xtask test` does",
        program.display()
    );
    program
}

/// The output of a finished program.
#[derive(Clone, Debug)]
pub struct Said {
    /// Exit status. `None` if a signal ended the program.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Said {
    /// Fails unless the program succeeded.
    pub fn ok(self) -> Self {
        assert_eq!(self.code, Some(0), "out: {}\nerr: {}", self.out, self.err);
        self
    }

    /// Standard output as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("no JSON ({error}): {}", self.out))
    }

    /// Fails unless the program failed and printed each of `parts` on either output.
    pub fn failed_with(&self, parts: &[&str]) {
        assert_ne!(self.code, Some(0), "succeeded: {}", self.out);
        for part in parts {
            assert!(
                self.out.contains(part) || self.err.contains(part),
                "it did not say {part:?} but\nout: {}\nerr: {}",
                self.out,
                self.err
            );
        }
    }
}

/// Runs a command and waits for its end.
pub fn run(command: &mut Command) -> Said {
    let output = command.stdin(Stdio::null()).output().expect("the program starts");
    said(&output)
}

fn said(output: &Output) -> Said {
    Said {
        code: output.status.code(),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Runs a command and waits for its end. Also returns its peak memory in bytes (`VmHWM` of proc(5), read every few
/// milliseconds).
pub fn run_measured(command: &mut Command) -> (Said, u64) {
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let child = child.expect("the program starts");
    let status = PathBuf::from(format!("/proc/{}/status", child.id()));
    let done = std::sync::atomic::AtomicBool::new(false);
    let (output, peak) = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut peak = 0;
            while !done.load(std::sync::atomic::Ordering::Relaxed) {
                peak = peak.max(peak_bytes(&status).unwrap_or(0));
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            peak
        });
        let output = child.wait_with_output().expect("the program ends");
        done.store(true, std::sync::atomic::Ordering::Relaxed);
        (output, watcher.join().expect("the watcher ends"))
    });
    (said(&output), peak)
}

fn peak_bytes(status: &Path) -> Option<u64> {
    let text = std::fs::read_to_string(status).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kib| kib * 1024)
}

/// A program in the background. Dropping it kills the program.
#[derive(Debug)]
pub struct Running(Child);

impl Running {
    /// Starts the program.
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    /// Sends a signal to the program.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("the program exists");
    }

    /// The exit status, once the program has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("a child")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // This fails if the program has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
