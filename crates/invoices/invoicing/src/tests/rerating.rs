use super::*;
use crate::{RerateOptions, RerateResult};

impl World {
    fn set_rates(&mut self, rates: &str) {
        self.configure(&format!("[[deck]]\nname = 'sell'\ncurrency = 'EUR'\nrate = [{rates}]"));
    }

    fn preview(&self, period: &str) -> (RerateResult, Option<Change>) {
        let (period, reason) = (period.parse().unwrap(), "wrong deck".to_owned());
        self.with(|billing| billing.rerate(&RerateOptions { period, deck: None, reason, token: String::new() }))
            .unwrap()
    }

    /// Posts the difference, and returns it with the way in which it was posted.
    fn rerate(&mut self, period: &str) -> String {
        let (result, change) = self.preview(period);
        if let Some(change) = change {
            assert_eq!(self.apply(&change), ChangeOutcome::Done);
            assert_ne!(self.apply(&change), ChangeOutcome::Done, "a retry posts nothing");
        }
        format!("{} {}", result.difference, result.posts.as_deref().unwrap_or("nothing"))
    }
}

#[test]
fn rerating_again_posts_only_what_is_still_different_also_for_overlapping_periods() {
    let mut world = World::new("EUR", "");
    world.call("01-10T10:00", "1", &[]);
    world.call("01-20T10:00", "1", &[]);
    assert_eq!(world.rerate("2027-01"), "0.00 nothing");
    world.set_rates("{ prefix = '44', rate = '0.6' }");
    assert_eq!(world.rerate("2027-01-01..2027-01-15"), "-0.40 adjustment");
    assert_eq!(world.rerate("2027-01"), "-0.40 adjustment");
    assert_eq!(world.rerate("2027-01"), "0.00 nothing");
    world.set_rates("{ prefix = '44', rate = '0.7' }");
    assert_eq!(world.rerate("2027-01"), "0.20 adjustment");
    assert_eq!(world.balance(), money("-1.4"));
    assert_eq!(world.close("2027-01").total, "1.67", "the invoice of the period has the corrections");
    world.call("02-10T10:00", "1", &[]);
    world.now = at("03-02T09:00");
    let february = world.close("2027-02");
    assert_eq!((february.total.as_str(), february.summary.unwrap().not_itemised.as_str()), ("1.19", "0.00"));
    assert_eq!(world.balance(), money("-2.86"));
}

#[test]
fn a_refund_for_an_invoiced_period_is_a_credit_note_with_the_tax_of_that_invoice() {
    let mut world = World::new("EUR", "");
    world.call("01-10T10:00", "1", &[]);
    world.close("2027-01");
    world.configure(&TABLES.replace("MORE", "").replace("CURRENCY", "EUR").replace("\"19\"", "\"0\""));
    world.set_rates("{ prefix = '44', rate = '0.5555' }");
    assert_eq!(world.rerate("2027-01"), "-0.4445 credit_note");
    let note = world.last();
    assert_eq!(
        [&note.number, &note.corrects[0], &note.total].map(String::as_str),
        ["INV-000002", "INV-000001", "-0.52"]
    );
    assert_eq!((world.rerate("2027-01").as_str(), world.balance()), ("0.00 nothing", money("-0.67")));
    world.call("02-10T10:00", "1", &[]);
    world.now = at("03-02T09:00");
    let february = world.close("2027-02");
    let summary = february.summary.unwrap();
    assert_eq!([february.total, summary.credit_notes, summary.not_itemised], ["1.00", "0.52", "0.00"]);
    world.set_rates("{ prefix = '44', rate = '2' }");
    assert_eq!(world.rerate("2027-01"), "1.4445 adjustment");
    world.store.0 = MemoryStore::default();
    world.call("01-10T10:00", "1", &[(Column::CalledE164, "+442079xxxxxx")]);
    assert_eq!(world.rerate("2027-01"), "0.00 nothing", "a masked CDR keeps its correction");
    assert_eq!(world.preview("2027-01").0.skipped_days, ["2027-01-10"]);
}

#[test]
fn rerating_uses_qualifiers_the_lrn_and_the_rates_at_the_time_of_the_call() {
    let mut world = World::new("EUR", "");
    world.call("01-01T10:00", "1", &[(Column::CallerIn, "+33142680000")]);
    world.call("01-02T10:00", "1", &[(Column::CallerIn, "anonymous"), (Column::OriginClass, "eea")]);
    world.call("01-03T10:00", "1", &[(Column::Lrn, "+447700900000")]);
    world.call("01-20T10:00", "1", &[(Column::Lrn, "+447700900000")]);
    world.call("01-04T10:00", "1", &[(Column::CalledE164, "+861012345678"), (Column::SellPrefix, "86")]);
    world.set_rates(
        "{ prefix = '44', rate = '1' }, { prefix = '44', rate = '0.9', origin = 'eea' }, \
         { prefix = '447', rate = '5', from = '2027-01-15' }",
    );
    let differences = ["01", "02", "03", "20", "04"].map(|day| world.preview(&format!("2027-01-{day}")).0.difference);
    assert_eq!(differences, ["-0.10", "-0.10", "0.00", "4.00", "0.00"]);
    let month = world.preview("2027-01").0;
    assert_eq!((month.calls, month.changed, month.unrated), (5, 3, 1));
}

#[test]
fn a_caller_counts_as_invalid_only_if_the_cdr_shows_it() {
    let mut world = World::new("EUR", "");
    world.call("01-01T10:00", "1", &[(Column::CallerIn, "02071230000")]);
    world.call("01-02T10:00", "1", &[(Column::CallerIn, "anonymous"), (Column::OriginClass, "invalid")]);
    world.set_rates("{ prefix = '44', rate = '1' }, { prefix = '44', rate = '3', origin = 'invalid' }");
    assert_eq!(["01", "02"].map(|day| world.preview(&format!("2027-01-{day}")).0.difference), ["0.00", "2.00"]);
}

#[test]
fn calls_that_a_bundle_has_credited_are_not_refunded_again() {
    let mut world = World::new("EUR", "bundle = [{ name = 'uk', minutes = 3, prefixes = ['44'] }]");
    for ended in ["01-10T10:00", "01-10T11:00", "01-11T10:00", "01-11T11:00"] {
        world.call(ended, "1", &[]);
    }
    world.set_rates("{ prefix = '44', rate = '0.25' }");
    assert_eq!((world.rerate("2027-01").as_str(), world.balance()), ("-0.75 adjustment", money("-0.25")));
}

#[test]
fn calls_without_a_price_are_counted_and_stay_free() {
    let mut world = World::new("EUR", "");
    world.call("01-10T10:00", "1", &[]);
    for direction in ["outbound", "internal"] {
        world.call("01-11T10:00", "0", &[(Column::SellAmount, ""), (Column::Direction, direction)]);
    }
    let (result, change) = world.preview("2027-01");
    assert_eq!((result.calls, result.unpriced, change.is_some()), (1, 1, false));
}

#[test]
fn charge_that_continues_after_a_transfer_is_rerated_as_one_call() {
    let mut world = World::new("EUR", "");
    let first = [(Column::Reason, "transferred"), (Column::PayerRole, "caller"), (Column::DurationMs, "10000")];
    world.call("01-10T10:00", "1", &first);
    let continued = r#"[{"role":"caller","account":"acme","number":"+442079460000","prefix":"44","destination":"",
        "rate":"1","billed_seconds":60,"amount":"1","currency":"EUR"}]"#;
    let second = [
        (Column::Attempt, "2"),
        (Column::Payer, "us"),
        (Column::DurationMs, "70000"),
        (Column::OtherCharges, continued),
    ];
    world.call("01-10T10:02", "1", &second);
    assert_eq!(world.rerate("2027-01"), "0.00 nothing");
    world.set_rates("{ prefix = '44', rate = '2', initial = 60, next = 60 }");
    assert_eq!(world.rerate("2027-01"), "2.00 adjustment");
}

#[test]
fn cancelled_bundle_gets_no_refund_whether_or_not_the_cdr_names_it() {
    let named = [(Column::SellDeck, "sell"), (Column::SellTerms, r#"{"bundle":"uk"}"#)];
    for (columns, unrated) in [(&named[..], 0), (&[], 1)] {
        let mut world = World::new("EUR", "bundle = [{ name = 'uk', minutes = 3, prefixes = ['44'] }]");
        world.call("01-10T10:00", "1", columns);
        world.configure(&TABLES.replace("MORE", "").replace("CURRENCY", "EUR"));
        world.set_rates("{ prefix = '44', rate = '0.25' }");
        assert_eq!((world.rerate("2027-01").as_str(), world.preview("2027-01").0.unrated), ("0.00 nothing", unrated));
    }
}

#[test]
fn corrected_rate_comes_from_the_recorded_deck_and_is_converted_at_the_recorded_rate() {
    let mut world = World::new("EUR", "");
    let terms = r#"{"posted":{"amount":"0.9","currency":"EUR","exchange_rate":"0.9"}}"#;
    let columns =
        [(Column::SellDeck, "gold"), (Column::SellTerms, terms), (Column::SellAmount, "1"), (Column::Currency, "USD")];
    world.call("01-10T10:00", "0.9", &columns);
    world.configure("[[deck]]\nname = 'gold'\ncurrency = 'USD'\nrate = [{ prefix = '44', rate = '3' }]");
    world.configure("[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '0.5'");
    assert_eq!(world.rerate("2027-01"), "1.80 adjustment");
}

#[test]
fn rerating_corrects_only_the_taxes_of_the_calls_that_changed() {
    let mut world = World::new("EUR", "");
    world.set_details("country = 'US'", "tax = [{ name = 'USF', percent = '30', on = ['international'] }]");
    world.call("01-10T10:00", "1", &[]);
    world.call("01-10T11:00", "9", &[(Column::SellPrefix, "1"), (Column::CalledE164, "+12125550199")]);
    world.set_rates("{ prefix = '44', rate = '3' }");
    assert_eq!(world.rerate("2027-01"), "2.00 adjustment");
    assert_eq!(world.close("2027-01").tax, "0.90");
    world.set_rates("{ prefix = '44', rate = '2' }");
    assert_eq!(world.rerate("2027-01"), "-1.00 credit_note");
    assert_eq!(world.last().tax, "-0.30");
}

#[test]
fn days_of_a_cancelled_invoice_are_skipped_until_it_is_reissued() {
    for (rate, of_february, of_january) in
        [("0.5", "-0.50 adjustment", "-0.50 credit_note"), ("2", "1.00 adjustment", "1.00 adjustment")]
    {
        let mut world = World::new("EUR", "");
        world.call("01-10T10:00", "1", &[]);
        world.call("02-01T10:00", "1", &[]);
        world.close("2027-01");
        world.amend(&crate::Amendment::Cancel).unwrap();
        world.set_rates(&format!("{{ prefix = '44', rate = '{rate}' }}"));
        assert_eq!(world.preview("2027-01").0.skipped_days, ["2027-01-10"]);
        assert_eq!(world.rerate("2027-01-01..2027-02-01"), of_february);
        world.amend(&crate::Amendment::Reissue).unwrap();
        assert_eq!(world.rerate("2027-01"), of_january);
    }
}

#[test]
fn erasing_a_number_changes_no_amount_and_undoes_no_correction() {
    // In a CDR without terms, the recorded class may be the carrier's.
    for columns in [(Column::SellDeck, "sell"), (Column::OriginClass, "eea")] {
        for number in ["+12125550100", "+442079460000"] {
            let mut world = World::new("EUR", "");
            world.call("01-10T10:00", "1", &[columns]);
            world.call("01-11T10:00", "3", &[columns]);
            world.set_rates("{ prefix = '44', rate = '1' }, { prefix = '44', rate = '0.9', origin = 'eea' }");
            assert!(world.rerate("2027-01").ends_with("adjustment"));
            let mut erased = Vec::new();
            let erase = |row: &Cdr| {
                erased.push(row.erased(|it| it == number).unwrap());
                Ok::<_, Error>(())
            };
            cdr::scan(&world.store, cdr::Filter::default(), erase).unwrap();
            world.store.0 = MemoryStore::default();
            world.store.0.write(&erased).unwrap();
            assert_eq!(world.rerate("2027-01"), "0.00 nothing");
            world.call("01-11T11:00", "1", &[]);
            assert_eq!(world.rerate("2027-01"), "0.00 nothing", "a late call does not stand in for the erased one");
        }
    }
}
