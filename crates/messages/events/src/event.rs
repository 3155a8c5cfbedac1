//! An event, and what a subscriber gets to see of it.

use primitives::clock::Wall;
use schema::EventType;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::borrow::Cow;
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
    /// The same for the accounts that see some of the members of `data`. Bit N stands for the member that is number N
    /// in the order of their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    selections: BTreeMap<String, u64>,
}

/// Which data of an event a subscriber sees.
pub(crate) enum EventView {
    /// That of operators.
    Whole,
    /// That of this account.
    Account(String),
}

proto::convert!(Event, Event);

impl Event {
    /// An event that only operators see.
    ///
    /// `subject` is the call, trunk or other object; a webhook gets the events of one subject in order. `occurrence`
    /// distinguishes events of one type and subject. These three make up the ID, so reporting an event again, on any
    /// node, does not create a second one. `timestamp` is in RFC 3339.
    #[must_use]
    pub fn new(kind: EventType, (subject, occurrence): (&str, &str), timestamp: String, data: &impl Serialize) -> Self {
        let (id, kind) = (Self::id_of(kind, subject, occurrence), kind.as_str().to_owned());
        let data = serde_json::to_string(data).expect("the data of an event is JSON");
        Self {
            id,
            kind,
            subject: subject.to_owned(),
            timestamp,
            data,
            views: BTreeMap::new(),
            selections: BTreeMap::new(),
        }
    }

    /// Lets an account see some members of the event's data, an object with at most 64. `is_shown` has a value for each
    /// of them, in the order of their names. Does nothing for the empty name.
    #[must_use]
    pub fn visible_in_part_to(mut self, account: &str, is_shown: impl IntoIterator<Item = bool>) -> Self {
        if !account.is_empty() {
            let bits = (0..u64::BITS).zip(is_shown).map(|(index, is_shown)| u64::from(is_shown) << index);
            self.selections.insert(account.to_owned(), bits.sum());
        }
        self
    }

    /// The event as nodes before protocol 27 store it, with a copy of the data for each account.
    pub(crate) fn without_selections(&self) -> Self {
        let mut event = self.clone();
        for (account, selection) in std::mem::take(&mut event.selections) {
            event.views.insert(account, self.select(selection));
        }
        event
    }

    /// The JSON object of the selected members of the data.
    fn select(&self, selection: u64) -> String {
        let members: BTreeMap<Cow<'_, str>, &RawValue> = serde_json::from_str(&self.data).unwrap_or_default();
        let shown = (0..u64::BITS).zip(members).filter(|(index, _)| selection >> index & 1 == 1);
        serde_json::to_string(&shown.map(|(_, member)| member).collect::<BTreeMap<_, _>>()).unwrap_or_default()
    }

    /// The data for a subscriber, with any erased numbers.
    fn render(&self, view: &EventView) -> Cow<'_, str> {
        let EventView::Account(account) = view else { return Cow::Borrowed(&self.data) };
        match self.views.get(account) {
            Some(own) => Cow::Borrowed(own),
            None => Cow::Owned(self.select(self.selections.get(account).copied().unwrap_or_default())),
        }
    }

    /// Lets an account see the event, with this data. Does nothing for the empty name.
    #[must_use]
    pub fn visible_to(mut self, account: &str, data: &Value) -> Self {
        if !account.is_empty() {
            self.views.insert(account.to_owned(), data.to_string());
        }
        self
    }

    /// The message for a subscriber with this [view](Filter::view), less the numbers erased by now.
    pub(crate) fn message(
        &self,
        view: &EventView,
        redact: impl Fn(&str, &str, &str) -> Option<String>,
    ) -> SubscriberMessage {
        let shown = self.render(view);
        let redacted = redact(&self.data, &shown, &self.timestamp);
        SubscriberMessage::new(self.id.clone(), &self.kind, &self.timestamp, redacted.as_deref().unwrap_or(&shown))
    }

    /// The JSON data that an account sees, if it may see the event.
    #[must_use]
    pub fn data_for(&self, account: &str) -> Option<String> {
        let filter = Filter { account: Some(account.to_owned()), ..Filter::default() };
        Some(self.render(&filter.view(self)?).into_owned())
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
        Some(event.message(&self.view(event)?, redact))
    }

    /// Which of the event's data this subscriber sees; `None` if the filter excludes the event.
    pub(crate) fn view(&self, event: &Event) -> Option<EventView> {
        if !self.types.is_empty() && !self.types.iter().any(|kind| kind.as_str() == event.kind) {
            return None;
        }
        let Some(account) = &self.account else { return Some(EventView::Whole) };
        if !event.views.contains_key(account) && !event.selections.contains_key(account) {
            return None;
        }
        Some(if self.is_operator { EventView::Whole } else { EventView::Account(account.clone()) })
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
