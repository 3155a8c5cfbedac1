//! The table of what was reported and how soon. A step that fails is recorded and the replay goes on, so that one run
//! shows every failure.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use tests::process::report;

/// The rows of the table, and the steps that failed.
#[derive(Default)]
pub(super) struct Findings {
    rows: RefCell<Vec<String>>,
    failed: RefCell<Vec<String>>,
}

impl Findings {
    /// Runs a check that has no row. The panic hook prints why it failed.
    pub(super) fn check<T>(&self, what: &str, step: impl FnOnce() -> T) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(step)).ok();
        if result.is_none() {
            report(&format!("FAILED: {what}"));
            self.failed.borrow_mut().push(what.to_owned());
        }
        result
    }

    /// Runs a step that returns what was reported and how soon.
    pub(super) fn row(&self, incident: &str, step: impl FnOnce() -> (String, Duration)) {
        let cells = self.check(incident, step).map(|(what, after)| format!("{what} | {:.1} s", after.as_secs_f64()));
        self.rows.borrow_mut().push(format!("| {incident} | {} |", cells.as_deref().unwrap_or("FAILED | ")));
    }

    /// Prints the table, and fails if any step did.
    #[track_caller]
    pub(super) fn finish(&self) {
        report(&format!("\n| incident | reported | after |\n|---|---|---|\n{}", self.rows.borrow().join("\n")));
        let failed = self.failed.borrow();
        assert!(failed.is_empty(), "failed steps: {failed:#?}");
    }
}
