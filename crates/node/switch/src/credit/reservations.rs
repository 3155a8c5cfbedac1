//! The credit reservations of one call's legs. They are kept in its slot to survive a panic; a reservation not listed
//! here is never released.

use ledger::credit::{Money, Reservation};
use schema::Name;

/// A call's credit reservations, by leg and account.
#[derive(Default)]
pub(crate) struct Reservations(Vec<Leg>);

/// One leg's credit reservation from one account. The attempt number identifies the leg.
struct Leg {
    attempt: u32,
    account: Name,
    reservation: Reservation,
}

impl Leg {
    fn is(&self, attempt: u32, account: &str) -> bool {
        self.attempt == attempt && *self.account == *account
    }
}

impl Reservations {
    /// Adds to a leg's reservation. [`CallSlot::reservation`](crate::calls::slot::CallSlot::stake) first checks that the call
    /// still exists.
    pub(crate) fn add(&mut self, attempt: u32, account: &Name, reservation: Reservation) {
        match self.0.iter_mut().find(|leg| leg.is(attempt, account)) {
            Some(leg) => leg.reservation = leg.reservation.with(reservation),
            None => self.0.push(Leg { attempt, account: account.clone(), reservation }),
        }
    }

    /// The total credit that a leg has reserved from an account.
    pub(super) fn total(&self, attempt: u32, account: &str) -> Money {
        self.0.iter().find(|leg| leg.is(attempt, account)).map_or(Money::ZERO, |leg| leg.reservation.amount)
    }

    /// Removes and returns a leg's credit reservation from an account.
    pub(super) fn take(&mut self, attempt: u32, account: &str) -> Option<Reservation> {
        let at = self.0.iter().position(|leg| leg.is(attempt, account))?;
        Some(self.0.swap_remove(at).reservation)
    }

    /// Removes and returns all credit reservations of a leg.
    pub(super) fn take_leg(&mut self, attempt: u32) -> Vec<(Name, Reservation)> {
        self.0.extract_if(.., |leg| leg.attempt == attempt).map(|leg| (leg.account, leg.reservation)).collect()
    }

    /// Removes and returns all of the call's remaining credit reservations.
    pub(crate) fn take_all(&mut self) -> Vec<(Name, Reservation)> {
        std::mem::take(&mut self.0).into_iter().map(|leg| (leg.account, leg.reservation)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::credit::{Day, Member, Run, Terms};
    use primitives::clock::Instant;

    fn reservation(amount: i64) -> Reservation {
        Member::new(Run::default(), Terms::default(), false).adopt(Instant::ORIGIN, Day(1), Money(amount))
    }

    #[test]
    fn a_leg_gives_back_once_what_it_has() {
        let (mut reservations, account) = (Reservations::default(), Name::from("a"));
        [(1, 5), (1, 2), (2, 1)]
            .into_iter()
            .for_each(|(leg, amount)| reservations.add(leg, &account, reservation(amount)));
        reservations.add(1, &"b".into(), reservation(3));
        assert_eq!([(1, "a"), (1, "b"), (3, "a")].map(|(leg, account)| reservations.total(leg, account).0), [7, 3, 0]);
        assert_eq!(reservations.take(1, "a").map(|reservation| reservation.amount), Some(Money(7)));
        assert!(reservations.take(1, "a").is_none());
        assert_eq!(reservations.take_leg(1), [("b".into(), reservation(3))]);
        assert_eq!((reservations.take_all().len(), reservations.take_all().len()), (1, 0));
    }
}
