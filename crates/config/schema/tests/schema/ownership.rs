//! What an account's rows may refer to, and what becomes of a customer's changes.

use crate::{row_key as key, tables_of, without_writers};
use schema::column::{Column, ReferenceKind, TableDescription};
use schema::resource::{
    Audience, CustomerEditContext, EditAction, EditError, EditErrorCode, RiskyEditOptIns, RowEdit, RowEdits,
    SourceAddressApproval,
};
use schema::{Tables, VersionGate};
use serde_json::{Value, json};

const TABLES: &str = "
account = [{ name = 'a', currency = 'EUR', LOCATION }, { name = 'b', currency = 'EUR' }]
stream = [{ name = 'agent', url = 'wss://agent.test' }]
user = [{ name = 'a', account = 'a', password = 'p', LOCATION }]
group = [{ name = 'a', account = 'a', members = ['user:a'], HOURS }]
menu = [{ name = 'a', account = 'a', prompt = 'hold-music', HOURS }]
trunk = [
  { name = 'a', account = 'a', ingress.from = ['10.0.1.1'], LOCATION },
  { name = 'b', account = 'b', ingress.from = ['10.0.2.1'], egress.gateways = ['10.0.3.1'] },
  { name = 'spare', account = 'a', egress.gateways = ['10.0.4.1'] },
]
number = [
  { number = '+442071230001', account = 'a', to = 'stream:agent', LOCATION },
  { number = '+442071230002', account = 'b', to = 'trunk:b' },
  { number = '+442071230003', account = 'a', to = 'stream:agent' },
  { number = '+442071230004', account = 'b', to = 'trunk:b' },
]
";
const DID: &str = "number:+442071230001";
const ROWS: [&str; 6] = ["account:a", "trunk:a", "user:a", "group:a", "menu:a", DID];

fn tables() -> Tables {
    let location = "location = { country = 'GB', city = 'London', street = 'Strand', house_number = '1', postal_code = 'WC2N 5HR' }";
    tables_of(
        &TABLES.replace("LOCATION", location).replace("HOURS", "hours = 'daily 08:00-18:00 UTC', on_closed = 'user:a'"),
    )
}

/// A patch by a customer, or by the provider if `customer` is empty.
fn edits(customer: &str, row: &str, fields: Value) -> RowEdits {
    let audience = if customer.is_empty() { Audience::Provider } else { Audience::Customer(customer.into()) };
    let edits = vec![RowEdit { action: EditAction::Patch(key(row), fields), if_match: None }];
    RowEdits { edits, audience, permits: RiskyEditOptIns { moves: true, ..RiskyEditOptIns::default() } }
}

fn patch(tables: &Tables, customer: &str, row: &str, fields: Value) -> Result<Tables, Vec<EditError>> {
    Ok(edits(customer, row, fields).apply(tables)?.after)
}

/// For each column to which `value` applies, a patch that sets it.
fn patches(section: &TableDescription, value: &dyn Fn(&Column) -> Option<String>) -> Vec<Value> {
    let mut all = Vec::new();
    for column in &section.columns {
        let own = || Vec::from_iter(value(column).map(Value::from));
        for mut item in column.nested().map_or_else(own, |inner| patches(inner, value)) {
            if column.key == "options" {
                item["digits"] = json!("1");
            }
            let item = if column.is_list { json!([item]) } else { item };
            all.push(Value::from_iter([(column.key, item)]));
        }
    }
    all
}

#[test]
fn every_declared_reference_stays_within_its_account() {
    let naming = |trunk: &'static str, number: &'static str| {
        move |column: &Column| match column.value.refers? {
            ReferenceKind::Table("trunk") => Some(trunk.to_owned()),
            ReferenceKind::Table("account" | "deck" | "plan" | "announcement" | "profile" | "product") => None,
            ReferenceKind::Table(table) => panic!("add a {table} of each account to this test"),
            ReferenceKind::Destination => Some(format!("trunk:{trunk}")),
            ReferenceKind::CallerId | ReferenceKind::Number => Some(number.to_owned()),
        }
    };
    let (tables, mut count) = (tables(), 0);
    for row in ROWS {
        let section = key(row).kind().section();
        for foreign in patches(section, &naming("b", "+442071230002")) {
            let refusals = patch(&tables, "", row, foreign.clone()).map(drop).expect_err(&foreign.to_string());
            assert_eq!(refusals[0].code, EditErrorCode::Foreign, "{row} {foreign}: {refusals:?}");
            count += 1;
        }
        // `original_to` routes no call, and is checked when it is restored.
        for own in patches(section, &naming("spare", "+442071230003")).iter().filter(|it| it["original_to"].is_null()) {
            let using = patch(&tables, "", row, own.clone()).unwrap();
            let stays = |target: &str| patch(&using, "", target, json!({ "account": "b" })).is_err();
            assert!(stays("trunk:spare") != stays("number:+442071230003"), "{row} {own}: add it to `referring_to`");
        }
    }
    assert!(count >= 22, "only {count} references");
}

#[test]
fn queue_has_only_agents_and_rooms_of_its_account() {
    let tables = tables_of(
        "account = [{ name = 'a', currency = 'EUR' }, { name = 'b', currency = 'EUR' }]
         user = [{ name = 'a', account = 'a', password = 'p' }, { name = 'b', account = 'b', password = 'p' }]
         room = [{ name = 'a', account = 'a' }, { name = 'b', account = 'b' }]
         queue = [{ name = 'a', account = 'a', agents = ['a'], on_overflow = 'room:a' }]",
    );
    let moved = || json!({ "account": "b" });
    for (row, fields) in [
        ("queue:a", json!({ "agents": ["b"] })),
        ("queue:a", json!({ "on_overflow": "room:b" })),
        ("user:a", moved()),
        ("room:a", moved()),
    ] {
        assert_eq!(patch(&tables, "", row, fields).map(drop).expect_err(row)[0].code, EditErrorCode::Foreign);
    }
}

#[test]
fn names_and_numbers_in_an_accounts_rows_declare_what_they_refer_to() {
    // Keys, headers, announcements, zones and signing keys have no owner, and a seller is another account by design.
    let exempt = "name number no_credit unknown_number not_allowed low_balance ringback hold record_notice group sign \
                  seller series headers pass_headers";
    for column in ROWS.into_iter().flat_map(|row| key(row).kind().section().all_columns()) {
        let may_refer =
            column.label == "name" || column.label.ends_with(" names") || column.value.format == Some("e164");
        let is_exempt = exempt.split(' ').any(|key| key == column.key);
        assert!(!may_refer || is_exempt || column.value.refers.is_some(), "`{}` needs `refers`", column.key);
    }
}

#[test]
fn customer_restores_only_the_destination_that_it_replaced() {
    let (before, to) = (tables(), |to: &str| json!({ "to": to }));
    let away = patch(&before, "a", DID, to("number:+447700900123")).unwrap();
    let away = patch(&away, "a", DID, to("user:a")).unwrap();
    let shown = away.show(&key(DID), &Audience::Customer("a".into())).unwrap().row;
    assert_eq!(shown["original_to"], "other");
    assert!(away.diff(&patch(&away, "a", DID, shown).unwrap()).is_empty());
    for name in ["other", "stream:agent"] {
        assert!(before.diff(&without_writers(&patch(&away, "a", DID, to(name)).unwrap())).is_empty());
        assert!(patch(&away, "b", "number:+442071230002", to(name)).is_err());
        assert!(patch(&patch(&away, "", DID, to("group:a")).unwrap(), "a", DID, to(name)).is_err());
    }
    assert!(patch(&away, "a", DID, json!({ "original_to": "announcement:hold-music" })).is_err());
}

#[test]
fn chain_into_another_account_does_not_restrict_its_forwarding() {
    let link = |at: u8| {
        let to = if at == 7 { "+442071230002".to_owned() } else { format!("+44207123010{}", at + 1) };
        format!("[[number]]\nnumber = '+44207123010{at}'\naccount = 'a'\nto = 'number:{to}'\n")
    };
    let chained = tables_of(&(tables().to_toml() + &(1..=7).map(link).collect::<String>()));
    let forward = |to: &str| patch(&chained, "b", "number:+442071230002", json!({ "to": to }));
    assert!(forward("number:+442071230004").unwrap().validate().is_ok());
    assert!(forward("number:+442071230107").is_err(), "a loop");
}

fn from(blocks: &[&str]) -> Value {
    json!({ "ingress": { "from": blocks } })
}

/// `from`, `unverified` and `requested` of a trunk.
fn addresses(tables: &Tables, trunk: &str) -> String {
    let ingress = tables.trunks().get(trunk).and_then(|trunk| trunk.ingress.as_ref()).expect(trunk);
    format!("{:?} {:?} {:?}", ingress.from, ingress.unverified, ingress.requested).replace("/32", "")
}

fn decide(tables: &Tables, address: &str, decision: SourceAddressApproval) -> Result<String, Vec<EditError>> {
    let edits = vec![tables.decide_sources("a", &[address], decision)?];
    Ok(addresses(&RowEdits { edits, ..RowEdits::default() }.apply(tables)?.after, "a"))
}

#[test]
fn customers_address_is_unverified_until_the_provider_decides() {
    let added = patch(&tables(), "a", "trunk:a", from(&["10.0.1.1", "10.0.5.1"])).unwrap();
    assert_eq!(addresses(&added, "a"), "[10.0.1.1, 10.0.5.1] [10.0.5.1] []");
    assert!(patch(&added, "a", "trunk:a", json!({ "ingress": { "unverified": null } })).is_err());
    assert_eq!(decide(&added, "10.0.5.1", SourceAddressApproval::Approve).unwrap(), "[10.0.1.1, 10.0.5.1] [] []");
    assert_eq!(decide(&added, "10.0.5.1", SourceAddressApproval::Reject).unwrap(), "[10.0.1.1] [] []");
    assert!(decide(&added, "10.0.1.1", SourceAddressApproval::Reject).is_err());
    let disputed = patch(&added, "b", "trunk:b", from(&["10.0.2.1", "10.0.5.1"])).unwrap();
    assert_eq!(addresses(&disputed, "b"), "[10.0.2.1] [] [10.0.5.1]");
    let assigned = patch(&disputed, "", "trunk:b", from(&["10.0.5.1"])).unwrap();
    assert_eq!(addresses(&assigned, "b"), "[10.0.5.1] [] []");
    let only = patch(&added, "a", "trunk:a", from(&["10.0.5.1"])).unwrap();
    assert!(
        decide(&only, "10.0.5.1", SourceAddressApproval::Reject).unwrap_err()[0].what.contains("no source address")
    );
}

#[test]
fn address_that_needs_approval_has_no_effect_until_then() {
    let strict = patch(&tables(), "", "account:a", json!({ "approve_addresses": true })).unwrap();
    let asked = patch(&strict, "a", "trunk:a", from(&["10.0.5.1"])).unwrap();
    assert_eq!(addresses(&asked, "a"), "[10.0.1.1] [] [10.0.5.1]");
    assert!(asked.diff(&patch(&asked, "a", "trunk:a", from(&["10.0.5.1"])).unwrap()).is_empty());
    assert_eq!(decide(&asked, "10.0.5.1", SourceAddressApproval::Approve).unwrap(), "[10.0.5.1] [] []");
    assert_eq!(decide(&asked, "10.0.5.1", SourceAddressApproval::Reject).unwrap(), "[10.0.1.1] [] []");
    let both = patch(&asked, "a", "trunk:a", from(&["10.0.1.1", "10.0.5.1"])).unwrap();
    assert_eq!(decide(&both, "10.0.5.1", SourceAddressApproval::Approve).unwrap(), "[10.0.1.1, 10.0.5.1] [] []");
    let withdrawn = patch(&asked, "a", "trunk:a", json!({ "ingress": { "requested": [] } })).unwrap();
    assert!(strict.diff(&without_writers(&withdrawn)).is_empty());
}

#[test]
fn rejected_address_needs_approval_when_it_is_added_again() {
    // A cluster with an older node records no writers.
    let added = without_writers(&patch(&tables(), "a", "trunk:a", from(&["10.0.1.1", "10.0.5.1"])).unwrap());
    let edits = vec![added.decide_sources("a", &["10.0.5.1"], SourceAddressApproval::Reject).unwrap()];
    let rejection = RowEdits { edits, ..RowEdits::default() };
    let rejected = rejection.apply(&added).unwrap().after;
    let again = patch(&rejected, "a", "trunk:a", from(&["10.0.1.1", "10.0.5.0/24", "10.0.6.1"])).unwrap();
    assert_eq!(addresses(&again, "a"), "[10.0.1.1, 10.0.6.1] [10.0.6.1] [10.0.5.0/24]");
    assert!(patch(&rejected, "a", "trunk:a", json!({ "ingress": { "rejected": [] } })).is_err());
    let nodes = CustomerEditContext { withheld: VersionGate::from_node("old", 17), ..CustomerEditContext::default() };
    assert_eq!(nodes.withheld.check(&rejection.apply_on(&added, &nodes).unwrap().change.put, None), Ok(()));
}

#[test]
fn customer_cannot_list_a_gateway_or_a_node() {
    let nodes = CustomerEditContext { addresses: vec!["10.0.9.1".parse().unwrap()], ..CustomerEditContext::default() };
    let lists = |block: &str| edits("a", "trunk:a", from(&[block])).apply_on(&tables(), &nodes).is_ok();
    assert_eq!(["10.0.3.0/24", "10.0.9.0/24", "10.0.4.1"].map(lists), [false, false, true]);
}

#[test]
fn during_an_upgrade_a_customer_can_forward_but_add_no_address() {
    let nodes = CustomerEditContext { withheld: VersionGate::from_node("old", 16), ..CustomerEditContext::default() };
    let forwarded = edits("a", DID, json!({ "to": "user:a" })).apply_on(&tables(), &nodes).unwrap();
    assert_eq!(nodes.withheld.check(&forwarded.change.put, None), Ok(()));
    assert!(edits("a", "trunk:a", from(&["10.0.5.1"])).apply_on(&tables(), &nodes).is_err());
}

#[test]
fn a_did_inside_the_block_of_another_account_is_a_move() {
    let did = |number: &str, account: &str| {
        format!(
            "[[number]]\nnumber = '{number}'\nopen_length = true\naccount = '{account}'\nto = 'number:+4940123456'\n"
        )
    };
    let accounts = "account = [{ name = 'a', currency = 'EUR' }, { name = 'b', currency = 'EUR' }]\n";
    let with = |more: &str| crate::tables_of(&[accounts, &did("+49301234", "a"), more].concat());
    let is_allowed = |account: &str| {
        with("").check_ownership(&with(&did("+493012345", account)), RiskyEditOptIns::default(), true).is_ok()
    };
    assert_eq!(["a", "b"].map(is_allowed), [true, false]);
}
