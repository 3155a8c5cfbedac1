//! Classifies headers for forwarding between legs. Headers not listed here pass byte for byte.

use sip::Name;

/// How a header is forwarded. Topology hiding and privacy depend on this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HeaderForwardingRule {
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
const EXTENSION_HEADER_FORWARDING_RULES: [(&str, HeaderForwardingRule); 21] = [
    ("Alert-Info", HeaderForwardingRule::Ringing),
    ("Call-Info", HeaderForwardingRule::HostedUri),
    ("Error-Info", HeaderForwardingRule::HostedUri),
    ("Join", HeaderForwardingRule::Ours),
    ("Organization", HeaderForwardingRule::Personal),
    ("P-Access-Network-Info", HeaderForwardingRule::Ours),
    ("P-Associated-URI", HeaderForwardingRule::Ours),
    ("P-Called-Party-ID", HeaderForwardingRule::Ours),
    ("P-Charge-Info", HeaderForwardingRule::People),
    ("P-Charging-Function-Addresses", HeaderForwardingRule::Ours),
    ("P-Charging-Vector", HeaderForwardingRule::Ours),
    ("P-Profile-Key", HeaderForwardingRule::Ours),
    ("P-Served-User", HeaderForwardingRule::Ours),
    ("P-User-Database", HeaderForwardingRule::Ours),
    ("P-Visited-Network-ID", HeaderForwardingRule::Ours),
    ("Reply-To", HeaderForwardingRule::People),
    ("Security-Client", HeaderForwardingRule::Ours),
    ("Security-Server", HeaderForwardingRule::Ours),
    ("Security-Verify", HeaderForwardingRule::Ours),
    ("Service-Route", HeaderForwardingRule::Ours),
    ("Target-Dialog", HeaderForwardingRule::Ours),
];

/// The headers that pass between a carrier and another party: those that calls need, and that do not name the sender.
/// Single letters are compact forms.
const CARRIER_HEADER_ALLOWLIST: [&str; 34] = [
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
pub(crate) fn passes_to_carriers(text: &[u8]) -> bool {
    CARRIER_HEADER_ALLOWLIST.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(text))
}

/// Classifies a header. `text` is its name as received.
#[allow(clippy::wildcard_enum_match_arm, reason = "headers pass unless they are listed")]
pub(crate) fn forwarding_rule(name: Name, text: &[u8]) -> HeaderForwardingRule {
    let known = |other: &str| other.as_bytes().eq_ignore_ascii_case(text);
    match name {
        Name::Other => EXTENSION_HEADER_FORWARDING_RULES
            .iter()
            .find(|(other, _)| known(other))
            .map_or(HeaderForwardingRule::Passes, |(_, it)| *it),
        Name::PAssertedIdentity | Name::PPreferredIdentity | Name::RemotePartyId | Name::Privacy => {
            HeaderForwardingRule::Identity
        }
        Name::Diversion | Name::HistoryInfo => HeaderForwardingRule::Forwarders,
        Name::ReferredBy => HeaderForwardingRule::People,
        Name::Subject => HeaderForwardingRule::Personal,
        Name::Identity => HeaderForwardingRule::Signature,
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
        | Name::Warning => HeaderForwardingRule::Ours,
        _ => HeaderForwardingRule::Passes,
    }
}
