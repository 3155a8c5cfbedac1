//! Routes for phones that set themselves up.

use super::rows::audience;
use super::{AppState, Route};
use crate::peer::Peer;
use crate::request::QueryParameters;
use crate::route::BodyContentSpec;
use api::{Principal, Problem, Resynced, Scope, SetupLinks, SetupQuery};
use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use control::logins::portal_url;
use control::pbx::provisioning::{self, PROVISION_PATH};

pub(super) fn routes() -> Vec<Route> {
    let user = |verb| format!("/api/v1/users/{{name}}/{verb}");
    vec![
        Route::new(Method::POST, user("setup-links"), "Returns links with a new password for a user or device", links)
            .scope(Scope::Tables)
            .for_customers()
            .query::<SetupQuery>()
            .response::<SetupLinks>(),
        Route::new(Method::DELETE, user("devices/{device}"), "Revokes a device's password and links", remove_device)
            .scope(Scope::Tables)
            .for_customers(),
        Route::new(Method::POST, user("resync"), "Asks a user's phones to download their settings again", resync)
            .scope(Scope::Tables)
            .for_customers()
            .response::<Resynced>(),
        Route::new(
            Method::GET,
            PROVISION_PATH,
            "A phone's configuration, authorised by the secret of its setup link",
            file,
        )
        .public()
        .response_as(BodyContentSpec::text("text/plain")),
    ]
}

async fn links(
    State(state): State<AppState>,
    Extension(peer): Extension<Peer>,
    principal: Principal,
    Path(name): Path<String>,
    QueryParameters(SetupQuery { device }): QueryParameters<SetupQuery>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Problem> {
    // The links go only to the client, so its own Host header can mislead no other party.
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let own = host.map(|host| format!("{}://{host}", if peer.is_https { "https" } else { "http" }));
    let account = state.tables.view().user(&name).and_then(|user| user.account.clone());
    let origin = portal_url(&state.tables, state.portal_url.as_deref(), account.as_deref()).or(own).unwrap_or_default();
    let by = (audience(&principal, None)?, principal.sign(String::new(), format!("Create setup links for {name}")));
    let links =
        provisioning::create_links((&state.tables, &*state.control), by, (&name, device.as_deref()), &origin).await?;
    Ok(([(CACHE_CONTROL, "no-store")], Json(links)))
}

async fn remove_device(
    State(state): State<AppState>,
    principal: Principal,
    Path((name, device)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    let by = (audience(&principal, None)?, principal.sign(String::new(), format!("Remove a device of {name}")));
    provisioning::remove_device(&state.tables, by, &name, &device).await.map(|()| StatusCode::NO_CONTENT)
}

async fn resync(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<Json<Resynced>, Problem> {
    provisioning::resync((&state.tables, &*state.control), &audience(&principal, None)?, &name).await.map(Json)
}

async fn file(
    State(state): State<AppState>,
    Path((user, secret, template)): Path<(String, String, String)>,
) -> Result<impl IntoResponse, Problem> {
    let view = state.tables.view();
    let (media_type, text) = provisioning::file(view.tables(), &*state.control, [&user, &secret, &template])?;
    // A browser would run the scripts in an XML template with the console's cookies.
    Ok(([(CONTENT_TYPE, media_type), (CACHE_CONTROL, "no-store"), (CONTENT_SECURITY_POLICY, "sandbox")], text))
}
