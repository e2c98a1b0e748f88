//! The small configurations hold, and each rule has the result that the manual gives for it.

use std::fs;

use clap::ValueEnum;
use guards::Rule;
use lifecycle::bounds::{LARGE, SMALL, named};
use lifecycle::promises::Promise;
use lifecycle::search::search;
use lifecycle::story::tell;
use lifecycle::{Bounds, Model};

const PAGE: &str = "../../docs/auditors/what-is-proved.md";

fn assert_holds(name: &str, model: Model) {
    let outcome = search(model, Promise::value_variants());
    let story = outcome.counterexample.map(|(promise, steps)| tell(&model, promise, &steps));
    assert!(story.is_none(), "{name}: {}", story.unwrap_or_default());
    assert!(outcome.unreached.is_empty(), "{name} never reaches {:?}", outcome.unreached);
}

#[test]
fn small_configurations_keep_all_promises_and_reach_their_races() {
    for (name, bounds) in SMALL {
        assert_holds(name, Model::new(*bounds));
    }
}

/// The tables of the page have a row for each rule. It names a configuration and the promise that breaks there without the rule,
/// or says that the rule is redundant.
#[test]
fn each_rule_has_a_counterexample_or_is_redundant() {
    let page = fs::read_to_string(PAGE).unwrap();
    for rule in Rule::all() {
        let name = rule.name();
        let row = page.lines().find(|line| line.starts_with(&format!("| `{name}` |")));
        let row = row.unwrap_or_else(|| panic!("{PAGE} has no row for {name}"));
        let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim().trim_matches('`')));
        let [_, _, configuration, promise, ..] = cells[..] else { panic!("{row} is too short") };
        if promise == "redundant" {
            // Only rules of recodings are redundant.
            for (configuration, bounds) in SMALL.iter().filter(|(_, bounds)| bounds.recodings > 0) {
                assert_holds(&format!("{configuration} without {name}"), Model::new(*bounds).without(rule));
            }
        } else {
            let model = Model::new(named(configuration).unwrap()).without(rule);
            let outcome = search(model, &[Promise::from_str(promise, false).unwrap()]);
            assert!(outcome.counterexample.is_some(), "{configuration} is still {promise} without {name}");
        }
    }
}

#[test]
fn the_page_shows_a_real_counterexample() {
    let model = Model::new(named("recode-fork").unwrap()).without(Rule::GarbageSuccessorNeedsAllVoters);
    let (promise, steps) = search(model, &[Promise::Kept]).counterexample.unwrap();
    let story = tell(&model, promise, &steps);
    assert!(fs::read_to_string(PAGE).unwrap().contains(&story), "{PAGE} lacks:\n{story}");
}

#[test]
fn each_pair_of_features_meets_in_a_configuration() {
    let features = |it: &Bounds| {
        [
            it.puts > 0,
            it.recodings > 0,
            it.moves > 0,
            it.faults > 0,
            it.deletes,
            it.restores,
            it.false_places,
            it.forks,
        ]
    };
    let all = Vec::from_iter(SMALL.iter().chain(LARGE).map(|(_, bounds)| features(bounds)));
    for first in 0..all[0].len() {
        for second in 0..first {
            assert!(all.iter().any(|has| has[first] && has[second]), "features {first} and {second}");
        }
    }
}

/// Without an object, there is nothing to get or to recode.
#[test]
fn a_search_names_the_steps_and_situations_that_it_has_missed() {
    let model = Model::new(Bounds { gets: true, recodings: 1, ..Bounds::EMPTY });
    let unreached = search(model, Promise::value_variants()).unreached;
    for missed in ["a step like PlanGet", "only the new shards of a recoded version are left"] {
        assert!(unreached.iter().any(|text| text == missed), "{unreached:?}");
    }
}
