//! `[[deck]]` and `[[deck.rate]]`: call rates by destination.

use super::account::CURRENCY_SYNTAX;
use super::{Currency, Name, Rounding, ShortCalls};
use crate::breakout::DestinationName;
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    AMOUNT_SYNTAX, BOOLEAN_SYNTAX, NAME_SYNTAX, PER_MINUTE_PRICE_SYNTAX, PREFIX_SYNTAX, SECONDS_SYNTAX, TEXT_SYNTAX,
    TIMESTAMP_SYNTAX, ValueSyntax, keyword, name_of,
};
use crate::column::table::{flattened, implied, table, tables};
use crate::column::value::{one_prefix, whole, words};
use crate::digits::Prefix;
use crate::import_options::ImportProfile;
use crate::qualifier::{Jurisdiction, RateConditions, RateQualifier};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

table! {
    /// A rate deck: a list of per-minute rates by prefix. Large decks are usually
    /// [imported from a rate sheet](../billing/records-and-rates.md#rate-sheets).
    #[section(heading = "`[[deck]]`", child = rates())]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Deck {
        /// Unique deck name.
        name: Name = NAME_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// Currency of all rates in the deck.
        currency: Currency = CURRENCY_SYNTAX.required(),
        /// Makes this deck a list of [exceptions](#base-decks) over another deck in the same currency. Customers do not
        /// see it.
        #[serde(default)]
        base: Option<Name> = name_of("deck").optional().since(10).provider_only(),
        /// How durations and amounts are rounded.
        #[serde(default)]
        rounding: Rounding = flattened(),
        /// How to read the deck's rate sheets; up to 8. `tandem import rates` writes them. A document without this key
        /// keeps the stored profiles, and `import = []` deletes them. Customers do not see it.
        #[serde(default)]
        import: Option<Vec<ImportProfile>> = tables("import profiles")
            .at_most(ImportProfile::MAX_PER_DECK, "remove those of layouts that are no longer used")
            .optional()
            .unset("kept")
            .since(10)
            .provider_only(),
        /// The [reseller](../billing/resellers.md) that owns the deck. Only its customers can pay by it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<Name> = name_of("account").optional().since(29),
    }
}

table! {
    /// A rate is identified by its prefix, its effective date (`from`) and its [qualifiers](#rate-qualifiers):
    /// `origin`, `jurisdiction`, `band` and `surcharge`.
    #[section(heading = "`[[deck.rate]]`", order = &[
        "prefix", "rate", "first_rate", "connect_fee", "initial", "next", "from", "to", "closed", "destination",
    ])]
    #[check(check_rate)]
    #[derive(Clone, PartialEq, Debug, Deserialize)]
    pub struct Rate {
        /// The deck that the rate belongs to.
        deck: Name = implied(),
        /// Destination prefix.
        prefix: Prefix = PREFIX_SYNTAX.read_by(|value| one_prefix(value, "deck.rate")).required(),
        /// The conditions under which the rate applies.
        #[serde(default)]
        qualifier: RateQualifier = flattened().convert(RateQualifierFields::stored, RateQualifierFields::of),
        /// Per-minute rate. Optional if the prefix is `closed`.
        rate: Decimal = PER_MINUTE_PRICE_SYNTAX.or(Decimal::ZERO).always_exported().unset("required"),
        /// Per-minute rate of the initial increment, if it differs from `rate`.
        #[serde(default)]
        first_rate: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX.optional().since(10),
        /// Connection fee, charged once per call.
        connect_fee: Decimal = AMOUNT_SYNTAX.or(Decimal::ZERO).always_exported(),
        /// Initial billing increment (minimum billed duration).
        initial: u32 = SECONDS_SYNTAX.read_by(|value| whole(value, 0..=86_400)).or(1).always_exported(),
        /// Subsequent billing increment: billed = initial + ceil((duration − initial) / next) × next.
        next: u32 = SECONDS_SYNTAX.read_by(|value| whole(value, 1..=86_400)).or(1).always_exported(),
        /// Time at which the rate takes effect.
        from: Option<Wall> = TIMESTAMP_SYNTAX.optional(),
        /// Time at which the rate expires (exclusive).
        to: Option<Wall> = TIMESTAMP_SYNTAX.optional(),
        /// Blocks the destination. The longest prefix wins, so calls do not fall back to the rate of a shorter prefix.
        #[serde(default)]
        closed: bool = BOOLEAN_SYNTAX.or(false).since(5),
        /// Destination name, such as `"Ghana mobile"`.
        #[serde(default)]
        destination: DestinationName = ValueSyntax::text("text", |value| Ok(DestinationName::named(&words(value)?)))
            .or(DestinationName::default())
            .unset("none")
            .since(5),
        /// The grace period and the short-call surcharge.
        #[serde(default)]
        short_calls: ShortCalls = flattened(),
    }
}

/// Omits an unset `qualifier`, `first_rate` and `short_calls` in JSON, because millions of stored rates have none.
impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            deck,
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
        } = self;
        let is_positional = !serializer.is_human_readable();
        let mut row = serializer.serialize_struct("Rate", 13)?;
        row.serialize_field("deck", deck)?;
        row.serialize_field("prefix", prefix)?;
        if is_positional || !qualifier.is_none() {
            row.serialize_field("qualifier", qualifier)?;
        }
        row.serialize_field("rate", rate)?;
        if is_positional || first_rate.is_some() {
            row.serialize_field("first_rate", first_rate)?;
        }
        row.serialize_field("connect_fee", connect_fee)?;
        row.serialize_field("initial", initial)?;
        row.serialize_field("next", next)?;
        row.serialize_field("from", from)?;
        row.serialize_field("to", to)?;
        row.serialize_field("closed", closed)?;
        row.serialize_field("destination", destination)?;
        if is_positional || !short_calls.is_none() {
            row.serialize_field("short_calls", short_calls)?;
        }
        row.end()
    }
}

impl Rate {
    /// Returns the rate without its deck name.
    #[must_use]
    pub const fn price(&self) -> Price {
        let Self {
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
            deck: _,
        } = *self;
        Price {
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
        }
    }
}

/// A rate without its deck name, as used in lookups, blocks and imported lists.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Price {
    /// The destination prefix.
    pub prefix: Prefix,
    /// The conditions under which the rate applies.
    pub qualifier: RateQualifier,
    /// Price per minute.
    pub rate: Decimal,
    /// Price per minute of the initial increment, if it differs from `rate`.
    pub first_rate: Option<Decimal>,
    /// Charged once per call.
    pub connect_fee: Decimal,
    /// Initial billing increment: the minimum billed seconds.
    pub initial: u32,
    /// Subsequent billing increment in seconds; at least 1.
    pub next: u32,
    /// Start of validity (inclusive); `None` is unbounded.
    pub from: Option<Wall>,
    /// End of validity (exclusive); `None` is unbounded.
    pub to: Option<Wall>,
    /// The destination is blocked for selling and buying, even if a shorter prefix has a rate.
    pub closed: bool,
    /// The destination's name in the rate deck.
    pub destination: DestinationName,
    /// The grace period and the short-call surcharge.
    pub short_calls: ShortCalls,
}

impl Price {
    /// Whether `at` is within the rate's validity.
    #[must_use]
    pub fn is_in_effect(&self, at: Wall) -> bool {
        self.from.is_none_or(|from| from <= at) && self.to.is_none_or(|to| to > at)
    }

    /// This rate with a surcharge's `rate` and `connect_fee` added. The increments stay those of this rate.
    #[must_use]
    pub fn plus(&self, surcharge: &Self) -> Self {
        Self {
            rate: self.rate.saturating_add(surcharge.rate),
            first_rate: self.first_rate.map(|first| first.saturating_add(surcharge.rate)),
            connect_fee: self.connect_fee.saturating_add(surcharge.connect_fee),
            ..*self
        }
    }

    /// Converts to a rate of the given deck.
    #[must_use]
    pub fn of_deck(&self, deck: &Name) -> Rate {
        let Self {
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
        } = *self;
        Rate {
            deck: deck.clone(),
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
        }
    }
}

fn rates() -> FieldDeclaration<Vec<Rate>> {
    tables("rates").named("rate", "The deck's rates, written as `[[deck.rate]]`")
}

fn check_rate(row: &Rate, fields: &FieldReader<'_, '_>) {
    if !row.closed && !fields.has("rate") {
        fields.lacks("rate");
    }
    if row.from.zip(row.to).is_some_and(|(from, to)| to <= from) {
        fields.wrong("to", "`to` is not after `from`", "write a later time");
    }
}

table! {
    /// A [`RateQualifier`] as written.
    #[derive(Clone, PartialEq)]
    struct RateQualifierFields {
        /// Restricts the rate to callers in this zone, or to those whose caller ID is missing or invalid.
        origin: Option<Name> = name_of("zone").optional().label(r#"name of a zone, or `"invalid"`"#).since(10),
        /// Restricts the rate to North American calls of this jurisdiction.
        jurisdiction: Option<Jurisdiction> = keyword().optional().since(10),
        /// Restricts the rate to calls that start in this time band.
        band: Option<Name> = name_of("band").optional().since(10),
        /// Adds `rate` and `connect_fee` to the destination's rate, including its `first_rate`, instead of replacing
        /// it. The increments of that rate apply.
        surcharge: bool = BOOLEAN_SYNTAX.or(false).since(10),
    }
}

impl RateQualifierFields {
    fn stored(self, fields: &FieldReader<'_, '_>) -> Option<RateQualifier> {
        let Self { origin, jurisdiction, band, surcharge } = self;
        // A rate with an invalid qualifier must not be mistaken for a duplicate of the unqualified rate.
        let read = [("origin", origin.is_some()), ("jurisdiction", jurisdiction.is_some()), ("band", band.is_some())];
        if read.into_iter().any(|(key, is_read)| !is_read && fields.has(key)) {
            return None;
        }
        let of_rates = ["closed", "first_rate", "grace_seconds", "short_call_fee"];
        for key in of_rates.into_iter().filter(|key| surcharge && fields.is_set(key)) {
            fields.wrong(key, &format!("a surcharge cannot have `{key}`"), "write it in a rate without `surcharge`");
        }
        let conditions = RateConditions { origin: origin.as_deref(), jurisdiction, band: band.as_deref(), surcharge };
        RateQualifier::new(conditions)
            .inspect_err(|error| fields.wrong("origin", &error.to_string(), "merge some zones"))
            .ok()
    }

    fn of(stored: &RateQualifier) -> Self {
        let RateConditions { origin, jurisdiction, band, surcharge } = stored.conditions();
        Self { origin: origin.map(Name::from), jurisdiction, band: band.map(Name::from), surcharge }
    }
}
