//! Answers a wrong word with the commands that the operator may have meant.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::catalogue::{self, Scope};
use super::words::{Words, descendants};
use crate::shared::verbs::{SYNONYMS, is_close};

/// Commands that operators guess, each with the command that does the job.
const GUESSES: [(&str, &str); 18] = [
    ("decommission", "node drain"),
    ("node decommission", "node drain"),
    ("disk decommission", "disk drain"),
    ("recode status", "task ls"),
    ("recode cancel", "task cancel"),
    ("recode pause", "task pause"),
    ("rebalance start", "rebalance"),
    ("object restore", "object undelete"),
    ("bucket restore", "tenant restore"),
    ("bucket undelete", "tenant restore"),
    ("scrub stop", "task cancel"),
    ("disk rm", "disk replace"),
    ("upload rm", "upload abort"),
    ("upload put", "object put"),
    ("tenant top", "tenant busy"),
    ("tenant load", "tenant busy"),
    ("approve ls", "approve"),
    ("approve list", "approve"),
];
/// Jobs that operators look for here, and that need no command of this program.
const ELSEWHERE: [(&str, &str); 2] = [
    (
        "node add",
        "a node joins when its daemon starts: see \"Add nodes or disks\" in the manual, then 'clusterctl rebalance'",
    ),
    (
        "disk add",
        "add the disk to the configuration of its node, and restart that; then 'clusterctl rebalance'",
    ),
];
const HINTS_MAX: usize = 8;

pub(super) fn add(grammar: &clap::Command, words: &Words<'_>, mut error: clap::Error) -> clap::Error {
    let Some(typed) = words.next().map(str::to_lowercase) else { return error };
    let path = words.path.join(" ");
    let tip = |command: &str| format!("try 'clusterctl {command}'");
    let mut tips = Vec::new();
    let line = format!("{path} {typed}");
    if let Some((_, meant)) = GUESSES.iter().find(|(guess, _)| *guess == line.trim_start()) {
        tips.push(tip(meant));
    } else if let Some((_, way)) = ELSEWHERE.iter().find(|(guess, _)| *guess == line) {
        tips.push((*way).to_owned());
    } else if !matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument) {
        return error;
    } else if words.command.has_subcommands() {
        tips.extend(similar(grammar, words, &typed).iter().map(|command| tip(command)));
        if tips.is_empty() && !path.is_empty() {
            let names = Vec::from_iter(words.command.get_subcommands().map(clap::Command::get_name));
            tips.push(format!("the commands are: {}", names.join(", ")));
        }
    } else if words.command.get_positionals().next().is_none()
        && catalogue::entry(&path).is_some_and(|entry| matches!(entry.scope, Scope::Needs | Scope::Filters))
    {
        tips.push("name a tenant with --tenant".to_owned());
    }
    if !tips.is_empty() {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(tips.into_iter().map(Into::into).collect()),
        );
    }
    error
}

/// The commands whose last word resembles the typed one.
fn similar(grammar: &clap::Command, words: &Words<'_>, typed: &str) -> Vec<String> {
    let is_synonym = |name| SYNONYMS.iter().any(|all| all.contains(&name) && all.contains(&typed));
    let mut found = descendants(grammar);
    found.retain(|(_, it)| is_close(typed, it.get_name()) || is_synonym(it.get_name()));
    // The best commands have the other typed words, in any order.
    let rank = |path: &[&str]| {
        let shared = path.iter().filter(|name| **name != typed && words.line.contains(&name.into())).count();
        let is_typo = path.last().is_some_and(|name| is_close(typed, name));
        (shared, is_typo, is_typo && path.len() == words.path.len() + 1)
    };
    let best = found.iter().map(|(path, _)| rank(path)).max();
    found.retain(|(path, _)| Some(rank(path)) == best);
    // The verb of another noun is no help.
    found.retain(|(path, _)| path.starts_with(&words.path) || path.len() == 1 && path[0] == typed);
    found.iter().take(HINTS_MAX).map(|(path, _)| path.join(" ")).collect()
}
