//! Reads and changes one part of an address or Request-URI (RFC 3261 §19.1, §20.10, RFC 3966).
//!
//! A new value is escaped or quoted for its place, so that it cannot reach into another part, such as the tag.

use std::fmt::{self, Write as _};
use std::net::Ipv6Addr;

/// The parameters that identify a dialog, decide where its requests go, or keep a registration alive.
const PROTECTED_PARAMETERS: [&str; 6] = ["tag", "transport", "maddr", "lr", "method", "expires"];
/// The characters of a token besides letters and digits, without `%` (RFC 3261 §25.1).
const TOKEN_PUNCTUATION: &str = "-_.!~*'+";

/// A part of an address: `"name" <sip:user;user-param@host;param>;header-param`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AddressPart {
    /// The display name.
    Name,
    /// The user or number, without its parameters.
    User,
    /// The host, with its port.
    Host,
    /// A parameter of the number, such as `phone-context`.
    UserParam(String),
    /// A parameter of a SIP URI, such as `user`.
    Param(String),
    /// A parameter after the URI.
    HeaderParam(String),
}

impl AddressPart {
    pub(crate) const SYNTAX_HINT: &str = "name, user, host, param:NAME, user-param:NAME and header-param:NAME";

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            None if text == "name" => Some(Self::Name),
            None if text == "user" => Some(Self::User),
            None if text == "host" => Some(Self::Host),
            Some((_, name)) if !(1..=64).contains(&name.len()) || !is_token(name) => None,
            Some(("user-param", name)) => Some(Self::UserParam(name.into())),
            Some(("param", name)) => Some(Self::Param(name.into())),
            Some(("header-param", name)) => Some(Self::HeaderParam(name.into())),
            _ => None,
        }
    }

    pub(crate) fn parameter(&self) -> Option<&str> {
        match self {
            Self::UserParam(name) | Self::Param(name) | Self::HeaderParam(name) => Some(name),
            Self::Name | Self::User | Self::Host => None,
        }
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.parameter().is_some_and(|name| crate::names::is_in(&PROTECTED_PARAMETERS, name))
    }

    /// This part of the first address in a header's value, without quotes. Percent escapes are kept.
    #[must_use]
    pub fn of_header(&self, value: &str) -> Option<String> {
        Address::parse(split(value, ',').next()?)?.get(self)
    }

    /// This part of a Request-URI.
    #[must_use]
    pub fn of_uri(&self, uri: &str) -> Option<String> {
        Address::of_uri(uri)?.get(self)
    }
}

/// A `sip:`, `sips:` or `tel:` address, cut into its parts as written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Address {
    name: String,
    scheme: String,
    user: String,
    user_params: Vec<String>,
    /// Empty in a `tel:` URI.
    host: String,
    params: Vec<String>,
    /// The headers within the URI, with their `?`.
    embedded: String,
    header_params: Vec<String>,
}

impl Address {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut pieces = split(text, ';').map(str::trim);
        let first = pieces.next()?;
        let (name, uri) = first.strip_suffix('>').map_or(Some(("", first)), |open| open.rsplit_once('<'))?;
        Some(Self { name: name.trim().into(), header_params: pieces.map(Into::into).collect(), ..Self::of_uri(uri)? })
    }

    pub(crate) fn of_uri(uri: &str) -> Option<Self> {
        let (scheme, rest) = uri.split_once(':')?;
        let (user, rest) = match &*scheme.to_ascii_lowercase() {
            "sip" | "sips" => rest.split_once('@').unwrap_or(("", rest)),
            "tel" => (rest, ""),
            _ => return None,
        };
        let (host, embedded) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
        let [(user, user_params), (host, params)] = [user, host].map(|text| {
            let mut pieces = text.split(';').map(String::from);
            (pieces.next().unwrap_or_default(), Vec::from_iter(pieces))
        });
        let (scheme, embedded) = (scheme.into(), embedded.into());
        Some(Self { scheme, user, user_params, host, params, embedded, ..Self::default() })
    }

    pub(crate) fn user(&self) -> &str {
        &self.user
    }

    /// Whether this stands for a withheld or unavailable identity (RFC 3323 §4.1.1.3), which a rule must not fill in.
    pub(crate) fn is_anonymous(&self) -> bool {
        crate::names::is_in(&["anonymous.invalid", "unknown.invalid"], &self.host)
    }

    /// `None` if the part is absent. A parameter without a value is empty.
    pub(crate) fn get(&self, part: &AddressPart) -> Option<String> {
        let present = |text: &str| (!text.is_empty()).then(|| unquoted(text));
        let (list, name) = match part {
            AddressPart::Name => return present(&self.name),
            AddressPart::User => return present(&self.user),
            AddressPart::Host => return present(&self.host),
            AddressPart::UserParam(name) => (&self.user_params, name),
            AddressPart::Param(name) => (&self.params, name),
            AddressPart::HeaderParam(name) => (&self.header_params, name),
        };
        list.iter().find_map(|parameter| value_of(parameter, name)).map(unquoted)
    }

    /// Writes a part, or removes it for `None`. Does nothing if the address would not be valid afterwards.
    pub(crate) fn set(&mut self, part: &AddressPart, value: Option<&str>) {
        let is_sip = !self.host.is_empty();
        match (part, value) {
            (AddressPart::Name, None | Some("")) => self.name.clear(),
            (AddressPart::Name, Some(name)) => self.name = quoted(name),
            (AddressPart::User, None) if is_sip => (self.user, self.user_params) = (String::new(), Vec::new()),
            (AddressPart::User, Some(user)) if !user.is_empty() => self.user = escaped(user, "()&=$/"),
            (AddressPart::Host, Some(host)) if is_sip && is_host(host) => self.host = host.into(),
            (AddressPart::UserParam(name), _) if !self.user.is_empty() => {
                put(&mut self.user_params, name, value.map(|value| escaped(value, "()&$/")));
            }
            (AddressPart::Param(name), _) if is_sip => {
                put(&mut self.params, name, value.map(|value| escaped(value, "()&$/:[]")));
            }
            (AddressPart::HeaderParam(name), _) => {
                let written = value.map(|value| if is_token(value) { value.into() } else { quoted(value) });
                put(&mut self.header_params, name, written);
            }
            _ => {}
        }
    }

    pub(crate) fn uri(&self) -> String {
        let Self { scheme, user, host, embedded, .. } = self;
        let at = if user.is_empty() && self.user_params.is_empty() || host.is_empty() { "" } else { "@" };
        format!("{scheme}:{user}{}{at}{host}{}{embedded}", joined(&self.user_params), joined(&self.params))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let space = if self.name.is_empty() { "" } else { " " };
        write!(f, "{}{space}<{}>{}", self.name, self.uri(), joined(&self.header_params))
    }
}

/// Splits at each `separator` that is neither quoted nor within `<…>`.
pub(crate) fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped, mut is_angled) = (false, false, false);
    text.split(move |sign: char| {
        match sign {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = is_quoted,
            '"' => is_quoted = !is_quoted,
            '<' | '>' if !is_quoted => is_angled = sign == '<',
            _ => return sign == separator && !is_quoted && !is_angled,
        }
        false
    })
}

fn joined(parameters: &[String]) -> String {
    parameters.iter().flat_map(|parameter| [";", parameter.as_str()]).collect()
}

fn value_of<'p>(parameter: &'p str, name: &str) -> Option<&'p str> {
    let (own, value) = parameter.split_once('=').unwrap_or((parameter, ""));
    own.trim().eq_ignore_ascii_case(name).then(|| value.trim())
}

/// Replaces a parameter in its place, appends it, or removes it.
fn put(list: &mut Vec<String>, name: &str, value: Option<String>) {
    let at = list.iter().position(|parameter| value_of(parameter, name).is_some()).unwrap_or(list.len());
    list.retain(|parameter| value_of(parameter, name).is_none());
    if let Some(value) = value {
        list.insert(at, if value.is_empty() { name.into() } else { format!("{name}={value}") });
    }
}

pub(crate) fn is_token(text: &str) -> bool {
    text.chars().all(|sign| sign.is_ascii_alphanumeric() || TOKEN_PUNCTUATION.contains(sign))
}

/// Whether `text` is a host with an optional port.
pub(crate) fn is_host(text: &str) -> bool {
    let (host, port) = text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, "1"));
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    let is_valid = match host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')) {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => host.split('.').all(is_label),
    };
    is_valid && !port.starts_with('+') && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Percent-encodes everything but token characters, `allowed` and existing escapes.
fn escaped(text: &str, allowed: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, byte) in text.bytes().enumerate() {
        let sign = char::from(byte);
        let digits = text.as_bytes().get(at + 1..at + 3);
        let is_escape = sign == '%' && digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        if is_escape || sign.is_ascii_alphanumeric() || TOKEN_PUNCTUATION.contains(sign) || allowed.contains(sign) {
            out.push(sign);
        } else {
            // A write to a string cannot fail.
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn unquoted(text: &str) -> String {
    let Some(inner) = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else { return text.into() };
    let mut signs = inner.chars();
    std::iter::from_fn(|| signs.next().and_then(|sign| if sign == '\\' { signs.next() } else { Some(sign) })).collect()
}
