//! Route health for operators: destinations against vendors, metrics, and claims for false answers.

use crate::cdr_search::problem;
use crate::plane::ControlPlane;
use crate::reports::{REPORT_SLOTS, times, with_store};
use crate::sample::MetricSample;
use api::{FalseAnswer, FalseAnswers, FalseAnswersQuery, Problem, RouteHealth, RouteHealthList, RouteHealthQuery};
use cdr::{Cdr, Column, Filter, OutcomeFilter};
use primitives::clock::Wall;
use routing::health::{CallTimes, DestinationHealthReport, FalseAnswerDetector, HealthVerdict};
use routing::{CarrierRuntimeState, View};
use schema::{Country, Name, Prefix};
use std::collections::{BTreeMap, BTreeSet};

const MAX_ROUTE_HEALTH_DESTINATIONS: usize = 200;
/// The most calls in one claim, and the most CDRs that are read for it.
const MAX_FALSE_ANSWER_CLAIM_CALLS: usize = 50_000;
const MAX_FALSE_ANSWER_SCANNED_CDRS: u64 = 5_000_000;

fn prefix(text: Option<&str>) -> Result<Prefix, Problem> {
    let invalid = |_| Problem::parameter("prefix", "the prefix is not a number").hint("write digits, such as 233");
    text.unwrap_or_default().trim().trim_start_matches('+').parse().map_err(invalid)
}

/// The destinations that have had calls, each with all its trunks.
///
/// # Errors
/// The prefix is invalid.
pub fn list(view: &View, quality: &CarrierRuntimeState, query: &RouteHealthQuery) -> Result<RouteHealthList, Problem> {
    let (now, wanted) = (api::now(), prefix(query.prefix.as_deref())?);
    let mut all = Vec::from_iter(quality.health.reports(now).filter(|(it, _)| wanted.begins(*it) || it.begins(wanted)));
    let is_healthy = |report: &DestinationHealthReport| {
        report.trunks.iter().all(|it| !matches!(it.2, Some(HealthVerdict::Demoted(..))))
    };
    all.sort_by(|(_, a), (_, b)| is_healthy(a).cmp(&is_healthy(b)).then(attempts(b).total_cmp(&attempts(a))));
    let routes = all
        .iter()
        .take(MAX_ROUTE_HEALTH_DESTINATIONS)
        .flat_map(|(prefix, report)| routes(view, quality, now, *prefix, report));
    Ok(RouteHealthList { routes: routes.collect(), more: all.len() > MAX_ROUTE_HEALTH_DESTINATIONS })
}

fn attempts(report: &DestinationHealthReport) -> f32 {
    report.trunks.iter().map(|(_, sample, _)| sample.answers.count).sum()
}

fn routes(
    view: &View,
    quality: &CarrierRuntimeState,
    now: Wall,
    prefix: Prefix,
    report: &DestinationHealthReport,
) -> Vec<RouteHealth> {
    let (mut names, mut verdicts) = (BTreeSet::<&Name>::from_iter(report.trunks.iter().map(|it| &it.0)), Vec::new());
    for (trunks, policy) in view.routes_to(report.number) {
        names.extend(trunks.iter().map(|item| &item.trunk));
        verdicts.extend(quality.health.verdicts(now, prefix, report.customer, &policy));
    }
    let tenths = |value: f32| (value * 10.0).round() / 10.0;
    let route = |trunk: &std::sync::Arc<schema::Trunk>| {
        let (sample, overall) =
            report.trunks.iter().find(|it| it.0 == trunk.name).map(|it| (it.1, it.2)).unwrap_or_default();
        let verdict = verdicts.iter().find(|it| it.0 == trunk.name).map(|it| it.1).or(overall);
        let minutes = quality.volumes.of(&trunk.name, now).map_or(0, |volume| volume.minutes);
        let state = match trunk.steering() {
            Some(terms) if terms.block(prefix).is_some() => "blocked",
            Some(terms) if terms.cap_minutes.is_some_and(|cap| minutes >= cap.into()) => "capped",
            Some(terms) if terms.pin(prefix).is_some() => "pinned",
            Some(_) | None => {
                verdict.map_or(if sample.answers.count > 0.0 { "healthy" } else { "unused" }, HealthVerdict::name)
            }
        };
        let price = |deck: &Name| {
            Some(format!(
                "{} {}",
                view.price(deck, report.number, now).filter(|it| !it.closed)?.rate.normalize(),
                view.deck(deck)?.head.currency
            ))
        };
        RouteHealth {
            prefix: prefix.to_string(),
            country: Country::of(report.number).map_or("", Country::name).to_owned(),
            trunk: trunk.name.to_string(),
            price: trunk.egress.as_ref().and_then(|egress| price(egress.buy_deck.as_ref()?)),
            attempts: sample.answers.count.round(),
            share: tenths(100.0 * sample.answers.count / attempts(report).max(f32::EPSILON)),
            asr: sample.answers.value().map(|asr| tenths(asr * 100.0)),
            acd_seconds: sample.talk.value().map(tenths),
            pdd_seconds: sample.pdd.value().map(tenths),
            state: state.to_owned(),
            reason: verdict.filter(|verdict| verdict.name() == state).map(|verdict| verdict.to_string()),
        }
    };
    let mut routes = Vec::from_iter(names.into_iter().filter_map(|name| view.trunk(name)).map(route));
    routes.sort_by(|a, b| b.share.total_cmp(&a.share));
    routes
}

/// The demoted destinations per trunk and reason.
pub(crate) fn samples(quality: &CarrierRuntimeState) -> Vec<MetricSample> {
    let mut counts = BTreeMap::<_, u32>::new();
    for (trunk, _, verdict) in quality.health.reports(api::now()).flat_map(|(_, report)| report.trunks) {
        if let Some(verdict @ HealthVerdict::Demoted(..)) = verdict {
            *counts.entry((trunk, verdict.name())).or_default() += 1;
        }
    }
    counts
        .iter()
        .map(|((trunk, reason), count)| {
            MetricSample::new("tandem_routes_demoted", &[("trunk", &**trunk), ("reason", *reason)], f64::from(*count))
        })
        .collect()
}

/// A trunk's calls that look falsely answered, with their cost.
///
/// # Errors
/// The trunk is unknown, the range is invalid or has too many calls, or the CDR history is off.
pub async fn false_answers(
    control: &dyn ControlPlane,
    view: &View,
    query: FalseAnswersQuery,
) -> Result<FalseAnswers, Problem> {
    let (now, wanted) = (api::now(), prefix(query.prefix.as_deref())?);
    view.trunk(&query.trunk).ok_or_else(|| {
        Problem::parameter("trunk", format!("there is no trunk {:?}", query.trunk)).hint("see `tandem trunks`")
    })?;
    let range = times(query.since, query.until, now).resolve("UTC", now).map_err(problem)?;
    let filter = Filter {
        since: Some(range.since),
        until: Some(range.until),
        egress_trunk: Some(query.trunk),
        outcome: Some(OutcomeFilter::Answered),
        ..Filter::default()
    };
    with_store(control, REPORT_SLOTS.acquire(None), move |store| claim(store, filter, wanted).map_err(problem)).await
}

fn claim(store: &dyn cdr::Store, filter: Filter, wanted: Prefix) -> Result<FalseAnswers, cdr::Error> {
    let (mut claim, mut patterns, mut costs, mut scanned) =
        (FalseAnswers::default(), BTreeMap::new(), BTreeMap::<String, cdr::Amount>::new(), 0);
    cdr::scan(store, filter, |row| {
        scanned += 1;
        if claim.calls.len() >= MAX_FALSE_ANSWER_CLAIM_CALLS || scanned > MAX_FALSE_ANSWER_SCANNED_CDRS {
            return Err(cdr::Error::Invalid("the range has too many calls; shorten it".to_owned()));
        }
        let called = row.get(Column::CalledE164);
        if wanted.begins(Prefix::leading(called)) && !row.is_correction() {
            claim.answered += 1;
            let destination =
                routing::quality::destination(row.get(Column::Prefix).parse().unwrap_or_default(), called);
            if let Some(call) = false_answer(row, patterns.entry(destination).or_default()) {
                row.amount(Column::BuyAmount)
                    .into_iter()
                    .for_each(|cost| *costs.entry(row.get(Column::BuyCurrency).to_owned()).or_default() += cost);
                claim.calls.push(call);
            }
        }
        Ok(())
    })?;
    Ok(FalseAnswers { cost: costs.into_iter().map(|(currency, cost)| (currency, cost.to_string())).collect(), ..claim })
}

fn false_answer(row: &Cdr, pattern: &mut FalseAnswerDetector) -> Option<FalseAnswer> {
    let times = CallTimes::of(
        row.time(Column::Started)?,
        row.time(Column::Ringing),
        row.time(Column::Answered)?,
        row.integer(Column::DurationMs)?,
    );
    let sign = pattern.sign(times)?.to_owned();
    let [answered, call_id, called, cost] =
        [Column::Answered, Column::EgressCallId, Column::CalledOut, Column::BuyAmount].map(|it| row.get(it).to_owned());
    Some(FalseAnswer { answered, call_id, called, answer_ms: times.answer_ms, duration_ms: times.talk_ms, cost, sign })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cdr::Sink;

    #[test]
    fn claim_has_the_short_calls_without_ringing_to_its_prefix_and_their_cost() {
        let mut store = cdr::MemoryStore::default();
        let time = "2026-01-05T10:00:00.000Z";
        for (id, called, duration) in
            [("a", "+233241", "3000"), ("b", "+233242", "4000"), ("c", "+233243", "90000"), ("d", "+442071", "3000")]
        {
            let call =
                Cdr::default().with(&[(Column::Id, id), (Column::CalledE164, called), (Column::DurationMs, duration)]);
            let call = call.with(&[Column::Started, Column::Answered, Column::Ended].map(|column| (column, time)));
            store.write(&[call.with(&[(Column::BuyAmount, "0.25"), (Column::BuyCurrency, "USD")])]).unwrap();
        }
        let claim = claim(&store, Filter::default(), Prefix::leading("233")).unwrap();
        assert_eq!((claim.answered, claim.calls.len(), &*claim.cost["USD"]), (3, 2, "0.500000"));
    }
}
