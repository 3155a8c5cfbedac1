//! The warnings for a reseller about its own change. They mention only what it sells and what it pays.

use primitives::clock::Wall;
use raft_store::give_way;
use schema::{Account, Brand, Currency, Document, Fee, FeePeriod, FeeUnit, Jurisdiction, Name, Prefix, Row, Tables};
use sell_decks::{ComparisonRequest, Decimal};
use std::collections::{BTreeMap, BTreeSet};

/// A reseller's change of the tables.
pub(super) struct ResaleChange<'t> {
    pub(super) before: &'t Tables,
    pub(super) after: &'t Tables,
    pub(super) reseller: &'t Account,
    /// The added and changed rows.
    pub(super) rows: &'t Document,
}

/// The prices of a product or customer.
#[derive(Default, PartialEq)]
struct ResaleTerms<'t> {
    currency: Option<Currency>,
    sell_deck: Option<&'t Name>,
    inbound_deck: Option<&'t Name>,
    fees: &'t [Fee],
}

impl<'t> ResaleTerms<'t> {
    fn of_row(row: &'t Row) -> Option<Self> {
        if let Row::Account(account) = row {
            return account.parent.is_some().then(|| Self {
                currency: Some(account.currency),
                sell_deck: account.sell_deck.as_ref(),
                inbound_deck: account.inbound_deck.as_ref(),
                fees: &account.fees,
            });
        }
        let Row::Product(product) = row else { return None };
        Some(Self {
            currency: product.currency,
            sell_deck: product.sell_deck.as_ref(),
            inbound_deck: product.inbound_deck.as_ref(),
            fees: &product.fees,
        })
    }
}

impl ResaleChange<'_> {
    /// `repriced` has the decks with changed rates, and when all of those are in effect. Blocks.
    pub(super) fn list_warnings(&self, repriced: &BTreeMap<Name, Wall>) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut decks: BTreeSet<Name> = repriced.keys().cloned().collect();
        for row in self.rows.rows().filter(|row| self.is_managed(row)) {
            if let Row::Brand(brand) = row {
                warnings.extend(check_logo(brand));
            }
            let Some(terms) = ResaleTerms::of_row(row) else { continue };
            let old_row = self.before.get(&row.key());
            let old_terms = old_row.as_ref().and_then(ResaleTerms::of_row).unwrap_or_default();
            if terms == old_terms {
                continue;
            }
            for (old, new) in [(old_terms.sell_deck, terms.sell_deck), (old_terms.inbound_deck, terms.inbound_deck)] {
                if old != new {
                    decks.extend(new.cloned());
                }
            }
            warnings.extend(self.check_terms(&terms).into_iter().map(|what| format!("{}: {what}", row.key())));
        }
        for deck in decks {
            let at = repriced.get(&deck).copied().unwrap_or_else(api::now);
            warnings.extend(self.compare_with_cost(&deck, at));
        }
        warnings
    }

    fn is_managed(&self, row: &Row) -> bool {
        self.after.find_manager(row).is_some_and(|manager| manager.name == self.reseller.name)
    }

    /// Finds what the reseller pays for, but sells for less or gives away.
    fn check_terms(&self, terms: &ResaleTerms<'_>) -> Vec<String> {
        let mut warnings = Vec::new();
        if terms.sell_deck.is_none() && self.reseller.sell_deck.is_some() {
            warnings.push("it has no `sell_deck`, so calls are free for the customer, but you pay for them".to_owned());
        }
        if terms.currency.is_some_and(|currency| currency != self.reseller.currency) {
            return warnings;
        }
        let units = [
            (FeeUnit::Account, FeeUnit::Customer),
            (FeeUnit::Channel, FeeUnit::Channel),
            (FeeUnit::Line, FeeUnit::Line),
            (FeeUnit::Number, FeeUnit::Number),
        ];
        for (sold_per, bought_per) in units {
            let price = sum_monthly_fees(terms.fees, sold_per);
            let cost = sum_monthly_fees(&self.reseller.fees, bought_per);
            if !price.is_zero() && price < cost {
                let currency = self.reseller.currency;
                warnings.push(format!(
                    "its fee of {price} {currency} per {bought_per} and month is below your cost of {cost} {currency}"
                ));
            }
        }
        warnings
    }

    /// Compares one of the reseller's decks with the deck by which it pays for the same calls.
    fn compare_with_cost(&self, deck: &Name, at: Wall) -> Option<String> {
        let head = &self.after.decks().get(deck)?.head;
        if head.account.as_ref() != Some(&self.reseller.name) {
            return None;
        }
        let cost_deck = if self.is_inbound_deck(deck) { &self.reseller.inbound_deck } else { &self.reseller.sell_deck };
        let request = ComparisonRequest {
            decks: vec![cost_deck.clone()?, deck.clone()],
            prefix: Prefix::EMPTY,
            by_prefix: false,
            currency: head.currency,
            at,
            caller: None,
            jurisdiction: Jurisdiction::Interstate,
        };
        let Ok(destinations) = sell_decks::compare(self.after, &request, give_way) else {
            return Some(format!("deck {deck}: its prices could not be compared with your cost"));
        };
        let mut underpriced = destinations.iter().filter_map(|destination| {
            let cost = destination.offers.iter().find(|offer| offer.deck == 0)?;
            (cost.cheapest < cost.offered).then(|| (destination, cost.offered - cost.cheapest))
        });
        let (first, first_count) = underpriced.next()?;
        let count = first_count + underpriced.map(|(_, count)| count).sum::<u64>();
        let example = if first.name.is_empty() { format!("+{}", first.prefix) } else { first.name.as_str().to_owned() };
        Some(match count {
            1 => format!("deck {deck}: its price for {example} is below your cost"),
            _ => format!("deck {deck}: {count} prefixes are priced below your cost, such as {example}"),
        })
    }

    fn is_inbound_deck(&self, deck: &Name) -> bool {
        let mut customers = self.after.customers_of(&self.reseller.name);
        customers.any(|customer| customer.inbound_deck.as_ref() == Some(deck))
            || self.after.products().values().any(|product| product.inbound_deck.as_ref() == Some(deck))
    }
}

/// The recurring fees for one unit, with a twelfth of the yearly ones.
fn sum_monthly_fees(fees: &[Fee], unit: FeeUnit) -> Decimal {
    let mut sum = Decimal::ZERO;
    for fee in fees.iter().filter(|fee| fee.per == unit) {
        if fee.every == FeePeriod::Month {
            sum += fee.amount;
        } else if fee.every == FeePeriod::Year {
            sum += fee.amount / Decimal::from(12);
        }
    }
    sum.round_dp(4).normalize()
}

fn check_logo(brand: &Brand) -> Option<String> {
    let (media_type, bytes) = brand.logo_file()?;
    if (documents::Logo { media_type, bytes }).fits_pdf() {
        return None;
    }
    Some("PDF invoices will have no logo; use a PNG or JPEG image of at most 2,000 by 2,000 pixels".to_owned())
}
