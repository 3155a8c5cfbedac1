//! Recovers a transfer whose target rejects the offered codecs. The remaining party's last SDP often names only one of
//! its own, so it is asked for a fresh offer. If that does not help, the call is transcoded.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::pending::{TransferCodecStage, TransferReinvite};
use crate::dialog::{ack, session_timers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::source::TrunkOrUser;
use crate::media::Media;
use schema::LateOffer;
use sip::Message;

/// Lets the transfer begin again with more codecs, after `target` has rejected the `offered` media. Returns `false` if
/// there are none.
pub(crate) fn retry_with_more_codecs(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    offered: Option<&Media>,
    target: Option<&TrunkOrUser>,
) -> bool {
    let Some((stays, codecs)) = core.change.transfer.as_ref().map(|it| (it.replaced_side.other(), it.codecs)) else {
        return false;
    };
    let may_transcode = offered.is_some_and(|media| media.could_enable_transcoding(stays))
        && core.may_transcode(context, [core.party_on_side(stays).as_ref(), target]);
    let next = match codecs {
        TransferCodecStage::Known if can_ask(core, stays) => {
            core.change.reinvite = Some(TransferReinvite {
                asks_for_offer: true,
                ..TransferReinvite::optional_update(stays, context.now.mono)
            });
            TransferCodecStage::Refreshed { may_transcode }
        }
        TransferCodecStage::Known | TransferCodecStage::Refreshed { .. } if may_transcode => {
            TransferCodecStage::Transcoded
        }
        TransferCodecStage::Known | TransferCodecStage::Refreshed { .. } | TransferCodecStage::Transcoded => {
            return false;
        }
    };
    core.change.transfer.iter_mut().for_each(|transfer| transfer.codecs = next);
    core.setup.route = None;
    true
}

fn can_ask(core: &CommonState, side: MediaSide) -> bool {
    core.change.reinvite.is_none()
        && core.media.may_have_more_codecs(side)
        && core.leg(side).is_some_and(|leg| !leg.flow.is_between_calls())
        && core.trunk_on_side(side).is_none_or(|trunk| trunk.late_offer != LateOffer::Never)
}

/// Handles the final `response` to the request for an offer. The ACK keeps the session as it is.
pub(super) fn on_offer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    response: &Message,
) {
    let known = core.media.codec_count(side);
    core.change.reinvite = None;
    if response.code().is_some_and(|code| code < 300) {
        let offer = response.sdp();
        if offer.as_ref().is_some_and(|offer| core.media.changes_address_or_key(side, offer))
            && !core.leg_pairs[0].leg(side.other()).has_hung_up
        {
            core.change.reinvite = Some(TransferReinvite::optional_update(side.other(), context.now.mono));
        }
        let answer = offer.and_then(|it| {
            core.media
                .answer_with_current_codec(&mut core.effects, side, &it)
                .or_else(|| core.media.last_sent_sdp(side))
        });
        ack::acknowledge_2xx(core, context, client, 0, &answer.unwrap_or_default());
        session_timers::on_refresh_accepted(core, context, (0, side), response);
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
    if let Some(transfer) = core.change.transfer.as_mut()
        && core.media.codec_count(side) <= known
        && transfer.codecs == (TransferCodecStage::Refreshed { may_transcode: true })
    {
        transfer.codecs = TransferCodecStage::Transcoded;
    }
}
