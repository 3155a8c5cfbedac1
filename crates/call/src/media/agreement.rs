//! What both sides have agreed on, for whoever is not asked: whether an offer is news to the other side, and whether an answer to an
//! offer of our own is.

use crate::effect::{Effect, MediaSide};
use crate::media::{Codecs, Media};
use bytes::Bytes;
use sip::sdp::{Error, Media as Description, Session, negotiated, resumed};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// What holds for one stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Term {
    /// Whether media comes from leg A, and from leg B.
    flows: [bool; 2],
    /// The names of the codecs that both know, in the order of the alphabet.
    codecs: Vec<Box<str>>,
    /// Where leg A and leg B are, as far as the other one has to know that.
    places: [Option<SocketAddr>; 2],
}

impl Media {
    /// What is agreed for each stream; nothing for one that was refused.
    pub(crate) fn terms(&self) -> Vec<Option<Term>> {
        let (Some(offer), Some(answer)) = (self.said(self.offerer), self.said(self.offerer.other())) else {
            return Vec::new();
        };
        let place = |session: &Session, stream| {
            session.media(stream).and_then(|media| media.rtp_address()).filter(|_| self.bypasses())
        };
        let term = |stream| {
            let agreed = negotiated(&offer, &answer, stream)?;
            let mut codecs: Vec<Box<str>> = agreed.payloads.iter().map(|common| common.answer.name.into()).collect();
            codecs.sort_unstable();
            codecs.dedup();
            let (mut flows, mut places) =
                ([agreed.a_to_b, agreed.b_to_a], [place(&offer, stream), place(&answer, stream)]);
            if self.offerer == MediaSide::B {
                flows.reverse();
                places.reverse();
            }
            Some(Term { flows, codecs, places })
        };
        (0..offer.media_count()).map(term).collect()
    }

    /// Whether an offer of a side tells the other one nothing: it refreshes the session, or its sender has moved behind the relay.
    pub(crate) fn is_no_news(&self, side: MediaSide, body: &Bytes) -> bool {
        let (Some(before), Ok(now)) = (self.said(side), Session::from_bytes(body.clone())) else { return false };
        let now = self.align_offer(side, &now).unwrap_or(now);
        // Keys that end here are none of the other side's business.
        let passes_keys = !self.is_secured();
        let is_same = |(a, b): (Description<'_>, Description<'_>)| {
            (a.kind(), a.is_rtp(), a.is_rejected(), a.direction())
                == (b.kind(), b.is_rtp(), b.is_rejected(), b.direction())
                && a.formats().eq(b.formats())
                && a.payloads().eq(b.payloads())
                && (!passes_keys || (a.proto() == b.proto() && a.cryptos().eq(b.cryptos())))
                && (!self.bypasses() || a.rtp_address() == b.rtp_address())
        };
        before.media_count() == now.media_count() && before.medias().zip(now.medias()).all(is_same)
    }

    /// A side offers what was agreed already, and the other one is not asked again: what it is answered.
    pub(crate) fn renew(&mut self, out: &mut VecDeque<Effect>, side: MediaSide, body: &Bytes) -> Option<Bytes> {
        if !self.is_secured() {
            // It fits.
            let _ = self.repeated(out, side, body);
            return self.last(side);
        }
        // Its keys may be new.
        let (offer, other) = (Session::from_bytes(body.clone()).ok()?, self.said(side.other())?);
        let offer = self.align_offer(side, &offer).unwrap_or(offer);
        self.exchange(out, side, &offer, other.body()).ok()
    }

    /// What `from` has, offered to whoever has asked for an offer. Who had only answered a hold is not on hold by itself, so this takes the
    /// call back (RFC 6337 §5.3).
    pub(crate) fn offer_as_before(&mut self, from: MediaSide, codecs: &Codecs) -> Option<Bytes> {
        let said = self.said(from)?;
        let said = if self.offerer == from { said } else { resumed(said) };
        self.offer_read(from, Arc::new(said), codecs).ok()
    }

    /// `from` accepts an offer without a word of its own media: what it said last holds, and the offerer is told that, since it
    /// needs an answer (RFC 3261 §13.2.1). Who had only answered a hold is not on hold by itself. `None` where it has never described
    /// itself.
    pub(crate) fn answer_as_before(
        &mut self,
        out: &mut VecDeque<Effect>,
        from: MediaSide,
    ) -> Result<Option<Bytes>, Error> {
        let Some(said) = self.said(from) else {
            self.close_offer();
            return Ok(None);
        };
        let said = if self.offerer == from { said } else { resumed(said) };
        self.answer(out, from, said.body(), true, true).map(Some)
    }
}
