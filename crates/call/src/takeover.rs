//! Calls that outlive their node. The owner of a call writes it down (`checkpoint`) at each point that is worth it;
//! should it die, another node brings the call back (`restore`) and goes on with it.
//!
//! An answered call goes on at once (`moving`): both parties are asked by re-INVITE (`reinvite`) to follow it to the
//! new node. One that was not answered is called anew (`restart_setup`). What was under way beside that is taken back
//! (`undo`). A party that only the previous node can reach keeps signalling through that node (`crate::edge`).

pub(crate) mod checkpoint;
pub(crate) mod extension;
pub(crate) mod format;
pub(crate) mod moving;
pub(crate) mod reinvite;
pub(crate) mod restart_setup;
pub(crate) mod restore;
pub(crate) mod undo;

use clock::{Instant, Now, Wall};
use std::time::Duration;

/// The instant `ago` before `now`, saturating at the clock's origin.
pub(crate) fn past(now: Instant, ago: Duration) -> Instant {
    let micros = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
    Instant::from_micros(now.as_micros().saturating_sub(micros))
}

/// The monotonic and wall-clock time `ago` before `now`.
pub(crate) fn ago(now: Now, ago: Duration) -> Now {
    let millis = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
    Now { mono: past(now.mono, ago), wall: Wall(now.wall.0.saturating_sub(millis)) }
}
