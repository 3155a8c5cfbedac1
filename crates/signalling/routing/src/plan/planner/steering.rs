//! The stages of routing between eligibility and the plan's order: pins, health, shares and commitments.

use super::Planner;
use crate::health::{self, HealthVerdict, RouteChoice, SHARE_UNITS, TrunkVerdicts};
use crate::plan::Refusal;
use crate::plan::lcr::TrunkQuote;
use crate::quality::destination;
use crate::view::PlanIndex;
use crate::volumes::VolumeCap;
use primitives::splitmix;
use proto::DrawnTrunk;
use rust_decimal::Decimal;
use rust_decimal::prelude::ToPrimitive as _;
use schema::{Order, Prefix, RoutePolicy, RouteTrunk, Trunk};
use smallvec::SmallVec;

/// A trunk that a call can use.
#[derive(Clone, Copy)]
pub(super) struct EligibleTrunk<'t> {
    pub(super) trunk: &'t Trunk,
    /// `None` if the route does not depend on rates.
    pub(super) quote: Option<&'t TrunkQuote>,
}

/// One of a route's candidates while they are reordered.
struct RankedCandidate<'t, T> {
    candidate: T,
    /// `None` if the call cannot use it.
    trunk: Option<&'t Trunk>,
    rank: TrunkSteeringRank,
    /// Its position in the call's verdicts.
    verdict: Option<usize>,
}

type RankedCandidates<'t, T> = SmallVec<[RankedCandidate<'t, T>; 24]>;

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
    /// The trunk that route health has drawn.
    Drawn,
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
        let at = self.query.at;
        let volume = self.query.quality.and_then(|known| known.volumes.of(&trunk.name, at));
        let (refusal, why) = match volume.and_then(|volume| volume.find_reached_cap(terms, at)) {
            _ if terms.block(number).is_some() => {
                ("the trunks are blocked for the destination", "its `blocked_prefixes` has the destination")
            }
            Some(VolumeCap::Monthly) => {
                ("the trunks have reached their monthly cap", "it has reached its `cap_minutes`, until the month ends")
            }
            Some(VolumeCap::Daily) => (
                "the trunks have reached their daily cap",
                "it has reached its `daily_cap_minutes`, until the day ends",
            ),
            None => return false,
        };
        self.skipped.get_or_insert(Refusal::NoTrunk(refusal));
        self.note(false, || (format!("trunk {}", trunk.name), route.words(), why.to_owned()));
        true
    }

    /// Reorders `candidates`, which are in the plan's order, and removes none. `rated` is the number that the decks
    /// price. Returns what route health needs to know about the call, if any plan measures it.
    pub(super) fn steer<'t, T: Copy>(
        &mut self,
        route: &ChosenRoute<'_>,
        called: &str,
        rated: Prefix,
        candidates: &mut [T],
        eligible: impl Fn(T) -> Option<EligibleTrunk<'t>>,
    ) -> Option<RouteChoice> {
        if self.is_exempt() {
            return None;
        }
        let mut choice = self.view.goes_by_health().then(|| self.find_breakout(rated));
        let verdicts = choice.as_ref().map(|choice| self.find_verdicts(route, called, choice)).unwrap_or_default();
        let has_shares = route.trunks.iter().any(|item| item.percent.is_some());
        let has_terms = || candidates.iter().any(|it| eligible(*it).is_some_and(|it| it.trunk.steering().is_some()));
        if verdicts.is_empty() && !has_shares && !has_terms() {
            return choice;
        }

        let mut random = !self.query.seed;
        let share = route.share_at(splitmix::next(&mut random) % 100);
        let number = Prefix::leading(called);
        let least_cost = || candidates.iter().filter_map(|it| eligible(*it)?.quote?.comparable).min();
        let mut needs_remainder = has_shares;
        let mut ranked = RankedCandidates::new();
        for candidate in candidates.iter().copied() {
            let Some(usable) = eligible(candidate).filter(|it| !self.is_out_of_service(it.trunk)) else {
                ranked.push(RankedCandidate { candidate, trunk: None, rank: TrunkSteeringRank::Usual, verdict: None });
                continue;
            };
            let trunk = usable.trunk;
            let verdict = verdicts.iter().position(|(name, _)| *name == trunk.name);
            let rank = if trunk.steering().is_some_and(|terms| terms.pin(number).is_some()) {
                TrunkSteeringRank::Pinned
            } else if share.is_some_and(|item| item.trunk == trunk.name) {
                TrunkSteeringRank::Share
            } else if self.is_drawn_by_commitment(usable, least_cost) {
                TrunkSteeringRank::Commitment
            } else if needs_remainder && route.percent(trunk).is_none() {
                needs_remainder = verdict.is_some();
                TrunkSteeringRank::Remainder
            } else {
                TrunkSteeringRank::Usual
            };
            self.explain_rank(route, trunk, rank, verdict.map(|index| verdicts[index].1));
            ranked.push(RankedCandidate { candidate, trunk: Some(trunk), rank, verdict });
        }
        ranked.sort_by_key(|it| it.rank);
        if let Some(choice) = &mut choice
            && !verdicts.is_empty()
        {
            // An explanation shows what happens to most calls.
            let point = if self.query.explain { None } else { Some(splitmix::next(&mut random)) };
            choice.drawn = order_by_health(&mut ranked, &verdicts, point);
        }
        for (place, ranked) in candidates.iter_mut().zip(ranked) {
            *place = ranked.candidate;
        }
        choice
    }

    /// The prefixes of one name and price are one destination. Without a name, each prefix is one.
    fn find_breakout(&self, rated: Prefix) -> RouteChoice {
        let Some(rate) = self.view.find_breakout_rate(rated, self.query.at) else { return RouteChoice::default() };
        let name = rate.destination.as_str();
        let mut breakout = rate.prefix.word();
        if !name.is_empty() {
            let price = u64::try_from(rate.rate.normalize().mantissa()).unwrap_or_default();
            breakout = splitmix::mix(health::hash_name(name) ^ price);
        }
        RouteChoice { breakout, rate_prefix: rate.prefix.word(), drawn: Vec::new() }
    }

    fn find_verdicts(&self, route: &ChosenRoute<'_>, called: &str, choice: &RouteChoice) -> TrunkVerdicts {
        let query = self.query;
        match query.quality {
            Some(known) if route.policy.uses_health() || route.order == Order::Quality => {
                let area = destination(route.prefix, called);
                known.health.verdicts(query.at, area, choice.breakout, query.origin.customer(), &route.policy)
            }
            Some(_) | None => TrunkVerdicts::new(),
        }
    }

    /// Whether a trunk is behind on its commitment, and this call is worth sending to it.
    fn is_drawn_by_commitment(&self, usable: EligibleTrunk<'_>, least_cost: impl Fn() -> Option<Decimal>) -> bool {
        let Some(terms) = usable.trunk.steering() else { return false };
        let Some(commitment) = terms.commitment_minutes else { return false };
        let at = self.query.at;
        let Some(volume) = self.query.quality.and_then(|known| known.volumes.of(&usable.trunk.name, at)) else {
            return false;
        };
        if volume.minutes >= volume.due(commitment, at) {
            return false;
        }
        let Some(quote) = usable.quote else { return true };
        if quote.profit.is_some_and(|(profit, _)| profit < Decimal::ZERO) && !terms.commitment_at_loss {
            return false;
        }
        match (quote.comparable, least_cost()) {
            (Some(cost), Some(least)) => {
                (cost - least).to_f64().is_some_and(|extra| extra <= volume.allowed_extra_cost(commitment, at))
            }
            // A deck that lacks the number promises no price. A trunk without a deck may have a flat fee.
            (None, _) | (_, None) => !matches!(quote.doubt, Some(crate::plan::lcr::ExclusionReason::Unpriced)),
        }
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

/// Draws the first trunk by the random number `point`, or takes the likeliest, and moves suspected and demoted ones to
/// the end. Returns the trunks of the draw.
fn order_by_health<T>(
    ranked: &mut RankedCandidates<'_, T>,
    verdicts: &TrunkVerdicts,
    point: Option<u64>,
) -> Vec<DrawnTrunk> {
    let verdict_of = |it: &RankedCandidate<'_, T>| it.verdict.map(|index| verdicts[index].1);
    let usable = || ranked.iter().enumerate().filter(|(_, it)| it.trunk.is_some());
    let mut drawn = Vec::new();
    let mut first = None;
    if usable().next().is_some_and(|(_, it)| it.rank != TrunkSteeringRank::Pinned && it.verdict.is_some()) {
        let in_order: SmallVec<[Option<HealthVerdict>; 24]> = usable().map(|(_, it)| verdict_of(it)).collect();
        let shares = health::compute_shares(&in_order);
        let units = |share: &f32| (share * f32::from(SHARE_UNITS)).round().to_u32().unwrap_or_default();
        let shares: SmallVec<[u32; 8]> = shares.iter().map(units).collect();
        let chosen = choose_by_share(&shares, point);
        first = usable().nth(chosen).map(|(index, _)| index);
        let trunks = usable().filter_map(|(_, it)| it.trunk);
        for (index, (trunk, share)) in trunks.zip(shares).enumerate() {
            drawn.push(DrawnTrunk { trunk: trunk.name.to_string(), share, was_chosen: index == chosen });
        }
    }
    for (index, candidate) in ranked.iter_mut().enumerate() {
        candidate.rank = match verdict_of(candidate) {
            _ if candidate.rank == TrunkSteeringRank::Pinned => TrunkSteeringRank::Pinned,
            _ if first == Some(index) => TrunkSteeringRank::Drawn,
            Some(verdict) if verdict.is_demoted() => TrunkSteeringRank::Demoted,
            Some(_) => TrunkSteeringRank::Compared,
            None => candidate.rank,
        };
    }
    // If the drawn trunk is full or fails, the least suspected one must follow, and not the cheapest.
    let delivery = |it: &RankedCandidate<'_, T>| match verdict_of(it) {
        Some(verdict) if it.rank >= TrunkSteeringRank::Compared => verdict.delivery,
        Some(_) | None => 1.0,
    };
    ranked.sort_by(|a, b| a.rank.cmp(&b.rank).then(delivery(b).total_cmp(&delivery(a))));
    drawn
}

/// The index that the random number `point` selects, or without one that of the largest share.
fn choose_by_share(shares: &[u32], point: Option<u64>) -> usize {
    let Some(point) = point else {
        return shares.iter().enumerate().rev().max_by_key(|(_, share)| **share).map_or(0, |(index, _)| index);
    };
    let point = point % shares.iter().copied().map(u64::from).sum::<u64>().max(1);
    let mut end = 0;
    for (index, share) in shares.iter().enumerate() {
        end += u64::from(*share);
        if point < end {
            return index;
        }
    }
    0
}
