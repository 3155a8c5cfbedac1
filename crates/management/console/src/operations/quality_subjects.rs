//! The labels and URLs of the customers, destinations and trunks whose call quality is shown.

use crate::url;
use control::findings;
use control::reports::degradation::{QualitySubject, QualitySubjectKind};

/// How a kind of subject is named.
pub(super) struct QualitySubjectLabels {
    pub(super) kind: QualitySubjectKind,
    /// In URLs.
    pub(super) slug: &'static str,
    pub(super) one: &'static str,
    pub(super) many: &'static str,
    /// The parameter of the CDR search that selects its calls.
    pub(super) filter: &'static str,
}

pub(super) const QUALITY_SUBJECT_LABELS: [QualitySubjectLabels; 4] = [
    QualitySubjectLabels {
        kind: QualitySubjectKind::Account,
        slug: "customers",
        one: "Customer",
        many: "Customers",
        filter: "charged_to",
    },
    QualitySubjectLabels {
        kind: QualitySubjectKind::Destination,
        slug: "destinations",
        one: "Destination",
        many: "Destinations",
        filter: "destination",
    },
    QualitySubjectLabels {
        kind: QualitySubjectKind::EgressTrunk,
        slug: "egress",
        one: "Egress trunk",
        many: "Egress trunks",
        filter: "egress_trunk",
    },
    QualitySubjectLabels {
        kind: QualitySubjectKind::IngressTrunk,
        slug: "ingress",
        one: "Ingress trunk",
        many: "Ingress trunks",
        filter: "ingress_trunk",
    },
];

fn names(kind: QualitySubjectKind) -> &'static QualitySubjectLabels {
    QUALITY_SUBJECT_LABELS.iter().find(|names| names.kind == kind).expect("every kind has names")
}

/// The name is a parameter, because a destination's may be any text, even `..`.
pub(super) fn subject_url(subject: &QualitySubject) -> String {
    url(&format!("/quality/{}", names(subject.kind).slug), &[("name", &subject.name)])
}

/// The page of the subject of a finding about call quality.
pub(super) fn finding_url(subject_type: &str, name: &str) -> Option<String> {
    let labels = QUALITY_SUBJECT_LABELS.iter().find(|it| findings::quality::subject_type(it.kind) == subject_type)?;
    Some(subject_url(&QualitySubject { kind: labels.kind, name: name.to_owned() }))
}
