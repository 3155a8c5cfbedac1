//! Liveness, readiness and metrics routes.

use super::{AppState, Route};
use crate::auth::Scope;
use crate::problem::Problem;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route {
            scope: None,
            ..Route::get("/healthz", "Liveness check: 200 while the process is running", || get(healthz))
        },
        Route {
            scope: None,
            ..Route::get(
                "/readyz",
                "Readiness check: 200 while the node accepts calls, otherwise 503 with the reason",
                || get(readyz),
            )
        },
        Route {
            scope: Some(Scope::Metrics),
            ..Route::get("/metrics", "Metrics in the Prometheus text format", || get(metrics))
        },
    ]
}

/// The body of a liveness response.
pub(crate) const ALIVE: &str = "alive\n";

async fn healthz() -> &'static str {
    ALIVE
}

async fn readyz(State(desk): State<AppState>) -> Result<&'static str, Problem> {
    desk.board.ready().map(|()| "ready\n").map_err(|why| Problem::new(503, why))
}

async fn metrics(State(desk): State<AppState>) -> Result<impl IntoResponse, Problem> {
    let text = super::blocking(move || Ok(desk.recorder.render(desk.board.samples()))).await?;
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}
