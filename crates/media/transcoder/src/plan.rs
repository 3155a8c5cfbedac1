//! The engine's configuration: the audio formats and DTMF method negotiated with each party.

use crate::{Codec, Encoding};

/// The configuration of an engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnginePlan {
    /// The index of the audio stream's `m=` line.
    pub stream: u8,
    /// The caller's leg and the callee's.
    pub legs: [NegotiatedLeg; 2],
    /// Nothing has to be converted, so the engine only feeds the tap: see [`crate::Engine::is_passive`].
    pub is_passive: bool,
    /// Whether recording is paused: see [`crate::TapFrame::is_paused`].
    pub is_paused: bool,
    /// The recordings that the pause does not apply to.
    pub unpaused: UnpausedRecordings,
    /// The other calls of the bridge. With any, the engine mixes, and the plan must not be passive.
    pub links: Vec<BridgeLink>,
    /// Whether those calls hear the clips for legs A and B too, as they do the prompts of a menu.
    pub shares_clips: [bool; 2],
    /// The conference room that takes the place of one party.
    pub room: Option<RoomLeg>,
    /// Each party hears itself instead of the other. The mixer paces and numbers that stream anew, so the party's RTCP
    /// reports describe only the way back.
    pub is_echo: bool,
}

/// The leg of a call that is a conference room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoomLeg {
    /// The room's name.
    pub name: String,
    /// The leg, 0 or 1. The participant has the other.
    pub leg: usize,
    /// The room does not hear the participant.
    pub is_muted: bool,
}

/// The exchange of audio with another call of the bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BridgeLink {
    /// The ID of this call.
    pub own_call: u128,
    /// The ID of the other call.
    pub call: u128,
    /// The leg, 0 or 1, in whose channel listeners receive the other call's audio.
    pub leg: usize,
    /// The other call's audio is discarded.
    pub is_listener: bool,
}

/// The recordings that continue while another account has paused its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnpausedRecordings {
    /// The accounts that have not paused.
    pub accounts: Vec<String>,
    /// The trunks of their external recorders.
    pub recorders: Vec<String>,
}

impl UnpausedRecordings {
    /// The recordings that continue through both pauses.
    pub(crate) fn intersection(mut self, other: Self) -> Self {
        self.accounts.retain(|account| other.accounts.contains(account));
        self.recorders.retain(|recorder| other.recorders.contains(recorder));
        self
    }
}

/// What was negotiated with one party.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NegotiatedLeg {
    /// The formats that the party may send, its preferred one first.
    pub formats: Vec<PayloadFormat>,
    /// How audio is encoded for the party; `None` if the engine supports none of its codecs.
    pub encoding: Option<Encoding>,
    /// How digits are sent to the party.
    pub digits: DigitMethod,
    /// Whether DTMF tones in the party's audio are detected and removed.
    pub detects_tones: bool,
}

/// A payload type that a party may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PayloadFormat {
    /// The payload type.
    pub number: u8,
    /// The RTP clock rate in hertz.
    pub clock_hz: u32,
    /// What the packets carry.
    pub content: PayloadContent,
    /// The payload type of the same format on the other leg; `None` if the other party does not accept it.
    pub forward_as: Option<u8>,
}

/// What the packets of a format carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadContent {
    /// Audio that the engine can decode.
    Audio(Codec),
    /// RFC 4733 events.
    Events,
    /// Comfort noise or redundancy, without which a call still works.
    Auxiliary,
    /// Audio in another codec, which can only be forwarded.
    Opaque,
}

/// How digits are sent to a party.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DigitMethod {
    /// As RFC 4733 events.
    Events(TelephoneEventFormat),
    /// In SIP INFO requests.
    Info,
    /// As tones in the audio.
    #[default]
    Tones,
}

/// The `telephone-event` format that a party receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TelephoneEventFormat {
    /// The payload type.
    pub number: u8,
    /// The clock rate of event durations, in hertz.
    pub clock_hz: u32,
}

impl NegotiatedLeg {
    /// Looks up a payload type. Static types are decoded even if they were not negotiated: a transfer target sends its
    /// early media before its answer is applied.
    pub(crate) fn format(&self, number: u8) -> Option<PayloadFormat> {
        self.formats.iter().find(|format| format.number == number).copied().or_else(|| {
            let codec = Codec::STANDARD.into_iter().find(|codec| codec.static_number() == Some(number))?;
            Some(PayloadFormat {
                number,
                clock_hz: codec.clock_hz(),
                content: PayloadContent::Audio(codec),
                forward_as: None,
            })
        })
    }

    /// The RTP clock rate of the party's preferred format.
    pub(crate) fn clock_hz(&self) -> u32 {
        self.formats.first().map_or(8000, |format| format.clock_hz)
    }
}

impl EnginePlan {
    /// Whether the mixer supplies the parties' audio.
    pub(crate) const fn mixes(&self) -> bool {
        self.is_echo || self.room.is_some() || !self.links.is_empty()
    }

    /// An estimate of the engine's CPU time for this plan, in microseconds per second. It counts against the
    /// [`crate::CpuBudget`] until the real use has been measured.
    #[must_use]
    pub fn estimated_load(&self) -> u32 {
        const FORWARDING_CPU_LOAD: u32 = 1_000;
        let coding = |leg: &NegotiatedLeg| match (leg.formats.first(), leg.encoding.map(|encoding| encoding.codec)) {
            (Some(PayloadFormat { forward_as: Some(_), .. }), _) if !self.mixes() => 0,
            (_, None | Some(Codec::Pcma | Codec::Pcmu)) => 0,
            (_, Some(Codec::G722)) => 2_000,
            (_, Some(Codec::G729)) => 5_000,
            (_, Some(Codec::Opus | Codec::Amr(_))) => 10_000,
        };
        FORWARDING_CPU_LOAD * (1 + self.links.len() as u32) + self.legs.iter().map(coding).sum::<u32>()
    }
}
