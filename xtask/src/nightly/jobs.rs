//! The nightly jobs. Each ignored test of the workspace is one, and this module lists the others.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use prerequisites::{Prerequisite, RELEASES};
use rustix::process::geteuid;
use support::{rocksdb, run, tools};

use super::fuzzers;
use crate::release::folder;
use crate::test::Selection;
use crate::{chaos, deb, machines};

/// Tests that run with more cases: the name, the number of such jobs, filters as for `cargo xtask test`, and variables.
const MORE_CASES: [(&str, u32, &str, &str); 17] = [
    ("store-histories", 5, "node/store/src/model::histories_keep", "CADOLE_LOG_HISTORIES=1000"),
    ("store-short-histories", 1, "node/store/src/model::short_histories", "CADOLE_LOG_STEPS=3"),
    ("store-parsers", 1, "node/store/src/fuzzing", "CADOLE_HOSTILE_CASES=20000"),
    ("store-hostile-disks", 1, "node/store/src/tests/hostile.rs", "CADOLE_HOSTILE_CASES=20000"),
    ("power-cuts-ext4", 1, "power_cut::ext4", "CADOLE_POWER_CUTS=50"),
    ("power-cuts-xfs", 1, "power_cut::xfs power_cut::lying", "CADOLE_POWER_CUTS=50"),
    ("disk-kills", 4, "tests/tests/disks/disk_log.rs", "CADOLE_DISK_KILLS=8"),
    ("cluster-kills", 1, "chaos::everything_is_killed", "CADOLE_CLUSTER_KILLS=20"),
    ("node-pairs", 1, "chaos::any_two_nodes", "CADOLE_NODE_PAIRS=15"),
    ("tenant-restores", 1, "meta/state/src/tests/restores.rs", "CADOLE_RESTORES=100"),
    ("metadata-restores", 1, "sim/tests/scenarios/restores.rs::a_backup", "CADOLE_RESTORES=100"),
    ("last-servers", 1, "sim/tests/scenarios/restores.rs::the_last_server", "CADOLE_RESTORES=100"),
    ("key-storms", 1, "sim/tests/scenarios/keys/storms.rs", "CADOLE_KEY_SEEDS=40"),
    ("import-storms", 1, "sim/tests/scenarios/import.rs", "CADOLE_IMPORT_SEEDS=40"),
    ("s3-listings", 4, "tests/s3/listings.py", "CADOLE_LISTING_CASES=50"),
    ("s3-overload", 1, "tests/s3/overload.py", "CADOLE_OVERLOAD_SCALE=10"),
    ("rocksdb-from-source", 1, "cadole-os", "ROCKSDB_COMPILE=1"),
];
/// The variables that get the seed of a job.
const SEEDS: [&str; 4] = ["PROPTEST_RNG_SEED", "CADOLE_TEST_SEED", "CADOLE_LOG_SEED", "CADOLE_LISTING_SEED"];
/// The simulator and the chaos test each run for an hour, in jobs of this length.
const CAMPAIGN_MINUTES: u32 = 6;

/// Builds and installs all that a job needs, and returns its command for a seed.
type Prepare = dyn Fn(&str) -> anyhow::Result<Command>;

/// The meaning of a job's seed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seeding {
    /// The job draws nothing, so its next pass shows that a fault is fixed.
    None,
    /// The seed decides the whole run.
    Run,
    /// The job is a campaign of the simulator, which begins with the seed. Its log names the seeds that have failed.
    Campaign,
}

pub(super) struct Job {
    pub(super) name: String,
    pub(super) seeding: Seeding,
    pub(super) prepare: Box<Prepare>,
}

impl Job {
    pub(super) fn new(
        name: impl Into<String>,
        prepare: impl Fn(&str) -> anyhow::Result<Command> + 'static,
    ) -> Self {
        Self { name: name.into(), seeding: Seeding::Run, prepare: Box::new(prepare) }
    }

    fn without_seed(
        name: impl Into<String>,
        prepare: impl Fn() -> anyhow::Result<Command> + 'static,
    ) -> Self {
        Self { seeding: Seeding::None, ..Self::new(name, move |_| prepare()) }
    }

    fn of_tests(name: impl Into<String>, selection: Selection, is_ignored: bool) -> Self {
        Self::new(name, move |seed| {
            let mut nextest = selection.prepare(is_ignored)?;
            nextest.arg("--success-output=immediate").envs(SEEDS.map(|name| (name, seed)));
            Ok(nextest)
        })
    }

    pub(super) fn prepare(&self, seed: u64) -> anyhow::Result<Command> {
        (self.prepare)(&seed.to_string())
    }
}

/// All jobs. This compiles the tests, to learn which are ignored.
pub(super) fn all() -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for test in Selection::all().build()?.into_iter().filter(|test| test.is_nightly) {
        let selection =
            Selection::matching(Path::new("."), &[&test.name])?.only(&format!("test(={})", test.name));
        jobs.push(Job::of_tests(test.name, selection, true));
    }
    jobs.extend(listed()?);
    Ok(jobs)
}

fn listed() -> anyhow::Result<Vec<Job>> {
    let properties = Selection::all().only("!package(cadole-tests) & !package(cadole-sim)");
    let mut jobs = vec![
        Job::without_seed("rustdoc", rustdoc),
        Job::without_seed("workflows", || Ok(Command::new(tools::actionlint()?))),
        Job::of_tests("properties", properties, false),
    ];
    for (name, count, filters, variable) in MORE_CASES {
        let (variable, value) = variable.split_once('=').unwrap_or_default();
        let selection =
            Selection::matching(Path::new("."), &Vec::from_iter(filters.split(' ')))?.with(variable, value);
        jobs.extend(numbered(name, count).map(|name| Job::of_tests(name, selection.clone(), false)));
    }
    for fuzzer in fuzzers::all(&run::root()?)? {
        jobs.push(Job::new(format!("{}-fuzzer", fuzzer.name), move |seed| fuzzer.prepare(seed)));
    }
    for program in run::PACKAGED.concat() {
        jobs.push(Job::without_seed(format!("{program}-compiles-alone"), move || check_alone(program)));
    }
    jobs.push(Job::without_seed("packages", || deb::lint(&deb::build(run::Profile::Packaged)?)));
    for (part, name) in (1_u32..).zip(numbered("simulator-plants", simdriver::PLANT_PARTS)) {
        jobs.push(Job::new(name, move |seed| {
            simulator(&["--plants", "--part", &part.to_string(), "--seed", seed])
        }));
    }
    jobs.push(Job::new("journeys", |seed| {
        let mut journeys = Command::new(run::build(run::Profile::Dev, &["cadole-sim"])?.join("cadole-sim"));
        journeys.args(["journeys", "--count", "2000", "--seed", seed]);
        Ok(journeys)
    }));
    jobs.push(Job::without_seed("lifecycle-model", crate::model::checker));
    jobs.push(Job::without_seed("thread-schedules", || crate::threads::checker(3)));
    if geteuid().is_root() || !Prerequisite::Root.is_waived() {
        jobs.extend(
            chaos::PLANTS.map(|plant| {
                Job::new(format!("chaos-finds-{}", plant.name), move |seed| plant.prepare(seed))
            }),
        );
        jobs.extend(on_machines());
    }
    let minutes = || CAMPAIGN_MINUTES.to_string();
    let campaigns = || numbered("simulator", 60 / CAMPAIGN_MINUTES);
    for (number, name) in campaigns().enumerate() {
        let job = Job::new(name.clone(), move |seed| {
            let seeds = format!("{seed}..{}", u64::MAX);
            let mut campaign = simulator(&["--keep-going", "--minutes", &minutes(), "--seeds", &seeds])?;
            // Most default seeds are about shards alone. Every second campaign has only the others.
            campaign.args(if number.is_multiple_of(2) { &[][..] } else { &["--with", "clients"] });
            campaign.arg("--save-coverage").arg(coverage_file(&name)?);
            Ok(campaign)
        });
        jobs.push(Job { seeding: Seeding::Campaign, ..job });
    }
    // This job judges the last run of each campaign, also if that was in an earlier night.
    jobs.push(Job::without_seed("simulator-coverage", move || {
        let mut coverage = simulator(&["coverage"])?;
        for name in campaigns() {
            coverage.arg(coverage_file(&name)?);
        }
        Ok(coverage)
    }));
    for name in numbered("chaos", 30 / CAMPAIGN_MINUTES) {
        jobs.push(Job::new(name, move |seed| {
            require(Prerequisite::Root, geteuid().is_root())?;
            let released = folder::directory()?;
            let has_releases = RELEASES.iter().all(|release| released.join(release.folder()).exists());
            require(Prerequisite::ReleasedVersions, has_releases)?;
            let mut chaos = chaos::command()?;
            chaos.args(["--runs", "2", "--jobs", "2", "--minutes", &minutes(), "--seed", seed]);
            Ok(chaos)
        }));
    }
    jobs.push(Job::new("chaos-sites", move |seed| {
        require(Prerequisite::Root, geteuid().is_root())?;
        let mut chaos = chaos::command()?;
        chaos.args(["--sites", "--minutes", &minutes(), "--seed", seed]);
        Ok(chaos)
    }));
    Ok(jobs)
}

fn on_machines() -> Vec<Job> {
    let mut jobs = Vec::new();
    for scenario in machines::WITH_GUEST {
        jobs.push(Job::new(format!("machines-{scenario}"), move |seed| {
            let mut command = machines::alone(scenario)?;
            command.env("CADOLE_TEST_SEED", seed);
            Ok(command)
        }));
    }
    for (plant, _) in machines::PLANTS {
        jobs.push(Job::without_seed(format!("machines-find-{plant}"), move || machines::with_plant(plant)));
    }
    jobs
}

/// The chaos test leaves out the faults that it cannot make, and passes all the same.
fn require(prerequisite: Prerequisite, is_met: bool) -> anyhow::Result<()> {
    let name = prerequisite.name();
    ensure!(
        is_met || prerequisite.is_waived(),
        "the prerequisite `{name}` is missing: {}, or add it to CADOLE_SKIP",
        prerequisite.remedy()
    );
    Ok(())
}

fn numbered(name: &str, count: u32) -> impl Iterator<Item = String> {
    (1..=count).map(move |number| if count == 1 { name.to_owned() } else { format!("{name}-{number:02}") })
}

fn rustdoc() -> anyhow::Result<Command> {
    let mut cargo = run::cargo_command();
    cargo.args(["doc", "--workspace", "--no-deps", "--all-features", "--keep-going"]);
    rocksdb::lend_compiler(cargo.env("RUSTDOCFLAGS", "-D warnings"));
    Ok(cargo)
}

/// `cargo install` compiles each program alone, without the features that other packages of the workspace enable.
fn check_alone(program: &str) -> anyhow::Result<Command> {
    let package = run::package_of(program).with_context(|| format!("{program} has no package"))?;
    let mut cargo = run::cargo_command();
    rocksdb::lend_compiler(cargo.args(["check", "--package", package]));
    Ok(cargo)
}

fn simulator(arguments: &[&str]) -> anyhow::Result<Command> {
    let bin = run::build(run::Profile::Dev, &["cadole-sim"])?;
    let mut command = Command::new(bin.join("../xtask/xtask"));
    command.arg("sim").args(arguments);
    Ok(command)
}

/// The file beside the records in which a campaign leaves its idle features and its rare situations.
fn coverage_file(campaign: &str) -> anyhow::Result<PathBuf> {
    Ok(super::records_dir()?.join(format!("{campaign}.coverage")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each filter still finds its tests, and the name of a job selects no other job.
    #[test]
    fn jobs_have_tests_and_names_of_their_own() {
        let jobs = listed().expect("the jobs");
        for job in &jobs {
            assert_eq!(jobs.iter().filter(|other| other.name.contains(&job.name)).count(), 1, "{}", job.name);
        }
    }
}
