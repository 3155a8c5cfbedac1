//! Replaces the formats of streams, for legs that use different codecs or DTMF methods.

use super::SdpError;
use super::align::push;
use super::media::MediaDescription;
use super::payload::RtpPayloadFormat;
use super::policy::format_of;
use super::session::SessionDescription;
use std::io::Write as _;

/// The new formats of one stream.
#[derive(Clone, Debug, Default)]
pub struct ReplacementStreamFormats<'a> {
    /// The formats, in order of preference.
    pub payloads: Vec<RtpPayloadFormat<'a>>,
    /// The packet time in milliseconds that replaces `a=ptime` and `a=maxptime`; `None` keeps them.
    pub ptime: Option<u16>,
}

/// A copy of `session` in which each stream that has an entry in `streams` has those formats. Attributes of removed
/// formats are dropped, and all other lines are kept.
///
/// # Errors
/// Fails if the result exceeds a limit of this module.
pub fn recoded(
    session: &SessionDescription,
    streams: &[Option<ReplacementStreamFormats<'_>>],
) -> Result<SessionDescription, SdpError> {
    let body = session.body();
    let mut out = Vec::with_capacity(body.len() + 192);
    session.session_lines().iter().for_each(|line| push(&mut out, line.whole(body)));
    for (index, media) in session.medias().enumerate() {
        match streams.get(index).and_then(Option::as_ref) {
            Some(recoding) => write_stream(&mut out, body, &media, recoding),
            None => media.lines().iter().for_each(|line| push(&mut out, line.whole(body))),
        }
    }
    SessionDescription::from_bytes(out.into())
}

fn write_stream(out: &mut Vec<u8>, body: &[u8], media: &MediaDescription<'_>, recoding: &ReplacementStreamFormats<'_>) {
    // Writes to a vector cannot fail.
    let _ = write!(out, "m={} {} {}", media.kind(), media.port(), media.proto());
    for payload in &recoding.payloads {
        let _ = write!(out, " {}", payload.number);
    }
    out.extend_from_slice(b"\r\n");
    let is_kept = |(name, value): (&str, &str)| match name {
        "rtpmap" | "fmtp" => false,
        "ptime" | "maxptime" => recoding.ptime.is_none(),
        _ => format_of(name, value)
            .is_none_or(|format| media.payload(format).is_some_and(|payload| recoding.payloads.contains(&payload))),
    };
    // A bandwidth limit was meant for the sender's own codecs.
    for line in media.lines().iter().filter(|line| !matches!(line.letter, b'm' | b'b')) {
        if line.attribute(body).is_none_or(is_kept) {
            push(out, line.whole(body));
        }
    }
    for RtpPayloadFormat { number, name, clock, channels, fmtp } in &recoding.payloads {
        let _ = match channels {
            1 => write!(out, "a=rtpmap:{number} {name}/{clock}\r\n"),
            _ => write!(out, "a=rtpmap:{number} {name}/{clock}/{channels}\r\n"),
        };
        if let Some(fmtp) = fmtp {
            let _ = write!(out, "a=fmtp:{number} {fmtp}\r\n");
        }
    }
    if let Some(ptime) = recoding.ptime {
        let _ = write!(out, "a=ptime:{ptime}\r\n");
    }
}
