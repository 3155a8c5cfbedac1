//! The kinds of single values that columns have, and the fields that hold one of them or a list.

use super::field::{Field, FieldValue};
use super::output::{RowOutput, masked_url, quote};
use super::value::{self, Value, ValueResult};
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

pub(crate) const NAME: Syntax<Name> = Syntax::text("name", value::name);
pub(crate) const TEXT: Syntax<Name> = Syntax::text("text", value::words).free_text();
/// Unlike [`TEXT`], it may be empty or long.
pub(crate) const STRING: Syntax<String> = Syntax::text("text", value::string).free_text();
pub(crate) const USERNAME: Syntax<Name> = TEXT.read_by(value::username);
pub(crate) const PASSWORD: Syntax<Name> = TEXT.secret();
pub(crate) const HOST: Syntax<Name> = Syntax::text("host, with optional port", value::host);
pub(crate) const URL: Syntax<Name> =
    Syntax::text("HTTP or HTTPS URL", value::http_url).format("uri").with_credentials();
pub(crate) const PHONE_NUMBER: Syntax<E164> = Syntax::text("phone number", value::e164).format("e164");
pub(crate) const PREFIX: Syntax<Prefix> = Syntax::text("prefix", value::prefix);
pub(crate) const PREFIXES: Syntax<Prefix> = PREFIX.called("prefixes");
pub(crate) const TECH_PREFIX: Syntax<String> = Syntax::text("digits", value::tech_prefix);
pub(crate) const COUNTRY: Syntax<Country> = Syntax::text("two letters", value::parsed).format("iso-3166-alpha-2");
pub(crate) const HOURS: Syntax<Hours> = Syntax::text("days, times and a time zone", super::hours::hours);
pub(crate) const TIME: Syntax<Wall> =
    Syntax::new("time", value::moment, |at| crate::time::show(*at)).format("date-time");
pub(crate) const DECIMAL: Syntax<Decimal> = Syntax::text("amount", value::price).format("decimal");
pub(crate) const AMOUNT: Syntax<Decimal> = DECIMAL.unit("currency units");
pub(crate) const SIGNED_AMOUNT: Syntax<Decimal> = AMOUNT.read_by(value::money);
pub(crate) const PER_MINUTE: Syntax<Decimal> = DECIMAL.called("amount per minute").unit("currency units per minute");
pub(crate) const FLAG: Syntax<bool> =
    Syntax { value: ValueType::new(JsonType::Boolean), ..Syntax::text("true or false", value::flag) };
pub(crate) const COUNT: Syntax<u32> = number(0..=u32::MAX);
pub(crate) const SECONDS: Syntax<u32> = seconds(0..=u32::MAX);
pub(crate) const CPS: Syntax<u32> = COUNT.called("calls per second").unit("calls per second");

/// How a value of type `T` is read, written and described.
pub(crate) struct Syntax<T> {
    noun: &'static str,
    value: ValueType,
    read: Parser<T>,
    /// Writes the value without quotes.
    show: fn(&T) -> String,
    /// Replaces the TOML value in diffs and API responses.
    mask: Option<fn(&T) -> String>,
}

enum Parser<T> {
    Plain(fn(&Value<'_>) -> ValueResult<T>),
    /// Needs the declared range or keywords.
    Limited(fn(&Value<'_>, &ValueType) -> ValueResult<T>),
}

/// A whole number, which the manual describes by its range alone.
pub(crate) const fn range<T: TryFrom<u32> + Display>(range: RangeInclusive<u32>) -> Syntax<T> {
    fn read<T: TryFrom<u32>>(value: &Value<'_>, of: &ValueType) -> ValueResult<T> {
        let number = value::whole(value, of.range.0..=of.range.1)?;
        T::try_from(number).or_else(|_| value::problem(value, format!("{number} is out of range"), "write less"))
    }
    let value = ValueType { range: (*range.start(), *range.end()), ..ValueType::new(JsonType::Integer) };
    Syntax { noun: "", value, read: Parser::Limited(read), show: T::to_string, mask: None }
}

pub(crate) const fn number<T: TryFrom<u32> + Display>(limits: RangeInclusive<u32>) -> Syntax<T> {
    range(limits).called("number")
}

pub(crate) const fn seconds(limits: RangeInclusive<u32>) -> Syntax<u32> {
    range(limits).called("seconds").unit("seconds")
}

/// Any keyword of an enum.
pub(crate) fn keyword<T: Keyword>() -> Syntax<T> {
    one_of(T::KEYWORDS)
}

/// One of these keywords of an enum.
pub(crate) fn one_of<T: Keyword>(keywords: &'static [&'static str]) -> Syntax<T> {
    let read = Parser::Limited(|value, of| value::word(value, T::of_keyword, of.keywords));
    let value = ValueType { keywords, ..ValueType::new(JsonType::Text) };
    Syntax { noun: "", value, read, show: |word| word.keyword().to_owned(), mask: None }
}

/// Any keyword of an enum that the manual explains elsewhere. `link` leads there.
pub(crate) fn linked_keyword<T: Keyword + Display>(link: &'static str) -> Syntax<T> {
    Syntax::text(link, |value| value::word(value, T::of_keyword, T::KEYWORDS))
}

/// The name of a row of another table. The console links to that row; `validate` must check that it exists.
pub(crate) const fn name_of(table: &'static str) -> Syntax<Name> {
    Syntax { value: ValueType { table: Some(table), ..NAME.value }, ..NAME }.refers(ReferenceKind::Table(table))
}

impl<T> Syntax<T> {
    /// A string. `noun` names the type in the manual.
    pub(crate) const fn new(
        noun: &'static str,
        read: fn(&Value<'_>) -> ValueResult<T>,
        show: fn(&T) -> String,
    ) -> Self {
        Self { noun, value: ValueType::new(JsonType::Text), read: Parser::Plain(read), show, mask: None }
    }

    /// Like [`Self::new`], for a value that is written as it is displayed.
    pub(crate) const fn text(noun: &'static str, read: fn(&Value<'_>) -> ValueResult<T>) -> Self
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
    pub(crate) const fn read_by(self, read: fn(&Value<'_>) -> ValueResult<T>) -> Self {
        Self { read: Parser::Plain(read), ..self }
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

    fn parse(&self, value: &Value<'_>) -> ValueResult<T> {
        match self.read {
            Parser::Plain(read) => read(value),
            Parser::Limited(read) => read(value, &self.value),
        }
    }
}

impl Syntax<Name> {
    /// A URL whose user name and password are secret.
    pub(crate) const fn with_credentials(mut self) -> Self {
        self.value.is_sensitive = true;
        self.masked_by(|url| quote(&masked_url(url)))
    }
}

impl<T: FieldValue> Syntax<T> {
    /// A field that is neither required nor has a default yet.
    pub(crate) fn field(self) -> Field<T> {
        let (show, mask) = (self.show, self.mask);
        Field::new(
            column(self.noun, self.value, false),
            Box::new(move |column, fields| fields.get(column.key, |value| self.parse(value))),
            Box::new(move |column, value, output| put(output, column, show(value), mask.map(|mask| mask(value)))),
        )
    }

    pub(crate) fn required(self) -> Field<T> {
        self.field().required()
    }

    pub(crate) fn optional(self) -> Field<Option<T>> {
        self.field().optional()
    }

    /// A field with a default.
    pub(crate) fn or(self, default: T) -> Field<T> {
        self.field().or(default)
    }

    /// A list, which is empty by default.
    pub(crate) fn list(self) -> Field<Vec<T>> {
        self.list_by(|syntax, list| value::list(list, |item| syntax.parse(item)))
    }

    /// Like [`Self::list`], but duplicates are an error.
    pub(crate) fn set(self) -> Field<Vec<T>>
    where
        T: Eq + Hash + Display,
    {
        self.list_by(|syntax, list| value::set(list, |item| syntax.parse(item)))
    }

    fn list_by(self, read: fn(&Self, &Value<'_>) -> ValueResult<Vec<T>>) -> Field<Vec<T>> {
        let (show, mask) = (self.show, self.mask);
        let field = Field::<Vec<T>>::new(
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

fn put(output: &mut RowOutput, column: &Column, text: String, masked: Option<String>) {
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
