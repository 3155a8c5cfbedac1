//! Finds the outages of trunks and customers in the results of this node's calls.

use super::quality_reports::is_of_callee;
use ::call::record::{CallDirection, CdrOperation, CdrRow, EndedBy};
use availability::{FailedCallTracker, ServiceCondition, SpanLog, Subject};
use parking_lot::Mutex;
use primitives::clock::Wall;
use schema::Trunk;
use sip::status;
use std::sync::atomic::{AtomicBool, Ordering};

/// The CDR reasons of calls that get 503 because of the customer's own limits or conduct.
const CUSTOMER_FAULT_REASONS: [&str; 5] =
    ["no channel free", "over the rate", "account limit reached", "operator", "ended by fraud control"];

/// What this node has observed of availability.
#[derive(Default)]
pub struct TrunkOutageTracker {
    failures: Mutex<FailedCallTracker>,
    /// Whether there may be a run of failures. Otherwise a successful call takes no lock.
    has_failures: AtomicBool,
    /// The spans that are not yet replicated.
    pub pending: Mutex<SpanLog>,
}

impl TrunkOutageTracker {
    /// Counts an attempt when it is answered or fails.
    pub(crate) fn observe_cdr(&self, now: Wall, record: &CdrOperation) {
        let row = match record {
            CdrOperation::Open(row) => row,
            CdrOperation::Close(row) if row.answered.is_none() => row,
            CdrOperation::Close(_) | CdrOperation::End(_) | CdrOperation::Revise(_) => return,
        };
        let is_fault = matches!(row.sip_code, status::REQUEST_TIMEOUT | 500..=599) && !is_of_callee(row.q850);
        let is_ours = row.ended_by == EndedBy::Switch;
        if is_fault || is_ours && row.q850 == 20 {
            if CUSTOMER_FAULT_REASONS.contains(&&*row.reason) {
                return;
            }
            // Q.850 41 and 47 are the switch's own faults. With 34, nothing was sent to the trunk either.
            let is_internal = is_ours && matches!(row.q850, 41 | 47);
            let is_unsent = is_internal || is_ours && row.q850 == 34;
            let rejected = if is_ours { None } else { row.extension.destination.map(|to| to.packed_number) };
            let affected = [!is_unsent, row.is_final, row.is_final && is_internal];
            let mut failures = self.failures.lock();
            self.has_failures.store(true, Ordering::Relaxed);
            for (subject, condition) in outage_subjects(row, affected) {
                if let Some(outage) = failures.fail(subject, condition, rejected, now) {
                    self.pending.lock().insert(&outage);
                }
            }
        } else if self.has_failures.load(Ordering::Relaxed)
            && (row.answered.or(row.ringing).is_some() || row.ended_by == EndedBy::Callee)
        {
            let mut failures = self.failures.lock();
            outage_subjects(row, [true; 3]).for_each(|(subject, condition)| failures.succeed(subject, condition));
        }
    }

    /// Forgets old failures.
    pub fn forget_old_failures(&self, now: Wall) {
        let mut failures = self.failures.lock();
        self.has_failures.store(failures.expire(now), Ordering::Relaxed);
    }
}

/// The selected ones of a row's egress trunk, the account that calls an outside number, and the owner of the DID.
fn outage_subjects(
    row: &CdrRow,
    [trunk, caller, called]: [bool; 3],
) -> impl Iterator<Item = (Subject, ServiceCondition)> {
    let is_outbound = row.extension.destination.is_some_and(|to| to.direction() == CallDirection::Outbound);
    let trunk = trunk && !row.egress_trunk.is_empty() && !Trunk::names_local_party(&row.egress_trunk);
    let caller = caller && is_outbound && !row.ingress_account.is_empty();
    let called = called && !row.extension.did_account.is_empty();
    let all = [
        trunk.then(|| (Subject::Trunk(row.egress_trunk.clone()), ServiceCondition::CallsFailed)),
        caller.then(|| (Subject::Account(row.ingress_account.clone()), ServiceCondition::CallsFailed)),
        called.then(|| (Subject::Account(row.extension.did_account.as_str().into()), ServiceCondition::IncomingFailed)),
    ];
    // A test call is aimed at one gateway, and says nothing about the trunk as a whole.
    let is_test = row.ingress_trunk.starts_with(Trunk::TEST_PREFIX);
    all.into_iter().flatten().filter(move |_| !is_test)
}
