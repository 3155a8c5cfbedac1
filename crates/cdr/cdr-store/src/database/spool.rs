//! Holds the rows of a segment while it is sealed, in two large allocations.
//!
//! The allocator can map blocks of that size separately, and return them to the kernel afterwards.

use crate::error::{Result, damaged};
use cdr::{COUNT, Cdr};
use std::collections::BTreeMap;

/// Rows by their offset in the segment.
#[derive(Default)]
pub(super) struct Spool {
    /// The values of all rows.
    text: String,
    /// Where each row begins in the text, and where its values end, counted from there.
    rows: Vec<(usize, [u32; COUNT])>,
    customers: BTreeMap<String, Vec<u16>>,
}

impl Spool {
    /// Adds the next row. Fails if no segment can have so many.
    pub(super) fn push(&mut self, row: &Cdr) -> Result<()> {
        let offset = u16::try_from(self.rows.len()).map_err(|_| damaged())?;
        let (text, ends) = row.joined();
        self.rows.push((self.text.len(), *ends));
        self.text.push_str(text);
        self.customers.entry(row.customer().to_owned()).or_default().push(offset);
        Ok(())
    }

    /// All offsets, ordered by customer and then by offset.
    pub(super) fn by_customer(&self) -> Vec<u16> {
        self.customers.values().flatten().copied().collect()
    }

    /// The rows at these offsets.
    pub(super) fn rows(&self, offsets: &[u16]) -> Result<Vec<(u16, Cdr)>> {
        let row = |offset: &u16| {
            let (start, ends) = self.rows.get(usize::from(*offset))?;
            let text = self.text.as_bytes().get(*start..start + *ends.last()? as usize)?;
            Some((*offset, Cdr::from_joined(text, ends.iter().map(|end| *end as usize))?))
        };
        offsets.iter().map(row).collect::<Option<_>>().ok_or_else(damaged)
    }
}
