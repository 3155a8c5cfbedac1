//! Reading and exporting an account's fees and bundles.

use crate::{complaints, read};
use schema::{Change, Tables};

const ACCOUNT: &str = "[[account]]\nname = 'a'\ncurrency = 'EUR'\n";

#[test]
fn fees_and_bundles_survive_an_export() {
    let text = format!(
        "{ACCOUNT}[[account.fee]]\nname = 'dids'\nper = 'number'\namount = '1.50'\nprefixes = ['44']\nexcept = ['448']\n\
         [[account.fee]]\nname = 'service'\namount = 20\n[[account.bundle]]\nname = 'all'\nminutes = 5\nprefixes = ['']\n"
    );
    let (document, mut tables) = (read(&text).expect("it reads"), Tables::default());
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
    let account = tables.accounts().get("a").expect("the account");
    assert_eq!((account.fees.len(), account.bundles.len()), (2, 1));
    assert!(read(&tables.to_toml()).expect("the export reads").rows().eq(document.rows()));
}

#[test]
fn invalid_fees_and_bundles_are_rejected_with_the_reason() {
    for (keys, reason) in [
        ("fee = [{ name = 'f', amount = '-1' }]", "below zero"),
        ("fee = [{ name = 'f', amount = '0.0000001' }]", "at most 6 decimals"),
        ("fee = [{ name = 'f', amount = '1', prefixes = ['44'] }]", "is for fees per number"),
        ("fee = [{ name = 'f', amount = '1' }, { name = 'f', amount = '2' }]", "another fee named `f`"),
        ("bundle = [{ name = 'b', minutes = 5 }]", "needs `prefixes`"),
        ("bundle = [{ name = 'b', minutes = 5, prefixes = [] }]", "needs `prefixes`"),
        ("bundle = [{ name = 'b', minutes = 5, prefixes = ['44'], except = ['44'] }]", "is in both"),
    ] {
        let errors = complaints(&format!("{ACCOUNT}{keys}\n"));
        assert!(errors.len() == 1 && errors[0].contains(reason), "{keys}: {errors:?}");
    }
}
