//! Checks configurations of the model, and prints the first counterexample.

use std::process::ExitCode;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use guards::Rule;
use lifecycle::bounds::{LARGE, SMALL};
use lifecycle::promises::Promise;
use lifecycle::search::search;
use lifecycle::{Model, story};

/// Tries every order of the steps in a shard's life.
///
/// The exit status is 0 if all promises hold, and 1 if one is broken or a configuration misses a step or a situation.
#[derive(Parser)]
struct Arguments {
    /// The configurations to check. The default is all of them.
    #[arg(value_parser = PossibleValuesParser::new(SMALL.iter().chain(LARGE).map(|(name, _)| *name)))]
    configurations: Vec<String>,
    /// Leaves a rule out.
    #[arg(long, value_name = "RULE", value_parser = rule_parser())]
    without: Vec<Rule>,
    /// Checks only this promise.
    #[arg(long, value_name = "PROMISE")]
    only: Option<Promise>,
}

fn rule_parser() -> impl TypedValueParser<Value = Rule> {
    let names = Rule::all().map(|rule| PossibleValue::new(rule.name()).help(rule.statement()));
    PossibleValuesParser::new(names)
        .try_map(|name| Rule::all().find(|rule| rule.name() == name).ok_or("there is no such rule"))
}

fn main() -> ExitCode {
    let Arguments { configurations, without, only } = Arguments::parse();
    let promises = if only.is_some() { only.as_slice() } else { Promise::value_variants() };
    let mut status = ExitCode::SUCCESS;
    for (name, bounds) in SMALL.iter().chain(LARGE) {
        if !configurations.is_empty() && !configurations.iter().any(|chosen| chosen == name) {
            continue;
        }
        let model = without.iter().fold(Model::new(*bounds), |model, rule| model.without(*rule));
        let outcome = search(model, promises);
        if let Some((promise, steps)) = outcome.counterexample {
            println!("{name} has a counterexample.\n{}", story::tell(&model, promise, &steps));
            return ExitCode::FAILURE;
        }
        println!("{name:21} holds in all {:8} states, up to {} steps deep", outcome.states, outcome.depth);
        for unreached in outcome.unreached {
            println!("  never reached: {unreached}");
            status = ExitCode::FAILURE;
        }
    }
    status
}
