//! The phases of one traced call on this node, each with its events.
//!
//! Each phase is exported when it ends, since a failed node's data cannot be sent by others. No phone numbers,
//! addresses or SIP user names are stored here, so none can leak.

use super::SpanQueue;
use crate::entry::{GatewayFault, MessageDirection, MoveReason, TakeoverReply};
use call::CallId;
use call::Summary;
use call::effect::MediaSide;
use call::input::MediaStats;
use call::note::{IdentificationMethod, Note, Party};
use call::record::{CdrOperation, CdrRow, EndedBy};
use placement::NodeId;
use primitives::clock::{Instant, Now, Wall};
use sip::Method;
use sip::peek::Peek;
use smallvec::SmallVec;
use std::sync::Arc;

/// Maximum events per phase; further events are only counted.
const MAX_EVENTS: usize = 64;

/// A completed phase of a call, such as routing or an attempt, which is exported as one span.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Phase {
    pub(crate) id: CallId,
    /// Start time in Unix microseconds.
    pub(crate) began_us: u64,
    /// End time in Unix microseconds.
    pub(crate) ended_us: u64,
    pub(crate) what: PhaseKind,
    /// The phase's events, in chronological order.
    pub(crate) events: Vec<TimedEvent>,
    /// Number of events dropped over the limit.
    pub(crate) dropped: u32,
}

/// The kind of phase.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum PhaseKind {
    /// From the INVITE to the first attempt, or to the end where there is none.
    Routing,
    /// From the channel request to the answer or failure.
    Attempt(Leg),
    /// From an answer to the end of that leg.
    Conversation(Leg),
    /// From the call's arrival on this node until it ended or moved.
    Carried { over: bool, figures: Option<Box<MediaStats>> },
    /// The whole call from INVITE to end, exported by the node that ends it.
    Call(Box<CallSummary>),
}

/// An attempt, or the conversation that followed it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Leg {
    /// The attempt number, starting at 1.
    pub(crate) attempt: u32,
    /// The attempt's trunk; empty if it went to a SIP user.
    pub(crate) trunk: Arc<str>,
    /// The final status; 0 for none.
    pub(crate) code: u16,
}

/// A summary of the call's final CDR row, without the parties.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CallSummary {
    pub(crate) ingress: Arc<str>,
    pub(crate) egress: Arc<str>,
    pub(crate) attempt: u32,
    pub(crate) code: u16,
    pub(crate) q850: u16,
    pub(crate) ended_by: EndedBy,
    pub(crate) reason: Arc<str>,
    /// Milliseconds from answer to end; `None` if unanswered.
    pub(crate) duration_ms: Option<u64>,
    pub(crate) pdd_ms: Option<u64>,
    pub(crate) codec: Box<str>,
    pub(crate) mos: f32,
    pub(crate) jitter_ms: f32,
    pub(crate) loss_percent: f32,
    pub(crate) takeovers: u32,
}

/// A timestamped span event.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct TimedEvent {
    /// The time of the event, in Unix microseconds.
    pub(crate) at_us: u64,
    pub(crate) happened: SpanEvent,
}

/// The content of a span event.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum SpanEvent {
    /// A request, or a response to one.
    Message {
        way: MessageDirection,
        method: Method,
        code: Option<u16>,
    },
    /// The caller was identified. The trunk is empty for a SIP user.
    Recognised {
        trunk: Arc<str>,
        by: IdentificationMethod,
    },
    TurnedAway {
        code: u16,
    },
    Planned {
        attempts: u32,
        emergency: bool,
    },
    Calling {
        attempt: u32,
    },
    Gateway {
        trunk: Arc<str>,
        fault: GatewayFault,
    },
    Heard(MediaSide),
    Came {
        from: NodeId,
        why: MoveReason,
    },
    Went {
        to: Option<NodeId>,
    },
    Followed(TakeoverReply),
}

/// An attempt in progress.
struct Attempt {
    /// The attempt number; `None` if another node began the attempt.
    number: Option<u32>,
    began_us: Option<u64>,
    trunk: Arc<str>,
}

/// Collects one call's phases.
pub(crate) struct Phases {
    id: CallId,
    began: Now,
    /// When the INVITE arrived, on whichever node.
    started_us: u64,
    routed: bool,
    /// Attempts in progress. The next can begin before the previous one's CDR row is written.
    attempts: SmallVec<[Attempt; 1]>,
    events: Vec<TimedEvent>,
    dropped: u32,
    figures: Option<Box<MediaStats>>,
    over: bool,
}

impl Phases {
    /// Creates the phases of a call that starts on this node.
    pub(crate) fn new(id: CallId, now: Now) -> Self {
        let (events, started_us) = (Vec::new(), micros(now.wall));
        let (attempts, routed, over) = (SmallVec::new(), false, false);
        Self { id, began: now, started_us, routed, attempts, events, dropped: 0, figures: None, over }
    }

    /// Creates the phases of a taken-over call from its current state.
    pub(crate) fn taken_over(summary: &Summary, now: Now, from: NodeId, why: MoveReason) -> Self {
        let mut phases = Self::new(summary.id, now);
        phases.routed = true;
        phases.started_us = summary.started.map_or(phases.started_us, micros);
        let ringing = || Attempt { number: None, began_us: None, trunk: Arc::clone(&summary.egress_trunk) };
        phases.attempts.extend(summary.answered.is_none().then(ringing));
        phases.happened(now, SpanEvent::Came { from, why });
        phases
    }

    /// Records an event.
    pub(crate) fn happened(&mut self, now: Now, happened: SpanEvent) {
        if self.over {
            return;
        }
        if self.events.len() >= MAX_EVENTS {
            self.dropped = self.dropped.saturating_add(1);
            return;
        }
        self.events.push(TimedEvent { at_us: self.at(now.mono), happened });
    }

    /// Records a request, or a response if `code` is set.
    pub(crate) fn passed(&mut self, now: Now, way: MessageDirection, method: Method, code: Option<u16>) {
        self.happened(now, SpanEvent::Message { way, method, code });
    }

    /// Records a received message.
    pub(crate) fn received(&mut self, now: Now, bytes: &[u8]) {
        let Some(peek) = Peek::of(bytes) else { return };
        let method = peek.method.or_else(|| peek.cseq_method()).unwrap_or(Method::Other);
        self.passed(now, MessageDirection::In, method, peek.code);
    }

    /// Records a decision.
    pub(crate) fn decided(&mut self, queue: &SpanQueue, now: Now, note: &Note) {
        match note {
            Note::Recognised { from, by } => {
                self.happened(now, SpanEvent::Recognised { trunk: trunk_of(from), by: *by });
            }
            Note::TurnedAway { code } => self.happened(now, SpanEvent::TurnedAway { code: *code }),
            Note::Planned { attempts, emergency, .. } => {
                self.happened(now, SpanEvent::Planned { attempts: *attempts, emergency: *emergency });
            }
            Note::Attempt { number, to, .. } => self.attempted(queue, now, *number, trunk_of(to)),
            // Nothing was sent, and the next attempt reuses the number.
            Note::PutOff { attempt } => self.attempts.retain(|begun| begun.number != Some(*attempt)),
            // The text contains numbers and names, which spans do not carry.
            Note::Found { .. } | Note::AudioGap { .. } | Note::AudioFault { .. } => {}
            Note::Calling { attempt, .. } => self.happened(now, SpanEvent::Calling { attempt: *attempt }),
            Note::Stir { .. } | Note::Rule { .. } => {}
        }
    }

    fn attempted(&mut self, queue: &SpanQueue, now: Now, number: u32, trunk: Arc<str>) {
        let now_us = self.at(now.mono);
        self.end_routing(queue, now_us);
        self.attempts.push(Attempt { number: Some(number), began_us: Some(now_us), trunk });
    }

    /// Handles the opening or closing of a CDR row.
    pub(crate) fn recorded(&mut self, queue: &SpanQueue, now: Now, record: &CdrOperation) {
        if self.over {
            return;
        }
        let now_us = self.at(now.mono);
        match record {
            // An attempt answered on another node is exported by that node.
            CdrOperation::Open(row) if row.is_final => self.end_attempt(queue, now_us, row),
            CdrOperation::Open(_) | CdrOperation::End(_) | CdrOperation::Revise(_) => {}
            CdrOperation::Close(row) => {
                if row.answered.is_some() {
                    self.end_conversation(queue, row);
                } else {
                    self.end_attempt(queue, now_us, row);
                }
                if row.is_final {
                    self.end(queue, now_us, row);
                }
            }
        }
    }

    fn end_routing(&mut self, queue: &SpanQueue, now_us: u64) {
        if !std::mem::replace(&mut self.routed, true) {
            self.export(queue, self.started_us, now_us, PhaseKind::Routing);
        }
    }

    /// Ends the row's attempt, if it was in progress on this node.
    fn end_attempt(&mut self, queue: &SpanQueue, now_us: u64, row: &CdrRow) {
        let of_row = |attempt: &Attempt| attempt.number.is_none_or(|number| number == row.attempt);
        if let Some(index) = self.attempts.iter().position(of_row) {
            let Attempt { began_us, trunk, .. } = self.attempts.remove(index);
            let leg = Leg { attempt: row.attempt, trunk, code: row.sip_code };
            self.export(queue, began_us.unwrap_or_else(|| micros(row.started)), now_us, PhaseKind::Attempt(leg));
        }
    }

    /// Ends the abandoned attempts, which have no CDR row.
    fn leave_attempts(&mut self, queue: &SpanQueue, now_us: u64) {
        for Attempt { number, began_us, trunk } in std::mem::take(&mut self.attempts) {
            let leg = Leg { attempt: number.unwrap_or_default(), trunk, code: 0 };
            self.export(queue, began_us.unwrap_or_else(|| micros(self.began.wall)), now_us, PhaseKind::Attempt(leg));
        }
    }

    fn end_conversation(&mut self, queue: &SpanQueue, row: &CdrRow) {
        let leg = Leg { attempt: row.attempt, trunk: Arc::clone(&row.egress_trunk), code: row.sip_code };
        let began_us = row.answered.map_or(self.started_us, micros);
        let events = std::mem::take(&mut self.events);
        self.export(queue, began_us, micros(row.ended), PhaseKind::Conversation(leg));
        self.events = events;
    }

    /// Ends all phases when the call ends.
    fn end(&mut self, queue: &SpanQueue, now_us: u64, row: &CdrRow) {
        self.end_routing(queue, now_us);
        self.leave_attempts(queue, now_us);
        self.end_carried(queue, now_us, true);
        let whole = PhaseKind::Call(Box::new(CallSummary::of(row)));
        self.export(queue, self.started_us, micros(row.ended), whole);
    }

    fn end_carried(&mut self, queue: &SpanQueue, now_us: u64, over: bool) {
        let figures = self.figures.take();
        self.export(queue, micros(self.began.wall), now_us, PhaseKind::Carried { over, figures });
        self.over = true;
    }

    /// Stores the media statistics.
    pub(crate) fn figures(&mut self, stats: &MediaStats) {
        self.figures = Some(Box::new(*stats));
    }

    /// Records that the call moved to another node.
    pub(crate) fn went(&mut self, queue: &SpanQueue, now: Now, to: Option<NodeId>) {
        if !self.over {
            self.happened(now, SpanEvent::Went { to });
            self.end_carried(queue, self.at(now.mono), false);
        }
    }

    /// Handles the call leaving this node. A call that was never routed is not exported. One that has not ended has
    /// moved to another node or is lost.
    pub(crate) fn gone(&mut self, queue: &SpanQueue, now: Instant) {
        if !self.over && self.routed {
            let now_us = self.at(now);
            self.leave_attempts(queue, now_us);
            self.end_carried(queue, now_us, false);
        }
        self.over = true;
    }

    /// Queues a phase for export, with the events since the previous phase.
    fn export(&mut self, queue: &SpanQueue, began_us: u64, ended_us: u64, what: PhaseKind) {
        let (events, dropped) = (std::mem::take(&mut self.events), std::mem::take(&mut self.dropped));
        // The end can precede the start: node clocks differ, and CDR rows have millisecond resolution.
        queue.offer(Phase { id: self.id, began_us, ended_us: ended_us.max(began_us), what, events, dropped });
    }

    fn at(&self, now: Instant) -> u64 {
        let since = u64::try_from(now.since(self.began.mono).as_micros()).unwrap_or(u64::MAX);
        micros(self.began.wall).saturating_add(since)
    }
}

impl CallSummary {
    fn of(row: &CdrRow) -> Self {
        Self {
            ingress: Arc::clone(&row.ingress_trunk),
            egress: Arc::clone(&row.egress_trunk),
            attempt: row.attempt,
            code: row.sip_code,
            q850: row.q850,
            ended_by: row.ended_by,
            reason: row.reason.clone(),
            duration_ms: row.answered.map(|_| row.duration_ms),
            pdd_ms: row.pdd_ms,
            codec: codec(&row.codec).into(),
            mos: row.mos,
            jitter_ms: row.jitter_ms,
            loss_percent: row.loss_percent,
            takeovers: row.takeovers,
        }
    }
}

/// A codec name that is safe to export. Codec names come from the peer, so only plausible ones are kept.
fn codec(name: &str) -> &str {
    let digits = name.bytes().filter(u8::is_ascii_digit).count();
    if name.len() <= 16 && digits <= 4 && name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        name
    } else {
        ""
    }
}

fn trunk_of(party: &Party) -> Arc<str> {
    match party {
        Party::Trunk(trunk) | Party::Registered(trunk) => Arc::clone(trunk),
        Party::Line(_) => Arc::from(""),
    }
}

const fn micros(wall: Wall) -> u64 {
    wall.0.saturating_mul(1_000)
}

#[cfg(test)]
mod tests;
