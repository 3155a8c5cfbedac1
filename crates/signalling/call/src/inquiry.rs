//! The questions for external servers that a new call waits for before it is routed, and their replies.

use std::sync::Arc;

/// A question that the driver answers, with [`crate::Input::Replied`].
#[derive(Clone, Debug)]
pub enum Inquiry {
    /// Query a lookup server.
    Lookup(lookup::Request),
    /// Store or charge a text message.
    Messaging(messaging::Change),
    /// Fetch the certificates at these URLs into the cache of [`crate::Settings::stir`].
    Certificates(Vec<Arc<str>>),
}

/// The reply to an [`Inquiry`] of the same kind.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The result of a lookup.
    Lookup(lookup::Outcome),
    /// The outcome of the change; `None` if it is not known to be committed.
    Messaging(Option<messaging::Outcome>),
    /// The downloads are over, and their results are in the cache.
    Certificates,
    /// The decision of the call that a Join header names: a SIP status and a CDR reason, or 0 if it accepts.
    Join(u16, String),
}
