//! Mailboxes and their messages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The voicemail of a SIP user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Mailbox {
    /// The user's name.
    pub user: String,
    /// All messages, newest first.
    pub messages: Vec<VoiceMessage>,
    /// The user's own greeting. It is downloaded and deleted like a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub greeting: Option<VoiceMessage>,
    /// It takes no further messages.
    pub full: bool,
    /// It accepts no PIN, after too many wrong ones. Setting another PIN unlocks it.
    pub locked: bool,
}

/// A message in a mailbox.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VoiceMessage {
    /// The message's ID.
    pub id: String,
    /// The ID of the call in which it was recorded.
    pub call_id: String,
    /// When the recording began.
    #[schemars(extend("format" = "date-time"))]
    pub received: String,
    /// The caller ID, unless it was withheld.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// Its length in milliseconds.
    pub duration_ms: u32,
    /// It is no longer new.
    pub heard: bool,
}

/// Marks a message as heard or new.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VoiceMessageChange {
    /// `false` makes it new again.
    pub heard: bool,
}
