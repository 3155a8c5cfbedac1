//! The callback number of an emergency caller that has no caller ID.
//!
//! Carriers look up an address by the number, so a DID at another address is worse than none.

use crate::identity::source::TrunkOrUser;
use routing::View;
use schema::tables::IndexTerm;
use schema::{CivicPart, Destination, E164, Location, Number};

/// A DID, and its address as far as the tables tell.
struct EmergencyCallbackCandidate<'v> {
    did: &'v Number,
    location: Option<&'v Location>,
}

/// Chooses a DID of the caller's account, with its location if it leads to the caller. `own` is the location of the
/// calling user or trunk.
pub(super) fn choose_did<'v>(
    view: &'v View,
    source: &TrunkOrUser,
    own: Option<&Location>,
    of_account: Option<&Location>,
) -> Option<(E164, Option<&'v Location>)> {
    let account = source.to_routing_origin().account()?;
    let here = source.to_did_destination();
    let numbers = view.tables().numbers();
    let unowned = numbers.find(IndexTerm::LeadsTo(&here)).filter(|did| did.account.is_none() && did.to == here);
    let mut dids: Vec<EmergencyCallbackCandidate<'_>> = numbers
        .find(IndexTerm::Account(account))
        .chain(unowned)
        .filter(|did| did.status.is_active() && !did.open_length && distance_to_caller(view, did, &here).is_some())
        .map(|did| EmergencyCallbackCandidate { did, location: did_location(view, did).or(of_account) })
        .collect();
    // A DID's own location may name another user's floor or room.
    dids.sort_by_cached_key(|EmergencyCallbackCandidate { did, .. }| {
        (distance_to_caller(view, did, &here), did.location.is_some())
    });
    // A trusted trunk may be a network, whose DIDs belong to unrelated subscribers.
    let needs_address = dids.len() > 1 && source.trunk().is_some_and(|trunk| trunk.is_trusted());
    let direct = dids.partition_point(|EmergencyCallbackCandidate { did, .. }| did.to == here);
    if let Some(number) = first_at(&dids[..direct], own, needs_address) {
        return Some((number, view.number(number).and_then(|did| did.location.as_deref())));
    }
    first_at(&dids, own.or(of_account), needs_address).map(|number| (number, None))
}

/// The first DID at the caller's address, or else without any. A caller without an address is taken to be where all the
/// DIDs are.
fn first_at(dids: &[EmergencyCallbackCandidate<'_>], caller: Option<&Location>, needs_address: bool) -> Option<E164> {
    let is_at = |did: &EmergencyCallbackCandidate<'_>, site: &Location| {
        did.location.is_some_and(|at| is_same_building(at, site))
    };
    let common = dids.first()?.location.filter(|site| dids.iter().all(|did| is_at(did, site)));
    let there = caller.or(common).and_then(|site| dids.iter().find(|did| is_at(did, site)));
    there
        .or_else(|| dids.iter().find(|did| did.location.is_none() && !needs_address))
        .map(|candidate| candidate.did.number)
}

/// Ranks how directly a call to `did` reaches the caller, which is `here`; `None` if no person would answer it.
fn distance_to_caller(view: &View, did: &Number, here: &Destination) -> Option<u8> {
    let is_member = |group: &str| view.tables().groups().get(group).is_some_and(|row| row.members.contains(here));
    match &did.to {
        to if to == here => Some(0),
        Destination::Group(name) if is_member(name) => Some(1),
        Destination::Group(_) | Destination::User(_) | Destination::Trunk(_) => Some(2),
        Destination::Menu(_) | Destination::Queue(_) | Destination::Number(_) | Destination::Plan(_) => Some(3),
        Destination::Unassigned
        | Destination::Room(_)
        | Destination::Voicemail(_)
        | Destination::Announcement(_)
        | Destination::Stream(_) => None,
    }
}

/// The location of a DID, or else of the user or trunk to which it leads.
fn did_location<'v>(view: &'v View, did: &'v Number) -> Option<&'v Location> {
    let user = if let Destination::User(name) = &did.to { view.user(name) } else { None };
    let trunk = if let Destination::Trunk(name) = &did.to { view.trunk(name) } else { None };
    did.location.as_deref().or_else(|| user?.location.as_deref()).or_else(|| trunk?.location.as_deref())
}

fn is_same_building(one: &Location, other: &Location) -> bool {
    const INDOOR_CIVIC_ADDRESS_PARTS: [CivicPart; 4] =
        [CivicPart::Name, CivicPart::Floor, CivicPart::Unit, CivicPart::Room];
    let mut parts = one.parts.keys().chain(other.parts.keys());
    one.country == other.country
        && parts.all(|part| INDOOR_CIVIC_ADDRESS_PARTS.contains(part) || one.parts.get(part) == other.parts.get(part))
}
