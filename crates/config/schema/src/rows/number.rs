//! `[[number]]`: DIDs. `[[ported]]`: numbers ported to another network.

use super::{Location, Name, Recording, is_name};
use crate::column::CustomerRight;
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::output::TomlRowOutput;
use crate::column::syntax::{
    ANY_STRING_SYNTAX, BOOLEAN_SYNTAX, COUNT_SYNTAX, PHONE_NUMBER_SYNTAX, TEXT_SYNTAX, TIMESTAMP_SYNTAX, ValueSyntax,
    keyword, name_of, seconds,
};
use crate::column::table::{DeclaredTable, flattened, nested, table};
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text, words};
use crate::column::{ReferenceKind, TableDescription};
use crate::country::code_of;
use crate::digits::{E164, Prefix, serde_by_text};
use crate::routing_number::{ParseRoutingNumberError, RoutingNumber};
use primitives::clock::Wall;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Maximum length of a chain of DIDs that forward to each other.
pub const MAX_FORWARD_CHAIN: usize = 8;

/// Where calls to a DID are routed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Hash)]
pub enum Destination {
    /// To a trunk: its registered contacts, or else its gateways.
    Trunk(Name),
    /// To the contacts of a SIP user.
    User(Name),
    /// To the mailbox of a SIP user.
    Voicemail(Name),
    /// As if this number had been called.
    Number(E164),
    /// Through a routing plan.
    Plan(Name),
    /// To an announcement, which answers the call and ends it when it is over.
    Announcement(Name),
    /// To a WebSocket service, which exchanges audio with the caller.
    Stream(Name),
    /// To the members of a ring group.
    Group(Name),
    /// To a voice menu.
    Menu(Name),
    /// To a call queue.
    Queue(Name),
    /// To a conference room.
    Room(Name),
    /// The `to` of a DID that is not in service. It cannot be written.
    #[default]
    Unassigned,
}

impl Destination {
    const fn is_unassigned(&self) -> bool {
        matches!(self, Self::Unassigned)
    }
}

crate::keyword::words! {
    /// Where a DID is in its life cycle.
    NumberStatus {
        /// It takes calls, and its fees are charged.
        Active = "active",
        /// In stock.
        Free = "free",
        /// In stock, and held for an account.
        Reserved = "reserved",
        /// Still served by another carrier. Only calls from carriers reach it.
        PortingIn = "porting_in",
        /// Recently given up, so that its former callers do not reach a stranger.
        Quarantined = "quarantined",
        /// Served by another carrier.
        PortedOut = "ported_out",
    }
}

impl NumberStatus {
    /// Whether the DID takes everybody's calls, and counts for fees.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        matches!(self, Self::Active)
    }

    /// Whether the DID has a destination, and may be a caller ID.
    #[must_use]
    pub const fn in_service(self) -> bool {
        matches!(self, Self::Active | Self::PortingIn)
    }

    /// The status as part of a sentence, such as `ported out`.
    #[must_use]
    pub fn in_words(self) -> String {
        self.as_str().replace('_', " ")
    }
}

/// The text is not a valid destination.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a destination is `trunk:NAME`, `user:NAME`, `number:+…`, `plan:NAME`, `group:NAME`, `menu:NAME`, \
     `queue:NAME`, `room:NAME`, `voicemail:USER`, `announcement:NAME` or `stream:NAME`"
)]
pub struct ParseDestinationError;

impl FromStr for Destination {
    type Err = ParseDestinationError;

    fn from_str(text: &str) -> Result<Self, ParseDestinationError> {
        match text.split_once(':') {
            Some((_, "")) | None => Err(ParseDestinationError),
            Some(("trunk", name)) => Ok(Self::Trunk(name.into())),
            Some(("user", name)) => Ok(Self::User(name.into())),
            Some(("voicemail", name)) => Ok(Self::Voicemail(name.into())),
            Some(("plan", name)) => Ok(Self::Plan(name.into())),
            Some(("announcement", name)) => Ok(Self::Announcement(name.into())),
            Some(("stream", name)) => Ok(Self::Stream(name.into())),
            Some(("group", name)) => Ok(Self::Group(name.into())),
            Some(("menu", name)) => Ok(Self::Menu(name.into())),
            Some(("queue", name)) => Ok(Self::Queue(name.into())),
            Some(("room", name)) => Ok(Self::Room(name.into())),
            Some(("number", number)) => number.parse().map(Self::Number).map_err(|_| ParseDestinationError),
            Some(_) => Err(ParseDestinationError),
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trunk(name) => write!(f, "trunk:{name}"),
            Self::User(name) => write!(f, "user:{name}"),
            Self::Voicemail(name) => write!(f, "voicemail:{name}"),
            Self::Number(number) => write!(f, "number:{number}"),
            Self::Announcement(name) => write!(f, "announcement:{name}"),
            Self::Stream(name) => write!(f, "stream:{name}"),
            Self::Group(name) => write!(f, "group:{name}"),
            Self::Menu(name) => write!(f, "menu:{name}"),
            Self::Queue(name) => write!(f, "queue:{name}"),
            Self::Room(name) => write!(f, "room:{name}"),
            Self::Plan(name) => write!(f, "plan:{name}"),
            Self::Unassigned => Ok(()),
        }
    }
}

serde_by_text!(Destination, "a destination");

table! {
    /// A DID: a phone number hosted on this switch.
    #[section(heading = "`[[number]]`", order = &["number", "external_id", "to"])]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Number {
        /// The DID. Must be unique.
        number: E164 = PHONE_NUMBER_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// The account that owns the DID.
        account: Option<Name> = name_of("account").optional(),
        /// Destination of calls to the DID. A forwarding chain may contain at most 8 DIDs.
        #[serde(default, skip_serializing_if = "Destination::is_unassigned")]
        to: Destination = did_destination()
            .or(Destination::Unassigned)
            .required_if(is_in_service)
            .unset("required in service")
            .label(DESTINATION_FORMS),
        /// Fallback destination when `to` is unreachable or does not answer. `on_busy`, `on_no_answer` and
        /// `on_unreachable` take precedence.
        on_failure: Option<Destination> = did_destination().optional(),
        /// Fallbacks by failure reason.
        #[serde(default)]
        by_reason: Option<Box<FallbackDestinations>> = flattened().if_any_set(),
        /// Ring timeout for `to`, 30 by default if `on_no_answer` is set. For a group, a written value replaces the
        /// group's own.
        ring_seconds: Option<u32> = seconds(1..=3600).optional().customer_may_change(CustomerRight::Forwarding),
        /// The address as free text, for your own records. It is not sent with calls.
        emergency_address: Option<String> = ANY_STRING_SYNTAX.read_by(|value| Ok(words(value)?.to_string())).optional(),
        /// The address and callback number for emergency calls that present this DID, unless the
        /// [caller has its own](../routing/emergency.md#location).
        #[serde(default)]
        location: Option<Arc<Location>> =
            nested().optional().since(12).customer_may_change(CustomerRight::EmergencyAddress),
        /// How calls to this DID are recorded.
        #[serde(default)]
        recording: Option<Box<Recording>> =
            flattened().if_any_set().describe("record", "[Records](../media/recording.md) calls to this DID"),
        /// A `to` outside the account, such as a stream, that the customer has replaced and
        /// [may restore](resources.md#tokens-of-an-account). Tandem maintains it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        original_to: Option<Box<Destination>> = DESTINATION_SYNTAX.field().boxed().optional().since(17),
        /// Makes the DID a [block](../routing/numbers.md#did-blocks) that also has every longer number that begins
        /// with it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        open_length: bool = BOOLEAN_SYNTAX.or(false).since(18),
        /// A name such as "Reception" or "London", which the customer sees. Listings can filter by it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        label: Option<Name> = TEXT_SYNTAX.optional().since(19).customer_may_change(CustomerRight::Forwarding),
        /// Its place in the [life cycle](../routing/number-stock.md). Only `active` and `porting_in` are in service.
        #[serde(default, skip_serializing_if = "NumberStatus::is_active")]
        status: NumberStatus = keyword().or(NumberStatus::Active).since(19),
        /// When a reserved or quarantined DID becomes free.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        until: Option<Wall> = TIMESTAMP_SYNTAX.optional().since(19),
        /// The user or trunk that gets the DID's [texts](../partners/messages.md), wherever its calls go.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        texts_to: Option<Box<Destination>> =
            DESTINATION_SYNTAX.field().boxed().optional().since(21).customer_may_change(CustomerRight::Forwarding),
        /// Maximum concurrent calls to `to`, cluster-wide. Further callers find the DID busy. 0 means unlimited.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        channels: Option<u32> = COUNT_SYNTAX.optional().unset("`number_channels` of the account").since(26),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

fn is_in_service(fields: &FieldReader<'_, '_>) -> bool {
    fields.text("status").is_none_or(|word| NumberStatus::of_word(word).is_some_and(NumberStatus::in_service))
}

fn check(row: &Number, fields: &FieldReader<'_, '_>) {
    if let Some((what, hint)) = row.block_fault() {
        fields.wrong("open_length", what, hint);
    }
    if row.texts_to.as_deref().is_some_and(|to| !matches!(to, Destination::User(_) | Destination::Trunk(_))) {
        fields.wrong("texts_to", "only a user or a trunk can receive texts", "write \"user:NAME\" or \"trunk:NAME\"");
    }
    // An invalid status is reported already, and has been replaced by the default.
    if fields.text("status").is_some_and(|word| NumberStatus::of_word(word).is_none()) {
        return;
    }
    let is_reserved = row.status == NumberStatus::Reserved;
    if is_reserved && !fields.has("account") {
        fields.lacks("account");
    }
    let unwanted = [
        row.destinations().next().filter(|_| !row.in_service()).map(|(key, _)| key),
        (row.account.is_some() && !row.in_service() && !is_reserved).then_some("account"),
        (row.until.is_some() && !is_reserved && row.status != NumberStatus::Quarantined).then_some("until"),
    ];
    for key in unwanted.into_iter().flatten() {
        let what = format!("a number that is {} cannot have `{key}`", row.status.in_words());
        fields.wrong(key, &what, "remove it, or change `status`");
    }
}

impl Number {
    /// The fewest digits of a block's number. A shorter one would take the calls to a whole area.
    pub(crate) const MIN_BLOCK_DIGITS: usize = 6;

    /// A DID without an account, a destination or any other setting.
    #[must_use]
    pub const fn bare(number: E164, status: NumberStatus) -> Self {
        Self {
            number,
            external_id: None,
            account: None,
            to: Destination::Unassigned,
            on_failure: None,
            by_reason: None,
            ring_seconds: None,
            emergency_address: None,
            location: None,
            recording: None,
            original_to: None,
            open_length: false,
            label: None,
            status,
            until: None,
            texts_to: None,
            channels: None,
            writers: None,
        }
    }

    /// Whether the DID has a destination, and may be a caller ID.
    #[must_use]
    pub const fn in_service(&self) -> bool {
        self.status.in_service()
    }

    /// The name of the SIP user, if this is its stand-in. No DID in the tables has a destination while out of service.
    #[must_use]
    pub fn user(&self) -> Option<&Name> {
        if let (Destination::User(name), false) = (&self.to, self.in_service()) { Some(name) } else { None }
    }

    /// Whether the DID can be assigned to `account` from stock.
    #[must_use]
    pub fn is_available_to(&self, account: Option<&str>) -> bool {
        self.status == NumberStatus::Free
            || (self.status == NumberStatus::Reserved && self.account.as_deref() == account)
    }

    /// Why the DID cannot have `open_length`, and how to fix that.
    #[must_use]
    pub fn block_fault(&self) -> Option<(&'static str, &'static str)> {
        (self.open_length && self.number.digits().len() < Self::MIN_BLOCK_DIGITS)
            .then_some(("the number of a block needs at least 6 digits", "write all digits that its numbers share"))
    }

    /// Whether `number` is this DID, or lies in its block.
    #[must_use]
    pub fn covers(&self, number: E164) -> bool {
        self.number == number || (self.open_length && self.number.digits().begins(number.digits()))
    }

    /// The number under which a call to `called` reaches this DID: `called` within a block, and otherwise its own.
    #[must_use]
    pub fn reached_as(&self, called: Option<E164>) -> E164 {
        called.filter(|called| self.covers(*called)).unwrap_or(self.number)
    }

    /// The DID's destination and its fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let by_reason = self.by_reason.as_deref();
        let all = [
            ("to", Some(&self.to).filter(|to| !to.is_unassigned())),
            ("on_failure", self.on_failure.as_ref()),
            ("texts_to", self.texts_to.as_deref()),
            ("on_busy", by_reason.and_then(|by| by.busy.as_ref())),
            ("on_no_answer", by_reason.and_then(|by| by.no_answer.as_ref())),
            ("on_unreachable", by_reason.and_then(|by| by.unreachable.as_ref())),
        ];
        all.into_iter().filter_map(|(key, to)| Some((key, to?)))
    }
}

table! {
    /// Fallback destinations by the reason that `to` failed. Few DIDs have any.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct FallbackDestinations {
        /// Forwarding destination when `to` is busy, declines the call, or has
        /// [no channel free](../routing/forwarding.md#full-and-misconfigured-customers).
        busy: Option<Destination> = did_destination().optional().key("on_busy").since(4),
        /// Forwarding destination when `to` rings but does not answer.
        no_answer: Option<Destination> = did_destination().optional().key("on_no_answer").since(4),
        /// Forwarding destination when `to` is not registered, is unreachable, or refuses Tandem itself.
        unreachable: Option<Destination> = did_destination().optional().key("on_unreachable").since(4),
    }
}

table! {
    /// Number portability data for a number that has moved to another network. These rows are usually
    /// [imported](commands.md#tandem-import-ported).
    #[section(heading = "`[[ported]]`")]
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Ported {
        /// The ported number.
        number: E164 = PHONE_NUMBER_SYNTAX.required(),
        /// The [routing number](../routing/numbers.md#routing-numbers): a location routing number (LRN) such as
        /// `"+13035550100"`, or a network code such as `"D123"`.
        lrn: RoutingNumber = routing_number().required(),
    }
}

table! {
    /// A number on the do-not-originate (DNO) list. Calls that present it are [blocked](../routing/call-blocking.md).
    /// These rows are usually [imported](commands.md#tandem-import-dno).
    #[section(heading = "`[[dno]]`", since = 12)]
    #[derive(Clone, PartialEq)]
    struct Dno {
        /// A number that never places calls.
        number: E164 = PHONE_NUMBER_SYNTAX.required(),
    }
}

pub(super) const DESTINATION_SYNTAX: ValueSyntax<Destination> =
    ValueSyntax::text("destination", destination).refers(ReferenceKind::Destination);
const DESTINATION_FORMS: &str = concat!(
    r#"`"trunk:NAME"`, `"user:NAME"`, `"number:+…"`, `"plan:NAME"`, `"group:NAME"`, "#,
    r#"`"menu:NAME"`, `"queue:NAME"`, `"room:NAME"`, `"voicemail:USER"`, `"stream:NAME"` or `"announcement:NAME"`"#
);

impl Ported {
    /// The routing number with `+` and its country code.
    #[must_use]
    pub fn global(self) -> String {
        if self.lrn.is_national() { format!("+{}{}", self.country_code(), self.lrn) } else { self.lrn.to_string() }
    }

    /// The country code of the number; empty for a non-geographic one.
    #[must_use]
    pub fn country_code(self) -> Prefix {
        code_of(self.number.digits()).unwrap_or_default()
    }

    /// The digits of the routing number that routes and blocklists match. They end before an `A` or `B`; see
    /// [`Prefix::of_route`].
    #[must_use]
    pub fn route_digits(self) -> Prefix {
        let of_code =
            || Prefix::of_route(self.global().split(['A', 'B']).next().unwrap_or_default()).unwrap_or_default();
        self.lrn.as_lrn().map_or_else(of_code, E164::digits)
    }
}

fn routing_number() -> FieldDeclaration<RoutingNumber> {
    /// In TOML, a network code has a letter, or a digit directly after its quote.
    const PORTING_CODE_TOML_MARKERS: [&str; 16] =
        ["A", "B", "C", "D", "E", "F", "\"0", "\"1", "\"2", "\"3", "\"4", "\"5", "\"6", "\"7", "\"8", "\"9"];
    fn read(value: &SpannedTomlValue<'_>) -> ValueResult<RoutingNumber> {
        let text = text(value)?;
        match crate::phone::read(text).map(RoutingNumber::from).or_else(|| text.parse().ok()) {
            Some(number) => Ok(number),
            None => problem(value, format!("{text:?} is not a routing number"), ParseRoutingNumberError),
        }
    }
    PORTING_CODE_TOML_MARKERS
        .into_iter()
        .fold(ValueSyntax::text("routing number", read).field(), |field, part| field.value_since(part, 18))
}

fn did_destination() -> FieldDeclaration<Destination> {
    DESTINATION_SYNTAX
        .called("same as `to`")
        .field()
        .value_since("announcement:", 10)
        .customer_may_change(CustomerRight::Forwarding)
}

/// A destination such as `trunk:acme-pbx`. A space after the colon is allowed.
pub(super) fn destination(value: &SpannedTomlValue<'_>) -> ValueResult<Destination> {
    let text = text(value)?;
    let bare: String = text.split_whitespace().collect();
    if let Some(number) = bare.strip_prefix("number:").and_then(crate::phone::read).map(crate::phone::normalised) {
        return Ok(Destination::Number(number));
    }
    match bare.parse() {
        Ok(destination) => Ok(destination),
        Err(_) if is_name(&bare) => {
            let hint = format!("write \"trunk:{bare}\", or \"user:{bare}\" if it is a phone");
            problem(value, format!("{text:?} does not specify the type of destination"), hint)
        }
        Err(_) if bare.starts_with("number:") => {
            let hint = "write it with `+` and the country code, such as \"number:+442071230000\"";
            problem(value, format!("{text:?} does not contain an E.164 number"), hint)
        }
        Err(error) => problem(value, format!("{text:?} cannot be read"), error),
    }
}

/// A row of the DNO list is stored as its number alone.
impl DeclaredTable for E164 {
    fn section() -> &'static TableDescription {
        Dno::section()
    }

    fn read(fields: &mut FieldReader<'_, '_>) -> Option<Self> {
        Dno::read(fields).map(|row| row.number)
    }

    fn write(&self, output: &mut TomlRowOutput) {
        Dno { number: *self }.write(output);
    }
}
