//! Reads single TOML values: type and range checks, and their error messages.

use crate::digits::{ParseDigitsError, Prefix};
use crate::keyword::{Name, check_words, is_name};
use rust_decimal::Decimal;
use rustc_hash::FxHashSet;
use std::fmt::Display;
use std::hash::Hash;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::{Range, RangeInclusive};
use std::str::FromStr;
use toml::Spanned;
use toml::de::DeValue;

/// A value with its source span.
pub(crate) type SpannedTomlValue<'i> = Spanned<DeValue<'i>>;

/// What is wrong with a value.
pub(crate) struct ValueError {
    /// The span of the value itself, which may be an item within a longer one.
    pub(crate) span: Range<usize>,
    pub(crate) what: String,
    pub(crate) hint: String,
}

/// The result of reading a value.
pub(crate) type ValueResult<T> = Result<T, ValueError>;

pub(crate) fn problem<T>(value: &SpannedTomlValue<'_>, what: impl Display, hint: impl Display) -> ValueResult<T> {
    Err(ValueError { span: value.span(), what: what.to_string(), hint: hint.to_string() })
}

/// The name of a TOML type, with its article.
pub(crate) const fn kind_of(value: &DeValue<'_>) -> &'static str {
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
pub(crate) fn text<'v>(value: &'v SpannedTomlValue<'_>) -> ValueResult<&'v str> {
    let hint = match value.get_ref() {
        DeValue::String(text) => return Ok(text),
        DeValue::Array(_) => "write one string, without brackets",
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Datetime(_) | DeValue::Table(_) => {
            "write it in quotes"
        }
    };
    problem(value, format!("it is {}, not a string", kind_of(value.get_ref())), hint)
}

/// Like [`text`], but owned.
pub(crate) fn string(value: &SpannedTomlValue<'_>) -> ValueResult<String> {
    text(value).map(str::to_owned)
}

/// Reads a string that is not empty and holds no control character.
pub(crate) fn words(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    match check_words(text) {
        Ok(()) => Ok(text.into()),
        Err((what, hint)) => problem(value, what, hint),
    }
}

/// Reads the name of a row.
pub(crate) fn name(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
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
pub(crate) fn username(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    let plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b':' | b'"' | b'\\');
    if !text.is_empty() && text.len() <= 128 && text.bytes().all(plain) {
        return Ok(text.into());
    }
    problem(value, format!("{text:?} is not a valid user name"), "use visible ASCII without `:`, `\"` and `\\`")
}

/// Reads a host with or without a port.
pub(crate) fn host(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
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

/// Splits `host`, `host:port`, `[v6]` or `[v6]:port`; returns `None` for anything else.
#[must_use]
pub(crate) fn split_host_port(text: &str) -> Option<(&str, Option<u16>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        host.parse::<Ipv6Addr>().ok()?;
        return match after.strip_prefix(':') {
            Some(port) => Some((host, Some(nonzero(port)?))),
            None => after.is_empty().then_some((host, None)),
        };
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(nonzero(port)?)),
        None => (text, None),
    };
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (!host.is_empty() && host.len() <= 253 && host.bytes().all(plain)).then_some((host, port))
}

fn nonzero(port: &str) -> Option<u16> {
    port.parse().ok().filter(|port| *port != 0)
}

/// An HTTP or HTTPS URL with a host.
pub(crate) fn http_url(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    const MAX_URL_BYTES: usize = 1024;
    let text = text(value)?;
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_host = |rest: &str| rest.starts_with(|sign: char| sign.is_ascii_alphanumeric() || sign == '[');
    let is_plain = text.len() <= MAX_URL_BYTES && text.bytes().all(|sign| sign.is_ascii_graphic());
    if rest.is_some_and(is_host) && is_plain {
        return Ok(text.into());
    }
    let hint = match rest.is_some_and(|rest| rest.starts_with("***@")) {
        true => "write the credentials in place of `***`",
        false => "write the full URL, for example \"https://billing.example/low-balance\"",
    };
    problem(value, format!("{text:?} is not an HTTP URL"), hint)
}

/// A string parsed with `FromStr`.
pub(crate) fn parsed<T>(value: &SpannedTomlValue<'_>) -> ValueResult<T>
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

/// A number such as `+442071230000`.
pub(crate) fn e164(value: &SpannedTomlValue<'_>) -> ValueResult<crate::digits::E164> {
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
    text.parse().or_else(|error: ParseDigitsError| {
        problem(
            value,
            format!("{text:?} is not a valid number: {error}"),
            "write it in full, for example \"+442071230000\"",
        )
    })
}

/// A prefix such as `44`.
pub(crate) fn prefix(value: &SpannedTomlValue<'_>) -> ValueResult<Prefix> {
    let text = text(value)?;
    if let Some(rest) = text.strip_prefix('+') {
        return problem(value, format!("the prefix {text:?} begins with `+`"), format!("write \"{rest}\""));
    }
    text.parse().or_else(|error: ParseDigitsError| {
        problem(value, format!("{text:?} is not a valid prefix: {error}"), "write leading digits, for example \"44\"")
    })
}

/// Reads a single prefix. Several prefixes need one row each.
pub(crate) fn one_prefix(value: &SpannedTomlValue<'_>, row: &str) -> ValueResult<Prefix> {
    if value.get_ref().is_array() {
        return problem(
            value,
            "the value is a list, but a row has only one prefix",
            format!("write a `[[{row}]]` for each"),
        );
    }
    prefix(value)
}

/// Reads a tech prefix: digits that are added to or stripped from called numbers.
pub(crate) fn tech_prefix(value: &SpannedTomlValue<'_>) -> ValueResult<String> {
    prefix(value).map(|prefix| prefix.to_string())
}

/// Reads one keyword of an enumeration, ignoring case.
pub(crate) fn word<T>(value: &SpannedTomlValue<'_>, of_word: fn(&str) -> Option<T>, known: &[&str]) -> ValueResult<T> {
    let Some(text) = value.get_ref().as_str() else {
        let hint = format!("write one in quotes: {}", known.join(", "));
        return problem(value, format!("the value is {}, not a keyword", kind_of(value.get_ref())), hint);
    };
    let alike = known.iter().find(|known| known.eq_ignore_ascii_case(text));
    match alike.and_then(|known| of_word(known)) {
        Some(word) => Ok(word),
        None => problem(value, format!("{text:?} is not an allowed value"), format!("write {}", known.join(", "))),
    }
}

/// A whole number within limits.
pub(crate) fn whole(value: &SpannedTomlValue<'_>, limits: RangeInclusive<u32>) -> ValueResult<u32> {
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

/// `true` or `false`.
pub(crate) fn flag(value: &SpannedTomlValue<'_>) -> ValueResult<bool> {
    match value.get_ref().as_bool() {
        Some(flag) => Ok(flag),
        None => problem(value, format!("it is {}, not true or false", kind_of(value.get_ref())), "write true or false"),
    }
}

/// An exact amount: a string or an integer, never a float.
pub(crate) fn money(value: &SpannedTomlValue<'_>) -> ValueResult<Decimal> {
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
pub(crate) fn price(value: &SpannedTomlValue<'_>) -> ValueResult<Decimal> {
    match money(value)? {
        money if money.is_sign_negative() && !money.is_zero() => {
            problem(value, format!("{money} is below zero"), "write zero or more")
        }
        money => Ok(money),
    }
}

/// An RFC 3339 time with its UTC offset, or a date as midnight UTC. Either a string or a native TOML date.
pub(crate) fn moment(value: &SpannedTomlValue<'_>) -> ValueResult<primitives::clock::Wall> {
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
pub(crate) fn items<'v, 'i>(value: &'v SpannedTomlValue<'i>) -> ValueResult<Vec<&'v SpannedTomlValue<'i>>> {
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

/// The value as JSON, in which a time is a string.
pub(crate) fn to_json(value: &DeValue<'_>) -> Option<serde_json::Value> {
    Some(match value {
        DeValue::String(text) => text.to_string().into(),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix()).ok()?.into(),
        DeValue::Float(number) => number.as_str().parse::<f64>().ok()?.into(),
        DeValue::Boolean(flag) => (*flag).into(),
        DeValue::Datetime(date) => date.to_string().into(),
        DeValue::Array(items) => items.iter().filter_map(|item| to_json(item.get_ref())).collect(),
        DeValue::Table(table) => table_to_json(table),
    })
}

pub(super) fn table_to_json(table: &toml::de::DeTable<'_>) -> serde_json::Value {
    table.iter().filter_map(|(key, field)| Some((key.get_ref().to_string(), to_json(field.get_ref())?))).collect()
}

/// A list whose items are all read the same way. Only the first invalid item is reported.
pub(crate) fn list<T>(
    value: &SpannedTomlValue<'_>,
    read: impl Fn(&SpannedTomlValue<'_>) -> ValueResult<T>,
) -> ValueResult<Vec<T>> {
    items(value)?.into_iter().map(read).collect()
}

/// A list without duplicates.
pub(crate) fn set<T: Eq + Hash + Display>(
    value: &SpannedTomlValue<'_>,
    read: impl Fn(&SpannedTomlValue<'_>) -> ValueResult<T>,
) -> ValueResult<Vec<T>> {
    let items = list(value, read)?;
    let mut seen = FxHashSet::default();
    match items.iter().find(|item| !seen.insert(*item)) {
        Some(twice) => problem(value, format!("`{twice}` is listed twice"), "remove one of them"),
        None => Ok(items),
    }
}
