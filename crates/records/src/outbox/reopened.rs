//! Calls that were closed so shortly before this node lost the others that their backups may not have heard of it: whoever takes them over
//! closes them once more. Their rows are open again, ended as they were, until it is known who closes them.

use super::Outbox;
use super::orphans::{Orphan, Why};
use super::reader::Reader;
use crate::error::Error;
use crate::finished::{Finished, written};
use crate::op::{Batch, row_key};
use call::record::Row;

/// Rows that are changed together: every call waits for the state.
const PAGE: usize = 256;

impl Outbox {
    /// The number that the next finished row will have.
    pub(crate) fn next_row(&self) -> u64 {
        self.state().log.next_row()
    }

    /// Opens the final rows from this number on, but for those that a file or the ledger has. Answers how many.
    pub(crate) fn reopen(&self, first: u64) -> Result<usize, Error> {
        // No file is written meanwhile: a row is in one, or can be taken back.
        let _files = self.files.lock();
        let (from, mut closed) = (first.max(self.state().passed_by_files()), Vec::new());
        self.read(&mut Reader::at(from), u64::MAX, |number, value| {
            // What cannot be read is set aside by the export.
            let found = Finished::read(value).ok().filter(|found| found.origin.is_none() && !found.is_booked);
            let ended = found.map(|found| found.row).filter(|row| row.is_final);
            closed.extend(ended.map(|row| (number, row)));
            true
        })?;
        closed.chunks(PAGE).try_fold(0, |reopened, page| Ok(reopened + self.reopen_page(page)?))
    }

    fn reopen_page(&self, page: &[(u64, Row)]) -> Result<usize, Error> {
        let (mut state, mut batch) = (self.state(), Batch::default());
        let rows: Vec<_> = page.iter().filter(|(number, _)| !state.booked.has(*number)).collect();
        let keys = state.open_keys(rows.len());
        for ((number, row), key) in rows.iter().copied().zip(&keys) {
            batch.delete(row_key(*number));
            batch.put(key, written(row)?);
        }
        // That this process took a call over says nothing of who closes it now, unless it does so once more.
        rows.iter().try_for_each(|(_, row)| state.doubt(row.call))?;
        state.write(batch)?;
        for ((_, row), key) in rows.iter().copied().zip(keys) {
            state.orphans.entry(row.call).or_default().push(Orphan { key, why: Why::Abandoned });
        }
        Ok(rows.len())
    }
}
