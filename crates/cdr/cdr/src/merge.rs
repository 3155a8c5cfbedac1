//! Merges an observation, which is one node's row of a call that others may have seen too, into the call's CDRs.
//!
//! Rows are never changed. An observation adds a leg that has no row, or a correction if it knows better when a leg
//! ended, or nothing. The earliest hangup by a party wins, and otherwise the longest proved duration.

use crate::{Amount, Cdr, Charge, ChargeTerms, Column, ColumnCorrection, CurrencyConversion};
use serde_json::{Value, json};

/// The extension of the CSV file in which a node that is cut off lists its observations. A collector of `*.csv` must
/// not take them for CDRs.
pub const UNDECIDED_FILE_EXTENSION: &str = "undecided";
/// Two nodes see the same hangup at slightly different times. A difference up to this is not corrected.
const HANGUP_TIME_TOLERANCE_MS: u64 = 1_000;
/// The amount, billed seconds and terms of the sell charge.
const SELL_COLUMNS: [Column; 3] = [Column::SellAmount, Column::BilledSeconds, Column::SellTerms];
/// The same for the buy charge.
const BUY_COLUMNS: [Column; 3] = [Column::BuyAmount, Column::BuyBilledSeconds, Column::BuyTerms];

/// Whether a node still owned a call when it observed the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallOwnership {
    /// It held its lease.
    Certain,
    /// Another node may have had the parties.
    InDoubt,
}

/// How a row's node knew the end of its leg.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EndEvidence {
    /// It saw a party hang up.
    Hangup,
    /// It ended the call itself. That proves nothing if the parties had moved to another node.
    Decision,
    /// The call lasted at least this long.
    LowerBound,
    None,
}

fn evidence(row: &Cdr) -> EndEvidence {
    match row.get(Column::Reason) {
        "ended_while_down" | "no media" | "process_died" => EndEvidence::LowerBound,
        "ended elsewhere" => EndEvidence::None,
        _ if row.get(Column::EndedBy) == "switch" => EndEvidence::Decision,
        _ => EndEvidence::Hangup,
    }
}

fn number(row: &Cdr, column: Column) -> u64 {
    row.integer(column).unwrap_or(0)
}

fn duration_ms(row: &Cdr) -> u64 {
    number(row, if row.is_correction() { Column::CorrectedDurationMs } else { Column::DurationMs })
}

/// How true an observation is; never 0. Merging the highest first makes it the final row, and spares corrections.
#[must_use]
pub fn rank(row: &Cdr) -> u64 {
    let proved_ms = if evidence(row) == EndEvidence::None { 0 } else { duration_ms(row) };
    let fields_and_bits = [
        (row.is_answered().into(), 1),
        (number(row, Column::Attempt), 8),
        ((evidence(row) == EndEvidence::Hangup).into(), 1),
        (proved_ms, 40),
        (number(row, Column::Takeovers), 8),
    ];
    fields_and_bits.into_iter().fold(1, |rank, (value, bits)| rank << bits | value.min((1 << bits) - 1))
}

/// The row that `observed` adds to the `known` rows of its call, if any. `lasting` rates the observed leg for another
/// duration in milliseconds, if its tariffs are at hand.
pub fn merge(
    known: &[Cdr],
    observed: &Cdr,
    ownership: CallOwnership,
    lasting: impl Fn(u64) -> Option<Cdr>,
) -> Option<Cdr> {
    let shares = |row: &Cdr, column| row.get(column) == observed.get(column);
    let has_dialog = !observed.get(Column::EgressCallId).is_empty();
    // Masking removes both SIP Call-IDs. A row that lacks only the egress one is of an attempt that was never sent.
    let is_masked = |row: &Cdr| row.get(Column::IngressCallId).is_empty() && row.get(Column::EgressCallId).is_empty();
    let is_masked_leg = |row: &Cdr| is_masked(row) && shares(row, Column::Started) && shares(row, Column::EgressTrunk);
    let of_leg = || known.iter().filter(|row| shares(row, Column::EgressCallId) || is_masked_leg(row));
    if observed.is_correction() {
        let is_new = !of_leg().any(|row| shares(row, Column::Corrects) && duration_ms(row) == duration_ms(observed));
        return is_new.then(|| with_unique_id(known, observed.clone()));
    }
    if !observed.is_answered() {
        let is_new = match (observed.is_final(), known.iter().any(Cdr::is_final)) {
            (true, false) => true,
            _ if has_dialog => of_leg().next().is_none(),
            (is_final, _) => !is_final && !known.iter().any(|row| shares(row, Column::Id)),
        };
        return is_new.then(|| further_leg(known, observed));
    }
    let end_evidence = match evidence(observed) {
        // If its BYEs were lost, the call continued on another node.
        EndEvidence::Decision if ownership == CallOwnership::Certain => EndEvidence::LowerBound,
        other @ (EndEvidence::Hangup | EndEvidence::Decision | EndEvidence::LowerBound | EndEvidence::None) => other,
    };
    if let Some(base) = of_leg().find(|row| shares(row, Column::Answered)) {
        let is_repeated = duration_ms(base) == duration_ms(observed);
        return (!is_repeated && is_truer(observed, end_evidence, latest(known, base)))
            .then(|| correction(known, base, observed));
    }
    // A node that takes a ringing call over may find it answered. Each of the two has then timed a part of the leg.
    let is_part = |row: &Cdr| has_dialog && row.is_answered() && !row.is_charge_only();
    let Some(base) = of_leg().find(|row| is_part(row) && is_part(observed)) else {
        return Some(further_leg(known, observed));
    };
    let part_ms = match end_evidence {
        EndEvidence::Hangup | EndEvidence::LowerBound => {
            duration_ms(observed).saturating_sub(overlap_ms([base, observed]))
        }
        // That node may have decided long after the other had taken the leg.
        EndEvidence::Decision => duration_ms(observed).min(ms_between_answers(observed, base)),
        EndEvidence::None => 0,
    };
    if of_leg().any(|row| shares(row, Column::Takeovers)) || part_ms <= HANGUP_TIME_TOLERANCE_MS {
        return None;
    }
    let whole = lasting(duration_ms(latest(known, base)) + part_ms)?;
    let end = [Column::EndedBy, Column::Reason].map(|column| (column, latest(known, base).get(column)));
    Some(correction(known, base, &whole.with(&end)))
}

/// This compares the clocks of two nodes, so it only limits a duration that is not proved.
fn ms_between_answers(earlier: &Cdr, later: &Cdr) -> u64 {
    let answered = |row: &Cdr| row.time(Column::Answered).unwrap_or_default().0;
    answered(later).saturating_sub(answered(earlier))
}

/// The time that both parts of a leg include. A crashed node's part lasts until the crash, even if the node was cut off
/// and had lost the leg before.
fn overlap_ms(mut parts: [&Cdr; 2]) -> u64 {
    parts.sort_by_key(|row| number(row, Column::Takeovers));
    let [earlier, later] = parts;
    if earlier.get(Column::Reason) != "process_died" {
        return 0;
    }
    duration_ms(earlier).saturating_sub(ms_between_answers(earlier, later))
}

fn is_truer(observed: &Cdr, end_evidence: EndEvidence, billed: &Cdr) -> bool {
    let is_shorter = duration_ms(observed) + HANGUP_TIME_TOLERANCE_MS < duration_ms(billed);
    let is_longer = duration_ms(observed) > duration_ms(billed) + HANGUP_TIME_TOLERANCE_MS;
    let is_estimate = matches!(evidence(billed), EndEvidence::LowerBound | EndEvidence::None);
    match end_evidence {
        EndEvidence::Hangup => is_shorter || is_longer && is_estimate,
        EndEvidence::LowerBound => is_longer && is_estimate,
        EndEvidence::Decision => is_longer && is_estimate && is_after_restart(billed, observed),
        EndEvidence::None => false,
    }
}

/// Whether the node of the `earlier` row got the call back from a checkpoint, so that no other node had the parties.
fn is_after_restart(row: &Cdr, earlier: &Cdr) -> bool {
    row.get(Column::Node) == earlier.get(Column::Node)
        && number(row, Column::Takeovers) == number(earlier, Column::Takeovers).saturating_add(1)
}

/// A row and its corrections.
fn versions<'r>(known: &'r [Cdr], base: &'r Cdr) -> impl Iterator<Item = &'r Cdr> {
    std::iter::once(base).chain(known.iter().filter(|row| row.get(Column::Corrects) == base.id()))
}

fn latest<'r>(known: &'r [Cdr], base: &'r Cdr) -> &'r Cdr {
    versions(known, base).max_by_key(|row| number(row, Column::Attempt)).unwrap_or(base)
}

fn with_unique_id(known: &[Cdr], row: Cdr) -> Cdr {
    if known.iter().all(|other| other.id() != row.id()) {
        return row;
    }
    let attempt = known.iter().map(|other| number(other, Column::Attempt)).max().unwrap_or(0).saturating_add(1);
    row.with(&[
        (Column::Id, &format!("{}-{attempt}", row.get(Column::CallId))),
        (Column::Attempt, &attempt.to_string()),
    ])
}

/// The row of a leg that has none. If another node has repeated the attempt, the customer pays for only one of them.
fn further_leg(known: &[Cdr], observed: &Cdr) -> Cdr {
    let mut changes = Vec::new();
    if known.iter().any(Cdr::is_final) {
        changes.push((Column::Final, "false"));
        if !observed.is_answered() && evidence(observed) == EndEvidence::LowerBound {
            changes.extend([
                (Column::SipCode, "487"),
                (Column::Q850, "16"),
                (Column::Reason, "repeated after takeover"),
            ]);
        }
    }
    let is_repetition = |row: &Cdr| {
        row.id() == observed.id()
            && row.is_answered()
            && duration_ms(row) >= duration_ms(observed).min(HANGUP_TIME_TOLERANCE_MS)
    };
    if observed.is_answered() && known.iter().any(is_repetition) {
        let sold = [Column::SellRate, Column::SellAmount, Column::SellTerms, Column::Profit, Column::OtherCharges];
        changes.extend(sold.map(|column| (column, "")));
        changes.push((Column::Reason, "answer not used"));
    }
    with_unique_id(known, observed.with(&changes))
}

/// The row that brings the sums of `base` and its corrections to those of `truth`.
fn correction(known: &[Cdr], base: &Cdr, truth: &Cdr) -> Cdr {
    let (billed_ms, true_ms) = (duration_ms(latest(known, base)), duration_ms(truth));
    let difference = |select: &dyn Fn(&Cdr) -> Option<Charge>| {
        let billed: Vec<Charge> = versions(known, base).filter_map(select).collect();
        difference(select(truth).filter(|_| !billed.is_empty()), &billed, [billed_ms, true_ms])
    };
    let mut changes = vec![
        (Column::Final, "false".to_owned()),
        (Column::Corrects, base.id().to_owned()),
        (Column::CorrectedDurationMs, true_ms.to_string()),
        (Column::DurationMs, true_ms.saturating_sub(billed_ms).to_string()),
    ];
    for column in Column::ALL {
        match column.correction() {
            ColumnCorrection::Copied | ColumnCorrection::Computed => {}
            ColumnCorrection::Emptied => changes.push((column, String::new())),
            ColumnCorrection::Observed => changes.push((column, truth.get(column).to_owned())),
        }
    }
    for (columns, charge) in
        [(SELL_COLUMNS, difference(&Cdr::sell_charge)), (BUY_COLUMNS, difference(&Cdr::buy_charge))]
    {
        let values =
            charge.map(|it| [it.amount.to_string(), it.billed_seconds.to_string(), json!(it.terms).to_string()]);
        changes.extend(columns.into_iter().zip(values.unwrap_or_default()));
    }
    let others: Vec<Value> = serde_json::from_str(base.get(Column::OtherCharges)).unwrap_or_default();
    let corrected = |(index, mut element): (usize, Value)| {
        let (charge, fields) =
            (difference(&|row| row.other_charges().into_iter().nth(index))?, element.as_object_mut()?);
        fields.insert("amount".to_owned(), json!(charge.amount.to_string()));
        fields.insert("billed_seconds".to_owned(), json!(charge.billed_seconds));
        fields.insert("terms".to_owned(), json!(charge.terms));
        Some(element)
    };
    let others: Vec<Value> = others.into_iter().enumerate().filter_map(corrected).collect();
    changes.push((Column::OtherCharges, if others.is_empty() { String::new() } else { json!(others).to_string() }));
    let profit =
        versions(known, base).fold(truth.amount(Column::Profit), |rest, row| Some(rest? - row.amount(Column::Profit)?));
    changes.push((Column::Profit, profit.map(|profit| profit.to_string()).unwrap_or_default()));
    with_unique_id(known, base.with(&Vec::from_iter(changes.iter().map(|(column, value)| (*column, value.as_str())))))
}

/// What a charge exceeds its `billed` parts by. It continues them, as the charge after a transfer does.
fn difference(truth: Option<Charge>, billed: &[Charge], [billed_ms, true_ms]: [u64; 2]) -> Option<Charge> {
    let mut rest = truth?;
    let mut posted: Amount = rest.posted().0;
    for part in billed {
        (rest.amount, posted) = (rest.amount - part.amount, posted - part.posted().0);
        rest.billed_seconds = rest.billed_seconds.saturating_sub(part.billed_seconds);
    }
    let terms = rest.terms.unwrap_or_default();
    let unchanged_ms = u32::try_from(billed_ms.min(true_ms)).unwrap_or(u32::MAX);
    rest.terms = Some(ChargeTerms {
        posted: terms.posted.map(|conversion| CurrencyConversion { amount: posted.to_decimal(), ..conversion }),
        earlier_ms: Some(terms.earlier_ms.unwrap_or(0).saturating_add(unchanged_ms)),
        refunded_ms: billed_ms.checked_sub(true_ms),
        ..terms
    });
    Some(rest)
}

#[cfg(test)]
mod tests;
