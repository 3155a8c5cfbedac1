//! Presence and text messages of an account's SIP users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The presence of an account's SIP users.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccountPresence {
    /// The users, by name.
    pub users: Vec<UserPresence>,
}

/// What a SIP user's colleagues see, and what waits for the user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct UserPresence {
    /// The user's name.
    pub user: String,
    /// `offline`, `available`, `away`, `busy` or `on_the_phone`.
    pub status: String,
    /// The note that the user's phone has published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The unheard voice messages, including those on an external server.
    pub new_voicemails: u32,
}

/// The texts that wait for an account's phones.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TextMessages {
    /// The texts, oldest first.
    pub messages: Vec<TextMessage>,
}

/// A text that no phone has accepted yet. Only its recipient gets its content.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TextMessage {
    /// Identifies it within the account.
    pub id: String,
    /// The sender as the phone will show it; absent if it is anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The SIP user for which it waits.
    pub to: String,
    /// When it was accepted.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// The size of its body.
    pub bytes: u64,
}

/// A text from one SIP user of an account to another.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTextMessage {
    /// The name of the SIP user that gets any reply.
    pub from: String,
    /// The name of the recipient.
    pub to: String,
    /// Plain text of up to 1,000 characters.
    pub text: String,
}
