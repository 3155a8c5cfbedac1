//! Attributes the ledger's bundle credits to the groups of a report, as negative revenue.

use cdr::{
    Amount, Charge, Dimension, Error, Filter, GroupKey, GroupTotals, Measures, OutcomeFilter, Store, TotalsAggregator,
    TotalsContribution, TotalsQuery,
};
use primitives::clock::Wall;
use std::ops::Range;

/// What a bundle has refunded of one day's calls.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BundleCredit {
    /// The account.
    pub account: String,
    /// The bundle's name.
    pub bundle: String,
    /// The day, in the account's time zone.
    pub day: Range<Wall>,
    /// The credit.
    pub amount: Amount,
    /// The account's currency.
    pub currency: String,
}

/// The credits in the groups of `query`. A day's CDRs are read only if they can belong to several groups.
pub(crate) fn refunds<'c>(
    store: &dyn Store,
    query: &TotalsQuery,
    credits: impl Iterator<Item = &'c BundleCredit>,
) -> Result<Vec<GroupTotals>, Error> {
    let mut grouper = TotalsAggregator::new(query)?;
    let mut dimensions = query.by.iter().chain(query.only.iter().map(|(dimension, _)| dimension));
    let is_by_account = dimensions.all(|dimension| matches!(dimension, Dimension::Payer | Dimension::Currency));
    for credit in credits.filter(|credit| credit.day.start < query.until && query.since < credit.day.end) {
        let Range { start, end } = credit.day;
        let is_one_group = is_by_account
            && query.since <= start
            && end <= query.until
            && grouper.period_start(start) == grouper.period_start(Wall(end.0 - 1));
        let calls = match is_one_group {
            true => vec![(start, GroupKey { payer: credit.account.clone(), ..GroupKey::default() }, Amount(1))],
            false => credit.calls(store)?,
        };
        // Dividing what is left makes the shares add up exactly.
        let (mut left, mut weights) = (credit.amount, calls.iter().map(|(.., it)| i128::from(it.0)).sum::<i128>());
        for (ended, key, Amount(weight)) in calls {
            let share = (i128::from(left.0) * i128::from(weight)).checked_div(weights);
            let share = share.and_then(|share| share.try_into().ok()).map_or(left, Amount);
            (left, weights) = (left - share, weights - i128::from(weight));
            let measures = Measures { revenue: Amount(0) - share, ..Measures::default() };
            grouper.add(ended, &GroupKey { currency: credit.currency.clone(), ..key }, measures)?;
        }
    }
    Ok(grouper.finish().groups)
}

impl BundleCredit {
    /// A charge of an older release does not name its bundle, so any outbound one counts.
    fn covers(&self, charge: &Charge) -> bool {
        charge.account == self.account
            && (charge.bundle() == Some(self.bundle.as_str()) || charge.terms.is_none() && charge.role.pays_outbound())
    }

    /// The end, group and amount of each charge that the credit is for.
    fn calls(&self, store: &dyn Store) -> Result<Vec<(Wall, GroupKey, Amount)>, Error> {
        let (since, until, payer) = (Some(self.day.start), Some(self.day.end), Some(self.account.clone()));
        let filter = Filter { since, until, payer, outcome: Some(OutcomeFilter::Answered), ..Filter::default() };
        let mut calls = Vec::new();
        cdr::scan(store, filter, |row| {
            let facts = TotalsContribution::of(row).into_iter().filter(|fact| fact.measures.has_charges());
            let covered = facts
                .zip(row.charges().filter(|it| it.pays() && (it.posted().0.0 != 0 || !row.is_correction())))
                .filter(|(_, charge)| self.covers(charge));
            calls.extend(covered.map(|(fact, _)| (row.ended(), fact.key, fact.measures.revenue)));
            Ok::<_, Error>(())
        })?;
        Ok(calls)
    }
}
