//! Finds the provider's company, carriers and price lists in the tables, which do not mark them as such.

use schema::tables::{DeckRows, IndexTerm};
use schema::{Account, Tables, Trunk};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many accounts name each value.
fn counts<'t>(tables: &'t Tables, named: impl Fn(&'t Account) -> Option<&'t str>) -> BTreeMap<&'t str, usize> {
    let mut counts = BTreeMap::new();
    for name in tables.accounts().values().filter_map(|account| named(account)) {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

/// The accounts that issue invoices, the most used first. One that has no customer yet counts only if it neither buys
/// nor sells calls, because a customer or carrier may have invoice details too.
#[must_use]
pub fn sellers(tables: &Tables) -> Vec<&Arc<Account>> {
    let customers = counts(tables, |account| account.invoice.as_ref()?.seller.as_deref());
    let is_seller = |account: &&Arc<Account>| {
        let own = IndexTerm::Account(&account.name);
        customers.contains_key(&*account.name)
            || (account.invoice.as_ref().is_some_and(|invoice| invoice.seller.is_none())
                && account.sell_deck.is_none()
                && account.plan.is_none()
                && !account.is_limited()
                && tables.trunks().find(own).next().is_none()
                && tables.users().find(own).next().is_none()
                && tables.numbers().find(own).next().is_none())
    };
    let mut sellers: Vec<_> = tables.accounts().values().filter(is_seller).collect();
    sellers.sort_by_key(|account| Reverse(customers.get(&*account.name).copied()));
    sellers
}

/// The provider's own account: the first of the [`sellers`].
#[must_use]
pub fn company(tables: &Tables) -> Option<&Arc<Account>> {
    sellers(tables).first().copied()
}

/// The trunks that charge for outbound calls, with their decks.
pub fn carriers(tables: &Tables) -> impl Iterator<Item = (&Arc<Trunk>, &Arc<DeckRows>)> {
    let trunks = tables.trunks().values();
    trunks.filter_map(move |trunk| Some((trunk, tables.decks().get(trunk.egress.as_ref()?.buy_deck.as_deref()?)?)))
}

/// Whether an account is more than a vendor, or the seller on invoices.
#[must_use]
pub fn is_customer(tables: &Tables, account: &Account) -> bool {
    let own = IndexTerm::Account(&account.name);
    account.is_limited()
        || account.sell_deck.is_some()
        || account.plan.is_some()
        || tables.trunks().find(own).any(|trunk| trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some()))
        || tables.users().find(own).next().is_some()
        || tables.numbers().find(own).next().is_some()
}

/// The accounts of the [`company`] and the [`carriers`], unless they are customers too.
#[must_use]
pub fn non_customers(tables: &Tables) -> BTreeSet<&str> {
    let vendors = carriers(tables).filter_map(|(trunk, _)| tables.accounts().get(trunk.account.as_deref()?));
    let accounts = vendors.chain(company(tables));
    accounts.filter(|account| !is_customer(tables, account)).map(|account| &*account.name).collect()
}

/// The decks that have rates or a base, and are no carrier's.
#[must_use]
pub fn price_lists(tables: &Tables) -> Vec<&Arc<DeckRows>> {
    let inbound = tables.trunks().values().filter_map(|trunk| trunk.ingress.as_ref()?.buy_deck.as_deref());
    let bought: BTreeSet<&str> = carriers(tables).map(|(_, deck)| &*deck.head.name).chain(inbound).collect();
    let sold = tables.decks().values().filter(|deck| !bought.contains(&*deck.head.name));
    sold.filter(|deck| !deck.is_empty() || deck.head.base.is_some()).collect()
}

/// The price list for a new customer: the only one, or the one that most customers share. `None` if that would be a
/// guess, since a list with one customer may have been negotiated.
#[must_use]
pub fn standard_prices(tables: &Tables) -> Option<&Arc<DeckRows>> {
    let (lists, customers) = (price_lists(tables), counts(tables, |account| account.sell_deck.as_deref()));
    let count = |deck: &&Arc<DeckRows>| customers.get(&*deck.head.name).copied().unwrap_or(0);
    lists.iter().copied().max_by_key(count).filter(|deck| lists.len() == 1 || count(deck) > 1)
}

/// The name of the plan that most accounts use.
#[must_use]
pub fn standard_plan(tables: &Tables) -> Option<&str> {
    let accounts = counts(tables, |account| account.plan.as_deref());
    tables.plans().keys().map(|name| &**name).min_by_key(|name| Reverse(accounts.get(name).copied()))
}

/// Whether any phone or PBX can call out.
#[must_use]
pub fn has_customer(tables: &Tables) -> bool {
    let has_plan = |trunk: &Arc<Trunk>| trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some());
    !tables.users().is_empty() || tables.trunks().values().any(has_plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_customer_is_not_the_seller_and_its_own_prices_are_not_proposed() {
        let mut tables = Tables::default();
        let mut add = |text: &str| {
            let document = schema::Document::parse(&[("t.toml".into(), text.to_owned())]).unwrap();
            let change = tables.plan_change(&document, schema::ApplyScope::Merge).unwrap();
            tables.apply_unchecked(&change);
            let seller = company(&tables).map_or("-", |account| &*account.name);
            format!("{seller} {}", standard_prices(&tables).map_or("-", |deck| &*deck.head.name))
        };
        let deck = |name: &str| {
            format!("[[deck]]\nname = '{name}'\ncurrency = 'EUR'\nrate = [{{ prefix = '4', rate = '1' }}]\n")
        };
        let account = |name: &str, more: &str| {
            format!("[[account]]\nname = '{name}'\ncurrency = 'EUR'\ninvoice = {{ name = 'Ltd' }}\n{more}\n")
        };
        assert_eq!(add(&(deck("retail") + &account("bakery", "sell_deck = 'retail'"))), "- retail");
        assert_eq!(add(&account("telco", "")), "telco retail");
        assert_eq!(add(&(deck("special") + &account("bakery", "sell_deck = 'special'"))), "telco -");
        assert_eq!(add(&["a", "b"].map(|name| account(name, "sell_deck = 'retail'")).concat()), "telco retail");
    }
}
