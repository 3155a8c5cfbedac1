//! Selects the seeds that a test runs.

use std::ops::Range;

/// The `usual` seeds, unless SEEDS gives a count (from the same first seed) or a range such as `100..200`.
///
/// # Panics
/// Panics if SEEDS is neither a count nor a range.
#[must_use]
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    std::env::var("SEEDS").map_or_else(|_| usual.clone(), |text| read(&text, usual.start).expect("a count or a range"))
}

fn read(text: &str, first: u64) -> Option<Range<u64>> {
    match text.split_once("..") {
        Some((first, end)) => Some(first.parse().ok()?..end.parse().ok()?),
        None => Some(first..first + text.parse::<u64>().ok()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_count_starts_at_the_default_first_seed() {
        assert_eq!(read("20", 1), Some(1..21));
        assert_eq!(read("100..200", 1), Some(100..200));
        assert_eq!(read("all", 1), None);
    }
}
