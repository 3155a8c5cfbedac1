//! `tandem decks`: derive, export and compare rate decks, and write rate notices.

use super::progress_bar::grouped;
use super::time_input::moment;
use super::{Client, escape, rows, text_table, who};
use crate::output::print_line;
use anyhow::{Context as _, bail};
use api::{ComparedDeck, DeckComparison, DerivedDeck, RateChange, RateNotice, RateTerms};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

const INCOMPATIBLE_RESPONSE: &str = "the node's response is from an incompatible release";

const DECK_COLUMNS: [text_table::Column; 3] = [("DECK", "name"), ("CURRENCY", "currency"), ("BASE", "base")];

const RATE_CHANGE_COLUMNS: [text_table::Column; 7] = [
    ("PREFIX", "prefix"),
    ("DESTINATION", "destination"),
    ("CHANGE", "change"),
    ("PREVIOUS", "previous"),
    ("RATE", "rate"),
    ("EFFECTIVE", "effective"),
    ("REMARK", "remark"),
];

const DECK_COMPARISON_COLUMNS: [text_table::Column; 7] = [
    ("PREFIX", "prefix"),
    ("DESTINATION", "destination"),
    ("DECK", "deck"),
    ("RATE", "rate"),
    ("3 MINUTES", "cost"),
    ("OFFERS", "offered"),
    ("CHEAPEST", "cheapest"),
];

/// The subcommands of `tandem decks`.
#[derive(Subcommand)]
pub(crate) enum DecksCommand {
    /// Derive a sell deck from vendors' decks plus a markup, as one revision.
    Derive(DeriveDeckArguments),
    /// Write a deck's current and future rates as CSV or XLSX, including those of its base deck.
    Export {
        /// The deck.
        #[arg(value_name = "NAME")]
        name: String,
        /// Only the rates in effect at this date or time.
        #[arg(long, value_name = "DATE")]
        at: Option<String>,
        #[command(flatten)]
        output: SheetOutput,
    },
    /// Write the rate notice for a deck's customers: new, increased, decreased and closed prefixes.
    Notice {
        /// The deck.
        #[arg(value_name = "NAME")]
        name: String,
        /// List changes from this date or time on, or of the last `7d`. By default from the start of today (UTC).
        #[arg(long, value_name = "DATE")]
        since: Option<String>,
        #[command(flatten)]
        output: SheetOutput,
    },
    /// Compare vendors' decks by destination.
    Compare(CompareDecksArguments),
}

/// `tandem decks derive`
#[derive(Args)]
pub(crate) struct DeriveDeckArguments {
    /// The sell deck. It must exist, because it sets the currency.
    #[arg(value_name = "NAME")]
    name: String,
    /// The vendors' decks, separated by commas.
    #[arg(long, required = true, value_delimiter = ',', value_name = "DECKS")]
    vendors: Vec<String>,
    /// Base each price on the nth cheapest vendor, or on the most expensive if fewer offer it.
    #[arg(long, default_value_t = 1, value_name = "N")]
    nth: usize,
    /// Markup on rates and connect fees, such as 20%.
    #[arg(long, value_name = "PERCENT", allow_hyphen_values = true)]
    markup: Option<String>,
    /// Amount per minute to add after the markup, such as 0.002.
    #[arg(long, value_name = "AMOUNT", allow_hyphen_values = true)]
    add: Option<String>,
    /// Round prices up to this many decimals.
    #[arg(long, default_value_t = 4, value_name = "N")]
    decimals: u32,
    /// Billing increment of all rates, such as 60/60. By default the chosen vendor's.
    #[arg(long, value_name = "INITIAL/NEXT")]
    increment: Option<String>,
    /// Notice period for increases and closures; 0 applies them at once.
    #[arg(long, default_value_t = 7, value_name = "DAYS")]
    notice_days: u32,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Fail unless the tables are at this revision.
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    comment: String,
}

/// `tandem decks compare`
#[derive(Args)]
pub(crate) struct CompareDecksArguments {
    /// The decks. By default the buy decks of all trunks.
    #[arg(value_name = "DECK")]
    decks: Vec<String>,
    /// Only numbers that start with this prefix.
    #[arg(long, value_name = "DIGITS")]
    prefix: Option<String>,
    /// List each prefix instead of grouping them by destination name.
    #[arg(long)]
    by_prefix: bool,
    /// Convert prices to this currency. By default that of the first deck.
    #[arg(long, value_name = "CODE")]
    currency: Option<String>,
    /// Compare the rates in effect at this date or time.
    #[arg(long, value_name = "DATE")]
    at: Option<String>,
    /// Compare the rates for this caller, such as +33. By default for a caller in no zone.
    #[arg(long, value_name = "NUMBER")]
    caller: Option<String>,
    /// Compare the North American rates of this jurisdiction.
    #[arg(long, default_value = "interstate", value_name = "NAME")]
    jurisdiction: String,
    /// List at most this many destinations.
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    output: SheetOutput,
}

/// Where a sheet is written.
#[derive(Args)]
pub(crate) struct SheetOutput {
    /// Write to this file, whose name ends in .csv or .xlsx.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Print CSV.
    #[arg(long, conflicts_with_all = ["output", "json"])]
    csv: bool,
}

/// Runs a subcommand, or lists the decks.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request, or the file cannot be written.
pub(crate) fn run(client: &Client, action: Option<DecksCommand>) -> anyhow::Result<ExitCode> {
    let time = |text: Option<String>| text.map(|text| moment(&text, api::now()));
    match action {
        None => match client.get(&format!("decks?limit={}", api::MAX_LISTING_ROWS))? {
            answer if client.json => print_line(&answer.to_string()),
            answer => text_table::print(&DECK_COLUMNS, &rows(answer, "decks")?, "no deck; apply a tables file"),
        },
        Some(DecksCommand::Derive(arguments)) => derive(client, arguments)?,
        Some(DecksCommand::Export { name, at, mut output }) => {
            output.csv = !client.json;
            output.fetch(client, &format!("decks/{}/export?{}", escape(&name), query([("at", time(at))])))?;
        }
        Some(DecksCommand::Notice { name, since, output }) => {
            let path = format!("decks/{}/notice?{}", escape(&name), query([("since", time(since))]));
            if let Some(answer) = output.fetch(client, &path)? {
                print_notice(&serde_json::from_value(answer).context(INCOMPATIBLE_RESPONSE)?);
            }
        }
        Some(DecksCommand::Compare(CompareDecksArguments {
            decks,
            prefix,
            by_prefix,
            currency,
            at,
            caller,
            jurisdiction,
            limit,
            output,
        })) => {
            let query = query([
                ("decks", (!decks.is_empty()).then(|| decks.join(","))),
                ("prefix", prefix),
                ("by_prefix", Some(by_prefix.to_string())),
                ("currency", currency),
                ("at", time(at)),
                ("caller", caller),
                ("jurisdiction", Some(jurisdiction)),
                ("limit", limit.map(|limit| limit.to_string())),
            ]);
            if let Some(answer) = output.fetch(client, &format!("deck-comparison?{query}"))? {
                print_comparison(&serde_json::from_value(answer).context(INCOMPATIBLE_RESPONSE)?);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The parameters that have a value, each followed by `&`.
fn query<const N: usize>(pairs: [(&str, Option<String>); N]) -> String {
    pairs.into_iter().filter_map(|(name, value)| Some(format!("{name}={}&", escape(&value?)))).collect()
}

impl SheetOutput {
    /// Fetches a sheet and writes it as requested. Returns its JSON if no format was requested.
    fn fetch(&self, client: &Client, path: &str) -> anyhow::Result<Option<Value>> {
        let download = |format: &str| -> anyhow::Result<Vec<u8>> {
            let mut bytes = Vec::new();
            let mut body = client.download(&format!("{path}format={format}"))?;
            body.read_to_end(&mut bytes).context("the download was incomplete; try again")?;
            Ok(bytes)
        };
        if let Some(file) = &self.output {
            let format = file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
            if !["csv", "xlsx"].contains(&format.as_str()) {
                bail!("{}: unknown format; end the file name in .csv or .xlsx", file.display());
            }
            let bytes = download(&format)?;
            std::fs::write(file, &bytes).with_context(|| format!("{}: cannot be written", file.display()))?;
            print_line(&match client.json {
                true => json!({ "file": file.to_string_lossy(), "bytes": bytes.len() }).to_string(),
                false => format!("wrote {}", file.display()),
            });
        } else if self.csv {
            let written = std::io::stdout().write_all(&download("csv")?);
            written.or_else(|error| if error.kind() == ErrorKind::BrokenPipe { Ok(()) } else { Err(error) })?;
        } else {
            let answer = client.get(&format!("{path}format=json"))?;
            if !client.json {
                return Ok(Some(answer));
            }
            print_line(&answer.to_string());
        }
        Ok(None)
    }
}

fn derive(client: &Client, arguments: DeriveDeckArguments) -> anyhow::Result<()> {
    let DeriveDeckArguments {
        name,
        vendors,
        nth,
        markup,
        add,
        decimals,
        increment,
        notice_days,
        dry_run,
        expect,
        comment,
    } = arguments;
    let (nth, decimals, notice_days, who) = (Some(nth), Some(decimals), Some(notice_days), who());
    let request =
        api::DeriveDeck { vendors, nth, markup, add, decimals, increment, notice_days, dry_run, expect, who, comment };
    let answer = client.send("POST", &format!("decks/{}/derive", escape(&name)), &serde_json::to_value(request)?)?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(());
    }
    let DerivedDeck { revision, changed, rates, notice, omitted, omitted_prefixes, warnings, .. } =
        serde_json::from_value(answer).context(INCOMPATIBLE_RESPONSE)?;
    if omitted > 0 {
        let more = if omitted > omitted_prefixes.len() as u64 { ", …" } else { "" };
        print_line(&format!(
            "warning: prefixes not sold, because the vendors' rates end within the notice period: {} ({}{more})",
            grouped(omitted),
            omitted_prefixes.join(", ")
        ));
    }
    if !changed {
        print_line(&format!("{name} is up to date: nothing has changed"));
        return Ok(());
    }
    print_line(&format!("{name}: {} rates in {}; {}", grouped(rates), notice.currency, counts(&notice)));
    print_changes(&notice);
    let total = notice.new + notice.increased + notice.decreased + notice.closed + notice.removed;
    if total > notice.changes.len() as u64 {
        print_line(&format!("and {} more", grouped(total - notice.changes.len() as u64)));
    }
    warnings.iter().for_each(|warning| print_line(&format!("warning: {warning}")));
    print_line(&match dry_run {
        true => format!("dry run at revision {revision}: nothing has changed"),
        false => format!("revision {revision}; `tandem decks notice {name}` writes the rate notice"),
    });
    Ok(())
}

fn counts(notice: &RateNotice) -> String {
    let RateNotice { new, increased, decreased, closed, removed, .. } = *notice;
    let [new, increased, decreased, closed] = [new, increased, decreased, closed].map(grouped);
    let removed = if removed > 0 { format!(", {} removed", grouped(removed)) } else { String::new() };
    format!("{new} new, {increased} increased, {decreased} decreased, {closed} closed{removed}")
}

/// Shortens a time to its date if it is midnight, and drops zero milliseconds.
fn short(time: &str) -> String {
    time.trim_end_matches("T00:00:00.000Z").replace(".000Z", "Z")
}

fn print_notice(notice: &RateNotice) {
    print_line(&format!("Rate notice for {}: changes from {}", notice.deck, short(&notice.since)));
    print_line(&format!("Rates are in {} per minute. Dates and times are UTC.", notice.currency));
    print_line("This notice replaces earlier ones for these dates. Rates that are not listed stay the same.");
    print_line(&format!("\n{}\n", counts(notice)));
    print_changes(notice);
}

fn print_changes(notice: &RateNotice) {
    let row = |change: &RateChange| {
        let api::RateQualifiers { origin, origin_prefixes, jurisdiction, band, band_hours } = &change.qualifiers;
        let origin = origin.as_ref().or(origin_prefixes.as_ref()).map(|origin| format!("origin {origin}"));
        let remarks: Vec<String> = [origin, jurisdiction.clone(), band.clone(), band_hours.clone(), change.remark()]
            .into_iter()
            .flatten()
            .collect();
        json!({
            "prefix": change.prefix, "destination": change.destination, "change": change.change,
            "previous": change.previous.as_ref().map(terms), "rate": change.price.as_ref().map(terms),
            "effective": short(&change.effective), "remark": remarks.join(", "),
        })
    };
    text_table::print(&RATE_CHANGE_COLUMNS, &notice.changes.iter().map(row).collect::<Vec<_>>(), "no changes");
}

/// A price in one cell, such as `0.0120 60/1 fee 0.01`.
fn terms(terms: &RateTerms) -> String {
    let RateTerms { rate, first_rate, connect_fee, increment, .. } = terms;
    let first = first_rate.as_ref().map(|rate| format!(" first {rate}")).unwrap_or_default();
    let is_free = connect_fee.trim_matches(['0', '.']).is_empty();
    let fee = if is_free { String::new() } else { format!(" fee {connect_fee}") };
    let short = terms.short_calls().map(|text| format!(", {text}")).unwrap_or_default();
    format!("{rate} {increment}{first}{fee}{short}")
}

fn print_comparison(comparison: &DeckComparison) {
    let row = |row: &ComparedDeck| {
        let range = row.min_rate.as_ref().zip(row.max_rate.as_ref());
        let rate = range.map(|(min, max)| if min == max { min.clone() } else { format!("{min} to {max}") });
        json!({
            "prefix": row.prefix, "destination": row.destination, "deck": row.deck, "rate": rate, "cost": row.max_cost,
            "offered": format!("{} of {}", row.offered, row.prefixes), "cheapest": row.cheapest,
        })
    };
    text_table::print(&DECK_COMPARISON_COLUMNS, &comparison.rows.iter().map(row).collect::<Vec<_>>(), "no rates");
    print_line(&format!("amounts in {}; OFFERS and CHEAPEST count the destination's prefixes", comparison.currency));
    if comparison.more {
        print_line("there are more destinations; raise --limit, or choose some with --prefix");
    }
}
