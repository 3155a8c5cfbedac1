//! The life cycle of DIDs, and port orders.

use crate::{change_of, complaints, tables_of};
use primitives::clock::Wall;
use schema::resource::{EditAction, RowEdit, RowEdits};
use schema::tables::IndexTerm;
use schema::{
    ApplyScope, CallerPolicy, DidSearchFilter, E164, Kind, Number, NumberStatus, Prefix, Row, RowKey, Tables,
};
use serde_json::{Value, json};

const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR" }, { name = "bolt", currency = "EUR" }]
user = [
    { name = "alice", account = "acme", password = "p", caller = "+442071230000" },
    { name = "berlin", account = "acme", password = "p", caller = "+493012345" },
]
number = [
    { number = "+442071230000", account = "acme", to = "user:alice", label = "Alice", record = true },
    { number = "+442071230001", status = "free" },
    { number = "+49301234", account = "acme", to = "user:berlin", open_length = true },
]
[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.1"], caller_policy = "replace", default_caller = "+442071230000" }
"#;
const ACTIVE_DID: &str = "+442071230000";
const FREE_DID: &str = "+442071230001";
const PORT_IN_DIDS: [&str; 2] = ["+441134960000", "+441134960001"];

fn edit(tables: &Tables, actions: impl IntoIterator<Item = EditAction>) -> Result<Tables, String> {
    let edits = actions.into_iter().map(|action| RowEdit { action, if_match: None }).collect();
    let after =
        RowEdits { edits, ..RowEdits::default() }.apply(tables).map_err(|refusals| refusals[0].what.clone())?.after;
    assert_eq!(tables_of(&after.to_toml()), after, "an export restores it");
    Ok(after)
}

fn key(number: &str) -> RowKey {
    RowKey::Number(number.parse().expect("E.164"))
}

fn status(tables: &Tables, number: &str) -> Option<NumberStatus> {
    tables.did(number.parse().expect("E.164")).map(|row| row.status)
}

fn order(name: &str, direction: &str, numbers: &[&str]) -> EditAction {
    let to = (direction == "in").then_some("user:alice");
    let row = json!({ "name": name, "direction": direction, "account": "acme", "numbers": numbers, "to": to });
    EditAction::Create { kind: Kind::Port, parent: None, row }
}

fn advance(name: &str, patch: Value) -> EditAction {
    EditAction::Patch(RowKey::Port(name.into()), patch)
}

#[test]
fn each_status_has_its_own_keys() {
    for (keys, complaint) in [
        ("", "has no `to`"),
        ("status = 'reserved'", "has no `account`"),
        ("status = 'free'\nto = 'number:+4930123456'", "free cannot have `to`"),
        ("status = 'quarantined'\naccount = 'acme'", "cannot have `account`"),
        ("status = 'free'\nuntil = '2036-01-01'", "cannot have `until`"),
        ("status = 'ported_out'\n[[user]]\nname = 'a'\npassword = 'p'\ncaller = '+442071230001'", "is ported out"),
    ] {
        let messages = complaints(&format!("[[number]]\nnumber = '{FREE_DID}'\n{keys}\n"));
        assert!(messages.len() == 1 && messages[0].contains(complaint), "{keys}: {messages:?}");
    }
}

#[test]
fn reserved_number_goes_only_to_its_account() {
    let reserve = |account: &str| EditAction::Patch(key(FREE_DID), json!({ "status": "reserved", "account": account }));
    let create = |account: &str| {
        let row = json!({ "number": FREE_DID, "account": account, "to": "number:+447700900123" });
        EditAction::Create { kind: Kind::Number, parent: None, row }
    };
    let tables = edit(&tables_of(TABLES), [reserve("acme")]).unwrap();
    assert!(edit(&tables, [reserve("bolt")]).unwrap_err().contains("belongs to account `acme`"));
    assert!(edit(&tables, [create("bolt")]).unwrap_err().contains("already exists"));
    assert_eq!(status(&edit(&tables, [create("acme")]).unwrap(), FREE_DID), Some(NumberStatus::Active));
}

#[test]
fn released_number_keeps_nothing_of_its_customer_and_is_no_caller_id() {
    let release = |number| EditAction::Patch(key(number), json!({ "status": "quarantined", "until": "2036-01-01" }));
    let tables = edit(&tables_of(TABLES), [release(ACTIVE_DID), release("+49301234")]).unwrap();
    let until = schema::time::date("2036-01-01").unwrap();
    let bare = Number { until: Some(until), ..Number::bare(ACTIVE_DID.parse().unwrap(), NumberStatus::Quarantined) };
    assert_eq!(serde_json::from_value::<Number>(json!(bare)).unwrap(), bare);
    assert_eq!(tables.get(&key(ACTIVE_DID)), Some(Row::Number(bare.into())));
    assert!(tables.users().values().all(|user| user.caller.is_none()));
    let ingress = tables.trunks().get("pbx").unwrap().ingress.as_ref().unwrap();
    assert_eq!((ingress.caller_policy, ingress.default_caller), (CallerPolicy::Owned, None));
    assert_eq!([Wall(until.0 - 1), until].map(|now| tables.numbers().due(now).count()), [0, 2]);
    let freed = edit(&tables, [EditAction::Patch(key(ACTIVE_DID), json!({ "status": "free" }))]).unwrap();
    assert_eq!(tables.losses(&freed), ["number +442071230000: its quarantine ends"]);
}

#[test]
fn port_in_follows_moved_dates_splits_and_cancellation() {
    let confirm = |at: &str| advance("a", json!({ "status": "confirmed", "confirmed_at": at }));
    let tables = edit(&tables_of(TABLES), [order("a", "in", &PORT_IN_DIDS), confirm("2036-01-01")]).unwrap();
    let tables =
        edit(&tables, [confirm("2036-02-01"), EditAction::Patch(key(PORT_IN_DIDS[1]), json!({ "label": "Fax" }))])
            .unwrap();
    assert_eq!(Some(tables.schedules()["port-a"].at), schema::time::date("2036-02-01"));
    let rejected = edit(&tables, [advance("a", json!({ "status": "rejected", "reason": "postcode" }))]).unwrap();
    assert!(rejected.schedules().is_empty());
    for (action, complaint) in [
        (EditAction::Delete { key: RowKey::Schedule("port-a".into()), cascade: false }, "reserved for the cut-over"),
        (EditAction::Delete { key: key(PORT_IN_DIDS[0]), cascade: false }, "not a DID"),
        (order("b", "in", &PORT_IN_DIDS), "open port orders a and b"),
        (order("b", "in", &[ACTIVE_DID]), "active for account acme"),
        (order("b", "out", &[FREE_DID]), "free without an account"),
    ] {
        let what = edit(&tables, [action]).unwrap_err();
        assert!(what.contains(complaint), "{what}");
    }
    let split =
        edit(&tables, [advance("a", json!({ "numbers": [PORT_IN_DIDS[0]] })), order("b", "in", &PORT_IN_DIDS[1..])])
            .unwrap();
    let done = split.edits_of(&split.schedules()["port-a"]).unwrap().apply(&split).unwrap().after;
    assert_eq!(status(&done, PORT_IN_DIDS[0]), Some(NumberStatus::Active));
    assert_eq!(done.get(&key(PORT_IN_DIDS[1])), tables.get(&key(PORT_IN_DIDS[1])));
    let cancel = |name| edit(&done, [advance(name, json!({ "status": "cancelled" }))]);
    assert!(cancel("a").unwrap_err().contains("is completed"));
    assert_eq!(status(&cancel("b").unwrap(), PORT_IN_DIDS[1]), None);
}

#[test]
fn one_number_is_ported_out_of_a_block_and_back() {
    let tables = edit(&tables_of(TABLES), [order("a", "out", &["+493012345"])]).unwrap();
    let done = edit(&tables, [advance("a", json!({ "status": "completed" }))]).unwrap();
    let statuses = ["+493012345", "+493012346"].map(|number| status(&done, number));
    assert_eq!(statuses, [Some(NumberStatus::PortedOut), Some(NumberStatus::Active)]);
    assert_eq!(done.users().get("berlin").unwrap().caller, None);
    let back = edit(&done, [order("b", "in", &["+493012345"])]).unwrap();
    assert_eq!(status(&back, "+493012345"), Some(NumberStatus::PortingIn));
    let cancelled = edit(&back, [advance("b", json!({ "status": "cancelled" }))]).unwrap();
    assert_eq!(cancelled.numbers(), done.numbers());
}

#[test]
fn order_in_a_file_keeps_its_numbers_and_schedule_when_the_file_is_pruned() {
    let text = format!(
        "{TABLES}[[port]]\nname = 'a'\ndirection = 'in'\naccount = 'acme'\nnumbers = {PORT_IN_DIDS:?}\nto = 'user:alice'\n\
         status = 'confirmed'\nconfirmed_at = '2036-01-01'\n"
    );
    let tables = tables_of(&text);
    assert_eq!((status(&tables, PORT_IN_DIDS[0]), tables.schedules().len()), (Some(NumberStatus::PortingIn), 1));
    assert!(change_of(&tables, &text, ApplyScope::Declare).is_empty());
}

#[test]
fn index_finds_and_counts_what_a_scan_does() {
    let mut tables = Tables::default();
    assert_eq!(tables.numbers().count(IndexTerm::Label("a")), 0);
    for serial in 0..3000_usize {
        let number: E164 = format!("+{}", 100 + serial * 7).parse().unwrap();
        let bare = Number::bare(number, [NumberStatus::Free, NumberStatus::Quarantined][serial % 2]);
        tables.put(Row::Number(Number { label: Some(["a", "b", "c"][serial % 3].into()), ..bare }.into()));
    }
    assert_eq!(
        [IndexTerm::Label("a"), IndexTerm::Status(NumberStatus::Free)].map(|term| tables.numbers().count(term)),
        [1000, 1500]
    );
    for prefix in ["", "1", "2", "44", "100", "2093"].map(Prefix::leading) {
        let filter = DidSearchFilter {
            prefix,
            status: Some(NumberStatus::Free),
            label: Some("a"),
            ..DidSearchFilter::default()
        };
        let scanned = tables.numbers().values().filter(|row| {
            prefix.begins(row.number.digits())
                && Some(row.status) == filter.status
                && row.label.as_deref() == filter.label
        });
        assert!(tables.find_numbers(&filter, None).eq(scanned), "{prefix}");
    }
}
