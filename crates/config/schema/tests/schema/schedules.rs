//! Schedules, and the columns of an operator's interventions.

use crate::{complaints, tables_of};
use schema::resource::{EditAction, EditError, EditErrorCode, RowEdit, RowEdits};
use schema::{Kind, RowKey, Tables};
use serde_json::{Value, json};

const TABLES: &str = "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nsuspended = true\ndivert = 'user:bob'\n\
                      [[user]]\nname = 'bob'\npassword = 'p'\n";

fn edit(tables: &Tables, action: EditAction) -> Result<Tables, Vec<EditError>> {
    let edits = RowEdits { edits: vec![RowEdit { action, if_match: None }], ..RowEdits::default() };
    edits.apply(tables).map(|edited| edited.after)
}

fn schedule(tables: &Tables, name: &str, at: &str, change: &Value) -> Result<Tables, Vec<EditError>> {
    let row = json!({ "name": name, "at": at, "changes": [change] });
    edit(tables, EditAction::Create { kind: Kind::Schedule, parent: None, row })
}

#[test]
fn edits_of_a_schedule_succeed_once_and_not_after_it_was_changed() {
    let change = json!({ "action": "patch", "table": "accounts", "key": "acme", "row": r#"{"cps": 5}"# });
    let tables = schedule(&tables_of(TABLES), "s", "2036-01-01", &change).expect("valid");
    assert_eq!(tables_of(&tables.to_toml()), tables);
    let edits = tables.edits_of(&tables.schedules()["s"]).expect("readable");
    let after = edits.apply(&tables).expect("the first time").after;
    assert_eq!((after.accounts().get("acme").map(|row| row.cps), after.schedules().len()), (Some(5), 0));
    assert_eq!(edits.apply(&after).expect_err("the second time")[0].code, EditErrorCode::NotFound);
    let postponed = edit(&tables, EditAction::Patch(RowKey::Schedule("s".into()), json!({ "at": "2037-01-01" })));
    assert_eq!(edits.apply(&postponed.expect("valid")).expect_err("it has changed")[0].code, EditErrorCode::Stale);
}

#[test]
fn schedule_may_depend_only_on_an_earlier_one() {
    let create = json!({ "action": "create", "table": "screens", "row": r#"{"name": "night"}"# });
    let delete = json!({ "action": "delete", "table": "screens", "key": "night" });
    let tables = schedule(&tables_of(TABLES), "b", "2036-01-02", &create).expect("valid");
    assert!(schedule(&tables, "a", "2036-01-03", &delete).is_ok());
    let refusal = schedule(&tables, "c", "2036-01-01", &delete).expect_err("too early").remove(0);
    assert_eq!(refusal.what, "schedule c would fail: there is no screen night");
    assert_eq!(refusal.field.as_deref(), Some("changes[0]"));
}

#[test]
fn malformed_changes_and_secrets_are_refused() {
    for (change, complaint) in [
        ("action = 'delete', table = 'schedules', key = 'a'", "not a table that a schedule can change"),
        ("action = 'delete', table = 'rates', key = '44'", "`parent` is required"),
        ("action = 'delete', table = 'numbers', key = 'bob'", "not the key of a number"),
        ("action = 'patch', table = 'users', key = 'bob', row = '[]'", "not a JSON object"),
        (r#"action = 'patch', table = 'trunks', key = 'a', row = '{"ingress": {"password": "p"}}'"#, "cannot hold"),
        (r#"action = 'patch', table = 'webhooks', key = 'a', row = '{"url": "https://u:p@h"}'"#, "cannot hold"),
    ] {
        let messages =
            complaints(&format!("[[schedule]]\nname = 's'\nat = '2036-01-01'\nchanges = [{{ {change} }}]\n"));
        assert!(messages.iter().any(|line| line.contains(complaint)), "{change}: {messages:?}");
    }
}

#[test]
fn interventions_are_not_lost_unnoticed() {
    let tables = tables_of(TABLES);
    let losses = tables.losses(&tables_of(&TABLES.replace("suspended = true\ndivert = 'user:bob'\n", "")));
    assert_eq!(losses, ["account acme: it is no longer suspended, its numbers are no longer diverted"]);
    let delete = EditAction::Delete { key: RowKey::User("bob".into()), cascade: false };
    assert_eq!(edit(&tables, delete).expect_err("calls are diverted to bob")[0].code, EditErrorCode::InUse);
}

#[test]
fn change_that_breaks_a_pending_schedule_is_reported_once() {
    let did = json!({ "number": "+442071230000", "to": "user:bob" });
    let create = json!({ "action": "create", "table": "numbers", "row": did.to_string() });
    let other = json!({ "action": "patch", "table": "accounts", "key": "acme", "row": r#"{"cps": 5}"# });
    for earlier in [0, 25] {
        let mut tables = schedule(&tables_of(TABLES), "cut-over", "2036-02-01", &create).expect("valid");
        for serial in 0..earlier {
            tables = schedule(&tables, &format!("s{serial}"), "2036-01-01", &other).expect("valid");
        }
        let early =
            edit(&tables, EditAction::Create { kind: Kind::Number, parent: None, row: did.clone() }).expect("valid");
        let broken = vec![(schema::Name::from("cut-over"), "number +442071230000 already exists".to_owned())];
        assert_eq!(early.schedules_broken_since(&tables), broken);
        let later =
            edit(&early, EditAction::Patch(RowKey::User("bob".into()), json!({ "external_id": "b" }))).expect("valid");
        assert!(later.schedules_broken_since(&early).is_empty());
        assert_eq!(later.failing_schedules(), broken);
    }
}
