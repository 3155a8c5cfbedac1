//! Measures the size and speed of a database with a month of CDRs. `docs/internals/history.md` has the commands.

use super::{START_MS, after_hours, all_pages, everything, row};
use crate::database::Database;
use crate::day::day_of;
use cdr::{Cdr, Column, Dimension, Filter, Period, Search, TotalsQuery};
use std::sync::mpsc;
use std::time::{Duration, Instant};

const HOURS: u64 = 30 * 24;
/// The rows per write, as in a node.
const BATCH_ROWS: u64 = 2_000;

#[test]
#[ignore = "a measurement"]
fn figure_one_million_rows() {
    measure(1_000_000);
}

#[test]
#[ignore = "a measurement"]
fn figure_ten_million_rows() {
    measure(10_000_000);
}

fn timed<T>(what: &str, work: impl FnOnce() -> Vec<T>) -> Duration {
    let start = Instant::now();
    let (count, time) = (work().len(), start.elapsed());
    println!("{what}: {count} results in {time:.1?}");
    assert!(count > 0, "{what}");
    time
}

fn generate(index: u64, count: u64) -> Cdr {
    row(index, START_MS + index * HOURS * 3_600_000 / count)
}

/// Writes the rows while another thread closes each day that is over, as in a node.
fn fill(database: &Database, count: u64) {
    let ((generated, batches), (ended, past_days)) = (mpsc::sync_channel::<Vec<Cdr>>(1), mpsc::channel());
    std::thread::scope(|scope| {
        let batch = move |number: u64| (0..BATCH_ROWS).map(|it| generate(number * BATCH_ROWS + it, count)).collect();
        scope.spawn(move || (0..count / BATCH_ROWS).for_each(|number| generated.send(batch(number)).unwrap()));
        scope.spawn(move || past_days.iter().for_each(|day| database.close(day, database.days()[&day]).unwrap()));
        let mut today = day_of(after_hours(0));
        for rows in batches {
            database.append(&rows).unwrap();
            if day_of(rows[0].ended()) > today {
                ended.send(today).unwrap();
                today += 1;
            }
        }
        drop(ended);
    });
    database.flush().unwrap();
}

fn print_peak_memory(when: &str) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    println!("peak memory {when}: {}", peak.trim());
}

fn measure(count: u64) {
    let (folder, start) = (tempfile::tempdir().unwrap(), Instant::now());
    let database = Database::open(folder.path()).unwrap();
    fill(&database, count);
    let bytes = database.bytes() / count;
    println!("{count} rows in {:.1?}: {bytes} bytes per row", start.elapsed());
    print_peak_memory("while writing");
    drop(database);

    let database = Database::open(folder.path()).unwrap();
    let find = |filter| all_pages(Search { filter, limit: 1_000, ..everything() }, |it| database.search(it).unwrap());
    let number = Some(generate(count / 3, count).get(Column::CalledIn).to_owned());
    let by_number = timed("a number", || find(Filter { number, ..Filter::default() }));
    let (account, since, until) = (Some("customer-0".to_owned()), Some(after_hours(239)), Some(after_hours(263)));
    let day = timed("the largest account's day", || find(Filter { account, since, until, ..Filter::default() }));
    let totals = |what, by: &[Dimension], only: &[(Dimension, String)], period| {
        let (by, only, timezone) = (by.to_vec(), only.to_vec(), Some("Europe/Berlin".to_owned()));
        let query = TotalsQuery { since: after_hours(23), until: after_hours(HOURS - 2), by, only, period, timezone };
        timed(what, || database.totals(&query).unwrap().groups)
    };
    let month = totals("a month by destination", &[Dimension::Destination, Dimension::Currency], &[], None);
    totals("a month by account", &[Dimension::Payer, Dimension::Currency], &[], None);
    totals("a month by account and local day", &[Dimension::Payer], &[], Some(Period::Day));
    let largest = [(Dimension::Payer, "customer-0".to_owned())];
    totals("the largest account's month by destination", &[Dimension::Destination], &largest, None);
    totals("a month by vendor and destination", &[Dimension::Vendor, Dimension::Destination], &[], None);
    totals("a month by account and destination", &[Dimension::Payer, Dimension::Destination], &[], None);
    print_peak_memory("with the queries");
    assert!(by_number.as_millis() < 100 && day.as_millis() < 500 && month.as_millis() < 1_000);
    // Rollups have a fixed size per day, which weighs more at low traffic.
    assert!(bytes <= 200 || count < 10_000_000);
}
