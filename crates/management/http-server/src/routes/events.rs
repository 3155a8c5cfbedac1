//! The event stream (Server-Sent Events, WHATWG HTML §9.2) and the webhooks' delivery log.

use super::{AppState, Route, gate, paging};
use crate::connection::{EventStreamMarker, MAX_EVENT_STREAMS};
use crate::request::QueryParameters;
use crate::route::BodyContentSpec;
use api::{Deliveries, DeliveryFilter, EventFilter, Principal, Problem, Scope};
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use events::{Cursor, Filter, StreamSubscription};
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use schema::EventType;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const EVENT_STREAM_MEDIA_TYPE: &str = "text/event-stream";
/// The longest silence on a stream. Proxies commonly close a connection after 60 s.
const EVENT_STREAM_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// How often the token of a silent stream is checked.
const TOKEN_RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most event streams that one account's tokens may have open.
const MAX_STREAMS_PER_ACCOUNT: usize = 4;
/// The number of event streams reserved for the provider, which tokens limited to an account cannot use.
const PROVIDER_RESERVED_EVENT_STREAMS: usize = 8;

pub(super) fn routes() -> Vec<Route> {
    let stream = Route::new(Method::GET, "/api/v1/events", "The cluster's events, as Server-Sent Events", open);
    vec![
        Route { headers: vec![("Last-Event-ID", "Resume after this `id`, which may come from any node")], ..stream }
            .scope(Scope::Records)
            .for_accounts()
            .query::<EventFilter>()
            .response_as(BodyContentSpec::text(EVENT_STREAM_MEDIA_TYPE)),
        Route::new(Method::GET, "/api/v1/deliveries", "Recent webhook requests, the newest first", deliveries)
            .query::<DeliveryFilter>()
            .response::<Deliveries>(),
    ]
}

async fn deliveries(
    State(state): State<AppState>,
    QueryParameters(filter): QueryParameters<DeliveryFilter>,
) -> Result<Json<Deliveries>, Problem> {
    let limit = Some(paging::limit(filter.limit)?);
    if let Some(name) = &filter.webhook
        && !state.tables.view().tables().webhooks().contains_key(name.as_str())
    {
        return Err(Problem::new(404, format!("there is no webhook `{name}`")).field("webhook").hint("check the name"));
    }
    state.control.deliveries(DeliveryFilter { limit, ..filter }).await.map(Json)
}

async fn open(
    State(state): State<AppState>,
    principal: Principal,
    headers: HeaderMap,
    QueryParameters(EventFilter { types, account, after }): QueryParameters<EventFilter>,
) -> Result<Response, Problem> {
    let types = types.iter().flat_map(|types| types.split(',')).map(event_type).collect::<Result<_, _>>()?;
    let filter =
        Filter { types, account: principal.account_filter(account)?, is_operator: principal.account.is_none() };
    let cursor = match headers.get("last-event-id").filter(|id| !id.is_empty()) {
        Some(id) => Some(cursor(id.to_str().unwrap_or_default()).map_err(|problem| problem.at("Last-Event-ID"))?),
        None => after.as_deref().map(cursor).transpose().map_err(|problem| problem.field("after"))?,
    };
    let slot = state.streams.take(principal.account.clone())?;
    let subscription = state.control.subscribe(filter, cursor).await?;
    // Gives the client a position at once, so that it can resume even before its first event.
    let first = format!("retry: 1000\nid: {}\n\n", subscription.cursor());
    let open = OpenEventStream { state, principal, headers, subscription, slot };
    let rest = stream::unfold(open, |mut open| async move { Some((open.next().await?, open)) });
    let body = Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>));
    // The last header stops nginx from buffering the stream.
    let headers =
        [("content-type", EVENT_STREAM_MEDIA_TYPE), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    Ok((headers, Extension(EventStreamMarker), body).into_response())
}

fn event_type(word: &str) -> Result<EventType, Problem> {
    EventType::of_word(word).ok_or_else(|| {
        let problem = Problem::new(400, format!("there is no event type `{word}`")).field("types");
        problem.hint(format!("use {}", EventType::WORDS.join(", ")))
    })
}

fn cursor(text: &str) -> Result<Cursor, Problem> {
    let hint = "send the stream's last `id:` line unchanged, not the `id` inside an event";
    text.parse().map_err(|()| Problem::new(400, "this is not a position in the event stream").hint(hint))
}

/// An open stream.
struct OpenEventStream {
    state: AppState,
    principal: Principal,
    headers: HeaderMap,
    subscription: StreamSubscription,
    #[allow(dead_code, reason = "held as long as the stream is open")]
    slot: EventStreamSlot,
}

impl OpenEventStream {
    /// The next text to send; `None` once the node stops or the token is no longer valid.
    async fn next(&mut self) -> Option<String> {
        let began = Instant::now();
        loop {
            let messages = timeout(TOKEN_RECHECK_INTERVAL, self.subscription.next()).await;
            let principal = gate::principal(&self.state, &self.headers);
            principal.ok().filter(|principal| *principal == self.principal)?;
            if let Ok(messages) = messages {
                let mut text = String::new();
                for (cursor, message) in messages? {
                    let _ = write!(text, "id: {cursor}\nevent: {}\ndata: {}\n\n", message.kind, message.body);
                }
                return Some(text);
            }
            if began.elapsed() >= EVENT_STREAM_KEEP_ALIVE_INTERVAL {
                // The position moves past filtered events, so that a reader of rare ones does not fall into a gap.
                return Some(format!(": keep-alive\nid: {}\n\n", self.subscription.cursor()));
            }
        }
    }
}

/// The open event streams, each recorded with the account of its token.
#[derive(Clone, Default)]
pub(crate) struct EventStreamSlots(Arc<Mutex<Vec<Option<String>>>>);

impl EventStreamSlots {
    fn take(&self, account: Option<String>) -> Result<EventStreamSlot, Problem> {
        let mut open = self.0.lock();
        let own = open.iter().filter(|other| **other == account).count();
        let is_full = match account {
            Some(_) => {
                own >= MAX_STREAMS_PER_ACCOUNT || open.len() >= MAX_EVENT_STREAMS - PROVIDER_RESERVED_EVENT_STREAMS
            }
            None => open.len() >= MAX_EVENT_STREAMS,
        };
        if is_full {
            metrics::counter!("tandem_queue_full_total", "queue" => "event_streams").increment(1);
            let problem = Problem::new(503, "too many event streams are open on this node");
            return Err(problem.hint("close one, or use another node or a webhook"));
        }
        open.push(account.clone());
        Ok(EventStreamSlot { streams: self.clone(), account })
    }
}

struct EventStreamSlot {
    streams: EventStreamSlots,
    account: Option<String>,
}

impl Drop for EventStreamSlot {
    fn drop(&mut self) {
        let mut open = self.streams.0.lock();
        if let Some(at) = open.iter().position(|other| *other == self.account) {
            open.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_cannot_take_all_streams() {
        let streams = EventStreamSlots::default();
        let fill = |account: Option<String>| -> Vec<EventStreamSlot> {
            std::iter::from_fn(|| streams.take(account.clone()).ok()).collect()
        };
        let customers: Vec<_> = (0..MAX_EVENT_STREAMS).map(|number| fill(Some(number.to_string()))).collect();
        assert_eq!((customers[0].len(), fill(None).len()), (MAX_STREAMS_PER_ACCOUNT, PROVIDER_RESERVED_EVENT_STREAMS));
        drop(customers);
        assert_eq!(fill(None).len(), MAX_EVENT_STREAMS);
    }
}
