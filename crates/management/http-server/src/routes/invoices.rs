//! Statements, invoices and re-rating. Reading needs the same scope as CDRs, and posting the same as payments.

use super::{AppState, IMPORT_TIMEOUT, Route, TABLES_REQUEST_TIMEOUT, paging};
use crate::request::{JsonBody, QueryParameters};
use crate::route::BodyContentSpec;
use api::{
    AmendedInvoice, CancelInvoice, Charged, ClosePeriod, ClosedPeriod, CreditInvoice, Invoices, Principal, Problem,
    Rerate, Rerated, Scope,
};
use axum::Json;
use axum::extract::{FromRequestParts, Path};
use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use control::invoices::Invoicing;
use invoicing::{Amendment, Invoice, InvoiceStatus, OneOffCharge, Settlement, Statement};
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    let readable = |route: Route| route.scope(Scope::Records).for_accounts().timeout(TABLES_REQUEST_TIMEOUT);
    let posting = |route: Route| route.scope(Scope::Accounts).for_resellers().timeout(IMPORT_TIMEOUT);
    vec![
        readable(Route::new(
            Method::GET,
            "/api/v1/accounts/{name}/statement",
            "An account's statement for a period",
            statement,
        ))
        .query::<StatementQuery>()
        .response::<Statement>(),
        Route::new(Method::GET, "/api/v1/accounts/{name}/margin", "A reseller's margin for a period", margin)
            .scope(Scope::Records)
            .for_resellers()
            .timeout(TABLES_REQUEST_TIMEOUT)
            .query::<StatementQuery>()
            .response::<api::Margin>(),
        readable(Route::new(Method::GET, "/api/v1/invoices", "Invoices and credit notes, the newest first", list))
            .query::<InvoicesPage>()
            .response::<Invoices>(),
        readable(Route::new(Method::GET, "/api/v1/invoices/{number}", "An invoice or credit note", one))
            .response::<Invoice>(),
        readable(Route::new(Method::GET, "/api/v1/invoices/{number}/status", "Whether an invoice is paid", status))
            .response::<Settlement>(),
        readable(Route::new(
            Method::GET,
            "/api/v1/invoices/{number}/calls",
            "An invoice's itemised calls as CSV",
            calls,
        ))
        .response_as(BodyContentSpec::text("text/csv")),
        posting(Route::new(
            Method::POST,
            "/api/v1/invoices",
            "Closes a period and issues its invoices, at most once",
            close,
        ))
        .repeatable()
        .body::<ClosePeriod>()
        .response::<ClosedPeriod>(),
        posting(Route::new(
            Method::POST,
            "/api/v1/rerate",
            "Rates a period again, and shows or posts the difference",
            rerate,
        ))
        .body::<Rerate>()
        .response::<Rerated>(),
        posting(Route::new(Method::POST, "/api/v1/accounts/{name}/charges", "Posts a one-off charge", charge))
            .repeatable()
            .body::<OneOffCharge>()
            .response::<Charged>(),
        posting(Route::new(Method::POST, "/api/v1/invoices/{number}/credit", "Refunds a part of an invoice", credit))
            .repeatable()
            .body::<CreditInvoice>()
            .response::<AmendedInvoice>(),
        posting(Route::new(Method::POST, "/api/v1/invoices/{number}/cancel", "Cancels an invoice", cancel))
            .body::<CancelInvoice>()
            .response::<AmendedInvoice>(),
        posting(Route::new(
            Method::POST,
            "/api/v1/invoices/{number}/reissue",
            "Cancels and replaces an invoice",
            reissue,
        ))
        .body::<CancelInvoice>()
        .response::<AmendedInvoice>(),
    ]
}

/// The billing operations, limited to what the request's principal may see.
pub(super) struct ScopedInvoicing(pub(super) Invoicing);

impl FromRequestParts<AppState> for ScopedInvoicing {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let principal = Principal::from_request_parts(parts, state).await?;
        Ok(Self(Invoicing::new(&state.tables, &*state.control, principal)))
    }
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct StatementQuery {
    /// A month, a day or a range in the account's time zone, such as `2026-12` or `2026-12-01..2026-12-15`.
    pub(super) period: String,
}

async fn statement(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
    QueryParameters(query): QueryParameters<StatementQuery>,
) -> Result<Json<Statement>, Problem> {
    billing.statement(&name, &query.period).await.map(Json)
}

async fn margin(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
    QueryParameters(query): QueryParameters<StatementQuery>,
) -> Result<Json<api::Margin>, Problem> {
    billing.compute_margin(&name, &query.period).await.map(Json)
}

#[derive(Deserialize, JsonSchema)]
struct InvoicesPage {
    /// Only those of this account.
    account: Option<String>,
    /// Only those with this status.
    status: Option<InvoiceStatus>,
    /// The `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return, from 1 to 10,000; 1,000 by default.
    limit: Option<usize>,
}

async fn list(
    ScopedInvoicing(billing): ScopedInvoicing,
    QueryParameters(query): QueryParameters<InvoicesPage>,
) -> Result<Json<Invoices>, Problem> {
    let limit = paging::limit(query.limit)?;
    let found = billing.list(query.account, query.status, query.after.as_deref(), limit + 1).await?;
    let (invoices, next) = paging::page(found.into_iter(), limit, |invoice| invoice.number.clone());
    Ok(Json(Invoices { invoices, more: next.is_some(), next }))
}

async fn one(ScopedInvoicing(billing): ScopedInvoicing, Path(number): Path<String>) -> Result<Json<Invoice>, Problem> {
    billing.get(&number).await.map(Json)
}

async fn status(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(number): Path<String>,
) -> Result<Json<Settlement>, Problem> {
    billing.settlement(&number).await.map(Json)
}

async fn calls(ScopedInvoicing(billing): ScopedInvoicing, Path(number): Path<String>) -> Result<Response, Problem> {
    let body = billing.itemise(&number).await?;
    Ok(([(CONTENT_TYPE, "text/csv; charset=utf-8")], axum::body::Body::from_stream(body)).into_response())
}

async fn close(
    ScopedInvoicing(billing): ScopedInvoicing,
    JsonBody(request): JsonBody<ClosePeriod>,
) -> Result<Json<ClosedPeriod>, Problem> {
    billing.close(&request).await.map(Json)
}

async fn charge(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<OneOffCharge>,
) -> Result<Json<Charged>, Problem> {
    billing.charge(&name, &request, false).await.map(Json)
}

type InvoiceAmendmentReply = Result<Json<AmendedInvoice>, Problem>;

async fn credit(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(number): Path<String>,
    JsonBody(request): JsonBody<CreditInvoice>,
) -> InvoiceAmendmentReply {
    let CreditInvoice { amount, line, reference, reason, dry_run } = request;
    billing.amend(&number, &Amendment::Credit { amount, line, reference }, &reason, dry_run).await.map(Json)
}

async fn cancel(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(number): Path<String>,
    JsonBody(request): JsonBody<CancelInvoice>,
) -> InvoiceAmendmentReply {
    billing.amend(&number, &Amendment::Cancel, &request.reason, request.dry_run).await.map(Json)
}

async fn reissue(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(number): Path<String>,
    JsonBody(request): JsonBody<CancelInvoice>,
) -> InvoiceAmendmentReply {
    billing.amend(&number, &Amendment::Reissue, &request.reason, request.dry_run).await.map(Json)
}

async fn rerate(
    ScopedInvoicing(billing): ScopedInvoicing,
    JsonBody(request): JsonBody<Rerate>,
) -> Result<Json<Rerated>, Problem> {
    billing.rerate(&request).await.map(Json)
}
