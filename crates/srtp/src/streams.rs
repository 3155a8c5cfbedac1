//! What is known of each SSRC under one key.

use crate::window::Window;
use smallvec::SmallVec;

/// So many are remembered: a party that changes its SSRC with every announcement must not fill the memory. A stream that comes
/// back after so many others is treated as a new one.
const MOST: usize = 32;
/// Packets a second of a stream of which nothing better is known: audio in pieces of 20 ms.
const USUAL_RATE: u16 = 50;

/// One SSRC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stream {
    pub(crate) ssrc: u32,
    /// The SSRC that a sealer sends it under.
    pub(crate) sent_as: u32,
    pub(crate) rtp: Window,
    pub(crate) rtcp: Window,
    /// Where the next packet should be about. It counts until one has proved its index.
    pub(crate) expected: Option<u64>,
    /// Its sender has been described again since its last packet, and may count roll-overs from 0 under the same keys.
    pub(crate) is_renewed: bool,
    /// What is added to the sequence numbers of a sender that has begun anew under the same SSRC.
    pub(crate) shift: u16,
    /// The sequence number that would show such a beginning.
    pub(crate) restart: Option<u16>,
    /// Packets a second, as far as known, and where it was when that was looked at: milliseconds since 1970, and the index.
    pub(crate) rate: u16,
    pub(crate) looked: Option<(u64, u64)>,
    /// It stands in a progress that was told.
    pub(crate) is_told: bool,
}

impl Stream {
    pub(crate) fn new(ssrc: u32) -> Self {
        let (rtp, rtcp) = (Window::default(), Window::default());
        Self {
            ssrc,
            sent_as: ssrc,
            rtp,
            rtcp,
            expected: None,
            is_renewed: false,
            shift: 0,
            restart: None,
            rate: USUAL_RATE,
            looked: None,
            is_told: false,
        }
    }
}

/// The latest first.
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
            self.add(make(self.0.len() == MOST));
        }
        &mut self.0[0]
    }

    pub(crate) fn add(&mut self, stream: Stream) {
        self.0.truncate(MOST - 1);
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
        Self(streams.into_iter().take(MOST).collect())
    }
}
