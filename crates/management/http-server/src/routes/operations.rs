//! Routes for an operator's interventions, and for test calls.

use super::{AppState, Route};
use crate::request::Body;
use api::{Disabling, Diversion, Hangup, HungUp, Intervention, Operation, Principal, Problem, Scope, Suspension};
use api::{TestCall, TestCallReport};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use control::operations;
use raft_store::Signature;
use std::time::Duration;

type Answered<T> = Result<Json<T>, Problem>;

/// The timeout for ending many calls.
const TIMEOUT_HANGUP: Duration = Duration::from_secs(120);
/// The timeout for a test call: the longest ringing and audio, and the time to hang up.
const TIMEOUT_TEST: Duration = Duration::from_secs(2 * TestCall::MAX_SECONDS as u64 + 30);

pub(super) fn routes() -> Vec<Route> {
    let change = |route: Route| route.scope(Scope::Tables).response::<Operation>();
    let undo = |route: Route| change(route).body::<Intervention>();
    let (account, trunk) =
        (|verb| format!("/api/v1/accounts/{{name}}/{verb}"), |verb| format!("/api/v1/trunks/{{name}}/{verb}"));
    vec![
        change(Route::new(Method::POST, account("suspend"), "Blocks an account, except for emergency calls", suspend))
            .body::<Suspension>()
            .timeout(TIMEOUT_HANGUP),
        undo(Route::new(Method::POST, account("resume"), "Ends the suspension of an account", resume)),
        change(Route::new(Method::POST, account("divert"), "Diverts all DIDs of an account", divert))
            .body::<Diversion>(),
        undo(Route::new(Method::POST, account("undivert"), "Ends the diversion of an account's DIDs", undivert)),
        change(Route::new(Method::POST, trunk("disable"), "Takes a trunk out of all routing", disable))
            .body::<Disabling>(),
        undo(Route::new(Method::POST, trunk("enable"), "Returns a disabled trunk to service", enable)),
        Route::new(Method::POST, trunk("test"), "Places a test call through a trunk; also needs `calls`", test_call)
            .scope(Scope::Tables)
            .body::<TestCall>()
            .response::<TestCallReport>()
            .timeout(TIMEOUT_TEST),
        Route::new(Method::POST, "/api/v1/calls/hangup", "Ends the calls of an account, trunk or prefix", hangup)
            .scope(Scope::Calls)
            .for_accounts()
            .body::<Hangup>()
            .response::<HungUp>()
            .timeout(TIMEOUT_HANGUP),
    ]
}

fn sign(principal: &Principal, who: Option<String>, comment: Option<String>) -> Signature {
    principal.sign(who.unwrap_or_default(), comment.unwrap_or_default())
}

async fn suspend(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Suspension { hangup, who, comment }): Body<Suspension>,
) -> Answered<Operation> {
    if hangup {
        principal.require(Scope::Calls)?;
    }
    operations::suspend(&state.tables, &*state.control, sign(&principal, who, comment), &name, hangup).await.map(Json)
}

async fn resume(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Intervention { who, comment }): Body<Intervention>,
) -> Answered<Operation> {
    operations::resume(&state.tables, sign(&principal, who, comment), &name).await.map(Json)
}

async fn divert(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Diversion { to, who, comment }): Body<Diversion>,
) -> Answered<Operation> {
    operations::divert(&state.tables, sign(&principal, who, comment), &name, Some(&to)).await.map(Json)
}

async fn undivert(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Intervention { who, comment }): Body<Intervention>,
) -> Answered<Operation> {
    operations::divert(&state.tables, sign(&principal, who, comment), &name, None).await.map(Json)
}

async fn disable(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Disabling { until, who, comment }): Body<Disabling>,
) -> Answered<Operation> {
    let read = |text: String| {
        let wrong = || {
            Problem::new(422, format!("`{text}` is not a duration with a unit, or a time in the future with its zone"))
                .field("until")
        };
        api::parse_future(&text, api::now()).ok_or_else(|| wrong().hint("write it as 2h or 2027-01-31T07:00:00Z"))
    };
    let until = until.map(read).transpose()?;
    operations::disable(&state.tables, sign(&principal, who, comment), &name, until).await.map(Json)
}

async fn enable(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(Intervention { who, comment }): Body<Intervention>,
) -> Answered<Operation> {
    operations::enable(&state.tables, sign(&principal, who, comment), &name).await.map(Json)
}

async fn hangup(State(state): State<AppState>, principal: Principal, Body(asked): Body<Hangup>) -> Answered<HungUp> {
    operations::hangup(&state.tables, &*state.control, &principal, asked).await.map(Json)
}

/// A test call costs money, so it needs the scope that could also set up a trunk to place it.
async fn test_call(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    Body(asked): Body<TestCall>,
) -> Answered<TestCallReport> {
    principal.require(Scope::Calls)?;
    tracing::info!(token = principal.token, trunk = ?name, "calls: a test call was requested");
    state.control.test_call(name, asked).await.map(Json)
}
