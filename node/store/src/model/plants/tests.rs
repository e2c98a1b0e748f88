//! Every planted bug is found.

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use simhost::TraceOutput;

use super::Bug;
use crate::model::history::{History, histories};
use crate::model::{CheckInterval, run};

/// The number of histories that are tried with each bug.
const HISTORIES_MAX: usize = 3_000;
/// Histories that find the bugs which most others miss. They are tried first.
const TELLING: [usize; 3] = [253, 101, 21];

/// All histories, which are the same in each run.
fn all_histories() -> impl Iterator<Item = History> {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[17; 32]);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let strategy = histories(40);
    std::iter::from_fn(move || Some(strategy.new_tree(&mut runner).unwrap().current()))
}

fn try_with(bug: Option<Bug>, history: &History) -> Result<usize, String> {
    run(&history.steps, history.seed, CheckInterval::Always, bug, TraceOutput::Off)
}

/// Each planted bug breaks a promise in one of the histories. Without the bug, that history breaks none. Prints which
/// history found which bug.
#[test]
fn every_planted_bug_is_found() {
    let telling: Vec<_> =
        (1..).zip(all_histories()).take(300).filter(|(at, _)| TELLING.contains(at)).collect();
    let mut missed = Vec::new();
    for bug in Bug::ALL {
        let all = telling.iter().cloned().chain((1..=HISTORIES_MAX).zip(all_histories()));
        let found = all.into_iter().find_map(|(at, history)| {
            let problem = try_with(Some(bug), &history).err()?;
            Some((at, history, problem))
        });
        let Some((histories, history, problem)) = found else {
            missed.push(bug);
            continue;
        };
        println!("| `{bug:?}` | {histories} | {problem}");
        let without = try_with(None, &history);
        assert!(without.is_ok(), "history {histories}, without a bug: {without:?}\n{history:?}");
    }
    assert!(missed.is_empty(), "{missed:?} are not found in {HISTORIES_MAX} histories");
}
