//! `cargo xtask demo` shows the promises of Cadole on this machine with real files.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use comfy_table::presets;
use support::cluster::Cluster;
use support::tree::{self, Tree};
use support::{packages, run, table};

/// Time limit for the repair.
const HEAL_TIMEOUT: Duration = Duration::from_secs(300);
/// The rack that is killed.
const RACK: &str = "rack-2";
/// The room for an empty cluster, and for the reserve of its metadata servers.
const CLUSTER_BYTES: u64 = 5_000_000_000;
/// Each file takes room as an original, as a downloaded copy, and as shards with their parity.
const BYTES_PER_FILE_BYTE: u64 = 4;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Directory tree to store. The default is the Rust toolchain.
    #[arg(long)]
    tree: Option<PathBuf>,
    /// Minimum number of files to store.
    #[arg(long, default_value_t = 1000)]
    files: usize,
    /// Minimum total size of the files, in megabytes.
    #[arg(long, default_value_t = 300)]
    megabytes: u64,
    /// Keep the cluster's data after the demo.
    #[arg(long)]
    keep: bool,
}

/// The original files, and their place in the cluster.
struct Copies {
    original: PathBuf,
    copy: PathBuf,
    key: &'static str,
    tree: Tree,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    println!(
        "The demo builds Cadole, starts a cluster on this machine, stores files in it, kills a rack, and reads the files \
         back."
    );
    packages::ensure_compilers()?;
    let bin = run::build(run::Profile::Dev, &["cadoled", "clusterctl"])?;
    let dir = std::path::absolute(".cadole/demo")?;
    tree::clear(&dir)?;
    let (first, second) = stage(arguments, &dir)?;
    let cluster = Cluster::start(&bin, &dir.join("cluster"), &[])?;
    let mut report = Report::default();
    show(&cluster, &first, &second, &mut report)?;
    drop(cluster);
    report.print();
    if !arguments.keep {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

/// Selects the files to store: most of them before the loss of the rack, and some while the rack is down.
fn stage(arguments: &Arguments, dir: &Path) -> anyhow::Result<(Copies, Copies)> {
    let source = arguments.tree.clone().map_or_else(tree::toolchain, Ok)?;
    let all = Tree::of(&source)?.mix(arguments.files, arguments.megabytes * 1_000_000);
    require_room(dir, CLUSTER_BYTES + BYTES_PER_FILE_BYTE * all.bytes())?;
    let (some, most) = all.split(5);
    let place = |name: &'static str, tree: Tree| {
        let place = Copies {
            original: dir.join("original").join(name),
            copy: dir.join("copy").join(name),
            key: name,
            tree,
        };
        place.tree.copy(&source, &place.original)?;
        anyhow::Ok(place)
    };
    println!("{} files, {} MB, from {}", all.files.len(), all.bytes() / 1_000_000, source.display());
    Ok((place("before", most)?, place("meanwhile", some)?))
}

/// Fails before the cluster starts, since the cluster would refuse puts in the middle of the demo.
fn require_room(dir: &Path, needed_bytes: u64) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    let found = rustix::fs::statvfs(dir)?;
    let available_bytes = found.f_bavail * found.f_frsize;
    ensure!(
        available_bytes >= needed_bytes,
        "the demo needs {} MB of free space in {}, which has {} MB: free some space there",
        needed_bytes / 1_000_000,
        dir.display(),
        available_bytes / 1_000_000
    );
    Ok(())
}

fn show(cluster: &Cluster, first: &Copies, second: &Copies, report: &mut Report) -> anyhow::Result<()> {
    report.phase("store", first, || put(cluster, first))?;
    report.phase("read back", first, || get(cluster, first))?;

    cluster.dev(&["kill", RACK])?;
    println!("killed every process of {RACK}");
    report.phase("read, rack gone", first, || get(cluster, first))?;
    report.phase("store, rack gone", second, || put(cluster, second))?;
    report.phase("read those, rack gone", second, || get(cluster, second))?;

    cluster.dev(&["start", RACK])?;
    println!("started {RACK} again");
    report.healed = cluster.wait_whole(HEAL_TIMEOUT)?;
    report.phase("read all after healing (1)", first, || get(cluster, first))?;
    report.phase("read all after healing (2)", second, || get(cluster, second))
}

fn put(cluster: &Cluster, place: &Copies) -> anyhow::Result<Duration> {
    let start = Instant::now();
    let target = format!("files/{}", place.key);
    run::check(cluster.clusterctl().args(["object", "put", "--recursive"]).arg(&place.original).arg(target))?;
    Ok(start.elapsed())
}

/// Downloads everything into an empty directory and compares it. Returns the duration of the download.
fn get(cluster: &Cluster, place: &Copies) -> anyhow::Result<Duration> {
    tree::clear(&place.copy)?;
    let start = Instant::now();
    let source = format!("files/{}", place.key);
    run::check(cluster.clusterctl().args(["object", "get", "--recursive"]).arg(source).arg(&place.copy))?;
    let took = start.elapsed();
    place.tree.compare(&place.original, &place.copy)?;
    Ok(took)
}

/// The results for the table at the end.
#[derive(Default)]
struct Report {
    rows: Vec<(String, usize, u64, Duration)>,
    healed: Duration,
}

impl Report {
    fn phase(
        &mut self,
        name: &str,
        place: &Copies,
        work: impl FnOnce() -> anyhow::Result<Duration>,
    ) -> anyhow::Result<()> {
        println!("{name}: {} files", place.tree.files.len());
        let took = work().with_context(|| format!("phase {name:?}"))?;
        self.rows.push((name.to_owned(), place.tree.files.len(), place.tree.bytes(), took));
        Ok(())
    }

    #[allow(clippy::cast_precision_loss)]
    fn print(&self) {
        let header = ["phase", "files", "bytes", "seconds", "MB/s", "lost"];
        let mut table = table::new(presets::UTF8_BORDERS_ONLY, &header, 1..5);
        for (name, files, bytes, took) in &self.rows {
            let rate = *bytes as f64 / 1e6 / took.as_secs_f64();
            table.add_row([
                name.clone(),
                files.to_string(),
                bytes.to_string(),
                format!("{:.1}", took.as_secs_f64()),
                format!("{rate:.0}"),
                // If any data was lost, the demo has already ended with an error.
                "nothing".to_owned(),
            ]);
        }
        println!("{table}");
        println!("healed in {:.1} s: every stripe is whole and in a legal place", self.healed.as_secs_f64());
        println!("every byte that was read was compared with its original: nothing was lost");
    }
}
