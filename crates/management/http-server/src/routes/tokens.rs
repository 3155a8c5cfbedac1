//! Routes that create, list and revoke the cluster's API tokens.

use super::{AppState, Route, paging};
use crate::request::{Body, Parameters};
use access::tokens::{Change, NAME_MAX, Outcome, Stamp, TOKENS_MAX, Token};
use api::{Code, CreatedToken, NewToken, Principal, Problem, Role, Scope, Tokens, now, parse_time, show_time, span_ms};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use primitives::clock::Wall;
use rand::{Rng as _, SeedableRng as _};
use schemars::JsonSchema;
use serde::Deserialize;

/// The latest expiry, 9999-01-01, so that it can be written in RFC 3339.
const EXPIRY_MAX: Wall = Wall(253_370_764_800_000);

pub(super) fn routes() -> Vec<Route> {
    let create = Route::new(Method::POST, "/api/v1/tokens", "Creates a token and returns its secret, once", create);
    vec![
        Route::new(Method::GET, "/api/v1/tokens", "The cluster's API tokens, without their secrets", list)
            .scope(Scope::Tokens)
            .query::<Filter>()
            .response::<Tokens>(),
        Route { statuses: vec![StatusCode::CREATED], ..create }
            .scope(Scope::Tokens)
            .body::<NewToken>()
            .response::<CreatedToken>(),
        Route::new(Method::DELETE, "/api/v1/tokens/{name}", "Revokes a token on all nodes", revoke)
            .scope(Scope::Tokens),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct Filter {
    /// Also list revoked tokens.
    #[serde(default)]
    revoked: bool,
    /// Only the tokens of this account.
    account: Option<String>,
    /// Continue after this name, the `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = api::LIMIT_MAX))]
    limit: Option<usize>,
}

async fn list(State(state): State<AppState>, Parameters(filter): Parameters<Filter>) -> Result<Json<Tokens>, Problem> {
    let (limit, stored, now) = (paging::limit(filter.limit)?, state.tables.tokens(), now());
    let matching = stored
        .after(filter.after.as_deref())
        .filter(|token| filter.revoked || token.revoked.is_none())
        .filter(|token| filter.account.is_none() || token.account == filter.account);
    let (tokens, next) = paging::page(matching.map(|token| listed(token, now)), limit, |token| token.name.clone());
    Ok(Json(Tokens { tokens, more: next.is_some(), next }))
}

async fn create(
    State(state): State<AppState>,
    principal: Principal,
    Body(request): Body<NewToken>,
) -> Result<impl IntoResponse, Problem> {
    let NewToken { name, role, account, expires } = request;
    if !access::tokens::is_valid_name(&name) {
        let hint = format!("use up to {NAME_MAX} letters, digits and `-_.@`, starting with a letter or digit");
        return Err(invalid("name", "this is not a valid token name").hint(hint));
    }
    if role == Role::Customer && account.is_none() {
        return Err(invalid("account", "a token with the role `customer` needs an account").hint("name the account"));
    }
    let now = now();
    let expires = expires.map(|text| expiry(&text, now)).transpose()?;
    let secret = access::tokens::secret(rand::rngs::StdRng::from_os_rng().random());
    let (hash, created) = (access::tokens::hash(secret.as_bytes()), Stamp { at: now, by: principal.token });
    let token = Token { name, role: role.as_str().to_owned(), account, hash, created, expires, revoked: None };
    let outcome = match state.guard.has_name(&token.name) {
        true => Outcome::NameTaken,
        false => state.tables.change_tokens(Change::Create(token.clone())).await?,
    };
    check(outcome, &token)?;
    let open =
        "this node has no tokens in [http] of node.toml, so local clients still have full access without a token";
    let warnings = state.guard.is_open().then(|| open.to_owned()).into_iter().collect();
    let created = CreatedToken { token: secret, info: listed(&token, now), warnings };
    Ok((StatusCode::CREATED, [(CACHE_CONTROL, "no-store")], Json(created)))
}

fn check(outcome: Outcome, token: &Token) -> Result<(), Problem> {
    match outcome {
        Outcome::Done => Ok(()),
        Outcome::NameTaken => Err(Problem::new(409, format!("a token `{}` already exists", token.name))
            .code(Code::AlreadyExists)
            .field("name")
            .hint("choose another name, or revoke that token first")),
        Outcome::NoAccount => {
            let what = format!("there is no account `{}`", token.account.as_deref().unwrap_or_default());
            Err(invalid("account", what).hint("create the account first"))
        }
        Outcome::Full => Err(Problem::new(409, format!("the cluster has reached its limit of {TOKENS_MAX} tokens"))
            .hint("revoke tokens that are no longer used")),
    }
}

fn invalid(field: &str, what: impl Into<String>) -> Problem {
    Problem::new(422, what).field(field)
}

fn expiry(text: &str, now: Wall) -> Result<Wall, Problem> {
    let time = span_ms(text).map(|span| Wall(now.0.saturating_add(span))).or_else(|| parse_time(text));
    time.filter(|time| *time > now && *time <= EXPIRY_MAX).ok_or_else(|| {
        invalid("expires", "the token's expiry is not a time in the future")
            .hint("write it as 90d, 2030-01-31 or 2030-01-31T12:00:00Z")
    })
}

async fn revoke(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    // The token may have been created or replaced a moment ago through another node.
    state.tables.read_index().await?;
    let hash = state.tables.tokens().get(&name).map(|token| token.hash.clone());
    let hash = hash.ok_or_else(|| {
        let hint = "check the name; a token of node.toml is removed by editing that file";
        Problem::new(404, format!("there is no token `{name}`")).hint(hint)
    })?;
    state.tables.change_tokens(Change::Revoke { hash, stamp: Stamp { at: now(), by: principal.token } }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn listed(token: &Token, now: Wall) -> api::Token {
    let state = match token.revoked {
        Some(_) => "revoked",
        None if token.is_active(now) => "active",
        None => "expired",
    };
    api::Token {
        name: token.name.clone(),
        role: token.role.clone(),
        account: token.account.clone(),
        state: state.to_owned(),
        created: show_time(token.created.at),
        created_by: token.created.by.clone(),
        expires: token.expires.map(show_time),
        revoked: token.revoked.as_ref().map(|stamp| show_time(stamp.at)),
        revoked_by: token.revoked.as_ref().map(|stamp| stamp.by.clone()),
    }
}
