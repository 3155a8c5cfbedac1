//! The phases of one traced call on this node, each with its events.
//!
//! Each phase is exported when it ends, since a failed node's data cannot be sent by others. No phone numbers,
//! addresses or SIP user names are stored here, so none can leak.

use super::SpanQueue;
use crate::entry::{CallTakeoverReason, GatewayFault, MessageDirection, TakeoverReply};
use call::CallId;
use call::LiveCallSummary;
use call::effect::MediaSide;
use call::input::MediaStats;
use call::note::{IdentificationMethod, SourceOrDestination, TraceNote};
use call::record::{CdrOperation, CdrRow, EndedBy};
use placement::NodeId;
use primitives::clock::{Instant, Now, Wall};
use sip::Method;
use sip::peek::UnparsedMessagePeek;
use smallvec::SmallVec;
use std::sync::Arc;

/// Maximum events per phase; further events are only counted.
const MAX_EVENTS_PER_SPAN: usize = 64;

/// A completed phase of a call, such as routing or an attempt, which is exported as one span.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CompletedCallPhase {
    pub(crate) id: CallId,
    /// Start time in Unix microseconds.
    pub(crate) began_us: u64,
    /// End time in Unix microseconds.
    pub(crate) ended_us: u64,
    pub(crate) what: CallPhaseKind,
    /// The phase's events, in chronological order.
    pub(crate) events: Vec<TimedSpanEvent>,
    /// Number of events dropped over the limit.
    pub(crate) dropped: u32,
}

/// The kind of phase.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum CallPhaseKind {
    /// From the INVITE to the first attempt, or to the end where there is none.
    Routing,
    /// From the channel request to the answer or failure.
    Attempt(LegSpanAttributes),
    /// From an answer to the end of that leg.
    Conversation(LegSpanAttributes),
    /// From the call's arrival on this node until it ended or moved.
    Carried { over: bool, figures: Option<Box<MediaStats>> },
    /// The whole call from INVITE to end, exported by the node that ends it.
    Call(Box<CallSpanAttributes>),
}

/// An attempt, or the conversation that followed it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct LegSpanAttributes {
    /// The attempt number, starting at 1.
    pub(crate) attempt: u32,
    /// The attempt's trunk; empty if it went to a SIP user.
    pub(crate) trunk: Arc<str>,
    /// The final status; 0 for none.
    pub(crate) code: u16,
}

/// A summary of the call's final CDR row, without the parties.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CallSpanAttributes {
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
pub(crate) struct TimedSpanEvent {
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
        why: CallTakeoverReason,
    },
    Went {
        to: Option<NodeId>,
    },
    Followed(TakeoverReply),
}

/// An attempt in progress.
struct OpenAttemptSpan {
    /// The attempt number; `None` if another node began the attempt.
    number: Option<u32>,
    began_us: Option<u64>,
    trunk: Arc<str>,
}

/// Collects one call's phases.
pub(crate) struct CallPhaseRecorder {
    id: CallId,
    began: Now,
    /// When the INVITE arrived, on whichever node.
    started_us: u64,
    routed: bool,
    /// Attempts in progress. The next can begin before the previous one's CDR row is written.
    attempts: SmallVec<[OpenAttemptSpan; 1]>,
    events: Vec<TimedSpanEvent>,
    dropped: u32,
    figures: Option<Box<MediaStats>>,
    over: bool,
}

impl CallPhaseRecorder {
    /// Creates the phases of a call that starts on this node.
    pub(crate) fn new(id: CallId, now: Now) -> Self {
        let (events, started_us) = (Vec::new(), micros(now.wall));
        let (attempts, routed, over) = (SmallVec::new(), false, false);
        Self { id, began: now, started_us, routed, attempts, events, dropped: 0, figures: None, over }
    }

    /// Creates the phases of a taken-over call from its current state.
    pub(crate) fn taken_over(summary: &LiveCallSummary, now: Now, from: NodeId, why: CallTakeoverReason) -> Self {
        let mut phases = Self::new(summary.id, now);
        phases.routed = true;
        phases.started_us = summary.started.map_or(phases.started_us, micros);
        let ringing = || OpenAttemptSpan { number: None, began_us: None, trunk: Arc::clone(&summary.egress_trunk) };
        phases.attempts.extend(summary.answered.is_none().then(ringing));
        phases.happened(now, SpanEvent::Came { from, why });
        phases
    }

    /// Records an event.
    pub(crate) fn happened(&mut self, now: Now, happened: SpanEvent) {
        if self.over {
            return;
        }
        if self.events.len() >= MAX_EVENTS_PER_SPAN {
            self.dropped = self.dropped.saturating_add(1);
            return;
        }
        self.events.push(TimedSpanEvent { at_us: self.at(now.mono), happened });
    }

    /// Records a request, or a response if `code` is set.
    pub(crate) fn passed(&mut self, now: Now, way: MessageDirection, method: Method, code: Option<u16>) {
        self.happened(now, SpanEvent::Message { way, method, code });
    }

    /// Records a received message.
    pub(crate) fn received(&mut self, now: Now, bytes: &[u8]) {
        let Some(peek) = UnparsedMessagePeek::of(bytes) else { return };
        let method = peek.method.or_else(|| peek.cseq_method()).unwrap_or(Method::Other);
        self.passed(now, MessageDirection::In, method, peek.code);
    }

    /// Records a decision.
    pub(crate) fn decided(&mut self, queue: &SpanQueue, now: Now, note: &TraceNote) {
        match note {
            TraceNote::Recognised { from, by } => {
                self.happened(now, SpanEvent::Recognised { trunk: trunk_of(from), by: *by });
            }
            TraceNote::TurnedAway { code } => self.happened(now, SpanEvent::TurnedAway { code: *code }),
            TraceNote::Planned { attempts, emergency, .. } => {
                self.happened(now, SpanEvent::Planned { attempts: *attempts, emergency: *emergency });
            }
            TraceNote::Attempt { number, to, .. } => self.attempted(queue, now, *number, trunk_of(to)),
            // Nothing was sent, and the next attempt reuses the number.
            TraceNote::PutOff { attempt } => self.attempts.retain(|begun| begun.number != Some(*attempt)),
            // The text contains numbers and names, which spans do not carry.
            TraceNote::Found { .. } | TraceNote::AudioGap { .. } | TraceNote::AudioFault { .. } => {}
            TraceNote::Calling { attempt, .. } => self.happened(now, SpanEvent::Calling { attempt: *attempt }),
            TraceNote::Stir { .. } | TraceNote::Rule { .. } => {}
        }
    }

    fn attempted(&mut self, queue: &SpanQueue, now: Now, number: u32, trunk: Arc<str>) {
        let now_us = self.at(now.mono);
        self.end_routing(queue, now_us);
        self.attempts.push(OpenAttemptSpan { number: Some(number), began_us: Some(now_us), trunk });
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
            self.export(queue, self.started_us, now_us, CallPhaseKind::Routing);
        }
    }

    /// Ends the row's attempt, if it was in progress on this node.
    fn end_attempt(&mut self, queue: &SpanQueue, now_us: u64, row: &CdrRow) {
        let of_row = |attempt: &OpenAttemptSpan| attempt.number.is_none_or(|number| number == row.attempt);
        if let Some(index) = self.attempts.iter().position(of_row) {
            let OpenAttemptSpan { began_us, trunk, .. } = self.attempts.remove(index);
            let leg = LegSpanAttributes { attempt: row.attempt, trunk, code: row.sip_code };
            self.export(queue, began_us.unwrap_or_else(|| micros(row.started)), now_us, CallPhaseKind::Attempt(leg));
        }
    }

    /// Ends the abandoned attempts, which have no CDR row.
    fn leave_attempts(&mut self, queue: &SpanQueue, now_us: u64) {
        for OpenAttemptSpan { number, began_us, trunk } in std::mem::take(&mut self.attempts) {
            let leg = LegSpanAttributes { attempt: number.unwrap_or_default(), trunk, code: 0 };
            self.export(
                queue,
                began_us.unwrap_or_else(|| micros(self.began.wall)),
                now_us,
                CallPhaseKind::Attempt(leg),
            );
        }
    }

    fn end_conversation(&mut self, queue: &SpanQueue, row: &CdrRow) {
        let leg = LegSpanAttributes { attempt: row.attempt, trunk: Arc::clone(&row.egress_trunk), code: row.sip_code };
        let began_us = row.answered.map_or(self.started_us, micros);
        let events = std::mem::take(&mut self.events);
        self.export(queue, began_us, micros(row.ended), CallPhaseKind::Conversation(leg));
        self.events = events;
    }

    /// Ends all phases when the call ends.
    fn end(&mut self, queue: &SpanQueue, now_us: u64, row: &CdrRow) {
        self.end_routing(queue, now_us);
        self.leave_attempts(queue, now_us);
        self.end_carried(queue, now_us, true);
        let whole = CallPhaseKind::Call(Box::new(CallSpanAttributes::of(row)));
        self.export(queue, self.started_us, micros(row.ended), whole);
    }

    fn end_carried(&mut self, queue: &SpanQueue, now_us: u64, over: bool) {
        let figures = self.figures.take();
        self.export(queue, micros(self.began.wall), now_us, CallPhaseKind::Carried { over, figures });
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
    fn export(&mut self, queue: &SpanQueue, began_us: u64, ended_us: u64, what: CallPhaseKind) {
        let (events, dropped) = (std::mem::take(&mut self.events), std::mem::take(&mut self.dropped));
        // The end can precede the start: node clocks differ, and CDR rows have millisecond resolution.
        queue.offer(CompletedCallPhase {
            id: self.id,
            began_us,
            ended_us: ended_us.max(began_us),
            what,
            events,
            dropped,
        });
    }

    fn at(&self, now: Instant) -> u64 {
        let since = u64::try_from(now.since(self.began.mono).as_micros()).unwrap_or(u64::MAX);
        micros(self.began.wall).saturating_add(since)
    }
}

impl CallSpanAttributes {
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

fn trunk_of(party: &SourceOrDestination) -> Arc<str> {
    match party {
        SourceOrDestination::Trunk(trunk) | SourceOrDestination::Registered(trunk) => Arc::clone(trunk),
        SourceOrDestination::Line(_) => Arc::from(""),
    }
}

const fn micros(wall: Wall) -> u64 {
    wall.0.saturating_mul(1_000)
}

#[cfg(test)]
mod tests;
