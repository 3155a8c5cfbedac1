//! The effects of a change, including after a restart.

use crate::fixture::{EVERY_KIND, Fixture, account, document};
use raft_store::{Authorship, DocumentApplyOptions, Options, Proposal, TableStoreError};

#[tokio::test]
async fn a_restart_keeps_every_row_and_the_whole_history() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let by = Authorship { who: "ops".into(), token: String::new(), comment: "first".into() };
    let apply = DocumentApplyOptions { by: by.clone(), ..DocumentApplyOptions::default() };
    let applied = fixture.handle.apply(document(EVERY_KIND), apply).await.unwrap();
    assert_eq!(applied.revision, 1);
    fixture.apply(&account("other")).await.unwrap();
    let (rows, history) = (fixture.rows(), fixture.handle.history());
    assert_eq!(rows.plans().len(), 2);

    let fixture = fixture.reopen(dir.path()).await;
    assert_eq!(fixture.rows(), rows);
    assert_eq!(fixture.handle.history(), history);
    assert_eq!(fixture.handle.revision(), 2);
    assert_eq!(history[0].who, by.who);
    assert_eq!((history[0].added, history[0].changed, history[0].deleted), (38, 0, 0));
}

#[tokio::test]
async fn a_dry_run_reports_the_difference_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let dry = DocumentApplyOptions { dry_run: true, ..DocumentApplyOptions::default() };
    let applied = fixture.handle.apply(document(EVERY_KIND), dry).await.unwrap();
    assert_eq!(applied.revision, 0);
    assert!(applied.lines.iter().any(|line| line.starts_with("+ trunk alpha")), "{:?}", applied.lines);
    assert!(fixture.rows().is_empty());
    assert!(fixture.handle.history().is_empty());
}

#[tokio::test]
async fn a_change_that_changes_nothing_makes_no_revision() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    assert_eq!(fixture.apply(EVERY_KIND).await.unwrap().revision, 1);
    let again = fixture.apply(EVERY_KIND).await.unwrap();
    assert_eq!((again.revision, again.lines.len()), (1, 0));
}

#[tokio::test]
async fn listed_plan_is_replaced_and_other_rows_stay() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    fixture
        .apply("[[plan]]\nname = \"retail\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"alpha\"]\n")
        .await
        .unwrap();
    let rows = fixture.rows();
    assert_eq!(rows.plans()["retail"].iter().count(), 1);
    assert_eq!(rows.plans()["retail2"].iter().count(), 1);
    assert_eq!(rows.trunks().len(), 2);
    assert_eq!(fixture.reopen(dir.path()).await.rows(), rows);
}

#[tokio::test]
async fn a_listed_deck_without_rates_keeps_them() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    fixture.apply("[[deck]]\nname = \"sell\"\ncurrency = \"USD\"\n").await.unwrap();
    assert_eq!(fixture.rows().decks()["sell"].rates().count(), 2);
    let one = "[[deck]]\nname = \"sell\"\ncurrency = \"USD\"\n[[deck.rate]]\nprefix = \"49\"\nrate = \"0.02\"\n";
    fixture.apply(one).await.unwrap();
    assert_eq!(fixture.rows().decks()["sell"].rates().count(), 1);
}

#[tokio::test]
async fn pruning_deletes_what_is_not_listed_in_the_tables_that_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    // A name that begins with the name of the plan that goes must not go along.
    let plan = "[[plan]]\nname = \"retail2\"\n[[plan.route]]\nprefix = \"1\"\ntrunks = [\"alpha\"]\n";
    let error = fixture.prune(plan).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Refused(_)), "beta and alice use the plan: {error}");
    fixture.apply("[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"x\"\n").await.unwrap();
    fixture
        .apply("[[trunk]]\nname = \"beta\"\n[trunk.egress]\ngateways = [{ address = \"192.0.2.2:5060\" }]\n")
        .await
        .unwrap();
    fixture.prune(plan).await.unwrap();
    let rows = fixture.rows();
    assert_eq!(rows.plans().keys().map(|name| &**name).collect::<Vec<_>>(), ["retail2"]);
    assert_eq!(rows.trunks().len(), 2);
    assert_eq!(fixture.handle.history().last().unwrap().deleted, 4, "the plan and its three routes");
    assert_eq!(fixture.reopen(dir.path()).await.rows(), rows);
}

#[tokio::test]
async fn only_the_newest_revisions_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::with(Options { revisions_kept: 3, ..Options::new(dir.path()) }).await.unwrap();
    for number in 0..6 {
        fixture.apply(&account(&format!("a{number}"))).await.unwrap();
    }
    let revisions = |fixture: &Fixture| fixture.handle.history().iter().map(|info| info.revision).collect::<Vec<_>>();
    assert_eq!(revisions(&fixture), [4, 5, 6]);
    let fixture = fixture.reopen(dir.path()).await;
    assert_eq!(revisions(&fixture), [4, 5, 6]);
    let by = Authorship::default();
    let error = fixture.handle.rollback(2, by.clone(), false).await.unwrap_err();
    assert!(matches!(error, TableStoreError::NoRevision { asked: 2, oldest: 3, newest: 6 }), "{error}");
    fixture.handle.rollback(3, by, false).await.unwrap();
    assert_eq!(fixture.rows().accounts().len(), 3);
}

#[tokio::test]
async fn past_revisions_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    fixture.apply(&account("other")).await.unwrap();
    fixture.apply(&account("third")).await.unwrap();
    assert_eq!(fixture.handle.show(2).await.unwrap(), ["+ account other"]);
    assert!(fixture.handle.show(0).await.unwrap().is_empty());
    assert!(matches!(fixture.handle.show(4).await, Err(TableStoreError::NoRevision { .. })));
}

#[tokio::test]
async fn a_proposal_for_another_revision_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let error = fixture.handle.propose(Proposal { expect: Some(0), ..Proposal::default() }).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Moved { expected: 0, found: 1 }));
    let late = DocumentApplyOptions { expect: Some(7), ..DocumentApplyOptions::default() };
    let error = fixture.handle.apply(document(""), late).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Moved { expected: 7, found: 1 }));
}

#[tokio::test]
async fn past_diffs_stay_the_same_after_their_deck_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let deck =
        |rate: &str| format!("[[deck]]\nname = 'd'\ncurrency = 'EUR'\nrate = [{{ prefix = '4', rate = '{rate}' }}]");
    let mut diffs = Vec::new();
    for rate in ["0.1", "0.2"] {
        diffs.push(fixture.apply(&deck(rate)).await.unwrap().lines);
    }
    assert_eq!(fixture.handle.show(2).await.unwrap(), diffs[1]);
    diffs.push(fixture.handle.rollback(0, Authorship::default(), false).await.unwrap().lines);
    for (revision, lines) in (1..).zip(diffs) {
        assert_eq!(fixture.handle.show(revision).await.unwrap(), lines);
    }
}
