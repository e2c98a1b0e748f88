//! The heap that a leader needs for a recoding, at three sizes. RocksDB has its own bounded memory, which is not counted.
#![allow(clippy::print_stdout)]

use cadole_benches::metadata::State;
use peak_alloc::PeakAlloc;

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    for extents in [2_000, 20_000, 200_000] {
        let dir = tempfile::tempdir()?;
        let mut state = State::create(dir.path().to_owned()).await?;
        state.put_large(extents)?;
        HEAP.reset_peak_usage();
        let before = HEAP.current_usage();
        state.recode(extents, &simhost::Stream::new(1))?;
        println!("{extents} extents: at most {} KiB more", (HEAP.peak_usage() - before) >> 10);
    }
    Ok(())
}
