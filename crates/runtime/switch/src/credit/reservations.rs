//! The credit reservations of one call's legs. They are kept in its slot to survive a panic; a reservation not listed
//! here is never released.

use ledger::credit::{Money, Reservation, book_of};
use schema::Name;

/// A call's credit reservations, by leg and account.
#[derive(Default)]
pub(crate) struct CallCreditReservations(Vec<LegCreditReservation>);

/// One leg's credit reservation from one account. The attempt number identifies the leg.
struct LegCreditReservation {
    attempt: u32,
    account: Name,
    reservation: Reservation,
    /// The reservation outlasts the leg's CDR row, to cover a late answer.
    is_kept: bool,
}

impl LegCreditReservation {
    fn is_for(&self, attempt: u32, account: &str) -> bool {
        self.attempt == attempt && *self.account == *account
    }

    fn total(&self) -> Money {
        self.reservation.amount.max(self.reservation.daily)
    }
}

impl CallCreditReservations {
    /// Adds to a leg's reservation. [`add_reservation`](crate::calls::slot::CallSlot::add_reservation) first
    /// checks that the call still exists.
    pub(crate) fn add_reservation(&mut self, attempt: u32, account: &Name, reservation: Reservation) {
        match self.0.iter_mut().find(|leg| leg.is_for(attempt, account)) {
            Some(leg) => leg.reservation = leg.reservation.with(reservation),
            None => {
                self.0.push(LegCreditReservation { attempt, account: account.clone(), reservation, is_kept: false })
            }
        }
    }

    /// The total credit that a leg has reserved from an account.
    pub(super) fn total_from_account(&self, attempt: u32, account: &str) -> Money {
        self.0.iter().find(|leg| leg.is_for(attempt, account)).map_or(Money::ZERO, LegCreditReservation::total)
    }

    /// The total credit that a leg has reserved from each of its accounts.
    pub(super) fn totals_by_account(&self, attempt: u32) -> Vec<(Name, Money)> {
        self.0.iter().filter(|leg| leg.attempt == attempt).map(|leg| (leg.account.clone(), leg.total())).collect()
    }

    /// Removes and returns a leg's credit reservation from an account.
    pub(super) fn take_reservation(&mut self, attempt: u32, account: &str) -> Option<Reservation> {
        let at = self.0.iter().position(|leg| leg.is_for(attempt, account))?;
        Some(self.0.swap_remove(at).reservation)
    }

    /// Removes and returns all that a leg has reserved from an account's balance and daily limit.
    pub(super) fn take_account_reservations(&mut self, attempt: u32, account: &str) -> Reservation {
        let legs = self.0.extract_if(.., |leg| leg.attempt == attempt && book_of(&leg.account) == account);
        legs.fold(Reservation::default(), |sum, leg| sum.with(leg.reservation))
    }

    /// Exempts a leg from [`Self::take_reservations_of_closed_row`].
    pub(crate) fn keep_for_late_answer(&mut self, attempt: u32) {
        self.0.iter_mut().for_each(|leg| leg.is_kept |= leg.attempt == attempt);
    }

    /// Removes and returns the reservations that end with a CDR row: those of its leg, or all if it is the final row.
    pub(super) fn take_reservations_of_closed_row(&mut self, attempt: u32, is_final: bool) -> Vec<(Name, Reservation)> {
        self.take_if(|leg| !leg.is_kept && (is_final || leg.attempt == attempt))
    }

    /// Removes and returns the kept reservations of the attempts that `is_over` selects.
    pub(super) fn take_late_answer_reservations(&mut self, is_over: impl Fn(u32) -> bool) -> Vec<(Name, Reservation)> {
        self.take_if(|leg| leg.is_kept && is_over(leg.attempt))
    }

    fn take_if(&mut self, selects: impl FnMut(&mut LegCreditReservation) -> bool) -> Vec<(Name, Reservation)> {
        self.0.extract_if(.., selects).map(|leg| (leg.account, leg.reservation)).collect()
    }

    /// Removes and returns all of the call's remaining credit reservations.
    pub(crate) fn take_all(&mut self) -> Vec<(Name, Reservation)> {
        std::mem::take(&mut self.0).into_iter().map(|leg| (leg.account, leg.reservation)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::credit::{BalanceAndDailyAmounts, CreditTerms, Day, NodeCredit, NodeRun};
    use primitives::clock::Instant;

    fn reservation(amount: i64) -> Reservation {
        NodeCredit::new(NodeRun::default(), CreditTerms::default(), false).adopt(
            Instant::ORIGIN,
            Day(1),
            BalanceAndDailyAmounts::both(Money(amount)),
        )
    }

    #[test]
    fn kept_reservation_outlasts_the_final_row_until_its_invite_is_over() {
        let mut reservations = CallCreditReservations::default();
        let account = Name::from("a");
        reservations.add_reservation(1, &account, reservation(5));
        reservations.add_reservation(2, &account, reservation(7));
        reservations.keep_for_late_answer(1);
        assert_eq!(reservations.take_late_answer_reservations(|attempt| attempt == 2), []);
        assert_eq!(reservations.take_reservations_of_closed_row(1, true), [(account.clone(), reservation(7))]);
        assert_eq!(reservations.take_late_answer_reservations(|attempt| attempt == 1), [(account, reservation(5))]);
    }

    #[test]
    fn leg_releases_its_reservation_once() {
        let mut reservations = CallCreditReservations::default();
        let account = Name::from("a");
        [(1, 5), (1, 2), (2, 1)]
            .into_iter()
            .for_each(|(leg, amount)| reservations.add_reservation(leg, &account, reservation(amount)));
        reservations.add_reservation(1, &"b".into(), reservation(3));
        assert_eq!(
            [(1, "a"), (1, "b"), (3, "a")].map(|(leg, account)| reservations.total_from_account(leg, account).0),
            [7, 3, 0]
        );
        assert_eq!(reservations.take_reservation(1, "a").map(|reservation| reservation.amount), Some(Money(7)));
        assert!(reservations.take_reservation(1, "a").is_none());
        assert_eq!(reservations.take_reservations_of_closed_row(1, false), [("b".into(), reservation(3))]);
        assert_eq!((reservations.take_all().len(), reservations.take_all().len()), (1, 0));
    }
}
