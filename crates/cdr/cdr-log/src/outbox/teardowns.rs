//! What a node needs to end its calls after a crash. The values are opaque here, and are not replicated.

use super::orphans::call_key;
use super::{FINAL_ROW_SENTINEL, Outbox, OutboxState};
use crate::Handle;
use crate::error::Error;
use crate::op::KeyValueBatch;
use call_record::CallId;
use call_record::CdrRow;
use std::borrow::Cow;

const CALL_TEARDOWN_KEY_PREFIX: u8 = b'd';

impl Handle {
    /// Stores a call's teardown until its final row is closed. The same write opens `row`, unless
    /// it is of no INVITE and the call has an open row of a later attempt.
    ///
    /// Unless the disk is slow, an answered row survives a process crash once this returns. So does everything else if
    /// the call has no standby, because no other node could then end the call and write its CDR.
    ///
    /// # Errors
    /// As [`Handle::store_cdr`].
    pub fn put_teardown(
        &self,
        call: CallId,
        teardown: Vec<u8>,
        row: Option<&CdrRow>,
        has_standby: bool,
    ) -> Result<(), Error> {
        let key = call_key(CALL_TEARDOWN_KEY_PREFIX, call);
        let mut batch = KeyValueBatch::default();
        let mut state = self.outbox.lock_state();
        if state.log.get(&key) != Some(&teardown[..]) {
            batch.put(key, teardown);
        }
        if let Some(row) = row.and_then(|row| state.choose_row_to_open(row)) {
            drop(state);
            self.outbox.put_open_row_with(batch, &row)?;
        } else {
            state.write_batch(batch)?;
            drop(state);
        }
        if !has_standby || row.is_some_and(|row| row.answered.is_some()) {
            self.outbox.writer.wait_briefly_for_write();
        }
        Ok(())
    }

    /// Returns the teardowns that earlier processes have left, once. They stay on disk until [`Self::delete_teardown`].
    #[must_use]
    pub fn take_teardowns(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.outbox.lock_state().left_teardowns)
    }

    /// Deletes such a teardown, unless this process has taken the call over and replaced it.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn delete_teardown(&self, call: CallId) -> Result<(), Error> {
        let mut state = self.outbox.lock_state();
        let mut batch = KeyValueBatch::default();
        if !state.has_open_final_row(call) {
            state.delete_teardown(&mut batch, call);
        }
        state.write_batch(batch)
    }
}

impl Outbox {
    /// Lists the teardowns of earlier processes, before this one adds any.
    pub(super) fn load_earlier_teardowns(&self) {
        let mut state = self.lock_state();
        let stored = state
            .log
            .table_entries_from(&[CALL_TEARDOWN_KEY_PREFIX])
            .take_while(|(key, _)| key.starts_with(&[CALL_TEARDOWN_KEY_PREFIX]));
        state.left_teardowns = stored.map(|(_, teardown)| teardown.to_vec()).collect();
    }
}

impl OutboxState {
    /// The row that replaces the call's open final row, if `row` says more than that does.
    fn choose_row_to_open<'r>(&self, row: &'r CdrRow) -> Option<Cow<'r, CdrRow>> {
        if row.answered.is_some() {
            return Some(Cow::Borrowed(row));
        }
        let Some(open) = self.open.rows.get(&(row.call, FINAL_ROW_SENTINEL)) else { return Some(Cow::Borrowed(row)) };
        if open.is_answered {
            return None;
        }
        if open.attempt <= row.attempt {
            return Some(Cow::Borrowed(row));
        }
        if row.egress_call_id.is_empty() {
            return None;
        }
        // An attempt that a takeover repeats has a lower number than rows that are closed already. It takes the open
        // row's, which is the next free one.
        Some(Cow::Owned(CdrRow { attempt: open.attempt, ..row.clone() }))
    }

    /// Adds the deletion of a call's teardown to `batch`, if it has one.
    pub(super) fn delete_teardown(&self, batch: &mut KeyValueBatch, call: CallId) {
        let key = call_key(CALL_TEARDOWN_KEY_PREFIX, call);
        if self.log.get(&key).is_some() {
            batch.delete(key);
        }
    }
}
