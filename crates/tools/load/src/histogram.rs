//! The distribution of a measurement, accurate to three significant digits.

use serde::{Deserialize, Serialize};

/// A histogram of values in any unit.
#[derive(Clone, Debug)]
pub struct Histogram(hdrhistogram::Histogram<u64>);

/// A histogram's summary, in the unit of its values.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Quantiles {
    /// The number of values.
    pub count: u64,
    /// The minimum.
    pub min: u64,
    /// The arithmetic mean.
    pub mean: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The maximum.
    pub max: u64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self(hdrhistogram::Histogram::new(3).expect("up to five digits are supported"))
    }
}

impl Histogram {
    /// Counts one value.
    pub fn record(&mut self, value: u64) {
        self.0.record(value).expect("the histogram grows to fit any value");
    }

    /// The summary statistics, all zero if there are no values.
    #[must_use]
    pub fn quantiles(&self) -> Quantiles {
        let Self(values) = self;
        let [p50, p90, p99] = [0.5, 0.9, 0.99].map(|share| values.value_at_quantile(share));
        let mean = values.mean().round() as u64;
        Quantiles { count: values.len(), min: values.min(), mean, p50, p90, p99, max: values.max() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_is_accurate_to_three_digits() {
        let mut histogram = Histogram::default();
        assert_eq!((histogram.quantiles().min, histogram.quantiles().p99), (0, 0));
        (1..=100_000).for_each(|value| histogram.record(value));
        let Quantiles { count, min, mean, p50, p90, p99, max } = histogram.quantiles();
        assert_eq!((count, min), (100_000, 1));
        for (got, exact) in [(mean, 50_000), (p50, 50_000), (p90, 90_000), (p99, 99_000), (max, 100_000)] {
            assert!(got.abs_diff(exact) <= exact / 1_000, "{got} for {exact}");
        }
    }
}
