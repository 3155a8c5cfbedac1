//! The column `audio_legs`.

use crate::column::Column;
use crate::row::Cdr;
use serde::{Deserialize, Serialize};

/// The audio measurements of a row's two legs.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct CallAudioStats {
    /// Between the caller and the switch.
    pub caller: LegAudioStats,
    /// Between the callee and the switch.
    pub callee: LegAudioStats,
}

/// The audio measurements between one party and the switch.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LegAudioStats {
    /// Packets received from the party.
    pub packets: u64,
    /// Packets from the party that were lost.
    pub lost: u64,
    /// Their mean interarrival jitter in milliseconds (RFC 3550 §6.4.1).
    pub jitter_ms: f64,
    /// The MOS of the worse direction; 0 if it is unknown.
    pub mos: f64,
    /// For how long the party's audio was missing, in milliseconds.
    pub silent_ms: u64,
    /// The number of its RFC 4733 events.
    pub digits: u32,
    /// The loss on the way to the party; `None` without two RTCP reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downstream_loss_percent: Option<f64>,
    /// The jitter in its last RTCP report, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downstream_jitter_ms: Option<f64>,
    /// The round-trip time in milliseconds, if its RTCP shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// The DSCP with which its RTP arrived, if the call used the media engine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dscp: Option<u8>,
}

impl LegAudioStats {
    /// The loss on the way from the party.
    #[must_use]
    pub fn loss_percent(&self) -> f64 {
        self.lost as f64 * 100.0 / self.packets.saturating_add(self.lost).max(1) as f64
    }
}

impl Cdr {
    /// The measurements per leg. A row has them if the switch itself was a party, or if packets arrived and the audio
    /// had a fault.
    #[must_use]
    pub fn audio_legs(&self) -> Option<CallAudioStats> {
        serde_json::from_str(self.get(Column::AudioLegs)).ok()
    }
}
