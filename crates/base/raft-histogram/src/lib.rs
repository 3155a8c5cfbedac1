//! The histogram behind openraft's internal statistics, which Tandem does not publish. It has the names that openraft
//! imports from `base2histogram`, because that crate builds 26 MB of lookup tables at first use.

use std::fmt;
use std::marker::PhantomData;

/// One bucket for zero, and one for each bit length.
const BUCKET_COUNT: usize = u64::BITS as usize + 1;

/// Counts samples by their bit length. openraft names the type parameter, but does not use it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKET_COUNT],
    parameter: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Histogram<T> {
    /// A histogram without samples.
    #[must_use]
    pub const fn new() -> Self {
        Self { counts: [0; BUCKET_COUNT], parameter: PhantomData }
    }

    /// Adds a sample.
    pub const fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Adds `count` samples with one value.
    pub const fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    /// The number of samples.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The percentiles, each rounded down to a power of two.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.find_quantile(1),
            p1: self.find_quantile(10),
            p5: self.find_quantile(50),
            p10: self.find_quantile(100),
            p50: self.find_quantile(500),
            p90: self.find_quantile(900),
            p99: self.find_quantile(990),
            p99_9: self.find_quantile(999),
        }
    }

    fn find_quantile(&self, thousandths: u64) -> u64 {
        let rank = self.total().saturating_mul(thousandths).div_ceil(1_000);
        let mut counted = 0;
        for (bits, count) in self.counts.iter().enumerate() {
            counted += count;
            if counted >= rank {
                return bits.checked_sub(1).map_or(0, |shift| 1 << shift);
            }
        }
        0
    }
}

/// The number of samples, and their percentiles from 0.1 to 99.9.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each field is named after its percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples, median {}, p99 {}", self.samples, self.p50, self.p99)
    }
}

/// Named histograms as text, with one line for each.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<String>);

impl AsciiChart {
    /// A chart without lines.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds a line.
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "openraft passes it by value")]
    pub fn add(mut self, name: &str, histogram: Histogram) -> Self {
        self.0.push(format!("{name}: {}", histogram.percentile_stats()));
        self
    }

    /// The lines.
    #[must_use]
    pub fn detailed(&self) -> String {
        self.0.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_rounded_down_to_a_power_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p50, 0);
        (0..999).chain([u64::MAX]).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!([stats.samples, stats.p0_1, stats.p10, stats.p50, stats.p99_9], [1_000, 0, 64, 256, 512]);
    }
}
