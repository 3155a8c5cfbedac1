//! The delivery log: the latest attempts of each webhook, in memory.

use parking_lot::Mutex;
use primitives::clock::Wall;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The attempts kept per webhook and outcome. Failures are kept apart, so that successes do not displace them.
const MAX_LOGGED_WEBHOOK_ATTEMPTS: usize = 500;

/// One HTTP request to a webhook.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WebhookAttempt {
    /// The webhook's name.
    pub webhook: String,
    /// The event's ID.
    pub event: String,
    /// The event's type.
    pub kind: String,
    /// When the request began.
    pub at: Wall,
    /// The number of this attempt among this node's attempts to deliver the event, counted from 1.
    pub attempt: u32,
    /// The time from the start of the request to its response or failure.
    pub duration: Duration,
    /// The HTTP status, if there was a response.
    pub status: Option<u16>,
    /// Why the event was not delivered; `None` if it was.
    pub error: Option<String>,
}

/// The attempts by webhook and by whether they failed.
#[derive(Default)]
pub(crate) struct WebhookAttemptLog(Mutex<BTreeMap<(String, bool), VecDeque<WebhookAttempt>>>);

impl WebhookAttemptLog {
    pub(super) fn add(&self, attempt: WebhookAttempt) {
        let mut all = self.0.lock();
        let kept = all.entry((attempt.webhook.clone(), attempt.error.is_some())).or_default();
        if kept.len() == MAX_LOGGED_WEBHOOK_ATTEMPTS {
            kept.pop_front();
        }
        kept.push_back(attempt);
    }

    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.0.lock().retain(|(webhook, _), _| exists(webhook));
    }

    pub(crate) fn list(&self, wanted: impl Fn(&WebhookAttempt) -> bool) -> Vec<WebhookAttempt> {
        self.0.lock().values().flatten().filter(|attempt| wanted(attempt)).cloned().collect()
    }
}
