//! Attributes the ledger's fees to the groups of a report, as revenue without a trunk, vendor or destination.

use cdr::{Amount, Error, GroupKey, GroupTotals, Measures, TotalsAggregator, TotalsQuery};
use primitives::clock::Wall;

/// A fee that an account was charged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeeRevenue {
    /// The account.
    pub account: String,
    /// The start of the fee's date, in the time zone of the account's rows.
    pub at: Wall,
    /// The fee; negative for a refund.
    pub amount: Amount,
    /// The account's currency.
    pub currency: String,
}

/// The fees in the groups of `query`.
pub(crate) fn group_fees<'f>(
    query: &TotalsQuery,
    fees: impl Iterator<Item = &'f FeeRevenue>,
) -> Result<Vec<GroupTotals>, Error> {
    let mut aggregator = TotalsAggregator::new(query)?;
    for fee in fees {
        let key = GroupKey { payer: fee.account.clone(), currency: fee.currency.clone(), ..GroupKey::default() };
        aggregator.add(fee.at, &key, Measures { revenue: fee.amount, ..Measures::default() })?;
    }
    Ok(aggregator.finish().groups)
}
