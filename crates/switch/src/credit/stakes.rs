//! The credit reservations of one call's legs. They are kept in its slot to survive a panic; a reservation not listed
//! here is never released.

use ::credit::{Money, Stake};
use model::Name;

/// A call's reservations, by leg.
#[derive(Default)]
pub(crate) struct Stakes(Vec<Leg>);

/// One leg's reservation, identified by its attempt number.
struct Leg {
    attempt: u32,
    account: Name,
    stake: Stake,
}

impl Stakes {
    /// Adds to a leg's reservation. [`CallSlot::stake`](crate::calls::slot::CallSlot::stake) first checks that the call
    /// still exists.
    pub(crate) fn add(&mut self, attempt: u32, account: &Name, stake: Stake) {
        match self.0.iter_mut().find(|leg| leg.attempt == attempt) {
            Some(leg) => leg.stake = leg.stake.with(stake),
            None => self.0.push(Leg { attempt, account: account.clone(), stake }),
        }
    }

    /// The total reserved for a leg.
    pub(super) fn total(&self, attempt: u32) -> Money {
        self.0.iter().filter(|leg| leg.attempt == attempt).map(|leg| leg.stake.amount).sum()
    }

    /// Removes a leg's reservation and returns it with its account.
    pub(super) fn take(&mut self, attempt: u32) -> Option<(Name, Stake)> {
        let at = self.0.iter().position(|leg| leg.attempt == attempt)?;
        let leg = self.0.swap_remove(at);
        Some((leg.account, leg.stake))
    }

    /// Removes all remaining reservations.
    pub(crate) fn take_all(&mut self) -> Vec<(Name, Stake)> {
        std::mem::take(&mut self.0).into_iter().map(|leg| (leg.account, leg.stake)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::credit::{Day, Member, Run, Terms};
    use clock::Instant;

    fn stake(amount: i64) -> Stake {
        Member::new(Run::default(), Terms::default(), false).adopt(Instant::ORIGIN, Day(1), Money(amount))
    }

    #[test]
    fn a_leg_gives_back_once_what_it_has() {
        let (mut stakes, account) = (Stakes::default(), Name::from("a"));
        [(1, 5), (1, 2), (2, 1)].into_iter().for_each(|(leg, amount)| stakes.add(leg, &account, stake(amount)));
        assert_eq!((stakes.total(1), stakes.total(3)), (Money(7), Money::ZERO));
        assert_eq!(stakes.take(1).map(|(_, stake)| stake.amount), Some(Money(7)));
        assert!(stakes.take(1).is_none());
        assert_eq!((stakes.take_all().len(), stakes.take_all().len()), (1, 0));
    }
}
