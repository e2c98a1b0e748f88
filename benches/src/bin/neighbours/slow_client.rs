//! The greedy tenant behind its slow link.
//!
//! It is the `clusterctl` of the measured version, because a client's own windows decide how much it asks of the nodes at once.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::Context;
use neighbours::{Achieved, SlowJob};

use crate::GREEDY;

pub(crate) struct SlowClient {
    pub(crate) clusterctl: PathBuf,
    /// The tenant's configuration. The transferred files lie beside it.
    pub(crate) config: PathBuf,
    pub(crate) namespace: String,
    pub(crate) job: SlowJob,
}

impl SlowClient {
    pub(crate) fn get_all(&self) -> anyhow::Result<Achieved> {
        let files = self.config.with_file_name("read");
        let mut achieved =
            self.run(self.command("get").arg(format!("{GREEDY}/{}", SlowJob::READ_PREFIX)).arg(&files))?;
        if achieved.errors.is_empty() {
            achieved.count = fs::read_dir(&files)?.count();
            // The kernel would write the files to the disk during the next measurement.
            fs::remove_dir_all(&files)?;
        }
        Ok(achieved)
    }

    pub(crate) fn put_all(&self) -> anyhow::Result<Achieved> {
        let files = self.config.with_file_name("written");
        fs::create_dir(&files)?;
        for number in 0..self.job.objects {
            File::create(files.join(number.to_string()))?.set_len(SlowJob::OBJECT_BYTES as u64)?;
        }
        self.run(self.command("put").arg(&files).arg(format!("{GREEDY}/{}", SlowJob::WRITTEN_PREFIX)))
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &self.namespace])
            .arg(&self.clusterctl)
            .arg("--config")
            .arg(&self.config);
        command.args(["object", verb, "--recursive", "--jobs", &SlowJob::AT_ONCE.to_string()]);
        command
    }

    fn run(&self, command: &mut Command) -> anyhow::Result<Achieved> {
        let began = Instant::now();
        let output = command.output().context("cannot start clusterctl")?;
        let took = began.elapsed();
        if output.status.success() {
            return Ok(Achieved { count: self.job.objects, took, errors: Vec::new() });
        }
        let said = String::from_utf8_lossy(&output.stderr);
        let error = format!("clusterctl has ended with {}: {}", output.status, said.trim());
        Ok(Achieved { count: 0, took, errors: vec![error] })
    }
}
