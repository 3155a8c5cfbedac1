//! Routes for fraud incidents. They are closed to account tokens, which may be in the hands of the thief.

use super::{AppState, Route, paging};
use crate::request::{JsonBody, QueryParameters};
use api::{Incident, IncidentChange, IncidentFilter, Incidents, Principal, Problem, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use control::billing::incidents;

pub(super) fn routes() -> Vec<Route> {
    let change = |route: Route| route.scope(Scope::Tables).body::<IncidentChange>().response::<Incident>();
    vec![
        Route::new(Method::GET, "/api/v1/incidents", "Fraud incidents, the newest first", list)
            .query::<IncidentFilter>()
            .response::<Incidents>(),
        Route::new(Method::GET, "/api/v1/incidents/{id}", "One fraud incident", show).response::<Incident>(),
        change(Route::new(Method::POST, "/api/v1/incidents/{id}/actions", "Takes an action in a fraud incident", take)),
        change(Route::new(Method::POST, "/api/v1/incidents/{id}/undo", "Undoes an action of a fraud incident", undo)),
    ]
}

async fn list(
    State(state): State<AppState>,
    QueryParameters(filter): QueryParameters<IncidentFilter>,
) -> Result<Json<Incidents>, Problem> {
    paging::limit(filter.limit)?;
    Ok(Json(incidents::list(&state.tables, &filter)))
}

async fn show(State(state): State<AppState>, Path(id): Path<String>) -> Result<Json<Incident>, Problem> {
    incidents::get(&state.tables, parse(&id)?).map(Json)
}

async fn take(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
    JsonBody(change): JsonBody<IncidentChange>,
) -> Result<Json<Incident>, Problem> {
    incidents::take(&state.tables, parse(&id)?, &change.action, &principal).await.map(Json)
}

async fn undo(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
    JsonBody(change): JsonBody<IncidentChange>,
) -> Result<Json<Incident>, Problem> {
    incidents::undo(&state.tables, parse(&id)?, &change.action, &principal).await.map(Json)
}

fn parse(id: &str) -> Result<u64, Problem> {
    id.parse().map_err(|_| Problem::new(404, "there is no such fraud incident").hint("an incident's ID is a number"))
}
