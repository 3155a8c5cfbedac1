//! What a provider's file does to the changes of customers and operators.

use crate::{apply_file, patch_as, tables_of};
use schema::Tables;
use schema::resource::Audience;
use serde_json::{Value, json};

const FILE: &str = "
product = [{ name = 'trunk', channels = 10, self_service = { max_channels = 50 } }]
account = [{ name = 'a', currency = 'EUR', product = 'trunk', cps = 5 }]
user = [{ name = 'anna', account = 'a', password = 'the stolen password', extension = '201' }]
number = [{ number = '+442071230001', account = 'a', to = 'user:anna' }]
";

fn as_customer(tables: &Tables, row: &str, fields: Value) -> Tables {
    patch_as(Audience::Customer("a".into()), tables, row, fields).expect(row)
}

fn password_hash(tables: &Tables) -> String {
    tables.users().get("anna").expect("the user").ha1.md5.to_string()
}

#[test]
fn file_keeps_a_customers_keys_and_applies_its_others() {
    let mut tables = as_customer(&tables_of(FILE), "user:anna", json!({ "password": "a new and safe password" }));
    tables = as_customer(&tables, "account:a", json!({ "channels": 30 }));
    tables = as_customer(&tables, "number:+442071230001", json!({ "on_busy": "number:+447700900123" }));
    let (after, kept) = apply_file(&tables, &FILE.replace("201", "202").replace("cps = 5", "cps = 6"), false);
    assert_eq!(password_hash(&after), password_hash(&tables));
    assert_eq!(after.users().get("anna").unwrap().extension.as_ref().unwrap().as_str(), "202");
    assert_eq!(after.accounts().get("a").map(|it| (it.channels, it.cps)), Some((30, 6)));
    for key in ["`password`", "`channels`", "`on_busy`", "--overwrite"] {
        assert!(kept.contains(key), "{kept}");
    }
}

#[test]
fn overwrite_restores_the_file() {
    let original = tables_of(FILE);
    let tables = as_customer(&original, "user:anna", json!({ "password": "a new and safe password" }));
    let (after, kept) = apply_file(&tables, FILE, true);
    assert!(original.diff(&after).is_empty() && kept.is_empty(), "{kept}");
}

#[test]
fn file_owns_a_key_again_once_it_has_the_customers_value() {
    let tables = as_customer(&tables_of(FILE), "account:a", json!({ "channels": 30 }));
    let (agreed, kept) = apply_file(&tables, &FILE.replace("cps = 5", "channels = 30"), false);
    assert_eq!(kept, "");
    let (after, kept) = apply_file(&agreed, &FILE.replace("cps = 5", "channels = 40"), false);
    assert_eq!((after.accounts().get("a").unwrap().channels, &*kept), (40, ""));
}

#[test]
fn file_keeps_a_suspension_but_no_other_edit_of_an_operator() {
    let tables =
        patch_as(Audience::Provider, &tables_of(FILE), "account:a", json!({ "suspended": true, "cps": 9 })).unwrap();
    let (after, kept) = apply_file(&tables, FILE, false);
    assert_eq!(after.accounts().get("a").map(|it| (it.suspended, it.cps)), Some((true, 5)));
    assert!(kept.contains("`suspended`, which an operator has changed"), "{kept}");
}
