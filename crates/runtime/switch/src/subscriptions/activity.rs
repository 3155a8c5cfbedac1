//! Polls all nodes for the calls and registrations of the watched users. Nothing is stored, so a lamp never outlives
//! its call.

use crate::calls::Calls;
use crate::cluster::WireFormat;
use crate::registrations::user_aor;
use ::call::BlfUserState;
use mesh::{MessageKind, ReplySender};
use messaging::Presence;
use placement::{NodeId, shard_of};
use primitives::clock::Instant;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The first inter-node protocol version that supports the query for SIP users' call state.
const USER_ACTIVITY_PROTOCOL: u32 = 7;
/// How long each node may take to report. This includes the local node, where a call may be blocked on the disk.
const USER_ACTIVITY_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node's report stays valid. If the node has died, its calls have been taken over by then.
const USER_ACTIVITY_REPORT_TTL: Duration = Duration::from_secs(3);

type UserNameSet = FxHashSet<Box<str>>;

/// What subscribers learn of a SIP user that is in a call. With several calls, the greatest value takes precedence.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct BlfState {
    pub(super) engaged: BlfUserState,
    /// The Call-ID and our tag of the ringing INVITE, separated by a space. The postcard encoding has no room for them.
    #[serde(skip)]
    pub(super) pickup: Option<String>,
}

/// The users to report on.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct UserWatchList {
    pub(super) users: UserNameSet,
    /// Those whose registration matters too.
    #[serde(skip)]
    pub(super) presence: UserNameSet,
}

impl UserWatchList {
    pub(super) fn add_user(&mut self, user: &str, with_presence: bool) {
        self.users.insert(user.into());
        self.presence.extend(with_presence.then(|| Box::<str>::from(user)));
    }
}

/// The watched users that are in calls, and those that are registered.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct WatchedUserActivity {
    pub(super) calls: FxHashMap<Box<str>, BlfState>,
    #[serde(skip)]
    registered: UserNameSet,
}

impl WatchedUserActivity {
    /// A user's presence, given its latest publication.
    pub(super) fn presence_of(&self, user: &str, published: Option<(u64, &Presence)>) -> Presence {
        let is_in_call = self.calls.get(user).is_some_and(|state| state.engaged != BlfUserState::Rings);
        Presence::compose(published.map(|(_, presence)| presence), self.registered.contains(user), is_in_call)
    }

    fn note_call_state(&mut self, user: &str, state: BlfState) {
        if self.calls.get(user).is_none_or(|known| *known < state) {
            self.calls.insert(user.into(), state);
        }
    }
}

/// Each node's last report, with its time.
#[derive(Default)]
pub(super) struct UserActivityReports(FxHashMap<NodeId, (Instant, WatchedUserActivity)>);

impl UserActivityReports {
    /// Asks all nodes, and merges their reports.
    pub(super) async fn poll_all_nodes(&mut self, calls: &Arc<Calls>, watched: &UserWatchList) -> WatchedUserActivity {
        let cluster = &calls.cluster;
        let mut merged = WatchedUserActivity::default();
        let mut asked = JoinSet::new();
        if watched.users.is_empty() {
            return merged;
        }
        let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        for peer in peers.iter().filter(|peer| peer.is_up() && peer.linked && peer.protocol >= USER_ACTIVITY_PROTOCOL) {
            let cluster = Arc::clone(cluster);
            let question = watched.clone();
            let node = peer.id;
            asked.spawn(async move {
                Some((
                    node,
                    WatchedUserActivity::decode(
                        &cluster.ask_node(node, MessageKind::Lines, question, USER_ACTIVITY_REPORT_TIMEOUT).await?,
                    )?,
                ))
            });
        }
        let own_report = local_report(calls, watched.clone()).await.map(|report| (cluster.own_node_id(), report));
        let reports = asked.join_all().await;
        let now = supervise::now().mono;
        self.0.extend(reports.into_iter().flatten().chain(own_report).map(|(node, report)| (node, (now, report))));
        self.0.retain(|_, (at, _)| now.since(*at) < USER_ACTIVITY_REPORT_TTL);
        for (_, report) in self.0.values() {
            report.calls.iter().for_each(|(user, state)| merged.note_call_state(user, state.clone()));
            merged.registered.extend(report.registered.iter().cloned());
        }
        merged
    }
}

/// Those of `users` that are in a call on any node that responds in time.
pub(crate) async fn busy_users(calls: &Arc<Calls>, users: UserNameSet) -> FxHashMap<Box<str>, BlfUserState> {
    let activity = UserActivityReports::default()
        .poll_all_nodes(calls, &UserWatchList { users, presence: UserNameSet::default() })
        .await;
    activity.calls.into_iter().map(|(user, state)| (user, state.engaged)).collect()
}

/// Answers another node's poll; `None` if it cannot be decoded.
pub(super) fn answer_poll(calls: &Arc<Calls>, question: &[u8], reply: Option<ReplySender>) -> Option<()> {
    let (watched, reply) = UserWatchList::decode(question).zip(reply)?;
    let calls = Arc::clone(calls);
    let encoding = proto::BodyEncoding::of(question);
    supervise::spawn(async move {
        // Without a response, the other node keeps using the last one for a while.
        if let Some(activity) = local_report(&calls, watched).await {
            reply.send(activity.encode(encoding));
        }
    });
    Some(())
}

/// This node's report; `None` on timeout.
async fn local_report(
    calls: &Arc<Calls>,
    UserWatchList { users, mut presence }: UserWatchList,
) -> Option<WatchedUserActivity> {
    let shared_calls = Arc::clone(calls);
    let look = move || {
        let view = shared_calls.contexts.tables.view();
        let replicated = shared_calls.cluster.replicated_state();
        let now = supervise::now();
        let is_registered = |aor: String| {
            let shard = replicated.shard(shard_of(&aor));
            // Other nodes may have outdated bindings.
            let is_current = [shard.owner, shard.backup].contains(&Some(shared_calls.cluster.own_node_id()))
                || shared_calls.cluster.is_isolated();
            is_current && !shared_calls.effects.registrar.contacts.next_hops(&aor, now).is_empty()
        };
        presence.retain(|name| view.user(name).is_some_and(|user| is_registered(user_aor(user))));
        let mut activity = WatchedUserActivity { registered: presence, ..WatchedUserActivity::default() };
        shared_calls.for_each_blf_user(|line| {
            if users.contains(&*line.user) {
                let pickup = line.pickup.map(|[call_id, tag]| format!("{call_id} {tag}"));
                activity.note_call_state(&line.user, BlfState { engaged: line.engaged, pickup });
            }
        });
        activity
    };
    calls.blf_scanner.run_job(USER_ACTIVITY_REPORT_TIMEOUT, look).await
}

fn to_name_list(users: UserNameSet) -> Vec<String> {
    users.into_iter().map(String::from).collect()
}

fn set_of(users: Vec<String>) -> UserNameSet {
    users.into_iter().map(String::into_boxed_str).collect()
}

impl WireFormat for UserWatchList {
    type Protobuf = proto::WatchedUsers;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::WatchedUsers { users: to_name_list(self.users), presence: to_name_list(self.presence) }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { users: set_of(message.users), presence: set_of(message.presence) })
    }
}

impl WireFormat for WatchedUserActivity {
    type Protobuf = proto::BusyUsers;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        let mut busy = proto::BusyUsers { registered: to_name_list(self.registered), ..Default::default() };
        for (user, state) in self.calls {
            busy.pickups.extend(state.pickup.map(|pickup| (user.to_string(), pickup)));
            match state.engaged {
                BlfUserState::Calls => busy.calling.push(user.into()),
                BlfUserState::Rings => busy.ringing.push(user.into()),
                BlfUserState::Talks => busy.talking.push(user.into()),
            }
        }
        busy
    }

    fn from_protobuf(busy: Self::Protobuf) -> Option<Self> {
        let lists = [
            (busy.calling, BlfUserState::Calls),
            (busy.ringing, BlfUserState::Rings),
            (busy.talking, BlfUserState::Talks),
        ];
        let users = lists.into_iter().flat_map(|(users, engaged)| users.into_iter().map(move |user| (user, engaged)));
        let state = |user: &str, engaged| BlfState { engaged, pickup: busy.pickups.get(user).cloned() };
        let calls = users.map(|(user, engaged)| (user.as_str().into(), state(&user, engaged))).collect();
        Some(Self { calls, registered: set_of(busy.registered) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<UserWatchList>(&[&[1, 1, 1, b'a']]);
        assert_compatible::<WatchedUserActivity>(&[&[1, 1, 1, b'a', 0], &[1, 1, 1, b'a', 1], &[1, 1, 1, b'a', 2]]);
    }
}
