//! Reads the CDRs in all nodes' closed files.

use cdr_log::read::{Filter, RowByColumnName, read_newest_rows};
use local_cluster::HANG_TIMEOUT;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The final CDR row of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FinalCdrRow {
    /// The row's `node` column.
    pub node: String,
    /// Whether the call was answered.
    pub answered: bool,
}

/// Final CDR rows by call. Waits until `calls` calls have one, or until the timeout.
pub(super) fn finals(folders: &[PathBuf], calls: u64) -> BTreeMap<String, Vec<FinalCdrRow>> {
    let deadline = Instant::now() + HANG_TIMEOUT;
    loop {
        let mut by_call: BTreeMap<String, Vec<FinalCdrRow>> = BTreeMap::new();
        for row in folders.iter().flat_map(|folder| all(folder)).filter(|row| column(row, "final") == "true") {
            let last =
                FinalCdrRow { node: column(&row, "node").to_owned(), answered: !column(&row, "answered").is_empty() };
            by_call.entry(column(&row, "call_id").to_owned()).or_default().push(last);
        }
        if by_call.len() as u64 >= calls || Instant::now() > deadline || super::signals::to_end() {
            return by_call;
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// A missing directory yields no rows; the call count reveals any shortfall.
fn all(folder: &Path) -> Vec<RowByColumnName> {
    read_newest_rows(folder, &Filter { limit: 1_000_000, ..Filter::default() }).unwrap_or_default()
}

fn column<'a>(row: &'a RowByColumnName, name: &str) -> &'a str {
    row.get(name).map_or("", String::as_str)
}
