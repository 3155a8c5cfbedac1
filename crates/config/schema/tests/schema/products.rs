//! What an account takes from its product, and what it keeps for itself.

use crate::{apply_file, complaints, patch_as, tables_of};
use schema::resource::Audience;
use schema::{Account, Billing, Tables};
use serde_json::json;
use std::sync::Arc;

const TABLES: &str = "
[[product]]
name = 'trunk'
channels = 20
credit_limit = '100'
line_channels = 2
fee = [{ name = 'channels', per = 'channel', amount = '15' }, { name = 'support', amount = '5' }]
self_service = { max_channels = 50 }
[[product]]
name = 'lines'
billing = 'prepaid'
fee = [{ name = 'lines', per = 'line', amount = '20', every = 'year' }]
[[account]]
name = 'plain'
currency = 'EUR'
product = 'trunk'
[[account]]
name = 'special'
currency = 'EUR'
product = 'trunk'
channels = 0
unset = ['credit_limit', 'fee.support']
fee = [{ name = 'channels', per = 'channel', amount = '12' }]
";

fn account(tables: &Tables, name: &str) -> Arc<Account> {
    Arc::clone(tables.accounts().get(name).expect(name))
}

fn fees(tables: &Tables, name: &str) -> Vec<String> {
    account(tables, name).fees.iter().map(|fee| format!("{} {}", fee.name, fee.amount)).collect()
}

#[test]
fn account_overrides_single_keys_and_fees() {
    let tables = tables_of(TABLES);
    let (plain, special) = (account(&tables, "plain"), account(&tables, "special"));
    assert_eq!((plain.channels, plain.credit_limit, plain.defer_fees), (20, Some(100.into()), true));
    assert_eq!((special.channels, special.credit_limit, special.limits.line_channels), (0, None, 2));
    assert_eq!(fees(&tables, "plain"), ["channels 15", "support 5"]);
    assert_eq!(fees(&tables, "special"), ["channels 12"]);
}

#[test]
fn edit_of_a_product_reaches_the_accounts_that_do_not_override_it() {
    let patch = json!({ "channels": 30, "fee": [{ "name": "channels", "per": "channel", "amount": "16" }] });
    let after = patch_as(Audience::Provider, &tables_of(TABLES), "product:trunk", patch).unwrap();
    assert_eq!((account(&after, "plain").channels, account(&after, "special").channels), (30, 0));
    assert_eq!([fees(&after, "plain"), fees(&after, "special")], [["channels 16"], ["channels 12"]]);
}

#[test]
fn change_of_product_leaves_nothing_of_the_old_one() {
    let after =
        patch_as(Audience::Provider, &tables_of(TABLES), "account:plain", json!({ "product": "lines" })).unwrap();
    let plain = account(&after, "plain");
    assert_eq!((plain.billing, plain.channels, plain.credit_limit), (Billing::Prepaid, 0, None));
    assert_eq!((plain.rights().max_channels, fees(&after, "plain")), (0, vec!["lines 20".to_owned()]));
}

#[test]
fn same_file_changes_nothing() {
    let tables = tables_of(TABLES);
    assert!(tables.diff(&apply_file(&tables, TABLES, false).0).is_empty());
}

#[test]
fn contradictions_with_the_product_are_refused() {
    for (from, to, expected) in [
        ("name = 'trunk'\n", "name = 'trunk'\ncurrency = 'USD'\n", "is in USD"),
        ("'fee.support'", "'domain'", "no product can set"),
        ("channels = 0", "burst_channels = 5", "needs a price"),
        ("product = 'trunk'\nchannels", "product = 'trunks'\nchannels", "trunks"),
    ] {
        let errors = complaints(&TABLES.replace(from, to)).join("\n");
        assert!(errors.contains(expected), "{to}: {errors}");
    }
}
