//! RTP payload types: the static table of RFC 3551, `a=rtpmap` and `a=fmtp`. Codecs are not ranked here.

use primitives::codec::codec_name;

/// One RTP format of a media description.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RtpPayloadFormat<'a> {
    /// The payload type, 0–127.
    pub number: u8,
    /// The encoding's registered name, or the name as written if it is unknown. Compare case-insensitively.
    pub name: &'a str,
    /// Clock rate in Hz.
    pub clock: u32,
    /// Audio channels; defaults to 1.
    pub channels: u8,
    /// The format's parameters.
    pub fmtp: Option<&'a str>,
}

impl<'a> RtpPayloadFormat<'a> {
    /// Resolves a format from its `a=rtpmap` and `a=fmtp` values; `None` if it is neither static nor mapped.
    pub(super) fn read(format: &str, map: Option<&'a str>, fmtp: Option<&'a str>) -> Option<Self> {
        let number: u8 = format.parse().ok().filter(|number| *number < 128)?;
        Some(Self { fmtp, ..resolve(number, map)? })
    }

    /// True if both are the same encoding at the same rate, whatever their numbers and parameters.
    #[must_use]
    pub fn same_codec(&self, other: &RtpPayloadFormat<'_>) -> bool {
        self.clock == other.clock && self.channels == other.channels && self.name.eq_ignore_ascii_case(other.name)
    }

    /// The format among `others` that this one stands for. A codec may be listed several times with different
    /// parameters, so the same payload type is preferred, and then H.264's packetization mode (RFC 6184 §8.2.2).
    pub(super) fn counterpart<'o>(&self, others: &[RtpPayloadFormat<'o>]) -> Option<RtpPayloadFormat<'o>> {
        let same = || others.iter().filter(|other| other.same_codec(self));
        let is_fragmented =
            |it: &RtpPayloadFormat<'_>| it.fmtp.is_some_and(|fmtp| fmtp.contains("packetization-mode=1"));
        let closest = || same().min_by_key(|other| is_fragmented(other) != is_fragmented(self));
        same().find(|other| other.number == self.number).or_else(closest).copied()
    }

    /// True for formats that carry no speech or picture of their own: DTMF, comfort noise, redundancy.
    #[must_use]
    pub fn is_auxiliary(&self) -> bool {
        const AUXILIARY_FORMATS: [&str; 7] = ["telephone-event", "tone", "CN", "red", "rtx", "ulpfec", "flexfec-03"];
        AUXILIARY_FORMATS.iter().any(|name| name.eq_ignore_ascii_case(self.name))
    }
}

/// Resolves a payload type number and its optional `a=rtpmap` value.
fn resolve(number: u8, map: Option<&str>) -> Option<RtpPayloadFormat<'_>> {
    match (map.and_then(|map| read_map(number, map)), fixed(number)) {
        // A static type keeps its standard meaning unless its line names another known codec. Some user agents write a
        // nonstandard name, rate or channel count.
        (Some(mapped), Some(fixed)) if is_other(mapped.name, fixed.name) => Some(mapped),
        (_, Some(fixed)) => Some(fixed),
        (mapped, None) => mapped,
    }
}

/// The standard form of an `a=rtpmap` value, if the value is nonstandard.
pub(super) fn corrected(value: &str) -> Option<RtpPayloadFormat<'_>> {
    let (format, map) = value.trim_start().split_once([' ', '\t'])?;
    let number = format.parse().ok().filter(|number| *number < 128)?;
    let payload = resolve(number, Some(map.trim()))?;
    let mut parts = map.trim().split('/');
    let is_named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(payload.name));
    let is_timed = parts.next().is_some_and(|clock| clock.parse() == Ok(payload.clock));
    let is_right = is_named && is_timed && parts.next().unwrap_or("1").parse() == Ok(payload.channels);
    (!is_right).then_some(payload)
}

/// Reads `PCMA/8000` or `opus/48000/2`.
fn read_map(number: u8, map: &str) -> Option<RtpPayloadFormat<'_>> {
    let mut parts = map.split('/');
    let written = parts.next().map(str::trim).filter(|name| !name.is_empty())?;
    let name = codec_name(written).unwrap_or(written);
    let clock = parts.next()?.trim().parse().ok()?;
    let channels = parts.next().and_then(|channels| channels.trim().parse().ok()).unwrap_or(1);
    // RFC 7587 §7: always 2 in the line, whatever is sent; some leave it out.
    let channels = if name == "opus" { 2 } else { channels };
    Some(RtpPayloadFormat { number, name, clock, channels, fmtp: None })
}

/// Whether a name is that of a known codec other than `fixed`.
fn is_other(name: &str, fixed: &str) -> bool {
    !name.eq_ignore_ascii_case(fixed) && codec_name(name).is_some()
}

/// The static assignments of RFC 3551 §6 that are still in use.
fn fixed(number: u8) -> Option<RtpPayloadFormat<'static>> {
    let (name, clock, channels) = match number {
        0 => ("PCMU", 8000, 1),
        // Reserved since RFC 3551, but still used with its old meaning: G.721, now G.726 at 32 kbit/s.
        2 => ("G726-32", 8000, 1),
        3 => ("GSM", 8000, 1),
        4 => ("G723", 8000, 1),
        5 => ("DVI4", 8000, 1),
        6 => ("DVI4", 16000, 1),
        7 => ("LPC", 8000, 1),
        8 => ("PCMA", 8000, 1),
        // RFC 3551 §4.5.2: the clock of G.722 is 8000 by an old mistake, though it samples at 16 kHz.
        9 => ("G722", 8000, 1),
        10 => ("L16", 44100, 2),
        11 => ("L16", 44100, 1),
        12 => ("QCELP", 8000, 1),
        13 => ("CN", 8000, 1),
        14 => ("MPA", 90000, 1),
        15 => ("G728", 8000, 1),
        16 => ("DVI4", 11025, 1),
        17 => ("DVI4", 22050, 1),
        18 => ("G729", 8000, 1),
        // Also reserved, but some gateways use it for comfort noise.
        19 => ("CN", 8000, 1),
        25 => ("CelB", 90000, 1),
        26 => ("JPEG", 90000, 1),
        28 => ("nv", 90000, 1),
        31 => ("H261", 90000, 1),
        32 => ("MPV", 90000, 1),
        33 => ("MP2T", 90000, 1),
        34 => ("H263", 90000, 1),
        _ => return None,
    };
    Some(RtpPayloadFormat { number, name, clock, channels, fmtp: None })
}

#[cfg(test)]
mod tests {
    use super::super::session::SessionDescription;

    /// Name, clock and channels of the only format.
    fn read(format: u8, map: &str) -> (String, u32, u8) {
        let body = format!("v=0\r\nm=audio 4 RTP/AVP {format}\r\na=rtpmap:{format} {map}\r\n");
        let session = SessionDescription::parse(body.as_bytes()).unwrap();
        let payload = session.media(0).unwrap().payloads().next().unwrap();
        (payload.name.to_owned(), payload.clock, payload.channels)
    }

    #[test]
    fn a_static_payload_type_is_defined_by_its_number() {
        assert_eq!(read(18, "G729a/8000"), ("G729".into(), 8000, 1));
        assert_eq!(read(18, "nobody-knows/8000"), ("G729".into(), 8000, 1));
        assert_eq!(read(9, "G722/16000"), ("G722".into(), 8000, 1));
        assert_eq!(read(8, "opus/48000/2"), ("opus".into(), 48000, 2), "another codec was meant");
    }

    #[test]
    fn a_dynamic_type_has_the_registered_name() {
        assert_eq!(read(97, "ILBC/8000"), ("iLBC".into(), 8000, 1));
        assert_eq!(read(96, "opus/48000"), ("opus".into(), 48000, 2));
        assert_eq!(read(98, "x-own/8000"), ("x-own".into(), 8000, 1));
    }
}
