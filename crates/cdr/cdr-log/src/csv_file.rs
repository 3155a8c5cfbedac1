//! Writes one CDR CSV file: under a temporary name, then synced and renamed.

use super::csv_cell::csv_cell;
use super::finished_row::{FinishedRow, OriginNode};
use super::{audio_columns, charge_terms, other_charges};
use call_record::{CdrRow, EndedBy};
pub use cdr::COLUMNS;
use csv::ByteRecord;
use jiff::Timestamp;
use jiff::tz::Offset;
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// The extension of a file while it is being written.
const PARTIAL_CSV_EXTENSION: &str = "part";

/// Converts an RFC 3339 UTC time to the form `20261121T120000Z`.
pub(super) fn stamp(time: &str) -> String {
    time.chars().filter(|c| !matches!(c, '-' | ':')).take(15).chain(['Z']).collect()
}

/// The name of a CDR file, in the form `node-20261121T120000Z-sequence.csv`. Names are unique, and a node's files sort
/// in write order.
pub(super) fn name(node: &str, stamp: &str, first: u64) -> String {
    format!("{node}-{stamp}-{first:012}.csv")
}

/// The sort key of a CDR file: the time and sequence number in its name. `None` for any other file.
pub(super) fn place(path: &Path) -> Option<&str> {
    let stem = path.file_stem()?.to_str()?;
    let (rest, number) = stem.rsplit_once('-')?;
    let (_, stamp) = rest.rsplit_once('-')?;
    let is_stamp = stamp.len() == 16 && stamp.ends_with('Z') && stamp.as_bytes()[8] == b'T';
    let is_ours = is_stamp && path.extension()? == "csv" && number.bytes().all(|digit| digit.is_ascii_digit());
    is_ours.then(|| &stem[stem.len() - stamp.len() - 1 - number.len()..])
}

/// The ID of a CDR file, which sorts in write order: `TIME-SEQUENCE/NAME`. `None` for any other name.
pub(super) fn id(name: &str) -> Option<String> {
    place(Path::new(name)).filter(|_| !name.contains('/')).map(|place| format!("{place}/{name}"))
}

/// Removes files left incomplete by a crash; their rows are still in the outbox. Returns the timestamp in the newest
/// file's name.
pub(super) fn remove_unfinished(folder: &Path) -> io::Result<String> {
    let mut newest = String::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == PARTIAL_CSV_EXTENSION) {
            fs::remove_file(path)?;
        } else if let Some((stamp, _)) = place(&path).and_then(|place| place.split_once('-'))
            && *stamp > *newest
        {
            stamp.clone_into(&mut newest);
        }
    }
    Ok(newest)
}

/// Writes, syncs and renames the file, then syncs the directory. Rows that name no originating node are written with
/// the node and site in `own`. The file may exist even after an error.
pub(super) fn write<'a>(path: &Path, own: &OriginNode, rows: impl Iterator<Item = &'a FinishedRow>) -> io::Result<()> {
    let hidden = path.with_extension(PARTIAL_CSV_EXTENSION);
    if let Err(error) = fill(&hidden, own, rows).and_then(|()| fs::rename(&hidden, path)) {
        // The retry uses another name, and a full disk needs the space.
        let _ = fs::remove_file(hidden);
        return Err(error);
    }
    path.parent().map_or(Ok(()), sync_folder)
}

/// Makes a directory's entries durable.
pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn fill<'a>(path: &Path, own: &OriginNode, rows: impl Iterator<Item = &'a FinishedRow>) -> io::Result<()> {
    let mut out = csv::Writer::from_writer(BufWriter::new(File::create(path)?));
    out.write_record(COLUMNS)?;
    let mut line = CsvRowBuffers::default();
    for row in rows {
        out.write_byte_record(line.of(own, row))?;
    }
    let mut buffer = out.into_inner().map_err(|error| io::Error::other(error.to_string()))?;
    buffer.flush()?;
    buffer.get_ref().sync_all()
}

/// Buffers for formatting a row, reused between rows.
#[derive(Default)]
pub(super) struct CsvRowBuffers {
    columns: ByteRecord,
    written: Vec<u8>,
}

impl CsvRowBuffers {
    /// A row with the values that a file would have.
    pub(super) fn cdr(&mut self, own: &OriginNode, row: &FinishedRow) -> cdr::Cdr {
        let values = self.of(own, row);
        let ends = (0..values.len()).filter_map(|index| Some(values.range(index)?.end));
        cdr::Cdr::from_joined(values.as_slice(), ends).expect("each column is written once, as text")
    }

    fn text(&mut self, text: &str) {
        self.columns.push_field(csv_cell(text).as_bytes());
    }

    fn figure(&mut self, figure: fmt::Arguments<'_>) {
        self.written.clear();
        // Writing to memory cannot fail.
        let _ = self.written.write_fmt(figure);
        self.columns.push_field(&self.written);
    }

    fn time(&mut self, at: Option<Wall>) {
        self.text(at.and_then(time).as_ref().map_or("", |written| std::str::from_utf8(written).unwrap_or("")));
    }

    fn of(&mut self, own: &OriginNode, FinishedRow { row, origin, .. }: &FinishedRow) -> &ByteRecord {
        self.columns.clear();
        match &row.extension.columns[..] {
            [] => self.format(origin.as_ref().unwrap_or(own), row),
            values => self.columns.extend(cdr::Cdr::from_values(values).values()),
        }
        &self.columns
    }

    fn format(&mut self, OriginNode { node, site }: &OriginNode, row: &CdrRow) {
        self.figure(format_args!("{}-{}", row.call, row.attempt));
        self.figure(format_args!("{}", row.call));
        self.figure(format_args!("{}", row.attempt));
        self.text(if row.is_final { "true" } else { "false" });
        self.text(node);
        self.text(site);
        self.figure(format_args!("{}", row.call.epoch));
        self.time(Some(row.started));
        self.time(row.ringing);
        self.time(row.answered);
        self.time(Some(row.ended));
        self.figure(format_args!("{}", row.duration_ms));
        let bill = row.bill();
        self.figure(format_args!("{}", bill.billed_seconds));
        let parties = [&row.ingress_trunk, &row.egress_trunk, &row.ingress_account, &row.egress_account];
        parties.into_iter().for_each(|text| self.text(text));
        for text in [&row.caller_in, &row.called_in, &row.caller_out, &row.called_out, &row.lrn, &row.prefix] {
            self.text(text);
        }
        for money in [bill.sell_rate, bill.sell_amount, bill.buy_rate, bill.buy_amount] {
            self.some(money);
        }
        self.some(bill.currency);
        self.some(row.pdd_ms);
        self.figure(format_args!("{}", row.sip_code));
        self.figure(format_args!("{}", row.q850));
        self.text(match row.ended_by {
            EndedBy::Caller => "caller",
            EndedBy::Callee => "callee",
            EndedBy::Switch => "switch",
        });
        self.text(&row.reason);
        self.text(&row.codec);
        self.known(row.mos, 2, row.mos > 0.0);
        self.known(row.jitter_ms, 1, row.jitter_ms > 0.0);
        self.known(row.loss_percent, 2, row.mos > 0.0);
        self.figure(format_args!("{}", row.takeovers));
        self.text(&row.ingress_call_id);
        self.text(&row.egress_call_id);
        self.some(bill.buy_billed_seconds);
        self.some(bill.buy_currency);
        self.some(bill.exchange_rate);
        self.some(bill.profit);
        let unrated = row.extension.unrated_destinations();
        self.text(
            [bill.destination.as_str(), unrated[0], unrated[1]].into_iter().find(|name| !name.is_empty()).unwrap_or(""),
        );
        self.some(bill.sell_prefix);
        self.some(bill.buy_prefix);
        let stir = row.extension.stir.as_deref();
        self.text(stir.map_or("", |stir| &stir.attestation));
        self.text(row.deal.as_deref().map_or("", |deal| &deal.payer));
        self.text(&other_charges::written(row));
        self.rating_details(row);
        self.text(&row.extension.ingress_user);
        self.text(&row.extension.egress_user);
        self.text(&headers(row));
        self.text(stir.map_or("", |stir| &stir.origid));
        self.text(stir.map_or("", |stir| &stir.verstat));
        self.text(stir.map_or("", |stir| &stir.x5u));
        let findings = row.extension.findings.as_deref();
        self.text(findings.map_or("", |findings| &findings.lookups));
        self.text(findings.map_or("", |findings| &findings.caller_name));
        self.text(findings.map_or("", |findings| findings.emergency().name()));
        self.text(findings.map_or("", |findings| &findings.address));
        self.some(row.extension.is_recorded.then(|| format!("/api/v1/calls/{}/recording/audio", row.call)));
        self.last_columns(row);
    }

    /// Appends the columns from `sell_deck` on.
    fn last_columns(&mut self, row: &CdrRow) {
        let [sold, bought] = row.deal.as_deref().map_or([None; 2], |deal| [deal.sold.as_ref(), deal.bought.as_ref()]);
        for tariff in [sold, bought] {
            self.text(tariff.and_then(|tariff| tariff.basis).map_or("", |basis| basis.deck.as_str()));
        }
        self.text(&charge_terms::written(row, sold));
        self.text(&charge_terms::written(row, bought));
        self.text(&row.extension.findings.as_ref().map(|it| it.linked_calls.join(" ")).unwrap_or_default());
        self.text(row.extension.stir.as_deref().map_or("", |stir| &stir.identity));
        let audio = row.extension.audio.as_deref();
        let (silent_side, silent_ms) = audio.and_then(audio_columns::silence).unzip();
        self.some(silent_side);
        self.some(silent_ms);
        self.text(audio.map_or("", |audio| &audio.fault));
        self.text(audio.map_or("", |audio| &audio.diagnosis));
        self.text(&audio.and_then(audio_columns::legs).unwrap_or_default());
        self.some(schema::E164::of_word(row.extension.packed_did));
        self.text(&row.extension.did_account);
        self.text(&row.extension.caller_shown);
        // Only a correction has `corrects` and `corrected_duration_ms`.
        self.columns.extend(["", ""]);
        self.some(call_record::address::unpack(&row.extension.ingress_address));
        self.some(call_record::address::unpack(&row.extension.egress_address));
    }

    /// Appends the columns from `sell_destination` to `buy_connect_fee`.
    fn rating_details(&mut self, row: &CdrRow) {
        let deal = row.deal.as_deref();
        let sides = [deal.and_then(|deal| deal.sold.as_ref()), deal.and_then(|deal| deal.bought.as_ref())];
        for (tariff, unrated) in sides.into_iter().zip(row.extension.unrated_destinations()) {
            self.text(tariff.map_or(unrated, |tariff| tariff.destination.as_str()));
        }
        let destination = row.extension.destination.unwrap_or_default();
        self.some(destination.number());
        self.text(destination.direction().name());
        let others = deal.iter().flat_map(|deal| &deal.other_charges).map(|charge| &charge.tariff);
        let class = sides.into_iter().flatten().chain(others).find_map(|tariff| tariff.origin_class);
        self.text(class.map_or("", |class| class.as_str()));
        let paid = deal.filter(|deal| !deal.payer.is_empty());
        self.text(paid.map_or("", |deal| deal.payer_role(&row.ingress_account).name()));
        for tariff in sides {
            match tariff {
                Some(tariff) => self.figure(format_args!("{}/{}", tariff.initial, tariff.next)),
                None => self.text(""),
            }
        }
        for tariff in sides {
            self.some(tariff.map(|tariff| tariff.connect_fee));
        }
    }

    /// Appends an optional value.
    fn some(&mut self, value: Option<impl fmt::Display>) {
        match value {
            Some(value) => self.figure(format_args!("{value}")),
            None => self.text(""),
        }
    }

    /// Appends a media statistic, or an empty field if it is unknown.
    fn known(&mut self, value: f32, digits: usize, is_known: bool) {
        match is_known {
            true => self.figure(format_args!("{value:.digits$}")),
            false => self.text(""),
        }
    }
}

/// The column `headers`: a JSON object, or empty if no header was recorded.
fn headers(row: &CdrRow) -> String {
    let by_name: BTreeMap<_, _> = row.extension.headers.iter().map(|header| (&header.name, &header.value)).collect();
    if by_name.is_empty() { String::new() } else { serde_json::to_string(&by_name).unwrap_or_default() }
}

/// Formats RFC 3339 in UTC with milliseconds; `None` if the year does not have four digits. Written digit by digit,
/// because every row has four times and a format string would be parsed each time.
fn time(at: Wall) -> Option<[u8; 24]> {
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

/// Like `time`, as a string; empty if the time cannot be formatted.
pub(super) fn time_text(at: Wall) -> String {
    time(at).map_or_else(String::new, |written| String::from_utf8_lossy(&written).into_owned())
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

    #[test]
    fn a_file_that_cannot_be_finished_leaves_nothing() {
        let dir = tempfile::tempdir().expect("a folder");
        let (path, own) = (dir.path().join("a.csv"), OriginNode { node: "a".into(), site: "b".into() });
        fs::create_dir(&path).expect("made");
        write(&path, &own, std::iter::empty()).expect_err("something has its name");
        assert_eq!(fs::read_dir(dir.path()).expect("there").count(), 1);
    }

    #[test]
    fn files_sort_by_the_time_and_the_number_in_their_names() {
        let stamp = stamp(&time_text(Wall(1_767_225_600_007)));
        let name = name("fra-1", &stamp, 9);
        assert_eq!(name, "fra-1-20260101T000000Z-000000000009.csv");
        assert_eq!(place(Path::new(&format!("cdr/{name}"))), Some("20260101T000000Z-000000000009"));
        let strange = ["other.csv", "a-b.csv", "fra-1-20260101T000000Z-x.csv", "fra-1-20260101T000000Z-9.part", "-"];
        assert!(strange.iter().all(|name| place(Path::new(name)).is_none()));
    }
}
