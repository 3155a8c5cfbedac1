//! Relay settings, set by the operator or at node assembly.

use crate::interfaces::MediaInterfaces;
use crate::{Error, IpNetwork, SharedSockets};
use dtls::Identity;
use fastpath::FastPath;
use primitives::clock::Instant;
use primitives::ip::IpRoutingTable;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use transcoder::CpuBudget;

/// The default DSCP of audio: EF (RFC 4594 §4.1).
pub const AUDIO_DSCP: u8 = 46;
/// The default DSCP of video: AF41 (RFC 4594 §4.3).
pub const VIDEO_DSCP: u8 = 34;
/// With shared sockets, the streams for which descriptors are planned: those of video and of calls being set up.
const DEDICATED_SOCKET_STREAM_BUDGET: u64 = 2_500;

/// The relay's configuration.
#[derive(Clone, Debug)]
pub struct Options {
    /// Local addresses to bind; each has the whole range of ports.
    pub addresses: Vec<IpAddr>,
    /// Addresses to put in SDP instead of the bound ones, behind a NAT: one per family, or one per bound address in
    /// order. Of several bound addresses with the same advertised address, only one is used, because peers cannot
    /// distinguish them.
    pub advertise: Vec<IpAddr>,
    /// Networks on this node's side of a NAT, or on the inner side of a dual-homed node. Parties there get a bound
    /// address from these networks, if there is one, advertised as is.
    pub local: Vec<IpNetwork>,
    /// The routing table. With it, a party gets an address in the network through which it is reached.
    pub routes: Option<Arc<dyn IpRoutingTable>>,
    /// Networks from which a party's media is accepted even if the source host is neither in its SDP nor the source of
    /// its SIP messages.
    pub latch_from: Arc<[IpNetwork]>,
    /// The range of UDP media ports. RTP uses the even ports, and RTCP the odd port after each (RFC 3550 §11).
    pub ports: RangeInclusive<u16>,
    /// The index of the first port pair to allocate, wrapping around at the end of the range. It should differ between
    /// starts, so that a process that restarts quickly does not reuse the ports of its last calls, to which parties are
    /// still sending.
    pub start: usize,
    /// How long to listen at startup for packets from a previous process's calls. Ports that receive any are allocated
    /// last. Should exceed the packet interval; zero disables this.
    pub listens: Duration,
    /// The file in which the recent parties of each port are kept for the next process. See
    /// [`crate::Handle::save_port_history`].
    pub history_file: Option<PathBuf>,
    /// The number of packet forwarding threads: at least one, and ideally one per core.
    pub workers: usize,
    /// The kernel fast path from [`Self::load_fast_path`], if it is used. It also needs
    /// [`crate::Handle::follow_lease`].
    pub kernel: Option<Arc<FastPath>>,
    /// The sockets that replace those of each call, if they are used.
    pub shared_sockets: Option<Arc<SharedSockets>>,
    /// The number of threads for sessions that use the media engine: at least one.
    pub engine_workers: usize,
    /// The CPU budget of the engine workers, which they keep up to date.
    pub budget: Arc<CpuBudget>,
    /// The media timeout, after which [`crate::SessionEvent::Silence`] is emitted.
    pub silence: Duration,
    /// How long a gap in the audio lasts before it is reported with [`crate::SessionEvent::Gaps`].
    pub unheard: Duration,
    /// How long a busy worker sleeps between iterations. This batches packets and halves the cost per packet. Zero
    /// disables it.
    pub nap: Duration,
    /// The DiffServ code point of audio and fax, 0–63.
    pub dscp: u8,
    /// The DiffServ code point of video, 0–63.
    pub video_dscp: u8,
    /// Maximum queued commands per worker before [`Error::Busy`].
    pub queue: usize,
    /// Our DTLS identity. Without it, DTLS-SRTP is unavailable.
    pub identity: Option<Arc<Identity>>,
    /// Whether to run as a null relay for simulations, which allocates ports but has no threads or sockets and forwards
    /// nothing.
    pub still: bool,
    /// The process's clock, so that [`crate::SideStats::last_media`] is comparable with the caller's times.
    pub clock: fn() -> Instant,
}

impl Options {
    /// Default settings for these addresses and ports: one worker per core and a one-minute media timeout.
    #[must_use]
    pub fn new(addresses: Vec<IpAddr>, ports: RangeInclusive<u16>) -> Self {
        Self {
            addresses,
            advertise: Vec::new(),
            local: Vec::new(),
            routes: None,
            latch_from: Arc::default(),
            ports,
            start: 0,
            listens: Duration::ZERO,
            history_file: None,
            workers: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            kernel: None,
            shared_sockets: None,
            engine_workers: 1,
            budget: Arc::default(),
            silence: Duration::from_secs(60),
            unheard: Duration::from_secs(10),
            nap: Duration::from_millis(1),
            dscp: AUDIO_DSCP,
            video_dscp: VIDEO_DSCP,
            queue: 16_384,
            identity: None,
            still: false,
            clock: monotonic,
        }
    }

    /// Loads the kernel fast path for these addresses, ports and workers.
    ///
    /// # Errors
    ///
    /// Why it is unavailable.
    pub fn load_fast_path(&self) -> Result<Arc<FastPath>, fastpath::Error> {
        FastPath::load(&self.kernel_settings()).map(Arc::new)
    }

    /// Opens shared sockets for these addresses, ports and workers. This needs the capabilities of the fast path, and
    /// `CAP_NET_RAW`; using the sockets needs none.
    ///
    /// # Errors
    ///
    /// Why they are unavailable.
    pub fn open_shared_sockets(&self) -> Result<Arc<SharedSockets>, fastpath::Error> {
        SharedSockets::open(&self.kernel_settings())
    }

    fn kernel_settings(&self) -> fastpath::Settings<'_> {
        fastpath::Settings {
            addresses: &self.addresses,
            ports: self.ports.clone(),
            flows: (self.pairs().count() * self.addresses.len()) as u32,
            workers: (self.workers + self.engine_workers) as u32,
        }
    }

    /// The address advertised outside the local networks for the bound address at `index`.
    pub(crate) fn shown(&self, index: usize) -> IpAddr {
        let bound = self.addresses[index];
        let own = self.advertise.get(index).filter(|_| self.advertises_each());
        let of_family = || self.advertise.iter().find(|shown| shown.is_ipv4() == bound.is_ipv4());
        own.or_else(of_family).copied().unwrap_or(bound)
    }

    fn advertises_each(&self) -> bool {
        let is_alike = |(shown, bound): (&IpAddr, &IpAddr)| shown.is_ipv4() == bound.is_ipv4();
        self.advertise.len() == self.addresses.len() && self.advertise.iter().zip(&self.addresses).all(is_alike)
    }

    /// Addresses that are unused because peers could not distinguish them from another: see [`Options::advertise`].
    #[must_use]
    pub fn unused(&self) -> Vec<IpAddr> {
        MediaInterfaces::new(self).unused()
    }

    /// File descriptors that the relay needs with every port in use. Compare it with `RLIMIT_NOFILE` at start.
    #[must_use]
    pub fn descriptors(&self) -> u64 {
        let pairs = u64::try_from(self.pairs().count()).unwrap_or(u64::MAX);
        let all = pairs * 2 * MediaInterfaces::new(self).used().count() as u64 + self.descriptors_for(0);
        if self.shared_sockets.is_some() { all.min(self.descriptors_for(DEDICATED_SOCKET_STREAM_BUDGET)) } else { all }
    }

    /// File descriptors needed for `sessions` single-stream sessions: at most four per session, two per worker.
    #[must_use]
    pub const fn descriptors_for(&self, sessions: u64) -> u64 {
        sessions * 4 + (self.workers + self.engine_workers) as u64 * 2
    }

    /// The RTP ports: the even ports of the range whose following odd port is in the range too.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = u16> + use<> {
        let (first, last) = (u32::from(*self.ports.start()), u32::from(*self.ports.end()));
        (first.next_multiple_of(2)..last).step_by(2).filter_map(|port| u16::try_from(port).ok())
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.addresses.is_empty() {
            return Err(Error::Options("the media relay needs at least one local address"));
        }
        if self.addresses.len() > usize::from(u8::MAX) {
            return Err(Error::Options("the media relay supports at most 255 local addresses"));
        }
        let of_family = |is_ipv4: bool| self.advertise.iter().filter(|shown| shown.is_ipv4() == is_ipv4).count();
        if !self.advertises_each() && (of_family(true) > 1 || of_family(false) > 1) {
            return Err(Error::Options(
                "media needs either one advertised address per address family, or one of the same family per bound address",
            ));
        }
        if *self.ports.start() == 0 || self.pairs().count() < 2 {
            return Err(Error::Options("the media port range must hold at least two even/odd port pairs"));
        }
        if [self.workers, self.engine_workers].iter().any(|workers| !(1..=1024).contains(workers)) {
            return Err(Error::Options("the number of media workers must be between 1 and 1024"));
        }
        if self.dscp.max(self.video_dscp) > 63 {
            return Err(Error::Options("the DSCP must be between 0 and 63"));
        }
        if self.silence.is_zero() || self.queue == 0 {
            return Err(Error::Options("the media timeout and the length of the command queue must not be zero"));
        }
        Ok(())
    }
}

/// The default clock: microseconds since its first use in this process.
#[must_use]
pub fn monotonic() -> Instant {
    static CLOCK_ORIGIN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    Instant::from_micros(u64::try_from(CLOCK_ORIGIN.elapsed().as_micros()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn options(ports: RangeInclusive<u16>) -> Options {
        Options::new(vec![Ipv4Addr::LOCALHOST.into()], ports)
    }

    #[test]
    fn a_pair_is_an_even_port_and_the_odd_one_after_it() {
        assert_eq!(options(20001..=20006).pairs().collect::<Vec<_>>(), [20002, 20004]);
        assert_eq!(options(65532..=65535).pairs().collect::<Vec<_>>(), [65532, 65534]);
        assert_eq!(options(20000..=29999).pairs().count(), 5000);
    }

    #[test]
    fn descriptors_cover_every_port_and_each_worker() {
        let mut o = options(20000..=20007);
        o.workers = 2;
        assert_eq!(o.descriptors(), 8 + 6, "two relay workers and one engine worker");
        assert_eq!(o.descriptors_for(100), 406);
    }

    #[test]
    fn invalid_options_are_rejected() {
        assert!(options(20000..=20007).check().is_ok());
        assert!(options(20000..=20001).check().is_err());
        let mut o = options(20000..=20007);
        o.dscp = 64;
        assert!(o.check().is_err());
        o = options(20000..=20007);
        o.advertise = vec![Ipv4Addr::new(192, 0, 2, 9).into(), Ipv4Addr::new(192, 0, 2, 8).into()];
        assert!(o.check().is_err(), "two for one");
        o.addresses.clear();
        assert!(o.check().is_err());
    }
}
