//! `Idempotency-Key` for every route with an effect. A node claims the key through Raft, runs the handler, and stores
//! the response in the key's receipt, where a retry finds it on any node.

use super::Route;
use crate::quotas::QuotaPermit;
use crate::request::{discard, read_beyond};
use crate::route::IDEMPOTENCY_KEY;
use access::receipts::{
    IdempotencyReceipt, IdempotentRequestState, ReceiptChange, ReceiptOwner, RequestFingerprint, StoredResponse,
};
use api::{Code, Principal, Problem, Scope};
use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::CACHE_CONTROL;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use raft_store::{Handle, IdempotencyKey, TableStoreError};
use rand::{Rng as _, SeedableRng as _};
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The header of a response that repeats an earlier result.
pub(super) const IDEMPOTENT_REPLAYED_HEADER: &str = "idempotent-replayed";

/// The longest idempotency key, in bytes.
const MAX_IDEMPOTENCY_KEY_BYTES: usize = 255;
/// The longest response body that is kept, in bytes.
const MAX_IDEMPOTENCY_RESPONSE_BYTES: usize = 256 << 10;
/// The longest request body that is compared as JSON, in bytes. A longer one is hashed while the handler reads it.
const MAX_IDEMPOTENCY_BUFFERED_BYTES: usize = 1 << 20;
/// How long a response waits for its receipt, which takes longer only without a quorum.
const IDEMPOTENCY_RECEIPT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a receipt is submitted. Each time waits for a leader for some seconds.
const IDEMPOTENCY_RECEIPT_ATTEMPTS: usize = 6;

/// A request's idempotency key. Keys of different tokens and accounts are unrelated.
pub(super) struct ScopedIdempotencyKey {
    text: String,
    client: String,
    owner: ReceiptOwner,
}

impl ScopedIdempotencyKey {
    pub(super) fn of(headers: &HeaderMap, principal: &Principal) -> Result<Option<Self>, Problem> {
        let Some(key) = headers.get(IDEMPOTENCY_KEY.0) else { return Ok(None) };
        let text =
            key.to_str().ok().filter(|key| (1..=MAX_IDEMPOTENCY_KEY_BYTES).contains(&key.len())).ok_or_else(|| {
                let hint = format!("send 1 to {MAX_IDEMPOTENCY_KEY_BYTES} ASCII characters, such as a UUID");
                Problem::new(400, "the idempotency key is not valid").field(IDEMPOTENCY_KEY.0).hint(hint)
            })?;
        let client = format!("{} {}", principal.token, principal.account.as_deref().unwrap_or_default());
        let owner = principal
            .account
            .clone()
            .map_or_else(|| ReceiptOwner::Token(principal.token.clone()), ReceiptOwner::Account);
        Ok(Some(Self { text: text.to_owned(), client, owner }))
    }

    /// The form in which a [repeatable](crate::route::Route::repeatable) handler commits the key with its revision. A
    /// repetition must have the same `request`.
    pub(super) fn for_revision(&self, request: &impl Serialize) -> IdempotencyKey {
        IdempotencyKey::new(&self.client, &self.text, &serde_json::to_vec(request).unwrap_or_default())
    }
}

/// Runs the requests of one route once per key.
#[derive(Clone)]
pub(super) struct IdempotentRoute {
    tables: Handle,
    is_repeatable: bool,
    needs_quorum: bool,
    body_max: usize,
    timeout: Duration,
}

/// A request's fingerprint. It is complete once the body has been read.
type SharedRequestFingerprint = Arc<Mutex<RequestFingerprint>>;

impl IdempotentRoute {
    pub(super) fn new(route: &Route, tables: Handle) -> Self {
        let Route { is_repeatable, body_max, timeout, .. } = *route;
        // A key must not prevent ending a call or rescuing the cluster when its quorum is lost.
        let needs_quorum = route.is_charged || !matches!(route.scope, Some(Scope::Calls | Scope::Cluster));
        Self { tables, is_repeatable, needs_quorum, body_max, timeout }
    }

    pub(super) async fn run(
        self,
        key: ScopedIdempotencyKey,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        let (request, hashing) = fingerprinted(&key, request).await?;
        let Some(hashing) = hashing else { return Ok(next.run(request).await) };
        let claim = IdempotencyReceipt {
            key: access::tokens::hash(format!("{}\0{}", key.client, key.text).as_bytes()),
            owner: key.owner,
            attempt: rand::rngs::StdRng::from_os_rng().random(),
            progress: IdempotentRequestState::RunningUntil(
                supervise::now().after(self.timeout + IDEMPOTENCY_RECEIPT_TIMEOUT).wall,
            ),
        };
        // The task continues if the client disconnects, so that its retry finds the result.
        let task = supervise::spawn(async move { self.attempt(claim, &hashing, request, next).await });
        task.await.map_err(|_| internal())?
    }

    async fn attempt(
        &self,
        claim: IdempotencyReceipt,
        hashing: &SharedRequestFingerprint,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        let _share = request.extensions().get::<QuotaPermit>().cloned();
        let release = ReceiptChange::Release { key: claim.key.clone(), attempt: claim.attempt };
        let earlier = match self.claim(&claim).await {
            Ok(earlier) => earlier,
            Err(error) => {
                // The claim may still be committed.
                self.record(release, Duration::ZERO).await;
                return Err(error.into());
            }
        };
        // A repeatable handler can find out for itself what a receipt does not say.
        let is_complete = |earlier: &IdempotentRequestState| {
            matches!(earlier, IdempotentRequestState::Done(StoredResponse { body: Some(_), .. }))
        };
        if let Some(earlier) = earlier.filter(|earlier| is_complete(earlier) || !self.is_repeatable) {
            let reading = discard(request.into_body().into_data_stream(), self.body_max);
            timeout(self.timeout, reading).await.map_err(|_| late())??;
            return replay(earlier, &hashing.lock().hex());
        }
        let response = match timeout(self.timeout, supervise::catch_panic("http", next.run(request))).await {
            Ok(response) => response.unwrap_or_else(|| internal().into_response()),
            Err(_) => late().into_response(),
        };
        let is_busy = response.extensions().get::<Problem>().is_some_and(|problem| problem.code == Code::Unavailable);
        let (response, change) = if response.status().is_success() {
            let request = hashing.lock().hex();
            let (response, success) = copied(request, response).await?;
            (
                response,
                ReceiptChange::Put(IdempotencyReceipt { progress: IdempotentRequestState::Done(success), ..claim }),
            )
        } else if response.status().is_client_error() || is_busy {
            (response, release)
        } else {
            (response, ReceiptChange::Put(IdempotencyReceipt { progress: IdempotentRequestState::Unknown, ..claim }))
        };
        self.record(change, IDEMPOTENCY_RECEIPT_TIMEOUT).await;
        Ok(response)
    }

    /// Claims a key. Returns the progress of an earlier attempt that holds it, if any.
    async fn claim(&self, claim: &IdempotencyReceipt) -> Result<Option<IdempotentRequestState>, TableStoreError> {
        // Only a success is final, and so cannot be outdated on this node.
        if let Some(IdempotencyReceipt { progress: done @ IdempotentRequestState::Done(_), .. }) =
            self.tables.receipt(&claim.key)
        {
            return Ok(Some(done));
        }
        let holder = match self.tables.submit(ReceiptChange::Put(claim.clone())).await {
            Ok(()) => Some(self.tables.receipt(&claim.key).ok_or(TableStoreError::Behind)?),
            // During an upgrade, only repeatable handlers recognise a retry.
            Err(error) if matches!(error, TableStoreError::Older(_)) || !self.needs_quorum => {
                self.tables.receipt(&claim.key)
            }
            Err(error) => return Err(error),
        };
        Ok(holder.filter(|holder| holder.attempt != claim.attempt).map(|holder| holder.progress))
    }

    /// Commits the end of an attempt. After `wait`, that continues in the background.
    async fn record(&self, change: ReceiptChange, wait: Duration) {
        let tables = self.tables.clone();
        let recording = supervise::spawn(async move {
            for _ in 0..IDEMPOTENCY_RECEIPT_ATTEMPTS {
                if matches!(tables.submit(change.clone()).await, Ok(()) | Err(TableStoreError::Older(_))) {
                    return;
                }
            }
            tracing::warn!("http: failed to record the result of an idempotency key; its retry may be rejected");
        });
        let _ = timeout(wait, recording).await;
    }
}

/// Starts a request's fingerprint. A dry run has none, so its key remains free for the real request.
async fn fingerprinted(
    key: &ScopedIdempotencyKey,
    request: Request,
) -> Result<(Request, Option<SharedRequestFingerprint>), Problem> {
    let (parts, body) = request.into_parts();
    let mut parameters: Vec<&str> = parts.uri.query().unwrap_or_default().split('&').collect();
    if parameters.contains(&"dry_run=true") {
        return Ok((Request::from_parts(parts, body), None));
    }
    parameters.retain(|pair| !pair.is_empty() && !pair.starts_with("who=") && !pair.starts_with("comment="));
    parameters.sort_unstable();
    let mut hash = RequestFingerprint::default();
    // The key is not stored, so it keeps a password in the body from being guessed from the hash.
    hash.add(format!("{}\0{} {}?{}\0", key.text, parts.method, parts.uri.path(), parameters.join("&")).as_bytes());
    let mut rest = body.into_data_stream();
    let start = Bytes::from(read_beyond(&mut rest, MAX_IDEMPOTENCY_BUFFERED_BYTES).await?);
    if start.len() > MAX_IDEMPOTENCY_BUFFERED_BYTES {
        let hashing = Arc::new(Mutex::new(hash));
        let adding = Arc::clone(&hashing);
        let pieces = stream::iter([Ok(start)]).chain(rest).inspect_ok(move |piece: &Bytes| adding.lock().add(piece));
        return Ok((Request::from_parts(parts, Body::from_stream(pieces)), Some(hashing)));
    }
    match serde_json::from_slice::<Value>(&start) {
        Ok(json) if json["dry_run"] == true => return Ok((Request::from_parts(parts, start.into()), None)),
        // A client may serialise its retry differently.
        Ok(mut json) => {
            json.sort_all_objects();
            hash.add(json.to_string().as_bytes());
        }
        Err(_) => hash.add(&start),
    }
    Ok((Request::from_parts(parts, start.into()), Some(Arc::new(Mutex::new(hash)))))
}

/// Copies a response for its receipt, unless it is long or must not be stored (RFC 9111 §5.2.2.5).
async fn copied(request: String, response: Response) -> Result<(Response, StoredResponse), Problem> {
    let mut success = StoredResponse { request, status: response.status().as_u16(), ..StoredResponse::default() };
    let is_short =
        response.body().size_hint().upper().is_some_and(|bytes| bytes <= MAX_IDEMPOTENCY_RESPONSE_BYTES as u64);
    if !is_short || response.headers().get(CACHE_CONTROL).is_some_and(|value| value == "no-store") {
        return Ok((response, success));
    }
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, MAX_IDEMPOTENCY_RESPONSE_BYTES).await.map_err(|_| internal())?;
    for (name, value) in parts.headers.iter().filter(|(name, _)| name.as_str() != IDEMPOTENT_REPLAYED_HEADER) {
        success.headers.push((name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
    }
    success.body = String::from_utf8(bytes.to_vec()).ok();
    Ok((Response::from_parts(parts, bytes.into()), success))
}

/// The response to a request with this fingerprint, whose key an earlier attempt holds.
fn replay(earlier: IdempotentRequestState, fingerprint: &str) -> Result<Response, Problem> {
    Err(match earlier {
        IdempotentRequestState::RunningUntil(deadline) if api::now() < deadline => {
            Problem::new(503, "a request with this idempotency key is in progress").hint("try again soon")
        }
        IdempotentRequestState::RunningUntil(_) | IdempotentRequestState::Unknown => {
            Problem::new(409, "the request with this idempotency key was interrupted, and may have taken effect")
                .code(Code::OutcomeUnknown)
                .hint("check whether it has; if not, send it with a new key")
        }
        IdempotentRequestState::Done(success) if success.request != fingerprint => {
            Problem::new(422, "this idempotency key was used for a different request")
                .code(Code::IdempotencyKeyReused)
                .hint("use a new key for each request")
        }
        IdempotentRequestState::Done(StoredResponse { status, body: None, .. }) => Problem::new(
            409,
            "the request has already succeeded, but its response was confidential or too long to keep",
        )
        .code(if status == 201 { Code::AlreadyExists } else { Code::AlreadyDone })
        .hint("read the current state; replace a lost secret, using a new key"),
        IdempotentRequestState::Done(StoredResponse { status, headers, body: Some(body), .. }) => {
            let response = Response::builder().status(status).header(IDEMPOTENT_REPLAYED_HEADER, "true");
            let response = headers.into_iter().fold(response, |response, (name, value)| response.header(name, value));
            return response.body(Body::from(body)).map_err(|_| internal());
        }
    })
}

fn internal() -> Problem {
    Problem::new(500, "internal error").hint("see the node's log")
}

fn late() -> Problem {
    Problem::new(504, "the node did not complete the request in time")
}
