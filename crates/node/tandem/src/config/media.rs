//! `[media]`: the addresses and ports of the RTP relay.

use super::dscp::Dscp;
use super::networks::Block;
use serde::Deserialize;
use std::net::IpAddr;

/// The settings of the RTP relay.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Media {
    /// The relay's local address, or a list of them. Each address has the whole port range.
    pub address: Addresses,
    /// The address that peers see when the node is behind NAT. May be a list, with one per IP family or one per
    /// `address`.
    #[serde(default)]
    pub advertise: Option<Addresses>,
    /// First and last UDP port.
    #[serde(default = "default_ports")]
    pub ports: [u16; 2],
    /// The number of threads that relay packets; one per core by default.
    #[serde(default)]
    pub workers: Option<usize>,
    /// Whether plain RTP is forwarded in the kernel.
    #[serde(default)]
    pub kernel: Kernel,
    /// The CPU cores that transcoding and other media services may use; half of all by default.
    #[serde(default)]
    pub engine_cores: Option<f64>,
    /// Whether SRTP keys may be sent in SIP without TLS.
    #[serde(default = "yes")]
    pub clear_keys: bool,
    /// Networks from which a party may send media although neither its SDP nor its SIP is from there.
    #[serde(default)]
    pub latch_from: Vec<Block>,
    /// The DSCP of audio and fax.
    #[serde(default)]
    pub dscp: Dscp<{ relay::AUDIO_DSCP }>,
    /// The DSCP of video.
    #[serde(default)]
    pub video_dscp: Dscp<{ relay::VIDEO_DSCP }>,
}

/// Whether plain RTP is forwarded in the kernel: if possible, never, or as a condition for starting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum Kernel {
    #[default]
    Auto,
    Off,
    Required,
}

impl TryFrom<String> for Kernel {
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

const fn yes() -> bool {
    true
}

/// `address = "127.0.1.1"`, or `["127.0.1.1", "127.0.1.2"]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Addresses(Vec<IpAddr>);

const fn default_ports() -> [u16; 2] {
    [20_000, 29_999]
}

impl Media {
    /// The media settings of a witness node without `[media]`. They have no address, so nothing is relayed.
    pub(super) const fn none() -> Self {
        Self {
            address: Addresses(Vec::new()),
            advertise: None,
            ports: default_ports(),
            workers: None,
            kernel: Kernel::Off,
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
