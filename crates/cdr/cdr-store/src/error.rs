//! Converts storage failures to the errors of the store interface.

use cdr::Error;
use std::fmt::Display;

pub(crate) type Result<T> = std::result::Result<T, Error>;

pub(crate) fn failed(error: impl Display) -> Error {
    Error::Unavailable(format!("the CDR history failed: {error}"))
}

pub(crate) fn damaged() -> Error {
    failed("its data is damaged")
}
