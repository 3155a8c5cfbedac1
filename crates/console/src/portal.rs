//! The customer portal.

use crate::Page;

pub(crate) fn pages() -> Vec<Page> {
    Vec::new()
}
