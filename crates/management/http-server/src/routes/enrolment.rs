//! The routes behind `tandem cluster token` and `tandem join`.

use super::{AppState, Route};
use crate::peer::Peer;
use crate::request::JsonBody;
use api::{CreatedJoinToken, Enrolment, EnrolmentRequest, NewJoinToken, Principal, Problem, Scope};
use axum::extract::State;
use axum::http::Method;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use control::NodeAdmissionSettings;

/// The largest request of a host that is not authenticated yet, in bytes.
const MAX_JOIN_REQUEST_BYTES: usize = 4_096;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::POST, "/api/v1/cluster/join-tokens", "Creates a token with which hosts can join", create)
            .scope(Scope::Tokens)
            .body::<NewJoinToken>()
            .response::<CreatedJoinToken>(),
        Route::new(Method::POST, "/api/v1/cluster/enrol", "Exchanges a join token for the cluster's keys", enrol)
            .public()
            .body_max(MAX_JOIN_REQUEST_BYTES)
            .body::<EnrolmentRequest>()
            .response::<Enrolment>(),
    ]
}

async fn create(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(request): JsonBody<NewJoinToken>,
) -> Result<impl IntoResponse, Problem> {
    // The token obtains the key of all secrets.
    principal.require(Scope::Secrets)?;
    let token = admission(&state)?.create_token(&state.tables, request, principal.token).await?;
    Ok(([(CACHE_CONTROL, "no-store")], Json(token)))
}

async fn enrol(
    State(state): State<AppState>,
    Extension(peer): Extension<Peer>,
    JsonBody(request): JsonBody<EnrolmentRequest>,
) -> Result<impl IntoResponse, Problem> {
    let keys = admission(&state)?.enrol(&state.tables, request, Some(peer.address)).await?;
    Ok(([(CACHE_CONTROL, "no-store")], Json(keys)))
}

fn admission(state: &AppState) -> Result<&NodeAdmissionSettings, Problem> {
    state.control.admission().ok_or_else(|| {
        Problem::new(409, "this node cannot admit hosts without [cluster.tls] `ca_key` and [http.tls]")
            .hint("set both, or install the new node manually")
    })
}
