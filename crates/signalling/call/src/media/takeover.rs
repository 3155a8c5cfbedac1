//! Media after a takeover: the same SDP with new ports. Nothing is renegotiated, so both sides can be re-invited in
//! parallel.

use crate::effect::{Effect, MediaSide, RelayPortRequest, RelayPortRequests};
use crate::media::{AllowedCodecs, Media, RelayStreamAddresses, recoding};
use bytes::Bytes;
use sip::sdp::{NO_TELEPHONE_EVENT, SdpError, SessionDescription, negotiated};
use std::collections::VecDeque;
use std::sync::Arc;

impl Media {
    /// Adapts the media state after a takeover, and returns the relay ports to allocate, in the address families used
    /// so far. SDP versions skip past those of the call's previous node. An unanswered offer is discarded unless
    /// `waits` is set, which means that it is the callee's offer and its answer is still expected.
    pub(crate) fn take_over(&mut self, waits: bool, sequence_gap: u32) -> RelayPortRequests {
        self.legs.iter_mut().for_each(|leg| leg.local.take_over(sequence_gap));
        self.offer.take_if(|_| !waits);
        self.resumes_after_takeover = true;
        self.ports.iter().map(|sides| sides.map(|former| RelayPortRequest { peer: former.ip(), held: None })).collect()
    }

    /// Raises the version of the next SDP to a side above any that a previous owner may have sent.
    pub(crate) fn raise_sdp_version(&mut self, side: MediaSide, sequence_gap: u32) {
        self.legs[side.index()].local.take_over(sequence_gap);
    }

    /// Configures the new node's relay from the negotiated session, so that audio flows as soon as a party sends to it.
    pub(crate) fn configure_new_relay(&mut self, effects: &mut VecDeque<Effect>, ports: RelayStreamAddresses) {
        self.ports = ports;
        let offerer = self.offerer;
        let answerer = self.offerer.other();
        if let (Some(offer), Some(answer)) =
            (self.last_received_description(offerer), self.last_received_description(answerer))
        {
            self.configure_relay_and_engine(effects, offerer, (&offer, &answer));
        }
    }

    /// Repeats the SDP last sent to a side, negotiated or still unanswered, as our own offer. `narrow` restricts it to
    /// the negotiated codecs; otherwise the allowed ones are used. `None` if the other side never sent SDP.
    pub(crate) fn repeat_last_sdp_as_offer(&mut self, to: MediaSide, narrow: bool) -> Option<Bytes> {
        let allowed = &self.legs[to.index()].codecs.clone();
        let session =
            self.last_received_description(to.other()).map(Arc::new).or_else(|| self.unanswered_offer(to.other()))?;
        if let Some(recoded) =
            self.per_leg_services().and_then(|_| self.last_exchanged_sdp(to).with_last_sent_formats(&session, narrow))
        {
            return self
                .write_offer_with_codecs(to, &recoded, &recoding::allow_recoded_formats(allowed, &recoded), true)
                .ok();
        }
        let agreed = if narrow { self.agreed_codecs() } else { None };
        let codecs = agreed.or_else(|| allowed.clone());
        let narrowed = self.write_offer(to, &session, &codecs, true);
        narrowed.or_else(|_| self.write_offer(to, &session, &None, true)).ok()
    }

    /// The SDP last sent to a side, with all streams inactive. It is not stored, so the next offer resumes the session,
    /// also on another node.
    pub(crate) fn build_inactive_offer(&mut self, to: MediaSide) -> Option<Bytes> {
        self.legs[to.index()].local.interpose_inactive()
    }

    /// The SDP last sent to a side, if it has the addresses of a relay.
    pub(crate) fn last_relayed_sdp(&self, to: MediaSide) -> Option<Bytes> {
        if self.ports.is_empty() { None } else { self.legs[to.index()].local.last().cloned() }
    }

    /// An SDP that the call's former node has sent to a side, under our next version.
    pub(crate) fn reoffer_sdp_of_former_node(&mut self, to: MediaSide, sdp: &Bytes) -> Option<Bytes> {
        let local = &mut self.legs[to.index()].local;
        local.take_back(sdp);
        local.last().cloned()
    }

    /// Applies the SDP answer from side `from` to an offer that we generated: [`Self::repeat_last_sdp_as_offer`] or a
    /// session refresh. It may also answer a pending offer of the other side.
    pub(crate) fn apply_answer_to_own_offer(
        &mut self,
        effects: &mut VecDeque<Effect>,
        from: MediaSide,
        body: &Bytes,
    ) -> Result<(), SdpError> {
        let Some(offer) = self.last_received_description(from.other()) else {
            return self.process_answer(effects, from, body, true, true).map(drop);
        };
        let answer = self.read_answer(from, &offer, body)?;
        self.check_answer_keys(from, &answer)?;
        self.configure_relay_and_engine(effects, from.other(), (&offer, &answer));
        self.set_received_sdp(from, &answer, true);
        self.offerer = from.other();
        Ok(())
    }

    /// The SDP last sent to a party whose media bypasses the relay, unless it is the other party's last.
    pub(crate) fn bypass_sdp_for_checkpoint(&self, side: MediaSide) -> Option<Vec<u8>> {
        let passed = self.legs[side.index()].last_bypass_sdp.as_deref()?;
        (self.legs[side.other().index()].remote.as_ref() != Some(passed)).then(|| passed.to_vec())
    }

    /// A side's unanswered offer.
    pub(crate) fn unanswered_offer(&self, side: MediaSide) -> Option<Arc<SessionDescription>> {
        self.offer.as_ref().filter(|offer| offer.from == side).map(|offer| offer.session.clone())
    }

    /// The last negotiated SDP received from a side.
    pub(crate) fn last_received_description(&self, side: MediaSide) -> Option<SessionDescription> {
        SessionDescription::from_bytes(self.legs[side.index()].remote.clone()?).ok()
    }

    /// The names of the negotiated codecs of all streams, in the order of the last answer.
    fn agreed_codecs(&self) -> AllowedCodecs {
        let offer = self.last_received_description(self.offerer)?;
        let answer = self.last_received_description(self.offerer.other())?;
        let mut names: Vec<Arc<str>> = Vec::new();
        for stream in 0..offer.media_count() {
            for common in negotiated(&offer, &answer, stream).iter().flat_map(|agreed| &agreed.payloads) {
                if !names.iter().any(|name| name.eq_ignore_ascii_case(common.answer.name)) {
                    names.push(common.answer.name.into());
                }
            }
        }
        if !names.is_empty() && !names.iter().any(|name| name.eq_ignore_ascii_case("telephone-event")) {
            names.push(NO_TELEPHONE_EVENT.into());
        }
        (!names.is_empty()).then(|| names.into())
    }
}
