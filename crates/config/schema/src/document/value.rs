//! Reads single TOML values: type and range checks, and their error messages.

use crate::digits::{BadDigits, Prefix};
use crate::rows::{Currency, Destination, Name, check_words, is_name, split_host_port};
use rust_decimal::Decimal;
use rustc_hash::FxHashSet;
use std::fmt::Display;
use std::hash::Hash;
use std::net::Ipv4Addr;
use std::ops::{Range, RangeInclusive};
use std::str::FromStr;
use toml::Spanned;
use toml::de::DeValue;

/// A value with its source span.
pub(super) type Value<'i> = Spanned<DeValue<'i>>;

/// What is wrong with a value.
pub(super) struct Problem {
    /// The span of the value itself, which may be an item within a longer one.
    pub(super) span: Range<usize>,
    pub(super) what: String,
    pub(super) hint: String,
}

/// The result of reading a value.
pub(super) type Read<T> = Result<T, Problem>;

fn problem<T>(value: &Value<'_>, what: impl Display, hint: impl Display) -> Read<T> {
    Err(Problem { span: value.span(), what: what.to_string(), hint: hint.to_string() })
}

/// The name of a TOML type, with its article.
pub(super) const fn kind_of(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "a whole number",
        DeValue::Float(_) => "a floating-point number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

/// Reads a string.
pub(super) fn text<'v>(value: &'v Value<'_>) -> Read<&'v str> {
    let hint = match value.get_ref() {
        DeValue::String(text) => return Ok(text),
        DeValue::Array(_) => "write one string, without brackets",
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Datetime(_) | DeValue::Table(_) => {
            "write it in quotes"
        }
    };
    problem(value, format!("it is {}, not a string", kind_of(value.get_ref())), hint)
}

/// Reads a string that is not empty and holds no control character.
pub(super) fn words(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    match check_words(text) {
        Ok(()) => Ok(text.into()),
        Err((what, hint)) => problem(value, what, hint),
    }
}

/// Reads the name of a row.
pub(super) fn name(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    if is_name(text) {
        return Ok(text.into());
    }
    // Suggest a name without the domain and spaces, which are only for human readers.
    let bare = text.split('@').next().unwrap_or_default();
    let inner = |sign: char| sign.is_ascii_alphanumeric() || "._-+".contains(sign);
    let plain = bare.split(|sign| !inner(sign)).filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-");
    let example = if is_name(&plain) { format!(", such as \"{plain}\"") } else { String::new() };
    problem(
        value,
        format!("{text:?} is not a valid name"),
        format!("use 1 to 64 letters, digits, `.`, `_`, `-` or `+`{example}"),
    )
}

/// A digest user name: characters that need no escaping in quotes, and no `:` (RFC 7616 §3.4).
pub(super) fn username(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    let plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b':' | b'"' | b'\\');
    if !text.is_empty() && text.len() <= 128 && text.bytes().all(plain) {
        return Ok(text.into());
    }
    problem(value, format!("{text:?} is not a valid user name"), "use visible ASCII without `:`, `\"` and `\\`")
}

/// Reads a host with or without a port.
pub(super) fn host(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    if let Some((host, _)) = split_host_port(text) {
        // An all-numeric host must be an IP address.
        let is_address = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        if is_address && host.parse::<Ipv4Addr>().is_err() {
            let what = format!("{host:?} is not an IP address");
            return problem(value, what, "write four numbers from 0 to 255, such as \"192.0.2.1:5060\"");
        }
        return Ok(text.into());
    }
    let bare = text.rsplit(['@', '/']).next().unwrap_or_default();
    let bare = ["sip:", "sips:"].iter().find_map(|scheme| bare.strip_prefix(scheme)).unwrap_or(bare);
    let hint = match split_host_port(bare) {
        Some(_) => format!("write the host alone: \"{bare}\""),
        None => "write \"sip.example.net\", \"192.0.2.1:5060\" or \"[2001:db8::1]:5060\"".to_owned(),
    };
    problem(value, format!("{text:?} is not a valid host"), hint)
}

/// A string parsed with `FromStr`.
pub(super) fn parsed<T>(value: &Value<'_>) -> Read<T>
where
    T: FromStr,
    T::Err: Display,
{
    let text = text(value)?;
    text.parse().or_else(|error: T::Err| {
        // The error text is either `problem; fix` or only the fix.
        let error = error.to_string();
        let (what, hint) = error.split_once("; ").unwrap_or(("", &error));
        let what = if what.is_empty() { format!("{text:?} cannot be read") } else { what.to_owned() };
        problem(value, what, hint)
    })
}

/// A three-letter currency code, in any case.
pub(super) fn currency(value: &Value<'_>) -> Read<Currency> {
    text(value)?.to_ascii_uppercase().parse().or_else(|_| parsed(value))
}

/// A destination such as `trunk:acme-pbx`. A space after the colon is allowed.
pub(super) fn destination(value: &Value<'_>) -> Read<Destination> {
    let text = text(value)?;
    let bare: String = text.split_whitespace().collect();
    if let Some(number) = bare.strip_prefix("number:").and_then(crate::phone::read) {
        return Ok(Destination::Number(number));
    }
    match bare.parse() {
        Ok(destination) => Ok(destination),
        Err(_) if is_name(&bare) => {
            let hint = format!("write \"trunk:{bare}\", or \"user:{bare}\" if it is a phone");
            problem(value, format!("{text:?} does not specify the type of destination"), hint)
        }
        Err(error) => problem(value, format!("{text:?} cannot be read"), error),
    }
}

/// A number such as `+442071230000`.
pub(super) fn e164(value: &Value<'_>) -> Read<crate::digits::E164> {
    if value.get_ref().is_array() {
        return problem(value, "the value is a list, but a row has only one number", "write a row for each");
    }
    let text = text(value)?;
    if let Some(number) = crate::phone::read(text) {
        return Ok(number);
    }
    if crate::phone::without_separators(text).parse::<crate::digits::E164>().is_ok() {
        return problem(value, format!("{text:?} may be a block of numbers"), "write a row for each, in full");
    }
    text.parse().or_else(|error: BadDigits| {
        problem(
            value,
            format!("{text:?} is not a valid number: {error}"),
            "write it in full, for example \"+442071230000\"",
        )
    })
}

/// A prefix such as `44`.
pub(super) fn prefix(value: &Value<'_>) -> Read<Prefix> {
    let text = text(value)?;
    if let Some(rest) = text.strip_prefix('+') {
        return problem(value, format!("the prefix {text:?} begins with `+`"), format!("write \"{rest}\""));
    }
    text.parse().or_else(|error: BadDigits| {
        problem(value, format!("{text:?} is not a valid prefix: {error}"), "write leading digits, for example \"44\"")
    })
}

/// Reads a tech prefix: digits that are added to or stripped from called numbers.
pub(super) fn tech_prefix(value: &Value<'_>) -> Read<String> {
    prefix(value).map(|prefix| prefix.to_string())
}

/// Reads one keyword of an enumeration, ignoring case.
pub(super) fn word<T>(value: &Value<'_>, of_word: fn(&str) -> Option<T>, known: &[&str]) -> Read<T> {
    let Some(text) = value.get_ref().as_str() else {
        let hint = format!("write one in quotes: {}", known.join(", "));
        return problem(value, format!("the value is {}, not a keyword", kind_of(value.get_ref())), hint);
    };
    let alike = known.iter().find(|known| known.eq_ignore_ascii_case(text));
    match of_word(alike.map_or(text, |known| known)) {
        Some(word) => Ok(word),
        None => problem(value, format!("{text:?} is not an allowed value"), format!("write {}", known.join(", "))),
    }
}

/// A whole number within limits.
pub(super) fn whole(value: &Value<'_>, limits: RangeInclusive<u32>) -> Read<u32> {
    let (low, high) = (*limits.start(), *limits.end());
    let hint = match (low, high) {
        (0, u32::MAX) => "write a number without quotes; 0 is no limit".to_owned(),
        _ => format!("write a number from {low} to {high}, without quotes"),
    };
    let Some(written) = value.get_ref().as_integer() else {
        return problem(value, format!("it is {}, not a whole number", kind_of(value.get_ref())), hint);
    };
    let number = i64::from_str_radix(written.as_str(), written.radix()).ok();
    match number.and_then(|number| u32::try_from(number).ok()).filter(|number| limits.contains(number)) {
        Some(number) => Ok(number),
        None => problem(value, format!("{written} is out of range"), hint),
    }
}

/// A whole number that fits 16 bits.
pub(super) fn short(value: &Value<'_>, limits: RangeInclusive<u16>) -> Read<u16> {
    let wide = u32::from(*limits.start())..=u32::from(*limits.end());
    whole(value, wide).map(|number| u16::try_from(number).unwrap_or(u16::MAX))
}

/// `true` or `false`.
pub(super) fn flag(value: &Value<'_>) -> Read<bool> {
    match value.get_ref().as_bool() {
        Some(flag) => Ok(flag),
        None => problem(value, format!("it is {}, not true or false", kind_of(value.get_ref())), "write true or false"),
    }
}

/// An exact amount: a string or an integer, never a float.
pub(super) fn money(value: &Value<'_>) -> Read<Decimal> {
    let hint = "write it as a decimal in quotes, for example \"0.0100\"";
    let written = match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) if number.radix() == 10 => number.as_str().to_owned(),
        DeValue::Float(number) => {
            let what = format!("{} is a floating-point number", number.as_str());
            return problem(value, what, format!("write it in quotes: \"{}\"", number.as_str()));
        }
        DeValue::Integer(_) | DeValue::Boolean(_) | DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => {
            return problem(value, format!("it is {}, not an amount", kind_of(value.get_ref())), hint);
        }
    };
    match Decimal::from_str_exact(&written) {
        Ok(money) => Ok(money),
        Err(_) => {
            let hint = bare_money(&written).map_or(hint.to_owned(), |bare| format!("write \"{bare}\""));
            problem(value, format!("{written:?} is not a decimal number"), hint)
        }
    }
}

/// The probable meaning of an amount such as `10,50 EUR`. `None` if the comma may be a thousands separator.
fn bare_money(text: &str) -> Option<String> {
    let text = text.trim_matches(|sign: char| !sign.is_ascii_digit());
    let (whole, fraction) = text.split_once(',').unwrap_or((text, ""));
    let bare = if fraction.is_empty() { whole.to_owned() } else { format!("{whole}.{fraction}") };
    (fraction.len() != 3 && Decimal::from_str_exact(&bare).is_ok()).then_some(bare)
}

/// A non-negative amount.
pub(super) fn price(value: &Value<'_>) -> Read<Decimal> {
    match money(value)? {
        money if money.is_sign_negative() && !money.is_zero() => {
            problem(value, format!("{money} is below zero"), "write zero or more")
        }
        money => Ok(money),
    }
}

/// An RFC 3339 time with its UTC offset, or a date as midnight UTC. Either a string or a native TOML date.
pub(super) fn moment(value: &Value<'_>) -> Read<primitives::clock::Wall> {
    let written = match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Datetime(date) => date.to_string(),
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Array(_) | DeValue::Table(_) => {
            String::new()
        }
    };
    match crate::time::date(&written) {
        Some(at) => Ok(at),
        None => problem(
            value,
            "the value is not a date or time after 1970",
            "write \"2026-01-31\", or \"2026-01-31T12:00:00Z\"",
        ),
    }
}

/// The items of a list. A list of one may be written without brackets.
pub(super) fn items<'v, 'i>(value: &'v Value<'i>) -> Read<Vec<&'v Value<'i>>> {
    match value.get_ref() {
        DeValue::Array(items) => Ok(items.iter().collect()),
        DeValue::String(text) if text.contains(',') => {
            let hint = "write each in quotes of its own: [\"…\", \"…\"]";
            problem(value, "one string contains several values", hint)
        }
        DeValue::String(_) => Ok(vec![value]),
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Datetime(_) | DeValue::Table(_) => {
            let what = format!("it is {}, not a list", kind_of(value.get_ref()));
            problem(value, what, "write it as [\"…\"]")
        }
    }
}

/// A list whose items are all read the same way. Only the first invalid item is reported.
pub(super) fn list<T>(value: &Value<'_>, read: impl Fn(&Value<'_>) -> Read<T>) -> Read<Vec<T>> {
    items(value)?.into_iter().map(read).collect()
}

/// A list without duplicates.
pub(super) fn set<T: Eq + Hash + Display>(value: &Value<'_>, read: impl Fn(&Value<'_>) -> Read<T>) -> Read<Vec<T>> {
    let items = list(value, read)?;
    let mut seen = FxHashSet::default();
    match items.iter().find(|item| !seen.insert(*item)) {
        Some(twice) => problem(value, format!("`{twice}` is listed twice"), "remove one of them"),
        None => Ok(items),
    }
}
