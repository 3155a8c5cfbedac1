//! Each format, read back by software that this project did not write.

mod samples;

use documents::{Error, InvoiceFileFormat, journal};
use invoicing::Invoice;
use rust_decimal::Decimal;
use std::path::{Path, PathBuf};
use std::process::Command;

fn text(format: InvoiceFileFormat, invoice: &Invoice) -> String {
    String::from_utf8(format.render(invoice).expect("rendered")).expect("UTF-8")
}

/// Saves a file below `target/tmp`, where it can be looked at afterwards.
fn save(name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("documents");
    std::fs::create_dir_all(&directory).expect("created");
    std::fs::write(directory.join(name), content).expect("written");
    directory.join(name)
}

/// The text that Poppler finds in the PDF.
fn extracted(name: &str, invoice: &Invoice) -> Option<String> {
    let pdf = match InvoiceFileFormat::Pdf.render(invoice) {
        Err(Error::NoFont(_)) => None,
        result => Some(save(&format!("{name}.pdf"), result.expect("rendered"))),
    };
    let Some(output) = pdf.and_then(|pdf| Command::new("pdftotext").arg("-layout").arg(pdf).arg("-").output().ok())
    else {
        testenv::skip("pdftotext and fonts for all scripts: scripts/install system");
        return None;
    };
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    Some(String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn xml_satisfies_the_schema_and_the_business_rules() {
    let home = std::env::home_dir().unwrap_or_default().join(".cache/tandem-venv");
    let bin = std::env::var_os("TANDEM_VENV").map_or(home, PathBuf::from).join("bin");
    if !bin.join("facturx-xmlcheck").exists() {
        return testenv::skip("factur-x and saxonche: scripts/install system");
    }
    let files =
        samples::all().into_iter().map(|(name, it)| save(&format!("{name}.xml"), text(InvoiceFileFormat::Xml, &it)));
    // This one shows that the validator does apply the rules.
    let wrong = save(
        "wrong.xml",
        text(InvoiceFileFormat::Xml, &samples::domestic()).replace("</cbc:PayableAmount", "9</cbc:PayableAmount"),
    );
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/documents/validate.py");
    let output = Command::new(bin.join("python")).arg(script).args(files).arg(wrong).output().expect("Python runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.lines().all(|line| line.starts_with("wrong.xml")), "{report}");
    assert!(report.contains("BR-CO-16"), "{output:?}");
}

#[test]
fn xml_that_would_be_invalid_is_refused() {
    let refusal = |mut invoice: Invoice, spoil: fn(&mut Invoice)| {
        spoil(&mut invoice);
        InvoiceFileFormat::Xml.render(&invoice).expect_err("refused").to_string()
    };
    assert!(refusal(samples::domestic(), |it| it.customer.country = None).contains("customer's `country`"));
    assert!(refusal(samples::domestic(), |it| it.seller.tax_id = None).contains("seller's `tax_id`"));
    assert!(refusal(samples::domestic(), |it| it.net.push('5')).contains("two decimal places"));
    assert!(refusal(samples::domestic(), |it| it.lines[0].taxes = vec![0, 1]).contains("another tax"));
    assert!(refusal(samples::reverse_charge(), |it| it.customer = samples::domestic().customer).contains("BR-AE-02"));
}

#[test]
fn refund_is_positive_in_an_xml_credit_note() {
    let xml = text(InvoiceFileFormat::Xml, &samples::credit_note());
    assert!(xml.contains(">381<") && xml.contains(">11.90</cbc:PayableAmount>") && !xml.contains(">-"), "{xml}");
}

#[test]
fn pdf_and_html_have_the_legal_content() {
    let cases: [(&str, Invoice, &[&str]); 6] = [
        (
            "domestic",
            samples::domestic(),
            &[
                "Hafenstraße 1",
                "DE123456789",
                "1250.5 min",
                "0.012",
                "(2) VAT 7 % of 49.00",
                "pay 81.09 EUR by 2027-01-31",
            ],
        ),
        ("reverse", samples::reverse_charge(), &["Ελληνικά Δίκτυα", "EL123456789", "Reverse charge: Article 196"]),
        ("foreign", samples::foreign_currency(), &["The tax is 11.40 EUR, at 0.006 EUR per JPY.", "11900 JPY"]),
        ("us", samples::united_states(), &["Interstate", "Federal USF 36.6 % of 100.00", "(1) (2)"]),
        (
            "credit",
            samples::credit_note(),
            &["Credit note INV-000043", "INV-000042", "Reason: Wrong address", "-11.90 EUR"],
        ),
        ("legacy", samples::legacy(), &["Minutes", "10:05", "VAT 19 %"]),
    ];
    for (name, invoice, phrases) in cases {
        let html = text(InvoiceFileFormat::Html, &invoice);
        save(&format!("{name}.html"), &html);
        for shown in extracted(name, &invoice).into_iter().chain([html]) {
            phrases.iter().for_each(|phrase| assert!(shown.contains(phrase), "{phrase}: {shown}"));
        }
    }
}

#[test]
fn pdf_has_names_in_any_script() {
    let mut invoice = samples::domestic();
    assert_eq!(InvoiceFileFormat::Pdf.render(&invoice), InvoiceFileFormat::Pdf.render(&invoice));
    invoice.customer.name = "株式会社さくら通信".to_owned();
    let lines =
        ["ООО «Связь»", "Viễn thông Łódź", "北京电信", "서울통신", "شركة النور", "תקשורת ישירה", "दिल्ली", "บริษัท"];
    invoice.customer.address = lines.map(str::to_owned).into();
    invoice.lines[0].description = "Calls to القاهرة (مصر) 20, Cairo".to_owned();
    let Some(shown) = extracted("scripts", &invoice) else { return };
    lines.iter().chain([&&*invoice.customer.name]).for_each(|line| assert!(shown.contains(line), "{line}: {shown}"));
    invoice.customer.name = "Acme \u{50000}".to_owned();
    assert_eq!(InvoiceFileFormat::Pdf.render(&invoice), Err(Error::NoFont("\u{50000}".to_owned())));
}

#[test]
fn long_invoice_loses_nothing_at_line_or_page_breaks() {
    let mut invoice = samples::domestic();
    let line = invoice.lines[0].clone();
    invoice.lines =
        (0..60).map(|at| invoicing::InvoiceLine { description: format!("Zone {at}."), ..line.clone() }).collect();
    invoice.customer.name = "W".repeat(256);
    invoice.lines[30].note = Some("+442071230000, ".repeat(400));
    let Some(shown) = extracted("long", &invoice) else { return };
    assert!((0..60).all(|at| shown.contains(&format!("Zone {at}."))), "{shown}");
    assert_eq!((shown.matches('W').count(), shown.matches("+442071230000").count()), (256, 400));
    assert!(shown.matches("Unit price").count() > 1 && shown.contains("Page 3 of"), "{shown}");
}

#[test]
fn mail_names_the_invoice_that_is_no_longer_to_be_paid() {
    let letter = documents::cover_letter(&samples::foreign_currency());
    assert!(
        letter.contains("replaces INV-000040, which is cancelled") && letter.contains("DE89 3704 0044"),
        "{letter}"
    );
    assert!(documents::cover_letter(&samples::credit_note()).contains("corrects INV-000042.\nReason: Wrong address"));
}

#[test]
fn markup_in_a_name_stays_text() {
    for format in [InvoiceFileFormat::Html, InvoiceFileFormat::Xml] {
        let written = text(format, &samples::markup());
        assert!(written.contains("&lt;b&gt;A &amp; B") && !written.contains("<b>"), "{written}");
    }
    assert!(extracted("markup", &samples::markup()).is_none_or(|shown| shown.contains("<b>A & B")));
}

#[test]
fn postings_of_every_document_balance() {
    for (name, invoice) in samples::all() {
        let rows = journal::postings(invoice).expect("posted");
        let sum = |column: usize| rows.iter().filter_map(|row| row[column].parse::<Decimal>().ok()).sum::<Decimal>();
        assert!(sum(9) == sum(10) && sum(9) > Decimal::ZERO, "{name}: {rows:?}");
    }
    let rows = journal::postings(samples::credit_note()).expect("posted");
    assert_eq!(
        rows.iter().map(|row| row[7..15].join(",")).collect::<Vec<_>>(),
        ["receivable,,,11.90,EUR,,,", "revenue,calls,10.00,,EUR,VAT,standard,19", "tax,,1.90,,EUR,VAT,standard,19"]
    );
}

#[test]
fn xml_has_endpoints_and_a_profile_only_if_they_were_issued() {
    let (with, without) =
        (text(InvoiceFileFormat::Xml, &samples::with_endpoints()), text(InvoiceFileFormat::Xml, &samples::domestic()));
    for field in ["schemeID=\"9930\">DE123456789<", "schemeID=\"EM\">billing@example.com<", "<cbc:ProfileID>"] {
        assert!(with.contains(field) && !without.contains(field), "{field}");
    }
}

#[test]
fn pdf_shows_a_png_or_jpeg_logo_and_is_written_without_a_damaged_one() {
    let invoice = samples::domestic();
    let files = [("image/png", &include_bytes!("logo.png")[..]), ("image/jpeg", &include_bytes!("logo.jpg")[..])];
    for (media_type, file) in files {
        let damaged = documents::Logo { media_type, bytes: file[..30].to_vec() };
        let without_logo = InvoiceFileFormat::Pdf.render(&invoice);
        assert_eq!(InvoiceFileFormat::Pdf.render_with_logo(&invoice, Some(&damaged)), without_logo);

        let logo = documents::Logo { media_type, bytes: file.to_vec() };
        let pdf = save("logo.pdf", InvoiceFileFormat::Pdf.render_with_logo(&invoice, Some(&logo)).expect("rendered"));
        // One pixel in the middle of the logo, which is blue.
        let pixel = ["-r", "72", "-x", "522", "-y", "72", "-W", "1", "-H", "1", "-l", "1"];
        let Ok(output) = Command::new("pdftoppm").args(pixel).arg(pdf).output() else {
            testenv::skip("pdftoppm: scripts/install system");
            return;
        };
        let [.., red, green, blue] = output.stdout[..] else { panic!("{output:?}") };
        assert!(red < 40 && green.abs_diff(80) < 20 && blue > 170, "{media_type}: {red} {green} {blue}");
    }
}
