//! CSV files for spreadsheets.

use proto::text::spreadsheet_cell;

use crate::language::Language;

pub(crate) enum Cell<'a> {
    Text(&'a str),
    Date(jiff::civil::Date),
    Number(Option<u64>),
}

/// A file as in RFC 4180. Excel needs the byte order mark for UTF-8, and its French version needs semicolons.
pub(crate) fn file<'a>(l: Language, rows: impl Iterator<Item = Vec<Cell<'a>>>) -> String {
    let line = |row: Vec<Cell<'_>>| {
        row.iter().map(Cell::written).collect::<Vec<_>>().join(l.pick(",", ";")) + "\r\n"
    };
    format!("\u{feff}{}", rows.map(line).collect::<String>())
}

impl Cell<'_> {
    fn written(&self) -> String {
        match self {
            Self::Date(date) => date.to_string(),
            Self::Number(number) => number.map(|number| number.to_string()).unwrap_or_default(),
            Self::Text(text) => spreadsheet_cell(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No text becomes a formula, a number, or a second cell or row.
    #[test]
    fn text_stays_text() {
        for text in ["=1+1", "+1", "-1", "@A1", " =1", "\t=1", "\r=1", "＝1", "007", "1e5"] {
            assert!(Cell::Text(text).written().starts_with("\"'"), "{text:?}");
        }
        let row = vec![Cell::Text("é\";=1\n=2"), Cell::Number(None), Cell::Number(Some(7))];
        assert_eq!(file(Language::French, [row].into_iter()), "\u{feff}\"é\"\";=1\\n=2\";;7\r\n");
    }
}
