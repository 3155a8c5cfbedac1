//! Blocks round-trip exactly, and any other input is rejected without a panic.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Money in every form: small as prices are, and as large as it can be.
fn money() -> impl Strategy<Value = Decimal> {
    prop_oneof![
        (0..100_000i64, 0..8u32).prop_map(|(coefficient, scale)| Decimal::new(coefficient, scale)),
        (any::<u32>(), any::<u32>(), any::<u32>(), any::<bool>(), 0..=28u32)
            .prop_map(|(low, middle, high, negative, scale)| Decimal::from_parts(low, middle, high, negative, scale)),
    ]
}

fn moment() -> impl Strategy<Value = Option<Wall>> {
    prop::option::of(prop_oneof![Just(1_767_225_600_000), 0..u64::MAX].prop_map(Wall))
}

fn price() -> impl Strategy<Value = Price> {
    let steps = prop_oneof![Just((1, 1)), Just((60, 60)), any::<(u32, u32)>()];
    let named = prop_oneof![3 => Just((false, "")), 1 => Just((true, "")), 1 => Just((false, "Ghana mobile"))];
    let qualifier = prop_oneof![20 => Just(""), 1 => Just("origin=eea"), 1 => Just("band=peak,surcharge")];
    ("[0-9*#]{0,15}", money(), money(), steps, moment(), moment(), named, qualifier).prop_map(
        |(prefix, rate, connect_fee, (initial, next), from, to, (closed, name), qualifier)| {
            let (prefix, destination) = (prefix.parse().expect("digits"), DestinationName::named(name));
            let qualifier: RateQualifier = qualifier.parse().expect("a qualifier");
            let first_rate = (closed && !qualifier.is_none()).then_some(connect_fee);
            let short_calls = if closed && initial == 60 {
                ShortCalls { grace_seconds: 2, seconds: 6, fee: rate }
            } else {
                ShortCalls::NONE
            };
            Price {
                prefix,
                qualifier,
                rate,
                first_rate,
                connect_fee,
                initial,
                next,
                from,
                to,
                closed,
                destination,
                short_calls,
            }
        },
    )
}

fn in_order(prices: Vec<Price>) -> Vec<Price> {
    let sorted: BTreeMap<_, _> = prices.into_iter().map(|price| (key(&price), price)).collect();
    sorted.into_values().collect()
}

fn ported() -> impl Strategy<Value = Vec<Ported>> {
    let row = ("\\+[1-9][0-9]{2,14}", "\\+[1-9][0-9]{2,14}|(\\+49)?[0-9A-F]{2,5}[0-9]");
    prop::collection::vec(row, 0..60).prop_map(|rows| {
        let rows: BTreeMap<E164, crate::RoutingNumber> = rows
            .iter()
            .map(|(number, lrn)| (number.parse().expect("it reads"), lrn.parse().expect("it reads")))
            .collect();
        rows.into_iter().map(|(number, lrn)| Ported { number, lrn }).collect()
    })
}

/// Equality of decimals passes over the scale and the sign of zero.
fn parts(prices: &[Price]) -> Vec<([u8; 16], [u8; 16])> {
    prices.iter().map(|price| (price.rate.serialize(), price.connect_fee.serialize())).collect()
}

proptest! {
    #[test]
    fn rates_survive_a_round_trip(prices in prop::collection::vec(price(), 0..60), cut in any::<prop::sample::Index>()) {
        let prices = in_order(prices);
        let bytes = encode_rates(&prices);
        let back = decode_rates(&bytes).expect("what was packed");
        prop_assert_eq!(parts(&back), parts(&prices));
        prop_assert_eq!(&back, &prices);
        prop_assert!(decode_rates(&bytes[..cut.index(bytes.len())]).is_err());
        prop_assert!(decode_rates(&[&bytes[..], &[0]].concat()).is_err());
    }

    #[test]
    fn ported_numbers_survive_a_round_trip(rows in ported(), cut in any::<prop::sample::Index>()) {
        let bytes = encode_ported(&rows);
        prop_assert_eq!(decode_ported(&bytes), Ok(rows));
        prop_assert!(decode_ported(&bytes[..cut.index(bytes.len())]).is_err());
    }

    /// Damage may read as other rows, but only as rows that pack again.
    #[test]
    fn damage_is_refused_or_read_as_rows(prices in prop::collection::vec(price(), 1..20), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = encode_rates(&in_order(prices));
        let at = at.index(bytes.len());
        bytes[at] = byte;
        if let Ok(back) = decode_rates(&bytes) {
            prop_assert_eq!(decode_rates(&encode_rates(&back)), Ok(back));
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), count in 0..9u8) {
        let _ = (decode_rates(&bytes), decode_ported(&bytes));
        for head in [[RATE_BLOCK_TAG, BLOCK_VERSION_BASE], [RATE_BLOCK_TAG, BLOCK_VERSION_NAMED_RATES], [PORTED_BLOCK_TAG, BLOCK_VERSION_BASE]] {
            let dressed = [&head[..], &[count], &bytes[..]].concat();
            if let Ok(rates) = decode_rates(&dressed) {
                prop_assert_eq!(decode_rates(&encode_rates(&rates)), Ok(rates));
            }
            if let Ok(rows) = decode_ported(&dressed) {
                prop_assert_eq!(decode_ported(&encode_ported(&rows)), Ok(rows));
            }
        }
    }
}

fn plain(prefix: &str) -> Price {
    Price { prefix: prefix.parse().expect("digits"), ..RATE_DELTA_BASELINE }
}

#[test]
fn another_kind_or_version_is_refused_by_name() {
    let mut bytes = encode_rates(&[plain("44")]);
    assert_eq!(decode_ported(&bytes), Err(BlockDecodeError::Kind(b'E')));
    assert_eq!(decode_rates(b""), Err(BlockDecodeError::Damaged("it is truncated")));
    bytes[1] = 5;
    assert_eq!(decode_rates(&bytes), Err(BlockDecodeError::Version(5)));
    assert_eq!(
        decode_rates(&bytes).unwrap_err().to_string(),
        "the block has version 5, and this program reads up to version 4"
    );
}

#[test]
fn rows_that_do_not_ascend_are_refused() {
    // The second row keeps both digits and adds none: the same prefix and the same begin.
    let mut bytes = encode_rates(&[plain("44")]);
    bytes[2] = 2;
    bytes.extend([0x22, 0]);
    assert_eq!(decode_rates(&bytes), Err(BlockDecodeError::Damaged("its rates are not sorted by prefix")));
}

/// The stored format of a version 1 block never changes.
#[test]
fn version_1_encoding_is_stable() {
    let day = Some(Wall(1_767_225_600_000));
    let first = Price { rate: Decimal::new(100, 4), initial: 60, next: 60, from: day, ..plain("44") };
    let second = Price { prefix: "447".parse::<Prefix>().expect("digits"), rate: Decimal::new(250, 4), ..first };
    let bytes = [
        &[b'E', 1, 2, 0x02, 0x44, 0b1_1101, 4, 100, 60, 60][..],
        &[0x81, 0xd0, 0xea, 0xb6, 0xb7, 0x33],
        &[0x23, 0x70, 1, 4, 0xfa, 1],
    ];
    assert_eq!(encode_rates(&[first, second]), bytes.concat());
    let (number, lrn) = ("+442071".parse().expect("it reads"), "+44990".parse().expect("it reads"));
    let ported = [0x4f, 1, 1, 0x06, 0x44, 0x20, 0x71, 0x05, 0x44, 0x99, 0x00];
    assert_eq!(encode_ported(&[Ported { number, lrn }]), ported);
}

#[test]
fn only_rates_with_new_fields_are_written_in_the_newer_form() {
    let closed = Price { closed: true, destination: DestinationName::named("UK"), ..plain("447") };
    assert_eq!(
        encode_rates(&[plain("44"), closed]),
        [b'E', 2, 2, 0x02, 0x44, 0, 0x23, 0x70, 0b1100_0000, 2, b'U', b'K']
    );
}
