//! A generated December of ordinary traffic blocks no account, and a theft after it is still stopped.

use crate::world::{DAY, HOUR, World};

const BLOCK_ACTIONS: &str = "actions = ['block', 'hangup']";
/// Christmas Eve to Boxing Day, and New Year's Eve and Day, in days since 30 November.
const HOLIDAYS: [u64; 5] = [24, 25, 26, 31, 32];
const SIMULATED_DAYS: u64 = 33;

/// A kind of customer.
struct Customer {
    name: &'static str,
    /// The documented `tolerance` for its size.
    tolerance: u32,
    /// The number of concurrent premium calls at which a theft must be blocked.
    stolen: u64,
    /// Calls per hour when busy, and the busy hours.
    rate: u64,
    hours: (u64, u64),
    /// The rate at other hours, at weekends and on holidays, in percent.
    off_hours: u64,
    weekend: u64,
    holiday: u64,
    /// The prefixes that it calls, with their shares per thousand. The rest of its calls is domestic.
    abroad: &'static [(&'static str, u64)],
    /// The mean talk time in seconds, and the answered calls in percent.
    talk: u64,
    answered: u64,
    /// Whether it dials numbers in sequence.
    is_dialler: bool,
}

const OFFICE: Customer = Customer {
    name: "office",
    tolerance: 1,
    stolen: 15,
    rate: 60,
    hours: (8, 18),
    off_hours: 2,
    weekend: 5,
    holiday: 2,
    abroad: &[("49", 80), ("1", 40), ("216", 10), ("882", 1), ("449", 2)],
    talk: 180,
    answered: 75,
    is_dialler: false,
};

const DIASPORA: &[(&str, u64)] = &[("91", 200), ("252", 60), ("53", 30), ("251", 60), ("232", 10), ("449", 3)];

const CUSTOMERS: [Customer; 8] = [
    OFFICE,
    Customer { name: "exporter", abroad: &[("216", 120), ("251", 60), ("2", 30), ("882", 5)], ..OFFICE },
    Customer { name: "hotel", rate: 15, hours: (7, 23), off_hours: 20, weekend: 130, holiday: 300, ..OFFICE },
    Customer { name: "dialler", rate: 900, talk: 25, answered: 30, is_dialler: true, abroad: &[], ..OFFICE },
    Customer { name: "survey", rate: 400, talk: 12, is_dialler: true, abroad: &[("49", 600), ("91", 400)], ..OFFICE },
    Customer {
        name: "family",
        rate: 1,
        hours: (16, 23),
        weekend: 200,
        holiday: 500,
        abroad: DIASPORA,
        talk: 900,
        ..OFFICE
    },
    Customer {
        name: "call-shop",
        rate: 25,
        hours: (9, 22),
        weekend: 150,
        holiday: 300,
        abroad: DIASPORA,
        talk: 360,
        ..OFFICE
    },
    Customer {
        name: "reseller",
        tolerance: 5,
        // The tolerance also multiplies what the history allows, which includes the holidays.
        stolen: 160,
        rate: 400,
        hours: (8, 23),
        off_hours: 10,
        weekend: 130,
        holiday: 350,
        abroad: DIASPORA,
        talk: 300,
        ..OFFICE
    },
];

struct Random(u64);

impl Random {
    const fn below(&mut self, limit: u64) -> u64 {
        primitives::splitmix::next(&mut self.0) % limit
    }

    fn exponential(&mut self, mean: f64) -> f64 {
        -mean * ((self.below(1 << 30) + 1) as f64 / f64::from(1 << 30)).ln()
    }
}

impl Customer {
    /// Calls per minute at this time.
    fn intensity(&self, time: u64) -> f64 {
        let (day, hour) = (time / DAY, time % DAY / HOUR);
        let is_holiday = HOLIDAYS.contains(&day);
        let by_day = if is_holiday { self.holiday } else { [100, self.weekend][usize::from(day % 7 >= 5)] };
        // People who call on holidays also call just after midnight at New Year.
        let is_busy = (self.hours.0..self.hours.1).contains(&hour) || (day, hour) == (32, 0);
        (self.rate * by_day * if is_busy { 100 } else { self.off_hours }) as f64 / 600_000.0
    }

    /// Places one minute's calls, as a Poisson process.
    fn place_calls(&self, world: &mut World, random: &mut Random) {
        let mut left = self.intensity(world.time) - random.exponential(1.0);
        while left > 0.0 {
            left -= random.exponential(1.0);
            let mut share = random.below(1000);
            let mut is_chosen = |weight: u64| share.checked_sub(weight).map(|rest| share = rest).is_none();
            let prefix = self.abroad.iter().find(|(_, weight)| is_chosen(*weight)).map_or("442", |(prefix, _)| prefix);
            let subscriber = 100_000_000 + if self.is_dialler { world.calls } else { random.below(900_000_000) };
            let talk = (random.exponential(self.talk as f64) as u64 + 1).min(2 * HOUR);
            let is_answered = random.below(100) < self.answered;
            world.call(self.name, &format!("{prefix}{subscriber}"), if is_answered { talk } else { 0 });
        }
    }
}

/// Runs the month for new accounts, and returns the numbers of all calls and of high-risk calls.
fn month(seed: u64) -> (u64, u64) {
    let settings =
        CUSTOMERS.map(|customer| (customer.name, format!("{BLOCK_ACTIONS}\ntolerance = {}", customer.tolerance)));
    let mut world = World::new(&settings.each_ref().map(|(name, fraud)| (*name, fraud.as_str())));
    let mut random = Random(seed);
    while world.time < SIMULATED_DAYS * DAY + 3 * HOUR {
        CUSTOMERS.iter().for_each(|customer| customer.place_calls(&mut world, &mut random));
        world.step(60);
        assert!(world.store.incidents.is_empty(), "seed {seed}, day {}: {:?}", world.time / DAY, world.store.incidents);
    }
    let counts = (world.calls, world.counted);
    for customer in &CUSTOMERS {
        let name = customer.name;
        (0..customer.stolen).for_each(|_| world.call(name, "8781000000000", HOUR));
        world.step(1);
        assert!(world.is_blocked(name, "8781000000000"), "seed {seed}: a theft from {name} goes unnoticed");
    }
    counts
}

#[test]
fn ordinary_month_blocks_no_account() {
    let (calls, high_risk) = month(1);
    assert!(calls > 400_000 && high_risk > 20_000, "{calls} calls, {high_risk} of them high-risk");
}

#[test]
#[ignore = "the full trial: ten months"]
fn ten_ordinary_months_block_no_account() {
    let (calls, high_risk) = (1..=10).map(month).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{} account-months, {calls} calls, {high_risk} of them high-risk: no incident", 10 * CUSTOMERS.len());
}
