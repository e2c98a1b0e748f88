//! Listings beside older versions, and an upload of many parts, in a metadata store without a server.

use std::path::PathBuf;
use std::time::Instant;

use cadole_benches::metadata::{BUCKETS, State};
use proto::limits::PARTS_MAX;
use serde_json::json;

/// Puts `objects` twice into each of two buckets, of which one keeps the older versions.
pub(crate) async fn run(dir: PathBuf, objects: u64) -> anyhow::Result<()> {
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
