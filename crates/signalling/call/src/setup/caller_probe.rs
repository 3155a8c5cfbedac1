//! Probes whether the caller is still waiting, for a call taken over during setup. A caller sends CANCEL only to the
//! node that it called (RFC 3261 §9.1), and at best gets a 487 from there. If that node fails, the callee would keep
//! ringing. So the caller is probed periodically in its early dialog, and a 481 means that it has given up (§12.2.1.2).

use crate::context::NodeContextWithTime;
use crate::core::leg::Leg;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::MediaSide;
use crate::setup::fork;
use primitives::clock::Instant;
use sip::dialog::Dialog;
use sip::{Method, status};
use std::time::Duration;

/// The delay before the caller is first probed, which gives the callee's phone time to ring again after the takeover.
const FIRST_CALLER_PROBE_DELAY: Duration = Duration::from_secs(1);

/// The head start of a repeated 180, which a probe must not overtake if the caller may have missed the first one.
const REPEATED_PROVISIONAL_HEAD_START: Duration = Duration::from_millis(100);

/// The interval between probes. A caller whose CANCEL is unanswered gives up after 32 s, and only then responds
/// with 481. pjsip keeps a dialog for 32 s after each request in it, so more frequent probes would never get a 481.
const WAITING_CALLER_PROBE_INTERVAL: Duration = Duration::from_secs(35);

/// How long to wait for the caller's ACK before probing whether it knows the call. The 2xx has been sent five times by
/// then.
const MISSING_ACK_PROBE_DELAY: Duration = Duration::from_secs(8);

/// How long to wait for the caller's ACK before sending a re-INVITE instead. The 2xx has been sent twice by then.
const MISSING_ACK_REINVITE_DELAY: Duration = Duration::from_secs(1);

/// Periodically probes whether the caller is still waiting, while the callee of a taken-over call rings.
#[derive(Clone, Debug)]
pub(crate) struct CallerProbe {
    /// When to probe next; `None` if the caller's responses are uninformative.
    at: Option<Instant>,
    /// How many of the caller's earlier dialogs, such as those of the call's previous node, have been probed since the
    /// current dialog returned 481.
    probed_dialog_count: usize,
    /// When to probe in the dialog of the call's previous node.
    first_dialog_at: Option<Instant>,
}

impl CallerProbe {
    /// Starts probing the caller after an INVITE was sent to the callee. `None` if the call was not taken over, because
    /// this node would then have received any CANCEL.
    pub(crate) fn start_probing(core: &CommonState, context: &NodeContextWithTime<'_>) -> Option<Box<Self>> {
        if core.takeover.count == 0 {
            return None;
        }
        let first_dialog_at = core.takeover.unsettled.as_ref().and_then(|unsettled| unsettled.caller_probe_at);
        Some(Box::new(Self {
            at: Some(context.now.mono + FIRST_CALLER_PROBE_DELAY),
            probed_dialog_count: 0,
            first_dialog_at,
        }))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.at.into_iter().chain(self.first_dialog_at).min()
    }

    /// Sends a probe if one is due.
    pub(crate) fn on_timer(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        if self.first_dialog_at.take_if(|at| context.now.mono >= *at).is_some() {
            core.takeover.unsettled.get_or_insert_default().caller_probe_at = None;
            probe_first_dialog(core, context);
        }
        if self.at.is_none_or(|at| context.now.mono < at) {
            return;
        }
        self.at = Some(context.now.mono + WAITING_CALLER_PROBE_INTERVAL);
        let is_out = core
            .transactions
            .clients
            .iter()
            .any(|client| client.purpose == RequestPurpose::StillWaits && client.awaits_final_response());
        // With several early dialogs, a phone may know only the last.
        let mut responded = (0..core.leg_pairs.len()).filter(|path| core.leg_pairs[*path].is_announced);
        let Some(path) = responded.next() else {
            // The callee is not ringing yet.
            self.at = Some(context.now.mono + FIRST_CALLER_PROBE_DELAY);
            return;
        };
        if responded.next().is_some() || is_out {
            return;
        }
        self.probed_dialog_count = 0;
        probe_dialog(core, context, MediaSide::A, path);
    }

    /// Processes a probe's response and returns whether the caller is gone. A phone may know only the first early
    /// dialog that it received, so the earlier dialogs must return 481 too.
    pub(crate) fn on_response_check_caller_gone(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        code: u16,
    ) -> bool {
        if code != status::CALL_DOES_NOT_EXIST {
            if code >= 200 && self.probed_dialog_count > 0 {
                self.at = None;
            }
            return false;
        }
        let former = former_dialog(core, context, self.probed_dialog_count);
        self.probed_dialog_count += 1;
        let Some(leg) = former else { return true };
        // pjsip has one CSeq counter for all early dialogs, and would reject our later requests.
        for dialog in core.leg_pairs.iter_mut().map(|path| &mut path.leg_mut(MediaSide::A).dialog) {
            while dialog.next_seq() <= leg.dialog.local_seq() {}
        }
        let credentials = core.credentials_for(&leg);
        core.send_request_on_detached_leg(
            context,
            (MediaSide::A, leg),
            (Method::Options, RequestPurpose::StillWaits),
            credentials,
        );
        false
    }
}

/// The check on a caller that does not acknowledge our 2xx after a takeover. The failed node may have sent the caller a
/// final response after its last checkpoint. If that was a failure, the caller has ended the call and the callee would
/// hear silence for 32 s. If it was a 2xx, the caller still sends to the failed node. A re-INVITE resolves both cases.
/// With a late offer no re-INVITE is possible, so the caller is only probed with OPTIONS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TakeoverMissingAckCheck {
    at: Option<Instant>,
    probe_transaction: Option<u32>,
    is_late_offer: bool,
}

impl TakeoverMissingAckCheck {
    /// Starts waiting for the caller's ACK after the 2xx was sent. `None` if the call was not taken over.
    pub(crate) fn start_waiting_for_ack(
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
        is_late_offer: bool,
    ) -> Option<Self> {
        let at =
            Some(context.now.mono + if is_late_offer { MISSING_ACK_PROBE_DELAY } else { MISSING_ACK_REINVITE_DELAY });
        (core.takeover.count > 0).then_some(Self { at, probe_transaction: None, is_late_offer })
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Checks whether the wait for the caller's ACK has expired, and returns `true` if the caller must now be
    /// re-invited. With a late offer it sends an OPTIONS probe instead.
    pub(crate) fn on_timer(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> bool {
        let is_due = self.at.take_if(|at| context.now.mono >= *at).is_some();
        if is_due && self.is_late_offer {
            self.probe_transaction = probe_dialog(core, context, MediaSide::A, 0);
        }
        is_due && !self.is_late_offer
    }

    /// Whether a response is a 481 to our OPTIONS probe, which shows that the caller does not know the call.
    pub(crate) fn shows_caller_lacks_dialog(&self, client: u32, code: Option<u16>) -> bool {
        self.probe_transaction == Some(client) && code == Some(status::CALL_DOES_NOT_EXIST)
    }
}

/// Asks the caller before the callee rings again, because the previous node may have gone on to serve the whole call.
/// Unless the caller certainly `has_dialog`, the repeated 180 gets a head start.
pub(crate) fn begin_in_first_dialog(core: &mut CommonState, context: &NodeContextWithTime<'_>, has_dialog: bool) {
    if has_dialog {
        probe_first_dialog(core, context);
    } else {
        let at = context.now.mono + REPEATED_PROVISIONAL_HEAD_START;
        core.takeover.unsettled.get_or_insert_default().caller_probe_at = Some(at);
    }
}

/// The CSeq is below that of any later request.
fn probe_first_dialog(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let (Some(caller), Some(invite)) = (&core.caller, &core.setup.invite) else { return };
    if caller.has_dialog
        && caller.server != 0
        && let Some(dialog) = Dialog::uas(invite, &caller.tag)
    {
        let leg = Leg::new(dialog, caller.flow, caller.may_use_any_address, invite, context.locals);
        core.send_request_on_detached_leg(
            context,
            (MediaSide::A, leg),
            (Method::Options, RequestPurpose::StillWaits),
            None,
        );
    }
}

/// Sends an OPTIONS probe to the party on `side`, in the dialog with index `path`.
pub(crate) fn probe_dialog(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    path: usize,
) -> Option<u32> {
    let request = OutgoingDialogRequest {
        path,
        ..OutgoingDialogRequest::new(context, "OPTIONS", RequestPurpose::StillWaits, b"")
    };
    core.send_dialog_request(context, side, request, |_| {})
}

/// Rebuilds the leg for one of the caller's earlier dialogs, such as those created before a takeover, so that it can be
/// probed. `at` is its index among them; the current dialogs are not counted.
fn former_dialog(core: &CommonState, context: &NodeContextWithTime<'_>, at: usize) -> Option<Leg> {
    let caller = core.caller.as_ref()?;
    let invite = core.setup.invite.as_ref()?;
    let is_ours = |tag: &str| core.leg_pairs.iter().any(|path| path.leg(MediaSide::A).dialog.local_tag() == tag);
    let tag = caller.early_tags.iter().filter(|tag| !is_ours(tag)).nth(at)?;
    let dialog = fork::with_caller(core, invite, tag)?;
    Some(Leg::new(dialog, caller.flow, caller.may_use_any_address, invite, context.locals))
}
