//! The route for rejected sources. It is closed to account tokens, because an address belongs to no account.

use super::{AppState, Route, paging};
use crate::request::QueryParameters;
use api::{MAX_LISTING_ROWS, Problem, Rejections};
use axum::Json;
use axum::extract::State;
use axum::http::Method;
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Sources that failed authentication in the last 24 hours";
    vec![
        Route::new(Method::GET, "/api/v1/rejections", summary, rejections)
            .query::<RejectionFilter>()
            .response::<Rejections>(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct RejectionFilter {
    /// Only sources that claim to be this account.
    account: Option<String>,
    /// Only sources that claim to be this trunk.
    trunk: Option<String>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = MAX_LISTING_ROWS))]
    limit: Option<usize>,
}

async fn rejections(
    State(state): State<AppState>,
    QueryParameters(RejectionFilter { account, trunk, limit }): QueryParameters<RejectionFilter>,
) -> Result<Json<Rejections>, Problem> {
    let limit = paging::limit(limit)?;
    let mut all = state.control.rejections().await?;
    all.rejections
        .retain(|row| (account.is_none() || row.account == account) && (trunk.is_none() || row.trunk == trunk));
    all.more = all.rejections.len() > limit;
    all.rejections.truncate(limit);
    Ok(Json(all))
}
