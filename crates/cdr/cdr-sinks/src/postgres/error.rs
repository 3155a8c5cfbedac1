//! Tells the errors that a row causes from outages.

use cdr::Error;
use std::error::Error as _;

/// The server's functions that report its own state with the SQLSTATE of a bad row: the stops before ID wraparound, and
/// a missing partition. Unlike the messages, their names do not depend on the locale.
const POSTGRES_OUTAGE_ERROR_ROUTINES: [&str; 3] = ["GetNewTransactionId", "GetNewMultiXactId", "ExecFindPartition"];

/// Classifies an error by its SQLSTATE. Data exceptions (22), constraint violations (23), exceeded size limits (54) and
/// exceptions that a trigger raises (P0001) may be caused by a row.
#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn failed(error: tokio_postgres::Error) -> Error {
    let Some(refusal) = error.as_db_error() else {
        return Error::Unavailable(
            error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}")),
        );
    };
    // Not the detail, which repeats the row's numbers.
    let (code, reason) = (refusal.code().code(), refusal.message());
    let reason = format!("{reason} (SQLSTATE {code})");
    let is_of_row = ["22", "23", "54", "P0001"].iter().any(|class| code.starts_with(class));
    let is_outage = refusal.routine().is_some_and(|routine| POSTGRES_OUTAGE_ERROR_ROUTINES.contains(&routine));
    if is_of_row && !is_outage { Error::Invalid(reason) } else { Error::Unavailable(reason) }
}
