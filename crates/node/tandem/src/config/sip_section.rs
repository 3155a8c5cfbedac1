//! `[sip]`: the SIP listeners and their TLS certificates.

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The SIP listeners.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SipConfig {
    /// Listen addresses for SIP over UDP.
    /// Type: list of addresses. Default: `[]`.
    pub udp: Vec<SocketAddr>,
    /// Listen addresses for SIP over TCP.
    /// Type: list of addresses. Default: `[]`.
    pub tcp: Vec<SocketAddr>,
    /// SIP over TLS. A plain list of addresses is accepted here, but opens no listener because it has no certificate.
    /// Type: [table](#siptls). Default: none.
    pub tls: SipTlsListOrTable,
    /// Listen addresses for SIP over WebSocket (RFC 7118). Clients must request the subprotocol `sip`.
    /// Type: list of addresses. Default: `[]`.
    pub ws: Vec<SocketAddr>,
    /// Listen addresses for SIP over secure WebSocket, using the certificate in `[sip.tls]`.
    /// Type: list of addresses. Default: `[]`.
    pub wss: Vec<SocketAddr>,
    /// Public address to use in SIP messages when the node is behind NAT. Required when listening on `0.0.0.0`.
    /// Listeners of the other address family use their own address.
    /// Type: IP address, or a list with one per address family. Default: none.
    pub advertise: AdvertisedAddresses,
    /// [Load balancers](../partners/trunk-options.md#behind-a-load-balancer) whose TCP, TLS and WebSocket connections
    /// start with a PROXY protocol header, version 1 or 2. The client in that header counts as the source.
    /// Type: list of networks. Default: `[]`.
    pub proxy_protocol_from: Vec<super::networks::CidrBlock>,
    /// DiffServ code point of SIP packets. 40 is CS5.
    /// Type: 0 to 63. Default: `40`.
    pub dscp: super::dscp::Dscp<{ switch::transport::SIP_DSCP }>,
}

/// `advertise = "203.0.113.1"`, or `["203.0.113.1", "2001:db8::1"]`: at most one per family. Listeners of a family
/// without one advertise their own address.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct AdvertisedAddresses(Vec<IpAddr>);

impl AdvertisedAddresses {
    /// The addresses.
    #[must_use]
    pub(crate) fn addresses(&self) -> &[IpAddr] {
        &self.0
    }
}

/// `tls` is a list of addresses, or the table `[sip.tls]` with certificate and key; TOML cannot hold both under one
/// name, so the table may carry `listen` as well.
#[derive(Clone, Debug)]
pub(crate) enum SipTlsListOrTable {
    /// `tls = ["127.0.1.1:5061"]`
    Addresses(Vec<SocketAddr>),
    /// The `[sip.tls]` table, with certificate and key.
    Table(Box<SipTlsConfig>),
}

/// The `[sip.tls]` section: the listeners and certificates for SIP over TLS.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SipTlsConfig {
    /// Listen addresses for SIP over TLS, usually on port 5061.
    /// Type: list of addresses. Default: `[]`.
    #[serde(default)]
    pub listen: Vec<SocketAddr>,
    /// The certificate followed by any intermediate certificates. Also used as the client certificate when a gateway
    /// requests one.
    /// Type: path, PEM. Default: required.
    pub cert: PathBuf,
    /// The certificate's private key.
    /// Type: path, PEM. Default: required.
    pub key: PathBuf,
    /// CAs of partners that are identified by a client certificate. Also trusted for gateways.
    /// Type: path, PEM. Default: none.
    pub client_ca: Option<PathBuf>,
    /// CAs or self-signed certificates that are trusted for gateways only, in addition to the system's CAs.
    /// Type: path, PEM. Default: none.
    pub gateway_ca: Option<PathBuf>,
    /// For a host name or address, the only certificates that it may present:
    /// `{ "203.0.113.5" = "/etc/tandem/pbx.pem" }`. Issuer, names and dates are not checked.
    /// Type: table of host to path, PEM. Default: empty.
    #[serde(default)]
    pub pinned: BTreeMap<String, PathBuf>,
    /// The listeners, from `listen` and `[sip] wss`, that request a client certificate. Chromium drops a WebSocket that
    /// requests one.
    /// Type: list of addresses. Default: all of `listen` if `client_ca` or `pinned` is set.
    pub request_certificate: Option<Vec<SocketAddr>>,
    /// Host name to use instead of an IP address in Via and Contact over TLS. It must appear in the certificate.
    /// Microsoft Teams requires it.
    /// Type: host name. Default: none.
    pub name: Option<String>,
}

impl SipTlsConfig {
    /// The files with other parties' certificates.
    pub(crate) fn trusted_files(&self) -> impl Iterator<Item = (&'static str, &PathBuf)> {
        let cas = [("client_ca", &self.client_ca), ("gateway_ca", &self.gateway_ca)];
        let cas = cas.into_iter().filter_map(|(key, path)| Some((key, path.as_ref()?)));
        cas.chain(self.pinned.values().map(|path| ("pinned", path)))
    }

    fn check(&self, wss: &[SocketAddr]) -> Result<(), (&'static str, String)> {
        let mut requesting = self.request_certificate.iter().flatten();
        if let Some(stray) = requesting.find(|at| !self.listen.contains(at) && !wss.contains(at)) {
            let text = format!("{stray} is not a TLS listener; use addresses from sip.tls.listen or sip.wss");
            return Err(("sip.tls.request_certificate", text));
        }
        let is_host = |host: &str| rustls::pki_types::ServerName::try_from(host.trim_matches(['[', ']'])).is_ok();
        match self.pinned.keys().find(|host| !is_host(host)) {
            Some(host) => {
                Err(("sip.tls.pinned", format!("`{host}` is not a host name or address; write it without a port")))
            }
            None => Ok(()),
        }
    }
}

impl<'de> Deserialize<'de> for SipTlsListOrTable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct SipTlsSettingVisitor;
        impl<'de> Visitor<'de> for SipTlsSettingVisitor {
            type Value = SipTlsListOrTable;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of addresses, or the section [sip.tls]")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<SipTlsListOrTable, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(items)).map(SipTlsListOrTable::Addresses)
            }

            fn visit_map<A: MapAccess<'de>>(self, keys: A) -> Result<SipTlsListOrTable, A::Error> {
                Box::deserialize(MapAccessDeserializer::new(keys)).map(SipTlsListOrTable::Table)
            }
        }
        deserializer.deserialize_any(SipTlsSettingVisitor)
    }
}

impl Default for SipTlsListOrTable {
    fn default() -> Self {
        Self::Addresses(Vec::new())
    }
}

impl SipTlsListOrTable {
    /// The `[sip.tls]` table. TLS listeners need its certificate.
    #[must_use]
    pub(crate) fn table(&self) -> Option<&SipTlsConfig> {
        match self {
            Self::Addresses(_) => None,
            Self::Table(tls) => Some(tls),
        }
    }

    /// The TLS listen addresses that have no certificate.
    #[must_use]
    pub(crate) fn bare(&self) -> &[SocketAddr] {
        match self {
            Self::Addresses(addresses) => addresses,
            Self::Table(_) => &[],
        }
    }
}

impl SipConfig {
    /// The secure WebSocket addresses to listen on; none without a certificate.
    pub(super) fn opened_wss(&self) -> &[SocketAddr] {
        if self.tls.table().is_some() { &self.wss } else { &[] }
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        let families: BTreeSet<bool> = self.advertise.addresses().iter().map(IpAddr::is_ipv4).collect();
        if families.len() != self.advertise.addresses().len() {
            return Err(("sip.advertise", "name at most one IPv4 and one IPv6 address".to_owned()));
        }
        if self.udp.is_empty() && self.tcp.is_empty() {
            return Err(("sip.udp", "name at least one UDP or TCP address to listen on".to_owned()));
        }
        self.tls.table().map_or(Ok(()), |tls| tls.check(&self.wss))?;
        let secure = self.tls.table().map(|tls| ("sip.tls.listen", &*tls.listen));
        let web = [("sip.ws", &*self.ws), ("sip.wss", self.opened_wss())];
        let open = [("sip.udp", &*self.udp), ("sip.tcp", &*self.tcp)].into_iter().chain(web);
        for (key, addresses) in open.chain(secure) {
            let distinct: BTreeSet<_> = addresses.iter().collect();
            if distinct.len() != addresses.len() {
                return Err((key, "an address is listed twice; remove one".to_owned()));
            }
            let is_advertised = !self.advertise.addresses().is_empty();
            if let Some(any) = addresses.iter().find(|at| at.ip().is_unspecified() && !is_advertised) {
                let text = format!("{any} is not an address that a peer can respond to; name one, or set advertise");
                return Err((key, text));
            }
        }
        Ok(())
    }
}
