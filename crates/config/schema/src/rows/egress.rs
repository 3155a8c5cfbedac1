//! `[trunk.egress]`: where and how calls are sent to a trunk.

use super::rule::trunk_rules;
use super::{CarrierLogin, EarlyMedia, Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, HOST_SYNTAX, PASSWORD_SYNTAX, TECH_PREFIX_SYNTAX, USERNAME_SYNTAX, keyword, name_of, number, range,
    seconds,
};
use crate::column::table::{defaults, flattened, nested, table, tables};
use crate::column::value::split_host_port;
use rules::Rules;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::LazyLock;

words! {
    /// The SIP transport to a gateway.
    Transport {
        /// UDP.
        Udp = "udp",
        /// TCP.
        Tcp = "tcp",
        /// TLS over TCP.
        Tls = "tls",
    }
}

table! {
    /// Settings for calls to a trunk.
    #[section(heading = "`[trunk.egress]`")]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Egress {
        /// The gateways that calls are sent to. May be empty only if the peer registers with Tandem.
        gateways: Vec<Gateway> = tables("gateways"),
        /// Tech prefix that replaces the `+` of the called number.
        tech_prefix: String = TECH_PREFIX_SYNTAX.or(String::new()),
        /// The rate deck with this carrier's rates; see [Rating](#rating).
        buy_deck: Option<Name> = name_of("deck").optional().provider_only(),
        /// Fail over to the next route if no provisional response arrives within this time.
        timeout_seconds: u32 = seconds(1..=300).or(Egress::DEFAULT_TIMEOUT_SECONDS),
        /// Fail over to the next route if 100 Trying is not followed by ringing or early media within this time.
        #[serde(default = "progress_seconds")]
        progress_seconds: u32 = seconds(1..=300).or(Egress::DEFAULT_PROGRESS_SECONDS).since(4),
        /// Response codes that trigger failover to the next route; see [Route failover](#route-failover).
        reroute: Vec<u16> = number(300..=699).called("SIP codes").set().or(Egress::DEFAULT_REROUTE_CODES.to_vec()),
        /// Credentials for registering with the carrier.
        register: Option<Registration> = nested().optional().label("[registration](#trunkegressregister)"),
        /// Our credentials for calls, if they are not those of `register`.
        #[serde(default)]
        login: Option<CarrierLogin> = flattened().convert(CarrierLoginFields::stored, CarrierLoginFields::of).optional(),
        /// The [outbound proxy](../partners/trunk-options.md#outbound-proxy) that receives the requests for the
        /// gateways and the registrar.
        #[serde(default)]
        proxy: Option<Name> = HOST_SYNTAX.optional().since(12),
        /// `suppress` replaces the trunk's [early media](../partners/trunk-options.md#early-media) with 180 Ringing.
        #[serde(default)]
        early_media: EarlyMedia = keyword().or(EarlyMedia::Pass).since(12),
        /// Header, number and response rules for calls to this trunk.
        #[serde(default)]
        rules: Rules = trunk_rules().since(12).provider_only(),
        /// The trunk's volume terms and manual overrides.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        steering: Option<Box<super::Steering>> = flattened().if_any_set(),
    }
}

impl Egress {
    /// Default seconds to wait for any provisional response before failing over.
    pub const DEFAULT_TIMEOUT_SECONDS: u32 = 4;
    /// Default seconds to wait for ringing. Paging a mobile phone can take fifteen.
    pub const DEFAULT_PROGRESS_SECONDS: u32 = 20;
    /// Default status codes that trigger failover.
    pub const DEFAULT_REROUTE_CODES: [u16; 6] = [408, 480, 500, 502, 503, 504];

    /// The gateways, proxy and registrar that are given as IP addresses.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let registrar = self.register.as_ref().map(|register| &register.registrar);
        let hosts = self.gateways.iter().map(|gateway| &gateway.address).chain(&self.proxy).chain(registrar);
        hosts.filter_map(|host| split_host_port(host)?.0.parse().ok())
    }

    /// The user name and password that answer the carrier's challenges in calls.
    #[must_use]
    pub fn credentials(&self) -> Option<(&str, &str)> {
        let own = self.login.as_ref().map(|login| (&*login.username, &*login.password));
        own.or_else(|| self.register.as_ref().map(|register| (register.digest_name(), &*register.password)))
    }

    /// The user part that identifies our account in From.
    #[must_use]
    pub fn account_name(&self) -> Option<&str> {
        self.login.as_ref().map(|login| &*login.username).or_else(|| self.register.as_ref().map(Registration::user))
    }
}

impl Default for Egress {
    fn default() -> Self {
        static DEFAULT_EGRESS: LazyLock<Egress> = LazyLock::new(|| defaults(""));
        DEFAULT_EGRESS.clone()
    }
}

fn check(row: &Egress, fields: &FieldReader<'_, '_>) {
    let mut seen = BTreeSet::new();
    if let Some(gateway) = row.gateways.iter().find(|&gateway| !seen.insert((&gateway.address, gateway.transport))) {
        fields.wrong("gateways", &format!("gateway `{}` is listed twice", gateway.address), "remove one of them");
    }
}

/// The default `progress_seconds`, for rows stored before this column existed.
const fn progress_seconds() -> u32 {
    Egress::DEFAULT_PROGRESS_SECONDS
}

table! {
    /// Each entry of `gateways` in `[trunk.egress]` is an inline table:
    /// `gateways = [{ address = "192.0.2.1:5060", ping_seconds = 10 }]`. If you need only the address, a string is
    /// enough: `gateways = ["192.0.2.1:5060"]`.
    #[section(heading = "Gateways", string_means = "address")]
    #[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
    pub struct Gateway {
        /// Gateway address. Without a port, the gateway is located through DNS SRV (RFC 3263).
        address: Name = HOST_SYNTAX.required(),
        /// SIP transport. `tls` requires [`[sip.tls]`](node-toml.md#siptls) on the nodes, and a
        /// [trusted certificate](../partners/tls.md) that matches `address`.
        transport: Transport = keyword().or(Transport::Udp).always_exported(),
        /// Gateways with a lower value are tried first.
        priority: u16 = range(0..=65_535).or(1),
        /// Relative share of calls among gateways of equal priority.
        weight: u16 = range(0..=65_535).or(100),
        /// Interval between OPTIONS pings. With 0, no pings are sent and the gateway's status is inferred from calls.
        ping_seconds: u32 = seconds(0..=3600).or(0),
    }
}

impl Gateway {
    /// Host (IPv6 without its brackets) and port of `address`.
    #[must_use]
    pub fn host_port(&self) -> (&str, Option<u16>) {
        split_host_port(&self.address).unwrap_or((&self.address, None))
    }
}

table! {
    /// Registration with the carrier (RFC 3261 §10).
    #[section(heading = "`[trunk.egress.register]`")]
    #[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct Registration {
        /// The carrier's registrar. Its name is also used as the From domain in calls to the carrier.
        registrar: Name = HOST_SYNTAX.required(),
        /// Your user name at the carrier, or the whole address of record as `user@domain`. That domain then replaces
        /// the registrar's in From and To.
        username: Name = USERNAME_SYNTAX.required(),
        /// Your password at the carrier. Also used to answer digest challenges on calls.
        // It is stored unhashed, because the realm of the carrier's challenge is not known in advance.
        password: Name = PASSWORD_SYNTAX.required(),
        /// Registration expiry to request.
        expires: u32 = seconds(60..=86_400).or(300),
        /// The user name in digest authentication, if it differs from `username`. IMS calls it the private identity.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        auth_username: Option<Name> = USERNAME_SYNTAX.optional().since(18),
        /// The transport of REGISTER, if it is not [that of the gateways](../partners/trunk-options.md#registration).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transport: Option<Transport> = keyword().optional().since(18),
        /// Sends the calls of all nodes through the node that has registered, for a carrier that accepts them only
        /// from the registered address or connection.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        same_source: bool = BOOLEAN_SYNTAX.or(false).since(19),
    }
}

impl Registration {
    /// The user part of the address of record.
    #[must_use]
    pub fn user(&self) -> &str {
        self.address_of_record().0
    }

    /// The host of the address of record, with a port if one was written.
    #[must_use]
    pub fn domain(&self) -> &str {
        self.address_of_record().1
    }

    /// The user name in digest credentials (RFC 3261 §22.4).
    #[must_use]
    pub fn digest_name(&self) -> &str {
        self.auth_username.as_deref().unwrap_or(&self.username)
    }

    fn address_of_record(&self) -> (&str, &str) {
        let written = self.username.rsplit_once('@');
        let valid = written.filter(|(user, domain)| !user.is_empty() && split_host_port(domain).is_some());
        valid.unwrap_or((&*self.username, &*self.registrar))
    }
}

/// Omits the password.
impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registration({}@{})", self.user(), self.domain())
    }
}

table! {
    /// A [`CarrierLogin`] as written.
    #[derive(Clone, PartialEq)]
    struct CarrierLoginFields {
        /// Your user name at a carrier that
        /// [challenges calls without registration](../partners/trunk-options.md#credentials-without-registration). For
        /// calls, it overrides that of `register`.
        username: Option<Name> = USERNAME_SYNTAX.optional().since(12),
        /// The password for `username`.
        password: Option<Name> = PASSWORD_SYNTAX.optional(),
    }
}

impl CarrierLoginFields {
    fn stored(self, fields: &FieldReader<'_, '_>) -> Option<CarrierLogin> {
        for (has, lacks) in [("username", "password"), ("password", "username")] {
            if fields.has(has) && !fields.has(lacks) {
                fields.wrong(
                    lacks,
                    &format!("the trunk has a `{has}` and no `{lacks}`"),
                    &format!("write `{lacks} = \"…\"`"),
                );
            }
        }
        Some(CarrierLogin { username: self.username?, password: self.password? })
    }

    fn of(stored: &CarrierLogin) -> Self {
        Self { username: Some(stored.username.clone()), password: Some(stored.password.clone()) }
    }
}
