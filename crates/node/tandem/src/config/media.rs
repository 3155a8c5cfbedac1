//! `[media]`: the addresses and ports of the RTP relay.

use super::dscp::Dscp;
use super::networks::CidrBlock;
use serde::Deserialize;
use std::net::IpAddr;

/// The settings of the RTP relay.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MediaConfig {
    /// Local addresses for relaying RTP. Each address provides the full port range. With both IPv4 and IPv6 configured,
    /// each party is offered an address of its own family.
    /// Type: IP address, or a list of them. Default: required.
    pub address: MediaAddresses,
    /// Public address to put in SDP when the node is behind NAT. Required with `0.0.0.0`. If one public address covers
    /// several local addresses of a family, only one of them is used.
    /// Type: IP address, or a list: one per address family, or one per `address`. Default: none.
    #[serde(default)]
    pub advertise: Option<MediaAddresses>,
    /// RTP port range: 1024 or higher, at least four ports. A call with one audio stream uses four.
    /// Type: first and last UDP port. Default: `[20000, 29999]`.
    #[serde(default = "default_ports")]
    pub ports: [u16; 2],
    /// Number of media relay threads.
    /// Type: number. Default: one per core.
    #[serde(default)]
    pub workers: Option<usize>,
    /// Whether plain RTP is [forwarded in the kernel](../operate/kernel-forwarding.md). `"auto"` falls back to
    /// userspace if capabilities or kernel support are missing; with `"required"` the node then does not start.
    /// Type: `"auto"`, `"off"` or `"required"`. Default: `"auto"`.
    #[serde(default)]
    pub kernel: KernelFeatureMode,
    /// Whether calls use [shared sockets](../operate/kernel-forwarding.md#shared-sockets), which save CPU time and open
    /// files. `"auto"` uses them if the host allows it; with `true` the node does not start otherwise.
    /// Type: true, false or `"auto"`. Default: `false`.
    #[serde(default = "off", deserialize_with = "flag_or_auto")]
    pub shared_sockets: KernelFeatureMode,
    /// CPU budget of the [media engine](../media/media-services.md#cpu-budget), in cores, such as `1.5`. While it is
    /// used up, new calls are not transcoded.
    /// Type: number. Default: half of the cores.
    #[serde(default)]
    pub engine_cores: Option<f64>,
    /// Whether [SRTP keys in SDP](../partners/encryption.md) may be exchanged over SIP without TLS.
    /// Type: true or false. Default: `true`.
    #[serde(default = "yes")]
    pub clear_keys: bool,
    /// Networks from which a party may send media although neither its SDP nor its SIP comes from that host, such as
    /// the address pool of a carrier-grade NAT. Any host in them can take a stream before its real party sends.
    /// Type: list of networks. Default: `[]`.
    #[serde(default)]
    pub latch_from: Vec<CidrBlock>,
    /// DiffServ code point of audio and fax. 46 is EF.
    /// Type: 0 to 63. Default: `46`.
    #[serde(default)]
    pub dscp: Dscp<{ relay::AUDIO_DSCP }>,
    /// DiffServ code point of video. 34 is AF41.
    /// Type: 0 to 63. Default: `34`.
    #[serde(default)]
    pub video_dscp: Dscp<{ relay::VIDEO_DSCP }>,
}

/// Whether a feature of the kernel is used: if possible, never, or as a condition for starting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum KernelFeatureMode {
    #[default]
    Auto,
    Off,
    Required,
}

impl TryFrom<String> for KernelFeatureMode {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "auto" => Ok(Self::Auto),
            "off" => Ok(Self::Off),
            "required" => Ok(Self::Required),
            _ => Err(format!("{text:?} is not a mode; write \"auto\", \"off\" or \"required\"")),
        }
    }
}

const fn off() -> KernelFeatureMode {
    KernelFeatureMode::Off
}

fn flag_or_auto<'de, D: serde::Deserializer<'de>>(value: D) -> Result<KernelFeatureMode, D::Error> {
    let value = serde_json::Value::deserialize(value)?;
    match (value.as_bool(), value.as_str()) {
        (Some(true), _) => Ok(KernelFeatureMode::Required),
        (Some(false), _) => Ok(KernelFeatureMode::Off),
        (_, Some("auto")) => Ok(KernelFeatureMode::Auto),
        _ => Err(serde::de::Error::custom(format!("{value} is not a mode; write true, false or \"auto\""))),
    }
}

const fn yes() -> bool {
    true
}

/// `address = "127.0.1.1"`, or `["127.0.1.1", "127.0.1.2"]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct MediaAddresses(Vec<IpAddr>);

const fn default_ports() -> [u16; 2] {
    [20_000, 29_999]
}

impl MediaConfig {
    /// The media settings of a witness node without `[media]`. They have no address, so nothing is relayed.
    pub(super) const fn none() -> Self {
        Self {
            address: MediaAddresses(Vec::new()),
            advertise: None,
            ports: default_ports(),
            workers: None,
            kernel: KernelFeatureMode::Off,
            shared_sockets: KernelFeatureMode::Off,
            engine_cores: None,
            clear_keys: true,
            latch_from: Vec::new(),
            dscp: Dscp(relay::AUDIO_DSCP),
            video_dscp: Dscp(relay::VIDEO_DSCP),
        }
    }

    /// The addresses.
    #[must_use]
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        self.address.0.clone()
    }

    /// The advertised addresses; empty if the bound ones are used.
    #[must_use]
    pub(crate) fn advertised(&self) -> Vec<IpAddr> {
        self.advertise.as_ref().map(|addresses| addresses.0.clone()).unwrap_or_default()
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        let [first, last] = self.ports;
        if last < first {
            return Err(("media.ports", format!("the range ends before it begins; write [{last}, {first}]")));
        }
        if first < 1024 || last - first < 3 {
            let text = "must be a range of at least four ports from 1024 up; write for example [20000, 29999]";
            return Err(("media.ports", format!("[{first}, {last}] {text}")));
        }
        if self.addresses().is_empty() {
            return Err(("media.address", "name at least one address".to_owned()));
        }
        if self.advertise.is_none() && self.addresses().iter().any(IpAddr::is_unspecified) {
            return Err((
                "media.address",
                "is not an address that a peer can send to; name one, or set advertise".to_owned(),
            ));
        }
        let (addresses, advertised) = (self.addresses(), self.advertised());
        let is_alike = |(shown, bound): (&IpAddr, &IpAddr)| shown.is_ipv6() == bound.is_ipv6();
        let is_each = advertised.len() == addresses.len() && advertised.iter().zip(&addresses).all(is_alike);
        let is_alone = |shown: &IpAddr| {
            let of_family = |at: &&IpAddr| at.is_ipv6() == shown.is_ipv6();
            advertised.iter().filter(of_family).count() == 1 && addresses.iter().any(|at| of_family(&at))
        };
        if advertised.len() > 1 && !is_each && !advertised.iter().all(is_alone) {
            return Err((
                "media.advertise",
                "is a list: name one address of each family, or one for each of `address`, in their order and of the same family"
                    .to_owned(),
            ));
        }
        if self.engine_cores.is_some_and(|cores| !(0.0..=512.0).contains(&cores)) {
            return Err(("media.engine_cores", "must be from 0 to 512; leave it out for half of the cores".to_owned()));
        }
        if self.workers == Some(0) {
            return Err(("media.workers", "must be at least 1; leave it out for one per core".to_owned()));
        }
        Ok(())
    }
}
