//! Routes for invoices as files, and for the journal.

use super::decks::respond;
use super::{AppState, Route, TABLES_REQUEST_TIMEOUT};
use crate::request::{QueryParameters, negotiate};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use api::{Principal, Problem, Scope};
use axum::extract::{Path, State};
use axum::http::header::CONTENT_SECURITY_POLICY;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use control::invoices::Invoicing;
use control::invoices::invoice_files::{self, InvoiceFileFormat};
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    let readable = |route: Route| route.scope(Scope::Records).timeout(TABLES_REQUEST_TIMEOUT);
    let file = |format: InvoiceFileFormat, path: &'static str, summary: &'static str| {
        let handler =
            move |State(state): State<AppState>,
                  principal: Principal,
                  Path(number): Path<String>,
                  headers: HeaderMap| { render(state, principal, number, format, headers) };
        readable(Route::new(Method::GET, path, summary, handler)).for_accounts()
    };
    vec![
        file(InvoiceFileFormat::Html, "/api/v1/invoices/{number}/html", "An invoice or credit note for printing")
            .response_as(BodyContentSpec::text("text/html")),
        file(InvoiceFileFormat::Pdf, "/api/v1/invoices/{number}/pdf", "An invoice or credit note as PDF")
            .response_as(BodyContentSpec::binary("application/pdf"))
            .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE)),
        file(InvoiceFileFormat::Xml, "/api/v1/invoices/{number}/xml", "An invoice or credit note as EN 16931 XML")
            .response_as(BodyContentSpec::text("application/xml"))
            .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE)),
        readable(Route::new(Method::GET, "/api/v1/journal", "A period's postings for accounting, as CSV", journal))
            .query::<JournalQuery>()
            .response_as(BodyContentSpec::text("text/csv")),
    ]
}

async fn render(
    state: AppState,
    principal: Principal,
    number: String,
    format: InvoiceFileFormat,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let invoice = Invoicing::new(&state.tables, &*state.control, principal.clone()).get(&number).await?;
    let mut file = invoice_files::render(&state.tables, &principal, invoice, format).await?;
    file.media_type = negotiate(&headers, file.media_type, FILE_MEDIA_TYPE);
    // Without a name, a browser shows the page instead of saving it.
    file.file_name.take_if(|_| format == InvoiceFileFormat::Html);
    Ok(([(CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'; img-src data:")], respond(file))
        .into_response())
}

#[derive(Deserialize, JsonSchema)]
struct JournalQuery {
    /// The dates of the documents: a month, a day or a range, such as `2026-12` or `2026-12-01..2026-12-15`.
    period: String,
}

async fn journal(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(query): QueryParameters<JournalQuery>,
) -> Result<Response, Problem> {
    invoice_files::journal(&state.tables, &principal, &query.period).await.map(respond)
}
