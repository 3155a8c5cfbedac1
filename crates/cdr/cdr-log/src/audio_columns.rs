//! The values of the CDR columns `silent_side`, `silent_ms` and `audio_legs`.

use call_record::{AudioLeg, AudioRecord};

/// The side whose audio was missing, and for how many milliseconds; the longer time if both were silent.
pub(crate) fn silent_side_and_time(audio: &AudioRecord) -> Option<(&'static str, u32)> {
    match [audio.caller?.silent_ms, audio.callee?.silent_ms] {
        [0, 0] => None,
        [ms, 0] => Some(("caller", ms)),
        [0, ms] => Some(("callee", ms)),
        [caller_ms, callee_ms] => Some(("both", caller_ms.max(callee_ms))),
    }
}

/// The JSON of both legs; `None` if the callee was silent in a call without packet counts.
pub(crate) fn legs_json(audio: &AudioRecord) -> Option<String> {
    let legs = cdr::CallAudioStats { caller: to_leg_stats(audio.caller?), callee: to_leg_stats(audio.callee?) };
    (legs.callee.silent_ms == 0 || legs.caller.packets > 0 || legs.callee.packets > 0)
        .then(|| serde_json::to_string(&legs).ok())?
}

fn to_leg_stats(stored: AudioLeg) -> cdr::LegAudioStats {
    let rounded = |figure: f32| (f64::from(figure) * 100.0).round() / 100.0;
    cdr::LegAudioStats {
        packets: stored.packets,
        lost: stored.lost,
        jitter_ms: rounded(stored.jitter_ms),
        mos: rounded(stored.mos),
        silent_ms: stored.silent_ms.into(),
        digits: stored.digits,
        downstream_loss_percent: stored.downstream_loss_percent.map(rounded),
        downstream_jitter_ms: stored.downstream_jitter_ms.map(rounded),
        round_trip_ms: stored.round_trip_ms.map(rounded),
        dscp: stored.dscp.and_then(|dscp| dscp.try_into().ok()),
    }
}
