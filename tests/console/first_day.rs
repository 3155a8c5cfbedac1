//! A new provider's way from an empty node to a paid call and its invoice, by what the pages offer alone.

use crate::browser::Browser;
use crate::devtools::STEP_TIMEOUT;
use std::collections::BTreeSet;
use tests::process::{holds_within, report, wait_until};
use tests::{Baresip, Lab, Node, Tool};

/// Up to the result of the test call.
const MAX_CLICKS: usize = 15;
/// The last bytes of addresses in the lab.
const CARRIER: u8 = 60;
const PBX: u8 = 61;
const MOBILE: &str = "+447700900123";
const DID: &str = "+442079460000";
const SHEET: &str = "Destination,Prefix,Rate,Increment\nUK,44,0.01,60/60\nUK mobile,447,0.125,60/60\n";

#[test]
fn empty_node_gets_a_paid_call_and_its_invoice() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let mut node = Node::start_empty(&lab, "");
    let (browser, mut carrier) = (Browser::start(&lab, node.url()), Baresip::start(&lab, CARRIER, MOBILE, 21));
    browser.wide();
    browser.open("/");
    browser.expect("0 of 5 done");
    browser.check("setup");
    set_up(&browser, &lab);
    submit(&browser, "setup-test-call", &[("Number to call", "07700 900123")], "Place test call");
    browser.expect_no("failed the test");
    wait_until("the test call has ended", STEP_TIMEOUT, || carrier.count_events("CALL_CLOSED", "") == 1);
    report(&format!("console: the first day took {} clicks", browser.clicks()));
    assert!(browser.clicks() <= MAX_CLICKS);
    browser.open_until("/setup", "5 of 5 done");

    let mut pbx = Baresip::start(&lab, PBX, DID, 11);
    pbx.dial("07700900123", &node.sip());
    let month = browser.read("new Date().toLocaleDateString('sv', { timeZone: 'Europe/London' }).slice(0, 7)");
    assert!(
        holds_within(STEP_TIMEOUT, || pbx.is_talking() && pbx.heard() > 16_000),
        "{}\n{}",
        pbx.account(),
        node.log()
    );
    live_call_is_found_by_either_call_id(&browser);
    pbx.hang_up();
    // One minute at 0.125 USD, which is 0.10 GBP, plus 50 %.
    browser.open_until("/customers/new", "0.15 GBP");
    browser.open_until("/customers/new/statement", "Calls (1)");

    node.restart_days_later(32);
    wait_until("the month's CDRs are stored", STEP_TIMEOUT, || {
        browser.open("/invoices/close");
        browser.fill("Month", &month);
        browser.click("Preview");
        !browser.text().contains("does not have all calls")
    });
    browser.click("Issue invoices");
    browser.click("INV-000001");
    for text in ["From Example Telecom Ltd", "To New Bakery Ltd", "UK mobile 1 call", "VAT 20 %", "Total 0.18 GBP"] {
        browser.expect(text);
    }
    group_gets_all_members_at_once(&browser, &node);
    browser.open("/customers/new/new/phone");
    submit(&browser, "new-phone", &[("Name", "anna")], "Save");
    assert!(browser.fetch("/api/v1/users/anna").1.contains(DID), "a phone presents the customer's number");
    assert_eq!(browser.take_faults().concat(), "");
}

#[track_caller]
fn submit(browser: &Browser, page: &str, fields: &[(&str, &str)], button: &str) {
    fields.iter().for_each(|(label, value)| browser.fill(label, value));
    browser.check(page);
    browser.click(button);
}

fn set_up(browser: &Browser, lab: &Lab) {
    let [carrier, pbx] = [CARRIER, PBX].map(|host| lab.host(host).to_string());
    browser.click("Enter your company");
    for (country, zone) in [("AU", ""), ("DE", "Europe/Berlin")] {
        browser.read(&format!("followCountry({{ form: document.querySelector('main form'), value: '{country}' }})"));
        assert_eq!(browser.read("document.querySelector('[data-role=zone]').value"), zone);
    }
    let company = [
        ("Legal name", "Example Telecom Ltd"),
        ("Postal address", "1 Example Street\nLondon"),
        ("Country", "United Kingdom"),
        ("Tax in percent", "20"),
        ("Tax ID", "GB000000000"),
    ];
    submit(browser, "setup-company", &company, "Save and continue");

    browser.upload("Rate sheet", "alpha.csv", SHEET);
    let carrier = [("Short name", "alpha"), ("SIP address", &carrier), ("Currency", "USD")];
    submit(browser, "setup-carrier", &carrier, "Add carrier");
    browser.expect("All 2 rows can be read");
    browser.click("Continue");
    browser.click("Apply rates");

    submit(browser, "setup-prices", &[("Markup", "50"), ("1 USD in GBP", "0.8")], "Set prices");

    let customer = [
        ("Account name", "new"),
        ("Company", "New Bakery Ltd"),
        ("Credit limit", "100"),
        ("Postal address", "2 Example Road"),
        ("IP address", &pbx),
        ("Phone number", DID),
    ];
    submit(browser, "setup-customer", &customer, "Preview");
    browser.expect_no("no screen has an emergency number");
    browser.expect("Time zone Europe/London");
    browser.click("Apply");
    browser.click("Continue the set-up");
}

fn live_call_is_found_by_either_call_id(browser: &Browser) {
    let json = |path: &str| serde_json::from_str::<serde_json::Value>(&browser.fetch(path).1).expect("JSON");
    let id = json("/api/v1/calls?trunk=new-pbx")["calls"][0]["id"].as_str().expect("a live call").to_owned();
    let trace = browser.fetch(&format!("/api/v1/calls/{id}?messages=true")).1;
    let legs: BTreeSet<&str> = trace.split(r"\nCall-ID: ").skip(1).filter_map(|rest| rest.split('\\').next()).collect();
    assert_eq!(legs.len(), 2, "{trace}");
    for call_id in legs.into_iter().chain(["unknown"]) {
        let page = browser.fetch(&format!("/search?q={call_id}")).1;
        assert_eq!(page.contains(&format!("/calls/{id}")), call_id != "unknown", "{call_id}");
    }
}

fn group_gets_all_members_at_once(browser: &Browser, node: &Node<'_>) {
    browser.phone();
    browser.open("/config/new/group?account=new");
    browser.fill("Name", "sales");
    browser.fill("Members", "Trunk new-pbx");
    for at in 1..=3 {
        browser.click("Add another");
        let set = |name: &str, value: &str| {
            browser.read(&format!("document.getElementsByName('members[{at}]{name}')[0].value = '{value}'"))
        };
        set("", "number");
        set("-typed", &format!("+44 7700 90000{at}"));
    }
    browser.read("document.querySelectorAll('[data-remove]')[2].click()");
    submit(browser, "entries-phone", &[], "Preview change");
    browser.expect("Members Trunk new-pbx, +447700900001, +447700900003");
    browser.click("Apply");
    assert!(node.cli(&["export"]).1.contains("number:+447700900003"));
    assert_eq!(browser.fetch("/suggestions?destinations=trunk&q=n").1, r#"["Trunk new-pbx"]"#);
}
