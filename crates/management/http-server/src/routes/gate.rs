//! The middleware in front of every handler. It enforces what the route table declares: scope, access for an account's
//! token, parameters, body size and timeout. It also applies the account's share and the idempotency key.

use super::idempotency::{IdempotentRoute, ScopedIdempotencyKey};
use super::parameters::DeclaredParameters;
use super::{AppState, Route};
use crate::auth::{has_stored_form, is_proxied};
use crate::quotas::QuotaPermit;
use crate::request::{discard, if_match, read_beyond};
use crate::route::{ACCOUNT_HEADER, IF_MATCH};
use api::{Code, Principal, Problem, Scope, now};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::AppendHeaders;
use axum::response::IntoResponse as _;
use axum::response::Response;
use control::resellers::{is_reseller, sees_account};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a request with an unknown token waits for this node to catch up with the leader.
const UNKNOWN_TOKEN_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits how many requests with an unknown token wait for this node to catch up with the Raft leader, because a client
/// needs no valid token to cause such a wait.
static UNKNOWN_TOKEN_CATCH_UP_PERMITS: Semaphore = Semaphore::const_new(4);
/// The body size limit for an account's requests, in bytes.
const MAX_ACCOUNT_BODY_BYTES: usize = 64 << 10;
/// How long the rest of a longer body is read. A client that is disconnected while sending may not see the response.
const BODY_DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// The middleware's state for one route.
pub(super) struct RouteAccessGate {
    state: AppState,
    scope: Option<Scope>,
    for_accounts: bool,
    for_customers: bool,
    for_resellers: bool,
    /// The query parameters that the route accepts. `None` disables the check outside the API, because probes and
    /// scrapers add parameters, and a failed liveness probe would kill the node.
    parameters: Option<DeclaredParameters>,
    body_max: usize,
    account_body_max: usize,
    timeout: Duration,
    /// `None` for a route without an effect.
    once: Option<IdempotentRoute>,
    rejects_if_match: bool,
}

impl RouteAccessGate {
    pub(super) fn new(route: &Route, state: AppState) -> Arc<Self> {
        let Route { scope, for_accounts, for_customers, for_resellers, body_max, timeout, .. } = *route;
        let parameters = route.path.starts_with("/api/").then(|| DeclaredParameters::of(route));
        let once = route.has_effect.then(|| IdempotentRoute::new(route, state.tables.clone()));
        let rejects_if_match = route.has_effect && !route.headers.contains(&IF_MATCH);
        Arc::new(Self {
            state,
            scope,
            for_accounts,
            for_customers,
            for_resellers,
            parameters,
            body_max,
            account_body_max: route.account_body_max.unwrap_or(MAX_ACCOUNT_BODY_BYTES),
            timeout,
            once,
            rejects_if_match,
        })
    }
}

pub(super) async fn pass(
    State(gate): State<Arc<RouteAccessGate>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut key, mut share) = (None, None);
    if let Some(scope) = gate.scope {
        let principal = authenticate(&gate.state, request.headers()).await?;
        let is_for_reseller = gate.for_resellers && is_reseller(gate.state.tables.view().tables(), &principal);
        if !gate.for_accounts && !is_for_reseller {
            principal.require_staff("this operation")?;
        }
        let is_open_to_role = gate.for_customers || is_for_reseller;
        if !(is_open_to_role && principal.role == Some(api::Role::Customer)) {
            principal.require(scope)?;
        }
        share = request.extensions().get::<QuotaPermit>().filter(|_| principal.account.is_some()).cloned();
        if let Some(share) = &share {
            share.charge(&principal, &gate.state.tables.load())?;
        }
        if gate.once.is_some() {
            key = ScopedIdempotencyKey::of(request.headers(), &principal)?;
        }
        request.extensions_mut().insert(principal);
    }
    if let Some(parameters) = &gate.parameters {
        *request.uri_mut() = parameters.check(request.uri())?;
    }
    if gate.rejects_if_match && if_match(request.headers()).is_some_and(|tags| tags != "*") {
        let hint = "remove the header; operations on all tables take the parameter `expect`";
        return Err(Problem::new(400, "this operation has no ETag to compare").field(IF_MATCH.0).hint(hint));
    }
    let length = request.headers().get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if length.is_some_and(|length| length > gate.body_max) {
        let what = format!("the body is longer than {} bytes", gate.body_max);
        return Err(Problem::new(413, what).hint("send it in parts"));
    }
    let hint = match request.method() == Method::GET {
        true => "try again, or request less data",
        false => "the change may still be applied: check before you retry",
    };
    let warnings = unknown_names(&gate.state, &request);
    let (once, body_max) = (key.and_then(|key| Some((gate.once.clone()?, key))), gate.body_max);
    let (is_account, most) = (share.is_some(), gate.account_body_max);
    let work = async move {
        let request = if is_account { with_short_body(request, most, body_max).await? } else { request };
        match once {
            Some((once, key)) => once.run(key, request, next).await,
            None => Ok((AppendHeaders(warnings), next.run(request).await).into_response()),
        }
    };
    let work = timeout(gate.timeout, work);
    let response = match share {
        Some(share) => holding(share, work).await?,
        None => work.await,
    };
    response.map_err(|_| {
        Problem::new(504, format!("the node did not complete the request within {} s", gate.timeout.as_secs()))
            .hint(hint)
    })?
}

/// Completes an account's request even if its client disconnects. Cancelling it would free its slot, but not the
/// threads that still work for it.
async fn holding<T: Send + 'static>(
    share: QuotaPermit,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Problem> {
    let task = supervise::spawn(async move {
        let _share = share;
        supervise::catch_panic("http", work).await
    });
    task.await.ok().flatten().ok_or_else(|| Problem::new(500, "internal error").hint("see the node's log"))
}

/// Enforces an account's limit before anything is parsed, also on a body of undeclared length.
async fn with_short_body(request: Request, most: usize, route_max: usize) -> Result<Request, Problem> {
    let (parts, body) = request.into_parts();
    let mut body = body.into_data_stream();
    let bytes = read_beyond(&mut body, most).await?;
    if bytes.len() <= most {
        return Ok(Request::from_parts(parts, bytes.into()));
    }
    let _ = timeout(BODY_DISCARD_TIMEOUT, discard(body, route_max)).await;
    let what = format!("the body of an account's request is longer than {most} bytes");
    Err(Problem::new(413, what).hint("send only the fields that change, or a smaller file"))
}

/// The sender of a request, limited to the account in [`ACCOUNT_HEADER`] if there is one.
pub(super) fn principal(state: &AppState, headers: &HeaderMap) -> Result<Principal, Problem> {
    let principal = state.guard.authenticate(headers, &state.tables.tokens(), now())?;
    // A proxy that was set up for the console must not also give its clients the API of a node without tokens.
    if principal.token.is_empty() && is_proxied(headers) && !state.tables.logins().logins.is_empty() {
        return Err(Problem::new(401, "no token").hint("send `Authorization: Bearer TOKEN`"));
    }
    let mut values = headers.get_all(ACCOUNT_HEADER.0).iter();
    let Some(value) = values.next() else { return Ok(principal) };
    // Ignoring a malformed header would give the request the token's full access.
    let Some(name) = value.to_str().ok().filter(|name| !name.is_empty() && values.next().is_none()) else {
        return Err(Problem::new(400, "`Tandem-Account` must name exactly one account").field(ACCOUNT_HEADER.0));
    };
    if !sees_account(state.tables.view().tables(), &principal, name) {
        principal.require_staff("another account").map_err(|problem| problem.field(ACCOUNT_HEADER.0))?;
    }
    if state.tables.view().account(name).is_none() {
        return Err(Problem::new(404, format!("there is no account `{name}`")).field(ACCOUNT_HEADER.0));
    }
    // The role and scopes stay, so the request gains nothing that only the role `customer` may do.
    Ok(Principal { account: Some(name.to_owned()), ..principal })
}

/// Identifies the sender. A token or account that another node has just created works here at once, too.
async fn authenticate(state: &AppState, headers: &HeaderMap) -> Result<Principal, Problem> {
    let attempt = || principal(state, headers);
    let first = attempt();
    if !first.as_ref().is_err_and(|problem| problem.code == Code::NotFound || has_stored_form(headers)) {
        return first;
    }
    if let Ok(_permit) = UNKNOWN_TOKEN_CATCH_UP_PERMITS.try_acquire() {
        // Without a quorum, the local tokens decide.
        let _ = timeout(UNKNOWN_TOKEN_CATCH_UP_TIMEOUT, state.tables.read_index()).await;
    }
    attempt()
}

/// The warning headers for the filters of a staff member's query that name no row.
fn unknown_names(state: &super::AppState, request: &Request) -> Vec<(&'static str, String)> {
    let is_staff = request.extensions().get::<api::Principal>().is_some_and(|principal| principal.account.is_none());
    let query = request.uri().query().filter(|_| is_staff && request.method() == Method::GET).unwrap_or_default();
    // A name has no character that a query would escape, except a rare `+`.
    let pairs = std::collections::BTreeMap::from_iter(query.split('&').filter_map(|pair| pair.split_once('=')));
    let warning =
        |(parameter, name)| control::reports::filters::unknown_name(state.tables.view().tables(), parameter, name);
    pairs.into_iter().filter_map(warning).map(|text| ("x-tandem-warning", text)).collect()
}
