//! Generated CDRs for the tests of this crate.

mod cluster;
mod database;
mod figures;

use cdr::{Amount, Cdr, Column, Page, Search, SortOrder};
use primitives::clock::Wall;

/// 2026-03-01T00:00:00Z.
const START_MS: u64 = 1_772_323_200_000;

fn time(millis: u64) -> String {
    format!("{:.3}", jiff::Timestamp::from_millisecond(millis.cast_signed()).unwrap())
}

/// Row number `index` of a wholesale carrier with 200 customers, 10 vendors and 300 destinations. Its numbers, Call-IDs
/// and durations are random, so it compresses no better than real traffic.
fn row(index: u64, ended: u64) -> Cdr {
    let mut seed = primitives::splitmix::mix(index);
    let mut below = |limit: u64| primitives::splitmix::next(&mut seed) % limit;
    let (customer, place, vendor) = (below(200).min(below(200)), below(300).min(below(300)), below(10));
    let (is_answered, pdd) = (below(10) < 6, 500 + below(4_000));
    let duration = if is_answered { below(400_000) } else { 0 };
    let started = ended - duration - pdd - below(20_000);
    let (call, account) = (format!("{}.1.{index:x}", below(1_024)), format!("customer-{customer}"));
    let (caller, prefix) = (format!("+4420{:08}", below(100_000_000)), (2_000 + place * 23).to_string());
    let (called, name) = (format!("+{prefix}{:08}", below(100_000_000)), format!("Country {place} mobile"));
    let (code, cause) = if is_answered { ("200", "16") } else { [("486", "17"), ("503", "34")][below(2) as usize] };
    let mut values = vec![
        (Column::Id, format!("{call}-1")),
        (Column::CallId, call.clone()),
        (Column::Final, (code != "503").to_string()),
        (Column::Started, time(started)),
        (Column::Ringing, time(started + pdd)),
        (Column::Ended, time(ended)),
        (Column::DurationMs, duration.to_string()),
        (Column::PddMs, pdd.to_string()),
        (Column::IngressTrunk, format!("{account}-sip")),
        (Column::EgressTrunk, format!("vendor-{vendor}-sip")),
        (Column::EgressAccount, format!("vendor-{vendor}")),
        (Column::IngressCallId, format!("{:016x}{:016x}@192.0.2.{customer}", below(u64::MAX), below(u64::MAX))),
        (Column::EgressCallId, format!("{call}-{:016x}", below(u64::MAX))),
    ];
    let mut set = |columns: &[Column], value: &str| values.extend(columns.iter().map(|it| (*it, value.to_owned())));
    set(&[Column::Attempt, Column::Epoch], "1");
    set(&[Column::Node, Column::Site], ["fra", "ams", "lon"][below(3) as usize]);
    set(&[Column::IngressAccount, Column::Payer], &account);
    set(&[Column::CallerIn, Column::CallerOut], &caller);
    set(&[Column::CalledIn, Column::CalledOut, Column::CalledE164], &called);
    set(&[Column::Destination, Column::SellDestination, Column::BuyDestination], &name);
    set(&[Column::Prefix, Column::SellPrefix, Column::BuyPrefix], &prefix);
    set(&[Column::SipCode], code);
    set(&[Column::Q850], cause);
    set(&[Column::EndedBy], ["caller", "callee"][below(2) as usize]);
    set(&[Column::Direction], "outbound");
    set(&[Column::IngressUser], if customer == 3 { "alice" } else { "" });
    if is_answered {
        let (seconds, sell, buy) = (duration.div_ceil(1_000), 20_000 + place * 700, 9_000 + place * 500 + vendor * 100);
        let amount = |millionths: u64| Amount(millionths.cast_signed()).to_string();
        set(&[Column::Answered], &time(ended - duration));
        set(&[Column::BilledSeconds, Column::BuyBilledSeconds], &seconds.to_string());
        set(&[Column::SellRate], &amount(sell));
        set(&[Column::BuyRate], &amount(buy));
        set(&[Column::SellAmount], &amount(sell * seconds / 60));
        set(&[Column::BuyAmount], &amount(buy * seconds / 60));
        set(&[Column::Profit], &amount(sell * seconds / 60 - buy * seconds / 60));
        set(&[Column::Currency, Column::BuyCurrency], "EUR");
        set(&[Column::SellIncrements, Column::BuyIncrements], "1/1");
        set(&[Column::Reason], "bye");
        set(&[Column::Codec], "PCMA");
        set(&[Column::Mos], &format!("4.{:02}", below(41)));
        set(&[Column::JitterMs], &format!("{}.{}", below(9), below(10)));
    }
    if index % 50 == 7 {
        let charge = serde_json::json!([{
            "role": "called", "account": "shop", "number": called, "destination": "Toll-free", "billed_seconds": 60,
            "amount": "0.010000", "currency": "USD",
        }]);
        set(&[Column::OtherCharges], &charge.to_string());
    }
    let mut cells = [""; cdr::COLUMN_COUNT];
    values.iter().for_each(|(column, value)| cells[*column as usize] = value);
    Cdr::from_values(cells)
}

/// Rows spread over some hours from [`START_MS`]. They arrive out of order, and several end in the same millisecond.
fn rows(count: u64, hours: u64) -> Vec<Cdr> {
    let ended = |index: u64| {
        START_MS + (index * hours * 3_600_000 / count + primitives::splitmix::mix(index) % 600_000) / 5_000 * 5_000
    };
    (0..count).map(|index| row(index, ended(index))).collect()
}

/// The rows of all pages of a search.
fn all_pages(mut search: Search, find: impl Fn(&Search) -> Page) -> Vec<Cdr> {
    let mut all = Vec::new();
    loop {
        let page = find(&search);
        assert!(page.rows.len() <= search.limit && (page.next.is_none() || page.next != search.after));
        all.extend(page.rows);
        search.after = page.next;
        if search.after.is_none() {
            return all;
        }
    }
}

fn everything() -> Search {
    Search { order: SortOrder::Oldest, limit: 100_000, ..Search::default() }
}

fn after_hours(hours: u64) -> Wall {
    Wall(START_MS + hours * 3_600_000)
}
