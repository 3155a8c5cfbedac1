//! Registrations over the cluster: each address of record belongs to the owner of its shard, and the shard's backup, in
//! another site, has a copy. A REGISTER goes to the owner from wherever it comes in; whoever calls an address asks the owner. The nodes
//! that its phones registered over have copies too, for when they are left alone.

use super::contacts::{Turn, aor_in, hops_of};
use super::wire::{Copies, Message};
use super::{Registrar, grant};
use crate::cluster::{Cluster, Whose};
use crate::hops::Hops;
use ::registrar::{Aor, Binding};
use mesh::Kind;
use placement::{NodeId, shard_of};
use sip::Flow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long an owner or a backup may take to say where an address is: within a call's setup.
const LOOKUP: Duration = Duration::from_millis(500);
/// How long others may take to say what they hold: whoever asks the owner is still waiting then.
const HELD: Duration = Duration::from_millis(250);
/// How long a backup may take to hold a copy before the phone hears that it is registered.
const COPY: Duration = Duration::from_millis(500);

/// Where an address can be reached, if this node knows without asking another.
pub(crate) fn known(registrar: &Registrar, aor: &str) -> Option<Hops> {
    let now = supervise::now();
    let (cluster, shard) = (&registrar.cluster, shard_of(aor));
    let ours = match cluster.whose(shard, now.mono) {
        // A shard that has just come here may have left its rows behind, or older ones here. Where several nodes are left alone, each has what came
        // to it.
        Whose::Ours | Whose::Nobody => is_whole(registrar, shard) || cluster.is_alone() && !cluster.has_others(),
        Whose::Of(owner) => !cluster.is_up(owner) && cluster.replicated().shard(shard).backup == Some(cluster.me()),
    };
    ours.then(|| reachable(registrar, registrar.contacts.find(aor, now)))
}

/// Asks the owner of an address where it can be reached, and its backup when the owner says nothing.
pub(crate) async fn find(registrar: &Arc<Registrar>, aor: &str) -> Hops {
    reachable(registrar, look_up(registrar, aor).await)
}

/// The same with all that is known of each contact, and the way to it; none where the node is gone that it registered over.
pub(super) async fn bindings(registrar: &Arc<Registrar>, aor: &str) -> Vec<(Binding, Option<Flow>)> {
    let found = allowed(registrar, look_up(registrar, aor).await);
    let contacts = found.iter().flat_map(|aor| aor.contacts(supervise::now().mono));
    contacts.map(|binding| (binding.clone(), way(&registrar.cluster, binding.flow))).collect()
}

async fn look_up(registrar: &Arc<Registrar>, aor: &str) -> Option<Aor> {
    let (cluster, replicated) = (&registrar.cluster, registrar.cluster.replicated());
    let shard = replicated.shard(shard_of(aor));
    let is_ours = shard.owner.is_none_or(|owner| owner == cluster.me())
        || cluster.whose(shard_of(aor), supervise::now().mono) == Whose::Ours;
    for node in [shard.owner, shard.backup].into_iter().flatten().filter(|_| !is_ours) {
        if node == cluster.me() {
            return registrar.contacts.find(aor, supervise::now());
        }
        let question = Message::Lookup(aor.into()).encode();
        let answer = cluster.ask(node, Kind::Registration, question, LOOKUP).await;
        if let Some(copies) = answer.and_then(|answer| Copies::decode(&answer)) {
            return aor_in(&copies, supervise::now());
        }
    }
    // Without owner and backup there are those that its phones have registered over.
    gather(registrar, aor).await;
    registrar.contacts.find(aor, supervise::now())
}

/// Whether everything that others had of a shard of this node is here.
pub(super) fn is_whole(registrar: &Registrar, shard: u16) -> bool {
    let alone = registrar.cluster.mesh().is_none();
    alone || registrar.contacts.is_whole(shard, registrar.cluster.replicated().shard(shard).epoch)
}

/// Has here what any other node holds of an address whose shard has just come to this one, or has lost its nodes. Whoever does not
/// answer in time is not waited for.
pub(super) async fn gather(registrar: &Arc<Registrar>, aor: &str) {
    if is_whole(registrar, shard_of(aor)) {
        return;
    }
    let (me, replicated, mut asked) = (registrar.cluster.me(), registrar.cluster.replicated(), JoinSet::new());
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    for node in others.map(|member| member.id).filter(|node| registrar.cluster.is_up(*node)) {
        let (registrar, question) = (Arc::clone(registrar), Message::Held(aor.into()).encode());
        asked.spawn(async move { registrar.cluster.ask(node, Kind::Registration, question, HELD).await });
    }
    while let Some(answer) = asked.join_next().await {
        let copies = answer.ok().flatten().and_then(|answer| Copies::decode(&answer));
        let adopted = copies.map(|copies| registrar.contacts.adopt(&copies, supervise::now()));
        if adopted.is_some_and(|news| news.is_ok_and(|news| !news.is_empty())) {
            registrar.contacts.lacks_copy(aor);
        }
    }
}

/// One whose line or password is gone is not reached, even before its registration has been ended.
fn allowed(registrar: &Registrar, aor: Option<Aor>) -> Option<Aor> {
    let view = registrar.contexts.tables.view();
    aor.filter(|aor| grant::holds(&view, aor.name(), aor.grant()))
}

/// If the node is gone that a phone registered over, this one tries the address itself.
fn reachable(registrar: &Registrar, aor: Option<Aor>) -> Hops {
    let Some(aor) = allowed(registrar, aor) else { return Hops::new() };
    let mut hops = hops_of(&aor, supervise::now(), |flow| way(&registrar.cluster, *flow).is_some());
    // A NAT mapping outlives a restart of its node: retransmissions go through that node again as soon as it is back.
    let kept = |flow: Flow| way(&registrar.cluster, flow).or((!flow.transport.is_reliable()).then_some(flow));
    hops.iter_mut().for_each(|hop| hop.flow = hop.flow.and_then(kept));
    hops
}

/// A phone is reached through the node that it registered over: its NAT knows no other.
fn way(cluster: &Cluster, flow: Flow) -> Option<Flow> {
    if cluster.reach.is_deaf(flow.edge) {
        return None;
    }
    if flow.edge == cluster.me() {
        return Some(Flow { edge: 0, ..flow });
    }
    Some(flow).filter(|flow| flow.edge == 0 || cluster.is_up(flow.edge))
}

/// The flow of a REGISTER as a binding keeps it: whichever node reads it later must know whose socket it was.
pub(super) fn absolute(cluster: &Cluster, flow: Flow) -> Flow {
    Flow { edge: if flow.edge == 0 { cluster.me() } else { flow.edge }, ..flow }
}

/// In whose turn a REGISTER is written down.
pub(super) fn turn(cluster: &Cluster, aor: &str) -> Turn {
    let replicated = cluster.replicated();
    let shard = replicated.shard(shard_of(aor));
    // A node that is left alone writes for others as well. It does so in a turn that is over: whatever the owner writes counts more.
    let is_owner = shard.owner == Some(cluster.me());
    Turn { epoch: if is_owner { shard.epoch } else { shard.epoch.saturating_sub(1) }, life: cluster.incarnation() }
}

/// Has the backup keep what an address holds now. Without a backup, or without its word in time, the registration stands all
/// the same and is counted: it would not survive this node. The keeper tells the backup once it can be reached.
pub(super) async fn protect(registrar: &Registrar, aor: &str) {
    if !registrar.cluster.acts_for(shard_of(aor), supervise::now().mono) {
        // This node is alone, and others may act for the address: they are told when it is with them again.
        registrar.contacts.lacks_copy(aor);
    }
    let Some(backup) = backup_of(&registrar.cluster, aor) else { return };
    let copies = Message::Copy(registrar.contacts.copies([aor], supervise::now())).encode();
    if registrar.cluster.ask(backup, Kind::Registration, copies, COPY).await.is_none() {
        tracing::debug!(backup, "registrar: a registration is not replicated");
        metrics::counter!("tandem_registrations_unprotected_total").increment(1);
        registrar.contacts.lacks_copy(aor);
    }
}

fn backup_of(cluster: &Cluster, aor: &str) -> Option<NodeId> {
    cluster.mesh()?;
    cluster.replicated().shard(shard_of(aor)).backup
}

/// The nodes that phones of an address have registered over.
pub(super) fn edges(aor: &Aor) -> BTreeSet<NodeId> {
    aor.contacts(supervise::now().mono).iter().map(|binding| binding.flow.edge).collect()
}

/// Has those nodes told what an address holds now, and those that it had `before`: one that loses all others goes on with its own phones. The
/// phone does not wait for that.
pub(super) fn tell_edges(registrar: &Registrar, aor: &Aor, before: &BTreeSet<NodeId>) {
    let (me, backup, now) = (registrar.cluster.me(), backup_of(&registrar.cluster, aor.name()), edges(aor));
    let others = now.union(before).filter(|edge| **edge != 0 && **edge != me && Some(**edge) != backup);
    others.for_each(|edge| registrar.contacts.lacks((Some(*edge), (&**aor.name()).into())));
}

/// What a node has taken while it was alone has come to the owner: the backup has to hear of it too.
pub(super) fn pass_on(registrar: &Registrar, copies: &Copies, news: &BTreeSet<u16>) {
    let is_owned = registrar.cluster.owned();
    let names = copies.iter().map(|(name, ..)| (name, shard_of(name)));
    let passed = names.filter(|(_, shard)| news.contains(shard) && is_owned(*shard));
    passed.for_each(|(name, _)| registrar.contacts.lacks_copy(name));
}
