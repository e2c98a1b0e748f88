//! `bench-disks` serves files that answer at the pace of hard disks. Loop devices on them can have real file systems.
//!
//! The program prints a line of JSON with the counters of all disks when it is ready, and after each line of its input. Such a line
//! has a number, which is the new [slowdown](pace::Pace::set_slowdown). The program ends with its input.

// A tool for benchmarks: it uses files, threads and the clock.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod files;
mod pace;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use clap::Parser;
use serde_json::json;

use files::{Disk, Files};
use pace::Pace;

/// Serves files that answer at the pace of hard disks.
#[derive(Debug, Parser)]
struct Arguments {
    /// An empty directory, in which the files 0, 1 and so on appear. The file system of that directory stores their bytes.
    directory: PathBuf,
    /// The number of disks.
    #[arg(long)]
    disks: u32,
    /// The bytes of each disk.
    #[arg(long)]
    capacity: u64,
}

fn main() -> anyhow::Result<()> {
    let Arguments { directory, disks: count, capacity } = Arguments::parse();
    let mut disks = Vec::new();
    for _ in 0..count {
        let content = sparse_file(&directory, capacity).with_context(|| {
            format!("cannot create a file of {capacity} bytes in {}", directory.display())
        })?;
        disks.push(Disk { content: Arc::new(content), pace: Pace::start(capacity) });
    }
    let paces: Vec<Pace> = disks.iter().map(|disk| disk.pace.clone()).collect();
    let _session = fuser::spawn_mount(Files { disks, capacity }, &directory, &fuser::Config::default())
        .context("cannot mount a FUSE file system, which needs root and /dev/fuse")?;

    let report = || {
        let counters: Vec<_> = paces.iter().map(Pace::counters).collect();
        println!("{}", json!({ "bytes_per_s": drive::BYTES_PER_S, "disks": counters }));
    };
    report();
    for line in std::io::stdin().lines() {
        let slowdown: f64 = line?.parse().context("the slowdown is no number")?;
        ensure!((0.0..=1000.0).contains(&slowdown), "the slowdown has to be from 0 to 1000");
        paces.iter().for_each(|pace| pace.set_slowdown(slowdown));
        report();
    }
    Ok(())
}

/// The file has no name, so it ends with the process.
fn sparse_file(directory: &Path, bytes: u64) -> std::io::Result<File> {
    let path = directory.join("content");
    let file = File::options().read(true).write(true).create_new(true).open(&path)?;
    fs::remove_file(path)?;
    file.set_len(bytes)?;
    Ok(file)
}
