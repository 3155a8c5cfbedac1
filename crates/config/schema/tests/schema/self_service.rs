//! What a customer can do with each right, and without it.

use crate::{read, row_key as key, tables_of};
use schema::resource::{Audience, EditAction, EditError, EditErrorCode, RowEdit, RowEdits, SourceAddressApproval};
use schema::{Kind, Tables};
use serde_json::{Value, json};

const TABLES: &str = "
deck = [{ name = 'buy', currency = 'EUR' }]
user = [{ name = 'anna', account = 'a', password = 'p' }, { name = 'bob', account = 'b', password = 'p' }]
group = [{ name = 'all', account = 'a', members = ['user:anna', 'trunk:carrier'] }]
menu = [{ name = 'main', account = 'a', prompt = 'hold-music', options = [
  { digits = '1', to = 'trunk:carrier' }, { digits = '2', to = 'trunk:carrier-2' },
] }]
trunk = [
  { name = 'pbx', account = 'a', ingress.from = ['192.0.2.1'], egress.gateways = ['192.0.2.1:5070'] },
  { name = 'paid', account = 'a', egress = { gateways = ['paid.test'], buy_deck = 'buy' } },
  { name = 'carrier', egress.gateways = ['203.0.113.1'] },
  { name = 'carrier-2', egress.gateways = ['203.0.113.2'] },
]
number = [
  { number = '+442071230001', account = 'a', to = 'user:anna' },
  { number = '+442071230002', account = 'b', to = 'user:bob' },
]
[[account]]
name = 'b'
currency = 'EUR'
[[account]]
name = 'a'
currency = 'EUR'
domain = 'a.test'
";
const ALL_RIGHTS: &str = "self_service = { phones = 2, call_flows = true, allowed_countries = true, notifications = true, \
    min_channels = 5, max_channels = 30, emergency_addresses = true, block_callers = true, divert_all = true }";
const PASSWORD: &str = "long enough to pass";

/// `keys` are further keys of the account `a`.
fn tables(keys: &str) -> Tables {
    tables_of(&format!("{TABLES}{keys}"))
}

/// The patch that gives a row an emergency address.
fn with_address(callback: Option<&str>) -> Value {
    json!({ "location": {
        "country": "GB", "city": "Leeds", "street": "Briggate", "house_number": "1", "postal_code": "LS1 6HD",
        "callback": callback,
    } })
}

/// As the customer of `a`: creates a row in `TABLE`, or patches `TABLE:ID`, or deletes it if `fields` is null.
fn act(tables: &Tables, row: &str, fields: &Value) -> Result<Tables, EditError> {
    let action = match Kind::of_word(row) {
        Some(kind) => EditAction::Create { kind, parent: None, row: fields.clone() },
        None if fields.is_null() => EditAction::Delete { key: key(row), cascade: true },
        None => EditAction::Patch(key(row), fields.clone()),
    };
    let (edits, audience) = (vec![RowEdit { action, if_match: None }], Audience::Customer("a".into()));
    RowEdits { edits, audience, ..RowEdits::default() }
        .apply(tables)
        .map(|it| it.after)
        .map_err(|mut all| all.remove(0))
}

#[test]
fn each_right_decides_exactly_its_changes() {
    let changes = [
        ("forwarding = false", "number:+442071230001", json!({ "to": "menu:main" })),
        ("addresses = false", "trunk:pbx", json!({ "ingress": { "from": ["192.0.2.2"] } })),
        ("passwords = false", "user:anna", json!({ "password": PASSWORD })),
        ("phones = 2", "user", json!({ "name": "desk", "password": PASSWORD, "extension": "201" })),
        ("phones = 2", "user:anna", json!({ "caller": "+442071230001" })),
        ("call_flows = true", "menu", json!({ "name": "night", "prompt": "hold-music" })),
        ("call_flows = true", "group:all", json!({ "ring_seconds": 5 })),
        ("call_flows = true", "group:all", Value::Null),
        ("allowed_countries = true", "account:a", json!({ "customer_countries": ["GB"] })),
        ("notifications = true", "account:a", json!({ "email": ["a@a.test"], "warn_below": "5" })),
        ("max_channels = 30", "account:a", json!({ "channels": 30 })),
        ("emergency_addresses = true", "account:a", with_address(None)),
        ("emergency_addresses = true", "trunk:pbx", with_address(None)),
        ("emergency_addresses = true", "number:+442071230001", with_address(None)),
        ("block_callers = true", "account:a", json!({ "blocked_callers": ["4470"] })),
        ("divert_all = true", "account:a", json!({ "divert": "number:+447700900123" })),
    ];
    for (setting, ..) in &changes {
        let tables = tables(&format!("self_service.{setting}"));
        for (deciding, row, fields) in &changes {
            let refusal = act(&tables, row, fields).err();
            let is_allowed = (deciding == setting) != deciding.ends_with("false");
            assert_eq!(refusal.is_none(), is_allowed, "{setting}: {row} {fields}: {refusal:?}");
        }
    }
}

#[test]
fn no_right_reaches_the_providers_settings_or_another_account() {
    let user = |key: &str, value: Value| json!({ "name": "desk", "password": PASSWORD, key: value });
    let group = |member: &str| json!({ "name": "sales", "members": [member] });
    let tables = tables(ALL_RIGHTS);
    for (row, fields, code) in [
        ("account:a", json!({ "self_service": { "phones": 99 } }), EditErrorCode::Forbidden),
        ("account:a", json!({ "realm": "other" }), EditErrorCode::Forbidden),
        ("account:a", json!({ "countries": ["CU"] }), EditErrorCode::Forbidden),
        ("account:a", Value::Null, EditErrorCode::Forbidden),
        ("account:a", json!({ "channels": 31 }), EditErrorCode::Forbidden),
        ("account:a", json!({ "channels": 4 }), EditErrorCode::Forbidden),
        ("account:a", json!({ "line_channels": 9 }), EditErrorCode::Forbidden),
        ("account:a", json!({ "defer_fees": true }), EditErrorCode::Forbidden),
        ("account:a", json!({ "set_by_customer": ["credit_limit"] }), EditErrorCode::Forbidden),
        ("account:a", json!({ "divert": "user:bob" }), EditErrorCode::Foreign),
        ("account:a", json!({ "divert": "trunk:paid" }), EditErrorCode::Forbidden),
        ("account:a", json!({ "divert": "number:+112" }), EditErrorCode::Forbidden),
        ("account:a", with_address(Some("+442071230002")), EditErrorCode::Foreign),
        ("account:b", json!({ "blocked_callers": ["44"] }), EditErrorCode::NotFound),
        ("user:anna", json!({ "line_channels": 9 }), EditErrorCode::Forbidden),
        ("number:+442071230001", json!({ "channels": 9 }), EditErrorCode::Forbidden),
        ("number", json!({ "number": "+442071230009", "to": "user:anna" }), EditErrorCode::Forbidden),
        ("user", user("channels", json!(0)), EditErrorCode::Forbidden),
        ("user", user("account", json!("b")), EditErrorCode::Forbidden),
        ("user", user("plan", json!("any")), EditErrorCode::Forbidden),
        ("user", json!({ "name": "desk", "ha1": "0".repeat(32) }), EditErrorCode::Forbidden),
        ("user", user("caller", json!("+442071230002")), EditErrorCode::Foreign),
        ("user", user("extension", json!("112")), EditErrorCode::Invalid),
        ("user", json!({ "name": "+12025550100", "password": PASSWORD }), EditErrorCode::Invalid),
        ("user:bob", Value::Null, EditErrorCode::NotFound),
        ("user:anna", Value::Null, EditErrorCode::InUse),
        ("group", group("user:bob"), EditErrorCode::Foreign),
        ("group", group("user:absent"), EditErrorCode::Foreign),
        ("group", group("trunk:carrier"), EditErrorCode::Foreign),
        ("group", group("trunk:paid"), EditErrorCode::Forbidden),
        ("group", group("number:+112"), EditErrorCode::Forbidden),
        ("group:all", json!({ "account": null }), EditErrorCode::Forbidden),
        ("menu:main", json!({ "options": [{ "digits": "1", "to": "trunk:paid" }] }), EditErrorCode::Forbidden),
    ] {
        assert_eq!(act(&tables, row, &fields).err().map(|it| it.code), Some(code), "{row} {fields}");
    }
}

#[test]
fn new_rows_are_named_within_the_account_and_counted() {
    let user = |name: &str| json!({ "name": name, "password": PASSWORD });
    let after = act(&tables(ALL_RIGHTS), "user", &user("bob")).unwrap();
    assert!(after.get(&key("user:bob@a.test")).is_some());
    assert!(act(&after, "user", &user("third")).unwrap_err().what.contains("limit of 2"));
    for (name, stored) in [("all", "group:a.all"), ("a.all", "group:a.all"), ("uk.all", "group:a.uk-all")] {
        let created = act(&after, "group", &json!({ "name": name, "members": ["user:anna"] })).unwrap();
        assert!(created.get(&key(stored)).is_some(), "{name}");
    }
}

#[test]
fn phone_with_the_providers_limits_cannot_be_deleted_to_shed_them() {
    let refusal = |keys: &str| {
        let desk = format!("user = [{{ name = 'desk@a.test', account = 'a', password = 'p', {keys} }}, ");
        let tables = tables_of(&(TABLES.replace("user = [", &desk) + ALL_RIGHTS));
        act(&tables, "user:desk@a.test", &Value::Null).err().map(|it| it.code)
    };
    let limits = ["channels = 1", "max_rate = '0.1'", "record = true", "srtp = 'required'", "line_channels = 1"];
    assert_eq!(limits.map(refusal), [Some(EditErrorCode::Forbidden); 5]);
    assert_eq!(["extension = '201'", "countries = ['GB']", "external_id = '7'"].map(refusal), [None; 3]);
}

#[test]
fn group_or_menu_that_a_number_leads_to_cannot_be_deleted() {
    for row in ["group:all", "menu:main"] {
        let used = act(&tables(ALL_RIGHTS), "number:+442071230001", &json!({ "on_busy": row })).unwrap();
        assert_eq!(act(&used, row, &Value::Null).err().map(|it| it.code), Some(EditErrorCode::InUse), "{row}");
    }
}

#[test]
fn providers_destinations_in_lists_are_hidden_and_survive_an_edit() {
    let (tables, customer) = (tables(ALL_RIGHTS), Audience::Customer("a".into()));
    for (row, list, kept) in [("group:all", "members", "trunk:carrier"), ("menu:main", "options", "trunk:carrier-2")] {
        let mut shown = tables.show(&key(row), &customer).unwrap().row;
        assert!(!shown.to_string().contains("carrier"), "{shown}");
        shown[list].as_array_mut().unwrap().remove(0);
        let stored = act(&tables, row, &shown).unwrap().show(&key(row), &Audience::Provider).unwrap().row;
        assert!(stored[list][0].to_string().contains(kept), "{stored}");
    }
}

#[test]
fn gateway_follows_the_address_that_replaces_it() {
    let list = |tables: &Tables, from: &[&str]| act(tables, "trunk:pbx", &json!({ "ingress": { "from": from } }));
    let pbx = |tables: &Tables| tables.trunks().get("pbx").cloned().unwrap();
    let gateway = |tables: &Tables| pbx(tables).egress.as_ref().unwrap().gateways[0].address.to_string();
    let decide = |tables: &Tables, decision: SourceAddressApproval| {
        let edits = vec![tables.decide_sources("pbx", &["198.51.100.1"], decision).unwrap()];
        gateway(&RowEdits { edits, ..RowEdits::default() }.apply(tables).unwrap().after)
    };
    let (start, old, new) = (tables(""), "192.0.2.1:5070", "198.51.100.1:5070");
    for (from, expected) in [
        (&["198.51.100.1"][..], new),
        (&["2001:db8::1"], "[2001:db8::1]:5070"),
        (&["192.0.2.1", "198.51.100.1"], old),
        (&["198.51.100.1", "198.51.100.2"], old),
        (&["10.0.0.1"], old),
    ] {
        assert_eq!(gateway(&list(&start, from).unwrap()), expected, "{from:?}");
    }
    let moved = list(&start, &["198.51.100.1"]).unwrap();
    assert_eq!(pbx(&moved).verified_egress().count(), 0, "the customer has no claim to the address");
    assert!(list(&moved, &["192.0.2.0/24"]).is_err(), "the gateway would count as the provider's choice");
    assert_eq!(decide(&list(&moved, &["198.51.100.1", "192.0.2.1"]).unwrap(), SourceAddressApproval::Reject), old);
    let asked = list(&tables("approve_addresses = true"), &["198.51.100.1"]).unwrap();
    assert_eq!([gateway(&asked), decide(&asked, SourceAddressApproval::Approve)], [old, new]);
}

#[test]
fn brand_takes_only_images_and_plain_web_addresses() {
    let is_valid = |key: &str| read(&format!("[[brand]]\nname = 'b'\n{key}")).is_ok();
    assert!(["logo = 'iVBORw0KGgo='", "portal_url = 'https://portal.test/'"].into_iter().all(is_valid));
    let wrong = ["logo = 'PGh0bWw+'", "portal_url = 'https://portal.test/?a='", "top_up_url = 'javascript:pay()'"];
    assert!(!wrong.into_iter().any(is_valid));
}

#[test]
fn address_of_a_phone_needs_either_of_two_rights() {
    let is_allowed =
        |right: &str| act(&tables(&format!("self_service.{right}")), "user:anna", &with_address(None)).is_ok();
    assert_eq!(["emergency_addresses = true", "phones = 1", "call_flows = true"].map(is_allowed), [true, true, false]);
}
