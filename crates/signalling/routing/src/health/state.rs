//! Counts attempts, and follows answered calls until it is known whether they are conversations.

use super::belief::{EvidenceSource, TrialArm, compare_in_trial, compare_with_forecast};
use super::forecast::{Stage, StageResults};
use super::limits::RouteFigures;
use super::sample::{AttemptOutcome, RecentTrunkResults};
use super::scopes::{
    CallScopes, CallScopesMut, CountryHealth, DestinationHealth, Expectation, TrunkBeliefs, update_beliefs,
};
use super::{AttemptObservation, CustomerId, Demotion, LONG_TALK_MS, SHARE_UNITS, TALK_MS};
use primitives::clock::Wall;
use proto::RouteChoice;
use rustc_hash::FxHashMap;
use schema::{Name, Prefix, country};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

/// The most pairs of trunk and destination. Beyond that, the destinations that were called longest ago are forgotten.
const MAX_HEALTH_TRACKED_ROUTES: usize = 50_000;
/// A destination without calls is forgotten after this time.
const IDLE_DESTINATION_EXPIRY_MS: u64 = 6 * 3_600_000;
/// The weight of past calls is halved at this interval.
const HEALTH_STATS_HALF_LIFE_MS: u64 = 15 * 60_000;
/// The evidence for a fault is halved in this time, in steps.
const EVIDENCE_HALF_LIFE_MINUTES: f32 = 60.0;
const SWEEP_INTERVAL_MS: u64 = 60_000;
/// The time that the report of a hangup may take from another node.
const HANGUP_REPORT_DELAY_MS: u64 = 1_000;

/// A route with a long prefix, or else a country.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RouteRecord {
    pub(super) figures: RouteFigures,
    /// By [`RouteChoice::breakout`].
    pub(super) destinations: FxHashMap<u64, DestinationHealth>,
    last_call: Wall,
    /// It is not saved, because it is personal data.
    #[serde(skip)]
    pub(super) last_number: Prefix,
}

/// The weight at `now` of calls that were last faded at `last_call`.
pub(super) fn weight_since(last_call: Wall, now: Wall) -> f32 {
    let halvings = (now.0 / HEALTH_STATS_HALF_LIFE_MS).saturating_sub(last_call.0 / HEALTH_STATS_HALF_LIFE_MS);
    0.5_f32.powi(halvings.try_into().unwrap_or(i32::MAX))
}

impl RouteRecord {
    pub(super) fn weight(&self, now: Wall) -> f32 {
        weight_since(self.last_call, now)
    }
}

/// A first attempt.
#[derive(Clone, Debug)]
struct FirstAttempt {
    id: u64,
    trunk: Name,
    route: Prefix,
    customer: CustomerId,
    choice: Arc<RouteChoice>,
}

/// An answered first attempt whose next stage is judged at `due`.
///
/// Short and long calls wait equally. Otherwise the short ones would come first, and raise a suspicion.
#[derive(Clone, Debug)]
struct AnsweredAttempt {
    due: Wall,
    attempt: FirstAttempt,
    expected: Expectation,
}

/// What is known about all routes. The saved form lacks the calls in progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HealthRecords {
    pub(super) routes: FxHashMap<Prefix, RouteRecord>,
    countries: FxHashMap<Prefix, CountryHealth>,
    everywhere: TrunkBeliefs,
    customers: FxHashMap<CustomerId, StageResults>,
    last_sweep: Wall,
    /// The pairs of trunk and destination, or a few more.
    pair_count: usize,
    #[serde(skip)]
    before_talk: VecDeque<AnsweredAttempt>,
    #[serde(skip)]
    before_long_talk: VecDeque<AnsweredAttempt>,
    /// The attempts in those queues, each with its talk time once it has ended.
    #[serde(skip)]
    talk_times: FxHashMap<u64, Option<u32>>,
    /// The demotions since the caller last took them.
    #[serde(skip)]
    pub(super) new_demotions: Vec<Demotion>,
    #[serde(skip)]
    pub(super) changes: super::ChangeCounts,
}

fn country_of(route: Prefix) -> Prefix {
    country::code_of(route).unwrap_or(route)
}

impl HealthRecords {
    /// A copy without its routes and calls.
    pub(super) fn clone_wider_scopes(&self) -> Self {
        Self {
            countries: self.countries.clone(),
            everywhere: self.everywhere.clone(),
            customers: self.customers.clone(),
            last_sweep: self.last_sweep,
            pair_count: self.pair_count,
            ..Self::default()
        }
    }

    pub(super) fn scopes<'s>(&'s self, route: Prefix, destination: Option<&'s DestinationHealth>) -> CallScopes<'s> {
        CallScopes {
            customer: None,
            everywhere: &self.everywhere,
            country: self.countries.get(&country_of(route)).map(|country| &country.beliefs),
            destination: destination.map(|destination| &destination.beliefs),
        }
    }

    fn scopes_mut(&mut self, attempt: &FirstAttempt) -> CallScopesMut<'_> {
        let route = self.routes.entry(attempt.route).or_default();
        CallScopesMut {
            everywhere: &mut self.everywhere,
            country: self.countries.entry(country_of(attempt.route)).or_default(),
            destination: route.destinations.entry(attempt.choice.breakout).or_default(),
            customer: self.customers.entry(attempt.customer).or_default(),
            customer_id: attempt.customer,
        }
    }

    pub(super) fn observe(&mut self, now: Wall, observation: &AttemptObservation) {
        self.changes.results += 1;
        self.count_figures(now, observation);
        match (observation.outcome, &observation.choice) {
            (AttemptOutcome::Ended(times), _) => {
                if let Some(talk_ms) = self.talk_times.get_mut(&observation.id) {
                    *talk_ms = Some(times.talk_ms);
                }
            }
            (AttemptOutcome::Completed { is_answered, .. }, Some(choice)) => {
                let attempt = FirstAttempt {
                    id: observation.id,
                    trunk: observation.trunk.clone(),
                    route: observation.destination,
                    customer: observation.customer,
                    choice: Arc::clone(choice),
                };
                self.count_first_attempt(now, attempt, is_answered);
            }
            (AttemptOutcome::Completed { .. }, None) => {}
        }
    }

    fn count_figures(&mut self, now: Wall, observation: &AttemptObservation) {
        let result = RecentTrunkResults::of(observation.outcome);
        let route = self.routes.entry(observation.destination).or_default();
        let weight = route.weight(now);
        if weight < 1.0 {
            route.figures.fade(weight);
        }
        route.last_call = route.last_call.max(now);
        route.last_number = observation.number;
        let known_trunks = route.figures.trunks.len();
        let customer = observation.choice.is_some().then_some(observation.customer);
        route.figures.count(&observation.trunk, customer, result);
        self.pair_count += route.figures.trunks.len() - known_trunks;

        let Some(choice) = &observation.choice else { return };
        let destination = route.destinations.entry(choice.breakout).or_default();
        let weight = weight_since(destination.last_call, now);
        if weight < 1.0 {
            destination.fade_results(weight);
        }
        destination.last_call = destination.last_call.max(now);
        destination.rate_prefix = Prefix::of_word(choice.rate_prefix).unwrap_or_default();
        let known_trunks = destination.trunk_count();
        destination.count_figures(&observation.trunk, result);
        self.pair_count += destination.trunk_count() - known_trunks;
    }

    fn count_first_attempt(&mut self, now: Wall, attempt: FirstAttempt, is_answered: bool) {
        let expected = self.scopes_mut(&attempt).expect(&attempt.trunk);
        self.judge_stage(&attempt, &expected, Stage::Answer, is_answered);
        if is_answered {
            self.talk_times.insert(attempt.id, None);
            let due = Wall(now.0 + u64::from(TALK_MS) + HANGUP_REPORT_DELAY_MS);
            self.before_talk.push_back(AnsweredAttempt { due, attempt, expected });
        }
    }

    /// Judges the calls that are due, and lets old evidence fade.
    pub(super) fn advance(&mut self, now: Wall) {
        while let Some(mut call) = pop_due(&mut self.before_talk, now) {
            if self.judge_talk_time(&call, Stage::Talk, TALK_MS) {
                call.due.0 += u64::from(LONG_TALK_MS - TALK_MS);
                self.before_long_talk.push_back(call);
            } else {
                self.talk_times.remove(&call.attempt.id);
            }
        }
        while let Some(call) = pop_due(&mut self.before_long_talk, now) {
            self.judge_talk_time(&call, Stage::LongTalk, LONG_TALK_MS);
            self.talk_times.remove(&call.attempt.id);
        }
        if now.0.abs_diff(self.last_sweep.0) >= SWEEP_INTERVAL_MS || self.pair_count > MAX_HEALTH_TRACKED_ROUTES {
            self.sweep(now);
        }
    }

    /// Returns whether the call has lasted `min_ms`.
    fn judge_talk_time(&mut self, call: &AnsweredAttempt, stage: Stage, min_ms: u32) -> bool {
        let talk_ms = self.talk_times.get(&call.attempt.id).copied().flatten();
        let has_passed = talk_ms.is_none_or(|talk_ms| talk_ms >= min_ms);
        self.judge_stage(&call.attempt, &call.expected, stage, has_passed);
        has_passed
    }

    fn judge_stage(&mut self, attempt: &FirstAttempt, expected: &Expectation, stage: Stage, has_passed: bool) {
        let forecast = &expected.forecast;
        let mut scopes = self.scopes_mut(attempt);
        let mut changed_trunks = SmallVec::<[Name; 1]>::new();

        let mut beliefs = scopes.beliefs_mut(&attempt.trunk);
        let evidence = compare_with_forecast(forecast, stage, has_passed);
        if update_beliefs(&mut beliefs, &evidence, EvidenceSource::Forecast(attempt.customer)) {
            changed_trunks.push(attempt.trunk.clone());
        }
        for belief in beliefs.into_iter().filter(|belief| belief.is_notable()) {
            belief.calls.count(forecast, stage, has_passed);
        }
        if stage != Stage::Answer {
            for (trunk, arm) in list_trial_arms(&scopes, &attempt.choice) {
                let evidence = compare_in_trial(forecast, stage, has_passed, &arm);
                if update_beliefs(&mut scopes.beliefs_mut(&trunk), &evidence, EvidenceSource::Trial) {
                    changed_trunks.push(trunk);
                }
            }
        }
        scopes.learn(&attempt.trunk, expected, stage, has_passed);
        if changed_trunks.is_empty() {
            return;
        }

        let prefix = scopes.destination.rate_prefix;
        let describe = |trunk: Name| {
            let verdict = scopes.read().judge(&trunk, true).filter(super::HealthVerdict::is_demoted)?;
            Some(Demotion { trunk, prefix, verdict })
        };
        let demotions: Vec<Demotion> = changed_trunks.into_iter().filter_map(describe).collect();
        self.new_demotions.extend(demotions);
        self.changes.demotions += 1;
    }

    fn sweep(&mut self, now: Wall) {
        let elapsed = std::time::Duration::from_millis(now.0.saturating_sub(self.last_sweep.0));
        let weight = 0.5_f32.powf(elapsed.as_secs_f32() / 60.0 / EVIDENCE_HALF_LIFE_MINUTES);
        self.last_sweep = now;
        let oldest = self.find_oldest_kept_call(now);
        self.routes.retain(|_, route| route.last_call >= oldest);
        self.pair_count = 0;
        for route in self.routes.values_mut() {
            route.destinations.retain(|_, destination| destination.last_call >= oldest);
            self.pair_count += route.figures.trunks.len();
            for destination in route.destinations.values_mut() {
                destination.beliefs.fade(weight);
                self.pair_count += destination.trunk_count();
            }
        }
        for country in self.countries.values_mut() {
            country.beliefs.fade(weight);
        }
        self.everywhere.fade(weight);
        self.everywhere.forget_healthy();
        if self.customers.len() > MAX_HEALTH_TRACKED_ROUTES {
            self.customers.clear();
        }
        if self.countries.len() > MAX_HEALTH_TRACKED_ROUTES {
            self.countries.clear();
        }
    }

    /// Destinations without a call since then are forgotten. With too many, that is an eighth of them.
    fn find_oldest_kept_call(&self, now: Wall) -> Wall {
        if self.pair_count <= MAX_HEALTH_TRACKED_ROUTES {
            return Wall(now.0.saturating_sub(IDLE_DESTINATION_EXPIRY_MS));
        }
        let destinations = self.routes.values().flat_map(|route| route.destinations.values());
        let mut times: Vec<Wall> = destinations.map(|destination| destination.last_call).collect();
        times.extend(self.routes.values().map(|route| route.last_call));
        times.sort_unstable();
        times.get(times.len() / 8).map_or(now, |time| Wall(time.0 + 1))
    }
}

fn pop_due(queue: &mut VecDeque<AnsweredAttempt>, now: Wall) -> Option<AnsweredAttempt> {
    let due = queue.front()?.due;
    // If the clock was set back, the call must not hold up all later ones.
    let is_far_ahead = due.0 > now.0 + 2 * u64::from(LONG_TALK_MS);
    if due <= now || is_far_ahead { queue.pop_front() } else { None }
}

/// The trunks among which the call was drawn.
fn list_trial_arms(scopes: &CallScopesMut<'_>, choice: &RouteChoice) -> Vec<(Name, TrialArm)> {
    let shares = choice.drawn.iter().map(|drawn| {
        let trunk = Name::from(drawn.trunk.as_str());
        let share = f32::from(u16::try_from(drawn.share).unwrap_or(0)) / f32::from(SHARE_UNITS);
        (scopes.estimate(&trunk), trunk, share, drawn.was_chosen)
    });
    let drawn: Vec<_> = shares.collect();
    let mut arms = Vec::with_capacity(drawn.len());
    for (_, trunk, share, was_chosen) in &drawn {
        if *share <= 0.0 || *share >= 1.0 {
            continue;
        }
        let mut arm = TrialArm { share: *share, was_chosen: *was_chosen, others_work: 0.0, others_are_honest: 0.0 };
        for (estimate, _, other_share, _) in drawn.iter().filter(|(_, other, ..)| other != trunk) {
            let weight = other_share / (1.0 - share);
            arm.others_work += weight * (1.0 - estimate.failure_probability);
            arm.others_are_honest += weight * (1.0 - estimate.fake_probability);
        }
        // The shares are rounded.
        arm.others_work = arm.others_work.min(1.0);
        arm.others_are_honest = arm.others_are_honest.min(1.0);
        arms.push((trunk.clone(), arm));
    }
    arms
}
