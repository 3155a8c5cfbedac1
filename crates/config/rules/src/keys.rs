//! Reads and checks single keys of a rule.

use crate::names;
use crate::spec::RuleSpec;
use regex_lite::{Regex, RegexBuilder};

/// The most memory of a compiled expression, in bytes. It also bounds the time per byte of input.
const MAX_COMPILED_REGEX_BYTES: usize = 16 << 10;
/// The longest `match` or `value`, in bytes.
const MAX_MATCH_OR_VALUE_BYTES: usize = 512;
/// The most entries of `headers`.
const MAX_HEADER_LIST_ENTRIES: usize = 64;

/// Why a rule is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{key}`: {what}; {hint}")]
pub struct RuleError {
    /// The key that is wrong or missing.
    pub key: &'static str,
    /// The problem.
    pub what: String,
    /// How to fix it.
    pub hint: String,
}

pub(crate) fn invalid(key: &'static str, what: impl Into<String>, hint: impl Into<String>) -> RuleError {
    RuleError { key, what: what.into(), hint: hint.into() }
}

pub(crate) fn needed<'s, T>(spec: &RuleSpec, key: &'static str, value: Option<&'s T>) -> Result<&'s T, RuleError> {
    let what = || format!("the action `{}` needs `{key}`", spec.action.as_str());
    value.ok_or_else(|| invalid(key, what(), format!("write `{key} = …`")))
}

pub(crate) fn text<'s>(spec: &RuleSpec, key: &'static str, value: Option<&'s String>) -> Result<&'s str, RuleError> {
    let too_long = || invalid(key, format!("`{key}` is longer than {MAX_MATCH_OR_VALUE_BYTES} bytes"), "shorten it");
    Some(needed(spec, key, value)?.as_str()).filter(|text| text.len() <= MAX_MATCH_OR_VALUE_BYTES).ok_or_else(too_long)
}

pub(crate) fn check_name(key: &'static str, name: &str, is_barred: &dyn Fn(&str) -> bool) -> Result<(), RuleError> {
    if !names::is_name(name) {
        return Err(invalid(key, format!("{name:?} is not a header name"), "write the full name, without a colon"));
    }
    if is_barred(name) {
        let what = format!("`{name}` is protected, because the call depends on it");
        return Err(invalid(key, what, "use `part` to change From, To, Contact and the Request-URI"));
    }
    Ok(())
}

pub(crate) fn headers(spec: &RuleSpec, is_barred: &dyn Fn(&str) -> bool) -> Result<Vec<String>, RuleError> {
    let list = needed(spec, "headers", spec.headers.as_ref())?;
    if list.len() > MAX_HEADER_LIST_ENTRIES {
        return Err(invalid(
            "headers",
            format!("there are more than {MAX_HEADER_LIST_ENTRIES} names"),
            "use prefixes: \"X-*\"",
        ));
    }
    let is_prefix = |entry: &&String| entry.len() <= 64 && entry.strip_suffix('*').is_some_and(names::is_name_part);
    list.iter().filter(|entry| !is_prefix(entry)).try_for_each(|name| check_name("headers", name, is_barred))?;
    Ok(list.clone())
}

pub(crate) fn regex(spec: &RuleSpec, key: &'static str, value: Option<&String>) -> Result<Regex, RuleError> {
    RegexBuilder::new(text(spec, key, value)?).size_limit(MAX_COMPILED_REGEX_BYTES).build().map_err(|error| {
        let hint = "write a regular expression in single quotes, without look-around or backreferences";
        invalid(key, format!("`{key}` cannot be used: {error}"), hint)
    })
}
