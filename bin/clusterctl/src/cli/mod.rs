//! The command line: its grammar, its help, and its answers to mistakes.

mod catalogue;
mod commands;
mod dispatch;
mod help;
mod hints;
#[cfg(test)]
mod reference;
mod tenant_flag;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod typed;
mod words;

use std::ffi::OsString;

use clap::FromArgMatches;
use clap::error::ErrorKind;

pub(crate) use commands::{Arguments, Command};
pub(crate) use dispatch::run;
use words::Words;

/// Parses a command line that begins with the program's name. Also returns a notice for the operator, if there is one.
pub(crate) fn parse(
    line: impl IntoIterator<Item: Into<OsString>>,
) -> Result<(Arguments, Option<String>), clap::Error> {
    let grammar = help::grammar();
    let mut words = Words::new(&grammar, line.into_iter().map(Into::into).collect());
    let mut matches = grammar.clone().try_get_matches_from(&words.line);
    if matches.as_ref().is_err_and(|error| error.kind() == ErrorKind::MissingRequiredArgument)
        && tenant_flag::use_as_operand(&mut words)
    {
        matches = grammar.clone().try_get_matches_from(&words.line).or(matches);
    }
    let matches = matches.map_err(|error| hints::add(&grammar, &words, error))?;
    let conflict = |text: String| clap::Error::raw(ErrorKind::ArgumentConflict, text + "\n");
    if words.tenants().len() > 1 {
        return Err(conflict("--tenant names several tenants: give it once".to_owned()));
    }
    let mut arguments = Arguments::from_arg_matches(&matches)?;
    let notice = tenant_flag::check(&grammar, &matches, &mut arguments.tenant).map_err(conflict)?;
    Ok((arguments, notice))
}
