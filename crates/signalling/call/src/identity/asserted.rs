//! Asserted identity and privacy (RFC 3323, RFC 3325), and the format of user addresses: with our host, without a port,
//! and with `user=phone` for telephone numbers (RFC 3261 §19.1.1, §19.1.6).

use schema::{Identity, PeerNumberNotation};
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::{Scheme, Uri, split_host_port};
use sip::{Message, MessageBuilder, Name};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::fmt::Write as _;

/// Most identities that a message may assert: one `sip:` and one `tel:` (RFC 3325 §9.1).
const MAX_ASSERTED_IDENTITIES: usize = 2;

/// The details of an incoming INVITE that are copied to the outgoing one: the caller's display names and category, and
/// the called number's parameters.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopiedInviteDetails<'a> {
    /// The display name in From, as written.
    pub(crate) from: &'a str,
    /// The display name in P-Asserted-Identity.
    pub(crate) asserted: &'a str,
    /// The calling party's category, such as `;cpc=payphone` or `;isup-oli=62`. Toll-free billing depends on it.
    pub(crate) category: String,
    /// An `isup-oli` that was received behind the host, where the gateways that send it there also read it.
    pub(crate) category_after_host: String,
    /// The caller's number was also asserted as a `tel:` URI.
    pub(crate) has_tel: bool,
    /// Parameters of the called number, such as `;npdi;rn=+12025550000`.
    pub(crate) parameters: String,
    /// The verification result for the caller's number, such as `;verstat=TN-Validation-Passed`.
    pub(crate) verstat: String,
    /// The same for From.
    pub(crate) from_verstat: String,
    /// The caller or a redirection has supplied an Identity header.
    pub(crate) is_signed: bool,
}

impl<'a> CopiedInviteDetails<'a> {
    pub(crate) fn from_invite(invite: &'a Message) -> Self {
        let from = invite.from().map_or("", |from| from.display);
        // Copy the name from From, because some carriers read only the asserted identity.
        let known = if wants_privacy(invite) { "" } else { from };
        let asserted = asserted_identities(invite);
        let named = asserted.iter().map(|identity| identity.display).find(|name| !name.is_empty());
        let has_tel =
            asserted.len() > 1 && asserted.iter().filter_map(NameAddr::parsed_uri).any(|it| it.scheme == Scheme::Tel);
        let uris = asserted.iter().copied().chain(invite.from()).filter_map(|address| address.parsed_uri());
        let (category, category_after_host) = first_category(uris).unwrap_or_default();
        let parameters = Uri::parse(invite.uri())
            .map(|uri| known_uri_parameters(&uri, &CALLED_NUMBER_URI_PARAMETERS))
            .unwrap_or_default();
        let asserted = named.unwrap_or(known);
        Self { from, asserted, category, category_after_host, has_tel, parameters, ..Self::default() }
    }

    /// The caller's asserted address, after its display `name`. The category is a parameter of a telephone
    /// number (3GPP TS 24.229). In any other user part, it would be read as part of the name.
    pub(crate) fn asserted_address(&self, name: &str, user: &str, host: &str) -> String {
        let mark = user_phone_parameter(user);
        let (in_user, after_host) = if mark.is_empty() { ("", &*self.category) } else { (&*self.category, "") };
        let user = escape_user_part(user);
        [name, "<sip:", &user, in_user, &self.verstat, "@", host, mark, after_host, &self.category_after_host, ">"]
            .concat()
    }
}

/// The category parameters of the first URI that has any: those for the number, and those that stay behind the host.
fn first_category<'u>(mut uris: impl Iterator<Item = Uri<'u>>) -> Option<(String, String)> {
    let uri = uris.find(|uri| !known_uri_parameters(uri, &CALLER_CATEGORY_PARAMETERS).is_empty())?;
    if uri.scheme != Scheme::Tel && uri.params.has("isup-oli") {
        return Some((known_uri_parameters(&uri, &["cpc", "oli"]), known_uri_parameters(&uri, &["isup-oli"])));
    }
    Some((known_uri_parameters(&uri, &CALLER_CATEGORY_PARAMETERS), String::new()))
}

/// The sender's asserted identities: P-Asserted-Identity, or the headers that older user agents use instead.
pub(crate) fn asserted_identities(message: &Message) -> SmallVec<[NameAddr<'_>; MAX_ASSERTED_IDENTITIES]> {
    for name in [Name::PAssertedIdentity, Name::PPreferredIdentity] {
        let found: SmallVec<_> =
            message.values(name).filter_map(NameAddr::parse).take(MAX_ASSERTED_IDENTITIES).collect();
        if !found.is_empty() {
            return found;
        }
    }
    remote_party_id(message).into_iter().collect()
}

/// The Remote-Party-ID value that describes the message's sender (draft-ietf-sip-privacy-04). Cisco and older Asterisk
/// use this header in place of P-Asserted-Identity.
fn remote_party_id(message: &Message) -> Option<NameAddr<'_>> {
    let other = if message.is_request() { "called" } else { "calling" };
    let is_sender = |address: &NameAddr<'_>| {
        address.params.get("party").is_none_or(|party| !party.trim_matches('"').eq_ignore_ascii_case(other))
    };
    message.values(Name::RemotePartyId).filter_map(NameAddr::parse).find(is_sender)
}

/// The caller ID in `uri`. A number with a `phone-context` is made international.
pub(crate) fn caller_id(uri: &Uri<'_>, notation: &PeerNumberNotation) -> Option<String> {
    let number = uri.number()?;
    uri.phone_context().and_then(|context| trunk::translate::in_context(&number, &context, notation)).or(Some(number))
}

/// The asserted number: the first one that is a valid international number, or else the first identity's user part.
pub(crate) fn asserted_number(message: &Message, notation: &PeerNumberNotation) -> Option<String> {
    let asserted = asserted_identities(message);
    let users = || asserted.iter().filter_map(|identity| caller_id(&identity.parsed_uri()?, notation));
    users().find(|user| trunk::translate::shown(user, notation).is_some()).or_else(|| users().next())
}

/// Whether the sender requests privacy.
pub(crate) fn wants_privacy(message: &Message) -> bool {
    let asks = |value: &str| {
        ["id", "user", "header", "full", "uri"].iter().any(|known| value.trim_matches('"').eq_ignore_ascii_case(known))
    };
    let by_header =
        message.lines(Name::Privacy).flat_map(|line| line.split([';', ','])).any(|value| asks(value.trim()));
    // Treat `full-network` as `full`.
    let by_party = |address: NameAddr<'_>| {
        address.params.get("privacy").is_some_and(|value| value.split(['-', ',']).next().is_some_and(asks))
    };
    let by_name = |from: NameAddr<'_>| {
        let Some(uri) = from.parsed_uri() else { return false };
        let name = from.display_text();
        match uri.user {
            _ if uri.host.eq_ignore_ascii_case("anonymous.invalid") => true,
            // Some carriers leave out the number and give the reason in the display name.
            None => trunk::caller::is_anonymous(&name),
            // Asterisk with `from_user` keeps its account name there (RFC 3323 §4.1.1.3 defines the display name).
            Some(user) => {
                let user = user.split(';').next().unwrap_or(user);
                name.eq_ignore_ascii_case("anonymous") && user.bytes().any(|byte| byte.is_ascii_alphabetic())
            }
        }
    };
    by_header
        || remote_party_id(message).is_some_and(by_party)
        || message.is_request() && message.from().is_some_and(by_name)
}

/// Adds `address` to a message in each identity header that the recipient (`reader`) is configured to read besides
/// From. `party` is the Remote-Party-ID role: `calling` or `called`.
pub(crate) fn assert_identity(
    builder: &mut MessageBuilder,
    reader: &PeerNumberNotation,
    address: &str,
    party: &str,
    hidden: bool,
) {
    if reader.reads(Identity::Asserted) {
        builder.add_pieces(Name::PAssertedIdentity, &[address]);
    }
    // RFC 3325 §9.2: only the caller sends a preferred identity.
    if reader.reads(Identity::Preferred) && party == "calling" {
        builder.add_pieces(Name::PPreferredIdentity, &[address]);
    }
    if reader.reads(Identity::RemoteParty) {
        let privacy = if hidden { "full" } else { "off" };
        builder.add_pieces(Name::RemotePartyId, &[address, ";party=", party, ";screen=yes;privacy=", privacy]);
    }
}

/// Parameters of the called number for number portability (RFC 4694) and trunk groups (RFC 4904).
const CALLED_NUMBER_URI_PARAMETERS: [&str; 7] =
    ["npdi", "rn", "rn-context", "cic", "cic-context", "tgrp", "trunk-context"];

/// The parameter names that gateways use for the ISUP calling party's category.
const CALLER_CATEGORY_PARAMETERS: [&str; 3] = ["cpc", "oli", "isup-oli"];

/// The `known` parameters of a URI's number, each with its `;`. Some peers put them after the host.
pub(crate) fn known_uri_parameters(uri: &Uri<'_>, known: &[&str]) -> String {
    let of_number = uri.user.and_then(|user| user.split_once(';')).map_or("", |(_, params)| params);
    let mut effects = String::new();
    for (name, value) in Params::new(of_number).iter().chain(uri.params.iter()) {
        if known.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            let (sign, value) = value.map_or(("", ""), |value| ("=", value));
            effects.extend([";", name, sign, value]);
        }
    }
    effects
}

/// The host of `host:port`. From, To and similar headers have no port (RFC 3261 §19.1.1, table 1).
pub(crate) fn host_of(address: &str) -> &str {
    split_host_port(address).map_or(address, |(host, _)| host)
}

/// Returns `;user=phone` if `user` is a global number, and otherwise an empty string. A number without `+` would need a
/// context (RFC 3966 §5.1.4).
pub(crate) fn user_phone_parameter(user: &str) -> &'static str {
    let number = user.split(';').next().and_then(|user| user.strip_prefix('+')).unwrap_or("");
    // A porting prefix after the country code may be hexadecimal.
    let are_digits = number.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'A'..=b'F'));
    if are_digits && number.starts_with(|sign: char| sign.is_ascii_digit()) { ";user=phone" } else { "" }
}

/// Formats a display name with its trailing space. It is quoted unless it consists of tokens (RFC 3261 §25.1).
pub(crate) fn format_display_name(display: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b" -.!%*_+`'~".contains(&byte);
    match display {
        "" | "\"\"" => Cow::Borrowed(""),
        _ if display.starts_with('"') || display.bytes().all(is_plain) => Cow::Owned([display, " "].concat()),
        _ => Cow::Owned(["\"", &display.replace('\\', "\\\\").replace('"', "\\\""), "\" "].concat()),
    }
}

/// Escapes text for the user part of a URI, where characters such as `#` are not allowed (RFC 3261 §25.1).
pub(crate) fn escape_user_part(user: &str) -> Cow<'_, str> {
    if user.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'+') {
        return Cow::Borrowed(user);
    }
    let mut effects = String::with_capacity(user.len());
    for byte in user.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.!~*'()&=+$,;?/".contains(&byte) {
            effects.push(char::from(byte));
        } else {
            let _ = write!(effects, "%{byte:02X}");
        }
    }
    Cow::Owned(effects)
}

/// How user addresses are rewritten for a recipient: with our host, and with numbers in the recipient's notation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UserAddressRewrite<'a> {
    /// Our host, which replaces the other network's host names.
    pub(crate) host: &'a str,
    /// The sender's number notation.
    pub(crate) from: PeerNumberNotation,
    /// The recipient's number notation.
    pub(crate) to: PeerNumberNotation,
}

impl UserAddressRewrite<'_> {
    /// Converts the number in a URI's user part to the recipient's notation, keeping its parameters.
    fn convert_user_part(&self, user: &str) -> String {
        let (number, parameters) = user.split_at(user.find(';').unwrap_or(user.len()));
        [&*trunk::translate::restated(number, &self.from, &self.to), parameters].concat()
    }
}

/// Rewrites an address with our host, keeping its header parameters. `None` if it cannot be parsed.
pub(crate) fn rewrite_with_own_host(address: &NameAddr<'_>, to: &UserAddressRewrite<'_>) -> Option<String> {
    let uri = address.parsed_uri()?;
    let name = format_display_name(address.display);
    let params = address.params.as_str();
    // An anonymous address stays anonymous.
    if uri.scheme == Scheme::Tel && uri.user.is_some_and(|number| !number.starts_with('+')) {
        // A local number means nothing outside its sender's network (RFC 3966 §5.1.5).
        let user = to.convert_user_part(&uri.number()?);
        return Some(
            [&name, "<sip:", &escape_user_part(&user), "@", to.host, user_phone_parameter(&user), ">", params].concat(),
        );
    }
    if uri.scheme == Scheme::Tel || uri.host.ends_with(".invalid") {
        return Some([&name, "<", address.uri, ">", params].concat());
    }
    if !matches!(uri.scheme, Scheme::Sip | Scheme::Sips) {
        return None;
    }
    let user = to.convert_user_part(uri.user.unwrap_or(""));
    let user = &*user;
    let at = if user.is_empty() { "" } else { "@" };
    // Keep `cause`, the redirection reason (RFC 4458). Other parameters concern routing to the host that was removed.
    let cause = uri.params.get("cause").map(|cause| [";cause=", cause].concat()).unwrap_or_default();
    let mark = if uri.is_phone() && uri.user == Some(user) { ";user=phone" } else { user_phone_parameter(user) };
    let sign = if uri.headers.is_empty() { "" } else { "?" };
    Some([&name, "<sip:", user, at, to.host, mark, &cause, sign, uri.headers, ">", params].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn invite(uri: &str, headers: &str) -> Message {
        let text = format!("INVITE {uri} SIP/2.0\r\nFrom: \"A\" <sip:anonymous@h>;tag=1\r\n{headers}\r\n\r\n");
        Message::parse(Bytes::from(text)).expect("valid")
    }

    fn number(headers: &str) -> Option<String> {
        asserted_number(&invite("sip:b@h", headers), &PeerNumberNotation::default())
    }

    #[test]
    fn the_asserted_number_is_found_wherever_user_agents_write_it() {
        for headers in [
            "P-Asserted-Identity: \"A, B\" <sip:+4420@h>",
            "P-Asserted-Identity: sip:+4420@h;user=phone",
            "P-Asserted-Identity: <sip:alice@h>, <tel:+4420>\r\nRemote-Party-ID: <sip:+4930@h>",
            "P-Preferred-Identity: <sip:+4420@h>\r\nRemote-Party-ID: <sip:+4930@h>",
            "Remote-Party-ID: <sip:+4930@h>;party=called, \"A\" <sip:+4420@h>;party=calling;screen=yes",
        ] {
            assert_eq!(number(headers).as_deref(), Some("+4420"), "{headers}");
        }
        assert_eq!(number("P-Asserted-Identity: <sip:alice@h>").as_deref(), Some("alice"));
        assert_eq!(number("Subject: x"), None);
    }

    #[test]
    fn privacy_is_asked_for_in_several_ways() {
        for (headers, wanted) in [
            ("Privacy: id", true),
            ("Privacy: critical; ID", true),
            ("Privacy: none", false),
            ("Privacy: history", false),
            ("Remote-Party-ID: <sip:1@h>;party=calling;privacy=full;screen=yes", true),
            ("Remote-Party-ID: <sip:1@h>;privacy=uri-network", true),
            ("Remote-Party-ID: <sip:1@h>;privacy=off", false),
            ("Remote-Party-ID: <sip:1@h>;privacy=full;party=called", false),
        ] {
            assert_eq!(wants_privacy(&invite("sip:b@h", headers)), wanted, "{headers}");
        }
    }

    #[test]
    fn anonymous_name_without_a_number_requests_privacy() {
        let hides = |from: &str| {
            let text = format!("INVITE sip:b@h SIP/2.0\r\nFrom: {from};tag=1\r\n\r\n");
            wants_privacy(&Message::parse(Bytes::from(text)).expect("valid"))
        };
        assert!(hides("\"Anonymous\" <sip:@h>") && hides("\"anonymous\" <sip:h>"));
        assert!(hides("\"Anonymous\" <sip:office-pbx@h>") && hides("<sip:+4420@anonymous.invalid>"));
        assert!(!hides("\"Unknown\" <sip:office-pbx@h>"));
        assert!(!hides("\"PBX\" <sip:h>") && !hides("\"Anonymous\" <sip:+4420@h>"));
    }

    #[test]
    fn called_number_parameters_are_forwarded() {
        let parameters = |uri| CopiedInviteDetails::from_invite(&invite(uri, "x: y")).parameters;
        assert_eq!(parameters("sip:+1202;npdi;rn=+1201;isub=1@h;user=phone"), ";npdi;rn=+1201");
        assert_eq!(parameters("sip:+1202@h;user=phone;npdi;rn=+1201"), ";npdi;rn=+1201");
        assert_eq!(parameters("tel:+1202;tgrp=a;trunk-context=b.example"), ";tgrp=a;trunk-context=b.example");
        assert_eq!(parameters("sip:+1202@h;transport=tcp"), "");
    }

    #[test]
    fn the_category_of_the_callers_line_is_found_with_its_number() {
        let category = |headers| CopiedInviteDetails::from_invite(&invite("sip:b@h", headers)).category;
        assert_eq!(
            category("P-Asserted-Identity: <sip:+1202@h;user=phone;cpc=ordinary>, <tel:+1202;cpc=x>"),
            ";cpc=ordinary"
        );
        assert_eq!(category("P-Asserted-Identity: <tel:+1202;isup-oli=62>"), ";isup-oli=62");
        assert_eq!(category("Subject: x"), "");
    }

    #[test]
    fn rewritten_addresses_lose_their_host_and_routing_parameters() {
        let usual = PeerNumberNotation::default();
        let moved = |text: &str| {
            rewrite_with_own_host(&NameAddr::parse(text)?, &UserAddressRewrite { host: "us", from: usual, to: usual })
        };
        for (text, written) in [
            ("<sip:+4420@pbx:5070;transport=tcp>;reason=user-busy", "<sip:+4420@us;user=phone>;reason=user-busy"),
            ("sip:101@pbx;privacy=full", "<sip:101@us>;privacy=full"),
            ("M\u{fc}ller <sips:anna@pbx>", "\"M\u{fc}ller\" <sip:anna@us>"),
            (
                "<sip:+44@pbx;cause=302?Privacy=history>;index=1.1",
                "<sip:+44@us;user=phone;cause=302?Privacy=history>;index=1.1",
            ),
            ("<sip:pbx>", "<sip:us>"),
            ("\"A\" <tel:+4420>;x", "\"A\" <tel:+4420>;x"),
            ("<sip:anonymous@anonymous.invalid>", "<sip:anonymous@anonymous.invalid>"),
        ] {
            assert_eq!(moved(text).as_deref(), Some(written), "{text}");
        }
        assert_eq!(moved("<http://pbx/a>"), None);
    }

    #[test]
    fn only_international_numbers_are_marked_as_numbers() {
        assert_eq!(
            ["+4420", "+4420;npdi", "4420", "+", "alice", "112"].map(user_phone_parameter).map(|mark| !mark.is_empty()),
            [true, true, false, false, false, false]
        );
    }
}
