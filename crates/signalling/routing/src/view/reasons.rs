//! Explains rate qualifiers for `tandem route`: how a call is classified, and why each charge has its rate.

use super::{CallRatingInputs, View};
use crate::CallerId;
use crate::called::CalledNumber;
use primitives::clock::Wall;
use rating::{Charge, ChargeRole};
use schema::qualifier::{INVALID_CALLER_ORIGIN, ZoneOrBandName};
use schema::tables::{DeckChain, MatchedRate};
use schema::{CallRatingClass, Prefix, Price};

/// The most rates listed as passed over for one charge.
const MAX_LISTED_SKIPPED_RATES: usize = 6;

fn listed(labels: &[ZoneOrBandName]) -> String {
    labels.iter().map(|label| label.as_str()).collect::<Vec<_>>().join(", ")
}

/// Names a rate, as in `4915 for origin=eea at 0.01`.
fn named(price: &Price) -> String {
    let qualifier = price.qualifier.as_str().trim_end_matches("surcharge").trim_end_matches(',');
    let condition = if qualifier.is_empty() { String::new() } else { format!(" for {qualifier}") };
    let amount = if price.closed { "blocked".to_owned() } else { format!("at {}", price.rate.normalize()) };
    format!("{:?}{condition} {amount}", price.prefix)
}

impl View {
    /// Describes a call's origin, jurisdiction and time bands, as far as the tables use them.
    #[must_use]
    pub fn describe_class(&self, caller: CallerId, called: &str, at: Wall) -> Vec<String> {
        let (tables, caller) = (self.tables(), caller.network());
        let digits = CalledNumber::parse(called).map_or(Prefix::EMPTY, |called| self.rated_digits(&called, None).0);
        let class = self.classify(caller, digits, at);
        let mut lines = Vec::new();
        if self.has_qualifiers || !tables.zones().is_empty() {
            lines.push(format!("origin: {}", self.describe_origin(caller)));
        }
        if let Some(jurisdiction) = class.jurisdiction {
            let [from, to] = [self.state_of(caller), self.state_of(digits)]
                .map(|state| state.map_or("an unknown state", ZoneOrBandName::as_str));
            lines.push(format!("jurisdiction: {jurisdiction}, from {from} to {to}"));
        }
        if self.has_qualifiers && !tables.bands().is_empty() {
            lines.push(format!("band: {}", if class.bands.is_empty() { "none".into() } else { listed(&class.bands) }));
        }
        lines
    }

    fn describe_origin(&self, caller: Prefix) -> String {
        match self.origins(caller) {
            [] => format!("+{caller} is in no zone"),
            [only] if only.as_str() == INVALID_CALLER_ORIGIN && caller.is_empty() => {
                "invalid (no E.164 caller ID)".to_owned()
            }
            [only] if only.as_str() == INVALID_CALLER_ORIGIN => format!("invalid (+{caller} fits no numbering plan)"),
            zones => format!("+{caller} is in zone {}", listed(zones)),
        }
    }

    /// Explains the rate of one of a sale's charges. Empty if its deck has neither qualifiers nor a base.
    #[must_use]
    pub fn describe_rate(&self, sale: &CallRatingInputs<'_>, charge: &Charge) -> Vec<String> {
        let chain =
            self.tables().deck_chain(&charge.deck).filter(|chain| chain.is_qualified() || chain.decks().len() > 1);
        let Some((chain, called)) = chain.zip(CalledNumber::parse(&charge.number).ok()) else { return Vec::new() };
        let caller = if charge.role == ChargeRole::Vendor { self.vendor_caller(sale) } else { sale.caller.network() };
        let digits = self.rated_digits(&called, sale.ported).0;
        let class = self.classify(caller, digits, sale.at);
        let Some(selection) = chain.select(digits, sale.at, &class) else { return Vec::new() };
        let found = |MatchedRate { deck, price }: MatchedRate<'_>| match *deck == charge.deck {
            true => named(&price),
            false => format!("{}, from base deck {deck}", named(&price)),
        };
        let mut lines = Vec::new();
        if caller != sale.caller.network() {
            lines.push(format!("this trunk receives another caller ID; origin: {}", self.describe_origin(caller)));
        }
        lines.push(format!("rate: prefix {}", found(selection.rate)));
        lines.extend(selection.surcharge.map(|surcharge| format!("plus surcharge: prefix {}", found(surcharge))));
        lines.extend(passed_over(&chain, selection.rate, digits, sale.at, &class));
        lines
    }
}

/// Lists the other rates in effect whose prefix is at least as long as the chosen one's, with the reason.
fn passed_over(
    chain: &DeckChain<'_>,
    chosen: MatchedRate<'_>,
    number: Prefix,
    at: Wall,
    class: &CallRatingClass<'_>,
) -> Vec<String> {
    let all = chain.decks().iter().flat_map(|deck| deck.prices_around(number).map(|price| (&deck.head.name, price)));
    let rivals = all.filter(|(deck, price)| {
        let covers = price.prefix.begins(number) && price.prefix.len() >= chosen.price.prefix.len();
        covers
            && price.is_in_effect(at)
            && !price.qualifier.is_surcharge()
            && (*deck, *price) != (chosen.deck, chosen.price)
    });
    let line = |(deck, price): (&schema::Name, Price)| {
        let why = match class.fit(price.qualifier) {
            None => "it does not match this call",
            Some(_) if deck != chosen.deck => "the exception replaces it",
            Some(_) if price.qualifier != chosen.price.qualifier => "it is less specific",
            Some(_) => "it is older",
        };
        format!("not prefix {}: {why}", named(&price))
    };
    rivals.take(MAX_LISTED_SKIPPED_RATES).map(line).collect()
}
