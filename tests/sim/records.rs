//! The CDRs that the nodes have written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use tests::{Cdr, cdr};

/// The rows in the closed files of all nodes.
pub(crate) fn rows(folder: &Path) -> Vec<Cdr> {
    let nodes = std::fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    nodes.flat_map(|node| cdr::read(&node.path().join("cdr"))).collect()
}

/// Calls that end before they were answered, whichever clocks their nodes went by.
pub(crate) fn backwards(rows: &[Cdr]) -> Vec<String> {
    let is_wrong = |row: &&Cdr| row.is_answered() && row.ended < row.answered;
    rows.iter().filter(is_wrong).take(3).map(|row| format!("a call ended before it was answered: {row:?}")).collect()
}

/// Those of `calls` that have no final CDR.
pub(crate) fn missing(rows: &[Cdr], calls: &BTreeSet<String>) -> Vec<String> {
    let known: BTreeSet<&str> = rows.iter().filter(|row| row.last).map(|row| &*row.ingress_call_id).collect();
    let missing = calls.iter().filter(|call| !known.contains(call.as_str()));
    missing.take(3).map(|call| format!("{call} rang or was answered, and has no final record")).collect()
}

/// Calls with two final records, and rows that share an `id`. Unless `disks_kept`, rows with one `id` count as one: a
/// node that was put back to an image writes them once more.
///
/// A retransmitted INVITE is a new call if no copy of the first one is left: a call that is rejected before it is dialled
/// has no replica, and a lost disk takes an unanswered one with it.
pub(crate) fn duplicates(rows: &[Cdr], disks_kept: bool) -> Vec<String> {
    let (mut finals, mut faults) = (BTreeMap::new(), Vec::new());
    let mut ids = BTreeMap::new();
    for row in rows {
        let has_no_copy = row.egress_call_id.is_empty() || (!disks_kept && row.reason == "process_died");
        let is_forgotten = has_no_copy && !row.is_answered();
        let same_call = if row.last && !is_forgotten { finals.insert(&row.ingress_call_id, row) } else { None };
        let same_id = ids.insert(&row.id, row).filter(|_| disks_kept);
        if let Some(before) = same_call.filter(|before| before.id != row.id).or(same_id) {
            faults.push(format!("two records of {}: {} and {}", row.ingress_call_id, brief(before), brief(row)));
        }
    }
    faults.truncate(3);
    faults
}

fn brief(row: &Cdr) -> String {
    let Cdr { id, last, node, sip_code, reason, sell_amount, .. } = row;
    format!("{id} (final: {last}) at {node}, {sip_code:?} {reason:?}, charged {sell_amount:?}")
}

/// An account's total charge, in millionths.
pub(crate) fn charged(rows: &[Cdr], account: &str) -> i64 {
    rows.iter()
        .filter(|row| row.payer == account && !row.sell_amount.is_empty())
        .map(|row| cdr::millionths(&row.sell_amount))
        .sum()
}
