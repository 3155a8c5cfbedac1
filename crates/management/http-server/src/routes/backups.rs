//! Routes for complete backups. Their destination is in node.toml, so no request can send data elsewhere.

use super::{AppState, Route, TABLES_REQUEST_TIMEOUT};
use crate::request::JsonBody;
use api::{
    BackupAction, BackupJob, BackupJobs, Backups, NewBackupJob, NextInvoices, Principal, Problem, ResumeInvoices, Scope,
};
use axum::Json;
use axum::extract::State;
use axum::http::Method;

pub(super) fn routes() -> Vec<Route> {
    let backups = [
        Route::new(Method::GET, "/api/v1/backups", "The complete backups in this node's destination", list)
            .timeout(TABLES_REQUEST_TIMEOUT)
            .response::<Backups>(),
        Route::new(Method::GET, "/api/v1/backups/jobs", "This node's latest backup jobs", jobs)
            .response::<BackupJobs>(),
        Route::new(Method::POST, "/api/v1/backups/jobs", "Starts to make, verify or restore a complete backup", start)
            .body::<NewBackupJob>()
            .response::<BackupJob>(),
    ];
    let mut routes = Vec::from(backups.map(|route| route.scope(Scope::Secrets)));
    let numbers = Route::new(Method::POST, "/api/v1/restore/invoices", "Resumes invoicing after a restore", resume);
    routes.push(
        numbers
            .scope(Scope::Accounts)
            .timeout(TABLES_REQUEST_TIMEOUT)
            .body::<ResumeInvoices>()
            .response::<NextInvoices>(),
    );
    routes
}

fn no_destination(state: &AppState) -> String {
    let (what, others) = ("this node has no [backup] in its node.toml", state.control.backup_nodes());
    if others.is_empty() { what.to_owned() } else { format!("{what}, unlike {}", others.join(", ")) }
}

async fn list(State(state): State<AppState>) -> Result<Json<Backups>, Problem> {
    let Some(jobs) = state.control.backup_jobs() else {
        return Ok(Json(Backups { backups: Vec::new(), warnings: vec![no_destination(&state)] }));
    };
    let listed = tokio::task::spawn_blocking(move || jobs.backups()).await;
    listed.map_err(|error| Problem::new(500, format!("internal error: {error}")))?.map(Json)
}

async fn jobs(State(state): State<AppState>) -> Json<BackupJobs> {
    Json(state.control.backup_jobs().map(|jobs| jobs.list()).unwrap_or_default())
}

async fn start(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(request): JsonBody<NewBackupJob>,
) -> Result<Json<BackupJob>, Problem> {
    if !matches!(request.action, BackupAction::Create | BackupAction::Verify) {
        principal.require(Scope::Tokens)?;
    }
    let missing =
        || Problem::new(409, no_destination(&state)).hint("add it and restart the node, or use the node that has it");
    state
        .control
        .backup_jobs()
        .ok_or_else(missing)?
        .submit(request, principal.sign(String::new(), String::new()))
        .map(Json)
}

async fn resume(
    State(state): State<AppState>,
    JsonBody(request): JsonBody<ResumeInvoices>,
) -> Result<Json<NextInvoices>, Problem> {
    control::invoices::invoice_numbers::resume(&state.tables, &request).await.map(Json)
}
