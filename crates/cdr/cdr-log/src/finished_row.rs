//! The stored form of a CDR: the row's fields in a fixed order, then a tail of origin node, prices, the "posted to the
//! ledger" flag and the extension block. Older releases stop reading after the last field they know.

use crate::error::{Error, storage_error};
use call_record::CallId;
use call_record::tail::{AppendedFieldsReader, ProtobufExtensionBlock};
use call_record::{CdrRow, DealTerms, Extension, StoredCharge};
use cdr::{Cdr, Column};
use rating::LegRating;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// Initial buffer capacity, enough for most rows.
const TYPICAL_ROW_BYTES: usize = 320;

/// A finished CDR as stored.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct FinishedRow {
    pub(super) row: CdrRow,
    /// The node that produced the row; `None` if it is this node.
    pub(super) origin: Option<OriginNode>,
    /// Whether the row's charge had already been posted to the account balance when this node took the row over from
    /// another. Stored only for rows with a price.
    pub(super) is_booked: bool,
}

/// The node that produced a row: the `node` and `site` columns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct OriginNode {
    pub(super) node: Box<str>,
    pub(super) site: Box<str>,
}

impl OriginNode {
    /// Placeholder origin for a row of this node.
    fn this_node() -> Self {
        Self { node: "".into(), site: "".into() }
    }
}

impl FinishedRow {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, call_record::Error> {
        let (mut row, mut tail) = AppendedFieldsReader::after::<CdrRow>(bytes)?;
        let origin = tail.field::<OriginNode>()?.filter(|origin| !origin.node.is_empty());
        let mut rating = tail.field::<LegRating>()?;
        let is_booked = tail.field()?.unwrap_or(false);
        row.extension = tail.block()?;
        let terms = row.extension.terms.take();
        let charges = std::mem::take(&mut row.extension.other_charges);
        if let Some(rating) = &mut rating {
            DealTerms::restore(rating, terms.as_deref(), &charges)?;
        }
        row.deal = rating.filter(|rating| *rating != no_rating()).map(Arc::new);
        Ok(Self { row, origin, is_booked })
    }

    /// A CDR of this node that is not yet posted to the ledger.
    pub(super) const fn of_this_node(row: CdrRow) -> Self {
        Self { row, origin: None, is_booked: false }
    }

    /// A row that exists only as CSV values: a correction, or a row from a file.
    pub(super) fn of_columns(call: CallId, columns: &Cdr) -> Self {
        let extension = Extension { columns: columns.values().map(str::to_owned).collect(), ..Extension::default() };
        let attempt = columns.get(Column::Attempt).parse().unwrap_or_default();
        let row = CdrRow {
            call,
            attempt,
            is_final: columns.is_final(),
            ended: columns.ended(),
            extension,
            ..CdrRow::default()
        };
        let origin = OriginNode { node: columns.get(Column::Node).into(), site: columns.get(Column::Site).into() };
        Self { row, origin: Some(origin), is_booked: false }
    }

    /// The stored form.
    pub(super) fn encode(&self) -> Result<Vec<u8>, Error> {
        encode(&self.row, self.origin.as_ref(), self.is_booked).map_err(storage_error)
    }

    /// The stored form of a CDR that is not yet posted to the ledger.
    pub(super) fn encode_unposted(row: &CdrRow, origin: Option<&OriginNode>) -> Result<Vec<u8>, Error> {
        encode(row, origin, false).map_err(storage_error)
    }
}

/// Encodes a CDR row followed by its optional fields, such as `origin` and `is_booked`. Fields after the last one that
/// has a value are omitted, and empty fields before it are written as placeholders.
fn encode(row: &CdrRow, origin: Option<&OriginNode>, is_booked: bool) -> postcard::Result<Vec<u8>> {
    let is_booked = is_booked && is_priced(row);
    let mut extension = Cow::Borrowed(&row.extension);
    if let Some(rating) = row.deal.as_deref().filter(|rating| !rating.other_charges.is_empty()) {
        extension.to_mut().other_charges = StoredCharge::of(rating);
    }
    if let Some(terms) = row.deal.as_deref().and_then(DealTerms::of) {
        extension.to_mut().terms = Some(terms);
    }
    let has_extension = *extension != Extension::default();
    let mut bytes = postcard::to_io(row, Vec::with_capacity(TYPICAL_ROW_BYTES))?;
    if origin.is_some() || row.deal.is_some() || has_extension {
        bytes = postcard::to_io(origin.unwrap_or(&OriginNode::this_node()), bytes)?;
    }
    match &row.deal {
        Some(rating) => bytes = postcard::to_io(rating, bytes)?,
        None if has_extension => bytes = postcard::to_io(&no_rating(), bytes)?,
        None => {}
    }
    if is_booked || has_extension {
        bytes = postcard::to_io(&is_booked, bytes)?;
    }
    if has_extension {
        bytes = postcard::to_io(&ProtobufExtensionBlock(&*extension), bytes)?;
    }
    Ok(bytes)
}

/// Whether a row may have charges to post.
pub(super) fn is_priced(row: &CdrRow) -> bool {
    row.deal.is_some() || !row.extension.columns.is_empty()
}

/// Placeholder for the prices of an unpriced CDR. An older release reads it as a call with no payer and no price.
fn no_rating() -> LegRating {
    LegRating::default()
}

/// Encodes a row of this node for storage.
pub(super) fn encode_own_row(row: &CdrRow) -> Result<Vec<u8>, Error> {
    FinishedRow::encode_unposted(row, None)
}

/// Decodes a stored row of any origin.
pub(super) fn row_of(bytes: &[u8]) -> Result<CdrRow, call_record::Error> {
    FinishedRow::decode(bytes).map(|found| found.row)
}
