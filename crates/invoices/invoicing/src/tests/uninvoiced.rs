//! Closing names all that it leaves without an invoice.

use super::invoices::lines;
use super::*;
use crate::{Amendment, PayerTotalsCache, survey};
use std::sync::Arc;

fn uninvoiced(world: &World, period: &str) -> Vec<String> {
    let closing = match world.draft(period) {
        Err(Error::NoSeller) => CloseOutcome::Empty,
        closing => closing.unwrap(),
    };
    let period = period.parse().unwrap();
    let all = world.with(|billing| billing.uninvoiced(period, &billing.read_calls(period, None)?, &closing)).unwrap();
    all.into_iter()
        .map(|it| format!("{:?} {}", it.cause, it.amount.or(it.calls.map(|it| it.to_string())).unwrap()))
        .collect()
}

#[test]
fn month_before_the_first_invoice_is_named_and_can_still_be_closed() {
    let mut world = World::new("EUR", "");
    for (ended, amount) in [("01-22T10:00", "1"), ("02-10T10:00", "10"), ("03-10T10:00", "100")] {
        world.call(ended, amount, &[]);
    }
    world.now = at("04-02T09:00");
    assert_eq!(uninvoiced(&world, "2027-02"), ["EarlierPeriod 1.00"]);
    assert_eq!(["2027-02", "2027-01"].map(|month| world.close(month).total), ["11.90", "1.19"]);
    assert_eq!(uninvoiced(&world, "2027-03"), [""; 0]);
    assert_eq!((world.close("2027-03").total.as_str(), world.balance()), ("119.00", money("-132.09")));
}

#[test]
fn unpriced_late_cancelled_and_sellerless_charges_are_named() {
    let mut world = World::new("EUR", "");
    world.configure("[[account]]\nname = 'acme'\ncurrency = 'EUR'");
    world.call("01-10T10:00", "1", &[]);
    world.call("01-11T10:00", "0", &[(Column::SellAmount, ""), (Column::Direction, "outbound")]);
    assert_eq!(uninvoiced(&world, "2027-01"), ["NoSeller 1.00", "Unpriced 1"]);
    world.set_details("country = 'DE'", "tax_percent = '19'");
    world.close("2027-01");
    world.call("01-12T10:00", "2", &[]);
    world.amend(&Amendment::Cancel).unwrap();
    assert_eq!(uninvoiced(&world, "2027-01"), ["Late 2.00", "Cancelled 1.00", "Unpriced 1"]);
}

#[test]
fn row_that_returns_a_short_call_fee_months_late_gives_a_credit_note() {
    let mut world = World::new("EUR", "");
    world.now = at("09-02T09:00");
    for month in ["01", "07"] {
        world.call(&format!("{month}-10T10:00"), "2", &[]);
        world.close(&format!("2027-{month}"));
    }
    world.call("01-10T10:01", "-1", &[]);
    let august = world.close("2027-08");
    assert!(august.is_credit_note());
    assert_eq!(lines(&august), ["late_calls -1.00"]);
}

#[test]
fn one_pass_for_all_accounts_gives_the_same_invoice() {
    let mut world = World::new("EUR", "");
    world.call("01-10T10:00", "1", &[]);
    world.close("2027-01");
    for ended in ["01-11T10:00", "02-10T10:00", "02-28T23:30", "03-31T21:59", "03-31T22:00"] {
        world.call(ended, "1", &[]);
    }
    world.now = at("04-02T09:00");
    let (period, shared) =
        ("2027-03".parse().unwrap(), PayerTotalsCache::new(Arc::new(world.store.0.clone())).unwrap());
    let closing = world.with(|it| {
        let billing = AccountSnapshot {
            side: crate::BalanceSide::Customer,
            store: &shared,
            book: it.book.clone(),
            entries: it.entries.clone(),
            history: it.history.clone(),
            ..*it
        };
        let mut sums = BTreeMap::from([("acme".to_owned(), billing.call_sums(period))]);
        survey(&shared, &world.tables, period, &mut sums)?;
        billing.close_with(period, &billing.read_calls(period, sums.remove("acme"))?, "")
    });
    let Ok(CloseOutcome::Draft(surveyed, _)) = closing else { panic!("{closing:?}") };
    assert_eq!(lines(&surveyed), ["calls 3.00", "late_calls 1.00"]);
    assert_eq!(*surveyed, Invoice { number: String::new(), ..world.close("2027-03") });
}
