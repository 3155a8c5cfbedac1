//! The `value` of a rule: text with `${variables}` and the groups of its regular expression.

use crate::address::AddressPart;
use crate::names;
use crate::spec::MessagePhase;
use regex_lite::{Captures, Regex};
use std::borrow::Cow;

/// A fact about the call that a rule can write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Variable {
    /// The caller ID.
    Caller,
    /// The called number.
    Called,
    /// The caller's account.
    Account,
    /// The account that pays for the leg, which after a forward is the forwarder's.
    Payer,
    /// The trunk that the call came from.
    IngressTrunk,
    /// The call's ID, as in its CDRs.
    CallId,
    /// The IP address that the call came from.
    SourceIp,
    /// The first line of this header in the caller's INVITE.
    Header(String),
    /// A part of the first address in this header of the caller's INVITE.
    HeaderPart(String, AddressPart),
    /// A part of the Request-URI of the caller's INVITE.
    UriPart(AddressPart),
    /// The user of our own address in the dialog, which [`crate::Rules::apply`] reads from the message.
    LocalUser,
    /// The host of the trunk's address in the dialog, which is read likewise.
    RemoteHost,
    /// Our user name at the carrier.
    Username,
}

impl Variable {
    /// Whether the variable can have a value in these messages. A call drops its INVITE once it is answered.
    pub(crate) const fn is_known_in(&self, phase: MessagePhase) -> bool {
        match self {
            Self::LocalUser | Self::RemoteHost | Self::Username => true,
            Self::Header(_) | Self::HeaderPart(..) | Self::UriPart(_) => {
                matches!(phase, MessagePhase::Invite | MessagePhase::Responses)
            }
            Self::Caller
            | Self::Called
            | Self::Account
            | Self::Payer
            | Self::IngressTrunk
            | Self::CallId
            | Self::SourceIp => !phase.is_probe(),
        }
    }
}

/// Looks up a variable; `None` if the call has no such value, or the receiver may not see it.
pub type VariableLookup<'a, 'v> = &'a dyn Fn(&Variable) -> Option<Cow<'v, str>>;

const VARIABLE_NAMES: [(&str, Variable); 10] = [
    ("caller", Variable::Caller),
    ("called", Variable::Called),
    ("account", Variable::Account),
    ("payer", Variable::Payer),
    ("ingress_trunk", Variable::IngressTrunk),
    ("call_id", Variable::CallId),
    ("source_ip", Variable::SourceIp),
    ("local_user", Variable::LocalUser),
    ("remote_host", Variable::RemoteHost),
    ("username", Variable::Username),
];

#[derive(Clone, Debug)]
enum TemplateSegment {
    Text(String),
    Group(usize),
    Variable(Variable),
}

/// A parsed `value`.
#[derive(Clone, Debug)]
pub(crate) struct Template(Vec<TemplateSegment>);

impl Template {
    /// Parses a value for a pattern with this many groups, including the whole match. The error is a message and a
    /// hint.
    pub(crate) fn parse(text: &str, groups: usize) -> Result<Self, (String, String)> {
        if text.chars().any(char::is_control) {
            return Err(("it holds a control character".into(), "write one line; use one rule per header".into()));
        }
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            pieces.push(TemplateSegment::Text(before.to_owned()));
            if let Some(after) = after.strip_prefix('$') {
                pieces.push(TemplateSegment::Text("$".into()));
                rest = after;
                continue;
            }
            let Some((name, after)) = after.strip_prefix('{').and_then(|inner| inner.split_once('}')) else {
                return Err(("a `$` does not start a variable".into(), "write `${1}`, `${caller}` or `$$`".into()));
            };
            pieces.push(placeholder(name, groups)?);
            rest = after;
        }
        pieces.push(TemplateSegment::Text(rest.to_owned()));
        Ok(Self(pieces))
    }

    /// Whether the value has only groups and the characters of a number.
    pub(crate) fn is_number(&self) -> bool {
        self.0.iter().all(|piece| match piece {
            TemplateSegment::Text(text) => {
                text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+*#".contains(&byte))
            }
            TemplateSegment::Group(_) => true,
            TemplateSegment::Variable(_) => false,
        })
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = &Variable> {
        self.0
            .iter()
            .filter_map(|piece| if let TemplateSegment::Variable(variable) = piece { Some(variable) } else { None })
    }

    /// The value, if it is the same for every call.
    pub(crate) fn literal(&self) -> Option<String> {
        self.expand(None, &|_| None)
    }

    /// The value for a call; `None` if a variable is unknown or empty.
    pub(crate) fn expand(&self, groups: Option<&Captures<'_>>, variables: VariableLookup<'_, '_>) -> Option<String> {
        let mut out = String::with_capacity(64);
        for piece in &self.0 {
            match piece {
                TemplateSegment::Text(text) => out.push_str(text),
                TemplateSegment::Group(index) => out.push_str(groups?.get(*index).map_or("", |group| group.as_str())),
                TemplateSegment::Variable(variable) => {
                    let value = variables(variable).filter(|value| !value.is_empty())?;
                    // The value may come from a peer.
                    out.extend(value.chars().map(|sign| if sign.is_control() { ' ' } else { sign }));
                }
            }
        }
        Some(out)
    }

    /// `text` with the first match of `pattern` replaced. Replacing every match could take quadratic time.
    pub(crate) fn replace(&self, pattern: &Regex, text: &str, variables: VariableLookup<'_, '_>) -> Option<String> {
        let groups = pattern.captures(text)?;
        let whole = groups.get(0)?;
        Some([&text[..whole.start()], &self.expand(Some(&groups), variables)?, &text[whole.end()..]].concat())
    }
}

fn placeholder(name: &str, groups: usize) -> Result<TemplateSegment, (String, String)> {
    if let Ok(index) = name.parse::<usize>() {
        let missing = || (format!("`match` has no group {index}"), "put each group in `match` in parentheses".into());
        return (index < groups).then_some(TemplateSegment::Group(index)).ok_or_else(missing);
    }
    if let Some(header) = name.strip_prefix("header:") {
        return Ok(TemplateSegment::Variable(Variable::Header(readable(header)?)));
    }
    if let Some(path) = name.strip_prefix("part:") {
        let wrong = || (format!("{path:?} is not HEADER/PART"), format!("the parts are {}", AddressPart::SYNTAX_HINT));
        let (header, part) = path.split_once('/').ok_or_else(wrong)?;
        let (header, part) = (readable(header)?, AddressPart::parse(part).ok_or_else(wrong)?);
        let is_uri = header.eq_ignore_ascii_case(names::REQUEST_URI);
        return Ok(TemplateSegment::Variable(if is_uri {
            Variable::UriPart(part)
        } else {
            Variable::HeaderPart(header, part)
        }));
    }
    let known = VARIABLE_NAMES.into_iter().find(|(known, _)| *known == name);
    known.map(|(_, variable)| TemplateSegment::Variable(variable)).ok_or_else(|| {
        let all = VARIABLE_NAMES.map(|(name, _)| name).join(", ");
        (format!("there is no variable {name:?}"), format!("the variables are {all}, header:NAME and part:NAME/PART"))
    })
}

fn readable(header: &str) -> Result<String, (String, String)> {
    let wrong = || (format!("the header {header:?} cannot be read"), "name a header without credentials".into());
    (names::is_name(header) && !names::is_secret(header)).then(|| header.to_owned()).ok_or_else(wrong)
}
