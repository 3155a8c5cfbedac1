//! `tandem cdr --files`: reads CDR files that a collector has moved off their nodes.

use anyhow::{Context as _, anyhow};
use cdr_log::export;
use cdr_log::read::{self, FileCursor, Filter, PageBudget};
use serde_json::{Value, json};
use std::path::Path;

/// Emulates a node's response from these files: the rows after a cursor, or the first page.
///
/// # Errors
/// Fails if the directory or a file in it cannot be read.
pub(super) fn answer(folder: &Path, filter: &Filter, place: Option<&str>) -> anyhow::Result<Value> {
    let unreadable = || format!("failed to search {}", folder.display());
    let from =
        place.map(|place| place.parse().map_err(|()| anyhow!("{place} is not a valid CDR cursor"))).transpose()?;
    let part = match from.or_else(|| filter.since.as_deref().map(FileCursor::since)) {
        Some(from) => read::read_page_after(folder, &from, filter, PageBudget::UNLIMITED),
        None => read::read_newest_page(folder, filter, PageBudget::UNLIMITED),
    };
    let part = part.with_context(unreadable)?;
    let rows: Vec<_> = part.rows.into_iter().filter_map(|(row, _)| export::export_row(filter, row)).collect();
    Ok(json!({ "cdrs": rows, "more": part.more, "next": part.end.to_string(), "missing": [] }))
}
