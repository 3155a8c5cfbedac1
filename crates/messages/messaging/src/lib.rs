//! Text messages, message waiting indication (MWI) and presence.
//!
//! [`Store`] is a state machine that Raft replicates: the texts that wait for a phone, the MWI of external voicemail
//! servers, and each account's texts to carriers. [`Presence`] and [`MwiSummary`] are the bodies of notifications.

mod charges;
mod outcome;
mod presence;
mod store;
mod summary;
mod text;

pub use charges::AccountTextUsage;
pub use outcome::ChangeOutcome;
pub use presence::{Presence, PresenceStatus};
pub use store::{Change, ChangeEffects, PhoneUpdateNotice, Store, StoreRecord, StoreRecordKey};
pub use summary::MwiSummary;
pub use text::{MAX_TEXT_BYTES, Text, is_typing_indication, sms_segments};

/// The first inter-node protocol version with a [`Store`], and with replicated subscriptions.
pub const MIN_PROTOCOL: u32 = 20;

#[cfg(test)]
mod tests;
