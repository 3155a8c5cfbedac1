//! Finds the webhook that wakes a SIP user's apps.

use super::Tables;
use crate::rows::{User, Webhook};

impl Tables {
    /// The webhooks that wake the apps of a SIP user, those of its own account first.
    pub fn push_gateways<'t>(&'t self, user: &'t User) -> impl Iterator<Item = &'t Webhook> {
        let all = || self.webhooks().values().map(|row| &**row).filter(|row| !row.push.is_empty());
        let own = all().filter(move |row| row.account.is_some() && row.account == user.account);
        own.chain(all().filter(|row| row.account.is_none()))
    }

    /// The webhook that wakes a SIP user's apps with this `pn-provider` (RFC 8599 §8.7).
    #[must_use]
    pub fn push_gateway<'t>(&'t self, user: &'t User, provider: &str) -> Option<&'t Webhook> {
        self.push_gateways(user).find(|row| row.push.iter().any(|listed| listed.eq_ignore_ascii_case(provider)))
    }
}
