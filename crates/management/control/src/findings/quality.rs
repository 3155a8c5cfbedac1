//! Findings about the customers, carriers and destinations whose calls have gone bad.

use super::counted;
use crate::reports::degradation::{
    CallQualitySurvey, Degradation, DegradationSymptom, QualitySubject, QualitySubjectKind,
};
use api::Finding;
use api::Severity::{Critical, Notice, Warning};
use primitives::clock::Wall;
use routing::View;

/// The reasons of a CDR that add nothing to its SIP status code.
pub const GENERIC_CDR_REASONS: [&str; 2] = ["the carrier refused the call", "the phone refused the call"];
/// The fewest failed calls that are critical. An A-Z deck has thousands of destinations with a few calls a day.
const MIN_CRITICAL_CALLS: u64 = 20;
const MAX_ALSO_AFFECTED_NAMES: usize = 4;

/// The degradations that last, and that nothing else explains.
pub(crate) fn check_quality(view: &View, survey: &CallQualitySurvey, now: Wall) -> Vec<Finding> {
    let is_current = |found: &&Degradation| found.until.is_none() && found.due_to.is_none() && !is_blocked(found);
    survey.degradations.iter().filter(is_current).map(|found| describe_degradation(view, survey, found, now)).collect()
}

/// The name of a symptom's figure.
#[must_use]
pub const fn figure_name(symptom: DegradationSymptom) -> &'static str {
    match symptom {
        DegradationSymptom::Failures => "NER",
        DegradationSymptom::NoAnswers => "ASR",
        DegradationSymptom::Quiet => "Calls per hour",
        DegradationSymptom::PoorAudio => "MOS",
        DegradationSymptom::SlowSetup => "PDD",
    }
}

/// The [`Finding::subject_type`] of a kind of subject.
#[must_use]
pub const fn subject_type(kind: QualitySubjectKind) -> &'static str {
    match kind {
        QualitySubjectKind::Account => "account",
        QualitySubjectKind::IngressTrunk => "ingress_trunk",
        QualitySubjectKind::EgressTrunk => "trunk",
        QualitySubjectKind::Destination => "destination",
    }
}

/// A degradation as a finding. One that is over or intended is a notice.
#[must_use]
pub fn describe_degradation(view: &View, survey: &CallQualitySurvey, found: &Degradation, now: Wall) -> Finding {
    let Degradation { subject, symptom, .. } = found;
    let is_outgoing = matches!(subject.kind, QualitySubjectKind::EgressTrunk | QualitySubjectKind::Destination);
    let is_outage = *symptom == DegradationSymptom::Failures && found.since.is_some() && found.due_to.is_none();
    let severity = if found.until.is_some() || is_taken_out(view, subject, now) || is_blocked(found) {
        Notice
    } else if is_outage && is_outgoing && found.calls >= MIN_CRITICAL_CALLS {
        Critical
    } else {
        Warning
    };
    let (what, fix) = match symptom {
        DegradationSymptom::Failures if is_outgoing => {
            ("failed calls", "route them to another vendor, and open a ticket")
        }
        DegradationSymptom::Failures => ("failed calls", "read the reasons with `tandem cdr --failed`"),
        DegradationSymptom::NoAnswers => ("few answers on calls", "place a test call, and compare the vendors"),
        DegradationSymptom::Quiet => ("no calls", "ask the customer whether it can reach the switch"),
        DegradationSymptom::PoorAudio => ("poor audio on calls", "find the lossy leg with `tandem calls show`"),
        DegradationSymptom::SlowSetup => ("slow setup of calls", "find the slow attempt with `tandem calls show`"),
    };
    let finding = severity
        .finding("quality", format!("{what} {}", with_direction(subject)), fix)
        .about(subject_type(subject.kind), &subject.name)
        .with_evidence(describe_figures(survey, found));
    let alert = (*symptom == DegradationSymptom::Quiet).then(|| "CustomerWentQuiet".to_owned());
    Finding { since: found.since.map(api::show_time), alert, ..finding }
}

fn describe_figures(survey: &CallQualitySurvey, found: &Degradation) -> String {
    let (decimals, unit) = match found.symptom {
        DegradationSymptom::Quiet => {
            return format!("it placed {:.0} calls per hour before", found.usual.unwrap_or(0.0));
        }
        DegradationSymptom::Failures | DegradationSymptom::NoAnswers => (0, " %"),
        DegradationSymptom::PoorAudio => (1, ""),
        DegradationSymptom::SlowSetup => (1, " s"),
    };
    let calls = counted(found.calls, "call");
    let mut text = format!("{} {:.decimals$}{unit} over {calls}", figure_name(found.symptom), found.value);
    if let Some(usual) = found.usual {
        text += &format!(", usually {usual:.decimals$}{unit}");
    }
    if let Some((code, reason)) = &found.cause {
        text += &format!(". Mostly {code} {}", u16::try_from(*code).map_or("", sip::status::reason));
        if !GENERIC_CDR_REASONS.contains(&&**reason) {
            text += &format!(": {reason}");
        }
    }
    text + &describe_related(survey, found)
}

/// A sentence on the degradation that explains this one, or on those that this one explains.
fn describe_related(survey: &CallQualitySurvey, found: &Degradation) -> String {
    let explained = survey.degradations.iter().filter(|other| other.due_to.as_ref() == Some(&found.subject));
    let names: Vec<&str> = explained.map(|other| &*other.subject.name).collect();
    match (&found.due_to, names.len()) {
        (Some(cause), _) => format!(". These are mostly calls {}", with_direction(cause)),
        (None, 0) => String::new(),
        (None, ..=MAX_ALSO_AFFECTED_NAMES) => format!(". Also affects {}", names.join(", ")),
        (None, count) => {
            let named = names[..MAX_ALSO_AFFECTED_NAMES].join(", ");
            format!(". Also affects {named} and {} more", count - MAX_ALSO_AFFECTED_NAMES)
        }
    }
}

/// Whether an operator has already stopped the subject's calls. No good ones will then follow to end its bad period.
fn is_taken_out(view: &View, QualitySubject { kind, name }: &QualitySubject, now: Wall) -> bool {
    match kind {
        QualitySubjectKind::Account => view.account(name).is_some_and(|account| account.suspended),
        QualitySubjectKind::EgressTrunk => view.trunk(name).is_some_and(|trunk| trunk.is_disabled(now)),
        QualitySubjectKind::IngressTrunk | QualitySubjectKind::Destination => false,
    }
}

/// Whether the calls fail because a fraud incident blocks them, as intended.
fn is_blocked(found: &Degradation) -> bool {
    found.cause.as_ref().is_some_and(|(code, reason)| *code == 403 && reason.contains("fraud"))
}

/// `from acme`, or `to alpha`.
fn with_direction(QualitySubject { kind, name }: &QualitySubject) -> String {
    match kind {
        QualitySubjectKind::Account | QualitySubjectKind::IngressTrunk => format!("from {name}"),
        QualitySubjectKind::EgressTrunk | QualitySubjectKind::Destination => format!("to {name}"),
    }
}
