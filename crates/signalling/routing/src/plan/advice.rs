//! Commercial warnings shown before a configuration is applied: customers without rates, destinations that lose money
//! or whose profit is unknown, and expiring rate decks.
//!
//! These never reject a change. Large decks are sampled, so that the change is not delayed.

use super::lcr::{ExclusionReason, PayerAndRatedNumber, PricingContext};
use super::{CallOrigin, origin_routes};
use crate::CallerId;
use crate::view::{PlanIndex, PriceWarningSampleCall, View};
use primitives::clock::Wall;
use rating::exchange;
use rust_decimal::Decimal;
use schema::tables::DeckRows;
use schema::{CowMap, Currency, Document, Kind, Name, Prefix, RateQualifier, Row, RowKey, country};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The number of prefixes sampled per deck.
const SAMPLED_PREFIXES_PER_DECK: usize = 2_000;
/// The most prefixes checked for losses, for all customers together. Each prefix is rated for every trunk of its route.
const MAX_LOSS_CHECK_PREFIXES: usize = 20_000;
/// The most changed routes per plan that are checked in addition to the sample.
const MAX_LOSS_CHECK_CHANGED_ROUTES: usize = 100;
/// Rates that expire within this time cause a warning.
const RATE_EXPIRY_WARNING_MS: u64 = 7 * 24 * 3_600_000;
/// Maximum customers named per group with the same rates.
const MAX_CUSTOMERS_NAMED_IN_WARNING: usize = 10;

/// A warning for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PricingWarning {
    /// One line.
    pub text: String,
    /// The plan, sell deck and prefix, if it reports calls that lose money on every trunk.
    loss: Option<(Name, Name, Prefix)>,
}

impl PricingWarning {
    /// Whether both report the same thing. Their counts of further prefixes may differ.
    #[must_use]
    pub fn repeats(&self, other: &Self) -> bool {
        self.text == other.text || (self.loss.is_some() && self.loss == other.loss)
    }
}

impl From<String> for PricingWarning {
    fn from(text: String) -> Self {
        Self { text, loss: None }
    }
}

/// What [`advice`] examines.
#[derive(Debug, Default)]
pub struct PricingAdviceScope {
    /// The accounts that may lack a sell deck.
    pub accounts: BTreeSet<Name>,
    /// The customers whose routes and prices are compared.
    pub buyers: Vec<SameDeckAndPlanCustomers>,
    /// The decks whose rates may expire.
    decks: BTreeSet<Name>,
}

impl PricingAdviceScope {
    /// The tables that concern money.
    pub const PRICING_TABLES: [Kind; 7] =
        [Kind::Account, Kind::Deck, Kind::Plan, Kind::Trunk, Kind::Exchange, Kind::Zone, Kind::Band];

    /// The accounts of a document that `view` includes, with all customers and all decks in use. `None` if the document
    /// has no table that concerns money.
    #[must_use]
    pub fn by_document(view: &View, document: &Document) -> Option<Self> {
        let accounts = document.rows().filter(|row| matches!(row, Row::Account(_))).filter_map(Row::account);
        Self::PRICING_TABLES.into_iter().any(|kind| document.names(kind)).then(|| Self {
            accounts: accounts.cloned().collect(),
            buyers: all_buyers(view),
            decks: decks_in_use(view),
        })
    }

    /// What a change of the rows with these `keys` affects. It visits no other account or user. Changed prices of a
    /// deck are left to [`repriced`](super::repriced()).
    #[must_use]
    pub fn by_rows(before: &View, after: &View, keys: &[RowKey], now: Wall) -> Self {
        let (mut affected, mut carriers) = (Self::default(), BTreeSet::<&Name>::new());
        let mut plans = BTreeMap::<&Name, Vec<Prefix>>::new();
        for key in keys {
            if let RowKey::Account(name) = key {
                affected.accounts.insert(name.clone());
            } else if let RowKey::Deck(deck) | RowKey::Rate { deck, .. } = key {
                affected.decks.insert(deck.clone());
            } else if let RowKey::Plan(plan) = key {
                plans.entry(plan).or_default();
            } else if let RowKey::Route { plan, prefix, .. } = key {
                plans.entry(plan).or_default().push(*prefix);
            } else if let RowKey::Trunk(name) = key {
                carriers.extend((buy_deck(before, name) != buy_deck(after, name)).then_some(name));
            }
        }
        let terms = |view: &View, name: &Name| {
            let deck = view.deck(name)?;
            let countries: Vec<bool> = country::codes().iter().map(|code| sells(deck, *code, now)).collect();
            Some((deck.head.currency, deck.head.base.clone(), deck.head.rounding, countries))
        };
        let decks: BTreeSet<Name> =
            affected.decks.iter().filter(|name| terms(before, name) != terms(after, name)).cloned().collect();
        let has_new_terms = |name: &Name| {
            let chain = after.tables().deck_chain(name);
            chain.is_some_and(|chain| chain.decks().iter().any(|deck| decks.contains(&deck.head.name)))
        };
        let trunks = after.tables().trunks().keys().take_while(|_| !decks.is_empty());
        carriers.extend(trunks.filter(|name| buy_deck(after, name).is_some_and(has_new_terms)));
        for name in after.tables().plans().keys().take_while(|_| !carriers.is_empty()) {
            if after.plan_index(name).is_some_and(|plan| plan.trunks().any(|trunk| carriers.contains(trunk))) {
                plans.entry(name).or_default();
            }
        }
        let is_global = keys.iter().any(|key| matches!(key.kind(), Kind::Exchange | Kind::Zone | Kind::Band));
        affected.buyers = all_buyers(after);
        affected.buyers.retain_mut(|buyers| {
            if let Some(routes) = plans.get(&buyers.plan) {
                buyers.routes = routes.iter().take(MAX_LOSS_CHECK_CHANGED_ROUTES).copied().collect();
            } else if !is_global && !has_new_terms(&buyers.deck) {
                buyers.keep_new_since(before);
            }
            !buyers.accounts.is_empty()
        });
        affected.decks.retain(|name| after.deck(name).is_some_and(|deck| deck.head.base.is_none()));
        affected
    }
}

fn buy_deck<'v>(view: &'v View, trunk: &str) -> Option<&'v Name> {
    view.trunk(trunk)?.egress.as_ref()?.buy_deck.as_ref()
}

/// Returns the warnings for a change, one per kind. `view` must already include the change.
#[must_use]
pub fn advice(view: &View, affected: &PricingAdviceScope, now: Wall) -> Vec<PricingWarning> {
    if view.tables().decks().is_empty() {
        return Vec::new();
    }
    let PricingAdviceScope { accounts, buyers, decks } = affected;
    let free = accounts.iter().filter(|account| view.callers(account).any(|(_, _, deck)| deck.is_none()));
    let free =
        free.map(|account| format!("account {account}: its calls are not priced, because it has no `sell_deck`"));
    let share = (MAX_LOSS_CHECK_PREFIXES / buyers.len().max(1)).clamp(1, SAMPLED_PREFIXES_PER_DECK);
    let paid = buyers.iter().map(|buyers| &buyers.plan).collect::<BTreeSet<_>>();
    let paid: BTreeMap<&Name, BTreeSet<Currency>> = paid.into_iter().map(|plan| (plan, paid_in(view, plan))).collect();
    let apart = buyers.iter().filter_map(|buyers| buyers.incomparable(view, &paid[&buyers.plan], now));
    let unsold = buyers.iter().filter(|buyers| !paid[&buyers.plan].is_empty());
    let unsold = unsold.filter_map(|buyers| buyers.unsold(view, now));
    let losing = buyers.iter().filter_map(|buyers| buyers.losing(view, now, share));
    let expiring = decks.iter().filter_map(|deck| ending(view, deck, now));
    let messages = [first_of(free), first_of(apart), first_of(unsold), first_of(losing), first_of(expiring)];
    messages.into_iter().flatten().collect()
}

/// The first line, with a count of the remaining ones.
fn first_of(mut lines: impl Iterator<Item = impl Into<PricingWarning>>) -> Option<PricingWarning> {
    let first: PricingWarning = lines.next()?.into();
    Some(match lines.count() {
        0 => first,
        more => PricingWarning { text: format!("{} (and {more} more)", first.text), ..first },
    })
}

/// Customers with the same sell deck and routing plan, who all lose money on the same destinations.
#[derive(Debug)]
pub struct SameDeckAndPlanCustomers {
    /// The customers' routing plan.
    pub plan: Name,
    /// The customers' sell deck.
    pub deck: Name,
    pub(super) accounts: CowMap<Name, ()>,
    /// The prefixes of the plan's changed routes.
    routes: Vec<Prefix>,
    /// The kinds of calls to examine.
    calls: Rc<[PriceWarningSampleCall]>,
}

/// All customers with a sell deck.
pub(super) fn all_buyers(view: &View) -> Vec<SameDeckAndPlanCustomers> {
    let calls: Rc<[PriceWarningSampleCall]> = view.sample_calls().into();
    let groups = view.buyers().iter().map(|((plan, deck), accounts)| SameDeckAndPlanCustomers {
        plan: plan.clone(),
        deck: deck.clone(),
        accounts: accounts.clone(),
        routes: Vec::new(),
        calls: calls.clone(),
    });
    groups.collect()
}

/// The currencies of a plan's buy decks; empty if its trunks have none.
fn paid_in(view: &View, plan: &str) -> BTreeSet<Currency> {
    let trunks: BTreeSet<&Name> = view.plan_index(plan).into_iter().flat_map(|plan| plan.trunks()).collect();
    let decks = trunks.into_iter().filter_map(|trunk| view.deck(buy_deck(view, trunk)?));
    decks.map(|deck| deck.head.currency).collect()
}

impl SameDeckAndPlanCustomers {
    /// Formats account names: `account acme`, or `accounts acme, beta and 3 more`.
    #[must_use]
    pub fn who(&self) -> String {
        let named = self
            .accounts
            .keys()
            .take(MAX_CUSTOMERS_NAMED_IN_WARNING)
            .map(|account| &**account)
            .collect::<Vec<_>>()
            .join(", ");
        match self.accounts.len() {
            1 => format!("account {named}"),
            count if count > MAX_CUSTOMERS_NAMED_IN_WARNING => {
                format!("accounts {named} and {} more", count - MAX_CUSTOMERS_NAMED_IN_WARNING)
            }
            _ => format!("accounts {named}"),
        }
    }

    /// A trunk or SIP user whose calls stand for those of all these customers. `None` if they are suspended, or if the
    /// first of them does not call by this plan and deck in `view`.
    #[must_use]
    pub fn caller<'v>(&'v self, view: &'v View) -> Option<CallOrigin<'v>> {
        let account = self.accounts.keys().find(|account| !view.is_suspended(Some(account)))?;
        let mut callers = view.callers(account);
        callers.find(|(_, plan, deck)| **plan == self.plan && *deck == Some(&self.deck)).map(|(origin, ..)| origin)
    }

    /// About `most` prefixes spread over the sell deck, and up to as many of the changed routes and their rates.
    #[must_use]
    pub fn sample(&self, view: &View, most: usize) -> BTreeSet<Prefix> {
        let Some(chain) = view.tables().deck_chain(&self.deck) else { return BTreeSet::new() };
        let (decks, every) = (chain.decks(), self.rates(view) / most.max(1) + 1);
        let spread = decks.iter().flat_map(|deck| deck.sample(every)).map(|price| price.prefix);
        let routes = self.routes.iter().copied().filter(|route| !route.is_empty());
        // No number begins with the letters of a network code.
        let routes = routes.filter(|route| !route.symbols().any(|symbol| symbol.is_ascii_alphabetic()));
        let below = routes.clone().flat_map(|route| decks.iter().flat_map(move |deck| deck.codes_below(route)));
        spread.chain(routes.chain(below).take(most)).collect()
    }

    /// The number of rates in the sell deck and its bases.
    fn rates(&self, view: &View) -> usize {
        view.tables().deck_chain(&self.deck).map_or(0, |chain| chain.decks().iter().map(|deck| deck.len()).sum())
    }

    /// Leaves out the accounts that already had this plan and deck.
    fn keep_new_since(&mut self, before: &View) {
        let Some(old) = before.buyers().get(&(self.plan.clone(), self.deck.clone())) else { return };
        let mut new = CowMap::default();
        old.differences(&self.accounts, |account, was, _| {
            if was.is_none() {
                new.insert(account.clone(), ());
            }
        });
        self.accounts = new;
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
        let mut countries = country::codes()
            .iter()
            .filter(|code| leads_to(view, plan, **code) && !deck.decks().iter().any(|deck| sells(deck, **code, now)));
        let first = countries.next()?;
        // Accounts with a spending limit are refused such calls.
        if self.accounts.keys().all(|name| view.account(name).is_some_and(|account| account.is_limited())) {
            return None;
        }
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
    fn losing(&self, view: &View, now: Wall, share: usize) -> Option<PricingWarning> {
        let most = share / self.calls.len();
        let mut losses = self.sample(view, most).into_iter().filter_map(|code| self.loss(view, code, now, &mut 0));
        let first = losses.next()?;
        let more = match losses.count() {
            0 => String::new(),
            more if self.rates(view) < most => format!(", and {more} more prefixes"),
            more => format!(", and at least {more} more prefixes"),
        };
        Some(self.describe(&first, &more))
    }

    /// A prefix's sell price and cheapest cost, if the cost is higher. Adds the number of deck lookups to `asked`.
    pub(super) fn loss(&self, view: &View, code: Prefix, now: Wall, asked: &mut usize) -> Option<LossMakingPrefix> {
        self.calls.iter().find_map(|call| self.loss_of(view, (code, call), now, asked))
    }

    fn loss_of(
        &self,
        view: &View,
        (code, call): (Prefix, &PriceWarningSampleCall),
        now: Wall,
        asked: &mut usize,
    ) -> Option<LossMakingPrefix> {
        let class = call.class(code);
        let mut routes = view.plan_index(&self.plan)?.matches(code);
        let route = routes.find_map(|(_, routes)| origin_routes::closest(routes.iter().rev(), class.origins))?;
        let (account, deck) = (self.accounts.keys().next(), Some(&self.deck));
        let buyer = PayerAndRatedNumber {
            account,
            deck,
            number: code,
            is_short: false,
            sold_as: None,
            caller: CallerId::default(),
            at: now,
        };
        *asked += 1;
        let mut trade = PricingContext::study(view, buyer, class).ok()?;
        let (sold, currency) = trade.sold()?;
        let mut best: Option<Decimal> = None;
        for trunk in route.trunks.iter().filter_map(|item| view.trunk(&item.trunk)) {
            let offers = trade.offers(&[trunk]);
            let Some((_, offer)) = offers.first() else { continue };
            *asked += usize::from(!matches!(offer.doubt, Some(ExclusionReason::NoList)));
            let profit = offer.profit.map(|(profit, _)| profit);
            // One trunk without a loss is enough.
            if profit.is_some_and(|profit| profit >= Decimal::ZERO) {
                return None;
            }
            best = best.max(profit);
        }
        best.map(|best| LossMakingPrefix { code, qualifier: call.qualifier, sold, cost: sold - best, currency })
    }

    /// Formats a loss warning; `more` describes the other affected prefixes.
    pub(super) fn describe(&self, loss: &LossMakingPrefix, more: &str) -> PricingWarning {
        let LossMakingPrefix { code, qualifier, sold, cost, currency } = loss;
        let conditions = qualifier.as_str().trim_end_matches(",surcharge");
        let code = if qualifier.is_none() { code.to_string() } else { format!("{code} with {conditions}") };
        let (sold, cost) = (sold.normalize(), cost.normalize());
        let text = format!(
            "{}: with plan {}, calls to {code} always lose money{more}: three minutes are sold for {sold} {currency} and cost at least {cost}",
            self.who(),
            self.plan
        );
        PricingWarning { text, loss: Some((self.plan.clone(), self.deck.clone(), loss.code)) }
    }
}

/// A prefix that loses money on every trunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct LossMakingPrefix {
    pub(super) code: Prefix,
    /// The kind of call that loses money.
    qualifier: RateQualifier,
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

/// The last bases of the decks that accounts and trunks use.
fn decks_in_use(view: &View) -> BTreeSet<Name> {
    let tables = view.tables();
    let sold = tables.accounts().values().flat_map(|account| [&account.sell_deck, &account.inbound_deck]).flatten();
    let ingress = tables.trunks().values().filter_map(|trunk| trunk.ingress.as_ref());
    let of_ingress = ingress.flat_map(|ingress| [&ingress.sell_deck, &ingress.buy_deck]).flatten();
    let bought = tables.trunks().values().filter_map(|trunk| trunk.egress.as_ref()?.buy_deck.as_ref());
    let used: BTreeSet<&Name> = sold.chain(of_ingress).chain(bought).collect();
    // An exception may expire, because its base then applies.
    let last_base = |name: &Name| view.tables().deck_chain(name)?.decks().last().copied().map(|deck| &deck.head.name);
    used.into_iter().filter_map(last_base).cloned().collect()
}

/// Warns about a deck with rates that expire soon and have no successor.
fn ending(view: &View, name: &str, now: Wall) -> Option<String> {
    let soon = Wall(now.0 + RATE_EXPIRY_WARNING_MS);
    let deck = view.deck(name)?;
    let every = deck.len() / SAMPLED_PREFIXES_PER_DECK + 1;
    let is_open = |price: &schema::Price| {
        price.from.is_none_or(|from| from <= now) && price.to.is_some_and(|to| to > now && to <= soon)
    };
    let follows = |price: &schema::Price| {
        let mut rates = deck.prices_around(price.prefix).take_while(|next| next.prefix.len() <= price.prefix.len());
        rates.any(|next| (next.prefix, next.qualifier) == (price.prefix, price.qualifier) && next.is_in_effect(soon))
    };
    let ending = deck.sample(every).filter(|price| is_open(price) && !follows(price));
    let first = ending.min_by_key(|price| price.to)?;
    let hours = first.to?.0.saturating_sub(now.0) / 3_600_000;
    let time = if hours < 48 { format!("{hours} hours") } else { format!("{} days", hours / 24) };
    Some(format!(
        "deck {name}: its rate for {} expires in {time} with no successor; import the next rate sheet",
        first.prefix
    ))
}
