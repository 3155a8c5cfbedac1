//! `[[webhook]]` rows and their secret.

use crate::{complaints, read};
use schema::{ApplyScope, Tables};

const KEY: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn webhook(more: &str) -> String {
    format!("[[webhook]]\nname = 'portal'\nurl = 'https://portal.example/events'\n{more}\n")
}

#[test]
fn secret_is_never_exported_and_survives_applying_the_export() {
    let mut tables = Tables::default();
    let document = read(&webhook(&format!("secret = 'whsec_{KEY}'"))).expect("valid");
    tables.apply_unchecked(&tables.plan_change(&document, ApplyScope::Declare).expect("valid"));
    let export = tables.to_toml();
    assert!(export.contains("portal.example") && !format!("{export}{tables:?}").contains(KEY), "{export}");
    let again = tables.plan_change(&read(&export).expect("valid"), ApplyScope::Declare).expect("valid");
    assert!(again.is_empty(), "{again:?}");
    let rotated = read(&webhook(&format!("secret = 'whsec_AAAA{KEY}'"))).expect("valid");
    let change = tables.plan_change(&rotated, ApplyScope::Merge).expect("valid");
    assert_eq!(change.lines(&tables), ["~ webhook portal: secret (secret) changed"]);
}

#[test]
fn invalid_webhook_is_refused_without_quoting_its_secret() {
    let secret = format!("secret = 'whsec_{KEY}'");
    for (more, expected) in [
        (String::new(), "needs a `secret`"),
        (format!("secret = '{KEY}'"), "24 to 64 bytes"),
        ("secret = 'whsec_AAAA'".to_owned(), "24 to 64 bytes"),
        (format!("{secret}\nevents = ['call.ringing']"), "call.started"),
        (format!("{secret}\naccount = 'acme'"), "does not exist"),
    ] {
        let messages = complaints(&webhook(&more)).join("\n");
        assert!(messages.contains(expected) && !messages.contains(KEY), "{more}: {messages}");
    }
    let many: String = (0..101).map(|at| webhook(&secret).replace("'portal'", &format!("'w{at}'"))).collect();
    assert!(complaints(&many)[0].contains("more than 100 webhooks"));
}
