//! Masking and erasure of personal data in CDR rows. Neither changes a column that amounts or totals depend on.

use crate::column::{Column, ColumnPrivacy};
use crate::error::Error;
use crate::row::Cdr;
use crate::search::digits;
use serde_json::Value;

/// How many characters at the end of a number are masked.
const MASKED_NUMBER_SUFFIX_CHARS: usize = 4;
/// What replaces an erased number.
pub const ERASED_PLACEHOLDER: &str = "erased";
/// The fewest digits of a number to erase. Shorter ones would match other subscribers.
const MIN_ERASED_DIGITS: usize = 7;

/// The [`digits`] of a number to erase.
///
/// # Errors
/// [`Error::Invalid`] if there are too few to identify one subscriber.
pub fn digits_to_erase(number: &str) -> Result<String, Error> {
    let too_short = || Error::Invalid(format!("a number to erase needs at least {MIN_ERASED_DIGITS} digits"));
    Some(digits(number)).filter(|digits| digits.len() >= MIN_ERASED_DIGITS).ok_or_else(too_short)
}

impl Cdr {
    /// Whether a party's number has been erased from the row.
    #[must_use]
    pub fn has_erased_party(&self) -> bool {
        // A caller can call itself `erased`, but it cannot leave out the Call-ID.
        self.get(Column::IngressCallId).is_empty() && self.erased(|number| number == ERASED_PLACEHOLDER).is_some()
    }

    /// A copy with `x` for the last characters of each number, and without users, names, addresses, SIP Call-IDs,
    /// signatures and recorded headers.
    #[must_use]
    pub fn masked(&self) -> Self {
        let hide = |number: &str| {
            let length =
                if number == ERASED_PLACEHOLDER { 0 } else { number.chars().count().min(MASKED_NUMBER_SUFFIX_CHARS) };
            number.chars().take(number.chars().count() - length).chain(std::iter::repeat_n('x', length)).collect()
        };
        replace(self, true, true, |_| true, hide)
    }

    /// A copy without the parties that have a number for which `is_erased` holds; `None` if there is no such party.
    #[must_use]
    pub fn erased(&self, is_erased: impl Fn(&str) -> bool) -> Option<Self> {
        let has_erased_number =
            |privacy| Column::ALL.into_iter().any(|column| column.privacy() == privacy && is_erased(self.get(column)));
        let caller = has_erased_number(ColumnPrivacy::CallerNumber);
        let called = has_erased_number(ColumnPrivacy::CalledNumber);
        let is_found = caller || called || self.charged_numbers().iter().any(|number| is_erased(number));
        is_found.then(|| replace(self, caller, called, &is_erased, |_| ERASED_PLACEHOLDER.to_owned()))
    }
}

/// Replaces the numbers of the caller, the called party or both, and the charges' other numbers that are `selected`.
fn replace(
    row: &Cdr,
    caller: bool,
    called: bool,
    selected: impl Fn(&str) -> bool,
    hide: impl Fn(&str) -> String,
) -> Cdr {
    let hide_at = |value: &mut Value, pointer: &str, is_hidden: bool| {
        let Some(Value::String(number)) = value.pointer_mut(pointer) else { return is_hidden };
        let is_hidden = is_hidden || selected(number);
        if is_hidden && !number.is_empty() {
            *number = hide(number);
        }
        is_hidden
    };
    let mut changes = Vec::new();
    for column in Column::ALL {
        let value = row.get(column);
        if value.is_empty() {
            continue;
        }
        match column.privacy() {
            ColumnPrivacy::CallerNumber if caller => changes.push((column, hide(value))),
            ColumnPrivacy::CalledNumber | ColumnPrivacy::RoutingNumber if called => changes.push((column, hide(value))),
            ColumnPrivacy::CallerDetail if caller => changes.push((column, String::new())),
            ColumnPrivacy::CalledDetail if called => changes.push((column, String::new())),
            ColumnPrivacy::EitherParty => changes.push((column, String::new())),
            ColumnPrivacy::ChargeTerms => {
                let Ok(mut terms) = serde_json::from_str::<Value>(value) else { continue };
                hide_at(&mut terms, "/rated_number", called);
                hide_at(&mut terms, "/rated_caller", caller);
                changes.push((column, terms.to_string()));
            }
            ColumnPrivacy::ChargeList => {
                let Ok(before) = serde_json::from_str::<Vec<Value>>(value) else { continue };
                let mut charges = before.clone();
                for charge in &mut charges {
                    let is_hidden = hide_at(charge, "/number", called);
                    hide_at(charge, "/terms/rated_number", is_hidden);
                    hide_at(charge, "/terms/rated_caller", caller);
                }
                if charges != before {
                    changes.push((column, Value::from(charges).to_string()));
                }
            }
            ColumnPrivacy::Impersonal
            | ColumnPrivacy::CallerNumber
            | ColumnPrivacy::CalledNumber
            | ColumnPrivacy::RoutingNumber
            | ColumnPrivacy::CallerDetail
            | ColumnPrivacy::CalledDetail => {}
        }
    }
    row.with(&changes.iter().map(|(column, value)| (*column, value.as_str())).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Filter, TotalsContribution};

    #[test]
    fn signature_is_removed_with_a_number() {
        let row = Cdr::default().with(&[(Column::CalledIn, "+442079460000"), (Column::Identity, "a.b.c")]);
        for hidden in [row.masked(), row.erased(|number| number == "+442079460000").unwrap()] {
            assert_eq!(hidden.get(Column::Identity), "");
        }
    }

    #[test]
    fn caller_named_erased_is_not_an_erased_party() {
        let row = Cdr::default().with(&[(Column::CallerIn, ERASED_PLACEHOLDER), (Column::IngressCallId, "a@pbx")]);
        assert!(!row.has_erased_party());
    }

    #[test]
    fn number_that_only_a_charge_names_is_found_erased_and_masked() {
        let others = r#"[{"role":"forwarder","account":"acme","number":"+441632960001","amount":"1","currency":"EUR",
            "terms":{"rated_number":"441632960001","rated_caller":"441632960002"}}]"#;
        let row = Cdr::default().with(&[
            (Column::CalledIn, "+442079460000"),
            (Column::OtherCharges, others),
            (Column::SellAmount, "2"),
            (Column::SellTerms, r#"{"rated_caller":"441632960003"}"#),
        ]);
        for number in ["441632960001", "441632960002", "441632960003"] {
            assert!(Filter { number: Some(number.to_owned()), ..Filter::default() }.matches(&row));
            let erased = row.erased(|it| it.ends_with(number)).unwrap();
            assert!(erased.has_erased_party() && erased.get(Column::CalledIn) == "+442079460000");
            for hidden in [erased, row.masked()] {
                assert!(hidden.values().all(|value| !value.contains(number)), "{hidden:?}");
                assert_eq!(TotalsContribution::of(&hidden), TotalsContribution::of(&row));
            }
        }
    }
}
