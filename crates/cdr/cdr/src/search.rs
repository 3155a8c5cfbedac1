//! What a CDR search asks for, and which rows match it.

use crate::column::Column;
use crate::row::Cdr;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

/// The fewest digits for which a number also matches the end of a longer one. Users often omit the country code.
pub const MIN_NUMBER_SUFFIX_DIGITS: usize = 6;
/// The columns in which [`Filter::number`] is searched.
pub const NUMBER_COLUMNS: [Column; 7] = [
    Column::CallerIn,
    Column::CalledIn,
    Column::CallerOut,
    Column::CalledOut,
    Column::CalledE164,
    Column::Did,
    Column::CallerShown,
];
/// The columns in which [`Filter::call_id`] is searched.
pub const CALL_ID_COLUMNS: [Column; 4] = [Column::CallId, Column::IngressCallId, Column::EgressCallId, Column::Origid];

/// Conditions on CDR rows, all of which must hold. An unset one matches every row.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Filter {
    /// The row ended at or after this time.
    pub since: Option<Wall>,
    /// The row ended before this time.
    pub until: Option<Wall>,
    /// The calling or called number, as received, as sent, in E.164 or as charged.
    pub number: Option<String>,
    /// The first digits of the called number.
    pub prefix: Option<String>,
    /// An account that pays for the row, or would have paid for an unanswered one.
    pub payer: Option<String>,
    /// The egress account, or an account that is owed a charge of the row.
    pub vendor: Option<String>,
    /// An account that takes part in any role.
    pub account: Option<String>,
    /// The ingress or egress trunk.
    pub trunk: Option<String>,
    /// The ingress trunk.
    pub ingress_trunk: Option<String>,
    /// The egress trunk.
    pub egress_trunk: Option<String>,
    /// The calling or called SIP user.
    pub user: Option<String>,
    /// The destination name of the row or of one of its charges.
    pub destination: Option<String>,
    /// The attempt's final SIP status code.
    pub sip_code: Option<u16>,
    /// Tandem's call ID, the SIP Call-ID of either leg, or the STIR/SHAKEN `origid`.
    pub call_id: Option<String>,
    /// The STIR/SHAKEN attestation. Left out if unset, because older nodes reject a filter with unknown fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attestation: Option<String>,
    /// How the attempt ended.
    pub outcome: Option<OutcomeFilter>,
}

/// A class of attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutcomeFilter {
    /// The attempt was answered.
    Answered,
    /// The last attempt of a call that was not answered.
    Failed,
    /// The last attempt of any call.
    Final,
}

/// The direction in which rows are sorted by their [`SortPosition`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SortOrder {
    /// The newest row first.
    #[default]
    Newest,
    /// The oldest row first.
    Oldest,
}

/// A row's place in the sort order of every store.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct SortPosition {
    /// When the row ended.
    pub ended: Wall,
    /// The row's `id`, compared by bytes.
    pub id: String,
}

/// A request for one page of rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Search {
    /// The rows to return.
    pub filter: Filter,
    /// Their order.
    pub order: SortOrder,
    /// Continues after this position: the `next` of the previous page.
    pub after: Option<SortPosition>,
    /// The most rows to return.
    pub limit: usize,
}

/// One page of a search.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    /// The matching rows, in the requested order.
    pub rows: Vec<Cdr>,
    /// Where to continue, unless the search is complete. A store that bounds its work may return a short page with it.
    pub next: Option<SortPosition>,
}

impl SortPosition {
    /// The position of a row.
    #[must_use]
    pub fn of(row: &Cdr) -> Self {
        Self { ended: row.ended(), id: row.id().to_owned() }
    }
}

impl Filter {
    /// Whether a row meets all conditions.
    #[must_use]
    pub fn matches(&self, row: &Cdr) -> bool {
        let is = |wanted: &str, columns: &[Column]| columns.iter().any(|column| row.get(*column) == wanted);
        let is_charged =
            |name: &str, pays: bool| row.other_charges().iter().any(|it| it.account == name && it.pays() == pays);
        let is_payer = |name: &str| row.customer() == name || is_charged(name, true);
        let is_vendor = |name: &str| is(name, &[Column::EgressAccount]) || is_charged(name, false);
        let is_owner = |name: &str| !name.is_empty() && is(name, &[Column::DidAccount]);
        let is_destination = |name: &str| {
            is(name, &[Column::Destination]) || row.other_charges().iter().any(|it| it.destination == name)
        };
        let has_number = |wanted: &str| {
            NUMBER_COLUMNS.iter().any(|column| is_number(row.get(*column), wanted))
                || row.charged_numbers().iter().any(|number| is_number(number, wanted))
        };
        self.since.is_none_or(|since| row.ended() >= since)
            && self.until.is_none_or(|until| row.ended() < until)
            && self.payer.as_deref().is_none_or(is_payer)
            && self.vendor.as_deref().is_none_or(is_vendor)
            && self
                .account
                .as_deref()
                .is_none_or(|it| is(it, &[Column::IngressAccount]) || is_owner(it) || is_payer(it) || is_vendor(it))
            && self.trunk.as_deref().is_none_or(|it| is(it, &[Column::IngressTrunk, Column::EgressTrunk]))
            && self.ingress_trunk.as_deref().is_none_or(|it| is(it, &[Column::IngressTrunk]))
            && self.egress_trunk.as_deref().is_none_or(|it| is(it, &[Column::EgressTrunk]))
            && self.user.as_deref().is_none_or(|it| is(it, &[Column::IngressUser, Column::EgressUser]))
            && self.destination.as_deref().is_none_or(is_destination)
            && self.sip_code.is_none_or(|code| row.integer(Column::SipCode) == Some(code.into()))
            && self.call_id.as_deref().is_none_or(|it| is(it, &CALL_ID_COLUMNS))
            && self.attestation.as_deref().is_none_or(|it| is(it, &[Column::Attestation]))
            && self.outcome.is_none_or(|outcome| outcome.matches(row))
            && self.number.as_deref().is_none_or(has_number)
            && self.prefix.as_deref().is_none_or(|it| digits(row.called_number()).starts_with(&digits(it)))
    }
}

impl OutcomeFilter {
    fn matches(self, row: &Cdr) -> bool {
        match self {
            Self::Answered => row.is_answered() || row.is_correction(),
            Self::Failed => row.is_final() && !row.is_answered(),
            Self::Final => row.is_final(),
        }
    }
}

/// A number's digits without leading zeros, which are an international or trunk prefix.
#[must_use]
pub fn digits(number: &str) -> String {
    number.chars().filter(char::is_ascii_digit).skip_while(|digit| *digit == '0').collect()
}

fn is_number(value: &str, wanted: &str) -> bool {
    let (have, want) = (digits(value), digits(wanted));
    value == wanted
        || !want.is_empty() && (have == want || want.len() >= MIN_NUMBER_SUFFIX_DIGITS && have.ends_with(&want))
}
