//! `[[webhook]]`: an HTTP endpoint that receives events, and the types of those events.

use super::{Name, words};
use serde::{Deserialize, Serialize};
use std::fmt;

words! {
    /// The types of events. A new type must also be listed in `additions.rs`, because webhook rows store it.
    EventType {
        /// A call was sent to its first destination, or was rejected.
        CallStarted = "call.started",
        /// A call was answered.
        CallAnswered = "call.answered",
        /// A call ended, answered or not.
        CallEnded = "call.ended",
        /// A CDR was stored.
        CdrWritten = "cdr.written",
        /// A phone or PBX registered a new contact.
        RegistrationAdded = "registration.added",
        /// A contact expired or was removed.
        RegistrationLost = "registration.lost",
        /// All gateways of a trunk are down.
        TrunkDown = "trunk.down",
        /// A gateway of a trunk that was down is up again.
        TrunkUp = "trunk.up",
        /// An account's balance fell below its `warn_below`.
        BalanceLow = "balance.low",
        /// An action was taken in a fraud incident.
        FraudAction = "fraud.action",
        /// An action of a fraud incident was undone.
        FraudUndone = "fraud.undone",
        /// The tables have a new revision.
        TableChanged = "table.changed",
        /// An emergency number was dialled.
        CallEmergency = "call.emergency",
    }
}

/// A subscription to events, delivered as signed HTTP requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Webhook {
    /// The name, unique among webhooks.
    pub name: Name,
    /// The HTTP or HTTPS URL that events are posted to.
    pub url: Name,
    /// The signing key. `None` only in a document, where it means that the stored key is kept.
    pub secret: Option<WebhookSecret>,
    /// The event types to deliver; empty for all.
    pub events: Vec<EventType>,
    /// Delivers only this account's events, with the fields that the account may see.
    pub account: Option<Name>,
}

impl Webhook {
    /// The most webhooks in the tables. Each one reads the whole event log.
    pub const MOST: usize = 100;
}

/// An HMAC key of the Standard Webhooks specification.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookSecret(Vec<u8>);

impl WebhookSecret {
    /// Parses `whsec_` followed by 24 to 64 bytes in Base64.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let key = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, text.strip_prefix("whsec_")?).ok()?;
        (24..=64).contains(&key.len()).then_some(Self(key))
    }

    /// The secret as `whsec_` followed by Base64, the form that [`Self::parse`] reads.
    pub(crate) fn text(&self) -> String {
        format!("whsec_{}", base64::Engine::encode(&base64::prelude::BASE64_STANDARD, &self.0))
    }

    /// The key's bytes.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.0
    }
}

/// Omits the key.
impl fmt::Debug for WebhookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebhookSecret(..)")
    }
}
