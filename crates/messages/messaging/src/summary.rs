//! The body of a message waiting indication (RFC 3842 §5.2).

use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of voice messages in a mailbox. `Display` writes the body.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MwiSummary {
    /// Not yet heard.
    pub new: u32,
    /// Heard and kept.
    pub old: u32,
}

impl MwiSummary {
    /// The body's content type.
    pub const CONTENT_TYPE: &str = "application/simple-message-summary";

    /// Reads a body; `None` without a valid `Messages-Waiting`. That line decides, because the counts are optional.
    #[must_use]
    pub fn parse(body: &str) -> Option<Self> {
        let field = |wanted: &str| {
            let mut fields = body.lines().filter_map(|line| line.split_once(':'));
            fields.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let mut counts = field("Voice-Message").unwrap_or_default().split(['/', '(']);
        let [new, old] = [(); 2].map(|()| counts.next().and_then(|count| count.trim().parse().ok()).unwrap_or(0_u32));
        match &*field("Messages-Waiting")?.to_ascii_lowercase() {
            "yes" => Some(Self { new: new.max(1), old }),
            "no" => Some(Self { new: 0, old }),
            _ => None,
        }
    }

    /// The messages of two mailboxes together.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self { new: self.new.saturating_add(other.new), old: self.old.saturating_add(other.old) }
    }
}

impl fmt::Display for MwiSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waiting = if self.new > 0 { "yes" } else { "no" };
        write!(f, "Messages-Waiting: {waiting}\r\nVoice-Message: {}/{} (0/0)\r\n", self.new, self.old)
    }
}
