//! The stages of routing between eligibility and the plan's order: pins, health, shares and commitments.

use super::Planner;
use crate::health::HealthVerdict;
use crate::plan::Refusal;
use crate::quality::destination;
use crate::view::PlanIndex;
use primitives::splitmix;
use schema::{Order, Prefix, RoutePolicy, RouteTrunk, Trunk};
use smallvec::SmallVec;

/// One call in this many ignores a demotion, so that a recovery is noticed.
const DEMOTION_PROBE_ONE_IN: u64 = 32;

/// The route that a call takes, with the settings that apply to it.
pub(super) struct ChosenRoute<'r> {
    pub(super) plan: &'r PlanIndex,
    pub(super) prefix: Prefix,
    pub(super) trunks: &'r [RouteTrunk],
    pub(super) order: Order,
    pub(super) policy: RoutePolicy,
}

impl ChosenRoute<'_> {
    fn words(&self) -> String {
        format!("plan {} prefix {:?}", self.plan.name, self.prefix)
    }

    fn percent(&self, trunk: &Trunk) -> Option<u16> {
        self.trunks.iter().find(|item| item.percent.is_some() && item.trunk == trunk.name)?.percent
    }

    /// The trunk whose share includes the percentage `point`.
    fn share_at(&self, point: u64) -> Option<&RouteTrunk> {
        let mut end = 0;
        self.trunks.iter().find(|item| {
            end += u64::from(item.percent.unwrap_or(0));
            point < end
        })
    }
}

/// The plan's order applies among trunks of the same rank.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TrunkSteeringRank {
    Pinned,
    Share,
    Commitment,
    /// The best trunk without a share, for a call that falls outside the shares.
    Remainder,
    Usual,
    Compared,
    Demoted,
}

impl Planner<'_> {
    /// Whether a trunk is blocked for `number`, or has reached its cap.
    pub(super) fn is_withdrawn(&mut self, route: &ChosenRoute<'_>, trunk: &Trunk, number: Prefix) -> bool {
        let Some(terms) = trunk.steering().filter(|_| !self.is_exempt()) else { return false };
        let is_reached = |cap: &u32| {
            self.query
                .quality
                .and_then(|it| it.volumes.of(&trunk.name, self.query.at))
                .is_some_and(|it| it.minutes >= u64::from(*cap))
        };
        let (refusal, why) = if terms.block(number).is_some() {
            ("the trunks are blocked for the destination", "its `blocked_prefixes` has the destination")
        } else if terms.cap_minutes.as_ref().is_some_and(is_reached) {
            ("the trunks have reached their monthly cap", "it has reached its `cap_minutes`, until the month ends")
        } else {
            return false;
        };
        self.skipped.get_or_insert(Refusal::NoTrunk(refusal));
        self.note(false, || (format!("trunk {}", trunk.name), route.words(), why.to_owned()));
        true
    }

    /// Reorders `candidates`, which are in the plan's order, and removes none. `eligible` gives a candidate's trunk,
    /// unless the call cannot use it.
    pub(super) fn steer<'t, T: Copy>(
        &mut self,
        route: &ChosenRoute<'_>,
        called: &str,
        candidates: &mut [T],
        eligible: impl Fn(T) -> Option<&'t Trunk>,
    ) {
        let query = self.query;
        let known = query.quality.filter(|_| route.policy.uses_health() || route.order == Order::Quality);
        let verdicts = known
            .map(|it| {
                it.health.verdicts(query.at, destination(route.prefix, called), query.origin.customer(), &route.policy)
            })
            .unwrap_or_default();
        let has_shares = route.trunks.iter().any(|item| item.percent.is_some());
        let has_terms = || candidates.iter().any(|it| eligible(*it).is_some_and(|trunk| trunk.steering().is_some()));
        if (verdicts.is_empty() && !has_shares && !has_terms()) || self.is_exempt() {
            return;
        }
        let (mut random, number) = (!query.seed, Prefix::leading(called));
        let share = route.share_at(splitmix::next(&mut random) % 100);
        // An explanation shows what happens to most calls.
        let mut one_in = |calls: u64| !query.explain && splitmix::next(&mut random).is_multiple_of(calls);
        let (mut needs_remainder, mut is_comparing) = (has_shares, false);
        let mut ranked = SmallVec::<[(TrunkSteeringRank, T); 32]>::new();
        for candidate in candidates.iter().copied() {
            let Some(trunk) = eligible(candidate).filter(|trunk| !self.is_out_of_service(trunk)) else {
                ranked.push((TrunkSteeringRank::Usual, candidate));
                continue;
            };
            let verdict = verdicts.iter().find(|(name, _)| *name == trunk.name).map(|(_, verdict)| *verdict);
            let rank = match verdict {
                _ if trunk.steering().is_some_and(|terms| terms.pin(number).is_some()) => TrunkSteeringRank::Pinned,
                Some(HealthVerdict::Demoted(..)) if !one_in(DEMOTION_PROBE_ONE_IN) => TrunkSteeringRank::Demoted,
                Some(HealthVerdict::Compared) if one_in(2) => TrunkSteeringRank::Compared,
                _ if share.is_some_and(|item| item.trunk == trunk.name) => TrunkSteeringRank::Share,
                _ if self.is_behind(trunk) => TrunkSteeringRank::Commitment,
                // The next trunk may resell the same faulty route, so the comparison includes further ones.
                _ if is_comparing && one_in(3) => TrunkSteeringRank::Compared,
                _ if needs_remainder && route.percent(trunk).is_none() => TrunkSteeringRank::Remainder,
                _ => TrunkSteeringRank::Usual,
            };
            (needs_remainder, is_comparing) =
                (needs_remainder && rank != TrunkSteeringRank::Remainder, rank == TrunkSteeringRank::Compared);
            self.explain_rank(route, trunk, rank, verdict);
            ranked.push((rank, candidate));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        candidates.iter_mut().zip(ranked).for_each(|(place, (_, candidate))| *place = candidate);
    }

    fn is_behind(&self, trunk: &Trunk) -> bool {
        let Some(commitment) = trunk.steering().and_then(|terms| terms.commitment_minutes) else { return false };
        let volume = self.query.quality.and_then(|known| known.volumes.of(&trunk.name, self.query.at));
        volume.is_some_and(|volume| volume.minutes < volume.due(commitment, self.query.at))
    }

    fn explain_rank(
        &mut self,
        route: &ChosenRoute<'_>,
        trunk: &Trunk,
        rank: TrunkSteeringRank,
        verdict: Option<HealthVerdict>,
    ) {
        let why = match (rank, verdict) {
            _ if !self.query.explain => return,
            (TrunkSteeringRank::Pinned, _) => {
                "it goes first, because its `pinned_prefixes` has the destination".to_owned()
            }
            (_, Some(verdict)) => verdict.to_string(),
            (TrunkSteeringRank::Commitment, _) => {
                "it goes first while it is behind on its `commitment_minutes`".to_owned()
            }
            _ if let Some(percent) = route.percent(trunk) => format!("it goes first in {percent} % of the calls"),
            _ => return,
        };
        self.note(true, || {
            (
                format!("plan {}", route.plan.name),
                format!("prefix {:?}", route.prefix),
                format!("{}: {why}", trunk.name),
            )
        });
    }
}
