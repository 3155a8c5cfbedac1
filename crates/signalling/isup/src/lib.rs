//! ISUP (ITU-T Q.763) in SIP bodies, for the basic call of SIP-I (ITU-T Q.1912.5, profile C).
//!
//! Call control works with SIP headers alone. [`headers`] states a received ISUP message as the headers that its SIP
//! message lacks. [`initial_address`], [`progress`], [`answer`] and [`release`] make the ISUP message for an outgoing
//! SIP message, and keep what SIP cannot express from the one that is passed on. The crate does not decide which peer
//! gets ISUP.

mod backward;
mod body;
mod initial;
mod message;
mod number;
mod read;
#[cfg(test)]
mod tests;

pub use backward::{answer, progress, release};
pub use body::{SplitBody, is_present, may_be_in};
pub use initial::{Parties, Redirection, initial_address};
pub use message::{Error, Message, MessageType};
pub use read::headers;
