//! The workspaces beside the main one. Their libraries must not change the features of the product's libraries.

use std::process::Command;

use support::run;

/// A workspace of its own, with its own lock file and build directory.
pub(crate) struct Standalone {
    /// Its folder in `sim`, and in the build directory.
    name: &'static str,
}

/// The model of a shard's life.
pub(crate) const LIFECYCLE: Standalone = Standalone { name: "lifecycle" };
/// The checks of the code that threads share.
pub(crate) const THREADS: Standalone = Standalone { name: "threads" };

pub(crate) const ALL: [Standalone; 2] = [LIFECYCLE, THREADS];

impl Standalone {
    /// The path of the manifest, from the root of the repository.
    pub(crate) fn manifest(&self) -> String {
        format!("sim/{}/Cargo.toml", self.name)
    }

    /// The command that builds and runs the workspace's program. Further arguments go to that program.
    pub(crate) fn program(&self) -> anyhow::Result<Command> {
        let mut command = self.cargo("run")?;
        command.args(["--quiet", "--"]);
        Ok(command)
    }

    /// A command of cargo for this workspace.
    pub(crate) fn cargo(&self, verb: &str) -> anyhow::Result<Command> {
        let mut command = run::cargo_command();
        command.args([verb, "--locked", "--manifest-path"]).arg(run::root()?.join(self.manifest()));
        command.arg("--target-dir").arg(run::target_directory()?.join(self.name));
        Ok(command)
    }
}
