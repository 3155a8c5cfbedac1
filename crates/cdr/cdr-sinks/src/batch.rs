//! What all sinks do with a batch: telling bad rows from an outage, and encoding rows as JSON.

use cdr::{Cdr, Column, Error, RejectedRow, Sink};
use cdr_log::SinkSendOutcome;

/// How many rows of a refused batch are tried one by one before the destination counts as down.
const MAX_ROWS_RETRIED_SINGLY: usize = 16;

/// A server that stores rows.
pub(crate) trait Destination: Send {
    /// Stores all rows. [`Error::Invalid`] means that the server blames their content, which may be wrong.
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error>;

    /// Prepares for rows that the server may once have had, and that the operator may have deleted.
    fn prepare_backfill(&mut self, _rows: &[Cdr]) -> Result<(), Error> {
        Ok(())
    }
}

/// A sink that rejects rows only while its destination accepts others. No error code proves that a row is at fault: a
/// broken trigger, view or proxy returns the same codes for every row.
pub(crate) struct BadRowIsolatingSink {
    destination: Box<dyn Destination>,
    /// Shifts the probes, so that the retries of a batch try each of its rows in time.
    failures: usize,
}

impl BadRowIsolatingSink {
    pub(crate) fn new(destination: Box<dyn Destination>) -> Self {
        Self { destination, failures: 0 }
    }

    /// Writes single rows from all over a refused batch, and returns the index of the first that is accepted.
    fn probe(&mut self, rows: &[Cdr]) -> Result<Option<usize>, Error> {
        if rows.len() < 2 {
            return Ok(None);
        }
        let stride = rows.len().div_ceil(MAX_ROWS_RETRIED_SINGLY);
        for index in (self.failures % stride..rows.len()).step_by(stride) {
            if refusal(self.destination.write(&rows[index..=index]))?.is_none() {
                return Ok(Some(index));
            }
        }
        self.failures += 1;
        Ok(None)
    }
}

impl Sink for BadRowIsolatingSink {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, Error> {
        let Some(reason) = refusal(self.destination.write(rows))? else { return Ok(Vec::new()) };
        let accepted = self.probe(rows)?.ok_or_else(|| unavailable(format_args!("no CDR is accepted: {reason}")))?;
        // This includes the refused probes, because an outage may have just ended.
        let others = [&rows[..accepted], &rows[accepted + 1..]].concat();
        let SinkSendOutcome { mut rejected, .. } = bisect(&mut *self.destination, &others, others.len(), || false)?;
        if rejected.len() > MAX_ROWS_RETRIED_SINGLY {
            // An outage may have just begun.
            self.destination.write(&rows[accepted..=accepted]).map_err(unavailable)?;
        }
        rejected.iter_mut().for_each(|row| row.index += usize::from(row.index >= accepted));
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

    #[test]
    fn late_bisection_still_makes_progress() {
        let sent = bisect(&mut Server(0, |_, id| id == 2), &rows(20), 8, || true).unwrap();
        assert_eq!((sent.rows, sent.rejected), (2, vec![]));
    }
}
