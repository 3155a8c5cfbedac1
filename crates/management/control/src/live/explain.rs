//! Converts this node's SIP trace of a call to the API's format: ladder steps with decision texts, moves, media
//! statistics and, for an ended call, its final CDR.

use ::call::effect::MediaSide;
use ::call::input::MediaStats;
use ::call::note::{IdentificationMethod, SourceOrDestination, TraceNote};
use ::call::record::{CdrRow, EndedBy};
use api::show_time;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use placement::NodeId;
use primitives::clock::Wall;
use std::time::Duration;
use switch::trace::{
    self, CallTakeoverReason, DecodedTrace, Entry, EntryContent, GatewayFault, LegsByCallId, MessageDirection,
    MessageEndpoints, TakeoverReply, Tick, TracedMessage,
};

/// Maximum message bytes per reply, which must fit in one inter-node message.
const MAX_TRACE_BYTES_PER_REPLY: usize = 128 << 10;

/// Renders a call's trace for the API.
pub(super) struct TraceRenderer<'a> {
    /// This node's name.
    pub(super) node: &'a str,
    /// Looks up a node's name.
    pub(super) name: &'a dyn Fn(NodeId) -> String,
    /// Whether to include message text.
    pub(super) messages: bool,
    /// The answered attempt's number, for traces that do not show it.
    pub(super) attempt: u32,
}

/// The rendered trace.
#[derive(Default)]
pub(super) struct RenderedTrace {
    pub(super) steps: Vec<api::TraceStep>,
    pub(super) moves: Vec<api::Move>,
    pub(super) media: Vec<api::MediaSide>,
    pub(super) left_out: u32,
    /// The location of the last audio fault, and its diagnosis.
    pub(super) audio_fault: Option<(String, String)>,
    /// The call's final CDR.
    pub(super) last: Option<CdrRow>,
    /// The last known event is a move to another node.
    pub(super) has_gone: bool,
}

impl TraceRenderer<'_> {
    /// Renders the traces of all the call's stays on this node, in order.
    pub(super) fn render(&self, visits: &[DecodedTrace]) -> RenderedTrace {
        let mut rendered = RenderedTrace::default();
        for visit in visits {
            let rows = visit.entries.iter().filter_map(|(entry, _)| row_of(entry)).map(|row| row.attempt);
            let legs =
                LegsByCallId::of(visit.entries.iter().map(|(entry, _)| entry), rows.min().unwrap_or(self.attempt));
            rendered.left_out += visit.left_out;
            for (entry, hop) in &visit.entries {
                self.entry(&mut rendered, visit, entry, *hop, &legs);
            }
        }
        let mut room = MAX_TRACE_BYTES_PER_REPLY;
        for step in rendered.steps.iter_mut().rev() {
            let size = step.message.as_ref().or(step.message_base64.as_ref()).map_or(0, String::len);
            match room.checked_sub(size) {
                Some(left) => room = left,
                None => (step.message, step.message_base64) = (None, None),
            }
        }
        rendered
    }

    fn entry(
        &self,
        rendered: &mut RenderedTrace,
        visit: &DecodedTrace,
        entry: &Entry,
        hop: Option<MessageEndpoints>,
        legs: &LegsByCallId,
    ) {
        let at = unix_us(visit, entry.at);
        let steps = &mut rendered.steps;
        let mut note = |leg: &str, kind: &str, what: String| steps.push(self.note(at, leg, kind, what));
        match &entry.what {
            EntryContent::Passed(passed) => steps.push(self.message(visit, at, passed, hop, legs)),
            EntryContent::Note(decided) => {
                if let TraceNote::AudioFault { fault, diagnosis } = decided {
                    rendered.audio_fault = Some((fault.to_string(), diagnosis.to_string()));
                }
                let (leg, kind, what) = words(decided);
                steps.push(api::TraceStep { party: name_of(decided), ..self.note(at, &leg, kind, what) });
            }
            EntryContent::Row(_) => {
                let Some(row) = row_of(entry) else { return };
                let (leg, kind, what) = ending(&row);
                // The next attempt starts before this one's CDR is written, but is shown after it.
                let next = steps.last().filter(|step| step.unix_us == at && step.kind.as_deref() == Some("attempt"));
                let place = steps.len() - usize::from(!row.is_final && next.is_some());
                steps.insert(place, self.note(at, &leg, kind, what));
                rendered.last = row.is_final.then_some(row).or(rendered.last.take());
            }
            EntryContent::Gateway { trunk, gateway, fault } => {
                note("", "gateway", format!("gateway {gateway} of {trunk} {}", fault_words(*fault)));
            }
            EntryContent::Heard(side) => {
                note(leg_of(*side), "media", format!("audio from the {} is heard", side_word(*side)))
            }
            EntryContent::Media(stats) => rendered.media.extend(self.media(stats)),
            EntryContent::Came { from, why } => {
                let (from, to) = ((self.name)(*from), self.node.to_owned());
                let (word, why) = match why {
                    CallTakeoverReason::NodeLost => ("node_lost", "is lost"),
                    CallTakeoverReason::Drain => ("drain", "is drained"),
                };
                note("", "moved", format!("taken over from {from}, which {why}"));
                let at = show_time(Wall(at / 1_000));
                rendered.moves.push(api::Move { at, from, to, why: word.to_owned() });
                rendered.has_gone = false;
            }
            EntryContent::Went { to } => {
                let to = to.map_or_else(|| "another node".to_owned(), |to| (self.name)(to));
                note("", "moved", format!("given to {to}: this node is drained"));
                let (at, from) = (show_time(Wall(at / 1_000)), self.node.to_owned());
                rendered.moves.push(api::Move { at, from, to, why: "drain".to_owned() });
                rendered.has_gone = true;
            }
            EntryContent::Followed { remote, reply } => {
                note("", "party", format!("the party at {remote} {}", reply_words(*reply)))
            }
        }
    }

    fn note(&self, unix_us: u64, leg: &str, kind: &str, what: String) -> api::TraceStep {
        api::TraceStep {
            at: show_time(Wall(unix_us / 1_000)),
            unix_us,
            node: self.node.to_owned(),
            leg: leg.to_owned(),
            way: "note".to_owned(),
            what,
            kind: Some(kind.to_owned()),
            ..api::TraceStep::default()
        }
    }

    fn message(
        &self,
        visit: &DecodedTrace,
        unix_us: u64,
        passed: &TracedMessage,
        hop: Option<MessageEndpoints>,
        legs: &LegsByCallId,
    ) -> api::TraceStep {
        let step = message_step(self.node, unix_us, passed.way, hop, &passed.bytes);
        api::TraceStep {
            leg: legs.leg(&passed.bytes).to_owned(),
            repeats: u32::from(passed.repeats),
            last_unix_us: (passed.repeats > 0).then(|| self::unix_us(visit, passed.last)),
            repeat_unix_us: passed.repeat_times.iter().map(|time| self::unix_us(visit, *time)).collect(),
            length: passed.length,
            message: step.message.clone().filter(|_| self.messages),
            message_base64: step.message_base64.clone().filter(|_| self.messages),
            ..step
        }
    }

    fn media(&self, stats: &MediaStats) -> [api::MediaSide; 2] {
        [MediaSide::A, MediaSide::B].map(|side| {
            let leg = stats.side_stats(side);
            api::MediaSide {
                node: self.node.to_owned(),
                side: side_word(side).to_owned(),
                packets: leg.packets,
                lost: leg.lost,
                jitter_ms: rounded(leg.jitter_ms),
                mos: rounded(stats.mos_including_gaps(side)),
                payload_type: leg.payload_type,
                silent_ms: leg.silent_ms.into(),
                downstream_loss_percent: leg.downstream_loss_percent.map(rounded),
                round_trip_ms: leg.round_trip_ms.map(rounded),
                dscp: leg.dscp,
            }
        })
    }
}

/// One transmission of a message that `node` has recorded, with its text.
pub(super) fn message_step(
    node: &str,
    unix_us: u64,
    direction: MessageDirection,
    hop: Option<MessageEndpoints>,
    bytes: &[u8],
) -> api::TraceStep {
    let (message, message_base64) = match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64_STANDARD.encode(bytes))),
    };
    let way = match direction {
        MessageDirection::In => "in",
        MessageDirection::Out => "out",
        MessageDirection::Unsent => "unsent",
    };
    let peek = sip::peek::UnparsedMessagePeek::of(bytes);
    let method = peek.and_then(|peek| peek.method.or_else(|| peek.cseq_method()));
    api::TraceStep {
        at: show_time(Wall(unix_us / 1_000)),
        unix_us,
        node: node.to_owned(),
        way: way.to_owned(),
        what: what(bytes),
        method: method.map(|method| method.token().to_owned()).filter(|token| !token.is_empty()),
        transport: hop.map(|hop| hop.transport.param().to_owned()),
        local: hop.map(|hop| hop.local.to_string()),
        remote: hop.map(|hop| hop.remote.to_string()),
        sdp: has_sdp(bytes),
        length: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
        message,
        message_base64,
        ..api::TraceStep::default()
    }
}

fn unix_us(visit: &DecodedTrace, at: Tick) -> u64 {
    let since = u64::try_from(at.span().as_micros()).unwrap_or(u64::MAX);
    visit.began.wall.0.saturating_mul(1_000).saturating_add(since)
}

/// Rounds to two decimal places.
fn rounded(figure: f32) -> f64 {
    (f64::from(figure) * 100.0).round() / 100.0
}

/// A request's method, or a response's status code and reason.
fn what(message: &[u8]) -> String {
    let line = message.split(|b| matches!(b, b'\r' | b'\n')).find(|line| !line.is_empty()).unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    match line.strip_prefix("SIP/2.0 ") {
        Some(status) => status.trim_end().to_owned(),
        None => line.split(' ').next().unwrap_or_default().to_owned(),
    }
}

/// Whether the message has SDP, alone or in a multipart body.
fn has_sdp(message: &[u8]) -> bool {
    let body = message.windows(4).position(|end| end == b"\r\n\r\n").map_or(&[][..], |end| &message[end + 4..]);
    body.starts_with(b"v=0") || body.windows(5).any(|line| line == b"\nv=0\r")
}

fn row_of(entry: &Entry) -> Option<CdrRow> {
    if let EntryContent::Row(written) = &entry.what { trace::row(written) } else { None }
}

fn leg_of(side: MediaSide) -> &'static str {
    match side {
        MediaSide::A => "a",
        MediaSide::B => "b",
    }
}

fn side_word(side: MediaSide) -> &'static str {
    match side {
        MediaSide::A => "caller",
        MediaSide::B => "callee",
    }
}

fn gap_words(party: &str, seconds: u32, has_ended: bool) -> String {
    match (has_ended, seconds) {
        (false, _) => format!("no audio from the {party} for {seconds} s"),
        (true, 0) => format!("the {party} was muted or suppressing silence"),
        (true, _) => format!("a gap of {seconds} s in the audio from the {party} has ended"),
    }
}

fn party(party: &SourceOrDestination) -> String {
    match party {
        SourceOrDestination::Trunk(name) => format!("trunk {name}"),
        SourceOrDestination::Registered(name) => format!("trunk {name}, where it is registered"),
        SourceOrDestination::Line(name) => format!("line {name}"),
    }
}

/// The trunk or SIP user that a decision is about.
fn name_of(note: &TraceNote) -> Option<String> {
    match note {
        TraceNote::Recognised { from: party, .. } | TraceNote::Attempt { to: party, .. } => Some(match party {
            SourceOrDestination::Trunk(name)
            | SourceOrDestination::Registered(name)
            | SourceOrDestination::Line(name) => name.to_string(),
        }),
        TraceNote::Stir { .. }
        | TraceNote::Rule { .. }
        | TraceNote::Found { .. }
        | TraceNote::AudioGap { .. }
        | TraceNote::AudioFault { .. }
        | TraceNote::TurnedAway { .. }
        | TraceNote::Planned { .. }
        | TraceNote::PutOff { .. }
        | TraceNote::Calling { .. } => None,
    }
}

/// Describes a call's decision for the SIP trace: the leg, the kind of decision and its text.
fn words(note: &TraceNote) -> (String, &'static str, String) {
    match note {
        TraceNote::Recognised { from, by } => {
            let by = match by {
                IdentificationMethod::Address => "by its address",
                IdentificationMethod::TechPrefix => "by its address and tech prefix",
                IdentificationMethod::Digest => "by its digest",
                IdentificationMethod::Certificate => "by its certificate",
                IdentificationMethod::Api => "by an API request",
            };
            ("a".to_owned(), "source", format!("from {}, known {by}", party(from)))
        }
        TraceNote::TurnedAway { code: 401 } => {
            ("a".to_owned(), "source", "challenged for digest credentials".to_owned())
        }
        TraceNote::TurnedAway { code: 0 } => ("a".to_owned(), "source", "unknown source, not answered".to_owned()),
        TraceNote::TurnedAway { code } => ("a".to_owned(), "source", format!("unknown source or not allowed: {code}")),
        TraceNote::Planned { attempts, lrn, emergency } => {
            let mut text = format!("{attempts} {} planned", if *attempts == 1 { "attempt is" } else { "attempts are" });
            if !lrn.is_empty() {
                text.push_str(&format!(", ported to {lrn}"));
            }
            if *emergency {
                text.push_str(", as an emergency call");
            }
            (String::new(), "plan", text)
        }
        TraceNote::Attempt { number, to, plan, prefix, forwarded_by } => {
            let mut text = format!("attempt {number}: {}", party(to));
            match plan {
                Some(plan) if prefix.is_empty() => text.push_str(&format!(", default of plan {plan}")),
                Some(plan) => text.push_str(&format!(", prefix {prefix} of plan {plan}")),
                None => {}
            }
            if !forwarded_by.is_empty() {
                text.push_str(&format!(", by number {forwarded_by}"));
            }
            (format!("b{number}"), "attempt", text)
        }
        TraceNote::Stir { attempt, text } => {
            (attempt.map_or_else(|| "a".to_owned(), |attempt| format!("b{attempt}")), "stir", text.to_string())
        }
        TraceNote::Rule { attempt, trunk, rule, what } => {
            let leg = if *attempt == 0 { "a".to_owned() } else { format!("b{attempt}") };
            (leg, "rule", crate::routes::invite_preview::rule_text(*attempt, trunk, *rule, what))
        }
        TraceNote::AudioGap { is_caller, gap_ms, has_ended } => {
            let side = if *is_caller { MediaSide::A } else { MediaSide::B };
            (leg_of(side).to_owned(), "media", gap_words(side_word(side), gap_ms / 1_000, *has_ended))
        }
        TraceNote::AudioFault { diagnosis, .. } => (String::new(), "media", diagnosis.to_string()),
        TraceNote::Found { what } => (String::new(), "plan", what.to_string()),
        TraceNote::PutOff { attempt } => {
            let text = "currently unavailable; the others are tried first".to_owned();
            (format!("b{attempt}"), "attempt", text)
        }
        TraceNote::Calling { attempt, gateway } => {
            let text =
                gateway.as_ref().map_or_else(|| "at its contact".to_owned(), |gateway| format!("gateway {gateway}"));
            (format!("b{attempt}"), "gateway", text)
        }
    }
}

/// Describes the end of an attempt or of the call for the SIP trace: the leg, the kind of entry and its text.
fn ending(row: &CdrRow) -> (String, &'static str, String) {
    let why = if row.reason.is_empty() { String::new() } else { format!(": {}", row.reason) };
    let q850 = if row.q850 == 0 { String::new() } else { format!(" (Q.850 {})", row.q850) };
    if !row.is_final {
        let text = format!("attempt {} ended with {}{why}{q850}", row.attempt, row.sip_code);
        return (format!("b{}", row.attempt), "failed", text);
    }
    let by = ended_by(row.ended_by);
    let code = if row.answered.is_some() { String::new() } else { format!(" with {}", row.sip_code) };
    (String::new(), "ended", format!("ended by the {by}{code}{why}{q850}"))
}

pub(super) const fn ended_by(by: EndedBy) -> &'static str {
    match by {
        EndedBy::Caller => "caller",
        EndedBy::Callee => "callee",
        EndedBy::Switch => "switch",
    }
}

fn fault_words(fault: GatewayFault) -> String {
    match fault {
        GatewayFault::Unavailable(Some(seconds)) => format!("is unavailable for {seconds} s"),
        GatewayFault::Unavailable(None) => "is unavailable".to_owned(),
        GatewayFault::Silent => "says nothing".to_owned(),
        GatewayFault::Unreachable => "cannot be reached".to_owned(),
        GatewayFault::Tls(fault) => format!("cannot be reached: {}", fault.reason()),
    }
}

const fn reply_words(reply: TakeoverReply) -> &'static str {
    match reply {
        TakeoverReply::Follows => "follows",
        TakeoverReply::Busy => "cannot move to this node yet",
        TakeoverReply::Silent => "says nothing",
        TakeoverReply::Refuses => "no longer knows the call, or refuses to move",
    }
}

pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// An ended call, built from its final CDR.
pub(super) fn ended(row: &CdrRow) -> api::Call {
    api::Call {
        id: row.call.to_string(),
        state: "ended".to_owned(),
        ingress_trunk: row.ingress_trunk.to_string(),
        egress_trunk: row.egress_trunk.to_string(),
        ingress_account: non_empty(&row.ingress_account),
        egress_account: non_empty(&row.egress_account),
        // The row's `caller_out` is not used: it also holds a withheld number.
        called_out: non_empty(&row.called_out),
        caller: row.caller_in.to_string(),
        called: row.called_in.to_string(),
        started: Some(show_time(row.started)),
        answered: row.answered.map(show_time),
        seconds: Duration::from_millis(row.duration_ms).as_secs(),
        codec: row.codec.to_string(),
        attempts: row.attempt,
        ended: Some(show_time(row.ended)),
        sip_code: Some(row.sip_code),
        q850: Some(row.q850),
        ended_by: Some(ended_by(row.ended_by).to_owned()),
        reason: Some(row.reason.to_string()),
        ..api::Call::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn decisions_are_rendered_as_text() {
        let attempt = |plan: Option<&str>, prefix: &str, by: &str| TraceNote::Attempt {
            number: 2,
            to: SourceOrDestination::Trunk(Arc::from("beta")),
            plan: plan.map(Arc::from),
            prefix: prefix.into(),
            forwarded_by: by.into(),
        };
        let message = |note: TraceNote| words(&note).2;
        assert_eq!(message(attempt(Some("retail"), "44", "")), "attempt 2: trunk beta, prefix 44 of plan retail");
        assert_eq!(message(attempt(Some("retail"), "", "")), "attempt 2: trunk beta, default of plan retail");
        assert_eq!(message(attempt(None, "", "+4420")), "attempt 2: trunk beta, by number +4420");
        let from = SourceOrDestination::Line(Arc::from("alice"));
        assert_eq!(
            message(TraceNote::Recognised { from, by: IdentificationMethod::Digest }),
            "from line alice, known by its digest"
        );
        assert_eq!(what(b"SIP/2.0 503 Service Unavailable\r\n"), "503 Service Unavailable");
        assert_eq!(what(b"INVITE sip:+44@h SIP/2.0\r\n"), "INVITE", "no number stands in it");
    }

    #[test]
    fn sdp_is_detected_in_plain_and_multipart_bodies() {
        assert!(has_sdp(b"ACK sip:h SIP/2.0\r\n\r\nv=0\r\no=-"));
        assert!(has_sdp(b"ACK sip:h SIP/2.0\r\n\r\n--x\r\nContent-Type: application/sdp\r\n\r\nv=0\r\no=-"));
        assert!(!has_sdp(b"ACK sip:h SIP/2.0\r\nX: v=0\r\n\r\n") && !has_sdp(b"ACK"));
    }
}
