//! One call as a pure state machine of two legs: a back-to-back user agent.
//!
//! [`Call`] owns its transactions, dialogs and timers. What happens comes in as [`Input`], what is to be done comes out as
//! [`Effect`], in order. It never opens a socket, reads a clock, draws a random number or asks for anything but by effects.
//!
//! `state` has the states and what leads from one to the next. What they do stands in a folder for each part of a call's life:
//! `setup` (up to the answer), `dialog` (requests, ACK, session timers of an answered call), `transfer`, `takeover` (by another
//! node), `records`; `media`, `identity` and `message` say what passes of descriptions, callers and headers; `core` is what all share.

mod edge;
pub mod effect;
pub mod id;
pub mod input;
pub mod note;
pub mod record;
pub mod tail;

mod call;
mod capabilities;
mod context;
mod core;
mod dialog;
mod error;
mod identity;
mod inspect;
mod lines;
mod media;
mod message;
mod receive;
mod records;
mod settings;
mod setup;
mod state;
mod summary;
mod takeover;
mod transfer;

pub use call::Call;
pub use context::{Context, Local, Locals};
pub use edge::Dependence;
pub use effect::Effect;
pub use error::Error;
pub use id::CallId;
pub use identity::authentication::is_partner;
pub use input::Input;
pub use lines::{Engaged, Lines};
pub use note::Note;
pub use settings::{KeySecret, Settings, UnknownSource};
pub use summary::Summary;
pub use takeover::checkpoint::Checkpoint;
