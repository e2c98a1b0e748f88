//! Generates `docs/reference/commands.md` from the help.

use super::catalogue::{self, GROUPS};
use super::help::grammar;
use super::words::descendants;

const FILE: &str = "../../docs/reference/commands.md";

fn page() -> String {
    let mut grammar = grammar();
    grammar.build();
    let mut page =
        "# Commands\n\nThis page is generated from the help of [`clusterctl`](clusterctl.md).\n\n".to_owned();
    page += &table(grammar.get_arguments().filter(|it| it.is_global_set()));
    let commands = descendants(&grammar);
    for (task, names) in GROUPS {
        page += &format!("## {task}\n\n");
        for (path, command) in
            names.iter().flat_map(|name| commands.iter().filter(|(path, _)| path[0] == *name))
        {
            let Some(entry) = catalogue::entry(&path.join(" ")) else { continue };
            let about = command.get_about().cloned().unwrap_or_default();
            page += &format!("### {}\n\n{about}. {}\n\n", path.join(" "), entry.scope.sentence());
            page += &format!("```sh\n{}\n```\n\n", entry.examples.join("\n"));
            page += &table(
                command
                    .get_arguments()
                    .filter(|it| grammar.get_arguments().all(|top| top.get_id() != it.get_id())),
            );
        }
    }
    page.trim_end().to_owned() + "\n"
}

fn table<'a>(arguments: impl Iterator<Item = &'a clap::Arg>) -> String {
    let mut rows = String::new();
    for argument in arguments.filter(|it| !it.is_hide_set()) {
        let mut sentences = Vec::from_iter(argument.get_help().map(ToString::to_string));
        if argument.get_action().takes_values() {
            let values =
                Vec::from_iter(argument.get_possible_values().iter().map(|it| it.get_name().to_owned()));
            sentences.extend((!values.is_empty()).then(|| format!("One of: {}", values.join(", "))));
            let default = argument.get_default_values().first().filter(|it| !it.is_empty());
            sentences.extend(default.map(|it| format!("Default: {}", it.display())));
        }
        rows += &format!("| `{argument}` | {} |\n", sentences.join(". ").replace('|', "\\|"));
    }
    if rows.is_empty() { rows } else { format!("| argument | meaning |\n| --- | --- |\n{rows}\n") }
}

/// The test writes the page if it is outdated, and then fails once.
#[test]
fn the_reference_is_that_of_the_help() {
    let page = page();
    if std::fs::read_to_string(FILE).ok().as_ref() != Some(&page) {
        std::fs::write(FILE, page).expect("written");
        panic!("docs/reference/commands.md was outdated, and is generated anew: commit it");
    }
}
