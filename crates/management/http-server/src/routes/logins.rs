//! Routes that list, create, reset and delete the console's logins.

use super::{AppState, Route, paging};
use crate::peer::Peer;
use crate::request::{JsonBody, QueryParameters};
use api::{Invitation, Listing, LoginPolicy, Logins, NewLogin, Principal, Problem, Scope};
use axum::Json;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use control::logins::{AuditedLoginEditor, listed, policy, with_portal_url};
use control::permissions::self_service;

pub(super) fn routes() -> Vec<Route> {
    let create = Route::new(Method::POST, "/api/v1/logins", "Creates a login and returns its invitation, once", create);
    let summary = "Removes a login's password, second factor and sessions, and returns a new invitation";
    let routes = [
        Route::new(Method::GET, "/api/v1/logins", "The logins of the console and the portal", list)
            .for_customers()
            .query::<Listing>()
            .response::<Logins>(),
        Route { statuses: vec![StatusCode::CREATED], ..create }
            .for_customers()
            .body::<NewLogin>()
            .response::<Invitation>(),
        Route::new(Method::POST, "/api/v1/logins/{name}/reset", summary, reset)
            .body::<Reset>()
            .response::<Invitation>(),
        Route::new(Method::DELETE, "/api/v1/logins/{name}", "Deletes a login and ends its sessions", delete)
            .for_customers(),
        Route::new(Method::GET, "/api/v1/login-policy", "The roles that need a second factor", get_policy)
            .response::<LoginPolicy>(),
        Route::new(Method::PUT, "/api/v1/login-policy", "Sets the roles that need a second factor", set_policy)
            .body::<LoginPolicy>()
            .response::<LoginPolicy>(),
    ];
    routes.map(|route| route.scope(Scope::Tokens)).into()
}

/// An empty JSON object. Requiring it keeps web pages from resetting a login on a node without tokens.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct Reset {}

impl FromRequestParts<AppState> for AuditedLoginEditor {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let by = Principal::from_request_parts(parts, state).await?.token;
        Ok(Self { tables: state.tables.clone(), by, address: parts.extensions.get::<Peer>().map(|peer| peer.address) })
    }
}

async fn list(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(listing): QueryParameters<Listing>,
) -> Result<Json<Logins>, Problem> {
    let account = self_service::resolve_managed_account(&state.tables, &principal, listing.account)?;
    let (limit, store) = (paging::limit(listing.limit)?, state.tables.logins());
    let matching = (store.logins.values())
        .filter(|login| listing.after.as_ref().is_none_or(|after| login.name > *after))
        .filter(|login| account.is_none() || login.account == account);
    let (logins, next) = paging::page(matching.map(listed), limit, |login| login.name.clone());
    Ok(Json(Logins { logins, more: next.is_some(), next }))
}

async fn create(
    State(state): State<AppState>,
    auditor: AuditedLoginEditor,
    principal: Principal,
    JsonBody(request): JsonBody<NewLogin>,
) -> Result<impl IntoResponse, Problem> {
    let invitation = self_service::invite(&auditor, &principal, request, state.portal_url.as_deref()).await?;
    Ok((StatusCode::CREATED, invited(invitation)))
}

async fn reset(
    State(state): State<AppState>,
    auditor: AuditedLoginEditor,
    Path(name): Path<String>,
    _: JsonBody<Reset>,
) -> Result<Response, Problem> {
    Ok(invited(with_portal_url(auditor.reset(&name).await?, &state.tables, state.portal_url.as_deref())))
}

fn invited(invitation: Invitation) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(invitation)).into_response()
}

async fn get_policy(State(state): State<AppState>) -> Json<LoginPolicy> {
    Json(policy(&state.tables))
}

async fn set_policy(
    auditor: AuditedLoginEditor,
    JsonBody(request): JsonBody<LoginPolicy>,
) -> Result<Json<LoginPolicy>, Problem> {
    auditor.set_policy(&request).await?;
    Ok(Json(policy(&auditor.tables)))
}

async fn delete(
    auditor: AuditedLoginEditor,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    self_service::remove(&auditor, &principal, &name).await.map(|()| StatusCode::NO_CONTENT)
}
