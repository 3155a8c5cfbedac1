//! Validates and compiles one rule.

use crate::spec::{Action, Phase, Spec};
use crate::template::Template;
use crate::{Number, names};
use regex_lite::{Regex, RegexBuilder};

/// The most memory of a compiled expression, in bytes. It also bounds the time per byte of input.
const PATTERN_SIZE: usize = 16 << 10;
/// The longest `match` or `value`, in bytes.
const LONGEST_TEXT: usize = 512;
/// The most entries of `headers`.
const MOST_HEADERS: usize = 64;
/// Responses that the caller must act on, or that need headers of their own.
const UNMAPPABLE: [u16; 7] = [401, 407, 420, 421, 422, 423, 487];

/// A validated rule.
#[derive(Clone, Debug)]
pub struct Rule {
    pub(crate) spec: Spec,
    pub(crate) operation: Operation,
}

/// The compiled form of an [`Action`].
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Allow(Vec<String>),
    Remove(Vec<String>, Option<Regex>),
    Add(String, Template),
    Set(String, Template),
    Rewrite(String, Regex, Template),
    Record(Vec<String>),
    Number(Number, Regex, Template),
    Map,
}

/// Why a rule is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{key}`: {what}; {hint}")]
pub struct Invalid {
    /// The key that is wrong or missing.
    pub key: &'static str,
    /// The problem.
    pub what: String,
    /// How to fix it.
    pub hint: String,
}

fn invalid(key: &'static str, what: impl Into<String>, hint: impl Into<String>) -> Invalid {
    Invalid { key, what: what.into(), hint: hint.into() }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Self) -> bool {
        self.spec == other.spec
    }
}

impl Eq for Rule {}

impl Rule {
    /// Validates and compiles a rule.
    ///
    /// # Errors
    /// Returns the first key that is missing, has no meaning for the action, or has an invalid value.
    pub fn new(spec: Spec) -> Result<Self, Invalid> {
        check_keys(&spec)?;
        let operation = match spec.action {
            Action::Allow => Operation::Allow(headers(&spec, |_| false)?),
            Action::Remove => {
                let pattern = spec.pattern.as_ref().map(|_| pattern(&spec)).transpose()?;
                Operation::Remove(headers(&spec, names::is_protected)?, pattern)
            }
            Action::Record => Operation::Record(headers(&spec, names::is_secret)?),
            Action::Add => Operation::Add(header(&spec)?, value(&spec, None)?),
            Action::Set => Operation::Set(header(&spec)?, value(&spec, None)?),
            Action::Rewrite => {
                let pattern = pattern(&spec)?;
                let value = value(&spec, Some(&pattern))?;
                Operation::Rewrite(header(&spec)?, pattern, value)
            }
            Action::Called => number(&spec, Number::Called)?,
            Action::Caller => number(&spec, Number::Caller)?,
            Action::Map => map(&spec)?,
        };
        Ok(Self { spec, operation })
    }
}

/// Rejects keys that the action does not use.
fn check_keys(spec: &Spec) -> Result<(), Invalid> {
    let used: &[&str] = match spec.action {
        Action::Allow | Action::Record => &["headers", "on"],
        Action::Remove => &["headers", "match", "on"],
        Action::Add | Action::Set => &["header", "value", "on"],
        Action::Rewrite => &["header", "match", "value", "on"],
        Action::Called | Action::Caller => &["match", "value"],
        Action::Map => &["code", "cause", "to_code", "to_cause"],
    };
    let keys = [
        ("on", spec.on != Phase::default()),
        ("header", spec.header.is_some()),
        ("headers", spec.headers.is_some()),
        ("match", spec.pattern.is_some()),
        ("value", spec.value.is_some()),
        ("code", spec.code.is_some()),
        ("cause", spec.cause.is_some()),
        ("to_code", spec.to_code.is_some()),
        ("to_cause", spec.to_cause.is_some()),
    ];
    let unused = keys.into_iter().find(|(key, is_set)| *is_set && !used.contains(key));
    unused.map_or(Ok(()), |(key, _)| {
        let what = format!("the action `{}` has no `{key}`", spec.action.as_str());
        Err(invalid(key, what, format!("its keys are {}", used.join(", "))))
    })
}

fn needed<'s, T>(spec: &Spec, key: &'static str, value: Option<&'s T>) -> Result<&'s T, Invalid> {
    let what = || format!("the action `{}` needs `{key}`", spec.action.as_str());
    value.ok_or_else(|| invalid(key, what(), format!("write `{key} = …`")))
}

fn text<'s>(spec: &Spec, key: &'static str, value: Option<&'s String>) -> Result<&'s str, Invalid> {
    let too_long = || invalid(key, format!("`{key}` is longer than {LONGEST_TEXT} bytes"), "shorten it");
    Some(needed(spec, key, value)?.as_str()).filter(|text| text.len() <= LONGEST_TEXT).ok_or_else(too_long)
}

fn check_name(key: &'static str, name: &str, is_barred: fn(&str) -> bool) -> Result<(), Invalid> {
    if !names::is_name(name) {
        return Err(invalid(key, format!("{name:?} is not a header name"), "write the full name, without a colon"));
    }
    if is_barred(name) {
        let what = format!("`{name}` is protected, because the call depends on it");
        return Err(invalid(key, what, "use a number rule or `numbering` to change From, To and the Request-URI"));
    }
    Ok(())
}

fn header(spec: &Spec) -> Result<String, Invalid> {
    let name = needed(spec, "header", spec.header.as_ref())?;
    check_name("header", name, names::is_protected).map(|()| name.clone())
}

fn headers(spec: &Spec, is_barred: fn(&str) -> bool) -> Result<Vec<String>, Invalid> {
    let list = needed(spec, "headers", spec.headers.as_ref())?;
    if list.len() > MOST_HEADERS {
        return Err(invalid("headers", format!("there are more than {MOST_HEADERS} names"), "use prefixes: \"X-*\""));
    }
    let is_prefix = |entry: &&String| entry.len() <= 64 && entry.strip_suffix('*').is_some_and(names::is_name_part);
    list.iter().filter(|entry| !is_prefix(entry)).try_for_each(|name| check_name("headers", name, is_barred))?;
    Ok(list.clone())
}

fn pattern(spec: &Spec) -> Result<Regex, Invalid> {
    RegexBuilder::new(text(spec, "match", spec.pattern.as_ref())?).size_limit(PATTERN_SIZE).build().map_err(|error| {
        let hint = "write a regular expression in single quotes, without look-around or backreferences";
        invalid("match", format!("`match` cannot be used: {error}"), hint)
    })
}

fn value(spec: &Spec, pattern: Option<&Regex>) -> Result<Template, Invalid> {
    Template::parse(text(spec, "value", spec.value.as_ref())?, pattern.map_or(0, Regex::captures_len))
        .map_err(|(what, hint)| invalid("value", format!("`value` cannot be used: {what}"), hint))
}

fn number(spec: &Spec, which: Number) -> Result<Operation, Invalid> {
    let pattern = pattern(spec)?;
    let value = value(spec, Some(&pattern))?;
    if !value.is_number() {
        let hint = "use only digits, letters, `+`, `*`, `#` and groups such as `${1}`";
        return Err(invalid("value", "`value` is not a number", hint));
    }
    Ok(Operation::Number(which, pattern, value))
}

pub(crate) fn is_mappable(code: u16) -> bool {
    (400..=699).contains(&code) && !UNMAPPABLE.contains(&code)
}

fn map(spec: &Spec) -> Result<Operation, Invalid> {
    needed(spec, "code", spec.code.or(spec.cause).as_ref())?;
    needed(spec, "to_code", spec.to_code.or(spec.to_cause).as_ref())?;
    for (key, code) in [("code", spec.code), ("to_code", spec.to_code)] {
        if let Some(code) = code.filter(|code| !is_mappable(*code)) {
            let hint = format!("write a code from 400 to 699, except {UNMAPPABLE:?}");
            return Err(invalid(key, format!("{code} cannot be mapped"), hint));
        }
    }
    Ok(Operation::Map)
}
