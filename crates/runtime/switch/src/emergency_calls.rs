//! Counts the results of emergency calls, and remembers the last failure.

use ::call::record::{CdrOperation, CdrRow, EndedBy};
use parking_lot::Mutex;
use primitives::clock::Wall;
use routing::{CallOrigin, View};
use std::sync::Arc;

/// A caller who hangs up after this long without ringing has been failed by the network, in milliseconds.
const EMERGENCY_NO_RINGING_FAILURE_MS: u64 = 6_000;
/// The most digits of an emergency number.
const MAX_EMERGENCY_NUMBER_DIGITS: usize = 5;

fn result_counter(result: &'static str) -> metrics::Counter {
    metrics::counter!("tandem_emergency_calls_total", "result" => result)
}

/// The emergency calls of this node.
#[derive(Debug)]
pub struct EmergencyCallResults(Mutex<Option<(Wall, String)>>);

impl Default for EmergencyCallResults {
    fn default() -> Self {
        // An alert sees the first failure only if the series exists before it.
        ["answered", "cancelled", "failed"].into_iter().for_each(|result| result_counter(result).increment(0));
        Self(Mutex::default())
    }
}

impl EmergencyCallResults {
    /// When the last one failed, and a description without the caller's number.
    pub fn last_failure(&self) -> Option<(Wall, String)> {
        self.0.lock().clone()
    }

    pub(crate) fn observe_cdr(&self, record: &CdrOperation, view: impl FnOnce() -> Arc<View>) {
        let CdrOperation::Close(row) = record else { return };
        let is_listed = || row.extension.findings.as_ref().is_some_and(|it| it.emergency().name() == "call");
        if !row.is_final
            || !(is_listed() || row.called_in.len() <= MAX_EMERGENCY_NUMBER_DIGITS && is_unlisted(&view(), row))
        {
            return;
        }
        let had_no_cause = row.ringing.is_some()
            || row.ended.0.saturating_sub(row.started.0) < EMERGENCY_NO_RINGING_FAILURE_MS && row.attempt <= 1;
        match row.answered {
            Some(_) => result_counter("answered").increment(1),
            None if row.ended_by == EndedBy::Caller && had_no_cause => result_counter("cancelled").increment(1),
            None => {
                result_counter("failed").increment(1);
                let what = format!(
                    "emergency call {} to {} failed with {} ({})",
                    row.call, row.called_in, row.sip_code, row.reason
                );
                tracing::warn!(call = %row.call, code = row.sip_code, "emergency: a call has failed");
                *self.0.lock() = Some((row.ended, what));
            }
        }
    }
}

/// Whether a call that followed the plan was to an emergency number of its caller's country.
fn is_unlisted(view: &View, row: &CdrRow) -> bool {
    let user = view.user(&row.extension.ingress_user).map(|user| CallOrigin::User(user));
    user.or_else(|| Some(CallOrigin::Trunk(view.trunk(&row.ingress_trunk)?))).is_some_and(|origin| {
        let is_national = view.notation(origin).country.is_some_and(|country| country.is_emergency(&row.called_in));
        is_national && !view.is_internal_number(origin, &row.called_in)
    })
}
