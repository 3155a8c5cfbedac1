//! What all sinks do with a batch: finding the rows that a destination refuses, and encoding rows as JSON.

use cdr::{Cdr, Column, Error, Rejected};
use serde::{Serialize, Serializer};

/// Writes a batch with `write`, which fails with [`Error::Invalid`] if the destination refuses the content. A refused
/// batch is halved until the refused rows are found, and all others are written.
pub(crate) fn write_isolating(
    rows: &[Cdr],
    mut write: impl FnMut(&[Cdr]) -> Result<(), Error>,
) -> Result<Vec<Rejected>, Error> {
    let (mut rejected, mut parts, mut is_probed) = (Vec::new(), vec![(0, rows)], false);
    while let Some((index, part)) = parts.pop() {
        let reason = match write(part) {
            Ok(()) => continue,
            Err(Error::Invalid(reason)) => reason,
            Err(error @ Error::Unavailable(_)) => return Err(error),
        };
        // A destination that refuses even an empty batch is broken, and the rows are not at fault.
        if !std::mem::replace(&mut is_probed, true) {
            write(&[]).map_err(|error| Error::Unavailable(error.to_string()))?;
        }
        if part.len() > 1 {
            let (first, second) = part.split_at(part.len() / 2);
            parts.extend([(index + first.len(), second), (index, first)]);
        } else {
            rejected.push(Rejected { index, reason });
        }
    }
    Ok(rejected)
}

/// A row as a JSON object of strings, like the rows of the API.
pub(crate) struct Json<'r>(pub(crate) &'r Cdr);

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(Column::ALL.map(|column| (column.name(), self.0.get(column))))
    }
}

/// An error after which the request may succeed later.
pub(crate) fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refused_rows_are_rejected_and_a_destination_that_refuses_everything_is_down() {
        let rows: Vec<Cdr> = (0..9).map(|id| Cdr::from_values([id.to_string()])).collect();
        let mut stored = String::new();
        let rejected = write_isolating(&rows, |part| {
            if part.iter().any(|row| matches!(row.id(), "2" | "8")) {
                return Err(Error::Invalid("no".to_owned()));
            }
            stored.extend(part.iter().map(Cdr::id));
            Ok(())
        });
        assert_eq!(rejected.expect("written").iter().map(|row| row.index).collect::<Vec<_>>(), [2, 8]);
        assert_eq!(stored, "0134567");
        assert_eq!(write_isolating(&rows, |_| Err(Error::Invalid("no".to_owned()))), Err(unavailable("no")));
    }
}
