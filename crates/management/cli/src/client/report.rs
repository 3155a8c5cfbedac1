//! `tandem report`: traffic, spend, profit, availability, incoming calls and channels.

use super::parse;
use super::{Client, ClientArgs, csv_table, query_string, text_table};
use crate::output::{print_line, remark};
use clap::{Args, ValueEnum};
use serde_json::Value;
use std::process::ExitCode;

#[derive(Clone, Copy, ValueEnum)]
enum ReportKind {
    Traffic,
    Spend,
    Profit,
    Availability,
    Outages,
    Incoming,
    Channels,
}

/// `tandem report`
#[derive(Args)]
pub(crate) struct ReportArguments {
    /// The report: traffic, spend, profit, availability, outages, incoming or channels.
    #[arg(value_name = "KIND", hide_possible_values = true)]
    kind: ReportKind,
    /// Group by a list of: account, ingress_trunk, vendor, trunk, destination, sip_code, did, user, hour, day or month.
    #[arg(long, value_name = "LIST")]
    by: Vec<String>,
    /// Count calls that ended at or after this time: 2026-01, 2026-01-31, 2026-01-31T12:00 or 7d. By default one day.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Count calls that ended before this time. By default the end of today.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// The time zone of times and periods, such as Europe/Berlin. By default the account's, or else UTC.
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// The customer: the account that pays, or that the report is about.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Only calls from this trunk.
    #[arg(long, value_name = "NAME")]
    ingress_trunk: Option<String>,
    /// Only attempts to this account's trunks.
    #[arg(long, value_name = "NAME")]
    vendor: Option<String>,
    /// Only attempts to this trunk.
    #[arg(long, value_name = "NAME")]
    trunk: Option<String>,
    /// Only calls with this destination name.
    #[arg(long, value_name = "NAME")]
    destination: Option<String>,
    /// Print below each row the command that lists its calls.
    #[arg(long, conflicts_with_all = ["json", "csv"])]
    calls: bool,
    /// Print CSV.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

const REPORT_COLUMNS: [text_table::Column; 41] = [
    ("HOUR", "hour"),
    ("DAY", "day"),
    ("MONTH", "month"),
    ("ACCOUNT", "account"),
    ("FROM", "ingress_trunk"),
    ("VENDOR", "vendor"),
    ("TRUNK", "trunk"),
    ("DESTINATION", "destination"),
    ("SIP", "sip_code"),
    ("CURRENCY", "currency"),
    ("ATTEMPTS", "attempts"),
    ("ANSWERED", "answered"),
    ("ASR%", "asr"),
    ("NER%", "ner"),
    ("ACD", "acd_seconds"),
    ("PDD MS", "pdd_ms"),
    ("MOS", "mos"),
    ("MINUTES", "minutes"),
    ("CHARGES", "charges"),
    ("BILLED MIN", "billed_minutes"),
    ("SPEND", "spend"),
    ("REVENUE", "revenue"),
    ("COST", "cost"),
    ("PROFIT", "profit"),
    ("MARGIN%", "margin"),
    ("NO COST", "calls_without_cost"),
    ("FAILURES", "failures"),
    ("AVAILABILITY%", "availability"),
    ("DOWN SECONDS", "downtime_seconds"),
    ("OUTAGES", "outages"),
    ("STARTED", "started"),
    ("ENDED", "ended"),
    ("CAUSE", "cause"),
    ("DID", "did"),
    ("USER", "user"),
    ("MISSED", "missed"),
    ("PEAK CALLS", "peak_calls"),
    ("REFUSED", "refused"),
    ("BUSY HOUR", "busy_hour"),
    ("ERLANGS", "erlangs"),
    ("CHANNELS NEEDED", "channels_needed"),
];

/// Prints a report.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &ReportArguments) -> anyhow::Result<ExitCode> {
    let answer = client.get(&path(arguments))?;
    let report: api::Report = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else if arguments.csv {
        csv_table::print(&report.columns, &report.rows)?;
    } else {
        lines(&report, arguments.calls, text_table::terminal())?.iter().for_each(|line| print_line(line));
    }
    if let Some(time) = report.complete_until.filter(|_| !client.json) {
        remark(&format!("the CDR store is behind or has lost CDRs: calls that ended after {time} may be missing"));
    }
    Ok(ExitCode::SUCCESS)
}

fn path(arguments: &ReportArguments) -> String {
    let kind = match arguments.kind {
        ReportKind::Traffic => "traffic",
        ReportKind::Spend => "spend",
        ReportKind::Profit => "profit",
        ReportKind::Availability => "availability",
        ReportKind::Outages => "outages",
        ReportKind::Incoming => "incoming",
        ReportKind::Channels => "channels",
    };
    let by = Some(arguments.by.join(",")).filter(|by| !by.is_empty());
    let parameters = [
        ("by", &by),
        ("since", &arguments.since),
        ("until", &arguments.until),
        ("timezone", &arguments.timezone),
        ("account", &arguments.account),
        ("ingress_trunk", &arguments.ingress_trunk),
        ("vendor", &arguments.vendor),
        ("trunk", &arguments.trunk),
        ("destination", &arguments.destination),
    ];
    format!("reports/{kind}?{}", query_string(parameters.map(|(name, value)| (name, value.as_deref()))))
}

fn lines(report: &api::Report, with_commands: bool, width: usize) -> anyhow::Result<Vec<String>> {
    let api::Report { since, until, timezone, .. } = report;
    let exception = if report.account_timezones { " or the account's" } else { "" };
    let range = format!("{since} to {until}, time zone {timezone}{exception}");
    if report.rows.is_empty() {
        let what = if report.columns.iter().any(|name| name == "cause") { "outages" } else { "calls" };
        return Ok(vec![format!("no {what} from {range}")]);
    }
    let column = |name: &String| match name.as_str() {
        "attempts" if report.counts == "calls" => Some(("CALLS", "attempts")),
        name => REPORT_COLUMNS.into_iter().find(|(_, field)| *field == name),
    };
    let columns: Vec<text_table::Column> = report.columns.iter().filter_map(column).collect();
    let mut rows = report.rows.iter().map(serde_json::to_value).collect::<Result<Vec<Value>, _>>()?;
    if let Some((_, first)) = columns.first().filter(|_| report.rows.len() > report.totals.len()) {
        for total in &report.totals {
            let mut total = serde_json::to_value(total)?;
            total[*first] = "TOTAL".into();
            rows.push(total);
        }
    }
    let mut lines = Vec::new();
    // The first line is the heading.
    for (index, line) in text_table::table(&columns, &rows, width).into_iter().enumerate() {
        lines.push(line);
        let search = index.checked_sub(1).and_then(|index| report.rows.get(index)?.search.as_ref());
        lines.extend(search.filter(|_| with_commands).map(|search| {
            let options = search.iter().map(|(name, value)| format!(" --{} {}", name.replace('_', "-"), quoted(value)));
            format!("  tandem cdr --all{}", options.collect::<String>())
        }));
    }
    lines.push(range);
    Ok(lines)
}

/// Quotes a word for a POSIX shell.
fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|sign| sign.is_ascii_alphanumeric() || "-_.:".contains(sign));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_table_has_a_total_and_commands_that_are_safe_to_paste() {
        let report = json!({
            "since": "a", "until": "b", "timezone": "UTC", "counts": "calls", "columns": ["destination", "attempts"],
            "rows": [
                { "destination": "UK", "attempts": 1, "search": { "egress_trunk": "alpha" } },
                { "destination": "d'Or", "attempts": 2, "search": { "destination": "d'Or $HOME" } },
            ],
            "totals": [{ "attempts": 3 }],
        });
        let expected = [
            "DESTINATION  CALLS",
            "UK               1",
            "  tandem cdr --all --egress-trunk alpha",
            "d'Or             2",
            "  tandem cdr --all --destination 'd'\\''Or $HOME'",
            "TOTAL            3",
            "a to b, time zone UTC",
        ];
        assert_eq!(lines(&serde_json::from_value(report).unwrap(), true, 100).unwrap(), expected);
    }
}
