use super::*;
use crate::{Period, itemise};

pub(super) fn lines(invoice: &Invoice) -> Vec<String> {
    invoice.lines.iter().map(|line| format!("{} {}", line.kind, line.amount)).collect()
}

/// The previous balance, the amount that is not itemised, and the closing balance.
fn balances(invoice: &Invoice) -> [&str; 3] {
    let summary = invoice.summary.as_ref().unwrap();
    [summary.previous_balance.as_str(), summary.not_itemised.as_str(), summary.closing_balance.as_str()]
}

fn itemised(world: &World, record: usize) -> (Money, String) {
    let (mut sum, mut text) = (Money::ZERO, String::new());
    let add = |cells: [&str; crate::ITEMISED_COLUMNS.len()]| {
        sum += money(cells[10]);
        text += &cells.join(",");
        Ok::<_, Error>(())
    };
    itemise(&world.records[record], &world.tables, &world.store, add).unwrap();
    (sum, text)
}

#[test]
fn paying_the_total_settles_the_balance_in_every_currency() {
    for (currency, totals) in [
        ("EUR", ["1234.57", "234.57", "1469.14"]),
        ("JPY", ["1235", "235", "1470"]),
        ("KWD", ["1234.568", "234.568", "1469.136"]),
    ] {
        let mut world = World::new(currency, "");
        world.call("01-10T10:00", "1234.567891", &[]);
        let invoice = world.close("2027-01");
        assert_eq!([&invoice.net, &invoice.tax, &invoice.total].map(String::as_str), totals);
        world.pay("02-02T08:00", &invoice.total);
        assert_eq!(world.balance(), Money::ZERO, "{currency}");
    }
}

#[test]
fn a_call_across_midnight_belongs_to_the_day_of_its_end_in_the_time_zone_of_the_account() {
    let mut world = World::new("EUR", "");
    world.call("01-31T22:59", "1", &[]);
    world.call("01-31T23:00", "2", &[]);
    let january = world.close("2027-01");
    assert_eq!((lines(&january), balances(&january)), (vec!["calls 1.00".to_owned()], ["0.00", "0.00", "-1.19"]));
    // The next invoice begins where this one ended, also in another time zone and after a skipped month.
    world.configure(&TABLES.replace("MORE", "").replace("CURRENCY", "EUR").replace("Europe/Berlin", "America/Lima"));
    world.now = at("04-02T09:00");
    let march = world.close("2027-03");
    assert_eq!((march.from.as_str(), lines(&march)), ("2027-02-01", vec!["calls 2.00".to_owned()]));
}

#[test]
fn a_period_closes_once_and_only_when_it_is_over_and_stored() {
    let mut world = World::new("EUR", "");
    assert!(matches!(world.draft("2027-01"), Ok(CloseOutcome::Empty)));
    world.call("01-10T10:00", "1", &[]);
    assert!(matches!(world.draft("2027-02"), Err(Error::NotOver(_))));
    world.store.1 = at("01-31T22:59");
    assert!(matches!(world.draft("2027-01"), Err(Error::Incomplete)));
    world.store.1 = at("01-31T23:00");
    let Ok(CloseOutcome::Draft(_, concurrent)) = world.draft("2027-01") else { panic!("no draft") };
    let invoice = world.close("2027-01");
    assert_eq!(world.apply(&concurrent), ChangeOutcome::Elsewhere(Some(1)));
    assert!(matches!(world.draft("2027-01"), Ok(CloseOutcome::Closed(again)) if *again == invoice));
    assert_eq!(world.balance(), money("-1.19"));
    world.call("02-01T10:00", "1", &[]);
    world.store.1 = world.now;
    assert_eq!([invoice.number, world.close("2027-02-01").number], ["INV-000001", "INV-000002"]);
}

#[test]
fn late_cdrs_and_rewritten_bundle_credits_are_billed_once_on_the_next_invoice() {
    let plan = "fee = [{ name = 'line', amount = '31' }]\nbundle = [{ name = 'uk', minutes = 1, prefixes = ['44'] }]";
    let mut world = World::new("EUR", plan);
    world.post_fees("01-01T10:00");
    world.call("01-20T10:00", "1", &[]);
    let january = world.close("2027-01");
    assert_eq!(lines(&january), ["calls 1.00", "fee 31.00", "bundle -1.00"]);
    // The late call uses up the bundle, so the credit of 20 January is withdrawn.
    world.call("01-10T10:00", "3", &[]);
    world.pay("02-10T10:00", "36.89");
    world.post_fees("03-01T10:00");
    world.now = at("04-02T09:00");
    let february = world.close("2027-02");
    assert_eq!(lines(&february), ["late_calls 3.00", "fee 31.00", "bundle -2.00"]);
    assert_eq!(balances(&february), ["-36.89", "0.00", "-38.08"]);
    let march = world.close("2027-03");
    assert_eq!((lines(&march), balances(&march)), (vec!["fee 31.00".to_owned()], ["-38.08", "0.00", "-74.97"]));
    assert_eq!(world.balance(), money("-74.97"));
    assert_eq!([0, 1, 2].map(|record| itemised(&world, record).0), ["1", "3", "0"].map(money));
    assert_eq!(invoice_of(&world.records[0]), Ok(Some(january)));
}

#[test]
fn charges_without_stored_cdrs_are_brought_forward_or_shown_but_never_billed_or_refunded() {
    let mut world = World::new("EUR", "");
    world.charge("01-02T10:00", money("100"), None);
    world.call("01-20T10:00", "10", &[]);
    world.call("02-02T08:00", "5", &[]);
    assert_eq!(balances(&world.close("2027-01-15..2027-01-31")), ["-100.00", "0.00", "-111.90"]);
    world.store.0 = MemoryStore::default();
    world.call("02-20T10:00", "1", &[]);
    world.now = at("03-02T09:00");
    let february = world.close("2027-02");
    assert_eq!(
        (lines(&february), balances(&february)),
        (vec!["calls 1.00".to_owned()], ["-111.90", "-5.00", "-118.09"])
    );
    assert_eq!(itemised(&world, 0).0, money("10"));
}

#[test]
fn statements_add_up_and_follow_each_other_to_the_balance() {
    let mut world = World::new("EUR", "fee = [{ name = 'line', amount = '31' }]");
    world.configure("[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '0.5'");
    world.post_fees("01-01T10:00");
    world.call("01-10T10:00", "0.333333", &[]);
    world.call("01-11T10:00", "1", &[(Column::SellAmount, "2"), (Column::Currency, "USD")]);
    world.call("02-02T08:00", "7", &[]);
    world.pay("01-15T10:00", "20");
    let (invoice, mut balance) = (world.close("2027-01"), Money::ZERO);
    for (period, closing) in [("2027-01", money(balances(&invoice)[2])), ("2027-02", world.balance())] {
        let it = world.with(|billing| billing.statement(period.parse().unwrap())).unwrap();
        assert_eq!((money(&it.opening_balance), it.complete), (balance, period == "2027-01"));
        let parts = [&it.calls, &it.fees, &it.bundle_credits, &it.adjustments, &it.tax, &it.rounding, &it.payments];
        balance += parts.into_iter().map(|part| money(part)).sum::<Money>();
        assert_eq!([balance, money(&it.closing_balance)], [closing; 2], "{it:?}");
    }
}

#[test]
fn a_customer_sees_only_its_own_side() {
    let mut world = World::new("EUR", "");
    let own = r#"[{"role":"caller","account":"acme","number":"+4416","prefix":"44","destination":"<b>UK","rate":"2",
        "billed_seconds":60,"amount":"2.000000","currency":"EUR"}]"#;
    let forwarded = [(Column::Payer, "rival"), (Column::SellAmount, "0.555555"), (Column::OtherCharges, own)];
    world.call("01-10T10:00", "2", &forwarded);
    world.call("01-11T10:00", "1", &[]);
    let (page, (sum, calls)) = (format!("{:?}", world.close("2027-01")), itemised(&world, 0));
    assert_eq!(sum, money("3"));
    for hidden in ["carrier", "rival", "0.77", "0.55", "+442079460000"] {
        assert!(!page.contains(hidden) && !calls.contains(hidden), "{hidden}: {calls}");
    }
}

#[test]
fn periods_are_months_days_or_ranges() {
    let shown = |text: &str| text.parse::<Period>().map(|period| period.to_string()).ok();
    assert_eq!(shown("2028-02").unwrap(), "2028-02-01 to 2028-02-29");
    assert_eq!(shown("2027-01-15..2027-03").unwrap(), "2027-01-15 to 2027-03-31");
    for bad in ["", "May", "2027", "2027-13", "2027-02-30", "2027-02..2027-01", "1969-12", "9999-12"] {
        assert_eq!(shown(bad), None, "{bad}");
    }
}

#[test]
fn a_seller_cannot_be_deleted() {
    let change = schema::Change { put: Vec::new(), delete: vec![schema::RowKey::Account("us".into())] };
    assert!(World::new("EUR", "").tables.apply(&change).is_err());
}

#[test]
fn invoice_and_statement_say_if_their_period_has_lost_cdrs() {
    for (lost, is_affected) in [("01-20T00:00", true), ("02-01T00:00", false)] {
        let mut world = World::new("EUR", "");
        world.call("01-10T10:00", "1", &[]);
        world.store.2 = Some(at(lost));
        let invoice = world.close("2027-01");
        let statement = world.with(|billing| billing.statement("2027-01".parse().unwrap())).unwrap();
        let warns = world.with(|billing| billing.warnings(&invoice)).concat().contains("lost");
        assert_eq!([invoice.customer.note.is_some(), !statement.complete, warns], [is_affected; 3]);
    }
}

#[test]
fn balances_on_an_invoice_are_whole_minor_units_that_add_up() {
    let mut world = World::new("EUR", "");
    world.call("01-10T10:00", "1.235", &[]);
    world.call("02-10T10:00", "1", &[]);
    world.pay("02-11T10:00", "10");
    world.now = at("03-02T09:00");
    let february = world.close("2027-02");
    assert_eq!(balances(&february), ["-1.23", "0.00", "7.58"]);
    assert_eq!((february.summary.unwrap().payments.as_str(), world.balance()), ("10.00", money("7.575")));
}

#[test]
fn correction_of_a_cdr_is_invoiced() {
    let mut world = World::new("EUR", "");
    world.call("01-20T10:00", "10", &[]);
    world.call("01-20T10:01", "-4", &[(Column::Answered, ""), (Column::Corrects, "1")]);
    assert_eq!(lines(&world.close("2027-01")), ["calls 6.00"]);
}

#[test]
fn every_destination_has_a_named_line_until_they_are_too_many_for_one_invoice() {
    let world = World::new("EUR", "");
    let lines = |destinations: usize, rates: usize| {
        world.with(|billing| {
            let mut sums = billing.call_sums("2027-01".parse().unwrap());
            for call in 0..destinations * rates {
                let (name, rate) = (format!("Ghana {}", call % destinations), (1 + call / destinations).to_string());
                let row = Cdr::default().with(&[
                    (Column::Payer, "acme"),
                    (Column::SellPrefix, "233"),
                    (Column::SellDestination, &name),
                    (Column::SellRate, &rate),
                    (Column::SellAmount, "1"),
                    (Column::Currency, "EUR"),
                ]);
                sums.add(&billing.calls(), &row);
            }
            assert_eq!(sums.total().amount, money(&(destinations * rates).to_string()));
            let lines = sums.lines();
            assert!(lines.iter().all(|line| line.text.description.starts_with("Calls to Ghana")));
            lines.len()
        })
    };
    assert_eq!([lines(260, 2), lines(2_600, 2), lines(5_001, 1)], [520, 2_600, 1]);
}
