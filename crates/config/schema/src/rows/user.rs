//! `[[user]]`: a SIP user.

use super::Device;
use super::number::{Number, NumberStatus};
use super::password::{Password, check_digest};
use super::{Destination, Extension, Forwarding, Location, Name, Numbering, Recording, Srtp, UserMedia, Voicemail};
use crate::column::CustomerRight;
use crate::column::ReferenceKind;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    COUNT_SYNTAX, COUNTRY_SYNTAX, PER_MINUTE_PRICE_SYNTAX, PHONE_NUMBER_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword,
    name_of,
};
use crate::column::table::{distinct_tables, flattened, nested, table};
use crate::column::value::{SpannedTomlValue, ValueResult, name, parsed, problem, text, words};
use crate::country::Country;
use crate::digits::E164;
use primitives::secret::{DigestAlgorithm, Ha1};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

table! {
    /// A SIP user: the credentials with which a phone registers and places calls. Deleting the user or changing its
    /// password ends its registrations.
    #[section(heading = "`[[user]]`", order = &[
        "name", "external_id", "account", "password", "ha1",
    ], export_order = &[
        "name", "external_id", "account", "realm", "password", "ha1", "ha1_sha256", "digest", "caller", "plan",
        "extension",
    ])]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct User {
        /// Unique user name. Without its [domain](#sip-domains), it is also the digest user name and the user part of
        /// the SIP address.
        name: Name = ValueSyntax::text("name, or `NAME@DOMAIN`", user_name).required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// The digest realm with which the password of a user in a SIP domain was hashed; `None` if the password was
        /// given as a hash.
        #[serde(default)]
        realm: Option<Name> = flattened().convert(UserRealmField::stored, UserRealmField::of).optional(),
        /// The user's account. Users of the same account can call each other by name.
        account: Option<Name> = name_of("account").optional(),
        /// The password, hashed with the realm of its domain, or else [`crate::DEFAULT_REALM`].
        ha1: Ha1 = flattened()
            .convert(hashed, Password::of)
            .describe("password", "Digest password. Either this or `ha1` is required. Only its hashes are stored")
            .describe(
                "ha1",
                "Alternative to `password`: the MD5 hash of `name:realm:password`. The realm is `tandem` for a name \
                 without a domain",
            ),
        /// Digest algorithm used in challenges, and the weakest one accepted. See
        /// [Authentication](../partners/connect.md#authentication).
        #[serde(default)]
        digest: DigestAlgorithm = keyword().or(DigestAlgorithm::Md5).since(4),
        /// The user's caller ID. The user may also present any other DID of its account.
        caller: Option<E164> = PHONE_NUMBER_SYNTAX.refers(ReferenceKind::CallerId).optional().customer_may_change(CustomerRight::Phones),
        /// Routing plan for the user's calls. Defaults to the account's plan.
        plan: Option<Name> = name_of("plan").optional().provider_only(),
        /// Maximum concurrent outbound calls, counted separately on each node. 0 means unlimited. This limits the
        /// damage from a stolen password.
        #[serde(default = "channels")]
        channels: u32 = COUNT_SYNTAX.or(User::DEFAULT_CHANNELS).since(4),
        /// [SRTP policy](../partners/encryption.md) for the user's calls.
        #[serde(default)]
        srtp: Srtp = keyword().or(Srtp::Off).since(6),
        /// The user's extension number within the account, such as `"101"`.
        #[serde(default)]
        extension: Option<Extension> =
            EXTENSION_SYNTAX.optional().since(4).customer_may_change(CustomerRight::Phones),
        /// The user's dial plan and number formats.
        #[serde(default)]
        numbering: Option<Box<Numbering>> = nested().if_any_set().since(4),
        /// The address and callback number for the user's emergency calls. Defaults to that of the DID that it
        /// presents.
        #[serde(default)]
        location: Option<Arc<Location>> =
            nested().optional().since(12).customer_may_change(CustomerRight::EmergencyAddress),
        /// How the user's calls are recorded.
        #[serde(default)]
        recording: Option<Box<Recording>> = flattened()
            .if_any_set()
            .describe("record", "[Records](../media/recording.md) the user's calls, in both directions"),
        /// Narrows the [countries](../billing/fraud.md#allowed-countries-and-maximum-rate) of its account.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        countries: Vec<Country> =
            COUNTRY_SYNTAX.called("countries").set().unset("all").since(19).customer_may_change(CustomerRight::Countries),
        /// Lowers the `max_rate` of its account.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max_rate: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX.optional().since(19),
        /// The user's mailbox.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        voicemail: Option<Box<Voicemail>> = flattened().convert(Voicemail::stored, |it| Voicemail::clone(it)).optional(),
        /// Where the user's calls are forwarded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        forwarding: Option<Box<Forwarding>> = flattened().if_any_set(),
        /// The user's codecs and media services.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        media: Option<Box<UserMedia>> = flattened().if_any_set(),
        /// Up to ten phones and apps with their own passwords. The API removes them when `password` changes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        devices: Vec<Device> = distinct_tables("devices", Device::check_name)
            .key("device")
            .at_most(10, "remove a device that is no longer used")
            .unset("none")
            .since(21)
            .customer_may_change(CustomerRight::Passwords),
        /// Maximum concurrent calls in both directions together, cluster-wide. 1 makes the user a single line, and 0
        /// means unlimited.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        line_channels: Option<u32> = COUNT_SYNTAX.optional().unset("that of the account").since(26),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Number {
    /// The stand-in DID on whose terms a SIP user forwards a call, under `number`. It is not in the tables.
    #[must_use]
    pub fn of_user(user: &User, number: E164) -> Self {
        let (account, to) = (user.account.clone(), Destination::User(user.name.clone()));
        Self { account, to, ..Self::bare(number, NumberStatus::Reserved) }
    }
}

impl User {
    /// The default limit on a user's concurrent calls: more than one phone needs, but low enough to limit fraud with a
    /// stolen password.
    pub const DEFAULT_CHANNELS: u32 = 10;

    /// Its own password, and then those of its devices.
    pub fn secrets(&self) -> impl Iterator<Item = &Ha1> {
        std::iter::once(&self.ha1).chain(self.devices.iter().map(|device| &device.ha1))
    }

    /// Whether it has allowed countries or a maximum rate of its own.
    #[must_use]
    #[inline]
    pub const fn is_restricted(&self) -> bool {
        !self.countries.is_empty() || self.max_rate.is_some()
    }

    /// The destinations to which it forwards calls, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        self.forwarding.iter().flat_map(|forwarding| forwarding.destinations())
    }

    /// The digest user name and the user part of the SIP address.
    #[must_use]
    pub fn login(&self) -> &str {
        split_user(&self.name).0
    }

    /// The SIP domain, if the name has one.
    #[must_use]
    pub fn domain(&self) -> Option<&str> {
        split_user(&self.name).1
    }
}

/// The default `channels` limit, for rows stored before this column existed.
const fn channels() -> u32 {
    User::DEFAULT_CHANNELS
}

/// Splits a user's name into login and SIP domain.
pub fn split_user(name: &str) -> (&str, Option<&str>) {
    name.split_once('@').map_or((name, None), |(login, domain)| (login, Some(domain)))
}

/// Whether `text` is a lowercase host name that can be a SIP domain.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let has_labels = text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_plain));
    has_labels && text.len() <= 128 && text.contains(char::is_alphabetic)
}

/// Whether `text` is a valid user name with a SIP domain.
pub fn is_domain_user(text: &str) -> bool {
    matches!(split_user(text), (login, Some(domain)) if super::is_name(login) && is_domain(domain))
}

table! {
    /// A user's realm as written. With a password, it defaults to the user's SIP domain.
    #[derive(Clone, PartialEq)]
    struct UserRealmField {
        /// The realm to hash `password` for. Needed in TOML only if the account's `realm` differs from its domain.
        realm: Option<Name> = TEXT_SYNTAX.read_by(realm).optional(),
    }
}

impl UserRealmField {
    fn stored(self, fields: &FieldReader<'_, '_>) -> Option<Name> {
        self.realm.or_else(|| split_user(fields.text("name")?).1.filter(|_| fields.has("password")).map(Name::from))
    }

    fn of(stored: &Name) -> Self {
        Self { realm: Some(stored.clone()) }
    }
}

fn hashed(password: Password, fields: &FieldReader<'_, '_>) -> Option<Ha1> {
    let (login, domain) = fields.text("name").map(split_user).unzip();
    let ha1 = password.hashed(login, fields.text("realm").or(domain.flatten()).unwrap_or(crate::DEFAULT_REALM), fields);
    if !fields.has("password") && !fields.has("ha1") {
        fields.misses("password");
        fields.wrong("name", "the row has neither `password` nor `ha1`", "write `password = \"…\"`");
    }
    ha1
}

fn check(row: &User, fields: &FieldReader<'_, '_>) {
    if row.realm.is_some() && row.domain().is_none() {
        fields.wrong("realm", "`realm` is for users in a SIP domain", "write `name` as \"NAME@DOMAIN\"");
    }
    check_digest(Some(&row.ha1), row.digest, fields);
}

/// A column that names a user.
pub(super) const USER_REFERENCE_SYNTAX: ValueSyntax<Name> = name_of("user").read_by(user_name);

/// A user's name, with or without a SIP domain.
fn user_name(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    if is_domain_user(text) {
        return Ok(text.into());
    }
    let lowered = text.split_once('@').map(|(login, domain)| format!("{login}@{}", domain.to_ascii_lowercase()));
    let Some(lowered) = lowered.filter(|lowered| is_domain_user(lowered)) else { return name(value) };
    let what = format!("the SIP domain in {text:?} is not in lower case");
    problem(value, what, format!("write {lowered:?}"))
}

/// Reads a digest realm. A realm is sent in a quoted string, where many phones do not handle escapes.
pub(super) fn realm(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = words(value)?;
    if !text.contains(['"', '\\']) {
        return Ok(text);
    }
    problem(value, "the realm contains a quote or backslash", "remove it")
}

/// A single extension, as opposed to a range.
pub(super) const EXTENSION_SYNTAX: ValueSyntax<Extension> = ValueSyntax::text("digits", extension);

fn extension(value: &SpannedTomlValue<'_>) -> ValueResult<Extension> {
    let extension: Extension = parsed(value)?;
    if extension.as_str().contains('x') {
        let what = format!("\"{extension}\" is a range, but this row has a single extension");
        return problem(value, what, "write the digits of one number");
    }
    Ok(extension)
}
