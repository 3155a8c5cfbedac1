//! What the server knows about the sender of a request, apart from its credentials.

use axum::http::HeaderMap;
use primitives::ip::IpNetwork;
use std::net::{IpAddr, SocketAddr};

/// An extension of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The client's address: that of the connection, or the one that a trusted proxy reports.
    pub address: IpAddr,
    /// Whether the client uses TLS, to this node or to its proxy.
    pub is_https: bool,
    /// Whether the client is on this machine and has full access to the API without a token.
    pub is_trusted: bool,
    /// Whether the request came to the portal's own listener, which must serve nothing to staff.
    pub is_portal: bool,
}

/// The elements of a list header, across all its lines (RFC 9110 §5.3). They are bytes, so that one invalid element
/// does not hide the others.
fn elements<'h>(headers: &'h HeaderMap, name: &'static str) -> impl DoubleEndedIterator<Item = &'h [u8]> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii)
}

/// The nearest hop that is not one of `proxies`. Each proxy appends its peer to `X-Forwarded-For`, so the client may
/// have written everything to the left of that hop.
pub(crate) fn client_address(source: IpAddr, headers: &HeaderMap, proxies: &[IpNetwork]) -> IpAddr {
    let (mut client, mut hops) = (source.to_canonical(), elements(headers, "x-forwarded-for").rev());
    while proxies.iter().any(|proxy| proxy.holds(client))
        && let Some(hop) = hops.next().and_then(parse_hop)
    {
        client = hop.to_canonical();
    }
    client
}

/// Some load balancers add the port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = std::str::from_utf8(hop).ok()?;
    hop.parse::<SocketAddr>().map(|address| address.ip()).or_else(|_| hop.trim_matches(['[', ']']).parse()).ok()
}

/// Whether the outermost proxy reports HTTPS. It need not be trusted: a false claim affects only the sender's cookies
/// and links.
pub(crate) fn is_forwarded_https(headers: &HeaderMap) -> bool {
    elements(headers, "x-forwarded-proto").next().is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn headers(name: &'static str, lines: &str) -> HeaderMap {
        lines
            .lines()
            .map(|line| (HeaderName::from_static(name), HeaderValue::from_bytes(line.as_bytes()).unwrap()))
            .collect()
    }

    #[test]
    fn client_is_the_nearest_hop_that_is_not_a_trusted_proxy() {
        let proxies = [IpNetwork { address: [10, 0, 0, 0].into(), bits: 8 }];
        for (source, lines, client) in [
            ("192.0.2.1", "192.0.2.2", "192.0.2.1"),
            ("10.0.0.1", "", "10.0.0.1"),
            ("::ffff:10.0.0.1", "192.0.2.2", "192.0.2.2"),
            ("10.0.0.1", "192.0.2.3, 192.0.2.2, 10.0.0.2", "192.0.2.2"),
            ("10.0.0.1", "192.0.2.3\n192.0.2.2:4711", "192.0.2.2"),
            ("10.0.0.1", "Zürich,[2001:db8::1]:4711", "2001:db8::1"),
            ("10.0.0.1", "192.0.2.3, unknown, 10.0.0.2", "10.0.0.2"),
        ] {
            let found = client_address(source.parse().unwrap(), &headers("x-forwarded-for", lines), &proxies);
            assert_eq!(found.to_string(), client, "{lines} from {source}");
        }
    }

    #[test]
    fn scheme_is_that_of_the_outermost_proxy() {
        let is_https = |lines| is_forwarded_https(&headers("x-forwarded-proto", lines));
        assert_eq!(["https, http", "HTTPS\nhttp", "http, https", ""].map(is_https), [true, true, false, false]);
    }
}
