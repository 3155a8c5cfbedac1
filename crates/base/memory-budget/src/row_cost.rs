//! Estimates how many rows would fit into a budget, from what the rows of a stopped job have cost.

/// How many times the measured cost a row is assumed to take in all. A stopped job has not reached its later steps,
/// which copy the rows into the tables, index them and compare them.
const UNMEASURED_STEPS_FACTOR: u64 = 8;

/// The memory per row of a job that passes over its rows once or several times.
#[derive(Clone, Copy, Default)]
pub(crate) struct RowCost {
    /// The bytes per row of the finished passes.
    earlier_bytes_per_row: u64,
    /// The bytes that the job held when the current pass began.
    start_bytes: u64,
    /// The bytes that it held after the latest row.
    latest_bytes: u64,
    /// The rows of the current pass.
    rows: u64,
    /// The rows of the longest pass.
    most_rows: u64,
}

impl RowCost {
    /// Records that the job holds `bytes` after `rows` rows. A lower count than before begins a new pass.
    pub(crate) fn record(&mut self, rows: u64, bytes: u64) {
        if rows < self.rows {
            self.earlier_bytes_per_row = self.bytes_per_row();
            self.start_bytes = self.latest_bytes;
        }
        self.rows = rows;
        self.most_rows = self.most_rows.max(rows);
        self.latest_bytes = bytes;
    }

    fn bytes_per_row(&self) -> u64 {
        let grown = self.latest_bytes.saturating_sub(self.start_bytes);
        self.earlier_bytes_per_row + grown.checked_div(self.rows).unwrap_or(0)
    }

    /// The rows that should fit into `limit` bytes, rounded down to two digits. `None` if that is unknown or zero.
    pub(crate) fn fitting_rows(&self, limit: u64) -> Option<u64> {
        let by_cost = limit.checked_div(self.bytes_per_row().saturating_mul(UNMEASURED_STEPS_FACTOR))?;
        // Whatever the estimate, this many rows did not fit.
        let rows = by_cost.min(self.most_rows / 2);
        let unit = 10_u64.pow(rows.checked_ilog10()?.saturating_sub(1));
        Some(rows / unit * unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_costs_of_all_passes_add_up() {
        let mut cost = RowCost::default();
        assert_eq!(cost.fitting_rows(1_000_000), None);
        cost.record(9_000, 900_000);
        assert_eq!(cost.fitting_rows(1_000_000), Some(1_200));
        cost.record(250, 1_000_000);
        assert_eq!(cost.fitting_rows(1_000_000), Some(250));
    }

    #[test]
    fn the_estimate_is_below_the_rows_that_did_not_fit() {
        let mut cost = RowCost::default();
        cost.record(10, 1_000);
        assert_eq!(cost.fitting_rows(1_000_000), Some(5));
        assert_eq!(cost.fitting_rows(100), None);
    }
}
