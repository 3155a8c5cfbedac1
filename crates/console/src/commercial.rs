//! The commercial team's pages: customers, rates, balances, profit and invoices.

use crate::Page;

pub(crate) fn pages() -> Vec<Page> {
    Vec::new()
}
