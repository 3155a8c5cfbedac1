//! Every route of the API in one table: the router and the OpenAPI document are both made from it.

mod accounts;
mod cluster;
mod health;
mod imports;
mod live;
mod reference;
mod tables;

use crate::auth::{Guard, Scope};
use crate::recorder::Recorder;
use api::Problem;
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use control::ControlPlane;
use control::Imports;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use health::ALIVE;

/// The size limit for a tables document, in bytes.
const TABLES_MAX: usize = 256 << 20;
/// The size limit for an imported file, in bytes. Enough for over ten million ported numbers.
const IMPORT_MAX: usize = 1 << 30;
/// The timeout for exporting the tables, reading their history or rolling back.
pub(crate) const TIMEOUT_TABLES: Duration = Duration::from_secs(120);

/// The timeout for an import or for applying a tables document, including the upload.
pub(crate) const TIMEOUT_IMPORT: Duration = Duration::from_secs(900);

/// The state shared by all handlers.
#[derive(Clone)]
pub(crate) struct AppState {
    pub(crate) control: Arc<dyn ControlPlane>,
    pub(crate) tables: ::tables::Handle,
    pub(crate) recorder: Recorder,
    pub(crate) guard: Arc<Guard>,
    pub(crate) imports: Imports,
}

type Route = crate::route::Route<AppState>;

/// All routes.
pub(crate) fn routes() -> Vec<crate::route::Route<AppState>> {
    let mut routes = health::routes();
    routes.extend(live::routes());
    routes.extend(accounts::routes());
    routes.extend(tables::routes());
    routes.extend(imports::routes());
    routes.extend(cluster::routes());
    routes.extend(reference::routes());
    routes
}

/// Builds the router for all routes.
pub(crate) fn router(state: AppState) -> Router {
    let mut router = Router::new();
    for route in routes() {
        let Route { scope, timeout, body_max, .. } = route;
        let gate = Gate { scope, timeout, body_max, guard: state.guard.clone() };
        let handler = route.handler.layer(DefaultBodyLimit::max(body_max)).layer(from_fn_with_state(gate, pass));
        router = router.route(&route.path, handler);
    }
    router
        .fallback(|| async { Problem::new(404, "no such route").mend("see /api/v1/openapi.json") })
        .method_not_allowed_fallback(|| async {
            Problem::new(405, "method not allowed").mend("see /api/v1/openapi.json")
        })
        .with_state(state)
}

#[derive(Clone)]
struct Gate {
    scope: Option<Scope>,
    timeout: Duration,
    body_max: usize,
    guard: Arc<Guard>,
}

/// Middleware that enforces a route's scope, body size limit and timeout.
async fn pass(State(gate): State<Gate>, request: Request, next: Next) -> Response {
    if let Some(Err(problem)) = gate.scope.map(|scope| gate.guard.check(request.headers(), scope)) {
        return problem.into_response();
    }
    let length = request.headers().get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if length.is_some_and(|length| length > gate.body_max) {
        let what = format!("the body is longer than {} bytes", gate.body_max);
        return Problem::new(413, what).mend("send it in parts").into_response();
    }
    match tokio::time::timeout(gate.timeout, next.run(request)).await {
        Ok(response) => response,
        Err(_) => Problem::new(504, format!("no answer within {} s", gate.timeout.as_secs()))
            .mend("the change may still be applied: check /api/v1/history")
            .into_response(),
    }
}

/// Runs long, non-network work on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    match tokio::task::spawn_blocking(job).await {
        Ok(result) => result,
        Err(error) => Err(Problem::new(500, format!("internal error: {error}"))),
    }
}
