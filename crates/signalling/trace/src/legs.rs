//! Assigns messages to call legs by Call-ID and our own tags. This is done when a trace is read, to keep writing cheap.

use crate::entry::{Entry, EntryContent, MessageDirection};
use call::CallId;
use call::note::TraceNote;
use sip::Method;
use sip::peek::UnparsedMessagePeek;
use std::collections::HashMap;

/// The leg of each Call-ID.
pub struct LegsByCallId {
    by_call_id: HashMap<Vec<u8>, String>,
}

impl LegsByCallId {
    /// Builds the map from a trace. `attempt` is the attempt number for a taken-over call, whose trace does not show
    /// it.
    #[must_use]
    pub fn of<'e>(entries: impl IntoIterator<Item = &'e Entry>, attempt: u32) -> Self {
        let (mut by_call_id, mut attempt) = (HashMap::new(), attempt);
        for entry in entries {
            match &entry.what {
                EntryContent::Note(TraceNote::Calling { attempt: number, .. }) => attempt = *number,
                EntryContent::Passed(passed) => {
                    let Some(peek) = UnparsedMessagePeek::of(&passed.bytes) else { continue };
                    if let Some(leg) = leg(&peek, passed.way, attempt) {
                        by_call_id.entry(peek.call_id().to_vec()).or_insert(leg);
                    }
                }
                EntryContent::Note(_)
                | EntryContent::Row(_)
                | EntryContent::Gateway { .. }
                | EntryContent::Heard(_)
                | EntryContent::Media(_)
                | EntryContent::Came { .. }
                | EntryContent::Went { .. }
                | EntryContent::Followed { .. } => {}
            }
        }
        Self { by_call_id }
    }

    /// The label of a message's call leg: `a` for the caller's leg, `b1`, `b2` … for the attempts, and `?` if unknown.
    #[must_use]
    pub fn leg(&self, message: &[u8]) -> &str {
        let call_id = UnparsedMessagePeek::of(message).map(|peek| peek.call_id().to_vec());
        call_id.and_then(|id| self.by_call_id.get(&id)).map_or("?", String::as_str)
    }
}

/// The leg that a message implies for its Call-ID.
fn leg(peek: &UnparsedMessagePeek<'_>, way: MessageDirection, attempt: u32) -> Option<String> {
    let (is_request, is_in) = (peek.method.is_some(), way == MessageDirection::In);
    if peek.method == Some(Method::Invite) && peek.to_tag().is_empty() {
        return Some(if is_in { "a".to_owned() } else { format!("b{}", attempt.max(1)) });
    }
    // Our tag is in From of our requests, and in To of our responses.
    let ours = if is_request == is_in { peek.to_tag() } else { peek.from_tag() };
    CallId::in_tag(ours)?;
    let side = ours.iter().position(|b| *b == b'-').and_then(|dash| ours.get(dash + 1))?;
    match side {
        b'a' => Some("a".to_owned()),
        b'b' => Some(format!("b{}", attempt.max(1))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Tick, TracedMessage};
    use bytes::Bytes;

    fn passed(way: MessageDirection, start: &str, call_id: &str, from_tag: &str, to_tag: &str) -> Entry {
        let to = if to_tag.is_empty() { String::new() } else { format!(";tag={to_tag}") };
        let text = format!(
            "{start}\r\nFrom: <sip:a@h>;tag={from_tag}\r\nTo: <sip:b@h>{to}\r\nCall-ID: {call_id}\r\nCSeq: 1 X\r\n\r\n"
        );
        let bytes = Bytes::from(text);
        let passed = TracedMessage {
            way,
            hop: 0,
            repeats: 0,
            last: Tick::default(),
            repeat_times: Vec::new(),
            length: 0,
            bytes,
        };
        Entry { at: Tick::default(), what: EntryContent::Passed(passed) }
    }

    fn calling(attempt: u32) -> Entry {
        Entry { at: Tick::default(), what: EntryContent::Note(TraceNote::Calling { attempt, gateway: None }) }
    }

    fn legs(entries: &[Entry], attempt: u32) -> Vec<String> {
        let legs = LegsByCallId::of(entries, attempt);
        let message = |entry: &Entry| {
            if let EntryContent::Passed(passed) = &entry.what { Some(legs.leg(&passed.bytes).to_owned()) } else { None }
        };
        entries.iter().filter_map(message).collect()
    }

    #[test]
    fn each_attempt_is_a_leg_and_untagged_messages_match_by_call_id() {
        let entries = [
            passed(MessageDirection::In, "INVITE sip:b@h SIP/2.0", "caller", "x", ""),
            passed(MessageDirection::Out, "SIP/2.0 100 Trying", "caller", "x", ""),
            calling(1),
            passed(MessageDirection::Out, "INVITE sip:b@h SIP/2.0", "one", "1.1.1-b7", ""),
            passed(MessageDirection::In, "SIP/2.0 503 No", "one", "1.1.1-b7", "y"),
            calling(3),
            passed(MessageDirection::Out, "INVITE sip:b@h SIP/2.0", "three", "1.1.1-b8", ""),
            passed(MessageDirection::Out, "ACK sip:b@h SIP/2.0", "one", "1.1.1-b7", "y"),
            passed(MessageDirection::In, "SIP/2.0 200 OK", "three", "1.1.1-b8", "z"),
            passed(MessageDirection::Out, "SIP/2.0 200 OK", "caller", "x", "1.1.1-a6"),
            passed(MessageDirection::In, "OPTIONS sip:h SIP/2.0", "stray", "x", ""),
        ];
        assert_eq!(legs(&entries, 0), ["a", "a", "b1", "b1", "b3", "b1", "b3", "a", "?"]);
    }

    #[test]
    fn a_call_that_came_from_another_node_has_its_legs_by_our_tags() {
        let entries = [
            passed(MessageDirection::Out, "INVITE sip:a@h SIP/2.0", "caller", "1.1.1-a6", "x"),
            passed(MessageDirection::Out, "INVITE sip:b@h SIP/2.0", "two", "1.1.1-b8", "z"),
            passed(MessageDirection::In, "BYE sip:h SIP/2.0", "two", "z", "1.1.1-b8"),
        ];
        assert_eq!(legs(&entries, 2), ["a", "b2", "b2"]);
    }
}
