//! Measures the size and speed of a database with a month of CDRs:
//!
//! ```text
//! cargo test --release -p history figure_ -- --ignored --nocapture --test-threads 1
//! ```

use super::{START, after_hours, all_pages, everything, row};
use crate::database::Database;
use cdr::{Column, Dimension, Filter, Period, Search, TotalsQuery};
use std::time::{Duration, Instant};

const HOURS: u64 = 30 * 24;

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

fn measure(count: u64) {
    let folder = tempfile::tempdir().unwrap();
    let (database, mut writing) = (Database::open(folder.path()).unwrap(), Duration::ZERO);
    let generate = |index: u64| row(index, START + index * HOURS * 3_600_000 / count);
    for first in (0..count).step_by(1_000) {
        let (rows, start) = ((first..first + 1_000).map(generate).collect::<Vec<_>>(), Instant::now());
        database.append(&rows).unwrap();
        writing += start.elapsed();
    }
    database.days().into_iter().for_each(|(day, state)| database.close(day, state).unwrap());
    let bytes = database.bytes() / count;
    println!("{count} rows: {bytes} bytes and {:.1?} per row", writing / u32::try_from(count).unwrap());
    drop(database);

    let database = Database::open(folder.path()).unwrap();
    let find = |filter| all_pages(Search { filter, ..everything() }, |page| database.search(page).unwrap());
    let number = Some(generate(count / 3).get(Column::CalledIn).to_owned());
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
    totals(
        "an account's month by destination",
        &[Dimension::Destination],
        &[(Dimension::Payer, "customer-0".into())],
        None,
    );
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    println!("{}", status.lines().find(|line| line.starts_with("VmHWM")).unwrap());
    assert!(by_number.as_millis() < 100 && day.as_millis() < 500 && month.as_millis() < 1_000);
    // Rollups have a fixed size per day, which weighs more at low traffic.
    assert!(bytes <= 200 || count < 10_000_000);
}
