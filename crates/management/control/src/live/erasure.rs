//! Keeps erased numbers out of what is served from outside the CDR history: CSV files, events, traces and recordings.

use super::Control;
use super::local::blocking;
use crate::cdr_search::problem;
use api::Problem;
use cdr::{Cdr, Column, Filter, NUMBERS};
use cdr_store::Redaction;
use primitives::clock::Wall;

impl Control {
    /// Whether an ended call's trace has an erased number. It is then withheld as a whole, because SIP messages
    /// identify a party in too many ways. A live call stays visible, so that it can be ended.
    pub(super) fn is_trace_erased(&self, call: &api::Call) -> bool {
        if call.ended.is_none() {
            return false;
        }
        let (redaction, started) =
            (self.local.history.redaction(), call.started.as_deref().and_then(api::parse_time).unwrap_or_default());
        redaction.has_erasures() && redaction.is_mentioned(&serde_json::json!(call).to_string(), started)
    }

    /// Whether a party has been erased from a call's CDRs.
    pub(super) async fn has_erased_party(&self, call: &str) -> Result<bool, Problem> {
        if !self.local.history.redaction().has_erasures() {
            return Ok(false);
        }
        let (history, filter) =
            (self.local.history.clone(), Filter { call_id: Some(call.to_owned()), ..Filter::default() });
        blocking(move || {
            let mut is_erased = false;
            let scanned = cdr::scan(&history, filter, |row| {
                is_erased |= row.has_erased_party();
                Ok(())
            });
            scanned.map(|()| is_erased).map_err(problem)
        })
        .await
    }
}

/// A row of a CSV file as it is served; `None` if it was found only by a `number` that it no longer shows.
pub(super) fn file_row(redaction: &Redaction, number: Option<&str>, row: api::Cdr) -> Option<api::Cdr> {
    let Some(redacted) = redaction.apply(&Cdr::from_map(&row)) else { return Some(row) };
    Filter { number: number.map(str::to_owned), ..Filter::default() }
        .matches(&redacted)
        .then(|| with_values(row, &redacted))
}

/// Implements [`events::Cluster::redacted`]. The data of call events are CDR columns.
pub(super) fn event_data(redaction: &Redaction, all: &str, shown: &str) -> Option<String> {
    if !redaction.is_mentioned(all, Wall(0)) {
        return None;
    }
    let (all, shown): (api::Cdr, api::Cdr) = (serde_json::from_str(all).ok()?, serde_json::from_str(shown).ok()?);
    let all = Cdr::from_map(&all);
    let is_erased = |number: &str| redaction.is_mentioned(number, all.time(Column::Started).unwrap_or_default());
    let after = all.erased(is_erased)?;
    // A customer may see only the national form of the number.
    let is_other_form = |number: &str| NUMBERS.iter().any(|it| all.get(*it) == number && after.get(*it) != number);
    let redacted = Cdr::from_map(&shown).erased(|number| is_erased(number) || is_other_form(number))?;
    serde_json::to_string(&with_values(shown, &redacted)).ok()
}

/// Replaces the values of `columns`, without adding any column.
fn with_values(mut columns: api::Cdr, row: &Cdr) -> api::Cdr {
    for column in Column::ALL {
        if let Some(value) = columns.get_mut(column.name()) {
            row.get(column).clone_into(value);
        }
    }
    columns
}
