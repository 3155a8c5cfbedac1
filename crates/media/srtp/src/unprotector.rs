//! Unprotects incoming packets.

use crate::header::{RTCP_HEADER_BYTES, RtpHeader, sender};
use crate::streams::{Stream, Streams};
use crate::transform::Transform;
use crate::window::{ROLLOVER_PACKETS, ReplayWindow, nearest};
use crate::{IndexSnapshot, Keys, PacketError};
use primitives::clock::Wall;
use smallvec::SmallVec;

/// The roll-over counters that are searched: three days of packets every 20 ms.
const MAX_SEARCHED_ROLLOVERS: u8 = 198;

/// Decrypts and authenticates the packets of one direction, rejecting replays.
pub struct Unprotector {
    transform: Transform,
    streams: Streams,
    /// The sender has reset a roll-over counter, and [`Self::take_reset`] has not reported that yet.
    was_reset: bool,
    /// The roll-over counter to try for the next packet of an unknown stream: see [`Self::search_rollover`].
    search: Option<u8>,
}

impl Unprotector {
    /// Creates a context for these keys. It resumes from `progress`, or starts afresh if that is empty.
    #[must_use]
    pub fn new(keys: &Keys, progress: &IndexSnapshot, now: Wall) -> Self {
        Self { transform: Transform::new(keys), streams: progress.streams(now), was_reset: false, search: None }
    }

    /// Allows for streams that began long before this context. Each packet that fails moves the search for their
    /// roll-over counter on, so it costs no more than any other forged packet.
    pub const fn search_rollover(&mut self) {
        self.search = Some(0);
    }

    /// Creates a context for the same sender after a key change. The sender should keep its roll-over counters (RFC
    /// 3711 §3.3.1) but often resets them, so both cases are tried.
    #[must_use]
    pub fn rekeyed(&self, keys: &Keys) -> Self {
        let stream = |former: &Stream| Stream {
            expected: Some(former.expected.unwrap_or(former.rtp.highest())),
            is_renewed: true,
            ..Stream::new(former.ssrc)
        };
        Self {
            transform: Transform::new(keys),
            streams: self.streams.iter().map(stream).collect(),
            was_reset: false,
            search: self.search,
        }
    }

    /// Unprotects an RTP packet in place and returns its new length.
    ///
    /// # Errors
    ///
    /// [`PacketError`]; the packet's content is then unusable.
    pub fn open_rtp(&mut self, packet: &mut [u8]) -> Result<usize, PacketError> {
        let header = RtpHeader::parse(packet).ok_or(PacketError::Malformed)?;
        let Some(stream) = self.streams.get(header.ssrc) else {
            let mut stream = Stream::new(header.ssrc);
            let length = begin(&self.transform, &mut self.search, &mut stream, packet, header)?;
            self.streams.add(stream);
            return Ok(length);
        };
        // Its RTCP may have come first.
        if self.search.is_some() && stream.expected.is_none() && stream.rtp.is_empty() {
            return begin(&self.transform, &mut self.search, stream, packet, header);
        }
        if stream.expected.is_some() || stream.is_renewed || stream.rtp.highest() == 0 {
            let before = stream.rtp.highest();
            let length = settle(&self.transform, stream, packet, header)?;
            self.was_reset |= stream.rtp.highest() < before;
            return Ok(length);
        }
        let index = nearest(stream.rtp.highest(), header.sequence).filter(|index| stream.rtp.is_new(*index));
        let index = index.ok_or(PacketError::Repeated)?;
        let length = self.transform.open_rtp(packet, header, index)?;
        stream.rtp.take(index);
        Ok(length)
    }

    /// Unprotects an RTCP packet in place and returns its new length.
    ///
    /// # Errors
    ///
    /// [`PacketError`]; the packet's content is then unusable.
    pub fn open_rtcp(&mut self, packet: &mut [u8]) -> Result<usize, PacketError> {
        let whole = Some(&*packet).filter(|packet| packet.len() >= RTCP_HEADER_BYTES);
        let ssrc = whole.and_then(sender).ok_or(PacketError::Malformed)?;
        let index = self.transform.index_of(packet).ok_or(PacketError::Malformed)?;
        if self.streams.get(ssrc).is_some_and(|stream| !stream.rtcp.is_new(index.into())) {
            return Err(PacketError::Repeated);
        }
        let length = self.transform.open_rtcp(packet, ssrc, index)?;
        if let Some(stream) = self.streams.get(ssrc) {
            stream.rtcp.take(index.into());
        } else {
            let mut stream = Stream::new(ssrc);
            stream.rtcp.take(index.into());
            self.streams.add(stream);
        }
        Ok(length)
    }

    /// Handles a new SDP with the same keys. Some phones then restart their stream with the rollover counter at 0,
    /// although RFC 3711 §3.3.1 forbids it.
    pub fn renew(&mut self) {
        self.streams.iter_mut().for_each(|stream| stream.is_renewed = true);
    }

    /// Whether the sender has reset a roll-over counter after [`Self::renew`]. Returns `true` once per reset.
    pub fn take_reset(&mut self) -> bool {
        std::mem::take(&mut self.was_reset)
    }

    /// Whether a stream has started that no [`Self::progress`] report has included, or has run far ahead of it.
    #[must_use]
    pub fn has_news(&self) -> bool {
        IndexSnapshot::lacks_one(&self.streams) || IndexSnapshot::is_outrun(&self.streams)
    }

    /// A snapshot of the packet indices.
    pub fn progress(&mut self, now: Wall) -> IndexSnapshot {
        IndexSnapshot::of(now, 0, &mut self.streams)
    }
}

/// Unprotects the first packet of a stream, and advances any `search` for its rollover counter.
fn begin(
    transform: &Transform,
    search: &mut Option<u8>,
    stream: &mut Stream,
    packet: &mut [u8],
    header: RtpHeader,
) -> Result<usize, PacketError> {
    stream.expected = search.map(|round| u64::from(round) * ROLLOVER_PACKETS + u64::from(header.sequence));
    let opened = settle(transform, stream, packet, header);
    stream.expected = None;
    // One try covers three counters.
    *search = search.map(|round| if opened.is_ok() { 0 } else { (round + 3) % MAX_SEARCHED_ROLLOVERS });
    opened
}

/// Unprotects a packet whose rollover counter is uncertain, by trying candidates until one authenticates. A stream's
/// first packets may be lost just before its sequence number wraps.
fn settle(
    transform: &Transform,
    stream: &mut Stream,
    packet: &mut [u8],
    header: RtpHeader,
) -> Result<usize, PacketError> {
    let begin = u64::from(header.sequence);
    let has_come = stream.rtp.highest() > 0;
    let near = stream.expected.unwrap_or(if has_come { stream.rtp.highest() } else { begin });
    let first = nearest(near, header.sequence).unwrap_or(begin);
    // Allow a restart only after the first rollover; before that it would permit replays.
    let restarted = Some(begin)
        .filter(|_| stream.is_renewed && (stream.rtp.is_empty() || stream.rtp.highest() >= ROLLOVER_PACKETS));
    // Video may have paused soon after its snapshot, and is then far behind the extrapolation.
    let paused = nearest(stream.rtp.highest() + ROLLOVER_PACKETS / 2, header.sequence)
        .filter(|at| has_come && at + ROLLOVER_PACKETS < first);
    let guesses = [
        (stream.rtp, Some(first)),
        (stream.rtp, first.checked_add(ROLLOVER_PACKETS)),
        (stream.rtp, first.checked_sub(ROLLOVER_PACKETS)),
        (stream.rtp, paused),
        (ReplayWindow::default(), restarted),
    ];
    let sealed: SmallVec<[u8; 512]> = SmallVec::from_slice(packet);
    let mut refused = PacketError::Repeated;
    for (mut window, index) in guesses {
        let Some(index) = index.filter(|index| window.is_new(*index)) else { continue };
        match transform.open_rtp(packet, header, index) {
            Ok(length) => {
                window.take(index);
                *stream = Stream { rtp: window, expected: None, is_renewed: false, ..*stream };
                return Ok(length);
            }
            Err(error) => refused = error,
        }
        packet.copy_from_slice(&sealed);
    }
    Err(refused)
}
