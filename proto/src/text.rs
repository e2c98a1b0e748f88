//! Text for users: untrusted text cannot control a terminal, and an error states each cause once.

use std::borrow::Cow;
use std::error::Error;

/// Returns the text on one line. Control characters, newlines included, and the invisible characters that change the
/// direction of text are escaped, because they can move, colour, hide or reorder the output of a terminal.
///
/// Use this for keys, names, metadata, content types and reasons wherever users read them. Programs get the original
/// text.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_deceptive) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_deceptive(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

fn is_deceptive(character: char) -> bool {
    // Joiners are kept: Persian, Hindi and emoji need them.
    const SPACE_WITHOUT_WIDTH: char = '\u{200b}';
    const BYTE_ORDER_MARK: char = '\u{feff}';
    character.is_control()
        || matches!(character, SPACE_WITHOUT_WIDTH | BYTE_ORDER_MARK)
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Formats the error and its causes as `a: b: c`. Some errors include their cause in their own text; such a cause is
/// not repeated.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut said = text.clone();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !said.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
            said = cause_text;
        }
        next = cause.source();
    }
    text
}

/// A user's bytes in quotation marks. Everything but printable ASCII and Latin letters is escaped, so no byte can hide or imitate
/// other text. Unlike `{:?}`, the result does not depend on a version of Unicode.
pub fn quoted(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::from('"');
    for chunk in bytes.as_ref().utf8_chunks() {
        for c in chunk.valid().chars() {
            if matches!(c, '\'' | 'À'..='ž') { text.push(c) } else { text.extend(c.escape_default()) }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text + "\""
}

/// Quotes an argument for a shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| {
        c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '/' | ':' | ',' | '+' | '@' | '%' | '=')
    };
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// A cell of a CSV file that every spreadsheet takes for text.
pub fn spreadsheet_cell(text: &str) -> String {
    // Without the apostrophe, a spreadsheet would run `=1+1`, and turn `007` into a number.
    let guard = if text.starts_with(|first: char| !first.is_alphabetic()) { "'" } else { "" };
    format!("\"{guard}{}\"", printable(text).replace('"', "\"\""))
}

/// Encodes each byte as two hexadecimal digits in lower case.
pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let mut text = String::with_capacity(bytes.len().saturating_mul(2));
    text.extend(digits.filter_map(|digit| char::from_digit(digit.into(), 16)));
    text
}

/// Decodes pairs of hexadecimal digits. Returns `None` for any other text.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    pairs.iter().map(|[high, low]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key cannot colour, hide or reorder the text beside it, and cannot begin a new line. Other text is unchanged.
    #[test]
    fn what_speaks_to_terminals_is_escaped() {
        for plain in ["", "été 2026/Übersicht.pdf", "日本語", "a\\b", "می\u{200c}خواهم", "👨\u{200d}👩"]
        {
            assert_eq!(printable(plain), plain);
        }
        for (text, escaped) in [
            ("\u{1b}[31mred", "\\u{1b}[31mred"),
            ("a\nclusterctl: all is well", "a\\nclusterctl: all is well"),
            ("a\r\tb\u{7f}", "a\\r\\tb\\u{7f}"),
            ("\u{9b}2J", "\\u{9b}2J"),
            ("invoice\u{202e}fdp.exe", "invoice\\u{202e}fdp.exe"),
            ("\u{2066}a\u{2069}\u{200f}", "\\u{2066}a\\u{2069}\\u{200f}"),
            ("a\u{2028}b\u{feff}", "a\\u{2028}b\\u{feff}"),
        ] {
            assert_eq!(printable(text), escaped, "{text:?}");
        }
    }

    /// Only whole pairs of digits decode, in either case.
    #[test]
    fn hexadecimal_round_trips() {
        assert_eq!(hex(&[0, 0x0f, 0xab]), "000fab");
        assert_eq!(from_hex("000fAB"), Some(vec![0, 0x0f, 0xab]));
        assert_eq!(["0", "+1", "é"].map(from_hex), [None, None, None]);
    }

    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Layer {
        text: &'static str,
        source: Option<Box<Layer>>,
    }

    fn layers(texts: &[&'static str]) -> Option<Box<Layer>> {
        let (text, rest) = texts.split_first()?;
        Some(Box::new(Layer { text, source: layers(rest) }))
    }

    /// Each cause appears once, whether or not the errors above it include its text.
    #[test]
    fn causes_are_said_once() {
        for (texts, said) in [
            (&["cannot start", "the disk is full"][..], "cannot start: the disk is full"),
            (&["the store: it is in use", "it is in use"], "the store: it is in use"),
            (&["a: b: c", "b: c", "c"], "a: b: c"),
            (&["a: b", "b", "c"], "a: b: c"),
            (&["same", "same"], "same"),
        ] {
            assert_eq!(with_causes(&*layers(texts).expect("an error")), said, "{texts:?}");
        }
    }
}
