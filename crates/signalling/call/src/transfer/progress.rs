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
use crate::media::{KeyExchangeProperties, is_keyed};
use crate::setup::offer;
use sip::Name;

/// Reports a status of the new leg to the transferor, unless it repeats the last one.
pub(crate) fn report(core: &mut CommonState, env: &NodeContextWithTime<'_>, code: u16) {
    let Some(transfer) = &mut core.change.transfer else { return };
    transfer.rings |= matches!(code, 180 | 183);
    if let Some(subscription) = transfer.subscription.filter(|subscription| subscription.notified != code) {
        transfer.subscription = Some(ReferSubscription { notified: code, ..subscription });
        notify(core, env, subscription, code);
    }
    // A restored call must use higher CSeq numbers than the NOTIFY, and know that the new party rings.
    core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
}

/// Sends a NOTIFY. A final status terminates the subscription.
pub(crate) fn notify(core: &mut CommonState, env: &NodeContextWithTime<'_>, to: ReferSubscription, code: u16) {
    let body = format!("SIP/2.0 {code} {}\r\n", sip::status::reason(code));
    let active = format!("active;expires={}", env.settings.max_ring.as_secs());
    let request = OutgoingDialogRequest::new(env, "NOTIFY", RequestPurpose::Notify, body.as_bytes());
    core.request(
        env,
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
pub(crate) fn play(core: &mut CommonState, env: &NodeContextWithTime<'_>, target: Option<&CallAttempt>) {
    let Some(mut transfer) = core.change.transfer.take_if(|transfer| transfer.rings && core.media.can_play_progress())
    else {
        return;
    };
    // The keys of a DTLS handshake before the answer would not be stored.
    let target = target.filter(|it| !it.is_parallel && !it.shakes() && !offer::suppresses_early_media(core, it));
    let path = target.and_then(|it| core.paths.iter().rfind(|path| path.invite == it.client && path.early.is_some()));
    let early = path.and_then(|path| path.early.clone());
    transfer.early.take_if(|heard| early.as_ref() != Some(heard));
    if let (None, Some(sdp), Some(media)) = (&transfer.early, &early, target.and_then(|it| it.media.as_ref()))
        && let Some(effects) = core.media.relay_early(media, sdp)
    {
        core.out.extend(effects);
        (transfer.early, transfer.ports) = (early, Some(media.ports.clone()));
    }
    let replaced = core.paths[0].leg(transfer.by);
    if transfer.early.is_none() && (replaced.is_local() || replaced.gone) {
        let (by, stays) = (transfer.by, transfer.by.other());
        // The keys that passed end to end have left with the transferor, so the tone needs one of ours.
        if !core.media.is_secured()
            && SIDES.iter().all(|side| core.media.received(*side).is_some_and(|it| is_keyed(&it)))
        {
            core.pair(
                env,
                &MediaPairingParty { needs_own_keys: true, ..core.guest(by, None, KeyExchangeProperties::default()) },
                None,
            );
            core.change.reinvite.get_or_insert(TransferReinvite::news(stays, env.now.mono));
        }
        core.media.ring_in_place_of(&mut core.out, transfer.by);
    }
    core.change.transfer = Some(transfer);
}

/// After a failed transfer, gives the relay back to the party that was to be replaced, on a port that it can reach.
pub(crate) fn restore_relay(core: &mut CommonState, env: &NodeContextWithTime<'_>, transfer: Transfer) {
    let Some((ports, hosts)) = transfer.ports.zip(core.media.hosts()) else { return };
    if std::mem::replace(&mut core.media.ports, ports) != core.media.ports {
        core.resources.anchor(&mut core.out, core.media.wanted(0, hosts));
        core.deferred.delayed = Some(Box::new(StateMachineEvent::Timer));
    }
    core.change.reinvite = Some(TransferReinvite::news(transfer.by, env.now.mono));
}
