//! The command-line arguments of `clusterctl bench`, and the [`Plan`] that is made from them.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::{ValueEnum, value_parser};
use proto::limits::OBJECT_BYTES_MAX;
use proto::{BucketName, ByteSize, ProfileName};

use super::schedule::Schedule;

const DURATION_DEFAULT: Duration = Duration::from_secs(10);
const GETS_PERCENT_DEFAULT: u64 = 70;
/// Default number of objects that are put before the measurement. For get, mixed and list, it is lower if the objects would
/// exceed `PREPARED_BYTES_MAX` in total.
const PREPARED_MAX: u64 = 1000;
const PREPARED_BYTES_MAX: u64 = 1 << 30;

/// The operation that the measurement repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// Put new objects.
    Put,
    /// Get objects that were put before the measurement.
    Get,
    /// Put new objects, and get objects that were put before the measurement.
    Mixed,
    /// List the first 1000 objects.
    List,
    /// Delete objects that were put before the measurement.
    Delete,
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Mixed => "mixed",
            Self::List => "list",
            Self::Delete => "delete",
        })
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The operation to measure.
    workload: Workload,
    /// Size of each object, for example 0, 4KiB or 256MiB. Default: 4MiB; for list and delete 4KiB.
    #[arg(long)]
    size: Option<ByteSize>,
    /// Number of operations in flight. With --per-second, this is the maximum.
    #[arg(long, short, value_name = "COUNT", default_value_t = 16, value_parser = value_parser!(u32).range(1..=4096))]
    concurrency: u32,
    /// Begin no operation after this time. Default: 10; for delete and with --operations, no limit.
    #[arg(long, short, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=604_800))]
    duration: Option<u64>,
    /// Stop after this number of operations.
    #[arg(long, short = 'n', value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    operations: Option<u64>,
    /// Begin this number of operations per second, however fast the cluster answers. The latency of an operation then counts
    /// from the time at which it was due.
    #[arg(long = "per-second", alias = "rate", value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// Percentage of gets in the workload mixed. Default: 70.
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u64).range(0..=100))]
    gets: Option<u64>,
    /// Number of objects that are put before the measurement, which then gets, lists or deletes them. Default: up to 1000; for
    /// delete, the value of --operations.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    objects: Option<u64>,
    /// An existing bucket for the objects. Default: clusterctl-bench, which is created before and deleted after the measurement.
    #[arg(long)]
    pub(super) bucket: Option<BucketName>,
    /// Erasure-code profile of the created bucket. Required if the cluster has several profiles.
    #[arg(long, conflicts_with = "bucket")]
    pub(super) profile: Option<ProfileName>,
    /// Compare each byte that is read with the byte that was put. The client verifies checksums even without this option.
    #[arg(long)]
    verify: bool,
    /// Keep the objects and their bucket after the measurement.
    #[arg(long = "keep-objects", alias = "keep")]
    pub(super) keep: bool,
    /// Write a chart of latency and throughput over time to this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(super) plot: Option<PathBuf>,
    /// Process ids of daemons on this machine, for example 1201,1202. Their CPU time, memory and disk traffic are reported.
    #[arg(long, value_name = "PID", value_delimiter = ',')]
    pub(super) server_pid: Vec<u32>,
}

/// The settings of a measurement, complete and free of contradictions.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) workload: Workload,
    /// Size of each object in bytes.
    pub(super) size: u64,
    pub(super) concurrency: u32,
    /// Number of objects that are put before the measurement.
    pub(super) prepared: u64,
    /// Percentage of gets in [`Workload::Mixed`].
    pub(super) gets_percent: u64,
    pub(super) verifies: bool,
    pub(super) schedule: Schedule,
}

impl Arguments {
    /// Checks the arguments, and fills in the defaults.
    ///
    /// # Errors
    ///
    /// When options contradict one another or would have no effect.
    pub(super) fn plan(&self) -> anyhow::Result<Plan> {
        let workload = self.workload;
        let is_small = matches!(workload, Workload::List | Workload::Delete);
        let ByteSize(size) = self.size.unwrap_or(ByteSize(if is_small { 4 << 10 } else { 4 << 20 }));
        if size > OBJECT_BYTES_MAX {
            bail!("--size {}: objects may have at most {}", ByteSize(size), ByteSize(OBJECT_BYTES_MAX));
        }
        if self.gets.is_some() && workload != Workload::Mixed {
            bail!("--gets applies only to the workload mixed, not to {workload}");
        }
        if self.verify && !matches!(workload, Workload::Get | Workload::Mixed) {
            bail!("--verify: the workload {workload} reads no objects");
        }
        if self.objects.is_some() && workload == Workload::Put {
            bail!("--objects does not apply to the workload put: set the number of puts with --operations");
        }
        if let Some(path) = &self.plot {
            let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
            if path.is_dir() || directory.is_some_and(|directory| !directory.is_dir()) {
                bail!("--plot {}: give the name of a file in an existing directory", path.display());
            }
        }
        let prepared = self.prepared(size);
        let operations = match (workload, self.operations) {
            (Workload::Delete, Some(operations)) if operations > prepared => {
                bail!("cannot delete {operations} objects when only {prepared} are put: raise --objects");
            }
            (Workload::Delete, None) => Some(prepared),
            (_, operations) => operations,
        };
        let duration = self.duration.map(Duration::from_secs);
        let duration = duration.or_else(|| operations.is_none().then_some(DURATION_DEFAULT));
        Ok(Plan {
            workload,
            size,
            concurrency: self.concurrency,
            prepared,
            gets_percent: self.gets.unwrap_or(GETS_PERCENT_DEFAULT),
            verifies: self.verify,
            schedule: Schedule { rate: self.rate, duration, operations },
        })
    }

    fn prepared(&self, size: u64) -> u64 {
        match self.workload {
            Workload::Put => 0,
            Workload::Delete => self.objects.or(self.operations).unwrap_or(PREPARED_MAX),
            _ => self.objects.unwrap_or((PREPARED_BYTES_MAX / size.max(1)).clamp(1, PREPARED_MAX)),
        }
    }
}

impl Plan {
    /// Whether the workload puts new objects during the measurement.
    pub(super) fn puts(&self) -> bool {
        matches!(self.workload, Workload::Put | Workload::Mixed)
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn plan(line: &str) -> Result<Plan, String> {
        let parsed = Line::try_parse_from(format!("bench {line}").split_whitespace());
        parsed.map_err(|error| error.to_string())?.arguments.plan().map_err(|error| error.to_string())
    }

    /// Sizes accept units, and omitted options get defaults that fit the workload.
    #[test]
    fn plans_are_complete() {
        let get = plan("get --size 64KiB").expect("good");
        assert_eq!((get.size, get.concurrency, get.prepared), (65_536, 16, 1000));
        assert_eq!((get.schedule.duration, get.schedule.operations), (Some(DURATION_DEFAULT), None));
        assert_eq!(plan("get --size 256MiB").expect("good").prepared, 4);
        let usual = ["put", "get", "list"].map(|workload| plan(workload).expect("good").size);
        assert_eq!(usual, [4 << 20, 4 << 20, 4 << 10]);
        assert_eq!(plan("mixed --size 0").expect("good").gets_percent, 70);
        let put = plan("put -n 5 --size 2GiB").expect("good");
        assert_eq!((put.prepared, put.schedule.duration, put.schedule.operations), (0, None, Some(5)));
        let delete = plan("delete -n 50 --duration 3").expect("good");
        assert_eq!((delete.prepared, delete.schedule.operations), (50, Some(50)));
        assert_eq!(delete.schedule.duration, Some(Duration::from_secs(3)));
        assert_eq!(plan("delete --objects 7").expect("good").schedule.operations, Some(7));
    }

    /// Invalid and contradictory options are refused, and the message names the option.
    #[test]
    fn nonsense_is_refused() {
        for (line, named) in [
            ("put --concurrency 0", "--concurrency"),
            ("put --per-second 0", "--per-second"),
            ("put --duration 0", "--duration"),
            ("put --operations 0", "--operations"),
            ("put --size 4XB", "4XB"),
            ("put --size 6TiB", "--size"),
            ("put --gets 10", "--gets"),
            ("mixed --gets 101", "--gets"),
            ("list --verify", "--verify"),
            ("put --objects 5", "--objects"),
            ("delete --objects 5 --operations 6", "--objects"),
            ("put --bucket a1b --profile rs-4-2", "--profile"),
            ("put --plot /no/such/directory/a.svg", "--plot"),
            ("scan", "scan"),
        ] {
            let refused = plan(line).expect_err(line);
            assert!(refused.contains(named), "{line}: {refused}");
        }
    }

    /// `docs/operators/routine/measure.md` names every workload, and no option that does not exist.
    #[test]
    fn the_page_is_right() {
        let page = include_str!("../../../../docs/operators/routine/measure.md");
        let words = page.split(|c: char| !c.is_ascii_alphabetic() && c != '-');
        let named: Vec<&str> =
            words.filter_map(|word| word.strip_prefix("--")).filter(|word| *word != "-").collect();
        let command = Line::command();
        let known: Vec<&str> = command.get_arguments().filter_map(|known| known.get_long()).collect();
        assert!(named.len() > 5 && named.iter().all(|name| known.contains(name)), "{named:?}, {known:?}");
        for workload in Workload::value_variants() {
            assert!(page.contains(&format!("`{workload}`")), "{workload}");
        }
    }
}
