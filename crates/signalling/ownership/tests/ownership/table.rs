//! Compares every state, input and lease with the tables of `docs/internals/takeover.md`.

use ownership::{Action, Input, Lease, Permission, State, Transition};
use std::collections::BTreeMap;
use std::fmt::Debug;

const PAGE: &str = include_str!("../../../../../docs/internals/takeover.md");

/// The cells of each row of the tables that begin with this `header`.
fn read_rows(header: &str) -> Vec<Vec<&'static str>> {
    let mut rows = Vec::new();
    let mut is_in_table = false;
    for line in PAGE.lines() {
        if is_in_table && line.starts_with("| ") {
            rows.push(line.trim_matches('|').split('|').map(str::trim).collect());
        }
        is_in_table = line.starts_with(header) || (is_in_table && line.starts_with('|'));
    }
    rows
}

/// The variants that a cell names. `Any` is all of them.
fn read_variants<T: Copy + Debug>(cell: &str, all: &[T]) -> Vec<T> {
    if cell == "Any" {
        return all.to_vec();
    }
    let find = |name: &str| {
        let variant = all.iter().find(|variant| format!("{variant:?}") == name);
        *variant.unwrap_or_else(|| panic!("the page has the unknown name `{name}`"))
    };
    cell.split(", ").filter(|name| !name.is_empty()).map(find).collect()
}

/// A cell of states, in which `Postponed` stands for all postponed ones.
fn read_states(cell: &str) -> Vec<State> {
    if cell == "Postponed" {
        return State::ALL.iter().copied().filter(|state| state.is_postponed()).collect();
    }
    read_variants(cell, State::ALL)
}

fn read_transitions() -> BTreeMap<(State, Input, Lease), Transition> {
    let mut transitions = BTreeMap::new();
    for row in read_rows("| state | input | lease | next state | action |") {
        let leases: &[Lease] = match row[2] {
            "yes" => &[Lease::Held],
            "no" => &[Lease::Lost, Lease::Stalled],
            _ => Lease::ALL,
        };
        let action = read_variants(row[4], Action::ALL).first().copied();
        for state in read_states(row[0]) {
            let next = read_variants(row[3], State::ALL).first().copied().unwrap_or(state);
            for input in read_variants(row[1], Input::ALL) {
                for lease in leases {
                    let former = transitions.insert((state, input, *lease), Transition { state: next, action });
                    assert!(former.is_none(), "two rows have {state:?} and {input:?}");
                }
            }
        }
    }
    transitions
}

#[test]
fn every_state_and_input_does_what_the_manual_says() {
    let documented = read_transitions();
    let mut differences = Vec::new();
    for state in State::ALL.iter().copied() {
        for input in Input::ALL.iter().copied() {
            for lease in Lease::ALL.iter().copied() {
                let expected = documented.get(&(state, input, lease)).copied();
                let actual = state.next(input, lease);
                if actual != expected {
                    differences.push(format!("{state:?}, {input:?}, {lease:?}: {actual:?} instead of {expected:?}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn every_state_has_the_permissions_that_the_manual_gives_it() {
    let mut listed = Vec::new();
    for row in read_rows("| state | with a lease |") {
        for state in read_states(row[0]) {
            let permissions = Lease::ALL.iter().map(|lease| format!("{:?}", state.permission(*lease)));
            assert_eq!(Vec::from_iter(permissions), row[1..4], "{state:?}");
            assert_eq!(state.bills(), row[4] == "yes", "{state:?}");
            listed.push(state);
        }
    }
    for state in State::ALL.iter().filter(|state| !listed.contains(state)) {
        assert!(Lease::ALL.iter().all(|lease| state.permission(*lease) == Permission::Gone), "{state:?}");
        assert!(!state.bills(), "{state:?}");
    }
}

#[test]
fn every_state_input_and_action_is_used() {
    let transitions = read_transitions();
    for state in State::ALL {
        let is_entered = transitions.iter().any(|((from, ..), next)| from != state && next.state == *state);
        let is_left = transitions.iter().any(|((from, ..), next)| from == state && next.state != *state);
        assert!(is_entered && is_left, "{state:?}");
    }
    for input in Input::ALL {
        assert!(transitions.keys().any(|(_, used, _)| used == input), "{input:?}");
    }
    for action in Action::ALL {
        assert!(transitions.values().any(|next| next.action == Some(*action)), "{action:?}");
    }
}
