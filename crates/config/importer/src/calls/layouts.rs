//! The CDR files of common switches. A layout maps the columns that the operator has not mapped.

use crate::columns::{FieldSpec, FileSchema, MAX_COLUMNS};
use crate::header_search::{first_records, header_candidates, is_timestamp};
use crate::record::CsvRecord;
use crate::spelling::plain;
use schema::import_options::{ImportOptions, normalized};

/// Fields that are alternatives. If the operator maps one, the layout maps none of the others.
const ALTERNATIVE_FIELDS: [&[&str]; 2] =
    [&["start", "answer", "end"], &["billed", "duration", "duration_ms", "minutes"]];

/// The most columns of a `Master.csv`. Its lines get longer when the operator of the switch logs further fields.
const MAX_MASTER_FILE_COLUMNS: usize = 64;

/// A `Master.csv`, which has no header. Columns are counted from 1.
struct MasterFileLayout {
    name: &'static str,
    /// The first of six columns: start, answer, end, total duration, talk time and outcome.
    start: usize,
    account: usize,
    /// The column of the caller's channel. The callee's is the next one.
    channel: Option<usize>,
}

const MASTER_FILE_LAYOUTS: [MasterFileLayout; 3] = [
    // cdr/cdr_csv.c in https://github.com/asterisk/asterisk
    MasterFileLayout { name: "Asterisk (cdr_csv)", start: 10, account: 1, channel: Some(6) },
    // The mapping in the sample of cdr_custom.conf.
    MasterFileLayout { name: "Asterisk (cdr_custom)", start: 9, account: 16, channel: Some(5) },
    // The default template `example` in cdr_csv.conf.xml.
    MasterFileLayout { name: "FreeSWITCH", start: 5, account: 13, channel: None },
];

/// An export with a header. Headers are normalised by [`plain`], and `|` separates alternatives, the best first.
struct TableLayout {
    name: &'static str,
    /// The headers by which it is recognised.
    headers: &'static [&'static str],
    /// Fields and their headers, in groups that layouts share.
    fields: &'static [&'static [(&'static str, &'static str)]],
    /// Headers that would otherwise be taken for a field.
    ignored: &'static [&'static str],
    /// Whether the switch may write one line per SIP request instead of one per call.
    has_requests: bool,
}

/// The accounting tables have no numbers by default. These are the columns that `kamcli acc` adds, and other common
/// names for them.
const ACCOUNTING_CALLED_HEADERS: &str = "dstouser|dstousername|dstuser|dstusername|calleeid|dsturi|touri";
const ACCOUNTING_PARTY_FIELDS: &[(&str, &str)] = &[
    ("called", ACCOUNTING_CALLED_HEADERS),
    ("account", "srcip|srcuser|srcusername"),
    ("caller", "srcuser|srcusername|srcuri|fromuri"),
];

const TABLE_LAYOUTS: [TableLayout; 5] = [
    // scripts/mysql/acc-create.sql in https://github.com/OpenSIPS/opensips. `setuptime` is a number of seconds.
    TableLayout {
        name: "OpenSIPS (acc)",
        headers: &["method", "callid", "time", "duration", "setuptime|msduration"],
        fields: &[ACCOUNTING_PARTY_FIELDS, &[("answer", "time"), ("duration", "duration")]],
        ignored: &["setuptime"],
        has_requests: true,
    },
    // utils/kamctl/db_sqlite/acc-create.sql in https://github.com/kamailio/kamailio
    TableLayout {
        name: "Kamailio (acc)",
        headers: &["method", "callid", "sipcode", "time"],
        fields: &[ACCOUNTING_PARTY_FIELDS, &[("answer", "time")]],
        ignored: &[],
        has_requests: true,
    },
    TableLayout {
        name: "Kamailio (acc_cdrs)",
        headers: &["starttime", "endtime", "duration", ACCOUNTING_CALLED_HEADERS],
        fields: &[ACCOUNTING_PARTY_FIELDS],
        ignored: &[],
        has_requests: false,
    },
    // kamcli/commands/cmd_acc.py in https://github.com/kamailio/kamcli. `cost` is an integer without a unit.
    TableLayout {
        name: "Kamailio (cdrs)",
        headers: &["callstarttime", "duration", "sipcallid"],
        fields: &[ACCOUNTING_PARTY_FIELDS, &[("answer", "callstarttime")]],
        ignored: &["cost"],
        has_requests: false,
    },
    // classic/src/view/call/List.js in https://github.com/magnussolution/magnusbilling7. `Duration` is rounded to the
    // customer's increments.
    TableLayout {
        name: "MagnusBilling",
        headers: &["number|calledstation", "duration|sessiontime", "realduration|realsessiontime"],
        fields: &[&[
            ("called", "number|calledstation"),
            ("caller", "callerid|src"),
            ("start", "date|starttime"),
            ("billed", "duration|sessiontime"),
            ("duration", "realduration|realsessiontime"),
            ("amount", "sellprice|sessionbill"),
            ("account", "username|user|iduserusername|iduser"),
            ("vendor", "trunk|idtrunktrunkcode|idtrunk"),
            ("cost", "buyprice|buycost"),
        ]],
        ignored: &[],
        has_requests: false,
    },
];

/// The layout of a file that was recognised.
#[derive(Clone, Copy, Debug)]
pub(super) struct CdrLayout {
    pub(super) name: &'static str,
    /// Whether the file may have one line per SIP request.
    pub(super) has_requests: bool,
    /// The index of the column with the caller's Asterisk channel. The callee's is the next one.
    pub(super) channel: Option<usize>,
}

impl CdrLayout {
    /// Finds the layout of the table that begins in `head`, and completes `profile` with its columns.
    pub(super) fn recognise(head: &[u8], fields: &'static [FieldSpec], profile: &mut ImportOptions) -> Option<Self> {
        let mut mapper = ColumnMapper::new(fields, profile);
        // A spreadsheet may have changed the separator.
        for separator in [b',', b';', b'\t'] {
            if let Some(line) = first_records(head, separator, 1).first()
                && let Some(layout) = MASTER_FILE_LAYOUTS.iter().find(|layout| layout.fits(line))
            {
                return Some(layout.apply(&mut mapper));
            }
        }
        header_candidates(head).find_map(|line| {
            let headers: Vec<&str> = line.written().take(MAX_COLUMNS).collect();
            let is_present = |wanted: &&str| !find_headers(&headers, wanted).is_empty();
            let layout = TABLE_LAYOUTS.iter().find(|layout| layout.headers.iter().all(is_present))?;
            Some(layout.apply(&headers, &mut mapper))
        })
    }
}

impl MasterFileLayout {
    fn fits(&self, line: &CsvRecord) -> bool {
        let [start, answer, end, total, talk, outcome] =
            [0, 1, 2, 3, 4, 5].map(|offset| line.field(self.start - 1 + offset).unwrap_or_default());
        let has_times = is_timestamp(start) && (answer.is_empty() || is_timestamp(answer)) && is_timestamp(end);
        let has_durations = total.parse::<f64>().is_ok() && talk.parse::<f64>().is_ok();
        has_times && has_durations && outcome.starts_with(char::is_uppercase) && line.len() >= self.account
    }

    fn apply(&self, mapper: &mut ColumnMapper<'_>) -> CdrLayout {
        let mut columns = vec![
            ("caller", 2),
            ("called", 3),
            ("start", self.start),
            ("answer", self.start + 1),
            ("duration", self.start + 4),
            ("account", self.account),
        ];
        columns.extend(self.channel.map(|channel| ("vendor", channel + 1)));
        for (field, number) in columns {
            mapper.map(field, &number.to_string());
        }
        // The highest column in the options sets the width of a file without a header.
        mapper.ignore(&MAX_MASTER_FILE_COLUMNS.to_string());
        CdrLayout { name: self.name, has_requests: false, channel: self.channel.map(|number| number - 1) }
    }
}

impl TableLayout {
    fn apply(&self, headers: &[&str], mapper: &mut ColumnMapper<'_>) -> CdrLayout {
        let fields = self.fields.concat();
        let patterns = fields.iter().map(|(_, pattern)| pattern).chain(self.ignored);
        let known: Vec<&str> = patterns.flat_map(|pattern| find_headers(headers, pattern)).collect();
        // A column that was added to the export, such as `customer`, is better than the layout's choice.
        for header in headers.iter().filter(|header| !known.contains(header)) {
            mapper.keep_added(header);
        }
        for (field, pattern) in fields {
            for header in find_headers(headers, pattern) {
                mapper.map(field, header);
            }
        }
        for header in known {
            mapper.ignore(header);
        }
        CdrLayout { name: self.name, has_requests: self.has_requests, channel: None }
    }
}

/// The headers that are among the alternatives of `pattern`, in the order of those.
fn find_headers<'h>(headers: &[&'h str], pattern: &str) -> Vec<&'h str> {
    pattern.split('|').filter_map(|wanted| headers.iter().copied().find(|header| plain(header) == wanted)).collect()
}

/// Adds a layout's columns to the operator's options, with at most one column per field and one field per column.
struct ColumnMapper<'p> {
    schema: FileSchema,
    profile: &'p mut ImportOptions,
    taken_fields: Vec<String>,
}

impl<'p> ColumnMapper<'p> {
    fn new(fields: &'static [FieldSpec], profile: &'p mut ImportOptions) -> Self {
        let mut taken_fields: Vec<String> = profile.columns.iter().filter_map(|(_, field)| field.clone()).collect();
        for alternatives in ALTERNATIVE_FIELDS {
            if taken_fields.iter().any(|field| alternatives.contains(&field.as_str())) {
                taken_fields.extend(alternatives.iter().map(|field| (*field).to_owned()));
            }
        }
        Self { schema: FileSchema::unmapped(fields), profile, taken_fields }
    }

    fn is_decided(&self, column: &str) -> bool {
        self.profile.columns.iter().any(|(key, _)| normalized(key) == normalized(column))
    }

    /// Leaves a field to the column whose header names it.
    fn keep_added(&mut self, header: &str) {
        if !self.is_decided(header) {
            self.taken_fields.extend(self.schema.field_spelt(header).map(str::to_owned));
        }
    }

    fn map(&mut self, field: &str, column: &str) {
        // A partner's file has no fields for the customer and the vendor.
        let exists = self.schema.columns.iter().any(|known| known.name == field);
        let is_taken = self.taken_fields.iter().any(|taken| taken == field);
        if exists && !is_taken && !self.is_decided(column) {
            self.profile.set_default("column", &format!("{column}={field}"));
            self.taken_fields.push(field.to_owned());
        }
    }

    fn ignore(&mut self, column: &str) {
        if !self.is_decided(column) {
            self.profile.set_default("ignore_column", column);
        }
    }
}

/// The peer of an Asterisk channel: `alpha` of `PJSIP/alpha-0000002a`. Local and analogue channels have none.
pub(super) fn channel_peer(channel: &str) -> Option<&str> {
    let (technology, name) = channel.split_once('/')?;
    if !matches!(technology, "SIP" | "PJSIP" | "IAX2") {
        return None;
    }
    Some(name.rsplit_once('-').map_or(name, |(peer, _)| peer))
}
