//! Commercial warnings shown before a configuration is applied: customers without rates, destinations that lose money
//! or whose profit is unknown, and expiring rate decks.
//!
//! These never reject a change. Large decks are sampled, so that the change is not delayed.

use super::openings;
use super::trade::{Buyer, Trade, WhyNot};
use crate::CallerId;
use crate::view::{PlanIndex, SampleCall, View};
use primitives::clock::Wall;
use rating::exchange;
use rust_decimal::Decimal;
use schema::tables::DeckRows;
use schema::{Currency, Document, Kind, Name, Prefix, Qualifier, RowKey, country};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The number of prefixes sampled per deck.
const SAMPLE: usize = 2_000;
/// The most prefixes checked for losses, for all customers together. Each prefix is rated for every trunk of its route.
const LOOKS: usize = 20_000;
/// Rates that expire within this time cause a warning.
const SOON_MS: u64 = 7 * 24 * 3_600_000;
/// Maximum customers named per group with the same rates.
const NAMED: usize = 10;

/// Returns the warnings for a document. `view` must already include the document.
#[must_use]
pub fn advice(view: &View, document: &Document, now: Wall) -> Vec<String> {
    let is_of_money = [Kind::Account, Kind::Deck, Kind::Plan, Kind::Trunk, Kind::Exchange, Kind::Zone, Kind::Band];
    if view.tables().decks().is_empty() || !is_of_money.into_iter().any(|kind| document.names(kind)) {
        return Vec::new();
    }
    let customers = customers(view);
    let free = customers.iter().filter(|(_, _, deck)| deck.is_none()).map(|(account, ..)| account);
    let free = free.collect::<BTreeSet<_>>();
    let free = free.into_iter().filter(|account| document.lists(&RowKey::Account((*account).clone())));
    let free =
        free.map(|account| format!("account {account}: its calls are not priced, because it has no `sell_deck`"));
    let buyers = buyers(view, &customers);
    let share = (LOOKS / buyers.len().max(1)).clamp(1, SAMPLE);
    let paid = buyers.iter().map(|buyers| &buyers.plan).collect::<BTreeSet<_>>();
    let paid: BTreeMap<&Name, BTreeSet<Currency>> = paid.into_iter().map(|plan| (plan, paid_in(view, plan))).collect();
    let apart = buyers.iter().filter_map(|buyers| buyers.incomparable(view, &paid[&buyers.plan], now));
    let unsold = buyers.iter().filter(|buyers| !paid[&buyers.plan].is_empty());
    let unsold = unsold.filter_map(|buyers| buyers.unsold(view, now));
    let losing = buyers.iter().filter_map(|buyers| buyers.losing(view, now, share));
    let messages =
        [first_of(free), first_of(apart), first_of(unsold), first_of(losing), first_of(ending(view, now).into_iter())];
    messages.into_iter().flatten().collect()
}

/// The first line, with a count of the remaining ones.
fn first_of(mut lines: impl Iterator<Item = String>) -> Option<String> {
    let first = lines.next()?;
    Some(match lines.count() {
        0 => first,
        more => format!("{first} (and {more} more)"),
    })
}

/// Accounts whose trunks or SIP users place calls, with each routing plan and sell deck that they use.
fn customers(view: &View) -> BTreeSet<(Name, Name, Option<Name>)> {
    let trunks = view.trunks().filter_map(|trunk| {
        let (account, plan) = (trunk.account.clone()?, trunk.ingress.as_ref()?.plan.clone()?);
        let deck = view.sell_deck(&account, trunk.sell_deck()).cloned();
        Some((account, plan, deck))
    });
    let tables = view.tables();
    let lines = tables.users().values().filter_map(|user| {
        let account = user.account.clone()?;
        let plan = user.plan.clone().or_else(|| view.account(&account)?.plan.clone())?;
        let deck = view.sell_deck(&account, None).cloned();
        Some((account, plan, deck))
    });
    trunks.chain(lines).collect()
}

/// Customers with the same sell deck and routing plan, who all lose money on the same destinations.
pub(super) struct Buyers {
    pub(super) plan: Name,
    /// The customers' sell deck.
    pub(super) deck: Name,
    pub(super) accounts: Vec<Name>,
    /// The kinds of calls to examine.
    calls: Rc<[SampleCall]>,
}

/// All customers with a sell deck.
pub(super) fn all_buyers(view: &View) -> Vec<Buyers> {
    buyers(view, &customers(view))
}

fn buyers(view: &View, customers: &BTreeSet<(Name, Name, Option<Name>)>) -> Vec<Buyers> {
    let mut alike: BTreeMap<(Name, Name), Vec<Name>> = BTreeMap::new();
    for (account, plan, deck) in customers {
        if let Some(deck) = deck.clone().filter(|deck| view.deck(deck).is_some() && view.plan_index(plan).is_some()) {
            alike.entry((plan.clone(), deck)).or_default().push(account.clone());
        }
    }
    let calls: Rc<[SampleCall]> = view.sample_calls().into();
    alike.into_iter().map(|((plan, deck), accounts)| Buyers { plan, deck, accounts, calls: calls.clone() }).collect()
}

/// The currencies of a plan's buy decks; empty if its trunks have none.
fn paid_in(view: &View, plan: &str) -> BTreeSet<Currency> {
    let trunks: BTreeSet<&Name> = view.plan_index(plan).into_iter().flat_map(|plan| plan.trunks()).collect();
    let decks =
        trunks.into_iter().filter_map(|trunk| view.deck(view.trunk(trunk)?.egress.as_ref()?.buy_deck.as_deref()?));
    decks.map(|deck| deck.head.currency).collect()
}

impl Buyers {
    /// Formats account names: `account acme`, or `accounts acme, beta and 3 more`.
    fn who(&self) -> String {
        match &self.accounts[..] {
            [one] => format!("account {one}"),
            several => {
                let named = several.iter().take(NAMED).map(|account| &**account).collect::<Vec<_>>().join(", ");
                let more = several.len().saturating_sub(NAMED);
                let more = if more > 0 { format!(" and {more} more") } else { String::new() };
                format!("accounts {named}{more}")
            }
        }
    }

    /// Warns if there is no exchange rate from a buy currency to these customers' sell currency.
    fn incomparable(&self, view: &View, paid: &BTreeSet<Currency>, now: Wall) -> Option<String> {
        let sold = view.deck(&self.deck)?.head.currency;
        let mut bought = paid.iter().filter(|bought| **bought != sold);
        let unknown = bought.find(|bought| exchange::rate(view.tables(), **bought, sold, now).is_none())?;
        Some(format!(
            "{}: plan {} cannot calculate margins or the cheapest trunk, because there is no [[exchange]] rate from {unknown} to {sold}",
            self.who(),
            self.plan
        ))
    }

    /// Warns if these customers' plan routes numbers without a sell rate and does not reject them. Such calls earn
    /// nothing, but the carrier still charges.
    fn unsold(&self, view: &View, now: Wall) -> Option<String> {
        let (deck, plan) = (view.tables().deck_chain(&self.deck)?, view.plan_index(&self.plan)?);
        if plan.margin.is_some() || deck.is_empty() {
            return None;
        }
        // Accounts with a spending limit are refused such calls.
        if self.accounts.iter().all(|name| view.account(name).is_some_and(|account| account.is_limited())) {
            return None;
        }
        let mut countries = country::codes()
            .iter()
            .filter(|code| leads_to(view, plan, **code) && !deck.decks().iter().any(|deck| sells(deck, **code, now)));
        let first = countries.next()?;
        let more = match countries.count() {
            0 => String::new(),
            more => format!(" and {more} other countries"),
        };
        Some(format!(
            "plan {} routes numbers that have no price for {} (+{first}{more}) and has no `margin`, so such calls earn nothing; `margin = \"0\"` rejects them, and a rate of 0 marks them as free",
            self.plan,
            self.who()
        ))
    }

    /// Warns about the first prefix of these customers' sell deck that loses money on every trunk.
    fn losing(&self, view: &View, now: Wall, share: usize) -> Option<String> {
        let chain = view.tables().deck_chain(&self.deck)?;
        let every = chain.decks().iter().map(|deck| deck.len()).sum::<usize>() * self.calls.len() / share + 1;
        let codes: BTreeSet<Prefix> =
            chain.decks().iter().flat_map(|deck| deck.sample(every)).map(|price| price.prefix).collect();
        let mut losses = codes.into_iter().filter_map(|code| self.loss(view, code, now, &mut 0));
        let first = losses.next()?;
        let more = match losses.count() {
            0 => String::new(),
            more if every == 1 => format!(", and {more} more prefixes"),
            more => format!(", and at least {more} more prefixes"),
        };
        Some(self.describe(&first, &more))
    }

    /// A prefix's sell price and cheapest cost, if the cost is higher. Adds the number of deck lookups to `asked`.
    pub(super) fn loss(&self, view: &View, code: Prefix, now: Wall, asked: &mut usize) -> Option<Loss> {
        self.calls.iter().find_map(|call| self.loss_of(view, (code, call), now, asked))
    }

    fn loss_of(&self, view: &View, (code, call): (Prefix, &SampleCall), now: Wall, asked: &mut usize) -> Option<Loss> {
        let class = call.class(code);
        let mut routes = view.plan_index(&self.plan)?.matches(code);
        let route = routes.find_map(|(_, routes)| openings::closest(routes.iter().rev(), class.origins))?;
        let (account, deck) = (self.accounts.first(), Some(&self.deck));
        let buyer =
            Buyer { account, deck, number: code, is_short: false, sold_as: None, caller: CallerId::default(), at: now };
        *asked += 1;
        let mut trade = Trade::study(view, buyer, class).ok()?;
        let (sold, currency) = trade.sold()?;
        let mut best: Option<Decimal> = None;
        for trunk in route.trunks.iter().filter_map(|item| view.trunk(&item.trunk)) {
            let offers = trade.offers(&[trunk]);
            let Some((_, offer)) = offers.first() else { continue };
            *asked += usize::from(!matches!(offer.doubt, Some(WhyNot::NoList)));
            let profit = offer.profit.map(|(profit, _)| profit);
            // One trunk without a loss is enough.
            if profit.is_some_and(|profit| profit >= Decimal::ZERO) {
                return None;
            }
            best = best.max(profit);
        }
        best.map(|best| Loss { code, qualifier: call.qualifier, sold, cost: sold - best, currency })
    }

    /// Formats a loss warning; `more` describes the other affected prefixes.
    pub(super) fn describe(&self, loss: &Loss, more: &str) -> String {
        let Loss { code, qualifier, sold, cost, currency } = loss;
        let conditions = qualifier.as_str().trim_end_matches(",surcharge");
        let code = if qualifier.is_none() { code.to_string() } else { format!("{code} with {conditions}") };
        let (sold, cost) = (sold.normalize(), cost.normalize());
        format!(
            "{}: with plan {}, calls to {code} always lose money{more}: three minutes are sold for {sold} {currency} and cost at least {cost}",
            self.who(),
            self.plan
        )
    }
}

/// A prefix that loses money on every trunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) code: Prefix,
    /// The kind of call that loses money.
    qualifier: Qualifier,
    /// The sell price of a three-minute call.
    sold: Decimal,
    /// The cost of a three-minute call on the cheapest trunk, in the currency of the sell price.
    cost: Decimal,
    currency: Currency,
}

/// Whether a plan has a route for numbers of a country.
fn leads_to(view: &View, plan: &PlanIndex, country: Prefix) -> bool {
    let longer = || {
        let routes = view.tables().plans().get(&plan.name)?.routes();
        routes.range(country..).next().map(|(prefix, _)| country.begins(*prefix))
    };
    plan.matches(country).next().is_some() || longer() == Some(true)
}

/// Whether a deck has any rate for a country. Partial coverage counts, because the other numbers may not exist.
fn sells(deck: &DeckRows, country: Prefix, now: Wall) -> bool {
    deck.prices_around(country).next().is_some_and(|price| !price.qualifier.is_none())
        || deck.price(country, now).is_some()
        || deck.codes_below(country).next().is_some()
}

/// Warns about decks in use with rates that expire soon and have no successor.
fn ending(view: &View, now: Wall) -> Vec<String> {
    let tables = view.tables();
    let sold = tables.accounts().values().flat_map(|account| [&account.sell_deck, &account.inbound_deck]).flatten();
    let ingress = tables.trunks().values().filter_map(|trunk| trunk.ingress.as_ref());
    let of_ingress = ingress.flat_map(|ingress| [&ingress.sell_deck, &ingress.buy_deck]).flatten();
    let bought = tables.trunks().values().filter_map(|trunk| trunk.egress.as_ref()?.buy_deck.as_ref());
    let used: BTreeSet<&Name> = sold.chain(of_ingress).chain(bought).collect();
    // An exception may expire, because its base then applies.
    let last_base = |name: &Name| view.tables().deck_chain(name)?.decks().last().copied().map(|deck| &deck.head.name);
    let used: BTreeSet<&Name> = used.into_iter().filter_map(last_base).collect();
    let soon = Wall(now.0 + SOON_MS);
    let ends = |name: &&Name| {
        let deck = view.deck(name)?;
        let every = deck.len() / SAMPLE + 1;
        let is_open = |price: &schema::Price| {
            price.from.is_none_or(|from| from <= now) && price.to.is_some_and(|to| to > now && to <= soon)
        };
        let follows = |price: &schema::Price| {
            let mut rates = deck.prices_around(price.prefix).take_while(|next| next.prefix.len() <= price.prefix.len());
            rates
                .any(|next| (next.prefix, next.qualifier) == (price.prefix, price.qualifier) && next.is_in_effect(soon))
        };
        let ending = deck.sample(every).filter(|price| is_open(price) && !follows(price));
        let first = ending.min_by_key(|price| price.to)?;
        let hours = first.to?.0.saturating_sub(now.0) / 3_600_000;
        let time = if hours < 48 { format!("{hours} hours") } else { format!("{} days", hours / 24) };
        Some(format!(
            "deck {name}: its rate for {} expires in {time} with no successor; import the next rate sheet",
            first.prefix
        ))
    };
    used.iter().filter_map(ends).collect()
}
