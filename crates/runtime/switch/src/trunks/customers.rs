//! Counts how the calls of each customer end their setup. A customer is a trunk, or the SIP users of an account.

use ::call::rejection::SetupResult;
use parking_lot::Mutex;
use protection::rejections::CustomerMetricLabels;
use routing::View;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

/// The calls of one customer since the node started.
#[derive(Clone, Debug, Default)]
pub struct CustomerCallCounts {
    /// Answered calls.
    pub answered: u64,
    /// Calls whose callee was busy, absent or did not answer, and cancelled calls.
    pub unanswered: u64,
    /// All other calls.
    pub failed: u64,
    /// The calls that the switch itself rejected, by reason. They are also in `unanswered` or `failed`.
    pub rejected: BTreeMap<&'static str, u64>,
}

/// The counts of all customers that have placed a call on this node.
#[derive(Default)]
pub struct CallCountsByCustomer(Mutex<FxHashMap<CustomerMetricLabels, CustomerCallCounts>>);

impl CallCountsByCustomer {
    pub(super) fn count_setup_result(
        &self,
        customer: &CustomerMetricLabels,
        result: SetupResult,
        rejected: Option<&'static str>,
    ) {
        let mut all = self.0.lock();
        let calls = all.entry(customer.clone()).or_default();
        match result {
            SetupResult::Answered => calls.answered += 1,
            SetupResult::Unanswered => calls.unanswered += 1,
            SetupResult::Failed => calls.failed += 1,
        }
        if let Some(reason) = rejected {
            *calls.rejected.entry(reason).or_default() += 1;
        }
    }

    /// The counts so far. Customers that are no longer in the tables are forgotten.
    #[must_use]
    pub fn counts_by_customer(&self, view: &View) -> FxHashMap<CustomerMetricLabels, CustomerCallCounts> {
        let mut all = self.0.lock();
        all.retain(|customer, _| Self::customer_exists(view, customer));
        all.clone()
    }

    /// Whether the tables still have this customer.
    #[must_use]
    pub fn customer_exists(view: &View, CustomerMetricLabels { account, trunk }: &CustomerMetricLabels) -> bool {
        match trunk {
            Some(trunk) => view.trunk(trunk).is_some_and(|trunk| trunk.account == *account),
            None => account.as_ref().is_none_or(|account| view.account(account).is_some()),
        }
    }
}
