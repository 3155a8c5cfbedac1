//! The other calls of a bridge, and the reports that they exchange.
//!
//! Each report has the sender's whole state and is repeated, so neither a lost one nor a takeover needs any recovery.

use super::bridge::TimedBridgeReport;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::id::CallId;
use crate::media::bridge::BridgeMember;
use crate::media::{Media, MediaKeyGenerator, key_lines};
use primitives::clock::Instant;
use proto::BridgeReport;
use schema::Srtp;
use sip::sdp::SessionDescription;
use sip::status;
use std::collections::VecDeque;
use std::time::Duration;

/// In place of a Join header: any party of the account that asks.
pub(crate) const JOIN_ANY_PARTY_WILDCARD: &str = "*";
const BRIDGE_MEMBER_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A member that is silent for this long is lost. It covers a takeover.
const BRIDGE_MEMBER_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of a call, as far as it concerns its bridge.
#[derive(Clone, Copy)]
pub(crate) struct BridgeCallState {
    /// The relay may be reconfigured.
    pub(crate) is_stable: bool,
    /// A party is an emergency service.
    pub(crate) is_sos: bool,
    /// A party has not responded to a takeover yet.
    pub(crate) is_moving: bool,
}

/// Reports to the call `to` that it is not, or no longer, a member.
pub(crate) fn build_dismissal(to: CallId, (status, reason): (u16, &str), successors: Vec<String>) -> Effect {
    let status = status.into();
    let reason = reason.into();
    Effect::Bridge(Box::new((to, BridgeReport { status, reason, successors, ..BridgeReport::default() })))
}

impl Media {
    pub(crate) fn bridge_members(&self) -> &[BridgeMember] {
        self.services.as_ref().map_or(&[], |services| &services.bridge.members)
    }

    pub(crate) fn add_bridge_member(&mut self, member: BridgeMember) {
        self.services.get_or_insert_default().bridge.members.push(member);
    }

    /// This media with a further member; `None` if the engine could not read and write the audio of both parties.
    pub(crate) fn with_bridge_member(
        mut self,
        member: BridgeMember,
        key_generator: Option<MediaKeyGenerator>,
    ) -> Option<Self> {
        self.add_bridge_member(member);
        self.with_srtp_terminated(key_generator)
    }

    /// Adds a member to a call whose audio the engine already reads. It is mixed once the call is stable.
    pub(crate) fn add_member_to_running_engine(&mut self, member: BridgeMember) {
        self.add_bridge_member(member);
        self.services.get_or_insert_default().bridge.is_outdated = true;
    }

    /// The other calls of the bridge that do more than listen.
    pub(crate) fn speaking_members(&self) -> impl Iterator<Item = CallId> {
        self.bridge_members().iter().filter(|member| !member.is_listener).map(|member| member.other_call)
    }

    pub(crate) fn has_speaking_member(&self) -> bool {
        self.speaking_members().next().is_some()
    }

    /// Whether a call of the [`Self::speaking_members`] has just reported that its parties are there.
    pub(crate) fn has_recent_report_of_speaking_member(&self, now: Instant) -> bool {
        let is_heard = |TimedBridgeReport { report, at }: &TimedBridgeReport| {
            !report.is_moving && now < *at + 3 * BRIDGE_MEMBER_REPORT_INTERVAL
        };
        self.bridge_members().iter().any(|member| !member.is_listener && is_heard(&member.received))
    }

    /// This media with any SRTP terminated here; `None` if the engine still could not decode the audio.
    pub(super) fn with_srtp_terminated(mut self, key_generator: Option<MediaKeyGenerator>) -> Option<Self> {
        let sent = self.last_sent_description(MediaSide::A)?;
        let received = self.last_received_description(MediaSide::A)?;
        if self.security.is_none()
            && key_lines::negotiated_keys(&sent.live_audio()?.1, &received.live_audio()?.1).is_some()
        {
            // The keys have passed end to end. The relay continues with them, so the parties notice nothing.
            self.set_srtp_policies([Srtp::Optional; 2], Default::default(), key_generator);
        }
        (!self.current_engine_audio_config(self.services.as_ref()?)?.has_undecodable_codec()).then_some(self)
    }

    /// The party that has been told not to send, because the other one holds the call.
    pub(crate) fn held_party(&self) -> Option<MediaSide> {
        let holds = |sdp: Option<SessionDescription>| sdp.is_some_and(|sdp| sip::sdp::hold(&sdp));
        let is_held = |side: &MediaSide| {
            holds(self.last_sent_description(*side)) && holds(self.last_received_description(side.other()))
        };
        [self.offerer.other(), self.offerer].into_iter().find(is_held)
    }

    /// Stores the report of the call `from`; `None` if that is no member.
    pub(crate) fn note_member_report(&mut self, from: CallId, report: &BridgeReport, now: Instant) -> Option<()> {
        let member = self.services.as_mut()?.bridge.members.iter_mut().find(|member| member.other_call == from)?;
        let own = member.own_call;
        let side = member.side;
        let since = member.received.at;
        let last = BridgeReport { account: member.account.clone(), ..member.received.report.clone() };
        // A successor may get our first report before it has learnt of us.
        if report.status != u32::from(status::CALL_DOES_NOT_EXIST) || now >= since + 3 * BRIDGE_MEMBER_REPORT_INTERVAL {
            member.received = TimedBridgeReport { report: report.clone(), at: now };
        }
        for call in report.successors.iter().filter_map(|call| CallId::parse(call.as_bytes())) {
            self.add_bridge_member(BridgeMember::new(own, call, side, last.clone(), now));
        }
        Some(())
    }

    /// Applies the members' reports, and sends ours.
    pub(crate) fn update_bridge_members(&mut self, effects: &mut VecDeque<Effect>, now: Instant, own: BridgeCallState) {
        let BridgeCallState { is_stable, is_sos, is_moving } = own;
        let Some(bridge) = self.services.as_mut().map(|services| &mut services.bridge) else { return };
        for _ in bridge
            .members
            .extract_if(.., |it| it.received.report.status != 0 || now >= it.received.at + BRIDGE_MEMBER_TIMEOUT)
        {
            bridge.is_outdated = true;
            effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if is_stable && std::mem::take(&mut bridge.is_outdated) {
            self.configure_new_relay(effects, self.ports.clone());
        }
        self.apply_recording_pauses_of_members(effects);
        let Some(bridge) = self.services.as_mut().map(|services| &mut services.bridge) else { return };
        for at in 0..bridge.members.len() {
            let paused = bridge.pauses_to_report_to_member(at);
            let notice = bridge.recording.as_ref().and_then(|it| it.notice.clone());
            let is_emergency =
                is_sos || (0..).zip(&bridge.members).any(|(of, it)| of != at && it.received.report.is_emergency);
            let BridgeMember { other_call, account, received, sent, .. } = &mut bridge.members[at];
            let account = account.clone();
            let applied = received.report.paused.clone();
            let report =
                BridgeReport { account, paused, applied, notice, is_emergency, is_moving, ..BridgeReport::default() };
            if report != sent.report || now >= sent.at + BRIDGE_MEMBER_REPORT_INTERVAL {
                *sent = TimedBridgeReport { report: report.clone(), at: now };
                effects.push_back(Effect::Bridge(Box::new((*other_call, report))));
            }
        }
    }

    /// When [`Self::update_bridge_members`] is due.
    pub(crate) fn bridge_timeout(&self) -> Option<Instant> {
        self.bridge_members().iter().map(|member| member.sent.at + BRIDGE_MEMBER_REPORT_INTERVAL).min()
    }

    /// Whether all members have applied the pauses.
    pub(crate) fn have_members_applied_recording_pauses(&self) -> bool {
        self.bridge_members().iter().all(|member| member.received.report.applied == member.sent.report.paused)
    }

    /// Links each account's members to its first. Different accounts part, because this call had their charges.
    pub(crate) fn leave_bridge(&self, effects: &mut VecDeque<Effect>) {
        for BridgeMember { other_call: to, account, is_listener, .. } in self.bridge_members() {
            let stays_with = |it: &&BridgeMember| {
                it.other_call == *to || (it.account == *account && !it.is_listener && !is_listener)
            };
            let group = Vec::from_iter(self.bridge_members().iter().filter(stays_with).map(|it| it.other_call));
            let successors = if group[0] == *to { &group[1..] } else { &group[..1] }.iter().map(CallId::to_string);
            effects.push_back(build_dismissal(*to, (status::DECLINE, "joined call has ended"), successors.collect()));
        }
    }
}
