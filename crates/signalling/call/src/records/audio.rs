//! Turns the relay's reports about a call's audio into CDR fields, metrics and trace notes.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::audio_log::{CdrAudioQuality, is_serious, millis};
use crate::effect::{CheckpointKind, Effect, MediaSide, MetricEvent as Count, SIDES, TrunkDirection};
use crate::input::{AudioGaps, MediaSideStats, MediaStats};
use crate::note::TraceNote;
use crate::record::{AudioLeg, AudioRecord, CallDirection, CdrRow};
use crate::records::answered::ConnectedCall;
use crate::records::diagnosis::{AudioMeasurements, LegMeasurements, PeerRole};
use primitives::clock::Instant;
use routing::CallOrigin;
use schema::Trunk;
use std::sync::Arc;

/// An echo test that lasts this long without any RTP has failed, in milliseconds.
const MIN_FAILED_ECHO_TEST_MS: u32 = 2_000;

#[derive(Clone, Debug)]
struct AudioMetricLabels {
    trunk: Arc<str>,
    direction: TrunkDirection,
}

/// The parties of an answered call. Arrays are indexed by side.
#[derive(Clone, Debug)]
pub(crate) struct AudioReportParties {
    /// The side that the last CDR row calls the callee.
    callee: MediaSide,
    /// The side that has hung up during a transfer, and therefore sends nothing.
    departed_side: Option<MediaSide>,
    roles: [PeerRole; 2],
    labels: [Option<AudioMetricLabels>; 2],
}

impl AudioReportParties {
    pub(crate) fn from_call(core: &CommonState, context: &NodeContextWithTime<'_>, call: &ConnectedCall) -> Self {
        let label = |side| {
            let (trunk, direction, _) = core.metric_labels_of_leg(core.leg_pairs.first()?.leg(side), side, call)?;
            Some(AudioMetricLabels { trunk, direction })
        };
        Self {
            callee: call.side,
            departed_side: call.departed_party.map(|(side, _)| side),
            roles: SIDES.map(|side| peer_role(core, context, call, side)),
            labels: SIDES.map(label),
        }
    }

    /// Handles the relay's report of gaps. Each side is counted in the metrics once.
    pub(crate) fn on_audio_gaps(&self, core: &mut CommonState, now: Instant, mut gaps: [AudioGaps; 2], is_live: bool) {
        let log = core.audio.get_or_insert_default();
        if let Some(side) = self.departed_side {
            gaps[side.index()] = log.gaps[side.index()];
        }
        let before = std::mem::replace(&mut log.gaps, gaps);
        let both = gaps.into_iter().all(is_serious);
        log.reported_at = now;
        for side in SIDES {
            let at = side.index();
            let AudioGaps { ended_ms, open_ms } = gaps[side.index()];
            let gap_ms = if open_ms > 0 { open_ms } else { ended_ms.saturating_sub(before[at].ended_ms) };
            if is_live && (ended_ms, open_ms > 0) != (before[at].ended_ms, before[at].open_ms > 0) {
                let is_caller = side == MediaSide::A;
                core.effects.push_back(Effect::Note(TraceNote::AudioGap {
                    is_caller,
                    gap_ms,
                    has_ended: open_ms == 0,
                }));
            }
            if is_serious(gaps[at])
                && !std::mem::replace(&mut log.is_counted[at], true)
                && let Some(AudioMetricLabels { trunk, direction }) = self.labels[at].clone()
            {
                core.effects.push_back(Effect::Event(Count::Unheard { trunk, direction, both }));
            }
        }
        // When a node loses its network, all its calls fall silent at once. That must not cause a burst of checkpoints.
        let is_news = is_live && gaps.iter().any(|side| side.open_ms == 0);
        core.effects.extend(is_news.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
    }

    /// Adds the relay's final statistics to the call's final CDR row, and reports each leg's MOS for its trunk.
    pub(crate) fn add_final_statistics(&self, core: &mut CommonState, row: &mut CdrRow, mut stats: MediaStats) {
        let log = core.audio.take().map(|log| *log).unwrap_or_default();
        // The relay lets a caller of the switch just listen, but the echo test exists to check the caller's audio.
        if stats.a.packets == 0
            && stats.monitored_ms >= MIN_FAILED_ECHO_TEST_MS
            && *row.egress_trunk == *Trunk::ECHO_NAME
        {
            stats.a.silent_ms = stats.monitored_ms;
        }
        for (side, leg) in SIDES.into_iter().zip([&mut stats.a, &mut stats.b]) {
            if self.departed_side == Some(side) {
                leg.silent_ms = log.silent_ms(side.index(), log.reported_at);
                leg.muted_seconds = 0;
            }
            leg.silent_ms = leg.silent_ms.saturating_add(log.carried_ms[side.index()]);
        }
        stats.monitored_ms = stats.monitored_ms.max(u32::try_from(row.duration_ms).unwrap_or(u32::MAX));
        // A takeover interrupts nothing if the media bypasses the relay.
        let interrupted_ms = if stats.has_packets() { log.interrupted_ms } else { 0 };
        let CdrAudioQuality { mos, jitter_ms, loss_percent, record } =
            self.build_cdr_audio_quality(core, &stats, interrupted_ms);
        row.mos = mos;
        row.jitter_ms = jitter_ms;
        row.loss_percent = loss_percent;
        row.extension.audio = record;
        SIDES.into_iter().for_each(|side| self.count_mos(core, &stats, side));
    }

    fn count_mos(&self, core: &mut CommonState, stats: &MediaStats, side: MediaSide) {
        let mos = stats.mos_including_gaps(side);
        if mos > 0.0
            && let Some(AudioMetricLabels { trunk, direction }) = self.labels[side.index()].clone()
        {
            core.effects.push_back(Effect::Event(Count::Heard { trunk, direction, mos }));
        }
    }

    fn build_cdr_audio_quality(
        &self,
        core: &mut CommonState,
        stats: &MediaStats,
        interrupted_ms: u32,
    ) -> CdrAudioQuality {
        let lowest =
            SIDES.into_iter().map(|side| stats.mos_including_gaps(side)).filter(|mos| *mos > 0.0).reduce(f32::min);
        let loss = |leg: &MediaSideStats| leg.lost as f32 * 100.0 / leg.packets.saturating_add(leg.lost).max(1) as f32;
        CdrAudioQuality {
            mos: stats.lower_mos_for_missing_audio(lowest.unwrap_or(0.0), interrupted_ms),
            jitter_ms: stats.a.jitter_ms.max(stats.b.jitter_ms),
            loss_percent: loss(&stats.a).max(loss(&stats.b)),
            record: self.diagnose_audio(core, stats, interrupted_ms),
        }
    }

    /// The fault and the figures of each leg. An ordinary good call has none, which keeps its row small.
    fn diagnose_audio(
        &self,
        core: &mut CommonState,
        stats: &MediaStats,
        interrupted_ms: u32,
    ) -> Option<Box<AudioRecord>> {
        let sides = [self.callee.other(), self.callee];
        let legs = sides.map(|side| LegMeasurements { role: self.roles[side.index()], stats: *stats.side_stats(side) });
        let evidence =
            AudioMeasurements { legs, duration_ms: stats.monitored_ms, stalled_ms: stats.stalled_ms, interrupted_ms };
        let (fault, diagnosis) =
            evidence.diagnose().or_else(|| self.roles.contains(&PeerRole::Local).then(Default::default))?;
        if !fault.is_empty() {
            core.add_trace_note(TraceNote::AudioFault { fault: fault.into(), diagnosis: diagnosis.as_str().into() });
            core.effects.push_back(Effect::Event(Count::AudioFault { fault }));
        }
        let [caller, callee] = sides.map(|side| Some(to_stored_leg(stats, side)));
        Some(Box::new(AudioRecord { fault: fault.to_owned(), diagnosis, caller, callee }))
    }
}

/// Judges the audio so far for the current CDR row, because a new party and row are about to replace those of `side`.
pub(crate) fn restart_audio_statistics(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    side: MediaSide,
) {
    core.effects.push_back(Effect::Event(Count::Transferred { side }));
    let Some(log) = core.audio.take() else { return };
    if log.survives_crash {
        core.audio.get_or_insert_default().survives_crash = true;
    }
    let gaps = log.to_stored(call.context_at_leg_end(side, context).now.mono);
    let mut stats = log.stats_at_transfer.map(|stats| *stats).unwrap_or_default();
    let mut former = log.quality_before_transfer;
    // Gaps may have grown while the new party rang.
    stats.a.silent_ms = stats.a.silent_ms.max(gaps.a_ms);
    stats.b.silent_ms = stats.b.silent_ms.max(gaps.b_ms);
    stats.monitored_ms = millis(call.callee.time_since_answer(context.now.mono).unwrap_or_default());
    let parties = AudioReportParties::from_call(core, context, call);
    parties.count_mos(core, &stats, side);
    let mut judgement = parties.build_cdr_audio_quality(core, &stats, gaps.interrupted_ms);
    judgement.record.take_if(|record| record.fault.is_empty() && !stats.has_packets());
    former.retain(|(attempt, _)| call.other_leg_row.as_ref().is_some_and(|other| other.attempt == *attempt));
    former.extend((judgement != CdrAudioQuality::default()).then_some((call.callee.attempt, judgement)));
    if !former.is_empty() {
        core.audio.get_or_insert_default().quality_before_transfer = former;
    }
}

fn peer_role(core: &CommonState, context: &NodeContextWithTime<'_>, call: &ConnectedCall, side: MediaSide) -> PeerRole {
    let row = call.cdr_fields_of_leg(side);
    if row.is_some_and(|row| Trunk::names_local_party(&row.trunk)) || (side == MediaSide::A && core.is_placed_by_api())
    {
        return PeerRole::Local;
    }
    let is_link = core.leg_pairs.first().is_some_and(|path| path.leg(side).flow.is_between_calls());
    if is_link {
        return PeerRole::Unknown;
    }
    let Some(party) = core.party_on_side(side) else { return PeerRole::Unknown };
    let Some(trunk) = party.trunk() else { return PeerRole::Customer };
    // A trunk may both buy and sell, so the direction of the call decides.
    let has_plan = trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some());
    let sells = trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some());
    let direction = row.unwrap_or(&call.callee).destination.direction();
    let is_customer = match row {
        Some(_) if matches!(direction, CallDirection::Inbound | CallDirection::Internal) => true,
        Some(_) => has_plan && !sells && context.view.sell_deck_of(CallOrigin::Trunk(trunk)).is_some(),
        None if trunk.name.starts_with(Trunk::TEST_PREFIX) => return PeerRole::Unknown,
        None if direction == CallDirection::Internal => true,
        None => has_plan && (!sells || direction == CallDirection::Outbound),
    };
    if is_customer { PeerRole::Customer } else { PeerRole::Carrier }
}

fn to_stored_leg(stats: &MediaStats, side: MediaSide) -> AudioLeg {
    let leg = stats.side_stats(side);
    AudioLeg {
        packets: leg.packets,
        lost: leg.lost,
        jitter_ms: leg.jitter_ms,
        mos: stats.mos_including_gaps(side),
        silent_ms: leg.silent_ms,
        digits: leg.digits,
        downstream_loss_percent: leg.downstream_loss_percent,
        downstream_jitter_ms: leg.downstream_jitter_ms,
        round_trip_ms: leg.round_trip_ms,
        dscp: leg.dscp.map(u32::from),
    }
}
