//! `tandem cdr`: searches the CDR history, or follows the CSV files.

use super::failover::FailoverClient;
use super::parse;
use super::time_input::moment;
use super::{Client, ResponseError, cdr_files, escape, text_table};
use crate::client::ClientArgs;
use crate::output::{print_checked, print_line, remark};
use anyhow::Context as _;
use api::{parse_time, show_time};
use cdr_log::read::Filter;
use cdr_log::{csv_cell, export};
use clap::Args;
use primitives::clock::Wall;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// `tandem cdr`
#[derive(Args)]
pub(crate) struct CdrArguments {
    /// Only calls that ended at or after this time, oldest first: 2026-01-31T12:00:00Z, 2026-01, 14:03 or 30m.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only calls that ended before this time.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only calls with this ingress or egress trunk.
    #[arg(long, value_name = "NAME")]
    trunk: Option<String>,
    /// Only CDRs with this ingress, egress or paying account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Calls charged to this account, without costs and carriers: the export for a customer.
    #[arg(long, value_name = "ACCOUNT")]
    payer: Option<String>,
    /// Calls sent to this trunk, without sell prices and customers: the export to check a carrier's invoice.
    #[arg(long, value_name = "TRUNK", conflicts_with = "payer")]
    carrier: Option<String>,
    /// Only calls from or to this number, as received or as sent.
    #[arg(long)]
    number: Option<String>,
    /// Only calls to numbers that begin with these digits, in E.164.
    #[arg(long, value_name = "DIGITS", conflicts_with_all = CDR_FILE_OPTIONS)]
    prefix: Option<String>,
    /// Only calls from or to this SIP user.
    #[arg(long, value_name = "NAME", conflicts_with_all = CDR_FILE_OPTIONS)]
    user: Option<String>,
    /// Only calls that this account pays for, with all columns.
    #[arg(long, value_name = "ACCOUNT", conflicts_with_all = CDR_FILE_OPTIONS)]
    charged_to: Option<String>,
    /// Only attempts to this account's trunks, and calls for which it is owed a charge.
    #[arg(long, value_name = "ACCOUNT", conflicts_with_all = CDR_FILE_OPTIONS)]
    vendor: Option<String>,
    /// Only calls from this trunk.
    #[arg(long, value_name = "NAME", conflicts_with_all = CDR_FILE_OPTIONS)]
    ingress_trunk: Option<String>,
    /// Only attempts to this trunk, with all columns.
    #[arg(long, value_name = "NAME", conflicts_with_all = CDR_FILE_OPTIONS)]
    egress_trunk: Option<String>,
    /// Only answered attempts, the final attempt of each call, or that of each failed call: answered, final or failed.
    #[arg(long, value_name = "OUTCOME", conflicts_with_all = CDR_FILE_OPTIONS)]
    outcome: Option<String>,
    /// Only calls with this destination name.
    #[arg(long, value_name = "NAME", conflicts_with_all = CDR_FILE_OPTIONS)]
    destination: Option<String>,
    /// Only attempts with this final SIP status code.
    #[arg(long, value_name = "CODE", conflicts_with_all = CDR_FILE_OPTIONS)]
    sip_code: Option<u16>,
    /// Only the call with this ID, this SIP Call-ID on either leg, or this STIR/SHAKEN origid.
    #[arg(long, value_name = "ID", conflicts_with_all = CDR_FILE_OPTIONS)]
    call_id: Option<String>,
    /// Only calls with this STIR/SHAKEN attestation: A, B or C.
    #[arg(long, value_name = "LEVEL", conflicts_with_all = CDR_FILE_OPTIONS)]
    attestation: Option<String>,
    /// Erase this number from all CDRs in the history, instead of searching. It covers the recordings of its calls and
    /// of linked calls, in any account. This cannot be undone.
    #[arg(long, value_name = "NUMBER", conflicts_with_all = CDR_FILE_OPTIONS, conflicts_with_all = CDR_FILTER_OPTIONS)]
    erase: Option<String>,
    /// Only unanswered calls.
    #[arg(long)]
    failed: bool,
    /// Maximum number of CDRs: the newest, or with `--since` the oldest.
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: usize,
    /// Print all matching CDRs. The exit code is 1 if some may be missing, other than those of the last 15 s.
    #[arg(long, conflicts_with_all = ["limit", "follow"])]
    all: bool,
    /// Keep printing new CDRs, from another node if this one fails.
    #[arg(long)]
    follow: bool,
    /// Only CDRs written after this cursor, from `--cursor-file` or from `next` in the API.
    #[arg(long, value_name = "CURSOR", conflicts_with = "files")]
    after: Option<String>,
    /// Save the cursor in this file after each page, and resume from it if it exists.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["files", "after"])]
    cursor_file: Option<PathBuf>,
    /// Search the CDR files in this directory instead of querying a node.
    #[arg(long, value_name = "DIR", conflicts_with = "follow")]
    files: Option<PathBuf>,
    /// Print CSV with all columns.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

/// The options that read the CSV files instead of the history.
const CDR_FILE_OPTIONS: [&str; 4] = ["follow", "after", "cursor_file", "files"];
/// The options that select CDRs.
const CDR_FILTER_OPTIONS: [&str; 19] = [
    "charged_to",
    "vendor",
    "ingress_trunk",
    "egress_trunk",
    "outcome",
    "since",
    "until",
    "trunk",
    "account",
    "payer",
    "carrier",
    "number",
    "prefix",
    "user",
    "destination",
    "sip_code",
    "call_id",
    "attestation",
    "failed",
];

const STAFF_CDR_COLUMNS: [text_table::Column; 11] = [
    ("ENDED", "ended"),
    ("CALL", "call_id"),
    ("FROM", "ingress_trunk"),
    ("CALLER", "caller_in"),
    ("CALLED", "called_in"),
    ("TO", "egress_trunk"),
    ("FINAL", "final"),
    ("MS", "duration_ms"),
    ("SIP", "sip_code"),
    ("BY", "ended_by"),
    ("REASON", "reason"),
];

const PAYER_CDR_COLUMNS: [text_table::Column; 8] = [
    ("ENDED", "ended"),
    ("CALL", "call_id"),
    ("CALLER", "caller_in"),
    ("CALLED", "called_in"),
    ("DESTINATION", "destination"),
    ("SECONDS", "billed_seconds"),
    ("AMOUNT", "sell_amount"),
    ("CURRENCY", "currency"),
];

const CARRIER_CDR_COLUMNS: [text_table::Column; 8] = [
    ("ENDED", "ended"),
    ("CALL", "call_id"),
    ("CALLER", "caller_out"),
    ("CALLED", "called_out"),
    ("SIP", "sip_code"),
    ("SECONDS", "buy_billed_seconds"),
    ("AMOUNT", "buy_amount"),
    ("CURRENCY", "buy_currency"),
];

/// Prints existing CDRs and, with `--follow`, new ones, each row once.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &CdrArguments) -> anyhow::Result<ExitCode> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let now = Wall(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
    if let Some(number) = &arguments.erase {
        let answer = client.send("POST", "cdrs/erasures", &serde_json::json!({ "number": number }))?;
        match parse::<api::CdrsErased>(&answer).ok().map(|erased| erased.cdrs) {
            Some(0) => remark("no searchable CDR has this number; check that it is right"),
            Some(count) => print_line(&format!("erased the number from {count} CDR(s)")),
            None => {}
        }
        remark(
            "Tandem no longer serves the number. It stays in the CSV files on disk and in sinks other than \
             `search_sink`, and in stored SIP traces, events and recordings until they expire",
        );
        return Ok(ExitCode::SUCCESS);
    }
    let mut first_page = first_of_search(client, arguments, now)?;
    let is_search = first_page.is_some();
    let is_table = !client.json && !arguments.csv;
    let mut failover = arguments.follow.then(|| FailoverClient::new(client));
    let get = |place: Option<&str>| match (&arguments.files, &mut failover) {
        (Some(folder), _) => parse(&cdr_files::answer(folder, &filter(arguments, now)?, place)?),
        (None, Some(failover)) => parse(&failover.get(&path(arguments, now, place))?),
        (None, None) if is_search => first_page.take().map_or_else(|| search(client, arguments, now, place), Ok),
        (None, None) => parse(&client.get(&path(arguments, now, place))?),
    };
    let (payer, carrier) = (arguments.payer.clone(), arguments.carrier.clone());
    let table: &[text_table::Column] = match (&payer, &carrier) {
        (Some(_), _) => &PAYER_CDR_COLUMNS,
        (None, Some(_)) => &CARRIER_CDR_COLUMNS,
        (None, None) => &STAFF_CDR_COLUMNS,
    };
    let columns = export::export_columns(&Filter { payer, carrier, ..Filter::default() });
    // The saved cursor must not pass rows that could not be written.
    let try_print = |line: &str| match print_checked(line) {
        Err(error) if arguments.cursor_file.is_some() => Err(error).context("failed to write the CDRs"),
        Ok(()) | Err(_) => Ok(()),
    };
    each(arguments, get, |shown, is_first| {
        if arguments.csv {
            try_print(csv(&columns, shown, is_first)?.trim_end())?;
        } else if client.json {
            shown.iter().try_for_each(|row| try_print(&row.to_string()))?;
        } else {
            text_table::print(table, &shown.iter().map(with_users).collect::<Vec<_>>(), "no record");
        }
        Ok(())
    })
    .map(|last| {
        rest(&last).iter().for_each(|line| if is_table { print_line(line) } else { remark(line) });
        let is_whole = last.omissions.missing.is_empty() && last.incomplete_after.is_none() && last.gap_after.is_none();
        if is_whole || !arguments.all { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    })
}

/// A row for the table, which names a SIP user in place of its trunk.
fn with_users(row: &Value) -> Value {
    let mut shown = row.clone();
    for (trunk, user) in [("ingress_trunk", "ingress_user"), ("egress_trunk", "egress_user")] {
        if let Some(name) = row[user].as_str().filter(|name| !name.is_empty()) {
            shown[trunk] = format!("user:{name}").into();
        }
    }
    shown
}

/// The first page from the history; `None` if the CSV files must be read instead. The files also answer a query that
/// they support while the history is switched off, unavailable or still being filled by an upgrade.
fn first_of_search(client: &Client, arguments: &CdrArguments, now: Wall) -> anyhow::Result<Option<CdrListing>> {
    if arguments.follow || arguments.after.is_some() || arguments.cursor_file.is_some() || arguments.files.is_some() {
        return Ok(None);
    }
    let page = search(client, arguments, now, None);
    let is_lacking = match &page {
        Ok(page) => page.incomplete_after.as_deref().and_then(parse_time) == Some(Wall(0)),
        Err(error) => error.downcast_ref::<ResponseError>().is_some_and(|refused| matches!(refused.status, 404 | 503)),
    };
    if !is_lacking || !history_filters(arguments).is_empty() {
        return page.map(Some);
    }
    if let Err(error) = page {
        remark(&format!("{error}; reading the nodes' CSV files instead"));
    }
    Ok(None)
}

/// One page from the history, with the oldest row first.
fn search(client: &Client, arguments: &CdrArguments, now: Wall, after: Option<&str>) -> anyhow::Result<CdrListing> {
    let oldest_first = arguments.since.is_some() || arguments.all;
    let path = path(arguments, now, None).replacen("cdrs", "cdrs/search", 1) + &history_filters(arguments);
    let mut after = after.map(str::to_owned);
    loop {
        let position = after.map(|after| format!("&after={}", escape(&after))).unwrap_or_default();
        let mut page: CdrListing = parse(&client.get(&format!("{path}&oldest_first={oldest_first}{position}"))?)?;
        after = page.omissions.next.clone();
        let rows = &mut page.cdrs;
        if !oldest_first {
            rows.reverse();
        }
        // A slow search returns empty pages until it finds a row.
        if !rows.is_empty() || after.is_none() {
            return Ok(page);
        }
    }
}

/// The query parameters for the filters that only the history supports.
fn history_filters(arguments: &CdrArguments) -> String {
    let CdrArguments { prefix, user, destination, sip_code, call_id, .. } = arguments;
    let CdrArguments { charged_to, vendor, ingress_trunk, egress_trunk, outcome, .. } = arguments;
    let code = sip_code.map(|code| code.to_string());
    [
        ("prefix", prefix),
        ("user", user),
        ("destination", destination),
        ("sip_code", &code),
        ("call_id", call_id),
        ("attestation", &arguments.attestation),
        ("charged_to", charged_to),
        ("vendor", vendor),
        ("ingress_trunk", ingress_trunk),
        ("egress_trunk", egress_trunk),
        ("outcome", outcome),
    ]
    .into_iter()
    .filter_map(|(name, value)| Some(format!("&{name}={}", escape(value.as_deref()?))))
    .collect()
}

/// Fetches and prints as many pages as requested. Returns the last response without its rows.
fn each(
    arguments: &CdrArguments,
    mut get: impl FnMut(Option<&str>) -> anyhow::Result<CdrListing>,
    show: impl Fn(&[Value], bool) -> anyhow::Result<()>,
) -> anyhow::Result<CdrListing> {
    let (mut place, mut is_first, mut gap) = (first_cursor(arguments)?, true, None);
    loop {
        let mut answer = get(place.as_deref())?;
        let shown = std::mem::take(&mut answer.cdrs);
        if !shown.is_empty() || is_first {
            show(&shown, is_first)?;
        }
        is_first = false;
        if let Some(time) = answer.gap_after.take() {
            remark(&format!(
                "the cluster was restored, so CDRs after {time} may be missing here; \
                 read them from the history with --since and --all, without a cursor"
            ));
            gap = Some(time);
        }
        let next = answer.omissions.next.as_deref();
        if let Some((file, next)) = arguments.cursor_file.as_deref().zip(next).filter(|_| next != place.as_deref()) {
            save_cursor(file, next)?;
        }
        let more = answer.omissions.more;
        if !(arguments.follow || arguments.all && more) {
            return Ok(CdrListing { gap_after: gap, ..answer });
        }
        // When listing the newest rows, `more` refers to older ones, which were not requested.
        let goes_on = (place.is_some() || arguments.since.is_some() || arguments.all) && more;
        place =
            Some(next.context("the node runs an earlier release, which does not support following CDRs")?.to_owned());
        if !goes_on {
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}

fn first_cursor(arguments: &CdrArguments) -> anyhow::Result<Option<String>> {
    let Some(file) = &arguments.cursor_file else { return Ok(arguments.after.clone()) };
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(Some(text.trim().to_owned()).filter(|cursor| !cursor.is_empty())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("{}: cannot be read", file.display())),
    }
}

/// Replaces the file atomically. The rows are printed first, so an interruption can repeat a page but never skips one.
fn save_cursor(file: &Path, cursor: &str) -> anyhow::Result<()> {
    state_file::replace(file, format!("{cursor}\n")).with_context(|| format!("{}: cannot be written", file.display()))
}

/// Notes on what the listing omits and how to get it.
fn rest(answer: &CdrListing) -> Vec<String> {
    let mut lines = answer.omissions.notes();
    if answer.omissions.more {
        lines.pop();
        lines.push("there are more; use --limit to show more or --all for all".to_owned());
    } else if let Some(before) = &answer.collected {
        let how = "use --files DIR to search them in their new location";
        lines.push(format!("CDR files from before {before} were removed from the nodes; {how}"));
    }
    if let Some(time) = &answer.searched_since {
        lines.push(format!("CDRs from before {time} were not searched; use --since and --all"));
    }
    if let Some(time) = &answer.incomplete_after {
        lines.push(format!(
            "CDRs after {time} may be missing: a node is down or has not delivered them yet, or they were lost"
        ));
    }
    lines
}

/// Formats rows as in the nodes' CSV files.
fn csv(columns: &[&str], rows: &[Value], with_header: bool) -> anyhow::Result<String> {
    let mut lines = csv::Writer::from_writer(Vec::new());
    if with_header {
        lines.write_record(columns)?;
    }
    for row in rows {
        // Files from earlier releases contain caller-supplied text unescaped.
        let cell = |column: &str| csv_cell(row.get(column).and_then(Value::as_str).unwrap_or_default()).into_owned();
        lines.write_record(columns.iter().copied().map(cell))?;
    }
    Ok(String::from_utf8(lines.into_inner()?)?)
}

/// The query as a filter for collected files.
fn filter(arguments: &CdrArguments, now: Wall) -> anyhow::Result<Filter> {
    let CdrArguments { since, until, trunk, account, payer, carrier, number, failed, limit, all, .. } = arguments;
    let time = |text: &str| {
        let time = parse_time(&moment(text, now)).map(show_time);
        time.with_context(|| format!("`{text}` is not a valid time; write it as 2026-01-31T12:00:00Z"))
    };
    let begin = all.then_some("1970-01-01");
    Ok(Filter {
        since: since.as_deref().or(begin).map(time).transpose()?,
        until: until.as_deref().map(time).transpose()?,
        trunk: trunk.clone(),
        account: account.clone(),
        payer: payer.clone(),
        carrier: carrier.clone(),
        number: number.clone(),
        failed: *failed,
        limit: if *all { api::MAX_LISTING_ROWS } else { *limit },
    })
}

fn path(arguments: &CdrArguments, now: Wall, after: Option<&str>) -> String {
    let CdrArguments { since, until, trunk, account, payer, carrier, number, failed, limit, all, .. } = arguments;
    let mut path = format!("cdrs?limit={}", if *all { api::MAX_LISTING_ROWS } else { *limit });
    let begin = || all.then(|| "1970-01-01".to_owned());
    let [since, until] = [since, until].map(|time| time.as_deref().map(|time| moment(time, now)));
    let since = since.or_else(begin);
    let texts = [
        ("since", &since),
        ("until", &until),
        ("trunk", trunk),
        ("account", account),
        ("payer", payer),
        ("carrier", carrier),
        ("number", number),
    ];
    let given = texts.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
    for (name, value) in given.chain(after.map(|after| ("after", after))) {
        path.push_str(&format!("&{name}={}", escape(value)));
    }
    if *failed {
        path.push_str("&failed=true");
    }
    path
}

/// A page of the CSV files ([`api::Cdrs`]) or of the history ([`api::CdrPage`]).
#[derive(serde::Deserialize)]
struct CdrListing {
    cdrs: Vec<Value>,
    #[serde(flatten)]
    omissions: super::lists::PageOmissions,
    collected: Option<String>,
    searched_since: Option<String>,
    gap_after: Option<String>,
    incomplete_after: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches as _;
    use serde_json::json;
    use std::cell::RefCell;

    fn arguments(words: &[&str]) -> CdrArguments {
        let matches =
            CdrArguments::augment_args(clap::Command::new("cdr")).get_matches_from([&["cdr"], words].concat());
        CdrArguments::from_arg_matches(&matches).expect("they are right")
    }

    /// Pages through three responses. Returns the rows shown, the cursor of each request, and the last response.
    fn seen(words: &[&str]) -> (Vec<Value>, Vec<Option<String>>, CdrListing) {
        let (shown, asked) = (RefCell::new(Vec::new()), RefCell::new(Vec::new()));
        let get = |place: Option<&str>| {
            asked.borrow_mut().push(place.map(str::to_owned));
            let page = asked.borrow().len();
            parse(&json!({ "cdrs": [{ "id": page }], "more": page < 3, "next": format!("p{page}"), "missing": [] }))
        };
        let show = |rows: &[Value], _: bool| {
            shown.borrow_mut().extend(rows.iter().map(|row| row["id"].clone()));
            Ok(())
        };
        let last = each(&arguments(words), get, show).expect("all pages are right");
        (shown.into_inner(), asked.into_inner(), last)
    }

    #[test]
    fn a_month_is_read_to_its_end_and_a_page_reports_that_there_is_more() {
        let (shown, asked, last) = seen(&["--since", "2026-12", "--all"]);
        assert_eq!((shown, rest(&last).len()), (vec![json!(1), json!(2), json!(3)], 0));
        assert_eq!(asked, [None, Some("p1".to_owned()), Some("p2".to_owned())]);
        let (shown, _, last) = seen(&["--since", "2026-12"]);
        assert_eq!(shown, [json!(1)]);
        assert!(rest(&last)[0].contains("--all"));
    }

    #[test]
    fn table_names_users_in_place_of_trunks() {
        let row = with_users(&json!({ "ingress_user": "bob", "egress_trunk": "alpha", "egress_user": "" }));
        assert_eq!([row["ingress_trunk"].as_str(), row["egress_trunk"].as_str()], [Some("user:bob"), Some("alpha")]);
    }

    #[test]
    fn a_query_includes_its_start_time() {
        let path = |words: &[&str]| path(&arguments(words), Wall(0), None);
        assert_eq!(path(&["--failed"]), "cdrs?limit=100&failed=true");
        assert_eq!(path(&["--all", "--account", "a"]), "cdrs?limit=10000&since=1970-01-01&account=a");
        assert_eq!(path(&["--until", "2026-12-24"]), "cdrs?limit=100&until=2026-12-24");
    }

    #[test]
    fn csv_has_the_columns_of_the_files_in_their_order() {
        let columns = export::export_columns(&Filter::default());
        let text = csv(&columns, &[json!({ "call_id": "1.1.a", "reason": "no, thanks", "id": "1.1.a-1" })], true)
            .expect("CSV");
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[0].starts_with("id,call_id,attempt,final,node,") && lines[0].contains(",payer,other_charges"),
            "{text}"
        );
        assert!(lines[1].starts_with("1.1.a-1,1.1.a,,") && lines[1].contains(",\"no, thanks\","), "{text}");
        let old = csv(&columns, &[json!({ "id": "=A1", "call_id": "+4420" })], false).expect("CSV");
        assert!(old.starts_with("%3DA1,+4420,"), "{old}");
        assert_eq!(csv(&columns, &[], false).expect("nothing"), "");
    }
}
