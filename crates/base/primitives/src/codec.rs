//! Codec names: the registered SDP encoding names and their common aliases.

/// Encoding names seen in SIP (RFC 3551, IANA's RTP registry), most frequent first.
pub const SDP_ENCODING_NAMES: [&str; 65] = [
    "PCMA",
    "PCMU",
    "telephone-event",
    "G722",
    "opus",
    "G729",
    "CN",
    "iLBC",
    "GSM",
    "H264",
    "VP8",
    "G723",
    "speex",
    "AMR",
    "AMR-WB",
    "G726-32",
    "G726-16",
    "G726-24",
    "G726-40",
    "AAL2-G726-16",
    "AAL2-G726-24",
    "AAL2-G726-32",
    "AAL2-G726-40",
    "G728",
    "G729D",
    "G729E",
    "G7221",
    "G719",
    "G711-0",
    "EVS",
    "SILK",
    "iSAC",
    "L16",
    "L8",
    "L24",
    "LPC",
    "DVI4",
    "VDVI",
    "QCELP",
    "EVRC",
    "EVRCB",
    "BV16",
    "BV32",
    "GSM-EFR",
    "GSM-HR-08",
    "AMR-WB+",
    "MPA",
    "MP4A-LATM",
    "mpeg4-generic",
    "CLEARMODE",
    "t38",
    "t140",
    "tone",
    "red",
    "rtx",
    "ulpfec",
    "flexfec",
    "H261",
    "H263",
    "H263-1998",
    "H263-2000",
    "H265",
    "VP9",
    "AV1",
    "MP4V-ES",
];

/// The codecs that the media engine can decode and encode.
pub const TRANSCODABLE_CODECS: [&str; 4] = ["PCMA", "PCMU", "G722", "opus"];

/// The codecs that it converts only for a trunk that enables them, because their use may need a licence.
pub const LICENSED_CODECS: [&str; 3] = ["G729", "AMR", "AMR-WB"];

/// The codec list entry that excludes DTMF events (RFC 4733), which are otherwise always allowed.
pub const NO_TELEPHONE_EVENT: &str = "no-telephone-event";

/// Codec name aliases, in lower case and without `.`, `-` and `_`, each with its registered name.
const CODEC_ALIASES: [(&str, &str); 38] = [
    ("alaw", "PCMA"),
    ("g711a", "PCMA"),
    ("g711alaw", "PCMA"),
    ("pcmalaw", "PCMA"),
    ("ulaw", "PCMU"),
    ("mulaw", "PCMU"),
    ("g711u", "PCMU"),
    ("g711mu", "PCMU"),
    ("g711ulaw", "PCMU"),
    ("g711mulaw", "PCMU"),
    ("pcmulaw", "PCMU"),
    ("pcmmulaw", "PCMU"),
    // Annexes A and B send the same bitstream (RFC 3551 §4.5.6); `annexb` is a parameter.
    ("g729a", "G729"),
    ("g729b", "G729"),
    ("g729ab", "G729"),
    ("g729r8", "G729"),
    ("g729br8", "G729"),
    ("g7231", "G723"),
    ("g7231a", "G723"),
    ("g723r53", "G723"),
    ("g723r63", "G723"),
    ("g726", "G726-32"),
    ("g721", "G726-32"),
    ("g7222", "AMR-WB"),
    ("amrnb", "AMR"),
    ("gsmfr", "GSM"),
    ("gsm610", "GSM"),
    ("ilbc20", "iLBC"),
    ("ilbc30", "iLBC"),
    ("dtmf", "telephone-event"),
    ("rfc2833", "telephone-event"),
    ("rfc4733", "telephone-event"),
    ("telephoneevents", "telephone-event"),
    ("comfortnoise", "CN"),
    ("h263+", "H263-1998"),
    ("h263++", "H263-2000"),
    ("avc", "H264"),
    ("hevc", "H265"),
];

/// The registered name for any common spelling of a codec; `None` if it is unknown.
#[must_use]
pub fn codec_name(written: &str) -> Option<&'static str> {
    let registered = SDP_ENCODING_NAMES.into_iter().find(|name| same_letters(name, written));
    registered
        .or_else(|| CODEC_ALIASES.into_iter().find(|(other, _)| same_letters(other, written)).map(|(_, name)| name))
}

/// Whether two names are equal, ignoring case, `.`, `-` and `_`.
fn same_letters(one: &str, other: &str) -> bool {
    let letters = |name| str::bytes(name).filter(|byte| !matches!(byte, b'.' | b'-' | b'_'));
    letters(one).map(|byte| byte.to_ascii_lowercase()).eq(letters(other).map(|byte| byte.to_ascii_lowercase()))
}

/// The video codecs that are relayed to and from browsers.
pub const WEBRTC_VIDEO_CODECS: [&str; 4] = ["VP8", "H264", "VP9", "AV1"];

/// Whether a codec is one of [`WEBRTC_VIDEO_CODECS`], in any letter case.
#[must_use]
pub fn is_webrtc_video(name: &str) -> bool {
    WEBRTC_VIDEO_CODECS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_resolve_to_the_registered_name() {
        for (written, name) in [
            ("alaw", "PCMA"),
            ("pcma", "PCMA"),
            ("G.711a", "PCMA"),
            ("G711u", "PCMU"),
            ("G729A", "G729"),
            ("G.729", "G729"),
            ("g.722", "G722"),
            ("G.722.1", "G7221"),
            ("G.722.2", "AMR-WB"),
            ("OPUS", "opus"),
            ("rfc2833", "telephone-event"),
        ] {
            assert_eq!(codec_name(written), Some(name), "{written}");
        }
        for unknown in ["", "-", "G711", "alaw2", "G729X"] {
            assert_eq!(codec_name(unknown), None, "{unknown:?}");
        }
    }

    #[test]
    fn each_name_means_one_codec() {
        for name in SDP_ENCODING_NAMES {
            assert_eq!(codec_name(name), Some(name));
        }
        for (other, name) in CODEC_ALIASES {
            assert_eq!(codec_name(other), Some(name), "{other} is a name of its own as well");
        }
    }
}
