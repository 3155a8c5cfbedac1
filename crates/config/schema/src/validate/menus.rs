//! Validates ring groups, menus, queues and rooms: references must resolve, and fallbacks must not form a loop.

use super::Validator;
use crate::row::{Kind, RowKey};
use crate::rows::{Destination, MAX_FORWARD_CHAIN};
use crate::tables::Tables;

impl Validator<'_> {
    pub(super) fn groups_and_menus(&mut self) {
        for row in self.tables.groups().values() {
            let key = RowKey::Group(row.name.clone());
            self.refer(&key, "account", Kind::Account, row.account.as_ref());
            row.destinations().for_each(|(field, to)| self.destination(&key, field, to));
            self.fallback_chains(&key, &Destination::Group(row.name.clone()));
        }
        for row in self.tables.menus().values() {
            let key = RowKey::Menu(row.name.clone());
            self.refer(&key, "account", Kind::Account, row.account.as_ref());
            self.refer(&key, "prompt", Kind::Announcement, Some(&row.prompt));
            self.refer(&key, "invalid_prompt", Kind::Announcement, row.invalid_prompt.as_ref());
            row.destinations().for_each(|(field, to)| self.destination(&key, field, to));
            self.fallback_chains(&key, &Destination::Menu(row.name.clone()));
        }
    }

    pub(super) fn queues_and_rooms(&mut self) {
        for row in self.tables.queues().values() {
            let key = RowKey::Queue(row.name.clone());
            self.refer(&key, "account", Kind::Account, row.account.as_ref());
            self.refer(&key, "music", Kind::Announcement, row.music.as_ref());
            row.agents.iter().for_each(|agent| self.refer(&key, "agents", Kind::User, Some(agent)));
            row.destinations().for_each(|(field, to)| self.destination(&key, field, to));
            self.fallback_chains(&key, &Destination::Queue(row.name.clone()));
        }
        for row in self.tables.rooms().values() {
            self.refer(&RowKey::Room(row.name.clone()), "account", Kind::Account, row.account.as_ref());
        }
    }

    /// Options may form a loop, such as a key that returns to the main menu, because the caller drives each round.
    fn fallback_chains(&mut self, key: &RowKey, first: &Destination) {
        for (field, to) in fallbacks(self.tables, first) {
            if is_endless(self.tables, to, MAX_FORWARD_CHAIN - 1) {
                let what =
                    format!("`{field}` leads through more than {MAX_FORWARD_CHAIN} groups and menus, or into a loop");
                self.fault(key.clone(), field, what, "end the chain at a user, a trunk, a number or an announcement");
            }
        }
    }
}

/// The destinations to which a group or menu sends a call without the caller's choice, with their keys.
fn fallbacks<'t>(tables: &'t Tables, of: &Destination) -> Vec<(&'static str, &'t Destination)> {
    let is_fallback = |(field, _): &(&str, &Destination)| field.starts_with("on_");
    if let Destination::Group(name) = of {
        return tables.groups().get(name).into_iter().flat_map(|row| row.destinations()).filter(is_fallback).collect();
    }
    if let Destination::Queue(name) = of {
        return tables.queues().get(name).into_iter().flat_map(|row| row.destinations()).collect();
    }
    let Destination::Menu(name) = of else { return Vec::new() };
    tables.menus().get(name).into_iter().flat_map(|row| row.destinations()).filter(is_fallback).collect()
}

/// Whether some chain of fallbacks that begins at `to` has more than `most` groups and menus.
fn is_endless(tables: &Tables, to: &Destination, most: usize) -> bool {
    matches!(to, Destination::Group(_) | Destination::Menu(_) | Destination::Queue(_))
        && (most == 0 || fallbacks(tables, to).into_iter().any(|(_, next)| is_endless(tables, next, most - 1)))
}
