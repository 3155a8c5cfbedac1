//! The users whose phones have yet to get their stored texts or their MWI. A user has at most one entry.

use parking_lot::Mutex;
use schema::Name;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::sync::Notify;

/// Which of a user's phones get an unsolicited MWI. Stored texts are always delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MwiRecipients {
    None,
    /// The phone that has just registered from this address.
    At(SocketAddr),
    All,
}

impl MwiRecipients {
    /// At least the phones of both.
    pub(crate) fn merged_with(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, one) | (one, Self::None) => one,
            _ if self == other => self,
            _ => Self::All,
        }
    }
}

#[derive(Default)]
pub(crate) struct PendingTextsAndMwi {
    due: Mutex<BTreeMap<Name, MwiRecipients>>,
    pub(crate) added: Notify,
}

impl PendingTextsAndMwi {
    pub(crate) fn add_user(&self, user: Name, mwi: MwiRecipients) {
        self.due.lock().entry(user).and_modify(|known| *known = known.merged_with(mwi)).or_insert(mwi);
        self.added.notify_one();
    }

    /// Adds a user if it has a mailbox or a stored text.
    pub(crate) fn add_user_if_pending(&self, tables: &raft_store::Handle, user: &str, mwi: MwiRecipients) {
        if tables.voicemail_counts(user).is_some() || tables.messaging().relayed(user).is_some() {
            self.add_user(user.into(), mwi);
        } else if tables.messaging().texts(user).next().is_some() {
            self.add_user(user.into(), MwiRecipients::None);
        }
    }

    /// Removes and returns a user that `is_free` accepts.
    pub(crate) fn take_next_idle_user(&self, is_free: impl Fn(&Name) -> bool) -> Option<(Name, MwiRecipients)> {
        let mut due = self.due.lock();
        let user = due.keys().find(|user| is_free(user))?.clone();
        due.remove_entry(&user)
    }
}
