//! Every route of the API in one table: the router and the OpenAPI document are both made from it.

mod accounts;
mod backups;
mod bans;
mod call_control;
mod calls;
mod cluster;
mod decks;
mod enrolment;
mod events;
mod gate;
mod health;
mod idempotency;
mod imports;
mod incidents;
mod invoice_files;
mod invoices;
mod live;
mod logins;
mod mail;
mod messages;
mod operations;
mod paging;
mod parameters;
mod provisioning;
mod queues;
mod recordings;
mod reference;
mod rejections;
mod reports;
mod route_health;
mod rows;
mod tables;
mod tokens;
mod vendors;
mod voicemail;

use crate::auth::Authenticator;
use crate::recorder::MetricsRecorder;
use api::Problem;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use control::ControlPlane;
use control::Imports;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::events::EventStreamSlots;
pub(crate) use health::LIVENESS_BODY;

/// The size limit for a tables document, in bytes.
const MAX_TABLES_BYTES: usize = 384 << 20;
/// The size limit for an imported file, in bytes. Enough for over ten million ported numbers.
const MAX_IMPORT_BYTES: usize = 1 << 30;
/// The timeout for exporting the tables, reading their history or rolling back.
pub(crate) const TABLES_REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout for an import or for applying a tables document, including the upload.
pub(crate) const IMPORT_TIMEOUT: Duration = Duration::from_secs(900);

/// The state shared by all handlers.
#[derive(Clone)]
pub(crate) struct AppState {
    pub(crate) control: Arc<dyn ControlPlane>,
    pub(crate) tables: raft_store::Handle,
    pub(crate) recorder: MetricsRecorder,
    pub(crate) guard: Arc<Authenticator>,
    pub(crate) imports: Imports,
    pub(crate) streams: EventStreamSlots,
    /// `[http.portal] url`.
    pub(crate) portal_url: Option<Arc<str>>,
}

type Route = crate::route::Route<AppState>;

/// All routes.
pub(crate) fn routes() -> Vec<crate::route::Route<AppState>> {
    let mut routes = health::routes();
    routes.extend(calls::routes());
    routes.extend(call_control::routes());
    routes.extend(recordings::routes());
    routes.extend(voicemail::routes());
    routes.extend(live::routes());
    routes.extend(operations::routes());
    routes.extend(bans::routes());
    routes.extend(queues::routes());
    routes.extend(rejections::routes());
    routes.extend(incidents::routes());
    routes.extend(events::routes());
    routes.extend(accounts::routes());
    routes.extend(invoices::routes());
    routes.extend(vendors::routes());
    routes.extend(invoice_files::routes());
    routes.extend(mail::routes());
    routes.extend(messages::routes());
    routes.extend(backups::routes());
    routes.extend(tables::routes());
    routes.extend(imports::routes());
    routes.extend(decks::routes());
    routes.extend(reports::routes());
    routes.extend(route_health::routes());
    routes.extend(cluster::routes());
    routes.extend(enrolment::routes());
    routes.extend(tokens::routes());
    routes.extend(logins::routes());
    routes.extend(provisioning::routes());
    routes.extend(rows::routes(&routes));
    routes.extend(reference::routes());
    routes
}

/// Builds the router of one listener. The portal's has only the routes for accounts, and the public ones that read.
pub(crate) fn router(state: AppState) -> Router {
    let mut router = Router::new();
    let is_for_portal =
        |route: &Route| route.for_accounts || route.for_resellers || route.scope.is_none() && route.method.is_safe();
    for route in routes().into_iter().filter(|route| !state.guard.is_portal() || is_for_portal(route)) {
        let gate = from_fn_with_state(gate::RouteAccessGate::new(&route, state.clone()), gate::pass);
        let handler = route.handler.layer(DefaultBodyLimit::max(route.body_max)).layer(gate);
        router = router.route(&route.path, handler);
    }
    router
        .fallback(|| async { Problem::new(404, "no such route").hint("see /api/v1/openapi.json") })
        .method_not_allowed_fallback(|| async {
            Problem::new(405, "method not allowed").hint("see /api/v1/openapi.json")
        })
        .layer(from_fn(crate::error_format::apply))
        .with_state(state)
}

/// Runs long, non-network work on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    supervise::blocking(job).await
}
