//! `cadole-sim` runs one seed in one process. `cargo xtask sim` runs many seeds.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use sim::run::rehearsal::{Event, Rehearsal, rehearse};
use sim::run::{RunOptions, VARIED, run};
use sim::world::fault_class::FaultClass;
use sim::world::limits::LIMITS;
use sim::world::logs::PLANTED_PANIC;
use sim::world::probes;
use sim::world::recipe::{Recipe, SETTINGS};
use sim::world::verdict::{Kind, Report};
use sim::{checkers, plants};
use simhost::TraceOutput;

/// A simulated second needs a hundred thousand allocations, which would take 10 % of the time with the system's
/// allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The simulator of Cadole: one seed, one process.
///
/// Exit status: 0 if every promise was kept; 101 if the process panicked; 3 if an operation or repair did not end; 4 if
/// data were lost or wrong.
#[derive(Parser)]
#[command(name = "cadole-sim", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a seed.
    Run(Run),
    /// Checks random commands against the invariants of the metadata and the model of its rules, without a network, disks or faults.
    Journeys {
        #[command(flatten)]
        run: Run,
        /// The number of the first journey.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// The number of journeys.
        #[arg(long, default_value_t = 100)]
        count: u64,
    },
    /// Prints the plan of a seed without running it.
    Plan(Run),
    /// Measures the speed of a cluster under load, without faults.
    ///
    /// Goal: 100 virtual seconds for each second of CPU time, at the default load.
    Speed {
        /// The seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Longest pause of a client between two operations, in milliseconds.
        #[arg(long, default_value_t = 2_000)]
        pause_ms: u64,
        /// Also prints the time for each task and request.
        #[arg(long)]
        breakdown: bool,
    },
    /// Measures a failure, or a new node, in a cluster of 290 disks on a busy evening.
    Rehearse {
        /// What happens.
        event: Event,
        /// The objects that are stored for the measurement. More of them make the rate more exact.
        #[arg(long, default_value_t = 8_000)]
        objects: u64,
        /// Data shards of a stripe.
        #[arg(long, default_value_t = 4)]
        k: u32,
        /// Parity shards of a stripe.
        #[arg(long, default_value_t = 2)]
        m: u32,
        /// The nodes in each of the six racks.
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=4))]
        nodes: u8,
        /// The seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Prints the story to standard output: messages, disk writes and failures.
        #[arg(long)]
        trace: bool,
    },
    /// Measures the latency of a modest tenant, alone and beside each of six greedy loads.
    Neighbours(sim::run::neighbours::Options),
    /// Measures how fast one node with many hard disks writes and reads.
    LargeNode(sim::run::large_node::Options),
    /// Lists checkers, faults, planted bugs or rare situations, one on each line.
    List {
        /// The kind of items to list.
        what: Listed,
    },
}

#[derive(Clone, Copy, ValueEnum)]
enum Listed {
    /// Random streams that `run --vary` can change.
    Streams,
    /// Features.
    Features,
    /// Classes of faults.
    Faults,
    /// The pairs of a feature with another feature or a class of faults that one run can have.
    Pairs,
    /// Planted bugs.
    Plants,
    /// The recipe of each planted bug.
    Recipes,
    /// The settings of recipes.
    Settings,
    /// Rare situations.
    Probes,
    /// Promises and their checkers.
    Checkers,
}

#[derive(clap::Args)]
struct Run {
    /// The seed, which determines the whole run.
    #[arg(long)]
    seed: u64,
    /// Allows more losses than the promises cover. Data may then be unreadable, but never wrong.
    #[arg(long)]
    beyond: bool,
    /// Changes a random stream: schedule, network, load or nemesis. Each number gives another one.
    #[arg(long, value_name = "STREAM:NUMBER", value_parser = variation)]
    vary: Vec<(String, u64)>,
    /// Enables a planted bug (`cadole-sim list plants`), in a run of its recipe.
    #[arg(long, value_name = "NAME")]
    plant: Option<String>,
    /// Chooses the cluster, the load and the faults (`cadole-sim list recipes` has examples).
    #[arg(long, value_name = "WORD,...")]
    recipe: Option<Recipe>,
    /// Adds a feature, or injects a class of faults every few seconds (`cadole-sim list features`, `faults`).
    #[arg(long, value_name = "CLASS")]
    with: Vec<FaultClass>,
    /// Disables a feature or a class of faults.
    #[arg(long, value_name = "CLASS")]
    without: Vec<FaultClass>,
    /// Skips the fault with this number, as in the story.
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    skip: Vec<u64>,
    /// Skips all faults after this number.
    #[arg(long, value_name = "COUNT")]
    faults: Option<u64>,
    /// Limits the number of client operations.
    #[arg(long, value_name = "COUNT")]
    operations: Option<u64>,
    /// Prints the story to standard output: messages, disk writes and failures.
    #[arg(long)]
    trace: bool,
    /// Ends the run when a line of the story contains this text.
    #[arg(long, value_name = "TEXT")]
    until: Option<String>,
    /// Prints the report as one line of JSON.
    #[arg(long)]
    json: bool,
}

impl Run {
    fn options(&self) -> RunOptions {
        RunOptions {
            seed: self.seed,
            beyond: self.beyond,
            vary: self.vary.clone(),
            plant: self.plant.clone(),
            recipe: self.recipe.clone(),
            with: self.with.clone(),
            without: self.without.clone(),
            skip: self.skip.clone(),
            faults_max: self.faults,
            operations_max: self.operations,
            until: self.until.clone(),
        }
    }

    fn story(&self) -> TraceOutput {
        if self.trace {
            whole_story()
        } else if self.until.is_some() {
            TraceOutput::LastLines
        } else {
            TraceOutput::Off
        }
    }
}

fn variation(text: &str) -> Result<(String, u64), String> {
    let parsed = text.split_once(':').and_then(|(stream, number)| Some((stream, number.parse().ok()?)));
    match parsed {
        Some((stream, number)) if VARIED.contains(&stream) => Ok((stream.to_owned(), number)),
        _ => Err(format!("write one of {}, a colon and a number", VARIED.join(", "))),
    }
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::Run(arguments) => run_seed(&arguments, run),
        Command::Journeys { run, first, count } => run_seed(&run, |options, story| {
            sim::run::journeys(options, first..first.saturating_add(count), story)
        }),
        Command::Plan(arguments) => {
            say(&format!("{:#?}", sim::run::plan_of(&arguments.options())));
            ExitCode::SUCCESS
        }
        Command::Speed { seed, pause_ms, breakdown } => {
            say(&sim::run::speed::measure(seed, Duration::from_millis(pause_ms), breakdown));
            ExitCode::SUCCESS
        }
        Command::Rehearse { event, objects, k, m, nodes, seed, trace } => {
            let mut rehearsal = Rehearsal::of_290_disks(event, objects, seed);
            rehearsal.plan.profile.k = k;
            rehearsal.plan.profile.m = m;
            rehearsal.plan.racks.iter_mut().for_each(|rack| rack.truncate(nodes.into()));
            rehearsal.puts_per_s = rehearsal.puts_per_s * u32::from(nodes) / 4;
            let story = if trace { whole_story() } else { TraceOutput::Off };
            match rehearse(&rehearsal, story) {
                Ok(findings) => {
                    say(&findings.to_string());
                    ExitCode::SUCCESS
                }
                Err(error) => {
                    drop(writeln!(std::io::stderr(), "the rehearsal has failed: {error}"));
                    ExitCode::from(Kind::Liveness.exit_status())
                }
            }
        }
        Command::Neighbours(options) => measure_neighbours(&options),
        Command::LargeNode(options) => measure_large_node(&options),
        Command::List { what } => {
            say(&list(what));
            ExitCode::SUCCESS
        }
    }
}

fn measure_neighbours(options: &sim::run::neighbours::Options) -> ExitCode {
    let story = if options.trace { whole_story() } else { TraceOutput::Off };
    match sim::run::neighbours::measure(options, story) {
        Ok(report) => {
            say(&report.to_string());
            if report.failures().is_empty() {
                return ExitCode::SUCCESS;
            }
        }
        Err(error) => drop(writeln!(std::io::stderr(), "the measurement has failed: {error}")),
    }
    ExitCode::from(Kind::Liveness.exit_status())
}

fn measure_large_node(options: &sim::run::large_node::Options) -> ExitCode {
    let story = if options.trace { whole_story() } else { TraceOutput::Off };
    match sim::run::large_node::measure(options, story) {
        Ok(rates) => {
            say(&rates.to_string());
            ExitCode::SUCCESS
        }
        Err(error) => {
            drop(writeln!(std::io::stderr(), "the measurement has failed: {error}"));
            ExitCode::from(Kind::Liveness.exit_status())
        }
    }
}

fn whole_story() -> TraceOutput {
    TraceOutput::Full(Box::new(std::io::BufWriter::new(std::io::stdout())))
}

/// Prints to standard output. If the reader has closed the pipe, this is not an error.
fn say(text: &str) {
    drop(writeln!(std::io::stdout(), "{text}"));
}

fn run_seed(arguments: &Run, run: impl FnOnce(&RunOptions, TraceOutput) -> Report) -> ExitCode {
    if let Some(plant) = &arguments.plant
        && !plants::ALL.iter().any(|known| known.name == plant)
    {
        drop(writeln!(std::io::stderr(), "there is no planted bug {plant:?}: see `cadole-sim list plants`"));
        return ExitCode::from(2);
    }
    let options = arguments.options();
    let panic = catch_panics();
    let report = catch_unwind(AssertUnwindSafe(|| run(&options, arguments.story())));
    let report = report.unwrap_or_else(|_| crashed(&options, &panic));
    say(&if arguments.json { to_json(&report) } else { to_text(&report) });
    report.findings.first().map_or(ExitCode::SUCCESS, |finding| ExitCode::from(finding.kind.exit_status()))
}

/// Records the place of a panic for the report. With `RUST_BACKTRACE=1`, prints its backtrace.
fn catch_panics() -> Arc<Mutex<String>> {
    let text: Arc<Mutex<String>> = Arc::default();
    let kept = text.clone();
    std::panic::set_hook(Box::new(move |info| {
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured && info.payload_as_str() != Some(PLANTED_PANIC) {
            drop(writeln!(std::io::stderr(), "{backtrace}"));
        }
        let host = simhost::current_host().map_or(0, |host| host.0);
        *kept.lock().unwrap_or_else(PoisonError::into_inner) = format!("on host {host}: {info}");
    }));
    text
}

fn crashed(options: &RunOptions, panic: &Mutex<String>) -> Report {
    let text = panic.lock().unwrap_or_else(PoisonError::into_inner).clone();
    Report { planted: options.plant.clone(), ..Report::crashed(options.seed, "bug", text) }
}

fn to_json(report: &Report) -> String {
    serde_json::to_string(report).unwrap_or_else(|error| format!("{{\"error\": {:?}}}", error.to_string()))
}

fn to_text(report: &Report) -> String {
    let mut lines = vec![format!(
        "seed {}: {} operations, {} acknowledged, {} faults, {:.1} s of virtual time, {} events, trace {}",
        report.seed,
        report.operations,
        report.acknowledged,
        report.faults.values().sum::<u64>(),
        report.simulated_ms as f64 / 1000.0,
        report.events,
        report.trace_hash
    )];
    for finding in &report.findings {
        lines.push(format!(
            "BROKEN after {} ms, {:?}: {}: {}",
            finding.at_ms, finding.kind, finding.checker, finding.text
        ));
    }
    if report.findings.is_empty() {
        lines.push("every promise was kept".to_owned());
    } else {
        lines.extend(report.last_events.iter().cloned());
    }
    lines.join("\n")
}

fn list(what: Listed) -> String {
    let lines: Vec<String> = match what {
        Listed::Streams => VARIED.map(str::to_owned).to_vec(),
        Listed::Features => {
            FaultClass::ALL.iter().filter(|it| it.is_feature()).map(ToString::to_string).collect()
        }
        Listed::Faults => {
            FaultClass::ALL.iter().filter(|it| !it.is_feature()).map(ToString::to_string).collect()
        }
        Listed::Pairs => FaultClass::pairs().map(|[feature, other]| format!("{feature} {other}")).collect(),
        Listed::Plants => {
            plants::ALL.iter().map(|plant| format!("{}: {}", plant.name, plant.meaning)).collect()
        }
        Listed::Recipes => {
            plants::ALL.iter().map(|plant| format!("{}: {}", plant.name, plant.recipe)).collect()
        }
        Listed::Settings => {
            let settings = SETTINGS.iter().map(|setting| format!("{}: {}", setting.name, setting.meaning));
            let limits = LIMITS.iter().map(|limit| format!("{}: a limit: {}", limit.name, limit.meaning));
            settings.chain(limits).collect()
        }
        Listed::Probes => probes::ALL.iter().map(|(name, meaning)| format!("{name}: {meaning}")).collect(),
        Listed::Checkers => checkers::TABLE
            .iter()
            .map(|checker| {
                format!("{}: {} ({}; {})", checker.name, checker.promise, checker.reason, checker.file)
            })
            .collect(),
    };
    lines.join("\n")
}
