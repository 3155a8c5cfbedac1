//! Validates announcements, and the references to them.

use super::Validator;
use crate::row::{Kind, RowKey};
use crate::rows::{Account, Announcement};
use std::collections::BTreeMap;

impl Validator<'_> {
    pub(super) fn announcements(&mut self) {
        self.owned_announcements();
        // Customers must not use up the provider's space.
        let mut totals = [(0, Announcement::MAX_TOTAL_BYTES), (0, Announcement::MAX_ALL_ACCOUNTS_BYTES)];
        for row in self.tables.announcements().values() {
            let (total, limit) = &mut totals[usize::from(row.account.is_some())];
            let (key, before) = (RowKey::Announcement(row.name.clone()), *total);
            *total += row.audio.ulaw().len();
            if *total == before {
                let what = "the audio file was not uploaded".to_owned();
                let hint = "use `tandem apply` on a tables file under 16 MB, or send the WAV file in Base64 as `audio`";
                self.fault(key, "file", what, hint);
            } else if (before..*total).contains(&*limit) {
                let what = format!("all announcements together exceed {} MB", *limit >> 20);
                self.fault(key, "name", what, "shorten or remove some, or record them at 8 kHz");
            }
        }
    }

    fn owned_announcements(&mut self) {
        let mut totals = BTreeMap::<&str, usize>::new();
        for row in self.tables.announcements().values() {
            let Some(account) = &row.account else { continue };
            let key = RowKey::Announcement(row.name.clone());
            self.refer(&key, "account", Kind::Account, Some(account));
            let total = totals.entry(account).or_default();
            let before = *total;
            *total += row.audio.ulaw().len();
            if prompts::BUILT_IN_NAMES.contains(&&*row.name) {
                let what = "it replaces a built-in announcement for all accounts".to_owned();
                self.fault(key, "account", what, "remove `account`, or choose another name");
            } else if (before..*total).contains(&Announcement::MAX_ACCOUNT_BYTES) {
                let what = "the account's announcements would last more than 6 minutes together".to_owned();
                self.fault(key, "audio", what, "shorten or remove some");
            }
        }
    }

    pub(super) fn account_announcements(&mut self, account: &Account) {
        for (field, name) in account.announcements.iter().flat_map(|occasions| occasions.each()) {
            self.refer(&RowKey::Account(account.name.clone()), field, Kind::Announcement, Some(name));
        }
    }
}
