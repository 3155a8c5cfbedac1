//! Per-SSRC state under one key.

use crate::window::ReplayWindow;
use smallvec::SmallVec;

/// The most streams tracked, so that a party that changes its SSRC with every announcement cannot fill the memory. An
/// evicted stream that returns is treated as a new one.
const MAX_STREAMS: usize = 32;
/// The default packet rate per second: audio in 20 ms packets.
const DEFAULT_PACKET_RATE: u16 = 50;

/// One SSRC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stream {
    pub(crate) ssrc: u32,
    /// The SSRC under which the stream is sent.
    pub(crate) sent_as: u32,
    pub(crate) rtp: ReplayWindow,
    pub(crate) rtcp: ReplayWindow,
    /// The estimated index of the next packet, used until a packet confirms the real one.
    pub(crate) expected: Option<u64>,
    /// The sender has sent a new SDP since its last packet, and may restart its rollover counter at 0 under the same
    /// keys.
    pub(crate) is_renewed: bool,
    /// The offset added to the sequence numbers of a sender that restarted under the same SSRC.
    pub(crate) shift: u16,
    /// The sequence number that, if it arrives next, confirms that the sender has restarted its numbering.
    pub(crate) restart: Option<u16>,
    /// The estimated packets per second, and the last sample: milliseconds since 1970, and the index.
    pub(crate) rate: u16,
    pub(crate) looked: Option<(u64, u64)>,
    /// Whether a progress report has included this stream.
    pub(crate) is_reported: bool,
}

impl Stream {
    pub(crate) fn new(ssrc: u32) -> Self {
        let (rtp, rtcp) = (ReplayWindow::default(), ReplayWindow::default());
        Self {
            ssrc,
            sent_as: ssrc,
            rtp,
            rtcp,
            expected: None,
            is_renewed: false,
            shift: 0,
            restart: None,
            rate: DEFAULT_PACKET_RATE,
            looked: None,
            is_reported: false,
        }
    }
}

/// The streams, most recently used first.
#[derive(Default)]
pub(crate) struct Streams(SmallVec<[Stream; 1]>);

impl Streams {
    pub(crate) fn get(&mut self, ssrc: u32) -> Option<&mut Stream> {
        let at = self.0.iter().position(|stream| stream.ssrc == ssrc)?;
        if at > 0 {
            self.0[..=at].rotate_right(1);
        }
        self.0.first_mut()
    }

    /// The stream with this SSRC. `make` creates a missing one; its argument says whether that evicts another.
    pub(crate) fn get_or_add(&mut self, ssrc: u32, make: impl FnOnce(bool) -> Stream) -> &mut Stream {
        if self.get(ssrc).is_none() {
            self.add(make(self.0.len() == MAX_STREAMS));
        }
        &mut self.0[0]
    }

    pub(crate) fn add(&mut self, stream: Stream) {
        self.0.truncate(MAX_STREAMS - 1);
        self.0.insert(0, stream);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Stream> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Stream> {
        self.0.iter_mut()
    }
}

impl FromIterator<Stream> for Streams {
    fn from_iter<I: IntoIterator<Item = Stream>>(streams: I) -> Self {
        Self(streams.into_iter().take(MAX_STREAMS).collect())
    }
}
