//! Routes for live calls, their traces, and CDRs.

use super::{AppState, Route, paging};
use crate::request::{JsonBody, QueryParameters, negotiate};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use api::{Call, CallFilter, CallQuery, Calls, Cdr, CdrFilter, Cdrs, Principal, Problem, Scope, parse_time, show_time};
use api::{CdrErasure, CdrPage, CdrSearch, CdrsErased, SinkReplay, SinkReplayed};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::IntoResponse;
use control::permissions::visibility;
use std::time::Duration;

type CallsReply<T> = Result<Json<T>, Problem>;

const PCAP_MEDIA_TYPE: &str = "application/vnd.tcpdump.pcap";
/// A step of a replay may wait for the timeouts of another node and of the sink.
const SINK_REPLAY_TIMEOUT: Duration = Duration::from_secs(150);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/calls", "Active calls", calls)
            .for_accounts()
            .query::<CallFilter>()
            .response::<Calls>(),
        Route::new(Method::GET, "/api/v1/calls/{id}", "One active or recently ended call, with its SIP trace", call)
            .for_accounts()
            .query::<CallQuery>()
            .response::<Call>(),
        Route::new(Method::GET, "/api/v1/calls/{id}/pcap", "The SIP messages of a call as a pcap file", pcap)
            .scope(Scope::Records)
            .for_accounts()
            .response_as(BodyContentSpec::binary(PCAP_MEDIA_TYPE))
            .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE)),
        Route::new(Method::DELETE, "/api/v1/calls/{id}", "Ends a call", hangup).scope(Scope::Calls).for_accounts(),
        Route::new(Method::GET, "/api/v1/cdrs", "CDRs from completed files, in the order they were written", cdrs)
            .scope(Scope::Records)
            .for_accounts()
            .query::<CdrFilter>()
            .response::<Cdrs>(),
        Route::new(Method::GET, "/api/v1/cdrs/search", "Searches the CDR history", search_cdrs)
            .scope(Scope::Records)
            .for_accounts()
            .query::<CdrSearch>()
            .response::<CdrPage>(),
        Route::new(Method::POST, "/api/v1/cdrs/erasures", "Erases a number from the CDR history", erase_cdrs)
            .scope(Scope::Secrets)
            .body::<CdrErasure>()
            .response::<CdrsErased>(),
        Route::new(Method::POST, "/api/v1/sinks/{name}/replay", "Sends CDRs to a sink again", replay_sink)
            .scope(Scope::Secrets)
            .timeout(SINK_REPLAY_TIMEOUT)
            .body::<SinkReplay>()
            .response::<SinkReplayed>(),
    ]
}

async fn calls(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(filter): QueryParameters<CallFilter>,
) -> CallsReply<Calls> {
    let limit = Some(paging::limit(filter.limit)?);
    visibility::calls(&*state.control, &state.tables.view(), &principal, CallFilter { limit, ..filter }).await.map(Json)
}

async fn find(state: &AppState, principal: &Principal, id: &str, messages: bool) -> Result<Call, Problem> {
    visibility::call(&*state.control, &state.tables.view(), principal, id, messages).await
}

async fn call(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
    QueryParameters(CallQuery { messages, .. }): QueryParameters<CallQuery>,
) -> CallsReply<Call> {
    // Message texts reveal more about the parties than the `read` scope allows.
    if messages {
        principal.require(Scope::Calls).or_else(|_| principal.require(Scope::Records))?;
    }
    find(&state, &principal, &id, messages).await.map(Json)
}

async fn pcap(
    State(state): State<AppState>,
    principal: Principal,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let call = find(&state, &principal, &id, true).await?;
    let (file, packets) = api::pcap::write(&call.ladder);
    if packets == 0 {
        let what = format!("no SIP messages of `{id}` are stored");
        return Err(Problem::new(404, what).hint("see [ladder] in node.toml"));
    }
    let disposition = format!("attachment; filename=\"{}.pcap\"", call.id);
    Ok((
        [
            (CONTENT_TYPE, negotiate(&headers, PCAP_MEDIA_TYPE, FILE_MEDIA_TYPE).to_owned()),
            (CONTENT_DISPOSITION, disposition),
        ],
        file,
    ))
}

async fn hangup(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
) -> Result<StatusCode, Problem> {
    if principal.account.is_some() {
        find(&state, &principal, &id, false).await?;
    }
    if state.control.hangup(id.clone()).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Problem::new(404, format!("there is no live call `{id}`")).hint("`tandem calls` lists the live calls"))
}

async fn cdrs(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(mut filter): QueryParameters<CdrFilter>,
) -> CallsReply<Cdrs> {
    filter.limit = Some(paging::limit(filter.limit)?);
    for (name, time) in [("since", &mut filter.since), ("until", &mut filter.until)] {
        if let Some(text) = time {
            let wrong = || Problem::parameter(name, format!("`{text}` is not a valid time"));
            let read = parse_time(text).ok_or_else(|| wrong().hint("write it as 2026-01-31T12:00:00Z"))?;
            *time = Some(show_time(read));
        }
    }
    if principal.account.is_none() {
        return Ok(Json(state.control.cdrs(filter).await?));
    }
    visibility::check_trunk(&state.tables.view(), &principal, filter.trunk.as_deref())?;
    if filter.carrier.is_some() {
        principal.require_staff("a carrier's export").map_err(|problem| problem.field("carrier"))?;
    }
    filter.account = principal.account_filter(filter.account.take())?;
    principal.account_filter(filter.payer.clone())?;
    filter.customer_view = true;
    let number = filter.number.clone();
    let mut page = state.control.cdrs(filter).await?;
    page.cdrs.retain(|cdr| number.as_deref().is_none_or(|number| shows_number(cdr, number)));
    Ok(Json(page))
}

async fn search_cdrs(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(search): QueryParameters<CdrSearch>,
) -> CallsReply<CdrPage> {
    let limit = paging::limit(search.limit)?;
    visibility::cdrs(&*state.control, &state.tables.view(), &principal, search, limit).await.map(Json)
}

async fn replay_sink(
    State(state): State<AppState>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<SinkReplay>,
) -> CallsReply<SinkReplayed> {
    state.control.replay_sink(name, asked).await.map(Json)
}

async fn erase_cdrs(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(erasure): JsonBody<CdrErasure>,
) -> Result<impl IntoResponse, Problem> {
    let cdrs = state.control.erase_cdrs(erasure.number.clone()).await?;
    tracing::info!(token = principal.token, "history: a subscriber's number is being erased from the CDRs");
    // The receipt of an idempotency key must not keep the number.
    Ok(([(CACHE_CONTROL, "no-store")], Json(CdrsErased { number: erasure.number, cdrs })))
}

/// Whether the number is in a CDR column that the client may see. A match in a hidden column would confirm a withheld
/// caller ID.
fn shows_number(cdr: &Cdr, number: &str) -> bool {
    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).collect::<String>();
    let wanted = digits(number);
    let matches = |value: &String| {
        value == number || !wanted.is_empty() && digits(value).ends_with(wanted.trim_start_matches('0'))
    };
    ["caller_in", "called_in", "called_out", "called_e164", "did"]
        .into_iter()
        .filter_map(|column| cdr.get(column))
        .any(matches)
}
