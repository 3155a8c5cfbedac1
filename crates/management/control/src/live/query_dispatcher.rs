//! Answers other nodes' queries in separate tasks, with bounded concurrency.

use super::local::LocalResponder;
use super::node_query::{NodeQuery, NodeReply};
use bytes::Bytes;
use mesh::{ReplySender, RpcReplySender};
use proto::GrpcMethod;
use proto::legacy;
use std::collections::BTreeMap;
use std::sync::Arc;
use switch::NodeQueryHandler;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum concurrent queries per method. Each method has its own limit, so that queries that wait for a stalled disk
/// cannot keep out a hangup.
const MAX_QUERIES_PER_METHOD: usize = 32;
/// The most JSON queries that wait to be decoded, which reveals their method.
const MAX_UNDECODED_QUERIES: usize = 128;
const TOO_MANY_QUERIES_REASON: &str = "has too many pending queries";
const QUERY_PANIC_REASON: &str = "failed to answer because of an internal error; see its log";

/// Answers other nodes' queries about this node's live state.
pub(super) trait QueryResponder: Send + Sync + 'static {
    fn answer(&self, question: NodeQuery) -> impl Future<Output = NodeReply> + Send;
}

impl QueryResponder for LocalResponder {
    fn answer(&self, question: NodeQuery) -> impl Future<Output = NodeReply> + Send {
        Self::answer(self, question)
    }
}

/// The handler for incoming queries.
pub(super) struct QueryDispatcher<R> {
    responder: Arc<R>,
    permits: Arc<BTreeMap<GrpcMethod, Arc<Semaphore>>>,
    decoding: Arc<Semaphore>,
}

impl<R: QueryResponder> QueryDispatcher<R> {
    pub(super) fn new(responder: Arc<R>) -> Self {
        let limit = |method| {
            // Every other node keeps a request for events waiting.
            let waiting = if method == GrpcMethod::PollEvents { placement::MAX_MEMBERS } else { 0 };
            (method, Arc::new(Semaphore::new(MAX_QUERIES_PER_METHOD + waiting)))
        };
        let permits = GrpcMethod::ALL.iter().copied().map(limit).collect();
        Self { responder, permits: Arc::new(permits), decoding: Arc::new(Semaphore::new(MAX_UNDECODED_QUERIES)) }
    }

    fn answer_legacy(&self, query: Bytes, send: impl FnOnce(NodeReply) + Send + 'static) {
        let Some(decoding) = acquire(&self.decoding) else { return send(NodeReply::refused(TOO_MANY_QUERIES_REASON)) };
        let (responder, permits) = (Arc::clone(&self.responder), Arc::clone(&self.permits));
        supervise::spawn(async move {
            let Some(question) = legacy::query::decode::<NodeQuery>(&query) else { return send(unsupported()) };
            // Only the history's JSON requests have no message.
            let method = question.clone().into_message().map_or(GrpcMethod::AccessHistory, |request| request.method());
            drop(decoding);
            let Some(_permit) = acquire(&permits[&method]) else {
                return send(NodeReply::refused(TOO_MANY_QUERIES_REASON));
            };
            send(answer_or_refuse(&*responder, question).await);
        });
    }
}

impl<R: QueryResponder> NodeQueryHandler for QueryDispatcher<R> {
    fn handle_rpc(&self, method: GrpcMethod, request: Bytes, reply: RpcReplySender) {
        let Some(permit) = acquire(&self.permits[&method]) else {
            return respond(reply, NodeReply::refused(TOO_MANY_QUERIES_REASON));
        };
        let responder = Arc::clone(&self.responder);
        supervise::spawn(async move {
            let Some(question) = NodeQuery::decode(method, request) else { return respond(reply, unsupported()) };
            respond(reply, answer_or_refuse(&*responder, with_default_limit(question)).await);
            drop(permit);
        });
    }

    fn handle_legacy(&self, query: Bytes, reply: ReplySender) {
        self.answer_legacy(query, move |answer| {
            if let Some(body) = legacy::query::encode(&answer) {
                reply.send(body);
            }
        });
    }
}

async fn answer_or_refuse(responder: &impl QueryResponder, question: NodeQuery) -> NodeReply {
    supervise::catch_panic("query", responder.answer(question))
        .await
        .unwrap_or_else(|| NodeReply::refused(QUERY_PANIC_REASON))
}

fn acquire(permits: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let permit = Arc::clone(permits).try_acquire_owned();
    permit.inspect_err(|_| metrics::counter!("tandem_queue_full_total", "queue" => "questions").increment(1)).ok()
}

fn unsupported() -> NodeReply {
    metrics::counter!("tandem_parcels_refused_total").increment(1);
    NodeReply::refused("does not support the query")
}

/// Protobuf reads an unset limit as 0.
fn with_default_limit(mut question: NodeQuery) -> NodeQuery {
    if let NodeQuery::Calls { limit, .. } | NodeQuery::Registrations { limit, .. } | NodeQuery::Records { limit, .. } =
        &mut question
        && *limit == 0
    {
        *limit = api::DEFAULT_LISTING_ROWS;
    }
    question
}

fn respond(reply: RpcReplySender, answer: NodeReply) {
    // The requester may be gone.
    if let NodeReply::Refused { why } = answer {
        let _ = reply.send(Err(why));
    } else if let Some(message) = answer.into_message() {
        let _ = reply.send(Ok(message.encode()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::{BoxFuture, join_all};
    use tokio::sync::oneshot;

    /// A node whose reads of recordings wait until they are released.
    struct StalledDisk(Semaphore);

    impl QueryResponder for StalledDisk {
        async fn answer(&self, question: NodeQuery) -> NodeReply {
            if let NodeQuery::Hangup { .. } = question {
                return NodeReply::Hangup { found: true };
            }
            self.0.acquire().await.expect("the disk exists").forget();
            NodeReply::ReadRecording { content: "audio".into() }
        }
    }

    fn ask(node: &QueryDispatcher<StalledDisk>, question: NodeQuery, is_legacy: bool) -> BoxFuture<'static, NodeReply> {
        if is_legacy {
            let (reply, answer) = oneshot::channel();
            node.answer_legacy(legacy::query::encode(&question).unwrap(), move |answer| reply.send(answer).unwrap());
            return Box::pin(async move { answer.await.unwrap() });
        }
        let (request, (reply, result)) = (question.into_message().unwrap(), oneshot::channel());
        node.handle_rpc(request.method(), request.encode(), reply);
        Box::pin(async move {
            match result.await.unwrap() {
                Ok(reply) => NodeReply::decode(request.method(), reply).unwrap(),
                Err(why) => NodeReply::Refused { why },
            }
        })
    }

    #[tokio::test]
    async fn stalled_recording_reads_are_limited_and_do_not_block_a_hangup() {
        for is_legacy in [false, true] {
            let node = QueryDispatcher::new(Arc::new(StalledDisk(Semaphore::new(0))));
            let read = || ask(&node, NodeQuery::ReadRecording { call: "1.2.3".into(), name: "a".into() }, is_legacy);
            let stalled: Vec<_> = (0..MAX_QUERIES_PER_METHOD).map(|_| read()).collect();
            assert_eq!(read().await, NodeReply::refused(TOO_MANY_QUERIES_REASON));
            let hangup = NodeQuery::Hangup { id: "1.2.3".into() };
            assert_eq!(ask(&node, hangup, is_legacy).await, NodeReply::Hangup { found: true });
            node.responder.0.add_permits(MAX_QUERIES_PER_METHOD + 1);
            let audio = NodeReply::ReadRecording { content: "audio".into() };
            assert!(join_all(stalled).await.iter().all(|answer| *answer == audio));
            assert_eq!(read().await, audio);
        }
    }

    #[tokio::test]
    async fn a_panic_fails_only_its_query() {
        let node = QueryDispatcher::new(Arc::new(StalledDisk(Semaphore::new(0))));
        node.responder.0.close();
        for is_legacy in [false, true] {
            assert_eq!(ask(&node, NodeQuery::Node, is_legacy).await, NodeReply::refused(QUERY_PANIC_REASON));
            let hangup = NodeQuery::Hangup { id: "1.2.3".into() };
            assert_eq!(ask(&node, hangup, is_legacy).await, NodeReply::Hangup { found: true });
        }
    }

    #[tokio::test]
    async fn a_malformed_request_is_rejected() {
        let (reply, result) = oneshot::channel();
        QueryDispatcher::new(Arc::new(StalledDisk(Semaphore::new(0)))).handle_rpc(
            GrpcMethod::HangUp,
            "rubbish".into(),
            reply,
        );
        assert_eq!(result.await.unwrap(), Err("does not support the query".to_owned()));
    }
}
