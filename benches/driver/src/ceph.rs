//! A Ceph cluster on this machine, as a yardstick. `benches/s3/ceph.py` describes it and runs it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use anyhow::Context;
use support::run;

use super::load::{Figures, Load, Workload, watched};

/// The pool with the erasure code 4 + 2. `rados bench` rounds its objects up to a stripe of 16 KiB.
pub(super) const CODED: &str = "coded";
/// The pool with three copies.
pub(super) const COPIES: &str = "copies";

/// A running cluster. Dropping it kills its daemons and removes its files.
pub(super) struct Ceph {
    home: PathBuf,
    script: Child,
    pub(super) pids: Vec<u32>,
    /// The environment of Ceph's programs.
    variables: BTreeMap<String, String>,
}

impl Ceph {
    /// Starts a new cluster below `dir`, into which Ceph's programs are linked.
    pub(super) fn start(dir: &Path) -> anyhow::Result<Self> {
        eprintln!("starting Ceph");
        let (home, mut python) = (dir.join("ceph"), run::words("python3 -B benches/s3/ceph.py"));
        python.arg(dir).arg(&home).stdin(Stdio::piped()).stdout(Stdio::piped());
        let (mut script, mut line) = (python.spawn().context("cannot start python3")?, String::new());
        BufReader::new(script.stdout.take().context("python3 has no output")?).read_line(&mut line)?;
        let (pids, variables) = serde_json::from_str(&line).context("Ceph did not start")?;
        Ok(Self { home, script, pids, variables })
    }

    /// Runs `rados bench`. Gets read the objects of the last puts.
    pub(super) fn measure(
        &self,
        load: Load,
        pool: &str,
        (workload, bytes): (Workload, u32),
    ) -> anyhow::Result<Figures> {
        let Load { seconds, concurrency } = load;
        let mode = if workload == Workload::Put {
            format!("write -b {bytes}")
        } else {
            "rand --no-verify".to_owned()
        };
        let mut bench =
            run::words(&format!("rados -p {pool} bench {seconds} {mode} -t {concurrency} --no-cleanup"));
        // Without a limit, `rados` waits forever for OSDs that have ended.
        bench.arg("--rados-osd-op-timeout=60");
        let (said, costs) = watched(&self.pids, || run::output(bench.env_clear().envs(&self.variables)))?;
        let number = |key: &str| {
            let found = said.lines().find_map(|line| line.split_once(key)?.1.trim().parse::<f64>().ok());
            found.with_context(|| format!("rados bench printed no {key:?}"))
        };
        Ok(costs.figures(number(" made:")?, bytes, number("Total time run:")?))
    }
}

impl Drop for Ceph {
    fn drop(&mut self) {
        // Waiting closes the input of the script, which then ends.
        let _ = self.script.wait();
        // If this fails, the next run removes the files.
        let _ = fs::remove_dir_all(&self.home);
    }
}
