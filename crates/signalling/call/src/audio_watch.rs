//! Follows a call's audio while its node may miss the call's end: without a lease the parties may move to another node,
//! and in a partition their BYE is lost. The billed time then stops with the audio.
//!
//! A party that only listens may send nothing, so a silent one is asked in its dialog. A 500 shows that another node
//! has used a higher CSeq (RFC 3261 §12.2.2), and so has taken the party over.

use crate::call::Call;
use crate::context::{NodeContext, NodeContextWithTime};
use crate::core::CommonState;
use crate::core::transactions::RequestPurpose;
use crate::effect::{CheckpointKind, Effect, SIDES};
use crate::record::{CDR_REASON_ENDED_ELSEWHERE, CDR_REASON_ENDED_WHILE_DOWN, CdrOperation};
use crate::records::answered::ConnectedCall;
use crate::records::audio_presence::{AudioPresenceWatch, SILENT_PARTY_PROBE_INTERVAL};
use crate::setup::caller_probe;
use crate::takeover::time_before;
use primitives::clock::{Instant, Now};
use std::time::Duration;

/// The time without a packet after which a party's audio counts as interrupted.
const AUDIO_INTERRUPTION_THRESHOLD: Duration = Duration::from_secs(1);
/// A party's packet must be this recent to prove audio. After a stall, the relay reads old ones from its sockets.
const MAX_LIVE_AUDIO_PACKET_AGE: Duration = Duration::from_millis(400);

/// What a call's node knows about its network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeConnectivity {
    /// It lacks its lease or its uplink.
    CutOff,
    /// It has lost another site, and may have lost a party with it.
    Partitioned,
    /// Nothing is missing, so the watch ends as soon as both parties are present.
    Whole,
}

impl ConnectedCall {
    /// Ends the open rows at the last audio, with a reason that tells whether that is proved.
    fn stop_billing_at_last_audio(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let (now, is_proved) =
            self.audio_watch().map_or((context.now, false), |watch| (watch.last_present, watch.is_proved));
        let reason = if is_proved { CDR_REASON_ENDED_WHILE_DOWN } else { CDR_REASON_ENDED_ELSEWHERE };
        self.write_cdr_rows(core, &NodeContextWithTime { now, ..*context }, reason, CdrOperation::Revise);
    }
}

impl AudioPresenceWatch {
    /// For how long each side has been `quiet`, without the time in which this node was still waiting for its audio.
    fn silence_duration_per_side(&self, now: Instant, quiet: [Option<Duration>; 2]) -> [Option<Duration>; 2] {
        SIDES.map(|side| {
            let quiet = quiet[side.index()]?;
            let listens_until = self.listens_until[side.index()];
            if now < listens_until { Some(Duration::ZERO) } else { Some(quiet.min(now.since(listens_until))) }
        })
    }
}

impl Call {
    /// Handles the relay's report of how long each side has been `quiet`.
    pub fn on_silence_report(
        &mut self,
        cx: &NodeContext<'_>,
        now: Now,
        quiet: [Option<Duration>; 2],
        node: NodeConnectivity,
    ) {
        if let Some(moving) = &mut self.takeover_progress {
            if quiet.iter().all(|quiet| quiet.is_some_and(|quiet| quiet < MAX_LIVE_AUDIO_PACKET_AGE)) {
                moving.note_two_way_audio(now);
            }
            // The billed time may have stopped before a restart of the media, and must run again with the audio.
            if !moving.is_restart_without_pause() {
                return;
            }
        }
        let core = &mut self.core;
        let context = &NodeContextWithTime::new(cx, now);
        if core.end.has_run_dry {
            return;
        }
        let Some(call) = self.state.answered_call_mut() else { return };
        core.borrow_effect_buffer();
        let is_remote = |side| {
            core.leg(side).is_some_and(|leg| {
                !leg.has_hung_up && !leg.is_internal_media_endpoint() && !core.is_linked_to_other_call(side)
            })
        };
        let watch = call.audio_watch_mut();
        // A party may be cut off before its first packet.
        let watched_for = now.mono.since(*watch.began.get_or_insert(now.mono));
        let unheard = if quiet == [None; 2] { None } else { Some(watched_for) };
        let has_both = SIDES.into_iter().all(|side| quiet[side.index()].is_some() || !is_remote(side));
        let quiet = SIDES.map(|side| if is_remote(side) { quiet[side.index()].or(unheard) } else { None });
        let absent = watch.silence_duration_per_side(now.mono, quiet);
        let longest = absent.into_iter().flatten().max();
        let was_interrupted = watch.is_interrupted;
        watch.is_interrupted =
            longest >= Some(if was_interrupted { MAX_LIVE_AUDIO_PACKET_AGE } else { AUDIO_INTERRUPTION_THRESHOLD });
        if !(was_interrupted && watch.is_interrupted) {
            watch.last_present = time_before(now, longest.unwrap_or_default());
        }
        watch.is_proved =
            longest.is_some_and(|longest| watch.is_proved || has_both && longest < MAX_LIVE_AUDIO_PACKET_AGE);
        // A plain relay that receives nothing also sends nothing, so it need not know where the parties are.
        let is_idle =
            quiet.iter().all(|quiet| *quiet >= Some(AUDIO_INTERRUPTION_THRESHOLD)) && core.media.services.is_none();
        let is_probing = core
            .transactions
            .clients
            .iter()
            .any(|it| it.purpose == RequestPurpose::StillWaits && it.awaits_final_response());
        if watch.is_interrupted
            && (node != NodeConnectivity::CutOff || !is_idle)
            && !is_probing
            && now.mono >= watch.next_probe
        {
            watch.next_probe = now.mono + SILENT_PARTY_PROBE_INTERVAL;
            for side in SIDES.into_iter().filter(|side| absent[side.index()] >= Some(MAX_LIVE_AUDIO_PACKET_AGE)) {
                // A caller that has missed the 200 may not know the dialog yet.
                if core.transactions.unacknowledged_answer(side).is_none() {
                    watch.probes[side.index()] = caller_probe::probe_dialog(core, context, side, 0);
                }
            }
        }
        let is_interrupted = watch.is_interrupted;
        watch.has_moved_party &= is_interrupted;
        // While one party stays here, the other node will send the second one back.
        let has_party = absent.into_iter().flatten().any(|absent| absent < AUDIO_INTERRUPTION_THRESHOLD);
        watch.is_superseded = watch.has_moved_party && !has_party;
        let has_changed = was_interrupted != is_interrupted;
        match (has_changed, is_interrupted) {
            (true, true) => call.stop_billing_at_last_audio(core, context),
            (true, false) => call.write_cdr_rows(core, context, "", CdrOperation::Revise),
            (false, _) => {}
        }
        // A node that takes the call over must stop at the same time.
        core.effects.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
        if node == NodeConnectivity::Whole && !is_interrupted {
            call.early_end.iter_mut().for_each(|end| end.audio = None);
        }
    }

    /// Stops the billed time of a relayed call at the start of this node's stall, until its audio returns.
    pub fn pause_billing_after_node_stall(&mut self, cx: &NodeContext<'_>, now: Now, began: Instant) {
        let is_relayed = self.is_relayed();
        if let Some(watch) = self
            .state
            .answered_call_mut()
            .filter(|call| is_relayed && call.answered <= began)
            .map(ConnectedCall::audio_watch_mut)
            && !std::mem::replace(&mut watch.is_interrupted, true)
        {
            watch.last_present = time_before(now, now.mono.since(began));
            // The lease may have expired meanwhile.
            self.note_lost_lease();
            self.stop_billing_at_last_audio(cx, now);
            self.core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }

    /// Whether a BYE has no final response yet.
    #[must_use]
    pub fn has_unanswered_bye(&self) -> bool {
        self.core.transactions.clients.iter().any(|client| client.is_unanswered_bye())
    }

    /// Retransmits the unanswered BYEs for 140 s instead of 32, because a partition may have cut their parties off.
    pub fn extend_bye_timeouts(&mut self, cx: &NodeContext<'_>) {
        self.core.extend_bye_timeouts(&cx.settings.timers);
    }

    /// Takes the next revision of an open row ahead of the effects that wait, but never ahead of another CDR operation.
    pub fn poll_cdr_revision(&mut self) -> Option<Effect> {
        let effects = &mut self.core.effects;
        let next = effects.iter().position(|effect| matches!(effect, Effect::Record(_)))?;
        if matches!(effects[next], Effect::Record(CdrOperation::Revise(_))) { effects.remove(next) } else { None }
    }

    /// Whether the call needs further reports for [`Self::on_silence_report`].
    #[must_use]
    pub fn needs_silence_reports(&self) -> bool {
        self.takeover_progress.is_some() || self.state.answered_call().and_then(ConnectedCall::audio_watch).is_some()
    }

    /// Whether this node relays the answered call, and has seen no interruption of its audio.
    #[must_use]
    pub fn carries_audio(&self) -> bool {
        let Some(call) = self.state.answered_call() else { return false };
        let is_interrupted = call.audio_watch().is_some_and(|watch| watch.is_interrupted);
        self.is_relayed() && !is_interrupted
    }

    /// Whether the parties have shown that another node has taken the call over for good.
    #[must_use]
    pub fn is_taken_over_by_other_node(&self) -> bool {
        let Some(watch) = self.state.answered_call().and_then(ConnectedCall::audio_watch) else { return false };
        watch.is_superseded || (watch.has_moved_party && !self.can_be_given_back())
    }

    /// Ends the open rows at the last audio, because this node may have lost the call.
    pub fn stop_billing_at_last_audio(&mut self, cx: &NodeContext<'_>, now: Now) {
        if let Some(call) = self.state.answered_call()
            && self.takeover_progress.is_none()
            && !self.core.end.has_run_dry
        {
            call.stop_billing_at_last_audio(&mut self.core, &NodeContextWithTime::new(cx, now));
        }
    }
}
