//! Measures the metadata service with the map of the rehearsed cluster: `cargo xtask bench meta`.
//!
//! [`fill`] writes the data directory of a server. [`server`] runs `cadoled` on a copy of it, with little memory. [`peers`] are the
//! clients and nodes, [`load`] their requests, and [`parts`] the measurements. [`replies`], [`versions`] and [`volume`] need no
//! server.

// A command-line tool: it reads clocks, starts processes and prints.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::print_stderr)]
#![allow(missing_docs, clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]

mod fill;
mod followers;
mod load;
mod model;
mod one_key;
mod parts;
mod peers;
mod replies;
mod server;
mod versions;
mod volume;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use proto::ByteSize;

#[derive(Parser)]
#[command(
    name = "cargo xtask bench meta",
    args_override_self = true,
    about = "Fills a metadata store, and measures a server on it."
)]
struct Arguments {
    /// Where the stores are made. A store that an earlier run has filled there is used again.
    #[arg(long)]
    dir: PathBuf,
    /// The `cadoled` to measure.
    #[arg(long)]
    server: PathBuf,
    /// The number of objects, such as 1e7. Each takes about 250 bytes of the disk.
    #[arg(long, default_value = "1e6", value_parser = number)]
    objects: u64,
    /// The measurements; without this, all but `followers`, `restore`, `one-key` and `versions`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// The length of each measurement under load.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(4..))]
    seconds: u64,
    /// The memory of each server, with its part of the page cache; 0 for no limit.
    #[arg(long, default_value = "4GB")]
    memory: ByteSize,
    /// The key `cache` of the servers.
    #[arg(long)]
    cache: Option<ByteSize>,
    /// The grace period in seconds, which `deletion` and `questions` wait for. Without this, versions are purged after 5 s, beside
    /// the measurement.
    #[arg(long)]
    grace: Option<u32>,
    /// The larger number of versions for `one-key`.
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(10..))]
    key_versions: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Commits, and lookups and listings beside them; then a start after a crash.
    Load,
    /// The same beside long questions.
    Questions,
    /// 2000 idle connections.
    Connections,
    /// An empty server joins under load. Needs the disk space once more.
    CatchUp,
    /// Three servers: two catch up, the leader changes, and a backup is made and restored. Needs four times the disk space.
    Followers,
    /// A tenant with a tenth of the objects is deleted under load.
    Deletion,
    /// A client deletes a tenth of the objects, and their tenant is restored under load.
    Restore,
    /// A client deletes all versions of one key under load.
    OneKey,
    /// The sizes of replies at 290, 1800 and 18 000 disks.
    Replies,
    /// Listings beside older versions, and an upload of 10 000 parts.
    Versions,
    /// The flushes of the volume without a server. Each commit waits for such a flush.
    Volume,
}

impl Arguments {
    fn wants(&self, part: Part) -> bool {
        self.only.contains(&part)
            || self.only.is_empty()
                && ![Part::Followers, Part::Restore, Part::OneKey, Part::Versions].contains(&part)
    }

    fn length(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

fn number(text: &str) -> Result<u64, String> {
    let number = text.parse::<f64>().ok().filter(|number| (1e5..=1e10).contains(number));
    number.map(|number| number as u64).ok_or_else(|| "expected a number from 1e5 to 1e10".to_owned())
}

// One thread leaves the other cores to the server.
#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if parts::WITH_SERVER.into_iter().any(|part| arguments.wants(part)) {
        parts::run(&arguments).await?;
    }
    if arguments.wants(Part::Replies) {
        replies::run()?;
    }
    if arguments.wants(Part::Versions) {
        versions::run(arguments.dir.join("versions"), arguments.objects).await?;
    }
    if arguments.wants(Part::Volume) {
        volume::run(&arguments.dir.join("volume"), arguments.length())?;
    }
    Ok(())
}
