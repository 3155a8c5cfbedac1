//! Which leg is encrypted, and with what keys (RFC 4568, RFC 8643). What a party says of keys never reaches the other one, which gets ours;
//! only where neither row asks for encryption do keys pass from end to end.
//!
//! Nothing of an agreement is stored by itself. Our keys stand in what a party was told last and its own in what it said, so both are always
//! those that were agreed on last, whatever was refused since, and both are in every checkpoint.

mod dtls_srtp;

use crate::effect::{MediaSide, Protection};
use crate::media::key_lines::{Line, agreed, keying, lines};
use crate::media::key_maker::KeyMaker;
use crate::media::{Handover, Media, compact, handshake};
use bytes::Bytes;
use dtls::{Fingerprint, Terms};
use model::Srtp;
use serde::{Deserialize, Serialize};
use sip::sdp::{Error, Keying, Media as Stream, Protocol, Session, without_keys};
use smallvec::SmallVec;
use srtp::{Keys, Progress, Suite};
use std::net::SocketAddr;
use std::sync::Arc;

/// What somebody new is offered. Most take the first that they have, so what everybody has comes first; the last is for old phones alone.
const OFFERED: [Suite; 4] =
    [Suite::AesCm128HmacSha1_80, Suite::AeadAes256Gcm, Suite::AeadAes128Gcm, Suite::AesCm128HmacSha1_32];

/// So often parties of a call that want other keys are told the certificate of this node: one may refuse it, or not answer.
const MOST_TOLD_ANEW: u8 = 6;

/// How the media of a call is encrypted, where that is our business.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Security {
    /// What the rows of both parties say.
    wishes: [Srtp; 2],
    maker: KeyMaker,
    /// The next offer to a party brings a new key: it is joined with another one, whose packets must not be sealed as those of the former.
    renews: [bool; 2],
    /// How far each side of each stream has come.
    reached: Vec<Reached>,
    ways: [Way; 2],
    /// Those that have come.
    shaken: Vec<Shaken>,
    /// How often a party was to be told the certificate of this node since it wants others.
    #[serde(skip)]
    told_anew: u8,
    /// The open offer as its sender wrote it, which gives the answer to a DTLS leg its `m=` lines.
    #[serde(skip)]
    pub(super) received: Option<Arc<Session>>,
}

/// How a party is reached, which says what keys it gets.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Way {
    /// Those out of a handshake: it is a browser.
    pub(crate) shakes: bool,
    /// None in messages, which anybody on the way can read.
    pub(crate) is_read: bool,
    /// It is connected over WebSocket, and presumably a browser. Matters only until it has sent SDP.
    #[serde(skip)]
    pub(crate) is_web: bool,
    /// It has refused `UDP/TLS/RTP/SAVPF` and is offered `UDP/TLS/RTP/SAVP`. Matters only until it has sent SDP.
    #[serde(skip)]
    pub(crate) refuses_feedback: bool,
}

/// The keys that a handshake has given.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Shaken {
    side: MediaSide,
    stream: usize,
    /// The certificates that the party had named: with others it begins anew.
    with: Vec<Fingerprint>,
    keys: [Keys; 2],
}

/// How far the packets of one side of one stream have come.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Reached {
    side: MediaSide,
    stream: usize,
    progress: Arc<[Progress; 2]>,
}

type Streams = SmallVec<[Option<Keying>; 2]>;

/// How the streams of a description are keyed on the leg that it is written for.
#[derive(Default)]
pub(super) struct Keyed {
    pub(super) streams: Streams,
    /// What the session says beside them.
    pub(super) session: SmallVec<[String; 2]>,
    /// Those that cannot pass, a bit each.
    refused: u16,
    /// Keys that would pass from end to end are left out: anybody on the way could read them.
    hides: bool,
    /// Present if the leg uses DTLS-SRTP.
    pub(super) dtls: Option<DtlsPeer>,
}

/// The owned parts of a [`sip::sdp::DtlsLeg`].
pub(super) struct DtlsPeer {
    pub(super) layout: Option<Session>,
    pub(super) said: Option<Session>,
    pub(super) is_webrtc: bool,
}

impl Keyed {
    /// Where the media bypasses us: keys that would be read on their way, and must not be, are not passed.
    fn passing(security: Option<&Security>) -> Self {
        let hides = security.is_some_and(|security| security.ways.iter().any(|way| way.is_read));
        Self { hides, ..Self::default() }
    }

    /// A description that goes on as it is.
    pub(super) fn pass(&self, body: &Bytes) -> Bytes {
        if self.hides { without_keys(body).into() } else { body.clone() }
    }

    pub(super) const fn refuses(&self, stream: usize) -> bool {
        stream < 16 && self.refused >> stream & 1 == 1
    }

    /// Whether the keys of a stream end here.
    pub(super) fn is_own(&self, stream: usize) -> bool {
        self.streams.get(stream).is_some_and(Option::is_some)
    }
}

/// How the packets of one side of one stream are taken.
pub(super) struct Protected {
    pub(super) protocol: Protocol,
    pub(super) protection: Protection,
    pub(super) handshake: Option<Arc<Terms>>,
}

impl Protected {
    const fn new(protocol: Protocol, protection: Protection) -> Self {
        Self { protocol, protection, handshake: None }
    }
}

/// Whether somebody offers keys that can be used, or a handshake for some.
pub(crate) fn is_keyed(offer: &Session) -> bool {
    let has_keys = |stream: &Stream<'_>| lines(stream).next().is_some() || handshake::is_possible(stream);
    offer.medias().any(|stream| !stream.is_rejected() && has_keys(&stream))
}

/// Whether somebody offers a handshake.
pub(crate) fn is_shaken(offer: &Session) -> bool {
    offer.medias().any(|stream| handshake::is_shaken(&stream))
}

/// Whether somebody names a certificate, as for a handshake.
pub(crate) fn is_certified(answer: &Session) -> bool {
    answer.medias().any(|stream| !stream.is_rejected() && !stream.fingerprints().is_empty())
}

/// An offer whose media bypasses us. Encryption that cannot be left out needs its keys.
fn pass_offer(security: Option<&Security>, offer: &Session) -> Result<Keyed, Error> {
    let passing = Keyed::passing(security);
    let is_required = security.is_some_and(|security| security.wishes.contains(&Srtp::Required));
    let needs_keys =
        |stream: Stream<'_>| stream.cryptos().next().is_some() && (is_required || stream.protocol() != Protocol::Rtp);
    if passing.hides && offer.medias().any(needs_keys) { Err(Error::NoKeys) } else { Ok(passing) }
}

impl Security {
    fn new(wishes: [Srtp; 2], maker: KeyMaker) -> Self {
        let (reached, ways, shaken) = (Vec::new(), <[Way; 2]>::default(), Vec::new());
        Self { wishes, maker, renews: [false; 2], reached, ways, shaken, told_anew: 0, received: None }
    }

    /// A party stays while another one takes the place beside it: what handshakes have given it goes on.
    pub(super) fn inherit(&mut self, former: &Self, stays: MediaSide) {
        self.ways[stays.index()] = former.ways[stays.index()];
        self.shaken = former.shaken.iter().filter(|shaken| shaken.side == stays).cloned().collect();
        self.reached = former.reached.iter().filter(|reached| reached.side == stays).cloned().collect();
    }

    const fn wish(&self, side: MediaSide) -> Srtp {
        match self.wishes[side.index()] {
            Srtp::Optional if self.ways[side.index()].is_read => Srtp::Off,
            wish @ (Srtp::Off | Srtp::Optional | Srtp::Required) => wish,
        }
    }

    /// Whether a party is offered neither keys nor a handshake.
    fn offers_plain(&self, to: MediaSide) -> bool {
        self.wish(to) == Srtp::Off && !self.ways[to.index()].shakes
    }

    /// Which streams of a party's offer cannot pass: encrypted ones without a key that can be used, and where encryption is required what
    /// cannot be encrypted.
    fn refused(&self, from: MediaSide, offer: &Session) -> Result<u16, Error> {
        let (wish, is_read) = (self.wish(from), self.ways[from.index()].is_read);
        let has_keys = |stream: &Stream<'_>| !is_read && lines(stream).next().is_some();
        let fits = |stream: &Stream<'_>| match stream.protocol() {
            Protocol::Srtp => has_keys(stream),
            Protocol::Rtp => wish != Srtp::Required || has_keys(stream),
            Protocol::DtlsSrtp => self.maker.fingerprint().is_some() && handshake::is_possible(stream),
            Protocol::Datagrams | Protocol::Connection => !self.wishes.contains(&Srtp::Required),
        };
        // Some offer the same twice, encrypted and not: one of them is taken.
        let is_encrypted = |stream: &Stream<'_>| matches!(stream.protocol(), Protocol::Srtp | Protocol::DtlsSrtp);
        let is_wanted = |stream: &Stream<'_>| is_encrypted(stream) == (wish != Srtp::Off);
        let has_better = |stream: &Stream<'_>| {
            let is_better = |other: &Stream<'_>| {
                other.kind() == stream.kind()
                    && other.is_rtp()
                    && !other.is_rejected()
                    && is_wanted(other)
                    && fits(other)
            };
            stream.is_rtp() && !is_wanted(stream) && offer.medias().any(|other| is_better(&other))
        };
        let live = || offer.medias().enumerate().filter(|(_, stream)| !stream.is_rejected());
        // All that a browser sends comes to one port, and there it is the audio.
        let shares = self.ways.iter().any(|way| way.shakes) || is_shaken(offer);
        let is_relayed = |stream: &Stream<'_>| stream.is_audio() && stream.protocol() != Protocol::Connection;
        let audio = live()
            .find(|(_, stream)| is_relayed(stream) && fits(stream) && !has_better(stream))
            .map(|(index, _)| index);
        let is_beside = |index: usize| shares && Some(index) != audio;
        let unfit = live().filter(|(index, stream)| is_beside(*index) || !fits(stream) || has_better(stream));
        let refused = unfit.fold(0_u16, |refused, (index, _)| refused | 1 << index);
        let is_empty = live().next().is_some() && live().all(|(index, _)| refused >> index & 1 == 1);
        match is_empty {
            true if live().any(|(_, stream)| fits(&stream)) => Err(Error::NoCommonCodec),
            true => Err(Error::NoKeys),
            false => Ok(refused),
        }
    }

    /// How an offer to a party is keyed that was `told` and has `said` this last.
    fn key_offer(
        &mut self,
        to: MediaSide,
        told: Option<&Session>,
        said: Option<&Session>,
        offer: &Session,
        ports: &[[SocketAddr; 2]],
    ) -> Result<Keyed, Error> {
        self.ways[to.other().index()].shakes |= is_shaken(offer);
        let refused = self.refused(to.other(), offer)?;
        if let Some(keyed) = self.offer_handshake(to, [told, said], (offer, refused), ports) {
            return Ok(keyed);
        }
        let stream = |(index, stream): (usize, Stream<'_>)| {
            let [told, said] = [told, said].map(|session| session.and_then(|session| session.media(index)));
            stream.is_rtp().then(|| self.offer(to, told, said, &stream))
        };
        Ok(Keyed { streams: offer.medias().enumerate().map(stream).collect(), refused, ..Keyed::default() })
    }

    /// The offer of a stream to a party that uses no handshake.
    fn offer(
        &mut self,
        to: MediaSide,
        told: Option<Stream<'_>>,
        said: Option<Stream<'_>>,
        stream: &Stream<'_>,
    ) -> Keying {
        let in_force = told.zip(said).and_then(|(told, said)| Some((told, agreed(&told, &said)?)));
        if let Some((told, [ours, _])) = in_force {
            // Nothing but the key in use: some take further ones for a new session.
            let keys = if self.renews[to.index()] { self.maker.draw(ours.suite()) } else { ours };
            return keying(told.proto(), [Line::new(1, keys)], stream);
        }
        let feedback = if matches!(stream.proto(), "RTP/AVPF" | "RTP/SAVPF") { "F" } else { "" };
        let proto = match self.wish(to) {
            Srtp::Off => return keying(&format!("RTP/AVP{feedback}"), [], stream),
            Srtp::Optional => format!("RTP/AVP{feedback}"),
            Srtp::Required => format!("RTP/SAVP{feedback}"),
        };
        // An offer that is written once more has the keys of before: somebody may answer the first.
        let known: Vec<Line> = told.iter().flat_map(lines).collect();
        let key = |suite: Suite| known.iter().find(|line| line.keys.suite() == suite).map(|line| line.keys.clone());
        let maker = &mut self.maker;
        let offered = OFFERED.into_iter().zip(1..);
        let line = |(suite, tag)| Line::new(tag, key(suite).unwrap_or_else(|| maker.draw(suite)));
        keying(&proto, offered.map(line), stream)
    }

    /// How the answer to a stream that a party offers is keyed, written after what the other one `answered`; before, it was `told` and had
    /// `said` this.
    fn answer(
        &mut self,
        from: MediaSide,
        [told, said]: [Option<Stream<'_>>; 2],
        offer: &Stream<'_>,
        answered: &Stream<'_>,
    ) -> Keying {
        // Keys beside plain RTP offer to encrypt it (RFC 8643 §3.1).
        let takes_keys = offer.protocol() == Protocol::Srtp || self.wish(from) != Srtp::Off;
        let before = told.zip(said).and_then(|(told, said)| agreed(&told, &said));
        let suite = before.as_ref().map(|[ours, _]| ours.suite());
        let mut offered: Vec<Line> = lines(offer).filter(|_| takes_keys).collect();
        let in_use = offered.iter().position(|line| Some(line.keys.suite()) == suite);
        // Teams writes the short tag first, and means the long one.
        let is_long = |line: &Line| line.keys.suite() != Suite::AesCm128HmacSha1_32;
        let at = in_use.or_else(|| offered.iter().position(is_long)).unwrap_or(0);
        if at >= offered.len() {
            return keying(offer.proto(), [], answered);
        }
        let taken = offered.swap_remove(at);
        // Whoever brings a new key begins anew, and hears us only if we do so too.
        let keys = match before {
            Some([ours, theirs]) if theirs == taken.keys => ours,
            Some(_) | None => self.maker.draw(taken.keys.suite()),
        };
        keying(offer.proto(), [Line::new(taken.tag, keys)], answered)
    }

    /// Whether the answer to what a party was `told` has the keys that it needs.
    fn check(&self, from: MediaSide, told: &Session, answer: &Session) -> Result<(), Error> {
        let lacks_keys = |(told, said): (Stream<'_>, Stream<'_>)| {
            let is_encrypted = |stream: &Stream<'_>| stream.protocol() == Protocol::Srtp;
            let needs = is_encrypted(&told) || said.protocol() != Protocol::Rtp || self.wish(from) == Srtp::Required;
            let takes = || lines(&told).next().is_some() && said.cryptos().next().is_some();
            let has_keys = || agreed(&told, &said).is_some() || handshake::terms(&told, &said).is_some();
            said.is_rtp() && !said.is_rejected() && (needs || takes()) && !has_keys()
        };
        let audio = answer.live_audio().map(|(index, _)| index);
        let pair = |(index, said)| Some((handshake::section(told, index, audio)?, said));
        if answer.medias().enumerate().filter_map(pair).any(lacks_keys) { Err(Error::NoKeys) } else { Ok(()) }
    }
}

impl Media {
    /// How the rows of both parties want their media encrypted; without a `maker` keys pass from end to end.
    pub(crate) fn secure(&mut self, wishes: [Srtp; 2], maker: Option<KeyMaker>) {
        self.security = maker.map(|maker| Box::new(Security::new(wishes, maker)));
    }

    /// Whether keys of ours may be in play.
    pub(crate) fn is_secured(&self) -> bool {
        self.security.is_some() && !self.bypasses()
    }

    /// Another node goes on: it makes keys of its own.
    pub(crate) fn make_keys_by(&mut self, maker: KeyMaker) {
        if let Some(security) = &mut self.security {
            security.maker = maker;
        }
    }

    /// Of several offers to a side that are out this one is answered.
    pub(crate) fn recall(&mut self, side: MediaSide, offer: &Bytes) {
        if self.local[side.index()].last() != Some(offer) {
            self.local[side.index()].recall(compact(offer));
        }
    }

    /// Whoever is on a side from now on wants it so.
    pub(crate) fn wish(&mut self, side: MediaSide, wish: Srtp) {
        if let Some(security) = &mut self.security {
            security.wishes[side.index()] = wish;
        }
    }

    /// How whoever is on a side is reached.
    pub(crate) fn reach(&mut self, side: MediaSide, way: Way) {
        if let Some(security) = &mut self.security {
            security.ways[side.index()] = way;
        }
    }

    /// The certificate of this node, after a restore.
    pub(crate) fn identify(&mut self, fingerprint: Option<Arc<str>>) {
        if let Some(security) = &mut self.security {
            security.maker = security.maker.clone().known_by(fingerprint);
        }
    }

    /// A handshake has given the keys of a stream; whether it is one of the call as it is.
    pub(crate) fn note_keys(&mut self, side: MediaSide, stream: usize, keys: [Keys; 2]) -> bool {
        let [told, said] = self.in_force(side);
        let (told, said) =
            (told.as_ref().and_then(handshake::audio), said.as_ref().and_then(|said| said.media(stream)));
        let terms = told.zip(said).and_then(|(told, said)| handshake::terms(&told, &said));
        let (Some(security), Some(terms)) = (&mut self.security, terms) else { return false };
        security.shaken.retain(|shaken| shaken.side != side);
        security.shaken.push(Shaken { side, stream, with: terms.theirs, keys });
        true
    }

    /// A party gives up the keys that a handshake with another node has given; whether it is to be told our certificate. One that has refused
    /// that, or has not answered, asks again.
    pub(crate) fn forget_keys(&mut self, side: MediaSide) -> bool {
        let Some(security) = &mut self.security else { return false };
        security.shaken.retain(|shaken| shaken.side != side);
        let is_told = security.told_anew < MOST_TOLD_ANEW;
        security.told_anew += u8::from(is_told);
        is_told
    }

    /// The relay says how far a side of a stream has come; whether anybody wants to know.
    pub(crate) fn note_progress(&mut self, side: MediaSide, stream: usize, progress: [Progress; 2]) -> bool {
        let Some(security) = &mut self.security else { return false };
        security.reached.retain(|reached| (reached.side, reached.stream) != (side, stream));
        security.reached.push(Reached { side, stream, progress: progress.into() });
        true
    }

    /// The last progress of a side in `stream`, or in any stream if that is `None`.
    pub(super) fn progress(&self, side: MediaSide, stream: Option<usize>) -> Option<Arc<[Progress; 2]>> {
        let is_its = |reached: &&Reached| reached.side == side && stream.is_none_or(|stream| reached.stream == stream);
        self.security.as_ref()?.reached.iter().rfind(is_its).map(|reached| reached.progress.clone())
    }

    /// What a side was told last.
    pub(super) fn told(&self, side: MediaSide) -> Option<Session> {
        Session::from_bytes(self.local[side.index()].last()?.clone()).ok()
    }

    /// What both sides were told last, where keys of ours may stand in it.
    pub(super) fn told_keys(&self) -> [Option<Session>; 2] {
        let told = |side| self.security.as_ref().and_then(|_| self.told(side));
        [told(MediaSide::A), told(MediaSide::B)]
    }

    /// What a side was told and has said last, where keys of ours may stand in it.
    pub(super) fn in_force(&self, side: MediaSide) -> [Option<Session>; 2] {
        if self.is_secured() { [self.told(side), self.said(side)] } else { [None, None] }
    }

    /// How an offer to a party is keyed.
    pub(super) fn key_offer(&mut self, to: MediaSide, offer: &Session) -> Result<Keyed, Error> {
        let ([told, said], is_ours) = (self.in_force(to), self.is_secured());
        if !is_ours {
            return pass_offer(self.security.as_deref().filter(|_| self.bypasses()), offer);
        }
        match &mut self.security {
            Some(security) => security.key_offer(to, told.as_ref(), said.as_ref(), offer, &self.ports),
            None => Ok(Keyed::default()),
        }
    }

    /// What becomes of keys that pass from end to end.
    pub(super) fn passing(&self) -> Keyed {
        Keyed::passing(self.security.as_deref().filter(|_| self.bypasses()))
    }

    /// How the answer to an offer of `from` is keyed, which is made of this `answer` of the other side.
    pub(super) fn key_answer(&mut self, from: MediaSide, offer: &Session, answer: &Session) -> Keyed {
        let ([told, said], is_ours) = (self.in_force(from), self.is_secured());
        if !is_ours {
            return self.passing();
        }
        let Some(security) = &mut self.security else { return Keyed::default() };
        if let Some(keyed) =
            security.answer_handshake(from, [told.as_ref(), said.as_ref()], [offer, answer], &self.ports)
        {
            return keyed;
        }
        let stream = |(index, (offered, answered)): (usize, (Stream<'_>, Stream<'_>))| {
            let before = [&told, &said].map(|session| session.as_ref().and_then(|session| session.media(index)));
            offered.is_rtp().then(|| security.answer(from, before, &offered, &answered))
        };
        Keyed { streams: offer.medias().zip(answer.medias()).enumerate().map(stream).collect(), ..Keyed::default() }
    }

    /// Whether an answer of `from` has the keys that it needs.
    pub(super) fn check_keys(&mut self, from: MediaSide, answer: &Session) -> Result<(), Error> {
        let [told, _] = self.in_force(from);
        if let (Some(security), Some(told)) = (&mut self.security, told) {
            security.check(from, &told, answer)?;
            security.renews[from.index()] = false;
        }
        Ok(())
    }

    /// How the packets of a stream are to be taken on a side, which was `told` and has `said` this of it.
    pub(super) fn protect(
        &self,
        side: MediaSide,
        told: Option<Stream<'_>>,
        said: Option<Stream<'_>>,
        protocol: Protocol,
    ) -> Protected {
        let Some(security) = &self.security else {
            let protection = if protocol == Protocol::Srtp { Protection::Passed } else { Protection::Clear };
            return Protected::new(protocol, protection);
        };
        let Some(said) = said.filter(Stream::is_rtp) else { return Protected::new(protocol, Protection::Clear) };
        if let Some(terms) = told.and_then(|told| handshake::terms(&told, &said)) {
            let is_its = |shaken: &&Shaken| shaken.side == side && shaken.with == terms.theirs;
            let keys = security.shaken.iter().find(is_its).map(|shaken| shaken.keys.clone());
            let protection = keys.map_or(Protection::Awaited, |[ours, theirs]| Protection::Keys { ours, theirs });
            return Protected { handshake: Some(Arc::new(terms)), ..Protected::new(Protocol::Rtp, protection) };
        }
        let protection = match told.and_then(|told| agreed(&told, &said)) {
            Some([ours, theirs]) => Protection::Keys { ours, theirs },
            None if security.wish(side) == Srtp::Required || said.protocol() != Protocol::Rtp => Protection::Awaited,
            None => Protection::Clear,
        };
        Protected::new(Protocol::Rtp, protection)
    }

    /// Whether the first words of whoever answers this offer may pass before the answer: not where they may be encrypted.
    pub(super) fn is_plain(&self, to: MediaSide, offer: &Session) -> bool {
        let has_keys = || is_shaken(offer) || offer.medias().any(|stream| stream.cryptos().next().is_some());
        self.security.as_ref().is_none_or(|security| security.offers_plain(to) && !has_keys())
    }
}

impl Handover {
    /// The new party wants its media encrypted so.
    pub(crate) fn secure(&mut self, wish: Srtp, maker: Option<KeyMaker>) {
        let mut wishes = self.security.as_ref().map_or([Srtp::Off; 2], |security| security.wishes);
        wishes[self.side.index()] = wish;
        let (stays, former) = (self.side.other(), self.security.take());
        self.security = maker.map(|maker| {
            let mut security = Box::new(Security::new(wishes, maker));
            // Whoever stays is joined with somebody else.
            security.renews[stays.index()] = true;
            if let Some(former) = &former {
                security.inherit(former, stays);
            }
            security
        });
    }

    /// The place that is called next wants it so.
    pub(crate) fn wish(&mut self, wish: Srtp, way: Way) {
        if let Some(security) = &mut self.security {
            security.wishes[self.side.index()] = wish;
            security.ways[self.side.index()] = way;
        }
    }

    /// Of several offers to the new party's phones this one is answered.
    pub(crate) fn recall(&mut self, offer: &Bytes) {
        if self.is_secured() && self.local.last() != Some(offer) {
            self.local.recall(compact(offer));
        }
    }

    /// Whether keys of ours may be in play.
    pub(crate) fn is_secured(&self) -> bool {
        self.security.is_some()
    }

    /// Whether the new party is offered neither keys nor a handshake.
    pub(crate) fn is_plain(&self) -> bool {
        self.security.as_ref().is_none_or(|security| security.offers_plain(self.side))
    }

    /// How the offer to the new party is keyed.
    pub(super) fn key_offer(&mut self) -> Result<Keyed, Error> {
        let told = self.local.last().and_then(|told| Session::from_bytes(told.clone()).ok());
        match &mut self.security {
            Some(security) if !self.ports.is_empty() => {
                security.key_offer(self.side, told.as_ref(), None, &self.offered, &self.ports)
            }
            security => pass_offer(security.as_deref().filter(|_| self.ports.is_empty()), &self.offered),
        }
    }
}
