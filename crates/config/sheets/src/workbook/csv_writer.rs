//! Writes the cells of a sheet as CSV while they are parsed, within a size limit.

use super::too_large;
use crate::ReadError;
use std::collections::BTreeMap;

/// The first rows determine how many columns every line has. The header is among them.
const COLUMN_COUNT_SAMPLE_ROWS: usize = 64;

/// Lines are padded to this many columns at most, so one stray cell far to the right lengthens only its own line.
const MAX_PADDED_COLUMNS: u32 = 256;

/// The most rows read from a sheet: twice as many as an Excel sheet can have.
const MAX_READ_ROWS: u32 = 1 << 21;

/// Bytes that a buffered cell takes in addition to its text.
const CELL_OVERHEAD_BYTES: usize = 32;

/// The cells of one row, each with its column.
type RowCells = Vec<(u32, String)>;

/// A sheet being written. Positions are `(row, column)`, counted from 0.
#[derive(Default)]
pub(super) struct CsvWriter {
    text: String,
    /// Limit on `text` plus `buffered`, in bytes.
    room: usize,
    /// Bytes in `cells` and `first`.
    buffered: usize,
    /// Rows written so far.
    written: u32,
    /// The current row.
    row: u32,
    cells: RowCells,
    /// The sheet's first rows, buffered until the number of columns is known.
    first: Vec<(u32, RowCells)>,
    width: Option<u32>,
    /// The last row of each merged range, by its top left cell.
    merged: BTreeMap<(u32, u32), u32>,
    /// Merged cells that extend into later rows: column, last row and text.
    carried: Vec<(u32, u32, String)>,
}

impl CsvWriter {
    pub(super) fn new(room: usize) -> Self {
        Self { room, ..Self::default() }
    }

    /// Declares a merged range, before its cell is put. The value is repeated in every row of the range that has other
    /// cells.
    pub(super) fn merge(&mut self, top_left: (u32, u32), last_row: u32) {
        if last_row > top_left.0 {
            self.merged.insert(top_left, last_row);
        }
    }

    /// Adds a cell. Rows must come in order.
    pub(super) fn put(&mut self, (row, column): (u32, u32), text: &str) -> Result<(), ReadError> {
        if text.is_empty() {
            return Ok(());
        }
        if row < self.row {
            let hint = "open it in a spreadsheet and save it again";
            return Err(ReadError::new("the rows of the workbook are out of order", hint));
        }
        if row >= MAX_READ_ROWS {
            return Err(too_large());
        }
        if row > self.row {
            self.begin_row(row)?;
        }
        let text = text.replace("\r\n", "\n").replace(['\r', '\n'], "\u{2028}");
        if let Some(last_row) = self.merged.remove(&(row, column)) {
            self.carried.push((column, last_row, text.clone()));
        }
        self.buffer(column, text)
    }

    fn begin_row(&mut self, row: u32) -> Result<(), ReadError> {
        self.end_row()?;
        self.row = row;
        self.carried.retain(|(_, last_row, _)| *last_row >= row);
        // Put merged cells first, so that they take precedence over values hidden under the merged range.
        self.carried.clone().into_iter().try_for_each(|(column, _, text)| self.buffer(column, text))
    }

    fn buffer(&mut self, column: u32, text: String) -> Result<(), ReadError> {
        self.buffered += text.len() + CELL_OVERHEAD_BYTES;
        self.cells.push((column, text));
        if self.text.len() + self.buffered > self.room { Err(too_large()) } else { Ok(()) }
    }

    fn end_row(&mut self) -> Result<(), ReadError> {
        let cells = std::mem::take(&mut self.cells);
        match self.width {
            _ if cells.is_empty() => Ok(()),
            Some(width) => self.write(self.row, cells, width),
            None => {
                self.first.push((self.row, cells));
                if self.first.len() < COLUMN_COUNT_SAMPLE_ROWS { Ok(()) } else { self.write_first_rows() }
            }
        }
    }

    fn write_first_rows(&mut self) -> Result<(), ReadError> {
        let first = std::mem::take(&mut self.first);
        let ends = first.iter().flat_map(|(_, cells)| cells).map(|(column, _)| column.saturating_add(1));
        let width = ends.filter(|end| *end <= MAX_PADDED_COLUMNS).max().unwrap_or(0);
        self.width = Some(width);
        first.into_iter().try_for_each(|(row, cells)| self.write(row, cells, width))
    }

    fn write(&mut self, row: u32, mut cells: RowCells, width: u32) -> Result<(), ReadError> {
        self.buffered = 0;
        cells.sort_by_key(|(column, _)| *column);
        cells.dedup_by_key(|(column, _)| *column);
        // A damaged file may name a column that no sheet has.
        let (above, before) =
            (row.saturating_sub(self.written) as usize, cells.last().map_or(0, |(at, _)| *at as usize));
        if self.text.len() + above + before > self.room {
            return Err(too_large());
        }
        self.text.extend(std::iter::repeat_n('\n', above));
        let mut last = 0;
        for (column, cell) in cells {
            self.text.extend(std::iter::repeat_n(',', (column - last) as usize));
            self.text.push('"');
            self.text.push_str(&cell.replace('"', "\"\""));
            self.text.push('"');
            last = column;
        }
        self.text.extend(std::iter::repeat_n(',', width.saturating_sub(last + 1) as usize));
        self.text.push('\n');
        self.written = row + 1;
        if self.text.len() > self.room { Err(too_large()) } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> Result<String, ReadError> {
        self.end_row()?;
        if self.width.is_none() {
            self.write_first_rows()?;
        }
        Ok(self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stray_cell_lengthens_only_its_own_line() {
        let text = |cells: &[(u32, u32)]| {
            let mut lines = CsvWriter::new(2 << 20);
            cells.iter().try_for_each(|at| lines.put(*at, "1")).and_then(|()| lines.finish())
        };
        assert_eq!(text(&[(0, 0), (0, 2), (1, 1)]).as_deref(), Ok("\"1\",,\"1\"\n,\"1\",\n"));
        let far = text(&[(0, 0), (1, 16_383), (1_048_575, 1)]).expect("it is small");
        assert_eq!((far.lines().count(), far.lines().map(str::len).max()), (1_048_576, Some(16_386)));
        assert!(text(&[(1, 0), (0, 0)]).expect_err("backwards").what.contains("out of order"));
        assert_eq!(text(&[(0, 0), (u32::MAX - 1, 0)]), Err(too_large()));
        assert_eq!(text(&(0..200).map(|row| (row, 16_383)).collect::<Vec<_>>()), Err(too_large()));
    }

    #[test]
    fn buffered_cells_count_toward_the_limit() {
        let (mut lines, text) = (CsvWriter::new(10_000), "x".repeat(1_000));
        assert_eq!((0..100).position(|column| lines.put((0, column), &text).is_err()), Some(9));
    }

    #[test]
    fn a_merged_cell_applies_to_each_of_its_rows() {
        let mut lines = CsvWriter::new(1_000);
        lines.merge((0, 1), 1);
        for (at, text) in [((0, 0), "a"), ((0, 1), "x\r\n\"y"), ((1, 0), "b"), ((1, 1), "hidden"), ((2, 0), "c")] {
            lines.put(at, text).expect("there is room");
        }
        let expected = "\"a\",\"x\u{2028}\"\"y\"\n\"b\",\"x\u{2028}\"\"y\"\n\"c\",\n";
        assert_eq!(lines.finish().as_deref(), Ok(expected));
    }
}
