//! The leader's side of a join: validates the new node, commits it as a member, and returns the member list.

use crate::authorisation::{check_certificate, check_protocol};
use crate::core::{SharedState, count_refused};
use crate::proto::join_reply::Answer;
use crate::proto::{Identity, JoinRequest, Joined, Leader, Neighbour, Reason, Refused};
use placement::{ChangeRejectReason, ClusterChange, ClusterChangeOutcome, Liveness, Member};
use tonic::Status;

/// How many join responses are kept for retries.
const MAX_CACHED_JOIN_RESPONSES: usize = 64;

/// Handles a join request.
pub(crate) async fn answer(core: &SharedState, request: JoinRequest, certificate: Option<&str>) -> Answer {
    let from = request.from.clone().unwrap_or_default();
    let answer = match check(core, &from, certificate) {
        Err(refused) => Answer::Refused(refused),
        Ok(()) => take(core, request, &from).await,
    };
    if let Answer::Refused(refused) = &answer {
        count_refused("join");
        tracing::info!(name = %from.name, reason = %refused.text, "cluster: rejected a node's request to join");
    }
    answer
}

fn check(core: &SharedState, from: &Identity, certificate: Option<&str>) -> Result<(), Refused> {
    check_protocol(from).map_err(|status| because(Reason::Protocol, &status))?;
    check_certificate(from, certificate).map_err(|status| because(Reason::Certificate, &status))?;
    let me = core.connections.me();
    if me.cluster.is_empty() || me.incarnation == 0 {
        return Err(refuse(Reason::NotNow, "this node has not joined a cluster itself yet".to_owned()));
    }
    if !from.cluster.is_empty() && from.cluster != me.cluster {
        let text = format!("it belongs to cluster {}, this is {}", from.cluster, me.cluster);
        return Err(refuse(Reason::OtherCluster, text));
    }
    Ok(())
}

async fn take(core: &SharedState, request: JoinRequest, from: &Identity) -> Answer {
    if !core.tables.leads().await {
        let leader = core.tables.leadership().borrow().leader.clone();
        return match leader {
            Some((node, mesh)) if node != core.connections.node() => {
                let known = core.tables.cluster().member(node).map(|member| member.mesh.to_string());
                Answer::Leader(Leader { node, mesh: known.unwrap_or(mesh) })
            }
            Some(_) | None => {
                Answer::Refused(refuse(Reason::NotNow, "the cluster has no Raft leader at the moment".to_owned()))
            }
        };
    }
    let mut answered = core.joined.lock().await;
    if let Some((_, answer)) = answered.iter().find(|(id, _)| *id == request.request && !id.is_empty()) {
        return answer.clone();
    }
    let id = request.request.clone();
    let answer = commit(core, member(request, from)).await;
    if matches!(answer, Answer::Joined(_)) {
        if answered.len() == MAX_CACHED_JOIN_RESPONSES {
            answered.pop_front();
        }
        answered.push_back((id, answer.clone()));
    }
    answer
}

fn member(request: JoinRequest, from: &Identity) -> Member {
    Member {
        id: 0,
        name: from.name.as_str().into(),
        site: request.site.into(),
        mesh: request.mesh.into(),
        http: request.http.into(),
        sip: request.sip.into_iter().map(Into::into).collect(),
        witness: request.witness,
        incarnation: 0,
        liveness: Liveness::Up,
        protocol: from.protocol,
    }
}

/// Removes the old member entry of a node that rejoins with an empty disk, as `tandem cluster remove` would. The entry
/// is recognised by its name and address. The node cannot reuse it, because it has lost the record of its Raft vote and
/// could vote twice. It can join as a new member once the old one has been declared failed and its shards have moved.
async fn make_way(core: &SharedState, newcomer: &Member) -> Result<(), Refused> {
    let cluster = core.tables.cluster();
    let is_former = |member: &&Member| member.mesh == newcomer.mesh;
    let Some(former) = cluster.member_named(&newcomer.name).filter(is_former) else { return Ok(()) };
    let not_now =
        |why: &str| refuse(Reason::NotNow, format!("{} has lost its disk and can rejoin when {why}", former.name));
    if former.liveness != Liveness::Fenced || cluster.shards().iter().any(|shard| shard.owner == Some(former.id)) {
        return Err(not_now("other nodes have taken over its shards"));
    }
    match core.tables.change_cluster(ClusterChange::Remove(former.id)).await {
        Ok(ClusterChangeOutcome::Done { .. }) => {
            tracing::warn!(node = former.id, name = %former.name, "cluster: a node returned without its disk and joins as a new member");
            // A voter's seat stays empty until the new member has the tables, so that changes still reach two disks.
            if !core.tables.voters().contains(&former.id)
                && let Err(error) = core.tables.remove_learner(former.id).await
            {
                tracing::warn!(node = former.id, %error, "cluster: failed to stop Raft replication to a removed node; it will be stopped shortly");
            }
            Ok(())
        }
        Ok(ClusterChangeOutcome::Stale(stale)) => Err(refuse(Reason::NotNow, stale.to_string())),
        Err(error) => Err(refuse(Reason::NotNow, error.to_string())),
    }
}

async fn commit(core: &SharedState, member: Member) -> Answer {
    if let Err(refused) = make_way(core, &member).await {
        return Answer::Refused(refused);
    }
    let mesh = member.mesh.to_string();
    let outcome = core.tables.change_cluster(ClusterChange::Join(member)).await;
    let (node, incarnation) = match outcome {
        Ok(ClusterChangeOutcome::Done { node, incarnation }) => (node, incarnation),
        Ok(ClusterChangeOutcome::Stale(stale)) => return Answer::Refused(refuse(reason(&stale), stale.to_string())),
        Err(raft_store::TableStoreError::Membership(why)) => return Answer::Refused(refuse(Reason::Protocol, why)),
        Err(error) => return Answer::Refused(refuse(Reason::NotNow, error.to_string())),
    };
    // Only log a failure: the leader's duties retry this for any member without the log.
    if let Err(error) = core.tables.add_learner(node, mesh).await {
        tracing::warn!(node, name = core.name(node), %error, "cluster: failed to start Raft replication to a new node; the leader will retry");
    }
    let cluster = core.tables.cluster();
    let members = cluster.members().values().map(|member| Neighbour {
        node: member.id,
        name: member.name.to_string(),
        site: member.site.to_string(),
        mesh: member.mesh.to_string(),
    });
    Answer::Joined(Joined { cluster: cluster.id.clone(), node, incarnation, members: members.collect() })
}

fn reason(stale: &ChangeRejectReason) -> Reason {
    match stale {
        ChangeRejectReason::NameTaken(_) => Reason::NameTaken,
        ChangeRejectReason::Unknown(_) => Reason::Removed,
        ChangeRejectReason::Founded
        | ChangeRejectReason::Incarnation(_)
        | ChangeRejectReason::Owns(..)
        | ChangeRejectReason::Fenced(_)
        | ChangeRejectReason::Unfounded
        | ChangeRejectReason::Full(_)
        | ChangeRejectReason::Malformed(_)
        | ChangeRejectReason::Steps(_)
        | ChangeRejectReason::Moved => Reason::Invalid,
    }
}

fn because(reason: Reason, status: &Status) -> Refused {
    refuse(reason, status.message().to_owned())
}

fn refuse(reason: Reason, text: String) -> Refused {
    Refused { reason: reason.into(), text }
}
