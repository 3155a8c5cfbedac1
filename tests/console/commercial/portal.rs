//! The portal, as the customer `acme` uses it.

use super::api;
use crate::demo::Demo;
use std::collections::BTreeSet;

/// What the demo's carriers, other customers and costs would look like on a page. Carriers listen on port 5080.
const FORBIDDEN_TEXTS: [&str; 13] = [
    "alpha",
    "beta",
    "gamma",
    "delta",
    ":5080",
    "sip:9900",
    "buy_",
    "profit",
    "vendor",
    "globex",
    "initech",
    "umbrella",
    "wholesale",
];

pub(super) fn apply(demo: &Demo<'_>, tables: &str) {
    demo.cli(&["apply", "-f", &demo.lab.write("portal.toml", tables).to_string_lossy()]);
}

pub(super) fn read(demo: &Demo<'_>) {
    let browser = &demo.browser;
    demo.sign_in_as("customer", Some("acme"));
    browser.click("Overview");
    browser.expect("The credit limit is 5,000.00 EUR");
    browser.check("portal");
    browser.click("Live calls");
    browser.expect("Connected");
    browser.check("portal-live");
    browser.click_in("Connected", ":");
    browser.expect("200 OK");
    browser.check("portal-call");
    let (status, pcap) = browser.fetch(&browser.href("Download pcap"));
    assert!(status == 200 && pcap.contains("INVITE sip:"), "{status}");
    browser.click("Call history");
    browser.fill("Result", "Answered");
    browser.click("Search");
    browser.expect("United Kingdom mobile");
    browser.expect_no("Cancelled");
    browser.check("portal-calls");
    let export = browser.fetch("/portal/calls?outcome=answered&export=calls").1;
    assert!(export.lines().count() > 1_000, "an export has more than the page's batch: {export}");
    browser.click("Prices");
    browser.fill("Number, prefix or destination", "germany");
    browser.click("Find");
    browser.expect("Germany mobile 0.058");
    browser.expect_no("France");
    browser.check("portal-prices");
    browser.click("Billing");
    browser.expect("Balance so far");
    browser.check("portal-billing");
}

pub(super) fn change(demo: &Demo<'_>) {
    let browser = &demo.browser;
    apply(
        demo,
        "[[number]]\nnumber = \"+442071230800\"\naccount = \"acme\"\nto = \"user:carol\"\non_busy = \"trunk:gamma\"\n\
         on_failure = \"trunk:alpha\"\n\
         [[user]]\nname = \"carol\"\naccount = \"acme\"\npassword = \"the first password\"\n",
    );
    demo.sign_in_as("customer", Some("acme"));
    browser.click("Numbers");
    browser.check("portal-numbers");
    browser.click("Change forwarding of +442071230800");
    browser.fill("If busy", "Trunk acme-pbx");
    browser.fill("Or to another number", "+44 7700 900123");
    browser.check("portal-forwarding");
    browser.click("Preview");
    browser.expect("Trunk acme-pbx");
    browser.expect_no("gamma");
    browser.click("Apply");
    let number = api(demo, "numbers/+442071230800");
    let found = ["to", "on_busy", "on_failure"].map(|field| number[field].as_str().unwrap_or_default());
    assert_eq!(found, ["number:+447700900123", "trunk:acme-pbx", "trunk:alpha"]);

    browser.click("Presence and texts");
    browser.fill("To", "carol");
    browser.fill("Text", "Call me back");
    browser.click("Send");
    browser.expect("The text is on its way to carol");
    browser.check("portal-messages");

    browser.click("Trunks and devices");
    browser.check("portal-equipment");
    browser.click("Change access of acme-pbx");
    let own = browser.read("document.querySelector('textarea').value");
    let foreign = api(demo, "trunks/globex-sbc")["ingress"]["from"][0].take();
    browser.fill("Source addresses", &format!("{own}\n{}", foreign.as_str().expect("an address")));
    browser.click("Preview");
    browser.expect("is not available to your account");
    browser.expect_no("globex");
    browser.check("portal-access");
    browser.fill("Source addresses", &format!("{own}\n192.0.2.77\n192.0.2.10\n198.51.100.0/24"));
    browser.click("Preview");
    browser.click("Apply");
    browser.expect("192.0.2.77/32 (unverified)");

    let before = demo.cli(&["export"]);
    browser.click("Phones");
    browser.click("carol");
    browser.check("portal-password");
    browser.fill("Password", "a better password");
    browser.click("Preview");
    assert!(!browser.text().contains("a better password"));
    browser.click("Apply");
    browser.expect("Phone carol is changed");
    assert_ne!(demo.cli(&["export"]), before);

    super::decide_addresses_as_documented(demo);
    assert!(demo.cli(&["trunks", "addresses"]).contains("192.0.2.77/32"));
    demo.sign_in_as("operator", None);
    browser.open("/trunks/acme-pbx");
    browser.check("trunk-addresses");
    browser.click("Approve");
    browser.click("Apply");
    browser.expect("192.0.2.77/32 is approved");
    assert!(!demo.cli(&["trunks", "addresses"]).contains("192.0.2.77"));
}

pub(super) fn self_service(demo: &Demo<'_>) {
    let browser = &demo.browser;
    apply(demo, "[[account]]\nname = 'diy'\ncurrency = 'EUR'\ncountries = ['FR', 'IE']\ndivert = 'trunk:alpha'\n");
    demo.sign_in_as("customer", Some("diy"));
    let closed = ["tokens", "colleagues", "countries", "recordings", "calls/any/recording"];
    assert_eq!(closed.map(|page| browser.fetch(&format!("/portal/{page}")).0), [403; 5]);
    browser.expect("are diverted");
    browser.expect_no("alpha");
    browser.expect_no("API keys");

    demo.sign_in_as("operator", None);
    browser.open("/customers/diy/self-service");
    browser.fill("Create and revoke its API tokens", "true");
    browser.fill("Restrict the countries that it and its SIP users can call", "true");
    browser.check("self-service");
    browser.click("Preview");
    browser.click("Apply");

    demo.sign_in_as("customer", Some("diy"));
    browser.click("Allowed countries");
    browser.expect_no("Cuba");
    browser.fill("Ireland", "true");
    browser.check("portal-countries");
    browser.click("Preview");
    browser.click("Apply");
    assert_eq!(api(demo, "accounts/diy")["customer_countries"][0], "IE");
    browser.click("API keys");
    browser.fill("Name", "crm");
    browser.click("Create key");
    browser.expect("tandem_");
    browser.click("Done");
    browser.check("portal-keys");
    browser.click("Revoke");
    browser.click("Revoke");
    browser.expect("No API keys");
}

pub(super) fn new_account(demo: &Demo<'_>) {
    apply(demo, "[[account]]\nname = \"newcomer\"\ncurrency = \"EUR\"\n");
    demo.sign_in_as("customer", Some("newcomer"));
    for (page, text) in [
        ("", "No charged calls"),
        ("/live", "No calls at the moment"),
        ("/calls", "No calls"),
        ("/numbers", "No numbers"),
        ("/equipment", "No trunks"),
        ("/rates", "No price list"),
        ("/invoices", "No invoices yet"),
    ] {
        demo.browser.open(&format!("/portal{page}"));
        demo.browser.expect(text);
        demo.browser.check(&format!("empty-portal{}", page.replace('/', "-")));
    }
}

/// The URLs that a page leads to within the portal, including the exports of its lists.
fn links(url: &str, page: &str) -> Vec<String> {
    let values = |start: &'static str| page.split(start).skip(1).filter_map(|rest| rest.split('"').next());
    let path = url.split('?').next().unwrap_or_default();
    let exports = values("name=\"export\" value=\"").map(|list| format!("{path}?export={list}"));
    // The same rows in another order or on another page show nothing that the export lacks, and a report has the
    // same columns for every period.
    let pages = values("href=\"")
        .filter(|url| url.starts_with("/portal") && ![".sort=", ".page=", "period="].iter().any(|it| url.contains(it)));
    pages.map(|url| url.replace("&amp;", "&")).chain(exports).collect()
}

/// Opens every page and download that the portal links to, and returns their URLs.
fn crawl(demo: &Demo<'_>) -> BTreeSet<String> {
    let (mut seen, mut waiting) = (BTreeSet::new(), vec!["/portal".to_owned()]);
    while let Some(url) = waiting.pop() {
        if !seen.insert(url.clone()) {
            continue;
        }
        let (status, page) = demo.browser.fetch(&url);
        assert_eq!(status, 200, "{url}: {page}");
        let found = FORBIDDEN_TEXTS.iter().find(|word| page.to_lowercase().contains(**word));
        assert_eq!(found, None, "{url}: {page}");
        let (calls, others): (Vec<_>, Vec<_>) =
            links(&url, &page).into_iter().partition(|url| url.starts_with("/portal/calls/"));
        waiting.extend(calls.into_iter().take(2).chain(others));
    }
    seen
}

pub(super) fn see_nothing_else(demo: &Demo<'_>) {
    let browser = &demo.browser;
    apply(
        demo,
        "[[number]]\nnumber = \"+442071230801\"\naccount = \"acme\"\nto = \"trunk:beta\"\n\
         [[number]]\nnumber = \"+493023120000\"\naccount = \"globex\"\nto = \"user:hans\"\n\
         [[user]]\nname = \"hans\"\naccount = \"globex\"\npassword = \"the first password\"\n",
    );
    browser.open("/invoices/close");
    demo.cli(&["invoices", "close", &browser.read("document.querySelector('[name=period]').value")]);
    demo.sign_in_as("customer", Some("acme"));
    browser.phone();
    browser.open("/portal/invoices/INV-000001");
    browser.check("portal-invoice-phone");
    browser.wide();
    let seen = crawl(demo);
    for part in [
        "/pcap",
        "/html",
        "/pdf",
        "/xml",
        "0001/calls",
        "/notice?format=csv",
        "/export?format=csv",
        "export=calls",
        "0801",
        "phones/",
    ] {
        assert!(seen.iter().any(|url| url.contains(part)), "no URL has `{part}`: {seen:?}");
    }

    let first = |path: &str, list: &str, field: &str| api(demo, path)[list][0][field].as_str().expect(path).to_owned();
    let (invoice, live) =
        (first("invoices?account=globex", "invoices", "number"), first("calls?account=globex", "calls", "id"));
    let past = first("cdrs/search?account=globex&limit=1", "cdrs", "call_id");
    let csrf = browser.read("document.querySelector('[name=_csrf]').value");
    let rows = ["numbers/+493023120000", "equipment/trunks/globex-sbc", "equipment/trunks/alpha", "phones/hans"];
    for row in rows {
        let form = [
            ("_csrf", &*csrf),
            ("to", "user:alice"),
            ("ingress.from", "192.0.2.78"),
            ("password", "long enough to pass"),
        ];
        assert_eq!(browser.post(&format!("/portal/{row}"), &form).0, 404, "{row}");
    }
    let documents = ["", "/html", "/pdf", "/xml", "/calls"].map(|part| format!("invoices/{invoice}{part}"));
    let calls = [format!("calls/{live}"), format!("calls/{live}/pcap"), format!("calls/{past}")];
    let decks = ["rates?deck=alpha", "rates/wholesale/export", "rates/alpha/notice"];
    for foreign in rows.into_iter().chain(decks).chain(documents.iter().chain(&calls).map(String::as_str)) {
        assert_eq!(browser.fetch(&format!("/portal/{foreign}")).0, 404, "{foreign}");
    }
    for staff in
        ["/customers/acme", "/balances", "/rates/retail", "/profit", "/invoices", &format!("/invoices/{invoice}")]
    {
        assert_eq!(browser.fetch(staff).0, 403, "{staff}");
    }
}
