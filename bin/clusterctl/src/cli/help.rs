//! Adds the overview and the examples to the help.

use clap::CommandFactory;

use super::catalogue::{self, GROUPS};
use super::commands::Arguments;

const FIRST_STEPS: &str = "\
First steps:
  Something is wrong:       clusterctl status
  The cluster is slow:      clusterctl tenant busy
  A disk has failed:        clusterctl disk replace 17
  A tenant is attacked:     clusterctl tenant freeze dijon
  A file was deleted:       clusterctl object undelete --help
  Options and an example:   clusterctl COMMAND --help";

const EXIT_CODES: &str = "Exit status: 0 done; 1 failed, or some data is damaged or not saved; 2 wrong usage; \
                          3 no such tenant, bucket or object; 4 status, health or prove found a problem; 5 can-stop says no; \
                          6 the change needs a second operator's approval, or recover waits for you; \
                          7 prove or a recovery found unreadable or missing data; 8 a recovery leaves doubts, or records of reads are missing";

/// All commands, with their help.
pub(super) fn grammar() -> clap::Command {
    let groups =
        GROUPS.map(|(task, names)| format!("  {:<26}{}\n", format!("{task}:"), names.join(", "))).concat();
    let overview = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\nCommands, by task:\n{groups}\n{FIRST_STEPS}\n\nOptions:\n{{options}}{{after-help}}"
    );
    with_examples(Arguments::command(), "").help_template(overview).after_help(EXIT_CODES)
}

fn with_examples(mut command: clap::Command, path: &str) -> clap::Command {
    if let Some(entry) = catalogue::entry(path) {
        let notes = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
        let examples = entry.examples.join("\n  ");
        command = command.after_help(format!("{notes}{}\n\nExamples:\n  {examples}", entry.scope.sentence()));
    }
    command.mut_subcommands(|child| {
        let path = format!("{path} {}", child.get_name());
        with_examples(child, path.trim_start())
    })
}
