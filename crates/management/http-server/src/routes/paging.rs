//! Cuts a sorted listing into pages.

use crate::request::QueryParameters;
use api::{DEFAULT_LISTING_ROWS, Listing, MAX_LISTING_ROWS, Principal, Problem};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;

/// Validates the parameter `limit`.
pub(super) fn limit(requested: Option<usize>) -> Result<usize, Problem> {
    match requested {
        None => Ok(DEFAULT_LISTING_ROWS),
        Some(limit @ 1..=MAX_LISTING_ROWS) => Ok(limit),
        Some(limit) => Err(Problem::parameter("limit", format!("a limit of {limit} is out of range"))
            .hint(format!("ask for 1 to {MAX_LISTING_ROWS}"))),
    }
}

/// Like [`limit`], for a listing that is complete by default.
pub(super) fn limit_or_all(requested: Option<usize>) -> Result<usize, Problem> {
    if requested.is_some() { limit(requested) } else { Ok(usize::MAX) }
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

/// The error for an `after` that no page of this listing has returned.
pub(super) fn invalid_cursor() -> Problem {
    Problem::parameter("after", "this is not a valid cursor").hint("use `next` from the previous page unchanged")
}

/// The parameters of a listing, with `account` set to the token's account if it has one.
pub(super) struct ScopedListing(pub(super) Listing);

impl<S: Send + Sync> FromRequestParts<S> for ScopedListing {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let principal = Principal::from_request_parts(parts, state).await?;
        let QueryParameters(listing) = QueryParameters::<Listing>::from_request_parts(parts, state).await?;
        Ok(Self(Listing { account: principal.account_filter(listing.account)?, ..listing }))
    }
}
