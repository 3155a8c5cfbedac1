//! Routes for presence and text messages.

use super::{AppState, Route};
use crate::request::JsonBody;
use api::{AccountPresence, NewTextMessage, Principal, Problem, Scope, TextMessage, TextMessages};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use control::pbx::messages;

const MESSAGES_PATH: &str = "/api/v1/accounts/{name}/messages";

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::new(Method::GET, "/api/v1/accounts/{name}/presence", "The presence of an account's SIP users", presence)
            .response::<AccountPresence>(),
        Route::new(Method::GET, MESSAGES_PATH, "The texts that wait for an account's phones", list)
            .scope(Scope::Records)
            .response::<TextMessages>(),
        Route::new(Method::POST, MESSAGES_PATH, "Sends a text to a SIP user, now or when it registers", send)
            .scope(Scope::Calls)
            .body::<NewTextMessage>()
            .response::<TextMessage>(),
        Route::new(Method::DELETE, format!("{MESSAGES_PATH}/{{id}}"), "Deletes a waiting text", delete)
            .scope(Scope::Calls),
    ];
    routes.map(Route::for_accounts).into()
}

async fn presence(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<Json<AccountPresence>, Problem> {
    messages::presence(&*state.control, &state.tables, &principal, &name).await.map(Json)
}

async fn list(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<Json<TextMessages>, Problem> {
    messages::list(&state.tables, &principal, &name).map(Json)
}

async fn send(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewTextMessage>,
) -> Result<Json<TextMessage>, Problem> {
    messages::send(&state.tables, &principal, &name, new).await.map(Json)
}

async fn delete(
    State(state): State<AppState>,
    principal: Principal,
    Path((name, id)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    messages::delete(&state.tables, &principal, &name, &id).await.map(|()| StatusCode::NO_CONTENT)
}
