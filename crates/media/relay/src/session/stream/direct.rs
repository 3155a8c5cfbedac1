//! What a worker needs to know about a stream to bypass its packet path or a socket.

use super::Stream;
use crate::session::PassthroughRtpFlow;
use crate::{NegotiatedPayloadType, PayloadKind, Side, StreamProtocol};

/// The payload types 64 to 95, which with the marker bit look like RTCP (RFC 5761 §4).
const RTCP_LIKE_PAYLOAD_TYPE_MASK: u128 = (u32::MAX as u128) << 64;

/// The clock rate of video (RFC 3551 §5). Its large packets need the socket, and its small ones would overtake them.
const VIDEO_CLOCK_HZ: u32 = 90_000;

impl Stream {
    /// Must agree with `Party::handle_rtp`.
    pub(in crate::session) fn direct(&self, side: Side) -> Option<PassthroughRtpFlow> {
        let (from, to) = (&self.parties[side.index()], &self.parties[side.other().index()]);
        if !from.sends || from.protocol != StreamProtocol::Rtp || to.protocol != StreamProtocol::Rtp {
            return None;
        }
        if self.is_video() {
            return None;
        }
        let Ok((to, None)) = to.places() else { return None };
        let may_drop =
            |payload: &NegotiatedPayloadType| payload.kind == PayloadKind::TelephoneEvent && from.digits.is_consumed();
        let changed = from.payloads.iter().filter(|payload| payload.forward_as != payload.number || may_drop(payload));
        let excluded = changed.fold(RTCP_LIKE_PAYLOAD_TYPE_MASK, |bits, payload| bits | 1 << (payload.number & 0x7f));
        Some(PassthroughRtpFlow { source: from.rtp.latched()?, to, payload_types: !excluded })
    }

    pub(in crate::session) fn is_video(&self) -> bool {
        self.parties
            .iter()
            .any(|party| party.payloads.first().is_some_and(|payload| payload.clock_hz == VIDEO_CLOCK_HZ))
    }

    pub(in crate::session) const fn is_muxed(&self, side: Side) -> bool {
        let party = &self.parties[side.index()];
        party.is_described && party.rtcp_mux && party.rtcp_dtls.is_none()
    }
}
