//! The claim for a vendor's false answers, from the CDR history.

use crate::cdr_search::problem;
use crate::plane::ControlPlane;
use crate::reports::{REPORT_SLOTS, times, with_store};
use api::{FalseAnswer, FalseAnswerDestination, FalseAnswers, FalseAnswersQuery, Problem};
use cdr::{Amount, Cdr, Column, Filter, OutcomeFilter};
use routing::View;
use routing::health::claim::{ShortCallComparison, ShortCallExcess};
use routing::health::{CallTimes, CustomerId};
use rust_decimal::Decimal;
use rust_decimal::prelude::ToPrimitive as _;
use schema::Prefix;
use std::collections::BTreeMap;

/// The most calls in one claim, and the most CDRs that are read for it.
const MAX_FALSE_ANSWER_CLAIM_CALLS: usize = 50_000;
const MAX_FALSE_ANSWER_SCANNED_CDRS: u64 = 5_000_000;
/// An answer after less ringing than this has not rung.
const MIN_GENUINE_RINGING_MS: u32 = 500;
/// Two answer times that differ by no more than this come from a timer.
const SAME_ANSWER_TIME_TOLERANCE_MS: u32 = 100;

pub(super) fn parse_prefix(text: Option<&str>) -> Result<Prefix, Problem> {
    let invalid = |_| Problem::parameter("prefix", "the prefix is not a number").hint("write digits, such as 233");
    text.unwrap_or_default().trim().trim_start_matches('+').parse().map_err(invalid)
}

/// The destinations for which a trunk has an excess of short calls, with those calls and their cost.
///
/// # Errors
/// The trunk is unknown, the range is invalid or has too many calls, or the CDR history is off.
pub async fn false_answers(
    control: &dyn ControlPlane,
    view: &View,
    query: FalseAnswersQuery,
) -> Result<FalseAnswers, Problem> {
    let now = api::now();
    let wanted = parse_prefix(query.prefix.as_deref())?;
    view.trunk(&query.trunk).ok_or_else(|| {
        Problem::parameter("trunk", format!("there is no trunk {:?}", query.trunk)).hint("see `tandem trunks`")
    })?;
    let range = times(query.since, query.until, now).resolve("UTC", now).map_err(problem)?;
    let range = Filter { since: Some(range.since), until: Some(range.until), ..Filter::default() };
    let read = move |store: &dyn cdr::Store| read_claim(store, range, &query.trunk, wanted).map_err(problem);
    with_store(control, REPORT_SLOTS.acquire(None), read).await
}

fn too_many_calls() -> cdr::Error {
    cdr::Error::Invalid("the range has too many calls; shorten it".to_owned())
}

/// The route or country of an attempt to a number within `wanted`.
fn find_destination(row: &Cdr, wanted: Prefix) -> Option<Prefix> {
    let called = row.get(Column::CalledE164);
    if row.is_correction() || !wanted.begins(Prefix::leading(called)) {
        return None;
    }
    Some(routing::quality::destination(row.get(Column::Prefix).parse().unwrap_or_default(), called))
}

fn read_times(row: &Cdr) -> Option<CallTimes> {
    let answered = row.time(Column::Answered)?;
    Some(CallTimes::of(
        row.time(Column::Started)?,
        row.time(Column::Ringing),
        answered,
        row.integer(Column::DurationMs)?,
    ))
}

fn compare_trunks(
    store: &dyn cdr::Store,
    range: Filter,
    trunk: &str,
    wanted: Prefix,
) -> Result<Vec<ShortCallExcess>, cdr::Error> {
    let mut comparison = ShortCallComparison::default();
    let mut scanned = 0;
    cdr::scan(store, range, |row| {
        scanned += 1;
        if scanned > MAX_FALSE_ANSWER_SCANNED_CDRS {
            return Err(too_many_calls());
        }
        let egress_trunk = row.get(Column::EgressTrunk);
        let was_sent_first = row.integer(Column::Attempt) == Some(1) && !row.get(Column::EgressCallId).is_empty();
        if was_sent_first
            && !egress_trunk.is_empty()
            && let Some(destination) = find_destination(row, wanted)
        {
            let customer = CustomerId::new(row.get(Column::IngressAccount), row.get(Column::IngressTrunk));
            comparison.add(destination, customer, egress_trunk == trunk, read_times(row));
        }
        Ok(())
    })?;
    Ok(comparison.find_excesses())
}

/// The short calls to one destination with an excess.
struct ClaimedDestination {
    excess: ShortCallExcess,
    calls: u64,
    costs: BTreeMap<String, Amount>,
    last_answer_ms: Option<u32>,
}

impl ClaimedDestination {
    fn add_call(&mut self, row: &Cdr, times: CallTimes) -> FalseAnswer {
        self.calls += 1;
        if let Some(cost) = row.amount(Column::BuyAmount) {
            *self.costs.entry(row.get(Column::BuyCurrency).to_owned()).or_default() += cost;
        }
        let last_answer_ms = self.last_answer_ms.replace(times.answer_ms);
        let sign = if times.ringing_ms < MIN_GENUINE_RINGING_MS {
            "no ringing"
        } else if last_answer_ms.is_some_and(|last| last.abs_diff(times.answer_ms) <= SAME_ANSWER_TIME_TOLERANCE_MS) {
            "uniform answer time"
        } else {
            "short call"
        };
        FalseAnswer {
            answered: row.get(Column::Answered).to_owned(),
            call_id: row.get(Column::EgressCallId).to_owned(),
            called: row.get(Column::CalledOut).to_owned(),
            answer_ms: times.answer_ms,
            duration_ms: times.talk_ms,
            cost: row.get(Column::BuyAmount).to_owned(),
            sign: sign.to_owned(),
        }
    }

    fn summarise(&self) -> FalseAnswerDestination {
        let count = |calls: f64| calls.round().to_u64().unwrap_or_default();
        let excess_calls = count(self.excess.excess_calls);
        let share = Decimal::from(excess_calls).checked_div(self.calls.into()).unwrap_or_default();
        let cost_of_excess = |cost: &Amount| Amount::of(cost.to_decimal() * share).to_string();
        FalseAnswerDestination {
            prefix: self.excess.destination.to_string(),
            attempts: count(self.excess.attempts),
            short_seconds: self.excess.limit_ms / 1000,
            short_calls: count(self.excess.short_calls),
            excess_calls,
            excess_cost: self.costs.iter().map(|(currency, cost)| (currency.clone(), cost_of_excess(cost))).collect(),
            confidence: ((self.excess.confidence * 1000.0).floor() / 10.0).min(99.9),
        }
    }
}

fn read_claim(store: &dyn cdr::Store, range: Filter, trunk: &str, wanted: Prefix) -> Result<FalseAnswers, cdr::Error> {
    let mut claimed = BTreeMap::new();
    for excess in compare_trunks(store, range.clone(), trunk, wanted)? {
        let destination = ClaimedDestination { excess, calls: 0, costs: BTreeMap::new(), last_answer_ms: None };
        claimed.insert(excess.destination, destination);
    }
    let mut claim = FalseAnswers::default();
    let own_answers = Filter { egress_trunk: Some(trunk.to_owned()), outcome: Some(OutcomeFilter::Answered), ..range };
    cdr::scan(store, own_answers, |row| {
        let Some(destination) = find_destination(row, wanted) else { return Ok(()) };
        claim.answered += 1;
        if let Some(destination) = claimed.get_mut(&destination)
            && let Some(times) = read_times(row)
            && times.talk_ms < destination.excess.limit_ms
            && times.ringing_ms >= destination.excess.min_ringing_ms
        {
            claim.calls.push(destination.add_call(row, times));
        }
        if claim.calls.len() > MAX_FALSE_ANSWER_CLAIM_CALLS { Err(too_many_calls()) } else { Ok(()) }
    })?;
    let mut costs = BTreeMap::<String, Amount>::new();
    for destination in claimed.values() {
        claim.destinations.push(destination.summarise());
        for (currency, cost) in &destination.costs {
            *costs.entry(currency.clone()).or_default() += *cost;
        }
    }
    claim.cost = costs.into_iter().map(|(currency, cost)| (currency, cost.to_string())).collect();
    Ok(claim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cdr::Sink;

    /// 40 answered calls per trunk and country. A quarter reach a mailbox, but on alpha in Ghana 30 are short.
    fn store() -> cdr::MemoryStore {
        let mut store = cdr::MemoryStore::default();
        for number in 0..160 {
            let trunk = if number % 2 == 0 { "alpha" } else { "beta" };
            let called = if number % 4 < 2 { "+233241234567" } else { "+442071234567" };
            let short_calls = if number % 4 == 0 { 30 } else { 10 };
            let id = format!("{number:03}");
            let time = "2026-01-05T10:00:00.000Z";
            let call = Cdr::default().with(&[
                (Column::Id, &*id),
                (Column::Attempt, "1"),
                (Column::EgressCallId, &*id),
                (Column::EgressTrunk, trunk),
                (Column::CalledE164, called),
                (Column::Started, time),
                (Column::Answered, time),
                (Column::Ended, time),
                (Column::DurationMs, if number / 4 < short_calls { "4000" } else { "90000" }),
                (Column::BuyAmount, "0.25"),
                (Column::BuyCurrency, "USD"),
            ]);
            store.write(&[call]).unwrap();
        }
        store
    }

    #[test]
    fn claim_states_the_excess_of_short_calls_and_its_cost() {
        let claim = read_claim(&store(), Filter::default(), "alpha", Prefix::EMPTY).unwrap();
        assert_eq!((claim.answered, claim.calls.len(), &*claim.cost["USD"]), (80, 30, "7.500000"));
        let [ghana] = &claim.destinations[..] else { panic!("{:?}", claim.destinations) };
        assert_eq!((&*ghana.prefix, ghana.excess_calls, &*ghana.excess_cost["USD"]), ("233", 20, "5.000000"));
        assert!(ghana.confidence > 99.0);
    }

    #[test]
    fn mailboxes_mark_no_trunk() {
        for (trunk, prefix) in [("beta", ""), ("alpha", "44")] {
            let claim = read_claim(&store(), Filter::default(), trunk, Prefix::leading(prefix)).unwrap();
            assert!(claim.answered > 0 && claim.calls.is_empty() && claim.destinations.is_empty(), "{trunk}");
        }
    }
}
