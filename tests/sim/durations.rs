//! Compares each billed duration with the time for which the call's parties were connected, by the simulation's clock.

use crate::clocks::FAST;
use crate::parties::Parties;
use std::time::Duration;
use tests::Cdr;

/// The latency of the answer and the BYE, with one retransmission.
const SIGNALLING: Duration = Duration::from_millis(700);
/// A call that ends during a failure is billed up to its last heartbeat.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long a failure affects calls after it has ended.
const AFTERMATH: Duration = Duration::from_secs(2);

/// The number of calls that were compared, and those that were billed for too long or too short a time.
pub(crate) fn compare(rows: &[Cdr], parties: &Parties) -> (usize, Vec<String>) {
    let (ended, mut compared, mut faults) = (parties.talking.ended.borrow(), 0, Vec::new());
    let is_disturbed = |at: Duration| !parties.trouble_within(at.saturating_sub(AFTERMATH)..at + SIGNALLING).is_zero();
    for row in rows.iter().filter(|row| row.last && row.is_answered()) {
        let (Some((caller, caller_end)), Some((callee, callee_end))) =
            (ended.get(&row.ingress_call_id), ended.get(&row.egress_call_id))
        else {
            continue;
        };
        let (answer, hangup) = (caller.connected.max(callee.connected), *caller_end.min(callee_end));
        let is_estimated = ["ended_while_down", "process_died"].contains(&row.reason.as_str());
        // A BYE that cannot reach the call's node leaves the other party connected.
        let end = if is_disturbed(hangup) && !is_estimated { *caller_end.max(callee_end) } else { hangup };
        let most =
            end.saturating_sub(caller.connected.min(callee.connected)).mul_f64(1.0 + FAST as f64 / 1e6) + SIGNALLING;
        // Time without audio need not be billed, nor time that only an isolated or failed node has seen.
        let heard = caller.heard.min(hangup);
        let unseen = if is_estimated && is_disturbed(heard) {
            parties.trouble_within(answer..heard) + HEARTBEAT
        } else {
            Duration::ZERO
        };
        let least = heard.saturating_sub(answer + unseen + SIGNALLING);
        let billed = Duration::from_millis(row.duration_ms.unwrap_or_default());
        compared += 1;
        let (audio, connected) = (heard.saturating_sub(answer), hangup.saturating_sub(answer));
        tracing::debug!(call = %row.ingress_call_id, ?billed, ?audio, ?connected, reason = %row.reason, "duration");
        if !(least..=most).contains(&billed) {
            faults.push(format!(
                "{} is billed for {billed:?} instead of {least:?} to {most:?} by {} ({:?}): caller {:?}, callee {:?}",
                row.ingress_call_id,
                row.node,
                row.reason,
                caller.connected..*caller_end,
                callee.connected..*callee_end
            ));
        }
    }
    faults.truncate(3);
    (compared, faults)
}
