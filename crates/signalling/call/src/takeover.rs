//! Call takeover. A call's owner writes a checkpoint (`checkpoint`) after each significant change; if the owner fails,
//! another node restores the call from it (`restore`).
//!
//! An answered call continues at once (`answered_call`): a re-INVITE (`reinvite`) moves both parties to the new node.
//! The callee of an unanswered call (`restart_setup`) or of a transfer (`onward_dialogs`) is dialled again, unless it
//! has answered meanwhile (`crate::setup::adoption`). Other operations in progress are rolled back
//! (`undo`). If only one party follows, the call can go back (`give_back`).
//! A party that only the previous node can reach keeps signalling through that node (`crate::edge`).

pub(crate) mod answered_call;
pub(crate) mod checkpoint;
mod exchanges;
pub(crate) mod extension;
pub(crate) mod format;
pub(crate) mod give_back;
pub(crate) mod linked_silence;
mod onward_dialogs;
pub(crate) mod reached_party;
pub(crate) mod reinvite;
pub(crate) mod restart_setup;
pub(crate) mod restore;
pub(crate) mod undo;

use crate::context::instant_before;
use primitives::clock::{Now, Wall};
use std::time::Duration;

/// The monotonic and wall-clock time `ago` before `now`.
pub(crate) fn time_before(now: Now, ago: Duration) -> Now {
    let millis = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
    Now { mono: instant_before(now.mono, ago), wall: Wall(now.wall.0.saturating_sub(millis)) }
}
