//! Signalling that is still pending during and after a transfer.

use crate::core::credentials::OutgoingDigestState;
use crate::core::event::IncomingRequest;
use crate::core::leg::Leg;
use crate::effect::MediaSide;
use crate::media::{Media, Recording, RelayStreamAddresses};
use bytes::Bytes;
use primitives::clock::Instant;
use serde::{Deserialize, Serialize};
use sip::Message;
use std::sync::Arc;

/// The transferor's leg, detached from the call.
#[derive(Clone, Debug)]
pub(crate) struct Transferor {
    /// The side of the call that the transferor was on.
    pub(crate) side: MediaSide,
    pub(crate) leg: Leg,
    /// Digest credentials for the BYE. They are stored because the leg's trunk is no longer known by then.
    pub(crate) credentials: Option<Box<OutgoingDigestState>>,
}

/// A pending re-INVITE that sends a party the SDP of its new peer after a transfer, or reports a change in the peer's
/// media.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransferReinvite {
    /// The side to which the re-INVITE is sent.
    pub(crate) side: MediaSide,
    /// When to send the re-INVITE; `None` while it awaits its response.
    pub(crate) at: Option<Instant>,
    pub(crate) tries: u8,
    /// The other party was already re-invited, and this re-INVITE carries its answer.
    pub(crate) carries_answer: bool,
    /// The parties have no media without this re-INVITE. If this is `false` and the re-INVITE fails, the call continues
    /// unchanged.
    pub(crate) is_required: bool,
    /// The party's audio works without this re-INVITE, so it may reject the offer, but it must respond. Not
    /// checkpointed.
    pub(crate) may_be_rejected: bool,
    /// The codec in which the party heard a menu or stream. It is transcoded if the party rejects the offer. Not
    /// checkpointed.
    pub(crate) former_codec: Option<transcoder::Codec>,
    /// It has no SDP, so that the party offers all its codecs (RFC 3725 §7). Not checkpointed.
    pub(crate) asks_for_offer: bool,
    /// The other party was answered at the relay with an assumed answer of this one, and is re-invited if the real one
    /// differs. Not checkpointed.
    pub(crate) confirms_answer: bool,
}

impl TransferReinvite {
    /// A re-INVITE for a party that was joined with a new peer.
    pub(crate) const fn new(side: MediaSide, at: Instant) -> Self {
        Self {
            side,
            at: Some(at),
            tries: 0,
            carries_answer: false,
            is_required: true,
            may_be_rejected: false,
            former_codec: None,
            asks_for_offer: false,
            confirms_answer: false,
        }
    }

    /// An optional re-INVITE, which reports that the other party changed its address or the media that it accepts.
    pub(crate) const fn optional_update(side: MediaSide, at: Instant) -> Self {
        Self { is_required: false, ..Self::new(side, at) }
    }

    /// Creates the follow-up re-INVITE that carries the SDP answer to this re-INVITE to the other party. There is at
    /// most one follow-up.
    pub(crate) const fn follow_up_with_answer(self, at: Instant) -> Self {
        Self { carries_answer: true, ..Self::optional_update(self.side.other(), at) }
    }
}

/// The check that a party which has answered can reach its relay ports. They were chosen by the SIP address of the
/// first hop, but another gateway or phone may answer, and its media may be in yet another network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RelayReachabilityCheck {
    pub(crate) side: MediaSide,
    /// The relay's result is outstanding.
    pub(crate) is_requested: bool,
    /// The other party is checked next, because its ports were also chosen before its SDP was known.
    pub(crate) checks_both: bool,
}

/// What a new party is offered. Each rejection with 488 leads to the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TransferCodecStage {
    /// Those that the remaining party has named so far.
    Known,
    /// Those in a fresh offer of the remaining party.
    Refreshed { may_transcode: bool },
    /// Also those that the media engine can convert.
    Transcoded,
}

/// The step of an answered call that replaces one party with a new one.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    /// The side of the party that is replaced.
    pub(crate) replaced_side: MediaSide,
    /// That party's request; `None` if a program or an action has chosen the target.
    pub(crate) refer: Option<Arc<Message>>,
    pub(crate) subscription: Option<ReferSubscription>,
    /// The new party is ringing, or has been.
    pub(crate) has_rung: bool,
    /// Not checkpointed.
    pub(crate) codecs: TransferCodecStage,
    /// The relay's ports, if they have been changed or configured for the new party.
    pub(crate) ports: Option<RelayStreamAddresses>,
    /// The new party's SDP, while the remaining party hears its early media.
    pub(crate) early_sdp: Option<Bytes>,
}

impl Transfer {
    pub(crate) fn new(
        replaced_side: MediaSide,
        refer: Option<Arc<Message>>,
        subscription: Option<ReferSubscription>,
    ) -> Box<Self> {
        Box::new(Self {
            replaced_side,
            refer,
            subscription,
            has_rung: false,
            codecs: TransferCodecStage::Known,
            ports: None,
            early_sdp: None,
        })
    }
}

/// An authenticated INVITE with Replaces.
#[derive(Clone, Debug)]
pub(crate) struct IncomingReplacesInvite {
    pub(crate) server: u32,
    pub(crate) side: MediaSide,
    /// The leg of its sender, which has no `guest` if that is another call of ours.
    pub(crate) leg: Leg,
    /// The settings to return to if it fails, once it has been forwarded.
    pub(crate) former_media: Option<Media>,
    /// The recording to add if it succeeds.
    pub(crate) recording: Option<Recording>,
    pub(crate) accepted: Option<ReplacesAnswer>,
}

/// The 2xx to an INVITE with Replaces, which waits until its sender has joined
/// ([`crate::dialog::local::send_response`]).
#[derive(Clone, Debug)]
pub(crate) struct ReplacesAnswer {
    pub(crate) request: IncomingRequest,
    pub(crate) forwarded_response: Option<Message>,
    pub(crate) sdp: Option<Bytes>,
    pub(crate) late_offer_transaction: Option<u32>,
}

/// The implicit subscription of a REFER: the side that receives the NOTIFYs, and the last status sent.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReferSubscription {
    pub(crate) side: MediaSide,
    /// The REFER's CSeq number, which distinguishes several REFERs in one dialog.
    pub(crate) id: u32,
    pub(crate) notified_status: u16,
}
