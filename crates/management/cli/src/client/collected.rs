//! `tandem cdr --files`: reads CDR files that a collector has moved off their nodes.

use anyhow::{Context as _, anyhow};
use cdr_log::export;
use cdr_log::read::{self, FileCursor, Filter};
use serde_json::{Value, json};
use std::path::Path;

/// Emulates a node's response from these files: the rows after a cursor, or the first page.
///
/// # Errors
/// Fails if the directory or a file in it cannot be read.
pub(super) fn answer(folder: &Path, filter: &Filter, place: Option<&str>) -> anyhow::Result<Value> {
    let unreadable = || format!("failed to search {}", folder.display());
    let from = match (place, &filter.since) {
        (Some(place), _) => place.parse().map_err(|()| anyhow!("{place} is not a valid CDR cursor"))?,
        (None, Some(since)) => FileCursor::since(since),
        (None, None) => read::newest(folder, filter).with_context(unreadable)?,
    };
    let part = read::after(folder, &from, filter, usize::MAX).with_context(unreadable)?;
    let rows: Vec<_> = part.rows.into_iter().filter_map(|(row, _)| export::row(filter, row)).collect();
    Ok(json!({ "cdrs": rows, "more": part.more, "next": part.end.to_string(), "missing": [] }))
}
