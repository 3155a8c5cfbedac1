//! Index terms: hashes of the values by which rows are found. The index only narrows a search to some blocks, and the
//! filter then checks each of their rows, so a collision costs time but never changes a result.

use cdr::{Cdr, Column, Dimension, Filter, NUMBERS, SUFFIX_DIGITS, digits};
use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;

/// The number of leading digits of the called number that are indexed.
const PREFIX_DIGITS: usize = 4;

/// What a term's value is. The numbers are part of the stored format.
#[derive(Clone, Copy)]
enum Field {
    Number = 1,
    Prefix = 2,
    CallId = 3,
    Account = 4,
    Trunk = 5,
    User = 6,
    Destination = 7,
    SipCode = 8,
}

/// A hashed value of a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Term {
    /// Selects one of a day's 16,384 index values.
    pub(crate) bucket: u16,
    /// Distinguishes the terms within the bucket.
    pub(crate) tag: [u8; 2],
}

/// A stable hash of a text.
pub(crate) fn hash(seed: u64, text: &str) -> [u8; 16] {
    SipHasher13::new_with_keys(seed, 0).hash(text.as_bytes()).as_bytes()
}

impl Term {
    fn new(field: Field, value: &str) -> Option<Self> {
        let [a, b, c, d, ..] = Some(value).filter(|value| !value.is_empty()).map(|value| hash(field as u64, value))?;
        Some(Self { bucket: u16::from_be_bytes([a, b]) >> 2, tag: [c, d] })
    }

    /// The term of a number's last digits, which all the ways of writing the number share.
    pub(crate) fn number(number: &str) -> Option<Self> {
        let digits = digits(number);
        let suffix = &digits[digits.len().saturating_sub(SUFFIX_DIGITS)..];
        Self::new(Field::Number, if suffix.is_empty() { number } else { suffix })
    }

    fn prefix(number: &str) -> Option<Self> {
        Self::new(Field::Prefix, digits(number).get(..PREFIX_DIGITS)?)
    }

    /// Appends a row's terms to `terms`.
    pub(crate) fn of_row(row: &Cdr, terms: &mut Vec<Self>) {
        let fields: [(Field, &[Column]); 6] = [
            (Field::CallId, &cdr::CALL_IDS),
            (Field::Account, &[Column::IngressAccount, Column::EgressAccount, Column::Payer]),
            (Field::Trunk, &[Column::IngressTrunk, Column::EgressTrunk]),
            (Field::User, &[Column::IngressUser, Column::EgressUser]),
            (Field::Destination, &[Column::Destination]),
            (Field::SipCode, &[Column::SipCode]),
        ];
        for (field, columns) in fields {
            terms.extend(columns.iter().filter_map(|column| Self::new(field, row.get(*column))));
        }
        terms.extend(NUMBERS.iter().filter_map(|column| Self::number(row.get(*column))));
        terms.extend(Self::prefix(row.called_number()));
        for charge in row.other_charges() {
            terms.extend(Self::new(Field::Account, &charge.account));
            terms.extend(Self::new(Field::Destination, &charge.destination));
        }
    }

    /// Terms that every row matching the filter has.
    pub(crate) fn of_filter(filter: &Filter) -> Vec<Self> {
        let sip_code = filter.sip_code.map(|code| code.to_string());
        let values = [
            (Field::CallId, &filter.call_id),
            (Field::User, &filter.user),
            (Field::Account, &filter.payer),
            (Field::Account, &filter.vendor),
            (Field::Account, &filter.account),
            (Field::Trunk, &filter.trunk),
            (Field::Trunk, &filter.ingress_trunk),
            (Field::Trunk, &filter.egress_trunk),
            (Field::Destination, &filter.destination),
            (Field::SipCode, &sip_code),
        ];
        let numbers =
            [filter.number.as_deref().and_then(Self::number), filter.prefix.as_deref().and_then(Self::prefix)];
        let others = values.into_iter().filter_map(|(field, value)| Self::new(field, value.as_deref()?));
        numbers.into_iter().flatten().chain(others).collect()
    }

    /// A term that every row has if one of its facts has this value.
    pub(crate) fn of_fact(dimension: Dimension, value: &str) -> Option<Self> {
        match dimension {
            Dimension::Payer | Dimension::Vendor => Self::new(Field::Account, value),
            Dimension::IngressTrunk | Dimension::EgressTrunk => Self::new(Field::Trunk, value),
            Dimension::Destination => Self::new(Field::Destination, value),
            Dimension::Currency => None,
        }
    }
}
