//! Each account's share of a node's HTTP requests. Its tokens, its portal sessions and `Tandem-Account` all count.

use api::{Principal, Problem};
use parking_lot::Mutex;
use primitives::clock::Instant;
use routing::View;
use schema::Account;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use supervise::{AccountConcurrencyLimiter, ConcurrencyPermit};

/// The most concurrent requests of all accounts. The rest of the server's are left for the provider.
pub(crate) const MAX_CONCURRENT_CUSTOMER_REQUESTS: usize = 128;
/// The most concurrent requests of one account.
const MAX_REQUESTS_PER_ACCOUNT: usize = 16;
/// An account that was idle may send the requests of this long at once.
const ACCOUNT_REQUEST_BURST_WINDOW: Duration = Duration::from_secs(4);

/// What the accounts are using.
pub(crate) struct AccountQuotas {
    slots: AccountConcurrencyLimiter,
    /// The time up to which each account has used its rate, as in the generic cell rate algorithm.
    used_until: Mutex<HashMap<String, Instant>>,
}

impl Default for AccountQuotas {
    fn default() -> Self {
        Self {
            slots: AccountConcurrencyLimiter::new(0, MAX_CONCURRENT_CUSTOMER_REQUESTS, MAX_REQUESTS_PER_ACCOUNT),
            used_until: Mutex::default(),
        }
    }
}

impl AccountQuotas {
    fn take(&self, account: &str, per_second: u32, now: Instant) -> Result<ConcurrencyPermit, Problem> {
        let slot = self.slots.try_acquire(Some(account));
        let slot = slot.ok_or_else(|| throttled("concurrency", "too many requests are in progress".to_owned()))?;
        let mut used = self.used_until.lock();
        let until = used.get(account).map_or(now, |until| now.max(*until)) + Duration::from_secs(1) / per_second.max(1);
        if until > now + ACCOUNT_REQUEST_BURST_WINDOW {
            return Err(throttled("rate", format!("the account may send {per_second} requests per second")));
        }
        if used.insert(account.to_owned(), until).is_none() {
            used.retain(|_, until| *until > now);
        }
        Ok(slot)
    }
}

fn throttled(limit: &'static str, what: String) -> Problem {
    metrics::counter!("tandem_http_throttled_total", "limit" => limit).increment(1);
    Problem::new(429, what).hint("try again in a second")
}

/// One request's use of its account's share. Every request has it as an extension, and the server keeps a clone until
/// the response is sent, so that a slow download counts too.
#[derive(Clone)]
pub struct QuotaPermit {
    shares: Arc<AccountQuotas>,
    slot: Arc<OnceLock<ConcurrencyPermit>>,
}

impl QuotaPermit {
    pub(crate) fn new(shares: Arc<AccountQuotas>) -> Self {
        Self { shares, slot: Arc::default() }
    }

    /// Counts the request against the principal's account. The provider's requests are not limited.
    ///
    /// # Errors
    /// 429 if the account's share is used up. Its rate allows another request within a second.
    pub fn charge(&self, principal: &Principal, view: &View) -> Result<(), Problem> {
        let Some(account) = &principal.account else { return Ok(()) };
        let rate = view.account(account).and_then(|row| row.api_rate).unwrap_or(Account::DEFAULT_API_RATE);
        let slot = self.shares.take(account, rate, supervise::now().mono)?;
        self.slot.get_or_init(|| slot);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_gets_its_burst_and_then_its_rate() {
        let shares = AccountQuotas::default();
        let accepted = [("a", 0), ("b", 0), ("a", 0), ("a", 1), ("a", 60)].map(|(account, second)| {
            let now = Instant::ORIGIN + Duration::from_secs(second);
            (0..100).filter(|_| shares.take(account, 10, now).is_ok()).count()
        });
        assert_eq!(accepted, [40, 40, 0, 10, 40]);
    }
}
