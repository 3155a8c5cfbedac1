//! `[[webhook]]`: an HTTP endpoint that receives events, and the types of those events.

use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, URL_SYNTAX, ValueSyntax, linked_keyword};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueError, ValueResult, text};
use serde::{Deserialize, Serialize};
use std::fmt;

words! {
    /// The types of events. A new type also needs a `value_since` in [`Webhook::events`], which stores it.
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
        /// A port order was created or changed.
        PortChanged = "port.changed",
        /// An action that the API requested of a call is done or has failed.
        CallAction = "call.action",
        /// The recording of an ended call is stored.
        RecordingStored = "recording.stored",
        /// `tandem doctor` has a new finding.
        FindingOpened = "finding.opened",
        /// A finding no longer holds.
        FindingClosed = "finding.closed",
        /// An emergency address was added, changed or removed.
        LocationChanged = "location.changed",
    }
}

table! {
    /// An HTTP endpoint that receives [events](../integrate/events.md). There can be up to 100.
    #[section(heading = "`[[webhook]]`", since = 9)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Webhook {
        /// Unique name of this webhook.
        name: Name = NAME_SYNTAX.required(),
        /// Where events are posted. It may contain `user:password@` for Basic authentication. Redirects are not
        /// followed.
        url: Name = URL_SYNTAX.required(),
        /// The signing key: `whsec_` and 24 to 64 bytes in Base64. Required for a new webhook. It is never shown or
        /// exported.
        secret: Option<WebhookSecret> = ValueSyntax::new("text", secret, WebhookSecret::text)
            .secret()
            .optional()
            .never_exported()
            .unset("the stored one"),
        /// The types to deliver; all if empty.
        events: Vec<EventType> = linked_keyword("[event types](../integrate/events.md#event-types)")
            .set()
            .value_since("fraud.", 10)
            .value_since("call.action", 20)
            .value_since("recording.", 20)
            .value_since("finding.", 25)
            .value_since("location.", 26)
            .value_since("port.", 19)
            .value_since("call.emergency", 12),
        /// Deliver only this account's events, with the fields that it may see.
        account: Option<Name> = NAME_SYNTAX.optional(),
        /// Makes it the gateway that [wakes apps](../integrate/push.md) with these values of `pn-provider`, such as
        /// `["apns", "fcm"]`. It then gets no events.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        push: Vec<Name> = NAME_SYNTAX.called("push services").set().at_most(8, "add another webhook").since(20),
    }
}

fn check(row: &Webhook, fields: &FieldReader<'_, '_>) {
    if !row.push.is_empty() && !row.events.is_empty() {
        fields.wrong("events", "a webhook with `push` gets no events", "add another webhook for them");
    }
}

impl Webhook {
    /// The most webhooks in the tables. Each one reads the whole event log.
    pub const MAX_ROWS: usize = 100;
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
    #[must_use]
    pub fn text(&self) -> String {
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

/// Reads a webhook's signing secret. The error message never quotes the value.
pub(super) fn secret(value: &SpannedTomlValue<'_>) -> ValueResult<WebhookSecret> {
    WebhookSecret::parse(text(value)?).ok_or_else(|| ValueError {
        span: value.span(),
        what: "the secret is not `whsec_` followed by 24 to 64 bytes in Base64".into(),
        hint: "generate one with `echo whsec_$(openssl rand -base64 32)`".into(),
    })
}
