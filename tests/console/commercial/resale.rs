//! The portal, as a new reseller and its first customer use it.

use super::api;
use super::portal::apply;
use crate::browser::Browser;
use crate::demo::Demo;

const RESELLER_TABLES: &str = "
[[account]]
name = 'north'
currency = 'EUR'
plan = 'retail'
sell_deck = 'wholesale'
credit_limit = '500'
invoice = { name = 'North Voice Ltd', address = ['2 Hill Road'], country = 'GB', tax_id = 'GB111111111' }
self_service = { customers = 5 }
[[number]]
number = '+442079460100'
account = 'north'
status = 'reserved'
";

/// A blue image of 4 by 1 pixels.
const LOGO_PNG: &[u8] = &[
    137, 80, 78, 71, 13, 10, 26, 10, 0, 0, 0, 13, 73, 72, 68, 82, 0, 0, 0, 4, 0, 0, 0, 1, 8, 2, 0, 0, 0, 118, 94, 152,
    154, 0, 0, 0, 13, 73, 68, 65, 84, 120, 156, 99, 16, 8, 56, 0, 71, 0, 26, 141, 4, 129, 242, 122, 198, 193, 0, 0, 0,
    0, 73, 69, 78, 68, 174, 66, 96, 130,
];

fn submit(browser: &Browser, fields: &[(&str, &str)], buttons: &[&str]) {
    for (label, value) in fields {
        browser.fill(label, value);
    }
    for button in buttons {
        browser.click(button);
    }
}

pub(super) fn send_the_first_invoice(demo: &Demo<'_>) {
    let browser = &demo.browser;
    apply(demo, RESELLER_TABLES);
    demo.sign_in_as("customer", Some("north"));
    add_catalogue_and_brand(browser);
    add_customer(browser);

    browser.open("/portal/billing/close");
    let month = browser.read("document.querySelector('[name=period]').value");
    browser.open("/portal/customers/north.bakery/charge");
    let charge =
        [("Description", "Setup"), ("Price in EUR", "40"), ("Date", &format!("{month}-15")), ("Reference", "order-1")];
    submit(browser, &charge, &["Preview", "Post charge"]);
    browser.open("/portal/billing/close");
    submit(browser, &[], &["Preview", "Issue invoices"]);
    browser.expect("Invoices issued: 1.");
    browser.check("resale-invoices");
    browser.click("NORTH-000001");
    browser.expect("North Voice Ltd");
    assert!(browser.fetch("/portal/invoices/NORTH-000001/html").1.contains("data:image/png;base64,"));
    assert!(browser.fetch("/portal/invoices/NORTH-000001/pdf").1.contains("/Subtype /Image"));
    assert!(!api(demo, "invoices").to_string().contains("NORTH"), "the provider has not issued it");
    browser.open(&format!("/portal/margin?month={month}"));
    browser.expect("Margin 40.00 EUR");
    browser.expect("north.bakery");
    browser.check("resale-margin");

    for foreign in
        ["customers/acme", "customers/acme/payment", "resale/edit/account/acme", "resale/edit/deck/wholesale"]
    {
        assert_eq!(browser.fetch(&format!("/portal/{foreign}")).0, 404, "{foreign}");
    }
    assert_eq!(browser.fetch("/portal/rates/alpha/derive").0, 404);

    demo.sign_in_as("customer", Some("north.bakery"));
    browser.open("/portal/invoices");
    browser.expect("NORTH-000001");
    assert_eq!(browser.read("document.title"), "Billing · North Voice");
    browser.check("resale-customer-portal");
    assert_eq!(browser.fetch("/portal/customers").0, 403);
    assert_eq!(browser.fetch("/portal/rates?deck=wholesale").0, 404);
}

fn add_catalogue_and_brand(browser: &Browser) {
    browser.open("/portal/price-lists");
    browser.click("Add price list");
    submit(browser, &[("Name", "retail")], &["Preview", "Apply"]);
    browser.check("resale-derive");
    submit(browser, &[("Markup in percent", "50")], &["Preview", "Apply prices"]);
    browser.open("/portal/price-lists/north.retail");
    browser.click("Add price");
    submit(browser, &[("Prefix", "44113"), ("Rate", "0.00001")], &["Preview"]);
    browser.expect("below your cost");

    browser.open("/portal/products");
    browser.click("Add product");
    submit(browser, &[("Name", "office"), ("Sell deck", "north.retail"), ("Credit limit", "100")], &[]);
    browser.check("resale-product");
    submit(browser, &[], &["Preview", "Apply"]);
    browser.expect("north.office");

    browser.open("/portal/brand");
    browser.upload_bytes("Logo", "logo.png", LOGO_PNG);
    submit(browser, &[("Name", "North Voice")], &["Save"]);
    browser.expect("The brand is saved");
    browser.check("resale-brand");
    browser.open("/portal/billing/details");
    browser.check("resale-invoice-settings");
}

fn add_customer(browser: &Browser) {
    browser.open("/portal/customers");
    browser.click("Add customer");
    browser.check("resale-new-customer");
    submit(browser, &[("Name", "bakery"), ("Product", "north.office")], &["Preview", "Apply"]);
    browser.click("Add line");
    submit(browser, &[("Name", "desk")], &["Preview", "Apply"]);
    browser.click("Add trunk");
    browser.check("resale-new-trunk");
    submit(browser, &[("Name", "pbx"), ("Source addresses", "198.51.100.7")], &["Preview", "Apply"]);
    browser.click("Assign number");
    submit(browser, &[("Calls go to", "user:north.bakery.desk")], &["Preview", "Apply"]);
    browser.click("Record payment");
    submit(browser, &[("Amount in EUR", "20"), ("Reference", "bank-1")], &["Preview", "Post payment"]);
    for text in ["Balance 20.00 EUR", "north.bakery.pbx", "+442079460100 Phone north.bakery.desk"] {
        browser.expect(text);
    }
    browser.check("resale-customer");
    browser.click("Settings");
    browser.check("resale-customer-settings");
    submit(browser, &[("Channels", "4")], &["Preview", "Apply"]);
    browser.expect("is changed");
}
