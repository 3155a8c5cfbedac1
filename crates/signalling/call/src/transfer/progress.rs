//! What the parties learn of a transfer in progress: the transferor by NOTIFY (RFC 3515 §2.4.4), and the remaining
//! party by ringback or early media.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::event::StateMachineEvent;
use crate::core::pairing::MediaPairingParty;
use crate::core::pending::{ReferSubscription, Transfer, TransferReinvite};
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::{CheckpointKind, Effect, SIDES};
use crate::media::{KeyExchangeProperties, has_usable_keys};
use crate::setup::offer;
use sip::{Name, status};

/// Reports a status of the new leg to the transferor, unless it repeats the last one.
pub(crate) fn report_status(core: &mut CommonState, context: &NodeContextWithTime<'_>, code: u16) {
    let Some(transfer) = &mut core.change.transfer else { return };
    transfer.has_rung |= matches!(code, status::RINGING | status::SESSION_PROGRESS);
    if let Some(subscription) = transfer.subscription.filter(|subscription| subscription.notified_status != code) {
        transfer.subscription = Some(ReferSubscription { notified_status: code, ..subscription });
        send_notify(core, context, subscription, code);
    }
    // A restored call must use higher CSeq numbers than the NOTIFY, and know that the new party rings.
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
}

/// Sends a NOTIFY. A final status terminates the subscription.
pub(crate) fn send_notify(core: &mut CommonState, context: &NodeContextWithTime<'_>, to: ReferSubscription, code: u16) {
    let body = format!("SIP/2.0 {code} {}\r\n", sip::status::reason(code));
    let active = format!("active;expires={}", context.settings.max_ring.as_secs());
    let request = OutgoingDialogRequest::new(context, "NOTIFY", RequestPurpose::Notify, body.as_bytes());
    core.send_dialog_request(
        context,
        to.side,
        OutgoingDialogRequest { content_type: "message/sipfrag;version=2.0", ..request },
        |builder| {
            builder.add(Name::Event, format_args!("refer;id={}", to.id));
            builder.add(Name::SubscriptionState, if code < 200 { &active } else { "terminated;reason=noresource" });
            builder.add(Name::Allow, crate::capabilities::ALLOW_HEADER_VALUE);
        },
    );
}

/// Lets the remaining party hear the early media of a single `target`, or else ringback once the transferor is gone.
pub(crate) fn play_to_remaining_party(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    target: Option<&CallAttempt>,
) {
    let Some(mut transfer) =
        core.change.transfer.take_if(|transfer| transfer.has_rung && core.media.can_play_ringback_or_early_media())
    else {
        return;
    };
    // The keys of a DTLS handshake before the answer would not be stored.
    let target =
        target.filter(|it| !it.is_parallel && !it.offers_dtls_srtp() && !offer::suppresses_early_media(core, it));
    let path =
        target.and_then(|it| core.leg_pairs.iter().rfind(|path| path.invite == it.client && path.early_sdp.is_some()));
    let early = path.and_then(|path| path.early_sdp.clone());
    transfer.early_sdp.take_if(|heard| early.as_ref() != Some(heard));
    if let (None, Some(sdp), Some(media)) = (&transfer.early_sdp, &early, target.and_then(|it| it.media.as_ref()))
        && let Some(effects) = core.media.relay_early_media(media, sdp)
    {
        core.effects.extend(effects);
        transfer.early_sdp = early;
        transfer.ports = Some(media.ports.clone());
    }
    let replaced = core.leg_pairs[0].leg(transfer.replaced_side);
    if transfer.early_sdp.is_none() && (replaced.is_internal_media_endpoint() || replaced.has_hung_up) {
        let by = transfer.replaced_side;
        let stays = transfer.replaced_side.other();
        // The keys that passed end to end have left with the transferor, so the tone needs one of ours.
        if !core.media.may_terminate_srtp()
            && SIDES
                .iter()
                .all(|side| core.media.last_received_description(*side).is_some_and(|it| has_usable_keys(&it)))
        {
            core.apply_media_settings_of_parties(
                context,
                &MediaPairingParty {
                    needs_own_keys: true,
                    ..core.describe_joining_party(by, None, KeyExchangeProperties::default())
                },
                None,
            );
            core.change.reinvite.get_or_insert(TransferReinvite::optional_update(stays, context.now.mono));
        }
        core.media.play_ringback_for_departed_party(&mut core.effects, transfer.replaced_side);
    }
    core.change.transfer = Some(transfer);
}

/// After a failed transfer, gives the relay back to the party that was to be replaced, on a port that it can reach.
pub(crate) fn restore_relay(core: &mut CommonState, context: &NodeContextWithTime<'_>, transfer: Transfer) {
    let Some((ports, hosts)) = transfer.ports.zip(core.media.local_media_addresses()) else { return };
    if std::mem::replace(&mut core.media.ports, ports) != core.media.ports {
        core.resources.request_relay_ports(&mut core.effects, core.media.needed_ports(0, hosts));
        core.deferred.delayed = Some(Box::new(StateMachineEvent::Timer));
    }
    core.change.reinvite = Some(TransferReinvite::optional_update(transfer.replaced_side, context.now.mono));
}
