//! `[[stream]]`: a WebSocket service that takes calls, such as a voice agent.

use super::{Destination, Name};
use serde::{Deserialize, Serialize};

/// A service that exchanges live audio with the calls that are routed to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stream {
    /// The name, unique among streams.
    pub name: Name,
    /// The `ws://` or `wss://` URL, without credentials.
    pub url: Name,
    /// The key with which the node authenticates to the service.
    pub password: Option<Name>,
    /// The names and values of the custom parameters. The values may contain [`Self::PLACEHOLDERS`].
    pub parameters: Vec<(Name, Name)>,
    /// How long an answered call waits for a lost connection before it goes to `on_disconnect`.
    pub reconnect_seconds: u32,
    /// Where such a call goes. Without it, the node keeps reconnecting until the caller hangs up.
    pub on_disconnect: Option<Destination>,
}

impl Stream {
    /// The default of `reconnect_seconds`.
    pub const RECONNECT_SECONDS: u32 = 10;
    /// The placeholders in the values of parameters.
    pub const PLACEHOLDERS: [&str; 3] = ["{caller}", "{called}", "{call_id}"];
}
