//! `clusterctl completions`: the script with which a shell completes the commands.

use clap_complete::Shell;

use crate::shared::output;

/// Prints the script. The caller passes the `grammar`, since the grammar imports all commands.
pub(crate) fn run(shell: Shell, mut grammar: clap::Command) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut grammar, "clusterctl", &mut script);
    output::line(String::from_utf8_lossy(&script).trim_end());
}
