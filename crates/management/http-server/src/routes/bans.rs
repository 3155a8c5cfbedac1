//! Routes for bans. They are closed to account tokens, because an address belongs to no account.

use super::{AppState, Route, paging};
use crate::request::QueryParameters;
use api::{Bans, MAX_LISTING_ROWS, Problem, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/bans", "Banned addresses and users", bans)
            .query::<BanPage>()
            .response::<Bans>(),
        Route::new(Method::DELETE, "/api/v1/bans/{subject}", "Lifts a ban on all nodes", lift_ban).scope(Scope::Calls),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct BanPage {
    /// Continue after this key, the `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = MAX_LISTING_ROWS))]
    limit: Option<usize>,
}

async fn bans(
    State(state): State<AppState>,
    QueryParameters(page): QueryParameters<BanPage>,
) -> Result<Json<Bans>, Problem> {
    let (limit, mut all) = (paging::limit(page.limit)?, state.control.bans());
    all.retain(|ban| page.after.as_ref().is_none_or(|after| ban.subject > *after));
    all.sort_by(|a, b| a.subject.cmp(&b.subject));
    let (bans, next) = paging::page(all.into_iter(), limit, |ban| ban.subject.clone());
    Ok(Json(Bans { bans, more: next.is_some(), next }))
}

async fn lift_ban(State(state): State<AppState>, Path(subject): Path<String>) -> Result<StatusCode, Problem> {
    state.control.lift_ban(&subject).map(|()| StatusCode::NO_CONTENT)
}
