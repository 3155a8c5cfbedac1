//! The newest finished rows, in memory. All readers that keep up share them, so that each is decoded and formatted
//! once, and only a reader that is behind reads the disk.

use crate::csv_row::CsvRowBuffers;
use crate::finished_row::{FinishedRow, OriginNode};
use cdr::Cdr;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

/// The most rows in memory. With about 2 KB each, they cover the default export interval up to 1,000 CPS.
#[cfg(not(test))]
const MAX_RECENT_ROWS: usize = 6_000;
#[cfg(test)]
const MAX_RECENT_ROWS: usize = 4;

/// A finished row as a reader gets it.
pub(crate) struct LoggedRow {
    pub(crate) number: u64,
    /// The stored form.
    pub(crate) bytes: Vec<u8>,
    decoded: OnceLock<Result<Arc<FinishedRow>, call_record::Error>>,
    columns: OnceLock<Cdr>,
}

impl LoggedRow {
    pub(crate) const fn new(number: u64, bytes: Vec<u8>) -> Self {
        Self { number, bytes, decoded: OnceLock::new(), columns: OnceLock::new() }
    }

    /// The decoded row. The CSV export reports an unreadable one and sets it aside, so other readers skip it.
    pub(crate) fn decode(&self) -> Result<&Arc<FinishedRow>, &call_record::Error> {
        self.decoded.get_or_init(|| FinishedRow::decode(&self.bytes).map(Arc::new)).as_ref()
    }

    /// The row's columns, if it is readable. `own` is this node.
    pub(crate) fn cached_columns(&self, own: &OriginNode, buffers: &mut CsvRowBuffers) -> Option<Cdr> {
        let row = self.decode().ok()?;
        Some(self.columns.get_or_init(|| buffers.build_cdr(own, row)).clone())
    }
}

/// All finished rows from a number on, in order.
#[derive(Default)]
pub(crate) struct RecentRows {
    first: u64,
    rows: VecDeque<Arc<LoggedRow>>,
}

impl RecentRows {
    /// No rows, in a log whose next row has this number.
    pub(crate) const fn starting_at(first: u64) -> Self {
        Self { first, rows: VecDeque::new() }
    }

    /// Adds a row to a log whose next row would have had the number `expected`.
    pub(crate) fn push(&mut self, row: LoggedRow, expected: u64) {
        if row.number < expected {
            // Only a migration writes rows out of order.
            *self = Self::starting_at(expected);
            return;
        }
        self.rows.push_back(Arc::new(row));
        if self.rows.len() > MAX_RECENT_ROWS
            && let Some(oldest) = self.rows.pop_front()
        {
            self.first = oldest.number + 1;
        }
    }

    /// Frees the rows that all readers with these cursors have consumed. One that is behind keeps none in memory.
    pub(crate) fn release_consumed_rows(&mut self, cursors: impl Iterator<Item = u64>) {
        let Some(slowest) = cursors.filter(|cursor| *cursor >= self.first).min() else { return };
        while let Some(oldest) = self.rows.pop_front_if(|row| row.number < slowest) {
            self.first = oldest.number + 1;
        }
    }

    /// The rows from a number on; `None` if some of them are only on the disk.
    pub(crate) fn rows_from(&self, number: u64) -> Option<impl Iterator<Item = &Arc<LoggedRow>>> {
        (number >= self.first).then(|| self.rows.range(self.rows.partition_point(|row| row.number < number)..))
    }
}
