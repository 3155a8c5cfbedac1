//! Warns about extensions that are emergency numbers. Those that a screen lists are errors.

use super::WarningCollector;
use crate::row::RowKey;
use crate::rows::{Extension, Name};

impl WarningCollector<'_> {
    pub(super) fn extensions(&mut self, key: &RowKey, field: &str, account: Option<&Name>, extensions: &[Extension]) {
        let country = account.and_then(|account| self.after.accounts().get(account)?.country());
        for extension in extensions {
            if let Some(number) = extension.emergency_number(country) {
                self.doubt("emergency extension", key, field, || {
                    format!("extension {extension} collides with the emergency number {number}; use another one")
                });
            }
        }
    }
}
