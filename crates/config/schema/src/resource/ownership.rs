//! What belongs to an account, and what its customer may see and change.

use super::{Code, Refusal};
use crate::column::CustomerAccess;
use crate::digits::E164;
use crate::row::{Kind, Row, RowKey, all_columns};
use crate::rows::{Cidr, Destination, Name, Trunk};
use crate::tables::{Tables, Term};
use crate::validate::MAX_FAULTS;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::LazyLock;

/// The shortest IPv4 and IPv6 prefix lengths, and the most blocks, that a customer may set as source addresses.
const WIDEST_BLOCK: (u8, u8) = (24, 48);
const MOST_BLOCKS: usize = 64;

/// The fewest digits of a number that a customer may forward to. Shorter ones are emergency or service numbers.
const FEWEST_DIGITS: usize = 7;

/// The party on whose behalf rows are read or edited.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Audience {
    /// The provider, for all rows.
    #[default]
    Provider,
    /// The provider, for the rows of one account only.
    Account(Name),
    /// The customer that holds this account.
    Customer(Name),
}

/// Changes that must be requested explicitly.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Permits {
    /// Limits and prices may be removed.
    pub losses: bool,
    /// Rows may move from one account to another.
    pub moves: bool,
    /// Caller IDs and destinations need not belong to the row's account.
    pub foreign: bool,
}

impl Audience {
    /// The account to which access is restricted; `None` for the provider with access to all rows.
    #[must_use]
    pub const fn account(&self) -> Option<&Name> {
        match self {
            Self::Provider => None,
            Self::Account(name) | Self::Customer(name) => Some(name),
        }
    }

    /// Whether this party may see the row. Access to one account covers that account's rows and the decks that it pays by.
    #[must_use]
    pub fn sees(&self, tables: &Tables, row: &Row) -> bool {
        let Some(account) = self.account() else { return true };
        let pays_by = |deck: &Name| {
            let is_it = |used: Option<&Name>| used == Some(deck);
            let row = tables.accounts().get(account);
            row.is_some_and(|row| is_it(row.sell_deck.as_ref()) || is_it(row.inbound_deck.as_ref()))
                || tables.trunks().find(Term::Account(account)).any(|trunk| is_it(trunk.sell_deck()))
        };
        match (row, row.account()) {
            (Row::Deck(deck), _) => pays_by(&deck.name),
            (Row::Rate(rate), _) => pays_by(&rate.deck),
            (Row::Webhook(_) | Row::Group(_) | Row::Menu(_), _) if self.is_customer() => false,
            (_, owner) => owner == Some(account),
        }
    }

    /// Whether this field is hidden from this party, in every table.
    #[must_use]
    pub fn hides(&self, field: &str) -> bool {
        static HIDDEN: LazyLock<Vec<&str>> = LazyLock::new(|| {
            let hidden = all_columns().iter().filter(|column| column.customer == CustomerAccess::Hidden);
            hidden.map(|column| column.key).collect()
        });
        self.is_customer() && HIDDEN.contains(&field)
    }

    pub(super) const fn is_customer(&self) -> bool {
        matches!(self, Self::Customer(_))
    }

    /// Checks that this party may change these fields, given as dotted paths.
    pub(super) fn may_change(&self, kind: Kind, fields: &[String]) -> Result<(), Vec<Refusal>> {
        let is_allowed =
            |path: &str| kind.section().column(path).is_some_and(|column| column.customer == CustomerAccess::Change);
        match fields.iter().find(|field| self.is_customer() && !is_allowed(field)) {
            Some(field) => Err(vec![forbidden(format!("a customer may not change `{field}`")).field(field)]),
            None => Ok(()),
        }
    }
}

pub(super) fn forbidden(what: impl Into<String>) -> Refusal {
    Refusal::new(Code::Forbidden, what, "ask your provider to make this change")
}

/// Removes the fields that `audience` must not see.
pub(super) fn hide(audience: &Audience, row: &mut Value) {
    if let Value::Object(fields) = row {
        fields.retain(|key, _| !audience.hides(key));
        fields.values_mut().for_each(|field| hide(audience, field));
    }
}

impl Tables {
    /// Checks that the change to `after` takes no row from its account, and adds no reference to another account's
    /// numbers, users or trunks. With `hosted_callers`, a new caller ID must also be one of the account's DIDs.
    ///
    /// # Errors
    /// Returns up to a hundred violations.
    pub fn check_ownership(&self, after: &Self, permits: Permits, hosted_callers: bool) -> Result<(), Vec<Refusal>> {
        let mut check = Check { before: self, after, permits, hosted_callers, found: Vec::new() };
        self.steps(after, |step| {
            if let Some(row) = step.row().filter(|row| row.account().is_some() || caller(row).is_some()) {
                check.row(row);
            }
        });
        if check.found.is_empty() { Ok(()) } else { Err(check.found) }
    }

    /// Checks that no user or trunk still presents the deleted DID `number` as its caller ID.
    pub(super) fn check_unused_caller(&self, number: E164) -> Result<(), Vec<Refusal>> {
        let term = Term::Caller(number);
        let users = self.users().find(term).cloned().map(Row::User);
        let rows = users.chain(self.trunks().find(term).cloned().map(Row::Trunk));
        let refusal = |row: Row| {
            let (key, (field, _)) = (row.key(), caller(&row)?);
            let what = format!("`{number}` is still used by `{field}` of {key}");
            let hint = "change that row first, or add `allow_foreign=true` to keep the caller ID";
            Some(Refusal::new(Code::InUse, what, hint).field(field).of_row(&key))
        };
        let found: Vec<Refusal> = rows.filter_map(refusal).take(MAX_FAULTS).collect();
        if found.is_empty() { Ok(()) } else { Err(found) }
    }

    /// Checks the values that a customer sets. A row that does not exist gets the same answer as another account's.
    pub(super) fn check_customer(&self, was: &Row, now: &Row) -> Result<(), Vec<Refusal>> {
        let refusal = match (was, now) {
            (Row::Number(was), Row::Number(now)) => {
                let is_own = |to: &Destination| {
                    matches!(to, Destination::Number(_)) || self.owner_of(to) == now.account.as_ref()
                };
                let mut added = now.destinations().filter(|new| !was.destinations().any(|old| old == *new));
                added.find_map(|(field, to)| {
                    if matches!(to, Destination::Number(number) if number.digits().len() < FEWEST_DIGITS) {
                        let what = format!("a customer may not forward to a short or emergency number such as `{to}`");
                        return Some(forbidden(what).field(field));
                    }
                    let what = format!("`{to}` is not a user or trunk of your account");
                    let hint = "name one of your own, or `number:+…`";
                    (!is_own(to)).then(|| Refusal::new(Code::Foreign, what, hint).field(field))
                })
            }
            (Row::Trunk(was), Row::Trunk(now)) => {
                self.source_problem(was, now).map(|refusal| refusal.field("ingress.from"))
            }
            _ => None,
        };
        refusal.map_or(Ok(()), |refusal| Err(vec![refusal]))
    }

    /// Rejects a source address block that overlaps another trunk's. The most specific block identifies a caller, so
    /// such a block could take the other trunk's calls.
    fn source_problem(&self, was: &Trunk, now: &Trunk) -> Option<Refusal> {
        fn blocks(trunk: &Trunk) -> &[Cidr] {
            trunk.ingress.as_ref().map_or(&[], |ingress| &ingress.from)
        }
        if blocks(now).is_empty() && !blocks(was).is_empty() {
            return Some(forbidden("a customer may not remove all source addresses, which would allow any address"));
        }
        if blocks(now).len() > MOST_BLOCKS.max(blocks(was).len()) {
            return Some(forbidden(format!("a customer may list at most {MOST_BLOCKS} blocks of addresses")));
        }
        let others =
            self.trunks().values().filter(|other| other.account != now.account).flat_map(|other| blocks(other));
        blocks(now).iter().filter(|block| !blocks(was).contains(block)).find_map(|block| {
            let (widest, is_mapped) = match block.network() {
                std::net::IpAddr::V4(_) => (WIDEST_BLOCK.0, false),
                // `::/48` contains the IPv4-mapped addresses.
                std::net::IpAddr::V6(address) => (WIDEST_BLOCK.1, address.segments()[0] == 0 && !address.is_loopback()),
            };
            if block.length() < widest {
                return Some(forbidden(format!("{block} is wider than /{widest}")));
            }
            let overlaps = others.clone().any(|other| other.holds(block.network()) || block.holds(other.network()));
            (overlaps || is_mapped).then(|| forbidden(format!("{block} is not available to your account")))
        })
    }

    /// The row's fields as `audience` may see them, never including secrets. A customer's DID shows a destination
    /// outside the account as `other`, because its name may be a carrier's or another customer's.
    #[must_use]
    pub fn to_json(&self, row: &Row, audience: &Audience) -> Value {
        let mut fields = row.to_public_json();
        hide(audience, &mut fields);
        if let (Row::Number(number), Audience::Customer(account)) = (row, audience) {
            let named = number.destinations().filter(|(_, to)| !matches!(to, Destination::Number(_)));
            named
                .filter(|(_, to)| self.owner_of(to) != Some(account))
                .for_each(|(key, _)| fields[key] = "other".into());
        }
        if let (Row::Account(row), Audience::Customer(account)) = (row, audience)
            && let Some(to) = row.divert.as_ref().filter(|to| !matches!(to, Destination::Number(_)))
            && self.owner_of(to) != Some(account)
        {
            fields["divert"] = "other".into();
        }
        if let (Row::Rate(rate), Audience::Customer(_), Value::Object(fields)) = (row, audience, &mut fields) {
            let conditions = rate.qualifier.conditions();
            let is_private = |name: &&str| self.is_private_name(name, &rate.deck);
            if let Some(zone) = conditions.origin.filter(is_private).and_then(|name| self.zones().get(name)) {
                fields.remove("origin");
                fields.insert("origin_prefixes".into(), zone.listed_prefixes().into());
            }
            if let Some(band) = conditions.band.and_then(|name| self.bands().get(name)) {
                fields.retain(|key, _| key != "band" || !is_private(&&*band.name));
                fields.insert("band_hours".into(), band.hours.as_str().into());
            }
        }
        fields
    }

    /// Whether the customers of `deck` must not see the name of a zone or band, because it is or begins with the name of
    /// another deck or a trunk. A vendor's zones are named like `alpha-eea`, and a derived deck uses them too.
    #[must_use]
    pub fn is_private_name(&self, name: &str, deck: &str) -> bool {
        let mut owners = name.match_indices(['-', '_', '.']).map(|(end, _)| &name[..end]).chain([name]);
        owners.any(|owner| owner != deck && (self.decks().contains_key(owner) || self.trunks().contains_key(owner)))
    }

    /// The account of the user, trunk, group or menu that a destination names.
    #[must_use]
    pub fn owner_of(&self, to: &Destination) -> Option<&Name> {
        match to {
            Destination::User(name) => self.users().get(name)?.account.as_ref(),
            Destination::Trunk(name) => self.trunks().get(name)?.account.as_ref(),
            Destination::Group(name) => self.groups().get(name)?.account.as_ref(),
            Destination::Menu(name) => self.menus().get(name)?.account.as_ref(),
            Destination::Number(_) | Destination::Plan(_) | Destination::Announcement(_) | Destination::Stream(_) => {
                None
            }
        }
    }
}

/// The caller ID that a row presents, with its field.
fn caller(row: &Row) -> Option<(&'static str, E164)> {
    if let Row::User(user) = row {
        return Some(("caller", user.caller?));
    }
    let Row::Trunk(trunk) = row else { return None };
    Some(("ingress.default_caller", trunk.ingress.as_ref()?.default_caller?))
}

/// The destinations to which a row sends calls, with their fields.
#[allow(clippy::wildcard_enum_match_arm, reason = "only these rows belong to an account and receive calls")]
fn destinations(row: &Row) -> Vec<(&'static str, &Destination)> {
    match row {
        Row::Number(row) => row.destinations().collect(),
        Row::Group(row) => row.destinations().collect(),
        Row::Menu(row) => row.destinations().collect(),
        _ => Vec::new(),
    }
}

struct Check<'t> {
    before: &'t Tables,
    after: &'t Tables,
    permits: Permits,
    hosted_callers: bool,
    found: Vec<Refusal>,
}

impl Check<'_> {
    /// Checks the ownership rules for one row. Only what the change introduces is checked, so that a row with an older
    /// exception can still be edited.
    fn row(&mut self, row: &Row) {
        let (key, after) = (row.key(), self.after);
        let was = self.before.get(&key);
        let old_owner = was.as_ref().and_then(Row::account);
        let has_new_owner = old_owner != row.account();
        if let Some(owner) = old_owner.filter(|_| has_new_owner && !self.permits.moves) {
            let what = format!("{key} belongs to account `{owner}`");
            return self.report(
                &key,
                Refusal::new(Code::OtherAccount, what, "to move it, add `move=true` (`--move` on the command line)")
                    .field("account"),
            );
        }
        if has_new_owner || was.as_ref().and_then(caller) != caller(row) {
            self.caller(row);
        }
        let kept = was.as_ref().filter(|_| !has_new_owner).map(destinations).unwrap_or_default();
        self.destinations(row, |to| kept.iter().all(|(_, old)| *old != to));
        if let Row::Number(number) = row {
            if has_new_owner {
                let term = Term::Caller(number.number);
                after.users().find(term).for_each(|user| self.caller(&Row::User(user.clone())));
                after.trunks().find(term).for_each(|trunk| self.caller(&Row::Trunk(trunk.clone())));
            }
        } else if has_new_owner && let Ok(here) = format!("{}:{}", key.kind(), key.id()).parse::<Destination>() {
            let numbers = after.numbers().find(Term::LeadsTo(&here)).cloned().map(Row::Number);
            let (groups, menus) = (after.groups().values(), after.menus().values());
            let groups = groups.filter(|row| row.destinations().any(|(_, to)| *to == here)).cloned().map(Row::Group);
            let menus = menus.filter(|row| row.destinations().any(|(_, to)| *to == here)).cloned().map(Row::Menu);
            numbers.chain(groups).chain(menus).for_each(|row| self.destinations(&row, |to| *to == here));
        }
    }

    fn caller(&mut self, row: &Row) {
        let Some((field, number)) = caller(row) else { return };
        let what = match (self.after.numbers().get(&number).and_then(|did| did.account.as_ref()), row.account()) {
            (Some(owner), account) if Some(owner) != account => {
                format!("caller ID {number} is a number of account `{owner}`")
            }
            (None, Some(account)) if self.hosted_callers => {
                format!("caller ID {number} is not a number of account `{account}`")
            }
            _ => return,
        };
        self.foreign(&row.key(), field, what);
    }

    fn destinations(&mut self, row: &Row, is_new: impl Fn(&Destination) -> bool) {
        let Some(account) = row.account() else { return };
        for (field, to) in destinations(row).into_iter().filter(|(_, to)| is_new(to)) {
            if let Some(owner) = self.after.owner_of(to).filter(|owner| *owner != account) {
                let key = row.key();
                let what = format!("{} of account `{account}` would lead to `{to}` of account `{owner}`", key.id());
                self.foreign(&key, field, what);
            }
        }
    }

    fn foreign(&mut self, key: &RowKey, field: &str, what: String) {
        if !self.permits.foreign {
            let hint =
                "use one of the same account, or add `allow_foreign=true` (`--allow-foreign` on the command line)";
            self.report(key, Refusal::new(Code::Foreign, what, hint).field(field));
        }
    }

    fn report(&mut self, key: &RowKey, refusal: Refusal) {
        let refusal = refusal.of_row(key);
        if self.found.len() < MAX_FAULTS && !self.found.contains(&refusal) {
            self.found.push(refusal);
        }
    }
}
