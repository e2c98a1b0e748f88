//! The costs of a recoding for a metadata server: the time of a lookup, and the heap of the leader.
// The benchmark reads the clock, and prints.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout)]

use std::path::PathBuf;
use std::time::Instant;

use cadole_benches::metadata::State;
use peak_alloc::PeakAlloc;
use simhost::Stream;

const LOOKUPS: u64 = 1000;
const PAIRS: usize = 101;

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    lookups().await?;
    heap().await
}

async fn filled(dir: PathBuf, objects: u64) -> anyhow::Result<State> {
    let mut state = State::create(dir).await?;
    state.put_large(objects)?;
    Ok(state)
}

/// The two states take turns, so that the noise of the machine affects both.
async fn lookups() -> anyhow::Result<()> {
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let original = filled(dirs[0].path().to_owned(), LOOKUPS).await?;
    let mut recoded = filled(dirs[1].path().to_owned(), LOOKUPS).await?;
    recoded.recode(LOOKUPS, &Stream::new(1))?;
    let time = |state: &State| {
        let began = Instant::now();
        (0..LOOKUPS).try_for_each(|number| state.get(number).map(drop)).map(|()| began.elapsed())
    };
    let mut pairs = Vec::new();
    for _ in 0..PAIRS {
        let before = time(&original)?;
        pairs.push((time(&recoded)?.div_duration_f64(before), before));
    }
    pairs.sort_by(|one, other| one.0.total_cmp(&other.0));
    let (ratio, before) = pairs[PAIRS / 2];
    println!("{LOOKUPS} lookups: {before:.1?}, and {ratio:.2} times as long after a recoding");
    Ok(())
}

/// RocksDB has its own bounded memory, which is not counted.
async fn heap() -> anyhow::Result<()> {
    for extents in [2_000, 20_000, 200_000] {
        let dir = tempfile::tempdir()?;
        let mut state = filled(dir.path().to_owned(), extents).await?;
        HEAP.reset_peak_usage();
        let before = HEAP.current_usage();
        state.recode(extents, &Stream::new(1))?;
        println!("{extents} extents: at most {} KiB more", (HEAP.peak_usage() - before) >> 10);
    }
    Ok(())
}
