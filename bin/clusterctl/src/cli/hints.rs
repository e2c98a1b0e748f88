//! Answers a wrong word with the commands that the operator may have meant.

use std::path::Path;

use anyhow::ensure;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::catalogue::{self, Scope};
use super::words::{Words, descendants};

/// Words that operators take for each other.
const SYNONYMS: [&[&str]; 14] = [
    &["ls", "list", "members", "revoked", "points"],
    &["rm", "remove", "delete", "revoke", "forget"],
    &["create", "add", "new", "generate", "invite"],
    &["status", "show", "info", "stat", "ls"],
    &["verify", "check", "prove", "drill"],
    &["thaw", "unfreeze"],
    &["cancel", "stop", "abort", "end"],
    &["replace", "swap"],
    &["rotate", "renew"],
    &["put", "upload", "cp"],
    &["get", "download", "cp"],
    &["usage", "df", "du"],
    &["suspend", "disable"],
    &["resume", "enable", "continue"],
];
/// Commands that operators guess, each with the command that does the job.
const GUESSES: [(&str, &str); 12] = [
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
const HINTS_MAX: usize = 8;

/// Allows one typing error, but none in words of up to three letters, which would match too many commands.
fn is_close(typed: &str, name: &str) -> bool {
    strsim::osa_distance(typed, name) <= usize::from(name.len().max(typed.len()) > 3)
}

pub(super) fn add(grammar: &clap::Command, words: &Words<'_>, mut error: clap::Error) -> clap::Error {
    let Some(typed) = words.next().map(str::to_lowercase) else { return error };
    let path = words.path.join(" ");
    let tip = |command: &str| format!("try 'clusterctl {command}'");
    let mut tips = Vec::new();
    if let Some((_, meant)) = GUESSES.iter().find(|(guess, _)| *guess == format!("{path} {typed}")) {
        tips.push(tip(meant));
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

/// A mistyped or guessed subcommand must not create a key file of its name.
pub(crate) fn refuse_verb(file: &Path) -> anyhow::Result<()> {
    let word = file.to_string_lossy();
    let mut verbs = SYNONYMS.into_iter().flatten().chain(&["merge", "export", "import", "help"]);
    ensure!(
        !(word.chars().all(char::is_alphabetic) && verbs.any(|verb| is_close(&word.to_lowercase(), verb))),
        "{word} is no subcommand: see --help; for a new key file of this name, write ./{word}"
    );
    Ok(())
}
