//! `tandem reconcile`: compares a partner's CDR file with our CDRs.

use super::parse;
use super::text_table::cell_of;
use super::text_table::with_cells;
use super::{Client, ClientArgs, csv_table, query_string, text_table};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::{ArgGroup, Args};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;

/// The number of differences in the text output.
const MAX_SHOWN_CDR_DIFFERENCES: usize = 20;

/// `tandem reconcile`
#[derive(Args)]
#[command(group = ArgGroup::new("partner").required(true).args(["payer", "vendor", "carrier", "simulate"]))]
pub(crate) struct ReconcileArguments {
    /// The partner's CDRs: a CSV file or workbook, optionally compressed.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The file is from the customer with this account.
    #[arg(long, value_name = "ACCOUNT")]
    payer: Option<String>,
    /// The file is from the vendor with this account, for all its trunks.
    #[arg(long, value_name = "ACCOUNT")]
    vendor: Option<String>,
    /// The file is from the carrier behind this trunk.
    #[arg(long, value_name = "TRUNK")]
    carrier: Option<String>,
    /// The file is from the switch that Tandem replaces: route and price its calls with these tables.
    #[arg(long, conflicts_with = "since")]
    simulate: bool,
    /// With `--simulate`: use the rates that apply now, instead of those of each call's time.
    #[arg(long, conflicts_with_all = ["payer", "vendor", "carrier"])]
    current_rates: bool,
    /// The start of the billing period, such as 2026-01. By default the file's first call.
    #[arg(long, value_name = "TIME", requires = "until")]
    since: Option<String>,
    /// The exclusive end of the billing period.
    #[arg(long, value_name = "TIME", requires = "since")]
    until: Option<String>,
    /// Read a column, given by header or number, as a field.
    #[arg(long, value_name = "HEADER=FIELD")]
    column: Vec<String>,
    /// Skip a column, given by header or number.
    #[arg(long, value_name = "HEADER")]
    ignore_column: Vec<String>,
    /// The time zone of the file's times, such as UTC, Europe/Berlin or +01:00.
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    timezone: Option<String>,
    /// The order in dates such as 03/02/2027: day-first or month-first.
    #[arg(long, value_name = "ORDER")]
    dates: Option<String>,
    /// The decimal separator: comma or point.
    #[arg(long, value_name = "SIGN")]
    decimal: Option<String>,
    /// The sheet to read, if a workbook has several.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Print the calls that differ as CSV.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

const RECONCILE_FINDING_COLUMNS: [text_table::Column; 4] =
    [("FINDING", "finding"), ("LIKELY CAUSE", "cause"), ("CALLS", "calls"), ("THEIRS - OURS", "difference")];

const CDR_DIFFERENCE_COLUMNS: [text_table::Column; 7] = [
    ("TIME", "time"),
    ("CALLED", "called"),
    ("FINDING", "finding"),
    ("CAUSE", "cause"),
    ("THEIR S", "their_seconds"),
    ("OUR S", "our_seconds"),
    ("AMOUNT", "difference"),
];

const CDR_DIFFERENCE_CSV_COLUMNS: [&str; 12] = [
    "finding",
    "cause",
    "time",
    "called",
    "line",
    "id",
    "their_seconds",
    "our_seconds",
    "our_billed_seconds",
    "their_amount",
    "our_amount",
    "difference",
];

/// Uploads the file and prints the result. The exit code is 1 if any call differs.
///
/// # Errors
/// Fails if the file cannot be read, or the node is unreachable or rejects it.
pub(crate) fn run(client: &Client, arguments: &ReconcileArguments) -> anyhow::Result<ExitCode> {
    let name = arguments.file.display().to_string();
    let file = std::fs::File::open(&arguments.file).with_context(|| format!("cannot read {name}"))?;
    anyhow::ensure!(!arguments.file.is_dir(), "{name} is a directory; name one file");
    let answer = super::progress_bar::while_waiting(|| client.upload(&path(arguments, &name), "text/csv", file))?;
    if arguments.simulate {
        return print_simulation(client, arguments.csv, serde_json::from_value(answer)?);
    }
    let report: api::Reconciliation = parse(&answer)?;
    let (findings, differences) = (&report.findings, &report.differences);
    let count: u64 = findings.iter().map(|finding| finding.calls).sum();
    let notes = report.notes.iter().map(String::as_str);
    if client.json {
        print_line(&answer.to_string());
    } else if arguments.csv {
        csv_table::print(&CDR_DIFFERENCE_CSV_COLUMNS, differences)?;
        notes.for_each(remark);
        if count > differences.len() as u64 {
            remark(&format!("only the first {} of {count} differences are listed", differences.len()));
        }
    } else {
        notes.for_each(print_line);
        summary(&report).iter().for_each(|line| print_line(line));
        if count > 0 {
            print_line("");
            text_table::print(&RECONCILE_FINDING_COLUMNS, findings, "");
            print_line("");
            text_table::print(
                &CDR_DIFFERENCE_COLUMNS,
                &differences[..differences.len().min(MAX_SHOWN_CDR_DIFFERENCES)],
                "",
            );
        }
        if count > MAX_SHOWN_CDR_DIFFERENCES as u64 {
            print_line(&format!(
                "these are the first {MAX_SHOWN_CDR_DIFFERENCES} of {count} differences; --csv lists the others"
            ));
        }
    }
    Ok(if count == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn path(arguments: &ReconcileArguments, file: &str) -> String {
    let single = [
        ("payer", &arguments.payer),
        ("vendor", &arguments.vendor),
        ("carrier", &arguments.carrier),
        ("since", &arguments.since),
        ("until", &arguments.until),
        ("timezone", &arguments.timezone),
        ("dates", &arguments.dates),
        ("decimal", &arguments.decimal),
        ("sheet", &arguments.sheet),
    ];
    let columns = arguments.column.iter().map(|value| ("column", Some(value.as_str())));
    let ignored = arguments.ignore_column.iter().map(|value| ("ignore_column", Some(value.as_str())));
    let single = single.into_iter().map(|(name, value)| (name, value.as_deref()));
    let resource = match arguments {
        ReconcileArguments { simulate: true, current_rates, csv, .. } => {
            format!("reconcile/simulate?current_rates={current_rates}&differences={csv}&")
        }
        _ => "reconcile?".to_owned(),
    };
    format!("{resource}{}", query_string(single.chain(columns).chain(ignored).chain([("file", Some(file))])))
}

fn summary(report: &api::Reconciliation) -> [String; 5] {
    let amount = |amount: &str| format!("{} {}", cell_of(amount), report.currency);
    [
        format!("period      {} to {}", report.since, report.until),
        format!("theirs      {} calls, {}", report.their_calls, amount(&report.their_amount)),
        format!("ours        {} calls, {}", report.our_calls, amount(&report.our_amount)),
        format!("matched     {} calls, with rounding differences of {}", report.matched, amount(&report.rounding)),
        format!("in dispute  {}", amount(&report.disputed)),
    ]
}

const MIGRATION_FINDING_COLUMNS: [text_table::Column; 8] = [
    ("FINDING", "finding"),
    ("LIKELY CAUSE", "cause"),
    ("DECK OR PLAN", "table"),
    ("PARTY", "parties"),
    ("PREFIX", "prefixes"),
    ("CALLS", "calls"),
    ("THEIRS - OURS", "difference"),
    ("LINE", "line"),
];

const MIGRATION_CSV_COLUMNS: [&str; 8] =
    ["line", "finding", "cause", "party", "called", "seconds", "their_amount", "our_amount"];

fn print_simulation(client: &Client, is_csv: bool, check: api::MigrationCheck) -> anyhow::Result<ExitCode> {
    let some = |first: &[String], count: usize| match first {
        [first, ..] if count > 2 => format!("{first} and {} more", count - 1),
        all => all.join(", "),
    };
    let row = |finding: &api::MigrationFinding| {
        let parties = some(&finding.parties, finding.party_count);
        let prefixes = some(&finding.prefixes, finding.prefix_count);
        let difference = finding.difference.as_ref().map(|amount| format!("{amount} {}", finding.currency));
        with_cells(finding, json!({ "parties": parties, "prefixes": prefixes, "difference": difference }))
    };
    let verdict = format!("{} of {} calls match", check.matched, check.calls);
    if client.json {
        print_line(&serde_json::to_string(&check)?);
    } else if is_csv {
        let listed = check.differences.len();
        csv_table::print(&MIGRATION_CSV_COLUMNS, &check.differences)?;
        check.notes.iter().for_each(|note| remark(note));
        remark(&format!("{verdict}; {listed} differences are listed"));
    } else {
        check.notes.iter().for_each(|note| print_line(note));
        text_table::print(
            &MIGRATION_FINDING_COLUMNS,
            &Vec::from_iter(check.findings.iter().map(row)),
            "no differences",
        );
        print_line(&verdict);
    }
    Ok(if check.matched == check.calls { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
