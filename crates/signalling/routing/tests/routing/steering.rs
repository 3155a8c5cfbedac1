//! Health, shares, commitments and manual overrides, one at a time.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use crate::view_of;
use primitives::clock::Wall;
use routing::health::{AttemptObservation, AttemptOutcome, CallTimes};
use routing::volumes::MonthlyTrunkVolume;
use routing::{CallOrigin, CarrierRuntimeState, PlannedAttempts, Query, Refusal, View};
use schema::Prefix;

const GHANA: &str = "+233241234567";
const BRITAIN: &str = "+442079460000";
const DAY_MS: u64 = 24 * 3_600_000;
const CALL_INTERVAL_MS: u64 = 2_000;
const GENUINE_ANSWER: CallTimes = CallTimes { answer_ms: 9_000, ringing_ms: 6_000, talk_ms: 120_000 };
const FALSE_ANSWER: CallTimes = CallTimes { answer_ms: 300, ringing_ms: 0, talk_ms: 3_000 };

struct Switch {
    view: View,
    quality: CarrierRuntimeState,
    now: Wall,
}

impl Switch {
    /// `route` and `beta` are further keys of the route and of beta's egress.
    fn new(route: &str, beta: &str) -> Self {
        let trunks = if route.contains("trunks") { "" } else { "trunks = ['alpha', 'beta']" };
        let view = view_of(&format!(
            "trunk = [
                {{ name = 'acme', ingress = {{ from = ['192.0.2.1'], plan = 'all' }} }},
                {{ name = 'dialler', ingress = {{ from = ['192.0.2.2'], plan = 'all' }} }},
                {{ name = 'alpha', egress = {{ gateways = ['192.0.2.3'] }} }},
                {{ name = 'beta', egress = {{ {beta} gateways = ['192.0.2.4'] }} }},
            ]\n[[plan]]\nname = 'all'\n[[plan.route]]\nprefix = ''\n{route}\n{trunks}"
        ));
        Self { view, quality: CarrierRuntimeState::default(), now: Wall(10 * DAY_MS) }
    }

    fn plan(&self, customer: &str, called: &str, explain: bool) -> Result<PlannedAttempts, Refusal> {
        let (origin, at) = (CallOrigin::Trunk(self.view.trunk(customer).unwrap()), self.now);
        self.view.plan(&Query { origin, called, caller: "", at, seed: at.0, explain, quality: Some(&self.quality) })
    }

    /// Places 100 calls, and returns how many alpha got. `answers` is the behaviour of alpha and beta.
    fn calls(&mut self, from: &str, called: &str, answers: [Option<CallTimes>; 2]) -> usize {
        let mut alpha_calls = 0;
        for _ in 0..100 {
            self.now.0 += CALL_INTERVAL_MS;
            let attempt = self.plan(from, called, false).unwrap().attempts.remove(0);
            let trunk = &attempt.target.trunk().unwrap().name;
            let answer = answers[usize::from(**trunk == *"beta")];
            let pdd_ms = answer.map(|it| it.answer_ms - it.ringing_ms);
            let completed = AttemptOutcome::Completed { is_answered: answer.is_some(), pdd_ms };
            for outcome in [completed].into_iter().chain(answer.map(AttemptOutcome::Ended)) {
                let observation = AttemptObservation {
                    id: self.now.0,
                    trunk: trunk.clone(),
                    destination: routing::quality::destination(Prefix::EMPTY, called),
                    number: Prefix::leading(called),
                    customer: CallOrigin::Trunk(self.view.trunk(from).unwrap()).customer(),
                    choice: attempt.route_choice.clone(),
                    outcome,
                };
                self.quality.health.observe(self.now, &observation);
            }
            alpha_calls += usize::from(**trunk == *"alpha");
        }
        alpha_calls
    }

    fn explanation(&self) -> String {
        format!("{:?}", self.plan("acme", GHANA, true).unwrap().candidates)
    }
}

#[test]
fn faulty_vendor_loses_one_destination_keeps_a_trickle_and_returns() {
    let timed = CallTimes { talk_ms: 4_000, ..GENUINE_ANSWER };
    let [short, slow] =
        [CallTimes { talk_ms: 50_000, ..GENUINE_ANSWER }, CallTimes { answer_ms: 20_000, ..GENUINE_ANSWER }];
    for (route, alpha, reason) in [
        ("health = true", None, "fails calls"),
        ("health = true", Some(FALSE_ANSWER), "false answers"),
        ("health = true", Some(timed), "false answers"),
        ("min_acd_seconds = 100", Some(short), "ACD of 50 s"),
        ("max_pdd_seconds = 8", Some(slow), "PDD of 14.0 s"),
    ] {
        let mut switch = Switch::new(route, "");
        // The vendor works for another country, or it would lose that too.
        assert_eq!(switch.calls("acme", BRITAIN, [Some(GENUINE_ANSWER); 2]), 100);
        assert!(switch.calls("acme", GHANA, [alpha, Some(GENUINE_ANSWER)]) < 30, "{reason}");
        switch.calls("acme", GHANA, [alpha, Some(GENUINE_ANSWER)]);
        assert!(switch.explanation().contains(reason), "{}", switch.explanation());
        assert!(
            (1..25)
                .contains(&(0..3).map(|_| switch.calls("acme", GHANA, [alpha, Some(GENUINE_ANSWER)])).sum::<usize>()),
            "{reason}"
        );
        assert_eq!(switch.plan("acme", GHANA, false).unwrap().attempts.len(), 2);
        assert_eq!(switch.calls("acme", BRITAIN, [Some(GENUINE_ANSWER); 2]), 100);
        assert!((0..12).any(|_| switch.calls("acme", GHANA, [Some(GENUINE_ANSWER); 2]) == 100), "{reason}");
    }
}

/// The volume on the eleventh day of a month.
fn volume(minutes: u64, day_minutes: u64) -> MonthlyTrunkVolume {
    let day = Wall(10 * DAY_MS)..Wall(11 * DAY_MS);
    MonthlyTrunkVolume { month: Wall(0)..Wall(30 * DAY_MS), minutes, day, day_minutes }
}

fn trunk_order(plan: Result<PlannedAttempts, Refusal>) -> String {
    match plan {
        Ok(plan) => Vec::from_iter(plan.attempts.iter().map(|it| &*it.target.trunk().unwrap().name)).join(" "),
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn demotion_survives_a_restart_and_a_damaged_file_changes_nothing() {
    let mut switch = Switch::new("health = true", "");
    for _ in 0..2 {
        switch.calls("acme", GHANA, [None, Some(GENUINE_ANSWER)]);
    }
    let saved = switch.quality.health.save();
    assert!(!String::from_utf8_lossy(&saved).contains(&GHANA[1..]), "it has no subscriber's number");
    switch.quality = CarrierRuntimeState::default();
    assert!(!switch.quality.health.restore(&saved[..saved.len() / 2]));
    assert!(!switch.explanation().contains("tried last"));
    assert!(switch.quality.health.restore(&saved));
    assert!(switch.explanation().contains("alpha: tried last"), "{}", switch.explanation());
}

#[test]
fn trunk_is_skipped_at_its_daily_cap_until_the_day_ends() {
    let mut switch = Switch::new("", "daily_cap_minutes = 100,");
    for (day_minutes, order) in [(99, "alpha beta"), (100, "alpha")] {
        switch.quality.volumes.replace(vec![("beta".into(), volume(500, day_minutes))]);
        assert_eq!(trunk_order(switch.plan("acme", GHANA, false)), order);
    }
    switch.now.0 += DAY_MS;
    assert_eq!(trunk_order(switch.plan("acme", GHANA, false)), "alpha beta");
}

/// Beta costs a little more than alpha in Britain, much more in Germany, and more than acme pays in Ghana. Only alpha
/// has a rate for France, and neither for Cuba.
fn priced_switch(kind: &str, order: &str, beta: &str) -> Switch {
    let view = view_of(&format!(
        "account = [{{ name = 'acme', currency = 'USD', sell_deck = 'sell' }}, {{ name = 'vendor', kind = '{kind}', currency = 'USD' }}]
        deck = [
            {{ name = 'sell', currency = 'USD', rate = [{{ prefix = '2', rate = '0.5' }}, {{ prefix = '3', rate = '0.5' }}, {{ prefix = '4', rate = '0.5' }}] }},
            {{ name = 'a', currency = 'USD', rate = [{{ prefix = '233', rate = '0.1' }}, {{ prefix = '33', rate = '0.1' }}, {{ prefix = '4', rate = '0.1' }}] }},
            {{ name = 'b', currency = 'USD', rate = [{{ prefix = '233', rate = '0.6' }}, {{ prefix = '44', rate = '0.101' }}, {{ prefix = '49', rate = '0.3' }}] }},
        ]
        trunk = [
            {{ name = 'acme', account = 'acme', ingress = {{ from = ['192.0.2.1'], plan = 'all' }} }},
            {{ name = 'alpha', account = 'vendor', egress = {{ gateways = ['192.0.2.3'], buy_deck = 'a' }} }},
            {{ name = 'beta', account = 'vendor', egress = {{ {beta} gateways = ['192.0.2.4'], buy_deck = 'b' }} }},
        ]
        screen = [{{ name = 'lengths', length = [
            {{ prefix = '44', min_digits = 12, max_digits = 12 }},
            {{ prefix = '44800', min_digits = 11, max_digits = 12 }},
        ] }}]
        plan = [{{ name = 'all', order = '{order}', route = [{{ prefix = '', trunks = ['alpha', 'beta'] }}] }}]"
    ));
    Switch { view, quality: CarrierRuntimeState::default(), now: Wall(10 * DAY_MS) }
}

#[test]
fn carrier_without_a_rate_is_skipped_except_for_emergency_calls() {
    for order in ["cost", "priority"] {
        let carriers = priced_switch("carrier", order, "");
        assert_eq!(trunk_order(carriers.plan("acme", "+33123456789", false)), "alpha");
        assert_eq!(trunk_order(carriers.plan("acme", "+5351234567", false)), "no vendor has a rate for the number");
        assert_eq!(trunk_order(carriers.plan("acme", "112", false)), "alpha beta");
        assert_eq!(trunk_order(priced_switch("business", order, "").plan("acme", "+33123456789", false)), "alpha beta");
    }
}

#[test]
fn commitment_draws_the_cheapest_destinations_first_and_a_loss_only_if_allowed() {
    let first_trunks = |keys: &str, minutes: u64| {
        let switch = priced_switch("carrier", "cost", &format!("commitment_minutes = 3000, {keys}"));
        switch.quality.volumes.replace(vec![("beta".into(), volume(minutes, 0))]);
        [BRITAIN, "+4930123456", GHANA]
            .map(|called| trunk_order(switch.plan("acme", called, false)).starts_with("beta"))
    };
    assert_eq!(first_trunks("", 1_200), [false, false, false]);
    assert_eq!(first_trunks("", 1_090), [true, false, false]);
    assert_eq!(first_trunks("", 0), [true, true, false]);
    assert_eq!(first_trunks("commitment_at_loss = true,", 0), [true, true, true]);
}

#[test]
fn number_of_an_invalid_length_is_rejected_by_its_longest_prefix() {
    let switch = priced_switch("carrier", "cost", "");
    for (called, is_valid) in
        [(BRITAIN, true), ("+44207946000", false), ("+4420794600001", false), ("+44800123456", true), (GHANA, true)]
    {
        let refusal = switch.plan("acme", called, false).err();
        assert_eq!(refusal, (!is_valid).then_some(Refusal::InvalidNumber), "{called}");
    }
}

#[test]
fn plan_without_health_never_learns() {
    assert_eq!(Switch::new("", "").calls("acme", GHANA, [None, Some(GENUINE_ANSWER)]), 100);
}

#[test]
fn bad_numbers_or_short_calls_of_one_customer_move_no_other() {
    for traffic in [None, Some(FALSE_ANSWER)] {
        let mut switch = Switch::new("min_asr = 30\nmin_acd_seconds = 60", "");
        for _ in 0..5 {
            switch.calls("dialler", GHANA, [traffic; 2]);
            assert_eq!(switch.calls("acme", GHANA, [Some(GENUINE_ANSWER); 2]), 100);
        }
    }
}

#[test]
fn percentages_apply_only_to_healthy_trunks() {
    let mut switch = Switch::new("health = true\ntrunks = [{ trunk = 'alpha', percent = 20 }, 'beta']", "");
    assert!(
        (160..240).contains(&(0..10).map(|_| switch.calls("acme", GHANA, [Some(GENUINE_ANSWER); 2])).sum::<usize>())
    );
    assert!(switch.calls("acme", GHANA, [Some(GENUINE_ANSWER), None]) > 70);
}

#[test]
fn trunk_goes_first_while_behind_its_commitment_and_is_skipped_at_its_cap() {
    let switch = Switch::new("", "commitment_minutes = 3000, cap_minutes = 4000,");
    for (minutes, order) in [(1_299, "beta alpha"), (1_300, "alpha beta"), (4_000, "alpha")] {
        switch.quality.volumes.replace(vec![("beta".into(), volume(minutes, 0))]);
        let plan = switch.plan("acme", GHANA, false).unwrap();
        assert_eq!(Vec::from_iter(plan.attempts.iter().map(|it| &*it.target.trunk().unwrap().name)).join(" "), order);
    }
}

#[test]
fn pin_overrides_health_and_a_block_spares_emergency_calls() {
    let mut pinned = Switch::new("health = true", "pinned_prefixes = ['233'],");
    assert_eq!([GHANA, BRITAIN].map(|called| pinned.calls("acme", called, [Some(GENUINE_ANSWER), None])), [0, 100]);
    let blocked = Switch::new("trunks = ['beta']", "blocked_prefixes = ['233', '1'],");
    assert_eq!(
        blocked.plan("acme", GHANA, false).unwrap_err().to_string(),
        "the trunks are blocked for the destination"
    );
    assert!(blocked.plan("acme", "112", false).is_ok());
}
