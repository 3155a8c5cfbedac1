//! An electronic invoice according to EN 16931-1, in the syntax UBL 2.1. BT, BG and BR are the standard's business
//! terms, groups and rules. The UBL schema fixes the order of all elements.

mod vat;

use crate::content::{amount_due, payment_terms};
use crate::{Error, decimal, is_zero, negated};
use invoicing::{Invoice, InvoiceLine, InvoiceParty, InvoiceUnit};
use quick_xml::escape::escape;
use rust_decimal::Decimal;
use vat::{OUTSIDE_SCOPE_VAT_CATEGORY, VatBreakdown, VatCategory, country, vat_id};

const UBL_NAMESPACE: &str = "urn:oasis:names:specification:ubl:schema:xsd";
/// The business process (BT-23) that Peppol and XRechnung expect.
const PEPPOL_BILLING_PROCESS_ID: &str = "urn:fdc:peppol.eu:2017:poacc:billing:01:1.0";

pub(crate) fn render(invoice: &Invoice) -> Result<String, Error> {
    let ubl = Ubl::new(invoice)?;
    let root = ubl.root;
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<{root} xmlns=\"{UBL_NAMESPACE}:{root}-2\" \
         xmlns:cac=\"{UBL_NAMESPACE}:CommonAggregateComponents-2\" xmlns:cbc=\"{UBL_NAMESPACE}:CommonBasicComponents-2\">\n"
    );
    xml.extend([
        ubl.heading(),
        group("AccountingSupplierParty", [ubl.party(&invoice.seller, true)]),
        group("AccountingCustomerParty", [ubl.party(&invoice.customer, false)]),
        ubl.payment(),
        ubl.taxes()?,
        ubl.totals()?,
    ]);
    for (index, line) in invoice.lines.iter().enumerate() {
        xml += &ubl.line(index, line)?;
    }
    Ok(format!("{xml}</{root}>\n"))
}

/// A basic component with attributes; nothing if the text is blank.
fn field_with(name: &str, attributes: &[(&str, &str)], text: &str) -> String {
    // XML 1.0 §2.2 has no way to write most of these.
    let text = text.replace(|sign: char| sign.is_control() || matches!(sign, '\u{fffe}' | '\u{ffff}'), " ");
    if text.trim().is_empty() {
        return String::new();
    }
    let mut start = name.to_owned();
    start.extend(attributes.iter().map(|&(name, value)| format!(" {name}=\"{}\"", escape(value))));
    format!("<cbc:{start}>{}</cbc:{name}>\n", escape(text))
}

fn field(name: &str, text: &str) -> String {
    field_with(name, &[], text)
}

fn optional(name: &str, text: Option<impl ToString>) -> String {
    text.map(|text| field(name, &text.to_string())).unwrap_or_default()
}

/// An aggregate component; nothing if it would be empty.
fn group(name: &str, children: impl IntoIterator<Item = String>) -> String {
    let children: String = children.into_iter().collect();
    let indented: String = children.lines().flat_map(|line| ["  ", line, "\n"]).collect();
    if children.is_empty() { children } else { format!("<cac:{name}>\n{indented}</cac:{name}>\n") }
}

/// An amount that has at most two decimal places (BR-DEC).
fn cents(amount: &str) -> Result<Decimal, Error> {
    let amount = decimal(amount)?.normalize();
    if amount.scale() > 2 { Err(Error::Unsupported("amounts with more than two decimal places")) } else { Ok(amount) }
}

fn tax_category(name: &str, VatCategory { code, percent }: VatCategory, reason: &str) -> String {
    let scheme = group("TaxScheme", [field("ID", "VAT")]);
    group(name, [field("ID", code), optional("Percent", percent), field("TaxExemptionReason", reason), scheme])
}

pub(crate) struct Ubl<'i> {
    invoice: &'i Invoice,
    vat: VatBreakdown<'i>,
    root: &'static str,
}

impl<'i> Ubl<'i> {
    pub(crate) fn new(invoice: &'i Invoice) -> Result<Self, Error> {
        let root = if invoice.is_credit_note() { "CreditNote" } else { "Invoice" };
        let ubl = Self { invoice, vat: VatBreakdown::of(invoice)?, root };
        ubl.check()?;
        Ok(ubl)
    }

    /// Refuses an invoice that a recipient's validator would reject.
    fn check(&self) -> Result<(), Error> {
        let Invoice { seller, customer, lines, .. } = self.invoice;
        let required = [
            (country(seller).is_some(), "the seller's `country` (BR-09)"),
            (country(customer).is_some(), "the customer's `country` (BR-11)"),
            (seller.tax_id.is_some() || self.vat.has("O"), "the seller's `tax_id` (BR-S-02)"),
            (
                !self.vat.has("AE") || vat_id(customer).is_some() || customer.registration.is_some(),
                "the customer's `tax_id` with its country prefix, or its `registration` (BR-AE-02)",
            ),
        ];
        match required.into_iter().find(|(is_met, _)| !is_met) {
            Some((_, what)) => Err(Error::Missing(what)),
            None if lines.is_empty() => Err(Error::Unsupported("an invoice without lines")),
            None => {
                lines.iter().try_for_each(|line| cents(&line.amount).map(drop))?;
                self.taxes().and(self.totals()).map(drop)
            }
        }
    }

    /// In a UBL credit note, a refund is positive.
    fn signed(&self, number: &str) -> String {
        if self.invoice.is_credit_note() { negated(number) } else { number.to_owned() }
    }

    fn amount(&self, name: &str, amount: &str) -> Result<String, Error> {
        self.amount_in(name, amount, &self.invoice.currency)
    }

    fn amount_in(&self, name: &str, amount: &str, currency: &str) -> Result<String, Error> {
        let amount = cents(&self.signed(amount))?;
        Ok(field_with(name, &[("currencyID", currency)], &format!("{amount:.2}")))
    }

    fn seller_tax(&self) -> Option<&invoicing::SellerTax> {
        self.invoice.seller_tax.as_ref().filter(|_| self.vat.levies.is_empty())
    }

    fn heading(&self) -> String {
        let invoice = self.invoice;
        let notes = [&invoice.reason, &invoice.customer.note, &invoice.seller.note].into_iter().flatten();
        // The text between the first two `#` is read as a subject code (BR-CL-08). AAI is general information.
        let note = |text: &String| field("Note", &format!("{}{text}", if text.contains('#') { "#AAI#" } else { "" }));
        let earlier =
            |number: &String| group("BillingReference", [group("InvoiceDocumentReference", [field("ID", number)])]);
        [
            field("CustomizationID", "urn:cen.eu:en16931:2017"),
            optional("ProfileID", invoice.customer.endpoint.as_ref().and(Some(PEPPOL_BILLING_PROCESS_ID))),
            field("ID", &invoice.number),
            field("IssueDate", &invoice.date),
            optional("DueDate", invoice.due.as_ref().filter(|_| !invoice.is_credit_note())),
            field(&format!("{}TypeCode", self.root), if invoice.is_credit_note() { "381" } else { "380" }),
            notes.map(note).collect(),
            field("DocumentCurrencyCode", &invoice.currency),
            optional("TaxCurrencyCode", self.seller_tax().map(|tax| &tax.currency)),
            optional("BuyerReference", invoice.customer.reference.as_ref()),
            group("InvoicePeriod", [field("StartDate", &invoice.from), field("EndDate", &invoice.through)]),
            invoice.corrects.iter().chain(&invoice.replaces).map(earlier).collect(),
        ]
        .concat()
    }

    fn party(&self, party: &InvoiceParty, is_seller: bool) -> String {
        let address = [
            optional("StreetName", party.address.first()),
            optional("AdditionalStreetName", party.address.get(1)),
            optional("CityName", party.city.as_ref()),
            optional("PostalZone", party.postcode.as_ref()),
            group("AddressLine", [optional("Line", party.address.get(2..).map(|rest| rest.join(", ")))]),
            group("Country", [optional("IdentificationCode", country(party))]),
        ];
        let registered = |id: &str, scheme| {
            group("PartyTaxScheme", [field("CompanyID", id), group("TaxScheme", [field("ID", scheme)])])
        };
        // An invoice outside the scope of VAT has no VAT IDs (BR-O-02). Only a seller has another tax number (BT-32).
        let (identifier, tax) = match (vat_id(party).filter(|_| !self.vat.has("O")), party.tax_id.as_ref()) {
            (Some(id), _) => (None, registered(&id, "VAT")),
            (None, Some(id)) if is_seller => (Some(id), registered(id, "FC")),
            // A seller needs some identifier (BR-CO-26).
            (None, None) if is_seller && party.registration.is_none() => (Some(&party.name), String::new()),
            (None, id) => (id, String::new()),
        };
        let entity = [field("RegistrationName", &party.name), optional("CompanyID", party.registration.as_ref())];
        let identification = group("PartyIdentification", [optional("ID", identifier)]);
        let (scheme, id) = party.endpoint.as_ref().and_then(|endpoint| endpoint.split_once(':')).unwrap_or_default();
        let endpoint = field_with("EndpointID", &[("schemeID", scheme)], id);
        group(
            "Party",
            [endpoint, identification, group("PostalAddress", address), tax, group("PartyLegalEntity", entity)],
        )
    }

    fn payment(&self) -> String {
        /// The code of UNTDID 4461.
        const CREDIT_TRANSFER_PAYMENT_CODE: &str = "30";
        let Invoice { seller, number, .. } = self.invoice;
        let means = seller.iban.as_ref().filter(|_| !self.invoice.is_credit_note()).map(|iban| {
            let bank = group("FinancialInstitutionBranch", [optional("ID", seller.bic.as_ref())]);
            let account = group("PayeeFinancialAccount", [field("ID", &iban.replace(' ', "")), bank]);
            group(
                "PaymentMeans",
                [field("PaymentMeansCode", CREDIT_TRANSFER_PAYMENT_CODE), field("PaymentID", number), account],
            )
        });
        means.unwrap_or_default() + &group("PaymentTerms", [field("Note", &payment_terms(self.invoice))])
    }

    fn taxes(&self) -> Result<String, Error> {
        let mut xml = String::new();
        for levy in self.vat.levies.iter().filter(|levy| !is_zero(&levy.amount)) {
            let charge = [
                field("ChargeIndicator", "true"),
                field("AllowanceChargeReason", &levy.name),
                field("MultiplierFactorNumeric", &levy.percent),
                self.amount("Amount", &levy.amount)?,
                self.amount("BaseAmount", &levy.base)?,
                tax_category("TaxCategory", OUTSIDE_SCOPE_VAT_CATEGORY, ""),
            ];
            xml += &group("AllowanceCharge", charge);
        }
        let mut total =
            vec![self.amount("TaxAmount", if self.vat.levies.is_empty() { &self.invoice.tax } else { "0" })?];
        for (category, subtotal) in &self.vat.subtotals {
            let reasons: Vec<&str> = subtotal.reasons.iter().map(String::as_str).collect();
            let base = self.amount("TaxableAmount", &subtotal.base.to_string())?;
            let amount = self.amount("TaxAmount", &subtotal.amount.to_string())?;
            total.push(group(
                "TaxSubtotal",
                [base, amount, tax_category("TaxCategory", *category, &reasons.join("; "))],
            ));
        }
        let converted = self.seller_tax().map(|tax| self.amount_in("TaxAmount", &tax.amount, &tax.currency));
        Ok(xml + &group("TaxTotal", total) + &group("TaxTotal", converted.transpose()?))
    }

    fn totals(&self) -> Result<String, Error> {
        let (invoice, has_levies) = (self.invoice, !self.vat.levies.is_empty());
        let totals = [
            ("LineExtensionAmount", Some(&invoice.net)),
            ("TaxExclusiveAmount", Some(if has_levies { &invoice.total } else { &invoice.net })),
            ("TaxInclusiveAmount", Some(&invoice.total)),
            ("ChargeTotalAmount", has_levies.then_some(&invoice.tax)),
            ("PrepaidAmount", invoice.prepaid.as_ref()),
        ];
        let totals = totals.into_iter().filter_map(|(name, amount)| Some(self.amount(name, amount?)));
        let payable = self.amount("PayableAmount", &amount_due(invoice))?;
        Ok(group("LegalMonetaryTotal", [totals.collect::<Result<String, Error>>()?, payable]))
    }

    fn line(&self, index: usize, line: &InvoiceLine) -> Result<String, Error> {
        // UN/ECE Recommendation 20
        let unit = match line.unit {
            Some(InvoiceUnit::Minute) => "MIN",
            Some(InvoiceUnit::Month) => "MON",
            Some(InvoiceUnit::Year) => "ANN",
            Some(InvoiceUnit::Call | InvoiceUnit::Piece) | None => "C62",
        };
        let priced = line.quantity.as_ref().zip(line.unit_price.as_ref());
        let (quantity, price) = priced.ok_or(Error::Unsupported("a line without a unit price"))?;
        let counted = if self.invoice.is_credit_note() { "CreditedQuantity" } else { "InvoicedQuantity" };
        let category = tax_category("ClassifiedTaxCategory", self.vat.lines[index], "");
        let children = [
            field("ID", &(index + 1).to_string()),
            optional("Note", line.note.as_ref()),
            field_with(counted, &[("unitCode", unit)], &self.signed(quantity)),
            self.amount("LineExtensionAmount", &line.amount)?,
            group(
                "InvoicePeriod",
                [optional("StartDate", line.from.as_ref()), optional("EndDate", line.through.as_ref())],
            ),
            group("Item", [field("Name", &line.description), category]),
            group("Price", [field_with("PriceAmount", &[("currencyID", &self.invoice.currency)], price)]),
        ];
        Ok(group(&format!("{}Line", self.root), children))
    }
}
