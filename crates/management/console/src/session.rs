//! Identifies the user of a request by its session cookie.

use crate::app::App;
use access::logins::Login;
use api::{Principal, Role};
use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use http_server::Peer;
use percent_encoding::percent_decode;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The cookie that holds the login's name, a colon and the session's secret.
pub(crate) const SESSION_COOKIE: &str = "tandem_session";
/// How long a session lasts. Live pages refresh themselves, so there is no separate idle timeout.
pub(crate) const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// How long a request with an unknown session waits for this node to catch up with the leader.
const LEADER_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits how many requests wait for that, because any client can cause such a wait.
static LEADER_CATCH_UP_PERMITS: Semaphore = Semaphore::const_new(4);

/// The user of a request.
#[derive(Clone)]
pub(crate) struct User {
    /// It has no role if the user is not signed in.
    pub(crate) principal: Principal,
    /// The value that this user's forms must carry.
    pub(crate) csrf: String,
    /// The hash of the session's secret; `None` without a login.
    pub(crate) session: Option<String>,
    /// Whether the user may do nothing but set up a required second factor.
    pub(crate) lacks_second_factor: bool,
}

impl User {
    fn new(name: &str, role: Option<Role>, account: Option<String>, csrf: String) -> Self {
        let scopes = role.map_or(&[][..], Role::scopes).to_vec();
        Self {
            principal: Principal { token: name.to_owned(), role, scopes, account, expires: None },
            csrf,
            session: None,
            lacks_second_factor: false,
        }
    }
}

/// The decoded value of a cookie. Those of other sites of the domain are in the same header, and may have any bytes.
pub(crate) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let mut pairs = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
    Some(percent_decode(value).decode_utf8_lossy().into_owned())
}

/// The login of this name. For the portal's own listener, staff logins do not exist.
pub(crate) fn find_login(app: &App, peer: Peer, name: &str) -> Option<Login> {
    app.options.tables.logins().logins.get(name).filter(|login| !peer.is_portal || login.account.is_some()).cloned()
}

/// Identifies the user from this node's copy of the logins, so it needs no quorum.
pub(crate) async fn identify(app: &App, peer: Peer, headers: &HeaderMap) -> User {
    let tables = &app.options.tables;
    // Such a client could create a login for itself through the API.
    if peer.is_trusted && tables.logins().logins.is_empty() {
        return User::new("", Some(Role::Admin), None, app.local_csrf.clone());
    }
    let anonymous = || User::new("", None, None, String::new());
    let Some(cookie) = cookie(headers, SESSION_COOKIE) else { return anonymous() };
    if let Some(user) = of_cookie(app, peer, &cookie) {
        return user;
    }
    // Another node may have just started the session.
    if let Ok(_permit) = LEADER_CATCH_UP_PERMITS.try_acquire() {
        let _ = tokio::time::timeout(LEADER_CATCH_UP_TIMEOUT, tables.read_index()).await;
    }
    of_cookie(app, peer, &cookie).unwrap_or_else(anonymous)
}

fn of_cookie(app: &App, peer: Peer, cookie: &str) -> Option<User> {
    let (name, secret) = cookie.split_once(':')?;
    let (hash, now) = (access::tokens::hash(secret.as_bytes()), api::now());
    let has_session = |login: &Login| login.sessions.iter().any(|session| session.admits(&hash, now));
    let login = find_login(app, peer, name)?;
    let is_local = || {
        let local = app.local_logins.lock();
        local.logins.get(name).is_some_and(|local| local.version == login.version && has_session(local))
    };
    if !has_session(&login) && !is_local() {
        return None;
    }
    let csrf = access::tokens::hash(format!("csrf {secret}").as_bytes());
    let lacks_second_factor = login.totp.is_none() && app.options.tables.logins().policy.requires_second_factor(&login);
    Some(User {
        session: Some(hash),
        lacks_second_factor,
        ..User::new(name, Some(Role::named(&login.role)?), login.account, csrf)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    #[test]
    fn cookie_is_found_among_those_of_other_sites() {
        let line = HeaderValue::from_bytes(b"city=Z\xfcrich; flag; own_old=1; q=\"; own=a%3Ab").unwrap();
        assert_eq!(cookie(&HeaderMap::from_iter([(COOKIE, line)]), "own").as_deref(), Some("a:b"));
    }
}
