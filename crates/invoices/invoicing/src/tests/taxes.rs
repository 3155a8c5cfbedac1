//! Unit prices, taxes and legal details.

use super::*;

const GERMAN_DETAILS: &str = "address = ['1 Quay'], country = 'DE', tax_id = 'DE123456789'";

fn taxes(invoice: &Invoice) -> Vec<String> {
    let mut all: Vec<_> =
        invoice.taxes.iter().map(|it| format!("{} {}% of {}: {}", it.name, it.percent, it.base, it.amount)).collect();
    all.sort();
    all
}

#[test]
fn each_rate_has_a_line_whose_unit_price_explains_its_amount() {
    let mut world = World::new("EUR", "");
    let continued = [(Column::SellRate, "2"), (Column::SellTerms, r#"{"earlier_ms":60000}"#)];
    world.call("01-10T10:00", "2", &continued[..1]);
    world.call("01-10T10:01", "2", &continued);
    world.call("01-11T10:00", "1.25", &[(Column::SellRate, "1"), (Column::SellPrefix, "1201200")]);
    let lines = world.close("2027-01").lines;
    let shown: Vec<_> = lines
        .iter()
        .map(|it| {
            (&*it.description, it.calls.unwrap(), it.quantity.as_deref().unwrap(), it.unit_price.as_deref().unwrap())
        })
        .collect();
    assert_eq!(shown, [("Calls to +44 (United Kingdom)", 1, "2", "2.00"), ("Calls to North America", 1, "1", "1.25")]);
    assert_eq!(
        lines[1].note.as_deref(),
        Some("Average price, including any connect and short-call fees; the rate is 1.00 per minute")
    );
}

#[test]
fn tax_changes_at_the_customers_midnight_and_a_late_call_gets_that_of_its_day() {
    let mut world = World::new("EUR", "");
    world.set_details(
        GERMAN_DETAILS,
        "tax = [{ percent = '16' }, { percent = '19', from = '2027-01-15' }, { percent = '25', from = '2027-02-01' }]",
    );
    world.call("01-14T22:59", "100", &[]);
    world.call("01-14T23:00", "10", &[]);
    assert_eq!(taxes(&world.close("2027-01")), ["VAT 16% of 100.00: 16.00", "VAT 19% of 10.00: 1.90"]);
    world.call("01-03T10:00", "1", &[]);
    world.call("02-03T10:00", "4", &[]);
    world.now = at("03-02T09:00");
    assert_eq!(taxes(&world.close("2027-02")), ["VAT 16% of 1.00: 0.16", "VAT 25% of 4.00: 1.00"]);
    assert_eq!(world.balance(), money("-134.06"));
}

#[test]
fn us_taxes_apply_by_jurisdiction() {
    let mut world = World::new("USD", "");
    world.set_details(
        "country = 'US', customer_tax = [{ name = 'USF', percent = '30', on = ['interstate', 'international'] }]",
        "tax = [{ name = 'State', percent = '5', on = ['intrastate'] }]",
    );
    for (amount, jurisdiction) in [("10", "interstate"), ("20", "intrastate")] {
        let terms = format!(r#"{{"jurisdiction":"{jurisdiction}"}}"#);
        world.call("01-10T10:00", amount, &[(Column::SellPrefix, "1"), (Column::SellTerms, &terms)]);
    }
    world.call("01-10T10:00", "40", &[]);
    let invoice = world.close("2027-01");
    assert_eq!(taxes(&invoice), ["State 5% of 20.00: 1.00", "USF 30% of 50.00: 15.00"]);
    let split: Vec<_> = invoice.jurisdictions.iter().map(|it| format!("{} {}", it.jurisdiction, it.amount)).collect();
    assert_eq!(split, ["interstate 10.00", "intrastate 20.00", "international 40.00"]);
}

#[test]
fn reverse_charge_states_its_reason_and_needs_the_customers_tax_id() {
    let (mut world, seller) = (World::new("EUR", ""), format!("{GERMAN_DETAILS}, require_details = true"));
    let customer = "address = ['2 Rue'], country = 'FR', tax = [{ category = 'reverse_charge' }]";
    world.set_details(&seller, customer);
    world.call("01-10T10:00", "10", &[]);
    let missing = vec!["account acme has no `tax_id` in its [account.invoice]".to_owned()];
    assert_eq!(world.draft("2027-01").err(), Some(Error::MissingDetails(missing)));
    world.set_details(&seller, &format!("{customer}, tax_id = 'FR12345678901'"));
    let invoice = world.close("2027-01");
    assert!(invoice.total == "10.00" && invoice.taxes[0].reason.as_ref().unwrap().starts_with("Reverse charge"));
}

#[test]
fn tax_is_shown_in_the_sellers_currency_at_the_rate_of_the_last_day() {
    let mut world = World::new("USD", "");
    world.call("01-10T10:00", "100", &[]);
    let Ok(CloseOutcome::Draft(draft, _)) = world.draft("2027-01") else { panic!("no draft") };
    assert!(world.with(|billing| billing.missing_details(&draft)).concat().contains("from USD to EUR on 2027-01-31"));
    for (rate, since) in [("0.9", "01-31"), ("0.5", "02-01")] {
        world.configure(&format!("[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '{rate}'\nsince = '2027-{since}'"));
    }
    assert_eq!(world.close("2027-01").seller_tax.unwrap().amount, "17.10");
}

#[test]
fn invalid_taxes_and_bank_details_are_refused() {
    let parse = |keys: &str| {
        Document::parse(&[(
            "t.toml".into(),
            format!("[[account]]\nname = 'a'\ncurrency = 'EUR'\ninvoice = {{ name = 'A', {keys} }}"),
        )])
    };
    assert!(parse("iban = 'DE89 3704 0044 0532 0130 00'").is_ok());
    for (keys, expected) in [
        ("iban = 'DE88 3704 0044 0532 0130 00'", "not a valid IBAN"),
        ("tax = [{ name = 'VAT' }]", "has no rate"),
        ("tax = [{ category = 'exempt' }]", "must state why"),
        ("tax = [{ percent = '7' }, { percent = '19' }]", "on the same day"),
        ("tax = [{ percent = '7', from = '2027-02-01', through = '2027-01-31' }]", "ends before"),
    ] {
        let errors = format!("{:?}", parse(keys).err());
        assert!(errors.contains(expected), "{keys}: {errors}");
    }
}

impl World {
    fn reserve_tax(&mut self) -> Money {
        let reserve = self.with(|billing| billing.tax_reserve(self.ledger.funding("acme"))).unwrap();
        self.ledger.set_tax_reserve(&"acme".into(), reserve);
        self.ledger.tax_reserve("acme")
    }
}

#[test]
fn balance_that_is_spent_down_to_the_tax_reserve_pays_the_invoice() {
    let more = "fee = [{ name = 'line', amount = '10' }]\nbundle = [{ name = 'uk', minutes = 1, prefixes = ['44'] }]";
    let mut world = World::new("EUR", more);
    world.pay("01-01T10:00", "119");
    world.post_fees("01-01T10:00");
    assert_eq!(world.reserve_tax(), money("19"));
    world.call("01-10T10:00", "7", &[]);
    world.call("01-11T10:00", "90", &[]);
    assert_eq!([world.ledger.tax_reserve("acme"), world.reserve_tax(), world.balance()], [money("19"); 3]);
    world.close("2027-01");
    assert_eq!([world.reserve_tax(), world.balance()], [Money::ZERO; 2]);
    world.pay("02-02T08:00", "11.90");
    assert_eq!([world.ledger.tax_reserve("acme"), world.reserve_tax()], [money("1.90"); 2]);
    world.amend(&crate::Amendment::Cancel).unwrap();
    assert_eq!(world.reserve_tax(), money("20.90"));
}

#[test]
fn tax_reserve_has_the_highest_rate_of_calls_and_leaves_out_what_was_invoiced_elsewhere() {
    for (customer, reserve) in [
        ("tax = [{ name = 'USF', percent = '15', on = ['interstate'] }, { percent = '5' }]", "20"),
        (
            "tax = [{ percent = '20' }, { percent = '5', from = '2027-01-20' }, { percent = '50', from = '2027-03-01' }]",
            "20",
        ),
        ("tax = [{ percent = '20', on = ['fees'] }]", "0"),
        ("tax = [{ category = 'reverse_charge' }]", "0"),
        ("tax_percent = '20', first_day = '2027-02-01'", "10"),
        ("tax_percent = '20', first_day = '2027-03-01'", "0"),
    ] {
        let mut world = World::new("EUR", "");
        world.set_details("country = 'US'", customer);
        world.pay("01-01T10:00", "120");
        world.call("01-10T10:00", "60", &[]);
        assert_eq!(world.reserve_tax(), money(reserve), "{customer}");
    }
}
