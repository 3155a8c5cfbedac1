//! Routes that place and control calls.

use super::{AppState, Route};
use crate::request::JsonBody;
use api::{CallActions, NewCall, NewCallAction, Principal, Problem, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use control::logins::AuditedLoginEditor;
use control::pbx::call_control;

const CALL_ACTIONS_PATH: &str = "/api/v1/calls/{id}/actions";

type CallActionReply = Result<(StatusCode, Json<CallActions>), Problem>;

pub(super) fn routes() -> Vec<Route> {
    let common = |route: Route| route.scope(Scope::Calls).for_accounts().response::<CallActions>();
    let change = |route: Route| Route { statuses: vec![StatusCode::ACCEPTED], is_charged: true, ..common(route) };
    vec![
        change(Route::new(Method::POST, "/api/v1/calls", "Places a call", place).body::<NewCall>()),
        change(
            Route::new(Method::POST, CALL_ACTIONS_PATH, "Adds an action to an active call", act)
                .body::<NewCallAction>(),
        ),
        common(Route::new(
            Method::GET,
            CALL_ACTIONS_PATH,
            "The actions of an active call, with their results",
            actions,
        )),
    ]
}

async fn place(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    JsonBody(call): JsonBody<NewCall>,
) -> CallActionReply {
    let placed = call_control::place(&*state.control, &state.tables.view(), (&principal, auditor), &call).await?;
    Ok((StatusCode::ACCEPTED, Json(placed)))
}

async fn act(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    Path(id): Path<String>,
    JsonBody(action): JsonBody<NewCallAction>,
) -> CallActionReply {
    let all = call_control::act(&*state.control, &state.tables.view(), (&principal, auditor), &id, &action).await?;
    Ok((StatusCode::ACCEPTED, Json(all)))
}

async fn actions(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
) -> Result<Json<CallActions>, Problem> {
    call_control::actions(&*state.control, &state.tables.view(), &principal, &id).await.map(Json)
}
