//! Routes that derive, export and compare rate decks, and write rate notices.

use super::{AppState, IMPORT_TIMEOUT, Route, TABLES_REQUEST_TIMEOUT};
use crate::request::{JsonBody, QueryParameters};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use api::{CompareQuery, DeriveDeck, DerivedDeck, ExportQuery, NoticeQuery, Principal, Problem, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use control::changes::decks::{self, Download};

pub(super) fn routes() -> Vec<Route> {
    let report = |route: Route| {
        let route = route.scope(Scope::Records).timeout(TABLES_REQUEST_TIMEOUT);
        route.response_as(BodyContentSpec::text("text/csv")).response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE))
    };
    let (derives, exports, notifies, compares) = (
        "Derives a sell deck from vendors' decks, as one revision",
        "The rates of a deck and its base deck, as JSON, CSV or XLSX",
        "The rate notice of a deck, as JSON, CSV or XLSX",
        "Compares vendors' decks by destination",
    );
    vec![
        Route::new(Method::POST, "/api/v1/decks/{name}/derive", derives, derive)
            .scope(Scope::Tables)
            .for_resellers()
            .timeout(IMPORT_TIMEOUT)
            .body::<DeriveDeck>()
            .response::<DerivedDeck>(),
        report(Route::new(Method::GET, "/api/v1/decks/{name}/export", exports, export).response::<api::ExportedDeck>())
            .for_accounts()
            .query::<ExportQuery>(),
        report(Route::new(Method::GET, "/api/v1/decks/{name}/notice", notifies, notice).response::<api::RateNotice>())
            .for_accounts()
            .query::<NoticeQuery>(),
        report(Route::new(Method::GET, "/api/v1/deck-comparison", compares, compare).response::<api::DeckComparison>())
            .query::<CompareQuery>(),
    ]
}

async fn derive(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    JsonBody(request): JsonBody<DeriveDeck>,
) -> Result<Json<DerivedDeck>, Problem> {
    // The result reveals prices, which need the scope `records` everywhere else.
    principal.require(Scope::Records)?;
    decks::derive(&*state.control, &state.tables, &principal, name, request).await.map(Json)
}

async fn export(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    QueryParameters(query): QueryParameters<ExportQuery>,
) -> Result<Response, Problem> {
    decks::export(state.tables.view(), &principal, &name, query).await.map(respond)
}

async fn notice(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    QueryParameters(query): QueryParameters<NoticeQuery>,
) -> Result<Response, Problem> {
    decks::notice(state.tables.view(), &principal, &name, query).await.map(respond)
}

async fn compare(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(query): QueryParameters<CompareQuery>,
) -> Result<Response, Problem> {
    decks::compare(state.tables.view(), &principal, query).await.map(respond)
}

pub(super) fn respond(Download { media_type, file_name, bytes }: Download) -> Response {
    let disposition = file_name.map(|name| [(CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\""))]);
    ([(CONTENT_TYPE, media_type)], disposition, bytes).into_response()
}
