//! Classifies headers for forwarding between legs. Headers not listed here pass byte for byte.

use sip::Name;

/// How a header is forwarded. Topology hiding and privacy depend on this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HeaderTreatment {
    /// The header is forwarded unchanged.
    Passes,
    /// The header is specific to one hop, dialog or network, so we regenerate or drop it.
    Ours,
    /// Asserted identity or privacy, rewritten according to policy (RFC 3325).
    Identity,
    /// A signature over the caller's number (RFC 8224).
    Signature,
    /// The forwarding history, with hosts replaced (RFC 5806, RFC 7044).
    Forwarders,
    /// The header has another address of a person, such as Reply-To or Referred-By. It is forwarded with its host
    /// replaced, and dropped if the sender requests privacy (RFC 3323 §4.1).
    People,
    /// The header has the URI of a resource hosted by the sender.
    HostedUri,
    /// The header selects a ring tone.
    Ringing,
    /// The header is forwarded unchanged unless the sender requests privacy.
    Personal,
}

/// How to forward the headers for which the SIP parser has no `Name` variant. The P- headers are private to one
/// operator's network (RFC 7315 §5).
const OTHER_HEADERS: [(&str, HeaderTreatment); 21] = [
    ("Alert-Info", HeaderTreatment::Ringing),
    ("Call-Info", HeaderTreatment::HostedUri),
    ("Error-Info", HeaderTreatment::HostedUri),
    ("Join", HeaderTreatment::Ours),
    ("Organization", HeaderTreatment::Personal),
    ("P-Access-Network-Info", HeaderTreatment::Ours),
    ("P-Associated-URI", HeaderTreatment::Ours),
    ("P-Called-Party-ID", HeaderTreatment::Ours),
    ("P-Charge-Info", HeaderTreatment::People),
    ("P-Charging-Function-Addresses", HeaderTreatment::Ours),
    ("P-Charging-Vector", HeaderTreatment::Ours),
    ("P-Profile-Key", HeaderTreatment::Ours),
    ("P-Served-User", HeaderTreatment::Ours),
    ("P-User-Database", HeaderTreatment::Ours),
    ("P-Visited-Network-ID", HeaderTreatment::Ours),
    ("Reply-To", HeaderTreatment::People),
    ("Security-Client", HeaderTreatment::Ours),
    ("Security-Server", HeaderTreatment::Ours),
    ("Security-Verify", HeaderTreatment::Ours),
    ("Service-Route", HeaderTreatment::Ours),
    ("Target-Dialog", HeaderTreatment::Ours),
];

/// The headers that pass between a carrier and another party: those that calls need, and that do not name the sender.
/// Single letters are compact forms.
const TRANSIT_HEADERS: [&str; 34] = [
    "Accept",
    "Alert-Info",
    "Allow-Events",
    "Content-Disposition",
    "Content-Encoding",
    "Content-ID",
    "Date",
    "Diversion",
    "Event",
    "Expires",
    "History-Info",
    "Identity",
    "Info-Package",
    "MIME-Version",
    "P-Early-Media",
    "Priority",
    "Recv-Info",
    "Refer-Sub",
    "Refer-To",
    "Referred-By",
    "Resource-Priority",
    "Retry-After",
    "Session-ID",
    "Subscription-State",
    "User-to-User",
    "Attestation-Info",
    "P-Attestation-Indicator",
    "Origination-Id",
    "b",
    "e",
    "o",
    "r",
    "u",
    "y",
];

/// Whether the header with this name passes in a call with a carrier.
pub(crate) fn is_transit(text: &[u8]) -> bool {
    TRANSIT_HEADERS.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(text))
}

/// Classifies a header. `text` is its name as received.
#[allow(clippy::wildcard_enum_match_arm, reason = "headers pass unless they are listed")]
pub(crate) fn treatment(name: Name, text: &[u8]) -> HeaderTreatment {
    let known = |other: &str| other.as_bytes().eq_ignore_ascii_case(text);
    match name {
        Name::Other => {
            OTHER_HEADERS.iter().find(|(other, _)| known(other)).map_or(HeaderTreatment::Passes, |(_, it)| *it)
        }
        Name::PAssertedIdentity | Name::PPreferredIdentity | Name::RemotePartyId | Name::Privacy => {
            HeaderTreatment::Identity
        }
        Name::Diversion | Name::HistoryInfo => HeaderTreatment::Forwarders,
        Name::ReferredBy => HeaderTreatment::People,
        Name::Subject => HeaderTreatment::Personal,
        Name::Identity => HeaderTreatment::Signature,
        Name::Via
        | Name::From
        | Name::To
        | Name::CallId
        | Name::CSeq
        | Name::Contact
        | Name::InReplyTo
        | Name::MaxForwards
        | Name::Route
        | Name::RecordRoute
        | Name::Path
        | Name::ContentLength
        | Name::ContentType
        | Name::Authorization
        | Name::AuthenticationInfo
        | Name::ProxyAuthorization
        | Name::ProxyAuthenticate
        | Name::ProxyRequire
        | Name::WwwAuthenticate
        | Name::Require
        | Name::Supported
        | Name::Unsupported
        | Name::Allow
        | Name::SessionExpires
        | Name::MinSe
        | Name::RAck
        | Name::Replaces
        | Name::RSeq
        | Name::Server
        | Name::UserAgent
        | Name::Timestamp
        | Name::Warning => HeaderTreatment::Ours,
        _ => HeaderTreatment::Passes,
    }
}
