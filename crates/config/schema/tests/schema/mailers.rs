//! `[[mailer]]` rows and mail addresses.

use crate::complaints;
use schema::is_mail_address;

#[test]
fn mailer_that_is_unsafe_or_ambiguous_is_rejected() {
    let mailer = "[[mailer]]\nserver = 'mail.example'\nfrom = 'billing@carrier.example'\n";
    assert_eq!(complaints(&format!("{mailer}name = 'a'")), [""; 0]);
    for (keys, because) in [
        ("username = 'u'", "needs a `password`"),
        ("password = 'hush'", "needs a `username`"),
        ("username = 'u'\npassword = 'hush'\ntls = 'off'", "unencrypted"),
        (&*format!("{mailer}name = 'b'"), "more than one mailer"),
        ("[[account]]\nname = 'x'\ncurrency = 'EUR'\nemail = ['acme.example']", "not a mail address"),
    ] {
        let messages = complaints(&format!("{mailer}name = 'a'\n{keys}"));
        assert!(matches!(&messages[..], [one] if one.contains(because) && !one.contains("hush")), "{messages:?}");
    }
}

#[test]
fn address_is_one_plain_mailbox() {
    assert!(is_mail_address("o'clock+eu.ap@xn--bcher-kva.example"));
    for wrong in ["", "a@", "@b", "a@b@c", "a..b@c", "A <a@b>", "a@b, c@d", "a@b\r\nBcc: c", "ü@b"] {
        assert!(!is_mail_address(wrong), "{wrong:?}");
    }
}
