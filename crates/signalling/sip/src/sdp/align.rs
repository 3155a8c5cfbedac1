//! Aligns an SDP's `m=` lines with the other SDP's in number and order (RFC 3264 §6, §8). Some user agents break this
//! rule although their intent is clear. No line is ever modified.

use super::SdpError;
use super::media::MediaDescription;
use super::session::SessionDescription;
use smallvec::SmallVec;
use std::io::Write as _;

/// How many `m=` lines a body has.
#[must_use]
pub fn media_count(body: &[u8]) -> usize {
    memchr::memmem::find_iter(body, b"m=").filter(|at| *at == 0 || body[at - 1] == b'\n').count()
}

/// Aligns an answer with its offer. Omitted streams are marked as rejected, and streams that were not offered are
/// dropped.
///
/// # Errors
/// [`SdpError::MediaCount`] if the answer accepts no offered stream and is not simply a rejection.
pub fn answering(offer: &SessionDescription, answer: SessionDescription) -> Result<SessionDescription, SdpError> {
    let is_alike =
        |(offered, declared): (MediaDescription<'_>, MediaDescription<'_>)| is_same_kind(&offered, &declared);
    if offer.media_count() == answer.media_count() && offer.medias().zip(answer.medias()).all(is_alike) {
        return Ok(answer);
    }
    let mut left: SmallVec<[Option<MediaDescription<'_>>; 4]> = answer.medias().map(Some).collect();
    let mut out = session_part(&answer);
    let mut is_live = false;
    for (index, offered) in offer.medias().enumerate() {
        let fits = |declared: &Option<MediaDescription<'_>>| {
            declared.is_some_and(|declared| is_same_kind(&offered, &declared))
        };
        let at = if left.get(index).is_some_and(fits) { Some(index) } else { left.iter().position(fits) };
        match at.and_then(|at| left[at].take()) {
            Some(declared) => {
                is_live |= !declared.is_rejected();
                declared.lines().iter().for_each(|line| push(&mut out, line.whole(answer.body())));
            }
            None => refuse(&mut out, &offered),
        }
    }
    let means_more = answer.media_count() == 0 || left.iter().flatten().any(|declared| !declared.is_rejected());
    if !is_live && means_more {
        let count = |session: &SessionDescription| u16::try_from(session.media_count()).unwrap_or(u16::MAX);
        return Err(SdpError::MediaCount { offer: count(offer), answer: count(&answer) });
    }
    SessionDescription::from_bytes(out.into())
}

/// Pads an offer to at least as many streams as `former`, the previous SDP on the leg. Missing streams are marked as
/// rejected.
#[must_use]
pub fn following(offer: SessionDescription, former: &SessionDescription) -> SessionDescription {
    if offer.media_count() >= former.media_count() {
        return offer;
    }
    let mut out = session_part(&offer);
    offer.medias().flat_map(|media| media.lines()).for_each(|line| push(&mut out, line.whole(offer.body())));
    former.medias().skip(offer.media_count()).for_each(|gone| refuse(&mut out, &gone));
    SessionDescription::from_bytes(out.into()).unwrap_or(offer)
}

/// Reorders `session` to match the `m=` lines of `like`: its audio becomes stream `audio`, its video becomes stream
/// `video`, which may follow the last one, and all other streams are rejected. `None` if it has no live audio, or
/// `like` has no stream `audio`.
#[must_use]
pub fn rearranged(
    session: &SessionDescription,
    audio: usize,
    video: Option<usize>,
    like: &SessionDescription,
) -> Option<SessionDescription> {
    let audio = (audio, session.live_audio().filter(|_| audio < like.media_count())?.1);
    let kept = [Some(audio), video.zip(session.live_video().map(|(_, media)| media))];
    let mut out = session_part(session);
    for at in 0..=like.media_count() {
        match kept.iter().flatten().find(|(index, _)| *index == at) {
            Some((_, media)) => media.lines().iter().for_each(|line| push(&mut out, line.whole(session.body()))),
            None => like.media(at).iter().for_each(|other| refuse(&mut out, other)),
        }
    }
    SessionDescription::from_bytes(out.into()).ok()
}

/// Whether an answer's `m=` line can correspond to an offered one.
fn is_same_kind(offered: &MediaDescription<'_>, declared: &MediaDescription<'_>) -> bool {
    offered.kind().eq_ignore_ascii_case(declared.kind()) && offered.is_rtp() == declared.is_rtp()
}

fn session_part(session: &SessionDescription) -> Vec<u8> {
    let mut out = Vec::with_capacity(session.body().len() + 64);
    session.session_lines().iter().for_each(|line| push(&mut out, line.whole(session.body())));
    out
}

/// Appends a line with its end.
pub(super) fn push(out: &mut Vec<u8>, line: &[u8]) {
    out.extend_from_slice(line);
    out.extend_from_slice(b"\r\n");
}

/// Appends a rejected stream (port 0) of this kind. A format is required but ignored.
fn refuse(out: &mut Vec<u8>, media: &MediaDescription<'_>) {
    refuse_as(out, media, media.proto());
}

/// Appends a rejected stream with a different transport protocol.
pub(super) fn refuse_as(out: &mut Vec<u8>, media: &MediaDescription<'_>, proto: &str) {
    let format = media.formats().next().unwrap_or("0");
    // A write to a vector cannot fail.
    let _ = write!(out, "m={} 0 {proto} {format}\r\n", media.kind());
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION_LINES: &str = "v=0\r\no=- 1 1 IN IP4 192.0.2.1\r\ns=-\r\nc=IN IP4 192.0.2.1\r\nt=0 0\r\n";
    const AUDIO: &str = "m=audio 4000 RTP/AVP 0\r\na=ptime:20\r\n";
    const VIDEO: &str = "m=video 4002 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\n";
    const FAX: &str = "m=image 4004 udptl t38\r\n";
    const NO_AUDIO: &str = "m=audio 0 RTP/AVP 0\r\n";
    const NO_VIDEO: &str = "m=video 0 RTP/AVP 96\r\n";
    const NO_FAX: &str = "m=image 0 udptl t38\r\n";

    fn session(medias: &[&str]) -> SessionDescription {
        SessionDescription::parse([SESSION_LINES, &medias.concat()].concat().as_bytes()).unwrap()
    }

    fn answered(offer: &[&str], answer: &[&str]) -> Result<String, SdpError> {
        let answer = answering(&session(offer), session(answer))?;
        Ok(String::from_utf8(answer.body()[SESSION_LINES.len()..].to_vec()).unwrap())
    }

    #[test]
    fn an_answer_gets_the_lines_of_its_offer() {
        assert_eq!(answered(&[AUDIO, VIDEO], &[AUDIO]), Ok([AUDIO, NO_VIDEO].concat()));
        assert_eq!(answered(&[VIDEO, AUDIO], &[AUDIO]), Ok([NO_VIDEO, AUDIO].concat()));
        assert_eq!(answered(&[NO_AUDIO, FAX], &[FAX]), Ok([NO_AUDIO, FAX].concat()));
        assert_eq!(answered(&[AUDIO, FAX], &[FAX, AUDIO]), Ok([AUDIO, FAX].concat()));
        assert_eq!(answered(&[AUDIO], &[AUDIO, NO_FAX]), Ok(AUDIO.to_owned()));
        assert_eq!(answered(&[AUDIO, AUDIO], &[NO_AUDIO, AUDIO]), Ok([NO_AUDIO, AUDIO].concat()));
        assert_eq!(answered(&[AUDIO, VIDEO], &[NO_AUDIO]), Ok([NO_AUDIO, NO_VIDEO].concat()), "it wants nothing");
    }

    #[test]
    fn answer_with_unrelated_media_cannot_be_aligned() {
        assert_eq!(answered(&[FAX], &[AUDIO]), Err(SdpError::MediaCount { offer: 1, answer: 1 }));
        assert_eq!(answered(&[AUDIO], &[]), Err(SdpError::MediaCount { offer: 1, answer: 0 }));
    }

    #[test]
    fn an_offer_keeps_the_lines_that_the_leg_had() {
        let former = session(&[AUDIO, FAX, VIDEO]);
        let offer = following(session(&[AUDIO]), &former);
        assert_eq!(offer, session(&[AUDIO, NO_FAX, NO_VIDEO]));
        assert_eq!(following(former.clone(), &offer), former);
    }

    #[test]
    fn media_count_counts_only_m_lines() {
        assert_eq!(media_count(b"v=0\r\ns=m=audio\r\nm=audio 4 RTP/AVP 0\r\na=x:m=\nm=video 0 RTP/AVP 96"), 2);
        assert_eq!((media_count(b""), media_count(b"m=audio")), (0, 1));
    }
}
