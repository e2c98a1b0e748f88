//! `cargo xtask messages` generates the Rust code of the messages in `proto/schema`. The code is checked in, so that
//! users of `cadole` need no code generator. The generator is a program of its own, so that the other commands of xtask
//! do not wait for its libraries to compile.

// A command-line tool: it reads and writes files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// The path of the generated code.
const KEPT: &str = "proto/src/generated.rs";

/// prost derives `Eq` and `Hash` only for messages without a map or a list of messages. These were released with both traits before
/// they got such a field, or are a part of such a message.
const COMPARABLE: [&str; 14] = [
    "AcceptChanges",
    "BeginRestore",
    "BeginRestoreReply",
    "PlanRestore",
    "PlanReview",
    "ReadPortal",
    "RegisterNodeReply",
    "Restore",
    "RestoreProgress",
    "SetLossRules",
    "SetTaskReply",
    "Task",
    "TenantTime",
    "VaultRow",
];

fn main() -> anyhow::Result<()> {
    fs::write(root()?.join(KEPT), generate()?)?;
    eprintln!("wrote {KEPT}");
    Ok(())
}

/// protox reads the schema, so no system `protoc` is needed.
fn generate() -> anyhow::Result<String> {
    let schema = root()?.join("proto/schema");
    let files = fs::read_dir(&schema)?.map(|entry| Ok(entry?.path()));
    let mut files = files.collect::<std::io::Result<Vec<PathBuf>>>()?;
    files.sort();
    let descriptors = protox::compile(files, [schema])?;
    let output = tempfile::tempdir()?;
    let mut config = prost_build::Config::new();
    for name in COMPARABLE {
        config.message_attribute(format!(".cadole.v1.{name}"), "#[derive(Eq, Hash)]");
    }
    config.btree_map(["."]).bytes(["."]).out_dir(output.path()).compile_fds(descriptors)?;
    Ok(fs::read_to_string(output.path().join("cadole.v1.rs"))?)
}

fn root() -> anyhow::Result<PathBuf> {
    let package =
        std::env::var_os("CARGO_MANIFEST_DIR").context("start the generator with `cargo xtask messages`")?;
    Ok(Path::new(&package).join("../.."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The generated code in the repository matches the schema.
    #[test]
    fn messages_are_those_of_the_schema() {
        let kept = fs::read_to_string(root().unwrap().join(KEPT)).unwrap();
        assert!(kept == generate().unwrap(), "{KEPT} is out of date: run `cargo xtask messages`");
    }
}
