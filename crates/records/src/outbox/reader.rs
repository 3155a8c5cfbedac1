//! Readers of finished rows: the files, and whoever else stores them elsewhere. Each has a place of its own, so one that is down holds up no
//! other, and finds all that came meanwhile.
//!
//! A reader takes what is [visible](Outbox::visible), [reads](Outbox::read) it in its order, stores it, and [says so](State::pass); after a
//! crash it begins where it last did. So it gets each row at least once. Neither the number of a row nor its `id` ever changes: whoever stores
//! by one of them has each row once.

use super::{Outbox, State};
use crate::error::{Error, failed};
use crate::log::{Entries, HEADER, cursor_key};
use crate::op::{Batch, Op};
use std::io;

/// Bytes of a segment that are read together, unless one entry is longer.
#[cfg(not(test))]
const CHUNK: u64 = 4 << 20;
#[cfg(test)]
const CHUNK: u64 = 1 << 10;

/// How far a reader has read.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    /// The number of the next row.
    next: u64,
    /// Where that may be: not before here.
    segment: u64,
    byte: u64,
}

impl Reader {
    /// Before the row of this number.
    pub(crate) const fn at(next: u64) -> Self {
        Self { next, segment: 0, byte: 0 }
    }

    /// The number of the next row.
    pub(crate) const fn next(&self) -> u64 {
        self.next
    }

    /// Passes over rows before this number.
    pub(crate) fn skip_to(&mut self, next: u64) {
        self.next = self.next.max(next);
    }

    /// Takes the rows of one entry; `false` if the reader has had enough.
    fn take(&mut self, changes: &[Op], bound: u64, mut wants: impl FnMut(u64, &[u8]) -> bool) -> bool {
        for (number, value) in changes.iter().filter_map(Op::finished) {
            if number < self.next {
                continue;
            }
            if number >= bound || !wants(number, value) {
                return false;
            }
            self.next = number + 1;
        }
        true
    }
}

impl State {
    /// A reader has all finished rows before this number: it begins there next time, whatever happens.
    pub(crate) fn pass(&mut self, reader: &str, next: u64, mut batch: Batch) -> Result<(), Error> {
        batch.put(cursor_key(reader), next.to_be_bytes());
        self.write(batch)
    }
}

impl Outbox {
    /// Finished rows before this number may be seen outside, since nothing takes them back any more: they are on the disk, and have a copy
    /// or, if they are to wait for one, have waited in vain.
    pub(crate) fn visible(&self, waits: bool) -> Result<u64, Error> {
        let bound = {
            let state = self.state();
            if state.is_held_up(self.age()) {
                return Ok(0);
            }
            let copied = if waits { state.lag.bound(supervise::now().mono) } else { u64::MAX };
            copied.min(state.log.next_row())
        };
        self.force()?;
        Ok(bound)
    }

    /// Reads the finished rows before `bound` that a reader has not read, until it does not take one.
    pub(crate) fn read(
        &self,
        reader: &mut Reader,
        bound: u64,
        mut take: impl FnMut(u64, &[u8]) -> bool,
    ) -> Result<(), Error> {
        let mut length = CHUNK;
        loop {
            let (found, last, withdrawn) = {
                let state = self.state();
                (state.log.segment_from(reader.segment), state.log.last_segment(), state.log.withdrawn().clone())
            };
            let (Some((number, segment)), Some((last, _))) = (found, last) else { return Ok(()) };
            if number != reader.segment || reader.byte == 0 {
                (reader.segment, reader.byte) = (number, HEADER.len() as u64);
            }
            let end = segment.bytes.min(reader.byte + length);
            let (bytes, is_there) = match self.disk().read(number, reader.byte, end) {
                // All readers that it is kept for have passed it meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => (Vec::new(), false),
                bytes => (bytes.map_err(failed)?, true),
            };
            let (begin, mut entries) = (reader.byte, Entries::new(&bytes));
            while let Some(entry) = entries.next() {
                let wants = |number, value: &[u8]| withdrawn.contains(&number) || take(number, value);
                if !reader.take(&entry.changes, bound, wants) {
                    return Ok(());
                }
                reader.byte = begin + entries.at() as u64;
            }
            if is_there && end < segment.bytes {
                // The next entry was cut, and is perhaps longer than all that was read.
                length = if reader.byte > begin { CHUNK } else { length * 2 };
                continue;
            }
            if is_there && reader.byte < end {
                tracing::error!(
                    segment = number,
                    byte = reader.byte,
                    "cdr: a consumer's position in the log is no longer readable"
                );
                metrics::counter!("tandem_cdr_failed_total").increment(1);
            }
            if number == last {
                return Ok(());
            }
            // What could not be read of it, if anything, the next one begins with.
            (reader.segment, reader.byte) = (number + 1, 0);
        }
    }
}
