//! Applies rules to one message.

use crate::address::{self, Address, AddressPart};
use crate::edit::{Edit, ValueExpander};
use crate::rule::{CompiledAction, Rule};
use crate::sdp::Sdp;
use crate::spec::MessagePhase;
use crate::target::EditTarget;
use crate::template::{Variable, VariableLookup};
use crate::{AppliedRule, Rules, names};
use regex_lite::Regex;
use std::borrow::Cow;

/// One header line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header<'m> {
    /// The full name, never the compact form.
    pub name: &'m str,
    /// The value.
    pub value: Cow<'m, str>,
}

/// A body, or one part of a multipart body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BodyPart<'m> {
    /// The Content-Type, with its parameters.
    pub content_type: &'m str,
    /// The other headers that describe it.
    pub headers: Vec<Header<'m>>,
    /// The content, which may be binary.
    pub content: Cow<'m, [u8]>,
}

impl BodyPart<'_> {
    fn media_type(&self) -> &str {
        self.content_type.split(';').next().unwrap_or_default().trim()
    }
}

/// The parts of a message that rules can change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EditableMessage<'m> {
    /// The Request-URI; empty in a response.
    pub uri: Cow<'m, str>,
    /// The headers, without Content-Type and Content-Length.
    pub headers: Vec<Header<'m>>,
    /// The parts of the body.
    pub body: Vec<BodyPart<'m>>,
}

/// A message's place in its call, which selects the rules for it.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageScope<'a> {
    /// The values of `on` that describe the message.
    pub phases: &'a [MessagePhase],
    /// The method in CSeq.
    pub method: &'a str,
    /// The message is a request of ours or a response to one, so From is our address.
    pub is_our_request: bool,
    /// The message is a response of 300 or more, so its Contact is not ours.
    pub is_failure: bool,
    /// The Request-URI must stay as it is, because it names an emergency service that the call has yet to be routed to.
    pub keeps_uri: bool,
    /// The message has been through the rules before, and only its Contact and SDP are new.
    pub is_repeated: bool,
    /// The trunk's offer that the message answers, or else its last negotiated SDP, both as the call has read them.
    /// Empty in a new dialog.
    pub negotiated: &'a [u8],
}

/// What rules did to a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MessageEditOutcome<'m> {
    /// The rules that acted, in order.
    pub acted: Vec<AppliedRule>,
    /// The headers for the CDR.
    pub recorded: Vec<Header<'m>>,
}

impl Rule {
    fn is_for(&self, phases: &[MessagePhase]) -> bool {
        match self.operation {
            CompiledAction::Number(..) | CompiledAction::Map => false,
            CompiledAction::RemoveMedia(_) => phases.iter().any(|phase| phase.is_whole_call()),
            CompiledAction::Allow(_) | CompiledAction::Record(_) | CompiledAction::Edit(..) => {
                phases.contains(&self.spec.on)
            }
        }
    }

    fn applies(&self, scope: &MessageScope<'_>) -> bool {
        let is_renewed = self.spec.part.is_some() || self.spec.sdp.is_some() || self.removed_media().is_some();
        self.is_for(scope.phases)
            && self.spec.methods.as_ref().is_none_or(|methods| methods.iter().any(|method| method == scope.method))
            && (is_renewed || !scope.is_repeated)
    }

    fn removed_media(&self) -> Option<&str> {
        if let CompiledAction::RemoveMedia(kind) = &self.operation { Some(kind) } else { None }
    }
}

impl Rules {
    /// Whether any rule may read or change the messages of these phases.
    #[must_use]
    pub fn has_message_rules(&self, phases: &[MessagePhase]) -> bool {
        self.0.iter().any(|rule| rule.is_for(phases))
    }

    /// Applies the rules for a message in order. Each sees the result of those before it.
    pub fn apply<'m>(
        &'m self,
        scope: &MessageScope<'_>,
        draft: &mut EditableMessage<'m>,
        variables: VariableLookup<'_, '_>,
    ) -> MessageEditOutcome<'m> {
        let (mut outcome, mut writer) = (MessageEditOutcome::default(), ValueExpander::new(variables));
        // The first such rule acts for all, because removing a stream shifts the positions of the others.
        let mut removed_media = Vec::from_iter(self.0.iter().filter_map(Rule::removed_media));
        for (position, rule) in self.numbered().filter(|(_, rule)| rule.applies(scope)) {
            let on = rule.spec.on;
            let what = match &rule.operation {
                CompiledAction::Allow(list) => {
                    draft.remove(on, &|it| !names::selects(list, it.name) && !names::is_always_allowed(it.name))
                }
                CompiledAction::Record(list) => {
                    let from = outcome.recorded.len();
                    let is_wanted = |it: &&Header<'_>| names::selects(list, it.name) && !names::is_secret(it.name);
                    outcome.recorded.extend(draft.headers.iter().filter(is_wanted).cloned());
                    described("recorded", &outcome.recorded[from..])
                }
                CompiledAction::Edit(EditTarget::Headers(list), edit @ Edit::Remove(_)) => {
                    draft.remove(on, &|it| names::selects(list, it.name) && edit.removes(&it.value))
                }
                CompiledAction::Edit(target, edit) => {
                    writer.of_message = edit.variables().filter_map(|it| draft.variable(scope, it)).collect();
                    let is_changed = draft.edit(scope, target, edit, &mut writer);
                    let failure = writer.failure.take().map(|why| format!("did not write {target}: {why}"));
                    failure.or_else(|| is_changed.then(|| format!("{} {target}", edit.verb())))
                }
                CompiledAction::RemoveMedia(_) => draft.remove_media(scope, &std::mem::take(&mut removed_media)),
                CompiledAction::Number(..) | CompiledAction::Map => None,
            };
            outcome.acted.extend(what.map(|what| AppliedRule { rule: position, what }));
        }
        outcome
    }
}

impl<'m> EditableMessage<'m> {
    /// A variable with its value, if that comes from From or To.
    fn variable(&self, scope: &MessageScope<'_>, variable: &Variable) -> Option<(Variable, String)> {
        let (local, remote) = if scope.is_our_request { ("From", "To") } else { ("To", "From") };
        let sources =
            [(Variable::LocalUser, local, AddressPart::User), (Variable::RemoteHost, remote, AddressPart::Host)];
        let (variable, name, part) = sources.into_iter().find(|(known, ..)| known == variable)?;
        Some((variable, part.of_header(&self.headers.iter().find(|header| header.name == name)?.value)?))
    }

    fn remove(&mut self, on: MessagePhase, is_unwanted: &dyn Fn(&Header<'_>) -> bool) -> Option<String> {
        let removed =
            self.headers.extract_if(.., |header| is_unwanted(header) && !names::is_protected(header.name, on));
        described("removed", &Vec::from_iter(removed))
    }

    /// Returns whether the rule had an effect.
    fn edit(
        &mut self,
        scope: &MessageScope<'_>,
        target: &'m EditTarget,
        edit: &Edit,
        writer: &mut ValueExpander<'_, '_>,
    ) -> bool {
        match target {
            EditTarget::Headers(list) => self.write_header(&list[0], edit, writer),
            EditTarget::Address { headers, part, if_user, .. } => self.edit_addresses(scope, headers, |address| {
                changed_address(address, part, if_user.as_ref(), edit, writer)
            }),
            EditTarget::Sdp { key, media } => self.edit_sdp(|sdp| sdp.edit(key, media.as_deref(), edit, writer)),
            EditTarget::Body(media_type) => self.edit_body(media_type, edit, writer),
        }
    }

    fn write_header(&mut self, name: &'m str, edit: &Edit, writer: &mut ValueExpander<'_, '_>) -> bool {
        self.headers.retain(|header| !(header.name.eq_ignore_ascii_case(name) && edit.removes(&header.value)));
        let mut is_rewritten = false;
        for header in self.headers.iter_mut().filter(|header| header.name.eq_ignore_ascii_case(name)) {
            if let Some(new) = writer.rewritten(edit, &header.value) {
                (header.value, is_rewritten) = (new.into(), true);
            }
        }
        self.headers.extend(writer.added(edit).map(|value| Header { name, value: value.into() }));
        is_rewritten || edit.addition().is_some()
    }

    fn edit_addresses(
        &mut self,
        scope: &MessageScope<'_>,
        list: &[String],
        mut change: impl FnMut(Address) -> Option<Address>,
    ) -> bool {
        let mut is_changed = false;
        if names::selects(list, names::REQUEST_URI)
            && !scope.keeps_uri
            && let Some(new) = Address::of_uri(&self.uri).and_then(&mut change)
        {
            (self.uri, is_changed) = (new.uri().into(), true);
        }
        let is_spared = |name: &str| if name == "Contact" { scope.is_failure } else { scope.is_repeated };
        for header in self.headers.iter_mut().filter(|it| names::selects(list, it.name) && !is_spared(it.name)) {
            let addresses = address::split(&header.value, ',')
                .map(|old| Address::parse(old).and_then(&mut change).map_or_else(|| old.into(), |new| new.to_string()));
            let new = addresses.collect::<Vec<String>>().join(",");
            is_changed |= new != header.value;
            header.value = new.into();
        }
        is_changed
    }

    fn edit_sdp(&mut self, change: impl FnOnce(&mut Sdp)) -> bool {
        let part = self.body.iter_mut().find(|part| part.media_type().eq_ignore_ascii_case(names::SDP_CONTENT_TYPE));
        let Some(part) = part else { return false };
        let old = Sdp::parse(&part.content);
        let mut new = old.clone();
        change(&mut new);
        let is_changed = new != old;
        if is_changed {
            part.content = new.to_bytes().into();
        }
        is_changed
    }

    fn remove_media(&mut self, scope: &MessageScope<'_>, kinds: &[&str]) -> Option<String> {
        let change = if scope.phases.contains(&MessagePhase::Sent) { Sdp::hide } else { Sdp::restore };
        self.edit_sdp(|sdp| change(sdp, kinds, &Sdp::parse(scope.negotiated)))
            .then(|| format!("removed m={}", kinds.join(", m=")))
    }

    fn edit_body(&mut self, media_type: &'m str, edit: &Edit, writer: &mut ValueExpander<'_, '_>) -> bool {
        let mut is_changed = false;
        self.body.retain_mut(|part| {
            if !names::selects_body(media_type, part.media_type()) {
                return true;
            }
            let is_removed = edit.removes(&String::from_utf8_lossy(&part.content));
            if let Some(new) = std::str::from_utf8(&part.content).ok().and_then(|old| writer.rewritten(edit, old)) {
                (part.content, is_changed) = (new.into_bytes().into(), true);
            }
            is_changed |= is_removed;
            !is_removed
        });
        let Some(content) = writer.added(edit) else { return is_changed };
        // A peer that does not know the type would otherwise reject the call (RFC 5621 §8.1).
        let headers = vec![Header { name: "Content-Disposition", value: "render;handling=optional".into() }];
        self.body.push(BodyPart { content_type: media_type, headers, content: content.into_bytes().into() });
        true
    }
}

/// The address after a change to one part; `None` if it stays as it is.
fn changed_address(
    old: Address,
    part: &AddressPart,
    if_user: Option<&Regex>,
    edit: &Edit,
    writer: &mut ValueExpander<'_, '_>,
) -> Option<Address> {
    if old.is_anonymous() || if_user.is_some_and(|pattern| !pattern.is_match(old.user())) {
        return None;
    }
    let (mut new, present) = (old.clone(), old.get(part));
    let value = writer.added(edit).or_else(|| writer.rewritten(edit, present.as_deref()?));
    // A variable without a value must not cost an address its number.
    let may_go = *part != AddressPart::User || edit.addition().is_none();
    if value.is_some() || may_go && present.is_some_and(|present| edit.removes(&present)) {
        new.set(part, value.as_deref());
    }
    (new != old).then_some(new)
}

/// The verb with the first names of `headers`; `None` if there are none.
fn described(verb: &str, headers: &[Header<'_>]) -> Option<String> {
    const MAX_TRACED_HEADER_NAMES: usize = 8;
    let names: Vec<&str> = headers.iter().take(MAX_TRACED_HEADER_NAMES).map(|header| header.name).collect();
    let more = if headers.len() > MAX_TRACED_HEADER_NAMES { " and more" } else { "" };
    (!names.is_empty()).then(|| [verb, " ", &names.join(", "), more].concat())
}
