//! Routes for an operator's interventions, and for test calls.

use super::idempotency::ScopedIdempotencyKey;
use super::{AppState, Route, blocking};
use crate::request::{JsonBody, if_match};
use crate::route::IF_MATCH;
use api::{AddressDecision, CustomerAddresses, EchoTests, TestCall, TestCallReport};
use api::{Disabling, Diversion, Hangup, HungUp, Intervention, Operation, Principal, Problem, Scope, Suspension};
use axum::Json;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::Method;
use axum::http::request::Parts;
use control::changes::operations::{self, InterventionRequester};
use schema::resource::SourceAddressApproval;
use std::time::Duration;

type OperationReply<T> = Result<Json<T>, Problem>;

/// The timeout for ending many calls.
const BULK_HANGUP_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for the test of a trunk.
const TEST_CALL_TIMEOUT: Duration = Duration::from_secs(TestCall::MAX_TOTAL_SECONDS + 20);

pub(super) fn routes() -> Vec<Route> {
    let change = |route: Route| route.scope(Scope::Tables).repeatable().header(IF_MATCH).response::<Operation>();
    // A decision cannot be made twice, so its repetition needs the stored response.
    let decide = |route: Route| route.scope(Scope::Tables).header(IF_MATCH).response::<Operation>();
    let undo = |route: Route| change(route).body::<Intervention>();
    let (account, trunk) =
        (|verb| format!("/api/v1/accounts/{{name}}/{verb}"), |verb| format!("/api/v1/trunks/{{name}}/{verb}"));
    vec![
        change(Route::new(Method::POST, account("suspend"), "Blocks an account, except for emergency calls", suspend))
            .body::<Suspension>()
            .timeout(BULK_HANGUP_TIMEOUT),
        undo(Route::new(Method::POST, account("resume"), "Ends the suspension of an account", resume)),
        change(Route::new(Method::POST, account("divert"), "Diverts all DIDs of an account", divert))
            .body::<Diversion>(),
        undo(Route::new(Method::POST, account("undivert"), "Ends the diversion of an account's DIDs", undivert)),
        change(Route::new(Method::POST, trunk("disable"), "Takes a trunk out of all routing", disable))
            .body::<Disabling>(),
        undo(Route::new(Method::POST, trunk("enable"), "Returns a disabled trunk to service", enable)),
        Route::new(Method::GET, "/api/v1/addresses", "Customers' unapproved source addresses", unapproved)
            .response::<CustomerAddresses>(),
        decide(Route::new(Method::POST, trunk("approve"), "Approves a customer's source addresses", approve))
            .body::<AddressDecision>(),
        decide(Route::new(Method::POST, trunk("reject"), "Rejects a customer's source addresses", reject))
            .body::<AddressDecision>(),
        Route::new(Method::POST, trunk("test"), "Places a test call through a trunk; also needs `calls`", test_call)
            .scope(Scope::Tables)
            .body::<TestCall>()
            .response::<TestCallReport>()
            .timeout(TEST_CALL_TIMEOUT),
        Route::new(Method::GET, account("echo-tests"), "Reports of an account's calls to the echo test", echo_tests)
            .scope(Scope::Records)
            .for_accounts()
            .response::<EchoTests>(),
        Route::new(Method::POST, "/api/v1/calls/hangup", "Ends the calls of an account, trunk or prefix", hangup)
            .scope(Scope::Calls)
            .for_accounts()
            .body::<Hangup>()
            .response::<HungUp>()
            .timeout(BULK_HANGUP_TIMEOUT),
    ]
}

/// The sender of an intervention, with the conditions in its headers.
struct Operator {
    principal: Principal,
    path: String,
    key: Option<ScopedIdempotencyKey>,
    if_match: Option<String>,
}

impl FromRequestParts<AppState> for Operator {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let principal = Principal::from_request_parts(parts, state).await?;
        let key = ScopedIdempotencyKey::of(&parts.headers, &principal)?;
        Ok(Self { principal, path: parts.uri.path().to_owned(), key, if_match: if_match(&parts.headers) })
    }
}

impl Operator {
    /// `value` is what the intervention sets, if the path does not imply it.
    fn sign(self, who: Option<String>, comment: Option<String>, value: Option<&str>) -> InterventionRequester {
        let signature = self.principal.sign(who.unwrap_or_default(), comment.unwrap_or_default());
        InterventionRequester {
            signature,
            key: self.key.map(|key| key.for_revision(&(&self.path, value))),
            if_match: self.if_match,
        }
    }
}

async fn suspend(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Suspension { hangup, who, comment }): JsonBody<Suspension>,
) -> OperationReply<Operation> {
    if hangup {
        operator.principal.require(Scope::Calls)?;
    }
    operations::suspend(&state.tables, &*state.control, operator.sign(who, comment, None), &name, hangup)
        .await
        .map(Json)
}

async fn resume(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Intervention { who, comment }): JsonBody<Intervention>,
) -> OperationReply<Operation> {
    operations::resume(&state.tables, operator.sign(who, comment, None), &name).await.map(Json)
}

async fn divert(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Diversion { to, who, comment }): JsonBody<Diversion>,
) -> OperationReply<Operation> {
    operations::divert(&state.tables, operator.sign(who, comment, Some(&to)), &name, Some(&to)).await.map(Json)
}

async fn undivert(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Intervention { who, comment }): JsonBody<Intervention>,
) -> OperationReply<Operation> {
    operations::divert(&state.tables, operator.sign(who, comment, None), &name, None).await.map(Json)
}

async fn disable(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Disabling { until, who, comment }): JsonBody<Disabling>,
) -> OperationReply<Operation> {
    let read = |text: String| {
        let wrong = || {
            Problem::new(422, format!("`{text}` is not a duration with a unit, or a time in the future with its zone"))
                .field("until")
        };
        api::parse_future(&text, api::now()).ok_or_else(|| wrong().hint("write it as 2h or 2027-01-31T07:00:00Z"))
    };
    let by = operator.sign(who, comment, until.as_deref());
    let until = until.map(read).transpose()?;
    operations::disable(&state.tables, by, &name, until).await.map(Json)
}

async fn enable(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(Intervention { who, comment }): JsonBody<Intervention>,
) -> OperationReply<Operation> {
    operations::enable(&state.tables, operator.sign(who, comment, None), &name).await.map(Json)
}

async fn unapproved(State(state): State<AppState>) -> Json<CustomerAddresses> {
    let addresses = state.tables.view().trunks().flat_map(|trunk| operations::customer_addresses(trunk)).collect();
    Json(CustomerAddresses { addresses })
}

async fn approve(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(AddressDecision { addresses, who, comment }): JsonBody<AddressDecision>,
) -> OperationReply<Operation> {
    let by = operator.sign(who, comment, Some(&addresses.join(",")));
    operations::decide_addresses(&state.tables, by, &name, &addresses, SourceAddressApproval::Approve).await.map(Json)
}

async fn reject(
    State(state): State<AppState>,
    operator: Operator,
    Path(name): Path<String>,
    JsonBody(AddressDecision { addresses, who, comment }): JsonBody<AddressDecision>,
) -> OperationReply<Operation> {
    let by = operator.sign(who, comment, Some(&addresses.join(",")));
    operations::decide_addresses(&state.tables, by, &name, &addresses, SourceAddressApproval::Reject).await.map(Json)
}

async fn hangup(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(asked): JsonBody<Hangup>,
) -> OperationReply<HungUp> {
    operations::hangup(&state.tables, &*state.control, &principal, asked).await.map(Json)
}

async fn echo_tests(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> OperationReply<EchoTests> {
    blocking(move || control::pbx::echo_tests::latest(&*state.control, &state.tables.view(), &principal, &name))
        .await
        .map(Json)
}

/// A test call costs money, so it needs the scope that could also set up a trunk to place it.
async fn test_call(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<TestCall>,
) -> OperationReply<TestCallReport> {
    principal.require(Scope::Calls)?;
    tracing::info!(token = principal.token, trunk = ?name, "calls: a test call was requested");
    state.control.test_call(name, asked).await.map(Json)
}
