//! The scripted SIP user agent of the tests and benchmarks.
//!
//! An [`Endpoint`] implements dialogs, transactions and digest authentication over UDP, TCP, TLS and WebSocket. A
//! [`Script`] decides how calls are answered and provides the media. A [`UserAgent`] runs both on a thread.
//!
//! The agent does not use Tandem's `sip` crate. It parses every message with `rsip`, and fails the test if `rsip`
//! rejects one. It implements what a direct peer of a B2BUA needs: no route sets, PRACK or session timers.

mod dialog;
pub mod digest;
mod endpoint;
mod message;
pub mod sdp;
#[cfg(test)]
mod tests;
mod transaction;
pub mod transport;
mod user_agent;

pub use dialog::{Dialog, DialogId, DialogState};
pub use endpoint::{Endpoint, Script};
pub use message::{MalformedMessageError, Message};
pub use transport::{Connection, Flow, Transport};
pub use user_agent::UserAgent;
