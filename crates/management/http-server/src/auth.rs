//! Authentication: finds the [`Principal`] of a request among the tokens of node.toml and those of the cluster.

use crate::Error;
use access::tokens::Tokens;
use api::{Code, Principal, Problem, Role, Scope, UNNAMED_TOKEN_PREFIX};
use arc_swap::ArcSwap;
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, FORWARDED, HOST};
use primitives::clock::Wall;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// A token as configured in node.toml.
#[derive(Clone, Default)]
pub struct Token {
    /// Its name in the audit trail.
    pub name: Option<String>,
    /// The secret, sent as `Authorization: Bearer …`. At least 16 characters.
    pub token: String,
    /// The names of its [`Scope`]s, or `admin` for all of them.
    pub scopes: Vec<String>,
}

/// Omits the secret.
impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("name", &self.name).field("scopes", &self.scopes).finish_non_exhaustive()
    }
}

/// The minimum length of a token.
const MIN_TOKEN_LENGTH: usize = 16;

/// The tokens of node.toml by the hash of their secret, so that the time of a lookup reveals no secret.
type ConfiguredTokens = HashMap<String, Principal>;

/// Authenticates requests by token.
pub(crate) struct Authenticator {
    listen: SocketAddr,
    configured: ArcSwap<ConfiguredTokens>,
    /// Whether the node has trusted proxies, whose clients are never local ones.
    has_proxies: bool,
    is_portal: bool,
}

impl Authenticator {
    /// Validates the tokens. At least one is required unless the listener is on loopback.
    pub(crate) fn new(listen: SocketAddr, tokens: &[Token]) -> Result<Self, Error> {
        Ok(Self {
            listen,
            configured: ArcSwap::from_pointee(Self::read(listen, tokens)?),
            has_proxies: false,
            is_portal: false,
        })
    }

    /// The guard of the portal's listener, which accepts only tokens with the role `customer`.
    pub(crate) fn portal(listen: SocketAddr) -> Self {
        Self { listen, configured: ArcSwap::default(), has_proxies: false, is_portal: true }
    }

    pub(crate) fn behind_proxies(self, has_proxies: bool) -> Self {
        Self { has_proxies, ..self }
    }

    pub(crate) const fn is_portal(&self) -> bool {
        self.is_portal
    }

    /// Replaces all tokens of node.toml. Changes nothing if one of them is invalid.
    pub(crate) fn renew(&self, tokens: &[Token]) -> Result<(), Error> {
        self.configured.store(Arc::new(Self::read(self.listen, tokens)?));
        Ok(())
    }

    fn read(listen: SocketAddr, tokens: &[Token]) -> Result<ConfiguredTokens, Error> {
        if tokens.is_empty() && !listen.ip().to_canonical().is_loopback() {
            return Err(Error::Open(listen));
        }
        let read = |(at, Token { name, token, scopes: words }): (usize, &Token)| {
            if token.len() < MIN_TOKEN_LENGTH {
                return Err(Error::ShortToken(at));
            }
            if name.as_deref().is_some_and(|name| !access::tokens::is_valid_name(name)) {
                return Err(Error::TokenName(at));
            }
            let name = name.clone().unwrap_or_else(|| format!("{UNNAMED_TOKEN_PREFIX}{at}"));
            let principal =
                Principal { token: name, role: None, scopes: scopes(at, words)?, account: None, expires: None };
            Ok((access::tokens::hash(token.as_bytes()), principal))
        };
        (1..).zip(tokens).map(read).collect()
    }

    /// Whether node.toml has no token, so that any local client has full access.
    pub(crate) fn is_open(&self) -> bool {
        !self.is_portal && self.configured.load().is_empty()
    }

    /// Whether a request comes directly from a local client of a node that requires no token.
    pub(crate) fn trusts(&self, headers: &HeaderMap) -> bool {
        self.is_open() && !is_proxied(headers) && local_host(headers).is_ok()
    }

    /// Whether a token of node.toml has this name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.configured.load().values().any(|principal| principal.token == name)
    }

    /// Identifies the sender of a request. A long-lived response must repeat this, to end when its token is revoked.
    pub(crate) fn authenticate(&self, headers: &HeaderMap, stored: &Tokens, now: Wall) -> Result<Principal, Problem> {
        let (configured, secret) = (self.configured.load(), bearer(headers));
        if let Some(secret) = secret {
            if let Some(principal) = configured.get(&access::tokens::hash(secret)) {
                return Ok(principal.clone());
            }
            // The portal must not reveal that a staff token is valid.
            if let Some(token) =
                stored.find(secret).filter(|token| !self.is_portal || token.role == Role::Customer.as_str())
            {
                return principal_of(token, now);
            }
        }
        // Once the cluster has tokens, a mistyped one, or a request that a proxy forwards without one, must not get the
        // full access of a local client.
        let needs_token = !configured.is_empty()
            || self.is_portal
            || self.has_proxies && is_proxied(headers)
            || has_stored_form(headers)
            || !stored.is_empty() && (is_proxied(headers) || headers.contains_key(AUTHORIZATION));
        match secret {
            _ if !needs_token => local_host(headers).map(|()| local_client()),
            Some(_) if self.is_portal => {
                Err(Problem::new(401, "unknown token").hint("this port accepts only tokens with the role `customer`"))
            }
            Some(_) => Err(unauthorized("unknown token")),
            None => Err(Problem::new(401, "no token").hint("send `Authorization: Bearer TOKEN`")),
        }
    }
}

/// Whether a reverse proxy has forwarded the request.
pub(crate) fn is_proxied(headers: &HeaderMap) -> bool {
    headers.contains_key(FORWARDED) || headers.contains_key("x-forwarded-for")
}

fn local_client() -> Principal {
    Principal { token: String::new(), role: None, scopes: Scope::ALL.to_vec(), account: None, expires: None }
}

/// The bearer token of a request. The scheme is case-insensitive (RFC 9110 §11.1).
fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    let (scheme, secret) = headers.get(AUTHORIZATION)?.as_bytes().split_at_checked("bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| secret.trim_ascii())
}

/// Whether the request's token looks like one that is created at run time.
pub(crate) fn has_stored_form(headers: &HeaderMap) -> bool {
    bearer(headers).is_some_and(|secret| secret.starts_with(access::tokens::TOKEN_SECRET_PREFIX.as_bytes()))
}

fn principal_of(token: &access::tokens::Token, now: Wall) -> Result<Principal, Problem> {
    if token.revoked.is_some() {
        return Err(unauthorized("the token was revoked"));
    }
    if !token.is_active(now) {
        return Err(unauthorized("the token has expired").code(Code::TokenExpired));
    }
    let role = Role::named(&token.role);
    let scopes = role.map_or(&[][..], Role::scopes).to_vec();
    let expires = token.expires.filter(|_| token.account.is_some());
    Ok(Principal { token: token.name.clone(), role, scopes, account: token.account.clone(), expires })
}

fn unauthorized(what: &str) -> Problem {
    Problem::new(401, what).hint("use an active token of the cluster, or one from [http] of node.toml")
}

fn scopes(at: usize, words: &[String]) -> Result<Vec<Scope>, Error> {
    let wrong = |what: String| {
        let known: Vec<&str> = Scope::ALL.iter().map(|scope| scope.as_str()).chain(["admin"]).collect();
        Error::Scope { at, what, known: known.join(", ") }
    };
    if words.is_empty() {
        return Err(wrong("its `scopes` list is empty".into()));
    }
    let mut scopes = Vec::new();
    for word in words {
        match Scope::ALL.iter().find(|scope| scope.as_str() == word) {
            // In node.toml, `tables` has always included exports and backups.
            Some(Scope::Tables) => scopes.extend([Scope::Tables, Scope::Secrets]),
            Some(scope) => scopes.push(*scope),
            None if word == "admin" => scopes.extend(Scope::ALL),
            None => return Err(wrong(format!("there is no scope `{word}`"))),
        }
    }
    Ok(scopes)
}

/// Checks the Host header against DNS rebinding, which would otherwise expose an API without tokens to web pages.
fn local_host(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(host) = headers.get(HOST).and_then(|value| value.to_str().ok()) else { return Ok(()) };
    let name =
        host.parse::<SocketAddr>().map_or_else(|_| strip_port(host).to_owned(), |address| address.ip().to_string());
    if name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    Err(Problem::new(403, format!("the host name `{name}` is not served without a token"))
        .hint("use the address, or set `tokens` in [http]"))
}

fn strip_port(host: &str) -> &str {
    host.rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()))
        .map_or(host, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn token(secret: &str, scopes: &[&str]) -> Token {
        Token { name: None, token: secret.into(), scopes: scopes.iter().map(|scope| (*scope).to_owned()).collect() }
    }

    fn guard() -> Authenticator {
        let tokens = [token("0123456789abcdef", &["read"]), token("fedcba9876543210", &["tables"])];
        Authenticator::new("192.0.2.1:8060".parse().unwrap(), &tokens).unwrap()
    }

    fn open() -> Authenticator {
        Authenticator::new("127.0.0.1:8060".parse().unwrap(), &[]).unwrap()
    }

    /// The scopes of a request with this header, or the status of its rejection.
    fn sent(guard: &Authenticator, stored: &Tokens, name: HeaderName, value: &str) -> Result<Vec<Scope>, u16> {
        let headers = HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())]);
        guard.authenticate(&headers, stored, Wall(100)).map(|principal| principal.scopes).map_err(|error| error.status)
    }

    fn stored(role: &str, expires: u64) -> Tokens {
        let mut stored = Tokens::default();
        stored.insert(access::tokens::Token {
            name: "portal".into(),
            role: role.into(),
            account: None,
            hash: access::tokens::hash(b"tandem_1"),
            created: access::tokens::ChangeStamp { at: Wall(0), by: String::new() },
            expires: Some(Wall(expires)),
            revoked: None,
        });
        stored
    }

    #[test]
    fn configured_token_has_its_scopes_and_no_more() {
        let check = |value: &str| sent(&guard(), &Tokens::default(), AUTHORIZATION, value);
        assert_eq!(check("Bearer 0123456789abcdef"), Ok(vec![Scope::Read]));
        assert_eq!(check("bearer  fedcba9876543210"), Ok(vec![Scope::Tables, Scope::Secrets]));
        for wrong in ["Bearer 0123456789abcde", "Bearer 0123456789abcdefg", "Bearer ", "0123456789abcdef", "Basic x"] {
            assert_eq!(check(wrong), Err(401), "{wrong}");
        }
        assert_eq!(sent(&guard(), &Tokens::default(), HOST, "localhost"), Err(401));
    }

    #[test]
    fn stored_token_has_the_scopes_of_its_role_until_it_expires() {
        let check = |stored: Tokens| sent(&open(), &stored, AUTHORIZATION, "Bearer tandem_1");
        assert_eq!(check(stored("viewer", 101)), Ok(Role::Viewer.scopes().to_vec()));
        assert_eq!(check(stored("viewer", 100)), Err(401));
        assert_eq!(check(stored("role-of-a-later-release", 101)), Ok(Vec::new()));
        assert_eq!(check(Tokens::default()), Err(401), "this node has not received it yet");
    }

    #[test]
    fn open_node_rejects_wrong_tokens_and_proxied_requests_once_the_cluster_has_tokens() {
        for (name, value) in [(AUTHORIZATION, "Bearer other"), (AUTHORIZATION, "Basic x"), (FORWARDED, "for=192.0.2.9")]
        {
            assert_eq!(sent(&open(), &Tokens::default(), name.clone(), value), Ok(Scope::ALL.to_vec()), "{value}");
            assert_eq!(sent(&open(), &stored("viewer", 101), name, value), Err(401), "{value}");
        }
        assert_eq!(sent(&open(), &stored("viewer", 101), HOST, "localhost"), Ok(Scope::ALL.to_vec()));
    }

    #[test]
    fn tokens_are_replaced_as_a_whole_or_not_at_all() {
        let guard = guard();
        let works = |secret: &str| sent(&guard, &Tokens::default(), AUTHORIZATION, &format!("Bearer {secret}")).is_ok();
        let new = || token("aaaaaaaaaaaaaaaa", &["read"]);
        assert!(matches!(guard.renew(&[new(), token("short", &["read"])]), Err(Error::ShortToken(2))));
        assert!(matches!(guard.renew(&[]), Err(Error::Open(_))), "a file without tokens must not open the node");
        assert!(works("0123456789abcdef") && !works("aaaaaaaaaaaaaaaa"));
        guard.renew(&[new()]).unwrap();
        assert!(!works("0123456789abcdef") && works("aaaaaaaaaaaaaaaa"));
    }

    #[test]
    fn without_a_token_only_loopback_is_served() {
        assert!(matches!(Authenticator::new("0.0.0.0:8060".parse().unwrap(), &[]), Err(Error::Open(_))));
        assert!(matches!(Authenticator::new("192.0.2.1:8060".parse().unwrap(), &[]), Err(Error::Open(_))));
        for loopback in ["127.0.1.1:8060", "[::1]:8060", "[::ffff:127.0.0.1]:8060"] {
            assert!(Authenticator::new(loopback.parse().unwrap(), &[]).unwrap().is_open(), "{loopback}");
        }
    }

    #[test]
    fn without_a_token_a_foreign_host_name_is_refused() {
        let check = |host: &str| sent(&open(), &Tokens::default(), HOST, host).map(drop);
        for good in ["127.0.1.1:8060", "localhost:8060", "localhost", "[::1]:8060", "127.0.0.1"] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["evil.example:8060", "evil.example", "127.0.0.1.evil.example"] {
            assert_eq!(check(bad), Err(403), "{bad}");
        }
    }

    #[test]
    fn bad_tokens_stop_the_start() {
        let with = |token: Token| Authenticator::new("127.0.0.1:8060".parse().unwrap(), &[token]);
        assert!(matches!(with(token("short", &["read"])), Err(Error::ShortToken(1))));
        assert!(matches!(with(token("0123456789abcdef", &[])), Err(Error::Scope { at: 1, .. })));
        assert!(matches!(with(token("0123456789abcdef", &["write"])), Err(Error::Scope { .. })));
        let named = Token { name: Some("a b".into()), ..token("0123456789abcdef", &["read"]) };
        assert!(matches!(with(named), Err(Error::TokenName(1))));
    }
}
