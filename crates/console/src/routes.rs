//! Every route of the API in one table: the router and the OpenAPI document are both made from it.

mod accounts;
mod cluster;
mod health;
mod imports;
mod live;
mod tables;

use crate::auth::{Guard, Scope};
use crate::imports::Imports;
use crate::problem::Problem;
use crate::recorder::Recorder;
use crate::switchboard::ControlPlane;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

pub(crate) use health::ALIVE;

/// The default body size limit, in bytes.
const BODY_MAX: usize = 1 << 20;
/// The size limit for a tables document, in bytes.
const TABLES_MAX: usize = 256 << 20;
/// The size limit for an imported file, in bytes. Enough for over ten million ported numbers.
const IMPORT_MAX: usize = 1 << 30;
/// The default response timeout.
const PATIENCE: Duration = Duration::from_secs(15);
/// The timeout for exporting the tables, reading their history or rolling back.
pub(crate) const PATIENCE_TABLES: Duration = Duration::from_secs(120);

/// The timeout for an import or for applying a tables document, including the upload.
pub(crate) const PATIENCE_IMPORT: Duration = Duration::from_secs(900);

/// The state shared by all handlers.
#[derive(Clone)]
pub(crate) struct AppState {
    pub(crate) board: Arc<dyn ControlPlane>,
    pub(crate) tables: ::tables::Handle,
    pub(crate) recorder: Recorder,
    pub(crate) guard: Arc<Guard>,
    pub(crate) imports: Imports,
}

/// One operation.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// The required scope; `None` if the route is public.
    pub(crate) scope: Option<Scope>,
    pub(crate) summary: &'static str,
    /// The query parameters, each with its name, JSON type and description.
    pub(crate) parameters: &'static [(&'static str, &'static str, &'static str)],
    /// The schema of the request body.
    pub(crate) body: Option<&'static str>,
    /// The schema of the response; `None` for plain text.
    pub(crate) answer: Option<&'static str>,
    patience: Duration,
    body_max: usize,
    handler: fn() -> MethodRouter<AppState>,
}

impl Route {
    const fn get(path: &'static str, summary: &'static str, handler: fn() -> MethodRouter<AppState>) -> Self {
        Self {
            method: "get",
            path,
            scope: Some(Scope::Read),
            summary,
            parameters: &[],
            body: None,
            answer: None,
            patience: PATIENCE,
            body_max: BODY_MAX,
            handler,
        }
    }
}

/// All routes, in the order of the OpenAPI document.
pub(crate) fn routes() -> Vec<Route> {
    let mut routes = health::routes();
    routes.extend(live::routes());
    routes.extend(accounts::routes());
    routes.extend(tables::routes());
    routes.extend(imports::routes());
    routes.extend(cluster::routes());
    routes.push(Route {
        scope: None,
        answer: Some("object"),
        ..Route::get("/api/v1/openapi.json", "The OpenAPI document", || axum::routing::get(openapi))
    });
    routes
}

/// Serves the OpenAPI document. It is built only once, because any client may request it without limit.
async fn openapi() -> impl IntoResponse {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| crate::openapi::document().to_string().into());
    ([(CONTENT_TYPE, "application/json")], DOCUMENT.clone())
}

/// Builds the router for all routes.
pub(crate) fn router(desk: AppState) -> Router {
    let mut router = Router::new();
    for route in routes() {
        let Route { scope, patience, body_max, .. } = route;
        let gate = Gate { scope, patience, body_max, guard: desk.guard.clone() };
        let handler = (route.handler)().layer(DefaultBodyLimit::max(body_max)).layer(from_fn_with_state(gate, pass));
        router = router.route(route.path, handler);
    }
    router
        .fallback(|| async { Problem::new(404, "no such route").mend("see /api/v1/openapi.json") })
        .method_not_allowed_fallback(|| async {
            Problem::new(405, "method not allowed").mend("see /api/v1/openapi.json")
        })
        .with_state(desk)
}

#[derive(Clone)]
struct Gate {
    scope: Option<Scope>,
    patience: Duration,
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
    match tokio::time::timeout(gate.patience, next.run(request)).await {
        Ok(response) => response,
        Err(_) => Problem::new(504, format!("no answer within {} s", gate.patience.as_secs()))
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
