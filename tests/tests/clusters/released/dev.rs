//! `cadoled dev`, as a user starts it on an unpacked cluster.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use tests::program::{self, Running};
use tests::{TestCluster, eventually};

/// A running `cadoled dev`. Dropping it stops the cluster as Ctrl-C does.
pub(super) struct Dev {
    supervisor: Running,
    output: PathBuf,
}

impl Dev {
    /// Starts the cluster, and waits until `cadoled dev` says that it is ready.
    pub(super) async fn start(cluster: &TestCluster) -> Self {
        let (dir, output) = (cluster.path(), cluster.path().join("dev.out"));
        let file = File::create(&output).expect("a file");
        let mut command = Command::new(program::path("cadoled"));
        command.args(["dev", "--dir"]).arg(dir.file_name().expect("a name"));
        command.current_dir(dir.parent().expect("a parent"));
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a handle")).stderr(file);
        let mut dev = Self { supervisor: Running::start(&mut command), output };
        let is_ready = async || {
            assert!(dev.supervisor.ended().is_none(), "`cadoled dev` has ended: {}", dev.said());
            dev.said().contains("Ctrl-C stops it").then_some(())
        };
        eventually("`cadoled dev` is ready", is_ready).await;
        dev
    }

    /// Its output so far.
    pub(super) fn said(&self) -> String {
        fs::read_to_string(&self.output).expect("its output")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if self.supervisor.ended().is_none() {
            self.supervisor.signal(Signal::INT);
        }
        // The supervisor kills daemons that do not stop in time.
        while self.supervisor.ended().is_none() {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
