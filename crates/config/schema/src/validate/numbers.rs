//! Validates DIDs: their destinations must exist and must not form a loop.

use super::Validator;
use crate::row::{Kind, RowKey};
use crate::rows::MAX_FORWARD_CHAIN;
use crate::rows::{Destination, Number};

impl Validator<'_> {
    pub(super) fn numbers(&mut self) {
        for row in self.rows(self.tables.numbers(), |focus| &focus.numbers) {
            let key = RowKey::Number(row.number);
            self.refer(&key, "account", Kind::Account, row.account.as_ref());
            row.destinations().for_each(|(field, to)| self.destination(&key, field, to));
            self.chain(&key, row);
            self.recording(&key, row.recording.as_deref());
        }
    }

    pub(super) fn destination(&mut self, key: &RowKey, field: &'static str, destination: &Destination) {
        match destination {
            Destination::Trunk(trunk) => self.callable(key, field, trunk),
            Destination::User(user) => self.refer(key, field, Kind::User, Some(user)),
            Destination::Voicemail(user) if self.tables.users().get(user).is_some_and(|it| it.voicemail.is_none()) => {
                let what = format!("`{field}` names the mailbox of user `{user}`, which has none");
                self.fault(key.clone(), field, what, format!("turn on `voicemail` for `{user}`, or change `{field}`"));
            }
            Destination::Voicemail(user) => self.refer(key, field, Kind::User, Some(user)),
            Destination::Plan(plan) => self.refer(key, field, Kind::Plan, Some(plan)),
            Destination::Announcement(name) => self.refer(key, field, Kind::Announcement, Some(name)),
            Destination::Stream(name) => self.refer(key, field, Kind::Stream, Some(name)),
            Destination::Group(name) => self.refer(key, field, Kind::Group, Some(name)),
            Destination::Menu(name) => self.refer(key, field, Kind::Menu, Some(name)),
            Destination::Queue(name) => self.refer(key, field, Kind::Queue, Some(name)),
            Destination::Room(name) => self.refer(key, field, Kind::Room, Some(name)),
            // A number that is not one of our DIDs is routed by a plan.
            Destination::Number(_) | Destination::Unassigned => {}
        }
    }

    /// Follows a chain of DIDs that forward to each other, and reports a loop or a chain that is too long. The length
    /// of a chain into another account is checked only for each call, or it would restrict that account's forwarding.
    fn chain(&mut self, key: &RowKey, first: &Number) {
        let (mut row, mut leaves_account) = (first, false);
        for _ in 0..MAX_FORWARD_CHAIN {
            let Destination::Number(next) = &row.to else { return };
            let Some(next) = self.tables.numbers().get(next) else { return };
            row = next;
            leaves_account |= row.account != first.account;
            if row.number == first.number {
                break;
            }
        }
        if leaves_account && row.number != first.number {
            return;
        }
        let what = format!("`to` forwards through more than {MAX_FORWARD_CHAIN} numbers or in a loop");
        self.fault(key.clone(), "to", what, "end the chain at a trunk, a user or a plan");
    }
}
