//! The consumer of the CDR log from which events are derived. It gets each finished row at least once, in write
//! order, as the columns of the CSV files.

use crate::csv_row::CsvRowBuffers;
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
    /// Where the next [`EventConsumer::read_rows`] starts; `None` while the consumer is closed.
    position: Option<ReaderCursor>,
    /// The position after the last [`EventConsumer::read_rows`].
    position_after_read: Option<ReaderCursor>,
}

impl EventConsumer {
    pub(crate) fn new(outbox: Arc<Outbox>) -> Self {
        let position = outbox.lock_state().event_cursor().map(ReaderCursor::starting_at);
        Self { outbox, position, position_after_read: None }
    }

    /// Opens the consumer at row `first`, unless it is open already.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn open_at(&mut self, first: u64) -> Result<(), Error> {
        if self.position.is_none() {
            self.outbox.lock_state().set_event_cursor(Some(first))?;
            self.position = Some(ReaderCursor::starting_at(first));
        }
        Ok(())
    }

    /// Deletes the consumer's cursor, so that the log keeps nothing for it.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn delete_cursor(&mut self) -> Result<(), Error> {
        if self.position.is_some() {
            self.outbox.lock_state().set_event_cursor(None)?;
            self.position = None;
            self.position_after_read = None;
        }
        Ok(())
    }

    /// Returns up to `limit` CDR rows after the last [`EventConsumer::advance_past_read`]. Only rows that can no longer
    /// be withdrawn are returned. Blocks on the disk if the consumer is behind.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn read_rows(&mut self, limit: usize) -> Result<Vec<Cdr>, Error> {
        let next_row = self.outbox.next_row_number();
        let Some(mut reader) = self.position.clone().filter(|reader| reader.next_row_number() < next_row) else {
            return Ok(Vec::new());
        };
        let own = self.own_origin();
        let mut buffers = CsvRowBuffers::default();
        let mut rows = Vec::new();
        self.outbox.read_finished_rows(&mut reader, self.outbox.readable_row_limit(), |row| {
            let has_room = rows.len() < limit;
            if has_room {
                rows.extend(row.cached_columns(&own, &mut buffers));
            }
            has_room
        })?;
        self.position_after_read = Some(reader);
        Ok(rows)
    }

    /// Whether the consumer is open, and the log has rows that it has not committed.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let state = self.outbox.lock_state();
        state.event_cursor().is_some_and(|cursor| cursor < state.log.next_row_number())
    }

    /// Moves past the rows of the last [`EventConsumer::read_rows`]. Returns the new position, unless it is committed
    /// already.
    pub fn advance_past_read(&mut self) -> Option<u64> {
        if let Some(reader) = self.position_after_read.take() {
            self.position = Some(reader);
        }
        let next = self.position.as_ref()?.next_row_number();
        (self.outbox.lock_state().event_cursor() != Some(next)).then_some(next)
    }

    /// Releases the rows below a position from [`EventConsumer::advance_past_read`]. Until then, they are read again
    /// after a restart, or by the node that inherits them.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn commit_position(&self, position: u64) -> Result<(), Error> {
        self.outbox.lock_state().set_event_cursor(Some(position))
    }

    /// The CSV columns for a CDR row of this node that is not stored in the log.
    #[must_use]
    pub fn columns_of_unstored_row(&self, row: CdrRow) -> Cdr {
        CsvRowBuffers::default().build_cdr(&self.own_origin(), &FinishedRow::of_this_node(row))
    }

    fn own_origin(&self) -> OriginNode {
        OriginNode { node: (*self.outbox.options.node).into(), site: (*self.outbox.options.site).into() }
    }
}
