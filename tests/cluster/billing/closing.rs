//! The time and memory for closing a large month. `CLOSING_CDRS` selects another size.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::time::{Duration, Instant};

use jiff::{Timestamp, ToSpan as _, tz::TimeZone};
use tests::cdr::millionths;
use tests::process::{report, wait_until};
use tests::tables::Tables;
use tests::{Lab, Node};

const ACCOUNTS: u32 = 1_000;
const DESTINATIONS: u32 = 199;
const CSV_HEADER: &str = "id,call_id,attempt,final,started,answered,ended,duration_ms,billed_seconds,ingress_trunk,\
    ingress_account,payer,egress_trunk,egress_account,caller_in,caller_out,called_in,called_out,called_e164,\
    ingress_call_id,egress_call_id,sip_code,direction,sell_deck,sell_prefix,destination,sell_destination,sell_rate,\
    sell_amount,currency,buy_deck,buy_amount,buy_currency";

fn accounts() -> String {
    let details = "address = ['1 Quay'], country = 'DE', tax_id = 'DE123456789'";
    let customer = |index: u32| {
        let zone = ["Europe/Berlin", "America/New_York", "Asia/Tokyo"][index as usize % 3];
        format!(
            "[[account]]\nname = 'c{index}'\ncurrency = 'EUR'\ntimezone = '{zone}'\n\
             invoice = {{ name = 'Customer {index}', seller = 'us', tax_percent = '19', {details} }}\n"
        )
    };
    let seller = format!("[[account]]\nname = 'us'\ncurrency = 'EUR'\ninvoice = {{ name = 'Seller', {details} }}\n");
    (0..ACCOUNTS).map(customer).chain([seller]).collect()
}

/// Writes one-minute calls over 26 days, in which the accounts alternate, and returns their sum in cents.
fn write_calls(file: File, first: Timestamp, count: u32) -> std::io::Result<i64> {
    let (mut file, mut sum) = (BufWriter::new(file), 0);
    writeln!(file, "{CSV_HEADER}")?;
    for index in 0..count {
        let at = first + Duration::from_secs(26 * 86_400) / count * index;
        let (ended, id) = (at + Duration::from_secs(60), u64::from(index).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (account, prefix) = (format!("c{}", index % ACCOUNTS), 44_100 + index % DESTINATIONS);
        let (from, to) = (format!("+4930{:07}", (id >> 32) % 10_000_000), format!("+{prefix}{:07}", id % 10_000_000));
        let cents = 1 + prefix % 99;
        writeln!(
            file,
            "{id:x}-1,{id:x},1,true,{at:.3},{at:.3},{ended:.3},60000,60,{account},{account},{account},alpha,alpha,\
             {from},{from},{to},{to},{to},{id}@pbx,{id:o},200,outbound,sell,{prefix},Area {prefix},Area {prefix},\
             0.{cents:02},0.{cents:02},EUR,buy,0.005,EUR"
        )?;
        sum += i64::from(cents);
    }
    file.flush().map(|()| sum)
}

fn peak_memory_mb(node: &Node<'_>) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).expect("the node runs");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    peak.and_then(|kb| kb.parse::<u64>().ok()).expect("a peak") * 1_024 / 1_000_000
}

#[test]
#[ignore = "a benchmark"]
fn figure_closing_a_thousand_accounts_with_a_million_cdrs() {
    let count = std::env::var("CLOSING_CDRS").map_or(1_000_000, |count| count.parse().expect("a number"));
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab).with(&accounts()));
    node.kill();
    // A node without a history loads its CDR files.
    let month = (&Timestamp::now().to_zoned_datetime(TimeZone::UTC) - 2.months()).first_of_month().expect("a month");
    let first = month.start_of_day().expect("a day").timestamp() + 24.hours();
    let cents =
        File::create(lab.path("data/cdr/month.csv")).and_then(|file| write_calls(file, first, count)).expect("written");
    let _ = std::fs::remove_dir_all(lab.path("data/history"));
    let month = month.strftime("%Y-%m").to_string();
    let is_complete =
        |node: &Node<'_>| node.cli(&["invoices", "close", &month, "--account", "c0", "--dry-run"]).0 == Some(0);
    let began = Instant::now();
    node.restart();
    wait_until("the CDRs are loaded", Duration::from_secs(900), || {
        node.metric("tandem_history_rows", "") >= f64::from(count) && is_complete(&node)
    });
    report(&format!("loaded {count} CDRs in {} s", began.elapsed().as_secs()));
    // Resets the peak, so that it is that of closing and not of loading.
    std::fs::write(format!("/proc/{}/clear_refs", node.id()), "5").expect("our own process");

    let began = Instant::now();
    let closed = node.json(&["invoices", "close", &month]);
    let (seconds, megabytes) = (began.elapsed().as_secs(), peak_memory_mb(&node));
    report(&format!("closed {ACCOUNTS} accounts with {count} CDRs in {seconds} s, with a peak of {megabytes} MB"));
    let accounts = closed["accounts"].as_array().expect("a list");
    let nets: Vec<i64> = accounts.iter().filter_map(|it| it["invoice"]["net"].as_str()).map(millionths).collect();
    assert_eq!((nets.len(), nets.iter().sum::<i64>()), (ACCOUNTS as usize, cents * 10_000));
    assert!(seconds < 60 && megabytes < 500);
}
