//! Routes for reports, and for reconciling a partner's CDR file.

use super::imports::{sent_as, with_profile};
use super::{AppState, IMPORT_TIMEOUT, Route, TABLES_REQUEST_TIMEOUT};
use crate::request::QueryParameters;
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use crate::upload::upload;
use api::{
    MigrationCheck, MigrationQuery, Principal, Problem, ReconcileQuery, Reconciliation, Report, ReportQuery, Scope,
};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::Method;
use control::reports::ReportKind;
use importer::Calls;
use schemars::JsonSchema;
use std::sync::Arc;

/// The size limit for a partner's CDR file, in bytes.
const MAX_PARTNER_CDR_FILE_BYTES: usize = 512 << 20;

/// Describes [`Calls::OPTIONS`].
#[derive(JsonSchema)]
#[expect(dead_code, reason = "`Profile::set` parses these, in the order in which they are given")]
struct FileProfile {
    /// `HEADER=FIELD`: read a column, given by header or number, as a field.
    column: Option<Vec<String>>,
    /// Skip a column, given by header or number.
    ignore_column: Option<Vec<String>>,
    /// The time zone of the file's times, such as `Europe/Berlin` or `+01:00`.
    timezone: Option<String>,
    /// The order in dates such as 03/02/2027: `day-first` or `month-first`.
    dates: Option<String>,
    /// The decimal separator: `comma` or `point`.
    decimal: Option<String>,
    /// The sheet to read, if a workbook has several.
    sheet: Option<String>,
}

pub(super) fn routes() -> Vec<Route> {
    let route = |kind: ReportKind, name: &str, summary: &str| {
        let handler = move |State(state): State<AppState>,
                            principal: Principal,
                            QueryParameters(query): QueryParameters<ReportQuery>| async move {
            control::reports::report(&*state.control, &state.tables, &principal, kind, query).await.map(Json)
        };
        let route = Route::new(Method::GET, format!("/api/v1/reports/{name}"), summary, handler);
        route.scope(Scope::Records).timeout(TABLES_REQUEST_TIMEOUT).query::<ReportQuery>().response::<Report>()
    };
    let of_file = |route: Route| {
        let route = route.without_effect().scope(Scope::Accounts).timeout(IMPORT_TIMEOUT);
        route.body_max(MAX_PARTNER_CDR_FILE_BYTES).body_as(BodyContentSpec::binary(FILE_MEDIA_TYPE))
    };
    vec![
        route(ReportKind::Traffic, "traffic", "Attempts, ASR, NER, ACD, PDD, MOS and minutes").for_accounts(),
        route(ReportKind::Spend, "spend", "What customers pay for calls").for_accounts(),
        route(ReportKind::Profit, "profit", "Revenue, cost, profit and margin of calls"),
        route(ReportKind::Availability, "availability", "The time in service of each trunk or customer").for_accounts(),
        route(ReportKind::Outages, "outages", "The outages of trunks, customers and the cluster").for_accounts(),
        route(ReportKind::Incoming, "incoming", "An account's incoming and missed calls").for_accounts(),
        route(ReportKind::Channels, "channels", "The channels that an account uses and needs").for_accounts(),
        of_file(Route::new(
            Method::POST,
            "/api/v1/reconcile",
            "Compares a partner's CDR file with our CDRs",
            reconcile,
        ))
        .query::<ReconcileQuery>()
        .query::<FileProfile>()
        .response::<Reconciliation>(),
        of_file(Route::new(
            Method::POST,
            "/api/v1/reconcile/simulate",
            "Compares the CDRs of another switch with our routes and prices",
            simulate,
        ))
        .query::<MigrationQuery>()
        .query::<FileProfile>()
        .response::<MigrationCheck>(),
    ]
}

async fn reconcile(
    State(state): State<AppState>,
    principal: Principal,
    request: Request,
) -> Result<Json<Reconciliation>, Problem> {
    principal.require(Scope::Records)?;
    let (profile, query) = with_profile(&request, Calls::OPTIONS)?;
    let (upload, pump) = upload(sent_as(request, "text/csv")?, MAX_PARTNER_CDR_FILE_BYTES, Arc::default());
    let compare = control::reports::reconciliation::reconcile(&*state.control, &state.tables, query, profile, upload);
    let (received, compared) = tokio::join!(pump.run(), compare);
    received.and(compared).map(Json)
}

async fn simulate(
    State(state): State<AppState>,
    principal: Principal,
    request: Request,
) -> Result<Json<MigrationCheck>, Problem> {
    principal.require(Scope::Records)?;
    let (profile, query) = with_profile(&request, Calls::OPTIONS)?;
    let (upload, pump) = upload(sent_as(request, "text/csv")?, MAX_PARTNER_CDR_FILE_BYTES, Arc::default());
    let (received, compared) =
        tokio::join!(pump.run(), control::reports::reconciliation::simulate(&state.tables, query, profile, upload));
    received.and(compared).map(Json)
}
