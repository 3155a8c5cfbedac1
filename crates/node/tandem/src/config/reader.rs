//! Deserialises the sections of node.toml, and reports errors by section, key and value.
//!
//! serde's messages are written for programmers, so a custom deserializer tracks each value's position and explains
//! what was expected. Parsing continues after an error, so that all errors are reported.

use super::expected_values::{PORT_PLACEHOLDER, article, is_of_library, unfit, usual_port};
use schema::document::{meant, nearest};
use serde::de::value::StrDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, Expected, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;
use std::fmt::{self, Display};
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

/// Maximum errors reported per section.
const MAX_CONFIG_SECTION_ERRORS: usize = 20;

/// A byte offset and an error message.
pub(super) type ErrorMessageAtOffset = (usize, String);

/// The sections of a file.
pub(super) struct ConfigSectionReader<'t, 'i> {
    tables: &'t DeTable<'i>,
    asked: Vec<&'static str>,
    /// Missing required sections, each with an example.
    missing: Vec<(&'static str, &'static str)>,
    messages: Vec<ErrorMessageAtOffset>,
}

impl<'t, 'i> ConfigSectionReader<'t, 'i> {
    pub(super) const fn new(tables: &'t DeTable<'i>) -> Self {
        Self { tables, asked: Vec::new(), missing: Vec::new(), messages: Vec::new() }
    }

    /// Reads a required section.
    pub(super) fn need<T: DeserializeOwned>(&mut self, name: &'static str, example: &'static str) -> Option<T> {
        if self.tables.get(name).is_none() {
            self.missing.push((name, example));
        }
        self.get(name)
    }

    /// Reads an optional section.
    pub(super) fn get<T: DeserializeOwned>(&mut self, name: &'static str) -> Option<T> {
        self.asked.push(name);
        let tables = self.tables;
        let section = tables.get(name)?;
        let Some(table) = section.get_ref().as_table() else {
            let what = format!("`{name}` is {}, not a section; write [{name}]", article(section.get_ref()));
            self.messages.push((section.span().start, what));
            return None;
        };
        let (mut passed, mut is_misspelt) = (Vec::<String>::new(), false);
        loop {
            let keys = TomlTableAccess::of(table, &passed);
            match T::deserialize(TomlTableDeserializer(keys)) {
                Ok(read) if passed.is_empty() => return Some(read),
                Ok(_) => return None,
                Err(error) => {
                    let key = error.keys.last().cloned();
                    // Do not report a key as missing if it was already reported as misspelt or invalid.
                    let is_reported = |key: &str| is_misspelt || passed.iter().any(|passed| passed == key);
                    let is_known = matches!(&error.what, ConfigErrorDetail::Missing(key) if is_reported(key));
                    is_misspelt |= matches!(error.what, ConfigErrorDetail::Unknown(..)) && error.keys.len() == 1;
                    if !is_known {
                        self.messages.push(error.describe(name, section.span().start));
                    }
                    match key
                        .filter(|key| !is_known && !passed.contains(key) && passed.len() < MAX_CONFIG_SECTION_ERRORS)
                    {
                        Some(key) => passed.push(key),
                        None => return None,
                    }
                }
            }
        }
    }

    /// Returns all errors, including unknown sections.
    pub(super) fn finish(self) -> Vec<ErrorMessageAtOffset> {
        let Self { tables, asked, mut missing, mut messages } = self;
        for (key, _) in tables.iter().filter(|(key, _)| !asked.contains(&&**key.get_ref())) {
            let name: &str = key.get_ref();
            let hint = match nearest(name, &asked) {
                Some(near) => {
                    missing.retain(|(name, _)| *name != near);
                    format!("did you mean [{near}]?")
                }
                None if schema::Kind::of_word(name).is_some() => {
                    "it belongs to the tables, which all nodes share: `tandem apply -f FILE`".to_owned()
                }
                None => format!("there are [{}]", asked.join("], [")),
            };
            messages.push((key.span().start, format!("there is no section [{name}]; {hint}")));
        }
        let missing = missing.into_iter();
        messages.extend(missing.map(|(name, example)| (0, format!("there is no [{name}]; write it, with {example}"))));
        messages
    }
}

/// A deserialisation error with its position.
#[derive(Debug)]
pub(super) struct ConfigError {
    what: ConfigErrorDetail,
    at: Option<usize>,
    /// The key path, innermost first.
    keys: Vec<String>,
}

#[derive(Debug)]
enum ConfigErrorDetail {
    /// A complete message with a hint.
    Complete(String),
    /// The value has the wrong type or form.
    Unfit,
    Unknown(String, &'static [&'static str]),
    Missing(&'static str),
}

impl ConfigError {
    const fn new(what: ConfigErrorDetail) -> Self {
        Self { what, at: None, keys: Vec::new() }
    }

    fn at(mut self, span: &Range<usize>) -> Self {
        self.at.get_or_insert(span.start);
        self
    }

    fn below(mut self, key: &str) -> Self {
        self.keys.push(key.to_owned());
        self
    }

    fn describe(self, section: &str, begin: usize) -> ErrorMessageAtOffset {
        let Self { what, at, mut keys } = self;
        if let ConfigErrorDetail::Unknown(..) = what {
            keys.remove(0);
        }
        keys.reverse();
        let below = || std::iter::once(section).chain(keys.iter().map(String::as_str)).collect::<Vec<_>>().join(".");
        let text = match what {
            ConfigErrorDetail::Complete(text) => {
                format!("[{section}] {}: {}", keys.join("."), text.replace(PORT_PLACEHOLDER, usual_port(section)))
            }
            ConfigErrorDetail::Unfit => format!("[{section}] {}: it cannot be read", keys.join(".")),
            ConfigErrorDetail::Missing(key) => format!("[{}] has no `{key}`; write it", below()),
            ConfigErrorDetail::Unknown(key, known) => match meant(&key, known) {
                Some(near) => format!("[{}] has no key `{key}`; did you mean `{near}`?", below()),
                None => format!("[{}] has no key `{key}`; it has {}", below(), known.join(", ")),
            },
        };
        (at.unwrap_or(begin), text)
    }
}

impl serde::de::Error for ConfigError {
    fn custom<T: Display>(text: T) -> Self {
        Self::new(ConfigErrorDetail::Complete(text.to_string()))
    }

    fn invalid_type(_: serde::de::Unexpected<'_>, _: &dyn serde::de::Expected) -> Self {
        Self::new(ConfigErrorDetail::Unfit)
    }

    fn invalid_value(_: serde::de::Unexpected<'_>, _: &dyn serde::de::Expected) -> Self {
        Self::new(ConfigErrorDetail::Unfit)
    }

    fn invalid_length(_: usize, _: &dyn serde::de::Expected) -> Self {
        Self::new(ConfigErrorDetail::Unfit)
    }

    fn unknown_field(key: &str, known: &'static [&'static str]) -> Self {
        Self::new(ConfigErrorDetail::Unknown(key.to_owned(), known))
    }

    fn missing_field(key: &'static str) -> Self {
        Self::new(ConfigErrorDetail::Missing(key))
    }
}

impl Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.what)
    }
}

impl std::error::Error for ConfigError {}

/// A section, or a table within one.
struct TomlTableDeserializer<'t, 'i>(TomlTableAccess<'t, 'i>);

impl<'de> Deserializer<'de> for TomlTableDeserializer<'_, '_> {
    type Error = ConfigError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ConfigError> {
        visitor.visit_map(self.0)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq
        tuple tuple_struct map struct enum identifier ignored_any
    }
}

struct TomlTableAccess<'t, 'i> {
    rest: Vec<(&'t Spanned<DeString<'i>>, &'t Spanned<DeValue<'i>>)>,
    /// The value of the last key returned.
    value: Option<(&'t str, &'t Spanned<DeValue<'i>>)>,
}

impl<'t, 'i> TomlTableAccess<'t, 'i> {
    fn of(table: &'t DeTable<'i>, passed: &[String]) -> Self {
        let is_left = |key: &Spanned<DeString<'i>>| passed.iter().any(|passed| *passed == **key.get_ref());
        let mut rest: Vec<_> = table.iter().filter(|(key, _)| !is_left(key)).collect();
        // Reverse file order, since keys are popped from the end.
        rest.sort_by_key(|(key, _)| std::cmp::Reverse(key.span().start));
        Self { rest, value: None }
    }
}

impl<'de> MapAccess<'de> for TomlTableAccess<'_, '_> {
    type Error = ConfigError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, ConfigError> {
        let Some((key, value)) = self.rest.pop() else { return Ok(None) };
        let name: &str = key.get_ref();
        self.value = Some((name, value));
        let read = seed.deserialize(StrDeserializer::<ConfigError>::new(name));
        read.map(Some).map_err(|error| error.at(&key.span()).below(name))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, ConfigError> {
        let Some((key, value)) = self.value.take() else { return Err(ConfigError::custom("it has no value")) };
        seed.deserialize(TomlValueDeserializer(value)).map_err(|error| error.at(&value.span()).below(key))
    }
}

/// A deserializer for one value.
struct TomlValueDeserializer<'t, 'i>(&'t Spanned<DeValue<'i>>);

impl TomlValueDeserializer<'_, '_> {
    /// Passes the value to the visitor. On a mismatch, describes what was expected.
    fn visit<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ConfigError> {
        let (value, wanted) = (self.0.get_ref(), (&visitor as &dyn Expected).to_string());
        let read = match value {
            // Trim addresses, but not other strings: blanks may matter in a password.
            DeValue::String(text) if is_of_library(&wanted) => visitor.visit_str(text.trim()),
            DeValue::String(text) => visitor.visit_str(text),
            DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
                Ok(number) => visitor.visit_i64(number),
                Err(_) => Err(ConfigError::new(ConfigErrorDetail::Unfit)),
            },
            DeValue::Float(number) => match number.as_str().parse() {
                Ok(number) => visitor.visit_f64(number),
                Err(_) => Err(ConfigError::new(ConfigErrorDetail::Unfit)),
            },
            DeValue::Boolean(is) => visitor.visit_bool(*is),
            DeValue::Datetime(_) => Err(ConfigError::new(ConfigErrorDetail::Unfit)),
            DeValue::Array(items) => {
                let mut items = TomlArrayAccess(items.iter());
                visitor.visit_seq(&mut items).and_then(|read| match items.0.next() {
                    None => Ok(read),
                    Some(_) => Err(ConfigError::new(ConfigErrorDetail::Unfit)),
                })
            }
            DeValue::Table(table) => visitor.visit_map(TomlTableAccess::of(table, &[])),
        };
        read.map_err(|ConfigError { what, at, keys }| {
            // Keep nested errors, which already have a position, and our own types' messages.
            let is_foreign = matches!(what, ConfigErrorDetail::Unfit)
                || matches!(what, ConfigErrorDetail::Complete(_)) && is_of_library(&wanted);
            let what =
                if at.is_none() && is_foreign { ConfigErrorDetail::Complete(unfit(value, &wanted)) } else { what };
            ConfigError { what, at, keys }.at(&self.0.span())
        })
    }
}

impl<'de> Deserializer<'de> for TomlValueDeserializer<'_, '_> {
    type Error = ConfigError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ConfigError> {
        self.visit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ConfigError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, ConfigError> {
        visitor.visit_newtype_struct(self)
    }

    /// Deserialises a list. A list of one item may be written without brackets.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ConfigError> {
        match self.0.get_ref() {
            DeValue::String(text) if text.contains(',') => {
                let what = "one string contains several values; write each in quotes of its own: [\"…\", \"…\"]";
                Err(ConfigError::custom(what).at(&self.0.span()))
            }
            DeValue::String(_) => visitor.visit_seq(TomlArrayAccess(std::slice::from_ref(self.0).iter())),
            DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_)
            | DeValue::Array(_)
            | DeValue::Table(_) => self.visit(visitor),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct map
        struct enum identifier ignored_any
    }
}

struct TomlArrayAccess<'t, 'i>(std::slice::Iter<'t, Spanned<DeValue<'i>>>);

impl<'de> SeqAccess<'de> for TomlArrayAccess<'_, '_> {
    type Error = ConfigError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, ConfigError> {
        let Some(item) = self.0.next() else { return Ok(None) };
        seed.deserialize(TomlValueDeserializer(item)).map(Some).map_err(|error| error.at(&item.span()))
    }
}
