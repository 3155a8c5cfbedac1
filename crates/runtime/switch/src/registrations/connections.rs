//! Tracks which AoRs registered over which connection of this node, so that their bindings are removed when it closes
//! (RFC 5626 §7).

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::sync::Arc;

/// The most AoRs tracked per connection. A proxy may have more; their bindings expire as usual.
const MAX_AORS_PER_CONNECTION: usize = 16;

/// The AoRs registered over each connection, with at most one entry per open connection.
#[derive(Default)]
pub(super) struct AorsByConnection(Mutex<FxHashMap<u64, SmallVec<[Arc<str>; 1]>>>);

impl AorsByConnection {
    pub(super) fn add_aor(&self, connection: u64, aor: &Arc<str>) {
        let mut connections = self.0.lock();
        let aors = connections.entry(connection).or_default();
        if aors.len() < MAX_AORS_PER_CONNECTION && !aors.contains(aor) {
            aors.push(Arc::clone(aor));
        }
    }

    pub(super) fn take_aors(&self, connection: u64) -> SmallVec<[Arc<str>; 1]> {
        self.0.lock().remove(&connection).unwrap_or_default()
    }
}
