//! The verbs that operators guess or mistype.

use std::path::Path;

use anyhow::ensure;

/// Words that operators take for each other.
pub(crate) const SYNONYMS: [&[&str]; 14] = [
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

/// Allows one typing error, but none in words of up to three letters, which would match too many commands.
pub(crate) fn is_close(typed: &str, name: &str) -> bool {
    strsim::osa_distance(typed, name) <= usize::from(name.len().max(typed.len()) > 3)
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
