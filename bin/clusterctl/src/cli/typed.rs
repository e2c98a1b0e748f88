//! Every command in a message, in a health problem or on a page of `docs/` is valid: the tests parse it as the program does.
//! Placeholders (an id, a name) are replaced by values first.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use clap::error::ErrorKind;

const PROGRAMS: [&str; 2] = ["cadoled", "clusterctl"];
/// The crates whose messages operators see.
const CRATES: [&str; 18] = [
    "bin/cadole-s3",
    "bin/cadoled",
    "bin/clusterctl",
    "bin/daemon",
    "bin/launcher",
    "client",
    "env",
    "import",
    "meta",
    "meta/backup",
    "meta/planner",
    "meta/proof",
    "monitor",
    "node",
    "os",
    "proto",
    "s3",
    "vault",
];
const INVITATION: &str = "b+a+node/2,a:7001,0000000000000000000000000000000000000000000000000000000000000000,\
                          00000000000000000000000000000000";
const GATEWAY_INVITATION: &str = "b+gateway/s3-b,a:7001,0000000000000000000000000000000000000000000000000000000000000000,\
                                  00000000000000000000000000000000";
const TIME: &str = "2026-12-24T17:00:00Z";
/// Placeholders in messages and pages, each with a valid value.
const PLACEHOLDERS: [(&str, &str); 28] = [
    ("NUMBER:HASH", "37:c5d2a88fd265e0a9efe504f8016324b579785417a98aa85f5542d404429a68a4"),
    ("AGE", "14d"),
    ("PERIOD", "14d"),
    ("ROLE", "member"),
    ("OTHER", "other"),
    ("{safer_domain}", "rack"),
    ("BUCKET", "files"),
    ("NAME", "dijon"),
    ("HOLDER", "tenant/dijon"),
    ("{holder}", "tenant/dijon"),
    ("TENANT", "dijon"),
    ("[TENANT]", "dijon"),
    ("TIME", TIME),
    ("PERCENT", "25"),
    ("ID", "1"),
    ("DISK", "1"),
    ("COUNT", "500"),
    ("SIZE", "50MB"),
    ("{upload_id}", "019b51a3c2e0ffffff5d1c7e90a4b3f2"),
    ("RATE", "1MB/s"),
    ("BUCKET/KEY", "files/key"),
    ("ID=HOST:PORT", "1=10.0.0.1:7101"),
    ("{role}", "meta"),
    ("{url}", "https://portal.example.org"),
    ("'{invitation}'", INVITATION),
    ("TOKEN", INVITATION),
    ("'{host}+{token}'", GATEWAY_INVITATION),
    ("GATEWAY-TOKEN", GATEWAY_INVITATION),
];

/// Every invalid command of `text`, with the error.
fn misunderstood(text: &str) -> Vec<String> {
    commands(text)
        .into_iter()
        .filter_map(|command| Some(format!("{command}: {}", refusal(&command)?)))
        .collect()
}

/// The commands in a text. A command begins with the name of a program and ends with the phrase.
fn commands(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for program in PROGRAMS {
        for (at, _) in text.match_indices(program) {
            let is_word = !text[..at].ends_with(|c: char| c.is_alphanumeric() || "/-_.".contains(c));
            let rest = &text[at + program.len()..];
            let has_words = rest
                .strip_prefix(' ')
                .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_lowercase() || c == '-'));
            // `--bin cadoled` is an argument of another program.
            let is_argument =
                text[..at].split_whitespace().next_back().is_some_and(|word| word.starts_with("--"));
            if is_word && has_words && !is_argument {
                let end = rest
                    .find(['`', '"', ';', ',', '(', ')', '\\', '\n', '#', '|', '<', '>'])
                    .unwrap_or(rest.len());
                found.push(format!("{program}{}", rest[..end].trim_end()));
            }
        }
    }
    found
}

/// The error of the program for an invalid command.
fn refusal(command: &str) -> Option<String> {
    let value = |word: &str| {
        let placeholder = PLACEHOLDERS.iter().find(|(placeholder, _)| *placeholder == word);
        placeholder.map_or(word, |(_, value)| value).replace('\'', "")
    };
    // Alert rules have placeholders of the form `{{ $labels.id }}`.
    let mut command = command.replace("{{ ", "{").replace(" }}", "}");
    for option in ["--as-of", "--since"] {
        if let Some((before, rest)) = command.split_once(&format!("{option} {{")) {
            command = format!("{before}{option} {TIME}{}", rest.split_once('}').map_or("", |(_, rest)| rest));
        }
    }
    if let Some((before, _)) = command.split_once("sealing-key rm {") {
        command = format!("{before}sealing-key rm 0123456789abcdef");
    }
    // A quoted name is one argument, also at the end of the command.
    command.push(' ');
    if let Some((name, _)) = command.split_once(" '").and_then(|(_, rest)| rest.split_once("' ")) {
        command = command.replace(name, &name.replace(' ', "-"));
    }
    let words: Vec<String> =
        command.split_whitespace().map(value).map(|word| without_braces(&word)).collect();
    let error = match words.first().map(String::as_str) {
        Some("cadoled") => cadoled::arguments::Arguments::try_parse_from(&words).err()?,
        _ => super::parse(&words).err()?,
    };
    let is_unfinished = matches!(
        error.kind(),
        ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    (!is_unfinished).then(|| error.to_string())
}

/// Replaces each `{…}` of a format string by a number.
fn without_braces(text: &str) -> String {
    let mut pieces = text.split('{');
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |text, piece| text + "1" + piece.split_once('}').map_or("", |(_, rest)| rest))
}

/// The text of a source file without its comments, with long strings in one line.
fn strings_of(source: &str) -> String {
    // The quotation marks around a shell variable do not end a command.
    let mut pieces = source.split(r#"\"$"#);
    let first = pieces.next().unwrap_or_default().to_owned();
    let source = pieces.fold(first, |text, piece| text + "$" + &piece.replacen(r#"\""#, "", 1));
    let lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.fold(String::new(), |text, line| match text.strip_suffix('\\') {
        Some(text) => format!("{text}{}", line.trim_start()),
        None => format!("{text}\n{line}"),
    })
}

/// The commands of a page: lines after a prompt, and commands within sentences.
fn typed_in(page: &str) -> String {
    let mut typed = Vec::new();
    for (number, part) in page.split("```").enumerate() {
        if number % 2 == 1 {
            typed.extend(
                part.lines().filter_map(|line| line.trim_start().strip_prefix("$ ").map(str::to_owned)),
            );
        } else {
            let spans = part.split('`').skip(1).step_by(2);
            typed.extend(spans.map(|span| span.split_whitespace().collect::<Vec<_>>().join(" ")));
        }
    }
    typed.join("\n")
}

fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut found = Vec::new();
    for path in entries.map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found
}

#[test]
fn messages_and_pages_name_real_commands() {
    let root = Path::new("../..");
    let read = |path: &PathBuf| fs::read_to_string(path).expect("readable");
    let sources = CRATES.iter().flat_map(|name| files(&root.join(name).join("src"), "rs"));
    let sources =
        sources.filter(|path| !path.ends_with("typed.rs")).map(|path| (strings_of(&read(&path)), path));
    let top_pages = ["README.md", "CHANGELOG.md", "SECURITY.md"].map(|name| root.join(name));
    let pages = files(&root.join("docs"), "md").into_iter().chain(top_pages);
    let pages = pages.map(|path| (typed_in(&read(&path)), path));
    let (mut seen, mut wrong) = (0, Vec::new());
    for (text, path) in sources.chain(pages) {
        seen += commands(&text).len();
        wrong.extend(misunderstood(&text).into_iter().map(|what| format!("{}: {what}", path.display())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(seen > 100, "only {seen} commands were found: the search is broken");
}

/// Commands that the code builds from values are valid, too.
#[test]
fn certificates_are_issued_as_told() {
    for holder in ["meta/1", "node/3", "tenant/dijon", "gateway/s3-1", "operator/alice"] {
        let command = holder.parse::<proto::Identity>().expect("an identity").issue_command();
        let words: Vec<&str> = command.split_whitespace().collect();
        assert!(cadoled::arguments::Arguments::try_parse_from(&words).is_ok(), "{command}");
    }
    assert_eq!(misunderstood("issue it with `cadoled ca issue meta/1`").len(), 1, "a usage error is one");
}
