//! `[[lookup]]`: an external server that is queried about a call before it is routed.

use super::{Gateway, Name, Transport, split_host_port, words};
use crate::digits::Prefix;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

words! {
    /// A result that a lookup server is trusted to provide.
    LookupResult {
        /// The routing number of a ported number (RFC 4694).
        Lrn = "lrn",
        /// The caller's name (CNAM).
        Name = "name",
        /// Whether the call is blocked.
        Block = "block",
        /// The trunks to try.
        Route = "route",
    }
}

words! {
    /// The calls that a lookup applies to.
    LookupCalls {
        /// Calls to numbers that are not our DIDs.
        Outbound = "outbound",
        /// Calls to our DIDs.
        Inbound = "inbound",
        /// Both.
        All = "all",
    }
}

words! {
    /// What happens to a call whose lookup fails.
    LookupFallback {
        /// The call continues without the result.
        Continue = "continue",
        /// The call is rejected.
        Reject = "reject",
    }
}

/// An external lookup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lookup {
    /// The name, unique among lookups. They run in the order of their names.
    pub name: Name,
    /// The server; see [`LookupServer`].
    pub url: Name,
    /// The API key of an HTTP server.
    pub password: Option<Name>,
    /// The results that are used. Any others in an answer are ignored.
    pub provides: Vec<LookupResult>,
    /// The direction of the calls that it applies to.
    pub calls: LookupCalls,
    /// The prefixes of the called numbers that it applies to; empty for all.
    pub prefixes: Vec<Prefix>,
    /// The ingress trunks that it applies to; empty for all trunks and SIP users.
    pub trunks: Vec<Name>,
    /// The accounts that it applies to: the caller's, or for an inbound call the DID's. Empty for all.
    pub accounts: Vec<Name>,
    /// The trunks that the server may route a call to.
    pub routes: Vec<Name>,
    /// The longest wait for an answer, in milliseconds.
    pub timeout_ms: u32,
    /// How long an answer is reused, in seconds; 0 disables the cache.
    pub cache_seconds: u32,
    /// What happens to a call without a usable answer.
    pub on_failure: LookupFallback,
    /// The JSON Pointers (RFC 6901) to the results in an HTTP answer that are not at their default place.
    pub fields: Vec<(LookupResult, Name)>,
}

impl Lookup {
    /// The most lookups in the tables. Each may hold threads and a cache on every node.
    pub const MOST: usize = 16;
    /// The default timeout in milliseconds, which allows one retransmission over UDP.
    pub const TIMEOUT_MS: u32 = 1000;

    /// Whether the server is trusted with this result.
    #[must_use]
    pub fn provides(&self, result: LookupResult) -> bool {
        self.provides.contains(&result)
    }
}

impl LookupResult {
    /// All results.
    pub const ALL: [Self; 4] = [Self::Lrn, Self::Name, Self::Block, Self::Route];

    /// The configuration key for the place of this result in an HTTP answer.
    pub(crate) const fn field_key(self) -> &'static str {
        match self {
            Self::Lrn => "lrn_field",
            Self::Name => "name_field",
            Self::Block => "block_field",
            Self::Route => "route_field",
        }
    }
}

/// The server of a lookup, by the scheme of its URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LookupServer {
    /// `sip:HOST[:PORT][;transport=NAME]`: a redirect server.
    Sip(Gateway),
    /// `http://…` or `https://…`, with placeholders.
    Http,
    /// `dns:ZONE` or `dns://ADDRESS[:PORT]/ZONE` (RFC 4501): an ENUM tree.
    Enum {
        /// The name server; `None` for the node's.
        server: Option<SocketAddr>,
        /// The root of the tree, such as `e164.arpa`.
        zone: Name,
    },
}

impl LookupServer {
    /// The placeholders of an HTTP URL.
    pub const PLACEHOLDERS: [&str; 3] = ["{called}", "{caller}", "{password}"];

    /// Parses a lookup's URL; `None` if it has none of the forms above.
    #[must_use]
    pub fn of_url(url: &str) -> Option<Self> {
        match url.split_once(':')? {
            ("http" | "https", _) => Some(Self::Http),
            ("sip", rest) => {
                let (address, transport) = rest.split_once(";transport=").unwrap_or((rest, "udp"));
                split_host_port(address)?;
                let transport = Transport::of_word(transport)?;
                Some(Self::Sip(Gateway { address: address.into(), transport, priority: 1, weight: 1, ping_seconds: 0 }))
            }
            ("dns", rest) => {
                let (server, zone) = match rest.strip_prefix("//") {
                    None => (None, rest),
                    Some(rest) => {
                        let (server, zone) = rest.split_once('/')?;
                        (Some(server.parse().or_else(|_| format!("{server}:53").parse()).ok()?), zone)
                    }
                };
                super::is_domain(zone).then(|| Self::Enum { server, zone: zone.into() })
            }
            _ => None,
        }
    }
}
