//! The operator's tasks.

use crate::Task;

pub(crate) const TASKS: &[Task] = &[];
