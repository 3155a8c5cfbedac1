//! Routes that create, list and revoke the cluster's API tokens.

use super::{AppState, Route, paging};
use crate::request::{JsonBody, QueryParameters};
use api::{CreatedToken, NewToken, Principal, Problem, Scope, Tokens};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use control::permissions::tokens;
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    let create = Route::new(Method::POST, "/api/v1/tokens", "Creates a token and returns its secret, once", create);
    let routes = [
        Route::new(Method::GET, "/api/v1/tokens", "The cluster's API tokens, without their secrets", list)
            .query::<Filter>()
            .response::<Tokens>(),
        Route { statuses: vec![StatusCode::CREATED], ..create }.body::<NewToken>().response::<CreatedToken>(),
        Route::new(Method::DELETE, "/api/v1/tokens/{name}", "Revokes a token on all nodes", revoke),
    ];
    routes.map(|route| route.scope(Scope::Tokens).for_customers()).into()
}

#[derive(Deserialize, JsonSchema)]
struct Filter {
    /// Also list revoked tokens.
    #[serde(default)]
    revoked: bool,
    /// Only the tokens of this account.
    account: Option<String>,
    /// Continue after this name, the `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = api::MAX_LISTING_ROWS))]
    limit: Option<usize>,
}

async fn list(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(filter): QueryParameters<Filter>,
) -> Result<Json<Tokens>, Problem> {
    let (limit, account) = (paging::limit(filter.limit)?, principal.account_filter(filter.account)?);
    let matching = tokens::list(&state.tables, &principal, (filter.after.as_deref(), limit + 1), |token| {
        (filter.revoked || token.revoked.is_none()) && (account.is_none() || token.account == account)
    })?;
    let (tokens, next) = paging::page(matching.into_iter(), limit, |token| token.name.clone());
    Ok(Json(Tokens { tokens, more: next.is_some(), next }))
}

async fn create(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(request): JsonBody<NewToken>,
) -> Result<impl IntoResponse, Problem> {
    let mut created = tokens::create(&state.tables, &principal, request, |name| state.guard.has_name(name)).await?;
    let open =
        "this node has no tokens in [http] of node.toml, so local clients still have full access without a token";
    created.warnings.extend((state.guard.is_open() && principal.account.is_none()).then(|| open.to_owned()));
    Ok((StatusCode::CREATED, [(CACHE_CONTROL, "no-store")], Json(created)))
}

async fn revoke(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    tokens::revoke(&state.tables, &principal, &name).await.map(|()| StatusCode::NO_CONTENT)
}
