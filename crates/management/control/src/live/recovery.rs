//! Restores the books from the backup of a lost cluster, and charges the stored calls that they lack.

use super::Control;
use super::node_query::{NodeQuery, NodeReply};
use crate::ControlPlane as _;
use api::{Imported, Problem, show_time};
use cdr::{Column, Filter, Store};
use ledger::credit::{AccountBook, Calendar, Money};
use ledger::{BundleUsage, Change, ChangeOutcome, Payment, RecoveryStage, RecoveryStep, StoredCdrSums};
use primitives::clock::Wall;
use raft_store::Handle;
use raft_store::backup::{Backup, BackupHeader, LedgerBackup};
use schema::Name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use supervise::blocking;
use tokio::time::{Instant, sleep};

/// How far before a backup its CDRs are compared with it: to the start of the previous day in any time zone.
pub(super) const LEDGER_RESTORE_CDR_LOOKBACK_MS: u64 = 50 * 3_600_000;
/// A backup of this age that is restored once more is meant for its tables, and the CDRs are not read again.
const STALE_BACKUP_AGE_MS: u64 = 30 * 86_400_000;
/// The longest wait for the history to be complete, and for the nodes to post their own CDRs.
const LEDGER_RESTORE_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);
const LEDGER_RESTORE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the charges are computed if calls keep changing the books meanwhile.
const MAX_LEDGER_RESTORE_CHARGE_ROUNDS: usize = 3;
/// The most books in one Raft entry.
const MAX_BALANCES_PER_RAFT_ENTRY: usize = 500;

/// Books whose restore has begun, and needs the backup's tables to go on.
pub(super) struct PendingLedgerRestore(Arc<Backup>);

/// Does what must precede the tables. The result is `None` in the backup's own cluster, where later spending stands.
pub(super) async fn begin(
    control: &Control,
    backup: Arc<Backup>,
    answer: &mut Imported,
) -> Result<Option<PendingLedgerRestore>, Problem> {
    let (tables, head) = (&control.parts.tables, &backup.head);
    let is_own =
        head.cluster == tables.cluster().id || head.ledger.logs.iter().any(|log| tables.ledger().place(*log).is_some());
    if !is_own {
        check_invoices(tables, &head.ledger).await?;
    }
    let (history, shared) = (control.local.history.clone(), Arc::clone(&backup));
    if let Err(error) = blocking(move || restore_erasures(&history, &shared.head)).await {
        answer.warnings.push(format!("the erased numbers are not restored: {error}"));
    }
    if is_own {
        return Ok(None);
    }
    if let Some(made) = starting_point(tables, head).await? {
        let has_invoicing =
            !head.ledger.billing.is_empty() || backup.tables.accounts().values().any(|it| it.invoice.is_some());
        let begin =
            RecoveryStep::Begin { cluster: head.cluster.clone(), made, has_invoicing, restored_until: BTreeMap::new() };
        tables.submit(Change::Recover(begin)).await?;
        let steps = head.ledger.days_from(&head.cluster, &tables.ledger());
        for step in steps {
            tables.submit(Change::Recover(step)).await?;
        }
        if let Err(why) = charge_late_calls(control, &backup, made).await {
            answer
                .warnings
                .push(format!("calls since the backup may be uncharged, because {why}; restore it again later"));
        }
    }
    Ok(Some(PendingLedgerRestore(backup)))
}

impl PendingLedgerRestore {
    /// Restores the balances, payments, fees and invoices.
    pub(super) async fn finish(self, tables: &Handle, answer: &mut Imported) -> Result<(), Problem> {
        let head = &self.0.head;
        let entered = async {
            tables.open_accounts().await?;
            let opening = |account: &str| tables.books().book(account).map_or(Money::ZERO, AccountBook::opening);
            let mut changes = head.ledger.changes_from(&head.cluster, supervise::now().wall.0, opening);
            let reached =
                Change::Recover(RecoveryStep::Reach { cluster: head.cluster.clone(), stage: RecoveryStage::Balances });
            changes.extend(tables.ledger().restored_backup(&head.cluster).map(|_| reached));
            for change in changes {
                tables.submit(change).await?;
            }
            Ok::<_, raft_store::TableStoreError>(())
        };
        entered.await.map_err(|error| {
            let what = format!("the tables are restored, but the account balances are not: {error}");
            Problem::new(503, what).hint("restore the same backup again; nothing is posted twice")
        })?;
        let outages = availability::SpanLogChange { spans: head.ledger.availability.clone(), expire: None };
        if let Err(error) = tables.change_availability(outages).await {
            answer.warnings.push(format!("the list of outages is not restored: {error}"));
        }
        answer.summary.push_str(&format!("; balances of {} accounts", head.ledger.accounts.len()));
        if tables.ledger().holds_invoices() {
            answer
                .warnings
                .push("no invoice is issued until you name the last one with `tandem invoices resume`".to_owned());
        }
        Ok(())
    }
}

/// Applies a backup's erasures to the history. It blocks.
pub(super) fn restore_erasures(history: &cdr_store::History, head: &BackupHeader) -> Result<(), String> {
    let erasures: Result<Vec<_>, _> = head.erasures.iter().cloned().map(serde_json::from_value).collect();
    history.restore_erasures(&erasures.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// The time of the backup, if the books start from this backup and not from another one of its cluster.
async fn starting_point(tables: &Handle, head: &BackupHeader) -> Result<Option<Wall>, Problem> {
    let made = api::parse_time(&head.made);
    let begun = tables.ledger().restored_backup(&head.cluster);
    let is_finished = tables.ledger().has_reached(&head.cluster, RecoveryStage::Balances);
    match begun {
        Some(begun) if Some(begun) == made => {
            Ok(made.filter(|_| !is_finished || supervise::now().wall.0 < begun.0 + STALE_BACKUP_AGE_MS))
        }
        Some(_) if is_finished => Ok(None),
        Some(begun) => {
            let what = format!("the restore of the backup from {} is unfinished", show_time(begun));
            Err(Problem::new(409, what).hint("restore that backup again first"))
        }
        None => {
            // All that shows a restore by an older release, or by a cluster that was itself lost.
            let (reference, payments) = (
                format!("{}{}", Payment::RESTORE_REFERENCE_PREFIX, head.cluster),
                tables.payments(None, usize::MAX).await?,
            );
            Ok(made.filter(|_| payments.iter().all(|payment| payment.reference != reference)))
        }
    }
}

/// Refuses billing records that compete with this cluster's own for a number, or for a place in an account's history.
async fn check_invoices(tables: &Handle, backup: &LedgerBackup) -> Result<(), Problem> {
    let own = tables.billing_records(None).await?;
    let by_place: BTreeMap<_, _> = own.iter().map(|record| ((&record.account, record.sequence), record)).collect();
    let by_number: BTreeMap<_, _> = own.iter().filter_map(|record| Some((record.number()?, record))).collect();
    for record in &backup.billing {
        let rivals =
            [by_place.get(&(&record.account, record.sequence)), record.number().and_then(|it| by_number.get(&it))];
        if let Some(rival) = rivals.into_iter().flatten().find(|rival| **rival != record) {
            let what = format!("this cluster has already billed `{}`, in conflict with the backup", rival.account);
            return Err(Problem::new(409, what).hint("restore into a cluster that has issued no invoice"));
        }
    }
    Ok(())
}

/// Charges the difference between the stored CDRs and both ledgers.
///
/// The order makes it exact. Every call in the copy of the ledger is stored by the time of the sum. Any other call in
/// the sum that a node posts itself has changed its book by the time of the charge, which then skips that book.
/// A node that joins later finds in the ledger which of its calls are in the sum.
async fn charge_late_calls(control: &Control, backup: &Arc<Backup>, made: Wall) -> Result<(), String> {
    let (tables, head) = (&control.parts.tables, &backup.head);
    if backup.tables.decks().is_empty() {
        return Ok(());
    }
    let store = control.cdr_store().ok_or("this node has no CDR history")?;
    for _ in 0..MAX_LEDGER_RESTORE_CHARGE_ROUNDS {
        let ledger = tables.ledger().clone();
        let is_complete = becomes_complete(Arc::clone(&store)).await;
        let (store, shared) = (Arc::clone(&store), Arc::clone(backup));
        let (stored, restored_until) =
            blocking(move || sum(&*store, &shared, made)).await.map_err(|error| error.to_string())?;
        let begin = RecoveryStep::Begin { cluster: head.cluster.clone(), made, has_invoicing: false, restored_until };
        tables.submit(Change::Recover(begin)).await.map_err(|error| error.to_string())?;
        let late = ledger.late_charges(&stored, &head.cluster, &head.ledger.recent, &head.ledger.plans);
        if !late.is_empty() {
            tokio::time::timeout(LEDGER_RESTORE_CATCH_UP_TIMEOUT, until_posted(control))
                .await
                .map_err(|_| "not every node posts its CDRs")?;
        }
        let mut is_done = true;
        for books in late.chunks(MAX_BALANCES_PER_RAFT_ENTRY) {
            let outcome = tables.submit(Change::Recover(RecoveryStep::Charge(books.to_vec()))).await;
            is_done &= outcome.map_err(|error| error.to_string())? == ChangeOutcome::Done;
        }
        if is_done {
            return if is_complete { Ok(()) } else { Err("the CDR history is still incomplete".to_owned()) };
        }
    }
    Err("new calls keep changing the balances".to_owned())
}

/// Waits until the store has every call that has ended by now; `false` if that takes too long.
pub(super) async fn becomes_complete(store: Arc<dyn Store>) -> bool {
    let (now, deadline) = (supervise::now().wall, Instant::now() + LEDGER_RESTORE_CATCH_UP_TIMEOUT);
    while Instant::now() < deadline {
        let store = Arc::clone(&store);
        if blocking(move || store.complete_until().is_ok_and(|until| until >= now)).await {
            return true;
        }
        sleep(LEDGER_RESTORE_POLL_INTERVAL).await;
    }
    false
}

/// Waits until every node has posted the CDRs that it has now.
async fn until_posted(control: &Control) {
    let (mut goals, log) = (BTreeMap::new(), &control.parts.cdr);
    loop {
        let read =
            |answer| if let NodeReply::Posted { written, posted } = answer { Some((written, posted)) } else { None };
        let mut heard = control.peers.ask(&NodeQuery::Posted, read).await;
        heard.replies.push((control.parts.cluster.own_node_id(), (log.next_row_number(), log.first_unposted_row())));
        heard.replies.retain(|(node, (written, posted))| *posted < *goals.entry(*node).or_insert(*written));
        if heard.replies.is_empty() && heard.missing.is_empty() {
            return;
        }
        sleep(LEDGER_RESTORE_POLL_INTERVAL).await;
    }
}

/// The stored charges, and the end of each node's latest stored call.
fn sum(store: &dyn Store, backup: &Backup, made: Wall) -> Result<(StoredCdrSums, BTreeMap<Name, Wall>), cdr::Error> {
    let mut latest = BTreeMap::<Name, Wall>::new();
    let (tables, has_days) = (&backup.tables, !backup.head.ledger.logs.is_empty());
    let (mut sums, mut calendars) = (StoredCdrSums::default(), BTreeMap::new());
    let filter =
        Filter { since: Some(Wall(made.0.saturating_sub(LEDGER_RESTORE_CDR_LOOKBACK_MS))), ..Filter::default() };
    cdr::scan(store, filter, |row| {
        let (ended, charges) = (row.ended(), row.charges().filter(|charge| !charge.account.is_empty()));
        let of_node = latest.entry(row.get(Column::Node).into()).or_default();
        *of_node = ended.max(*of_node);
        for charge in charges {
            let (name, account) = (Name::from(charge.account.as_str()), tables.accounts().get(charge.account.as_str()));
            let (first_day, calendar) = calendars.entry(name.clone()).or_insert_with(|| {
                let mut calendar = Calendar::of(account.and_then(|it| it.timezone.as_deref()));
                (calendar.day(made).0 - 1, calendar)
            });
            let (day, amount) = (calendar.day(ended), cdr_log::posted_amount(tables, row, &charge));
            // An earlier row without terms may be from an archive that no ledger was meant to post.
            let counts = ended > made || has_days && day.0 >= *first_day && charge.terms.is_some();
            if !counts || amount == Money::ZERO {
                continue;
            }
            if let Some((bundle, minutes)) = account.and_then(|account| cdr_log::bundle_of(account, row, &charge)) {
                let usage =
                    BundleUsage { account: name.clone(), bundle, minutes, day, seconds: charge.billed_seconds, amount };
                sums.add_usage(&usage, ended > made);
            }
            sums.add((if charge.pays() { name } else { ledger::vendor::book_name(&name) }, day, amount), ended > made);
        }
        Ok::<_, cdr::Error>(())
    })?;
    // A call that a wrong clock has dated in the future must not cover calls that are yet to come.
    let now = supervise::now().wall;
    Ok((sums, latest.into_iter().map(|(node, ended)| (node, ended.min(now))).collect()))
}
