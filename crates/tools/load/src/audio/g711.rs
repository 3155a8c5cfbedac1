//! ITU-T G.711: encodes a 16-bit sample as one A-law or µ-law byte. There is no decoder, because the encoded bytes are
//! compared.

/// Encodes A-law, with the even bits inverted as on the wire.
pub(super) fn a_law(sample: i16) -> u8 {
    let sign = if sample >= 0 { 0x80 } else { 0 };
    let magnitude = (if sample >= 0 { i32::from(sample) } else { -1 - i32::from(sample) }) >> 4;
    let segment = (i32::BITS - (magnitude >> 4).leading_zeros()).min(7) as i32;
    let step = if segment < 2 { magnitude } else { magnitude >> (segment - 1) };
    let code = (segment << 4) | (step & 0x0f);
    (code as u8 | sign) ^ 0x55
}

/// Encodes µ-law, with all bits inverted as on the wire.
pub(super) fn mu_law(sample: i16) -> u8 {
    let sign = if sample < 0 { 0x80 } else { 0 };
    let magnitude = i32::from(sample).abs().min(32_635) + 132;
    let segment = (i32::BITS - (magnitude >> 8).leading_zeros()).min(7) as i32;
    let step = (magnitude >> (segment + 3)) & 0x0f;
    !(sign | ((segment << 4) | step) as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_matches_known_g711_values() {
        assert_eq!((a_law(0), a_law(-1), a_law(32_767), a_law(-32_768)), (0xd5, 0x55, 0xaa, 0x2a));
        assert_eq!((mu_law(0), mu_law(32_767), mu_law(-32_768)), (0xff, 0x80, 0x00));
        assert_eq!((a_law(1000), a_law(-1000)), (0xfa, 0x7a));
    }

    #[test]
    fn encoding_is_monotonic() {
        let loud = |code: u8| (code ^ 0x55) & 0x7f;
        for sample in 1..i16::MAX {
            assert!(loud(a_law(sample)) >= loud(a_law(sample - 1)), "{sample}");
        }
    }
}
