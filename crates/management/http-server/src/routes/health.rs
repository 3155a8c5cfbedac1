//! Liveness, readiness and metrics routes.

use super::{AppState, Route};
use crate::route::BodyContentSpec;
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
            .response_as(BodyContentSpec::text("text/plain")),
        Route::new(
            Method::GET,
            "/readyz",
            "Readiness check: 200 while the node accepts calls, or 503 with the reason",
            readyz,
        )
        .public()
        .response_as(BodyContentSpec::text("text/plain")),
        Route::new(Method::GET, "/metrics", "Metrics in the Prometheus text format", metrics)
            .scope(Scope::Metrics)
            .response_as(BodyContentSpec::text("text/plain")),
        Route::new(Method::GET, "/api/v1/prometheus-targets", "The nodes, for Prometheus's service discovery", targets)
            .scope(Scope::Metrics)
            .response::<Vec<api::ScrapeTarget>>(),
    ]
}

/// The body of a liveness response.
pub(crate) const LIVENESS_BODY: &str = "alive\n";

async fn healthz() -> &'static str {
    LIVENESS_BODY
}

async fn readyz(State(state): State<AppState>) -> Result<&'static str, Problem> {
    state.control.ready().map(|()| "ready\n").map_err(|why| Problem::new(503, why))
}

async fn metrics(State(state): State<AppState>) -> Result<impl IntoResponse, Problem> {
    let text = super::blocking(move || Ok(state.recorder.render(state.control.samples()))).await?;
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}

async fn targets(State(state): State<AppState>) -> axum::Json<Vec<api::ScrapeTarget>> {
    let cluster = state.tables.cluster();
    let targets = cluster.members().values().filter(|member| !member.http.is_empty()).map(|member| api::ScrapeTarget {
        targets: vec![reachable(&member.http, &member.mesh)],
        labels: [("node", &member.name), ("site", &member.site)]
            .map(|(key, value)| (key.to_owned(), value.to_string()))
            .into(),
    });
    axum::Json(targets.collect())
}

/// A node that listens on all addresses is reached at the host by which the other nodes know it.
fn reachable(http: &str, mesh: &str) -> String {
    match (http.parse::<std::net::SocketAddr>(), mesh.rsplit_once(':')) {
        (Ok(listen), Some((host, _))) if listen.ip().is_unspecified() => format!("{host}:{}", listen.port()),
        _ => http.to_owned(),
    }
}
