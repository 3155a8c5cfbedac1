//! Cluster routes: status, actors, drain, node removal, rescue and diverged histories.

use super::{AppState, Route};
use crate::request::{JsonBody, QueryParameters};
use api::Problem;
use api::Scope;
use api::{Actors, Cluster, Drain, Rescue};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/cluster", "The cluster as this node sees it", cluster).response::<Cluster>(),
        Route::new(
            Method::GET,
            "/api/v1/doctor",
            "What is wrong with the cluster and its calls, and how to fix it",
            doctor,
        )
        .response::<api::Findings>(),
        Route::new(Method::GET, "/api/v1/doctor/bundle", "Collects the files for a bug report from all nodes", bundle)
            .scope(Scope::Cluster)
            .timeout(super::TABLES_REQUEST_TIMEOUT)
            .response::<api::DiagnosticBundle>(),
        Route::new(Method::GET, "/api/v1/actors", "A node's supervision tree", actors)
            .query::<ActorsQuery>()
            .response::<Actors>(),
        Route::new(
            Method::POST,
            "/api/v1/cluster/drain",
            "Drains a node's calls and shards to other nodes, or returns it to service",
            drain,
        )
        .scope(Scope::Cluster)
        .body::<Drain>()
        .response::<Drain>(),
        Route::new(
            Method::DELETE,
            "/api/v1/cluster/nodes/{name}",
            "Permanently removes a node; its ID is not reused, and another node may take over its vote",
            remove,
        )
        .query::<RemovalQuery>()
        .scope(Scope::Cluster),
        Route::new(
            Method::POST,
            "/api/v1/cluster/rescue",
            "Turns this node into a single-node cluster after all other nodes are permanently lost",
            rescue,
        )
        .scope(Scope::Cluster)
        .body::<Rescue>()
        .response::<Rescue>(),
        Route::new(
            Method::POST,
            "/api/v1/cluster/resolve",
            "Makes all nodes continue with this node's history, and lists what diverged nodes had",
            resolve,
        )
        // Like a restore, it replaces the tables and balances.
        .scope(Scope::Secrets)
        .timeout(super::TABLES_REQUEST_TIMEOUT)
        .body::<api::ResolveRequest>()
        .response::<api::Resolution>(),
    ]
}

async fn cluster(State(state): State<AppState>) -> Result<Json<Cluster>, Problem> {
    Ok(Json(state.control.cluster().await?))
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct ActorsQuery {
    /// The node's name; by default the node that answers.
    node: Option<String>,
}

async fn actors(
    State(state): State<AppState>,
    QueryParameters(query): QueryParameters<ActorsQuery>,
) -> Result<Json<Actors>, Problem> {
    Ok(Json(state.control.actors(query.node).await?))
}

async fn doctor(State(state): State<AppState>) -> Result<Json<api::Findings>, Problem> {
    Ok(Json(state.control.doctor().await?))
}

async fn bundle(State(state): State<AppState>) -> Result<Json<api::DiagnosticBundle>, Problem> {
    Ok(Json(state.control.diagnostic_bundle().await?))
}

async fn drain(State(state): State<AppState>, JsonBody(asked): JsonBody<Drain>) -> Result<Json<Drain>, Problem> {
    state.control.drain(asked.clone()).await.map(|()| Json(asked))
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct RemovalQuery {
    /// Remove the node even if that loses its `sole_copies`.
    #[serde(default)]
    force: bool,
}

async fn remove(
    State(state): State<AppState>,
    Path(name): Path<String>,
    QueryParameters(query): QueryParameters<RemovalQuery>,
) -> Result<StatusCode, Problem> {
    state.control.remove(name, query.force).await.map(|()| StatusCode::NO_CONTENT)
}

async fn rescue(State(state): State<AppState>, JsonBody(asked): JsonBody<Rescue>) -> Result<Json<Rescue>, Problem> {
    state.control.rescue(asked.clone()).await.map(|()| Json(asked))
}

async fn resolve(
    State(state): State<AppState>,
    principal: api::Principal,
    JsonBody(request): JsonBody<api::ResolveRequest>,
) -> Result<Json<api::Resolution>, Problem> {
    let by = principal.sign(request.who.clone(), String::new());
    Ok(Json(state.control.resolve(request, by).await?))
}
