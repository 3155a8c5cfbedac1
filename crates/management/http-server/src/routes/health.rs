//! Liveness, readiness and metrics routes.

use super::{AppState, Route};
use crate::route::Content;
use api::Problem;
use api::Scope;
use axum::extract::State;
use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/healthz", "Liveness check: 200 while the process is running", healthz)
            .public()
            .response_as(Content::text("text/plain")),
        Route::new(
            Method::GET,
            "/readyz",
            "Readiness check: 200 while the node accepts calls, or 503 with the reason",
            readyz,
        )
        .public()
        .response_as(Content::text("text/plain")),
        Route::new(Method::GET, "/metrics", "Metrics in the Prometheus text format", metrics)
            .scope(Scope::Metrics)
            .response_as(Content::text("text/plain")),
    ]
}

/// The body of a liveness response.
pub(crate) const ALIVE: &str = "alive\n";

async fn healthz() -> &'static str {
    ALIVE
}

async fn readyz(State(state): State<AppState>) -> Result<&'static str, Problem> {
    state.control.ready().map(|()| "ready\n").map_err(|why| Problem::new(503, why))
}

async fn metrics(State(state): State<AppState>) -> Result<impl IntoResponse, Problem> {
    let text = super::blocking(move || Ok(state.recorder.render(state.control.samples()))).await?;
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}
