//! A named consumer of the CDR log for code outside this crate. It gets each finished row at least once, in write
//! order, as the columns of the CSV files.

use crate::csv_file;
use crate::error::Error;
use crate::finished::{Finished, Origin};
use crate::log::cursor_key;
use crate::op::Batch;
use crate::outbox::Outbox;
use crate::outbox::reader::Reader;
use crate::read::Columns;
use call::record::Row;
use std::sync::Arc;

/// A consumer's position in the CDR log. While the consumer is open, the log keeps the rows that it has not committed,
/// also across restarts.
pub struct Consumer {
    outbox: Arc<Outbox>,
    name: &'static str,
    /// The position after the last committed row; `None` while the consumer is closed.
    committed: Option<Reader>,
    /// The position after the last [`Consumer::read`].
    ahead: Option<Reader>,
}

impl Consumer {
    pub(crate) fn new(outbox: Arc<Outbox>, name: &'static str) -> Self {
        let stored = {
            let state = outbox.state();
            state.log.get(&cursor_key(name)).map(|_| state.log.cursor(name))
        };
        Self { outbox, name, committed: stored.map(Reader::at), ahead: None }
    }

    /// Opens the consumer at row `first`, unless it is open already.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn open(&mut self, first: u64) -> Result<(), Error> {
        if self.committed.is_none() {
            self.outbox.state().pass(self.name, first, Batch::default())?;
            self.committed = Some(Reader::at(first));
        }
        Ok(())
    }

    /// Deletes the consumer's cursor, so that the log keeps nothing for it.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn close(&mut self) -> Result<(), Error> {
        if self.committed.is_some() {
            let mut batch = Batch::default();
            batch.delete(cursor_key(self.name));
            self.outbox.state().write(batch)?;
            (self.committed, self.ahead) = (None, None);
        }
        Ok(())
    }

    /// Returns up to `limit` CDR rows that this consumer has not committed yet. Only rows that can no longer be
    /// withdrawn are returned. Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn read(&mut self, limit: usize) -> Result<Vec<Columns>, Error> {
        let next_row = self.outbox.next_row();
        let Some(mut reader) = self.committed.clone().filter(|reader| reader.next() < next_row) else {
            return Ok(Vec::new());
        };
        let (own, mut rows) = (self.own(), Vec::new());
        self.outbox.read(&mut reader, self.outbox.visible(true)?, |_, value| {
            let has_room = rows.len() < limit;
            if has_room {
                // The CSV export reports an unreadable row and sets it aside.
                let found = Finished::read(value).ok().filter(|found| !found.row.extension.is_exported);
                rows.extend(found.map(|row| csv_file::columns(&own, &row)));
            }
            has_room
        })?;
        self.ahead = Some(reader);
        Ok(rows)
    }

    /// Moves the cursor past the rows of the last [`Consumer::read`].
    ///
    /// # Errors
    /// [`Error::Storage`]; the rows are then read again.
    pub fn commit(&mut self) -> Result<(), Error> {
        if let Some(reader) = self.ahead.take() {
            self.outbox.state().pass(self.name, reader.next(), Batch::default())?;
            self.committed = Some(reader);
        }
        Ok(())
    }

    /// The CSV columns for a CDR row of this node that is not stored in the log.
    #[must_use]
    pub fn columns(&self, row: Row) -> Columns {
        csv_file::columns(&self.own(), &Finished::own(row))
    }

    fn own(&self) -> Origin {
        Origin { node: (*self.outbox.options.node).into(), site: (*self.outbox.options.site).into() }
    }
}
