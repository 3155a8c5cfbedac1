//! What a rule changes in a message. Validation here keeps rules from breaking a dialog or its media.

use crate::address::{self, AddressPart};
use crate::edit::Edit;
use crate::keys::{RuleError, check_name, headers, invalid, needed, regex};
use crate::names::{self, REQUEST_URI};
use crate::sdp;
use crate::spec::{Action, MessagePhase, RuleSpec};
use crate::template::Template;
use regex_lite::Regex;
use std::fmt;

/// The kinds of media that a call can do without. Fax replaces the audio stream, so it is not one of them.
const REMOVABLE_MEDIA_KINDS: [&str; 4] = ["video", "text", "application", "message"];

/// The object of an [`Edit`].
#[derive(Clone, Debug)]
pub(crate) enum EditTarget {
    /// Whole header lines. There is exactly one name, unless they are removed.
    Headers(Vec<String>),
    /// One part of each address in these headers. `label` is the part as written.
    Address { headers: Vec<String>, part: AddressPart, label: String, if_user: Option<Regex> },
    /// The SDP lines with this key, in one kind of section or in all.
    Sdp { key: String, media: Option<String> },
    /// The body parts of this media type.
    Body(String),
}

impl EditTarget {
    pub(crate) fn new(spec: &RuleSpec, edit: &Edit) -> Result<Self, RuleError> {
        let is_protected = |name: &str| names::is_protected(name, spec.on);
        match spec {
            RuleSpec { part: Some(part), .. } => of_address(spec, part, edit),
            RuleSpec { sdp: Some(key), .. } => of_sdp(spec, key, edit),
            RuleSpec { body: Some(media_type), .. } => of_body(spec, media_type),
            RuleSpec { action: Action::Remove, .. } => headers(spec, &is_protected).map(Self::Headers),
            RuleSpec { header, .. } => {
                let name = needed(spec, "header", header.as_ref())?;
                check_name("header", name, &is_protected).map(|()| Self::Headers(vec![name.clone()]))
            }
        }
    }
}

impl fmt::Display for EditTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Headers(names) => f.write_str(&names.join(", ")),
            Self::Address { headers, label, .. } => write!(f, "{label} of {}", headers.join(", ")),
            Self::Sdp { key, .. } => f.write_str(key),
            Self::Body(media_type) => write!(f, "the body {media_type}"),
        }
    }
}

fn require(holds: bool, key: &'static str, what: &str, hint: &str) -> Result<(), RuleError> {
    if holds { Ok(()) } else { Err(invalid(key, what, hint)) }
}

fn of_address(spec: &RuleSpec, label: &str, edit: &Edit) -> Result<EditTarget, RuleError> {
    let unknown = || {
        invalid("part", format!("there is no part {label:?}"), format!("the parts are {}", AddressPart::SYNTAX_HINT))
    };
    let part = AddressPart::parse(label).ok_or_else(unknown)?;
    let protected = format!("`{label}` is protected, because the call depends on it");
    require(!part.is_protected(), "part", &protected, "remove the rule")?;
    require(spec.action != Action::Add, "action", "an address has each part only once", "write `action = \"set\"`")?;
    let literal = edit.addition().and_then(Template::literal);
    if part == AddressPart::Host {
        require(spec.action != Action::Remove, "part", "a URI needs its host", "use `set` or `rewrite`")?;
        let is_host = literal.as_deref().is_none_or(address::is_host);
        require(is_host, "value", "`value` is not a host", "write a name or an address, with an optional port")?;
    }
    require(part != AddressPart::User || literal.as_deref() != Some(""), "value", "`value` is empty", "use `remove`")?;
    let (key, list) = match spec.headers {
        Some(_) => ("headers", headers(spec, &|_| false)?),
        None => ("header", vec![needed(spec, "header", spec.header.as_ref())?.clone()]),
    };
    for name in &list {
        check_address(spec, key, name, &part)?;
    }
    let if_user = spec.if_user.as_ref().map(|text| regex(spec, "if_user", Some(text))).transpose()?;
    Ok(EditTarget::Address { headers: list, part, label: label.into(), if_user })
}

fn check_address(spec: &RuleSpec, key: &'static str, name: &str, part: &AddressPart) -> Result<(), RuleError> {
    if names::is_in(&[REQUEST_URI, "From", "To"], name) {
        let is_in_uri = !matches!(part, AddressPart::Name | AddressPart::HeaderParam(_));
        let has_part = is_in_uri || !name.eq_ignore_ascii_case(REQUEST_URI);
        require(has_part, "part", "a Request-URI has no such part", "use user, host, param:NAME or user-param:NAME")?;
        // RFC 3261 §8.2.6.2, §12.2.1.1
        let what = format!("`{name}` cannot change within a dialog");
        require(
            spec.on == MessagePhase::Invite || spec.on.is_probe(),
            "on",
            &what,
            "remove `on`: the call follows its INVITE",
        )
    } else if name.eq_ignore_ascii_case("Contact") {
        let what = "the host of Contact is protected, because the peer's requests go there";
        require(*part != AddressPart::Host, "part", what, "set the address that the node advertises instead")?;
        // Any re-INVITE or UPDATE would otherwise undo the rule (RFC 3261 §12.2).
        let is_lasting = spec.on == MessagePhase::Sent && spec.methods.is_none() || spec.on.is_probe();
        require(
            is_lasting,
            "on",
            "Contact must be the same throughout a call",
            "write `on = \"sent\"` and no `methods`",
        )
    } else {
        let is_misspelt = names::is_in(&["RURI", "URI", "RequestURI", "RequestLine"], &name.replace(['-', '_'], ""));
        require(!is_misspelt, key, &format!("{name:?} is not a header"), "write \"Request-URI\"")?;
        check_name(key, name, &|name| names::is_protected(name, spec.on))
    }
}

fn of_sdp(spec: &RuleSpec, key: &str, edit: &Edit) -> Result<EditTarget, RuleError> {
    let stem = key.strip_suffix('*').filter(|_| spec.action == Action::Remove).unwrap_or(key);
    let is_key = match stem.split_once('=') {
        Some(("a" | "b", name)) => (3..=64).contains(&key.len()) && address::is_token(name) && !name.contains('*'),
        Some((kind, _)) => kind.len() == 1 && key.len() == 2,
        None => false,
    };
    require(
        !key.starts_with("m="),
        "sdp",
        "`m=` lines are protected",
        "to remove a stream, write only `media = \"video\"`",
    )?;
    let hint = "write the start of the line, such as \"a=ptime\", \"b=AS\" or \"s=\"";
    require(is_key, "sdp", &format!("{key:?} does not name an SDP line"), hint)?;
    let what = format!("`{key}` is protected, because the media depends on it");
    let is_allowed = sdp::is_changeable(key) && !(key == "s=" && spec.action == Action::Remove);
    require(is_allowed, "sdp", &what, "use the trunk's options for codecs, hold and SRTP")?;
    let is_named = key.len() > 2;
    require(is_named || spec.action != Action::Add, "action", "only `a=` and `b=` lines can be added", "use `set`")?;
    // SDP that repeats a version must repeat its lines (RFC 3264 §8).
    let what = "an SDP rule must have the same result throughout a call";
    require(spec.on.is_whole_call(), "on", what, "write `on = \"sent\"` or `on = \"received\"`")?;
    require(edit.variables().next().is_none(), "value", what, "use only text and groups such as `${1}`")?;
    let is_valid = edit.addition().and_then(Template::literal).is_none_or(|value| sdp::line(key, &value).is_some());
    require(is_valid, "value", &format!("`value` does not fit `{key}`"), "write a number for `b=`, or else some text")?;
    let usual = edit.addition().map(|_| if is_named { "audio" } else { sdp::SDP_SESSION_SECTION_NAME });
    let media = spec.media.as_deref().or(usual);
    let is_stream = |kind: &str| ["audio", "image"].contains(&kind) || REMOVABLE_MEDIA_KINDS.contains(&kind);
    let has_line =
        media.is_none_or(|kind| kind == sdp::SDP_SESSION_SECTION_NAME || is_stream(kind) && (is_named || key == "i="));
    let hint = "write \"session\", or a kind of stream such as \"audio\", \"video\" or \"image\"";
    require(has_line, "media", &format!("`media` is not a section that can have `{key}`"), hint)?;
    Ok(EditTarget::Sdp { key: key.into(), media: media.map(Into::into) })
}

/// The kind of media that a rule removes.
pub(crate) fn removed_media(kind: &str) -> Result<String, RuleError> {
    let hint = format!("the kinds that can be removed are {}", REMOVABLE_MEDIA_KINDS.join(", "));
    require(REMOVABLE_MEDIA_KINDS.contains(&kind), "media", &format!("{kind:?} cannot be removed"), &hint)
        .map(|()| kind.into())
}

fn of_body(spec: &RuleSpec, media_type: &str) -> Result<EditTarget, RuleError> {
    let is_removal = spec.action == Action::Remove;
    let is_word = |word: &str| (1..=127).contains(&word.len()) && address::is_token(word);
    let stem = media_type.strip_suffix('*').filter(|_| is_removal).unwrap_or(media_type);
    let is_type = media_type.split_once('/').map_or(media_type == "*", |(kind, sub)| is_word(kind) && is_word(sub));
    let what = format!("{media_type:?} is not a media type");
    require(is_type && !stem.contains('*'), "body", &what, "write one such as \"application/gtd\"")?;
    let is_structured = ["multipart/*", "application/isup"].iter().any(|entry| names::is_selected(entry, media_type));
    let is_allowed = !names::is_protected_body(media_type) && (is_removal || !is_structured);
    let what = format!("`{media_type}` is protected, because the call depends on it");
    require(is_allowed, "body", &what, "use `sdp` to change SDP lines, and the trunk's `isup` for ISUP")?;
    let has_room = spec.on == MessagePhase::Invite || !matches!(spec.action, Action::Add | Action::Set);
    require(has_room, "on", "only the INVITE can get a new body part", "remove `on`")?;
    Ok(EditTarget::Body(media_type.into()))
}
