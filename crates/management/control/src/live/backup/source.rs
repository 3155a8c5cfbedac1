//! The running cluster as the source of a backup.

use super::{BackupWorker, failure, join};
use crate::live::recovery;
use crate::{ControlPlane as _, TableBackup};
use backups::{CallArchive, LocatedRecording, ManifestDay, SourceCluster};
use cdr::Store;
use primitives::clock::Wall;
use std::io::{self, Write};
use std::sync::Arc;

/// How many objects of a recording are read at the same time.
const CONCURRENT_RECORDING_OBJECT_READS: usize = 8;

impl SourceCluster for BackupWorker {
    fn tables(&self, output: &mut dyn Write) -> io::Result<(String, Wall)> {
        let tables = &self.control.parts.tables;
        let backup = self.wait(TableBackup::take(tables.clone()))?.map_err(failure)?;
        let (made, mut result, mut is_head) = (backup.made, Ok(()), true);
        backup.write(&self.control.erasures(), |piece| {
            // The first line differs in every backup. A chunk of its own keeps it from shifting the rows.
            result = piece.split_inclusive(|byte| *byte == b'\n').try_for_each(|line| {
                output.write_all(line)?;
                if std::mem::take(&mut is_head) { output.flush() } else { Ok(()) }
            });
            result.is_ok()
        });
        result.map(|()| (tables.cluster().id.clone(), made))
    }

    fn access(&self) -> Vec<u8> {
        self.control.parts.tables.write_access()
    }

    fn calls(&self) -> CallArchive<'_> {
        let mut calls = CallArchive::default();
        self.parts.iter().for_each(|part| (part.back_up)(self, &mut calls));
        calls
    }

    fn progress(&self, day: &ManifestDay) {
        self.jobs.progress(format!("backing up the calls of {}", day.date()));
    }
}

impl BackupWorker {
    pub(in crate::live) fn cdrs(&self) -> Option<Arc<dyn Store>> {
        let history = &self.control.local.history;
        let embedded = history.is_on().then(|| Arc::new(history.clone()) as Arc<dyn Store>);
        let Some(store) = embedded.or_else(|| self.control.cdr_store()) else {
            self.jobs.warn("this node has no CDR history, so its backups have neither CDRs nor recordings".to_owned());
            return None;
        };
        if !self.wait(recovery::becomes_complete(Arc::clone(&store))).unwrap_or(false) {
            self.jobs.warn("a node has not delivered its latest CDRs; a later backup will have them".to_owned());
        }
        Some(store)
    }

    pub(in crate::live) fn recording(&self, call: &str) -> io::Result<Option<LocatedRecording<'_>>> {
        let (control, call) = (Arc::clone(&self.control), call.to_owned());
        let Some(found) = self.wait(async move { control.recording(call).await })?.map_err(failure)? else {
            return Ok(None);
        };
        let (names, is_certain) = (found.names.clone(), found.missing.is_empty());
        let contents = (0..names.len()).step_by(CONCURRENT_RECORDING_OBJECT_READS).flat_map(move |first| {
            let names = found.names.iter().skip(first).take(CONCURRENT_RECORDING_OBJECT_READS);
            let reads: Vec<_> = names.map(|name| self.runtime.spawn((found.fetch)(name.clone()))).collect();
            reads.into_iter().map(|read| join(read).ok()?.ok())
        });
        Ok(Some(LocatedRecording { names, is_certain, contents: Box::new(contents) }))
    }
}
