//! The time of the plan of a restore by author, for two sizes of a bucket.
// The benchmark reads the clock, and prints.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout)]

use std::time::{Duration, Instant};

use anyhow::ensure;
use cadole_benches::metadata::{BUCKETS, State};
use proto::wire::Restore;
use tempfile::TempDir;

const VERSIONS: u64 = 30_000;
const PAIRS: usize = 5;

/// A bucket after an attack.
struct Attacked {
    state: State,
    restore: Restore,
    versions: u64,
    _dir: TempDir,
}

impl Attacked {
    async fn new(bucket: &str, versions: u64) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut state = State::create(dir.path().to_owned()).await?;
        let restore = state.attack(bucket, versions)?;
        Ok(Self { state, restore, versions, _dir: dir })
    }

    fn time_of_plan(&self) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let counts = self.state.plan(&self.restore)?;
        let is_whole = counts.versions_read == self.versions && counts.objects == self.versions / 3;
        ensure!(is_whole, "the plan for {} versions has {counts:?}", self.versions);
        Ok(began.elapsed())
    }
}

/// The two sizes take turns, so that the noise of the machine affects both.
#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    for bucket in BUCKETS {
        let small = Attacked::new(bucket, VERSIONS).await?;
        let large = Attacked::new(bucket, 10 * VERSIONS).await?;
        let mut pairs = Vec::new();
        for _ in 0..PAIRS {
            let of_small = small.time_of_plan()?;
            pairs.push((large.time_of_plan()?.div_duration_f64(of_small), of_small));
        }
        pairs.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (ratio, of_small) = pairs[PAIRS / 2];
        println!(
            "{bucket}: {of_small:.2?} for {VERSIONS} versions, and {ratio:.1} times as long for ten times as many"
        );
    }
    Ok(())
}
