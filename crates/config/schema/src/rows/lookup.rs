//! `[[lookup]]`: an external server that is queried about a call before it is routed.

use super::webhook::{WebhookSecret, secret};
use super::{Gateway, Name, Transport, words};
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    NAME_SYNTAX, PASSWORD_SYNTAX, PREFIX_LIST_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword, number, seconds,
};
use crate::column::table::{table, tagged};
use crate::column::value::{SpannedTomlValue, ValueResult, http_url, problem, split_host_port, text, words};
use crate::digits::{E164, Prefix};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

words! {
    /// A result that a lookup server is trusted to provide.
    LookupResult {
        /// The routing number of a ported number (RFC 4694).
        Lrn = "lrn",
        /// The caller's name (CNAM).
        Name = "name",
        /// Whether the call is blocked.
        Block = "block",
        /// The trunks to try.
        Route = "route",
        /// The call's STIR/SHAKEN signature (RFC 8224).
        Signature = "signature",
        /// Whether the call is rejected, and its destination, caller ID, trunks and headers.
        Decision = "decision",
    }
}

words! {
    /// The calls that a lookup applies to.
    LookupCalls {
        /// Calls to numbers that are not our DIDs.
        Outbound = "outbound",
        /// Calls to our DIDs.
        Inbound = "inbound",
        /// Both.
        All = "all",
    }
}

words! {
    /// What happens to a call whose lookup fails.
    LookupFallback {
        /// The call continues without the result.
        Continue = "continue",
        /// The call is rejected.
        Reject = "reject",
    }
}

table! {
    /// An external server that is [queried before a call is routed](../routing/lookups.md). There can be up to 16.
    #[section(heading = "`[[lookup]]`", since = 12)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Lookup {
        /// Unique name. Lookups run one after the other, in the order of their names.
        name: Name = NAME_SYNTAX.required(),
        /// `sip:HOST:PORT`, optionally with `;transport=tcp` or `tls`; an HTTP or HTTPS URL with `{called}` or
        /// `{caller}`, which a decision does not need; or for ENUM `dns:ZONE` or `dns://ADDRESS:PORT/ZONE`.
        url: Name = TEXT_SYNTAX.read_by(url).with_credentials().required(),
        /// API key of an HTTP server. It replaces `{password}` in the URL, or else is sent as a bearer token.
        password: Option<Name> = PASSWORD_SYNTAX.optional(),
        /// The results to use. Others in an answer are ignored.
        provides: Vec<LookupResult> = keyword()
            .set()
            .required()
            .label(r#"`"lrn"`, `"name"`, `"block"`, `"route"` or `"signature"`, or only `"decision"`"#)
            .value_since("signature", 18)
            .value_since("decision", 28),
        /// The calls that it applies to. Inbound calls are those to your DIDs.
        calls: LookupCalls = keyword().or(LookupCalls::Outbound).always_exported(),
        /// Restricts it to called numbers with these prefixes.
        prefixes: Vec<Prefix> = PREFIX_LIST_SYNTAX.set(),
        /// Restricts it to calls from these trunks.
        trunks: Vec<Name> = NAME_SYNTAX.called("trunk names").set(),
        /// Restricts it to outbound calls of these accounts, and to calls to their DIDs.
        accounts: Vec<Name> = NAME_SYNTAX.called("account names").set(),
        /// The trunks that the server may choose. Required with `"route"`.
        routes: Vec<Name> = NAME_SYNTAX.called("trunk names").set(),
        /// How long a call waits for the answer, in milliseconds.
        timeout_ms: u32 = number(10..=5000).or(Lookup::DEFAULT_TIMEOUT_MS),
        /// How long each node reuses an answer.
        cache_seconds: u32 = seconds(0..=604_800).or(0),
        /// Whether a call without a usable answer continues without it, or is rejected with 503.
        on_failure: LookupFallback = keyword().or(LookupFallback::Continue).always_exported(),
        /// The JSON Pointers (RFC 6901) to the results in an HTTP answer that are not at their default place.
        fields: Vec<(LookupResult, Name)> = pointers(),
        /// Further SIP or HTTP [status codes](../routing/lookups.md#status-codes) that mean that the server has no data
        /// for the call and does not block it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        no_data_on: Vec<u16> = number(201..=699).called("status codes").set().since(18),
        /// Further status codes that block the call.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        block_on: Vec<u16> = number(201..=699).called("status codes").set().since(18),
        /// Status codes that count as a failure instead of having their usual meaning.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        fail_on: Vec<u16> = number(201..=699).called("status codes").set().since(18),
        /// The headers of the caller's INVITE that a [decision](../routing/decisions.md) gets, at most 16.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        headers: Vec<Name> = NAME_SYNTAX.called("header names").set().at_most(16, "send fewer headers").since(28),
        /// The key that signs the requests for decisions, like that of a webhook: `whsec_` followed by Base64.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        secret: Option<WebhookSecret> =
            ValueSyntax::new("text", secret, WebhookSecret::text).secret().optional().since(28),
    }
}

impl Lookup {
    /// The most lookups in the tables. Each may hold threads and a cache on every node.
    pub const MAX_ROWS: usize = 16;
    /// The default timeout in milliseconds, which allows one retransmission over UDP.
    pub const DEFAULT_TIMEOUT_MS: u32 = 1000;

    /// Whether the server is trusted with this result.
    #[must_use]
    pub fn provides(&self, result: LookupResult) -> bool {
        self.provides.contains(&result)
    }

    /// Whether `calls`, `prefixes`, `trunks` and `accounts` select a call. An inbound call is one to a DID, and
    /// `account` is then that of the DID.
    #[must_use]
    pub fn applies_to(&self, called: E164, is_inbound: bool, trunk: Option<&Name>, account: Option<&Name>) -> bool {
        let is_listed =
            |names: &[Name], name: Option<&Name>| names.is_empty() || name.is_some_and(|name| names.contains(name));
        let excluding = if is_inbound { LookupCalls::Outbound } else { LookupCalls::Inbound };
        self.calls != excluding
            && (self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| prefix.begins(called.digits())))
            && is_listed(&self.trunks, trunk)
            && is_listed(&self.accounts, account)
    }
}

impl LookupResult {
    /// The results that have a place in an HTTP answer, each with the configuration key for that place.
    const FIELD_KEYS: [(Self, &'static str); 5] = [
        (Self::Lrn, "lrn_field"),
        (Self::Name, "name_field"),
        (Self::Block, "block_field"),
        (Self::Route, "route_field"),
        (Self::Signature, "signature_field"),
    ];
}

/// The server of a lookup, by the scheme of its URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LookupServer {
    /// `sip:HOST[:PORT][;transport=NAME]`: a redirect server.
    Sip(Gateway),
    /// `http://…` or `https://…`, with placeholders.
    Http,
    /// `dns:ZONE` or `dns://ADDRESS[:PORT]/ZONE` (RFC 4501): an ENUM tree.
    Enum {
        /// The name server; `None` for the node's.
        server: Option<SocketAddr>,
        /// The root of the tree, such as `e164.arpa`.
        zone: Name,
    },
}

impl LookupServer {
    /// The placeholders of an HTTP URL.
    pub const PLACEHOLDERS: [&str; 3] = ["{called}", "{caller}", "{password}"];

    /// Parses a lookup's URL; `None` if it has none of the forms above.
    #[must_use]
    pub fn of_url(url: &str) -> Option<Self> {
        match url.split_once(':')? {
            ("http" | "https", _) => Some(Self::Http),
            ("sip", rest) => {
                let (address, transport) = rest.split_once(";transport=").unwrap_or((rest, "udp"));
                split_host_port(address)?;
                let transport = Transport::of_word(transport)?;
                Some(Self::Sip(Gateway { address: address.into(), transport, priority: 1, weight: 1, ping_seconds: 0 }))
            }
            ("dns", rest) => {
                let (server, zone) = match rest.strip_prefix("//") {
                    None => (None, rest),
                    Some(rest) => {
                        let (server, zone) = rest.split_once('/')?;
                        (Some(server.parse().or_else(|_| format!("{server}:53").parse()).ok()?), zone)
                    }
                };
                super::is_domain(zone).then(|| Self::Enum { server, zone: zone.into() })
            }
            _ => None,
        }
    }
}

fn pointers() -> FieldDeclaration<Vec<(LookupResult, Name)>> {
    let of = |(result, key), meaning| (result, TEXT_SYNTAX.read_by(pointer).field().named(key, meaning));
    let [lrn, name, block, route, signature] = LookupResult::FIELD_KEYS;
    let (signature, field) = of(signature, "JSON Pointer to the Identity value, if it is not `/signature`");
    tagged(vec![
        of(lrn, "JSON Pointer to the LRN in an HTTP answer, if it is not `/lrn`"),
        of(name, "JSON Pointer to the caller's name, if it is not `/name`"),
        of(block, "JSON Pointer to the flag that blocks the call, if it is not `/block`"),
        of(route, "JSON Pointer to the list of trunks, if it is not `/route`"),
        (signature, field.since(18)),
    ])
}

fn check(row: &Lookup, fields: &FieldReader<'_, '_>) {
    let server = LookupServer::of_url(&row.url);
    if row.provides.is_empty() {
        fields.wrong("provides", "`provides` is empty", &format!("list some of {}", LookupResult::WORDS.join(", ")));
    }
    if row.provides(LookupResult::Route) && row.routes.is_empty() {
        fields.wrong("routes", "a lookup that provides the route needs `routes`", "list the trunks that it may choose");
    }
    if !row.provides(LookupResult::Route) && !row.provides(LookupResult::Decision) && !row.routes.is_empty() {
        fields.wrong("routes", "`routes` has no effect", "add \"route\" to `provides`, or remove `routes`");
    }
    let chooses_carrier = row.provides(LookupResult::Lrn) || row.provides(LookupResult::Route);
    if chooses_carrier && row.calls == LookupCalls::Inbound {
        let hint = "remove \"lrn\" and \"route\", or change `calls`";
        fields.wrong("provides", "calls to DIDs are not routed by an LRN or by a lookup", hint);
    }
    if matches!(server, Some(LookupServer::Enum { .. }))
        && row.provides.iter().any(|result| !matches!(result, LookupResult::Lrn | LookupResult::Route))
    {
        fields.wrong("provides", "ENUM provides only \"lrn\" and \"route\"", "remove the others");
    }
    if row.provides(LookupResult::Signature) && row.cache_seconds > 0 {
        fields.wrong(
            "cache_seconds",
            "a signature is valid for one call and cannot be cached",
            "remove `cache_seconds`",
        );
    }
    check_status_codes(row, server.as_ref(), fields);
    if row.provides(LookupResult::Decision) {
        check_decision(row, server.as_ref(), fields);
    } else {
        for key in ["headers", "secret"].into_iter().filter(|key| fields.has(key)) {
            fields.wrong(key, &format!("`{key}` is for decisions"), "remove it, or write `provides = [\"decision\"]`");
        }
        if server == Some(LookupServer::Http) && !row.url.contains("{called}") && !row.url.contains("{caller}") {
            fields.wrong("url", "the URL contains no number", "put {called} or {caller} in its path or query");
        }
    }
    if server != Some(LookupServer::Http) {
        let keys = LookupResult::FIELD_KEYS.map(|(_, key)| key);
        for key in keys.into_iter().chain(["password"]).filter(|key| fields.has(key)) {
            fields.wrong(key, &format!("`{key}` is for HTTP lookups"), "remove it");
        }
    } else if row.url.contains("{password}") && !fields.has("password") {
        fields.wrong("url", "`url` contains {password}, but the lookup has no `password`", "write `password`");
    }
}

fn check_decision(row: &Lookup, server: Option<&LookupServer>, fields: &FieldReader<'_, '_>) {
    if row.provides.len() > 1 {
        fields.wrong("provides", "a lookup that decides provides nothing else", "add another lookup for the others");
    }
    if server != Some(&LookupServer::Http) {
        fields.wrong("url", "a decision needs an HTTP server", "write for example \"https://rules.example/call\"");
    }
    if row.cache_seconds > 0 {
        fields.wrong("cache_seconds", "a decision is for one call and cannot be cached", "remove `cache_seconds`");
    }
    for key in LookupResult::FIELD_KEYS.map(|(_, key)| key).into_iter().filter(|key| fields.has(key)) {
        fields.wrong(key, &format!("`{key}` has no effect on a decision"), "remove it");
    }
    let is_credential =
        |name: &&Name| ["Authorization", "Proxy-Authorization"].iter().any(|known| known.eq_ignore_ascii_case(name));
    if let Some(name) = row.headers.iter().find(is_credential) {
        fields.wrong("headers", &format!("`{name}` contains the caller's credentials"), "remove it from `headers`");
    }
}

fn check_status_codes(row: &Lookup, server: Option<&LookupServer>, fields: &FieldReader<'_, '_>) {
    if !row.block_on.is_empty() && !row.provides(LookupResult::Block) {
        fields.wrong("block_on", "`block_on` has no effect", "add \"block\" to `provides`, or remove `block_on`");
    }
    let mut seen: Vec<u16> = Vec::new();
    for (key, codes) in [("no_data_on", &row.no_data_on), ("block_on", &row.block_on), ("fail_on", &row.fail_on)] {
        if !codes.is_empty() && matches!(server, Some(LookupServer::Enum { .. })) {
            fields.wrong(key, &format!("`{key}` is for SIP and HTTP lookups"), "remove it");
        } else if let Some(code) = codes.iter().find(|code| seen.contains(code)) {
            fields.wrong(key, &format!("status {code} has two meanings"), "remove it from one of the lists");
        }
        seen.extend(codes);
    }
}

fn url(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let url = text(value)?;
    match LookupServer::of_url(url) {
        Some(LookupServer::Sip(_) | LookupServer::Enum { .. }) => Ok(url.into()),
        Some(LookupServer::Http) => {
            http_url(value)?;
            let filled = LookupServer::PLACEHOLDERS.iter().fold(url.to_owned(), |url, name| url.replace(name, ""));
            // A caller must not be able to choose the server.
            let authority = url.split(['/', '?']).nth(2).unwrap_or_default();
            if filled.contains(['{', '}']) || authority.contains('{') {
                let hint = "write {called}, {caller} or {password}, in the path or the query";
                return problem(value, "the URL has an unknown or misplaced placeholder", hint);
            }
            Ok(url.into())
        }
        None => problem(
            value,
            "the value is not the URL of a lookup server",
            "write for example \"sip:lrn.example:5060\", \"https://lrn.example/{called}\" or \"dns://192.0.2.53/e164.arpa\"",
        ),
    }
}

fn pointer(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = words(value)?;
    if text.starts_with('/') {
        return Ok(text);
    }
    let hint = format!("write \"/{}\"", text.replace('.', "/"));
    problem(value, format!("{text:?} is not a JSON Pointer"), hint)
}
