//! Text files as users save them: configurations and certificates.
//!
//! Editors and systems write different formats: UTF-8 with a byte-order mark, UTF-16, lines that end with CR LF. This
//! module reads all of them, so that no other code has to handle the differences.

use std::io;
use std::path::{Path, PathBuf};

use proto::InvalidInput;

const UTF_8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF_16_LE_MARK: &[u8] = &[0xff, 0xfe];
const UTF_16_BE_MARK: &[u8] = &[0xfe, 0xff];

/// Reads a text file, without its byte-order mark and with `\n` at the end of lines. Blocks on the disk.
///
/// # Errors
///
/// When the file cannot be read; `InvalidData`, with the line and the remedy, when the file is not text.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(with_newlines(decode(&std::fs::read(path)?)?))
}

/// Reads a PEM file in the same way. Remarks outside of its blocks may have any encoding.
///
/// # Errors
///
/// As [`read`]. A file that is not text is an error only if it has no PEM block.
pub fn read_pem(path: &Path) -> io::Result<String> {
    decode_pem(&std::fs::read(path)?)
}

/// Like [`read_pem`], for the bytes of such a file.
pub(crate) fn decode_pem(bytes: &[u8]) -> io::Result<String> {
    let text = decode(bytes).or_else(|error| {
        let text = String::from_utf8_lossy(bytes);
        if text.contains("-----BEGIN ") { Ok(text.into_owned()) } else { Err(error) }
    });
    Ok(with_newlines(text?))
}

/// Makes the paths of a configuration file start at `base`. Each path comes with its key.
///
/// # Errors
///
/// When a path is empty. It would name the directory of the file.
pub fn resolve<'a>(
    base: &Path,
    paths: impl IntoIterator<Item = (&'a str, &'a mut PathBuf)>,
) -> Result<(), InvalidInput> {
    for (key, path) in paths {
        if path.as_os_str().is_empty() {
            return Err(InvalidInput::new(format!("{key} is empty: set it to a path")));
        }
        *path = base.join(&*path);
    }
    Ok(())
}

/// Explains why a TOML text does not parse, if a keyboard or a word processor has put a look-alike of a space or of a quotation
/// mark outside its strings and comments.
pub fn typographic_mistake(toml: &str) -> Option<String> {
    toml.lines().zip(1..).find_map(|(line, number)| {
        let characters: Vec<char> = line.chars().collect();
        let mut at = 0;
        let (what, remedy) = loop {
            let (character, rest) = characters.get(at..)?.split_first()?;
            match character {
                '#' => return None,
                '"' | '\'' => {
                    at += rest.iter().position(|other| other == character).map_or(0, |length| length + 1)
                }
                '«' | '»' | '‹' | '›' | '\u{2018}'..='\u{201f}' => {
                    break ("a typographic quotation mark", "replace it by \"");
                }
                '\u{a0}' | '\u{202f}' => break ("a no-break space", "replace it by an ordinary space"),
                '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                    break ("an invisible character", "remove it");
                }
                other if other.is_whitespace() && !other.is_ascii() => {
                    break ("a typographic space", "replace it by an ordinary space");
                }
                _ => {}
            }
            at += 1;
        };
        let code = u32::from(*characters.get(at)?);
        Some(format!("line {number}, column {} has {what} (U+{code:04X}): {remedy}", at + 1))
    })
}

fn with_newlines(text: String) -> String {
    if text.contains('\r') { text.replace("\r\n", "\n") } else { text }
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    if let Some(units) = bytes.strip_prefix(UTF_16_LE_MARK) {
        return decode_utf_16(units, u16::from_le_bytes);
    }
    if let Some(units) = bytes.strip_prefix(UTF_16_BE_MARK) {
        return decode_utf_16(units, u16::from_be_bytes);
    }
    let bytes = bytes.strip_prefix(UTF_8_MARK).unwrap_or(bytes);
    if bytes.contains(&0) {
        return Err(no_text(
            "it has zero bytes in it: it is no text, or is UTF-16 without a byte-order mark",
        ));
    }
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let line = 1 + bytes.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count();
        no_text(&format!("line {line} has a character that is not UTF-8"))
    })
}

fn decode_utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| no_text("it begins as UTF-16 does, and is damaged"))
}

fn no_text(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{problem}: save it as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result is the same, however the text was saved.
    #[test]
    fn all_ways_of_saving_are_read() {
        let text = "a = \"é\"\nb = \"😀\"\n";
        let windows = text.replace('\n', "\r\n");
        let utf_16 = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            [mark.to_vec(), windows.encode_utf16().flat_map(bytes).collect()].concat()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in [
            text.as_bytes().to_vec(),
            windows.as_bytes().to_vec(),
            [UTF_8_MARK, text.as_bytes()].concat(),
            utf_16(UTF_16_LE_MARK, u16::to_le_bytes),
            utf_16(UTF_16_BE_MARK, u16::to_be_bytes),
        ] {
            std::fs::write(file.path(), &saved).unwrap();
            assert_eq!(read(file.path()).unwrap(), text, "{saved:?}");
        }
    }

    /// Remarks outside of the blocks of a PEM file may have any encoding. Without a block, such a remark is an error.
    #[test]
    fn remarks_in_pem_files_are_passed_over() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"friendlyName: caf\xe9\r\n-----BEGIN X-----\r\n").unwrap();
        assert!(read_pem(file.path()).unwrap().ends_with("\n-----BEGIN X-----\n"));
        std::fs::write(file.path(), b"caf\xe9").unwrap();
        assert_eq!(read_pem(file.path()).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    /// A file that is not text is refused with the line and the remedy.
    #[test]
    fn other_bytes_are_refused() {
        for (bytes, part) in [
            (&b"a\n# caf\xe9\n"[..], "line 2 "),
            (b"a\0b\0", "without a byte-order mark"),
            (b"\xff\xfea\0b", "damaged"),
            (b"\xff\xfe\x00\xd8", "damaged"),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.contains(part) && error.contains("save it as UTF-8"), "{error}");
        }
    }

    /// Look-alikes are named with their place, but not those in strings and comments, where TOML allows them.
    #[test]
    fn typographic_mistakes_are_named() {
        for (toml, part) in [
            ("a = 1\né =\u{a0}\"x\"", "line 2, column 4 has a no-break space (U+00A0)"),
            ("a = [\"#\",\u{2009}'y']", "column 10 has a typographic space"),
            ("a = «\u{202f}x\u{202f}»", "column 5 has a typographic quotation mark"),
            ("a = \"x\u{201d}", "column 7 has a typographic quotation mark"),
            ("\u{200b}[tls]", "column 1 has an invisible character"),
        ] {
            assert!(typographic_mistake(toml).expect(toml).contains(part), "{toml}");
        }
        assert_eq!(
            typographic_mistake("a = \"2\u{a0}To\" # «\u{a0}l\u{2019}été\u{a0}»\nb = '\u{201c}'\n\nc ="),
            None
        );
    }
}
