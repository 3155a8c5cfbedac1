//! What rollups and summaries share: choosing a combination of dimensions, and the stored form of its sums.

use crate::block;
use crate::error::{Result, failed};
use cdr::{Dimension, GroupKey, Measures, TotalsQuery};

/// The first of the cubes that has all dimensions of a query.
pub(crate) fn find(cubes: &[&[Dimension]], query: &TotalsQuery) -> Option<usize> {
    let needed = query.by.iter().chain(query.only.iter().map(|(dimension, _)| dimension));
    cubes.iter().position(|cube| needed.clone().all(|dimension| cube.contains(dimension)))
}

pub(crate) fn encode(sums: Vec<(GroupKey, Measures)>) -> Result<Vec<u8>> {
    let encode = |(key, measures): (GroupKey, Measures)| Ok((key, postcard::to_stdvec(&measures).map_err(failed)?));
    let stored = sums.into_iter().map(encode).collect::<Result<Vec<_>>>()?;
    block::deflate(&[postcard::to_stdvec(&stored).map_err(failed)?])
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<(GroupKey, Measures)>> {
    let stored: Vec<(GroupKey, Vec<u8>)> = postcard::from_bytes(&block::inflate(bytes)?).map_err(failed)?;
    let decode = |(key, mut measures): (GroupKey, Vec<u8>)| {
        // Each measure is a varint, so the measures that a later release has appended read as zero.
        measures.resize(measures.len() + size_of::<Measures>() / size_of::<u64>(), 0);
        Ok((key, postcard::from_bytes(&measures).map_err(failed)?))
    };
    stored.into_iter().map(decode).collect()
}
