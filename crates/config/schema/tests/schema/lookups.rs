//! Lookups and emergency locations: what is rejected, what is warned of, and the examples in the manual.

use crate::{change_of, complaints, read};
use schema::{ApplyScope, Tables};

const BASE_TABLES: &str = "account = [{ name = 'acme', currency = 'USD' }]\n\
    trunk = [{ name = 'alpha', egress.gateways = ['h'] }, { name = 'bravo', egress.gateways = ['i'] },\n\
             { name = 'e911', egress.gateways = ['j'] }, { name = 'acme-pbx', egress.gateways = ['k'] }]\n";

fn tables(text: &str) -> Tables {
    let mut tables = Tables::default();
    tables.apply_unchecked(&change_of(&tables, text, ApplyScope::Declare));
    tables
}

#[track_caller]
fn assert_rejected(text: &str, because: &str) {
    let messages = complaints(&format!("{BASE_TABLES}{text}"));
    assert!(messages.len() == 1 && messages[0].contains(because), "{text}: {messages:?}");
}

#[test]
fn examples_of_the_manual_are_valid_and_survive_an_export() {
    for page in [
        include_str!("../../../../../docs/routing/lookups.md"),
        include_str!("../../../../../docs/routing/emergency.md"),
    ] {
        let examples: String = page.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
        let text = format!("{BASE_TABLES}{examples}");
        let applied = tables(&text);
        assert!(applied.lookups().len() + applied.numbers().len() > 1);
        assert_eq!(applied.doubts(&read(&text).expect("valid")), [""; 0]);
        assert!(tables(&applied.to_toml()).rows().eq(applied.rows()));
    }
}

#[test]
fn lookup_that_cannot_work_is_rejected() {
    for (keys, because) in [
        ("url = 'lrn.example'\nprovides = 'lrn'", "not the URL of a lookup server"),
        ("url = 'dns://name.example/e164.arpa'\nprovides = 'lrn'", "not the URL of a lookup server"),
        ("url = 'https://h/lrn'\nprovides = 'lrn'", "contains no number"),
        ("url = 'https://h/{number}'\nprovides = 'lrn'", "unknown or misplaced placeholder"),
        ("url = 'https://h{caller}/'\nprovides = 'lrn'", "unknown or misplaced placeholder"),
        ("url = 'https://h/{called}?k={password}'\nprovides = 'lrn'", "has no `password`"),
        ("url = 'https://h/{called}'\nprovides = 'lrn'\nlrn_field = 'data.lrn'", "write \"/data/lrn\""),
        ("url = 'sip:h'\nprovides = 'lrn'\npassword = 'p'", "is for HTTP lookups"),
        ("url = 'sip:h'\nprovides = 'route'", "needs `routes`"),
        ("url = 'sip:h'\nprovides = 'route'\nroutes = ['alpah']", "did you mean `alpha`"),
        ("url = 'dns:e164.arpa'\nprovides = 'name'", "ENUM provides only"),
        ("url = 'dns:e164.arpa'\nprovides = 'lrn'\nno_data_on = [503]", "is for SIP and HTTP lookups"),
        ("url = 'sip:h'\nprovides = 'signature'\ncache_seconds = 5", "cannot be cached"),
        ("url = 'sip:h'\nprovides = 'decision'", "needs an HTTP server"),
        ("url = 'https://h/'\nprovides = ['decision', 'block']", "provides nothing else"),
        ("url = 'https://h/'\nprovides = 'decision'\ncache_seconds = 5", "cannot be cached"),
        ("url = 'https://h/'\nprovides = 'decision'\nheaders = ['authorization']", "the caller's credentials"),
        ("url = 'https://h/{called}'\nprovides = 'lrn'\nheaders = ['X-A']", "is for decisions"),
        ("url = 'sip:h'\nprovides = 'lrn'\nblock_on = [403]", "has no effect"),
        ("url = 'sip:h'\nprovides = 'block'\nblock_on = [403]\nfail_on = [403]", "403 has two meanings"),
    ] {
        assert_rejected(&format!("[[lookup]]\nname = 'l'\n{keys}"), because);
    }
}

#[test]
fn incomplete_address_is_rejected_and_a_missing_one_is_warned_of() {
    let number = "[[number]]\nnumber = '+13035550100'\nto = 'trunk:acme-pbx'\n";
    let address = "[number.location]\ncountry = 'US'\nstate = 'CO'\ncity = 'Denver'\nstreet = 'Main St'\n\
                   house_number = '1'\npostal_code = '80202'\n";
    for (right, wrong, because) in [
        ("'CO'", "'Colorado'", "two-letter code"),
        ("'80202'", "'8020'", "valid `postal_code`"),
        ("'Main St'", "'P.O. Box'", "post office box"),
        ("city = 'Denver'", "", "has no `city`"),
    ] {
        assert_rejected(&format!("{number}{}", address.replace(right, wrong)), because);
    }
    let warnings = |rows: &[&str]| {
        let text = [BASE_TABLES, &rows.concat()].concat();
        tables(&text).doubts(&read(&text).expect("valid")).join("\n")
    };
    let screen = "[[screen]]\nname = 'e'\nemergency = [{ number = '911', trunks = ['e911'] }]\n";
    assert!(warnings(&[screen, number]).contains("number +13035550100: its emergency calls carry no address"));
    assert!(warnings(&[number, address, "callback = '+13035550111'"]).contains("is not a DID"));
    assert_eq!([warnings(&[screen, number, address]), warnings(&[number])], ["", ""]);
}

#[test]
fn address_of_a_trunk_or_account_covers_its_dids_and_needs_protocol_14() {
    let address = "location = { country = 'GB', city = 'London', street = 'Strand', house_number = '1' }";
    for (of_account, of_trunk, is_covered) in [("", "", false), (address, "", true), ("", address, true)] {
        let text = format!(
            "[[account]]\nname = 'a'\ncurrency = 'EUR'\n{of_account}\n\
             [[trunk]]\nname = 't'\naccount = 'a'\negress.gateways = ['192.0.2.77']\n{of_trunk}\n\
             [[number]]\nnumber = '+442071230000'\nto = 'trunk:t'\n\
             [[screen]]\nname = 'e'\nemergency = [{{ number = '999', trunks = ['t'] }}]\n"
        );
        let document = read(&text).expect("valid");
        assert_eq!(tables(&text).doubts(&document).concat().contains("carry no address"), !is_covered);
        assert_eq!(schema::VersionGate::from_node("old", 13).check(document.rows(), None).is_err(), is_covered);
        // Without an address, the stored rows and so their digests are those of protocol 13.
        let mut rows = document.rows().filter(|row| matches!(row, schema::Row::Account(_) | schema::Row::Trunk(_)));
        assert_eq!(rows.any(|row| serde_json::to_string(row).expect("JSON").contains("location")), is_covered);
    }
}

#[test]
fn signatures_and_status_codes_need_protocol_18() {
    for keys in ["'block'", "'signature'", "'block'\nsignature_field = '/a'", "'block'\nno_data_on = [503]"] {
        let document =
            read(&format!("[[lookup]]\nname = 'l'\nurl = 'http://h/{{called}}'\nprovides = {keys}")).expect("valid");
        assert_eq!(
            schema::VersionGate::from_node("old", 17).check(document.rows(), None).is_ok(),
            keys == "'block'",
            "{keys}"
        );
    }
}
