//! Keeps the rates that priced past calls, so that those calls can be rated again.
//!
//! Only a row that is dated in the past changes the past. Every other change ends the deck's rate and begins a new one.

use super::RateList;
use super::schedule::has_same_terms;
use crate::list::ChangeSummary;
use primitives::clock::Wall;
use schema::Price;
use schema::tables::Rates as Body;

impl RateList {
    /// Sets when undated changes take effect, and deletes the deck's rates that had ended by `kept_since`.
    #[must_use]
    pub fn at(self, now: Wall, kept_since: Wall) -> Self {
        Self { now, kept_since, ..self }
    }

    /// A row of the file with the effective date under which it is stored. A row that only repeats the deck continues
    /// its rate, so that weekly full lists do not add a copy of the deck each.
    pub(super) fn dated(&self, price: Price, there: &Body) -> Price {
        let file = self.listed();
        let continues = |was: &Price| has_same_terms(was, &price) && file.same(was).is_none_or(|row| row == price);
        let from = match price.from {
            _ if !self.has_past => price.from,
            None if self.is_current(&price) => {
                there.version_at(&price, self.now).filter(continues).map_or(Some(self.now), |was| was.from)
            }
            Some(_) if self.replace && file.versions(&price).next() == Some(price) => {
                let latest = there.versions(&price).last().filter(continues);
                latest.map_or(price.from, |was| was.from.min(price.from))
            }
            Some(_) | None => price.from,
        };
        Price { from, ..price }
    }

    /// Whether a row of the file is neither over nor overridden by another one.
    pub(super) fn is_current(&self, price: &Price) -> bool {
        self.listed().version_at(price, self.now) == Some(*price)
    }

    pub(super) fn has_ended(&self, price: &Price) -> bool {
        price.to.is_some_and(|to| to <= self.now)
    }

    fn is_expired(&self, price: &Price) -> bool {
        price.to.is_some_and(|to| to <= self.kept_since)
    }

    /// Whether an undated row of the file begins a new rate with the prefix and qualifier of `like`.
    fn changes_now(&self, like: &Price) -> bool {
        self.listed().get(like.prefix, None, like.qualifier).is_some()
            && self.rates.get(like.prefix, Some(self.now), like.qualifier).is_some()
    }

    /// Ends the rates that undated rows replace, and deletes those whose calls are no longer kept.
    pub(super) fn end_and_expire(&mut self, listed: &Body, there: &Body) {
        for was in there.iter().filter(|was| listed.same(was).is_none()) {
            if self.is_expired(&was) {
                self.rates.delete(was.prefix, was.from, was.qualifier);
                if !self.replace {
                    self.superseded.put(&was);
                }
            } else if !self.replace && was.is_in_effect(self.now) && self.changes_now(&was) {
                self.rates.put(&Price { to: Some(self.now), ..was });
            }
        }
    }

    /// When a replacing list takes over from the deck's rates for the prefix and qualifier of `like`; `None` if it has
    /// no row for them. Rows that the deck already has say nothing new about the past.
    pub(super) fn takeover(&self, like: &Price, listed: &Body, there: &Body) -> Option<Wall> {
        let begin = listed.versions(like).next()?.from.unwrap_or_default().max(self.now);
        let is_new = |row: &Price| there.same(row).is_none_or(|was| !has_same_terms(&Price { to: row.to, ..was }, row));
        Some(listed.versions(like).find(is_new).map_or(begin, |row| begin.min(row.from.unwrap_or_default())))
    }

    /// Counts the changes as the operator sees them: a rate that only stays for past calls is changed or removed.
    pub(super) fn count_changes(&self, there: &Body, summary: &mut ChangeSummary) {
        there.differences(&self.rates, |was, is| match (was, is) {
            (None, Some(is)) => {
                let is_successor = is.from == Some(self.now) && self.changes_now(&is);
                summary.count(is_successor && there.version_at(&is, self.now).is_some(), true, false);
            }
            (Some(was), Some(is)) if !self.has_ended(&was) && self.has_ended(&is) => {
                if !self.changes_now(&was) {
                    summary.count(true, !self.replace, false);
                }
            }
            (Some(_), Some(_)) => summary.changed += 1,
            (was, None) => {
                summary.removed += usize::from(self.replace && was.is_some_and(|was| !self.is_expired(&was)))
            }
        });
        summary.removed += self.superseded.iter().filter(|was| !self.is_expired(was)).count();
    }
}
