//! Reports on a small history, compared with figures calculated by hand and with the rows that their searches list.

mod customer;

use crate::{Kind, Report, Request, TimeRangeInput};
use cdr::{Amount, Cdr, Column, Dimension, MemoryStore, Period, Search, Sink as _, Store as _};
use primitives::clock::Wall;

/// Four calls around midnight in Berlin on the day that summer time ends. The first fails over.
fn store() -> MemoryStore {
    use Column::*;
    let columns = [
        Id,
        Final,
        Ended,
        Payer,
        IngressTrunk,
        EgressTrunk,
        SipCode,
        Q850,
        DurationMs,
        Destination,
        SellDestination,
        SellAmount,
        Profit,
        Currency,
    ];
    let lines = [
        "a-1,false,2026-10-24T21:59:00.000Z,acme,pbx,alpha,503,34,0,UK,UK,,,",
        "a-2,true,2026-10-24T22:01:00.000Z,acme,pbx,beta,200,16,90000,UK,UK,0.040000,0.010000,EUR",
        "b-1,true,2026-10-25T00:30:00.000Z,acme,pbx,alpha,486,17,0,UK,UK,,,",
        "c-1,true,2026-10-25T01:30:00.000Z,acme,telco,alpha,200,16,30000,Vendor name,,0.010000,0.002500,EUR",
        "d-1,true,2026-10-24T22:30:00.000Z,bolt,edge,,402,21,0,,,,,",
    ];
    let row = |line: &str| {
        let row = Cdr::default().with(&columns.into_iter().zip(line.split(',')).collect::<Vec<_>>());
        row.with(&[(Answered, if row.get(SipCode) == "200" { row.get(Ended) } else { "" })])
    };
    let mut store = MemoryStore::default();
    store.write(&lines.map(row)).unwrap();
    store
}

fn request(kind: Kind, by: &[Dimension], period: Option<Period>) -> Request {
    let times = TimeRangeInput { since: Some("2026-10".into()), until: Some("2026-11".into()) };
    Request { kind, times, by: by.to_vec(), period, timezone: "Europe/Berlin".into(), ..Request::default() }
}

fn run(request: &Request) -> Report {
    request.run(&store(), Wall(0)).unwrap()
}

#[test]
fn customers_count_calls_and_vendors_count_attempts() {
    let acme = run(&request(Kind::Traffic, &[Dimension::Payer], None)).rows[0].figures;
    assert_eq!((acme.attempts(), acme.asr(), acme.ner()), (3, Some(66.7), Some(100.0)));
    assert_eq!((acme.acd_seconds(), acme.minutes(), acme.mos()), (Some(60.0), Some(2.0), None));
    let trunks = run(&request(Kind::Availability, &[], None)).rows;
    let alpha = trunks[0].figures;
    assert_eq!((trunks.len(), alpha.attempts(), alpha.asr(), alpha.ner()), (2, 3, Some(33.3), Some(66.7)));
    assert_eq!((alpha.sums.trunk_failures, trunks[1].figures.sums.trunk_failures), (1, 0));
}

#[test]
fn availability_lists_a_trunk_on_days_without_calls() {
    let always_listed = vec![cdr::GroupKey { egress_trunk: "dead".into(), ..cdr::GroupKey::default() }];
    let request = Request { always_listed, ..request(Kind::Availability, &[], Some(Period::Day)) };
    let rows = request.run(&store(), Wall(1_800_000_000_000)).unwrap().rows;
    assert_eq!(rows.iter().filter(|row| row.key.egress_trunk == "dead").count(), 31);
}

#[test]
fn profit_is_per_currency() {
    let report = run(&request(Kind::Profit, &[], None));
    let [(currency, total)] = &report.totals[..] else { panic!("{report:?}") };
    assert_eq!((&**currency, total.sums.revenue, total.profit()), ("EUR", Amount(50_000), Amount(12_500)));
    assert_eq!(total.margin(), Some(25.0));
}

#[test]
fn the_search_of_every_row_lists_the_cdrs_behind_its_figures() {
    use Dimension::{Destination, EgressTrunk, IngressTrunk, Payer, Vendor};
    let groupings: [&[Dimension]; 5] =
        [&[], &[Payer], &[EgressTrunk], &[Vendor, Destination], &[Payer, IngressTrunk, Destination]];
    let store = store();
    for kind in [Kind::Traffic, Kind::Spend, Kind::Profit, Kind::Availability] {
        for period in [None, Some(Period::Hour), Some(Period::Day), Some(Period::Month)] {
            for row in groupings.into_iter().flat_map(|by| run(&request(kind, by, period)).rows) {
                let search = Search { filter: row.search.clone(), limit: 100, ..Search::default() };
                let cdrs = store.search(&search).unwrap().rows;
                let revenue =
                    cdrs.iter().filter_map(|cdr| cdr.amount(Column::SellAmount)).fold(Amount(0), |a, b| a + b);
                let count = match kind {
                    Kind::Traffic | Kind::Availability => row.figures.attempts(),
                    Kind::Spend | Kind::Profit => row.figures.sums.charges,
                };
                assert_eq!((cdrs.len() as u64, revenue), (count, row.figures.sums.revenue), "{kind:?} {row:?}");
            }
        }
    }
}

#[test]
fn periods_are_in_each_accounts_time_zone() {
    let periods = |request: &Request| -> Vec<String> {
        run(request).rows.into_iter().map(|row| format!("{} {}", row.key.payer, row.period.unwrap())).collect()
    };
    let hours = periods(&request(Kind::Traffic, &[], Some(Period::Hour)));
    assert_eq!(hours, [" 2026-10-25T00:00+02:00", " 2026-10-25T02:00+02:00", " 2026-10-25T02:00+01:00"]);
    let account_zones = [("bolt".to_owned(), "America/New_York".to_owned())].into();
    let days = periods(&Request { account_zones, ..request(Kind::Traffic, &[Dimension::Payer], Some(Period::Day)) });
    assert_eq!(days, ["bolt 2026-10-24", "acme 2026-10-25"]);
}

#[test]
fn a_customer_sees_neither_other_trunks_nor_vendors_destination_names() {
    let mut request = Request {
        only: vec![(Dimension::Payer, "acme".into())],
        customer_trunks: Some(["pbx".to_owned()].into()),
        ..request(Kind::Spend, &[Dimension::IngressTrunk, Dimension::Destination], None)
    };
    let report = run(&request);
    let text = format!("{:?}", report.rows);
    assert!(text.contains("UK") && !text.contains("Vendor name") && !text.contains("telco"), "{text}");
    assert_eq!(report.totals[0].1.sums.revenue, Amount(50_000));
    request.only.push((Dimension::Destination, "Vendor name".into()));
    assert!(run(&request).rows.is_empty());
}

#[test]
fn times_are_local_unless_they_have_an_offset() {
    let hours = |since: Option<&str>, until: Option<&str>| {
        let times = TimeRangeInput { since: since.map(Into::into), until: until.map(Into::into) };
        let range = times.resolve("Europe/Berlin", Wall(30 * 3_600_000)).ok()?;
        Some((range.since.0 / 3_600_000, range.until.0 / 3_600_000))
    };
    assert_eq!(hours(None, None), Some((23, 47)));
    assert_eq!(hours(Some("1970-01-02 03:00"), Some("1970-01-03T00:00:00Z")), Some((26, 48)));
    assert_eq!(hours(None, Some("1970-02")), Some((719, 743)));
    assert_eq!((hours(Some("yesterday"), None), hours(Some("1970-01-05"), None)), (None, None));
}

#[test]
fn fees_are_revenue_of_their_account_and_of_no_destination() {
    let fee = |account: &str, at: u64| crate::FeeRevenue {
        account: account.to_owned(),
        at: Wall(at),
        amount: Amount(300_000_000),
        currency: "EUR".to_owned(),
    };
    // Midnight in Berlin on 1 October and on 1 November.
    let (october, november) = (1_790_805_600_000, 1_793_487_600_000);
    let fees = vec![fee("acme", october), fee("acme", november), fee("idle", october)];
    let by_account = Request { fees, ..request(Kind::Profit, &[Dimension::Payer], None) };
    let revenues = |request: &Request| Vec::from_iter(run(request).rows.iter().map(|row| row.figures.sums.revenue.0));
    assert_eq!(revenues(&by_account), [300_050_000, 300_000_000]);
    let of_destination = Request { only: vec![(Dimension::Destination, "UK".to_owned())], ..by_account };
    assert_eq!(revenues(&of_destination), [40_000]);
}
