//! Applies header rules to the headers of one message.

use crate::rule::Operation;
use crate::spec::{Action, Phase};
use crate::template::Variables;
use crate::{Acted, Rules, names};
use std::borrow::Cow;

/// The most bytes that rules write into one message. A peer's long header must not multiply.
const MOST_WRITTEN: usize = 4096;

/// One header line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header<'m> {
    /// The full name, never the compact form.
    pub name: &'m str,
    /// The value.
    pub value: Cow<'m, str>,
}

/// What header rules did to a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome<'m> {
    /// The rules that acted, in order.
    pub acted: Vec<Acted>,
    /// The headers for the CDR.
    pub recorded: Vec<Header<'m>>,
    /// Whether the headers were changed.
    pub is_changed: bool,
}

/// A message's headers while rules change them.
struct Draft<'a, 'm, 'v> {
    headers: &'a mut Vec<Header<'m>>,
    variables: Variables<'a, 'v>,
    outcome: Outcome<'m>,
    /// The bytes that rules may still write.
    room: usize,
}

impl Rules {
    /// Whether any header rule applies to these messages.
    #[must_use]
    pub fn has_header_rules(&self, phase: Phase) -> bool {
        self.specs()
            .any(|spec| spec.on == phase && !matches!(spec.action, Action::Called | Action::Caller | Action::Map))
    }

    /// Applies the header rules of `phase` in order. Each sees the result of those before it.
    pub fn apply<'m>(
        &'m self,
        phase: Phase,
        headers: &mut Vec<Header<'m>>,
        variables: Variables<'_, '_>,
    ) -> Outcome<'m> {
        let mut draft = Draft { headers, variables, outcome: Outcome::default(), room: MOST_WRITTEN };
        for (position, rule) in self.numbered().filter(|(_, rule)| rule.spec.on == phase) {
            if let Some(what) = draft.perform(&rule.operation) {
                draft.outcome.acted.push(Acted { rule: position, what });
            }
        }
        draft.outcome
    }
}

impl<'m> Draft<'_, 'm, '_> {
    /// Performs one operation and describes its effect, if it has any.
    fn perform(&mut self, operation: &'m Operation) -> Option<String> {
        match operation {
            Operation::Allow(list) => {
                self.remove(&|header| !names::selects(list, header.name) && !names::is_always_allowed(header.name))
            }
            Operation::Remove(list, pattern) => self.remove(&|header| {
                names::selects(list, header.name)
                    && pattern.as_ref().is_none_or(|pattern| pattern.is_match(&header.value))
            }),
            Operation::Add(name, value) => Some(self.add(name, value.expand(None, self.variables))),
            Operation::Set(name, value) => {
                // Remove the old lines even without a new value, so that a peer cannot supply the header itself.
                let before = self.headers.len();
                self.headers.retain(|header| !header.name.eq_ignore_ascii_case(name));
                self.outcome.is_changed |= self.headers.len() < before;
                Some(self.add(name, value.expand(None, self.variables)))
            }
            Operation::Rewrite(name, pattern, value) => {
                let mut is_rewritten = false;
                for header in self.headers.iter_mut().filter(|header| header.name.eq_ignore_ascii_case(name)) {
                    let new = value.replace(pattern, &header.value, self.variables);
                    if let Some(new) = new.filter(|new| spend(&mut self.room, new)) {
                        (header.value, is_rewritten) = (new.into(), true);
                    }
                }
                self.outcome.is_changed |= is_rewritten;
                is_rewritten.then(|| ["rewrote ", name].concat())
            }
            Operation::Record(list) => {
                let from = self.outcome.recorded.len();
                let is_wanted =
                    |header: &&Header<'_>| names::selects(list, header.name) && !names::is_secret(header.name);
                self.outcome.recorded.extend(self.headers.iter().filter(is_wanted).cloned());
                described("recorded", &self.outcome.recorded[from..])
            }
            Operation::Number(..) | Operation::Map => None,
        }
    }

    fn add(&mut self, name: &'m str, value: Option<String>) -> String {
        let Some(value) = value else { return ["did not write ", name, ": a variable has no value"].concat() };
        if !spend(&mut self.room, &value) {
            return ["did not write ", name, ": it is too long"].concat();
        }
        self.headers.push(Header { name, value: value.into() });
        self.outcome.is_changed = true;
        ["wrote ", name].concat()
    }

    fn remove(&mut self, is_unwanted: &dyn Fn(&Header<'_>) -> bool) -> Option<String> {
        let removed: Vec<_> =
            self.headers.extract_if(.., |header| is_unwanted(header) && !names::is_protected(header.name)).collect();
        self.outcome.is_changed |= !removed.is_empty();
        described("removed", &removed)
    }
}

/// Takes the length of `value` from `room`, if it fits.
fn spend(room: &mut usize, value: &str) -> bool {
    room.checked_sub(value.len()).inspect(|left| *room = *left).is_some()
}

/// The verb with the first names of `headers`; `None` if there are none.
fn described(verb: &str, headers: &[Header<'_>]) -> Option<String> {
    const SHOWN: usize = 8;
    let names: Vec<&str> = headers.iter().take(SHOWN).map(|header| header.name).collect();
    let more = if headers.len() > SHOWN { " and more" } else { "" };
    (!names.is_empty()).then(|| [verb, " ", &names.join(", "), more].concat())
}
