//! The G.711 codecs, written from the decoding rules of the standard and independent of the media engine's.

use std::sync::LazyLock;

/// A companding law.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum G711 {
    /// A-law.
    Pcma,
    /// µ-law.
    Pcmu,
}

impl G711 {
    /// The static payload type.
    pub const fn number(self) -> u8 {
        match self {
            Self::Pcma => 8,
            Self::Pcmu => 0,
        }
    }

    /// The law of a payload type.
    pub fn of_number(number: u8) -> Option<Self> {
        [Self::Pcma, Self::Pcmu].into_iter().find(|law| law.number() == number)
    }

    /// Decodes one sample.
    pub fn decode(self, code: u8) -> i16 {
        let bits = code ^ if self == Self::Pcma { 0x55 } else { 0x7f };
        let (segment, step) = (bits >> 4 & 7, i16::from(bits & 15));
        let magnitude = match (self, segment) {
            (Self::Pcma, 0) => 16 * step + 8,
            (Self::Pcma, _) => (16 * step + 264) << (segment - 1),
            (Self::Pcmu, _) => ((8 * step + 132) << segment) - 132,
        };
        if code & 0x80 == 0 { -magnitude } else { magnitude }
    }

    /// Encodes one sample as the code of the nearest level.
    pub fn encode(self, sample: i16) -> u8 {
        static LEVELS: LazyLock<[Vec<(i16, u8)>; 2]> = LazyLock::new(|| {
            [G711::Pcma, G711::Pcmu].map(|law| {
                let mut levels: Vec<_> = (0..=u8::MAX).map(|code| (law.decode(code), code)).collect();
                levels.sort_unstable();
                levels
            })
        });
        let levels = &LEVELS[self as usize];
        let above = levels.partition_point(|(level, _)| *level < sample).clamp(1, 255);
        levels[above - 1..=above].iter().min_by_key(|(level, _)| level.abs_diff(sample)).expect("two levels").1
    }
}

#[cfg(test)]
mod tests {
    use super::G711::{Pcma, Pcmu};

    #[test]
    fn the_extreme_levels_are_those_of_the_standard() {
        assert_eq!([0xd5, 0x55, 0xaa, 0x2a].map(|code| Pcma.decode(code)), [8, -8, 32_256, -32_256]);
        assert_eq!([0xff, 0xfe, 0x80, 0x00].map(|code| Pcmu.decode(code)), [0, 8, 32_124, -32_124]);
        assert!((0..=u8::MAX).all(|code| Pcma.encode(Pcma.decode(code)) == code));
    }
}
