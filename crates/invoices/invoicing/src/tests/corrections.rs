//! One-off charges, credit notes, cancellations, replacements and the status of invoices.

use super::invoices::lines;
use super::*;
use crate::{Amendment, OneOffCharge};

impl World {
    /// With a January invoice of 119.00.
    fn invoiced() -> Self {
        let mut world = Self::new("EUR", "");
        world.call("01-10T10:00", "100", &[]);
        world.close("2027-01");
        world
    }

    /// Corrects the first invoice, and returns the totals of the new documents.
    pub(super) fn amend(&mut self, amendment: &Amendment) -> Result<Vec<String>, Error> {
        let amended = self.with(|billing| billing.amend("INV-000001", amendment, "Mistake", ""))?;
        let issue = |change| {
            assert_eq!(self.apply(change), ChangeOutcome::Done);
            self.last().total
        };
        Ok(amended.changes.iter().map(issue).collect())
    }

    fn statuses(&self) -> Vec<String> {
        let all = self.with(|billing| billing.history.settlements(&billing.entries, day_of(self.now))).unwrap();
        all.values().map(|it| format!("{:?} {}", it.status, it.outstanding)).collect()
    }
}

fn credit(amount: &str, reference: &str) -> Amendment {
    Amendment::Credit { amount: amount.to_owned(), line: None, reference: reference.to_owned() }
}

#[test]
fn one_off_charge_is_posted_once_and_taxed_on_the_next_invoice() {
    let mut world = World::invoiced();
    let (description, amount, reference) = ("Porting".to_owned(), "5".to_owned(), "order 7".to_owned());
    let order = OneOffCharge { description, amount, quantity: Some(2), date: None, reference };
    let charge = |world: &World, order: OneOffCharge| world.with(|it| it.charge(&order, "")).map(|(_, change)| change);
    let backdated = charge(&world, OneOffCharge { date: Some("2027-01-31".into()), ..order.clone() });
    assert!(matches!(backdated, Err(Error::Invalid("date", _))));
    for amount in ["0", "0.001", "ten", "999999999"] {
        let refused = charge(&world, OneOffCharge { amount: amount.into(), ..order.clone() });
        assert!(matches!(refused, Err(Error::Invalid("amount", _))), "{amount}");
    }
    let change = charge(&world, order.clone()).unwrap().unwrap();
    world.apply(&change);
    assert_eq!(charge(&world, order.clone()), Ok(None));
    assert!(matches!(charge(&world, OneOffCharge { quantity: None, ..order }), Err(Error::ReferenceInUse(_))));
    world.now = at("03-02T09:00");
    assert_eq!(lines(&world.close("2027-02")), ["one_off 10.00"]);
    assert_eq!(world.balance(), money("-130.90"));
}

#[test]
fn credits_and_a_cancellation_return_exactly_the_invoice() {
    let mut world = World::invoiced();
    assert_eq!(world.amend(&credit("0.50", "a")).unwrap(), ["-0.60"]);
    assert_eq!(world.amend(&credit("0.50", "a")), Ok(Vec::new()));
    assert!(matches!(world.amend(&credit("99.51", "b")), Err(Error::Invalid("amount", _))));
    assert_eq!(world.amend(&Amendment::Cancel).unwrap(), ["-118.40"]);
    assert_eq!((world.amend(&Amendment::Cancel), world.balance()), (Ok(Vec::new()), Money::ZERO));
    assert!(matches!(world.amend(&credit("1", "c")), Err(Error::Cancelled(_))));
}

#[test]
fn invoice_of_an_older_release_is_reissued_with_todays_details_and_without_its_cdrs() {
    let mut world = World::invoiced();
    let mut body: serde_json::Value = serde_json::from_str(&world.records[0].body).unwrap();
    body["invoice"].as_object_mut().unwrap().remove("taxes");
    body["invoice"]["lines"] = serde_json::json!([{ "kind": "calls", "description": "Calls", "amount": "100.00" }]);
    body["billed"].as_object_mut().unwrap().retain(|key, _| key != "split" && key != "classes");
    (world.records[0].body, world.store.0) = (body.to_string(), MemoryStore::default());
    world.set_details("country = 'DE'", "tax_percent = '7', address = ['2 Quay']");
    assert_eq!(world.amend(&Amendment::Reissue).unwrap(), ["-119.00", "107.00"]);
    assert_eq!((world.last().replaces.as_deref(), &*world.last().customer.address[0]), (Some("INV-000001"), "2 Quay"));
    assert_eq!((world.amend(&Amendment::Reissue), world.balance()), (Ok(Vec::new()), money("-107")));
    assert_eq!(world.statuses(), ["Cancelled 0.00", "Credited 0.00", "Open 107.00"]);
}

#[test]
fn payment_settles_the_invoice_that_it_names_or_else_the_oldest() {
    let mut world = World::invoiced();
    world.call("02-10T10:00", "10", &[]);
    world.now = at("03-10T09:00");
    world.close("2027-02");
    world.pay_for("03-10T09:00", "19", "XINV-000002 INV-0000021");
    assert_eq!(world.statuses(), ["Overdue 100.00", "Open 11.90"]);
    world.pay_for("03-10T09:00", "21.90", "SEPA inv-000002.");
    assert_eq!(world.statuses(), ["Overdue 90.00", "Paid 0.00"]);
}
