//! The questions for external servers that a new call waits for before it is routed, and their replies.

/// A question that the driver answers, with [`crate::Input::Replied`].
#[derive(Clone, Debug)]
pub enum Inquiry {
    /// Query a lookup server.
    Lookup(lookup::Request),
}

/// The reply to an [`Inquiry`] of the same kind.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The result of a lookup.
    Lookup(lookup::Outcome),
}
