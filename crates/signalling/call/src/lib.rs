//! One call as a pure two-leg state machine: a back-to-back user agent (B2BUA).
//!
//! [`Call`] owns its transactions, dialogs and timers. It consumes [`Input`]s and produces ordered [`Effect`]s. It
//! never opens a socket, reads a clock or obtains randomness, and it interacts with the outside only through effects.
//!
//! `state` has the states and their transitions. Their actions are in one directory per phase: `setup` (up to the
//! answer), `dialog` (requests, ACK and session timers of an answered call), `transfer`, `takeover` (by another node)
//! and `records` (CDRs). `media`, `identity` and `message` decide how SDP, caller identity and headers are forwarded.
//! `steps` runs menus, announcements and streams, and `core` is the state that they all share.

pub mod decision;
pub mod dry_run;
mod edge;
pub mod effect;
pub mod input;
pub mod inquiry;
pub mod note;
pub mod preview;
pub mod rejection;

mod audio_watch;
mod blf;
mod bridge;
mod call;
mod callbacks;
mod capabilities;
mod context;
mod core;
mod dialog;
mod hop;
mod identity;
mod inspect;
mod loops;
mod media;
mod message;
mod receive;
mod records;
mod rewriting;
mod settings;
mod setup;
mod siprec;
mod state;
mod steps;
mod stored;
mod summary;
mod takeover;
mod tcp_support;
mod teardown;
mod tentative;
mod test_calls;
mod timers;
mod transfer;

pub use self::core::actions::MAX_QUEUED_API_ACTIONS;
pub use audio_watch::NodeConnectivity;
pub use blf::{BlfUser, BlfUserState, BlfUsers};
pub use call::Call;
pub use call_record::{self as record, CallId, Error, id, tail};
pub use callbacks::{EmergencyCallbacks, EmergencyCaller};
pub use context::{LocalListener, LocalListeners, NodeContext};
pub use dialog::checked_bye::shows_ended_dialog;
pub use edge::{EdgeNodeDependence, PartyToReachOnTakeover};
pub use effect::Effect;
pub use identity::authentication::{identify_trunk, is_partner, secret_of};
pub use identity::rejected::record_wrong_credentials;
pub use input::Input;
pub use loops::LoopDetector;
pub use media::RecordingState;
pub use note::TraceNote;
pub use rewriting::rewrite_probe;
pub use settings::{Settings, SrtpDerivationSecret, UnknownSourcePolicy};
pub use summary::LiveCallSummary;
pub use takeover::checkpoint::Checkpoint;
pub use takeover::reached_party::ReachedParty;
pub use tcp_support::PeerTcpSupportCache;
pub use tentative::TentativeOutcome;
pub use test_calls::{TestCallPermit, TestCalls};
