//! The proof of the log store: histories run on a simulated host, and each step is compared with a reference.
//!
//! [`history`] defines the operations on a store and the deaths of its host. [`machine`] performs them. [`acts`]
//! defines what each answer means, and [`reference`] which answers are allowed.
//!
//! Everything is checked after every step, and whenever the store has been opened again: each name is read as a whole
//! and compared byte for byte, and so are all pages of all listings, and the accounts. At the end of a history the
//! power fails and the index is lost. Then compaction has to come to an end, and once everything is deleted there has
//! to be room again.

mod acts;
mod crowd;
mod history;
mod machine;
mod plants;
mod reference;
mod regressions;
mod universe;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};
use simhost::{Death, TraceOutput};

use acts::Answer;
use history::{Doom, Fate, History, Operation, Step, When, histories};
use machine::{Look, Machine, ROOM_BYTES};
use plants::Bug;
use reference::{Act, Reference};
use universe::{NAMES, Shard};

/// The limit in virtual time, which no history reaches.
const LIMIT: Duration = Duration::from_secs(100_000);
/// The most compactions of an idle store until no segment is worth a compaction.
const COMPACTIONS_MAX: usize = 100;
/// The number of worlds in which a history is tried that seems to fail. What a power loss leaves depends on
/// everything before it, so a shorter history fails in another world.
const WORLDS_OF_SUSPECTS: u64 = 12;

/// How often a run is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckInterval {
    /// After every step, and until the store is empty.
    Always,
    /// When the store has been opened again.
    Reopened,
}

/// A running store, and the reference that knows its allowed answers.
struct Run {
    machine: Machine,
    reference: Reference,
    checks: CheckInterval,
    /// True when there may be shards of a crowd.
    is_crowded: bool,
}

impl Run {
    async fn history(&mut self, steps: &[Step]) -> Result<(), String> {
        self.machine.open(Fate::Kept).await?;
        for (at, step) in steps.iter().enumerate() {
            self.machine.remember();
            self.step(step).await.map_err(|problem| format!("step {at}: {problem}"))?;
        }
        Ok(())
    }

    async fn step(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::AtOnce(operations) => self.at_once(operations).await?,
            Step::GivenUp { change, micros, then } => {
                self.given_up(change, Duration::from_micros(*micros), then).await?;
            }
            Step::Churn { shard, times } => {
                let (put, delete) = (Operation::Put(*shard), Operation::Delete { name: shard.name });
                for operation in [put, delete].iter().cycle().take(2 * usize::from(*times)) {
                    self.at_once(std::slice::from_ref(operation)).await?;
                }
            }
            Step::Crowd { passing } => self.crowd(*passing).await?,
            Step::Dies(dooms) => self.machine.doom(dooms),
            Step::Close(fate) => {
                self.machine.close().await;
                if self.machine.is_alive() {
                    self.machine.open(*fate).await?;
                }
                return self.settle(true).await;
            }
            Step::Wait(ms) => self.machine.wait(Duration::from_millis(*ms)).await,
        }
        self.settle(self.checks == CheckInterval::Always).await
    }

    /// Fills the disk with a crowd. On an otherwise empty disk, the crowd has to find its room.
    async fn crowd(&mut self, passing: u32) -> Result<(), String> {
        self.is_crowded = true;
        let Some(gathered) = self.machine.gather(passing).await else { return Ok(()) };
        let there = gathered?;
        if there >= crowd::ROOM_BYTES || self.reference.used_bytes_max() > 0 {
            return Ok(());
        }
        Err(format!("a disk with {there} bytes of a crowd is full, {} have room", crowd::ROOM_BYTES))
    }

    /// Performs operations at the same time, unless the host is dead.
    async fn at_once(&mut self, operations: &[Operation]) -> Result<(), String> {
        if !self.machine.is_alive() {
            return Ok(());
        }
        let answers = self.machine.at_once(operations).await;
        if let ([operation], [Some(answer)]) = (operations, answers.as_slice()) {
            self.alone(operation, answer)?;
        }
        let mut all: Vec<Vec<Act>> = (0..NAMES).map(|_| Vec::new()).collect();
        for (operation, answer) in operations.iter().zip(&answers) {
            let acts = match answer {
                Some(answer) => {
                    self.room(operations, answer)?;
                    operation.answered(answer)?
                }
                None if self.machine.is_alive() => return Err(format!("{operation:?} was not answered")),
                None => operation.unanswered(),
            };
            acts.into_iter().for_each(|(name, act)| all[usize::from(name)].push(act));
        }
        let mut acts_of = (0..NAMES).zip(&all).filter(|(_, acts)| !acts.is_empty());
        acts_of.try_for_each(|(name, acts)| self.reference.happened(name, acts))
    }

    /// Performs a change that its caller gives up. The change takes place before the next one of the same name, or
    /// never.
    async fn given_up(&mut self, change: &Operation, wait: Duration, then: &Operation) -> Result<(), String> {
        if !self.machine.is_alive() {
            return Ok(());
        }
        let (first, second) = self.machine.give_up(change, wait, then).await;
        for (operation, answer) in [(change, first), (then, second)] {
            let acts = match answer {
                Some(answer) => {
                    self.room(std::slice::from_ref(operation), &answer)?;
                    operation.answered(&answer)?
                }
                None => operation.unanswered(),
            };
            acts.into_iter().try_for_each(|(name, act)| self.reference.happened(name, &[act]))?;
        }
        Ok(())
    }

    /// Checks the size of a deletion, which is known when no other operation runs.
    fn alone(&self, operation: &Operation, answer: &Answer) -> Result<(), String> {
        let Answer::Removed(Ok(removed)) = answer else { return Ok(()) };
        let expected = self.reference.removed(&operation.names());
        if universe::amount_to(&expected, *removed) {
            return Ok(());
        }
        Err(format!("{operation:?}: {expected:?} expected, {removed:?} answered"))
    }

    /// Checks that no write is refused for lack of room while there is enough.
    fn room(&self, operations: &[Operation], answer: &Answer) -> Result<(), String> {
        if !answer.is_full() {
            return Ok(());
        }
        let bytes = |operation: &Operation| match operation {
            Operation::Put(shard) => shard.record_bytes(),
            _ => 0,
        };
        let wanted = self.reference.used_bytes_max() + operations.iter().map(bytes).sum::<u64>();
        if wanted > ROOM_BYTES {
            return Ok(());
        }
        Err(format!("{operations:?}: {} with {wanted} bytes at most", answer.summary()))
    }

    /// Opens the store again if its host is dead. Checks everything then, or in any case if `look` is true.
    async fn settle(&mut self, mut look: bool) -> Result<(), String> {
        loop {
            if !self.machine.is_alive() {
                self.machine.reopen().await?;
                look = true;
            }
            if self.is_crowded {
                let Some(dispersed) = self.machine.disperse().await else { continue };
                dispersed?;
                self.is_crowded = false;
            }
            if !look {
                return Ok(());
            }
            if let Some(look) = self.machine.look().await {
                return self.compare(look);
            }
        }
    }

    fn compare(&mut self, look: Look) -> Result<(), String> {
        let Look { reads, listed, held, groups, used_bytes, report } = look;
        for (read, answer) in reads {
            for (name, act) in read.answered(&answer)? {
                self.reference.happened(name, &[act])?;
            }
        }
        let reference = &self.reference;
        same("groups", &Ok(reference.groups()), &groups)?;
        for (group, stats) in listed {
            same(&format!("the list of group {group}"), &Ok(reference.listed(group)), &stats)?;
        }
        for (group, through, held) in held {
            let what = format!("what is held of group {group} up to {through}");
            same(&what, &Ok(reference.held(group, through)), &held)?;
        }
        let (shards, amount) =
            (reference.shards(), crate::Removed { shards: report.shards, bytes: used_bytes });
        if !universe::amount_to(&shards, amount) {
            return Err(format!("used bytes: {shards:?} are reported as {amount:?}"));
        }
        same("used bytes reported", &used_bytes, &report.used_bytes)?;
        same("damaged blocks", &0, &report.damaged_blocks)?;
        same("failure", &None, &report.failure)
    }

    /// Makes the power fail, and loses the index.
    async fn lose_all_but_the_log(&mut self) -> Result<(), String> {
        self.machine.lose_power();
        self.machine.open(Fate::Missing).await?;
        self.settle(true).await
    }

    /// Checks that everything can be compacted, deleted, and written again.
    async fn empty(&mut self) -> Result<(), String> {
        let mut compactions = 0;
        loop {
            let answers = self.machine.at_once(&[Operation::Compact]).await;
            match answers.as_slice() {
                [Some(Answer::Compact(Ok(true)))] if compactions < COMPACTIONS_MAX => compactions += 1,
                [Some(Answer::Compact(Ok(false)))] => break,
                [Some(answer)] => return Err(format!("compaction {compactions}: {}", answer.summary())),
                _ => return Err("a compaction was not answered".to_owned()),
            }
        }
        self.settle(true).await?;
        for name in [0, 1, 8, 9] {
            self.at_once(&[Operation::DeleteSlot { name }]).await?;
        }
        for name in 0..4 {
            self.at_once(&[Operation::Put(Shard { name, kind: universe::KINDS - 1 })]).await?;
        }
        self.settle(true).await?;
        same("shards in the end", &4, &self.reference.shards().len())
    }

    async fn end(&mut self) -> Result<(), String> {
        self.lose_all_but_the_log().await?;
        if self.checks == CheckInterval::Reopened {
            return Ok(());
        }
        self.step(&Step::Close(Fate::Kept)).await?;
        self.empty().await?;
        self.lose_all_but_the_log().await
    }
}

fn same<T: PartialEq + std::fmt::Debug>(what: &str, expected: &T, found: &T) -> Result<(), String> {
    if expected == found {
        return Ok(());
    }
    Err(format!("{what}: {expected:?} expected, {found:?} found"))
}

/// Runs a history in the world of `seed`. Returns how many deaths did not come, or which promise was broken.
fn run(
    history: &[Step],
    seed: u64,
    checks: CheckInterval,
    bug: Option<Bug>,
    story: TraceOutput,
) -> Result<usize, String> {
    let world = machine::world(seed, story);
    let mut run =
        Run { machine: Machine::new(&world, bug), reference: Reference::new(), checks, is_crowded: false };
    let ran = catch_unwind(AssertUnwindSafe(|| {
        world.run(LIMIT, async {
            run.history(history).await?;
            let left = run.machine.dooms();
            run.end().await.map_err(|problem| format!("at the end: {problem}"))?;
            Ok(left)
        })
    }));
    let outcome = match ran {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(stuck)) => Err(format!("nothing happens any more: {stuck:?}")),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            Err(format!("a panic: {}", text.unwrap_or("without a text")))
        }
    };
    let lines = world.last_lines();
    drop(run);
    world.end_of_days();
    outcome.map_err(|problem| {
        let story = if lines.is_empty() { String::new() } else { format!("\n{}", lines.join("\n")) };
        format!("seed {seed}: {problem}{story}")
    })
}

/// The number in an environment variable.
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Every acknowledged shard is read back byte for byte after any crash. Deleted shards stay deleted, and there are no
/// unknown ones. Listings are complete and in order, and the accounts are exact.
///
/// `CADOLE_LOG_HISTORIES` sets the number of histories. `CADOLE_LOG_SEED` is a number that selects them: the same
/// number gives the same histories.
#[test]
fn histories_keep_every_promise() {
    let cases = number("CADOLE_LOG_HISTORIES").and_then(|cases| u32::try_from(cases).ok());
    let config = Config {
        cases: cases.unwrap_or(100),
        rng_seed: RngSeed::Fixed(number("CADOLE_LOG_SEED").unwrap_or_default()),
        failure_persistence: None,
        max_shrink_iters: 4_000,
        max_shrink_time: 120_000,
        ..Config::default()
    };
    let suspect = AtomicBool::new(false);
    let outcome = TestRunner::new(config).run(&histories(40), |history: History| {
        let worlds = if suspect.load(Ordering::Relaxed) { WORLDS_OF_SUSPECTS } else { 1 };
        for seed in (history.seed..=u64::MAX).take(usize::try_from(worlds).unwrap()) {
            run(&history.steps, seed, CheckInterval::Always, None, TraceOutput::Off).map_err(|problem| {
                suspect.store(true, Ordering::Relaxed);
                TestCaseError::fail(problem)
            })?;
        }
        Ok(())
    });
    match outcome {
        Ok(()) => {}
        Err(TestError::Fail(reason, history)) => {
            let seeds = (history.seed..=u64::MAX).take(usize::try_from(WORLDS_OF_SUSPECTS).unwrap());
            let mut results = seeds
                .map(|seed| run(&history.steps, seed, CheckInterval::Always, None, TraceOutput::LastLines));
            let story = results.find_map(Result::err).unwrap_or_default();
            panic!("{reason}\n{history:?}{story}");
        }
        Err(error) => panic!("{error}"),
    }
}

/// The steps before each short history. They leave a segment that is worth compacting.
fn preamble() -> Vec<Step> {
    let put = |name, kind| Step::AtOnce(vec![Operation::Put(Shard { name, kind })]);
    let delete = |name| Step::AtOnce(vec![Operation::Delete { name }]);
    vec![put(4, 8), put(5, 5), put(6, 8), delete(4)]
}

/// The steps of which short histories consist.
fn alphabet() -> [Vec<Operation>; 6] {
    [
        vec![Operation::Put(Shard { name: 0, kind: 0 })],
        // This shard does not fit the current segment.
        vec![Operation::Put(Shard { name: 1, kind: 9 })],
        vec![Operation::Delete { name: 0 }],
        vec![Operation::DeleteExtent { name: 5 }],
        vec![Operation::Compact],
        vec![
            Operation::Put(Shard { name: 2, kind: 3 }),
            Operation::Put(Shard { name: 0, kind: 1 }),
            Operation::Delete { name: 6 },
        ],
    ]
}

/// All histories of up to `steps` steps of the alphabet.
fn short_histories(steps: usize) -> Vec<Vec<Step>> {
    let (mut all, mut longest) = (vec![Vec::new()], vec![Vec::new()]);
    for _ in 0..steps {
        let longer = |short: &Vec<Step>| {
            let short = short.clone();
            alphabet().map(|operations| {
                let mut history = short.clone();
                history.push(Step::AtOnce(operations));
                history
            })
        };
        longest = longest.iter().flat_map(longer).collect();
        all.extend(longest.iter().cloned());
    }
    all
}

/// Every short history keeps every promise, at whichever I/O its host dies. `CADOLE_LOG_STEPS` is the largest number
/// of steps.
#[test]
fn short_histories_exhaustively() {
    let steps = number("CADOLE_LOG_STEPS").and_then(|steps| usize::try_from(steps).ok());
    for history in short_histories(steps.unwrap_or(2)) {
        for (death, after) in
            [(Death::Power, true), (Death::Power, false), (Death::Process, true), (Death::Process, false)]
        {
            for count in 0.. {
                let index = if count % 2 == 0 { Fate::Kept } else { Fate::Older(1) };
                let doom = Doom { when: When::Operations { count, after }, death, index };
                let mut steps = preamble();
                steps.push(Step::Dies(vec![doom]));
                steps.extend(history.iter().cloned());
                match run(&steps, count, CheckInterval::Reopened, None, TraceOutput::Off) {
                    Ok(0) => {}
                    // The history ended before the host could die.
                    Ok(_) => break,
                    Err(problem) => panic!("{problem}\n{:?}", History { seed: count, steps }),
                }
            }
        }
    }
}
