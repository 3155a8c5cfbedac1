//! Identifies the user of a request by its session cookie.

use crate::app::App;
use access::logins::Login;
use api::{Principal, Role};
use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use http_server::Peer;
use percent_encoding::percent_decode_str;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The cookie that holds the login's name, a colon and the session's secret.
pub(crate) const SESSION_COOKIE: &str = "tandem_session";
/// How long a session lasts. Live pages refresh themselves, so there is no separate idle timeout.
pub(crate) const SESSION: Duration = Duration::from_secs(12 * 3600);

/// How long a request with an unknown session waits for this node to catch up with the leader.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Limits how many requests wait for that, because any client can cause such a wait.
static CATCHING_UP: Semaphore = Semaphore::const_new(4);

/// The user of a request.
#[derive(Clone)]
pub(crate) struct User {
    /// It has no role if the user is not signed in.
    pub(crate) principal: Principal,
    /// The value that this user's forms must carry.
    pub(crate) csrf: String,
    /// The hash of the session's secret; `None` without a login.
    pub(crate) session: Option<String>,
}

impl User {
    fn new(name: &str, role: Option<Role>, account: Option<String>, csrf: String) -> Self {
        let scopes = role.map_or(&[][..], Role::scopes).to_vec();
        Self { principal: Principal { token: name.to_owned(), role, scopes, account }, csrf, session: None }
    }
}

/// The decoded value of a cookie.
pub(crate) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let pairs = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    let (_, value) = pairs.filter_map(|pair| pair.trim().split_once('=')).find(|(own, _)| *own == name)?;
    Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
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
    if let Some(user) = of_cookie(app, &cookie) {
        return user;
    }
    // Another node may have just started the session.
    if let Ok(_permit) = CATCHING_UP.try_acquire() {
        let _ = tokio::time::timeout(CATCH_UP, tables.read_index()).await;
    }
    of_cookie(app, &cookie).unwrap_or_else(anonymous)
}

fn of_cookie(app: &App, cookie: &str) -> Option<User> {
    let (name, secret) = cookie.split_once(':')?;
    let (hash, now) = (access::tokens::hash(secret.as_bytes()), api::now());
    let has_session = |login: &Login| login.sessions.iter().any(|session| session.admits(&hash, now));
    let login = app.options.tables.logins().logins.get(name)?.clone();
    let is_local = || {
        let local = app.local_logins.lock();
        local.logins.get(name).is_some_and(|local| local.version == login.version && has_session(local))
    };
    if !has_session(&login) && !is_local() {
        return None;
    }
    let csrf = access::tokens::hash(format!("csrf {secret}").as_bytes());
    Some(User { session: Some(hash), ..User::new(name, Some(Role::named(&login.role)?), login.account, csrf) })
}
