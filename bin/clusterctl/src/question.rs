//! Confirmation of permanent changes.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::bail;

use crate::Session;
use crate::output::Format;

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
    if session.format == Format::Json || !io::stdin().is_terminal() {
        bail!("this needs a confirmation, but there is no terminal: {otherwise}");
    }
    let mut err = io::stderr();
    write!(err, "{question} [y/N] ")?;
    err.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if matches!(answer.trim(), "y" | "Y" | "yes") { Ok(()) } else { bail!("nothing was changed") }
}

/// Quotes an argument for a shell.
pub(crate) fn shell_word(text: &str) -> String {
    let is_plain = |c: char| {
        c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '/' | ':' | ',' | '+' | '@' | '%' | '=')
    };
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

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
}
