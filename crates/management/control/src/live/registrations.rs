//! Lists, looks up and removes registrations on the nodes that hold them.

use super::Control;
use super::aors::last_aor;
use super::merge;
use super::node_query::{MAX_AORS_PER_QUERY, NodeQuery, NodeReply};
use super::peers::PeerReplies;
use api::Problem;
use futures_util::future::join_all;
use placement::{NodeId, shard_of};
use schema::Destination;
use std::collections::{BTreeMap, HashMap, HashSet};
use switch::registrations::{trunk_aor, user_aor};

impl Control {
    /// A page of the registrations of all nodes.
    pub(super) async fn list_registrations(&self, listing: api::Listing) -> Result<api::Registrations, Problem> {
        let (limit, begin) =
            (listing.limit.unwrap_or(api::DEFAULT_LISTING_ROWS), listing.after.as_deref().map(last_aor));
        let read = |reply| if let NodeReply::Registrations(page) = reply { Some(page) } else { None };
        let question = |after: Option<String>, limit| NodeQuery::Registrations {
            account: listing.account.clone(),
            after: after.or_else(|| begin.clone()),
            limit,
        };
        // One more, so that a trunk and a user of the same name stay together.
        let PeerReplies { replies, missing } = self.gather(limit + 1, question, read).await?;
        let (mut registrations, more) = merge::registrations(replies.into_iter().map(|(_, page)| page), limit);
        let view = self.parts.tables.view();
        // A node of an older release reports neither source nor account. A name of both kinds stays without an account.
        for row in registrations.iter_mut().filter(|row| row.source.is_none()) {
            let account = match (view.user(&row.name), view.trunk(&row.name)) {
                (Some(user), None) => user.account.as_deref(),
                (None, Some(trunk)) => trunk.account.as_deref(),
                (Some(_), Some(_)) | (None, None) => None,
            };
            row.account = account.map(str::to_owned);
        }
        let next = registrations.last().filter(|_| more).map(|row| row.name.clone());
        Ok(api::Registrations { registrations, more, next, missing })
    }

    /// Removes a party's bindings on the node that owns its AoR, and returns whether it had any.
    pub(super) async fn remove_bindings(&self, party: &Destination) -> Result<bool, Problem> {
        let Some(aor) = self.aor(party) else { return Ok(false) };
        let failed =
            |why: &str| Problem::new(503, format!("the registration was not removed: {why}")).hint("try again");
        let replicated = self.parts.cluster.replicated_state();
        let owner = self.holder(&aor).and_then(|node| replicated.member(node)).cloned();
        let owner = owner.ok_or_else(|| failed("no node is responsible for it at the moment"))?;
        let read = |reply| if let NodeReply::Unregistered { found } = reply { Some(found) } else { None };
        let question = NodeQuery::Unregister { aor };
        let found = match owner.id == self.parts.cluster.own_node_id() {
            true => read(self.local.answer(question).await).ok_or_else(|| "does not hold it at the moment".to_owned()),
            false => self.peers.one(&owner, &question, read).await,
        };
        found.map_err(|why| failed(&format!("node {}: {why}", owner.name)))
    }

    /// The node to query for an AoR: the shard's owner, or else its standby.
    fn holder(&self, aor: &str) -> Option<NodeId> {
        let (cluster, replicated) = (&self.parts.cluster, self.parts.cluster.replicated_state());
        let shard = replicated.shard(shard_of(aor));
        let up = |node: &NodeId| cluster.is_up(*node);
        shard.owner.filter(up).or_else(|| shard.backup.filter(up))
    }

    /// Which of these AoRs are registered according to one node; `None` if it does not respond.
    async fn registered_at(&self, node: NodeId, aors: &[String]) -> Option<HashSet<String>> {
        let read = |reply| if let NodeReply::Registered { aors } = reply { Some(aors) } else { None };
        let mut found = HashSet::new();
        for some in aors.chunks(MAX_AORS_PER_QUERY) {
            let question = NodeQuery::Registered { aors: some.to_vec() };
            let replies = if node == self.parts.cluster.own_node_id() {
                read(self.local.answer(question).await)?
            } else {
                let member = self.parts.cluster.replicated_state().member(node)?.clone();
                self.peers.one(&member, &question, read).await.ok()?
            };
            found.extend(replies);
        }
        Some(found)
    }

    /// The AoR of a SIP user or trunk, if it is configured.
    fn aor(&self, of: &Destination) -> Option<String> {
        let view = self.parts.tables.view();
        match of {
            Destination::User(name) => view.user(name).map(|user| user_aor(user)),
            Destination::Trunk(name) => view.trunk(name).map(|trunk| trunk_aor(trunk)),
            Destination::Number(_)
            | Destination::Plan(_)
            | Destination::Unassigned
            | Destination::Voicemail(_)
            | Destination::Announcement(_)
            | Destination::Stream(_)
            | Destination::Group(_)
            | Destination::Menu(_)
            | Destination::Queue(_)
            | Destination::Room(_) => None,
        }
    }

    /// Which of these SIP users and trunks are registered. Those whose node does not respond are omitted.
    pub(super) async fn registrations_of(&self, destinations: Vec<Destination>) -> HashMap<Destination, bool> {
        let (mut by_node, mut answer) = (BTreeMap::<NodeId, Vec<String>>::new(), HashMap::new());
        let aors: Vec<(Destination, Option<String>)> =
            destinations.into_iter().map(|one| (one.clone(), self.aor(&one))).collect();
        for aor in aors.iter().filter_map(|(_, aor)| aor.as_ref()) {
            if let Some(node) = self.holder(aor) {
                by_node.entry(node).or_default().push(aor.clone());
            }
        }
        let asked = by_node.iter().map(|(node, aors)| async move { (aors, self.registered_at(*node, aors).await) });
        let mut known = HashMap::new();
        for (aors, found) in join_all(asked).await {
            let Some(found) = found else { continue };
            known.extend(aors.iter().map(|aor| (aor.as_str(), found.contains(aor))));
        }
        for (one, aor) in aors {
            match aor.as_deref() {
                // A destination that is not configured cannot be registered.
                None => drop(answer.insert(one, false)),
                Some(aor) => answer.extend(known.get(aor).map(|registered| (one, *registered))),
            }
        }
        answer
    }
}
