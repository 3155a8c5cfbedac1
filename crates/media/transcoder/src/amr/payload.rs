//! The RTP payload format of AMR and AMR-WB (RFC 4867 §4.3 and §4.4), for one channel.

/// The frame type that carries nothing.
const AMR_NO_DATA_FRAME_TYPE: u8 = 15;
/// The codec mode request that requests nothing.
const AMR_NO_MODE_REQUEST: u8 = 15;

/// A frame in the storage format that the libraries use (RFC 4867 §5.3): a header byte, then at most 477 bits.
pub(super) type AmrFrame = [u8; 64];
/// A frame that the decoder conceals.
pub(super) const AMR_LOST_FRAME: AmrFrame = {
    let mut frame = [0; 64];
    frame[0] = AMR_NO_DATA_FRAME_TYPE << 3;
    frame
};

/// Which of the two codecs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AmrBand {
    /// AMR, at 8 kHz.
    Narrow,
    /// AMR-WB, at 16 kHz.
    Wide,
}

impl AmrBand {
    /// The bits in a speech frame of each mode (3GPP TS 26.101 and TS 26.201).
    pub(crate) const fn modes(self) -> &'static [u32] {
        match self {
            Self::Narrow => &[95, 103, 118, 134, 148, 159, 204, 244],
            Self::Wide => &[132, 177, 253, 285, 317, 365, 397, 461, 477],
        }
    }

    /// The bits in a frame of any type; `None` for a type that makes its packet invalid (RFC 4867 §4.3.2).
    fn bits(self, frame_type: u8) -> Option<u32> {
        match (self, frame_type) {
            // Comfort noise.
            (Self::Narrow, 8) => Some(39),
            (Self::Wide, 9) => Some(40),
            (Self::Wide, 14) | (_, AMR_NO_DATA_FRAME_TYPE) => Some(0),
            _ => self.modes().get(usize::from(frame_type)).copied(),
        }
    }
}

/// The payload format of AMR or AMR-WB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AmrFormat {
    /// The codec.
    pub band: AmrBand,
    /// Whether fields are padded to whole bytes (`octet-align=1`), as opposed to bandwidth-efficient.
    pub is_octet_aligned: bool,
}

pub(super) const fn type_of(frame: &AmrFrame) -> u8 {
    frame[0] >> 3 & 15
}

/// The widths of the bytes that hold this many bits.
fn widths(bits: u32) -> impl Iterator<Item = u32> {
    (0..bits).step_by(8).map(move |done| (bits - done).min(8))
}

impl AmrFormat {
    /// The bits that a field of this width occupies.
    const fn padded(self, width: u32) -> usize {
        if self.is_octet_aligned { 8 } else { width as usize }
    }

    /// The frames of a payload, with damaged ones as [`AMR_LOST_FRAME`]; `None` if it is malformed or has more than
    /// `limit`.
    pub(super) fn unpack(self, payload: &[u8], limit: usize) -> Option<Vec<AmrFrame>> {
        let mut position = self.padded(4);
        // Returns a field in the highest bits of a byte.
        let mut read = |width: u32| {
            let (index, shift) = (position / 8, position % 8);
            let pair = u16::from_be_bytes([*payload.get(index)?, payload.get(index + 1).copied().unwrap_or(0)]);
            position += self.padded(width);
            Some((pair << shift).to_be_bytes()[0] & u8::MAX << (8 - width))
        };
        let (mut frames, mut has_more) = (Vec::new(), true);
        while has_more {
            let entry = read(6).filter(|_| frames.len() < limit)?;
            let mut frame = AMR_LOST_FRAME;
            (has_more, frame[0]) = (entry & 0x80 != 0, entry & 0x7f);
            frames.push(frame);
        }
        for frame in &mut frames {
            let bits = self.band.bits(type_of(frame))?;
            for (byte, width) in frame[1..].iter_mut().zip(widths(bits)) {
                *byte = read(width)?;
            }
            if frame[0] & 4 == 0 || bits == 0 {
                *frame = AMR_LOST_FRAME;
            }
        }
        // The length also reveals a peer that uses the other framing (RFC 4867 §4.5.1).
        (position.div_ceil(8) == payload.len()).then_some(frames)
    }

    /// Writes frames to `payload` and returns its length; `None` if they do not fit.
    pub(super) fn pack(self, frames: &[AmrFrame], payload: &mut [u8]) -> Option<usize> {
        let mut position = 0;
        // Appends the highest bits of a byte.
        let mut write = |field: u8, width: u32| {
            let (index, shift) = (position / 8, position % 8);
            let [high, low] = (u16::from_be_bytes([field & u8::MAX << (8 - width), 0]) >> shift).to_be_bytes();
            let [first, second] = payload.get_mut(index..)?.first_chunk_mut()?;
            (*first, *second) = (if shift == 0 { high } else { *first | high }, low);
            position += self.padded(width);
            Some(())
        };
        write(AMR_NO_MODE_REQUEST << 4, 4)?;
        for (index, frame) in frames.iter().enumerate() {
            write(u8::from(index + 1 < frames.len()) << 7 | type_of(frame) << 3 | 4, 6)?;
        }
        for frame in frames {
            let bits = self.band.bits(type_of(frame))?;
            frame[1..].iter().zip(widths(bits)).try_for_each(|(byte, width)| write(*byte, width))?;
        }
        Some(position.div_ceil(8))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame of AMR at 7.4 kbit/s whose 148 bits are all set.
    fn frame() -> AmrFrame {
        let mut frame = AMR_LOST_FRAME;
        frame[1..19].fill(0xff);
        (frame[0], frame[19]) = (4 << 3 | 4, 0xf0);
        frame
    }

    #[test]
    fn both_framings_have_the_layout_of_the_rfc() {
        // The first is the example of RFC 4867 §4.3.5.1.
        let efficient = [&[0xf2, 0x7f][..], &[0xff; 17], &[0xfc]].concat();
        let aligned = [&[0xf0, 0xa4, 0x24][..], &frame()[1..20], &frame()[1..20]].concat();
        for (is_octet_aligned, frames, expected) in
            [(false, vec![frame()], efficient), (true, vec![frame(); 2], aligned)]
        {
            let (format, mut payload) = (AmrFormat { band: AmrBand::Narrow, is_octet_aligned }, [0xaa; 64]);
            let length = format.pack(&frames, &mut payload).unwrap();
            assert_eq!(payload[..length], expected);
            assert_eq!(format.unpack(&expected, 2), Some(frames));
            assert_eq!(format.unpack(&expected[..length - 1], 2), None);
            assert_eq!(format.unpack(&expected, 0), None);
            assert_eq!(AmrFormat { is_octet_aligned: !is_octet_aligned, ..format }.unpack(&expected, 2), None);
        }
    }
}
