//! Judges a customer's change to a permitted column by its effect, and records what the customer has replaced.

use super::gateways::move_gateways;
use super::ownership::forbidden;
use super::{Audience, EditError, EditErrorCode, MASKED_DESTINATION};
use crate::column::ReferenceKind;
use crate::column::value::split_host_port;
use crate::row::Row;
use crate::rows::{Account, Destination, Ingress, Location, Number, User};
use crate::tables::Tables;
use crate::version_gate::VersionGate;
use placement::Cluster;
use rustc_hash::FxHashSet;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;

/// The fewest digits of a number that a customer may forward to. Shorter ones are emergency or service numbers.
const MIN_FORWARD_TARGET_DIGITS: usize = 7;

/// What a customer's edits depend on besides the tables.
#[derive(Clone, Debug, Default)]
pub struct CustomerEditContext {
    /// The IP addresses of the nodes.
    pub addresses: Vec<IpAddr>,
    /// The columns that some node cannot store yet.
    pub withheld: VersionGate,
}

impl CustomerEditContext {
    /// Describes a cluster. `local` are this node's addresses, which a standalone node does not store as a member.
    #[must_use]
    pub fn of(cluster: &Cluster, local: &[IpAddr]) -> Self {
        let hosts = cluster.members().values().flat_map(|member| member.sip.iter().chain([&member.mesh]));
        let addresses = hosts.filter_map(|host| split_host_port(host)?.0.parse::<IpAddr>().ok());
        Self { addresses: addresses.chain(local.iter().copied()).collect(), withheld: VersionGate::from(cluster) }
    }

    /// Whether all nodes can store who has set a key.
    pub(super) fn records_writers(&self) -> bool {
        self.withheld.is_empty() || !self.withheld.has("set_by_customer")
    }
}

impl Tables {
    /// Replaces each [`MASKED_DESTINATION`] that a customer sends back in `new` with the destination that it stands
    /// for.
    pub(super) fn unmask(&self, was: &Row, audience: &Audience, new: &mut Value) {
        let (shown, old) = (self.to_json(was, audience), was.to_public_json());
        for (key, value) in new.as_object_mut().into_iter().flatten() {
            let source = if key == "to" && shown["to"] != MASKED_DESTINATION { "original_to" } else { key.as_str() };
            if *value == MASKED_DESTINATION && shown[source] == MASKED_DESTINATION {
                *value = old[source].clone();
            }
            // The items of a list may have moved, so each is recognised by how it was shown. If only some of several
            // equal ones come back, they stay masked and are refused.
            let sent = value.clone();
            let count =
                |list: &Value, item: &Value| list.as_array().into_iter().flatten().filter(|it| *it == item).count();
            let is_complete = |item: &Value| count(&sent, item) == count(&shown[source], item);
            let lists = shown[source].as_array().zip(old[source].as_array());
            let pairs = lists.into_iter().flat_map(|(shown, old)| shown.iter().zip(old));
            for (masked, real) in pairs.filter(|(masked, real)| masked != real && is_complete(masked)) {
                if let Some(item) = value.as_array_mut().into_iter().flatten().find(|item| **item == *masked) {
                    item.clone_from(real);
                }
            }
        }
    }

    /// The row to store when a customer changes `was` to `now`, or creates it.
    pub(super) fn changed_by_customer(
        &self,
        was: Option<&Row>,
        now: &Row,
        nodes: &CustomerEditContext,
    ) -> Result<Row, Vec<EditError>> {
        let kept = was.map(Row::references).unwrap_or_default();
        for new in now.references().into_iter().filter(|new| !kept.contains(new)) {
            let is_restored =
                new.field == "to" && kept.iter().any(|old| old.field == "original_to" && old.target == new.target);
            // A row that does not exist gets the same answer as another account's.
            let is_allowed = new.target == now.key()
                || now.account().is_some_and(|account| self.is_available(&new.target, account))
                || (is_restored && self.account_of(&new.target).is_none());
            if !is_allowed {
                let what = match is_restored {
                    true => "the original destination is no longer available".to_owned(),
                    false => format!("your account has no {}", new.target),
                };
                let hint = match new.how == ReferenceKind::Destination {
                    true => "choose one of your own, or a phone number",
                    false => "choose one of your own",
                };
                let refusal = EditError::new(EditErrorCode::Foreign, what, hint);
                return Err(vec![refusal.field(new.field)]);
            }
        }
        self.check_destinations(was, now)?;
        if was.and_then(Row::location).is_some() && now.location().is_none() {
            return Err(vec![
                forbidden("a customer may correct an emergency address, but not remove it").field("location"),
            ]);
        }
        match (was, now) {
            (Some(Row::Account(was)), Row::Account(account)) => check_channels(was, account).map(|()| now.clone()),
            (Some(Row::Number(was)), Row::Number(now)) => Ok(Row::Number(self.forwarded(was, now, nodes).into())),
            (Some(Row::Trunk(was)), Row::Trunk(now)) => match self.override_forbidden_to_customer(was, now) {
                Some(path) => Err(vec![forbidden(format!("a customer may not change `{path}`")).field(path)]),
                None => Ok(Row::Trunk(self.with_sources(was, now, nodes)?.into())),
            },
            // A phone without a caller ID presents its name, which could then be anybody's number.
            (None, Row::User(user)) if resembles_number(user) => {
                let refusal = EditError::new(
                    EditErrorCode::Invalid,
                    "the name looks like a phone number",
                    "begin it with a letter",
                );
                Err(vec![refusal.field("name")])
            }
            _ if was.and_then(Row::extension) != now.extension() => {
                let country = now.account().and_then(|name| self.accounts().get(name)?.country());
                let Some(number) = now.extension().and_then(|it| it.emergency_number(country)) else {
                    return Ok(now.clone());
                };
                let what = format!("{number} is an emergency number");
                Err(vec![EditError::new(EditErrorCode::Invalid, what, "choose another extension").field("extension")])
            }
            _ => Ok(now.clone()),
        }
    }

    fn check_destinations(&self, was: Option<&Row>, now: &Row) -> Result<(), Vec<EditError>> {
        let kept = was.map(destinations).unwrap_or_default();
        for (field, to) in destinations(now).into_iter().filter(|new| !kept.contains(new)) {
            let what = if matches!(to, Destination::Number(number) if number.digits().len() < MIN_FORWARD_TARGET_DIGITS)
            {
                format!("a customer may not forward to a short or emergency number such as `{to}`")
            } else if now.account().is_some_and(|account| self.pays_vendor(to, account)) {
                "a customer may not send its calls to a trunk on which it sells termination".to_owned()
            } else {
                continue;
            };
            return Err(vec![forbidden(what).field(field)]);
        }
        Ok(())
    }

    fn forwarded(&self, was: &Number, now: &Number, nodes: &CustomerEditContext) -> Number {
        let is_restored = was.original_to.as_deref() == Some(&now.to);
        let is_providers = !matches!(was.to, Destination::Number(_)) && self.owner_of(&was.to).is_none();
        // The customer may have chosen a built-in announcement in between.
        let is_providers =
            is_providers && (was.original_to.is_none() || !matches!(was.to, Destination::Announcement(_)));
        let original_to = match is_providers && was.to != now.to && !nodes.withheld.has("original_to") {
            true => Some(Box::new(was.to.clone())),
            false => was.original_to.clone().filter(|_| !is_restored),
        };
        Number { original_to, ..now.clone() }
    }

    /// Whether a call to a destination can reach a trunk for which `account` is paid, without dialling a number.
    #[must_use]
    pub fn pays_vendor(&self, to: &Destination, account: &str) -> bool {
        let (mut open, mut seen) = (vec![to], FxHashSet::default());
        while let Some(to) = open.pop() {
            match to {
                _ if !seen.insert(to) => {}
                Destination::Trunk(name) => {
                    let own = self.trunks().get(name).filter(|trunk| trunk.account.as_deref() == Some(account));
                    if own.and_then(|trunk| trunk.egress.as_ref()).is_some_and(|egress| egress.buy_deck.is_some()) {
                        return true;
                    }
                }
                Destination::Group(name) => {
                    open.extend(self.groups().get(name).into_iter().flat_map(|row| row.destinations()).map(|it| it.1));
                }
                Destination::Menu(name) => {
                    open.extend(self.menus().get(name).into_iter().flat_map(|row| row.destinations()).map(|it| it.1));
                }
                Destination::Queue(name) => {
                    open.extend(self.queues().get(name).and_then(|row| row.on_overflow.as_ref()))
                }
                Destination::User(name) => {
                    open.extend(self.users().get(name).into_iter().flat_map(|row| row.destinations()).map(|it| it.1));
                }
                Destination::Room(_)
                | Destination::Voicemail(_)
                | Destination::Number(_)
                | Destination::Plan(_)
                | Destination::Unassigned
                | Destination::Announcement(_)
                | Destination::Stream(_) => {}
            }
        }
        false
    }
}

impl Row {
    /// The row's own emergency address.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "other tables do not have the column")]
    pub fn location(&self) -> Option<&Location> {
        match self {
            Self::Account(row) => row.location.as_deref(),
            Self::Trunk(row) => row.location.as_deref(),
            Self::User(row) => row.location.as_deref(),
            Self::Number(row) => row.location.as_deref(),
            _ => None,
        }
    }
}

/// Checks that the channels which a customer chooses are within the range that its provider allows.
fn check_channels(was: &Account, now: &Account) -> Result<(), Vec<EditError>> {
    let rights = was.rights();
    let allowed = rights.min_channels.max(1)..=rights.max_channels;
    if now.channels == was.channels || allowed.contains(&now.channels) {
        return Ok(());
    }
    let what = format!("your account can have {} to {} channels", allowed.start(), allowed.end());
    Err(vec![forbidden(what).field("channels")])
}

/// Whether a user's name could pass for a phone number. Without a domain, it begins with its account's name.
fn resembles_number(user: &User) -> bool {
    let chosen = user.login().rsplit('.').next().filter(|_| user.domain().is_none());
    !chosen.into_iter().chain([user.login()]).any(|part| part.starts_with(char::is_alphabetic))
}

#[allow(clippy::wildcard_enum_match_arm, reason = "a customer can set no destination in other tables")]
fn destinations(row: &Row) -> Vec<(&'static str, &Destination)> {
    match row {
        Row::Account(row) => row.divert.iter().map(|to| ("divert", to)).collect(),
        Row::Number(row) => row.destinations().collect(),
        Row::User(row) => row.destinations().collect(),
        Row::Group(row) => row.destinations().collect(),
        Row::Queue(row) => row.destinations().collect(),
        Row::Menu(row) => row.destinations().collect(),
        _ => Vec::new(),
    }
}

/// The row to store when the provider changes `was` to `now`: without the customer's records that this makes obsolete.
/// An unapproved address that the provider removes counts as rejected.
pub(super) fn changed_by_provider(was: &Row, now: &Row, nodes: &CustomerEditContext) -> Row {
    let mut row = now.clone();
    if let (Row::Number(was), Row::Number(now)) = (was, &mut row)
        && was.original_to == now.original_to
        && (was.to != now.to || was.account != now.account)
    {
        Arc::make_mut(now).original_to = None;
    }
    if let (Row::Trunk(was), Row::Trunk(now)) = (was, &mut row)
        && let Some(ingress) = &mut Arc::make_mut(now).ingress
    {
        ingress.unverified.retain(|block| ingress.from.contains(block));
        ingress.requested.retain(|block| !ingress.from.contains(block));
        ingress.replaced.retain(|block| ingress.from.contains(block) && !ingress.requested.is_empty());
        for block in was.ingress.iter().flat_map(Ingress::unapproved).filter(|_| !nodes.withheld.has("rejected")) {
            if !ingress.requested.contains(block) && !ingress.rejected.contains(block) {
                ingress.rejected.push(*block);
            }
        }
        ingress.rejected.retain(|block| !ingress.from.contains(block));
    }
    if let (Row::Trunk(was), Row::Trunk(now)) = (was, &mut row)
        && let (Some(old), Some(&left)) = (&was.ingress, now.stranded_gateways(was).first())
        && old.replaced.iter().chain(&old.unverified).any(|block| block.holds(left))
    {
        // This completes or undoes a move that the customer has begun.
        move_gateways(was, Arc::make_mut(now));
    }
    row
}
