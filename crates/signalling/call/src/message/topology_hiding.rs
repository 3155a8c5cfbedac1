//! Forwards headers between legs. Enforces privacy and the caller ID policy, and hides each network's hosts from the
//! other (RFC 3323 §5, RFC 3325 §5). Everything else passes byte for byte.

use super::headers::passes_to_carriers;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::caller::Caller;
use crate::effect::MediaSide;
use crate::identity::asserted::{
    UserAddressRewrite, assert_identity, asserted_identities, host_of, rewrite_with_own_host, wants_privacy,
};
use crate::identity::numbers;
use crate::identity::source::TrunkOrUser;
use crate::message::body;
use crate::message::headers::{HeaderForwardingRule, forwarding_rule};
use crate::record::DecidedHeader;
use bytes::Bytes;
use schema::{PeerNumberNotation, Trunk};
use sip::addr::NameAddr;
use sip::history::{self, Diversion, is_private};
use sip::param::{Params, split_outside_quotes};
use sip::uri::{Scheme, Uri, host_ip};
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use smallvec::SmallVec;
use std::borrow::Cow;

/// How many trailing digits of a withheld number are searched for in forwarded headers, to keep the number from
/// leaking. These digits are the same in every number format.
const WITHHELD_NUMBER_MATCH_DIGITS: usize = 8;

/// How many History-Info entries are searched for one that the sender may claim. The search runs for each header line.
const MAX_HISTORY_ENTRIES_EXAMINED: usize = 16;

/// The URI in place of a forwarding party that withholds its number.
const ANONYMOUS_FORWARDER_URI: &str = "sip:anonymous@anonymous.invalid";

/// The rules for forwarding one message's headers.
pub(crate) struct TopologyHiding<'a> {
    context: NodeContextWithTime<'a>,
    /// Our host, which replaces the sender's hosts in forwarded headers.
    host: Cow<'a, str>,
    /// The number notations of the sender and the receiver.
    notations: [PeerNumberNotation; 2],
    /// The party whose asserted identities are checked; `None` if there are none or the party is unknown.
    sender: Option<TrunkOrUser>,
    /// The sender requests privacy.
    requests_privacy: bool,
    /// The receiver honours Privacy, so it may get withheld numbers.
    is_receiver_trusted: bool,
    /// The trailing digits of withheld numbers, which must not appear in any forwarded header.
    withheld_digits: SmallVec<[String; 2]>,
    /// The presented caller ID is the one covered by the caller's Identity signature.
    is_signed: bool,
    /// The message is from the caller of an emergency call. Its URIs for additional caller data (RFC 7852) are then
    /// forwarded even with privacy.
    is_emergency: bool,
    /// Diversion and History-Info are written separately, in the headers that the receiver reads.
    converts_history: bool,
    /// The value to send in place of the message's Refer-To header.
    refer_to: Option<String>,
    /// Further headers that are not forwarded.
    omitted: &'static [&'static str],
    /// The headers that a lookup has decided, which replace those of the same names.
    decided: &'a [DecidedHeader],
    /// Set in a call with a carrier: the `pass_headers` of both parties, which extend the allow-list.
    allowed: Option<[&'a [schema::Name]; 2]>,
}

impl<'a> TopologyHiding<'a> {
    /// The rules for forwarding the caller's INVITE to a callee. The caller's identity is written separately.
    pub(crate) fn for_initial_invite(
        context: &NodeContextWithTime<'a>,
        caller: &Caller,
        invite: &Message,
        host: &str,
        callee: &TrunkOrUser,
    ) -> Self {
        let notations = [&caller.source, callee].map(|party| numbers::notation_of_party(context, party));
        let is_receiver_trusted = is_trusted(callee);
        let from = invite.from().and_then(|from| from.parsed_uri()?.number());
        let claimed = crate::identity::asserted::asserted_number(invite, &notations[0])
            .or_else(|| from.clone())
            .unwrap_or_default();
        let is_signed = invite.has(Name::Identity) && keeps_signature(context, caller, invite, callee);
        let requests_privacy = caller.requests_privacy;
        let secrets = if requests_privacy && !is_receiver_trusted { [Some(claimed), from] } else { [None, None] };
        let secrets = secrets.into_iter().flatten();
        TopologyHiding {
            context: *context,
            host: Cow::Owned(host.to_owned()),
            notations,
            sender: Some(caller.source.clone()),
            requests_privacy,
            is_receiver_trusted,
            withheld_digits: secrets.filter_map(|number| identifying_digits(&number)).collect(),
            is_signed,
            is_emergency: caller.is_emergency,
            allowed: (!caller.is_emergency
                && [&caller.source, callee].iter().any(|it| context.view.is_carrier(it.to_routing_origin())))
            .then(|| [&caller.source, callee].map(|party| pass_headers(context, Some(party)))),
            converts_history: callee.trunk().is_some_and(|trunk| !trunk.forwarding_headers.is_empty())
                && invite.method() == Method::Invite,
            refer_to: None,
            omitted: &[],
            decided: &[],
        }
    }

    /// The rules for forwarding any other message to the party on side `to`.
    pub(crate) fn new(core: &CommonState, context: &NodeContextWithTime<'a>, message: &Message, to: MediaSide) -> Self {
        let claims = [
            Name::PAssertedIdentity,
            Name::PPreferredIdentity,
            Name::RemotePartyId,
            Name::Diversion,
            Name::HistoryInfo,
            Name::ReferredBy,
        ];
        let caller = if is_caller(core, to.other()) { core.caller.as_deref() } else { None };
        let requests_privacy = caller.is_some_and(|caller| caller.requests_privacy) || wants_privacy(message);
        let receiver = party_on_side(core, to);
        let is_receiver_trusted = receiver.as_ref().is_some_and(is_trusted);
        let secret = if requests_privacy && !is_receiver_trusted {
            caller.and_then(|caller| identifying_digits(&caller.caller_in))
        } else {
            None
        };
        let sender = if claims.iter().any(|name| message.has(*name)) { party_on_side(core, to.other()) } else { None };
        let notation = |party: &Option<TrunkOrUser>| match party {
            Some(party) if sender.is_some() => numbers::notation_of_party(context, party),
            _ => Default::default(),
        };
        let notations = [&sender, &receiver].map(notation);
        let flow =
            core.leg_pairs.first().map(|path| path.leg(to).flow).or(core.caller.as_ref().map(|caller| caller.flow));
        TopologyHiding {
            context: *context,
            host: flow.map_or(Cow::Borrowed(""), |flow| {
                own_host_name(context, &flow, receiver.as_ref().and_then(TrunkOrUser::trunk).map(|trunk| &**trunk))
            }),
            notations,
            sender,
            requests_privacy,
            is_receiver_trusted,
            withheld_digits: secret.into_iter().collect(),
            is_signed: is_receiver_trusted || !requests_privacy,
            is_emergency: caller.is_some_and(|caller| caller.is_emergency),
            converts_history: false,
            allowed: core.media.hides_peers.then(|| {
                [receiver, party_on_side(core, to.other())].map(|party| pass_headers(context, party.as_ref()))
            }),
            refer_to: None,
            omitted: &[],
            decided: &[],
        }
    }

    /// Writes `refer_to`, if given, in place of the message's Refer-To.
    pub(crate) fn with_refer_to(self, refer_to: Option<String>) -> Self {
        Self { refer_to, ..self }
    }

    /// Leaves out the headers with these names.
    pub(crate) fn without_headers(self, omitted: &'static [&'static str]) -> Self {
        Self { omitted, ..self }
    }

    /// Writes these headers in place of those of the same names.
    pub(crate) fn with_decided_headers(self, decided: &'a [DecidedHeader]) -> Self {
        Self { decided, ..self }
    }

    fn is_omitted(&self, name: &[u8]) -> bool {
        let is_named = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        self.omitted.iter().any(|omitted| is_named(omitted)) || self.decided.iter().any(|header| is_named(&header.name))
    }

    /// Copies the forwardable headers, except the sender's identity.
    pub(crate) fn copy_headers(&self, builder: &mut MessageBuilder, message: &Message) {
        for header in self.decided {
            header.value.iter().for_each(|value| builder.add_as(&header.name, value));
        }
        for field in message.fields() {
            let name = message.field_name(field);
            let value = message.field_value(field);
            if self.is_omitted(name) {
                continue;
            }
            if self.withholds_header(message, field.name, name) {
                // Its text may name the sender.
                if field.name == Name::Reason
                    && value.starts_with(b"Q.850")
                    && let Some(cause) = message.q850()
                {
                    builder.add(Name::Reason, format_args!("Q.850;cause={cause}"));
                }
                continue;
            }
            if let Some(target) = self.refer_to.as_ref()
                && field.name == Name::ReferTo
            {
                builder.add(Name::ReferTo, target);
                continue;
            }
            let passes = match forwarding_rule(field.name, name) {
                // One carrier is overloaded, not this switch. A peer that got Retry-After from us would stop sending
                // all calls (RFC 3261 §16.7, step 6).
                HeaderForwardingRule::Passes
                    if field.name == Name::RetryAfter && matches!(message.code(), Some(500..600)) =>
                {
                    false
                }
                // It refers to a body part or a location server by a name that often contains the caller's host.
                HeaderForwardingRule::Passes if self.is_emergency && name.eq_ignore_ascii_case(b"Geolocation") => true,
                HeaderForwardingRule::Passes => !self.reveals_withheld_number(value),
                HeaderForwardingRule::Personal => !self.requests_privacy,
                HeaderForwardingRule::Signature => self.is_signed,
                HeaderForwardingRule::Ours | HeaderForwardingRule::Identity => false,
                HeaderForwardingRule::HostedUri if self.is_emergency => true,
                HeaderForwardingRule::People | HeaderForwardingRule::HostedUri if self.requests_privacy => false,
                HeaderForwardingRule::Forwarders if self.converts_history => false,
                HeaderForwardingRule::Forwarders if field.name == Name::HistoryInfo => {
                    self.rewrite_history(builder, message, value);
                    false
                }
                rewritten @ (HeaderForwardingRule::Forwarders
                | HeaderForwardingRule::People
                | HeaderForwardingRule::HostedUri
                | HeaderForwardingRule::Ringing) => {
                    self.rewrite_header(builder, name, value, rewritten);
                    false
                }
            };
            if passes {
                builder.field_ref(message, field);
            }
        }
    }

    /// Copies the forwardable headers, and the sender's identity as far as the receiver may see it.
    pub(crate) fn copy_headers_with_identity(&self, builder: &mut MessageBuilder, message: &Message) {
        self.copy_headers(builder, message);
        if self.requests_privacy && !self.is_receiver_trusted {
            return;
        }
        if let Some(sender) = &self.sender {
            for identity in asserted_identities(message) {
                let number = identity.parsed_uri().and_then(|uri| uri.number()).unwrap_or_default();
                let Some(claimed) = numbers::permitted_identity(&self.context, sender, &number) else { continue };
                let display = if claimed.shows(&identity.display_text()) { identity.display } else { "" };
                let identity = NameAddr { display, params: Params::default(), ..identity };
                if let Some(value) = rewrite_with_own_host(&identity, &self.address_rewrite()) {
                    let part = if message.is_request() { "calling" } else { "called" };
                    assert_identity(builder, &self.notations[1], &value, part, self.requests_privacy);
                }
            }
        }
        if self.requests_privacy {
            builder.add(Name::Privacy, "id");
        }
    }

    /// Copies History-Info alone.
    pub(crate) fn copy_history(&self, builder: &mut MessageBuilder, message: &Message) {
        for line in message.lines(Name::HistoryInfo) {
            self.rewrite_history(builder, message, line.as_bytes());
        }
    }

    /// A forwarding as the receiver may see it, with a SIP URI; `None` if the sender may not claim its number.
    pub(crate) fn visible_diversion(&self, diversion: Diversion) -> Option<Diversion> {
        if (diversion.is_private && !self.is_receiver_trusted)
            || self.reveals_withheld_number(diversion.address.as_bytes())
        {
            return Some(Diversion { address: format!("<{ANONYMOUS_FORWARDER_URI}>"), is_private: true, ..diversion });
        }
        let of_tel = diversion.address.strip_prefix("<tel:");
        let of_tel = of_tel.map(|number| format!("<sip:{}@{}>", number.trim_end_matches('>'), self.host));
        let address = self.rewrite_address(
            of_tel.as_ref().unwrap_or(&diversion.address),
            HeaderForwardingRule::Forwarders,
            false,
        )?;
        Some(Diversion { address, ..diversion })
    }

    /// Whether the allow-list of a call with a carrier stops a header. A blocked caller must learn where to object
    /// (ATIS-1000099, RFC 8688).
    fn withholds_header(&self, message: &Message, name: Name, text: &[u8]) -> bool {
        let Some(allowed) = self.allowed else { return false };
        let is_redress = match message.code() {
            Some(status::DECLINE) => {
                name == Name::Reason
                    && message.reason_phrase().eq_ignore_ascii_case(crate::capabilities::NETWORK_BLOCKED_PHRASE)
            }
            Some(status::REJECTED) => text.eq_ignore_ascii_case(b"Call-Info"),
            _ => false,
        };
        forwarding_rule(name, text) != HeaderForwardingRule::Ours
            && !is_redress
            && !passes_to_carriers(text)
            && !allowed.into_iter().flatten().any(|it| it.as_bytes().eq_ignore_ascii_case(text))
    }

    /// Whether a header value would reveal a withheld number.
    fn reveals_withheld_number(&self, value: &[u8]) -> bool {
        self.withheld_digits.iter().any(|secret| value.windows(secret.len()).any(|part| part == secret.as_bytes()))
    }

    /// Writes a header's values with their hosts replaced. Unparsable values are dropped, because they might contain a
    /// host.
    fn rewrite_header(&self, builder: &mut MessageBuilder, name: &[u8], value: &[u8], how: HeaderForwardingRule) {
        let (Ok(name), Ok(value)) = (std::str::from_utf8(name), std::str::from_utf8(value)) else { return };
        let values = split_outside_quotes(value, b',')
            .map(str::trim)
            .filter(|value| !self.reveals_withheld_number(value.as_bytes()));
        let values = values.filter_map(|value| {
            match matches!(how, HeaderForwardingRule::HostedUri | HeaderForwardingRule::Ringing) {
                true => rewrite_resource_uri(value, &self.address_rewrite(), how == HeaderForwardingRule::Ringing),
                false => self.rewrite_address(value, how, false),
            }
        });
        let values: Vec<String> = values.collect();
        if !values.is_empty() {
            builder.add_as(name, values.join(", "));
        }
    }

    /// Writes one History-Info line of `message`. An entry has the cause of the forwarding that led to it (RFC 7544),
    /// so one that the sender may not claim is made anonymous rather than removed. If it may claim none, nothing is
    /// written.
    fn rewrite_history(&self, builder: &mut MessageBuilder, message: &Message, line: &[u8]) {
        let is_withheld = history::hides_history(message);
        let permitted = |entry: &str| self.rewrite_address(entry, HeaderForwardingRule::Forwarders, is_withheld);
        let Ok(line) = std::str::from_utf8(line) else { return };
        let mut examined = message.values(Name::HistoryInfo).take(MAX_HISTORY_ENTRIES_EXAMINED);
        if !examined.any(|entry| permitted(entry).is_some()) {
            return;
        }
        let mut entries = Vec::new();
        for entry in split_outside_quotes(line, b',').map(str::trim) {
            let Some(address) = NameAddr::parse(entry) else { continue };
            let shown = if self.reveals_withheld_number(entry.as_bytes()) {
                None
            } else if self.is_called_number_entry(message, &address) {
                self.rewrite_diversion_or_history_entry(&address, is_withheld)
            } else {
                permitted(entry)
            };
            let written = shown.or_else(|| anonymous_forwarder(&address));
            entries.extend(written.filter(|written| !self.reveals_withheld_number(written.as_bytes())));
        }
        if !entries.is_empty() {
            builder.add(Name::HistoryInfo, entries.join(", "));
        }
    }

    /// Whether a History-Info entry has the number that the request calls, which is no claim of an identity.
    fn is_called_number_entry(&self, request: &Message, entry: &NameAddr<'_>) -> bool {
        let Some(sender) = &self.sender else { return false };
        let normalised = |uri: Uri<'_>| {
            let dialled = numbers::target_of_uri(self.context.view, sender.to_routing_origin(), &uri)?;
            numbers::normalise_called_number(&self.context, sender, &dialled).ok()
        };
        let called = Uri::parse(request.uri()).and_then(normalised);
        called.is_some() && entry.parsed_uri().and_then(normalised) == called
    }

    fn address_rewrite(&self) -> UserAddressRewrite<'_> {
        UserAddressRewrite { host: &self.host, from: self.notations[0], to: self.notations[1] }
    }

    fn rewrite_address(&self, value: &str, how: HeaderForwardingRule, is_withheld: bool) -> Option<String> {
        let address = NameAddr::parse(value)?;
        if how != HeaderForwardingRule::Forwarders {
            return rewrite_with_own_host(&address, &self.address_rewrite());
        }
        if !self.must_be_anonymous(&address, is_withheld) {
            let number = address.parsed_uri()?.number().unwrap_or_default();
            numbers::permitted_identity(&self.context, self.sender.as_ref()?, &number)?;
        }
        self.rewrite_diversion_or_history_entry(&address, is_withheld)
    }

    /// Whether the receiver must not see a forwarding party. `is_withheld` makes every such party private.
    fn must_be_anonymous(&self, address: &NameAddr<'_>, is_withheld: bool) -> bool {
        let is_marked = is_private(address);
        // The Privacy header is not forwarded, so each entry must carry the request, which a `tel:` URI cannot.
        let is_tel = address.parsed_uri().is_some_and(|uri| uri.scheme == Scheme::Tel);
        (!self.is_receiver_trusted && (is_withheld || is_marked)) || (is_withheld && !is_marked && is_tel)
    }

    /// A Diversion or History-Info entry as the receiver may see it.
    fn rewrite_diversion_or_history_entry(&self, address: &NameAddr<'_>, is_withheld: bool) -> Option<String> {
        if self.must_be_anonymous(address, is_withheld) {
            return anonymous_forwarder(address);
        }
        let needs_mark = is_withheld && !is_private(address);
        let separator = if address.parsed_uri()?.headers.is_empty() { "?" } else { "&" };
        let marked = needs_mark.then(|| [address.uri, separator, "Privacy=history"].concat());
        rewrite_with_own_host(
            &NameAddr { uri: marked.as_deref().unwrap_or(address.uri), ..*address },
            &self.address_rewrite(),
        )
    }
}

/// An entry without its party, which keeps the order, length and causes of the list (RFC 7044 §10.1).
fn anonymous_forwarder(address: &NameAddr<'_>) -> Option<String> {
    let cause = address.parsed_uri()?.params.get("cause").map(|cause| [";cause=", cause].concat()).unwrap_or_default();
    Some(format!("<{ANONYMOUS_FORWARDER_URI}{cause}>{}", address.params.as_str()))
}

/// Removes the sender's host from a resource or ring tone URI. Phones recognise some ring tones by the path, so it is
/// kept. A URI with a placeholder or loopback host is kept whole.
fn rewrite_resource_uri(value: &str, to: &UserAddressRewrite<'_>, rings: bool) -> Option<String> {
    let (before, uri, after) = match value.split_once('<') {
        Some((before, rest)) => rest.split_once('>').map(|(uri, after)| (before, uri, after))?,
        None => ("", value.split(';').next().unwrap_or(value), value.find(';').map_or("", |at| &value[at..])),
    };
    if Uri::parse(uri).is_some_and(|uri| matches!(uri.scheme, Scheme::Sip | Scheme::Sips)) {
        return rewrite_with_own_host(&NameAddr::parse(value)?, to);
    }
    let Some((scheme, rest)) = uri.split_once("://") else { return Some(value.to_owned()) };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let named = host_of(authority);
    let is_anonymous = named.ends_with(".invalid")
        || named.eq_ignore_ascii_case("localhost")
        || host_ip(named).is_some_and(|ip| ip.is_loopback());
    if is_anonymous {
        return Some(value.to_owned());
    }
    rings.then(|| [before, "<", scheme, "://anonymous.invalid", path, ">", after].concat())
}

/// Returns the last digits of a withheld `number`, by which it is recognised in headers; `None` if it is too short to
/// be distinctive.
fn identifying_digits(number: &str) -> Option<String> {
    let digits: String = number.chars().filter(char::is_ascii_digit).collect();
    (digits.len() >= trunk::translate::MIN_INTERNATIONAL_DIGITS)
        .then(|| digits[digits.len().saturating_sub(WITHHELD_NUMBER_MATCH_DIGITS)..].to_owned())
}

/// Whether the party on `side` is the call's original caller, rather than a callee or a party connected by a transfer.
fn is_caller(core: &CommonState, side: MediaSide) -> bool {
    core.leg_pairs.first().map_or(side == MediaSide::A, |path| path.leg(side).attempt == 0)
}

fn pass_headers<'a>(context: &NodeContextWithTime<'a>, party: Option<&TrunkOrUser>) -> &'a [schema::Name] {
    party
        .and_then(|party| context.view.account(party.to_routing_origin().account()?))
        .map_or(&[], |account| &account.pass_headers)
}

fn party_on_side(core: &CommonState, side: MediaSide) -> Option<TrunkOrUser> {
    let party = core.party_on_side(side);
    if party.is_none() && side == MediaSide::A {
        return core.caller.as_ref().map(|caller| caller.source.clone());
    }
    party
}

/// Whether a party is in our trust domain and may therefore receive withheld numbers. RFC 3325 §2.3 uses one trust
/// domain for both asserting identities and honouring privacy. Here it consists of carriers, and of trunks whose caller
/// ID is passed unchecked. A party that registers with us is treated as a phone, and is not trusted.
pub(crate) fn is_trusted(party: &TrunkOrUser) -> bool {
    party.trunk().is_some_and(|trunk| trunk.is_trusted())
}

/// Whether the caller's Identity headers go to `callee`: the number that they sign is presented, and not withheld from
/// it.
fn keeps_signature(context: &NodeContextWithTime<'_>, caller: &Caller, invite: &Message, callee: &TrunkOrUser) -> bool {
    let signed = numbers::signed_caller_number(context, &caller.source, invite);
    let is_presented = signed.is_some() && (signed == caller.identity.asserted || signed == caller.identity.from);
    is_presented && (is_trusted(callee) || !caller.requests_privacy)
}

/// The host name that we put in From and similar headers sent to a party. It is the `domain` configured for the party's
/// trunk or account, else the domain of our registration with it, else our advertised host.
pub(crate) fn own_host_name<'a>(context: &NodeContextWithTime<'a>, flow: &Flow, trunk: Option<&Trunk>) -> Cow<'a, str> {
    let of_account = || trunk.and_then(|trunk| context.view.account(trunk.account.as_ref()?)?.numbering.as_deref());
    let own = trunk.and_then(|trunk| trunk.numbering.as_deref());
    if let Some(domain) = own.and_then(|own| own.domain.as_ref()).or_else(|| of_account()?.domain.as_ref()) {
        return Cow::Owned(host_of(domain).to_owned());
    }
    if let Some(register) = trunk.and_then(|trunk| trunk.egress.as_ref()?.register.as_ref()) {
        return Cow::Owned(host_of(register.domain()).to_owned());
    }
    match context.locals.advertised_address(flow) {
        Cow::Borrowed(own_address) => Cow::Borrowed(host_of(own_address)),
        Cow::Owned(own_address) => Cow::Owned(host_of(&own_address).to_owned()),
    }
}

impl CommonState {
    /// Completes a response to the party on `to` with `sdp`, and with the end-to-end headers and body of a `passed`
    /// one.
    pub(crate) fn finish_response(
        &self,
        context: &NodeContextWithTime<'_>,
        mut reply: MessageBuilder,
        to: MediaSide,
        passed: Option<&Message>,
        sdp: Option<Bytes>,
    ) -> Bytes {
        let Some(passed) = passed else { return reply.finish_with("application/sdp", &sdp.unwrap_or_default()) };
        TopologyHiding::new(self, context, passed, to).copy_headers_with_identity(&mut reply, passed);
        if passed.code() == Some(status::BAD_EXTENSION) {
            // The extensions that we required came from this party (RFC 3261 §21.4.15).
            reply.copy_ref(passed, &[Name::Unsupported]);
        }
        body::finish_with_forwarded_body(reply, passed, sdp.as_ref())
    }
}
