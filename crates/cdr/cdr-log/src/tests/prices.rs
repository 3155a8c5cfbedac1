//! Prices go with a row wherever it is kept, and what it comes to is counted when it is written out.

use super::*;
use crate::finished_row::{FinishedRow, OriginNode};
use rating::{LegRating, Tariff};
use schema::DestinationName;
use std::sync::Arc;

fn tariff(currency: &str, rate: &str, step: u32) -> Tariff {
    Tariff {
        prefix: "44".parse().expect("digits"),
        destination: DestinationName::named("UK, mobile"),
        currency: currency.parse().expect("a currency"),
        rate: rate.parse().expect("a decimal"),
        connect_fee: Default::default(),
        initial: step,
        next: step,
        first_rate: None,
        rounding: schema::Rounding::DEFAULT,
        origin_class: None,
        earlier_ms: 0,
        short_calls: schema::ShortCalls::NONE,
        basis: None,
    }
}

pub(super) fn priced(call: u64) -> CdrRow {
    let sold = Some(tariff("EUR", "0.0600", 60));
    let bought = Some(tariff("USD", "0.0300", 1));
    let rating = LegRating { payer: "acme".into(), sold, bought, exchange: "0.9".parse().ok(), ..LegRating::default() };
    CdrRow { deal: Some(Arc::new(rating)), ..row(call, 1) }
}

#[test]
fn row_keeps_buy_and_sell_charges_after_a_crash() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&priced(1)).expect("kept");
    outbox.put_open_row(&CdrRow { ended: Wall(T0 + 2_000), duration_ms: 0, ..priced(2) }).expect("kept");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 1);
    outbox.put_closed_row(&row(3, 1)).expect("kept");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let columns = [
        "billed_seconds",
        "sell_rate",
        "sell_amount",
        "buy_rate",
        "buy_amount",
        "currency",
        "buy_billed_seconds",
        "buy_currency",
        "exchange_rate",
        "profit",
        "destination",
        "sell_prefix",
        "buy_prefix",
        "payer",
    ];
    let rows = all(dir.path());
    let of = |id: &str| {
        let row = rows.iter().find(|row| row["id"] == id).expect(id);
        columns.map(|column| row[column].clone())
    };
    // 3.001 seconds are four; 0.06 less 0.002 dollars, which are 0.0018 euros.
    let expected = [
        "60",
        "0.0600",
        "0.060000",
        "0.0300",
        "0.002000",
        "EUR",
        "4",
        "USD",
        "0.9",
        "0.058200",
        "UK, mobile",
        "44",
        "44",
        "acme",
    ];
    assert_eq!(of("7.1.1-1"), expected);
    let died = of("7.1.2-1");
    assert_eq!((died[1].as_str(), died[13].as_str()), ("0.0600", "acme"), "{died:?}");
    assert_eq!(of("7.1.3-1"), ["4", "", "", "", "", "", "", "", "", "", "", "", "", ""]);
}

/// The call was given up, and no node took it over.
#[test]
fn abandoned_row_keeps_its_prices_when_it_is_closed() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_open_row(&CdrRow { duration_ms: 0, ..priced(1) }).expect("kept");
    outbox.abandon_call(priced(1).call);
    let closed = outbox.lock_state().resolve_orphaned_rows(priced(1).call, true).expect("closed");
    assert_eq!((closed, outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports")), (1, 1));
    assert_eq!(all(dir.path())[0]["sell_rate"], "0.0600");
}

#[test]
fn prices_are_stored_where_older_releases_ignore_them() {
    let origin = OriginNode { node: "lon-1".into(), site: "lon".into() };
    for of in [None, Some(&origin)] {
        let bytes = FinishedRow::encode_unposted(&priced(1), of).expect("written");
        let found = FinishedRow::decode(&bytes).expect("reads");
        assert_eq!((found.row, found.origin.as_ref()), (priced(1), of));
        let (older, rest) = postcard::take_from_bytes::<CdrRow>(&bytes).expect("a row comes first");
        assert_eq!(older, row(1, 1));
        postcard::take_from_bytes::<OriginNode>(rest).expect("then whose it is");
    }
}

#[test]
fn extension_block_of_a_later_release_is_skipped_and_a_corrupt_one_is_an_error() {
    let stored = FinishedRow { is_booked: true, ..FinishedRow::of_this_node(priced(1)) };
    let with_block = |block: &[u8]| FinishedRow::decode(&[&stored.encode().expect("encodes")[..], block].concat());
    // Three bytes: tag 2000 as a varint with the value 1.
    assert_eq!(with_block(&[3, 0x80, 0x7d, 1]).expect("decodes"), stored);
    assert!(matches!(with_block(&[3, 0x80, 0x7d]), Err(call_record::Error::Malformed(_))));
    assert!(matches!(with_block(&[1, 0xff]), Err(call_record::Error::Extension(_))));
}

#[test]
fn truncated_prices_are_an_error_and_not_a_free_call() {
    let bytes = FinishedRow::encode_unposted(&priced(1), None).expect("encodes");
    assert!(FinishedRow::decode(&bytes[..bytes.len() - 2]).is_err());
}

#[test]
fn a_stored_row_keeps_its_destination_and_the_terms_of_its_tariffs() {
    use call_record::{CallDirection, Destination};
    let mut row = CdrRow { ingress_account: "hotel".into(), ..priced(1) };
    row.extension.destination = Some(Destination::new("+447700900123;npdi", CallDirection::Forwarded));
    let rating = Arc::make_mut(row.deal.as_mut().expect("prices"));
    rating.sold.as_mut().expect("a price").first_rate = "0.5".parse().ok();
    rating.sold.as_mut().expect("a price").origin_class = Some(schema::qualifier::ZoneOrBandName::of("eea"));
    rating.bought.as_mut().expect("a cost").rounding.seconds = schema::Round::Down;
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&row).expect("kept");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let written = all(dir.path()).remove(0);
    for (column, value) in [
        ("sell_amount", "0.500000"),
        ("buy_billed_seconds", "3"),
        ("called_e164", "+447700900123"),
        ("direction", "forwarded"),
        ("origin_class", "eea"),
        ("payer_role", "forwarder"),
        ("sell_increments", "60/60"),
        ("buy_increments", "1/1"),
        ("buy_connect_fee", "0"),
        ("buy_destination", "UK, mobile"),
    ] {
        assert_eq!(written[column], value, "{column}");
    }
}
