//! The file of the rows that a node holds back while it is cut off. If the node is removed meanwhile, it never merges
//! them, so the operator adds this file to another node.

use super::Outbox;
use crate::csv_file;
use crate::finished_row::{FinishedRow, OriginNode};
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;

impl Outbox {
    /// Replaces the file, or removes it if this node is part of its cluster.
    pub(super) fn write_undecided_calls_file(&self) -> io::Result<()> {
        let options = &self.options;
        let path = options.data_dir.join(format!("{}.{}", options.node, cdr::UNDECIDED_FILE_EXTENSION));
        let mut open = Vec::new();
        if self.is_cut_off.load(Ordering::Relaxed) {
            open.extend(
                self.lock_state()
                    .log
                    .table_entries_from(b"o")
                    .take_while(|(key, _)| key.starts_with(b"o"))
                    .map(|(_, row)| row.to_vec()),
            );
        }
        let ended =
            Vec::from_iter(open.iter().flat_map(|row| FinishedRow::decode(row)).filter(|it| !it.row.reason.is_empty()));
        if ended.is_empty() {
            return std::fs::remove_file(path)
                .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) });
        }
        csv_file::write_file(
            &path,
            &OriginNode { node: (*options.node).into(), site: (*options.site).into() },
            ended.iter(),
        )
    }
}
