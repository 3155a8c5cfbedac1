//! Routes for the live state of queues and conference rooms. Their settings are rows like any others.

use super::{AppState, Route, blocking};
use crate::request::JsonBody;
use api::{ParticipantChange, Principal, Problem, QueueStatistics, QueueStatus, RoomStatus, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use control::pbx::queues::{self, RoomAction};

const PARTICIPANT_PATH: &str = "/api/v1/rooms/{name}/participants/{id}";

pub(super) fn routes() -> Vec<Route> {
    let acting = |route: Route| Route { statuses: vec![StatusCode::NO_CONTENT], ..route.scope(Scope::Calls) };
    let routes = [
        Route::new(Method::GET, "/api/v1/queues/{name}/status", "The waiting callers and the agents of a queue", queue)
            .scope(Scope::Read)
            .response::<QueueStatus>(),
        Route::new(Method::GET, "/api/v1/queues/{name}/statistics", "A queue's waits in the last 24 hours", statistics)
            .scope(Scope::Records)
            .response::<QueueStatistics>(),
        Route::new(Method::GET, "/api/v1/rooms/{name}/status", "The participants of a conference room", room)
            .scope(Scope::Read)
            .response::<RoomStatus>(),
        acting(Route::new(Method::PATCH, PARTICIPANT_PATH, "Mutes or unmutes a participant", mute))
            .body::<ParticipantChange>(),
        acting(Route::new(Method::DELETE, PARTICIPANT_PATH, "Removes a participant, which ends its call", remove)),
    ];
    routes.map(Route::for_accounts).into()
}

async fn queue(
    State(state): State<AppState>,
    by: Principal,
    Path(name): Path<String>,
) -> Result<Json<QueueStatus>, Problem> {
    queues::queue(&*state.control, &state.tables.view(), &by, &name).await.map(Json)
}

async fn statistics(
    State(state): State<AppState>,
    by: Principal,
    Path(name): Path<String>,
) -> Result<Json<QueueStatistics>, Problem> {
    blocking(move || queues::statistics(&*state.control, &state.tables.view(), &by, &name)).await.map(Json)
}

async fn room(
    State(state): State<AppState>,
    by: Principal,
    Path(name): Path<String>,
) -> Result<Json<RoomStatus>, Problem> {
    queues::room(&*state.control, &state.tables.view(), &by, &name).await.map(Json)
}

async fn mute(
    State(state): State<AppState>,
    by: Principal,
    Path((name, id)): Path<(String, String)>,
    JsonBody(change): JsonBody<ParticipantChange>,
) -> Result<StatusCode, Problem> {
    let action = if change.muted { RoomAction::Mute } else { RoomAction::Unmute };
    queues::moderate(&*state.control, &state.tables.view(), &by, [&name, &id], action).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    State(state): State<AppState>,
    by: Principal,
    Path((name, id)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    queues::moderate(&*state.control, &state.tables.view(), &by, [&name, &id], RoomAction::Remove).await?;
    Ok(StatusCode::NO_CONTENT)
}
