//! Compares the CDRs with the carrier's log of answered legs, by the simulation's clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tests::Cdr;

use crate::clocks::MAX_DRIFT_PPM;
use crate::parties::{PartyChecker, PartyRole};

/// The latency of the answer and the BYE, with one retransmission.
const NO_FAULT_TOLERANCE: Duration = Duration::from_millis(700);
/// The tolerance for a call that a fault has affected.
const FAULT_TOLERANCE: Duration = Duration::from_secs(2);
/// How long a failure affects calls after it has ended.
const FAULT_IMPACT_WINDOW: Duration = Duration::from_secs(2);

/// The legs that the carrier answered and that have no row. A leg that had audio needs an answered one. The calls
/// `without_copy` are left out.
pub(crate) fn unrecorded_legs(rows: &[Cdr], parties: &PartyChecker, without_copy: &BTreeSet<u64>) -> Vec<String> {
    let ended = parties.talking.ended.borrow();
    let legs = ended.values().map(|(party, _)| party).filter(|party| party.kind == PartyRole::Callee);
    let legs = legs.filter(|leg| leg.serial.is_none_or(|serial| !without_copy.contains(&serial)));
    let unrecorded = legs.filter(|leg| {
        !rows.iter().any(|row| row.egress_call_id == leg.call_id && (row.is_answered() || leg.peer.is_none()))
    });
    unrecorded.take(3).map(|leg| format!("an answered leg has no row: {leg:?}")).collect()
}

/// The number of calls that were compared, and those that were billed twice, or for too long or too short a time.
/// `unrecorded` has the times, by serial number, that no disk or standby could record.
pub(crate) fn compare(
    rows: &[Cdr],
    parties: &PartyChecker,
    unrecorded: &BTreeMap<u64, Duration>,
) -> (usize, Vec<String>) {
    let (ended, mut sold, mut faults) = (parties.talking.ended.borrow(), BTreeSet::new(), Vec::new());
    let mut ids = BTreeSet::new();
    for row in rows.iter().filter(|row| row.is_answered() && !row.sell_amount.is_empty() && ids.insert(&row.id)) {
        let (Some((caller, caller_end)), Some((callee, callee_end))) =
            (ended.get(&row.ingress_call_id), ended.get(&row.egress_call_id))
        else {
            continue;
        };
        if row.duration_ms > Some(0) && !sold.insert(&row.ingress_call_id) {
            faults.push(format!("{} is charged twice", row.ingress_call_id));
        }
        let (answer, hangup) = (caller.connected.max(callee.connected), *caller_end.min(callee_end));
        let is_calm =
            parties.trouble_within(answer.saturating_sub(FAULT_IMPACT_WINDOW)..hangup + NO_FAULT_TOLERANCE).is_zero();
        let tolerance = if is_calm { NO_FAULT_TOLERANCE } else { FAULT_TOLERANCE };
        // A node of an intact cluster has no sign that a party's BYE is being lost, so it bills until that arrives.
        let around_hangup = (caller.target.ip(), hangup)..(caller.target.ip(), hangup + NO_FAULT_TOLERANCE);
        let is_bye_delayed = row.reason == "bye" && parties.uplink_outages.range(around_hangup).next().is_some();
        let end = if is_bye_delayed { *caller_end.max(callee_end) } else { hangup };
        let connected = end.saturating_sub(caller.connected.min(callee.connected));
        let most = connected.mul_f64(1.0 + MAX_DRIFT_PPM as f64 / 1e6) + tolerance;
        // Time without audio need not be billed.
        let unrecorded = callee.serial.and_then(|serial| unrecorded.get(&serial)).copied().unwrap_or_default();
        let least = callee.heard.min(hangup).saturating_sub(answer + callee.silence + tolerance + unrecorded);
        let correction = rows.iter().filter(|it| it.corrects == row.id).max_by_key(|it| it.attempt);
        let billed_ms = correction.map_or(row.duration_ms, |correction| correction.corrected_duration_ms);
        let billed = Duration::from_millis(billed_ms.unwrap_or_default());
        if !(least..=most).contains(&billed) {
            faults.push(format!(
                "{} is billed for {billed:?} instead of {least:?} to {most:?} by {} ({:?}, {}): caller {:?}, callee {} {:?}",
                row.ingress_call_id,
                row.node,
                correction.unwrap_or(row).reason,
                correction.unwrap_or(row).id,
                caller.connected..*caller_end,
                callee.call_id,
                callee.connected..*callee_end
            ));
        }
    }
    faults.truncate(3);
    (sold.len(), faults)
}
