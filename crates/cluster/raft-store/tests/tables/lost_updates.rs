//! Documents that were written from older tables.

use crate::fixture::{Fixture, account, document};
use raft_store::{Authorship, DocumentApplyOptions, TableStoreError};

fn by(who: &str, since: Vec<u64>) -> DocumentApplyOptions {
    DocumentApplyOptions {
        by: Authorship { who: who.to_owned(), token: String::new(), comment: String::new() },
        since,
        ..DocumentApplyOptions::default()
    }
}

fn plan(trunks: &str) -> String {
    let trunk = |name: &str| {
        format!("[[trunk]]\nname = \"{name}\"\n[trunk.egress]\ngateways = [{{ address = \"192.0.2.1\" }}]\n")
    };
    let plan = format!("[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [{trunks}]\n");
    format!("{}{}{plan}", trunk("a"), trunk("b"))
}

#[tokio::test]
async fn stale_document_does_not_silently_revert_later_changes() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let tables = &fixture.handle;
    let first = format!("{}{}", account("mine"), account("theirs"));
    tables.apply(document(&first), DocumentApplyOptions::default()).await.unwrap();
    let exported = tables.digest(1).expect("it is known");
    let theirs = first.replacen("EUR", "USD", 2).replacen("USD", "EUR", 1);
    tables.apply(document(&theirs), by("ann", Vec::new())).await.unwrap();
    // The other row may be changed by a file of before.
    let mine = account("mine").replace("EUR", "GBP");
    tables.apply(document(&mine), by("bob", vec![exported])).await.unwrap();
    let error = tables.apply(document(&first), by("bob", vec![exported])).await.unwrap_err();
    let TableStoreError::Overtaken(rows) = &error else { panic!("{error}") };
    assert_eq!(rows, &["account mine: revision 3 by bob", "account theirs: revision 2 by ann"]);
    // A fresh export, or an explicit overwrite, is not rejected.
    let now = tables.digest(3).expect("it is known");
    for since in [vec![now], Vec::new(), vec![12_345]] {
        let dry = DocumentApplyOptions { dry_run: true, ..by("bob", since) };
        assert_eq!(tables.apply(document(&first), dry).await.unwrap().lines.len(), 2);
    }
    fixture.close().await;
}

#[tokio::test]
async fn pruning_deletes_no_row_added_since_the_export() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    let tables = &fixture.handle;
    let old = account("old");
    tables.apply(document(&old), DocumentApplyOptions::default()).await.unwrap();
    let exported = tables.digest(1).expect("it is known");
    tables.apply(document(&account("new")), by("ann", Vec::new())).await.unwrap();
    tables.apply(document(&plan("\"a\"")), by("ann", Vec::new())).await.unwrap();
    for text in [old.as_str(), "plan = []\n"] {
        let prune = DocumentApplyOptions { prune: true, ..by("bob", vec![exported]) };
        let error = tables.apply(document(text), prune).await.unwrap_err();
        assert!(matches!(error, TableStoreError::Overtaken(_)), "{error}");
    }
    assert_eq!(tables.revision(), 3);
    fixture.close().await;
}
