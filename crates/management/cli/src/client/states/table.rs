//! Converts NPA-NXX files to `[[state]]` rows. Knows the headers of NANPA's and the Canadian CNA's reports and of
//! LERG 6 extracts. Other columns cannot affect the state, and are ignored.

use anyhow::{anyhow, bail};
use csv::StringRecord;
use schema::Prefix;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The fields, each with its usual headers in order of preference, in lower case and without punctuation.
const NPA_NXX_FIELD_HEADERS: [(&str, &[&str]); 5] = [
    ("npanxx", &["npanxx", "npanxxx", "npanxxy", "prefix"]),
    ("npa", &["npa", "npaid", "areacode"]),
    ("nxx", &["nxx", "cocodenxx", "cocode", "coc", "exchange", "prefix"]),
    ("block", &["block", "blockid", "x", "thousandsblock"]),
    ("state", &["state", "st", "statecode", "locstate", "rcstate", "stateprovince", "province", "location"]),
];

/// The most title lines above the header.
const MAX_LINES_ABOVE_HEADER: usize = 20;

/// The column of each of [`NPA_NXX_FIELD_HEADERS`].
type NpaNxxFieldColumns = [Option<usize>; NPA_NXX_FIELD_HEADERS.len()];

/// The prefixes read so far.
pub(super) struct NpaNxxStateTable {
    /// The `--column` options: a header and the index of its field.
    mapped: Vec<(String, usize)>,
    /// Each prefix's state; `None` if the files list it in several.
    states: BTreeMap<Prefix, Option<String>>,
    without_state: u64,
}

/// The result of an import.
pub(super) struct ConvertedNpaNxxStates {
    pub(super) toml: String,
    pub(super) prefixes: u64,
    pub(super) states: usize,
    /// Whether a state of the tables has no code left.
    pub(super) deletes_states: bool,
    pub(super) warnings: Vec<String>,
}

fn plain(header: &str) -> String {
    header.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase()
}

impl NpaNxxStateTable {
    pub(super) fn new(columns: &[String]) -> anyhow::Result<Self> {
        let mapping = |option: &String| {
            let (header, field) = option.rsplit_once('=').unwrap_or((option, ""));
            let field = NPA_NXX_FIELD_HEADERS.iter().position(|(name, _)| *name == field);
            let wrong = || anyhow!("--column {option}: write HEADER=FIELD with npa, nxx, npanxx, block or state");
            Ok((plain(header), field.ok_or_else(wrong)?))
        };
        let mapped = columns.iter().map(mapping).collect::<anyhow::Result<_>>()?;
        Ok(Self { mapped, states: BTreeMap::new(), without_state: 0 })
    }

    /// Adds the rows of one file.
    pub(super) fn read(&mut self, file: &str, text: &str) -> anyhow::Result<()> {
        let found = b"\t,;|".iter().find_map(|separator| {
            let mut builder = csv::ReaderBuilder::new();
            // NANPA's tab-separated files have stray quotes in company names.
            builder.delimiter(*separator).quoting(*separator != b'\t').has_headers(false).flexible(true);
            let mut records = builder.from_reader(text.as_bytes()).into_records();
            let columns =
                records.by_ref().take(MAX_LINES_ABOVE_HEADER).find_map(|record| self.columns(&record.ok()?))?;
            Some((columns, records))
        });
        let Some((columns, records)) = found else {
            bail!("{file}: no header with NPA-NXX and state columns; name them, as in --column \"Region=state\"");
        };
        let mut rows = 0;
        for record in records {
            let record = record.map_err(|error| anyhow!("{file}: {error}"))?;
            let line = record.position().map_or(0, csv::Position::line);
            rows += usize::from(self.add(&record, columns).map_err(|what| anyhow!("{file}:{line}: {what}"))?);
        }
        if rows == 0 {
            bail!("{file}: no row has a state; check the file, or name the column with --column HEADER=state");
        }
        Ok(())
    }

    /// The columns, if this record is the header.
    fn columns(&self, record: &StringRecord) -> Option<NpaNxxFieldColumns> {
        let headers: Vec<String> = record.iter().map(plain).collect();
        let find = |wanted: &str| headers.iter().position(|header| header == wanted);
        let mut columns = NPA_NXX_FIELD_HEADERS.map(|(_, names)| names.iter().find_map(|name| find(name)));
        for (header, field) in &self.mapped {
            columns[*field] = Some(find(header)?);
        }
        let [both, npa, nxx, ..] = &mut columns;
        // Next to an NPA column, a prefix is the NXX.
        if *both == *nxx {
            *(if npa.is_some() { both } else { nxx }) = None;
        }
        let [both, npa, _, _, state] = columns;
        (both.or(npa).is_some() && state.is_some()).then_some(columns)
    }

    /// Adds one row, and returns whether it has a state.
    fn add(&mut self, record: &StringRecord, columns: NpaNxxFieldColumns) -> Result<bool, String> {
        let cell = |column: Option<usize>| column.and_then(|at| record.get(at)).unwrap_or("").trim_matches([' ', '"']);
        let [both, npa, nxx, block, state] = columns.map(cell);
        if state.is_empty() {
            self.without_state += u64::from(!both.is_empty() || !npa.is_empty());
            return Ok(false);
        }
        let written = if both.is_empty() { [npa, nxx].concat() } else { both.to_owned() };
        let digits = written.replace(['-', ' ', '+', '(', ')'], "");
        let digits = digits.strip_prefix('1').unwrap_or(&digits);
        // LERG writes `A` for the whole NXX.
        let block = if digits.len() == 6 && !block.eq_ignore_ascii_case("A") { block } else { "" };
        let code = ["1", digits, block].concat();
        let is_code = matches!(code.len(), 4 | 7 | 8) && code.bytes().all(|byte| byte.is_ascii_digit());
        if !is_code || digits.starts_with(['0', '1']) {
            return Err(format!("{:?} is not an NPA or NPA-NXX; write it as 201-200", written + block));
        }
        let words = state.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let name = words.collect::<Vec<_>>().join("-").to_ascii_uppercase();
        if !name.starts_with(|sign: char| sign.is_ascii_alphabetic()) || name.len() > 64 {
            return Err(format!("{state:?} is not a state; name the right column with --column HEADER=state"));
        }
        let known = self.states.entry(Prefix::leading(&code)).or_insert_with(|| Some(name.clone()));
        known.take_if(|known| *known != name);
        Ok(true)
    }

    /// The state of the longest prefix of `code` that has at most `length` digits.
    fn state_of(&self, code: Prefix, length: usize) -> Option<&String> {
        (1..=length).rev().find_map(|length| self.states.get(&code.first(length))?.as_ref())
    }

    /// The states after the import. The `stored` codes that the files do not list stay, unless `replace` is set.
    pub(super) fn finish(mut self, stored: &BTreeMap<Prefix, String>, replace: bool) -> ConvertedNpaNxxStates {
        for (code, name) in stored.iter().filter(|_| !replace) {
            self.states.entry(*code).or_insert_with(|| Some(name.clone()));
        }
        let mut by_state: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (prefix, state) in &self.states {
            let Some(name) = state else { continue };
            if self.state_of(*prefix, prefix.len().saturating_sub(1)) != Some(name) {
                by_state.entry(name).or_default().push(format!("{prefix:?}"));
            }
        }
        let mut toml = String::new();
        for (name, prefixes) in &by_state {
            let _ = writeln!(toml, "[[state]]\nname = \"{name}\"\nprefixes = [\n{}\n]", prefixes.join(",\n"));
        }
        let mut warnings = Vec::new();
        let mut ambiguous = self.states.iter().filter(|(_, state)| state.is_none());
        if let Some((first, _)) = ambiguous.next() {
            let count = 1 + ambiguous.count();
            warnings
                .push(format!("prefixes left out because they are listed in several states: {count} (first: {first})"));
        }
        if self.without_state > 0 {
            warnings.push(format!("rows skipped because they have no state: {}", self.without_state));
        }
        for (what, is_moved) in [("codes removed", false), ("codes moved to another state", true)] {
            let mut changed = stored.iter().filter(|(code, name)| {
                let now = self.state_of(**code, code.len());
                now != Some(*name) && now.is_some() == is_moved
            });
            if let Some((first, name)) = changed.next() {
                warnings.push(format!("{what}: {} (first: {first} from {name})", 1 + changed.count()));
            }
        }
        let deletes_states = stored.values().any(|name| !by_state.contains_key(name.as_str()));
        let prefixes = by_state.values().map(|prefixes| prefixes.len() as u64).sum();
        ConvertedNpaNxxStates { toml, prefixes, states: by_state.len(), deletes_states, warnings }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Document, Row};

    /// The states of a file, as in `NJ 1201200; NY 1212555`, or the error.
    fn imported(text: &str, columns: &[&str]) -> String {
        let columns: Vec<String> = columns.iter().map(|column| (*column).to_owned()).collect();
        let mut table = NpaNxxStateTable::new(&columns).expect("the options are valid");
        if let Err(error) = table.read("f", text) {
            return error.to_string();
        }
        let document =
            Document::parse(&[("t".into(), table.finish(&BTreeMap::new(), false).toml)]).expect("the result is valid");
        let state = |row: &Row| {
            let Row::State(state) = row else { panic!("{row:?}") };
            state.prefixes.iter().fold(state.name.to_string(), |text, prefix| format!("{text} {prefix}"))
        };
        document.rows().map(state).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn published_layouts_need_no_options() {
        for (text, expected) in [
            ("State\tNPA-NXX\tOCN \tCompany\nNJ \t201-200\t9206\t\"A, B\nNY\t212-555\t\t\n", "NJ 1201200; NY 1212555"),
            ("\"NPA\",\"CO Code (NXX)\",\"Province\"\n2026-01-01\n416,200,ON\n416,211,\n", "ON 1416200"),
            ("File Date,01/02/2026\nNPA_ID,LOCATION\n201,NJ\n800,\n242,Bahamas\n", "BAHAMAS 1242; NJ 1201"),
            ("NPA|NXX|BLOCK_ID|LOC_STATE\n201|200|A|NJ\n201|200|1|NJ\n201|200|2|NY\n", "NJ 1201200; NY 12012002"),
            ("Area code;Prefix;State\n201;200;New Jersey\n", "NEW-JERSEY 1201200"),
            ("prefix,state\n1201200,nj\n2012011,NJ\n", "NJ 1201200 12012011"),
        ] {
            assert_eq!(imported(text, &[]), expected, "{text}");
        }
    }

    #[test]
    fn stored_codes_stay_unless_they_are_replaced() {
        let stored =
            [("1201200", "NJ"), ("1212555", "NY")].map(|(code, name)| (Prefix::leading(code), name.to_owned()));
        let import = |replace: bool| {
            let mut table = NpaNxxStateTable::new(&[]).expect("no options");
            table.read("f", "npanxx,state\n201202,NJ\n212555,NJ\n").expect("it reads");
            table.finish(&stored.clone().into(), replace)
        };
        let (added, replaced) = (import(false), import(true));
        assert_eq!((added.prefixes, added.deletes_states, replaced.prefixes), (3, true, 2));
        assert_eq!(added.warnings, ["codes moved to another state: 1 (first: 1212555 from NY)"]);
        assert_eq!(replaced.warnings[0], "codes removed: 1 (first: 1201200 from NJ)");
    }

    #[test]
    fn a_prefix_in_two_states_is_left_out() {
        assert_eq!(imported("npanxx,state\n201200,NJ\n201200,NY\n201200,NJ\n201201,NJ\n", &[]), "NJ 1201201");
    }

    #[test]
    fn errors_name_the_line_or_the_option() {
        assert!(imported("npanxx,state\n201200,NJ\n20120,NJ\n", &[]).starts_with("f:3: \"20120\" is not an NPA"));
        assert!(imported("npanxx,state\n", &[]).contains("no row has a state"));
        assert!(imported("npanxx,region\n201200,NJ\n", &[]).contains("--column"));
        assert_eq!(imported("npanxx,region\n201200,NJ\n", &["Region=state"]), "NJ 1201200");
    }
}
