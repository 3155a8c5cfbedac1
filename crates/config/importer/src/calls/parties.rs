//! What the CDRs of another switch have beyond those of a partner: each call's customer, vendor and cost.

use crate::columns::FieldSpec;
use crate::file_errors::excerpt;
use crate::values::{CellResult, problem};
use rustc_hash::FxHashSet;
use std::sync::Arc;

/// The most different customers and vendors in a file.
const MAX_CDR_PARTY_NAMES: usize = 100_000;
/// The most characters that are kept of a name.
const MAX_PARTY_NAME_CHARS: usize = 200;

/// The further fields.
#[rustfmt::skip]
pub(super) const CDR_PARTY_COLUMNS: [FieldSpec; 3] = [
    FieldSpec::needed("account", &[
        "customer", "client", "customeracc", "customeraccid", "customeraccount", "accountname", "accountnumber",
        "accountcode", "username",
    ]),
    FieldSpec::optional("vendor", &["carrier", "supplier", "provider", "trunk", "vendorid", "vendorname"]),
    FieldSpec::optional("cost", &["vendorprice", "vendorcost", "buyprice", "buycost", "buyamount"]),
];

/// Further headers of a partner's fields, as YETI, ASTPP and MagnusBilling write them.
const SWITCH_CDR_HEADER_ALIASES: [(&str, &[&str]); 6] = [
    ("called", &["dstprefixin", "calledstation"]),
    ("caller", &["srcprefixin"]),
    ("start", &["timestart"]),
    ("billed", &["billseconds"]),
    ("duration", &["sessiontime"]),
    ("amount", &["customerprice", "sellprice", "debit", "sessionbill", "revenue"]),
];

/// The parties of one call of another switch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CallParties {
    /// The customer as the file names it.
    pub account: Arc<str>,
    /// The vendor as the file names it; empty if it does not.
    pub vendor: Arc<str>,
    /// The currency code of the customer's charge; empty if the file has none.
    pub currency: Arc<str>,
    /// The vendor's charge in millionths of its currency, if the file has it.
    pub cost: Option<i64>,
    /// Whether the calling and the called number are written with a `+`.
    pub has_plus: [bool; 2],
}

/// A partner's fields, followed by [`CDR_PARTY_COLUMNS`]. It leaks their headers, so it is called once.
pub(super) fn with_parties(of_partner: &[FieldSpec]) -> Vec<FieldSpec> {
    let is_taken =
        |header: &&str| CDR_PARTY_COLUMNS.iter().any(|it| it.name == *header || it.spellings.contains(header));
    let respelt = |column: &FieldSpec| {
        let more =
            SWITCH_CDR_HEADER_ALIASES.iter().filter(|(name, _)| *name == column.name).flat_map(|(_, headers)| *headers);
        let mut column = *column;
        column.spellings =
            Vec::from_iter(column.spellings.iter().chain(more).copied().filter(|it| !is_taken(it))).leak();
        column
    };
    of_partner.iter().map(respelt).chain(CDR_PARTY_COLUMNS).collect()
}

/// Stores each name once.
#[derive(Default)]
pub(super) struct NameInterner(FxHashSet<Arc<str>>);

impl NameInterner {
    pub(super) fn shared(&mut self, name: &str) -> CellResult<Arc<str>> {
        if let Some(known) = self.0.get(name) {
            return Ok(Arc::clone(known));
        }
        if self.0.len() >= MAX_CDR_PARTY_NAMES {
            return problem(
                format!("the file names more than {MAX_CDR_PARTY_NAMES} parties"),
                "map the right column with --column",
            );
        }
        let name = Arc::from(excerpt(name, MAX_PARTY_NAME_CHARS));
        self.0.insert(Arc::clone(&name));
        Ok(self.0.get(&name).cloned().unwrap_or(name))
    }
}
