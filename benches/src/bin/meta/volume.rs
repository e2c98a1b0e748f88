//! The volume without a server. No commit can end while the volume keeps a flush waiting.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::load::spread;

/// Under the standard load, a server flushes about this many bytes of its log in each interval.
const LOG_BYTES: usize = 2_000;
const LOG_INTERVAL: Duration = Duration::from_millis(2);
/// The SST files of the state take about 10 MiB/s: one piece after this many flushes of the log.
const PIECE_BYTES: usize = 256 << 10;
const FLUSHES_PER_PIECE: usize = 12;

/// Appends to two files as a server does, and prints the times of the log's flushes.
pub(crate) fn run(dir: &Path, length: Duration) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    let (mut log, mut sst) = (File::create(dir.join("log"))?, File::create(dir.join("sst"))?);
    let append = |file: &mut File, bytes: &[u8]| file.write_all(bytes).and_then(|()| file.sync_data());
    let (piece, began, mut times) = (vec![1; PIECE_BYTES], Instant::now(), Vec::new());
    while began.elapsed() < length {
        if times.len().is_multiple_of(FLUSHES_PER_PIECE) {
            append(&mut sst, &piece)?;
        }
        let written = Instant::now();
        append(&mut log, &piece[..LOG_BYTES])?;
        times.push(written.elapsed());
        sleep(LOG_INTERVAL.saturating_sub(written.elapsed()));
    }
    println!("the volume alone: flushes {}", spread(times));
    Ok(fs::remove_dir_all(dir)?)
}
