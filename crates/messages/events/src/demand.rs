//! Which event types have a subscriber. The frequent ones, of calls and registrations, are built only then.

use schema::{EventType, Webhook};

/// A set of event types.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SubscribedTypes(u64);

impl SubscribedTypes {
    /// Every type. A stream needs this, because it may resume with another filter.
    pub const ALL: Self = Self(u64::MAX);

    pub(crate) fn of<'w>(webhooks: impl Iterator<Item = &'w Webhook>) -> Self {
        let types = |webhook: &Webhook| if webhook.events.is_empty() { Self::ALL.0 } else { bits(&webhook.events) };
        Self(webhooks.map(types).fold(0, |all, bits| all | bits))
    }

    /// Whether events of this type are wanted.
    #[must_use]
    pub fn has(self, kind: EventType) -> bool {
        self.has_any(&[kind])
    }

    /// Whether calls in progress must be reported.
    #[must_use]
    pub fn needs_live_calls(self) -> bool {
        self.has_any(&[EventType::CallStarted, EventType::CallAnswered, EventType::CallEmergency])
    }

    /// Whether finished CDRs must be read. They also supply the events that a failed node did not report.
    #[must_use]
    pub fn needs_cdrs(self) -> bool {
        self.needs_live_calls()
            || self.has_any(&[EventType::CallEnded, EventType::CdrWritten, EventType::RecordingStored])
    }

    /// Whether call processing and the registrar must report anything.
    #[must_use]
    pub fn needs_reports(self) -> bool {
        self.needs_live_calls()
            || self.has_any(&[EventType::CallAction, EventType::RegistrationAdded, EventType::RegistrationLost])
    }

    fn has_any(self, kinds: &[EventType]) -> bool {
        self.0 & bits(kinds) != 0
    }
}

fn bits(kinds: &[EventType]) -> u64 {
    kinds.iter().fold(0, |bits, kind| bits | 1 << *kind as u32)
}
