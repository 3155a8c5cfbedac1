//! What a call asks of a mailbox. Every request can be repeated, as a node that takes the call over does.

use super::MediaSide;
use primitives::clock::Wall;
use prompts::Sound;
use std::fmt;

/// A request to a mailbox.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoicemailRequest {
    /// The side of the call that the mailbox is on.
    pub side: MediaSide,
    /// The mailbox's user.
    pub user: String,
    /// That of [`VoicemailReply::Opened`], or 0 before it. The request fails if the name now belongs to another
    /// mailbox.
    pub since: u64,
    /// What to do.
    pub action: VoicemailAction,
}

/// See [`VoicemailRequest`]. Each is answered within seconds, except [`VoicemailAction::Record`], and may get
/// [`VoicemailReply::Failed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoicemailAction {
    /// Answered by [`VoicemailReply::Opened`].
    Open,
    /// Fetch the audio with this ID. Answered by [`VoicemailReply::Audio`].
    Load(String),
    /// Record the other side's voice. [`VoicemailReply::Done`] follows a long silence, or the time limit.
    /// [`VoicemailReply::Nothing`] if other callers have filled the mailbox.
    Record(VoicemailRecording),
    /// Stop the recording with this ID, and deliver it. [`VoicemailReply::Nothing`] if it is empty or must wait.
    Save(String),
    /// Answered by [`VoicemailReply::Done`], [`VoicemailReply::Nothing`] if the PIN is wrong, or
    /// [`VoicemailReply::Locked`].
    Verify(VoicemailPin),
    /// Find the next message. Answered by [`VoicemailReply::Found`] or [`VoicemailReply::Nothing`].
    Find {
        /// Among the heard messages rather than the new ones.
        is_heard: bool,
        /// The time and ID of the previous message.
        after: (Wall, String),
    },
    /// Mark the message with this ID as heard.
    Mark(String),
    /// Delete the message with this ID.
    Delete(String),
}

/// The digits that a party has entered.
#[derive(Clone, PartialEq, Eq)]
pub struct VoicemailPin(pub String);

impl fmt::Debug for VoicemailPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// One recording. It is the same on every node that continues it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoicemailRecording {
    /// The call's ID, a dot and a number.
    pub id: String,
    /// When it began.
    pub received: Wall,
    /// The caller ID; empty if it is withheld.
    pub caller: String,
    /// It is the owner's greeting.
    pub is_greeting: bool,
    /// That of [`VoicemailReply::Opened`].
    pub deletions: u64,
}

/// The result of a [`VoicemailRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoicemailReply {
    /// The state of the mailbox.
    Opened {
        /// The revision of the tables that created it.
        since: u64,
        /// How many recordings have been deleted from it.
        deletions: u64,
        /// How many messages are new.
        new_messages: u32,
        /// It takes no further messages.
        is_full: bool,
        /// The ID of the owner's greeting.
        greeting: Option<String>,
    },
    /// A message or greeting.
    Audio(Sound),
    /// The time, ID and caller ID of a message.
    Found(Wall, String, String),
    /// The action has succeeded.
    Done,
    /// The action has a negative result.
    Nothing,
    /// There have been too many wrong PINs.
    Locked,
    /// The mailbox is gone, or its storage or the quorum is unavailable.
    Failed,
}
