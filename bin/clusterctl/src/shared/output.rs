//! Output for operators and programs.

use std::borrow::Cow;
use std::io::{self, Write};

use client::GetError;
use comfy_table::{CellAlignment, ContentArrangement, Table};
pub(crate) use monitor::text::{count, duration, health, size};
use proto::text::with_causes;
use proto::{Timestamp, printable, wire};
use serde::Serialize;
use serde_json::Value;

use super::screen;

/// Ends a message about data that a command cannot reach.
pub(crate) const SEE_RECOVERY: &str = "see \"Data is gone\" in the manual";

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Tables.
    Text,
    /// One JSON document.
    Json,
}

impl Format {
    /// Prints `reply` as JSON, or the text that `text` returns.
    pub(crate) fn print(self, reply: &impl Serialize, text: impl FnOnce() -> String) {
        match self {
            Self::Json => line(&format!("{:#}", sorted_json(reply))),
            Self::Text => line(&text()),
        };
    }
}

/// Returns a reply with the keys of each object in alphabetical order, as all releases print them. So the order of the fields
/// of a type does not matter. A reply that JSON cannot express, such as a path that is not UTF-8, ends the process.
pub(crate) fn sorted_json(reply: &impl Serialize) -> Value {
    serde_json::to_value(reply).unwrap_or_else(|error| {
        note(&format!("clusterctl: cannot print the result as JSON: {error}"));
        std::process::exit(1)
    })
}

/// Prints a line. Returns false if the reader has closed the pipe.
pub(crate) fn line(text: &str) -> bool {
    write(format!("{text}\n").as_bytes())
}

/// Writes to standard output. Returns false if the reader has closed the pipe, as `head` does, which is not an error.
pub(crate) fn write(bytes: &[u8]) -> bool {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => false,
        Err(error) => {
            note(&format!("clusterctl: cannot write to standard output: {error}"));
            std::process::exit(1)
        }
    }
}

/// Prints a line on standard error, besides the result. Errors are ignored.
pub(crate) fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(text));
}

/// Prints an error with its causes.
pub(crate) fn complain(error: &anyhow::Error) {
    note(&format!("clusterctl: {}", with_causes(error.as_ref())));
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref());
    if causes.any(|cause| matches!(cause, GetError::Undecodable { .. } | GetError::Damaged(_))) {
        note(&format!("if the disks of this object do not come back, {SEE_RECOVERY}"));
    }
}

/// A table without lines. The columns in `right` are aligned to the right. Control characters in cells are escaped. In a terminal
/// that is too narrow, cells take several lines.
pub(crate) fn table(header: &[&str], right: &[usize], rows: Vec<Vec<String>>) -> String {
    table_within(screen::width(), header, right, rows)
}

/// Like [`table`], but first leaves out the `optional` columns, in their order, while the terminal is too narrow. `more` is a line
/// that then says where to find them.
pub(crate) fn narrowed_table(
    header: &[&str],
    right: &[usize],
    optional: &[usize],
    rows: &[Vec<String>],
    more: &str,
) -> String {
    let without = |hidden: &[usize], width: Option<usize>| {
        let shown = Vec::from_iter((0..header.len()).filter(|column| !hidden.contains(column)));
        let right = Vec::from_iter((0..shown.len()).filter(|place| right.contains(&shown[*place])));
        let rows = rows.iter().map(|row| shown.iter().map(|column| row[*column].clone()).collect());
        table_within(
            width,
            &Vec::from_iter(shown.iter().map(|column| header[*column])),
            &right,
            rows.collect(),
        )
    };
    let width = screen::width();
    let fits = |count: &usize| {
        let text = without(&optional[..*count], None);
        width.is_none_or(|width| text.lines().all(|line| line.chars().count() < width))
    };
    match (0..optional.len()).find(fits).unwrap_or(optional.len()) {
        0 => without(&[], width),
        count => format!("{}\n{more}", without(&optional[..count], width)),
    }
}

fn table_within(width: Option<usize>, header: &[&str], right: &[usize], rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    if let Some(width) = width {
        table.set_content_arrangement(ContentArrangement::Dynamic);
        table.set_width(u16::try_from(width).unwrap_or(u16::MAX));
    }
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(header);
    let escaped = |row: Vec<String>| row.iter().map(|cell| printable(cell).into_owned()).collect::<Vec<_>>();
    table.add_rows(rows.into_iter().map(escaped));
    for column in right {
        if let Some(column) = table.column_mut(*column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt()
}

/// A table that is printed page by page. The header is above the first page. A column gets wider when a later page needs
/// it.
pub(crate) struct PagedTable {
    header: &'static [&'static str],
    /// Columns that are aligned to the right.
    right: &'static [usize],
    widths: Vec<usize>,
}

impl PagedTable {
    /// A table without a header if `header` is empty, with columns of at least these widths.
    pub(crate) fn new(header: &'static [&'static str], right: &'static [usize], widths: &[usize]) -> Self {
        Self { header, right, widths: widths.to_vec() }
    }

    /// The next page, without a newline at its end. Control characters in cells are escaped.
    pub(crate) fn page(&mut self, rows: &[Vec<String>]) -> String {
        let header = std::mem::take(&mut self.header);
        let header = (!header.is_empty()).then(|| header.iter().map(|cell| (*cell).into()).collect());
        let cells = rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect());
        let rows: Vec<Vec<Cow<'_, str>>> = header.into_iter().chain(cells).collect();
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width);
            }
        }
        rows.iter().map(|row| self.line(row)).collect::<Vec<_>>().join("\n")
    }

    fn line(&self, row: &[Cow<'_, str>]) -> String {
        let mut line = String::new();
        for (column, (width, cell)) in self.widths.iter().zip(row).enumerate() {
            let padded = if self.right.contains(&column) {
                format!(" {cell:>width$} ")
            } else {
                format!(" {cell:<width$} ")
            };
            line.push_str(&padded);
        }
        line.truncate(line.trim_end().len());
        line
    }
}

/// Returns `text` below a line that names the leader whose view the text shows.
pub(crate) fn view(status: &wire::GetStatusReply, text: &str) -> String {
    format!("as metadata server {} sees it, the leader of term {}\n{text}", status.leader_id, status.term)
}

/// The end of a list of tolerated failures: `, or 1 site and 1 further disk`. It is empty if no site is tolerated.
pub(crate) fn or_sites(tolerance: client::SiteTolerance) -> String {
    if tolerance.sites == 0 { String::new() } else { format!(", or {tolerance}") }
}

/// Returns the failures that data tolerates as text: `2 disks, 1 node or 1 rack`.
pub(crate) fn tolerance(disks: u32, nodes: u32, racks: u32) -> String {
    let disks = count(disks.into(), "disk");
    format!("{disks}, {} or {}", count(nodes.into(), "node"), count(racks.into(), "rack"))
}

/// The name of a disk's duty, in text and in JSON.
pub(crate) fn duty(duty: i32) -> &'static str {
    match wire::Duty::try_from(duty) {
        Ok(wire::Duty::Unspecified) => "in service",
        Ok(wire::Duty::Draining) => "draining",
        Ok(wire::Duty::Failed) => "failed",
        Ok(wire::Duty::Retired) => "retired",
        Err(_) => "unknown",
    }
}

/// The name of a failure domain, in text and in JSON.
pub(crate) fn domain(domain: i32) -> &'static str {
    match wire::Domain::try_from(domain) {
        Ok(wire::Domain::Disk) => "disk",
        Ok(wire::Domain::Node) => "node",
        Ok(wire::Domain::Rack) => "rack",
        Ok(wire::Domain::Site) => "site",
        Ok(wire::Domain::Unspecified) | Err(_) => "unknown",
    }
}

/// A point in time as text; empty for 0.
pub(crate) fn time(millis: u64) -> String {
    if millis == 0 { String::new() } else { Timestamp::from_millis(millis).to_string() }
}

/// A time in RFC 3339, with its milliseconds if it has any. A restore to the whole second would undo too much.
pub(crate) fn exact_time(time_ms: u64) -> String {
    Timestamp::from_millis(time_ms).to_exact_string()
}

/// `3 versions, 2 KiB`.
pub(crate) fn quantity_text(quantity: wire::Quantity) -> String {
    format!("{}, {}", count(quantity.versions, "version"), size(quantity.bytes))
}

/// A chart in one line. Any value has a bar, however small it is beside the highest.
pub(crate) fn bars(series: &[u64]) -> String {
    const BARS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let highest = u128::from(series.iter().copied().max().unwrap_or_default().max(1));
    let height = |value: &u64| usize::try_from((u128::from(*value) * 8).div_ceil(highest)).unwrap_or(8);
    series.iter().map(|value| BARS[height(value)]).collect()
}

/// A line with a label in its first column. The text may come from an intruder, so its control characters are escaped.
pub(crate) fn labelled(label: &str, text: &str) -> String {
    format!("{label:<10}{}", printable(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::arguments::parse_time;

    /// The table has one header. Columns keep their width unless a cell needs more, and no cell contains a line break.
    #[test]
    fn pages_are_one_table() {
        let row = |size: &str, key: &str| vec![size.to_owned(), key.to_owned()];
        let mut table = PagedTable::new(&["bytes", "key"], &[0], &[0, 0]);
        assert_eq!(table.page(&[row("1", "a\nb")]), " bytes  key\n     1  a\\nb");
        assert_eq!(table.page(&[row("22", "c"), row("1234567", "d")]), "      22  c\n 1234567  d");
        let mut headless = PagedTable::new(&[], &[0], &[3, 0]);
        assert_eq!(headless.page(&[row("1", "a")]), "   1  a");
    }

    /// A cell cannot send control characters to the terminal.
    #[test]
    fn cells_are_escaped() {
        let text = table(&["reason"], &[], vec![vec!["\u{1b}[2Jgone\nnew line".to_owned()]]);
        assert_eq!(text, " reason\n \\u{1b}[2Jgone\\nnew line");
    }

    /// A time that a command prints can be typed again, and means the same millisecond.
    #[test]
    fn times_read_back() {
        for ms in [1_798_242_000_000, 1_798_241_999_999, 1_798_242_000_007] {
            assert_eq!(parse_time(&exact_time(ms)), Ok(Timestamp::from_millis(ms)));
        }
    }

    /// The keys are sorted at every depth, whatever the order of the fields. A missing value is `null`.
    #[test]
    fn keys_are_sorted() {
        #[derive(Serialize)]
        struct Reply {
            name: &'static str,
            inner: Option<Box<Reply>>,
        }
        let reply = Reply { name: "a", inner: Some(Box::new(Reply { name: "b", inner: None })) };
        assert_eq!(sorted_json(&reply).to_string(), r#"{"inner":{"inner":null,"name":"b"},"name":"a"}"#);
    }
}
