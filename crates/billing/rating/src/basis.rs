//! What a charge takes from the tables besides its rate.

use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::qualifier::ZoneOrBandName;
use schema::{Currency, Jurisdiction, Prefix};

/// How a tariff was selected, and how its amount is posted. It is fixed when the call is answered and stored in the
/// CDR, so that no later change of the tables alters the charge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RatingBasis {
    /// The rate deck.
    pub deck: ZoneOrBandName,
    /// The digits that were looked up: the LRN of a ported number.
    pub digits: Prefix,
    /// Whether `digits` are a short code.
    pub is_short_code: bool,
    /// The caller ID by which the call was classified; empty if there is none.
    pub caller: Prefix,
    /// The time for which the rate was looked up.
    pub at: Wall,
    /// The jurisdiction of a call to a North American number, if the tables have states.
    pub jurisdiction: Option<Jurisdiction>,
    /// The name and the monthly minutes of the bundle that covers the number.
    pub bundle: Option<(ZoneOrBandName, u32)>,
    /// The account's currency and the exchange rate to it, unless that is the deck's currency.
    pub conversion: Option<(Currency, Decimal)>,
}
