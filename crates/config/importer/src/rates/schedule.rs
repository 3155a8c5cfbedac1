//! Merges a rate sheet with the deck's existing rates: decides which of them stay, end or are superseded.

use super::qualifiers::listed_zone_start;
use super::{RateList, RateRemoval};
use primitives::clock::Wall;
use schema::DestinationName;
use schema::Price;
use schema::qualifier::RateQualifier;
use schema::tables::{Rates as Body, Tables};
use schema::time::show_short;

/// The most rates listed in one warning.
const MAX_RATES_PER_WARNING: usize = 3;

/// A time later than any date.
pub(super) const END_OF_TIME: Wall = Wall(u64::MAX >> 1);

/// Whether two rates have the same prices and end time.
pub(super) fn has_same_terms(one: &Price, other: &Price) -> bool {
    let terms = |price: &Price| Price { from: None, destination: DestinationName::NONE, ..*price };
    terms(one) == terms(other)
}

/// Formats a list of rates as `WHAT: 4 (44 at 0.09 from 2027-02-10, …)`, unless it is empty.
fn listing(what: &str, mut prices: impl Iterator<Item = Price>) -> Option<String> {
    let describe = |price: Price| {
        let rate = if price.closed { "blocked".to_owned() } else { format!("at {}", price.rate) };
        let qualifier = if price.qualifier.is_none() { String::new() } else { format!(" for {}", price.qualifier) };
        let from = price.from.map_or_else(String::new, |from| format!(" from {}", show_short(from)));
        format!("{}{qualifier} {rate}{from}", price.prefix)
    };
    let named: Vec<String> = prices.by_ref().take(MAX_RATES_PER_WARNING).map(describe).collect();
    let rest = prices.count();
    let more = if rest > 0 { ", …" } else { "" };
    (!named.is_empty()).then(|| format!("{what}: {} ({}{more})", named.len() + rest, named.join(", ")))
}

impl RateList {
    /// Copies the fields that the file has no column for from the deck's existing rates.
    pub(super) fn fill_silent(&mut self, there: &Body) {
        let super::AbsentRateColumns { connect_fee, steps, grace, short_call_fee, destination } = self.silent;
        if there.is_empty() && !steps {
            return;
        }
        let (mut rates, mut new) = (Body::default(), 0);
        for mut price in self.prices() {
            let was = there.version_at(&price, price.from.unwrap_or(END_OF_TIME));
            let steps = steps && !self.given_increments.iter().any(|given| given.contains(price.prefix));
            // A backdated rate may begin before all rates of its prefix.
            match was.or_else(|| there.versions(&price).find(|was| !self.has_ended(was))) {
                Some(was) => {
                    if connect_fee {
                        price.connect_fee = was.connect_fee;
                    }
                    if steps {
                        (price.initial, price.next) = (was.initial, was.next);
                    }
                    if grace {
                        price.short_calls.grace_seconds = was.short_calls.grace_seconds;
                    }
                    if short_call_fee {
                        (price.short_calls.seconds, price.short_calls.fee) =
                            (was.short_calls.seconds, was.short_calls.fee);
                    }
                    if destination {
                        price.destination = was.destination;
                    }
                }
                None => new += usize::from(steps && !price.closed && !price.qualifier.is_surcharge()),
            }
            rates.put(&price);
        }
        self.rates = rates;
        if steps && new > 0 {
            let warning = "new prefixes billed per second, because neither the file nor --increment gives an increment";
            self.report.warnings.push(format!("{warning}: {new}"));
        }
    }

    /// Sets end dates on the deck's existing rates or marks them for deletion, so that the file's rates apply from
    /// their effective dates.
    pub(super) fn merge(&mut self, there: &Body) {
        let file = self.rates.clone();
        self.listed = Some(file.clone());
        if self.has_past {
            self.rates = Body::default();
            for price in file.iter() {
                let dated = self.dated(price, there);
                self.rates.put(&dated);
            }
        }
        let listed = self.rates.clone();
        // A list of surcharges replaces only the surcharges.
        if self.replace && !self.is_empty() && listed.iter().all(|price| price.qualifier.is_surcharge()) {
            there.iter().filter(|was| !was.qualifier.is_surcharge()).for_each(|was| self.rates.put(&was));
        }
        self.end_removed(&listed, there);
        if !self.replace {
            self.supersede(&listed, there);
            self.end_qualified(&file, there);
        } else if !self.is_empty() {
            self.keep_until_begun(&listed, there);
        }
        self.end_and_expire(&listed, there);
        let is_pending = |was: &Price| was.from.is_some_and(|from| from > self.now) && listed.same(was).is_none();
        let stays = |was: &Price| match self.replace {
            true => self.rates.same(was).is_some(),
            false => self.superseded.same(was).is_none(),
        };
        let pending = there.iter().filter(is_pending).filter(|was| listed.versions(was).next().is_some() && stays(was));
        let warning = listing("future rates from earlier imports that still take effect", pending);
        self.report.warnings.extend(warning);
    }

    /// Withdraws the rates of an earlier list of caller prefixes where the file has an overlapping list for the same
    /// destination. Otherwise both would apply to the callers that they share.
    pub(super) fn end_redefined_origins(&mut self, there: &Body, tables: &Tables) {
        let start = listed_zone_start(&self.deck);
        for price in self.rates.iter().take_while(|_| !self.zones.is_empty()) {
            let Some(zone) = price.qualifier.conditions().origin.and_then(|name| self.zones.get(name)) else {
                continue;
            };
            let is_redefined = |was: &Price| {
                let name = was.qualifier.conditions().origin.filter(|name| name.starts_with(&start));
                let old = name.and_then(|name| tables.zones().get(name));
                self.rates.versions(was).next().is_none()
                    && was.qualifier.is_surcharge() == price.qualifier.is_surcharge()
                    && old.is_some_and(|old| old.prefixes.iter().any(|one| zone.prefixes.binary_search(one).is_ok()))
            };
            let removal =
                |was: Price| RateRemoval { prefix: was.prefix, qualifier: Some(was.qualifier), since: price.from };
            self.removed.extend(there.of_prefix(price.prefix).filter(is_redefined).map(removal));
        }
    }

    /// Ends every rate of the prefixes that the file deletes, so that no older one becomes active again.
    fn end_removed(&mut self, listed: &Body, there: &Body) {
        for RateRemoval { prefix, qualifier, since } in std::mem::take(&mut self.removed) {
            let end = since.unwrap_or(self.now);
            if self.replace && end <= self.now {
                continue;
            }
            let outlasts = |was: &Price| listed.same(was).is_none() && was.to.is_none_or(|to| to > end);
            for was in
                there.of_prefix(prefix).filter(|was| qualifier.is_none_or(|own| own == was.qualifier)).filter(outlasts)
            {
                if was.from.is_none_or(|from| from < end) {
                    self.rates.put(&Price { to: Some(end), ..was });
                } else if !self.replace {
                    self.superseded.put(&was);
                }
            }
        }
    }

    /// Ends the deck's qualified rates of each prefix that the file blocks or gives one new price for all calls,
    /// because they would take precedence. Surcharges stay. Warns about both the ended and the remaining qualified
    /// rates.
    fn end_qualified(&mut self, listed: &Body, there: &Body) {
        let (mut ended, mut kept) = (Body::default(), Body::default());
        for general in listed.iter().filter(|price| price.qualifier.is_none()) {
            let begin = general.from.unwrap_or(self.now);
            let overrides = |was: &Price| {
                !was.qualifier.is_none()
                    && !was.qualifier.is_surcharge()
                    && was.to.is_none_or(|to| to > begin.max(self.now))
                    && general.to.is_none_or(|to| to > self.now && was.from < Some(to))
                    && listed.versions(was).next().is_none()
            };
            for was in there.of_prefix(general.prefix).filter(overrides) {
                // The carrier may send its qualified rates in a separate sheet.
                let current = there.version_at(&general, begin.max(self.now));
                let is_repeated = current.is_some_and(|current| has_same_terms(&current, &general));
                if !general.closed && (is_repeated || !self.is_flat) {
                    kept.put(&was);
                    continue;
                }
                ended.put(&was);
                if was.from < Some(begin) {
                    // An earlier row of the file may have ended it already.
                    let to = self.rates.same(&was).and_then(|known| known.to).map_or(begin, |to| to.min(begin));
                    self.rates.put(&Price { to: Some(to), ..was });
                } else {
                    self.superseded.put(&was);
                }
                // A temporary rate only interrupts it.
                let is_free = |end: &Wall| {
                    was.to.is_none_or(|to| to > *end)
                        && listed.version_at(&general, *end).is_none()
                        && there.version_at(&was, *end) == Some(was)
                };
                if let Some(end) = general.to.filter(is_free) {
                    self.rates.put(&Price { from: Some(end), ..was });
                }
            }
        }
        let ended = listing("qualified rates that end, because the file has one rate for all calls", ended.iter());
        let kept = listing("qualified rates that are not in the file and still take precedence", kept.iter());
        self.report.warnings.extend(ended.into_iter().chain(kept));
    }

    /// Deletes existing future rates that would later override one of the file's, because the most recent rate notice
    /// takes precedence.
    ///
    /// Rows that only repeat the deck supersede nothing. Full lists repeat unchanged rates, and often omit announced
    /// changes.
    fn supersede(&mut self, listed: &Body, there: &Body) {
        let now = self.now;
        let is_repeated = |price: Price| {
            let current = || there.version_at(&price, now).filter(|current| current.from > price.from);
            there.same(&price).or_else(current).is_some_and(|was| has_same_terms(&was, &price))
        };
        for was in there.iter() {
            let Some(from) = was.from.filter(|_| listed.same(&was).is_none()) else { continue };
            let Some(newer) = listed.version_at(&was, from) else { continue };
            if listed.versions(&was).all(is_repeated) || self.has_ended(&was) && is_repeated(newer) {
                continue;
            }
            self.rates.delete(was.prefix, was.from, was.qualifier);
            self.superseded.put(&was);
            // A temporary rate only postpones the existing one.
            let is_free = |end: &Wall| {
                [listed, there].iter().all(|rates| rates.get(was.prefix, Some(*end), was.qualifier).is_none())
            };
            if let Some(end) = newer.to.filter(|end| was.to.is_none_or(|to| to > *end)).filter(is_free) {
                self.rates.put(&Price { from: Some(end), ..was });
            }
        }
        let warning = listing("rates with a later effective date that this file supersedes", self.superseded.iter());
        self.report.warnings.extend(warning);
    }

    /// Ends the deck's rates when those of a replacing list begin. A prefix that the list drops ends when the list
    /// takes effect.
    fn keep_until_begun(&mut self, listed: &Body, there: &Body) {
        // Past dates do not count: a full list dates its unchanged rows by their last change.
        let first_change = || self.listed().iter().filter_map(|price| price.from).filter(|from| *from > self.now).min();
        let list_begin = self.begin.or_else(first_change).filter(|begin| *begin > self.now);
        let (mut dropped, mut last) = (Vec::new(), None);
        for was in there.iter() {
            let new = self.takeover(&was, listed, there);
            if new.is_none() && self.rates.same(&was) == Some(was) {
                continue;
            }
            if new.is_none() && !self.has_ended(&was) && last.replace(was.prefix) != Some(was.prefix) {
                dropped.push(was.prefix);
            }
            // A block for all calls does not wait for the rest of the list.
            let block = || {
                self.listed().versions(&Price { qualifier: RateQualifier::NONE, ..was }).next().filter(|new| new.closed)
            };
            let begin =
                new.unwrap_or_else(|| block().map_or(list_begin, |new| new.from).unwrap_or_default().max(self.now));
            if was.from.unwrap_or_default() < begin && self.rates.same(&was).is_none() {
                self.rates.put(&Price { to: Some(was.to.map_or(begin, |to| to.min(begin))), ..was });
            }
        }
        if !dropped.is_empty() {
            let when = list_begin.map_or_else(|| "now".to_owned(), |begin| format!("on {}", show_short(begin)));
            let named =
                dropped.iter().take(MAX_RATES_PER_WARNING).map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let more = if dropped.len() > MAX_RATES_PER_WARNING { ", …" } else { "" };
            let what = format!("prefixes that are not in the file and end {when}");
            self.report.warnings.push(format!("{what}: {} ({named}{more})", dropped.len()));
        }
    }
}
