//! Formats the value of each column of a CDR.

use super::csv_cell::csv_cell;
use super::finished_row::{FinishedRow, OriginNode};
use super::{audio_columns, charge_terms, other_charges};
use call_record::{CdrRow, EndedBy};
use cdr::Column;
use csv::ByteRecord;
use jiff::Timestamp;
use jiff::tz::Offset;
use primitives::clock::Wall;
use rating::Tariff;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;

/// Buffers for formatting a row, reused between rows.
#[derive(Default)]
pub(super) struct CsvRowBuffers {
    columns: ByteRecord,
    field: Vec<u8>,
}

impl CsvRowBuffers {
    /// A row with the values that a file would have.
    pub(super) fn build_cdr(&mut self, own: &OriginNode, row: &FinishedRow) -> cdr::Cdr {
        let values = self.format_row(own, row);
        let ends = (0..values.len()).filter_map(|index| Some(values.range(index)?.end));
        cdr::Cdr::from_joined(values.as_slice(), ends).expect("each column is written once, as text")
    }

    /// The values of a row. If it names no originating node, it gets the node and site in `own`.
    pub(super) fn format_row(&mut self, own: &OriginNode, finished: &FinishedRow) -> &ByteRecord {
        self.columns.clear();
        match &finished.row.extension.columns[..] {
            [] => self.push_columns(finished.origin.as_ref().unwrap_or(own), &finished.row),
            values => self.columns.extend(cdr::Cdr::from_values(values).values()),
        }
        &self.columns
    }

    #[allow(clippy::too_many_lines, reason = "it has one arm for each column")]
    fn push_columns(&mut self, origin: &OriginNode, row: &CdrRow) {
        let bill = row.bill();
        let extension = &row.extension;
        let rating = row.deal.as_deref();
        let sold = rating.and_then(|rating| rating.sold.as_ref());
        let bought = rating.and_then(|rating| rating.bought.as_ref());
        let [unrated_sell_name, unrated_buy_name] = extension.unrated_destinations();
        let destination = extension.destination.unwrap_or_default();
        let stir = extension.stir.as_deref();
        let findings = extension.findings.as_deref();
        let audio = extension.audio.as_deref();
        let (silent_side, silent_ms) = audio.and_then(audio_columns::silent_side_and_time).unzip();
        for column in Column::ALL {
            match column {
                Column::Id => self.push_value(format_args!("{}-{}", row.call, row.attempt)),
                Column::CallId => self.push_value(row.call),
                Column::Attempt => self.push_value(row.attempt),
                Column::Final => self.push_text(if row.is_final { "true" } else { "false" }),
                Column::Node => self.push_text(&origin.node),
                Column::Site => self.push_text(&origin.site),
                Column::Epoch => self.push_value(row.call.epoch),
                Column::Started => self.push_time(Some(row.started)),
                Column::Ringing => self.push_time(row.ringing),
                Column::Answered => self.push_time(row.answered),
                Column::Ended => self.push_time(Some(row.ended)),
                Column::DurationMs => self.push_value(row.duration_ms),
                Column::BilledSeconds => self.push_value(bill.billed_seconds),
                Column::IngressTrunk => self.push_text(&row.ingress_trunk),
                Column::EgressTrunk => self.push_text(&row.egress_trunk),
                Column::IngressAccount => self.push_text(&row.ingress_account),
                Column::EgressAccount => self.push_text(&row.egress_account),
                Column::CallerIn => self.push_text(&row.caller_in),
                Column::CalledIn => self.push_text(&row.called_in),
                Column::CallerOut => self.push_text(&row.caller_out),
                Column::CalledOut => self.push_text(&row.called_out),
                Column::Lrn => self.push_text(&row.lrn),
                Column::Prefix => self.push_text(&row.prefix),
                Column::SellRate => self.push_optional(bill.sell_rate),
                Column::SellAmount => self.push_optional(bill.sell_amount),
                Column::BuyRate => self.push_optional(bill.buy_rate),
                Column::BuyAmount => self.push_optional(bill.buy_amount),
                Column::Currency => self.push_optional(bill.currency),
                Column::PddMs => self.push_optional(row.pdd_ms),
                Column::SipCode => self.push_value(row.sip_code),
                Column::Q850 => self.push_value(row.q850),
                Column::EndedBy => self.push_text(match row.ended_by {
                    EndedBy::Caller => "caller",
                    EndedBy::Callee => "callee",
                    EndedBy::Switch => "switch",
                }),
                Column::Reason => self.push_text(&row.reason),
                Column::Codec => self.push_text(&row.codec),
                Column::Mos => self.push_statistic(row.mos, 2, row.mos > 0.0),
                Column::JitterMs => self.push_statistic(row.jitter_ms, 1, row.jitter_ms > 0.0),
                Column::LossPercent => self.push_statistic(row.loss_percent, 2, row.mos > 0.0),
                Column::Takeovers => self.push_value(row.takeovers),
                Column::IngressCallId => self.push_text(&row.ingress_call_id),
                Column::EgressCallId => self.push_text(&row.egress_call_id),
                Column::BuyBilledSeconds => self.push_optional(bill.buy_billed_seconds),
                Column::BuyCurrency => self.push_optional(bill.buy_currency),
                Column::ExchangeRate => self.push_optional(bill.exchange_rate),
                Column::Profit => self.push_optional(bill.profit),
                Column::Destination => {
                    let names = [bill.destination.as_str(), unrated_sell_name, unrated_buy_name];
                    self.push_text(names.into_iter().find(|name| !name.is_empty()).unwrap_or(""));
                }
                Column::SellPrefix => self.push_optional(bill.sell_prefix),
                Column::BuyPrefix => self.push_optional(bill.buy_prefix),
                Column::Attestation => self.push_text(stir.map_or("", |stir| &stir.attestation)),
                Column::Payer => self.push_text(rating.map_or("", |rating| &rating.payer)),
                Column::OtherCharges => self.push_text(&other_charges::format_column(row)),
                Column::SellDestination => {
                    self.push_text(sold.map_or(unrated_sell_name, |tariff| tariff.destination.as_str()));
                }
                Column::BuyDestination => {
                    self.push_text(bought.map_or(unrated_buy_name, |tariff| tariff.destination.as_str()));
                }
                Column::CalledE164 => self.push_optional(destination.number()),
                Column::Direction => self.push_text(destination.direction().name()),
                Column::OriginClass => {
                    let others = rating.iter().flat_map(|rating| &rating.other_charges).map(|charge| &charge.tariff);
                    let class = sold.into_iter().chain(bought).chain(others).find_map(|tariff| tariff.origin_class);
                    self.push_text(class.map_or("", |class| class.as_str()));
                }
                Column::PayerRole => {
                    let paid = rating.filter(|rating| !rating.payer.is_empty());
                    self.push_text(paid.map_or("", |rating| rating.payer_role(&row.ingress_account).name()));
                }
                Column::SellIncrements => self.push_increments(sold),
                Column::BuyIncrements => self.push_increments(bought),
                Column::SellConnectFee => self.push_optional(sold.map(|tariff| tariff.connect_fee)),
                Column::BuyConnectFee => self.push_optional(bought.map(|tariff| tariff.connect_fee)),
                Column::IngressUser => self.push_text(&extension.ingress_user),
                Column::EgressUser => self.push_text(&extension.egress_user),
                Column::Headers => self.push_text(&format_recorded_headers(row)),
                Column::Origid => self.push_text(stir.map_or("", |stir| &stir.origid)),
                Column::Verstat => self.push_text(stir.map_or("", |stir| &stir.verstat)),
                Column::X5u => self.push_text(stir.map_or("", |stir| &stir.x5u)),
                Column::Lookups => self.push_text(findings.map_or("", |findings| &findings.lookups)),
                Column::CallerName => self.push_text(findings.map_or("", |findings| &findings.caller_name)),
                Column::Emergency => self.push_text(findings.map_or("", |findings| findings.emergency().name())),
                Column::EmergencyLocation => self.push_text(findings.map_or("", |findings| &findings.address)),
                Column::Recording if extension.is_recorded => {
                    self.push_value(format_args!("/api/v1/calls/{}/recording/audio", row.call));
                }
                Column::Recording => self.push_text(""),
                Column::SellDeck => self.push_rate_deck_name(sold),
                Column::BuyDeck => self.push_rate_deck_name(bought),
                Column::SellTerms => self.push_text(&charge_terms::format_terms(row, sold)),
                Column::BuyTerms => self.push_text(&charge_terms::format_terms(row, bought)),
                Column::LinkedCalls => {
                    self.push_text(&findings.map(|findings| findings.linked_calls.join(" ")).unwrap_or_default());
                }
                Column::Identity => self.push_text(stir.map_or("", |stir| &stir.identity)),
                Column::SilentSide => self.push_optional(silent_side),
                Column::SilentMs => self.push_optional(silent_ms),
                Column::AudioFault => self.push_text(audio.map_or("", |audio| &audio.fault)),
                Column::AudioDiagnosis => self.push_text(audio.map_or("", |audio| &audio.diagnosis)),
                Column::AudioLegs => self.push_text(&audio.and_then(audio_columns::legs_json).unwrap_or_default()),
                Column::Did => self.push_optional(schema::E164::of_word(extension.packed_did)),
                Column::DidAccount => self.push_text(&extension.did_account),
                Column::CallerShown => self.push_text(&extension.caller_shown),
                // Only a correction has these, and it is stored with all its values.
                Column::Corrects | Column::CorrectedDurationMs => self.push_text(""),
                Column::IngressAddress => self.push_optional(call_record::address::unpack(&extension.ingress_address)),
                Column::EgressAddress => self.push_optional(call_record::address::unpack(&extension.egress_address)),
            }
        }
    }

    /// Appends text, escaped so that a spreadsheet does not take it for a formula.
    fn push_text(&mut self, text: &str) {
        self.columns.push_field(csv_cell(text).as_bytes());
    }

    /// Appends a value that Tandem has generated, and that therefore needs no escaping.
    fn push_value(&mut self, value: impl fmt::Display) {
        self.field.clear();
        // Writing to memory cannot fail.
        let _ = write!(self.field, "{value}");
        self.columns.push_field(&self.field);
    }

    fn push_optional(&mut self, value: Option<impl fmt::Display>) {
        match value {
            Some(value) => self.push_value(value),
            None => self.push_text(""),
        }
    }

    fn push_time(&mut self, at: Option<Wall>) {
        let written = at.and_then(format_time);
        self.push_text(written.as_ref().map_or("", |written| std::str::from_utf8(written).unwrap_or("")));
    }

    /// Appends a media statistic, or an empty field if it is unknown.
    fn push_statistic(&mut self, value: f32, digits: usize, is_known: bool) {
        if is_known {
            self.push_value(format_args!("{value:.digits$}"));
        } else {
            self.push_text("");
        }
    }

    fn push_increments(&mut self, tariff: Option<&Tariff>) {
        match tariff {
            Some(tariff) => self.push_value(format_args!("{}/{}", tariff.initial, tariff.next)),
            None => self.push_text(""),
        }
    }

    fn push_rate_deck_name(&mut self, tariff: Option<&Tariff>) {
        self.push_text(tariff.and_then(|tariff| tariff.basis).map_or("", |basis| basis.deck.as_str()));
    }
}

/// The column `headers`: a JSON object, or empty if no header was recorded.
fn format_recorded_headers(row: &CdrRow) -> String {
    let by_name: BTreeMap<_, _> = row.extension.headers.iter().map(|header| (&header.name, &header.value)).collect();
    if by_name.is_empty() { String::new() } else { serde_json::to_string(&by_name).unwrap_or_default() }
}

/// Formats RFC 3339 in UTC with milliseconds; `None` if the year does not have four digits. Written digit by digit,
/// because every row has four times and a format string would be parsed each time.
fn format_time(at: Wall) -> Option<[u8; 24]> {
    let t = Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()?;
    let t = Offset::UTC.to_datetime(t);
    let mut out = *b"0000-00-00T00:00:00.000Z";
    let milliseconds = i32::from(t.millisecond());
    let parts = [
        (0, 4, i32::from(t.year())),
        (5, 2, t.month().into()),
        (8, 2, t.day().into()),
        (11, 2, t.hour().into()),
        (14, 2, t.minute().into()),
        (17, 2, t.second().into()),
        (20, 3, milliseconds),
    ];
    for (from, digits, mut rest) in parts {
        for place in (from..from + digits).rev() {
            out[place] = b'0' + u8::try_from(rest.rem_euclid(10)).unwrap_or(0);
            rest /= 10;
        }
    }
    Some(out)
}

/// Like [`format_time`], as a string; empty if the time cannot be formatted.
pub(super) fn time_text(at: Wall) -> String {
    format_time(at).map_or_else(String::new, |written| String::from_utf8_lossy(&written).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339_with_milliseconds() {
        assert_eq!(time_text(Wall(1_767_225_600_007)), "2026-01-01T00:00:00.007Z");
        assert_eq!(time_text(Wall(1_798_761_599_999)), "2026-12-31T23:59:59.999Z");
        assert_eq!(time_text(Wall(u64::MAX)), "");
    }
}
