//! Tables with columns of numbers.

use std::ops::Range;

use comfy_table::{CellAlignment, Table, TableStyle};

/// A table without rows, in the style of a preset of `comfy_table`. The columns `numbers` are aligned to the right.
pub fn new(preset: TableStyle, header: &[&str], numbers: Range<usize>) -> Table {
    let mut table = Table::new();
    table.load_style(preset).set_header(header);
    for column in table.column_iter_mut().filter(|column| numbers.contains(&column.index)) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}
