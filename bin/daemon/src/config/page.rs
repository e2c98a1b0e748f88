//! Lets the tests of each daemon compare `docs/reference/configuration.md` with its code: each table has exactly one row for every key
//! of the code, with the same default and range.

#![allow(clippy::expect_used, clippy::panic, reason = "only tests call this module")]

use std::collections::BTreeSet;

use proto::ByteSize;

/// A row of a table: key, default, range.
type Row<'a> = (&'a str, &'a str, &'a str);

/// Compares the table below `heading` in `page` with the keys, defaults and ranges that `read` accepts.
///
/// `read` returns a configuration in its `Debug` form, or the error. `file` contains only the required keys and ends
/// with the section of the table, with one key on each line.
///
/// # Panics
///
/// When the page and the code differ.
pub fn check(page: &str, heading: &str, file: &str, read: impl Fn(&str) -> Result<String, String>) {
    let (_, section) = page.split_once(&format!("\n{heading}\n")).expect(heading);
    let table = section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| !line.is_empty());
    let rows: Vec<Row<'_>> = table.skip(2).map(row).collect();

    let refusal = read(&format!("{file}unknown_key = 0\n")).expect_err("an unknown key");
    let known: BTreeSet<_> = refusal.split('`').skip(3).step_by(2).collect();
    assert_eq!(rows.iter().map(|row| row.0).collect::<BTreeSet<_>>(), known, "the keys below {heading}");

    let with = |key: &str, value: &str| {
        let others = file.lines().filter(|line| !line.starts_with(&format!("{key} = ")));
        let line = if value.is_empty() { String::new() } else { format!("{key} = {value}") };
        read(&others.chain([&*line]).collect::<Vec<_>>().join("\n"))
    };
    let unset = read(file).expect("a valid file");
    for &(key, default, _) in &rows {
        let is_right = match code(default) {
            _ if default == "required" => with(key, "").is_err(),
            Some(value) => with(key, value).as_ref() == Ok(&unset),
            None => unset.contains(&format!("{key}: None")),
        };
        assert!(is_right, "{key} has another default than {default:?}");
    }
    for &(key, default, range) in &rows {
        let (least, most) = bounds(range, &rows);
        let is_number = code(default).is_some_and(|value| value.parse::<u64>().is_ok());
        assert!(
            !is_number || least.is_some(),
            "{key} is a number, and {range:?} does not say which are accepted"
        );
        for (bound, beyond) in [(least, -1), (most, 1)] {
            let Some(bound) = bound else { continue };
            assert!(with(key, &bound.to_string()).is_ok(), "{key} = {bound} is refused, but {range:?}");
            assert!(with(key, &(bound + beyond).to_string()).is_err(), "{key} accepts more than {range:?}");
        }
    }
}

fn row(line: &str) -> Row<'_> {
    let cells: Vec<_> = line.trim_matches('|').split(" | ").map(str::trim).collect();
    let [key, default, range, _meaning] = cells[..] else { panic!("{line:?} does not have four cells") };
    (code(key).unwrap_or_else(|| panic!("{line:?} does not begin with a key")), default, range)
}

/// Returns the text between two backticks if the cell contains nothing else.
fn code(cell: &str) -> Option<&str> {
    cell.strip_prefix('`')?.strip_suffix('`').filter(|text| !text.contains('`'))
}

/// The minimum and maximum of a range such as "1 to 100", "500 or more" or "more than `other_key`, less than 7". The
/// name of a key stands for its default.
fn bounds(range: &str, rows: &[Row<'_>]) -> (Option<i128>, Option<i128>) {
    let number = |text: &str| {
        let default = rows.iter().find(|row| Some(row.0) == code(text)).and_then(|row| code(row.1));
        default.unwrap_or(text).parse::<ByteSize>().ok().map(|number| i128::from(number.0))
    };
    let (mut least, mut most) = (None, None);
    for part in range.split(", ") {
        if let Some((from, to)) = part.split_once(" to ") {
            (least, most) = (number(from), number(to));
        } else if let Some(from) = part.strip_suffix(" or more") {
            least = number(from);
        } else if let Some(below) = part.strip_prefix("more than ") {
            least = number(below).map(|number| number + 1);
        } else if let Some(above) = part.strip_prefix("less than ") {
            most = number(above).map(|number| number - 1);
        }
    }
    (least, most)
}
