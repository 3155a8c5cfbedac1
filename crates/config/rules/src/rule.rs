//! Validates and compiles one rule.

use crate::edit::Edit;
use crate::keys::{RuleError, headers, invalid, needed, regex, text};
use crate::spec::{Action, MessagePhase, RuleSpec};
use crate::target::{self, EditTarget};
use crate::template::Template;
use crate::{NumberField, names};
use regex_lite::Regex;

/// Responses that the caller must act on, or that need headers of their own.
const UNMAPPABLE_STATUS_CODES: [u16; 7] = [401, 407, 420, 421, 422, 423, 487];
/// The methods that occur in a call.
const CALL_METHODS: [&str; 12] =
    ["INVITE", "ACK", "CANCEL", "BYE", "PRACK", "UPDATE", "INFO", "OPTIONS", "REFER", "NOTIFY", "SUBSCRIBE", "MESSAGE"];

/// A validated rule.
#[derive(Clone, Debug)]
pub struct Rule {
    pub(crate) spec: RuleSpec,
    pub(crate) operation: CompiledAction,
}

/// The compiled form of an [`Action`].
#[derive(Clone, Debug)]
pub(crate) enum CompiledAction {
    Allow(Vec<String>),
    Edit(EditTarget, Edit),
    RemoveMedia(String),
    Record(Vec<String>),
    Number(NumberField, Regex, Template),
    Map,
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
    pub fn new(spec: RuleSpec) -> Result<Self, RuleError> {
        check_keys(&spec)?;
        check_methods(&spec)?;
        let editing = |edit: Edit| EditTarget::new(&spec, &edit).map(|target| CompiledAction::Edit(target, edit));
        let operation = match spec.action {
            Action::Allow => CompiledAction::Allow(headers(&spec, &|_| false)?),
            Action::Remove => match (&spec.media, &spec.sdp) {
                (Some(kind), None) => CompiledAction::RemoveMedia(target::removed_media(kind)?),
                _ => editing(Edit::Remove(spec.pattern.as_ref().map(|_| pattern(&spec)).transpose()?))?,
            },
            Action::Record => CompiledAction::Record(headers(&spec, &names::is_secret)?),
            Action::Add => editing(Edit::Add(value(&spec, None)?))?,
            Action::Set => editing(Edit::Set(value(&spec, None)?))?,
            Action::Rewrite => {
                let pattern = pattern(&spec)?;
                let value = value(&spec, Some(&pattern))?;
                editing(Edit::Rewrite(pattern, value))?
            }
            Action::Called => number(&spec, NumberField::Called)?,
            Action::Caller => number(&spec, NumberField::Caller)?,
            Action::Map => map(&spec)?,
        };
        Ok(Self { spec, operation })
    }
}

impl RuleSpec {
    /// Checks what only a rule for calls from a trunk must meet.
    ///
    /// # Errors
    /// Fails if the rule is for our own REGISTER or OPTIONS, or changes From or To, which the peer expects back as it
    /// wrote them (RFC 3261 §8.2.6.2).
    pub fn check_ingress(&self) -> Result<(), RuleError> {
        if self.on.is_probe() {
            let what = format!("`on = \"{}\"` is for requests that Tandem sends", self.on.as_str());
            return Err(invalid("on", what, "move the rule to `[trunk.egress]`"));
        }
        let mut selected = self.header.iter().chain(self.headers.iter().flatten());
        if self.part.is_some() && selected.any(|name| names::is_in(&["From", "To"], name)) {
            let hint = "use a `caller` rule, or change the Request-URI or P-Asserted-Identity";
            return Err(invalid("part", "the From and To of a received call belong to its caller", hint));
        }
        Ok(())
    }
}

/// The keys that a rule with this action and target may have.
fn keys_of(spec: &RuleSpec) -> Vec<&'static str> {
    let of_action: &[&str] = match spec.action {
        Action::Allow | Action::Record => return vec!["headers", "on", "methods"],
        Action::Called | Action::Caller => return vec!["match", "value"],
        Action::Map => return vec!["code", "cause", "to_code", "to_cause"],
        Action::Remove => &["match", "on"],
        Action::Add | Action::Set => &["value", "on"],
        Action::Rewrite => &["match", "value", "on"],
    };
    let of_target: &[&str] = match spec {
        RuleSpec { part: Some(_), headers: Some(_), .. } => &["headers", "part", "if_user", "methods"],
        RuleSpec { part: Some(_), .. } => &["header", "part", "if_user", "methods"],
        RuleSpec { sdp: Some(_), .. } => &["sdp", "media"],
        RuleSpec { body: Some(_), .. } => &["body", "methods"],
        RuleSpec { action: Action::Remove, media: Some(_), .. } => return vec!["media"],
        RuleSpec { action: Action::Remove, .. } => &["headers", "methods"],
        RuleSpec { .. } => &["header", "methods"],
    };
    [of_target, of_action].concat()
}

fn check_methods(spec: &RuleSpec) -> Result<(), RuleError> {
    let Some(methods) = &spec.methods else { return Ok(()) };
    if !spec.on.is_whole_call() {
        let hint = "write `on = \"sent\"` or `on = \"received\"`";
        return Err(invalid("methods", "`methods` selects among the messages of a whole call", hint));
    }
    if !(1..=CALL_METHODS.len()).contains(&methods.len())
        || methods.iter().any(|it| !CALL_METHODS.contains(&it.as_str()))
    {
        return Err(invalid(
            "methods",
            "`methods` is not a list of methods",
            format!("use {}", CALL_METHODS.join(", ")),
        ));
    }
    Ok(())
}

/// Rejects keys that the action does not use.
fn check_keys(spec: &RuleSpec) -> Result<(), RuleError> {
    let used = keys_of(spec);
    let keys = [
        ("on", spec.on != MessagePhase::default()),
        ("header", spec.header.is_some()),
        ("headers", spec.headers.is_some()),
        ("match", spec.pattern.is_some()),
        ("value", spec.value.is_some()),
        ("code", spec.code.is_some()),
        ("cause", spec.cause.is_some()),
        ("to_code", spec.to_code.is_some()),
        ("to_cause", spec.to_cause.is_some()),
        ("methods", spec.methods.is_some()),
        ("part", spec.part.is_some()),
        ("if_user", spec.if_user.is_some()),
        ("sdp", spec.sdp.is_some()),
        ("media", spec.media.is_some()),
        ("body", spec.body.is_some()),
    ];
    let unused = keys.into_iter().find(|(key, is_set)| *is_set && !used.contains(key));
    unused.map_or(Ok(()), |(key, _)| {
        let target = used.iter().find(|key| ["part", "sdp", "media", "body"].contains(key));
        let with = target.map(|target| format!(" with `{target}`")).unwrap_or_default();
        let what = format!("the action `{}`{with} has no `{key}`", spec.action.as_str());
        Err(invalid(key, what, format!("its keys are {}", used.join(", "))))
    })
}

fn pattern(spec: &RuleSpec) -> Result<Regex, RuleError> {
    regex(spec, "match", spec.pattern.as_ref())
}

fn value(spec: &RuleSpec, pattern: Option<&Regex>) -> Result<Template, RuleError> {
    let value = Template::parse(text(spec, "value", spec.value.as_ref())?, pattern.map_or(0, Regex::captures_len))
        .map_err(|(what, hint)| invalid("value", format!("`value` cannot be used: {what}"), hint))?;
    if !value.variables().all(|variable| variable.is_known_in(spec.on)) {
        let what = format!("a variable in `value` does not exist with `on = \"{}\"`", spec.on.as_str());
        return Err(invalid(
            "value",
            what,
            "`${local_user}`, `${remote_host}` and `${username}` exist in every message",
        ));
    }
    Ok(value)
}

fn number(spec: &RuleSpec, which: NumberField) -> Result<CompiledAction, RuleError> {
    let pattern = pattern(spec)?;
    let value = value(spec, Some(&pattern))?;
    if !value.is_number() {
        let hint = "use only digits, letters, `+`, `*`, `#` and groups such as `${1}`";
        return Err(invalid("value", "`value` is not a number", hint));
    }
    Ok(CompiledAction::Number(which, pattern, value))
}

pub(crate) fn is_mappable(code: u16) -> bool {
    (400..=699).contains(&code) && !UNMAPPABLE_STATUS_CODES.contains(&code)
}

fn map(spec: &RuleSpec) -> Result<CompiledAction, RuleError> {
    needed(spec, "code", spec.code.or(spec.cause).as_ref())?;
    needed(spec, "to_code", spec.to_code.or(spec.to_cause).as_ref())?;
    for (key, code) in [("code", spec.code), ("to_code", spec.to_code)] {
        if let Some(code) = code.filter(|code| !is_mappable(*code)) {
            let hint = format!("write a code from 400 to 699, except {UNMAPPABLE_STATUS_CODES:?}");
            return Err(invalid(key, format!("{code} cannot be mapped"), hint));
        }
    }
    Ok(CompiledAction::Map)
}
