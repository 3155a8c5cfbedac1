//! Maps an invoice's taxes and tax IDs to EN 16931, in which each line has exactly one VAT category and rate.

use crate::content::exemption;
use crate::{Error, decimal};
use invoicing::{Invoice, InvoiceParty, InvoiceTax};
use rust_decimal::Decimal;
use schema::TaxCategory;
use std::collections::{BTreeMap, BTreeSet};

/// The prefixes of European VAT IDs. A company may have one from another country than its own.
const VAT_ID_PREFIXES: &str =
    "AT BE BG CH CY CZ DE DK EE EL ES FI FR GB HR HU IE IT LT LU LV MT NL NO PL PT RO SE SI SK XI";

/// A VAT category of UNTDID 5305 with its rate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VatCategory {
    pub(super) code: &'static str,
    pub(super) percent: Option<Decimal>,
}

pub(super) const OUTSIDE_SCOPE_VAT_CATEGORY: VatCategory = VatCategory { code: "O", percent: None };

/// The VAT breakdown of one category (BG-23).
#[derive(Default)]
pub(super) struct VatSubtotal {
    pub(super) base: Decimal,
    pub(super) amount: Decimal,
    pub(super) reasons: BTreeSet<String>,
}

pub(super) struct VatBreakdown<'i> {
    /// The category of each line.
    pub(super) lines: Vec<VatCategory>,
    pub(super) subtotals: BTreeMap<VatCategory, VatSubtotal>,
    /// The taxes that are not VAT, which the standard treats as charges on the document (BG-21).
    pub(super) levies: &'i [InvoiceTax],
}

impl<'i> VatBreakdown<'i> {
    pub(super) fn of(invoice: &'i Invoice) -> Result<Self, Error> {
        let is_stacked = invoice.lines.iter().any(|line| line.taxes.len() > 1);
        if vat_id(&invoice.seller).is_none() && (is_stacked || invoice.seller.country.as_deref() == Some("US")) {
            let reasons = ["Not subject to VAT".to_owned()].into();
            let subtotal = VatSubtotal { base: decimal(&invoice.total)?, amount: Decimal::ZERO, reasons };
            let lines = vec![OUTSIDE_SCOPE_VAT_CATEGORY; invoice.lines.len()];
            return Ok(Self {
                lines,
                subtotals: [(OUTSIDE_SCOPE_VAT_CATEGORY, subtotal)].into(),
                levies: &invoice.taxes,
            });
        }
        let is_all_outside = invoice.taxes.iter().all(|tax| tax.category == TaxCategory::OutsideScope);
        let (mut categories, mut subtotals) = (Vec::new(), BTreeMap::<VatCategory, VatSubtotal>::new());
        for tax in &invoice.taxes {
            let category = if is_all_outside { OUTSIDE_SCOPE_VAT_CATEGORY } else { category(tax)? };
            let subtotal = subtotals.entry(category).or_default();
            subtotal.base += decimal(&tax.base)?;
            subtotal.amount += decimal(&tax.amount)?;
            // BR-S-10, BR-Z-10
            subtotal.reasons.extend(exemption(tax).filter(|_| !matches!(category.code, "S" | "Z")));
            categories.push(category);
        }
        let lines = invoice.lines.iter().map(|line| match line.taxes[..] {
            [only] => categories.get(only).copied(),
            _ => None,
        });
        let lines = lines.collect::<Option<_>>().ok_or(Error::Unsupported("VAT and another tax on the same line"))?;
        Ok(Self { lines, subtotals, levies: &[] })
    }

    pub(super) fn has(&self, code: &str) -> bool {
        self.subtotals.keys().any(|category| category.code == code)
    }
}

fn category(tax: &InvoiceTax) -> Result<VatCategory, Error> {
    let percent = decimal(&tax.percent)?;
    let code = match tax.category {
        TaxCategory::Standard if !percent.is_zero() => "S",
        TaxCategory::Standard | TaxCategory::Zero => "Z",
        // O must be an invoice's only category (BR-O-11), so here it is an exemption that has this reason.
        TaxCategory::Exempt | TaxCategory::OutsideScope => "E",
        TaxCategory::ReverseCharge => "AE",
    };
    Ok(VatCategory { code, percent: Some(percent) })
}

/// The party's tax ID without spaces, if it has the country prefix of a VAT ID (BR-CO-09).
pub(super) fn vat_id(party: &InvoiceParty) -> Option<String> {
    let id = party.tax_id.as_ref()?.replace(' ', "").to_ascii_uppercase();
    let prefix = id.get(..2)?;
    VAT_ID_PREFIXES.split(' ').chain(party.country.as_deref()).any(|known| known == prefix).then_some(id)
}

/// The party's country, or else that of its VAT ID.
pub(super) fn country(party: &InvoiceParty) -> Option<String> {
    party.country.clone().or_else(|| Some(vat_id(party)?[..2].replace("EL", "GR").replace("XI", "GB")))
}
