//! Import of origin zones from a carrier's list of caller prefixes.

use super::cells::RecordCells;
use super::columns::{ColumnLayout, FieldSpec};
use super::file_errors::FileErrors;
use super::list::{ChangeSummary, ImportList, InterpretationReport, SampleRow, spread};
use super::prefix_cell::codes;
use super::sheet::{ImportFormat, SheetReader, reader, reject_switches};
use super::values::{CellResult, problem};
use schema::digits::Prefix;
use schema::qualifier::INVALID_CALLER_ORIGIN;
use schema::row::Row;
use schema::tables::Tables;
use schema::{Name, Zone, is_name};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const ZONE_NAME_FIELD: usize = 0;
const ZONE_PREFIX_FIELD: usize = 1;

/// The name of the zone or band for a carrier's label: `Non EEA` is `non-eea`, or `alpha-non-eea` for the deck `alpha`.
pub(super) fn name_of(deck: Option<&str>, label: &str) -> String {
    let words = label.split(|sign: char| !sign.is_alphanumeric()).map(super::spelling::plain);
    deck.map(str::to_owned).into_iter().chain(words.filter(|word| !word.is_empty())).collect::<Vec<_>>().join("-")
}

/// Parses the prefixes of callers in a cell.
pub(super) fn caller_prefixes(text: &str) -> CellResult<BTreeSet<Prefix>> {
    let prefixes = codes(text, "")?;
    match prefixes.iter().find(|prefix| !prefix.symbols().all(|sign| sign.is_ascii_digit())) {
        Some(wrong) => problem(format!("no E.164 number begins with {wrong}"), "write only digits"),
        None => Ok(prefixes.into_iter().collect()),
    }
}

reader! {
    /// Reads a file of origin zones.
    Zones of OriginZoneFormat => OriginZoneList
}

impl Zones {
    /// Creates a reader. `file` is the path shown in error messages. With a `deck`, its name begins each zone's name.
    #[must_use]
    pub fn new(file: &Path, deck: Option<Name>) -> Self {
        Self { sheet: SheetReader::new(file, OriginZoneFormat { deck, count: 0, list: OriginZoneList::default() }) }
    }
}

struct OriginZoneFormat {
    deck: Option<Name>,
    count: usize,
    list: OriginZoneList,
}

impl OriginZoneFormat {
    fn into_list(self) -> OriginZoneList {
        self.list
    }

    fn name(&self, label: &str) -> CellResult<Name> {
        let name = name_of(self.deck.as_deref(), label);
        match is_name(&name) && name != INVALID_CALLER_ORIGIN && label.contains(char::is_alphanumeric) {
            true => Ok(name.into()),
            false => problem(format!("{name:?} cannot be the name of a zone"), "use up to 64 Latin letters and digits"),
        }
    }
}

impl ImportFormat for OriginZoneFormat {
    const COLUMNS: &'static [FieldSpec] = &[
        FieldSpec::needed(
            "zone",
            &["origin", "originzone", "originname", "origingroup", "originset", "zonename", "group"],
        ),
        FieldSpec::needed(
            "prefix",
            &["prefixes", "code", "codes", "dialcode", "origincode", "origincodes", "originprefix", "originprefixes"],
        ),
    ];

    const MAX_ROWS: usize = 100_000;

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        reject_switches(layout, errors);
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let name = cells.need(ZONE_NAME_FIELD, errors, |label| self.name(label));
        if let (Ok(name), Ok(prefixes)) = (name, cells.need(ZONE_PREFIX_FIELD, errors, caller_prefixes)) {
            self.count += prefixes.len();
            self.list.zones.entry(name).or_default().extend(prefixes);
        }
    }

    fn rows(&self) -> usize {
        self.count
    }

    fn finish(&mut self, report: InterpretationReport, _errors: &mut FileErrors) {
        self.list.report = report;
    }
}

/// Origin zones. Each replaces the zone of its name; other zones stay.
#[derive(Clone, Debug, Default)]
pub struct OriginZoneList {
    zones: BTreeMap<Name, BTreeSet<Prefix>>,
    report: InterpretationReport,
}

impl ImportList for OriginZoneList {
    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let zone = |(name, prefixes): (&Name, &BTreeSet<Prefix>)| Zone {
            name: name.clone(),
            prefixes: prefixes.iter().copied().collect(),
        };
        self.zones.iter().map(zone).map(|zone| Row::Zone(zone.into()))
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary { rows: self.zones.len(), ..ChangeSummary::default() };
        for row in self.rows() {
            let was = tables.get(&row.key());
            summary.count(was.is_some(), true, was == Some(row));
        }
        summary
    }

    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        let sample = |(name, prefixes): (&Name, &BTreeSet<Prefix>)| {
            let first = prefixes.iter().take(8).map(ToString::to_string).collect::<Vec<_>>().join(" ");
            let more = if prefixes.len() > 8 { format!(" and {} more", prefixes.len() - 8) } else { String::new() };
            vec![("name", name.to_string()), ("prefix", first + &more)]
        };
        spread(self.zones.iter(), self.zones.len()).map(sample).collect()
    }

    fn complete(&mut self, tables: &Tables) {
        let mut removed = self.zones.iter().flat_map(|(name, prefixes)| {
            let old = tables.zones().get(name).into_iter().flat_map(|zone| &zone.prefixes);
            old.filter(|prefix| !prefixes.contains(*prefix)).map(move |prefix| (name, prefix))
        });
        if let Some((name, prefix)) = removed.next() {
            let what = "prefixes removed from their zone, because the file does not list them";
            self.report.warnings.push(format!("{what}: {} (first: {prefix} from {name})", 1 + removed.count()));
        }
    }

    fn put_into(&self, tables: &mut Tables) {
        self.rows().for_each(|row| tables.put(row));
    }
}
