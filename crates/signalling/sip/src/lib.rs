//! Sans-I/O SIP: bytes in, bytes out, with time passed in.
//!
//! At the bottom, [`message`] indexes raw bytes and [`build`] writes them; [`uri`], [`addr`], [`via`], [`header`] and
//! [`multipart`] parse individual values on demand; [`peek`] extracts what a dispatcher needs without allocating; and
//! [`frame`] splits a stream into messages. On top are the state machines: [`transaction`], [`dialog`],
//! [`session_timer`], [`digest`], [`locate`] and offer/answer in [`sdp`].
//!
//! This crate never opens a socket, reads a clock or generates randomness. It is the only crate that may use `rsip`.

pub mod addr;
pub mod alg;
pub mod build;
mod content_type;
pub mod dialog;
pub mod dialog_info;
pub mod digest;
pub mod flow;
pub mod frame;
pub mod header;
pub mod history;
pub mod locate;
pub mod message;
pub mod method;
pub mod multipart;
pub mod name;
mod outline;
pub mod param;
pub mod peek;
pub mod push;
pub mod q850;
pub mod recording;
pub mod sdp;
mod sent_request;
pub mod session_timer;
pub mod status;
mod tls_fault;
pub mod transaction;
pub mod uri;
pub mod via;

pub use build::MessageBuilder;
pub use flow::{Flow, Transport};
pub use message::{Message, StartLine};
pub use method::Method;
pub use name::Name;
pub use outline::OutgoingMessageSummary;
pub use primitives::ip::AddressScope;
pub use sent_request::SentRequest;
pub use tls_fault::TlsFault;
