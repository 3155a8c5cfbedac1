//! Cluster routes: status, drain, node removal and rescue.

use super::{AppState, Route};
use crate::api::{Cluster, Drain, Rescue};
use crate::auth::Scope;
use crate::problem::Problem;
use crate::request::Body;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{delete, get, post};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route {
            answer: Some("Cluster"),
            ..Route::get("/api/v1/cluster", "The cluster as this node sees it", || get(cluster))
        },
        Route {
            method: "post",
            scope: Some(Scope::Cluster),
            body: Some("Drain"),
            answer: Some("Drain"),
            ..Route::get(
                "/api/v1/cluster/drain",
                "Drains a node's calls and shards to other nodes, or returns it to service",
                || post(drain),
            )
        },
        Route {
            method: "delete",
            scope: Some(Scope::Cluster),
            ..Route::get(
                "/api/v1/cluster/nodes/{name}",
                "Permanently removes a node; its ID is not reused, and another node may take over its vote",
                || delete(remove),
            )
        },
        Route {
            method: "post",
            scope: Some(Scope::Cluster),
            body: Some("Rescue"),
            answer: Some("Rescue"),
            ..Route::get(
                "/api/v1/cluster/rescue",
                "Turns this node into a single-node cluster after all other nodes are permanently lost",
                || post(rescue),
            )
        },
    ]
}

async fn cluster(State(desk): State<AppState>) -> Result<Json<Cluster>, Problem> {
    Ok(Json(desk.board.cluster().await?))
}

async fn drain(State(desk): State<AppState>, Body(asked): Body<Drain>) -> Result<Json<Drain>, Problem> {
    desk.board.drain(asked.clone()).await.map(|()| Json(asked))
}

async fn remove(State(desk): State<AppState>, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    desk.board.remove(name).await.map(|()| StatusCode::NO_CONTENT)
}

async fn rescue(State(desk): State<AppState>, Body(asked): Body<Rescue>) -> Result<Json<Rescue>, Problem> {
    desk.board.rescue(asked.clone()).await.map(|()| Json(asked))
}
