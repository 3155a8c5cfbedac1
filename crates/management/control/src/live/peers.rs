//! Queries the other nodes concurrently, with short timeouts. Nodes that do not respond are listed with the reason.

use super::node_query::{NodeQuery, NodeReply, Page};
use api::Missing;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use mesh::{MessageKind, NodeMessage};
use placement::{Liveness, Member, NodeId};
use proto::legacy;
use std::sync::Arc;
use std::time::Duration;
use switch::Components;
use tokio::time::Instant;

/// The timeout for each reply from another node, which allows several round trips around the world.
pub(super) const PEER_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for fetching all pages of a listing from one node.
const PEER_LISTING_TIMEOUT: Duration = Duration::from_secs(5);

/// The other members.
pub(super) struct Peers {
    parts: Arc<Components>,
}

/// The replies by node ID, and the nodes that did not reply.
#[derive(Debug, PartialEq)]
pub(super) struct PeerReplies<T> {
    pub replies: Vec<(NodeId, T)>,
    pub missing: Vec<Missing>,
}

impl Peers {
    pub(super) const fn new(parts: Arc<Components>) -> Self {
        Self { parts }
    }

    /// Sends the same query to every node. `read` extracts the result from each reply.
    pub(super) async fn ask<T>(&self, question: &NodeQuery, read: impl Fn(NodeReply) -> Option<T>) -> PeerReplies<T> {
        let read = &read;
        let answers = self.asked(question).into_iter().map(|member| async move {
            let answer = self.one(&member, question, read).await;
            (member, answer)
        });
        let mut heard = PeerReplies { replies: Vec::new(), missing: Vec::new() };
        for (member, answer) in join_all(answers).await {
            match answer {
                Ok(answer) => heard.replies.push((member.id, answer)),
                Err(why) => heard.missing.push(missing(&member, why)),
            }
        }
        heard
    }

    /// Returns the first result that `read` finds in a reply.
    ///
    /// # Errors
    /// Fails if no reply has one, and lists the unresponsive nodes, which might.
    pub(super) async fn find<T>(
        &self,
        question: &NodeQuery,
        read: impl Fn(NodeReply) -> Option<Option<T>>,
    ) -> Result<T, Vec<(NodeId, Missing)>> {
        let read = &read;
        let answers = self.asked(question).into_iter().map(|member| async move {
            let answer = self.one(&member, question, read).await;
            (member, answer)
        });
        let mut answers: FuturesUnordered<_> = answers.collect();
        let mut silent = Vec::new();
        while let Some((member, answer)) = answers.next().await {
            match answer {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => {}
                Err(why) => silent.push((member.id, missing(&member, why))),
            }
        }
        Err(silent)
    }

    /// Pages through each node until it has returned `limit` rows or has no more. Rows received before a failure are
    /// kept.
    pub(super) async fn gather<T>(
        &self,
        limit: usize,
        question: impl Fn(Option<String>, usize) -> NodeQuery,
        read: impl Fn(NodeReply) -> Option<Page<T>>,
    ) -> PeerReplies<Page<T>> {
        let (question, read, until) = (&question, &read, Instant::now() + PEER_LISTING_TIMEOUT);
        let answers = self.asked(&question(None, limit)).into_iter().map(|member| async move {
            let turn = |asked: NodeQuery| {
                let member = &member;
                async move { self.one(member, &asked, read).await }
            };
            let (page, why) = pages(limit, until, question, turn).await;
            (member, page, why)
        });
        let mut heard = PeerReplies { replies: Vec::new(), missing: Vec::new() };
        for (member, page, why) in join_all(answers).await {
            heard.missing.extend(why.map(|why| missing(&member, why)));
            heard.replies.push((member.id, page));
        }
        heard
    }

    /// Queries one node.
    ///
    /// # Errors
    /// Returns the reason for a failure, phrased to follow the node's name.
    pub(super) async fn one<T>(
        &self,
        member: &Member,
        question: &NodeQuery,
        read: impl Fn(NodeReply) -> Option<T>,
    ) -> Result<T, String> {
        self.one_within(member, question, read, PEER_REPLY_TIMEOUT).await
    }

    /// Like [`Peers::one`], for a query that may take longer.
    pub(super) async fn one_within<T>(
        &self,
        member: &Member,
        question: &NodeQuery,
        read: impl Fn(NodeReply) -> Option<T>,
        timeout: Duration,
    ) -> Result<T, String> {
        if self.is_dead(member.id) {
            return Err(if member.liveness == Liveness::Fenced { "fenced" } else { "down" }.to_owned());
        }
        match exchange(&self.parts, member.id, question, timeout).await.map_err(|error| words(&error, timeout))? {
            Some(NodeReply::Refused { why }) => Err(why),
            answer => answer.and_then(read).ok_or_else(|| "its response cannot be decoded".to_owned()),
        }
    }

    /// The other nodes that a query applies to, sorted by name.
    fn asked(&self, question: &NodeQuery) -> Vec<Member> {
        let (me, replicated) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let others = replicated.members().values().filter(|member| member.id != me);
        let mut others: Vec<Member> = others.filter(|member| concerns(question, member)).cloned().collect();
        others.sort_by(|one, other| one.name.cmp(&other.name));
        others
    }

    /// Waits until a node is considered dead.
    pub(super) async fn await_death(&self, node: NodeId) {
        let Some(mut changes) = self.parts.cluster.mesh().map(mesh::Handle::watch) else { return };
        while !self.is_dead(node) && changes.changed().await.is_ok() {}
    }

    /// Whether the inter-node transport (mesh) considers a node dead, so that queries need not wait for it.
    fn is_dead(&self, node: NodeId) -> bool {
        let peers = self.parts.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        peers.iter().any(|peer| peer.id == node && peer.state == mesh::liveness::PeerState::Dead)
    }
}

/// Sends a query in the newest form that can reach the node. The result is `None` if the reply cannot be decoded.
pub(super) async fn exchange(
    parts: &Components,
    node: NodeId,
    question: &NodeQuery,
    timeout: Duration,
) -> Result<Option<NodeReply>, mesh::Error> {
    let mesh = parts.cluster.mesh().ok_or(mesh::Error::Unreachable(node))?;
    if mesh.has_rpcs(node)
        && let Some((method, request)) = question.clone().into_message().map(|it| (it.method(), it.encode()))
    {
        let result = if is_call_traffic(question) {
            mesh.call_on_stream(node, method, request, timeout).await?
        } else {
            mesh.call(node, method, request, timeout).await?
        };
        return Ok(match result {
            Ok(reply) => NodeReply::decode(method, reply),
            Err(why) => Some(NodeReply::Refused { why }),
        });
    }
    let body = legacy::query::encode(question).ok_or(mesh::Error::Unreachable(node))?;
    let reply = mesh.ask(node, NodeMessage { kind: MessageKind::Query, body }, timeout).await?;
    Ok(legacy::query::decode(&reply))
}

/// Whether a query is small and is made for every batch of calls.
fn is_call_traffic(question: &NodeQuery) -> bool {
    if let NodeQuery::Events { request } = question {
        return !request.wait().is_zero();
    }
    matches!(question, NodeQuery::Fraud { .. })
}

/// Whether a query applies to a member. A witness gets only status queries and, because it may become leader, the
/// counts of fraud control. No node gets a query that its release lacks.
fn concerns(question: &NodeQuery, member: &Member) -> bool {
    let is_for_witnesses = matches!(
        question,
        NodeQuery::Node | NodeQuery::Diagnose { .. } | NodeQuery::Diagnostics { .. } | NodeQuery::Fraud { .. }
    );
    member.protocol >= question.since() && (is_for_witnesses || !member.witness)
}

pub(super) fn missing(member: &Member, why: String) -> Missing {
    Missing { node: member.name.to_string(), site: member.site.to_string(), why }
}

fn words(error: &mesh::Error, timeout: Duration) -> String {
    match error {
        mesh::Error::TimedOut(_) => format!("silent for {} s", timeout.as_secs()),
        mesh::Error::Refused(_) => "is not accepting queries yet".to_owned(),
        mesh::Error::Full(_) => "its send queue is full".to_owned(),
        mesh::Error::Unreachable(_)
        | mesh::Error::TooLarge { .. }
        | mesh::Error::Listen { .. }
        | mesh::Error::Bare(_)
        | mesh::Error::Tls(_)
        | mesh::Error::NotInDate(_)
        | mesh::Error::Certificate { .. }
        | mesh::Error::NotTaken { .. }
        | mesh::Error::Tables(_)
        | mesh::Error::Stopped => "cannot be reached".to_owned(),
    }
}

/// Fetches pages until there are `limit` rows or no more. Returns the rows, and the reason for any early stop.
pub(super) async fn pages<T, F>(
    limit: usize,
    until: Instant,
    question: impl Fn(Option<String>, usize) -> NodeQuery,
    mut turn: impl FnMut(NodeQuery) -> F,
) -> (Page<T>, Option<String>)
where
    F: Future<Output = Result<Page<T>, String>>,
{
    let mut all = Page { rows: Vec::new(), next: None };
    loop {
        match turn(question(all.next.clone(), limit - all.rows.len())).await {
            Ok(page) => {
                all.rows.extend(page.rows);
                let goes_on = page.next.is_some() && page.next != all.next;
                all.next = page.next;
                if all.rows.len() >= limit || !goes_on {
                    return (all, None);
                }
            }
            Err(why) => return (all, Some(why)),
        }
        if Instant::now() > until {
            return (all, Some(format!("sent only a partial response within {} s", PEER_LISTING_TIMEOUT.as_secs())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use std::future::ready;

    fn soon() -> Instant {
        Instant::now() + PEER_LISTING_TIMEOUT
    }

    fn trunks(after: Option<String>, _: usize) -> NodeQuery {
        NodeQuery::Trunks { after }
    }

    /// Serves ten rows, three per page.
    fn turn(asked: NodeQuery) -> std::future::Ready<Result<Page<u32>, String>> {
        let NodeQuery::Trunks { after } = asked else { panic!("{asked:?}") };
        let first = after.map_or(0, |after| after.parse::<u32>().expect("a number") + 1);
        let last = (first + 3).min(10);
        ready(Ok(Page { rows: (first..last).collect(), next: (last < 10).then(|| (last - 1).to_string()) }))
    }

    #[test]
    fn paging_stops_at_the_limit_or_the_last_page() {
        let gathered = |limit| pages(limit, soon(), trunks, turn).now_or_never().expect("nothing waits");
        let (all, why) = gathered(usize::MAX);
        assert_eq!((all.rows, all.next, why), ((0..10).collect(), None, None));
        let (some, why) = gathered(5);
        assert_eq!((some.rows.len(), some.next.as_deref(), why), (6, Some("5"), None), "there is more");
    }

    #[test]
    fn replies_of_a_node_that_falls_silent_are_kept() {
        let silent = |asked: NodeQuery| {
            if asked == trunks(None, 0) { turn(asked) } else { ready(Err("down".to_owned())) }
        };
        let (some, why) = pages(usize::MAX, soon(), trunks, silent).now_or_never().expect("nothing waits");
        assert_eq!((some.rows.len(), why.as_deref()), (3, Some("down")));
        let (some, why) = pages(usize::MAX, Instant::now(), trunks, turn).now_or_never().expect("nothing waits");
        assert_eq!((some.rows.len(), some.next.as_deref()), (3, Some("2")));
        assert!(why.is_some_and(|why| why.contains("only a part")), "one that is too slow as well");
    }

    #[test]
    fn a_node_that_repeats_its_reply_is_not_queried_for_ever() {
        let mut turns = 0;
        let stuck = |_| {
            turns += 1;
            assert!(turns < 9, "it is asked again and again");
            ready(Ok(Page { rows: vec![1], next: Some("x".to_owned()) }))
        };
        let (some, _) = pages(usize::MAX, soon(), trunks, stuck).now_or_never().expect("it ends");
        assert_eq!(some.rows.len(), 2);
    }
}
