//! Polls the calls of all nodes for the state of the watched users, which is stored nowhere else.

use super::DialogEvents;
use super::subscription::BlfState;
use crate::cluster::Wire;
use ::call::Engaged;
use mesh::{Kind, Reply};
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The first inter-node protocol version that supports the query for SIP users' call state.
const PROTOCOL: u32 = 7;
/// How often the nodes are polled for the call state of the watched SIP users.
const LOOK: Duration = Duration::from_millis(500);
/// How long each node may take to report the watched users' call state. This includes the local node, where a call may
/// be blocked on the disk.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node's report of the watched users' call state stays valid. If the node has died, its calls have been
/// taken over by then.
const KEPT: Duration = Duration::from_secs(3);

/// The names of the SIP users that are in calls, each with its busy lamp field (BLF) state.
pub(super) type BlfStates = FxHashMap<Box<str>, BlfState>;
/// The names of the watched SIP users.
pub(super) type Users = FxHashSet<Box<str>>;
/// Each node's last report of the watched users' call state, with its time. The key `None` is the local node.
type Heard = FxHashMap<Option<NodeId>, (Instant, BlfStates)>;

/// Ends all subscriptions when the polling task stops.
struct Closing<'a>(&'a DialogEvents);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.open.lock().drain().for_each(|(_, (_, task))| task.abort());
    }
}

impl DialogEvents {
    /// Polls the watched users for as long as this future runs.
    pub(crate) async fn follow(self: Arc<Self>) -> String {
        let _closing = Closing(&self);
        let mut heard = Heard::default();
        loop {
            if self.open.lock().is_empty() {
                heard.clear();
                self.polled.send_replace(Users::default());
                self.asked.notified().await;
            }
            self.look(&mut heard).await;
            let _ = tokio::time::timeout(LOOK, self.asked.notified()).await;
        }
    }

    async fn look(&self, heard: &mut Heard) {
        let lines: Users = self.open.lock().values().map(|(watch, _)| watch.line().into()).collect();
        let cluster = &self.calls.cluster;
        let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let mut asked = JoinSet::new();
        for peer in peers.iter().filter(|peer| peer.is_up() && peer.linked && peer.protocol >= PROTOCOL) {
            let (cluster, question, node) = (Arc::clone(cluster), lines.clone(), peer.id);
            asked.spawn(async move { (node, cluster.ask(node, Kind::Lines, question, TIMEOUT).await) });
        }
        let here = self.of_calls(lines.clone()).await;
        heard.extend(here.map(|blf_states| (None, (supervise::now().mono, blf_states))));
        while let Some(answered) = asked.join_next().await {
            let reply = answered.ok().and_then(|(node, answer)| Some((node, BlfStates::decode(&answer?)?)));
            heard.extend(reply.map(|(node, reply)| (Some(node), (supervise::now().mono, reply))));
        }
        let now = supervise::now().mono;
        heard.retain(|_, (at, _)| now.since(*at) < KEPT);
        let mut blf_states = BlfStates::default();
        let reply = heard.values().flat_map(|(_, reply)| reply);
        reply.for_each(|(line, state)| note(&mut blf_states, line, state.clone()));
        self.blf_states.send_if_modified(|known| {
            let is_news = **known != blf_states;
            if is_news {
                *known = Arc::new(blf_states);
            }
            is_news
        });
        self.polled.send_replace(lines);
    }

    /// Answers another node's query for these users' state; returns `false` if it cannot be decoded.
    pub(crate) fn answer(self: &Arc<Self>, question: &[u8], reply: Option<Reply>) -> bool {
        let (Some(lines), Some(reply)) = (Users::decode(question), reply) else { return false };
        let (events, encoding) = (Arc::clone(self), proto::Encoding::of(question));
        supervise::spawn(async move {
            // Without a response, the other node keeps using the last one for a while.
            if let Some(blf_states) = events.of_calls(lines).await {
                reply.send(blf_states.encode(encoding));
            }
        });
        true
    }

    /// The state of these SIP users in this node's calls; `None` on timeout.
    async fn of_calls(&self, lines: Users) -> Option<BlfStates> {
        let calls = Arc::clone(&self.calls);
        let look = move || {
            let mut blf_states = BlfStates::default();
            calls.lines(|line| {
                if lines.contains(&*line.user) {
                    let pickup = line.pickup.map(|[call_id, tag]| format!("{call_id} {tag}"));
                    note(&mut blf_states, &line.user, BlfState { engaged: line.engaged, pickup });
                }
            });
            blf_states
        };
        self.looking.run(TIMEOUT, look).await
    }
}

fn note(blf_states: &mut BlfStates, line: &str, state: BlfState) {
    if blf_states.get(line).is_none_or(|known| *known < state) {
        blf_states.insert(line.into(), state);
    }
}

impl Wire for Users {
    type Protobuf = proto::WatchedUsers;

    fn into_protobuf(self) -> Self::Protobuf {
        proto::WatchedUsers { users: self.into_iter().map(String::from).collect(), presence: Vec::new() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(message.users.into_iter().map(String::into_boxed_str).collect())
    }
}

impl Wire for BlfStates {
    type Protobuf = proto::BusyUsers;

    fn into_protobuf(self) -> Self::Protobuf {
        let mut busy = proto::BusyUsers::default();
        for (user, state) in self {
            busy.pickups.extend(state.pickup.map(|pickup| (user.to_string(), pickup)));
            match state.engaged {
                Engaged::Calls => busy.calling.push(user.into()),
                Engaged::Rings => busy.ringing.push(user.into()),
                Engaged::Talks => busy.talking.push(user.into()),
            }
        }
        busy
    }

    fn from_protobuf(busy: Self::Protobuf) -> Option<Self> {
        let lists = [(busy.calling, Engaged::Calls), (busy.ringing, Engaged::Rings), (busy.talking, Engaged::Talks)];
        let users = lists.into_iter().flat_map(|(users, engaged)| users.into_iter().map(move |user| (user, engaged)));
        let state = |user: &str, engaged| BlfState { engaged, pickup: busy.pickups.get(user).cloned() };
        Some(users.map(|(user, engaged)| (user.as_str().into(), state(&user, engaged))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<Users>(&[&[1, 1, 1, b'a']]);
        assert_compatible::<BlfStates>(&[&[1, 1, 1, b'a', 0], &[1, 1, 1, b'a', 1], &[1, 1, 1, b'a', 2]]);
    }
}
