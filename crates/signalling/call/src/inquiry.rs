//! The questions for external servers that a call waits for before it is routed or sent, and their replies.

use crate::hop::NextHop;
use schema::User;
use std::sync::Arc;
use std::time::Duration;

/// A question that the driver answers, with [`crate::Input::Replied`].
#[derive(Clone, Debug)]
pub enum ExternalQuery {
    /// Query a lookup server.
    Lookup(lookup::Request),
    /// Store or charge a text message.
    Messaging(messaging::Change),
    /// Fetch the certificates at these URLs into the cache of [`crate::Settings::stir`].
    Certificates(Vec<Arc<str>>),
    /// Wake an app with a push notification, and wait for it to register (RFC 8599 §5.6.2).
    Push(Box<PushRequest>),
}

/// The reply to an [`ExternalQuery`] of the same kind.
#[derive(Clone, Debug)]
pub enum ExternalQueryReply {
    /// The result of a lookup.
    Lookup(lookup::Outcome),
    /// The outcome of the change; `None` if it is not known to be committed.
    Messaging(Option<messaging::ChangeOutcome>),
    /// The downloads are over, and their results are in the cache.
    Certificates,
    /// Where to call the app now. There is no reply if it stays asleep.
    Woken(Box<NextHop>),
    /// The decision of the call that a Join header names: a SIP status and a CDR reason, or 0 if it accepts.
    Join(u16, String),
}

/// A call for a sleeping app.
#[derive(Clone, Debug)]
pub struct PushRequest {
    /// The app's SIP user.
    pub user: Arc<User>,
    /// Its registered contact, with the push parameters.
    pub hop: NextHop,
    /// The Call-ID of the INVITE that will follow.
    pub call_id: Arc<str>,
    /// The caller ID that the app may show; `None` if it is withheld.
    pub caller: Option<Arc<str>>,
}

impl PushRequest {
    /// How long a call waits for the app to register.
    pub const WAKE_TIMEOUT: Duration = Duration::from_secs(15);
}
