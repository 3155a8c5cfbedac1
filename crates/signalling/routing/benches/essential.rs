//! The time that the check of essential calls adds to a change, with 1,000 customers and a million DIDs.
#![allow(clippy::print_stdout, reason = "a benchmark reports on its standard output")]

use primitives::clock::Wall;
use routing::plan::essential::{EssentialCallChangedRows, RoutingOnly, defective_calls, new_defects};
use routing::{IndexRebuildScope, View};
use schema::{ApplyScope, Destination, Document, Number, NumberStatus, Row, Tables};
use std::time::{Duration, Instant};

const CUSTOMERS: usize = 1_000;
const DIDS: usize = 1_000_000;
const TARGET_DURATION: Duration = Duration::from_millis(50);
const NOW: Wall = Wall(1_795_258_800_000);
const PROVIDER: &str = "plan = [{ name = 'out', route = [{ prefix = '', trunks = ['carrier'] }] }]
screen = [{ name = 's', emergency = [{ number = '112', trunks = ['carrier'] }, { number = '110', trunks = ['carrier'] }] }]
[[trunk]]\nname = 'carrier'\negress = { gateways = ['192.0.2.1'] }\n";

fn customer(at: usize, of_account: &str, of_trunk: &str) -> String {
    let address = format!("10.0.{}.{}", at / 250, 1 + at % 250);
    format!(
        "[[account]]\nname = 'c{at}'\ncurrency = 'EUR'\nplan = 'out'\nnumbering = {{ country = 'DE' }}\n{of_account}\n\
         [[trunk]]\nname = 'c{at}'\naccount = 'c{at}'\n{of_trunk}\ningress = {{ from = '{address}', plan = 'out' }}\n\
         egress = {{ gateways = ['{address}'] }}\n\
         [[group]]\nname = 'c{at}'\naccount = 'c{at}'\nmembers = ['trunk:c{at}', 'number:+491713920005']\n"
    )
}

fn change(tables: &Tables, text: String) -> schema::Change {
    tables.plan_change(&Document::parse(&[("t.toml".into(), text)]).expect("TOML"), ApplyScope::Merge).expect("valid")
}

fn main() {
    let mut tables = Tables::default();
    let customers = String::from_iter((0..CUSTOMERS).map(|at| customer(at, "", "")));
    tables.apply_unchecked(&change(&tables, PROVIDER.to_owned() + &customers));
    let abroad = Destination::Number("+447700900123".parse().expect("a number"));
    for at in 0..DIDS {
        let name = schema::Name::from(format!("c{}", at * CUSTOMERS / DIDS));
        let bare = Number::bare(format!("+49302{at:07}").parse().expect("a number"), NumberStatus::Active);
        let to = if at % 10 == 0 { abroad.clone() } else { Destination::Trunk(name.clone()) };
        tables.put(Row::Number(Number { account: Some(name), to, ..bare }.into()));
    }
    let before = View::build(&tables, 1);
    for (of_account, of_trunk) in [("countries = ['DE']", ""), ("", "disabled = true")] {
        let (change, mut after) = (change(&tables, customer(7, of_account, of_trunk)), tables.clone());
        after.apply_unchecked(&change);
        let (began, mut changed) = (Instant::now(), EssentialCallChangedRows::default());
        change.put.iter().for_each(|row| changed.add(&row.key(), false));
        let after = View::rebuild(&before, &after, &IndexRebuildScope::by(&change), 2);
        let (broken, took) = (new_defects([&before, &after], &changed, &RoutingOnly, NOW).len(), began.elapsed());
        println!("{of_account}{of_trunk}: {broken} calls break, found in {took:.1?} (target {TARGET_DURATION:?})");
        assert!(broken > 0 && took <= TARGET_DURATION);
    }
    let began = Instant::now();
    assert_eq!(defective_calls(&before, &RoutingOnly, NOW), []);
    println!("all essential calls: {:.1?}", began.elapsed());
}
