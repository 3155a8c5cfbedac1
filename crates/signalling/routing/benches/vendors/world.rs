//! A customer whose calls may go by any of many vendors, each with a long price list of its own.

use primitives::clock::Wall;
use routing::{CallOrigin, Query, View};
use rust_decimal::Decimal;
use schema::{Change, DestinationName, Document, Price, Tables};
use std::fmt::Write as _;

/// When the calls are made.
pub(crate) const CALL_TIME: Wall = Wall(1);

/// A small seeded source, so that every run sees the same lists and calls.
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((u128::from(self.0) * u128::from(limit)) >> 64) as u64
    }

    /// A number of eleven digits.
    pub(crate) fn number(&mut self) -> String {
        format!("+{}", 10_000_000_000 + self.below(89_999_999_999))
    }
}

/// A price for all numbers, and codes in order: one of two, three or four digits where those begin, else one of seven.
fn prices(codes: u64, rng: &mut SeededRng) -> impl Iterator<Item = Price> + '_ {
    let step = 9_000_000 / codes;
    (0..codes).map(move |at| {
        let code = 1_000_000 + at * step;
        let digits = match at {
            0 => 0,
            _ if code % 100_000 < step => 2,
            _ if code % 10_000 < step => 3,
            _ if code % 1_000 < step => 4,
            _ => 7,
        };
        Price {
            prefix: code.to_string()[..digits].parse().expect("digits"),
            rate: Decimal::new(rng.below(5_000) as i64, 4),
            qualifier: schema::RateQualifier::NONE,
            first_rate: None,
            short_calls: schema::ShortCalls::NONE,
            connect_fee: Decimal::ZERO,
            initial: 60,
            next: 1,
            from: None,
            to: None,
            closed: false,
            destination: DestinationName::NONE,
        }
    })
}

/// Adds qualifiers to every vendor's deck: its own EEA zone, a surcharge per country for other callers, and for one
/// code in eight a rate for an origin, a jurisdiction or a band.
pub(crate) fn qualified(plain: &View) -> View {
    let mut tables = plain.tables().clone();
    let mut text = "band = [{ name = \"peak\", hours = \"Mon-Fri 00:00-18:00 Europe/Berlin\" },\
                    { name = \"weekend\", hours = \"Sat-Sun 00:00-24:00 Europe/London\" }]\n"
        .to_owned();
    let codes = |npas: std::ops::Range<u32>| {
        npas.flat_map(|npa| (200..1000).map(move |nxx| format!("\"1{npa}{nxx}\","))).collect::<String>()
    };
    for state in 0..40 {
        let _ =
            write!(text, "[[state]]\nname = \"s{state}\"\nprefixes = [{}]\n", codes(200 + state * 5..205 + state * 5));
    }
    for deck in plain.tables().decks().keys() {
        let _ = write!(text, "[[zone]]\nname = \"eea-{deck}\"\nprefixes = [\"33\", \"34\", \"39\", \"49\"]\n");
    }
    let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
    let mut rng = SeededRng(13);
    for (name, deck) in plain.tables().decks() {
        let qualifier = |text: &str| text.replace("EEA", &format!("eea-{name}")).parse().expect("a qualifier");
        let rates = ["origin=EEA", "origin=invalid", "band=peak", "jurisdiction=intrastate"].map(qualifier);
        let surcharges = ["surcharge", "origin=EEA,surcharge", "origin=invalid,surcharge"].map(qualifier);
        let mut added = Vec::new();
        for (at, price) in deck.prices().enumerate() {
            let own = if price.prefix.len() == 2 { &surcharges[..] } else { &[] };
            for qualifier in own.iter().chain(rates.get(at % 32)).copied() {
                added.push(Price { qualifier, rate: Decimal::new(rng.below(5_000) as i64, 4), ..price });
            }
        }
        tables.put_rates(name, added);
    }
    View::build(&tables, 2)
}

/// Callers in the vendors' zones, in a state, elsewhere, and without a number.
pub(crate) const CALLERS: [&str; 4] = ["+33142685300", "+12015550100", "+233244123456", ""];

/// The tables with customer `pbx` and vendors `t0`, `t1` and so on, each with so many codes.
pub(crate) fn view(vendors: u64, codes: u64) -> View {
    let mut text = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"pbx\"\naccount = \"acme\"\n\
                    ingress = { from = [\"192.0.2.1\"], plan = \"world\" }\n"
        .to_owned();
    let mut trunks = String::new();
    for vendor in 0..vendors {
        let _ = write!(
            text,
            "[[deck]]\nname = \"d{vendor}\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"t{vendor}\"\n\
             egress = {{ gateways = [{{ address = \"192.0.2.2\" }}], buy_deck = \"d{vendor}\" }}\n"
        );
        let _ = write!(trunks, "\"t{vendor}\",");
    }
    let _ = write!(
        text,
        "[[plan]]\nname = \"world\"\norder = \"cost\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [{trunks}]\n"
    );
    let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
    let mut tables = Tables::default();
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
    let mut rng = SeededRng(7);
    (0..vendors).for_each(|vendor| tables.put_rates(&format!("d{vendor}"), prices(codes, &mut rng)));
    View::build(&tables, 1)
}

/// A call of the customer.
pub(crate) fn call<'a>(view: &'a View, called: &'a str, seed: u64) -> Query<'a> {
    let origin = CallOrigin::Trunk(view.trunk("pbx").expect("the customer"));
    Query { origin, called, caller: "", at: CALL_TIME, seed, explain: false, quality: None }
}
