//! Editing rows, the history, lists and search.

use crate::Task;
use crate::browser::screenshot_directory;
use crate::demo::Demo;
use serde_json::json;
use tests::tables::Tables;
use tests::{Node, node};

pub(crate) const TASKS: &[Task] = &[
    ("12 edit and undo", edit_and_undo),
    ("warnings", preview_warns_and_ambiguous_amount_is_refused),
    ("conflict", second_editor_sees_conflict),
    ("rows", rows_are_added_listed_exported_and_deleted),
    ("search box", search_finds_rows_and_calls),
    ("export", long_list_is_exported_whole_or_not_at_all),
    ("policy", foreign_code_is_blocked_and_faults_are_noticed),
    ("time zone", times_are_local),
    ("blank node", every_page_of_an_empty_node_opens),
];

fn edit_and_undo(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/config/trunk/delta");
    browser.click("Edit");
    browser.fill("Channels", "many");
    browser.click("More settings");
    browser.fill("Max call seconds", "7200");
    browser.click("Preview change");
    browser.expect("many is not a whole number");
    browser.check("row-form");
    browser.fill("Channels", "77");
    browser.click("Preview change");
    browser.click("Back");
    browser.click("Preview change");
    browser.expect("→ 77");
    browser.expect("→ 7200");
    assert!(!demo.cli(&["export"]).contains("channels = 77"), "a preview changes nothing");
    browser.fill("Comment", "As agreed in the new contract");
    browser.check("preview");
    browser.click("Apply");
    browser.expect("Saved as revision");
    browser.check("row");
    browser.back();
    browser.expect("Preview change");
    assert!(demo.cli(&["export"]).contains("channels = 77"));

    browser.click("History");
    browser.expect("admin As agreed in the new contract ~ trunk delta");
    browser.check("history");
    browser.click_in("As agreed in the new contract", &browser.read("document.querySelector('tbody a').innerText"));
    browser.check("revision");
    browser.click("Undo this change");
    browser.expect("Channels 77 →");
    browser.click("Apply");
    browser.expect("admin Undo revision");
    browser.open("/customers/initech/payment");
    browser.fill("Amount", "-5");
    browser.fill("Reference", "refund 7");
    browser.click("Preview");
    browser.expect("give a reason.");
    browser.fill("Amount", "5");
    browser.click("Preview");
    browser.click("Post payment");
    browser.click("Audit log");
    browser.expect("Payment from initech: the payment refund 7 of 5 EUR");
    assert!(!demo.cli(&["export"]).contains("channels = 77"));
}

fn preview_warns_and_ambiguous_amount_is_refused(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/config/account/acme?edit=true");
    browser.fill("Daily spend limit", "1.000");
    browser.fill("Currency", "SEK");
    browser.click("Preview change");
    browser.expect("1.000 is ambiguous");
    browser.fill("Daily spend limit", "1000");
    browser.click("Preview change");
    browser.expect("rate to SEK, so amounts are charged 1:1");
}

fn second_editor_sees_conflict(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/config/user/bob?edit=true");
    browser.fill("Channels", "3");
    browser.fill("Password", "survives the retry");
    let url = format!("{}/api/v1/users/bob?who=billing", demo.url(2));
    assert_eq!(node::send("PATCH", &url, "application/json", r#"{"external_id":"crm-7"}"#).0, 200);
    browser.click("Preview change");
    browser.expect("was changed by billing");
    browser.click("Preview change");
    browser.expect("a new password");
    browser.click("Back");
    browser.fill("Password", "");
    browser.click("Preview change");
    browser.click("Apply");
    browser.expect("External ID crm-7");
    browser.expect("Channels 3");
}

fn rows_are_added_listed_exported_and_deleted(demo: &Demo<'_>) {
    const INJECTION_TEXT: &str = "=1+2<script>alert(1)</script>";
    let browser = &demo.browser;
    browser.open("/config/number");
    browser.click("Add number");
    browser.click("More settings");
    for (label, value) in [
        ("Number", "+493023129999"),
        ("Calls go to", "Phone alice"),
        ("Account", "acme"),
        ("External ID", INJECTION_TEXT),
    ] {
        browser.fill(label, value);
    }
    browser.click("Preview change");
    browser.expect("+ number +493023129999: External ID =1+2");
    browser.expect("Calls go to Phone alice; Account acme");
    browser.click("Apply");
    browser.expect(INJECTION_TEXT);
    browser.check("rows");
    let first = || browser.read("document.querySelector('tbody a').innerText");
    browser.click("Number");
    browser.click("Number");
    assert_eq!(first(), "+493023129999");
    browser.fill("Filter number", "BOB");
    tests::process::wait_until("the list is filtered", crate::devtools::STEP_TIMEOUT, || first() == "+442071230002");
    let (_, csv) = browser.fetch("/config/number?export=number&number.q=script");
    assert!(csv.lines().count() == 2 && csv.contains("\n+493023129999,%3D1+2<script>"), "{csv}");

    browser.open("/config/number/+493023129999");
    browser.click("Delete");
    browser.expect("- number +493023129999");
    browser.click("Apply");
    browser.expect_no("493023129999");

    browser.open("/config/plan/retail");
    browser.check("plan");
    browser.click("Add route");
    browser.check("new-row");
    browser.fill("Prefix", "351");
    browser.fill("Trunk", "beta");
    browser.click("Preview change");
    browser.click("Apply");
    browser.expect("351 beta");
    browser.expect("admin Add route + route retail");
}

fn search_finds_rows_and_calls(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/history");
    browser.tab.call("Input.dispatchKeyEvent", json!({ "type": "keyDown", "key": "/" }));
    assert_eq!(browser.read("document.activeElement.id"), "search");
    browser.open("/search?q=ACME");
    assert_eq!(browser.href("acme-pbx"), "/trunks/acme-pbx");
    browser.open("/search?q=%2B44+20+7123+0001");
    assert_eq!(browser.href("Calls from or to"), "/calls?number=%2B442071230001");
    browser.check("search");
    browser.click_in("Numbers", "+442071230001");
    browser.expect("user:alice");
    browser.phone();
    browser.click("Menu");
    browser.click("All tables");
    browser.check("tables-phone");
}

fn long_list_is_exported_whole_or_not_at_all(demo: &Demo<'_>) {
    let browser = &demo.browser;
    // The export of a later page begins with the first row all the same.
    browser.open("/calls?destination=France");
    browser.click("Next");
    let query = browser.read("new URLSearchParams(new FormData(document.querySelector('.list-tools')))");
    let (_, csv) = browser.fetch(&format!("/calls?{query}&export=calls"));
    let found = demo.cli(&["cdr", "--prefix", "+33", "--all", "--csv"]).lines().count();
    assert!(found > 200 && csv.lines().count() == found, "{} of {found}", csv.lines().count());
    browser.open("/calls?calls.sort=-Price");
    browser.expect("cover only 2,000 rows");
    let (status, page) = browser.fetch("/calls?export=calls");
    assert!(status == 413 && page.contains("would be incomplete"), "{status}");
}

/// This also shows that the checks of the other tasks can fail.
fn foreign_code_is_blocked_and_faults_are_noticed(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/search");
    browser.read(
        "document.querySelector('main').append(document.createElement('input'),
         Object.assign(document.createElement('script'), { text: 'window.hasRun = true' }))",
    );
    assert_eq!(browser.read("window.hasRun"), "undefined");
    browser.check("faulty");
    let faults = browser.take_faults().concat();
    assert!(faults.contains("Content Security Policy") && faults.contains("faulty: \"label"), "{faults}");
}

fn times_are_local(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let set_zone = |zone: &str| browser.tab.call("Emulation.setTimezoneOverride", json!({ "timezoneId": zone }));
    set_zone("Asia/Tokyo");
    browser.open("/history");
    let title = || browser.read("document.querySelector('time').title");
    let is_local = tests::process::holds_within(crate::devtools::STEP_TIMEOUT, || title().ends_with("JST"));
    set_zone("");
    browser.open("/history");
    assert!(is_local, "{}", title());
}

/// A node without tokens and logins needs no sign-in on loopback.
fn every_page_of_an_empty_node_opens(demo: &Demo<'_>) {
    let (browser, node) = (&demo.browser, Node::start(demo.lab, &Tables::default()));
    browser.open(&format!("{}/config", node.url()));
    let links =
        |selector: &str| browser.read(&format!("[...document.querySelectorAll('{selector}')].map(a => a.pathname)"));
    let (menu, tables) = (links("#menu li a"), links("a.tile"));
    let forms = tables.replace("/config/", "/config/new/");
    assert!(menu.split(',').count() > 10 && tables.split(',').count() > 10, "{menu} {tables}");
    for path in [&menu, &tables, &forms].into_iter().flat_map(|paths| paths.split(',')) {
        let (status, page) = browser.fetch(path);
        assert_eq!(status, 200, "{path}: {page}");
    }
    for path in menu.split(',').filter(|_| screenshot_directory("empty").is_some()) {
        browser.open(&format!("{}{path}", node.url()));
        browser.check(&format!("empty{}", path.replace('/', "-")));
    }
    let proxied = ureq::get(format!("{}/history", node.url())).header("X-Forwarded-For", "192.0.2.1").call();
    let page = proxied.expect("it answers").body_mut().read_to_string().expect("text");
    assert!(page.contains("tandem logins create"), "a proxy's client must sign in: {page}");
}
