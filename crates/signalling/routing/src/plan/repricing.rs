//! The impact of a new rate deck: which prefixes rise, fall, open or close, and which customers would be sold below
//! cost.
//!
//! The check for customers sold below cost covers only prefixes whose margin got worse, plus the longer prefixes in the
//! opposite (sell or buy) decks that depend on them. For example, a carrier that raises `44` makes a customer's cheap
//! `447` unprofitable. A deck with a million prefixes may exceed the time budget. It is then sampled evenly, and the
//! result states the coverage.

use super::advice::{LossMakingPrefix, PricingWarning, SameDeckAndPlanCustomers, all_buyers};
use crate::view::View;
use primitives::clock::Wall;
use rating::{RateLookupResult, TYPICAL_CALL_MS, Tariff};
use schema::tables::DeckRows;
use schema::{Name, Prefix, Trunk};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of prefixes checked for losses in one pass, spread over the whole deck. Later passes check those in
/// between.
const LOSS_CHECK_PREFIXES_PER_PASS: usize = 1_000;
/// Maximum prefixes listed per kind of change.
const MAX_LISTED_REPRICED_PREFIXES: usize = 5;
/// Maximum customers listed; those with the same rates count as one.
const MAX_LISTED_REPRICING_CUSTOMERS: usize = 20;

/// How a prefix's rate changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RateChange {
    Rises,
    Falls,
    Opens,
    Closes,
    /// The prefix no longer has a rate, not even through a shorter prefix.
    Ends,
}

/// The effect of a deck's changed rates.
#[derive(Debug, Default)]
pub struct RateDeckChangeImpact {
    /// A line that counts the prefixes that rise, fall, open and close.
    pub summary: Option<String>,
    /// The customers who are sold below cost on every trunk.
    pub losses: Vec<PricingWarning>,
    /// A line that says how many prefixes were checked, unless all were.
    pub coverage: Option<String>,
    /// The customers who pay by the deck, or whose plan has a trunk that is paid by it.
    pub buyers: Vec<SameDeckAndPlanCustomers>,
}

/// Describes how `after` changes a deck's rates, as of when all its new rates are in effect. `looks` is the budget of
/// rate lookups for all customers together; a million take about a second.
#[must_use]
pub fn repriced(before: &View, after: &View, deck: &str, then: Wall, looks: usize) -> RateDeckChangeImpact {
    let Some((was, is)) = before.deck(deck).zip(after.deck(deck)) else { return RateDeckChangeImpact::default() };
    let change = OldAndNewDeck { before, view: after, was, is, then, looks };
    change.sold_below_cost(&change.ways())
}

/// Formats the changes, as in `codes that rise: 3 (44, 447, 49), that fall: 1 (233)`.
fn describe(ways: &[(Prefix, RateChange)]) -> Option<String> {
    let kinds = [
        (RateChange::Rises, "rise"),
        (RateChange::Falls, "fall"),
        (RateChange::Opens, "become callable"),
        (RateChange::Closes, "become blocked"),
    ];
    let kinds = kinds.into_iter().filter_map(|(wanted, word)| {
        let codes = || ways.iter().filter(move |(_, way)| *way == wanted).map(|(code, _)| code.to_string());
        let (count, first) =
            (codes().count(), codes().take(MAX_LISTED_REPRICED_PREFIXES).collect::<Vec<_>>().join(", "));
        let more = if count > MAX_LISTED_REPRICED_PREFIXES { ", …" } else { "" };
        (count > 0).then(|| format!("that {word}: {count} ({first}{more})"))
    });
    let kinds: Vec<String> = kinds.collect();
    (!kinds.is_empty()).then(|| format!("codes {}", kinds.join(", ")))
}

/// The old and new versions of a rate deck.
struct OldAndNewDeck<'v> {
    before: &'v View,
    /// The view with the new deck.
    view: &'v View,
    was: &'v Arc<DeckRows>,
    is: &'v Arc<DeckRows>,
    then: Wall,
    /// The rate lookup budget for all customers.
    looks: usize,
}

impl OldAndNewDeck<'_> {
    /// Every prefix that changes. A new prefix is compared with the shorter one that covered it.
    fn ways(&self) -> Vec<(Prefix, RateChange)> {
        let mut codes = Vec::new();
        self.is.codes_changed_since(self.was, |code| codes.push(code));
        codes.sort();
        codes.dedup();
        let [was, is] = [self.before, self.view].map(|view| view.tables().deck_chain(&self.is.head.name));
        let Some((was, is)) = was.zip(is) else { return Vec::new() };
        let mut calls = self.view.sample_calls();
        calls.retain(|call| call.qualifier.is_none() || self.is.qualifiers().any(|used| used == call.qualifier));
        let changed = |code: Prefix| {
            let ways = calls.iter().filter_map(|call| {
                let quote = |chain| RateLookupResult::of_call(chain, code, false, self.then, &call.class(code));
                way(quote(&was), quote(&is))
            });
            // An increase for any kind of call counts as an increase.
            Some((code, ways.min_by_key(|way| *way != RateChange::Rises)?))
        };
        codes.into_iter().filter_map(changed).collect()
    }

    /// Whether the deck with this name is the changed one, or has it as a base.
    fn affects(&self, name: &str) -> bool {
        let chain = self.view.tables().deck_chain(name);
        chain.is_some_and(|chain| chain.decks().iter().any(|deck| deck.head.name == self.is.head.name))
    }

    /// Lists customers who would pay less than the cheapest trunk charges, on prefixes whose margin got worse.
    fn sold_below_cost(&self, ways: &[(Prefix, RateChange)]) -> RateDeckChangeImpact {
        let is_paid_by = |trunk: &&Arc<Trunk>| {
            trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_ref()).is_some_and(|bought| self.affects(bought))
        };
        let carriers: BTreeSet<&Name> = self.view.trunks().filter(is_paid_by).map(|trunk| &trunk.name).collect();
        let leads_to_them = |plan: &&Name| {
            self.view.plan_index(plan).is_some_and(|plan| plan.trunks().any(|trunk| carriers.contains(trunk)))
        };
        let plans: BTreeSet<&Name> = self.view.tables().plans().keys().filter(leads_to_them).collect();
        let mut buyers = all_buyers(self.view);
        buyers.retain(|buyers| self.affects(&buyers.deck) || plans.contains(&buyers.plan));

        let is_sold = buyers.iter().any(|buyers| self.affects(&buyers.deck));
        let is_worse = |way: RateChange| match way {
            RateChange::Rises | RateChange::Closes | RateChange::Ends => !carriers.is_empty(),
            RateChange::Falls => is_sold,
            RateChange::Opens => true,
        };
        let codes: Vec<Prefix> = ways.iter().filter(|(_, way)| is_worse(*way)).map(|(code, _)| *code).collect();
        let every = codes.len().div_ceil(LOSS_CHECK_PREFIXES_PER_PASS).max(1);
        let (mut looks, mut least, mut losses) = (self.looks, codes.len(), Vec::new());
        for (place, who) in buyers.iter().enumerate() {
            let share = looks / (buyers.len() - place);
            let mut survey = BelowCostCheck { list: self, who, looks: share, first: None, losing: 0 };
            let spread = (0..every).flat_map(|first| codes.iter().skip(first).step_by(every));
            least = least.min(spread.take_while(|code| survey.look_at(**code)).count());
            looks = looks - share + survey.looks;
            losses.extend(survey.describe().map(|line| (line, who.accounts.len())));
        }

        let more: usize = losses.iter().skip(MAX_LISTED_REPRICING_CUSTOMERS).map(|(_, customers)| customers).sum();
        let mut lines: Vec<PricingWarning> =
            losses.into_iter().take(MAX_LISTED_REPRICING_CUSTOMERS).map(|(line, _)| line).collect();
        lines.extend((more > 0).then(|| format!("and {more} more customers are sold below cost").into()));
        let left_out =
            || format!("checked {least} of {} prefixes per customer: more may be sold below cost", codes.len());
        RateDeckChangeImpact {
            summary: describe(ways),
            losses: lines,
            coverage: (least < codes.len()).then(left_out),
            buyers,
        }
    }
}

/// Classifies a rate change by the price of a three-minute call, then of shorter calls, which reveal changed billing
/// increments.
fn way(was: RateLookupResult, is: RateLookupResult) -> Option<RateChange> {
    let weight = |tariff: Tariff| [TYPICAL_CALL_MS, 61_000, 1_000].map(|length| tariff.charge(length).amount);
    match (was, is) {
        (RateLookupResult::Price(was), RateLookupResult::Price(is)) => match weight(is).cmp(&weight(was)) {
            Ordering::Greater => Some(RateChange::Rises),
            Ordering::Less => Some(RateChange::Falls),
            Ordering::Equal => None,
        },
        (RateLookupResult::Closed(_) | RateLookupResult::Unknown, RateLookupResult::Price(_)) => {
            Some(RateChange::Opens)
        }
        (RateLookupResult::Price(_) | RateLookupResult::Unknown, RateLookupResult::Closed(_)) => {
            Some(RateChange::Closes)
        }
        (RateLookupResult::Price(_), RateLookupResult::Unknown) => Some(RateChange::Ends),
        (RateLookupResult::Closed(_), RateLookupResult::Closed(_) | RateLookupResult::Unknown)
        | (RateLookupResult::Unknown, RateLookupResult::Unknown) => None,
    }
}

/// A loss check for one group of customers with the same rates.
struct BelowCostCheck<'s> {
    list: &'s OldAndNewDeck<'s>,
    who: &'s SameDeckAndPlanCustomers,
    /// The number of rate lookups that may still be made for this group of customers.
    looks: usize,
    /// The first loss-making prefix, and the number of such prefixes.
    first: Option<LossMakingPrefix>,
    losing: usize,
}

impl BelowCostCheck<'_> {
    /// Checks a prefix and those that depend on it; returns `false` once the budget is used up.
    fn look_at(&mut self, code: Prefix) -> bool {
        self.look(code);
        for code in self.below(code) {
            if self.looks == 0 {
                return false;
            }
            self.look(code);
        }
        self.looks > 0
    }

    fn look(&mut self, code: Prefix) {
        let mut asked = 0;
        let loss = self.who.loss(self.list.view, code, self.list.then, &mut asked);
        self.looks = self.looks.saturating_sub(asked);
        let Some(loss) = loss else { return };
        self.losing += 1;
        if self.first.is_none_or(|first| loss.code < first.code) {
            self.first = Some(loss);
        }
    }

    /// The longer prefixes, in the opposite (sell or buy) decks and in routes, to which this prefix's rate applies
    /// because the deck has nothing more specific.
    fn below(&mut self, code: Prefix) -> Vec<Prefix> {
        let OldAndNewDeck { view, was, is, then, .. } = *self.list;
        let with_bases =
            |name: &str| view.tables().deck_chain(name).map_or_else(Vec::new, |chain| chain.decks().to_vec());
        let mut others: Vec<&Arc<DeckRows>> = match self.list.affects(&self.who.deck) {
            true => {
                let route = view.plan_index(&self.who.plan).and_then(|plan| plan.matches(code).next());
                let trunks =
                    route.and_then(|(_, openings)| openings.last()).into_iter().flat_map(|open| open.trunks.iter());
                let deck = |trunk: &Name| view.trunk(trunk)?.egress.as_ref()?.buy_deck.as_deref();
                trunks.filter_map(|item| deck(&item.trunk)).flat_map(with_bases).collect()
            }
            false => with_bases(&self.who.deck),
        };
        others.retain(|list| !list.is_empty());
        let routes = view.tables().plans().get(&self.who.plan).into_iter();
        let routes = routes.flat_map(|plan| plan.routes().range(code..).map(|(prefix, _)| *prefix));
        let routes = routes.take_while(|prefix| code.begins(*prefix));
        let has_own = |list: &DeckRows, longer: Prefix| {
            list.price(longer, then).is_some_and(|price| price.prefix.len() > code.len())
        };
        let mut asked = 1 + others.len();
        let codes = others.into_iter().flat_map(|list| list.codes_below(code)).chain(routes).take(self.looks);
        let hangs_on_it = |longer: &Prefix| *longer != code && !has_own(was, *longer) && !has_own(is, *longer);
        let mut codes: Vec<Prefix> = codes.inspect(|_| asked += 1).filter(hangs_on_it).collect();
        codes.sort_unstable();
        codes.dedup();
        self.looks = self.looks.saturating_sub(asked);
        codes
    }

    fn describe(&self) -> Option<PricingWarning> {
        let more = match self.losing.saturating_sub(1) {
            0 => String::new(),
            more => format!(", and {more} more prefixes"),
        };
        Some(self.who.describe(&self.first?, &more))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{ApplyScope, Document, Tables};

    const MAX_CHECKED_PREFIXES: usize = 10_000;
    const BASE_TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "sell"
[[account]]
name = "beta"
currency = "EUR"
sell_deck = "sell"
[[trunk]]
name = "acme-in"
account = "acme"
ingress = { from = ["192.0.2.1"], plan = "world" }
[[trunk]]
name = "beta-in"
account = "beta"
ingress = { from = ["192.0.2.2"], plan = "world" }
[[trunk]]
name = "carrier"
egress = { gateways = [{ address = "192.0.2.11" }], buy_deck = "buy" }
[[plan]]
name = "world"
[[plan.route]]
prefix = ""
trunks = ["carrier"]
"#;

    /// Builds a deck from text such as `44 0.01, 447 0.02 60, 4470 closed`: prefix, rate per minute and increment in
    /// seconds.
    fn deck(name: &str, prices: &str) -> String {
        let rate = |price: &str| match price.split(' ').collect::<Vec<_>>()[..] {
            [code, "closed"] => format!("{{ prefix = \"{code}\", closed = true }}"),
            [code, rate] => format!("{{ prefix = \"{code}\", rate = \"{rate}\" }}"),
            [code, rate, step] => {
                format!("{{ prefix = \"{code}\", rate = \"{rate}\", initial = {step}, next = {step} }}")
            }
            _ => panic!("no price: {price}"),
        };
        let rates: Vec<String> = prices.split(", ").map(rate).collect();
        format!("[[deck]]\nname = \"{name}\"\ncurrency = \"EUR\"\nrate = [{}]\n", rates.join(", "))
    }

    /// Builds a view from a sell deck and a buy deck.
    fn view(sell: &str, buy: &str) -> View {
        let text = [BASE_TABLES, &deck("sell", sell), &deck("buy", buy)].concat();
        let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
        let mut tables = Tables::default();
        let change = tables.plan_change(&document, ApplyScope::Declare).expect("it is valid");
        tables.apply(&change).expect("it applies");
        View::build(&tables, 1)
    }

    #[test]
    fn prefixes_are_compared_by_call_cost() {
        let was = view("1 1", "33 0.05, 44 0.01, 447 0.02, 49 0.01, 4930 closed, 7 0.01");
        let is = "33 0.04, 44 0.01 60, 447 0.02, 4470 closed, 4477 0.01, 49 0.01, 4930 0.01, 7 0.01, 77 0.01";
        assert_eq!(
            repriced(&was, &view("1 1", is), "buy", Wall(0), MAX_CHECKED_PREFIXES).summary.as_slice(),
            ["codes that rise: 1 (44), that fall: 2 (33, 4477), that become callable: 1 (4930), \
              that become blocked: 1 (4470)"],
            "longer steps are a rise, and a new code is held against the one whose price it had"
        );
        assert_eq!(repriced(&was, &was, "buy", Wall(0), MAX_CHECKED_PREFIXES).summary, None);
    }

    #[test]
    fn raised_buy_rate_is_checked_against_longer_sell_prefixes() {
        let describe = |deck: &str, was: [&str; 2], is: [&str; 2]| {
            let [was, is] = [was, is].map(|[sell, buy]| view(sell, buy));
            repriced(&was, &is, deck, Wall(0), MAX_CHECKED_PREFIXES)
                .losses
                .into_iter()
                .map(|loss| loss.text)
                .collect::<Vec<_>>()
        };
        let sell = "44 0.10, 447 0.02, 4479 0.30";
        assert_eq!(
            describe("buy", [sell, "44 0.01"], [sell, "44 0.03"]),
            [
                "accounts acme, beta: with plan world, calls to 447 always lose money: three minutes are sold for 0.06 EUR and cost at least 0.09"
            ]
        );
        let lost = "44 0.01, 447 0.05";
        assert_eq!(describe("buy", [sell, lost], [sell, "44 0.03, 447 0.05"]), [""; 0], "it was so before");
        let cheap = describe("sell", ["44 0.30", "44 0.01, 447 0.20"], ["44 0.10", "44 0.01, 447 0.20"]);
        assert!(cheap.concat().contains("calls to 447 always lose money"), "{cheap:?}");
    }

    #[test]
    fn incomplete_loss_check_is_reported() {
        let prices = |rate: &str| (10..60).map(|code| format!("{code} {rate}")).collect::<Vec<_>>().join(", ");
        let (was, is) = (view(&prices("1"), &prices("0.1")), view(&prices("1"), &prices("0.2")));
        let coverage = |looks: usize| repriced(&was, &is, "buy", Wall(0), looks).coverage;
        assert_eq!(coverage(MAX_CHECKED_PREFIXES), None);
        let left_out = coverage(100).expect("one line");
        assert!(left_out.starts_with("checked ") && left_out.contains(" of 50 prefixes"), "{left_out}");
    }
}
