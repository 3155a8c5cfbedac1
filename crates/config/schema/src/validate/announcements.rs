//! Validates announcements, and the references to them.

use super::Rules;
use crate::row::{Kind, RowKey};
use crate::rows::{Account, Announcement};

impl Rules<'_> {
    pub(super) fn announcements(&mut self) {
        let mut total = 0;
        for row in self.tables.announcements().values() {
            let (key, before) = (RowKey::Announcement(row.name.clone()), total);
            total += row.audio.ulaw().len();
            if total == before {
                let what = "the audio file was not uploaded".to_owned();
                let hint = "use `tandem apply` on a tables file under 16 MB, or send the WAV file in Base64 as `audio`";
                self.fault(key, "file", what, hint);
            } else if (before..total).contains(&Announcement::MAX_TOTAL_BYTES) {
                let what = format!("all announcements together exceed {} MB", Announcement::MAX_TOTAL_BYTES >> 20);
                self.fault(key, "name", what, "shorten or remove some, or record them at 8 kHz");
            }
        }
    }

    pub(super) fn account_announcements(&mut self, account: &Account) {
        for (field, name) in account.announcements.iter().flat_map(|occasions| occasions.each()) {
            self.refer(&RowKey::Account(account.name.clone()), field, Kind::Announcement, Some(name));
        }
    }
}
