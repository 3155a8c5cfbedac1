//! Cuts a sorted listing into pages.

use api::{LIMIT_DEFAULT, LIMIT_MAX, Problem};

/// Validates the parameter `limit`.
pub(super) fn limit(requested: Option<usize>) -> Result<usize, Problem> {
    match requested {
        None => Ok(LIMIT_DEFAULT),
        Some(limit @ 1..=LIMIT_MAX) => Ok(limit),
        Some(limit) => Err(Problem::parameter("limit", format!("a limit of {limit} is out of range"))
            .mend(format!("ask for 1 to {LIMIT_MAX}"))),
    }
}

/// The first `limit` rows, and the key of the last one if more follow.
pub(super) fn page<T>(
    mut rows: impl Iterator<Item = T>,
    limit: usize,
    key: impl Fn(&T) -> String,
) -> (Vec<T>, Option<String>) {
    let page: Vec<T> = rows.by_ref().take(limit).collect();
    let next = rows.next().and(page.last()).map(key);
    (page, next)
}
