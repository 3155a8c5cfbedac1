//! A prepaid balance that must follow the CDRs through a fault.

use std::time::Duration;

use local_cluster::HANG_TIMEOUT;
use tests::Cluster;
use tests::cdr::millionths;
use tests::cluster::Member;
use tests::process::{holds_within, report};

const OPENING_BALANCE: &str = "5000.00";
/// The timeout for the last CDRs to be written and posted.
const POSTING_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the PBX's account prepaid. Every second of a call costs another amount with six decimals.
#[track_caller]
pub(crate) fn open_prepaid_account(cluster: &Cluster<'_>) {
    let tables = format!(
        r#"
[[account]]
name = "acme"
currency = "EUR"
billing = "prepaid"
balance = "{OPENING_BALANCE}"
plan = "retail"
sell_deck = "acme-sell"

[[deck]]
name = "acme-sell"
currency = "EUR"

[[deck.rate]]
prefix = "44"
rate = "0.6173"
connect_fee = "0.0107"
initial = 1
next = 1
"#
    );
    let revision = cluster.apply(cluster.members()[0].name(), &tables);
    cluster.wait_revision(revision, HANG_TIMEOUT);
}

/// Checks that every node shows the opening balance minus the amounts of all CDRs, corrections included.
#[track_caller]
pub(crate) fn assert_balance_matches_cdrs(cluster: &Cluster<'_>) {
    let opening = millionths(OPENING_BALANCE);
    let mut charged = 0;
    let mut balances = Vec::new();
    let is_matching = holds_within(POSTING_TIMEOUT, || {
        charged = sum_charges(cluster);
        balances = cluster.members().iter().map(read_balance).collect();
        balances.iter().all(|balance| *balance == opening - charged)
    });
    let amounts = format!("opening balance {opening}, CDRs {charged}, closing balances {balances:?}, in millionths");
    assert!(is_matching, "{amounts}\n{}", cluster.logs());
    assert!(charged > 0, "no call was charged: {amounts}");
    report(&amounts);
}

fn sum_charges(cluster: &Cluster<'_>) -> i64 {
    let rows = cluster.members().iter().flat_map(Member::cdrs);
    rows.filter(|row| !row.sell_amount.is_empty()).map(|row| millionths(&row.sell_amount)).sum()
}

#[track_caller]
fn read_balance(member: &Member) -> i64 {
    let listing = member.json(&["accounts"]);
    let mut accounts = listing["accounts"].as_array().into_iter().flatten();
    let account = accounts.find(|account| account["name"] == "acme").expect("the account exists");
    millionths(account["balance"].as_str().expect("a prepaid account has a balance"))
}
