//! Estimates how much spare credit a node needs. Any more would only be frozen if the node failed.

use crate::credit::money::Money;
use crate::credit::request::BalanceAndDailyAmounts;

/// Each review forgets this fraction (1/n), so steady spending adds up to that of n review intervals.
const DEMAND_DECAY_DIVISOR: i64 = 5;
/// Even an idle node keeps enough for this many reservations, for a burst of calls or a loss of the quorum.
const MIN_SPARE_RESERVATIONS: i64 = 100;

/// One account's recent spending on one node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CreditDemand {
    /// Includes current reservations.
    spent: Money,
    largest_reservation: Money,
    last_reservation: Money,
}

impl CreditDemand {
    /// Notes the amount that a call wants to reserve.
    pub(super) fn note_wanted(&mut self, amount: Money) {
        if amount > Money::ZERO {
            self.last_reservation = amount;
            self.largest_reservation = self.largest_reservation.max(amount);
        }
    }

    pub(super) fn note_reserved(&mut self, amount: BalanceAndDailyAmounts) {
        self.spent += amount.balance.max(amount.today);
    }

    pub(super) fn note_unspent(&mut self, amount: Money) {
        self.spent = (self.spent - amount).max(Money::ZERO);
    }

    pub(super) fn decay(&mut self) {
        let decayed = |amount: Money| amount - Money(amount.0 / DEMAND_DECAY_DIVISOR);
        self.spent = decayed(self.spent);
        self.largest_reservation = decayed(self.largest_reservation).max(self.last_reservation);
    }

    /// The spare credit to hold. It is twice the recent spending, because it is replenished when half is left.
    pub(super) fn target(&self) -> Money {
        (self.spent + self.spent).max(Money(self.largest_reservation.0.saturating_mul(MIN_SPARE_RESERVATIONS)))
    }
}
