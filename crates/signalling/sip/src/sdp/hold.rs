//! Hold handling: limits an answer's directions to its offer's (RFC 3264 §6.1), and takes a party's SDP off hold. Only
//! direction attributes change.

use super::SdpError;
use super::align::{answering, push};
use super::direction::MediaDirection;
use super::session::SessionDescription;
use smallvec::SmallVec;

/// Aligns an answer with its offer and limits its directions to those that the offer allows (RFC 3264 §6, §6.1). Some
/// user agents ignore a hold in their answer, which must not end the hold at the next refresh.
///
/// # Errors
/// As [`answering`].
pub fn agreeing(offer: &SessionDescription, answer: SessionDescription) -> Result<SessionDescription, SdpError> {
    let answer = answering(offer, answer)?;
    let declared = || answer.medias().map(|media| media.direction());
    let allowed = offer.medias().map(|media| media.direction().reversed());
    let both = |(declared, allowed): (MediaDirection, MediaDirection)| {
        MediaDirection::of(declared.sends() && allowed.sends(), declared.receives() && allowed.receives())
    };
    let right: SmallVec<[MediaDirection; 4]> = declared().zip(allowed).map(both).collect();
    if declared().eq(right.iter().copied()) { Ok(answer) } else { with_directions(&answer, &right) }
}

/// Sets all directions to `sendrecv`. A party put on hold for a transfer has answered that hold, which would otherwise
/// be offered to the next party.
#[must_use]
pub fn resumed(session: SessionDescription) -> SessionDescription {
    let body = session.body();
    let lines = || session.session_lines().iter().chain(session.medias().flat_map(|media| media.lines()));
    let is_hold = |direction: MediaDirection| direction != MediaDirection::SendRecv;
    if !lines().any(|line| line.direction(body).is_some_and(is_hold)) {
        return session;
    }
    let mut out = Vec::with_capacity(body.len() + 16);
    for line in lines() {
        match line.direction(body) {
            Some(_) => push(&mut out, b"a=sendrecv"),
            None => push(&mut out, line.whole(body)),
        }
    }
    SessionDescription::from_bytes(out.into()).unwrap_or(session)
}

/// Lets all audio streams send, so that a party on hold accepts music.
///
/// # Errors
/// Fails if the result exceeds a limit of this module.
pub fn sending(session: &SessionDescription) -> Result<SessionDescription, SdpError> {
    let directions: SmallVec<[MediaDirection; 4]> = session
        .medias()
        .map(|media| MediaDirection::of(media.is_audio() || media.direction().sends(), media.direction().receives()))
        .collect();
    with_directions(session, &directions)
}

/// Replaces all direction attributes with the given ones, one per stream.
pub(super) fn with_directions(
    session: &SessionDescription,
    directions: &[MediaDirection],
) -> Result<SessionDescription, SdpError> {
    let body = session.body();
    let mut out = Vec::with_capacity(body.len() + 32);
    for line in session.session_lines().iter().filter(|line| line.direction(body).is_none()) {
        push(&mut out, line.whole(body));
    }
    for (media, direction) in session.medias().zip(directions) {
        for line in media.lines().iter().filter(|line| line.direction(body).is_none()) {
            push(&mut out, line.whole(body));
        }
        push(&mut out, ["a=", direction.attribute()].concat().as_bytes());
    }
    SessionDescription::from_bytes(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(directions: [&str; 2]) -> SessionDescription {
        let [of_all, own] =
            directions.map(|declared| if declared.is_empty() { String::new() } else { format!("a={declared}\r\n") });
        let text = format!("v=0\r\nc=IN IP4 192.0.2.1\r\n{of_all}m=audio 4000 RTP/AVP 0\r\n{own}a=ptime:20\r\n");
        SessionDescription::parse(text.as_bytes()).unwrap()
    }

    fn direction(session: &SessionDescription) -> &'static str {
        session.media(0).unwrap().direction().attribute()
    }

    #[test]
    fn an_answer_does_no_more_than_its_offer_allows() {
        for (offered, declared, right) in [
            ("", "", "sendrecv"),
            ("sendonly", "", "recvonly"),
            ("sendonly", "sendonly", "inactive"),
            ("recvonly", "sendrecv", "sendonly"),
            ("inactive", "recvonly", "inactive"),
            ("sendrecv", "recvonly", "recvonly"),
        ] {
            for answer in [session([declared, ""]), session(["", declared])] {
                let agreed = agreeing(&session(["", offered]), answer).unwrap();
                assert_eq!(direction(&agreed), right, "{offered} {declared}");
                assert_eq!(agreed.media(0).unwrap().ptime(), Some(20));
            }
        }
        let usual = session(["", "sendrecv"]);
        assert_eq!(agreeing(&usual, usual.clone()), Ok(usual.clone()), "nothing is written anew");
    }

    #[test]
    fn held_sdp_is_taken_off_hold() {
        for directions in [["sendonly", ""], ["", "recvonly"], ["inactive", "sendonly"], ["", ""]] {
            assert_eq!(direction(&resumed(session(directions))), "sendrecv", "{directions:?}");
        }
        assert_eq!(resumed(session(["", ""])), session(["", ""]));
    }
}
