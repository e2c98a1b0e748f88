//! The help is complete, and mistakes get useful answers.

use std::collections::{BTreeMap, BTreeSet};

use super::catalogue::{COMMANDS, GROUPS, Scope, entry};
use super::help::grammar;
use super::words::descendants;
use crate::shared::verbs::refuse_verb;

/// The parsed command with its notice, or the refusal. Text in single quotes is one word.
fn parse(line: &str) -> Result<(String, Option<String>), String> {
    let mut words = vec!["clusterctl"];
    for (number, piece) in line.split('\'').enumerate() {
        words.extend(piece.split(|it| it == ' ' && number % 2 == 0).filter(|word| !word.is_empty()));
    }
    let (arguments, notice) = super::parse(words).map_err(|error| error.to_string())?;
    Ok((format!("{:?}", arguments.command), notice))
}

#[test]
fn the_overview_has_all_commands_on_one_screen() {
    let mut grammar = grammar().term_width(80);
    grammar.clone().debug_assert();
    let all = BTreeSet::from_iter(descendants(&grammar).into_iter().map(|(path, _)| path[0]));
    assert_eq!(all, GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect());
    let help = grammar.render_help().to_string();
    assert!(help.lines().count() <= 40 && help.lines().all(|line| line.len() <= 80), "{help}");
}

#[test]
fn each_command_has_valid_examples() {
    let grammar = grammar();
    let mut commands = descendants(&grammar);
    commands.retain(|(_, command)| !command.is_subcommand_required_set());
    for (path, command) in &commands {
        let entry = entry(&path.join(" ")).unwrap_or_else(|| panic!("the catalogue lacks {path:?}"));
        assert!(
            entry.scope != Scope::Operand || command.get_positionals().any(super::tenant_flag::is_tenant),
            "{path:?}"
        );
        let help = parse(&format!("{} --help", path.join(" "))).expect_err("the help");
        assert!(help.contains("Examples:\n  clusterctl"), "{help}");
        for example in entry.examples {
            assert_eq!(
                parse(&example["clusterctl".len()..]).map(|(_, notice)| notice),
                Ok(None),
                "{example}"
            );
        }
    }
    assert_eq!(commands.len(), COMMANDS.len());
}

/// `--from` and `--to` name a source and a target, whose kind follows from the command.
#[test]
fn a_flag_takes_the_same_kind_of_value_everywhere() {
    let grammar = grammar();
    let mut kinds = BTreeMap::<_, BTreeSet<_>>::new();
    for flag in descendants(&grammar).into_iter().flat_map(|(_, command)| command.get_arguments()) {
        let Some(name) = flag.get_long().filter(|name| !["from", "to"].contains(name)) else { continue };
        let value = flag.get_value_names().filter(|_| flag.get_action().takes_values());
        kinds.entry(name).or_default().insert(value.map(|names| names[0].trim_start_matches("[FROM-TO=]")));
    }
    kinds.retain(|_, kinds| kinds.len() > 1);
    assert!(kinds.is_empty(), "{kinds:?}");
}

#[test]
fn released_forms_mean_the_same() {
    for (released, present) in [
        ("freeze --all", "tenant freeze --all"),
        ("--json --config thaw --timeout=5 thaw purge", "tenant thaw purge"),
        ("--tenant salvage undelete share/a", "object undelete share/a"),
        ("salvage --before 2026-12-24T17:00:00Z", "meta salvage --until 2026-12-24T17:00:00Z"),
        ("bench put --keep --rate 5", "bench put --keep-objects --per-second 5"),
        ("object ls share --limit 5", "object ls share --max 5"),
        ("cert revoke-all operator/a --keep b", "cert revoke-all operator/a --older-than b"),
    ] {
        assert_eq!(parse(released), Ok(parse(present).expect(present)));
    }
    assert_eq!(parse("help restore"), parse("help tenant restore"));
}

#[test]
fn the_tenant_flag_is_never_ignored_in_silence() {
    for line in [
        "thaw --all",
        "freeze beaune",
        "tenant rm beaune",
        "usage beaune",
        "protect grace 0s",
        "s3 encryption require --all --off",
        "vault take-over",
    ] {
        for line in [format!("--tenant dijon {line}"), format!("{line} --tenant=dijon")] {
            assert!(parse(&line).is_err_and(|text| text.contains("leave out --tenant")), "{line}");
        }
    }
    for line in ["--tenant dijon freeze", "tenant freeze --tenant=dijon", "--tenant dijon freeze dijon"] {
        assert_eq!(parse(line), parse("tenant freeze dijon"), "{line}");
    }
    assert!(parse("--tenant dijon bucket ls --tenant=lyon").is_err_and(|text| text.contains("several")));
    for line in ["portal invite dijon", "tenant rm --with-objects --yes", "tenant erase --yes", "purge --yes"]
    {
        assert!(parse(&format!("--tenant dijon {line}")).is_err(), "{line}");
    }
    for (line, warns) in [
        ("status", true),
        ("meta backup a", true),
        ("meta backup a --in-cluster", false),
        ("bucket ls", false),
    ] {
        assert_eq!(parse(&format!("--tenant dijon {line}")).expect(line).1.is_some(), warns, "{line}");
    }
}

/// An empty variable in a script must not turn the abort of one upload into that of many.
#[test]
fn an_abort_says_which_uploads() {
    let id = "0".repeat(32);
    for rest in ["", "share/a", "share --yes", "--kind slow-put", "--all --idle 1h"] {
        assert!(parse(&format!("upload abort {rest}")).is_err(), "{rest}");
    }
    for flag in ["--all", "--idle 1h", "--dry-run", "--kind slow-put"] {
        assert!(parse(&format!("upload abort share/a {id} {flag}")).is_err(), "{flag}");
    }
}

#[test]
fn a_wrong_word_gets_the_right_one() {
    for (typed, meant) in [
        ("backup", "meta backup"),
        ("verify", "vault verify"),
        ("tenant list", "tenant ls"),
        ("tenants", "tenant"),
        ("Status", "status"),
        ("drain node 3", "node drain"),
        ("disk swap 3", "disk replace"),
        ("unfreeze dijon", "tenant thaw"),
        ("s3 key create", "s3 key add"),
        ("rebalance stop", "rebalance cancel"),
        ("rebalance start", "rebalance"),
        ("approve ls", "approve"),
        ("object upload", "object put"),
        ("upload cancel", "upload abort"),
        ("tenant top", "tenant busy"),
    ] {
        let refusal = parse(typed).expect_err(typed);
        assert!(refusal.contains(&format!("try 'clusterctl {meant}'")), "{refusal}");
    }
    assert!(parse("bucket ls dijon").is_err_and(|text| text.contains("name a tenant with --tenant")));
    assert!(parse("node replace").is_err_and(|text| text.contains("the commands are: ls, drain")));
    for (word, is_file) in
        [("rotat", false), ("List", false), ("ls", false), ("./list", true), ("key", true), ("s3.key", true)]
    {
        assert_eq!(refuse_verb(word.as_ref()).is_ok(), is_file, "{word}");
    }
}
