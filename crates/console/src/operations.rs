//! The operator's pages: cluster, quality, calls, trunks, routing and fraud.

use crate::Page;

pub(crate) fn pages() -> Vec<Page> {
    Vec::new()
}
