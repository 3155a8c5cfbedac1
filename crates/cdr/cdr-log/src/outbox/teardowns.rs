//! What a standalone node needs to end its calls after a crash. The values are opaque here, and are not replicated.

use super::orphans::call_key;
use super::{FINAL, Outbox, State};
use crate::Handle;
use crate::error::Error;
use crate::op::Batch;
use call::CallId;
use call::record::Row;

const KIND: u8 = b'd';

impl Handle {
    /// Stores a call's [teardown](call::Call::teardown) until its final row is closed. The same write opens `row`, unless
    /// it is unanswered and the call has an open row already.
    ///
    /// # Errors
    /// As [`Handle::put`].
    pub fn put_teardown(&self, call: CallId, teardown: Vec<u8>, row: Option<&Row>) -> Result<(), Error> {
        let (key, mut batch, mut state) = (call_key(KIND, call), Batch::default(), self.outbox.state());
        if state.log.get(&key) != Some(&teardown[..]) {
            batch.put(key, teardown);
        }
        let row = row.filter(|row| row.answered.is_some() || !state.open.rows.contains_key(&(call, FINAL)));
        let Some(row) = row else { return state.write(batch) };
        drop(state);
        self.outbox.put_open_with(batch, row)
    }

    /// Removes and returns the teardowns that earlier processes have left.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn take_teardowns(&self) -> Result<Vec<Vec<u8>>, Error> {
        let (mut state, mut batch) = (self.outbox.state(), Batch::default());
        let keys = std::mem::take(&mut state.left_teardowns);
        let teardowns = keys.iter().filter_map(|key| state.log.get(key).map(<[u8]>::to_vec)).collect();
        keys.iter().for_each(|key| batch.delete(key));
        state.write(batch).map(|()| teardowns)
    }
}

impl Outbox {
    /// Lists the teardowns of earlier processes, before this one adds any.
    pub(super) fn find_teardowns(&self) {
        let mut state = self.state();
        let keys =
            state.log.from(&[KIND]).map(|(key, _)| key.to_vec()).take_while(|key| key.starts_with(&[KIND])).collect();
        state.left_teardowns = keys;
    }
}

impl State {
    /// Adds the deletion of a call's teardown to `batch`, if it has one.
    pub(super) fn delete_teardown(&self, batch: &mut Batch, call: CallId) {
        let key = call_key(KIND, call);
        if self.log.get(&key).is_some() {
            batch.delete(key);
        }
    }
}
