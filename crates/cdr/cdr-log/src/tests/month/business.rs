//! The generated provider: its customers, vendors, rate decks and calls, as plain data and as TOML.

use super::reference::{DAY, MARCH};
use std::fmt::Write as _;

/// A seeded generator, so that every run has the same month.
pub(super) struct SeededRng(pub(super) u64);

impl SeededRng {
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 24) % limit
    }

    pub(super) fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize]
    }

    /// One of the words once in `times`, and otherwise an empty string.
    fn maybe(&mut self, times: u64, words: &[&'static str]) -> &'static str {
        if self.below(times) == 0 { self.pick(words) } else { "" }
    }
}

/// 15 March, when some rates and the exchange rate change.
pub(super) const MID_MARCH: u64 = (MARCH + 14) * DAY;
pub(super) const ZONES: [(&str, &[&str]); 3] =
    [("eea", &["33", "39", "49"]), ("france", &["33"]), ("berlin", &["4930"])];
pub(super) const STATES: [(&str, &[&str]); 2] = [("NJ", &["1201", "1609"]), ("NY", &["1212", "1609333"])];
/// Ported numbers and their LRNs. The first moves to another state, and the second from a fixed to a mobile prefix.
pub(super) const PORTED_NUMBERS: [(&str, &str); 2] = [("12012340001", "12122340000"), ("442079460001", "447400123000")];
pub(super) const VENDORS: [&str; 3] = ["alpha", "beta", "gamma"];
const PREFIXES: [&str; 13] =
    ["44", "49", "33", "1", "447", "4479", "4420", "44800", "49151", "336", "1201", "1212", "1609"];
/// Caller IDs. Those without `+` are invalid.
const CALLERS: [&str; 10] = [
    "+33142685300",
    "+390669812345",
    "+493022732152",
    "+498921800123",
    "+8613912345678",
    "+12012345678",
    "+12122345678",
    "+16093335678",
    "+14152345678",
    "anonymous",
];
const CALLED: [&str; 14] = [
    "441134960123",
    "442079460123",
    "442079460001",
    "447400123456",
    "447912345678",
    "4915112345678",
    "498921800999",
    "33612345678",
    "33142685399",
    "12012349999",
    "12012340001",
    "12122349999",
    "16093339999",
    "13122349999",
];

/// A rate. Prices are in units of 10^-5, and an empty qualifier matches every call.
#[derive(Clone, Debug)]
pub(super) struct Rate {
    pub(super) prefix: &'static str,
    pub(super) origin: &'static str,
    pub(super) jurisdiction: &'static str,
    pub(super) band: &'static str,
    pub(super) surcharge: bool,
    pub(super) from: u64,
    pub(super) closed: bool,
    pub(super) rate: i128,
    pub(super) first_rate: Option<i128>,
    pub(super) connect_fee: i128,
    pub(super) increments: (u64, u64),
}

impl Rate {
    fn generate(random: &mut SeededRng, prefix: &'static str, is_plain: bool) -> Self {
        let mut qualifier = |times, words: &[&'static str]| if is_plain { "" } else { random.maybe(times, words) };
        let origin = qualifier(2, &["eea", "france", "berlin", "invalid"]);
        let jurisdiction = qualifier(1, &["interstate", "intrastate", "indeterminate", ""]);
        let band = qualifier(3, &["peak", "lunch", "weekend"]);
        let surcharge = !origin.is_empty() && random.below(4) == 0;
        Self {
            prefix,
            origin,
            jurisdiction: if prefix.starts_with('1') { jurisdiction } else { "" },
            band,
            surcharge,
            from: if !is_plain && random.below(4) == 0 { MID_MARCH } else { 0 },
            closed: !surcharge && prefix == "4479" && random.below(2) == 0,
            rate: (100 + random.below(30_000)).into(),
            first_rate: (!surcharge && random.below(4) == 0).then(|| random.below(50_000).into()),
            connect_fee: if random.below(4) == 0 { random.below(9_000).into() } else { 0 },
            increments: random.pick(&[(60, 60), (30, 6), (1, 1), (60, 1), (6, 6)]),
        }
    }

    fn key(&self) -> ([&'static str; 4], bool, u64) {
        ([self.prefix, self.origin, self.jurisdiction, self.band], self.surcharge, self.from)
    }

    fn toml(&self) -> String {
        let Self { prefix, surcharge, closed, .. } = self;
        let mut text = format!("[[deck.rate]]\nprefix = '{prefix}'\nsurcharge = {surcharge}\nclosed = {closed}\n");
        let from = if self.from == 0 { "" } else { "2026-03-15T00:00:00Z" };
        let words = [("origin", self.origin), ("jurisdiction", self.jurisdiction), ("band", self.band), ("from", from)];
        for (key, word) in words.into_iter().filter(|(_, word)| !word.is_empty()) {
            let _ = writeln!(text, "{key} = '{word}'");
        }
        let prices =
            [("rate", Some(self.rate)), ("connect_fee", Some(self.connect_fee)), ("first_rate", self.first_rate)];
        for (key, price) in prices.into_iter().filter(|_| !closed) {
            text.extend(price.map(|price| format!("{key} = '{}'\n", decimal(price))));
        }
        if !surcharge {
            let _ = writeln!(text, "initial = {}\nnext = {}", self.increments.0, self.increments.1);
        }
        text
    }
}

fn decimal(units: i128) -> String {
    format!("{}.{:05}", units / 100_000, units % 100_000)
}

pub(super) struct Deck {
    pub(super) name: &'static str,
    pub(super) currency: &'static str,
    pub(super) base: &'static str,
    /// How seconds and amounts are rounded, and to how many decimals.
    pub(super) rounding: (&'static str, &'static str, u32),
    pub(super) rates: Vec<Rate>,
}

/// A monthly fee, with its price in units of 10^-5.
pub(super) struct Fee {
    pub(super) name: &'static str,
    pub(super) per: &'static str,
    pub(super) price: i128,
    /// Whether only toll-free numbers count, or only the others.
    pub(super) toll_free: bool,
}

pub(super) struct Bundle {
    pub(super) name: &'static str,
    pub(super) minutes: u64,
    pub(super) prefix: &'static str,
    pub(super) except: &'static str,
}

pub(super) struct Customer {
    pub(super) name: &'static str,
    pub(super) currency: &'static str,
    pub(super) timezone: &'static str,
    pub(super) sell_deck: &'static str,
    pub(super) channels: u64,
    pub(super) fees: Vec<Fee>,
    pub(super) bundles: Vec<Bundle>,
}

#[derive(Clone, Copy)]
pub(super) struct Did {
    pub(super) number: &'static str,
    pub(super) owner: &'static str,
    /// The outside number that it forwards to; empty if it rings the owner's trunk.
    pub(super) forward: &'static str,
}

/// An ingress trunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) account: &'static str,
    /// The index of its simulated user agent.
    pub(super) agent: usize,
    pub(super) tech_prefix: &'static str,
    /// The trunk's own sell deck, if it has one.
    pub(super) sell_deck: &'static str,
}

const SOURCES: [Source; 5] = [
    Source { account: "acme", agent: 0, tech_prefix: "", sell_deck: "" },
    Source { account: "acme", agent: 0, tech_prefix: "77", sell_deck: "premium" },
    Source { account: "bolt", agent: 1, tech_prefix: "", sell_deck: "" },
    Source { account: "cora", agent: 2, tech_prefix: "", sell_deck: "" },
    Source { account: "alpha", agent: 3, tech_prefix: "", sell_deck: "" },
];

#[derive(Debug)]
pub(super) struct Call {
    pub(super) source: Source,
    pub(super) caller: &'static str,
    pub(super) called: &'static str,
    pub(super) at: u64,
    pub(super) talk_ms: u64,
}

pub(super) struct Business {
    pub(super) decks: Vec<Deck>,
    pub(super) customers: Vec<Customer>,
    pub(super) dids: Vec<Did>,
}

/// A change of the configuration, and its time in hours from the start of March in UTC.
type Event = (u64, fn(&mut Business));

/// Several fall on different days for the accounts involved.
pub(super) const EVENTS: [Event; 7] = [
    (4 * 24 + 16, |it| it.dids.push(Did { number: "442071230009", owner: "cora", forward: "" })),
    (9 * 24 + 2, |it| it.dids[0].owner = "bolt"),
    (12 * 24 + 9, |it| it.customers[1].channels = 45),
    (17 * 24 + 23, |it| it.dids.retain(|did| did.number != "448001230001")),
    (21 * 24 + 3, |it| it.customers[0].fees[0].price = 2_499_000),
    (26 * 24 + 20, |it| it.customers[2].fees.retain(|fee| fee.per != "channel")),
    (31 * 24 + 1, |it| it.dids[1].owner = "acme"),
];

impl Business {
    /// `calls` scales the bundles, so that some run out in mid-month.
    pub(super) fn generate(random: &mut SeededRng, calls: u64) -> Self {
        let heads = [
            ("retail", "EUR", "", ("up", "nearest", 6)),
            ("special", "EUR", "retail", ("up", "up", 4)),
            ("premium", "EUR", "special", ("nearest", "nearest", 5)),
            ("dollars", "USD", "", ("down", "down", 3)),
            ("inbound", "EUR", "", ("up", "up", 2)),
            ("origination", "USD", "", ("up", "nearest", 6)),
            ("alpha", "EUR", "", ("up", "nearest", 6)),
            ("beta", "USD", "", ("nearest", "up", 4)),
            ("gamma", "EUR", "alpha", ("up", "down", 5)),
        ];
        let decks = heads.map(|(name, currency, base, rounding)| {
            let countries = PREFIXES.iter().take(if base.is_empty() { 4 } else { 1 });
            let mut rates: Vec<Rate> = countries.map(|prefix| Rate::generate(random, prefix, true)).collect();
            for at in 0..70 {
                let prefix = random.pick(&PREFIXES);
                let rate = Rate::generate(random, prefix, at % 8 == 0);
                if rates.iter().all(|other| other.key() != rate.key()) {
                    rates.push(rate);
                }
            }
            Deck { name, currency, base, rounding, rates }
        });
        let customers = [
            ("acme", "EUR", "Europe/Berlin", "special"),
            ("bolt", "USD", "America/New_York", "dollars"),
            ("cora", "USD", "Asia/Tokyo", "retail"),
        ];
        let customers = customers.map(|(name, currency, timezone, sell_deck)| {
            let fees = [("service", "account"), ("lines", "channel"), ("dids", "number"), ("toll-free", "number")];
            let fee = |(name, per)| Fee {
                name,
                per,
                price: (1 + random.below(900_000)).into(),
                toll_free: name == "toll-free",
            };
            let bundles = vec![
                Bundle { name: "uk-fixed", minutes: calls / 25, prefix: "44", except: "447" },
                Bundle { name: "america", minutes: calls * 9, prefix: "1", except: "1609" },
                Bundle { name: "france", minutes: calls / 40, prefix: "33", except: "331" },
            ];
            Customer { name, currency, timezone, sell_deck, channels: 30, fees: fees.map(fee).into(), bundles }
        });
        let dids = [
            ("442071230001", "acme", ""),
            ("442071230002", "cora", "33612345678"),
            ("442071230003", "acme", "12122349999"),
            ("448001230001", "acme", ""),
            ("448001230002", "bolt", ""),
            ("12012300001", "bolt", ""),
        ];
        let dids = dids.map(|(number, owner, forward)| Did { number, owner, forward });
        Self { decks: decks.into(), customers: customers.into(), dids: dids.into() }
    }

    pub(super) fn call(&self, random: &mut SeededRng, at: u64) -> Call {
        let source = random.pick(&SOURCES);
        let did = random.pick(&self.dids);
        let calls_did = source.account == "alpha" || did.owner != source.account && random.below(5) == 0;
        let called = if calls_did { did.number } else { random.pick(&CALLED) };
        let longest = random.pick(&[2_000, 70_000, 600_000]);
        Call { source, caller: random.pick(&CALLERS), called, at, talk_ms: random.below(longest) }
    }

    pub(super) fn toml(&self) -> String {
        let mut text = FIXED_TABLES.to_owned();
        for (table, zones) in [("zone", &ZONES[..]), ("state", &STATES[..])] {
            text.extend(
                zones.iter().map(|(name, list)| format!("[[{table}]]\nname = '{name}'\nprefixes = {list:?}\n")),
            );
        }
        text.extend(PORTED_NUMBERS.map(|(number, lrn)| format!("[[ported]]\nnumber = '+{number}'\nlrn = '+{lrn}'\n")));
        for Deck { name, currency, base, rounding: (seconds, amount, decimals), rates } in &self.decks {
            let _ = writeln!(text, "[[deck]]\nname = '{name}'\ncurrency = '{currency}'\ndecimals = {decimals}");
            let _ = writeln!(text, "round_seconds = '{seconds}'\nround_amount = '{amount}'");
            text.extend((!base.is_empty()).then(|| format!("base = '{base}'\n")));
            text.extend(rates.iter().map(Rate::toml));
        }
        text.extend(self.customers.iter().zip(1..).map(|(customer, host)| customer.toml(host)));
        for Did { number, owner, forward } in &self.dids {
            let to = if forward.is_empty() { format!("trunk:{owner}") } else { format!("number:+{forward}") };
            let _ = writeln!(text, "[[number]]\nnumber = '+{number}'\naccount = '{owner}'\nto = '{to}'");
        }
        text
    }
}

impl Customer {
    fn toml(&self, host: u8) -> String {
        let Self { name, currency, timezone, sell_deck, channels, .. } = self;
        let mut text = format!(
            "[[trunk]]\nname = '{name}'\naccount = '{name}'\ningress = {{ from = '192.0.2.{host}', plan = 'lcr' }}\n\
             egress = {{ gateways = ['192.0.2.{host}:5060'] }}\n\
             [[account]]\nname = '{name}'\ncurrency = '{currency}'\ntimezone = '{timezone}'\nplan = 'lcr'\n\
             sell_deck = '{sell_deck}'\ninbound_deck = 'inbound'\nchannels = {channels}\n"
        );
        for Fee { name, per, price, toll_free } in &self.fees {
            let _ = writeln!(text, "[[account.fee]]\nname = '{name}'\nper = '{per}'\namount = '{}'", decimal(*price));
            if *per == "number" {
                text += if *toll_free { "prefixes = ['44800']\n" } else { "except = ['44800']\n" };
            }
        }
        for Bundle { name, minutes, prefix, except } in &self.bundles {
            let _ = writeln!(text, "[[account.bundle]]\nname = '{name}'\nminutes = {minutes}");
            let _ = writeln!(text, "prefixes = ['{prefix}']\nexcept = ['{except}']");
        }
        text
    }
}

const FIXED_TABLES: &str = "
[[exchange]]
from = 'USD'
to = 'EUR'
rate = '0.9213'
[[exchange]]
from = 'USD'
to = 'EUR'
rate = '0.935'
since = '2026-03-15T00:00:00Z'
[[band]]
name = 'peak'
hours = 'Mon-Fri 08:00-18:00 Europe/Berlin'
[[band]]
name = 'lunch'
hours = 'Mon-Fri 12:00-14:00 Europe/Berlin'
[[band]]
name = 'weekend'
hours = 'Sat-Sun 00:00-24:00 America/New_York'
[[account]]
name = 'alpha'
currency = 'EUR'
[[account]]
name = 'beta'
currency = 'USD'
[[account]]
name = 'gamma'
currency = 'USD'
[[trunk]]
name = 'acme-premium'
account = 'acme'
ingress = { from = '192.0.2.1', tech_prefix = '77', plan = 'lcr', sell_deck = 'premium' }
[[trunk]]
name = 'alpha'
account = 'alpha'
ingress = { from = '192.0.2.4', buy_deck = 'origination' }
egress = { gateways = ['192.0.2.4:5060'], buy_deck = 'alpha', tech_prefix = '9900' }
[[trunk]]
name = 'beta'
account = 'beta'
egress = { gateways = ['192.0.2.5:5060'], buy_deck = 'beta' }
[[trunk]]
name = 'gamma'
account = 'gamma'
egress = { gateways = ['192.0.2.6:5060'], buy_deck = 'gamma' }
[[plan]]
name = 'lcr'
order = 'cost'
route = [{ prefix = '', trunks = ['alpha', 'beta', 'gamma'] }, { prefix = '49', origin = 'invalid', trunks = ['beta'] }]
";
