//! The voicemail keys of a SIP user.

use super::mailer::MAIL_ADDRESS_SYNTAX;
use super::{Name, Trunk};
use crate::column::CustomerRight;
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, PASSWORD_SYNTAX, number, seconds};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use serde::{Deserialize, Serialize};
use std::fmt;

table! {
    /// The settings of a SIP user's mailbox. In a stored row, `is_on` is always set.
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct Voicemail {
        /// Gives the user a [mailbox](../media/voicemail.md). Turning it off deletes the messages.
        is_on: bool = BOOLEAN_SYNTAX.or(false).key("voicemail").since(20).customer_may_change(CustomerRight::Phones),
        /// 4 to 10 digits that open the mailbox from any phone. Without it, only the user's own phones can.
        pin: Option<Name> =
            PASSWORD_SYNTAX.read_by(pin).optional().key("voicemail_pin").since(20).customer_may_change(CustomerRight::Passwords),
        /// The address to which each message is mailed.
        email: Option<Name> =
            MAIL_ADDRESS_SYNTAX.optional().key("voicemail_email").since(20).customer_may_change(CustomerRight::Forwarding),
        /// The number of messages at which the mailbox is full.
        max_messages: u32 = number(1..=200).or(50).key("voicemail_messages").since(20),
        /// The longest message or greeting.
        max_seconds: u32 = seconds(5..=Voicemail::MAX_SECONDS).or(180).key("voicemail_seconds").since(20),
        /// The days after which a message is deleted, whether heard or not.
        keep_days: u32 = number(1..=Voicemail::MAX_DAYS).or(90).key("voicemail_days").since(20),
    }
}

impl Voicemail {
    /// The highest `max_seconds`.
    pub const MAX_SECONDS: u32 = 300;
    /// The highest `keep_days`.
    pub const MAX_DAYS: u32 = 365;
    /// The most digits of a PIN.
    pub const MAX_PIN_DIGITS: usize = 10;

    pub(super) fn stored(self, _: &FieldReader<'_, '_>) -> Option<Box<Self>> {
        self.is_on.then(|| Box::new(self))
    }
}

/// Omits the PIN.
impl fmt::Debug for Voicemail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Voicemail").field("email", &self.email).finish_non_exhaustive()
    }
}

impl Trunk {
    /// The prefix of the stand-in trunks of mailboxes.
    pub const MAILBOX_PREFIX: &str = "voicemail:";
    /// The number of a user's own mailbox.
    pub const VOICEMAIL_NUMBER: &str = "*97";
    /// Followed by an extension, the number of a colleague's mailbox.
    pub const VOICEMAIL_DIAL_PREFIX: &str = "*98";

    /// Like [`Self::of_announcement`], for the mailbox of `user`.
    #[must_use]
    pub fn of_voicemail(user: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::MAILBOX_PREFIX, user].concat()) }
    }

    /// The name of the user, if this is the stand-in trunk of its mailbox.
    #[must_use]
    pub fn voicemail(&self) -> Option<&str> {
        self.name.strip_prefix(Self::MAILBOX_PREFIX)
    }
}

fn check(row: &Voicemail, fields: &FieldReader<'_, '_>) {
    for (key, is_set) in [("voicemail_pin", row.pin.is_some()), ("voicemail_email", row.email.is_some())] {
        if is_set && !fields.has("voicemail") {
            fields.wrong(key, "the user has no mailbox", "write `voicemail = true`, or remove this key");
        }
    }
}

/// Reads a PIN. The error message never quotes it.
fn pin(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let is_valid =
        |pin: &&str| (4..=Voicemail::MAX_PIN_DIGITS).contains(&pin.len()) && pin.bytes().all(|it| it.is_ascii_digit());
    let Some(pin) = text(value).ok().filter(is_valid) else {
        let hint = if text(value).is_ok() { "use 4 to 10 digits" } else { "write 4 to 10 digits in quotes" };
        return problem(value, "the PIN is not valid", hint);
    };
    let has_step = |step: u8| pin.as_bytes().windows(2).all(|pair| pair[0].wrapping_add(step) == pair[1]);
    if [0, 1, u8::MAX].into_iter().any(has_step) {
        return problem(value, "the PIN is too easy to guess", "use digits that are neither all equal nor consecutive");
    }
    Ok(pin.into())
}
