//! The results of a run, as data and as text.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use crate::histogram::Quantiles;

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// Seconds from the first call to the last end.
    pub elapsed_seconds: f64,
    /// Calls started.
    pub offered: u64,
    /// Scheduled calls that were not started because of the concurrency limit.
    pub held_back: u64,
    /// Calls answered.
    pub answered: u64,
    /// Answered calls that ended as planned.
    pub completed: u64,
    /// Refused with 486, as planned.
    pub busy: u64,
    /// Ended by CANCEL, as planned.
    pub cancelled: u64,
    /// Refused after ringing, as planned.
    pub not_answered: u64,
    /// Calls that did not end as planned.
    pub failed: u64,
    /// Failed calls by reason: a SIP status code, or a description if there is none.
    pub failures: BTreeMap<String, u64>,
    /// Calls still open when the run gave up waiting.
    pub still_open: u64,
    /// Requests and responses that we retransmitted (timers A, E, G of RFC 3261 §17 and 2xx of §13.3.1.4).
    pub retransmissions_sent: u64,
    /// Retransmitted requests and responses that we received.
    pub retransmissions_seen: u64,
    /// Calls that failed over to another ingress node because the first did not respond.
    #[serde(default)]
    pub failed_over: u64,
    /// Answered calls that the switch continued from another address.
    #[serde(default)]
    pub moved: u64,
    /// Calls that were answered from a different address than the one they were sent to.
    #[serde(default)]
    pub rescued: u64,
    /// Additional answers from a skipped ingress node or another fork. Each was ended at once.
    #[serde(default)]
    pub dismissed: u64,
    /// In-dialog requests from an address that the call had moved away from, which means that its previous owner is
    /// still sending.
    #[serde(default)]
    pub stale: u64,
    /// Failed calls that had rung but were not answered.
    #[serde(default)]
    pub failed_ringing: u64,
    /// Failed calls that had been answered.
    #[serde(default)]
    pub failed_answered: u64,
    /// Of the calls that failed before ringing, the start times of the first and the last, in milliseconds since the
    /// run began.
    #[serde(default)]
    pub failed_between_ms: Option<(u64, u64)>,
    /// Datagrams that were not SIP or belonged to no call.
    pub stray: u64,
    /// The most calls open at once.
    pub max_in_flight: u64,
    /// The call setup time from INVITE to 200, in microseconds, ringing included.
    pub setup_us: Quantiles,
    /// The post-dial delay from INVITE to the first 18x, in microseconds.
    pub post_dial_delay_us: Quantiles,
    /// The calls per ingress node.
    #[serde(default)]
    pub targets: Vec<IngressNodeReport>,
    /// The callees' results, if they ran here.
    pub callee: CalleeReport,
    /// The audio results, if audio was on.
    pub audio: Option<AudioReport>,
    /// The callers' and callees' calls by Call-ID, with [`Options::logs_calls`](crate::Options::logs_calls).
    #[serde(skip)]
    pub calls: BTreeMap<String, CallLog>,
}

/// What one party saw of one call.
#[derive(Clone, Debug, Default)]
pub struct CallLog {
    /// Whether the party is the caller.
    pub is_caller: bool,
    /// The dialogs in which the caller got a 2xx: more than one if several ingress nodes connected the call.
    pub answers: usize,
    /// What went wrong.
    pub problems: Vec<String>,
    /// One line per received message.
    pub received: Vec<String>,
}

/// The calls placed at one ingress node of the switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IngressNodeReport {
    /// The ingress node's address.
    pub target: SocketAddr,
    /// Calls started.
    pub offered: u64,
    /// Calls answered.
    pub answered: u64,
    /// Calls that did not end as planned.
    pub failed: u64,
}

/// The callees' results.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CalleeReport {
    /// Initial INVITEs.
    pub offered: u64,
    /// Answered with 200 and acknowledged.
    pub answered: u64,
    /// Answered calls that ended with a BYE.
    pub completed: u64,
    /// Answered calls that the switch continued from another address.
    #[serde(default)]
    pub moved: u64,
    /// What went wrong, by reason.
    pub failures: BTreeMap<String, u64>,
}

/// The results of audio verification, over all legs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AudioReport {
    /// Legs that were started.
    pub legs: u64,
    /// Started legs that never received a packet.
    pub silent_legs: u64,
    /// RTP packets sent.
    pub packets_sent: u64,
    /// RTP packets received and accepted as RTP.
    pub packets_received: u64,
    /// Gaps in the sequence numbers between the first and the last packet of a leg.
    pub packets_lost: u64,
    /// Duplicate packets.
    pub packets_repeated: u64,
    /// Packets that arrived out of order.
    pub packets_late: u64,
    /// Datagrams that were not RTP of the negotiated codec.
    pub packets_foreign: u64,
    /// Packets that arrived before the far end's SDP. Audio may overtake the 200.
    pub packets_early: u64,
    /// Packets with at least one wrong sample.
    pub bad_packets: u64,
    /// Samples that differ from what the far end sent.
    pub bad_samples: u64,
    /// Changes of SSRC in the middle of a leg.
    pub source_changes: u64,
    /// Quantiles of each leg's longest gap, in milliseconds.
    pub longest_gap_ms: Quantiles,
    /// Like `longest_gap_ms`, for legs that the switch continued from another address.
    #[serde(default)]
    pub moved_gap_ms: Quantiles,
    /// Lost packets of legs that the switch continued from another address.
    #[serde(default)]
    pub moved_lost: u64,
    /// The longest stall of the generator's own thread, in milliseconds. Gaps up to this length may be its own fault.
    pub own_pause_ms: u64,
    /// Packets that the kernel refused to send.
    pub send_errors: u64,
}

impl AudioReport {
    /// Whether every leg received its own tone and nothing else.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.silent_legs + self.bad_samples + self.packets_foreign + self.packets_lost == 0
    }
}

impl Report {
    /// Whether every call went as planned, without any retransmission.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.failed + self.still_open + self.held_back == 0
            && self.retransmissions_sent + self.retransmissions_seen == 0
            && self.callee.failures.is_empty()
            && self.audio.as_ref().is_none_or(AudioReport::is_clean)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.offered > 0 {
            self.callers(f)?;
        }
        let callee = &self.callee;
        if callee.offered > 0 {
            let (offered, answered, completed) = (callee.offered, callee.answered, callee.completed);
            writeln!(f, "callees     {offered} called, {answered} answered, {completed} completed")?;
        }
        reasons(f, "callees saw", &callee.failures)?;
        if self.held_back + self.still_open + self.stray > 0 {
            let (held, open, stray) = (self.held_back, self.still_open, self.stray);
            writeln!(f, "other       {held} held back, {open} still open, {stray} stray datagrams")?;
        }
        if self.failed_over + self.moved + callee.moved > 0 {
            let (over, callers, callees) = (self.failed_over, self.moved, callee.moved);
            let late = self.dismissed;
            writeln!(
                f,
                "moved       {callers} callers and {callees} callees; {over} calls were retried at another node, {late} of them answered at both"
            )?;
        }
        writeln!(
            f,
            "retransmits {} sent, {} seen; at most {} calls at once",
            self.retransmissions_sent, self.retransmissions_seen, self.max_in_flight
        )?;
        self.audio.as_ref().map_or(Ok(()), |audio| audio.fmt(f))
    }
}

impl Report {
    fn callers(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "calls       {} offered in {:.1} s ({:.0}/s), {} answered, {} completed, {} failed",
            self.offered,
            self.elapsed_seconds,
            self.offered as f64 / self.elapsed_seconds.max(0.001),
            self.answered,
            self.completed,
            self.failed
        )?;
        if self.busy + self.cancelled + self.not_answered > 0 {
            writeln!(
                f,
                "as planned  {} busy, {} cancelled, {} not answered",
                self.busy, self.cancelled, self.not_answered
            )?;
        }
        for IngressNodeReport { target, offered, answered, failed } in
            self.targets.iter().filter(|_| self.targets.len() > 1)
        {
            writeln!(f, "placed at   {target}: {offered} offered, {answered} answered, {failed} failed")?;
        }
        reasons(f, "failed by", &self.failures)?;
        milliseconds(f, "answer in  ", &self.setup_us)?;
        milliseconds(f, "ringing in ", &self.post_dial_delay_us)
    }
}

impl fmt::Display for AudioReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "audio       {} legs ({} silent), {} packets sent, {} received, {} lost, {} late, {} repeated, {} foreign",
            self.legs,
            self.silent_legs,
            self.packets_sent,
            self.packets_received,
            self.packets_lost,
            self.packets_late,
            self.packets_repeated,
            self.packets_foreign
        )?;
        if self.moved_gap_ms.max > 0 {
            let gap = &self.moved_gap_ms;
            writeln!(f, "pauses      of moved legs: p50 {} ms, p99 {} ms, at most {} ms", gap.p50, gap.p99, gap.max)?;
        }
        writeln!(
            f,
            "tones       {} wrong samples in {} packets; longest pause {} ms (median of legs {} ms, our own {} ms)",
            self.bad_samples, self.bad_packets, self.longest_gap_ms.max, self.longest_gap_ms.p50, self.own_pause_ms
        )
    }
}

fn reasons(f: &mut fmt::Formatter<'_>, title: &str, reasons: &BTreeMap<String, u64>) -> fmt::Result {
    if reasons.is_empty() {
        return Ok(());
    }
    let list: Vec<String> = reasons.iter().map(|(reason, count)| format!("{count} × {reason}")).collect();
    writeln!(f, "{title:<11} {}", list.join(", "))
}

fn milliseconds(f: &mut fmt::Formatter<'_>, title: &str, q: &Quantiles) -> fmt::Result {
    let ms = |us: u64| us as f64 / 1000.0;
    writeln!(f, "{title} p50 {:.1} ms, p99 {:.1} ms, at most {:.1} ms", ms(q.p50), ms(q.p99), ms(q.max))
}
