//! Says in one line how a call went, or why it failed.

use super::snippets::sip_status;
use crate::ui::{self, StatusColour};
use cdr::{Amount, Cdr, Column, TotalsContribution};
use control::findings::quality::GENERIC_CDR_REASONS;

/// The MOS below which most listeners complain.
const POOR_MOS: Amount = Amount(3_100_000);

/// The trunk or SIP user that an attempt went to; empty if there was none.
pub(super) fn callee(row: &Cdr) -> &str {
    Some(row.get(Column::EgressTrunk)).filter(|name| !name.is_empty()).unwrap_or(row.get(Column::EgressUser))
}

/// The trunk or SIP user that a call came from.
pub(super) fn caller(row: &Cdr) -> &str {
    Some(row.get(Column::IngressTrunk)).filter(|name| !name.is_empty()).unwrap_or(row.get(Column::IngressUser))
}

/// How an attempt ended, in a few words. It is bad only if a network failed, as for the NER.
pub(super) fn outcome(row: &Cdr) -> (StatusColour, String) {
    let status = || sip_status(row.integer(Column::SipCode).unwrap_or(0));
    match TotalsContribution::of(row).first().is_some_and(|fact| fact.measures.effective_attempts > 0) {
        _ if row.is_answered() => (StatusColour::Good, "Answered".to_owned()),
        _ if row.is_correction() => (StatusColour::Neutral, "Correction".to_owned()),
        true if row.get(Column::EndedBy) == "caller" => (StatusColour::Neutral, "Cancelled".to_owned()),
        true => (StatusColour::Neutral, status()),
        false => (StatusColour::Bad, status()),
    }
}

/// The summary of an ended call, from its final CDR and those of its earlier attempts.
pub(super) fn of_ended(earlier: &[Cdr], last: &Cdr) -> (StatusColour, String) {
    let (reason, by, to) = (last.get(Column::Reason), last.get(Column::EndedBy), callee(last));
    let status = sip_status(last.integer(Column::SipCode).unwrap_or(0));
    let at = if to.is_empty() { String::new() } else { format!(" at {to}") };
    let mut text = match by {
        _ if last.is_answered() => {
            let talked = ui::duration(last.integer(Column::DurationMs).unwrap_or(0));
            match (by, reason) {
                ("caller" | "callee", "bye") => format!("Answered{at}; the {by} hung up after {talked}."),
                (_, "operator") => format!("Answered{at}; an operator ended it after {talked}."),
                _ => format!("Answered{at}, and ended after {talked}: {reason}."),
            }
        }
        "caller" => {
            let waited = last.ended().0.saturating_sub(last.time(Column::Started).unwrap_or_default().0) / 1_000;
            format!("The caller gave up after waiting {waited} s for an answer{at}.")
        }
        "callee" if GENERIC_CDR_REASONS.contains(&reason) => format!("Rejected{at} with {status}."),
        _ if to.is_empty() => format!("Tandem rejected the call with {status}: {reason}."),
        _ => format!("Failed{at} with {status}: {reason}."),
    };
    let failures = earlier.iter().filter(|row| !row.is_answered() && !row.is_correction());
    let failures: Vec<String> = failures.map(|row| format!("{} ({})", callee(row), row.get(Column::SipCode))).collect();
    if !failures.is_empty() {
        text += &format!(" Tried before: {}.", failures.join(", "));
    }
    let mut diagnoses = earlier.iter().chain([last]).map(|row| row.get(Column::AudioDiagnosis));
    if let Some(diagnosis) = diagnoses.rfind(|diagnosis| !diagnosis.is_empty()) {
        return (StatusColour::Warn, format!("{text} {diagnosis}"));
    }
    match last.amount(Column::Mos).filter(|mos| (Amount(1)..POOR_MOS).contains(mos)) {
        Some(_) => (StatusColour::Warn, format!("{text} The audio was poor (MOS {}).", last.get(Column::Mos))),
        None => (outcome(last).0, text),
    }
}

/// The summary of a call that has not ended.
pub(super) fn of_live(call: &api::Call) -> String {
    let to = call.egress_user.as_ref().unwrap_or(&call.egress_trunk);
    let at = if to.is_empty() { String::new() } else { format!(" at {to}") };
    match &*call.state {
        "answered" | "connected" => format!("Answered{at}, and up for {}.", ui::duration(call.seconds * 1_000)),
        "setup" => format!("Being set up{at}."),
        "moved" => "Taken over by a node that does not respond.".to_owned(),
        state => format!("{}{at}.", ui::capitalised(state)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(trunk: &str, by: &str, code: &str, q850: &str, reason: &str) -> Cdr {
        let columns = [Column::EgressTrunk, Column::EndedBy, Column::SipCode, Column::Q850, Column::Reason];
        Cdr::default().with(&columns.into_iter().zip([trunk, by, code, q850, reason]).collect::<Vec<_>>())
    }

    #[test]
    fn the_summary_names_who_ended_the_call_and_why() {
        let busy = attempt("beta", "callee", "486", "17", "the carrier refused the call");
        let silent = attempt("alpha", "switch", "408", "102", "the carrier did not answer");
        let noisy = attempt("beta", "caller", "200", "16", "bye").with(&[
            (Column::Answered, "2027-01-01T00:00:00.000Z"),
            (Column::DurationMs, "65000"),
            (Column::Mos, "2.10"),
        ]);
        let summary = |rows: &[&Cdr]| {
            let rows: Vec<Cdr> = rows.iter().copied().cloned().collect();
            let (last, earlier) = rows.split_last().unwrap();
            of_ended(earlier, last).1
        };
        assert_eq!(summary(&[&silent, &busy]), "Rejected at beta with 486 Busy Here. Tried before: alpha (408).");
        assert_eq!(summary(&[&silent]), "Failed at alpha with 408 Request Timeout: the carrier did not answer.");
        assert_eq!(
            summary(&[&noisy]),
            "Answered at beta; the caller hung up after 1:05. The audio was poor (MOS 2.10)."
        );
        let diagnosed = noisy.with(&[(Column::AudioDiagnosis, "The fault was in Tandem.")]);
        assert!(summary(&[&diagnosed]).ends_with("after 1:05. The fault was in Tandem."));
        let unrouted = attempt("", "switch", "404", "3", "no route");
        assert_eq!(summary(&[&unrouted]), "Tandem rejected the call with 404 Not Found: no route.");
        assert!(matches!([&busy, &silent].map(|row| outcome(row).0), [StatusColour::Neutral, StatusColour::Bad]));
    }
}
