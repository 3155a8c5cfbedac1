//! Identifies the user of a request.

use crate::app::App;
use api::{Principal, Role, Scope};
use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use http_server::Peer;
use percent_encoding::percent_decode_str;

/// An authenticated user.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) principal: Principal,
    /// The value that this user's forms must carry.
    pub(crate) csrf: String,
}

/// The decoded value of a cookie.
pub(crate) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let pairs = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    let (_, value) = pairs.filter_map(|pair| pair.trim().split_once('=')).find(|(own, _)| *own == name)?;
    Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
}

pub(crate) fn identify(app: &App, peer: Peer, _headers: &HeaderMap) -> Option<User> {
    let principal =
        Principal { token: String::new(), role: Some(Role::Admin), scopes: Scope::ALL.to_vec(), account: None };
    peer.is_trusted.then(|| User { principal, csrf: app.local_csrf.clone() })
}
