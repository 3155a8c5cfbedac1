//! Compares a customer's or a carrier's CDRs with ours, and explains the differences.
//!
//! The store is read twice. The first pass keeps only our calls to the numbers in the partner's file, so that memory
//! depends on the file. The second finds the calls that the file lacks.

mod attribution;
mod cause;
mod matching;
mod our_calls;
mod outcome;
#[cfg(test)]
mod tests;

pub use attribution::{DiscrepancyGroup, DiscrepancyGroupKey, DiscrepancyGrouper, DiscrepancyTally};
pub use cause::{DiscrepancyCause, tariff_cause};
pub use our_calls::{OurCall, ReconciliationPartner};
pub use outcome::{CallDiscrepancy, DiscrepancyKind, MAX_LISTED_DISCREPANCIES, Reconciliation, Subtotal};

use cause::PartnerFilePrecision;
use cdr::{Amount, Error, Store};
use importer::{PartnerCall, PartnerCallList};
use matching::{PartnerCallMatch, PartnerCallMatcher, number_key};
use primitives::clock::Wall;
use std::collections::BTreeSet;
use std::ops::Range;

/// The most of our CDRs that may have a called number of the file.
pub const MAX_RECONCILE_CANDIDATE_CDRS: usize = 2_000_000;
/// The largest clock offset that is detected, in milliseconds. No time zone is further from UTC.
const MAX_CLOCK_OFFSET_MS: u64 = 15 * 3_600_000;
/// The longest time from a call's start to its end, in milliseconds.
const MAX_CALL_MS: u64 = 5 * 3_600_000;
/// The longest time that a file or a period may span, in days.
const MAX_RECONCILE_PERIOD_DAYS: u64 = 400;

/// Compares the partner's calls with ours. `period` selects our calls by their end time, as an invoice does. Without
/// it, the comparison covers the time from the file's first call to its last.
///
/// # Errors
/// The store failed, a limit is exceeded, the file has no calls, or the currencies differ.
pub fn reconcile(
    store: &dyn Store,
    party: &ReconciliationPartner,
    theirs: &PartnerCallList,
    period: Option<Range<Wall>>,
) -> Result<Reconciliation, Error> {
    let times = || theirs.calls.iter().map(|call| call.time);
    let (first, last) = times().min().zip(times().max()).ok_or_else(|| invalid("the file has no answered calls"))?;
    let is_too_long =
        |since: Wall, until: Wall| until.0.saturating_sub(since.0) > MAX_RECONCILE_PERIOD_DAYS * 86_400_000;
    if is_too_long(first, last) || period.as_ref().is_some_and(|period| is_too_long(period.start, period.end)) {
        return Err(invalid(&format!(
            "the calls or the period span more than {MAX_RECONCILE_PERIOD_DAYS} days; check the dates"
        )));
    }
    let nearby = Wall(first.0.saturating_sub(MAX_CLOCK_OFFSET_MS))..Wall(last.0 + MAX_CLOCK_OFFSET_MS + MAX_CALL_MS);
    let ours = candidates(store, party, theirs, nearby)?;
    let precision = PartnerFilePrecision::of(theirs);
    let matcher = PartnerCallMatcher::new(theirs, &ours, precision);
    let offset_ms = matcher.offset_ms();
    // A time in whole seconds stands for all of that second.
    let last = if times().all(|time| time.0.is_multiple_of(1_000)) { Wall(last.0 + 999) } else { last };
    let (first, last) = (matching::corrected(first, offset_ms), matching::corrected(last, offset_ms));
    let covered = period.clone().unwrap_or(first..Wall(last.0 + 1));
    let mut result = Reconciliation::new(theirs, covered, offset_ms);
    let mut paired = BTreeSet::new();
    for (their, found) in theirs.calls.iter().zip(matcher.pair(offset_ms)) {
        match found {
            PartnerCallMatch::Ours(index) => {
                paired.insert((&*ours[index].id, ours[index].part));
                compare(their, &ours[index], period.as_ref(), precision, &mut result)?;
            }
            PartnerCallMatch::Duplicate => result.add_theirs(their, None, Some(DiscrepancyCause::Duplicate)),
            PartnerCallMatch::None => result.add_theirs(their, None, None),
        }
    }
    let scanned = period.clone().unwrap_or(first..Wall(last.0 + MAX_CALL_MS));
    party.scan(store, scanned, true, |our| {
        let is_covered = period.is_some() || {
            let (from, to) = our.span(theirs.has_end_times);
            to >= first && from <= last
        };
        if is_covered && !paired.contains(&(&*our.id, our.part)) {
            let began_earlier = period.as_ref().is_some_and(|period| our.started < period.start);
            let cause = if our.is_masked {
                Some(DiscrepancyCause::Masked)
            } else {
                began_earlier.then_some(DiscrepancyCause::PeriodEdge)
            };
            result.add_ours(our, cause)?;
        }
        Ok(())
    })?;
    Ok(result)
}

/// Our calls and failed attempts to the numbers in the file.
fn candidates(
    store: &dyn Store,
    party: &ReconciliationPartner,
    theirs: &PartnerCallList,
    ended: Range<Wall>,
) -> Result<Vec<OurCall>, Error> {
    let wanted: BTreeSet<u32> = theirs.calls.iter().map(|call| number_key(&call.called)).collect();
    let mut ours = Vec::new();
    party.scan(store, ended, false, |our| {
        if our.numbers.iter().any(|number| wanted.contains(&number_key(number))) {
            ours.push(our);
        }
        if ours.len() > MAX_RECONCILE_CANDIDATE_CDRS {
            return Err(invalid(&format!(
                "more than {MAX_RECONCILE_CANDIDATE_CDRS} of our CDRs may match; split the file by date"
            )));
        }
        Ok(())
    })?;
    ours.sort_by_key(|our| our.ended);
    Ok(ours)
}

fn compare(
    their: &PartnerCall,
    our: &OurCall,
    period: Option<&Range<Wall>>,
    precision: PartnerFilePrecision,
    result: &mut Reconciliation,
) -> Result<(), Error> {
    if our.answered.is_none() {
        result.add_theirs(their, Some(our), Some(DiscrepancyCause::NotAnswered));
    } else if period.is_some_and(|period| !period.contains(&our.ended)) {
        result.add_theirs(their, Some(our), Some(DiscrepancyCause::PeriodEdge));
    } else if !precision.durations_agree(their, our) {
        let amount = their.amount.map_or_else(|| our.price_of(their.duration_ms), Amount);
        result.add_pair(their, our, amount, Some((DiscrepancyKind::Duration, precision.duration_cause(their, our))))?;
    } else {
        let amount = their.amount.map_or(our.amount, Amount);
        result.add_pair(
            their,
            our,
            amount,
            precision.price_cause(amount, our).map(|it| (DiscrepancyKind::Price, Some(it))),
        )?;
    }
    Ok(())
}

fn invalid(what: &str) -> Error {
    Error::Invalid(what.to_owned())
}
