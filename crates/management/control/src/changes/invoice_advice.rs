//! Warnings about changes that are valid, but would probably make invoices wrong.

use schema::{Account, Document, Invoicing, Name, Row, Tables};
use sell_decks::Decimal;
use std::collections::{BTreeMap, BTreeSet};

/// An exchange rate that changes by this factor is probably a typing error.
const SUSPICIOUS_EXCHANGE_RATE_FACTOR: Decimal = Decimal::TWO;

/// The first warning of each kind about the `changed` rows.
pub(crate) fn warnings(before: &Tables, after: &Tables, changed: &Document) -> Vec<String> {
    let accounts = changed.rows().filter_map(|row| if let Row::Account(it) = row { Some(&**it) } else { None });
    let invoiced: Vec<&Account> = accounts.filter(|account| account.invoice.is_some()).collect();
    let mut warnings = Vec::from_iter(changed.rows().find_map(|row| rate_jump(before, row)));
    if !invoiced.is_empty() {
        warnings.extend(shared_series(after));
        warnings.extend(invoiced.into_iter().find_map(fractional_vat));
    }
    warnings
}

fn rate_jump(before: &Tables, row: &Row) -> Option<String> {
    let Row::Exchange(row) = row else { return None };
    let (from, to, new) = (row.from, row.to, row.rate);
    let old = before.exchange(from, to, row.since.unwrap_or_default())?;
    (old.max(new) > old.min(new).saturating_mul(SUSPICIOUS_EXCHANGE_RATE_FACTOR))
        .then(|| format!("the exchange rate from {from} to {to} changes from {old} to {new}; check its decimal point"))
}

fn shared_series(tables: &Tables) -> Option<String> {
    let accounts = tables.accounts();
    let sellers: BTreeSet<&Name> = accounts.values().filter_map(|it| it.invoice.as_ref()?.seller.as_ref()).collect();
    let mut owners = BTreeMap::new();
    sellers.into_iter().find_map(|seller| {
        let series = &accounts.get(&**seller)?.invoice.as_ref()?.series;
        let other = owners.insert(series, seller)?;
        Some(format!("the sellers {other} and {seller} share the invoice series {series}; give each its own `series`"))
    })
}

fn fractional_vat(account: &Account) -> Option<String> {
    let Invoicing { tax_name, tax_percent, taxes, customer_taxes, .. } = account.invoice.as_deref()?;
    let dated = taxes.iter().chain(customer_taxes).map(|tax| (&*tax.name, tax.percent.unwrap_or_default()));
    let mut all = dated.chain([(&**tax_name, *tax_percent)]);
    let (_, percent) = all.find(|(name, percent)| *name == "VAT" && !percent.is_zero() && *percent < Decimal::ONE)?;
    Some(format!("account {} has VAT of only {percent} %; write 19 % as \"19\"", account.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_rates_and_a_shared_series_are_reported() {
        let mut tables = Tables::default();
        for (rate, series, percent, expected) in
            [("0.95", "B", "19", 0), ("0.9", "B", "7", 0), ("95", "INV", "0.19", 3)]
        {
            let text = format!(
                "[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '{rate}'\n\
                 [[account]]\nname = 'a'\ncurrency = 'EUR'\n\
                 invoice = {{ name = 'A', seller = 'b', tax_percent = '{percent}' }}\n\
                 [[account]]\nname = 'b'\ncurrency = 'EUR'\ninvoice = {{ name = 'B', seller = 'a', series = '{series}' }}"
            );
            let (before, document) = (tables.clone(), Document::parse(&[("t.toml".into(), text)]).unwrap());
            tables.apply(&schema::Change { put: document.rows().cloned().collect(), delete: Vec::new() }).unwrap();
            let found = warnings(&before, &tables, &document);
            assert_eq!(found.len(), expected, "{found:?}");
        }
    }
}
