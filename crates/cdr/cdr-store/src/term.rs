//! Index terms: hashes of the values by which rows are found. The index only narrows a search to some blocks, and the
//! filter then checks each of their rows, so a collision costs time but never changes a result.

use crate::block::RequiredColumnValue;
use cdr::{Cdr, Column, Dimension, Filter, MIN_NUMBER_SUFFIX_DIGITS, NUMBER_COLUMNS, digits};
use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;

/// The number of leading digits of the called number that are indexed.
const INDEXED_CALLED_PREFIX_DIGITS: usize = 4;

/// What a term's value is. The numbers are part of the stored format.
#[derive(Clone, Copy)]
enum IndexedField {
    Number = 1,
    Prefix = 2,
    CallId = 3,
    Account = 4,
    Trunk = 5,
    User = 6,
    Destination = 7,
    SipCode = 8,
}

impl IndexedField {
    /// The columns that are indexed as they are.
    const fn columns(self) -> &'static [Column] {
        match self {
            Self::Number | Self::Prefix => &[],
            Self::CallId => &cdr::CALL_ID_COLUMNS,
            Self::Account => &[Column::IngressAccount, Column::EgressAccount, Column::Payer, Column::DidAccount],
            Self::Trunk => &[Column::IngressTrunk, Column::EgressTrunk],
            Self::User => &[Column::IngressUser, Column::EgressUser],
            Self::Destination => &[Column::Destination],
            Self::SipCode => &[Column::SipCode],
        }
    }
}

/// A hashed value of a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct IndexTerm {
    /// Selects one of a day's 16,384 index values.
    pub(crate) bucket: u16,
    /// Distinguishes the terms within the bucket.
    pub(crate) tag: [u8; 2],
}

impl proto::WireConvert<u32> for IndexTerm {
    fn into_wire(self) -> u32 {
        let ([a, b], [c, d]) = (self.bucket.to_be_bytes(), self.tag);
        u32::from_be_bytes([a, b, c, d])
    }

    fn from_wire(wire: u32) -> Option<Self> {
        let [a, b, c, d] = wire.to_be_bytes();
        Some(Self { bucket: u16::from_be_bytes([a, b]), tag: [c, d] })
    }
}

/// A stable hash of a text.
pub(crate) fn hash(seed: u64, text: &str) -> [u8; 16] {
    SipHasher13::new_with_keys(seed, 0).hash(text.as_bytes()).as_bytes()
}

impl IndexTerm {
    fn new(field: IndexedField, value: &str) -> Option<Self> {
        let [a, b, c, d, ..] = Some(value).filter(|value| !value.is_empty()).map(|value| hash(field as u64, value))?;
        Some(Self { bucket: u16::from_be_bytes([a, b]) >> 2, tag: [c, d] })
    }

    /// The term of a number's last digits, which all the ways of writing the number share.
    pub(crate) fn number(number: &str) -> Option<Self> {
        let digits = digits(number);
        let suffix = &digits[digits.len().saturating_sub(MIN_NUMBER_SUFFIX_DIGITS)..];
        Self::new(IndexedField::Number, if suffix.is_empty() { number } else { suffix })
    }

    pub(crate) fn call_id(id: &str) -> Option<Self> {
        Self::new(IndexedField::CallId, id)
    }

    fn prefix(number: &str) -> Option<Self> {
        Self::new(IndexedField::Prefix, digits(number).get(..INDEXED_CALLED_PREFIX_DIGITS)?)
    }

    /// Appends a row's terms to `terms`.
    pub(crate) fn of_row(row: &Cdr, terms: &mut Vec<Self>) {
        for field in [
            IndexedField::CallId,
            IndexedField::Account,
            IndexedField::Trunk,
            IndexedField::User,
            IndexedField::Destination,
            IndexedField::SipCode,
        ] {
            terms.extend(field.columns().iter().filter_map(|column| Self::new(field, row.get(*column))));
        }
        terms.extend(NUMBER_COLUMNS.iter().filter_map(|column| Self::number(row.get(*column))));
        terms.extend(row.charged_numbers().iter().filter_map(|number| Self::number(number)));
        terms.extend(Self::prefix(row.called_number()));
        for charge in row.other_charges() {
            terms.extend(Self::new(IndexedField::Account, &charge.account));
            terms.extend(Self::new(IndexedField::Destination, &charge.destination));
        }
    }

    /// Terms that every row matching the filter has.
    pub(crate) fn of_filter(filter: &Filter) -> Vec<Self> {
        let others = [
            filter.number.as_deref().and_then(Self::number),
            filter.prefix.as_deref().and_then(Self::prefix),
            filter.sip_code.and_then(|code| Self::new(IndexedField::SipCode, &code.to_string())),
        ];
        ExactMatchValue::of_filter(filter)
            .filter_map(ExactMatchValue::term)
            .chain(others.into_iter().flatten())
            .collect()
    }
}

/// A value that a query asks for exactly. It selects blocks by the index, and then rows within them.
#[derive(Clone, Copy)]
pub(crate) struct ExactMatchValue<'v>(IndexedField, &'v str);

impl<'v> ExactMatchValue<'v> {
    /// Names that every row matching the filter has.
    pub(crate) fn of_filter(filter: &'v Filter) -> impl Iterator<Item = Self> {
        let values = [
            (IndexedField::CallId, &filter.call_id),
            (IndexedField::User, &filter.user),
            (IndexedField::Account, &filter.payer),
            (IndexedField::Account, &filter.vendor),
            (IndexedField::Account, &filter.account),
            (IndexedField::Trunk, &filter.trunk),
            (IndexedField::Trunk, &filter.ingress_trunk),
            (IndexedField::Trunk, &filter.egress_trunk),
            (IndexedField::Destination, &filter.destination),
        ];
        values.into_iter().filter_map(|(field, value)| Some(Self(field, value.as_deref()?)))
    }

    /// A name that every row has if one of its facts has this value.
    pub(crate) const fn of_fact(dimension: Dimension, value: &'v str) -> Option<Self> {
        match dimension {
            Dimension::Payer | Dimension::Vendor => Some(Self(IndexedField::Account, value)),
            Dimension::IngressTrunk | Dimension::EgressTrunk => Some(Self(IndexedField::Trunk, value)),
            Dimension::Destination => Some(Self(IndexedField::Destination, value)),
            Dimension::Currency => None,
        }
    }

    /// Empty values are not indexed.
    pub(crate) fn term(self) -> Option<IndexTerm> {
        IndexTerm::new(self.0, self.1)
    }

    pub(crate) const fn needed(self) -> RequiredColumnValue<'v> {
        RequiredColumnValue { columns: self.0.columns(), value: self.1 }
    }
}
