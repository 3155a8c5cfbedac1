//! Finds DIDs by their digits, account, status and label without reading other rows.

use super::Tables;
use super::indexed::{IndexTerm, IndexedRow as _};
use crate::digits::{E164, Prefix};
use crate::rows::{Number, NumberStatus};
use std::sync::Arc;

/// The conditions that a DID must all meet. The default matches every DID.
#[derive(Clone, Copy, Debug, Default)]
pub struct DidSearchFilter<'f> {
    /// The first digits, including the country code.
    pub prefix: Prefix,
    /// The account that owns or has reserved it.
    pub account: Option<&'f str>,
    /// Its status.
    pub status: Option<NumberStatus>,
    /// Its whole label.
    pub label: Option<&'f str>,
    /// Its `external_id`.
    pub external_id: Option<&'f str>,
}

impl Tables {
    /// The first `most` DIDs that have these digits anywhere. It compares all keys, but reads only the matching rows.
    #[must_use]
    pub fn numbers_containing(&self, digits: Prefix, most: usize) -> Vec<&Arc<Number>> {
        let matching = self.numbers().iter().filter(|(number, _)| digits.is_within(number.digits()));
        matching.take(most).map(|(_, row)| row).collect()
    }

    /// The matching DIDs in order, from the number `from` on. Only those that meet the rarest condition are read.
    pub fn find_numbers<'t>(
        &'t self,
        filter: &DidSearchFilter<'t>,
        from: Option<E164>,
    ) -> impl Iterator<Item = &'t Arc<Number>> + use<'t> {
        let (DidSearchFilter { prefix, account, status, label, external_id }, numbers) = (*filter, self.numbers());
        let terms = [
            account.map(IndexTerm::Account),
            status.map(IndexTerm::Status),
            label.map(IndexTerm::Label),
            external_id.map(IndexTerm::ExternalId),
        ];
        // A number has at least three digits. If this is none, the first row ends the search or the prefix is empty.
        let lowest = format!("+{:0<3}", prefix.to_string()).parse::<E164>().ok();
        let from = from.max(lowest);
        let rows: Box<dyn Iterator<Item = &'t Arc<Number>> + 't> =
            match terms.into_iter().flatten().min_by_key(|term| numbers.count(*term)) {
                Some(term) => Box::new(numbers.find_from(term, from)),
                None => Box::new(numbers.iter_from(from.as_ref()).map(|(_, row)| row)),
            };
        rows.take_while(move |row| prefix.begins(row.number.digits()))
            .filter(move |row| terms.iter().flatten().all(|term| row.terms().any(|own| own == *term)))
    }
}
