//! The binary form in which an import's rates are replicated.
//!
//! Neighbouring rates mostly differ only in prefix and price. A block therefore starts with the distinct remainders,
//! its templates, as JSON, so that new columns need no new format. After a NUL, each rate has its prefix (8 bytes), its
//! price (16) and the index of its template (4), all little-endian.

use crate::TableStoreError;
use rust_decimal::Decimal;
use schema::{DestinationName, Prefix, Rate};
use std::collections::HashMap;

const RATE_BLOCK_ENTRY_BYTES: usize = 28;
/// How many of a destination's latest templates are compared with a rate.
const MAX_RATE_TEMPLATES_SEARCHED: usize = 16;

/// A block that is being written.
#[derive(Default)]
pub(crate) struct RateBlockWriter {
    known: HashMap<DestinationName, Vec<(u32, Rate)>>,
    template_count: u32,
    templates: Vec<u8>,
    entries: Vec<u8>,
}

impl RateBlockWriter {
    pub(crate) fn push(&mut self, rate: &Rate) -> Result<(), TableStoreError> {
        let template = Rate { prefix: Prefix::EMPTY, rate: Decimal::ZERO, ..rate.clone() };
        let known = self.known.entry(rate.destination).or_default();
        let found = known
            .iter()
            .rev()
            .take(MAX_RATE_TEMPLATES_SEARCHED)
            .find(|(_, it)| *it == template)
            .map(|(index, _)| *index);
        self.entries.extend(rate.prefix.word().to_le_bytes());
        self.entries.extend(rate.rate.serialize());
        self.entries.extend(found.unwrap_or(self.template_count).to_le_bytes());
        if found.is_none() {
            serde_json::to_writer(&mut self.templates, rate)
                .map_err(|error| TableStoreError::Fault(format!("failed to encode a rate: {error}")))?;
            known.push((self.template_count, template));
            self.template_count += 1;
        }
        Ok(())
    }

    /// The size in bytes.
    pub(crate) const fn size(&self) -> usize {
        self.templates.len() + self.entries.len()
    }

    /// Appends the block to a chunk's JSON, unless it is empty.
    pub(crate) fn append_to(&self, json: &mut Vec<u8>) {
        for part in [&self.templates, &self.entries].into_iter().filter(|part| !part.is_empty()) {
            json.push(0);
            json.extend_from_slice(part);
        }
    }
}

/// Separates JSON, which never contains a NUL, from what follows it.
pub(crate) fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    memchr::memchr(0, bytes).map_or((bytes, &[]), |at| (&bytes[..at], &bytes[at + 1..]))
}

/// Passes a block's rates to `take`, in order.
pub(crate) fn read(block: &[u8], mut take: impl FnMut(Rate)) -> Result<(), String> {
    let (templates, entries) = split(block);
    let templates: Result<Vec<Rate>, _> = serde_json::Deserializer::from_slice(templates).into_iter().collect();
    let templates = templates.map_err(|error| error.to_string())?;
    let decode = |entry: &[u8]| {
        let (prefix, rest) = entry.split_first_chunk()?;
        let (price, index) = rest.split_first_chunk()?;
        let template = templates.get(u32::from_le_bytes(index.try_into().ok()?) as usize)?;
        Some(Rate {
            prefix: Prefix::of_word(u64::from_le_bytes(*prefix))?,
            rate: Decimal::deserialize(*price),
            ..template.clone()
        })
    };
    entries
        .chunks(RATE_BLOCK_ENTRY_BYTES)
        .try_for_each(|entry| decode(entry).map(&mut take).ok_or_else(|| "a rate is damaged".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_read_back_in_order_and_a_truncated_block_is_refused() {
        let rate = |n: u32| {
            let row = serde_json::json!({
                "deck": format!("deck{}", n % 2), "prefix": format!("44{n}"), "rate": format!("0.0{n}"), "connect_fee": "0",
                "initial": 1 + n % 3, "next": 1, "from": null, "to": null, "destination": format!("Zone {}", n / 500),
            });
            serde_json::from_value::<Rate>(row).expect("a rate")
        };
        let (rates, mut block, mut chunk) =
            (Vec::from_iter((0..1000).map(rate)), RateBlockWriter::default(), b"{}".to_vec());
        rates.iter().for_each(|rate| block.push(rate).expect("encoded"));
        assert_eq!(block.template_count, 12);
        block.append_to(&mut chunk);
        let ((json, block), mut found) = (split(&chunk), Vec::new());
        read(block, |rate| found.push(rate)).expect("decoded");
        assert_eq!((json, found), (&b"{}"[..], rates));
        assert!(read(&block[..block.len() - 1], drop).is_err());
    }
}
