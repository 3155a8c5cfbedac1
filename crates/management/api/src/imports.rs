//! Bulk imports from CSV files.

use schema::import_options::ImportOptions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What an import did, or would do.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// The resulting revision; the previous one if nothing changed or this was a dry run.
    pub revision: u64,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// In a dry run: the revision that the file was compared with. Pass it as `since` to import what was previewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Rows in the file.
    pub rows: u64,
    /// Rows that were new.
    pub added: u64,
    /// Existing rows whose content changed.
    pub changed: u64,
    /// Rows deleted because the file replaces them.
    pub removed: u64,
    /// Existing rows that already matched the file.
    pub same: u64,
    /// A one-line summary of these counts and of what the rows cover.
    pub summary: String,
    /// The columns of the file, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<ImportColumn>,
    /// Up to five rows as they were parsed, by field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<BTreeMap<String, String>>,
    /// What was skipped or counted, and how prices change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// For rates: the customers who are then sold below cost, on every trunk or on the one tried first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub below_cost: Vec<String>,
    /// In a dry run of rates: the first 20 prefixes whose price without qualifiers changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub price_changes: Vec<crate::RateChange>,
    /// What the operator should check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// For a backup or rows of a table: the first thousand lines of the diff, one per row, starting with `+`, `~` or `-`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// The simulated effect on past calls, as lines of text, if requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub simulated: Vec<String>,
    /// The options that the deck's import profile holds after this import, both stored and given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub profile: Vec<ImportOption>,
    /// Whether the import changes the deck's import profiles.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub profile_changed: bool,
    /// The file as it is written and the open questions, if requested with `preview`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<ImportPreview>,
}

/// The start of a file, and everything that stops its import.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportPreview {
    /// Every column in order, with its detected or mapped field.
    pub columns: Vec<ImportColumn>,
    /// The cells of up to five rows, as written.
    pub rows: Vec<Vec<String>>,
    /// The fields that a column can be mapped to.
    pub fields: Vec<String>,
    /// The open questions; empty if the file can be imported. Answering them may reveal further ones.
    pub questions: Vec<ImportQuestion>,
}

/// Something that stops an import.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportQuestion {
    /// What is unclear or wrong, where, and how to fix it.
    pub problem: crate::Problem,
    /// Alternative options, each of which answers the question. Empty if the file or the deck must be corrected.
    pub answers: Vec<ImportOption>,
}

/// A query parameter of an import.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportOption {
    /// The name of the parameter.
    pub option: String,
    /// Its value, or the start of it if there is an `input`.
    pub value: String,
    /// What the operator must append to `value`, such as `FIELD` or `ZONE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
    /// Whether the file suggests this answer. Show it to the operator before importing with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proposed: bool,
}

impl ImportOption {
    /// The option in words, as an answer to a question.
    #[must_use]
    pub fn label(&self) -> String {
        let (subject, meaning) = ImportOptions::split(&self.value).unwrap_or(("", &self.value));
        match (self.option.as_str(), meaning) {
            ("column", "") if subject.is_empty() => "Map another column".to_owned(),
            ("column", "") => "Read it as another field".to_owned(),
            ("column", "rate:origin=") => "It is the rate for the callers in a zone".to_owned(),
            ("origin" | "band", "any") => "The rate is for all other calls".to_owned(),
            ("origin", "invalid") => "The rate is for a missing or invalid caller ID".to_owned(),
            ("column", "grace_seconds") => format!("Calls within `{subject}` are free; longer ones are billed in full"),
            ("column", "unused") => format!("Skip column `{subject}` while it has only zeros or names"),
            ("column", field) => format!("Column `{subject}` holds `{field}`"),
            ("ignore_column", _) => format!("Skip column `{}`", self.value),
            ("ignore_note", _) => "Skip it; the rows and options reflect it".to_owned(),
            ("skip_line", _) => "Leave this line out, also in later sheets".to_owned(),
            ("from_note", _) => "Take the date from this title, also in later sheets".to_owned(),
            ("remark", "open") => "The rate applies".to_owned(),
            ("remark", "closed") => "The prefix is blocked".to_owned(),
            ("remark", _) => "The prefix is deleted".to_owned(),
            ("layout", "changed") => "It is the same sheet; keep the stored options".to_owned(),
            ("layout", _) => "It is another kind of sheet; use no stored option".to_owned(),
            ("from", "") => "Enter the effective date".to_owned(),
            (option, "") => format!("Enter the {}", option.replace('_', " ")),
            ("tech_prefix", "none") => "The prefixes have no tech prefix".to_owned(),
            ("tech_prefix", digits) => format!("Remove the tech prefix {digits}, also in later sheets"),
            ("dates", order) => format!("Dates have the {}", order.replace('-', " ")),
            ("timezone", zone) => format!("Times are in {zone}"),
            ("increment", both) => format!("Rows without an increment are billed {both}"),
            ("from", date) => format!("Rows without a date begin on {date}"),
            (_, _) => self.value.clone(),
        }
    }
}

/// The column that an option is about.
fn column((option, value): &(String, String)) -> Option<String> {
    match option.as_str() {
        "column" => ImportOptions::split(value).map(|(header, _)| header.trim().to_lowercase()),
        "ignore_column" => Some(value.trim().to_lowercase()),
        _ => None,
    }
}

/// Adds an answer to the names and values of import options. It replaces an earlier one for the same column.
pub fn add_import_answer(options: &mut Vec<(String, String)>, answer: (String, String)) {
    let answered = column(&answer);
    options.retain(|earlier| answered.is_none() || column(earlier) != answered);
    options.push(answer);
}

/// Collects the proposed answers of successive previews into one mapping, for the operator to accept.
#[derive(Clone, Debug, Default)]
pub struct ProposedMapping {
    /// Each answer, with a sentence that describes it.
    pub answers: Vec<(ImportOption, String)>,
    /// The names and values of the options that have been proposed. None is proposed twice.
    pub offered: Vec<(String, String)>,
}

impl ProposedMapping {
    /// Bounds the number of previews, and the length of what the operator must read.
    const MAX_ANSWERS: usize = 40;

    /// Adds the answers that a preview proposes to `options`, without overriding any. Returns whether there were new
    /// ones, so that the file must be previewed again.
    pub fn adopt(&mut self, draft: &Imported, options: &mut Vec<(String, String)>) -> bool {
        // The operator may have replaced an answer since.
        self.answers.retain(|(it, _)| options.contains(&(it.option.clone(), it.value.clone())));
        let known = self.answers.len();
        for question in draft.preview.iter().flat_map(|preview| &preview.questions) {
            for answer in question.answers.iter().filter(|answer| answer.proposed) {
                let pair = (answer.option.clone(), answer.value.clone());
                let overrides = |given: &(String, String)| match column(given) {
                    None => given.0 == pair.0 && !ImportOptions::is_repeatable(&pair.0),
                    subject => subject == column(&pair),
                };
                if options.contains(&pair) {
                    continue;
                }
                // A question's later answers rely on its earlier ones: a note is skipped once an option restates it.
                if self.offered.contains(&pair) || options.iter().any(overrides) || known >= Self::MAX_ANSWERS {
                    break;
                }
                let text = match answer.option.as_str() {
                    "ignore_note" => format!("Skip, although {}", question.problem.error),
                    "from_note" => format!("Take the effective date from the title `{}`", answer.value),
                    _ => answer.label(),
                };
                self.answers.push((answer.clone(), text));
                self.offered.push(pair.clone());
                options.push(pair);
            }
        }
        self.answers.len() > known
    }
}

/// A column of an imported file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportColumn {
    /// Its header, or its number if it has none.
    pub header: String,
    /// The field that it was read as; absent if it was not imported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

/// Running and recently finished imports.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Imports {
    /// The imports, newest first.
    pub imports: Vec<ImportState>,
}

/// The progress of an import.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportState {
    /// The ID chosen by the client.
    pub id: String,
    /// The kind of import: `rates`, `numbers`, `ported`, `dno`, `zones`, `users`, `backup`, or a table such as
    /// `accounts`.
    pub what: String,
    /// The file name given by the client.
    pub file: String,
    /// Its author.
    #[serde(flatten)]
    pub author: crate::Author,
    /// `reading`, `checking`, `writing`, `done` or `failed`.
    #[schemars(extend("enum" = ["reading", "checking", "writing", "done", "failed"]))]
    pub stage: String,
    /// Bytes received.
    pub bytes: u64,
    /// Rows in the file, once it has been read.
    pub rows: u64,
    /// Rows replicated to a quorum.
    pub written: u64,
    /// The elapsed time, until now or until the import ended.
    pub seconds: f64,
    /// An estimate of the time until all rows are replicated, at the speed so far. Present only while they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
