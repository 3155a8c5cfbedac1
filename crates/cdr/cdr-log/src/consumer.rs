//! The consumer of the CDR log from which events are derived. It gets each finished row at least once, in write
//! order, as the columns of the CSV files.

use crate::csv_file::CsvRowBuffers;
use crate::error::Error;
use crate::finished_row::{FinishedRow, OriginNode};
use crate::outbox::Outbox;
use crate::outbox::reader::ReaderCursor;
use call_record::CdrRow;
use cdr::Cdr;
use std::sync::Arc;

/// A consumer's position in the CDR log. While the consumer is open, the log keeps the rows that it has not committed,
/// also across restarts and in the replica.
pub struct EventConsumer {
    outbox: Arc<Outbox>,
    /// Where the next [`EventConsumer::read`] starts; `None` while the consumer is closed.
    position: Option<ReaderCursor>,
    /// The position after the last [`EventConsumer::read`].
    ahead: Option<ReaderCursor>,
}

impl EventConsumer {
    pub(crate) fn new(outbox: Arc<Outbox>) -> Self {
        let position = outbox.state().event_cursor().map(ReaderCursor::at);
        Self { outbox, position, ahead: None }
    }

    /// Opens the consumer at row `first`, unless it is open already.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn open(&mut self, first: u64) -> Result<(), Error> {
        if self.position.is_none() {
            self.outbox.state().set_event_cursor(Some(first))?;
            self.position = Some(ReaderCursor::at(first));
        }
        Ok(())
    }

    /// Deletes the consumer's cursor, so that the log keeps nothing for it.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn close(&mut self) -> Result<(), Error> {
        if self.position.is_some() {
            self.outbox.state().set_event_cursor(None)?;
            (self.position, self.ahead) = (None, None);
        }
        Ok(())
    }

    /// Returns up to `limit` CDR rows after the last [`EventConsumer::advance`]. Only rows that can no longer be
    /// withdrawn are returned. Blocks on the disk if the consumer is behind.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn read(&mut self, limit: usize) -> Result<Vec<Cdr>, Error> {
        let next_row = self.outbox.next_row();
        let Some(mut reader) = self.position.clone().filter(|reader| reader.next() < next_row) else {
            return Ok(Vec::new());
        };
        let (own, mut buffers) = (self.own(), CsvRowBuffers::default());
        let mut rows = Vec::new();
        self.outbox.read(&mut reader, self.outbox.committed(), |row| {
            let has_room = rows.len() < limit;
            if has_room {
                rows.extend(row.columns(&own, &mut buffers));
            }
            has_room
        })?;
        self.ahead = Some(reader);
        Ok(rows)
    }

    /// Whether the consumer is open, and the log has rows that it has not committed.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let state = self.outbox.state();
        state.event_cursor().is_some_and(|cursor| cursor < state.log.next_row())
    }

    /// Moves past the rows of the last [`EventConsumer::read`]. Returns the new position, unless it is committed
    /// already.
    pub fn advance(&mut self) -> Option<u64> {
        if let Some(reader) = self.ahead.take() {
            self.position = Some(reader);
        }
        let next = self.position.as_ref()?.next();
        (self.outbox.state().event_cursor() != Some(next)).then_some(next)
    }

    /// Releases the rows below a position from [`EventConsumer::advance`]. Until then, they are read again after a
    /// restart, or by the node that inherits them.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn commit(&self, position: u64) -> Result<(), Error> {
        self.outbox.state().set_event_cursor(Some(position))
    }

    /// The CSV columns for a CDR row of this node that is not stored in the log.
    #[must_use]
    pub fn columns(&self, row: CdrRow) -> Cdr {
        CsvRowBuffers::default().cdr(&self.own(), &FinishedRow::own(row))
    }

    fn own(&self) -> OriginNode {
        OriginNode { node: (*self.outbox.options.node).into(), site: (*self.outbox.options.site).into() }
    }
}
