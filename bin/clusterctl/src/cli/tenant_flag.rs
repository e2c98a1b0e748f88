//! The meaning of `--tenant` for each command. A command refuses the flag if its operands name another tenant.
//!
//! `CADOLE_TENANT` is only a default, so it is never refused.

use clap::ArgMatches;
use clap::parser::ValueSource;
use proto::TenantName;

use super::catalogue::{self, Scope};
use super::words::Words;

/// Returns a notice, or a refusal. Removes a default that does not apply to the command.
pub(super) fn check(
    grammar: &clap::Command,
    mut matches: &ArgMatches,
    tenant: &mut Option<TenantName>,
) -> Result<Option<String>, String> {
    let Some(name) = tenant.clone() else { return Ok(None) };
    let is_default = matches.value_source("tenant") != Some(ValueSource::CommandLine);
    let mut command = grammar;
    let mut path = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        command = command.find_subcommand(word).unwrap_or(command);
        matches = inner;
        path.push(word);
    }
    let path = path.join(" ");
    let operand = command.get_positionals().find(|it| is_tenant(it));
    let operand = operand.and_then(|it| matches.get_one::<TenantName>(it.get_id().as_str()));
    let scope = catalogue::entry(&path).map_or(Scope::Unused, |entry| entry.scope);
    if is_default {
        tenant.take_if(|_| matches!(scope, Scope::FlagFilters | Scope::Owner));
        let narrows = scope == Scope::Filters && operand.is_none();
        return Ok(narrows.then(|| format!("CADOLE_TENANT limits this command to tenant {name}")));
    }
    match (scope, operand) {
        (_, Some(other)) if *other != name => Err(format!(
            "--tenant names {name}, but the command names the tenant {other}: correct its operands, or leave out --tenant"
        )),
        (Scope::Operand, None) | (Scope::Refused, _) => Err(format!(
            "this command is not limited to tenant {name}: leave out --tenant if you mean the whole cluster"
        )),
        (Scope::InCluster, _) if matches.get_flag("in_cluster") => Ok(None),
        (Scope::Unused | Scope::InCluster, _) => {
            Ok(Some(format!("warning: --tenant has no effect on `{path}`")))
        }
        _ => Ok(None),
    }
}

/// Appends the value of `--tenant` as the missing operand, and returns true if it has done so. Other commands than these need their
/// operand, so that an empty variable in a script deletes nothing.
pub(super) fn use_as_operand(words: &mut Words<'_>) -> bool {
    let is_harmless = matches!(words.path[..], ["tenant", "freeze" | "incident"] | ["portal", "members"]);
    let Some(name) = words.tenants().pop_first().filter(|_| is_harmless) else { return false };
    words.line.push(name.into());
    true
}

pub(super) fn is_tenant(operand: &clap::Arg) -> bool {
    operand.get_value_names().is_some_and(|names| names == ["TENANT"])
}
