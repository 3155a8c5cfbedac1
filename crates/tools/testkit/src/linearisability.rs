//! A linearisability check for one register: Wing and Gong's search with memoisation (Lowe). A write with no known end
//! is considered only directly before a read that observes it, which keeps the search tractable with many such writes.

use std::collections::HashSet;

/// An operation on the register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinearisabilityOp {
    /// Wrote this value.
    Write(u64),
    /// Read this value.
    Read(u64),
}

/// An operation with its start and end in the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinearisabilityEvent {
    /// The operation.
    pub op: LinearisabilityOp,
    /// When it was begun.
    pub began: u64,
    /// When it was answered. A write without an answer may have been made at any time since, or never.
    pub ended: Option<u64>,
}

/// The longest history that can be searched.
pub const MAX_LINEARISABILITY_EVENTS: usize = 128;

/// Whether the history is linearisable for a register that starts at 0.
///
/// # Panics
/// Panics if the history is longer than [`MAX_LINEARISABILITY_EVENTS`].
#[must_use]
pub fn is_linear(events: &[LinearisabilityEvent]) -> bool {
    assert!(events.len() <= MAX_LINEARISABILITY_EVENTS, "one bit each");
    let ended = events.iter().enumerate().filter(|(_, event)| event.ended.is_some());
    let must: u128 = ended.fold(0, |all, (at, _)| all | 1 << at);
    let (mut seen, mut open) = (HashSet::new(), vec![(0_u128, 0_u64)]);
    while let Some((done, value)) = open.pop() {
        if done & must == must {
            return true;
        }
        if !seen.insert((done, value)) {
            continue;
        }
        let left = || events.iter().enumerate().filter(|(at, _)| done & (1 << at) == 0);
        let first_end = left().filter_map(|(_, event)| event.ended).min();
        let next = || left().filter(|(_, event)| first_end.is_none_or(|end| event.began <= end));
        for (at, event) in next() {
            match event.op {
                LinearisabilityOp::Write(new) if event.ended.is_some() => open.push((done | 1 << at, new)),
                LinearisabilityOp::Read(read) if read == value => open.push((done | 1 << at, value)),
                LinearisabilityOp::Read(read) => {
                    let shown = |(_, other): &(usize, &LinearisabilityEvent)| {
                        other.ended.is_none() && other.op == LinearisabilityOp::Write(read)
                    };
                    open.extend(next().filter(shown).map(|(write, _)| (done | 1 << at | 1 << write, read)));
                }
                LinearisabilityOp::Write(_) => {}
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_linearisable_histories_are_detected() {
        let event = |op, began, ended: u64| LinearisabilityEvent { op, began, ended: (ended > 0).then_some(ended) };
        let (write, read) = (LinearisabilityOp::Write, LinearisabilityOp::Read);
        let written = event(write(1), 0, 10);
        assert!(is_linear(&[written, event(read(1), 11, 12)]));
        assert!(is_linear(&[written, event(read(0), 5, 12)]), "before it had ended");
        assert!(!is_linear(&[written, event(read(0), 11, 12)]), "an old value after the new one");
        let lost = event(write(2), 0, 0);
        assert!(is_linear(&[lost, event(read(0), 5, 6), event(read(2), 8, 9)]));
        assert!(!is_linear(&[lost, event(read(2), 5, 6), event(read(0), 8, 9)]), "there and gone");
    }

    #[test]
    fn search_terminates_with_many_unfinished_writes() {
        let unknown = (1..60).map(|value| LinearisabilityEvent {
            op: LinearisabilityOp::Write(value),
            began: value,
            ended: None,
        });
        let seen = (100..120).map(|at| LinearisabilityEvent {
            op: LinearisabilityOp::Read(7),
            began: at * 2,
            ended: Some(at * 2 + 1),
        });
        let mut history: Vec<LinearisabilityEvent> = unknown.chain(seen).collect();
        assert!(is_linear(&history));
        history.push(LinearisabilityEvent { op: LinearisabilityOp::Read(0), began: 300, ended: Some(301) });
        assert!(!is_linear(&history[58..]), "what was there at first does not come back");
    }
}
