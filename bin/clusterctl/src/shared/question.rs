//! Confirmation of permanent changes.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::bail;
use proto::limits::DAY_MS;
use proto::time::Period;

use super::arguments::TypedPeriod;
use super::output::{Format, note};
use super::session::Session;

/// Asks the operator for confirmation. Without a terminal, the error contains `otherwise`, which names the command to run
/// instead.
///
/// # Errors
///
/// When the operator does not confirm, or there is no terminal.
pub(crate) fn ask(session: &Session, yes: bool, question: &str, otherwise: &str) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    if is_script(session) {
        bail!("this needs a confirmation, but there is no terminal; {otherwise}");
    }
    let mut err = io::stderr();
    write!(err, "{question} [y/N] ")?;
    err.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if matches!(answer.trim(), "y" | "Y" | "yes") { Ok(()) } else { bail!("nothing was changed") }
}

/// Whether no operator can answer a question.
pub(crate) fn is_script(session: &Session) -> bool {
    session.format == Format::Json || !io::stdin().is_terminal()
}

/// Shows the plan of a command that has `--dry-run`, and [asks](ask).
pub(crate) fn confirm_plan(session: &Session, yes: bool, plan: &str, question: &str) -> anyhow::Result<()> {
    session.say(plan);
    ask(session, yes, question, "read the plan with --dry-run, then add --yes")
}

/// Like [`ask`], but a script gets only the warning, and continues. Released commands worked in scripts without `--yes`.
///
/// # Errors
///
/// When the operator does not confirm.
pub(crate) fn warn(session: &Session, yes: bool, warning: &str) -> anyhow::Result<()> {
    note(warning);
    ask(session, yes || is_script(session), "continue?", "add --yes")
}

/// Spells out a period that protects data, and [warns](warn) if it is shorter than `before` or than a day. Returns the period.
///
/// # Errors
///
/// When the operator does not confirm.
pub(crate) fn confirm_period(
    session: &Session,
    yes: bool,
    what: &str,
    before: Option<Period>,
    typed: TypedPeriod,
) -> anyhow::Result<Period> {
    period_warning(what, before, typed)
        .map_or(Ok(()), |warning| warn(session, yes, &warning))
        .map(|()| typed.period)
}

fn period_warning(what: &str, before: Option<Period>, typed: TypedPeriod) -> Option<String> {
    let period = typed.period;
    // `120m` may be meant as ten years.
    let is_short = period.0 < DAY_MS;
    let change = match before.filter(|before| before.0 > period.0) {
        Some(before) => format!("falls from {} to", before.in_words()),
        None if is_short => "will be only".to_owned(),
        None => return None,
    };
    let hint = match typed.number_of_m {
        Some(number @ 1..) if is_short => {
            let unit = if number == 1 { "month" } else { "months" };
            format!(" (the unit m means minutes; for months, write {number}{unit})")
        }
        _ => String::new(),
    };
    Some(format!("{what} {change} {}{hint}", period.in_words()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proto::text::shell_word;

    use super::*;

    /// The shell passes the quoted text to the program unchanged.
    #[test]
    fn shells_understand_words() {
        for text in ["files/é/a-1.txt", "a b", "it's $HOME `x` \"q\" \\", "*", "", "~/x", "a;b", "#x"] {
            let echoed = Command::new("sh").arg("-c").arg(format!("printf %s {}", shell_word(text))).output();
            assert_eq!(echoed.expect("a shell").stdout, text.as_bytes(), "{text:?}");
        }
        assert_eq!(shell_word("files/a-1"), "files/a-1");
    }

    /// A period that is short or shortened is spelled out. A longer one needs no confirmation.
    #[test]
    fn short_periods_are_spelled_out() {
        let warning = |before: &str, period: &str| {
            period_warning("it", before.parse().ok(), period.parse().expect(period))
        };
        let hint = "(the unit m means minutes; for months, write";
        assert_eq!(warning("3d", "1m"), Some(format!("it falls from 3 days to 1 minute {hint} 1month)")));
        assert_eq!(warning("", "120m"), Some(format!("it will be only 2 hours {hint} 120months)")));
        for typed in ["2h", "120min"] {
            assert_eq!(warning("", typed).as_deref(), Some("it will be only 2 hours"));
        }
        assert_eq!(warning("7d", "3j").as_deref(), Some("it falls from 7 days to 3 days"));
        assert_eq!(warning("", "0s").as_deref(), Some("it will be only 0 seconds"));
        assert_eq!([warning("3d", "1 mois"), warning("3d", "3d"), warning("", "1d")], [None, None, None]);
    }
}
