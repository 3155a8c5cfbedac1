//! Routes for trunks, registrations, nodes and DIDs.

use super::paging::{self, ScopedListing};
use super::rows::{RowOptions, rows_in_schema};
use super::{AppState, Route, blocking};
use crate::request::QueryParameters;
use api::{Listing, Nodes, Number, NumberSearch, Numbers, Principal, Problem, Registrations, Scope, Trunks};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use routing::View;
use schema::{Destination, DidSearchFilter, Kind, RowKey};
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

type LiveReply<T> = Result<Json<T>, Problem>;

pub(super) fn routes() -> Vec<Route> {
    let listing = |route: Route| route.for_accounts().query::<Listing>();
    vec![
        listing(Route::new(
            Method::GET,
            "/api/v1/trunks",
            "Trunks with their channel usage and gateway status",
            trunks,
        ))
        .query::<RowOptions>()
        .response_as(rows_in_schema::<Trunks, api::Trunk>(Kind::Trunk)),
        listing(Route::new(Method::GET, "/api/v1/registrations", "Registered phones and PBXs", registrations))
            .response::<Registrations>(),
        Route::new(
            Method::DELETE,
            "/api/v1/registrations/{name}",
            "Removes all contacts of a user or trunk",
            unregister,
        )
        .scope(Scope::Calls)
        .for_accounts(),
        Route::new(
            Method::POST,
            "/api/v1/registrations/{name}/trace",
            "Captures the REGISTER messages of a user, trunk or IP address for five more minutes, and returns those so far",
            trace_registration,
        )
        .scope(Scope::Calls)
        .response::<api::RegistrationTrace>(),
        Route::new(Method::GET, "/api/v1/nodes", "The nodes of the cluster", nodes).response::<Nodes>(),
        Route::new(Method::GET, "/api/v1/sip-addresses", "The SIP addresses of all sites", sip_addresses)
            .for_accounts()
            .response::<api::SipAddresses>(),
        listing(Route::new(Method::GET, "/api/v1/numbers", "DIDs and the status of their destinations", numbers))
            .query::<NumberSearch>()
            .query::<RowOptions>()
            .response_as(rows_in_schema::<Numbers, Number>(Kind::Number)),
        Route::new(Method::GET, "/api/v1/number-stock", "The number of DIDs per status", number_stock)
            .response::<api::NumberStock>(),
    ]
}

async fn trunks(
    State(state): State<AppState>,
    ScopedListing(listing): ScopedListing,
    options: RowOptions,
) -> LiveReply<Value> {
    let limit = paging::limit_or_all(listing.limit)?;
    let Trunks { trunks, missing, .. } = state.control.trunks().await?;
    let selected = trunks.into_iter().filter(|trunk| listing.selects(&trunk.name, trunk.account.as_deref()));
    let view = state.tables.view();
    let selected = selected.filter(|trunk| options.selects(view.tables(), Kind::Trunk, &trunk.name));
    let (trunks, next) = paging::page(selected, limit, |trunk| trunk.name.clone());
    Ok(options.respond(view.tables(), Kind::Trunk, &Trunks { trunks, more: next.is_some(), next, missing }))
}

async fn registrations(
    State(state): State<AppState>,
    ScopedListing(mut listing): ScopedListing,
) -> LiveReply<Registrations> {
    listing.limit = Some(paging::limit(listing.limit)?);
    control::permissions::visibility::registrations(&*state.control, listing).await.map(Json)
}

async fn trace_registration(
    State(state): State<AppState>,
    Path(name): Path<String>,
) -> LiveReply<api::RegistrationTrace> {
    Ok(Json(state.control.trace_registration(name).await?))
}

async fn unregister(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    let (view, mut found) = (state.tables.view(), false);
    for party in [Destination::User(name.as_str().into()), Destination::Trunk(name.as_str().into())] {
        if principal.sees(account_of(&view, &party)) {
            found |= state.control.unregister(party).await?;
        }
    }
    if found { Ok(StatusCode::NO_CONTENT) } else { Err(Problem::new(404, format!("`{name}` is not registered"))) }
}

/// The account of a destination, if it belongs to one.
fn account_of<'v>(view: &'v View, destination: &Destination) -> Option<&'v str> {
    view.tables().owner_of(destination).map(|account| &**account)
}

async fn nodes(State(state): State<AppState>) -> LiveReply<Nodes> {
    Ok(Json(state.control.nodes().await?))
}

async fn sip_addresses(State(state): State<AppState>) -> Json<api::SipAddresses> {
    Json(state.control.sip_addresses())
}

async fn number_stock(State(state): State<AppState>) -> Json<api::NumberStock> {
    Json(control::changes::numbers::stock(state.tables.view().tables()))
}

async fn numbers(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(search): QueryParameters<NumberSearch>,
    ScopedListing(listing): ScopedListing,
    options: RowOptions,
) -> LiveReply<Value> {
    let view = state.tables.view();
    let (searched, external_id) = (Arc::clone(&view), options.external_id.clone());
    let (rows, next) = blocking(move || page_of_numbers(&searched, &listing, &search, external_id.as_deref())).await?;
    let Trunks { trunks, missing, .. } = state.control.trunks().await?;
    let states = trunks.into_iter().map(|trunk| (trunk.name.clone(), state_of_trunk(&trunk))).collect();
    let registered = state.control.registered(registering(&rows, &states)).await?;
    blocking(move || {
        let is_visible =
            |to: &Destination| matches!(to, Destination::Number(_)) || principal.sees(account_of(&view, to));
        let numbers = numbers_of(&view, &rows, &states, &registered, is_visible);
        Ok(options.respond(view.tables(), Kind::Number, &Numbers { numbers, more: next.is_some(), next, missing }))
    })
    .await
}

type NumberRows = Vec<Arc<schema::Number>>;

fn page_of_numbers(
    view: &View,
    listing: &Listing,
    search: &NumberSearch,
    external_id: Option<&str>,
) -> Result<(NumberRows, Option<String>), Problem> {
    let after =
        listing.after.as_deref().map(|id| RowKey::of_id(Kind::Number, None, id).ok_or_else(paging::invalid_cursor));
    let after = if let Some(RowKey::Number(number)) = after.transpose()? { Some(number) } else { None };
    let filter =
        DidSearchFilter { external_id, ..control::changes::numbers::filter(search, listing.account.as_deref())? };
    let selected = view.tables().find_numbers(&filter, after).filter(|row| Some(row.number) != after).cloned();
    Ok(paging::page(selected, paging::limit(listing.limit)?, |row| row.number.to_string()))
}

/// A trunk's state: the best state among its gateways.
fn state_of_trunk(trunk: &api::Trunk) -> &'static str {
    let any = |state: &str| trunk.gateways.iter().any(|gateway| gateway.state == state);
    match () {
        () if any("up") => "up",
        () if any("unknown") => "unknown",
        () if any("down") => "down",
        () => "",
    }
}

/// The state of each trunk by its name; empty if it has no gateway.
type TrunkStates = HashMap<String, &'static str>;

/// The distinct destinations of these DIDs whose state depends on a registration.
fn registering(rows: &NumberRows, trunks: &TrunkStates) -> Vec<Destination> {
    let registers = |to: &&Destination| match to {
        Destination::User(_) => true,
        Destination::Trunk(name) => trunks.get(&**name).is_none_or(|state| state.is_empty()),
        Destination::Number(_)
        | Destination::Plan(_)
        | Destination::Unassigned
        | Destination::Voicemail(_)
        | Destination::Announcement(_)
        | Destination::Stream(_)
        | Destination::Group(_)
        | Destination::Menu(_)
        | Destination::Queue(_)
        | Destination::Room(_) => false,
    };
    let found: HashSet<&Destination> = rows.iter().map(|row| &row.to).filter(registers).collect();
    found.into_iter().cloned().collect()
}

/// A DID's alternative destination for one failure reason.
fn by_reason(
    row: &schema::Number,
    reason: fn(&schema::FallbackDestinations) -> &Option<Destination>,
) -> Option<&Destination> {
    row.by_reason.as_deref().and_then(|by| reason(by).as_ref())
}

/// Converts DIDs to their API form. A destination that the client may not see is shown as `other`, because its name may
/// be a carrier's or another customer's.
fn numbers_of(
    view: &View,
    rows: &NumberRows,
    trunks: &TrunkStates,
    registered: &HashMap<Destination, bool>,
    is_visible: impl Fn(&Destination) -> bool,
) -> Vec<Number> {
    let registration = |to: &Destination| match registered.get(to) {
        Some(true) => "registered",
        Some(false) => "not registered",
        None => "unknown",
    };
    let state = |to: &Destination| match to {
        Destination::User(_) => Some(registration(to)),
        Destination::Trunk(name) => match trunks.get(&**name) {
            Some(state) if !state.is_empty() => Some(*state),
            Some(_) | None => Some(registration(to)),
        },
        Destination::Number(_)
        | Destination::Plan(_)
        | Destination::Unassigned
        | Destination::Voicemail(_)
        | Destination::Announcement(_)
        | Destination::Stream(_)
        | Destination::Group(_)
        | Destination::Menu(_)
        | Destination::Queue(_)
        | Destination::Room(_) => None,
    };
    let shown = |to: &Destination| if is_visible(to) { to.to_string() } else { "other".to_owned() };
    let diversion = |row: &schema::Number| {
        let to = view.account(row.account.as_deref().or_else(|| account_of(view, &row.to))?)?.divert.as_ref()?;
        (*to != Destination::Number(row.number)).then(|| shown(to))
    };
    rows.iter()
        .map(|row| Number {
            number: row.number.to_string(),
            account: row.account.as_ref().map(ToString::to_string),
            to: if row.in_service() { shown(&row.to) } else { String::new() },
            label: row.label.as_deref().map(str::to_owned),
            status: (!row.status.is_active()).then(|| row.status.to_string()),
            until: row.until.map(api::show_time),
            diverted_to: diversion(row).filter(|_| row.in_service()),
            on_failure: row.on_failure.as_ref().map(shown),
            on_busy: by_reason(row, |by| &by.busy).map(shown),
            on_no_answer: by_reason(row, |by| &by.no_answer).map(shown),
            on_unreachable: by_reason(row, |by| &by.unreachable).map(shown),
            state: state(&row.to).filter(|_| is_visible(&row.to)).map(ToOwned::to_owned),
        })
        .collect()
}
