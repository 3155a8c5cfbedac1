//! The tasks of the commercial team and of customers.

use crate::Task;

pub(crate) const TASKS: &[Task] = &[];
