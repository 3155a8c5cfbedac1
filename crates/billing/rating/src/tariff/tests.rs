//! Every amount against a few lines of integer arithmetic, and the rules that an invoice is read by.

use super::*;
use proptest::prelude::*;

fn tariff(rate: &str, connect_fee: &str, initial: u32, next: u32) -> Tariff {
    Tariff {
        prefix: "44".parse().expect("digits"),
        destination: DestinationName::default(),
        currency: "EUR".parse().expect("a currency"),
        rate: rate.parse().expect("a decimal"),
        connect_fee: connect_fee.parse().expect("a decimal"),
        initial,
        next,
        first_rate: None,
        rounding: schema::Rounding::DEFAULT,
        origin_class: None,
        earlier_ms: 0,
        short_calls: schema::ShortCalls::NONE,
        basis: None,
    }
}

/// Seconds and amount.
fn charged(tariff: &Tariff, seconds: u64) -> (u64, String) {
    let BilledAmount { seconds, amount } = tariff.charge(seconds * 1000);
    (seconds, amount.to_string())
}

/// In millionths, from prices in units of 10^-8: sixty of those are divided by sixty times a hundred.
fn by_hand(rate: u128, fee: u128, initial: u128, next: u128, duration_ms: u128) -> (u128, u128) {
    if duration_ms == 0 {
        return (0, 0);
    }
    let mut billed = initial;
    while billed * 1000 < duration_ms {
        billed += next;
    }
    let sixtieths = rate * billed + fee * 60;
    (billed, (sixtieths + 3000) / 6000)
}

proptest! {
    #[test]
    fn amounts_match_integer_arithmetic(
        rate in 0..1_000_000_000u64,
        // Prices with more places than an amount are computed in another way than those with fewer.
        places in 0..=8u32,
        fee in prop_oneof![Just(0), 0..100_000_000u64],
        steps in prop_oneof![Just((1, 1)), Just((60, 60)), Just((30, 6)), Just((60, 1)), Just((0, 1)), (0..200u32, 1..200u32)],
        duration_ms in prop_oneof![0..10_000u64, 0..14_400_000u64],
    ) {
        let unit = 10u64.pow(8 - places);
        let (rate, fee) = (rate / unit * unit, fee / unit * unit);
        let price = |units: u64| Decimal::new((units / unit) as i64, places);
        let tariff = Tariff { rate: price(rate), connect_fee: price(fee), ..tariff("0", "0", steps.0, steps.1) };
        let charge = tariff.charge(duration_ms);
        let (seconds, millionths) = by_hand(rate.into(), fee.into(), steps.0.into(), steps.1.into(), duration_ms.into());
        prop_assert_eq!(u128::from(charge.seconds), seconds);
        prop_assert_eq!(charge.amount.mantissa(), millionths as i128);
        prop_assert_eq!(charge.amount.scale(), AMOUNT_DECIMALS);
    }
}

#[test]
fn partial_increment_is_billed_in_full() {
    let minutes = tariff("0.06", "0", 60, 60);
    assert_eq!(charged(&minutes, 1), (60, "0.060000".into()));
    assert_eq!(charged(&minutes, 60), (60, "0.060000".into()));
    assert_eq!(charged(&minutes, 61), (120, "0.120000".into()));
    let american = tariff("0.06", "0", 30, 6);
    assert_eq!([1, 30, 31, 36, 37].map(|talked| charged(&american, talked).0), [30, 30, 36, 36, 42]);
    assert_eq!(charged(&tariff("0.06", "0", 1, 1), 7), (7, "0.007000".into()));
    // 60.001 seconds are 61.
    assert_eq!(minutes.charge(60_001).seconds, 120);
}

#[test]
fn connect_fee_is_charged_once_and_not_for_zero_duration() {
    let tariff = tariff("0.01", "0.05", 60, 60);
    assert_eq!(charged(&tariff, 125), (180, "0.080000".into()));
    assert_eq!(charged(&tariff, 0), (0, "0.000000".into()));
    assert_eq!(tariff.charge(1).seconds, 60, "the shortest call has begun its first step");
}

#[test]
fn amounts_round_half_away_from_zero() {
    // 0.00003 per minute is 0.0000005 per second.
    assert_eq!(charged(&tariff("0.00003", "0", 1, 1), 1), (1, "0.000001".into()));
    assert_eq!(charged(&tariff("0.0000299", "0", 1, 1), 1), (1, "0.000000".into()));
    assert_eq!(charged(&tariff("0.00003", "0", 1, 1), 3).1, "0.000002");
}

#[test]
fn overflowing_amount_saturates() {
    let absurd = Tariff { rate: Decimal::MAX, ..tariff("0", "0", 60, 60) };
    assert_eq!(absurd.charge(120_000).amount, Decimal::MAX);
}

#[test]
fn tariff_survives_serialisation() {
    let tariff = tariff("0.0100", "0.05", 60, 6);
    let bytes = postcard::to_allocvec(&tariff).expect("it is written");
    let back: Tariff = postcard::from_bytes(&bytes).expect("it is read");
    assert_eq!((back, back.rate.to_string()), (tariff, "0.0100".into()));
    assert!(bytes.len() < 20, "{} bytes", bytes.len());
}

#[test]
fn first_rate_prices_only_the_initial_increment() {
    let tariff = Tariff { first_rate: "0.12".parse().ok(), ..tariff("0.06", "0.01", 30, 6) };
    assert_eq!(charged(&tariff, 0), (0, "0.000000".into()));
    assert_eq!(charged(&tariff, 5), (30, "0.070000".into()));
    assert_eq!(charged(&tariff, 31), (36, "0.076000".into()));
    assert_eq!(charged(&tariff.continued(), 5), (6, "0.006000".into()));
}

#[test]
fn later_legs_pay_only_what_they_add_to_the_whole_call() {
    let tariff = tariff("0.06", "0.01", 60, 60);
    assert_eq!(charged(&tariff.after(0), 5), (60, "0.070000".into()));
    assert_eq!(charged(&tariff.after(4_000), 56), (0, "0.000000".into()));
    assert_eq!(charged(&tariff.after(4_000).after(1), 56), (60, "0.060000".into()));
}

#[test]
fn seconds_are_rounded_as_the_deck_specifies_before_the_increments_apply() {
    let billed = |seconds| {
        let tariff = Tariff { rounding: Rounding { seconds, ..Rounding::DEFAULT }, ..tariff("0.06", "0.5", 6, 6) };
        [499, 500, 6_499, 6_999].map(|duration_ms| tariff.charge(duration_ms).seconds)
    };
    assert_eq!([Round::Up, Round::Nearest, Round::Down].map(billed), [[6, 6, 12, 12], [0, 6, 6, 12], [0, 0, 6, 6]]);
}

proptest! {
    #[test]
    fn amounts_are_rounded_once_as_the_deck_specifies(
        prices in [0..1_000_000_000u64, 0..1_000_000_000u64, 0..1_000_000_000u64],
        places in 0..=8u32,
        decimals in 0..=6u8,
        amount in prop_oneof![Just(Round::Up), Just(Round::Nearest), Just(Round::Down)],
        seconds in 30..14_400u64,
    ) {
        let unit = 10u64.pow(8 - places);
        let [rate, first, fee] = prices.map(|units| units / unit * unit);
        let price = |units: u64| Decimal::new((units / unit) as i64, places);
        let tariff = Tariff {
            rate: price(rate),
            first_rate: Some(price(first)),
            connect_fee: price(fee),
            rounding: Rounding { amount, decimals, ..Rounding::DEFAULT },
            ..tariff("0", "0", 30, 1)
        };
        let (sixtieths, step) = (fee * 60 + first * 30 + rate * (seconds - 30), 60 * 10u64.pow(8 - u32::from(decimals)));
        let is_raised = match amount {
            Round::Up => sixtieths % step > 0,
            Round::Nearest => sixtieths % step * 2 >= step,
            Round::Down => false,
        };
        let expected = Decimal::new((sixtieths / step + u64::from(is_raised)) as i64, decimals.into());
        let found = tariff.charge(seconds * 1000).amount;
        prop_assert_eq!((found, found.scale()), (expected, AMOUNT_DECIMALS));
    }
}

fn with_short_calls() -> Tariff {
    let short_calls = ShortCalls { grace_seconds: 2, seconds: 6, fee: Decimal::ONE };
    Tariff { short_calls, ..tariff("0.6", "0.1", 1, 1) }
}

#[test]
fn grace_period_is_free_and_a_short_call_pays_its_fee() {
    let expected = [(2, 0, "0.000000"), (3, 3, "1.130000"), (6, 6, "1.160000"), (7, 7, "0.170000")];
    for (talked, billed, amount) in expected {
        assert_eq!(charged(&with_short_calls(), talked), (billed, amount.into()));
    }
}

#[test]
fn short_legs_cost_what_their_whole_call_does_and_never_more_than_is_reserved() {
    let whole = with_short_calls();
    for first_ms in (0..9_000).step_by(500) {
        let (rest, mut highest) = (whole.after(first_ms), Decimal::ZERO);
        for rest_ms in (0..120_000).step_by(500) {
            let amount = rest.charge(rest_ms).amount;
            assert_eq!(whole.charge(first_ms).amount + amount, whole.charge(first_ms + rest_ms).amount);
            highest = highest.max(amount);
            assert_eq!(rest.highest_amount(rest_ms), highest, "{first_ms} + {rest_ms}");
        }
    }
}
