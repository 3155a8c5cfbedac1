//! Writes ring groups and menus.

use super::{Section, brace, bracket};
use crate::rows::{Group, Menu, MenuOption, OpeningHours};

pub(super) fn group(to: &mut Section, row: &Group) {
    to.text("name", &row.name);
    to.optional("account", row.account.as_ref());
    to.list("members", &row.members);
    to.keyword("ring", row.ring);
    to.unless("ring_seconds", row.ring_seconds, Group::RING_SECONDS);
    to.optional("on_failure", row.on_failure.as_ref());
    opening(to, row.opening.as_ref());
}

pub(super) fn menu(to: &mut Section, row: &Menu) {
    let option = |option: &MenuOption| {
        let mut keys = Section::new("");
        keys.text("digits", &option.digits);
        keys.text("to", &option.to);
        brace(&keys, |entry| &entry.value)
    };
    to.text("name", &row.name);
    to.optional("account", row.account.as_ref());
    to.text("prompt", &row.prompt);
    if !row.options.is_empty() {
        to.put("options", bracket(row.options.iter().map(option)));
    }
    to.unless("timeout_seconds", row.timeout_seconds, Menu::TIMEOUT_SECONDS);
    to.unless("retries", row.retries, Menu::RETRIES);
    to.optional("invalid_prompt", row.invalid_prompt.as_ref());
    to.optional("on_failure", row.on_failure.as_ref());
    opening(to, row.opening.as_ref());
}

fn opening(to: &mut Section, opening: Option<&OpeningHours>) {
    to.optional("hours", opening.map(|opening| &opening.hours));
    to.optional("on_closed", opening.map(|opening| &opening.on_closed));
}
