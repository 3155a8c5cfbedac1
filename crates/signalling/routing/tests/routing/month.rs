//! A month of calls by 20 customers over 50 carriers in three currencies. The switch's charges and the customers'
//! balances must match a short integer calculation, for each call and to the last digit.
//!
//! 20,000 calls are always rated, or as many as `MONTH_CALLS` specifies. A whole month has 1,000,000.

use crate::tables_of;
use importer::{DeletedPrefixPolicy, ImportList, RateOptions, Rates};
use ledger::credit::{AccountBook, BalanceOperation, Day};
use ledger::{ApplyContext, Change, Ledger};
use placement::Cluster;
use primitives::clock::Wall;
use rating::{CdrPrices, LegRating};
use routing::{CallRatingInputs, View};
use rust_decimal::Decimal;
use schema::Tables;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::path::Path;

const CUSTOMERS: u64 = 20;
const CARRIERS: u64 = 50;
const CURRENCIES: [&str; 3] = ["EUR", "USD", "GBP"];
/// Each customer's prepayment, in units of its currency.
const PREPAYMENT: i128 = 25_000;
/// 2026-03-01. Prices and the dollar change two weeks later.
const MONTH_START_MS: u64 = 1_772_323_200_000;
const PRICE_CHANGE_MS: u64 = MONTH_START_MS + 14 * DAY;
const DAY: u64 = 86_400_000;

/// A line of a price list, money in units of 10^-4.
struct Line {
    from: u64,
    rate: i128,
    fee: i128,
    initial: u64,
    next: u64,
    closed: bool,
}

/// Lines by code.
type Sheet = HashMap<String, Vec<Line>>;

/// The same numbers in every run.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

/// Countries, and some of the codes within each; a few are missing or closed.
fn sheet(rng: &mut SeededRng) -> Sheet {
    let mut sheet = Sheet::new();
    for country in 20..80 {
        let areas = (0..110)
            .map(|area| if area < 10 { format!("{country}{area}") } else { format!("{country}{:02}", area - 10) });
        let mut codes = vec![country.to_string()];
        codes.extend(areas.filter(|_| rng.below(12) == 0));
        codes.retain(|_| rng.below(30) > 0);
        for code in codes {
            let begins = if rng.below(3) == 0 { vec![0, PRICE_CHANGE_MS] } else { vec![0] };
            let lines = sheet.entry(code).or_default();
            lines.extend(begins.into_iter().map(|from| {
                let (initial, next) = [(60, 60), (30, 6), (1, 1), (60, 1), (0, 10)][rng.below(5) as usize];
                let fee = if rng.below(5) == 0 { rng.below(900).into() } else { 0 };
                Line { from, rate: rng.below(9_000).into(), fee, initial, next, closed: rng.below(40) == 0 }
            }));
        }
    }
    sheet
}

/// As a carrier would send it.
fn written(sheet: &Sheet) -> String {
    let money = |units: i128| format!("{}.{:04}", units / 10_000, units % 10_000);
    let mut text = "prefix,rate,connect_fee,initial,next,from\n".to_owned();
    for (code, Line { from, rate, fee, initial, next, closed }) in
        sheet.iter().flat_map(|(code, lines)| lines.iter().map(move |line| (code, line)))
    {
        let rate = if *closed { "closed".to_owned() } else { money(*rate) };
        let from = if *from == 0 { "" } else { "2026-03-15" };
        let _ = writeln!(text, "{code},{rate},{},{initial},{next},{from}", money(*fee));
    }
    text
}

fn import(tables: &mut Tables, deck: &str, sheet: &Sheet) {
    let options = RateOptions {
        deck: deck.into(),
        from: None,
        replace: false,
        dates: None,
        decimal: None,
        deleted: DeletedPrefixPolicy::Closed,
        now: Wall(MONTH_START_MS),
    };
    let mut reader = Rates::new(Path::new(deck), options);
    reader.feed(written(sheet).as_bytes());
    reader.finish().expect("it reads").put_into(tables);
}

/// By hand: the line of the longest code that begins the number, the last one that has begun.
fn found<'s>(sheet: &'s Sheet, number: &str, at: u64) -> Option<&'s Line> {
    let of_code =
        |len: usize| sheet.get(&number[..len])?.iter().filter(|line| line.from <= at).max_by_key(|line| line.from);
    (1..=number.len()).rev().find_map(of_code).filter(|line| !line.closed)
}

/// By hand: seconds, and the amount in units of 10^-6.
fn charge(line: &Line, seconds: u64) -> (u64, i128) {
    let mut billed = line.initial;
    while billed < seconds {
        billed += line.next;
    }
    (billed, divided((line.rate * i128::from(billed) + line.fee * 60) * 100, 60))
}

/// By hand: what one unit is worth in another currency, in units of 10^-10.
fn worth(from: usize, to: usize, at: u64) -> i128 {
    let in_euros = |currency: usize| [10_000, if at < PRICE_CHANGE_MS { 9_213 } else { 9_350 }, 11_742][currency];
    divided(in_euros(from) * 10_i128.pow(10), in_euros(to))
}

/// Rounded, a half away from zero.
fn divided(number: i128, by: i128) -> i128 {
    (2 * number.abs() + by) / (2 * by) * number.signum()
}

/// The currency of a customer's account. Those of his price list and of his carriers may be others.
const fn kept_in(customer: usize) -> usize {
    customer / 3 % 3
}

/// The customers' balances according to the ledger, and by the reference calculation in units of 10^-6.
struct Balances<'t> {
    ledger: Ledger,
    tables: &'t Tables,
    by_hand: Vec<i128>,
}

impl<'t> Balances<'t> {
    fn new(tables: &'t Tables) -> Self {
        Self { ledger: Ledger::default(), tables, by_hand: vec![PREPAYMENT * 1_000_000; CUSTOMERS as usize] }
    }

    /// Charges a call as the ledger does for a final CDR. The reference calculation uses the exchange rate at the
    /// call's start, and never charges less than the cost.
    fn charge(&mut self, customer: usize, (deal, sold): (Option<&LegRating>, i128), talked_ms: u64, at: u64) {
        if let Some((_, amount)) = deal.and_then(|deal| ledger::costs(self.tables, deal, talked_ms, Wall(at)).next()) {
            let account = format!("customer{customer}").into();
            let charge =
                Change::Enter(vec![BalanceOperation::Charge { account, run: None, day: Day::default(), amount }]);
            self.ledger.apply(&charge, ApplyContext { tables: self.tables, cluster: &Cluster::default() }, &[]);
        }
        let whole = 10_i128.pow(10);
        self.by_hand[customer] -= (sold * worth(customer % 3, kept_in(customer), at) + whole - 1) / whole;
    }

    fn agree(&self) {
        for (customer, by_hand) in self.by_hand.iter().enumerate() {
            let balance = self.ledger.books().book(&format!("customer{customer}")).map(AccountBook::balance);
            assert_eq!(balance.map(|balance| i128::from(balance.0)), Some(*by_hand), "customer{customer}");
        }
    }
}

fn tables(sold: &[Sheet], bought: &[Sheet]) -> Tables {
    let mut text = "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.9213\"\n\
                    [[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.935\"\nsince = \"2026-03-15T00:00:00Z\"\n\
                    [[exchange]]\nfrom = \"GBP\"\nto = \"EUR\"\nrate = \"1.1742\"\n"
        .to_owned();
    let deck =
        |name: String, at: usize| format!("[[deck]]\nname = \"{name}\"\ncurrency = \"{}\"\n", CURRENCIES[at % 3]);
    for at in 0..sold.len() {
        text += &deck(format!("sell{at}"), at);
        let currency = CURRENCIES[kept_in(at)];
        let money = format!("currency = \"{currency}\"\nbilling = \"prepaid\"\nbalance = \"{PREPAYMENT}\"");
        let _ = write!(text, "[[account]]\nname = \"customer{at}\"\n{money}\nsell_deck = \"sell{at}\"\n");
    }
    for at in 0..bought.len() {
        text += &deck(format!("buy{at}"), at);
        let egress = format!("egress = {{ gateways = [{{ address = \"192.0.2.1\" }}], buy_deck = \"buy{at}\" }}");
        let _ = write!(text, "[[trunk]]\nname = \"carrier{at}\"\n{egress}\n");
    }
    let mut tables = tables_of(&text);
    sold.iter().enumerate().for_each(|(at, sheet)| import(&mut tables, &format!("sell{at}"), sheet));
    bought.iter().enumerate().for_each(|(at, sheet)| import(&mut tables, &format!("buy{at}"), sheet));
    tables
}

#[test]
fn a_month_of_calls_matches_integer_arithmetic() {
    let calls = std::env::var("MONTH_CALLS").ok().and_then(|calls| calls.parse().ok()).unwrap_or(20_000);
    let mut rng = SeededRng(7);
    let sold: Vec<Sheet> = (0..CUSTOMERS).map(|_| sheet(&mut rng)).collect();
    let bought: Vec<Sheet> = (0..CARRIERS).map(|_| sheet(&mut rng)).collect();
    let view = View::build(&tables(&sold, &bought), 1);
    // As the column of a record would be: units of its last place.
    let units = |money: Option<Decimal>| money.map(|money| (money.mantissa(), money.scale()));
    let (mut both, mut balances) = (0, Balances::new(view.tables()));
    for call in 0..calls {
        let (customer, carrier) = (rng.below(CUSTOMERS) as usize, rng.below(CARRIERS) as usize);
        let number = format!("{}{:09}", 20 + rng.below(60), rng.below(1_000_000_000));
        let (at, talked_ms) = (MONTH_START_MS + rng.below(31 * DAY), 1 + rng.below(3_600_000));
        let (payer, called) = (format!("customer{customer}"), format!("+{number}"));
        let trunk = view.trunk(&format!("carrier{carrier}")).expect("a carrier");
        let sale = CallRatingInputs {
            ported: None,
            caller: routing::CallerId::default(),
            payer: &payer,
            taker: "",
            trunk: Some(trunk),
            called: &called,
            sold_as: &called,
            at: Wall(at),
            is_ours: false,
            bill_to: None,
        };
        let deal = view.deal(&sale);
        let bill = CdrPrices::of(deal.as_ref(), talked_ms);

        let seconds = talked_ms.div_ceil(1000);
        let sell = found(&sold[customer], &number, at).map(|line| charge(line, seconds));
        let buy = found(&bought[carrier], &number, at).map(|line| charge(line, seconds));
        let profit = sell.zip(buy).map(|((_, sell), (_, buy))| {
            let worth = worth(carrier % 3, customer % 3, at);
            divided(sell * 10_i128.pow(10) - buy * worth, 10_i128.pow(10))
        });
        let of = |amount: Option<i128>| amount.map(|amount| (amount, 6));
        assert_eq!(
            (
                bill.billed_seconds,
                bill.buy_billed_seconds,
                units(bill.sell_amount),
                units(bill.buy_amount),
                units(bill.profit)
            ),
            (
                sell.map_or(seconds, |(billed, _)| billed),
                buy.map(|(billed, _)| billed),
                of(sell.map(|(_, amount)| amount)),
                of(buy.map(|(_, amount)| amount)),
                of(profit)
            ),
            "call {call}: {payer} to {called} by carrier{carrier} at {at}, {talked_ms} ms"
        );
        balances.charge(customer, (deal.as_ref(), sell.map_or(0, |(_, amount)| amount)), talked_ms, at);
        both += u64::from(profit.is_some());
    }
    balances.agree();
    assert!(both * 10 > calls * 8, "only {both} calls have both prices");
}
