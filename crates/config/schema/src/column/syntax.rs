//! The kinds of single values that columns have, and the fields that hold one of them or a list.

use super::field::{FieldDeclaration, FieldValue};
use super::output::{TomlRowOutput, masked_url, quote};
use super::value::{self, SpannedTomlValue, ValueResult};
use super::{Column, JsonType, ReferenceKind, ValueType};
use crate::country::Country;
use crate::digits::{E164, Prefix};
use crate::hours::Hours;
use crate::keyword::{Keyword, Name};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use std::fmt::Display;
use std::hash::Hash;
use std::ops::RangeInclusive;

pub(crate) const NAME_SYNTAX: ValueSyntax<Name> = ValueSyntax::text("name", value::name);
pub(crate) const TEXT_SYNTAX: ValueSyntax<Name> = ValueSyntax::text("text", value::words).free_text();
/// Unlike [`TEXT_SYNTAX`], it may be empty or long.
pub(crate) const ANY_STRING_SYNTAX: ValueSyntax<String> = ValueSyntax::text("text", value::string).free_text();
pub(crate) const USERNAME_SYNTAX: ValueSyntax<Name> = TEXT_SYNTAX.read_by(value::username);
pub(crate) const PASSWORD_SYNTAX: ValueSyntax<Name> = TEXT_SYNTAX.secret();
pub(crate) const HOST_SYNTAX: ValueSyntax<Name> = ValueSyntax::text("host, with optional port", value::host);
pub(crate) const URL_SYNTAX: ValueSyntax<Name> =
    ValueSyntax::text("HTTP or HTTPS URL", value::http_url).format("uri").with_credentials();
pub(crate) const PHONE_NUMBER_SYNTAX: ValueSyntax<E164> = ValueSyntax::text("phone number", value::e164).format("e164");
pub(crate) const PREFIX_SYNTAX: ValueSyntax<Prefix> = ValueSyntax::text("prefix", value::prefix);
pub(crate) const PREFIX_LIST_SYNTAX: ValueSyntax<Prefix> = PREFIX_SYNTAX.called("prefixes");
pub(crate) const TECH_PREFIX_SYNTAX: ValueSyntax<String> = ValueSyntax::text("digits", value::tech_prefix);
pub(crate) const COUNTRY_SYNTAX: ValueSyntax<Country> =
    ValueSyntax::text("two letters", value::parsed).format("iso-3166-alpha-2");
pub(crate) const OPENING_HOURS_SYNTAX: ValueSyntax<Hours> =
    ValueSyntax::text("days, times and a time zone", super::hours::hours);
pub(crate) const TIMESTAMP_SYNTAX: ValueSyntax<Wall> =
    ValueSyntax::new("time", value::moment, |at| crate::time::show(*at)).format("date-time");
pub(crate) const DECIMAL_SYNTAX: ValueSyntax<Decimal> = ValueSyntax::text("amount", value::price).format("decimal");
pub(crate) const AMOUNT_SYNTAX: ValueSyntax<Decimal> = DECIMAL_SYNTAX.unit("currency units");
pub(crate) const SIGNED_AMOUNT_SYNTAX: ValueSyntax<Decimal> = AMOUNT_SYNTAX.read_by(value::money);
pub(crate) const PER_MINUTE_PRICE_SYNTAX: ValueSyntax<Decimal> =
    DECIMAL_SYNTAX.called("amount per minute").unit("currency units per minute");
pub(crate) const BOOLEAN_SYNTAX: ValueSyntax<bool> =
    ValueSyntax { value: ValueType::new(JsonType::Boolean), ..ValueSyntax::text("true or false", value::flag) };
pub(crate) const COUNT_SYNTAX: ValueSyntax<u32> = number(0..=u32::MAX);
pub(crate) const SECONDS_SYNTAX: ValueSyntax<u32> = seconds(0..=u32::MAX);
pub(crate) const CPS_SYNTAX: ValueSyntax<u32> = COUNT_SYNTAX.called("calls per second").unit("calls per second");

/// How a value of type `T` is read, written and described.
pub(crate) struct ValueSyntax<T> {
    noun: &'static str,
    value: ValueType,
    read: ValueParser<T>,
    /// Writes the value without quotes.
    show: fn(&T) -> String,
    /// Replaces the TOML value in diffs and API responses.
    mask: Option<fn(&T) -> String>,
}

enum ValueParser<T> {
    Plain(fn(&SpannedTomlValue<'_>) -> ValueResult<T>),
    /// Needs the declared range or keywords.
    Limited(fn(&SpannedTomlValue<'_>, &ValueType) -> ValueResult<T>),
}

/// A whole number, which the manual describes by its range alone.
pub(crate) const fn range<T: TryFrom<u32> + Display>(range: RangeInclusive<u32>) -> ValueSyntax<T> {
    fn read<T: TryFrom<u32>>(value: &SpannedTomlValue<'_>, of: &ValueType) -> ValueResult<T> {
        let number = value::whole(value, of.range.0..=of.range.1)?;
        T::try_from(number).or_else(|_| value::problem(value, format!("{number} is out of range"), "write less"))
    }
    let value = ValueType { range: (*range.start(), *range.end()), ..ValueType::new(JsonType::Integer) };
    ValueSyntax { noun: "", value, read: ValueParser::Limited(read), show: T::to_string, mask: None }
}

pub(crate) const fn number<T: TryFrom<u32> + Display>(limits: RangeInclusive<u32>) -> ValueSyntax<T> {
    range(limits).called("number")
}

pub(crate) const fn seconds(limits: RangeInclusive<u32>) -> ValueSyntax<u32> {
    range(limits).called("seconds").unit("seconds")
}

/// Any keyword of an enum.
pub(crate) fn keyword<T: Keyword>() -> ValueSyntax<T> {
    one_of(T::KEYWORDS)
}

/// One of these keywords of an enum.
pub(crate) fn one_of<T: Keyword>(keywords: &'static [&'static str]) -> ValueSyntax<T> {
    let read = ValueParser::Limited(|value, of| value::word(value, T::of_keyword, of.keywords));
    let value = ValueType { keywords, ..ValueType::new(JsonType::Text) };
    ValueSyntax { noun: "", value, read, show: |word| word.keyword().to_owned(), mask: None }
}

/// Any keyword of an enum that the manual explains elsewhere. `link` leads there.
pub(crate) fn linked_keyword<T: Keyword + Display>(link: &'static str) -> ValueSyntax<T> {
    ValueSyntax::text(link, |value| value::word(value, T::of_keyword, T::KEYWORDS))
}

/// The name of a row of another table. The console links to that row; `validate` must check that it exists.
pub(crate) const fn name_of(table: &'static str) -> ValueSyntax<Name> {
    ValueSyntax { value: ValueType { table: Some(table), ..NAME_SYNTAX.value }, ..NAME_SYNTAX }
        .refers(ReferenceKind::Table(table))
}

impl<T> ValueSyntax<T> {
    /// A string. `noun` names the type in the manual.
    pub(crate) const fn new(
        noun: &'static str,
        read: fn(&SpannedTomlValue<'_>) -> ValueResult<T>,
        show: fn(&T) -> String,
    ) -> Self {
        Self { noun, value: ValueType::new(JsonType::Text), read: ValueParser::Plain(read), show, mask: None }
    }

    /// Like [`Self::new`], for a value that is written as it is displayed.
    pub(crate) const fn text(noun: &'static str, read: fn(&SpannedTomlValue<'_>) -> ValueResult<T>) -> Self
    where
        T: Display,
    {
        Self::new(noun, read, T::to_string)
    }

    /// Renames the type in the manual.
    pub(crate) const fn called(self, noun: &'static str) -> Self {
        Self { noun, ..self }
    }

    /// Replaces the parser, and keeps the description.
    pub(crate) const fn read_by(self, read: fn(&SpannedTomlValue<'_>) -> ValueResult<T>) -> Self {
        Self { read: ValueParser::Plain(read), ..self }
    }

    /// The value names another row, which must not be another account's.
    pub(crate) const fn refers(mut self, how: ReferenceKind) -> Self {
        self.value.refers = Some(how);
        self
    }

    /// Sets the JSON Schema format.
    pub(crate) const fn format(mut self, format: &'static str) -> Self {
        self.value.format = Some(format);
        self
    }

    pub(crate) const fn unit(mut self, unit: &'static str) -> Self {
        self.value.unit = Some(unit);
        self
    }

    pub(crate) const fn free_text(mut self) -> Self {
        self.value.is_free_text = true;
        self
    }

    /// Diffs show `mask` instead of the value. The API omits a mask that is not TOML.
    pub(crate) const fn masked_by(self, mask: fn(&T) -> String) -> Self {
        Self { mask: Some(mask), ..self }
    }

    /// The value is never shown, and the table is encrypted on disk.
    pub(crate) const fn secret(mut self) -> Self {
        (self.value.is_secret, self.value.is_sensitive) = (true, true);
        self.masked_by(|_| quote("***"))
    }

    fn parse(&self, value: &SpannedTomlValue<'_>) -> ValueResult<T> {
        match self.read {
            ValueParser::Plain(read) => read(value),
            ValueParser::Limited(read) => read(value, &self.value),
        }
    }
}

impl ValueSyntax<Name> {
    /// A URL whose user name and password are secret.
    pub(crate) const fn with_credentials(mut self) -> Self {
        self.value.is_sensitive = true;
        self.masked_by(|url| quote(&masked_url(url)))
    }
}

impl<T: FieldValue> ValueSyntax<T> {
    /// A field that is neither required nor has a default yet.
    pub(crate) fn field(self) -> FieldDeclaration<T> {
        let (show, mask) = (self.show, self.mask);
        FieldDeclaration::new(
            column(self.noun, self.value, false),
            Box::new(move |column, fields| fields.get(column.key, |value| self.parse(value))),
            Box::new(move |column, value, output| put(output, column, show(value), mask.map(|mask| mask(value)))),
        )
    }

    pub(crate) fn required(self) -> FieldDeclaration<T> {
        self.field().required()
    }

    pub(crate) fn optional(self) -> FieldDeclaration<Option<T>> {
        self.field().optional()
    }

    /// A field with a default.
    pub(crate) fn or(self, default: T) -> FieldDeclaration<T> {
        self.field().or(default)
    }

    /// A list, which is empty by default.
    pub(crate) fn list(self) -> FieldDeclaration<Vec<T>> {
        self.list_by(|syntax, list| value::list(list, |item| syntax.parse(item)))
    }

    /// Like [`Self::list`], but duplicates are an error.
    pub(crate) fn set(self) -> FieldDeclaration<Vec<T>>
    where
        T: Eq + Hash + Display,
    {
        self.list_by(|syntax, list| value::set(list, |item| syntax.parse(item)))
    }

    fn list_by(self, read: fn(&Self, &SpannedTomlValue<'_>) -> ValueResult<Vec<T>>) -> FieldDeclaration<Vec<T>> {
        let (show, mask) = (self.show, self.mask);
        let field = FieldDeclaration::<Vec<T>>::new(
            column(self.noun, self.value, true),
            Box::new(move |column, fields| fields.get(column.key, |list| read(&self, list))),
            Box::new(move |column, items, output| {
                let start = output.entries.len();
                for item in items {
                    put(output, column, show(item), mask.map(|mask| mask(item)));
                }
                output.put_list(column, start);
            }),
        );
        field.or(Vec::new())
    }
}

fn put(output: &mut TomlRowOutput, column: &Column, text: String, masked: Option<String>) {
    output.references.extend(column.value.refers.map(|how| (column.key.into(), how, text.clone())));
    output.put(column, if matches!(column.kind(), JsonType::Text) { quote(&text) } else { text }, masked);
}

fn column(noun: &str, value: ValueType, is_list: bool) -> Column {
    let words: Vec<String> = value.keywords.iter().map(|word| format!("`\"{word}\"`")).collect();
    let label = match (words.split_last(), value.table, value.range) {
        (Some((last, others)), ..) if !is_list => format!("{} or {last}", others.join(", ")),
        (Some(_), ..) => words.join(", "),
        (_, Some(table), _) if table.starts_with(['a', 'e', 'i', 'o']) => format!("name of an {table}"),
        (_, Some(table), _) => format!("name of a {table}"),
        (.., (0, u32::MAX)) => noun.to_owned(),
        (.., (low, high)) if noun.is_empty() => format!("{low} to {high}"),
        (.., (0, high)) if value.unit.is_some() => format!("{noun}, up to {high}"),
        (.., (low, high)) => format!("{noun}, {low} to {high}"),
    };
    Column { is_list, ..Column::new(value, label) }
}
