//! Route health for operators: destinations against vendors, and metrics.

pub use super::false_answers::false_answers;

use super::false_answers::parse_prefix;
use crate::sample::MetricSample;
use api::{Problem, RouteHealth, RouteHealthList, RouteHealthQuery};
use primitives::clock::Wall;
use routing::health::{HealthState, HealthVerdict, RouteHealthReport, TrunkHealthReport};
use routing::{CarrierRuntimeState, View};
use schema::{Country, Name, Prefix, Trunk};
use std::collections::{BTreeMap, BTreeSet};

const MAX_ROUTE_HEALTH_DESTINATIONS: usize = 200;

/// The destinations that have had calls, each with all its trunks.
///
/// # Errors
/// The prefix is invalid.
pub fn list(view: &View, quality: &CarrierRuntimeState, query: &RouteHealthQuery) -> Result<RouteHealthList, Problem> {
    let now = api::now();
    let wanted = parse_prefix(query.prefix.as_deref())?;
    let mut all = Vec::from_iter(quality.health.reports(now).filter(|(it, _)| wanted.begins(*it) || it.begins(wanted)));
    all.sort_by(|(_, a), (_, b)| {
        has_demotion(b).cmp(&has_demotion(a)).then(count_attempts(&b.trunks).total_cmp(&count_attempts(&a.trunks)))
    });
    let mut list = RouteHealthList { more: all.len() > MAX_ROUTE_HEALTH_DESTINATIONS, ..RouteHealthList::default() };
    let mut breakout_count = 0;
    for (route, report) in all.iter().take(MAX_ROUTE_HEALTH_DESTINATIONS) {
        let busiest = report.breakouts.first().map_or(0, |breakout| breakout.breakout);
        let whole = ShownDestination { view, quality, now, route: *route, report, breakout: busiest };
        list.routes.extend(whole.list_trunks(*route, report.number, &report.trunks));
        if report.breakouts.len() < 2 {
            continue;
        }
        for breakout in report.breakouts.iter().filter(|it| it.trunks.iter().any(|trunk| trunk.verdict.is_some())) {
            if breakout_count == MAX_ROUTE_HEALTH_DESTINATIONS {
                list.more = true;
                break;
            }
            breakout_count += 1;
            let prefix = breakout.rate_prefix;
            let rate = view.find_breakout_rate(prefix, now);
            let name = rate.map(|rate| rate.destination.as_str().to_owned()).filter(|name| !name.is_empty());
            let part = ShownDestination { breakout: breakout.breakout, ..whole };
            for row in part.list_trunks(prefix, prefix, &breakout.trunks) {
                list.breakouts.push(RouteHealth { destination: name.clone(), ..row });
            }
        }
    }
    Ok(list)
}

fn has_demotion(report: &RouteHealthReport) -> bool {
    let mut trunks = report.breakouts.iter().flat_map(|breakout| &breakout.trunks);
    trunks.any(|trunk| trunk.verdict.as_ref().is_some_and(HealthVerdict::is_demoted))
}

fn count_attempts(trunks: &[TrunkHealthReport]) -> f32 {
    trunks.iter().map(|trunk| trunk.results.answers.count).sum()
}

fn round_to_tenths(value: f32) -> f32 {
    (value * 10.0).round() / 10.0
}

/// A route, or one of its breakouts.
#[derive(Clone, Copy)]
struct ShownDestination<'a> {
    view: &'a View,
    quality: &'a CarrierRuntimeState,
    now: Wall,
    route: Prefix,
    report: &'a RouteHealthReport,
    breakout: u64,
}

impl ShownDestination<'_> {
    /// The `measured` trunks and all others that a plan has for `number`, the busiest first.
    fn list_trunks(&self, prefix: Prefix, number: Prefix, measured: &[TrunkHealthReport]) -> Vec<RouteHealth> {
        let mut names = BTreeSet::<&Name>::from_iter(measured.iter().map(|it| &it.trunk));
        let mut verdicts = Vec::new();
        for (trunks, policy) in self.view.routes_to(number) {
            names.extend(trunks.iter().map(|item| &item.trunk));
            let health = &self.quality.health;
            verdicts.extend(health.verdicts(self.now, self.route, self.breakout, self.report.customer, &policy));
        }
        let mut rows = Vec::new();
        for trunk in names.into_iter().filter_map(|name| self.view.trunk(name)) {
            let own = measured.iter().find(|it| it.trunk == trunk.name);
            let results = own.map(|own| own.results).unwrap_or_default();
            let of_plan = verdicts.iter().find(|(name, _)| *name == trunk.name).map(|(_, verdict)| *verdict);
            let verdict = of_plan.or(own.and_then(|own| own.verdict));
            let state = match (self.find_override(trunk, prefix), verdict) {
                (Some(state), _) => state,
                (None, Some(verdict)) => verdict.name(),
                (None, None) if results.answers.count > 0.0 => "healthy",
                (None, None) => "unused",
            };
            let estimate = verdict.filter(|verdict| !matches!(verdict.state, HealthState::MissesLimit(_)));
            rows.push(RouteHealth {
                prefix: prefix.to_string(),
                destination: None,
                country: Country::of(number).map_or("", Country::name).to_owned(),
                trunk: trunk.name.to_string(),
                price: self.show_price(trunk, number),
                attempts: results.answers.count.round(),
                share: round_to_tenths(100.0 * results.answers.count / count_attempts(measured).max(f32::EPSILON)),
                asr: results.answers.value().map(|asr| round_to_tenths(asr * 100.0)),
                acd_seconds: results.talk.value().map(round_to_tenths),
                pdd_seconds: results.pdd.value().map(round_to_tenths),
                state: state.to_owned(),
                reason: verdict.filter(|verdict| verdict.name() == state).map(|verdict| verdict.to_string()),
                delivery: estimate.map(|verdict| round_to_tenths(100.0 * verdict.delivery)),
                fault_probability: estimate.map(|verdict| round_to_tenths(100.0 * verdict.fault_probability)),
            });
        }
        rows.sort_by(|a, b| b.share.total_cmp(&a.share));
        rows
    }

    /// The state of a trunk whose health does not decide.
    fn find_override(&self, trunk: &Trunk, prefix: Prefix) -> Option<&'static str> {
        let terms = trunk.steering()?;
        let volume = self.quality.volumes.of(&trunk.name, self.now);
        if terms.block(prefix).is_some() {
            Some("blocked")
        } else if volume.is_some_and(|volume| volume.find_reached_cap(terms, self.now).is_some()) {
            Some("capped")
        } else {
            terms.pin(prefix).map(|_| "pinned")
        }
    }

    fn show_price(&self, trunk: &Trunk, number: Prefix) -> Option<String> {
        let deck = trunk.egress.as_ref()?.buy_deck.as_ref()?;
        let price = self.view.price(deck, number, self.now).filter(|price| !price.closed)?;
        Some(format!("{} {}", price.rate.normalize(), self.view.deck(deck)?.head.currency))
    }
}

/// The routes and countries with a demotion, per trunk and reason.
pub(crate) fn samples(quality: &CarrierRuntimeState) -> Vec<MetricSample> {
    let mut counts = BTreeMap::<(Name, &str), u32>::new();
    for (_, report) in quality.health.reports(api::now()) {
        let mut demoted = BTreeSet::new();
        for TrunkHealthReport { trunk, verdict, .. } in report.breakouts.into_iter().flat_map(|it| it.trunks) {
            demoted.extend(verdict.filter(HealthVerdict::is_demoted).map(|verdict| (trunk, verdict.name())));
        }
        for key in demoted {
            *counts.entry(key).or_default() += 1;
        }
    }
    counts
        .iter()
        .map(|((trunk, reason), count)| {
            MetricSample::new("tandem_routes_demoted", &[("trunk", &**trunk), ("reason", *reason)], f64::from(*count))
        })
        .collect()
}
