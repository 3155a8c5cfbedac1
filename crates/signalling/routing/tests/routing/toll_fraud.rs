//! Routing and fraud control together, in virtual time: thefts are cheap, and ordinary calls are left alone.

use crate::view_of;
use fraud::{AccountMonitor, IncidentAndHistoryStore, LegEvent, LegUsageMeter};
use primitives::clock::{Instant, Now, Wall};
use routing::{CallOrigin, Query, View};
use std::time::Duration;

/// The seconds between checks. It is the longest that a cluster normally takes to act.
const CHECK_INTERVAL_SECONDS: u64 = 3;
const SOMALIA: &str = "+252612300123";
const SATELLITE: &str = "+88216012345";

/// One account with the detectors' actions and no limits.
struct Office {
    view: View,
    meter: LegUsageMeter<u64>,
    monitor: AccountMonitor,
    store: IncidentAndHistoryStore,
    seconds: u64,
    calls: u64,
}

impl Office {
    /// `sell` and `buy` are the rates of the two decks, by prefix.
    fn new(country: &str, currency: &str, sell: &[(&str, &str)], buy: &[(&str, &str)]) -> Self {
        let deck = |name: &str, rates: &[(&str, &str)]| {
            let rates: Vec<_> =
                rates.iter().map(|(prefix, rate)| format!("{{ prefix = '{prefix}', rate = '{rate}' }}")).collect();
            format!("[[deck]]\nname = '{name}'\ncurrency = '{currency}'\nrate = [{}]\n", rates.join(", "))
        };
        let view = view_of(&format!(
            "plan = [{{ name = 'all', route = [{{ prefix = '', trunks = ['out'] }}] }}]\n\
             [[account]]\nname = 'a'\ncurrency = '{currency}'\nsell_deck = 'sell'\n\
             numbering.country = '{country}'\nfraud.actions = ['block', 'hangup']\n\
             [[trunk]]\nname = 'pbx'\naccount = 'a'\ningress = {{ from = ['192.0.2.1'], plan = 'all' }}\n\
             [[trunk]]\nname = 'out'\negress = {{ gateways = ['192.0.2.2:5060'], buy_deck = 'buy' }}\n{}{}",
            deck("sell", sell),
            deck("buy", buy)
        ));
        let (meter, monitor, store) = Default::default();
        Self { view, meter, monitor, store, seconds: 0, calls: 0 }
    }

    const fn now(&self) -> Now {
        Now {
            mono: Instant::from_micros(self.seconds * 1_000_000),
            wall: Wall(1_795_258_800_000 + self.seconds * 1000),
        }
    }

    /// Places calls that are answered at once, unless routing rejects them.
    fn dial(&mut self, calls: u64, called: &str) -> bool {
        let (origin, now) = (CallOrigin::Trunk(self.view.trunk("pbx").expect("a trunk")), self.now());
        let query = Query { origin, called, caller: "", at: now.wall, seed: 1, explain: false, quality: None };
        let Ok(plan) = self.view.plan(&query) else { return false };
        let Some(leg) = self.view.fraud_leg(&plan.attempts[0].sale("a", now.wall)) else { return true };
        for call in self.calls..self.calls + calls {
            self.meter.observe(now.mono, (call, 1), LegEvent::Attempted(Box::new(leg.clone())));
            self.meter.observe(now.mono, (call, 1), LegEvent::Answered);
        }
        self.calls += calls;
        true
    }

    /// Runs until fraud control has ended all counted calls, or for an hour.
    fn run(mut self) -> Self {
        while self.meter.legs().next().is_some() && self.seconds < 3600 {
            self.seconds += CHECK_INTERVAL_SECONDS;
            let now = self.now();
            for activity in self.meter.report(now.mono) {
                self.monitor.add(now.mono, 1, activity);
            }
            for change in self.monitor.check(now, self.view.tables(), &self.store) {
                self.store.apply(&change);
            }
            self.view = self.view.with_blocks(self.store.blocks());
            let ended = self.meter.legs().filter(|(_, leg)| self.view.blocks().ends(self.view.tables(), leg));
            for call in ended.map(|(call, _)| call).collect::<Vec<_>>() {
                self.meter.observe(now.mono, (call, 1), LegEvent::Ended(Duration::from_secs(self.seconds)));
            }
        }
        self
    }
}

#[test]
fn theft_without_limits_costs_less_than_50_euros() {
    // The last figure is the rate in euro cents.
    for (currency, calls, number, rate, cents) in [
        ("EUR", 12, SOMALIA, "0.70", 70),
        ("EUR", 8, SATELLITE, "8", 800),
        ("EUR", 6, SATELLITE, "8", 800),
        ("GBP", 3, SOMALIA, "2", 240),
        ("SEK", 25, SOMALIA, "9", 85),
        ("JPY", 8, SOMALIA, "1400", 800),
        ("KWD", 9, SOMALIA, "0.15", 45),
    ] {
        let mut office = Office::new("SE", currency, &[(&number[1..4], rate)], &[]);
        assert!(office.dial(calls, number));
        let mut office = office.run();
        let lost = calls * cents * office.seconds / 60;
        assert!(lost < 5000 && !office.dial(1, number), "{calls} calls at {rate} {currency} cost {lost} cents");
    }
}

#[test]
fn incident_blocks_the_next_high_risk_destination_and_no_ordinary_one() {
    let mut office = Office::new("IE", "EUR", &[("3", "0.30"), ("252", "0.01")], &[("3", "0.01"), ("252", "0.70")]);
    assert!(office.dial(9, "+3531550123456"));
    let mut office = office.run();
    assert_eq!([SOMALIA, SATELLITE, "+3531550123457"].map(|number| office.dial(1, number)), [false; 3]);
    assert_eq!(["+35315501234", "+33123456789", "112"].map(|number| office.dial(1, number)), [true; 3]);
}

#[test]
fn risk_follows_the_cost_and_the_type_of_a_number() {
    for (currency, number, prefix, cost, incidents) in [
        ("EUR", "+41791234567", "41", "0.05", 0),
        ("EUR", "+41791234567", "41", "0.25", 1),
        ("EUR", "+41781234567", "41", "0.05", 1),
        ("JPY", "+41791234567", "41", "9", 0),
        ("EUR", "+448451234567", "44", "0.05", 0),
        ("EUR", "+448451234567", "44", "0.50", 1),
        ("EUR", "+448701234567", "44870", "0.05", 0),
        ("EUR", "+448701234567", "44", "0.05", 1),
    ] {
        let mut office = Office::new("GB", currency, &[("4", "99"), ("4178", "8")], &[(prefix, cost)]);
        assert!(office.dial(9, number));
        assert_eq!(office.run().store.incidents.len(), incidents, "{number} at {cost} {currency} for {prefix}");
    }
}

#[test]
fn example_numbers_of_every_country_open_no_incident_when_called_from_there() {
    let examples = include_str!("../../../../config/schema/src/country/examples.txt");
    assert_eq!(examples.lines().skip(1).count(), schema::country::Country::all().count());
    for (country, numbers) in examples.lines().skip(1).filter_map(|line| line.split_once(' ')) {
        let rates = [(&numbers[1..2], "5")];
        let mut office = Office::new(country, "EUR", &rates, &rates);
        assert!(numbers.split(' ').all(|number| office.dial(20, number)), "{country}");
        assert!(office.run().store.incidents.is_empty(), "{country} {numbers}");
    }
}
