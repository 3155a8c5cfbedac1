//! Back to an earlier state, for every kind of row and every kind of change.

use crate::fixture::{EVERY_KIND, Fixture, account, altered, document};
use raft_store::{Authorship, DocumentApplyOptions, Proposal, TableStoreError};
use schema::{Change, Kind, Row, RowKey, Tables};

async fn propose(fixture: &Fixture, put: Vec<Row>, delete: Vec<RowKey>) -> u64 {
    let change = Change { put, delete };
    fixture.handle.propose(Proposal { change, ..Proposal::default() }).await.unwrap()
}

async fn back_to(fixture: &Fixture, revision: u64, expected: &Tables) {
    let applied = fixture.handle.rollback(revision, Authorship::default(), false).await.unwrap();
    assert_eq!(&fixture.rows(), expected);
    assert!(!applied.lines.is_empty());
    assert_eq!(fixture.handle.history().last().unwrap().rollback_to, Some(revision));
}

#[tokio::test]
async fn a_changed_row_of_each_kind_comes_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let first = fixture.rows();
    let mut kinds = std::collections::BTreeSet::new();
    for row in first.rows() {
        let Some(other) = altered(&row) else { continue };
        propose(&fixture, vec![other.clone()], vec![]).await;
        assert_eq!(fixture.rows().get(&row.key()), Some(other));
        kinds.insert(row.key().kind());
        back_to(&fixture, 1, &first).await;
        fixture = fixture.reopen(dir.path()).await;
        assert_eq!(fixture.rows(), first);
    }
    assert_eq!(kinds.len(), Kind::WORDS.len() - 1, "only {kinds:?}");
}

#[tokio::test]
async fn deleted_rows_of_each_kind_come_back_and_go_again() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let first = fixture.rows();
    let all = first.rows().map(|row| row.key()).collect();
    let emptied = propose(&fixture, vec![], all).await;
    assert!(fixture.rows().is_empty());
    back_to(&fixture, 1, &first).await;
    back_to(&fixture, emptied, &Tables::default()).await;
    back_to(&fixture, 1, &first).await;
    assert_eq!(fixture.reopen(dir.path()).await.rows(), first);
}

#[tokio::test]
async fn the_empty_tables_of_the_start_can_be_returned_to() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    back_to(&fixture, 0, &Tables::default()).await;
    assert!(fixture.reopen(dir.path()).await.rows().is_empty());
}

#[tokio::test]
async fn a_rollback_of_tables_that_have_moved_on_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let seen = propose(&fixture, vec![], vec![fixture.rows().rows().last().unwrap().key()]).await;
    // Another operator makes a change while the prompt is on the screen.
    let now = propose(&fixture, vec![], vec![fixture.rows().rows().last().unwrap().key()]).await;
    for dry_run in [true, false] {
        let error = fixture.handle.rollback_from(Some(seen), 1, Authorship::default(), dry_run).await.unwrap_err();
        assert!(
            matches!(error, raft_store::TableStoreError::Moved { expected, found } if (expected, found) == (seen, now)),
            "{error}"
        );
    }
    assert_eq!(fixture.handle.revision(), now);
    fixture.handle.rollback_from(Some(now), 1, Authorship::default(), false).await.unwrap();
}

#[tokio::test]
async fn a_dry_rollback_only_reports_the_difference() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let applied = fixture.handle.rollback(0, Authorship::default(), true).await.unwrap();
    assert_eq!(applied.revision, 1);
    assert!(applied.lines.iter().any(|line| line.starts_with("- trunk alpha")));
    assert!(!fixture.rows().is_empty());
}

#[tokio::test]
async fn undoing_one_revision_keeps_later_ones() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let tables = &fixture.handle;
    let apply = |text: String| tables.apply(document(&text), DocumentApplyOptions::default());
    apply(format!("{}{}", account("a"), account("b"))).await.unwrap();
    apply(account("a").replace("EUR", "USD")).await.unwrap();
    apply(account("c")).await.unwrap();
    let undo = |revision: u64, dry_run: bool| tables.undo(revision, None, Authorship::default(), dry_run);
    let currency = || tables.view().tables().accounts()["a"].currency.to_string();
    assert_eq!((undo(2, true).await.unwrap().revision, currency()), (3, "USD".to_owned()), "it was only asked");
    let undone = undo(2, false).await.unwrap();
    assert_eq!((undone.revision, undone.lines.len(), currency()), (4, 1, "EUR".to_owned()));
    assert!(tables.view().tables().accounts().contains_key("c"), "it came later");
    assert_eq!(undo(2, false).await.unwrap().revision, 4, "there is nothing left to take back");
    // The account was changed since it was made.
    let error = undo(1, false).await.unwrap_err();
    assert!(
        matches!(&error, TableStoreError::Entangled { revision: 1, why } if why.contains("account a: revision 4")),
        "{error}"
    );
    assert!(matches!(undo(9, true).await, Err(TableStoreError::NoRevision { asked: 9, .. })));
    let moved = tables.undo(3, Some(3), Authorship::default(), false).await;
    assert!(matches!(moved, Err(TableStoreError::Moved { expected: 3, found: 4 })), "{moved:?}");
    undo(3, false).await.unwrap();
    assert!(!tables.view().tables().accounts().contains_key("c"));
    fixture.close().await;
}
