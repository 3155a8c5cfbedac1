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
        let call = |_: &usize| {
            self.now.0 += 1_000;
            let trunk = self.plan(from, called, false).unwrap().attempts[0].target.trunk().unwrap().name.clone();
            let (answer, customer) =
                (answers[usize::from(*trunk == *"beta")], CallOrigin::Trunk(self.view.trunk(from).unwrap()).customer());
            let completed = AttemptOutcome::Completed {
                is_answered: answer.is_some(),
                pdd_ms: answer.map(|it| it.answer_ms - it.ringing_ms),
            };
            for outcome in [completed].into_iter().chain(answer.map(AttemptOutcome::Ended)) {
                let (destination, number) =
                    (routing::quality::destination(Prefix::EMPTY, called), Prefix::leading(called));
                self.quality.health.observe(
                    self.now,
                    &AttemptObservation { trunk: trunk.clone(), destination, number, customer, outcome },
                );
            }
            *trunk == *"alpha"
        };
        (0..100).filter(call).count()
    }

    fn explanation(&self) -> String {
        format!("{:?}", self.plan("acme", GHANA, true).unwrap().candidates)
    }
}

#[test]
fn faulty_vendor_loses_one_destination_keeps_a_trickle_and_returns() {
    let timed = CallTimes { talk_ms: 4_000, ..GENUINE_ANSWER };
    let [short, slow] =
        [CallTimes { talk_ms: 20_000, ..GENUINE_ANSWER }, CallTimes { answer_ms: 20_000, ..GENUINE_ANSWER }];
    for (route, alpha, reason) in [
        ("health = true", None, "less than half"),
        ("health = true", Some(FALSE_ANSWER), "false answers"),
        ("health = true", Some(timed), "false answers"),
        ("min_acd_seconds = 60", Some(short), "ACD of 20 s"),
        ("max_pdd_seconds = 8", Some(slow), "PDD of 14.0 s"),
    ] {
        let mut switch = Switch::new(route, "");
        assert!(switch.calls("acme", GHANA, [alpha, Some(GENUINE_ANSWER)]) < 30, "{reason}");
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
        switch
            .quality
            .volumes
            .replace(vec![("beta".into(), MonthlyTrunkVolume { month: Wall(0)..Wall(30 * DAY_MS), minutes })]);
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
