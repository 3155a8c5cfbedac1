//! The number stock and port orders, starting without any number.

use crate::browser::Browser;
use crate::devtools::STEP_TIMEOUT;
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Lab, Node, Tool};

/// Another customer, and the provider's company.
const OTHER_ACCOUNTS: &str = "
[[account]]
name = 'bolt'
currency = 'EUR'
[[user]]
name = 'bob'
account = 'bolt'
password = 'p'
[[account]]
name = 'telco'
currency = 'EUR'
invoice = { name = 'Telco Ltd' }
";

/// Fills in a form, checks its preview for a text, and applies it.
#[track_caller]
fn submit(browser: &Browser, fields: &[(&str, &str)], button: &str, previewed: &str) {
    fields.iter().for_each(|(label, value)| browser.fill(label, value));
    browser.click(button);
    browser.expect(previewed);
    browser.click("Apply");
}

fn check(browser: &Browser, page: &str) {
    browser.phone();
    browser.check(&format!("{page}-phone"));
    browser.wide();
    browser.check(page);
}

#[test]
fn numbers_are_stocked_assigned_and_ported_in_a_browser() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let rows =
        "[[account]]\nname = 'acme'\ncurrency = 'EUR'\n[[user]]\nname = 'alice'\naccount = 'acme'\npassword = 'p'";
    let node = Node::start(&lab, &Tables::default().with(rows).with(OTHER_ACCOUNTS));
    let browser = &Browser::start(&lab, node.url());
    browser.wide();
    browser.open("/numbers");
    check(browser, "numbers-empty");
    browser.click("Import");
    browser.upload("File", "dids.csv", "Number;Last number;Label\n020 7946 0100;020 7946 0103;<b>London\n");
    browser.fill("Country", "GB");
    check(browser, "numbers-import");
    browser.click("Preview");
    browser.click("Import");
    browser.expect("<b>London");

    let assignment = [("Customer", "acme"), ("Calls go to", "user:alice")];
    browser.fill("Numbers to change", "true");
    browser.click("Assign");
    check(browser, "numbers-assign");
    let offers =
        |value: &str| browser.read(&format!("!!document.querySelector('option[value=\"{value}\"]')")) == "true";
    assert_eq!(["bolt", "telco", "user:bob"].map(offers), [true, false, true]);
    browser.fill("Customer", "acme");
    wait_until("only the customer's phones are offered", STEP_TIMEOUT, || !offers("user:bob"));
    submit(browser, &assignment, "Preview", "Assign 4 numbers");
    browser.fill("Select +442079460101", "true");
    browser.click("Release");
    submit(browser, &[], "Preview", "taken out of service");

    browser.open("/ports");
    check(browser, "ports-empty");
    browser.click("Port in");
    browser.fill("Numbers", "+44 113 496 0000..+44 113 496 0002");
    check(browser, "port-new");
    submit(browser, &assignment, "Preview", "+ number +441134960002");
    submit(browser, &[("Agreed time", "2036-03-01T09:00")], "Confirm", "+ schedule port-acme-1");
    submit(browser, &[("Numbers", "+441134960002")], "Split", "+ port acme-2");
    check(browser, "port");
    submit(browser, &[], "Cut over now", "~ number +441134960001");
    for page in ["ports", "numbers"] {
        browser.open(&format!("/{page}"));
        check(browser, page);
    }
    let stock = node.json(&["numbers", "stock"]);
    assert_eq!(["active", "porting_in", "quarantined"].map(|it| stock["counts"][it].as_u64()), [5, 1, 1].map(Some));
    assert_eq!(browser.take_faults().concat(), "");
}
