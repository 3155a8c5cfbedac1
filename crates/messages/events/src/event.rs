//! An event, and what a subscriber gets to see of it.

use primitives::clock::Wall;
use schema::EventType;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// An event as it is stored and sent between nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Event {
    pub(crate) id: String,
    /// The event type. It is text rather than [`EventType`], so that this release can pass on the types of a newer one.
    pub(crate) kind: String,
    pub(crate) subject: String,
    timestamp: String,
    /// The event's data as operators see it. It is JSON text, so that delivering it needs no parsing.
    data: String,
    /// The event's data as each account sees it, for the accounts that may see the event.
    views: BTreeMap<String, String>,
}

proto::convert!(Event, Event);

impl Event {
    /// An event that only operators see.
    ///
    /// `subject` is the call, trunk or other object; a webhook gets the events of one subject in order. `occurrence`
    /// distinguishes events of one type and subject. These three make up the ID, so reporting an event again, on any
    /// node, does not create a second one. `timestamp` is in RFC 3339.
    #[must_use]
    pub fn new(kind: EventType, (subject, occurrence): (&str, &str), timestamp: String, data: &Value) -> Self {
        let (id, kind) = (Self::id_of(kind, subject, occurrence), kind.as_str().to_owned());
        Self { id, kind, subject: subject.to_owned(), timestamp, data: data.to_string(), views: BTreeMap::new() }
    }

    /// Lets an account see the event, with this data. Does nothing for the empty name.
    #[must_use]
    pub fn visible_to(mut self, account: &str, data: &Value) -> Self {
        if !account.is_empty() {
            self.views.insert(account.to_owned(), data.to_string());
        }
        self
    }

    /// The message with the data that a subscriber is [`shown`](Filter::shown), less the numbers erased by now.
    pub(crate) fn message(
        &self,
        shown: &str,
        redact: impl Fn(&str, &str, &str) -> Option<String>,
    ) -> SubscriberMessage {
        let redacted = redact(&self.data, shown, &self.timestamp);
        SubscriberMessage::new(self.id.clone(), &self.kind, &self.timestamp, redacted.as_deref().unwrap_or(shown))
    }

    /// The ID that [`Event::new`] gives an event.
    #[must_use]
    pub fn id_of(kind: EventType, subject: &str, occurrence: &str) -> String {
        id(&format!("{kind}\0{subject}\0{occurrence}"))
    }
}

/// Derives an event ID from text. It is a hash, because the webhook signature scheme reserves `.` and IDs must reveal
/// nothing.
pub(crate) fn id(text: &str) -> String {
    format!(
        "evt_{}",
        primitives::secret::hex(&ring::digest::digest(&ring::digest::SHA256, text.as_bytes()).as_ref()[..16])
    )
}

/// Which events a subscriber gets.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The event types to deliver; empty for all.
    pub types: Vec<EventType>,
    /// Only the events that this account may see.
    pub account: Option<String>,
    /// Whether the subscriber gets the data that operators see, even if `account` is set.
    pub is_operator: bool,
}

impl Filter {
    /// The event as this subscriber receives it; `None` if the filter excludes it. `redact` is
    /// [`crate::ClusterAccess::redacted`].
    pub(crate) fn message(
        &self,
        event: &Event,
        redact: impl Fn(&str, &str, &str) -> Option<String>,
    ) -> Option<SubscriberMessage> {
        Some(event.message(self.shown(event)?, redact))
    }

    /// The event's data for this subscriber, with any erased numbers; `None` if the filter excludes the event.
    pub(crate) fn shown<'e>(&self, event: &'e Event) -> Option<&'e str> {
        if !self.types.is_empty() && !self.types.iter().any(|kind| kind.as_str() == event.kind) {
            return None;
        }
        let data = match &self.account {
            Some(account) => event.views.get(account).map(|view| if self.is_operator { &event.data } else { view })?,
            None => &event.data,
        };
        Some(data)
    }
}

/// An event as a subscriber gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriberMessage {
    /// The event's ID, which is the same in every delivery of the event.
    pub id: String,
    /// The event type, or `gap`.
    pub kind: String,
    /// One line of JSON with `id`, `type`, `timestamp` and `data`.
    pub body: String,
}

impl SubscriberMessage {
    pub(crate) fn new(id: String, kind: &str, timestamp: &str, data: &str) -> Self {
        let (quoted, timestamp) = (json!(kind), json!(timestamp));
        let body = format!(r#"{{"id":"{id}","type":{quoted},"timestamp":{timestamp},"data":{data}}}"#);
        Self { id, kind: kind.to_owned(), body }
    }

    /// The `gap` message, which tells a subscriber that it has missed events up to this time.
    pub(crate) fn gap(until: Wall) -> Self {
        let time = timestamp(until);
        Self::new(id(&format!("gap\0{time}")), "gap", &time, "{}")
    }
}

/// A time in RFC 3339, with milliseconds.
pub(crate) fn timestamp(at: Wall) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", time.unwrap_or_default())
}
