//! Concurrent calls per SIP user on this node. Of a million users few are in a call, and only those have an entry.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use schema::{Name, User};
use std::sync::Arc;

/// Prefix that distinguishes a SIP user's channels from a trunk's. Names cannot contain a colon.
const USER_CHANNEL_KEY_PREFIX: &str = "line:";

/// Channels in use, by SIP user.
#[derive(Default)]
pub(super) struct UserChannels(Mutex<FxHashMap<Name, u32>>);

impl UserChannels {
    /// Acquires a channel of a SIP user, if one is free.
    pub(super) fn acquire_channel(&self, user: &User) -> bool {
        let mut lines = self.0.lock();
        let used = lines.entry(Arc::clone(&user.name)).or_default();
        let is_free = *used < user.channels || user.channels == 0;
        *used += u32::from(is_free);
        is_free
    }

    /// Releases a channel if `name` is a SIP user's key from [`channel_key`].
    pub(super) fn release_channel(&self, name: &str) {
        let Some(line) = name.strip_prefix(USER_CHANNEL_KEY_PREFIX) else { return };
        let mut lines = self.0.lock();
        if let Some(used) = lines.get_mut(line) {
            *used -= 1;
            if *used == 0 {
                lines.remove(line);
            }
        }
    }
}

/// The key under which a SIP user's channel is recorded.
pub(crate) fn channel_key(user: &User) -> Arc<str> {
    [USER_CHANNEL_KEY_PREFIX, &user.name].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Document, Row};

    fn line(channels: u32) -> Arc<User> {
        let text = format!("[[user]]\nname = \"alice\"\npassword = \"p\"\nchannels = {channels}\n");
        let document = Document::parse(&[("tables.toml".into(), text)]).expect("it reads");
        let mut rows = document.rows();
        match rows.next() {
            Some(Row::User(user)) => Arc::clone(user),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn user_is_limited_to_its_channels() {
        let lines = UserChannels::default();
        let alice = line(2);
        assert_eq!((0..5).filter(|_| lines.acquire_channel(&alice)).count(), 2);
        lines.release_channel("alice");
        assert!(!lines.acquire_channel(&alice), "a trunk of that name is another");
        lines.release_channel(&channel_key(&alice));
        assert!(lines.acquire_channel(&alice));
        assert!((0..100).all(|_| lines.acquire_channel(&line(0))), "0 is no limit");
    }

    #[test]
    fn idle_users_have_no_entry() {
        let lines = UserChannels::default();
        let alice = line(2);
        assert!(lines.acquire_channel(&alice));
        lines.release_channel(&channel_key(&alice));
        assert!(lines.0.lock().is_empty());
    }
}
