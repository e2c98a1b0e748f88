//! Kills a cluster's processes if the test process is killed and can no longer do so.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::program::Running;

/// Waits until its standard input closes, which happens when the test process ends. Then kills the processes named in
/// the pid files.
const SCRIPT: &str = r#"cat >/dev/null; for f in "$1"/*/pid; do
  if read -r pid rest <"$f"; then kill -9 "$pid"; fi
done 2>/dev/null"#;

/// Starts a shell that watches the cluster in `dir`. It outlives a killed test process for a moment.
pub(crate) fn start(dir: &Path) -> Running {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "sh"]).arg(dir);
    // Ctrl-C and the test runner signal the whole process group of the test.
    shell.process_group(0);
    Running::start(shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()))
}
