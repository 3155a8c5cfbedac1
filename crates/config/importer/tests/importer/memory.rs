//! Every importer stops at the memory budget of its job, and names a number of rows that fits.

use crate::tables_of;
use importer::{
    DeletedPrefixPolicy, DidImportOptions, Dno, ImportList, Numbers, Ported, RateOptions, Rates, TableRows,
    UserImportOptions, Users, Zones, date,
};
use memory_budget::{MeteredSystem, Pool};
use schema::resource::RiskyEditOptIns;
use schema::{ApplyScope, Kind, Tables};
use std::fmt::Write as _;
use std::path::Path;

#[global_allocator]
static ALLOCATOR: MeteredSystem = MeteredSystem;

const VENDORS: usize = 20;
const UPLOAD_CHUNK_BYTES: usize = 8 << 10;

fn tables() -> Tables {
    let mut text = "[[plan]]\nname = 'p'\n[[deck]]\nname = 'd'\ncurrency = 'EUR'\n".to_owned();
    text += "[[account]]\nname = 'acme'\ncurrency = 'EUR'\n";
    for vendor in 0..VENDORS {
        let _ = writeln!(text, "[[trunk]]\nname = 'vendor-{vendor}'\negress = {{ gateways = ['192.0.2.{vendor}'] }}");
    }
    tables_of(&text)
}

/// A route to all vendors, in an order that few other routes have.
fn route(number: usize) -> String {
    let mut vendors: Vec<usize> = (0..VENDORS).collect();
    vendors.swap(0, number % VENDORS);
    vendors.swap(1, number / VENDORS % VENDORS);
    vendors.swap(2, number / VENDORS / VENDORS % VENDORS);
    let names: Vec<String> = vendors.iter().map(|vendor| format!("vendor-{vendor}")).collect();
    format!("p,{},{}", 2_000_000 + number, names.join(" "))
}

fn file(header: &str, row: fn(usize) -> String, rows: usize) -> String {
    let lines: Vec<String> = (0..rows).map(row).collect();
    format!("{header}\n{}\n", lines.join("\n"))
}

/// Does with a list what a node does before the commit.
fn preview(list: &impl ImportList, tables: &Tables) {
    list.fits(tables).expect("valid rows");
    let mut after = tables.clone();
    list.put_into(&mut after);
    tables.steps(&after, drop);
}

macro_rules! import_with {
    ($reader:expr) => {
        |text, tables| {
            let mut reader = $reader;
            text.as_bytes().chunks(UPLOAD_CHUNK_BYTES).for_each(|chunk| reader.feed(chunk));
            preview(&reader.finish().expect("a valid file"), tables);
        }
    };
}

fn import_table(kind: Kind, text: &str, tables: &Tables) {
    let mut reader = TableRows::new(Path::new("f.csv"), kind).expect("it has an import");
    text.as_bytes().chunks(UPLOAD_CHUNK_BYTES).for_each(|chunk| reader.feed(chunk));
    let rows = reader.finish().expect("a valid file");
    preview(&rows.resolve(tables, RiskyEditOptIns::default()).expect("valid rows"), tables);
}

fn rate_options() -> RateOptions {
    RateOptions {
        deck: "d".into(),
        from: None,
        replace: false,
        dates: None,
        decimal: None,
        deleted: DeletedPrefixPolicy::Closed,
        now: date("2027-01-01").expect("a date"),
    }
}

/// `rows` rows must not fit into 1 MB, and the number that the refusal names must.
fn assert_stops(header: &str, row: fn(usize) -> String, rows: usize, import: fn(&str, &Tables)) {
    const LIMIT_BYTES: u64 = 1 << 20;
    let pool = Box::leak(Box::new(Pool::new()));
    let tables = tables();
    // The importer's static tables are built on first use, and are no part of a file's cost.
    import(&file(header, row, 1), &tables);
    let text = file(header, row, rows);
    let exceeded = Pool::run(pool, LIMIT_BYTES, || import(&text, &tables)).expect_err(header);
    let fitting = usize::try_from(exceeded.fitting_rows.expect(header)).expect("few");
    let text = file(header, row, fitting);
    assert_eq!(Pool::run(pool, LIMIT_BYTES, || import(&text, &tables)), Ok(()), "{fitting} rows of {header}");
}

#[test]
fn lists_of_numbers_stop_at_the_budget() {
    let ported = |at| format!("+4420{},+4499", 70_000_000 + at);
    assert_stops("number,lrn", ported, 40_000, import_with!(Ported::new(Path::new("f.csv"), false, None)));
    let number = |at| format!("+4420{}", 70_000_000 + at);
    assert_stops("number", number, 100_000, import_with!(Dno::new(Path::new("f.csv"), false, None)));
    let did = |at| format!("+4420{},plan:p", 70_000_000 + at);
    assert_stops("number,to", did, 10_000, import_with!(Numbers::new(Path::new("f.csv"), DidImportOptions::default())));
}

#[test]
fn rates_zones_and_users_stop_at_the_budget() {
    let rate = |at| format!("4420{},0.01,60/60", 100_000 + at);
    assert_stops("prefix,rate,increment", rate, 40_000, import_with!(Rates::new(Path::new("f.csv"), rate_options())));
    let zone = |at| format!("zone-{at},4420{}", 100_000 + at);
    assert_stops("zone,prefix", zone, 20_000, import_with!(Zones::new(Path::new("f.csv"), None)));
    let user = |at| format!("user-{at},a-long-password-{at},acme");
    let users: fn(&str, &Tables) = import_with!(Users::new(Path::new("f.csv"), UserImportOptions::default()));
    assert_stops("name,password,account", user, 10_000, users);
}

#[test]
fn rows_of_tables_stop_at_the_budget() {
    assert_stops("plan,prefix,trunk", route, 3_000, |text, tables| import_table(Kind::Route, text, tables));
    let account = |at| format!("account-{at},EUR");
    assert_stops("name,currency", account, 3_000, |text, tables| import_table(Kind::Account, text, tables));
    let trunk = |at| format!("trunk-{at},192.0.2.1");
    assert_stops("name,gateway", trunk, 3_000, |text, tables| import_table(Kind::Trunk, text, tables));
}

#[test]
fn one_line_with_a_range_stops_at_the_budget() {
    static POOL: Pool = Pool::new();
    let text = format!("plan,prefix,trunk\n{}\n", route(0).replace("2000000", "2000000-2008998"));
    let tables = tables();
    assert!(POOL.run(1 << 20, || import_table(Kind::Route, &text, &tables)).is_err());
}

#[test]
fn a_toml_row_that_the_parser_cannot_hold_is_not_parsed() {
    static POOL: Pool = Pool::new();
    let routes: Vec<String> = (0..5_000).map(|at| format!("{{ prefix = '{at}', trunks = ['vendor-1'] }}")).collect();
    let text = format!("[[plan]]\nname = 'p'\nroute = [{}]\n", routes.join(", "));
    let tables = tables();
    let apply = || tables.plan_change(&crate::read(&text).expect("valid TOML"), ApplyScope::Merge).is_ok();
    assert!(POOL.run(1 << 20, apply).is_err_and(|exceeded| exceeded.fitting_rows.is_none()));
}

#[test]
fn a_route_of_twenty_vendors_takes_less_than_3_kb() {
    static POOL: Pool = Pool::new();
    const ROUTES: usize = 1_000;
    let tables = tables();
    import_table(Kind::Route, &file("plan,prefix,trunk", route, 1), &tables);
    let text = file("plan,prefix,trunk", route, ROUTES);
    assert_eq!(POOL.run(ROUTES as u64 * 3_000, || import_table(Kind::Route, &text, &tables)), Ok(()));
}
