//! Decides where a call's audio went wrong, and says so in one sentence.
//!
//! Every impairment is weighed as the time of audio that it cost. The switch sees each leg only from its own end, so a
//! party's side includes the networks on the way. The sentence names no trunk, because customers read it.

use crate::input::MediaSideStats;

/// The lowest loss that listeners notice, in percent.
const AUDIBLE_LOSS_PERCENT: f32 = 2.0;
/// Percentages of fewer packets than this, two seconds' worth, mean little.
const MIN_AUDIO_DIAGNOSIS_PACKETS: u64 = 100;
/// The mean jitter that common jitter buffers no longer absorb, in milliseconds.
const AUDIBLE_JITTER_MS: f32 = 30.0;
/// A round trip on one leg that exceeds the 150 ms one way of ITU-T G.114 clearly, in milliseconds.
const EXCESSIVE_ROUND_TRIP_MS: f32 = 400.0;
/// The shortest interruption by the switch that is reported by itself, in milliseconds.
const MIN_REPORTED_INTERRUPTION_MS: u32 = 1_000;

/// Who is at the other end of a leg.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PeerRole {
    Customer,
    Carrier,
    /// The switch itself, such as a menu.
    Local,
    /// Another call after an attended transfer, or a test call.
    Unknown,
}

/// The measurements of one leg.
#[derive(Clone, Copy)]
pub(super) struct LegMeasurements {
    pub(super) role: PeerRole,
    pub(super) stats: MediaSideStats,
}

/// The measurements of one CDR row.
#[derive(Clone, Copy)]
pub(super) struct AudioMeasurements {
    /// The caller's leg and the callee's.
    pub(super) legs: [LegMeasurements; 2],
    pub(super) duration_ms: u32,
    pub(super) stalled_ms: u32,
    pub(super) interrupted_ms: u32,
}

struct AudioImpairment {
    cost_ms: f32,
    text: String,
}

impl AudioMeasurements {
    /// The value of `audio_fault` and the sentence; `None` if nothing was wrong.
    pub(super) fn diagnose(&self) -> Option<(&'static str, String)> {
        match (self.find_worst_fault(), self.describe_possible_one_way_audio()) {
            (None, None) => None,
            (None, Some(doubts)) => Some(("unconfirmed", format!("The audio may have been one-way: {doubts}."))),
            (Some((fault, text)), None) => Some((fault, format!("{text}."))),
            (Some((fault, text)), Some(doubts)) => Some((fault, format!("{text}; also, {doubts}."))),
        }
    }

    /// The signs of one-way audio that a healthy call can show too. They blame nobody.
    fn describe_possible_one_way_audio(&self) -> Option<String> {
        let mut doubts = Vec::new();
        for (LegMeasurements { stats: leg, .. }, party) in self.legs.iter().zip(["caller", "callee"]) {
            let seconds = leg.muted_seconds;
            if seconds > 0 {
                doubts.push(format!("the {party} sent only RTCP for {seconds} s, so it was muted or its audio failed"));
            }
            if leg.acknowledges_nothing {
                doubts.push(format!("the {party} either received no audio or does not report reception in its RTCP"));
            }
        }
        (!doubts.is_empty()).then(|| doubts.join("; "))
    }

    fn find_worst_fault(&self) -> Option<(&'static str, String)> {
        let legs = [self.find_leg_impairment(0, "caller"), self.find_leg_impairment(1, "callee")];
        let [caller_ms, callee_ms] = legs.each_ref().map(|leg| leg.as_ref().map_or(0.0, |leg| leg.cost_ms));
        let worst_ms = caller_ms.max(callee_ms);
        // A fault of the switch shows on the legs too, as late and lost packets.
        if let Some(own) = self.find_switch_impairment(worst_ms > 0.0).filter(|own| own.cost_ms * 2.0 >= worst_ms) {
            return Some(("tandem", format!("The fault was in the switch: {}", own.text)));
        }
        let (role, text) = match legs {
            [None, None] => return None,
            [Some(caller), Some(callee)] if caller_ms.min(callee_ms) * 2.0 >= worst_ms => {
                (PeerRole::Unknown, format!("{}, and {}", caller.text, callee.text))
            }
            [caller, _] if caller_ms >= callee_ms && caller.is_some() => (self.legs[0].role, caller?.text),
            [_, callee] => (self.legs[1].role, callee?.text),
        };
        Some(match role {
            PeerRole::Customer => ("customer", format!("The fault was in or towards the customer's network: {text}")),
            PeerRole::Carrier => ("carrier", format!("The fault was on the carrier's side: {text}")),
            PeerRole::Local | PeerRole::Unknown => ("unknown", format!("The location of the fault is unknown: {text}")),
        })
    }

    fn find_switch_impairment(&self, are_legs_impaired: bool) -> Option<AudioImpairment> {
        let unsent = self.legs.map(|LegMeasurements { stats: leg, .. }| {
            leg.unsent as f32 * 100.0 / leg.packets.max(MIN_AUDIO_DIAGNOSIS_PACKETS) as f32
        });
        let unsent = unsent[0].max(unsent[1]);
        let interruption = |ms: u32, what: &str| {
            (ms >= MIN_REPORTED_INTERRUPTION_MS || (ms > 0 && are_legs_impaired))
                .then(|| AudioImpairment { cost_ms: ms as f32, text: format!("{what} {:.1} s", ms as f32 / 1000.0) })
        };
        worst_impairment([
            // The failed node's kernel, or a partitioned node, may have gone on forwarding.
            interruption(self.interrupted_ms, "a node failure interrupted the audio for up to"),
            interruption(self.stalled_ms, "an overloaded or paused node interrupted the audio for"),
            (unsent >= AUDIBLE_LOSS_PERCENT)
                .then(|| self.impairment_for_percent(unsent, format!("it failed to send {unsent:.0} % of the audio"))),
        ])
    }

    fn find_leg_impairment(&self, index: usize, party: &str) -> Option<AudioImpairment> {
        let MediaSideStats { packets, lost, silent_ms, missed_percent: missed, jitter_ms, .. } = self.legs[index].stats;
        let MediaSideStats { downstream_loss_percent, round_trip_ms, .. } = self.legs[index].stats;
        let is_sample = packets + lost >= MIN_AUDIO_DIAGNOSIS_PACKETS;
        worst_impairment([
            (silent_ms > 0).then(|| AudioImpairment {
                cost_ms: silent_ms as f32,
                text: format!("no audio arrived from the {party} for {} s", silent_ms.saturating_add(500) / 1000),
            }),
            (is_sample && missed >= AUDIBLE_LOSS_PERCENT).then(|| {
                self.impairment_for_percent(
                    missed,
                    format!("{missed:.0} % of the audio from the {party} was lost or late"),
                )
            }),
            downstream_loss_percent.filter(|loss| *loss >= AUDIBLE_LOSS_PERCENT).map(|loss| {
                self.impairment_for_percent(loss, format!("{loss:.0} % of the audio to the {party} was lost"))
            }),
            // At their thresholds, jitter and delay weigh as much as loss at its own.
            (is_sample && jitter_ms >= AUDIBLE_JITTER_MS).then(|| {
                let text = format!("the audio from the {party} had {jitter_ms:.0} ms of jitter");
                self.impairment_for_percent(AUDIBLE_LOSS_PERCENT * jitter_ms / AUDIBLE_JITTER_MS, text)
            }),
            round_trip_ms.filter(|ms| *ms >= EXCESSIVE_ROUND_TRIP_MS).map(|ms| {
                self.impairment_for_percent(
                    AUDIBLE_LOSS_PERCENT * ms / EXCESSIVE_ROUND_TRIP_MS,
                    format!("the round trip to the {party} took {ms:.0} ms"),
                )
            }),
        ])
    }

    fn impairment_for_percent(&self, percent: f32, text: String) -> AudioImpairment {
        AudioImpairment { cost_ms: self.duration_ms as f32 * percent / 100.0, text }
    }
}

fn worst_impairment<const N: usize>(found: [Option<AudioImpairment>; N]) -> Option<AudioImpairment> {
    found.into_iter().flatten().max_by(|one, other| one.cost_ms.total_cmp(&other.cost_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The diagnosis of a one-minute call from a customer to a carrier.
    fn diagnosis(impair: impl FnOnce(&mut AudioMeasurements)) -> Option<(&'static str, String)> {
        let clean = MediaSideStats { packets: 3000, missed_percent: 0.5, jitter_ms: 4.0, ..MediaSideStats::default() };
        let legs = [PeerRole::Customer, PeerRole::Carrier].map(|role| LegMeasurements { role, stats: clean });
        let mut evidence = AudioMeasurements { legs, duration_ms: 60_000, stalled_ms: 300, interrupted_ms: 0 };
        impair(&mut evidence);
        evidence.diagnose()
    }

    #[track_caller]
    fn check(fault: &str, ending: &str, impair: impl FnOnce(&mut AudioMeasurements)) {
        let found = diagnosis(impair).expect("a fault");
        assert!(found.0 == fault && found.1.ends_with(ending), "{found:?}");
    }

    #[test]
    fn each_impairment_is_located_and_named() {
        assert_eq!(diagnosis(|_| {}), None);
        check("carrier", "no audio arrived from the callee for 30 s.", |it| it.legs[1].stats.silent_ms = 29_800);
        check("customer", "9 % of the audio from the caller was lost or late.", |it| {
            it.legs[0].stats.missed_percent = 9.0
        });
        check("customer", "to the caller was lost.", |it| it.legs[0].stats.downstream_loss_percent = Some(5.0));
        check("carrier", "45 ms of jitter.", |it| it.legs[1].stats.jitter_ms = 45.0);
        check("carrier", "took 700 ms.", |it| it.legs[1].stats.round_trip_ms = Some(700.0));
        check("tandem", "failed to send 10 % of the audio.", |it| it.legs[0].stats.unsent = 300);
        check("tandem", "a node failure interrupted the audio for up to 2.5 s.", |it| it.interrupted_ms = 2500);
    }

    #[test]
    fn ambiguous_signs_are_named_but_neither_blame_a_party_nor_hide_a_fault() {
        check("unconfirmed", "for 50 s, so it was muted or its audio failed.", |it| {
            it.legs[1].stats.muted_seconds = 50
        });
        check("unconfirmed", "does not report reception in its RTCP.", |it| {
            it.legs[1].stats.acknowledges_nothing = true
        });
        check("customer", "or its audio failed.", |it| {
            it.legs[0].stats.missed_percent = 5.0;
            it.legs[1].stats.muted_seconds = 50;
        });
    }

    #[test]
    fn of_several_impairments_only_a_dominant_one_is_blamed() {
        let both = |it: &mut AudioMeasurements| {
            it.legs[0].stats.missed_percent = 5.0;
            it.legs[1].stats.missed_percent = 6.0;
        };
        check("unknown", "from the callee was lost or late.", both);
        check("tandem", "for 3.0 s.", |it| {
            both(it);
            it.stalled_ms = 3000;
        });
        check("carrier", "for 40 s.", |it| {
            both(it);
            it.legs[1].stats.silent_ms = 40_000;
            it.interrupted_ms = 2500;
        });
        check("unknown", "for 9 s.", |it| {
            it.legs[1].role = PeerRole::Unknown;
            it.legs[1].stats.silent_ms = 9000;
        });
    }
}
