//! Made-up CDRs of the last five weeks, as a file that a node loads into its history.

use super::{DEMO_DESTINATIONS, DemoDestination, decimal};
use api::show_time;
use primitives::clock::Wall;
use std::path::Path;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Reaches into the previous month, so that there is one to close.
const DEMO_CDR_HISTORY_DAYS: u64 = 35;
/// The relative traffic by the hours before now, so that the demo always starts in the busy hour.
const DEMO_HOURLY_TRAFFIC_CURVE: [u64; 24] =
    [15, 14, 12, 8, 5, 3, 2, 2, 2, 2, 3, 3, 4, 5, 6, 7, 8, 10, 12, 14, 14, 13, 12, 14];
/// The destination whose carrier has been rejecting most calls, and for how long.
const DEMO_DESTINATION_OUTAGE: (&str, u64) = ("Nigeria mobile", 25 * MINUTE_MS);
/// Account, trunk and sell deck, repeated by their share of the calls.
const DEMO_CUSTOMERS: [(&str, &str, &str); 8] = {
    let (acme, globex) = (("acme", "acme-pbx", "retail"), ("globex", "globex-sbc", "wholesale"));
    let (initech, umbrella) = (("initech", "initech-pbx", "retail"), ("umbrella", "umbrella-pbx", "retail"));
    [acme, acme, acme, globex, globex, globex, initech, umbrella]
};

struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, bound: u64) -> u64 {
        primitives::splitmix::next(&mut self.0) % bound
    }

    fn pick<'i, T>(&mut self, items: &'i [T]) -> &'i T {
        &items[self.below(items.len() as u64) as usize]
    }
}

/// Writes the calls that ended before `now`. `nodes` are sites with their node's name.
///
/// # Errors
/// The file cannot be written.
pub(in crate::demo) fn write(file: &Path, nodes: &[(String, String)], now: Wall) -> anyhow::Result<()> {
    let (mut writer, mut rng) = (csv::Writer::from_path(file)?, SeededRng(1));
    let shares = DEMO_DESTINATIONS.iter().flat_map(|destination| (0..destination.weight).map(move |_| destination));
    let destinations: Vec<&DemoDestination> = shares.collect();
    let (mut ended, mut is_first) = (now.0 - DEMO_CDR_HISTORY_DAYS * DAY_MS, true);
    while ended < now.0 {
        let (destination, node) = (*rng.pick(&destinations), rng.pick(nodes));
        let has_outage = destination.name == DEMO_DESTINATION_OUTAGE.0 && now.0 - ended < DEMO_DESTINATION_OUTAGE.1;
        let mut row = call(&mut rng, destination, node, ended, has_outage);
        if ended / DAY_MS == now.0 / DAY_MS {
            clear_prices(&mut row);
        }
        if std::mem::take(&mut is_first) {
            writer.write_record(row.iter().map(|(column, _)| column))?;
        }
        writer.write_record(row.iter().map(|(_, value)| value))?;
        // Few rows load quickly, so only the last day has enough for statistics by the minute.
        let age = now.0 - ended;
        let per_hour = DEMO_HOURLY_TRAFFIC_CURVE[(age / HOUR_MS % 24) as usize] * (28 >> (age / DAY_MS * 2).min(4));
        ended += 1 + rng.below(2 * HOUR_MS / per_hour);
    }
    Ok(writer.flush()?)
}

/// Removes the prices of a made-up call of today. The ledger charges no call from before the cluster's start, so
/// "Spent today" would otherwise disagree with the reports of the day.
fn clear_prices(row: &mut [(&'static str, String)]) {
    for (column, value) in row {
        if matches!(*column, "sell_rate" | "buy_rate" | "sell_amount" | "buy_amount" | "profit") {
            value.clear();
        }
    }
}

/// The columns of one call.
fn call(
    rng: &mut SeededRng,
    destination: &DemoDestination,
    (site, node): &(String, String),
    ended: u64,
    has_outage: bool,
) -> Vec<(&'static str, String)> {
    let (&(account, trunk, deck), (carrier, prefix)) = (rng.pick(&DEMO_CUSTOMERS), destination.route);
    let (code, cause, ended_by, reason) = match rng.below(100) {
        ..90 if has_outage => (503, 41, "callee", "the carrier refused the call"),
        ..68 => (200, 16, "caller", "bye"),
        68..78 => (486, 17, "callee", "the carrier refused the call"),
        78..93 => (487, 16, "caller", "cancelled"),
        93..99 => (480, 19, "callee", "the carrier refused the call"),
        _ => (503, 41, "callee", "the carrier refused the call"),
    };
    let (is_answered, has_rung) = (code == 200, code != 503);
    let seconds = if is_answered { 8 + rng.below(40) * rng.below(24) } else { 0 };
    let (answered, pdd_ms) = (ended - seconds * 1000, 700 + rng.below(1500));
    let started = answered - pdd_ms - if has_rung { 2000 + rng.below(9000) } else { 0 };
    let (sell, buy) = (destination.rate(deck), destination.rate(carrier));
    let (revenue, cost) = (sell * seconds / 60, buy * seconds / 60);
    let profit = format!("{}{}", if revenue < cost { "-" } else { "" }, decimal(revenue.abs_diff(cost)));
    let call_id = format!("{:03x}.1.{:x}", rng.below(1024), rng.below(1 << 48));
    let caller = format!("+4420712301{:02}", rng.below(100));
    let called = format!("{}{:04}", destination.numbers, rng.below(10_000));
    let given = |is_known: bool, value: String| if is_known { value } else { String::new() };
    let talked = |value: String| given(is_answered, value);
    let groups: [(&[&str], String); 33] = [
        (&["id"], format!("{call_id}-1")),
        (&["call_id"], call_id),
        (&["attempt", "epoch"], "1".into()),
        (&["final"], "true".into()),
        (&["node"], node.clone()),
        (&["site"], site.clone()),
        (&["started"], show_time(Wall(started))),
        (&["ringing"], given(has_rung, show_time(Wall(started + pdd_ms)))),
        (&["answered"], talked(show_time(Wall(answered)))),
        (&["ended"], show_time(Wall(ended))),
        (&["duration_ms"], (seconds * 1000).to_string()),
        (&["billed_seconds", "buy_billed_seconds"], seconds.to_string()),
        (&["ingress_trunk"], trunk.into()),
        (&["ingress_account", "payer"], account.into()),
        (&["egress_trunk", "egress_account"], carrier.into()),
        (&["caller_in", "caller_out"], caller),
        (&["called_in", "called_out", "called_e164"], called),
        (&["prefix"], prefix.into()),
        (&["sell_prefix", "buy_prefix"], destination.prefix.into()),
        (&["destination", "sell_destination", "buy_destination"], destination.name.into()),
        (&["sell_rate"], decimal(sell)),
        (&["buy_rate"], decimal(buy)),
        (&["sell_amount"], talked(decimal(revenue))),
        (&["buy_amount"], talked(decimal(cost))),
        (&["profit"], talked(profit)),
        (&["currency", "buy_currency"], "EUR".into()),
        (&["pdd_ms"], given(has_rung, pdd_ms.to_string())),
        (&["sip_code"], code.to_string()),
        (&["q850"], cause.to_string()),
        (&["ended_by"], ended_by.into()),
        (&["reason"], reason.into()),
        (&["mos"], talked(format!("4.{}", 10 + rng.below(30)))),
        (&["direction"], "outbound".into()),
    ];
    groups.iter().flat_map(|(columns, value)| columns.iter().map(|column| (*column, value.clone()))).collect()
}
