//! Errors in a document or change, with their location and suggested fix.

use crate::row::RowKey;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// A line of a file.
#[derive(Clone, PartialEq, Eq, Debug, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourceLine {
    /// The file path as it was given.
    pub file: Arc<Path>,
    /// The line number, counted from 1.
    pub line: u32,
}

impl fmt::Display for SourceLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file.display(), self.line)
    }
}

/// Why a document or a change is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Error {
    /// An error in a file.
    #[error("{place}: {what}; {hint}")]
    Written {
        /// The error's location.
        place: SourceLine,
        /// What is wrong.
        what: String,
        /// How to fix it.
        #[serde(rename = "mend")]
        hint: String,
    },
    /// An error in one cell of a CSV file or sheet.
    #[error("{place}, column {column} `{header}`: {what}; {hint}")]
    Cell {
        /// The line on which the CSV record begins.
        place: SourceLine,
        /// The column number, counted from 1.
        column: u32,
        /// The column's header.
        header: String,
        /// What is wrong.
        what: String,
        /// How to fix it.
        #[serde(rename = "mend")]
        hint: String,
    },
    /// A row that conflicts with others and is in none of the given files.
    #[error("{key}: {what}; {hint}")]
    Row {
        /// The key of the conflicting row.
        key: RowKey,
        /// What is wrong.
        what: String,
        /// How to fix it.
        #[serde(rename = "mend")]
        hint: String,
    },
}
