//! The provider's changes get through, however many a customer makes.

use crate::fixture::{Fixture, account, document};
use futures_util::future::join_all;
use raft_store::{Authorship, DocumentApplyOptions, EditRequest, Handle, Options};
use schema::RowKey;
use schema::resource::{Audience, EditAction, RowEdit, RowEdits};
use std::cell::Cell;

async fn two_customers(options: Options) -> Fixture {
    let fixture = Fixture::with(options).await.unwrap();
    let rows =
        |name: &str| format!("{}\n[[user]]\nname = '{name}'\naccount = '{name}'\npassword = 'x'\n", account(name));
    fixture.apply(&["a", "b"].map(rows).concat()).await.unwrap();
    fixture
}

/// Returns the revision.
async fn change_password(tables: &Handle, name: &str, number: u64) -> u64 {
    let patch = serde_json::json!({ "password": format!("password number {number}") });
    let edit = RowEdit { action: EditAction::Patch(RowKey::User(name.into()), patch), if_match: None };
    let edits = RowEdits { edits: vec![edit], audience: Audience::Customer(name.into()), ..RowEdits::default() };
    tables.edit(EditRequest { edits, ..EditRequest::default() }, None).await.unwrap().revision
}

#[tokio::test]
async fn backlog_of_a_customer_delays_neither_another_nor_the_provider() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = two_customers(Options { queue: 1, ..Options::new(dir.path()) }).await;
    let (tables, text) = (&fixture.handle, account("new"));
    let backlog = join_all((0..8).map(|number| change_password(tables, "a", number)));
    let (backlog, other, provider) = tokio::join!(backlog, change_password(tables, "b", 0), fixture.apply(&text));
    provider.unwrap();
    assert!(other < backlog[7], "{other} {backlog:?}");
    fixture.close().await;
}

#[tokio::test]
async fn exported_file_is_applied_and_undone_amid_a_stream_of_changes() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = two_customers(Options::new(dir.path())).await;
    let (tables, is_done) = (&fixture.handle, Cell::new(false));
    let customer = async |name: &str| {
        while !is_done.get() {
            assert!(change_password(tables, name, tables.revision()).await < 900, "the provider is starved");
        }
    };
    let provider = async {
        let apply = DocumentApplyOptions { since: vec![tables.digest(1).unwrap()], ..DocumentApplyOptions::default() };
        let applied = tables.apply(document(&account("new")), apply).await.unwrap();
        assert!(applied.lines.len() == 1 && tables.view().account("new").is_some(), "{applied:?}");
        tables.undo(applied.revision, None, Authorship::default(), false).await.unwrap();
        is_done.set(true);
    };
    tokio::join!(customer("a"), customer("b"), provider);
    assert!(tables.view().account("new").is_none());
    fixture.close().await;
}
