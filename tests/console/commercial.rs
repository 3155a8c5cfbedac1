//! The tasks of the commercial team and of customers.

mod portal;
mod resale;

use crate::Task;
use crate::demo::Demo;
use serde_json::Value;

pub(crate) const TASKS: &[Task] = &[
    ("6 add a customer", add_a_customer),
    ("6 add a customer without a balance", add_prepaid_customers_without_a_balance),
    ("7 import a rate sheet", import_a_rate_sheet),
    ("8 derive prices", derive_prices),
    ("9 post a payment", post_a_payment),
    ("11 read profit", read_profit),
    ("11 close the month", close_the_month),
    ("portal: read the account", portal::read),
    ("portal: change forwarding and access", portal::change),
    ("portal: self-service", portal::self_service),
    ("portal: a new account", portal::new_account),
    ("portal: see nothing else", portal::see_nothing_else),
    ("portal: resell", resale::send_the_first_invoice),
];

/// Reads a resource of the REST API, which the demo serves to local clients.
pub(crate) fn api(demo: &Demo<'_>, path: &str) -> Value {
    let (status, body) = demo.browser.fetch(&format!("/api/v1/{path}"));
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

fn add_a_customer(demo: &Demo<'_>) {
    let (browser, pbx) = (&demo.browser, demo.lab.host(150).to_string());
    browser.open("/customers");
    browser.check("customers");
    browser.click("Add customer");
    let password = browser.read("document.querySelector('[name=password]').value");
    for (label, value) in [
        ("Account name", "hooli"),
        ("Company", "Hooli <b>Ltd</b>"),
        ("Credit limit or opening balance", "250"),
        ("Phone number", "020 7123 O900"),
    ] {
        browser.fill(label, value);
    }
    browser.click("Preview");
    browser.expect("020 7123 O900 is not a phone number");
    browser.check("new-customer");
    browser.fill("Phone number", "020 7123 0900");
    browser.fill("Daily spend limit", "1.000");
    browser.click("Preview");
    browser.expect("The daily limit 1.000 is not an amount in EUR");
    browser.fill("Daily spend limit", "");
    browser.click("Preview");
    browser.expect("+ trunk hooli-pbx");
    browser.click("Apply");
    for setting in [&format!("lon {}:5060", demo.lab.host(21)), "User name hooli-pbx", &password, "+442071230900"] {
        browser.expect(setting);
    }
    browser.check("customer-settings");
    browser.click("revision");
    for row in ["+ account hooli", "+ trunk hooli-pbx", "+ number +442071230900"] {
        browser.expect(row);
    }
    let account = api(demo, "accounts/hooli");
    assert_eq!([&account["credit_limit"], &account["sell_deck"], &account["plan"]], ["250", "retail", "retail"]);
    browser.open("/customers/hooli");
    browser.expect("Hooli <b>Ltd</b>");
    browser.check("customer-empty");

    browser.open("/new/customer");
    let fields = [("Account name", "piper"), ("Billing", "prepaid"), ("Credit limit", "300"), ("IP address", &pbx)];
    fields.into_iter().for_each(|(label, value)| browser.fill(label, value));
    browser.click("Preview");
    browser.click("Apply");
    browser.expect(&format!("Send calls from {pbx}/32 Calls arrive at {pbx}:5060"));
    browser.expect_no("Password");
    browser.open("/customers/piper");
    browser.expect("Balance 300.00 EUR Prepaid");
}

fn add_prepaid_customers_without_a_balance(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/new/customer");
    browser.fill("Account name", "raviga");
    browser.click("Preview");
    browser.expect("A postpaid account needs a credit limit");
    browser.fill("Billing", "prepaid");
    browser.click("Preview");
    browser.click("Apply");
    browser.open("/customers/raviga");
    browser.expect("Out of credit Chargeable calls are refused");

    let file = demo.lab.path("unfunded.toml");
    std::fs::write(&file, "[[account]]\nname = 'aviato'\ncurrency = 'EUR'\nbilling = 'prepaid'").expect("written");
    assert!(demo.cli(&["apply", "-f", &file.to_string_lossy()]).contains("prepaid but has no balance"));
    assert!(demo.cli(&["accounts"]).contains("with unlimited credit: aviato"));
    let accounts = api(demo, "accounts")["accounts"].take();
    assert!(accounts.as_array().expect("a list").iter().any(|it| it["name"] == "aviato" && it["unfunded"] == true));
    for page in ["/balances", "/customers", "/customers/aviato"] {
        browser.open(page);
        browser.expect("No balance: unlimited credit");
    }
    browser.expect_no("calls are refused");
}

fn import_a_rate_sheet(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let sheet = "Destination,Digits to dial,Rate,Restricted\nInternational networks,882,1.60,N\nSpain,34,0.007,N\nIridium,8816,4.20,Y\n";
    browser.open("/rates");
    browser.check("decks");
    browser.click("Import a sheet for delta");
    browser.upload(
        "Rate sheet",
        "scan.png",
        &(0..=u8::MAX).rev().map(char::from).cycle().take(2_000).collect::<String>(),
    );
    browser.click("Upload");
    browser.expect("is neither text nor a workbook");
    browser.upload("Rate sheet", "delta.csv", sheet);
    browser.check("import-upload");
    browser.click("Upload");
    browser.expect("Column Digits to dial holds prefix");
    browser.expect("8816 Iridium blocked");
    browser.check("import-proposal");
    browser.fill("Column Restricted holds closed", "false");
    browser.click("Accept mapping");
    browser.expect("may affect which prefixes are blocked");
    browser.check("import-columns");
    browser.fill("Column Restricted holds closed", "true");
    browser.fill("Billing increment", "60/60");
    browser.click("Continue");
    browser.click("Back");
    browser.expect("All 3 rows can be read");
    browser.click("Continue");
    browser.expect("Sold below cost");
    browser.expect("globex: with plan retail, calls to 882 always lose money");
    browser.check("import-review");
    assert_eq!(api(demo, "decks/delta/rates/882")["rate"], "0.9", "a preview changes nothing");
    browser.click("Apply rates");
    browser.expect("2 rates added, 1 changed");
    browser.expect("Iridium blocked");
    browser.check("deck");
    browser.fill("Number, prefix or destination", "+34 600 000 000");
    browser.click("Find");
    browser.expect("Spain 0.007 – 60/60");
    browser.expect_no("Iridium");

    // The second trunk of this route would still earn money.
    browser.open("/rates/import?deck=alpha");
    browser.upload("Rate sheet", "alpha.csv", "Prefix,Rate,Increment\n447,0.095,1/1\n");
    browser.click("Upload");
    browser.click("Continue");
    browser.expect("Account globex: calls to 447 go to");
    browser.expect("three minutes cost 0.285 EUR and are sold for 0.117");
    browser.expect("United Kingdom mobile increase 0.021 1/1 0.095 1/1");

    browser.open("/rates/import?deck=alpha");
    browser.upload("Rate sheet", "alpha.csv", "Prefix,Rate\n351,0.01\n");
    browser.click("Upload");
    browser.click("Continue");
    browser.expect("billed per second, because the sheet gives no increment");

    browser.open("/rates/import?deck=alpha");
    browser.upload("Rate sheet", "alpha.csv", "Mexico 60/60\nPrefix,Rate\n52,0.01\n");
    browser.click("Upload");
    browser.fill("INITIAL/NEXT", "60/60");
    browser.click("Continue");
    let kept = browser.read("[...document.querySelectorAll('[type=hidden]')].map((it) => it.value).join()");
    assert!(
        kept.split(',').any(|it| matches!(it, "60/60" | "increment=60/60")),
        "an answer that is only typed counts: {kept}"
    );
}

fn derive_prices(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/customers/initech");
    browser.click("Derive prices");
    browser.expect("initech pays by the deck retail, which it shares with acme");
    browser.check("own-deck");
    browser.click("Preview");
    browser.click("Apply");
    browser.fill("Markup in percent", "50");
    browser.check("derive");
    browser.click("Preview");
    browser.check("derive-review");
    browser.click("Apply prices");
    // The cheapest vendor charges 0.061 and 0.004.
    browser.expect("Pakistan mobile increase 0.055 1/1 0.0915");
    browser.expect("United States decrease 0.011 1/1 0.006");
    browser.check("rate-notice");
    let (status, notice) = browser.fetch(&browser.href("Download CSV"));
    assert!(
        status == 200 && notice.lines().any(|line| line.starts_with("923,") && line.contains("0.0915")),
        "{notice}"
    );
    assert_eq!(api(demo, "decks/retail/rates/1")["rate"], "0.011", "the other customers keep their prices");
}

fn post_a_payment(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/balances");
    browser.expect("Low on credit 1");
    browser.expect("of 10");
    browser.check("balances");
    let preview = || {
        browser.open("/balances");
        browser.click("Post payment for initech");
        browser.fill("Amount in EUR", "500.00");
        browser.fill("Reference", "SEPA-77");
        browser.click("Preview");
    };
    preview();
    browser.check("payment-review");
    let confirmation = browser.read("JSON.stringify([...new FormData(document.querySelector('main form'))])");
    browser.click("Post payment");
    browser.expect("The payment SEPA-77 is posted");
    browser.check("customer");
    let confirmation: Vec<(&str, &str)> = serde_json::from_str(&confirmation).expect("the form's fields");
    assert!(browser.post("/customers/initech/payment", &confirmation).1.contains("SEPA-77 was already posted"));
    preview();
    browser.expect("The reference SEPA-77 is already posted");
    browser.open("/customers/delta");
    browser.check("vendor");
    browser.click("Post payment");
    browser.check("payment");
    browser.fill("Amount in EUR", "75");
    browser.fill("Reference", "SEPA-78");
    browser.click("Preview");
    browser.click("Post payment");
    assert_eq!(api(demo, "accounts/delta/vendor-payments")["payments"][0]["amount"], "75.00");
    let payments = api(demo, "accounts/initech/payments")["payments"].take();
    let posted: Vec<_> = payments.as_array().into_iter().flatten().filter(|it| it["reference"] == "SEPA-77").collect();
    assert!(matches!(posted[..], [one] if one["amount"] == "500.00" && one["who"] == "admin"), "{payments}");
}

fn read_profit(demo: &Demo<'_>) {
    let browser = &demo.browser;
    for (report, text) in [("numbers", "Missed"), ("channels", "Channels needed"), ("outages", "Outages of the")] {
        browser.open_until(&format!("/reports?account=acme&period=week&report={report}"), text);
        browser.check(&format!("report-{report}"));
    }
    browser.open_until("/profit?period=week", "umbrella");
    browser.check("profit");
    browser.click("globex");
    browser.click("Vendor");
    browser.click("gamma");
    browser.expect("By destination");
    browser.expect_no("United Kingdom");
    let row = browser.read("[...document.querySelectorAll('tbody tr')].at(-1).innerText");
    assert!(row.starts_with("Pakistan mobile") && row.contains('-'), "the worst row is the loss: {row}");
    browser.check("profit-narrowed");
    browser.click("Calls of Pakistan mobile");
    browser.expect("+92300000");
    browser.expect_no("+234800000");
}

fn close_the_month(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/invoices");
    browser.check("invoices-empty");
    browser.click("Close a month");
    browser.check("close");
    browser.click("Preview");
    browser.expect("+ invoice to globex");
    browser.expect("Account umbrella has charges of");
    browser.check("close-review");
    assert_eq!(api(demo, "invoices")["invoices"][0], Value::Null, "a preview issues nothing");
    browser.click("Issue invoices");
    browser.expect("Invoices issued: 3.");
    browser.check("invoices");
    browser.click_in("acme", "INV-");
    let total = api(demo, "invoices?account=acme")["invoices"][0]["total"].take();
    browser.expect(&format!("Total {} EUR", total.as_str().expect("an amount")));
    browser.check("invoice");
    assert!(browser.fetch(&browser.href("Itemised calls")).1.contains("+44770090"));
    browser.open("/invoices/close");
    browser.click("Preview");
    browser.expect("Nothing is left to invoice");
    browser.open("/invoices");
    browser.click("Journal");
    browser.check("journal");
    let month = browser.read("document.querySelector('[name=period]').value");
    assert!(browser.fetch(&format!("/invoices/journal?period={month}")).1.starts_with("date,kind,document,"));
    correct_an_invoice(demo);
    mail_an_invoice(demo);
}

fn correct_an_invoice(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let submit = |action: &str, fields: &[(&str, &str)], button: &str, result: &str| {
        let name = action.to_lowercase().replace(' ', "-");
        browser.click(action);
        fields.iter().for_each(|(label, value)| browser.fill(label, value));
        browser.check(&name);
        browser.click("Preview");
        browser.check(&format!("{name}-review"));
        browser.click(button);
        browser.expect(result);
    };
    browser.open("/invoices/INV-000002");
    submit(
        "Credit",
        &[("Amount in EUR", "0.01"), ("Reason", "Outage"), ("Reference", "t-1")],
        "Issue",
        "Issued INV-000004.",
    );
    browser.click("INV-000002");
    submit("Reissue", &[("Reason", "New address")], "Issue", "Issued INV-000005 and INV-000006.");
    assert_eq!(api(demo, "invoices?status=cancelled")["invoices"][0]["settlement"]["replaced_by"], "INV-000006");
    browser.open("/customers/globex");
    let fields = [("Description", "Installation"), ("Price in EUR", "49.00"), ("Reference", "o-1")];
    submit("Add charge", &fields, "Post charge", "The charge o-1 is posted.");
}

fn decide_addresses_as_documented(demo: &Demo<'_>) {
    for command in tests::Page::read("console/customer-addresses.md").commands("Approve or reject an address") {
        demo.cli(&command.split_whitespace().skip(1).collect::<Vec<_>>());
    }
    let ingress = api(demo, "trunks/acme-pbx")["ingress"].take();
    let from = ingress["from"].to_string();
    assert!(from.contains("192.0.2.10/32") && !from.contains("198.51.100."), "{from}");
    assert_eq!(ingress["unverified"], serde_json::json!(["192.0.2.77/32"]));
}

fn mail_an_invoice(demo: &Demo<'_>) {
    let browser = &demo.browser;
    // A server that hangs up on its first client.
    let server = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = server.local_addr().expect("bound");
    portal::apply(demo, &format!("[[mailer]]\nname = 'relay'\nserver = '{address}'\nfrom = 'billing@carrier.example'"));
    browser.open("/invoices/INV-000001/mail");
    browser.check("invoice-mail");
    browser.fill("Recipient", "ap@acme.example");
    browser.click("Send");
    browser.expect("Queued INV-000001 for ap@acme.example");
    drop(server.accept());
    browser.expect("the server closed the connection");
    browser.check("mail");
    browser.click_in("INV-000001", "Cancel");
    browser.expect("Cancelled mail 1");
}
