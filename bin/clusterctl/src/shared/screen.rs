//! Fits text to the terminal.
//!
//! A pipe has no width. There each fact stays on one line, so that `grep` finds all of it.

use std::io;

/// A narrower terminal gets the text of this width.
const WIDTH_MIN: usize = 40;
/// A label ends within this many columns.
const LABEL_WIDTH_MAX: usize = 14;
/// The indentation of the further lines of a text without a label.
const INDENT: &str = "    ";

/// The number of columns: that of the variable `COLUMNS`, or of the terminal at standard output.
pub(crate) fn width() -> Option<usize> {
    let of_variable = std::env::var("COLUMNS").ok().and_then(|columns| columns.trim().parse().ok());
    let of_terminal = || terminal_size::terminal_size_of(io::stdout()).map(|(width, _)| width.0.into());
    of_variable
        .filter(|columns| *columns > 0)
        .or_else(of_terminal)
        .map(|columns: usize| columns.max(WIDTH_MIN))
}

/// Breaks the lines that are wider than the terminal.
pub(crate) fn fit(text: &str) -> String {
    fit_into(text, width())
}

/// Breaks lines between their words. A line with a label goes on below the text after the label.
pub(crate) fn fit_into(text: &str, width: Option<usize>) -> String {
    let Some(width) = width else { return text.to_owned() };
    let fitted = text.split('\n').map(|line| {
        let (label, rest) = line.split_at(label_end(line));
        let below = if label.is_empty() { INDENT.to_owned() } else { " ".repeat(label.len()) };
        let options = textwrap::Options::new(width)
            .initial_indent(label)
            .subsequent_indent(&below)
            .break_words(false)
            .word_splitter(textwrap::WordSplitter::NoHyphenation);
        if line.chars().count() <= width { line.to_owned() } else { textwrap::fill(rest, options) }
    });
    Vec::from_iter(fitted).join("\n")
}

/// The place at which the text begins, after an indentation or after a label in lower case and at least two spaces.
fn label_end(line: &str) -> usize {
    let Some(gap) = line.find("  ") else { return 0 };
    let end = line.len() - line[gap..].trim_start().len();
    let is_label = line[..gap].is_ascii() && !line.starts_with(char::is_uppercase) && end <= LABEL_WIDTH_MAX;
    if is_label { end } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Text goes on below its label, and a word is never broken, so that a name or an option can be copied.
    #[test]
    fn lines_break_between_words() {
        let text = "space     one two --three-four five\nDISK_FULL  one two three\n\n    next: one two three four\nshort";
        let expected = "space     one two\n          --three-four\n          five\nDISK_FULL  one two\n    three\n\n    next: one two\n    three four\nshort";
        assert_eq!(fit_into(text, Some(20)), expected);
        assert_eq!(fit_into(text, None), text);
    }
}
