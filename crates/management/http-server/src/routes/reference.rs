//! The API's own description. Any client may request it without limit, so it is built only once.

use super::Route;
use crate::openapi;
use crate::route::BodyContentSpec;
use axum::body::Bytes;
use axum::http::Method;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::IntoResponse;
use schemars::json_schema;
use std::sync::LazyLock;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/openapi.json", "The OpenAPI document", document)
            .public()
            .response_as(BodyContentSpec::new("application/json", |_| json_schema!({ "type": "object" }))),
        Route::new(Method::GET, "/api/v1/reference", "The same document as a page for people", page)
            .public()
            .response_as(BodyContentSpec::text("text/html")),
    ]
}

async fn document() -> impl IntoResponse {
    static OPENAPI_DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document(&super::routes()).to_string().into());
    ([(CONTENT_TYPE, "application/json")], OPENAPI_DOCUMENT.clone())
}

async fn page() -> impl IntoResponse {
    static REFERENCE_PAGE: LazyLock<Bytes> =
        LazyLock::new(|| openapi::page::render(&openapi::document(&super::routes())).into());
    let policy = "default-src 'none'; style-src 'unsafe-inline'";
    ([(CONTENT_TYPE, "text/html; charset=utf-8"), (CONTENT_SECURITY_POLICY, policy)], REFERENCE_PAGE.clone())
}
