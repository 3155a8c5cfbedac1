//! Small generated decks, and every call that they can tell apart.

use primitives::clock::Wall;
use proptest::prelude::*;
use proptest::sample::select;
use schema::qualifier::ZoneOrBandName;
use schema::{
    CallRatingClass, Change, DestinationName, Document, Jurisdiction, Prefix, Price, RateQualifier, ShortCalls, Tables,
};
use sell_decks::{Decimal, DerivationSettings, PriceTerms};

pub(crate) const DAY: u64 = 86_400_000;

/// Midnight, `days` after 2026-01-01.
pub(crate) const fn day(days: u64) -> Wall {
    Wall(1_767_225_600_000 + days * DAY)
}

/// `b` is in dollars, whose value changes on day 6. `c` holds exceptions over `list`.
const TABLES: &str = r#"
deck = [
  { name = "sell", currency = "EUR" }, { name = "copy", currency = "EUR" }, { name = "list", currency = "EUR" },
  { name = "a", currency = "EUR" }, { name = "b", currency = "USD" }, { name = "c", currency = "EUR", base = "list" },
]
exchange = [
  { from = "USD", to = "EUR", rate = "0.9" }, { from = "USD", to = "EUR", rate = "1.1", since = "2026-01-07T00:00:00Z" },
]
zone = [
  { name = "eea", prefixes = ["33", "49"] }, { name = "de", prefixes = ["49"] },
  { name = "alps", prefixes = ["41", "43", "49"] },
]
band = [{ name = "peak", hours = "Mon-Fri 08:00-18:00 UTC" }]
"#;

pub(crate) fn tables() -> Tables {
    let document = Document::parse(&[("t.toml".into(), TABLES.to_owned())]).unwrap();
    let mut tables = Tables::default();
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).unwrap();
    tables
}

pub(crate) fn replace(tables: &mut Tables, deck: &str, rates: &[Price]) {
    tables.clear_rates(deck);
    tables.put_rates(deck, rates.iter().copied());
}

/// The cheapest vendor without markup or notice.
pub(crate) fn recipe(vendors: &[&str]) -> DerivationSettings {
    let (vendors, zero) = (vendors.iter().map(|name| (*name).into()).collect(), Decimal::ZERO);
    DerivationSettings {
        vendors,
        nth: 1,
        markup: zero,
        add: zero,
        decimals: 4,
        increment: None,
        notice_days: 0,
        kept_since: Wall(0),
    }
}

/// Derives and stores the deck `sell`.
pub(crate) fn derive(tables: &mut Tables, recipe: &DerivationSettings, now: Wall) -> Vec<Price> {
    let rates = sell_decks::derive(tables, &"sell".into(), recipe, now, || {}).unwrap().rates;
    replace(tables, "sell", &rates);
    assert_eq!(tables.decks()["sell"].len(), rates.len(), "two rates have the same key");
    rates
}

/// An undated rate that is billed per second.
pub(crate) fn rate(prefix: &str, rate: &str) -> Price {
    Price {
        prefix: prefix.parse().unwrap(),
        qualifier: RateQualifier::NONE,
        rate: rate.parse().unwrap_or_default(),
        first_rate: None,
        connect_fee: Decimal::ZERO,
        initial: 1,
        next: 1,
        short_calls: ShortCalls::NONE,
        from: None,
        to: None,
        closed: rate == "blocked",
        destination: DestinationName::NONE,
    }
}

const QUALIFIERS: [&str; 10] = [
    "origin=eea",
    "origin=de",
    "origin=invalid",
    "jurisdiction=interstate",
    "jurisdiction=intrastate",
    "band=peak",
    "origin=eea,band=peak",
    "origin=de,jurisdiction=indeterminate",
    "origin=eea,surcharge",
    "origin=invalid,surcharge",
];

fn generated_rate(is_qualified: bool) -> impl Strategy<Value = Price> {
    let prefix = select(&["", "1", "4", "11", "14", "41", "44", "114", "441", "444"][..]);
    let qualifier = prop::option::weighted(0.4, select(&QUALIFIERS[..]));
    let amounts =
        (select(&[0, 101, 101, 150, 237, 400][..]), select(&[0, 0, 0, 55][..]), prop::option::weighted(0.1, 0..500i64));
    let increment = select(&[(1, 1), (1, 1), (60, 60), (30, 6), (200, 7)][..]);
    let dates = (prop::option::weighted(0.4, 0..10u64), prop::option::weighted(0.25, 1..6u64));
    let short = prop::option::weighted(0.3, select(&[(3, 0, 0), (0, 6, 100), (2, 70, 30), (65, 0, 0)][..]));
    (prefix, qualifier, amounts, increment, dates, short, prop::bool::weighted(0.15)).prop_map(
        move |(prefix, qualifier, (minute, fee, first), (initial, next), (from, days), short, closed)| {
            let qualifier: RateQualifier = qualifier.filter(|_| is_qualified).unwrap_or_default().parse().unwrap();
            let (grace_seconds, seconds, short_fee) = short.filter(|_| !qualifier.is_surcharge()).unwrap_or_default();
            Price {
                qualifier,
                short_calls: ShortCalls { grace_seconds, seconds, fee: Decimal::new(short_fee, 4) },
                rate: Decimal::new(minute, 4),
                first_rate: first.map(|first| Decimal::new(first, 4)),
                connect_fee: Decimal::new(fee, 4),
                initial,
                next,
                from: from.map(day),
                to: days.map(|days| day(from.unwrap_or(0) + days)),
                closed: closed && !qualifier.is_surcharge(),
                ..rate(prefix, "0")
            }
        },
    )
}

/// The rates of the decks `a`, `b`, `c` and `list`.
#[derive(Clone, Debug)]
pub(crate) struct Vendors([Vec<Price>; 4]);

pub(crate) fn vendors(is_qualified: bool) -> impl Strategy<Value = Vendors> {
    prop::array::uniform4(prop::collection::vec(generated_rate(is_qualified), 0..8)).prop_map(Vendors)
}

impl Vendors {
    pub(crate) fn put_into(&self, tables: &mut Tables) {
        for (deck, rates) in ["a", "b", "c", "list"].into_iter().zip(&self.0) {
            replace(tables, deck, rates);
            // A deck without current rates would be refused.
            tables.put_rates(deck, [rate("7", "0.5")]);
        }
    }
}

/// A number and the properties of a call to it.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) number: Prefix,
    origins: Vec<ZoneOrBandName>,
    jurisdiction: Option<Jurisdiction>,
    bands: Vec<ZoneOrBandName>,
}

impl Call {
    pub(crate) fn new(number: &str, origins: &[&str]) -> Self {
        let origins = origins.iter().copied().map(ZoneOrBandName::of).collect();
        Self { number: number.parse().unwrap(), origins, jurisdiction: None, bands: Vec::new() }
    }

    /// What the call is charged in a deck; `None` if it is blocked or has no rate.
    pub(crate) fn terms(&self, tables: &Tables, deck: &str, at: Wall) -> Option<PriceTerms> {
        let bands = self.bands.iter().copied().collect();
        let class = CallRatingClass { origins: &self.origins, jurisdiction: self.jurisdiction, bands };
        let price = tables.deck_chain(deck).unwrap().price(self.number, at, &class)?;
        (!price.closed).then(|| PriceTerms::of(&price))
    }
}

/// A call to a number below each generated prefix, in each class if `is_qualified`.
pub(crate) fn calls(is_qualified: bool) -> Vec<Call> {
    use Jurisdiction::{Indeterminate, Interstate, Intrastate};
    let mut calls = Vec::new();
    for number in ["9999", "7999", "1999", "4999", "1199", "1499", "4199", "4499", "1149", "4419", "4449"] {
        if !is_qualified {
            calls.push(Call::new(number, &[]));
            continue;
        }
        let american = [Some(Interstate), Some(Intrastate), Some(Indeterminate)];
        for &jurisdiction in if number.starts_with('1') { &american[..] } else { &[None] } {
            for origins in [&[][..], &["eea"], &["de", "eea"], &["invalid"]] {
                for bands in [Vec::new(), vec![ZoneOrBandName::of("peak")]] {
                    calls.push(Call { jurisdiction, bands, ..Call::new(number, origins) });
                }
            }
        }
    }
    calls
}
