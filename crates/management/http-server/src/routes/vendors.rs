//! Vendor statements and netting.

use super::invoices::{ScopedInvoicing, StatementQuery};
use super::{IMPORT_TIMEOUT, Route};
use crate::request::QueryParameters;
use api::{Problem, Scope};
use axum::Json;
use axum::extract::Path;
use axum::http::Method;
use invoicing::{Netting, VendorStatement};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) fn routes() -> Vec<Route> {
    let path = |last: &str| format!("/api/v1/accounts/{{name}}/{last}");
    let all = [
        Route::new(Method::GET, path("vendor-statement"), "A vendor's statement for a period", statement)
            .query::<VendorStatementQuery>()
            .response::<VendorStatement>(),
        Route::new(Method::GET, path("vendor-periods"), "A vendor's closed periods, the newest first", periods)
            .response::<VendorPeriods>(),
        Route::new(Method::GET, path("netting"), "The netting statement of a partner that buys and sells", netting)
            .query::<StatementQuery>()
            .response::<Netting>(),
    ];
    // An open period is summed from its CDRs.
    all.map(|route| route.scope(Scope::Records).timeout(IMPORT_TIMEOUT)).into()
}

#[derive(Deserialize, JsonSchema)]
struct VendorStatementQuery {
    /// A month, a day or a range in the account's time zone, such as `2026-12` or `2026-12-01..2026-12-15`.
    period: String,
    /// The total of the vendor's invoice without tax, to compare it with ours.
    invoiced: Option<String>,
}

/// The closed periods of a vendor.
#[derive(Serialize, JsonSchema)]
struct VendorPeriods {
    /// Their statements, without destinations.
    periods: Vec<VendorStatement>,
}

async fn statement(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
    QueryParameters(query): QueryParameters<VendorStatementQuery>,
) -> Result<Json<VendorStatement>, Problem> {
    billing.vendor_statement(&name, &query.period, query.invoiced).await.map(Json)
}

async fn periods(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
) -> Result<Json<VendorPeriods>, Problem> {
    Ok(Json(VendorPeriods { periods: billing.vendor_periods(&name).await? }))
}

async fn netting(
    ScopedInvoicing(billing): ScopedInvoicing,
    Path(name): Path<String>,
    QueryParameters(query): QueryParameters<StatementQuery>,
) -> Result<Json<Netting>, Problem> {
    billing.netting(&name, &query.period).await.map(Json)
}
