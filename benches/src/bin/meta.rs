//! Fills a metadata store without any server, and measures questions and commands: `cargo xtask bench meta`.

// A command-line tool: it reads clocks and prints.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout)]
#![allow(missing_docs, clippy::cast_precision_loss)]

use std::path::PathBuf;
use std::time::Instant;

use cadole_benches::metadata::{BUCKETS, State};
use clap::Parser;
use proto::limits::PARTS_MAX;
use serde_json::json;

#[derive(Parser)]
#[command(about = "Fills a metadata store, and prints what questions and commands take as JSON.")]
struct Arguments {
    /// Where the store is made.
    dir: PathBuf,
    /// Objects of each of two buckets, each put twice. One of the buckets keeps the older versions.
    #[arg(long, default_value_t = 1_000_000)]
    objects: u64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Arguments { dir, objects } = Arguments::parse();
    let mut state = State::create(dir).await?;
    let start = Instant::now();
    for number in 0..objects {
        state.put("plain", number)?;
        state.put("versioned", number)?;
    }
    // In the other bucket they take the place of those that were there.
    for number in 0..objects {
        state.put("plain", number)?;
        state.put("versioned", number)?;
    }
    state.write()?;
    let commits_per_s = 4.0 * objects as f64 / start.elapsed().as_secs_f64();
    // The first look at each bucket fills the caches.
    let mut seconds = [f64::MAX; 2];
    for _ in 0..3 {
        for (bucket, best) in BUCKETS.into_iter().zip(&mut seconds) {
            let start = Instant::now();
            let listed = state.list(bucket)?;
            anyhow::ensure!(listed == objects, "{bucket} lists {listed} objects");
            *best = best.min(start.elapsed().as_secs_f64());
        }
    }
    let complete = state.upload()?;
    let start = Instant::now();
    state.apply(complete)?;
    state.write()?;
    let [plain, versioned] = seconds;
    let report = json!({
        "objects": objects,
        "commits_per_s": commits_per_s.round(),
        "list_s": plain,
        "list_with_older_versions_s": versioned,
        "slower_by_older_versions": versioned / plain,
        "parts": PARTS_MAX,
        "complete_upload_ms": start.elapsed().as_secs_f64() * 1000.0,
    });
    println!("{report:#}");
    Ok(())
}
