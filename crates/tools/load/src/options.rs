//! The options of a run. Plain data; everything is bounded.

use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

use crate::Error;

/// The options of a run. [`Options::new`] provides defaults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Options {
    /// Where the callers send from; their RTP uses the same IP address.
    pub caller_bind: SocketAddr,
    /// Where the callees listen; `None` if they run elsewhere.
    pub callee_bind: Option<SocketAddr>,
    /// The switch under test: every initial INVITE goes there.
    pub target: SocketAddr,
    /// Further ingress nodes of the same switch. Calls are distributed round-robin over `target` and these.
    #[serde(default)]
    pub more_targets: Vec<SocketAddr>,
    /// Calls per second (CPS).
    pub rate: f64,
    /// The most calls to start; `None` leaves only `duration`.
    pub calls: Option<u64>,
    /// How long calls are started for.
    pub duration: Duration,
    /// The call duration, from answer to BYE.
    pub hold: Duration,
    /// The ringing time, from the INVITE to the callee's final response.
    pub ring: Duration,
    /// The limit on concurrent calls. Scheduled calls beyond it are not started and count as held back.
    pub max_in_flight: u64,
    /// Whether calls carry verified RTP. Without it, the SDP advertises unused ports.
    pub audio: bool,
    /// Callers offer SRTP with keys of their own (RFC 4568), and encrypt their audio. Callees do not.
    #[serde(default)]
    pub srtp: bool,
    /// The codec that the callers put first.
    pub codec: Codec,
    /// The callers' numbers, taken in turn.
    pub caller_numbers: NumberRange,
    /// The called numbers, used in turn. The callee derives a call's tone and scenario from its position in this range,
    /// so the last digits must reach it unchanged.
    pub called_numbers: NumberRange,
    /// Credentials for 401 and 407. Without them a challenge is a failure.
    pub credentials: Option<Credentials>,
    /// The shares of the scenarios.
    pub mix: ScenarioMix,
    /// Which side ends answered calls.
    pub hangup: HangupSide,
    /// The time without any response after which a call fails over to the next ingress node (RFC 3263 §4.3); `None`
    /// disables failover.
    #[serde(default)]
    pub failover: Option<Duration>,
    /// Whether a 503 also causes failover to the next ingress node (RFC 3261 §21.5.4).
    #[serde(default)]
    pub retries_503: bool,
    /// Whether to fill [`Report::calls`](crate::Report::calls), which takes memory for every call of the run.
    #[serde(skip)]
    pub logs_calls: bool,
    /// Whether the callers offer `a=sendonly`, so that a relay expects no audio.
    #[serde(skip)]
    pub on_hold: bool,
    /// The initial retransmission interval (T1 of RFC 3261 §17.1.1.1).
    pub t1: Duration,
}

impl Options {
    /// The defaults: 10 CPS for 10 s, calls of 1 s, 50 ms of ringing, no audio.
    #[must_use]
    pub fn new(caller_bind: SocketAddr, callee_bind: Option<SocketAddr>, target: SocketAddr) -> Self {
        Self {
            caller_bind,
            callee_bind,
            target,
            more_targets: Vec::new(),
            rate: 10.0,
            calls: None,
            duration: Duration::from_secs(10),
            hold: Duration::from_secs(1),
            ring: Duration::from_millis(50),
            max_in_flight: 100_000,
            audio: false,
            srtp: false,
            codec: Codec::Pcma,
            caller_numbers: NumberRange { first: "+442071000000".into(), count: 100_000 },
            called_numbers: NumberRange { first: "+447700000000".into(), count: 1_000_000 },
            credentials: None,
            mix: ScenarioMix::default(),
            hangup: HangupSide::Caller,
            failover: None,
            retries_503: false,
            logs_calls: false,
            on_hold: false,
            t1: Duration::from_millis(500),
        }
    }

    /// The target of call number `serial`, with its index in [`crate::Report::targets`].
    #[must_use]
    pub(crate) fn target_of(&self, serial: u64) -> (usize, SocketAddr) {
        let index = (serial % (self.more_targets.len() as u64 + 1)) as usize;
        (index, self.ingress(index))
    }

    /// The ingress node at this index, wrapping around.
    #[must_use]
    pub(crate) fn ingress(&self, index: usize) -> SocketAddr {
        let index = index % (self.more_targets.len() + 1);
        index.checked_sub(1).map_or(self.target, |more| self.more_targets[more])
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if !(self.rate > 0.0 && self.rate <= 1_000_000.0) {
            return Err(Error::Options("rate must be between 0 and 1,000,000 CPS"));
        }
        if self.mix.total() == 0 {
            return Err(Error::Options("the mix of call outcomes needs at least one share above 0"));
        }
        if self.caller_numbers.count == 0 || self.called_numbers.count == 0 {
            return Err(Error::Options("a range of numbers must not be empty"));
        }
        Ok(())
    }
}

/// An RFC 3551 codec with one byte per sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Codec {
    /// A-law, payload type 8.
    Pcma,
    /// µ-law, payload type 0.
    Pcmu,
}

impl Codec {
    /// The static payload type of RFC 3551 §6.
    #[must_use]
    pub fn payload_type(self) -> u8 {
        match self {
            Self::Pcma => 8,
            Self::Pcmu => 0,
        }
    }
}

/// A user name and password for digest authentication.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Credentials {
    /// The digest user name.
    pub username: String,
    /// The password in plain text, which is acceptable for a test tool.
    pub password: String,
}

/// The side that sends the BYE of an answered call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HangupSide {
    /// The side that called.
    Caller,
    /// The side that was called.
    Callee,
}

/// The planned outcome of a call. Both sides derive it from the called number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scenario {
    /// The call rings, is answered, lasts for the configured time and is hung up.
    Answered,
    /// The callee answers 486 at once.
    Busy,
    /// The caller sends CANCEL after half of the ringing time.
    Cancelled,
    /// The callee rings and then gives up with 480.
    NoAnswer,
}

/// The shares of the call outcomes (answered, busy, cancelled, unanswered); only their proportion counts.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ScenarioMix {
    /// Share of [`Scenario::Answered`].
    pub answered: u32,
    /// Share of [`Scenario::Busy`].
    pub busy: u32,
    /// Share of [`Scenario::Cancelled`].
    pub cancelled: u32,
    /// Share of [`Scenario::NoAnswer`].
    pub no_answer: u32,
}

impl Default for ScenarioMix {
    fn default() -> Self {
        Self { answered: 1, busy: 0, cancelled: 0, no_answer: 0 }
    }
}

impl ScenarioMix {
    fn total(self) -> u64 {
        [self.answered, self.busy, self.cancelled, self.no_answer].into_iter().map(u64::from).sum()
    }

    /// The scenario of the call to the number at `index` of the range.
    #[must_use]
    pub fn scenario(self, index: u64) -> Scenario {
        let mut left = index % self.total().max(1);
        let shares =
            [(Scenario::Answered, self.answered), (Scenario::Busy, self.busy), (Scenario::Cancelled, self.cancelled)];
        for (scenario, share) in shares {
            if left < u64::from(share) {
                return scenario;
            }
            left -= u64::from(share);
        }
        if self.total() == 0 { Scenario::Answered } else { Scenario::NoAnswer }
    }
}

/// Consecutive telephone numbers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NumberRange {
    /// The first number, in any form that ends in digits.
    pub first: String,
    /// The size of the range. Numbers wrap around after the last.
    pub count: u64,
}

/// Numbers are compared by their last nine digits, because translations change the leading ones.
const NUMBER_MATCH_SUFFIX_DIGITS: usize = 9;

impl NumberRange {
    /// The number at `index`, wrapping around.
    #[must_use]
    pub fn number(&self, index: u64) -> String {
        let digits = trailing_digits(&self.first, 18);
        let head = &self.first[..self.first.len() - digits.len()];
        let first: u64 = digits.parse().unwrap_or(0);
        format!("{head}{:0width$}", first + index % self.count.max(1), width = digits.len())
    }

    /// The position of `number` in the range, judged by its last digits.
    #[must_use]
    pub fn index(&self, number: &str) -> Option<u64> {
        let own = trailing_digits(&self.first, NUMBER_MATCH_SUFFIX_DIGITS);
        let digits = trailing_digits(number, own.len());
        let modulus = 10_u64.checked_pow(u32::try_from(own.len()).ok()?)?;
        let (first, given): (u64, u64) = (own.parse().ok()?, digits.parse().ok()?);
        let index = (given + modulus - first) % modulus;
        (digits.len() == own.len() && index < self.count).then_some(index)
    }
}

fn trailing_digits(number: &str, most: usize) -> &str {
    let digits = number.bytes().rev().take(most).take_while(u8::is_ascii_digit).count();
    &number[number.len() - digits..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_found_again_behind_a_tech_prefix() {
        let range = NumberRange { first: "+447700900000".into(), count: 500 };
        assert_eq!(range.number(7), "+447700900007");
        assert_eq!(range.number(507), "+447700900007");
        assert_eq!(range.index("9900447700900007"), Some(7));
        assert_eq!(range.index("+447700900500"), None);
        assert_eq!(range.index("anonymous"), None);
    }

    #[test]
    fn the_mix_gives_each_scenario_its_share() {
        let mix = ScenarioMix { answered: 7, busy: 1, cancelled: 1, no_answer: 1 };
        let count = |wanted| (0..100).filter(|&i| mix.scenario(i) == wanted).count();
        assert_eq!(count(Scenario::Answered), 70);
        assert_eq!(count(Scenario::Busy), 10);
        assert_eq!(count(Scenario::Cancelled), 10);
        assert_eq!(count(Scenario::NoAnswer), 10);
    }
}
