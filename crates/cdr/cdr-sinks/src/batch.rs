//! What all sinks do with a batch: repeating only what was not accepted, telling bad rows from an outage, and encoding
//! rows as JSON.

use cdr::{Cdr, Column, Error, RejectedRow, Sink};
use cdr_log::SinkSendOutcome;
use std::collections::HashSet;

/// How many rows of a refused batch are tried one by one before the destination counts as down.
const MAX_ROWS_RETRIED_SINGLY: usize = 16;

/// A server that stores rows.
pub(crate) trait Destination: Send {
    /// Stores all rows. [`Error::Invalid`] means that the server blames their content, which may be wrong.
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error>;

    /// The IDs of the rows that the last write has stored although it failed. Only a server that confirms the parts of
    /// a batch separately has any.
    fn take_partly_stored(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// Prepares for rows that the server may once have had, and that the operator may have deleted.
    fn prepare_backfill(&mut self, _rows: &[Cdr]) -> Result<(), Error> {
        Ok(())
    }
}

/// Keeps the result of each row of a batch, so that a retry repeats only the rows that were not accepted.
pub(crate) struct AcceptedRowsFilter {
    destination: Box<dyn Destination>,
    /// The IDs of the accepted rows of the current batch.
    accepted: HashSet<String>,
    /// Whether a write of the current batch has failed. Until then, no ID needs to be kept.
    has_failed: bool,
}

impl AcceptedRowsFilter {
    pub(crate) fn new(destination: Box<dyn Destination>) -> Self {
        Self { destination, accepted: HashSet::new(), has_failed: false }
    }

    fn is_accepted(&self, row: &Cdr) -> bool {
        self.accepted.contains(row.id())
    }

    /// Writes a row whether or not it was accepted before, to learn whether the server accepts any.
    fn write_probe(&mut self, row: &Cdr) -> Result<(), Error> {
        self.write_all(std::slice::from_ref(row))
    }

    fn write_all(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        let result = self.destination.write(rows);
        if result.is_err() {
            self.has_failed = true;
            self.accepted.extend(self.destination.take_partly_stored());
        } else if self.has_failed {
            self.accepted.extend(rows.iter().map(|row| row.id().to_owned()));
        }
        result
    }

    fn finish_batch(&mut self) {
        self.accepted = HashSet::new();
        self.has_failed = false;
    }
}

impl Destination for AcceptedRowsFilter {
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        if self.accepted.is_empty() {
            return self.write_all(rows);
        }
        let pending: Vec<Cdr> = rows.iter().filter(|row| !self.is_accepted(row)).cloned().collect();
        if pending.is_empty() { Ok(()) } else { self.write_all(&pending) }
    }
}

/// A sink that rejects rows only while its destination accepts others. No error code proves that a row is at fault: a
/// broken trigger, view or proxy returns the same codes for every row.
pub(crate) struct BadRowIsolatingSink {
    destination: AcceptedRowsFilter,
    /// Shifts the probes, so that the retries of a batch try each of its rows in time.
    failures: usize,
}

impl BadRowIsolatingSink {
    pub(crate) fn new(destination: Box<dyn Destination>) -> Self {
        Self { destination: AcceptedRowsFilter::new(destination), failures: 0 }
    }

    /// Writes single rows from all over a refused batch, and returns the index of the first that is accepted.
    fn probe(&mut self, rows: &[Cdr]) -> Result<Option<usize>, Error> {
        if rows.len() < 2 {
            return Ok(None);
        }
        let (stored, pending): (Vec<usize>, Vec<usize>) =
            (0..rows.len()).partition(|index| self.destination.is_accepted(&rows[*index]));
        let stride = pending.len().div_ceil(MAX_ROWS_RETRIED_SINGLY).max(1);
        let sample = pending.iter().skip(self.failures % stride).step_by(stride);
        // If only bad rows are pending, nothing but a repeated row can show that the server works.
        for index in sample.chain(stored.first()) {
            if refusal(self.destination.write_probe(&rows[*index]))?.is_none() {
                return Ok(Some(*index));
            }
        }
        self.failures += 1;
        Ok(None)
    }

    /// Finds the rows that caused the refusal of a batch, and stores the others.
    fn isolate_bad_rows(&mut self, rows: &[Cdr], reason: &str) -> Result<Vec<RejectedRow>, Error> {
        let accepted = self.probe(rows)?.ok_or_else(|| unavailable(format_args!("no CDR is accepted: {reason}")))?;
        // This includes the refused probes, because an outage may have just ended.
        let SinkSendOutcome { rejected, .. } = bisect(&mut self.destination, rows, rows.len(), || false)?;
        if rejected.len() > MAX_ROWS_RETRIED_SINGLY {
            // An outage may have just begun.
            self.destination.write_probe(&rows[accepted]).map_err(unavailable)?;
        }
        Ok(rejected)
    }
}

impl Sink for BadRowIsolatingSink {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, Error> {
        let rejected = match refusal(self.destination.write(rows))? {
            Some(reason) => self.isolate_bad_rows(rows, &reason)?,
            None => Vec::new(),
        };
        self.destination.finish_batch();
        Ok(rejected)
    }
}

/// Writes rows in order, `batch_rows` at a time, and halves a refused batch until the refused rows are found. It stops
/// early once `is_late`, but not before the first row is decided.
pub(crate) fn bisect(
    destination: &mut dyn Destination,
    rows: &[Cdr],
    batch_rows: usize,
    is_late: impl Fn() -> bool,
) -> Result<SinkSendOutcome, Error> {
    let (mut sent, mut parts) = (SinkSendOutcome::default(), rows.chunks(batch_rows).rev().collect::<Vec<_>>());
    while let Some(part) = parts.pop().filter(|_| sent.rows == 0 || !is_late()) {
        let reason = refusal(destination.write(part))?;
        if reason.is_some() && part.len() > 1 {
            let (first, second) = part.split_at(part.len() / 2);
            parts.extend([second, first]);
        } else {
            let index = sent.rows;
            sent.rejected.extend(reason.map(|reason| RejectedRow { index, reason }));
            sent.rows += part.len();
        }
    }
    Ok(sent)
}

/// The reason if a write was refused for its content.
fn refusal(written: Result<(), Error>) -> Result<Option<String>, Error> {
    match written {
        Ok(()) => Ok(None),
        Err(Error::Invalid(reason)) => Ok(Some(reason)),
        Err(error @ Error::Unavailable(_)) => Err(error),
    }
}

/// Appends a row as a JSON object of strings, like the rows of the API. The names are most of it, and need no escaping.
pub(crate) fn write_json(row: &Cdr, json: &mut Vec<u8>) -> Result<(), Error> {
    for column in Column::ALL {
        json.extend_from_slice(if column == Column::Id { b"{\"" } else { b",\"" });
        json.extend_from_slice(column.name().as_bytes());
        json.extend_from_slice(b"\":");
        serde_json::to_writer(&mut *json, row.get(column)).map_err(unavailable)?;
    }
    json.push(b'}');
    Ok(())
}

/// An error after which the request may succeed later.
pub(crate) fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};

    /// Refuses a batch if the function holds for the number of the request and the ID of any row.
    struct Server(usize, fn(usize, usize) -> bool);

    impl Destination for Server {
        fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
            self.0 += 1;
            let is_refused = rows.iter().any(|row| (self.1)(self.0, row.id().parse().unwrap()));
            if is_refused { Err(Error::Invalid("no".to_owned())) } else { Ok(()) }
        }
    }

    fn rows(count: usize) -> Vec<Cdr> {
        (0..count).map(|id| Cdr::from_values([id.to_string()])).collect()
    }

    /// The rejected rows; `None` for an outage.
    fn rejected(count: usize, refuses: fn(usize, usize) -> bool) -> Option<Vec<usize>> {
        let written = BadRowIsolatingSink::new(Box::new(Server(0, refuses))).write(&rows(count));
        Some(written.ok()?.iter().map(|row| row.index).collect())
    }

    #[test]
    fn rows_are_rejected_only_while_others_are_accepted() {
        assert_eq!(rejected(9, |_, id| matches!(id, 0 | 2 | 8)), Some(vec![0, 2, 8]));
        assert_eq!(rejected(1, |_, _| true), None);
        assert_eq!(
            rejected(500, |request, _| request <= 1 + MAX_ROWS_RETRIED_SINGLY),
            None,
            "an outage costs few requests"
        );
        assert_eq!(rejected(9, |request, _| request < 5), Some(vec![]), "the outage ends");
        assert_eq!(rejected(99, |request, id| id == 50 || request > 4), None, "an outage begins");
    }

    #[test]
    fn retries_find_the_only_good_row() {
        let mut sink = BadRowIsolatingSink::new(Box::new(Server(0, |_, id| id != 39)));
        assert_eq!((0..4).find_map(|_| sink.write(&rows(64)).ok()).unwrap().len(), 63);
    }

    /// Stores each row by itself, like the partitions of Kafka, unless the function returns an error for its ID.
    struct PartitionedServer {
        stored: Arc<Mutex<Vec<usize>>>,
        partly_stored: Vec<String>,
        requests: usize,
        fails: fn(usize, usize) -> Option<Error>,
    }

    impl Destination for PartitionedServer {
        fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
            self.requests += 1;
            self.partly_stored.clear();
            let mut result = Ok(());
            for row in rows {
                let id = row.id().parse().unwrap();
                match (self.fails)(self.requests, id) {
                    Some(error) => result = Err(error),
                    None => {
                        self.stored.lock().unwrap().push(id);
                        self.partly_stored.push(row.id().to_owned());
                    }
                }
            }
            result
        }

        fn take_partly_stored(&mut self) -> Vec<String> {
            std::mem::take(&mut self.partly_stored)
        }
    }

    /// Writes nine rows until that succeeds. Returns the IDs that the server has stored, and the rejected rows.
    fn deliver_partitioned(fails: fn(usize, usize) -> Option<Error>) -> (Vec<usize>, Vec<usize>) {
        let stored = Arc::new(Mutex::new(Vec::new()));
        let server = PartitionedServer { stored: Arc::clone(&stored), partly_stored: Vec::new(), requests: 0, fails };
        let mut sink = BadRowIsolatingSink::new(Box::new(server));
        let rejected = (0..9).find_map(|_| sink.write(&rows(9)).ok()).unwrap();
        (stored.lock().unwrap().clone(), rejected.iter().map(|row| row.index).collect())
    }

    #[test]
    fn retry_repeats_only_rows_that_were_not_accepted() {
        let (stored, rejected) =
            deliver_partitioned(|request, id| (request < 5 && id % 3 == 1).then(|| unavailable("no")));
        assert_eq!(stored, [0, 2, 3, 5, 6, 8, 1, 4, 7]);
        assert!(rejected.is_empty());
    }

    #[test]
    fn last_pending_row_is_rejected_after_one_repeated_probe() {
        let (stored, rejected) = deliver_partitioned(|request, id| match (request, id) {
            (1, 4) => Some(unavailable("no")),
            (_, 4) => Some(Error::Invalid("no".to_owned())),
            _ => None,
        });
        assert_eq!(stored, [0, 1, 2, 3, 5, 6, 7, 8, 0]);
        assert_eq!(rejected, [4]);
    }

    #[test]
    fn late_bisection_still_makes_progress() {
        let sent = bisect(&mut Server(0, |_, id| id == 2), &rows(20), 8, || true).unwrap();
        assert_eq!((sent.rows, sent.rejected), (2, vec![]));
    }
}
