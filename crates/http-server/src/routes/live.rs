//! Routes for calls, trunks, registrations, nodes, DIDs and CDRs.

use super::{AppState, Route, blocking};
use crate::request::Parameters;
use api::Problem;
use api::{
    Call, CallFilter, CallQuery, Calls, CdrFilter, Cdrs, LIMIT_DEFAULT, LIMIT_MAX, Nodes, Number, Numbers,
    Registrations, Trunks,
};
use api::{Principal, Scope};
use api::{parse_time, show_time};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use model::Destination;
use routing::View;
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::{HashMap, HashSet};

type Answered<T> = Result<Json<T>, Problem>;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/calls", "Active calls", calls).query::<CallFilter>().response::<Calls>(),
        Route::new(Method::GET, "/api/v1/calls/{id}", "One active or recently ended call, with its SIP trace", call)
            .query::<CallQuery>()
            .response::<Call>(),
        Route::new(Method::DELETE, "/api/v1/calls/{id}", "Ends a call", hangup).scope(Scope::Calls),
        Route::new(Method::GET, "/api/v1/trunks", "Trunks with their channel usage and gateway status", trunks)
            .response::<Trunks>(),
        Route::new(Method::GET, "/api/v1/registrations", "Registered phones and PBXs", registrations)
            .query::<Limit>()
            .response::<Registrations>(),
        Route::new(Method::GET, "/api/v1/nodes", "The nodes of the cluster", nodes).response::<Nodes>(),
        Route::new(Method::GET, "/api/v1/numbers", "DIDs and the status of their destinations", numbers)
            .query::<Limit>()
            .response::<Numbers>(),
        Route::new(Method::GET, "/api/v1/cdrs", "CDRs from completed files, in the order they were written", cdrs)
            .scope(Scope::Records)
            .query::<CdrFilter>()
            .response::<Cdrs>(),
    ]
}

async fn calls(State(state): State<AppState>, Parameters(mut filter): Parameters<CallFilter>) -> Answered<Calls> {
    filter.limit = Some(limit(filter.limit)?);
    Ok(Json(state.control.calls(filter).await?))
}

/// Returns one call. Message texts reveal more about the parties than the `read` scope allows.
async fn call(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
    Parameters(asked): Parameters<CallQuery>,
) -> Answered<Call> {
    if asked.messages && !principal.has(Scope::Calls) {
        principal.require(Scope::Records)?;
    }
    let found = state.control.call(CallQuery { id: id.clone(), ..asked }).await?;
    let none = || Problem::new(404, format!("there is no call `{id}`, either active or recently ended"));
    found.map(Json).ok_or_else(|| none().mend("`tandem calls` lists active calls and `tandem cdr` ended ones"))
}

async fn hangup(State(state): State<AppState>, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    if state.control.hangup(id.clone()).await? { Ok(StatusCode::NO_CONTENT) } else { Err(no_call(&id)) }
}

fn no_call(id: &str) -> Problem {
    Problem::new(404, format!("there is no live call `{id}`")).mend("`tandem calls` lists the live calls")
}

async fn trunks(State(state): State<AppState>) -> Answered<Trunks> {
    Ok(Json(state.control.trunks().await?))
}

#[derive(Deserialize, JsonSchema)]
struct Limit {
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
}

async fn registrations(State(state): State<AppState>, Parameters(asked): Parameters<Limit>) -> Answered<Registrations> {
    Ok(Json(state.control.registrations(limit(asked.limit)?).await?))
}

async fn nodes(State(state): State<AppState>) -> Answered<Nodes> {
    Ok(Json(state.control.nodes().await?))
}

async fn numbers(State(state): State<AppState>, Parameters(asked): Parameters<Limit>) -> Answered<Numbers> {
    let limit = limit(asked.limit)?;
    let Trunks { trunks, missing } = state.control.trunks().await?;
    let states = trunks.into_iter().map(|trunk| (trunk.name.clone(), state_of_trunk(&trunk))).collect();
    let view = state.tables.view();
    let registered = state.control.registered(registering(&view, limit, &states)).await?;
    let more = view.tables().numbers().len() > limit;
    let numbers = blocking(move || Ok(numbers_of(&view, limit, &states, &registered))).await?;
    Ok(Json(Numbers { numbers, more, missing }))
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
type States = HashMap<String, &'static str>;

/// The distinct destinations of the first `limit` DIDs whose state depends on a registration.
fn registering(view: &View, limit: usize, trunks: &States) -> Vec<Destination> {
    let rows = view.tables().numbers().values().take(limit);
    let registers = |to: &&Destination| match to {
        Destination::User(_) => true,
        Destination::Trunk(name) => trunks.get(&**name).is_none_or(|state| state.is_empty()),
        Destination::Number(_) | Destination::Plan(_) => false,
    };
    let found: HashSet<&Destination> = rows.map(|row| &row.to).filter(registers).collect();
    found.into_iter().cloned().collect()
}

/// A DID's alternative destination for one failure reason.
fn by_reason(row: &model::Number, reason: fn(&model::ByReason) -> &Option<Destination>) -> Option<String> {
    row.by_reason.as_deref().and_then(|by| reason(by).as_ref()).map(ToString::to_string)
}

fn numbers_of(view: &View, limit: usize, trunks: &States, registered: &HashMap<Destination, bool>) -> Vec<Number> {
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
        Destination::Number(_) | Destination::Plan(_) => None,
    };
    let rows = view.tables().numbers().values().take(limit);
    rows.map(|row| Number {
        number: row.number.to_string(),
        account: row.account.as_ref().map(ToString::to_string),
        to: row.to.to_string(),
        on_failure: row.on_failure.as_ref().map(ToString::to_string),
        on_busy: by_reason(row, |by| &by.busy),
        on_no_answer: by_reason(row, |by| &by.no_answer),
        on_unreachable: by_reason(row, |by| &by.unreachable),
        state: state(&row.to).map(ToOwned::to_owned),
    })
    .collect()
}

async fn cdrs(State(state): State<AppState>, Parameters(mut filter): Parameters<CdrFilter>) -> Answered<Cdrs> {
    filter.limit = Some(limit(filter.limit)?);
    for (name, time) in [("since", &mut filter.since), ("until", &mut filter.until)] {
        if let Some(text) = time {
            let read = parse_time(text).ok_or_else(|| {
                Problem::new(400, format!("`{text}` is not a valid time"))
                    .field(name)
                    .mend("write it as 2026-01-31T12:00:00Z")
            })?;
            *time = Some(show_time(read));
        }
    }
    Ok(Json(state.control.cdrs(filter).await?))
}

fn limit(asked: Option<usize>) -> Result<usize, Problem> {
    match asked {
        None => Ok(LIMIT_DEFAULT),
        Some(limit @ 1..=LIMIT_MAX) => Ok(limit),
        Some(limit) => Err(Problem::new(400, format!("a limit of {limit}"))
            .field("limit")
            .mend(format!("ask for 1 to {LIMIT_MAX}"))),
    }
}
