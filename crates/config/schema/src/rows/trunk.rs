//! `[[trunk]]`: a SIP trunk to a peer, with its ingress and egress rules.

use super::{EarlyMedia, Hold, LateOffer, Login, Prack};
use super::{Extension, Name, Numbering, Stir, words};
use crate::digits::{E164, Prefix, serde_by_text};
use primitives::clock::Wall;
use primitives::secret::{Algorithm, Ha1};
use rules::Rules;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

words! {
    /// Whether media is relayed.
    Media {
        /// Through our relay.
        Relay = "relay",
        /// Directly between the endpoints.
        Bypass = "bypass",
    }
}

words! {
    /// Whether media between us and a peer is encrypted (RFC 3711).
    Srtp {
        /// We do not encrypt, but keys that both endpoints share are passed through.
        Off = "off",
        /// Encrypt if the peer supports it.
        Optional = "optional",
        /// Always encrypt; reject peers that cannot.
        Required = "required",
    }
}

words! {
    /// How DTMF digits are exchanged with a peer.
    Dtmf {
        /// As RTP events (RFC 4733).
        Rfc4733 = "rfc4733",
        /// In SIP INFO requests.
        Info = "info",
        /// As tones in the audio.
        Inband = "inband",
    }
}

words! {
    /// How a 3xx response is handled (RFC 3261 §8.1.3.4).
    Redirect {
        /// Call the contacts in the response.
        Follow = "follow",
        /// Forward the response to the caller.
        Pass = "pass",
    }
}

words! {
    /// How an in-dialog REFER is handled (RFC 3515).
    Referral {
        /// Forward it to the other leg.
        Pass = "pass",
        /// Place the requested call ourselves.
        Follow = "follow",
        /// Reject it.
        Refuse = "refuse",
    }
}

words! {
    /// How a node treats new calls while the node that coordinates the trunk's cluster-wide limits is unreachable.
    WithoutLeader {
        /// Use the quota already granted, then reject calls.
        Spend = "spend",
        /// Reject all calls.
        Refuse = "refuse",
    }
}

words! {
    /// How the caller ID that a trunk presents is treated.
    CallerPolicy {
        /// The caller ID is passed unchanged.
        Pass = "pass",
        /// Only numbers of the account pass, any other is replaced with `default_caller`.
        Owned = "owned",
        /// The caller ID is always replaced with `default_caller`.
        Replace = "replace",
    }
}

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

/// A SIP trunk. [`Ingress`] configures calls from it, and [`Egress`] calls to it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trunk {
    /// The name, unique among trunks.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// The account that its calls are charged to.
    pub account: Option<Name>,
    /// Whether routing skips the trunk until further notice.
    #[serde(default)]
    pub disabled: bool,
    /// Routing skips the trunk before this time.
    #[serde(default)]
    pub disabled_until: Option<Wall>,
    /// Cluster-wide limit on concurrent calls, in both directions combined; 0 is unlimited.
    pub channels: u32,
    /// Cluster-wide CPS limit; 0 is unlimited.
    pub cps: u32,
    /// How a node treats new calls while the node that coordinates the trunk's `channels` and `cps` limits is
    /// unreachable.
    #[serde(default)]
    pub without_leader: WithoutLeader,
    /// Maximum call duration in seconds; 0 is unlimited.
    pub max_call_seconds: u32,
    /// Whether media is relayed.
    pub media: Media,
    /// Whether the trunk's media is encrypted.
    pub srtp: Srtp,
    /// The allowed codecs, in order; empty allows all.
    pub codecs: Vec<String>,
    /// Whether the trunk's calls are transcoded if their legs share no codec.
    #[serde(default)]
    pub transcode: bool,
    /// The codecs of [`primitives::codec::LICENSED`] that may be decoded and encoded on the trunk's legs.
    #[serde(default)]
    pub licensed_codecs: Vec<String>,
    /// The peer's DTMF method, to and from which digits are converted. With `None` they pass unchanged.
    #[serde(default)]
    pub dtmf: Option<Dtmf>,
    /// How the trunk's calls are recorded.
    #[serde(default)]
    pub recording: Option<Box<super::Recording>>,
    /// Session interval to request, in seconds (RFC 4028). At least 90, or 0 to request none.
    pub session_expires: u32,
    /// How 3xx responses from the trunk are handled.
    pub redirect: Redirect,
    /// How REFER requests from the trunk are handled.
    pub refer: Referral,
    /// How reliable provisional responses are used with the peer.
    #[serde(default)]
    pub prack: Prack,
    /// How a hold is signalled to the peer.
    #[serde(default)]
    pub hold: Hold,
    /// Whether the peer accepts an INVITE without SDP.
    #[serde(default)]
    pub late_offer: LateOffer,
    /// The lowercase DNS label that precedes the node's host name for this trunk. It tells apart the trunks that share
    /// a certificate.
    #[serde(default)]
    pub tenant: Option<Name>,
    /// The listeners from which requests to the peer may be sent; empty allows all.
    #[serde(default)]
    pub local_address: Vec<Cidr>,
    /// Whether a routing number (RFC 4694) from the peer decides routes and rates. With `None` it does, unless the
    /// peer's own prices depend on it.
    #[serde(default)]
    pub trust_rn: Option<bool>,
    /// The account's extensions that route to this trunk.
    #[serde(default)]
    pub extensions: Vec<Extension>,
    /// The trunk's dialling and number formats.
    #[serde(default)]
    pub numbering: Option<Box<Numbering>>,
    /// The STIR/SHAKEN policy, if it is not the default.
    #[serde(default)]
    pub stir: Option<Box<Stir>>,
    /// Settings for calls from the trunk; `None` allows none.
    pub ingress: Option<Ingress>,
    /// Settings for calls to the trunk; with `None`, calls go only to its registered contacts.
    pub egress: Option<Egress>,
}

impl Trunk {
    /// Whether the peer is in our trust domain (RFC 3325 §2.3), and so receives withheld caller IDs.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.ingress.as_ref().is_none_or(|ingress| !ingress.registers && ingress.caller_policy == CallerPolicy::Pass)
    }

    /// The default session interval in seconds, as recommended by RFC 4028 §4.
    pub const SESSION_EXPIRES: u32 = 1800;

    /// Creates a trunk with default settings, which neither sends nor receives calls.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self {
            name: name.into(),
            external_id: None,
            account: None,
            disabled: false,
            disabled_until: None,
            channels: 0,
            cps: 0,
            without_leader: WithoutLeader::default(),
            max_call_seconds: 0,
            media: Media::default(),
            srtp: Srtp::default(),
            codecs: Vec::new(),
            transcode: false,
            licensed_codecs: Vec::new(),
            dtmf: None,
            recording: None,
            session_expires: Self::SESSION_EXPIRES,
            redirect: Redirect::default(),
            refer: Referral::default(),
            prack: Prack::default(),
            hold: Hold::default(),
            late_offer: LateOffer::default(),
            tenant: None,
            local_address: Vec::new(),
            trust_rn: None,
            extensions: Vec::new(),
            numbering: None,
            stir: None,
            ingress: None,
            egress: None,
        }
    }

    /// The prefix of the stand-in trunks of announcements. A configured trunk's name cannot contain a colon.
    pub const ANNOUNCEMENT: &str = "announcement:";

    /// The stand-in trunk through which a DID of `account` reaches an announcement. It is not in the tables, and has no
    /// limits or gateways.
    #[must_use]
    pub fn of_announcement(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::ANNOUNCEMENT, name].concat()) }
    }

    /// The prefix of the stand-in trunks of streams.
    pub const STREAM: &str = "stream:";

    /// Like [`Self::of_announcement`], for a stream.
    #[must_use]
    pub fn of_stream(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::STREAM, name].concat()) }
    }

    /// The name of the stream, if this is its stand-in trunk.
    #[must_use]
    pub fn stream(&self) -> Option<&str> {
        self.name.strip_prefix(Self::STREAM)
    }

    /// The prefix of the stand-in trunks of menus.
    pub const MENU: &str = "menu:";

    /// Like [`Self::of_announcement`], for a menu.
    #[must_use]
    pub fn of_menu(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::MENU, name].concat()) }
    }

    /// The name of the menu, if this is its stand-in trunk.
    #[must_use]
    pub fn menu(&self) -> Option<&str> {
        self.name.strip_prefix(Self::MENU)
    }

    /// Whether this is a stand-in trunk whose calls the switch answers itself.
    #[must_use]
    pub fn is_local_party(&self) -> bool {
        Self::names_local_party(&self.name)
    }

    /// [`Self::is_local_party`] for a trunk's name, as in a CDR.
    #[must_use]
    pub fn names_local_party(name: &str) -> bool {
        [Self::ANNOUNCEMENT, Self::MENU, Self::STREAM].iter().any(|prefix| name.starts_with(prefix))
    }

    /// The name of the announcement, if this is its stand-in trunk.
    #[must_use]
    pub fn announcement(&self) -> Option<&str> {
        self.name.strip_prefix(Self::ANNOUNCEMENT)
    }

    /// The prefix of the stand-in trunks of test calls.
    pub const TEST: &str = "test:";

    /// The stand-in trunk from which a test call through `trunk` originates. It is not in the tables, has no account,
    /// and may present any caller ID.
    #[must_use]
    pub fn of_test(trunk: &str) -> Self {
        Self {
            session_expires: 0,
            refer: Referral::Refuse,
            ingress: Some(Ingress { caller_policy: CallerPolicy::Pass, ..Ingress::default() }),
            ..Self::named(&[Self::TEST, trunk].concat())
        }
    }

    /// The name of the trunk under test, if this is the stand-in trunk of a test call.
    #[must_use]
    pub fn tested(&self) -> Option<&str> {
        self.name.strip_prefix(Self::TEST)
    }

    /// Whether routing skips the trunk at this time.
    #[must_use]
    pub fn is_disabled(&self, at: Wall) -> bool {
        self.disabled || self.disabled_until.is_some_and(|until| at < until)
    }

    pub(crate) fn has_gateways(&self) -> bool {
        self.egress.as_ref().is_some_and(|egress| !egress.gateways.is_empty())
    }

    /// Whether the trunk's calls may need the media engine, which rules out media bypass.
    #[must_use]
    pub const fn has_media_services(&self) -> bool {
        self.transcode || self.dtmf.is_some() || self.recording.is_some()
    }

    /// The trunk's STIR/SHAKEN policy.
    #[must_use]
    pub fn stir(&self) -> &Stir {
        self.stir.as_deref().unwrap_or(Stir::DEFAULT)
    }

    /// Whether the peer registers with us.
    #[must_use]
    pub fn registers(&self) -> bool {
        self.ingress.as_ref().is_some_and(|ingress| ingress.registers)
    }

    /// The trunk's own sell deck, which takes precedence over its account's.
    #[must_use]
    pub fn sell_deck(&self) -> Option<&Name> {
        self.ingress.as_ref()?.sell_deck.as_ref()
    }

    /// Whether calls can be routed to the trunk.
    #[must_use]
    pub fn takes_calls(&self) -> bool {
        self.registers() || self.egress.as_ref().is_some_and(|egress| !egress.gateways.is_empty())
    }
}

/// Settings for calls from a trunk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ingress {
    /// Source addresses that identify the trunk.
    pub from: Vec<Cidr>,
    /// The digest username that identifies the trunk, together with `ha1`.
    pub username: Option<Name>,
    /// The password, hashed with [`crate::REALM`].
    pub ha1: Option<Ha1>,
    /// The digest algorithm used in challenges, and the weakest one accepted.
    #[serde(default)]
    pub digest: Algorithm,
    /// The lowercase TLS certificate name that identifies the trunk.
    #[serde(default)]
    pub certificate: Option<Name>,
    /// Whether the peer registers with us, so that calls to it go to its contact.
    pub registers: bool,
    /// The tech prefix that is stripped from called numbers.
    pub tech_prefix: String,
    /// The routing plan for its calls; with `None`, only our DIDs can be called.
    pub plan: Option<Name>,
    /// The rate deck used to bill its calls, instead of the account's.
    #[serde(default)]
    pub sell_deck: Option<Name>,
    /// The rate deck by which the carrier charges us for calls to our DIDs.
    #[serde(default)]
    pub buy_deck: Option<Name>,
    /// How the caller ID that the trunk presents is treated.
    pub caller_policy: CallerPolicy,
    /// The caller ID used when `caller_policy` does not allow the one that the trunk presents.
    pub default_caller: Option<E164>,
    /// Allowed destination prefixes; empty allows all.
    pub allow: Vec<Prefix>,
    /// Blocked destination prefixes; overrides `allow`.
    pub deny: Vec<Prefix>,
    /// The rules for calls from the trunk.
    #[serde(default)]
    pub rules: Rules,
}

/// Settings for calls to a trunk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Egress {
    /// The trunk's gateways. May be empty only if the peer registers with us.
    pub gateways: Vec<Gateway>,
    /// The tech prefix that is prepended to called numbers.
    pub tech_prefix: String,
    /// The rate deck by which the carrier charges us.
    pub buy_deck: Option<Name>,
    /// Seconds to wait for any provisional response before failing over.
    pub timeout_seconds: u32,
    /// Seconds to wait for ringing, or any response above 100, before failing over.
    #[serde(default = "progress_seconds")]
    pub progress_seconds: u32,
    /// Final status codes that trigger failover.
    pub reroute: Vec<u16>,
    /// Our registration with the carrier, if it requires one.
    pub register: Option<Registration>,
    /// Our credentials for calls, if they are not those of `register`.
    #[serde(default)]
    pub login: Option<Login>,
    /// The outbound proxy's host, with an optional port (RFC 3261 §8.1.2).
    #[serde(default)]
    pub proxy: Option<Name>,
    /// What happens to the trunk's audio before the answer.
    #[serde(default)]
    pub early_media: EarlyMedia,
    /// The rules for calls to the trunk.
    #[serde(default)]
    pub rules: Rules,
}

impl Egress {
    /// Default seconds to wait for any provisional response before failing over.
    pub const TIMEOUT_SECONDS: u32 = 4;
    /// Default seconds to wait for ringing. Paging a mobile phone can take fifteen.
    pub const PROGRESS_SECONDS: u32 = 20;
    /// Default status codes that trigger failover.
    pub const REROUTE: [u16; 6] = [408, 480, 500, 502, 503, 504];

    /// The user name and password that answer the carrier's challenges in calls.
    #[must_use]
    pub fn credentials(&self) -> Option<(&str, &str)> {
        let own = self.login.as_ref().map(|login| (&*login.username, &*login.password));
        own.or_else(|| self.register.as_ref().map(|register| (&*register.username, &*register.password)))
    }
}

impl Default for Egress {
    fn default() -> Self {
        Self {
            gateways: Vec::new(),
            tech_prefix: String::new(),
            buy_deck: None,
            timeout_seconds: Self::TIMEOUT_SECONDS,
            progress_seconds: Self::PROGRESS_SECONDS,
            reroute: Self::REROUTE.to_vec(),
            register: None,
            login: None,
            proxy: None,
            early_media: EarlyMedia::default(),
            rules: Rules::default(),
        }
    }
}

/// The default `progress_seconds`, for rows stored before this column existed.
const fn progress_seconds() -> u32 {
    Egress::PROGRESS_SECONDS
}

/// A host of the peer that accepts calls.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub struct Gateway {
    /// Host name or IP address (IPv6 in brackets), with an optional port. Without a port, RFC 3263 lookup applies.
    pub address: Name,
    /// The SIP transport.
    pub transport: Transport,
    /// The gateway's priority; lower is tried first.
    pub priority: u16,
    /// The share of calls among gateways of equal priority.
    pub weight: u16,
    /// Seconds between OPTIONS pings. 0 disables pings, and the gateway then counts as up.
    pub ping_seconds: u32,
}

impl Gateway {
    /// The default priority.
    pub const PRIORITY: u16 = 1;
    /// The default weight.
    pub const WEIGHT: u16 = 100;

    /// Host (IPv6 without its brackets) and port of `address`.
    #[must_use]
    pub fn host_port(&self) -> (&str, Option<u16>) {
        split_host_port(&self.address).unwrap_or((&self.address, None))
    }
}

/// Splits `host`, `host:port`, `[v6]` or `[v6]:port`; returns `None` for anything else.
#[must_use]
pub(crate) fn split_host_port(text: &str) -> Option<(&str, Option<u16>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        host.parse::<Ipv6Addr>().ok()?;
        return match after.strip_prefix(':') {
            Some(port) => Some((host, Some(nonzero(port)?))),
            None => after.is_empty().then_some((host, None)),
        };
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(nonzero(port)?)),
        None => (text, None),
    };
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (!host.is_empty() && host.len() <= 253 && host.bytes().all(plain)).then_some((host, port))
}

fn nonzero(port: &str) -> Option<u16> {
    port.parse().ok().filter(|port| *port != 0)
}

/// Our registration with a carrier (RFC 3261 §10).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The registrar's host, with an optional port.
    pub registrar: Name,
    /// Our username at the carrier.
    pub username: Name,
    /// Our password at the carrier. It is stored unhashed, because the realm of the carrier's challenge is not known in
    /// advance.
    pub password: Name,
    /// The expiry to request, in seconds.
    pub expires: u32,
}

impl Registration {
    /// The default expiry to request, in seconds.
    pub const EXPIRES: u32 = 300;
}

/// Omits the password.
impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registration({}@{})", self.username, self.registrar)
    }
}

/// A CIDR block: `192.0.2.0/24`, `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cidr {
    network: IpAddr,
    length: u8,
}

/// An error parsing a CIDR block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadCidr {
    /// Invalid address, or invalid prefix length for its family.
    #[error("write an IP address alone, such as 192.0.2.11, or a block of them: 192.0.2.0/24")]
    Form,
    /// Host bits are set.
    #[error("the address has bits set beyond its prefix length; the block is {0}")]
    Bits(Cidr),
}

impl Cidr {
    /// The block with prefix length `length` that contains `address`; `None` if the length is too large for the address
    /// family.
    #[must_use]
    pub fn holding(address: IpAddr, length: u8) -> Option<Self> {
        let network = match address {
            IpAddr::V4(v4) if length <= 32 => {
                let mask = u32::MAX.checked_shl(32 - u32::from(length)).unwrap_or(0);
                IpAddr::V4(Ipv4Addr::from(u32::from(v4) & mask))
            }
            IpAddr::V6(v6) if length <= 128 => {
                let mask = u128::MAX.checked_shl(128 - u32::from(length)).unwrap_or(0);
                IpAddr::V6(Ipv6Addr::from(u128::from(v6) & mask))
            }
            IpAddr::V4(_) | IpAddr::V6(_) => return None,
        };
        Some(Self { network, length })
    }

    /// The network address.
    #[must_use]
    pub const fn network(&self) -> IpAddr {
        self.network
    }

    /// The prefix length.
    #[must_use]
    pub const fn length(&self) -> u8 {
        self.length
    }

    /// Whether the block contains `address`.
    #[must_use]
    pub fn holds(&self, address: IpAddr) -> bool {
        address.is_ipv4() == self.network.is_ipv4() && Self::holding(address, self.length) == Some(*self)
    }
}

impl FromStr for Cidr {
    type Err = BadCidr;

    fn from_str(text: &str) -> Result<Self, BadCidr> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length.parse::<u8>().map_err(|_| BadCidr::Form)?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| BadCidr::Form)?;
        let whole = if address.is_ipv4() { 32 } else { 128 };
        let block = Self::holding(address, length.unwrap_or(whole)).ok_or(BadCidr::Form)?;
        if block.network == address { Ok(block) } else { Err(BadCidr::Bits(block)) }
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.network, self.length)
    }
}

impl fmt::Debug for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

serde_by_text!(Cidr, "a block of addresses");
