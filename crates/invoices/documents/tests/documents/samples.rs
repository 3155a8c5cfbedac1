//! Stored invoices of each kind.

use invoicing::Invoice;
use serde_json::{Value, json};

pub(crate) fn all() -> Vec<(&'static str, Invoice)> {
    let mut vat_free = vec![untaxed("outside_scope", "Supplied outside the EU"); 2];
    (vat_free[1].seller.tax_id, vat_free[1].seller.registration) = (None, None);
    let (mut national, mut refund) = (domestic(), united_states());
    (national.seller.tax_id, national.seller.registration) = (Some("12/345/67890".to_owned()), None);
    "credit_note".clone_into(&mut refund.kind);
    let mut all = vec![
        ("domestic", domestic()),
        ("endpoints", with_endpoints()),
        ("national-tax-number", national),
        ("reverse", reverse_charge()),
        ("exempt", untaxed("exempt", "Article 151")),
        ("zero", untaxed("zero", "Zero-rated")),
        ("mixed", mixed()),
        ("foreign", foreign_currency()),
        ("us", united_states()),
        ("us-credit", refund),
        ("credit", credit_note()),
        ("legacy", legacy()),
        ("markup", markup()),
    ];
    all.extend(["outside", "unregistered"].into_iter().zip(vat_free));
    all
}

/// An invoice with these net, tax and total amounts and further fields.
fn invoice([net, tax, total]: [&str; 3], mut fields: Value) -> Invoice {
    let usual = json!({
        "number": "INV-000042", "kind": "invoice", "account": "acme", "date": "2027-01-01", "due": "2027-01-31",
        "from": "2026-12-01", "through": "2026-12-31", "timezone": "Europe/Berlin", "currency": "EUR",
        "net": net, "tax": tax, "total": total, "tax_name": "VAT", "tax_percent": "19",
        "seller": {
            "name": "Example Telecom GmbH", "address": ["Hafenstraße 1"], "postcode": "20457", "city": "Hamburg",
            "country": "DE", "tax_id": "DE123456789", "registration": "HRB 12345",
            "iban": "DE89370400440532013000", "bic": "COBADEFFXXX",
        },
        "customer": {
            "name": "Acme GmbH", "address": ["Einkauf", "Haus 2", "Marktplatz 5"], "postcode": "80331",
            "city": "München", "country": "DE", "reference": "PO 4711",
        },
    });
    for (key, value) in usual.as_object().expect("an object") {
        fields.as_object_mut().expect("an object").entry(key).or_insert_with(|| value.clone());
    }
    serde_json::from_value(fields).expect("an invoice")
}

fn line(description: &str, [quantity, unit, price, amount]: [&str; 4], taxes: &[usize]) -> Value {
    let (kind, supply) = if unit == "minute" { ("calls", "calls") } else { ("fee", "fees") };
    json!({
        "kind": kind, "supply": supply, "description": description, "quantity": quantity, "unit": unit,
        "unit_price": price, "amount": amount, "taxes": taxes, "from": "2026-12-01", "through": "2026-12-31",
    })
}

fn tax(name: &str, [percent, base, amount]: [&str; 3]) -> Value {
    json!({ "name": name, "category": "standard", "percent": percent, "base": base, "amount": amount })
}

fn no_tax(category: &str, reason: &str) -> Value {
    json!({ "name": "VAT", "category": category, "percent": "0", "base": "10.00", "amount": "0.00", "reason": reason })
}

fn ten_euros(tax: usize) -> Value {
    line("Calls to France", ["500", "minute", "0.02", "10.00"], &[tax])
}

pub(crate) fn domestic() -> Invoice {
    let mut lines = [
        line("Calls to Germany", ["1250.5", "minute", "0.012", "15.01"], &[0]),
        line("Calls to United Kingdom Mobile", ["312", "minute", "0.09", "28.08"], &[0]),
        line("Included minutes", ["-600", "minute", "0.012", "-7.20"], &[0]),
        line("Phone numbers", ["2", "month", "2.50", "5.00"], &[0]),
        line("Printed directory", ["1", "piece", "49.00", "49.00"], &[1]),
    ];
    (lines[0]["calls"], lines[1]["calls"]) = (json!(431), json!(97));
    (lines[3]["note"], lines[4]["from"]) = (json!("+493023125000, +493023125001"), json!("2026-12-31"));
    let taxes = [tax("VAT", ["19", "40.89", "7.77"]), tax("VAT", ["7", "49.00", "3.43"])];
    let summary = json!({
        "previous_balance": "-80.00", "payments": "100.00", "credit_notes": "0.00", "not_itemised": "0.00",
        "closing_balance": "-81.09",
    });
    invoice(
        ["89.89", "11.20", "101.09"],
        json!({ "lines": lines, "taxes": taxes, "prepaid": "20.00", "summary": summary }),
    )
}

fn untaxed(category: &str, reason: &str) -> Invoice {
    let customer = json!({ "name": "Ελληνικά Δίκτυα Α.Ε.", "address": ["Ερμού 10", "Αθήνα"], "tax_id": "EL123456789" });
    let fields = json!({ "customer": customer, "lines": [ten_euros(0)], "taxes": [no_tax(category, reason)] });
    invoice(["10.00", "0.00", "10.00"], fields)
}

pub(crate) fn reverse_charge() -> Invoice {
    untaxed("reverse_charge", "Article 196 of Directive 2006/112/EC")
}

fn mixed() -> Invoice {
    let taxes =
        [tax("VAT", ["19", "10.00", "1.90"]), no_tax("exempt", "Article 135"), no_tax("outside_scope", "Damages")];
    let lines = [0, 1, 2].map(ten_euros);
    invoice(["30.00", "1.90", "31.90"], json!({ "lines": lines, "taxes": taxes, "prepaid": "31.90" }))
}

pub(crate) fn foreign_currency() -> Invoice {
    let fields = json!({
        "currency": "JPY", "lines": [line("Calls to Japan", ["4000", "minute", "2.5", "10000"], &[0])],
        "taxes": [tax("VAT", ["19", "10000", "1900"])], "replaces": "INV-000040",
        "seller_tax": { "currency": "EUR", "rate": "0.006", "amount": "11.40" },
    });
    invoice(["10000", "1900", "11900"], fields)
}

pub(crate) fn united_states() -> Invoice {
    let party = |name: &str, id: &str| {
        json!({
            "name": name, "address": ["1 Main St"], "city": "Newark, NJ", "postcode": "07102", "country": "US",
            "tax_id": id,
        })
    };
    let fields = json!({
        "currency": "USD", "timezone": "America/New_York",
        "seller": party("Example Voice LLC", "12-3456789"), "customer": party("Acme Inc.", "98-7654321"),
        "lines": [
            line("Calls to USA (interstate)", ["20000", "minute", "0.005", "100.00"], &[0, 1]),
            line("Calls to USA (intrastate)", ["5000", "minute", "0.008", "40.00"], &[1]),
        ],
        "taxes": [tax("Federal USF", ["36.6", "100.00", "36.60"]), tax("Sales tax", ["6.625", "140.00", "9.28"])],
        "jurisdictions": [
            { "jurisdiction": "interstate", "amount": "100.00" },
            { "jurisdiction": "intrastate", "amount": "40.00" },
        ],
    });
    invoice(["140.00", "45.88", "185.88"], fields)
}

pub(crate) fn credit_note() -> Invoice {
    let fields = json!({
        "number": "INV-000043", "kind": "credit_note", "due": null, "corrects": ["INV-000042"],
        "lines": [line("Calls to France", ["-500", "minute", "0.02", "-10.00"], &[0])],
        "taxes": [tax("VAT", ["19", "-10.00", "-1.90"])], "reason": "Wrong address",
    });
    invoice(["-10.00", "-1.90", "-11.90"], fields)
}

/// As data format 9 stored it.
pub(crate) fn legacy() -> Invoice {
    let party = json!({ "name": "Example GmbH", "address": ["Hamburg"], "tax_id": "DE 123456789" });
    let line = json!({ "kind": "calls", "description": "Calls", "calls": 3, "billed_seconds": 605, "amount": "10.00" });
    invoice(["10.00", "1.90", "11.90"], json!({ "seller": party, "customer": party, "lines": [line] }))
}

pub(crate) fn markup() -> Invoice {
    let (mut invoice, text) = (domestic(), "<b>A & B</b> ]]> \"(\\\" #123#\u{1}\r\n".to_owned());
    (invoice.customer.name, invoice.lines[0].description, invoice.seller.note) =
        (text.clone(), text.clone(), Some(text));
    invoice
}

pub(crate) fn with_endpoints() -> Invoice {
    let mut invoice = domestic();
    invoice.seller.endpoint = Some("EM:billing@example.com".to_owned());
    invoice.customer.endpoint = Some("9930:DE123456789".to_owned());
    invoice
}
