//! `[[screen]]`: blocklists for called and calling numbers, and the emergency numbers. Every screen applies to every
//! call.

use super::Name;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, COUNTRY_SYNTAX, NAME_SYNTAX, PHONE_NUMBER_SYNTAX, PREFIX_LIST_SYNTAX, PREFIX_SYNTAX, TEXT_SYNTAX,
    number,
};
use crate::column::table::{nested, table, tables};
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use crate::country::Country;
use crate::digits::{E164, Prefix};
use serde::{Deserialize, Serialize};

table! {
    /// Call screening: blocklists for called and calling numbers, and the list of emergency numbers. Every `[[screen]]`
    /// applies to all calls.
    #[section(heading = "`[[screen]]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct Screen {
        /// Unique name of this `[[screen]]`.
        name: Name = NAME_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// Calls to numbers with these prefixes are rejected with 403.
        block_called: Vec<Prefix> = PREFIX_LIST_SYNTAX.set(),
        /// Calls from numbers with these prefixes are rejected with 403, or with 603 if a screen has `redress`.
        block_caller: Vec<Prefix> = PREFIX_LIST_SYNTAX.set(),
        /// Also rejects calls from [numbers that cannot exist](../routing/call-blocking.md#invalid-caller-ids).
        #[serde(default)]
        block_invalid_callers: bool = BOOLEAN_SYNTAX.or(false).since(12),
        /// Where a blocked caller can object.
        #[serde(default)]
        redress: Option<Box<Redress>> = nested().optional().since(12),
        /// Emergency numbers, written as `[[screen.emergency]]`.
        emergency: Vec<Emergency> = tables("emergency numbers"),
        /// The valid lengths of called numbers, written as `[[screen.length]]`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        length: Vec<NumberLength> = tables("number lengths").since(24),
    }
}

table! {
    /// The contacts in the Reason header of [`603 Network Blocked`](../routing/call-blocking.md#the-response). At
    /// least one is required. If several screens have `redress`, the first by name applies.
    #[section(heading = "`[screen.redress]`")]
    #[check(check_redress)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct Redress {
        /// An HTTPS URL.
        url: Option<Name> = TEXT_SYNTAX.read_by(url).optional(),
        /// A phone number.
        tel: Option<E164> = PHONE_NUMBER_SYNTAX.optional(),
        /// An email address.
        email: Option<Name> = TEXT_SYNTAX.read_by(email).optional(),
    }
}

table! {
    /// The [valid lengths](../routing/wholesale.md#number-lengths) of the international numbers with a prefix. A plan
    /// rejects any other with 484. The longest prefix applies.
    #[section(heading = "`[[screen.length]]`")]
    #[check(check_length)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct NumberLength {
        /// The leading digits, with the country code. If empty, it applies to all numbers.
        prefix: Prefix = PREFIX_SYNTAX.required(),
        /// The fewest digits, with the country code.
        min_digits: u32 = number(1..=15).required(),
        /// The most digits.
        max_digits: u32 = number(1..=15).required(),
    }
}

table! {
    /// Emergency calls bypass all blocklists and limits, and fail over to the next trunk after any error response. A
    /// trunk that does not respond within one second is skipped, and retried once after all others have failed. The
    /// first number listed for a country, other than a test number, also handles its callers' calls to
    /// `urn:service:sos`, and to 112, 911 and 999 if those are not that country's own emergency numbers.
    #[section(heading = "`[[screen.emergency]]`")]
    #[check(check_emergency)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Emergency {
        /// The emergency number as dialled, such as `"112"`.
        number: Prefix = PREFIX_SYNTAX.called("digits").required(),
        /// The trunks to try, in order.
        trunks: Vec<Name> = NAME_SYNTAX.called("trunk names").list().required(),
        /// Restricts the entry to callers in this country (see [Numbering](#numbering)). If unset, it applies to all
        /// callers whose country has no entry.
        #[serde(default)]
        country: Option<Country> = COUNTRY_SYNTAX.optional().since(4),
        /// Marks a test number such as 933. It is routed like an emergency number, but no callback is expected.
        #[serde(default)]
        test: bool = BOOLEAN_SYNTAX.or(false).since(12),
        /// For how long after an emergency call the [calls to its caller](../routing/emergency.md#callbacks) pass
        /// blocks and limits.
        #[serde(default = "callback_minutes")]
        callback_minutes: u32 = number(0..=1440).or(Emergency::DEFAULT_CALLBACK_MINUTES).since(12),
    }
}

impl Emergency {
    /// The default of `callback_minutes`.
    pub const DEFAULT_CALLBACK_MINUTES: u32 = 60;

    /// Whether a call from `country` to another emergency number may be sent to this one. An entry without a `country`
    /// is unsuitable if its number is an emergency number only elsewhere.
    #[must_use]
    pub fn is_suitable_in(&self, country: Country) -> bool {
        let is_foreign = || {
            let number = self.number.to_string();
            let has_others = country.emergency_numbers().next().is_some() && !country.is_emergency(&number);
            has_others && Country::all().any(|other| other.is_emergency(&number))
        };
        !self.test && self.country.map_or_else(|| !is_foreign(), |own| own == country)
    }
}

/// The default `callback_minutes`, for rows stored before this column existed.
const fn callback_minutes() -> u32 {
    Emergency::DEFAULT_CALLBACK_MINUTES
}

fn check_emergency(row: &Emergency, fields: &FieldReader<'_, '_>) {
    if row.number.is_empty() || row.trunks.is_empty() {
        fields.wrong("number", "an emergency number needs digits and at least one trunk", "write both");
    }
}

fn check_length(row: &NumberLength, fields: &FieldReader<'_, '_>) {
    if row.max_digits < row.min_digits {
        fields.wrong("max_digits", "`max_digits` is below `min_digits`", "raise it, or lower `min_digits`");
    } else if (row.max_digits as usize) < row.prefix.len() {
        fields.wrong(
            "max_digits",
            "`max_digits` is less than the prefix has",
            "count all digits, with the country code",
        );
    }
    if row.prefix.symbols().next() == Some(b'0') {
        fields.wrong("prefix", "no international number begins with 0", "begin with the country code");
    }
}

fn check_redress(_: &Redress, fields: &FieldReader<'_, '_>) {
    if !["url", "tel", "email"].iter().any(|key| fields.has(key)) {
        fields.wrong("", "it names no contact", "write `url`, `tel` or `email`");
    }
}

fn url(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let is_url = |url: &str| url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty());
    contact(value, is_url, "https://example.com/blocked")
}

fn email(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let is_email = |email: &str| email.split_once('@').is_some_and(|(user, host)| !user.is_empty() && !host.is_empty());
    contact(value, is_email, "blocked@example.com")
}

/// Reads a contact. It is sent within a quoted list whose separator is `;`.
fn contact(value: &SpannedTomlValue<'_>, has_form: impl Fn(&str) -> bool, example: &str) -> ValueResult<Name> {
    const MAX_REDRESS_CONTACT_BYTES: usize = 256;
    let text = text(value)?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\";\\".contains(&byte));
    if has_form(text) && is_plain && text.len() <= MAX_REDRESS_CONTACT_BYTES {
        return Ok(text.into());
    }
    let hint = format!("write it like \"{example}\", without spaces, quotes, backslashes or semicolons");
    problem(value, format!("{text:?} is not a valid contact"), hint)
}
