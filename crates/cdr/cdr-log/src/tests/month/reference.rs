//! The reference model: the rules of `docs/reference/tables.md` and `docs/billing/fees.md` in integer arithmetic. It
//! uses no code of the product and no library, not even for time zones. Amounts are in units of 10^-6.

use super::business::{Business, Call, Customer, Deck, Fee, MID_MARCH, PORTED_NUMBERS, Rate, STATES, VENDORS, ZONES};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const HOUR: u64 = 3_600_000;
pub(super) const DAY: u64 = 24 * HOUR;
/// 1 March 2026, in days since 1970.
pub(super) const MARCH: u64 = 20_513;
/// The first days of February to May.
const MONTH_STARTS: [u64; 4] = [MARCH - 28, MARCH, MARCH + 31, MARCH + 61];
/// The unit of exchange rates.
const EXCHANGE_RATE_UNIT: i128 = 10_000_000_000;

/// The cases that the month must contain for the comparison to mean something.
const REQUIRED_FEATURES: &str = "caller forwarder called vendor ingress_vendor eea france berlin invalid interstate intrastate \
    indeterminate peak lunch weekend surcharge first_rate base premium ported toll-free rejected refund partial-bundle";

/// Milliseconds since 1970 on the clocks of a time zone. Summer time begins in March in two of them.
fn local(zone: &str, at: u64) -> u64 {
    match zone {
        "Europe/Berlin" => at + if at < (MARCH + 28) * DAY + HOUR { HOUR } else { 2 * HOUR },
        "America/New_York" => at - if at < (MARCH + 7) * DAY + 7 * HOUR { 5 * HOUR } else { 4 * HOUR },
        "Asia/Tokyo" => at + 9 * HOUR,
        other => panic!("unknown time zone {other}"),
    }
}

/// The first day of a day's month, and that of the next month.
fn month(day: u64) -> (u64, u64) {
    MONTH_STARTS.windows(2).find(|pair| day < pair[1]).map(|pair| (pair[0], pair[1])).expect("February to April")
}

fn divide(value: i128, by: i128, direction: &str) -> i128 {
    match direction {
        "up" => (value + by - 1) / by,
        "down" => value / by,
        _ => (2 * value.abs() + by) / (2 * by) * value.signum(),
    }
}

fn exchange(from: &str, to: &str, at: u64) -> i128 {
    let euros = |currency: &str| match currency {
        "USD" if at < MID_MARCH => 9_213,
        "USD" => 9_350,
        _ => 10_000,
    };
    divide(euros(from) * EXCHANGE_RATE_UNIT, euros(to), "nearest")
}

fn lrn(number: &str) -> &str {
    PORTED_NUMBERS.iter().find(|(ported, _)| *ported == number).map_or(number, |(_, lrn)| lrn)
}

/// The sets that contain a number, the most specific first.
fn sets_of(sets: &[(&'static str, &[&str])], number: &str) -> Vec<&'static str> {
    let rank = |(name, prefixes): &(&'static str, &[&str])| {
        let longest = prefixes.iter().filter(|prefix| number.starts_with(**prefix)).map(|prefix| prefix.len()).max()?;
        Some((Reverse(longest), prefixes.len(), *name))
    };
    sets.iter().filter_map(rank).collect::<BTreeSet<_>>().into_iter().map(|(.., name)| name).collect()
}

/// The origins, jurisdictions and bands that match a call to `number`, each in order of preference.
fn qualifiers(call: &Call, number: &str) -> [Vec<&'static str>; 3] {
    let caller = call.caller.strip_prefix('+');
    let origins = caller.map_or(vec!["invalid"], |caller| sets_of(&ZONES, caller));
    let state = |number: &str| sets_of(&STATES, number).first().copied();
    let jurisdictions = match (caller.and_then(state), state(number)) {
        (Some(from), Some(to)) if from == to => vec!["intrastate"],
        (Some(_), Some(_)) => vec!["interstate"],
        _ => vec!["indeterminate", "intrastate"],
    };
    // 1 January 1970 was a Thursday.
    let clock = |zone| ((local(zone, call.at) / DAY + 3) % 7, local(zone, call.at) % DAY / HOUR);
    let (weekday, hour) = clock("Europe/Berlin");
    let (weekday_in_america, _) = clock("America/New_York");
    let bands = [
        ("lunch", weekday < 5 && (12..14).contains(&hour)),
        ("weekend", weekday_in_america >= 5),
        ("peak", weekday < 5 && (8..18).contains(&hour)),
    ];
    let bands = bands.into_iter().filter_map(|(band, applies)| applies.then_some(band)).collect();
    [origins, jurisdictions, bands].map(|names| [names, vec![""]].concat())
}

/// The rate that a deck has for a call, with its surcharge.
struct Quote<'b> {
    deck: &'b Deck,
    rate: &'b Rate,
    is_from_base: bool,
    surcharge: Option<&'b Rate>,
}

impl<'b> Quote<'b> {
    /// `None` if the destination is blocked.
    fn of(business: &'b Business, deck: &str, call: &Call, number: &str) -> Option<Self> {
        let named = |name: &str| business.decks.iter().find(|deck| deck.name == name);
        let decks: Vec<&Deck> = std::iter::successors(named(deck), |deck| named(deck.base)).collect();
        let (number, [origins, jurisdictions, bands]) = (lrn(number), qualifiers(call, lrn(number)));
        let best = |surcharge: bool| {
            let rates =
                decks.iter().enumerate().flat_map(|(level, deck)| deck.rates.iter().map(move |rate| (level, rate)));
            let ranked = rates.filter_map(|(level, rate)| {
                let place = |names: &[&str], name: &str| names.iter().position(|known| *known == name);
                let places = (
                    place(&origins, rate.origin)?,
                    place(&jurisdictions, rate.jurisdiction)?,
                    place(&bands, rate.band)?,
                );
                let applies = rate.surcharge == surcharge && number.starts_with(rate.prefix) && rate.from <= call.at;
                applies.then_some(((Reverse(rate.prefix.len()), level, places, Reverse(rate.from)), (level, rate)))
            });
            ranked.min_by_key(|(rank, _)| *rank).map(|(_, found)| found)
        };
        let (level, rate) = best(false).expect("every deck has every country");
        let surcharge = best(true).map(|(_, rate)| rate);
        (!rate.closed).then_some(Self { deck: decks[0], rate, is_from_base: level > 0, surcharge })
    }

    /// The billed seconds and the amount.
    fn bill(&self, duration_ms: u64) -> (u64, i128) {
        let (round_seconds, round_amount, decimals) = self.deck.rounding;
        let seconds = divide(duration_ms.into(), 1_000, round_seconds);
        if seconds == 0 {
            return (0, 0);
        }
        let (initial, next) = self.rate.increments;
        let mut billed = initial;
        while i128::from(billed) < seconds {
            billed += next;
        }
        let (more, more_fee) = self.surcharge.map_or((0, 0), |extra| (extra.rate, extra.connect_fee));
        let first = (self.rate.first_rate.unwrap_or(self.rate.rate) + more) * i128::from(initial);
        let rest = (self.rate.rate + more) * i128::from(billed - initial);
        let sixtieths = (first + rest + (self.rate.connect_fee + more_fee) * 60) * 10;
        let step = 10_i128.pow(6 - decimals);
        (billed, divide(sixtieths, 60 * step, round_amount) * step)
    }
}

/// One charge in a CDR, in the currency of its deck.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ExpectedCharge {
    pub(super) role: String,
    pub(super) account: String,
    pub(super) seconds: u64,
    pub(super) amount: i128,
}

/// A party to a call: its role, account and deck, and the number that it is rated for.
type Party = (&'static str, &'static str, &'static str, &'static str);

/// The parties other than the terminating vendor, and the outside number that the call goes to, if any.
fn parties(business: &Business, call: &Call) -> (Vec<Party>, Option<&'static str>) {
    let sell_deck = |account| customer(business, account).expect("a customer").sell_deck;
    let mut parties = vec![match (call.source.account, call.source.sell_deck) {
        ("alpha", _) => ("ingress_vendor", "alpha", "origination", call.called),
        (account, "") => ("caller", account, sell_deck(account), call.called),
        (account, deck) => ("caller", account, deck, call.called),
    }];
    let Some(did) = business.dids.iter().find(|did| did.number == call.called) else {
        return (parties, Some(call.called));
    };
    parties.push(("called", did.owner, "inbound", did.number));
    let forward = Some(did.forward).filter(|number| !number.is_empty());
    parties.extend(forward.map(|number| ("forwarder", did.owner, sell_deck(did.owner), number)));
    (parties, forward)
}

fn customer<'b>(business: &'b Business, name: &str) -> Option<&'b Customer> {
    business.customers.iter().find(|customer| customer.name == name)
}

/// The vendors that least-cost routing may choose: those with the lowest price for three minutes.
fn cheapest(business: &Business, call: &Call, number: &str) -> Vec<&'static str> {
    let route = if number.starts_with("49") && !call.caller.starts_with('+') { &["beta"][..] } else { &VENDORS[..] };
    let cost = |vendor: &&'static str| {
        let quote = Quote::of(business, vendor, call, number)?;
        Some((quote.bill(180_000).1 * exchange(quote.deck.currency, "EUR", call.at) / EXCHANGE_RATE_UNIT, *vendor))
    };
    let costs: Vec<_> = route.iter().filter_map(cost).collect();
    let lowest = costs.iter().map(|(cost, _)| *cost).min().unwrap_or(0);
    // The switch compares in the currency of the sell deck, which can round differently.
    costs.into_iter().filter(|(cost, _)| *cost <= lowest + 1).map(|(_, vendor)| vendor).collect()
}

/// The expected state of the ledger.
#[derive(Default)]
pub(super) struct ExpectedLedger {
    pub(super) balances: BTreeMap<String, i128>,
    /// The fees and bundle credits by account, day and name.
    pub(super) entries: BTreeMap<(String, u64, String), i128>,
    /// For each account, the month that is paid, and the units by fee and price.
    rented: BTreeMap<&'static str, (u64, Rented)>,
    /// The seconds and amounts by account, bundle and day.
    usage: BTreeMap<(&'static str, &'static str, u64), (u64, i128)>,
    features: BTreeSet<&'static str>,
}

type Rented = BTreeMap<(&'static str, i128), i128>;

impl ExpectedLedger {
    pub(super) fn pay(&mut self, account: &str, amount: i128) {
        *self.balances.entry(account.to_owned()).or_default() += amount;
    }

    fn enter(&mut self, account: &str, day: u64, name: &str, amount: i128) {
        self.pay(account, amount);
        *self.entries.entry((account.to_owned(), day, name.to_owned())).or_default() += amount;
        self.entries.retain(|_, sum| *sum != 0);
    }

    /// Charges a call and returns the charges that its CDR must have. `answer` is what was observed of an answered
    /// call: the account that took it, its duration and its end.
    pub(super) fn charge_call(
        &mut self,
        business: &Business,
        call: &Call,
        answer: Option<(&str, u64, u64)>,
    ) -> BTreeSet<ExpectedCharge> {
        let (mut parties, outside) = parties(business, call);
        let vendors = outside.map(|number| cheapest(business, call, number));
        let is_blocked = parties.iter().any(|(_, _, deck, number)| Quote::of(business, deck, call, number).is_none());
        let is_rejected = is_blocked || vendors.as_ref().is_some_and(Vec::is_empty);
        assert_eq!(answer.is_none(), is_rejected, "{call:?}");
        let Some((taker, duration_ms, ended)) = answer else {
            self.features.insert("rejected");
            return BTreeSet::new();
        };
        if let Some((number, vendors)) = outside.zip(vendors) {
            let vendor = vendors.iter().find(|vendor| **vendor == taker);
            let vendor = vendor.unwrap_or_else(|| panic!("{call:?} went to {taker}, but the cheapest is {vendors:?}"));
            parties.push(("vendor", vendor, vendor, number));
        }
        let charge = |(role, account, deck, number): Party| {
            let quote = Quote::of(business, deck, call, number).expect("not blocked");
            let (seconds, amount) = quote.bill(duration_ms);
            self.note_features(role, number, &quote);
            let payer = customer(business, account);
            let currency = payer.map_or(if account == "alpha" { "EUR" } else { "USD" }, |payer| payer.currency);
            let cost = divide(amount * exchange(quote.deck.currency, currency, call.at), EXCHANGE_RATE_UNIT, "up");
            self.pay(&payer.map_or(format!("vendor:{account}"), |_| account.to_owned()), -cost);
            if let Some(payer) = payer
                && role != "called"
                && cost > 0
            {
                let number = if number.starts_with(quote.rate.prefix) { number } else { quote.rate.prefix };
                let mut bundles = payer.bundles.iter();
                if let Some(bundle) = bundles.find(|it| number.starts_with(it.prefix) && !number.starts_with(it.except))
                {
                    let sum = self.usage.entry((account, bundle.name, local(payer.timezone, ended) / DAY)).or_default();
                    *sum = (sum.0 + seconds, sum.1 + cost);
                }
            }
            ExpectedCharge { role: role.to_owned(), account: account.to_owned(), seconds, amount }
        };
        parties.into_iter().map(charge).collect()
    }

    fn note_features(&mut self, role: &'static str, number: &str, quote: &Quote<'_>) {
        let rate = quote.rate;
        self.features.extend([role, rate.origin, rate.jurisdiction, rate.band, quote.deck.name]);
        let cases = [
            ("surcharge", quote.surcharge.is_some()),
            ("first_rate", rate.first_rate.is_some()),
            ("base", quote.is_from_base),
            ("ported", lrn(number) != number),
            ("toll-free", rate.prefix == "44800"),
        ];
        self.features.extend(cases.into_iter().filter_map(|(name, applies)| applies.then_some(name)));
    }

    pub(super) fn unused_features(&self) -> Vec<&'static str> {
        REQUIRED_FEATURES.split(' ').filter(|feature| !self.features.contains(feature)).collect()
    }

    /// Charges a month that has begun, and then what has changed for the rest of the month.
    pub(super) fn charge_fees(&mut self, business: &Business, now: u64) {
        for customer in &business.customers {
            let units = |fee: &Fee| match fee.per {
                "account" => 1,
                "channel" => customer.channels.into(),
                _ => {
                    let own = business.dids.iter().filter(|did| did.owner == customer.name);
                    own.filter(|did| did.number.starts_with("44800") == fee.toll_free).count() as i128
                }
            };
            let wanted: Rented = customer.fees.iter().map(|fee| ((fee.name, fee.price * 10), units(fee))).collect();
            let day = local(customer.timezone, now) / DAY;
            let (first, next) = month(day);
            let (paid, held) = self.rented.insert(customer.name, (first, wanted.clone())).unwrap_or_default();
            for (&(name, price), units) in held.iter().filter(|_| paid < first) {
                self.enter(customer.name, first, name, -price * units);
            }
            for key @ &(name, price) in held.keys().chain(wanted.keys()).collect::<BTreeSet<_>>() {
                let more = wanted.get(key).unwrap_or(&0) - held.get(key).unwrap_or(&0);
                if more != 0 {
                    self.features.extend((more < 0).then_some("refund"));
                    let amount = divide(price * more * i128::from(next - day), (next - first).into(), "nearest");
                    self.enter(customer.name, day, name, -amount);
                }
            }
        }
    }

    /// Credits the bundles, once all calls are known.
    pub(super) fn credit_bundles(&mut self, business: &Business) {
        let mut used = BTreeMap::<_, u64>::new();
        for ((account, name, day), (seconds, cost)) in std::mem::take(&mut self.usage) {
            let bundles = &customer(business, account).expect("a customer").bundles;
            let included = bundles.iter().find(|bundle| bundle.name == name).expect("a bundle").minutes * 60;
            let before = used.entry((account, name, month(day))).or_default();
            let covered = included.saturating_sub(*before).min(seconds);
            *before += seconds;
            self.features.extend((0 < covered && covered < seconds).then_some("partial-bundle"));
            self.enter(account, day, name, divide(cost * i128::from(covered), seconds.into(), "nearest"));
        }
    }
}
