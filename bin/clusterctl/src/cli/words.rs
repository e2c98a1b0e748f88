//! Finds the command in a line before it is parsed.

use std::collections::BTreeSet;
use std::ffi::OsString;

/// The verbs that released versions have at the top, with their nouns.
const MOVED: [(&str, &str); 7] = [
    ("freeze", "tenant"),
    ("thaw", "tenant"),
    ("incident", "tenant"),
    ("restore", "tenant"),
    ("purge", "tenant"),
    ("salvage", "meta"),
    ("undelete", "object"),
];

pub(super) struct Words<'a> {
    /// The whole line, in which a moved verb has got its noun.
    pub(super) line: Vec<OsString>,
    /// The innermost command that the line names.
    pub(super) command: &'a clap::Command,
    /// The names that lead to it.
    pub(super) path: Vec<&'a str>,
    /// The index of the first word that is neither such a name nor an option.
    pub(super) end: usize,
}

impl<'a> Words<'a> {
    pub(super) fn new(grammar: &'a clap::Command, line: Vec<OsString>) -> Self {
        let mut words = Self { line, command: grammar, path: Vec::new(), end: 1 };
        while let Some(word) = words.next() {
            if word.starts_with('-') || word == "help" {
                let mut options = grammar.get_arguments().chain(words.command.get_opts());
                let has_value = options
                    .any(|it| it.get_long() == word.strip_prefix("--") && it.get_action().takes_values());
                words.end += 1 + usize::from(has_value);
            } else if let Some(command) = words.command.find_subcommand(word) {
                words.command = command;
                words.path.push(command.get_name());
                words.end += 1;
            } else if let Some((_, noun)) =
                MOVED.iter().find(|(verb, _)| *verb == word && words.path.is_empty())
            {
                words.line.insert(words.end, noun.into());
            } else {
                break;
            }
        }
        words
    }

    /// The values of `--tenant`. The parser keeps only the last one.
    pub(super) fn tenants(&self) -> BTreeSet<String> {
        let words = self.line.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--");
        let separate = words.clone().zip(words.clone().skip(1)).filter(|(flag, _)| *flag == "--tenant");
        let joined = words.filter_map(|word| word.strip_prefix("--tenant="));
        separate.map(|(_, name)| name).chain(joined).map(str::to_owned).collect()
    }

    /// The word at [`end`](Self::end).
    pub(super) fn next(&self) -> Option<&str> {
        self.line.get(self.end)?.to_str()
    }
}

/// The visible commands below this one, each with its path, and each before its own subcommands.
pub(super) fn descendants(command: &clap::Command) -> Vec<(Vec<&str>, &clap::Command)> {
    let mut all = Vec::new();
    for child in command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help") {
        let name = vec![child.get_name()];
        all.push((name.clone(), child));
        all.extend(descendants(child).into_iter().map(|(path, it)| ([&name[..], &path].concat(), it)));
    }
    all
}
