//! Reopens calls closed so shortly before this node became isolated that their standbys may not know, and would close
//! them again after a takeover. Their rows keep their end data but stay open until it is known which node closes them.

use super::Outbox;
use super::orphans::{Orphan, Why};
use super::reader::Reader;
use crate::error::Error;
use crate::finished::{Finished, written};
use crate::op::{Batch, row_key};
use call::record::Row;

/// Rows changed per batch; small because every call needs the state lock.
const PAGE: usize = 256;

impl Outbox {
    /// The number that the next finished row will have.
    pub(crate) fn next_row(&self) -> u64 {
        self.state().log.next_row()
    }

    /// Reopens the final rows from this number on, except those already exported or posted. Returns their count.
    pub(crate) fn reopen(&self, first: u64) -> Result<usize, Error> {
        // Block the export, so that each row is either exported or can be withdrawn.
        let _files = self.files.lock();
        let (from, mut closed) = (first.max(self.state().passed_by_files()), Vec::new());
        self.read(&mut Reader::at(from), u64::MAX, |number, value| {
            // The export quarantines unreadable rows.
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
        // An earlier takeover by this process no longer determines who closes the call, unless it takes the call over
        // again.
        rows.iter().try_for_each(|(_, row)| state.doubt(row.call))?;
        state.write(batch)?;
        for ((_, row), key) in rows.iter().copied().zip(keys) {
            state.orphans.entry(row.call).or_default().push(Orphan { key, why: Why::Abandoned });
        }
        Ok(rows.len())
    }
}
