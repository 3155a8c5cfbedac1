//! QoS preconditions (RFC 3312) for an endpoint whose own resources are always available.

use super::align::push;
use super::direction::MediaDirection;
use super::media::MediaDescription;
use super::session::SessionDescription;

const PRECONDITION_DIRECTION_NAMES: [(&str, MediaDirection); 4] = [
    ("none", MediaDirection::Inactive),
    ("send", MediaDirection::SendOnly),
    ("recv", MediaDirection::RecvOnly),
    ("sendrecv", MediaDirection::SendRecv),
];

/// Our side is ready, and the peer may reserve its own.
const FIRST_OFFER_PRECONDITION_LINES: &str = "a=curr:qos local sendrecv\r\na=curr:qos remote none\r\n\
                           a=des:qos mandatory local sendrecv\r\na=des:qos optional remote sendrecv\r\n";

/// The precondition attributes that replace those of a description.
#[derive(Clone, Copy, Debug)]
pub enum PreconditionStatus<'a> {
    /// No attributes.
    Omitted,
    /// Those of the first offer to a peer.
    FirstOffer,
    /// Those of a later offer to a peer whose last SDP is given.
    Offer(&'a SessionDescription),
    /// Those of the answer to this offer. They ask the peer to confirm a reservation that is still missing.
    Answer(&'a SessionDescription),
}

/// One `a=des` attribute with its current status, from its sender's point of view.
struct DesiredPreconditionStatus<'a> {
    strength: &'a str,
    /// `local`, `remote` or `e2e`.
    segment: &'a str,
    wanted: MediaDirection,
    current: MediaDirection,
}

impl DesiredPreconditionStatus<'_> {
    /// The directions that are reserved once our part is counted. End to end, each party reserves what it sends.
    fn reserved(&self) -> MediaDirection {
        match self.segment {
            "local" => self.current,
            "e2e" => MediaDirection::of(self.current.sends(), true),
            _ => MediaDirection::SendRecv,
        }
    }

    fn is_unmet(&self) -> bool {
        let (wanted, reserved) = (self.wanted, self.reserved());
        self.strength == "mandatory"
            && ((wanted.sends() && !reserved.sends()) || (wanted.receives() && !reserved.receives()))
    }
}

fn desired<'a>(stream: &MediaDescription<'a>) -> Vec<DesiredPreconditionStatus<'a>> {
    let direction =
        |word: &str| PRECONDITION_DIRECTION_NAMES.into_iter().find(|(known, _)| *known == word).map(|(_, it)| it);
    let (mut all, mut states) = (Vec::<DesiredPreconditionStatus<'a>>::new(), Vec::<(&str, MediaDirection)>::new());
    for (name, value) in stream.attributes().filter(|_| !stream.is_rejected()) {
        match (name, &*Vec::from_iter(value.split_ascii_whitespace())) {
            ("des", &["qos", strength, segment, word]) => {
                let current = MediaDirection::Inactive;
                all.extend(direction(word).map(|wanted| DesiredPreconditionStatus {
                    strength,
                    segment,
                    wanted,
                    current,
                }));
            }
            ("curr", &["qos", segment, word]) => states.extend(direction(word).map(|current| (segment, current))),
            _ => {}
        }
    }
    for (segment, current) in states {
        all.iter_mut().filter(|it| it.segment == segment).for_each(|it| it.current = current);
    }
    all
}

/// Whether an SDP body has preconditions of any type.
#[must_use]
pub fn are_in(body: &[u8]) -> bool {
    memchr::memmem::find(body, b"\na=des:").is_some()
}

/// Whether the sender of `session` still has to make a mandatory reservation.
#[must_use]
pub fn are_unmet(session: &SessionDescription) -> bool {
    session.medias().any(|stream| desired(&stream).iter().any(DesiredPreconditionStatus::is_unmet))
}

/// `session` with our `status` in place of its own preconditions; `None` if it needs no change or would be too long.
#[must_use]
pub fn replaced(session: &SessionDescription, status: PreconditionStatus<'_>) -> Option<SessionDescription> {
    let body = session.body();
    if matches!(status, PreconditionStatus::Omitted) && !are_in(body) {
        return None;
    }
    let mut out = Vec::with_capacity(body.len() + FIRST_OFFER_PRECONDITION_LINES.len());
    session.session_lines().iter().for_each(|line| push(&mut out, line.whole(body)));
    for (index, stream) in session.medias().enumerate() {
        let kept = stream.lines().iter().filter(|it| !matches!(it.attribute(body), Some(("curr" | "des" | "conf", _))));
        kept.for_each(|line| push(&mut out, line.whole(body)));
        match status {
            PreconditionStatus::Omitted => {}
            PreconditionStatus::FirstOffer => out.extend_from_slice(FIRST_OFFER_PRECONDITION_LINES.as_bytes()),
            PreconditionStatus::Offer(peer) | PreconditionStatus::Answer(peer) => {
                let theirs = peer.media(index).map(|stream| desired(&stream)).unwrap_or_default();
                mirror(&mut out, &theirs, matches!(status, PreconditionStatus::Answer(_)));
            }
        }
    }
    SessionDescription::from_bytes(out.into()).ok()
}

/// Writes a peer's preconditions from our point of view (RFC 3312 §5.2).
fn mirror(out: &mut Vec<u8>, theirs: &[DesiredPreconditionStatus<'_>], asks_to_confirm: bool) {
    let word = |of_peer: MediaDirection| {
        PRECONDITION_DIRECTION_NAMES.into_iter().find(|it| it.1 == of_peer.reversed()).map_or("", |it| it.0)
    };
    let [mut current, mut wanted, mut confirm]: [Vec<String>; 3] = Default::default();
    for (segment, ours) in [("remote", "local"), ("local", "remote"), ("e2e", "e2e")] {
        // A segment has at most one attribute per direction.
        let listed = || theirs.iter().filter(move |it| it.segment == segment).take(2);
        current.extend(listed().next().map(|it| format!("a=curr:qos {ours} {}", word(it.reserved()))));
        wanted.extend(listed().map(|it| format!("a=des:qos {} {ours} {}", it.strength, word(it.wanted))));
        for unmet in listed().filter(|it| asks_to_confirm && it.is_unmet()) {
            confirm.push(format!("a=conf:qos {ours} {}", if ours == "e2e" { "recv" } else { word(unmet.wanted) }));
        }
    }
    current.iter().chain(&wanted).chain(&confirm).for_each(|line| push(out, line.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(attributes: &str) -> SessionDescription {
        let lines = String::from_iter(attributes.split_terminator(", ").map(|it| ["a=", it, "\r\n"].concat()));
        SessionDescription::parse(format!("v=0\r\nc=IN IP4 192.0.2.1\r\nm=audio 4000 RTP/AVP 0\r\n{lines}").as_bytes())
            .unwrap()
    }

    #[test]
    fn an_answer_mirrors_the_offer_and_asks_for_what_is_missing() {
        for (offer, answer) in [
            ("", ""),
            ("des:qos mandatory, des:qos mandatory local sideways", ""),
            (
                "curr:qos local none, curr:qos remote none, des:qos mandatory local send, des:qos none remote sendrecv",
                "curr:qos local sendrecv, curr:qos remote none, des:qos none local sendrecv, \
                 des:qos mandatory remote recv, conf:qos remote recv",
            ),
            (
                "curr:qos e2e none, des:qos mandatory e2e sendrecv",
                "curr:qos e2e send, des:qos mandatory e2e sendrecv, conf:qos e2e recv",
            ),
            (
                "curr:qos e2e send, des:qos mandatory e2e sendrecv",
                "curr:qos e2e sendrecv, des:qos mandatory e2e sendrecv",
            ),
        ] {
            let offer = session(offer);
            let written = replaced(&session("des:qos optional e2e send"), PreconditionStatus::Answer(&offer)).unwrap();
            assert_eq!(written.body(), session(answer).body());
            assert_eq!(are_unmet(&offer), answer.contains("conf"));
        }
    }
}
