//! The four changes that a rule can make to a header, a part of an address, an SDP line or a body part.

use crate::template::{Template, Variable, VariableLookup};
use regex_lite::Regex;
use std::borrow::Cow;

/// The most bytes that rules write into one message. A peer's long header must not multiply.
const MAX_WRITTEN_BYTES_PER_MESSAGE: usize = 4096;

/// A change, whatever it is made to.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    Remove(Option<Regex>),
    Add(Template),
    Set(Template),
    Rewrite(Regex, Template),
}

impl Edit {
    /// Whether an existing value goes. `set` removes it even without a new one, so that a peer cannot supply its own.
    pub(crate) fn removes(&self, old: &str) -> bool {
        match self {
            Self::Remove(pattern) => pattern.as_ref().is_none_or(|pattern| pattern.is_match(old)),
            Self::Set(_) => true,
            Self::Add(_) | Self::Rewrite(..) => false,
        }
    }

    /// The value that `add` or `set` writes.
    pub(crate) const fn addition(&self) -> Option<&Template> {
        match self {
            Self::Add(value) | Self::Set(value) => Some(value),
            Self::Remove(_) | Self::Rewrite(..) => None,
        }
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = &Variable> {
        let value = if let Self::Rewrite(_, value) = self { Some(value) } else { self.addition() };
        value.into_iter().flat_map(Template::variables)
    }

    /// The verb for the SIP trace.
    pub(crate) const fn verb(&self) -> &'static str {
        match self {
            Self::Remove(_) => "removed",
            Self::Add(_) | Self::Set(_) => "wrote",
            Self::Rewrite(..) => "rewrote",
        }
    }
}

/// Expands the values for one message.
pub(crate) struct ValueExpander<'a, 'v> {
    variables: VariableLookup<'a, 'v>,
    /// The current rule's variables that come from the message itself.
    pub(crate) of_message: Vec<(Variable, String)>,
    /// The bytes that rules may still write.
    room: usize,
    /// Why the current rule's value was not written.
    pub(crate) failure: Option<&'static str>,
}

impl<'a, 'v> ValueExpander<'a, 'v> {
    pub(crate) fn new(variables: VariableLookup<'a, 'v>) -> Self {
        Self { variables, of_message: Vec::new(), room: MAX_WRITTEN_BYTES_PER_MESSAGE, failure: None }
    }

    /// The value that `add` or `set` writes.
    pub(crate) fn added(&mut self, edit: &Edit) -> Option<String> {
        let value = edit.addition()?.expand(None, &|variable| self.value_of(variable));
        if value.is_none() {
            self.failure = Some("a variable has no value");
        }
        self.spend(value?)
    }

    /// What `rewrite` makes of a value that it matches.
    pub(crate) fn rewritten(&mut self, edit: &Edit, old: &str) -> Option<String> {
        let Edit::Rewrite(pattern, value) = edit else { return None };
        let new = value.replace(pattern, old, &|variable| self.value_of(variable))?;
        self.spend(new)
    }

    fn value_of(&self, variable: &Variable) -> Option<Cow<'_, str>> {
        match self.of_message.iter().find(|(known, _)| known == variable) {
            Some((_, value)) => Some(value.into()),
            None => (self.variables)(variable),
        }
    }

    fn spend(&mut self, value: String) -> Option<String> {
        let Some(left) = self.room.checked_sub(value.len()) else {
            self.failure = Some("it is too long");
            return None;
        };
        self.room = left;
        Some(value)
    }
}
