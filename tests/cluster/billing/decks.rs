//! Sell decks on real nodes: exports import back unchanged, and large decks are derived in time.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use tests::process::{report, wait_until};
use tests::{Cluster, Lab};

const TABLES: &str = r#"
zone = [{ name = "eea", prefixes = ["33", "49"] }]
band = [{ name = "peak", hours = "Mon-Fri 08:00-18:00 Europe/Berlin" }]
[[deck]]
name = "list"
currency = "USD"
rate = [
  { prefix = "44", rate = "0.0100", destination = "UK" },
  { prefix = "44", rate = "0.0200", destination = "UK", from = "2090-01-01T12:30:00Z" },
  { prefix = "44", rate = "0.0050", destination = "UK", origin = "eea", band = "peak" },
  { prefix = "44", rate = "0.1", origin = "invalid", surcharge = true },
  { prefix = "1212", rate = "0.004", jurisdiction = "intrastate", first_rate = "0.01", initial = 30, next = 6 },
  { prefix = "4470", closed = true, destination = "UK Personal" },
  { prefix = "882161234567890", rate = "0.00001234", connect_fee = "0.05", destination = "Côte <d'Azur> & \"Sat\", Inc" },
]
[[deck]]
name = "acme"
currency = "USD"
base = "list"
[[deck.rate]]
prefix = "44"
rate = "0.0080"
destination = "UK"
to = "2080-01-01T00:00:00Z"
grace_seconds = 2
short_call_seconds = 6
short_call_fee = "0.01"
[[deck]]
name = "csv"
currency = "USD"
[[deck]]
name = "xlsx"
currency = "USD"
"#;

/// The rates that a deck's export lists, with amounts as numbers because a workbook does not keep trailing zeros.
fn exported(node: &tests::cluster::Member, deck: &str) -> Vec<serde_json::Value> {
    let mut rates = node.json(&["decks", "export", deck])["rates"].as_array().expect("a list").clone();
    for rate in &mut rates {
        rate["rate"] = rate["rate"].as_str().and_then(|text| text.parse::<f64>().ok()).expect("an amount").into();
    }
    // The rates of one prefix come in another order when a base deck is merged in.
    rates.sort_by_cached_key(ToString::to_string);
    rates
}

pub(crate) fn an_exported_deck_imports_back_unchanged(lab: &Lab, cluster: &Cluster<'_>) {
    let node = &cluster.members()[0];
    node.put_tables(TABLES).expect("the tables are valid");
    let original = exported(node, "acme");
    assert_eq!(original.len(), 8, "{original:#?}");
    assert!(original.iter().any(|rate| rate["grace_seconds"] == 2 && rate["short_call_fee"] == "0.01"));
    for format in ["csv", "xlsx"] {
        let file = lab.path(&format!("acme.{format}")).display().to_string();
        node.json(&["decks", "export", "acme", "--output", &file]);
        let (status, output) = node.cli(&["import", "rates", "--deck", format, &file]);
        assert_eq!(status, Some(0), "{output}");
        assert_eq!(exported(node, format), original, "{format}");
    }
}

/// A vendor's sheet. A fifth of its prefixes are its own, and every twentieth rate is in the future.
fn sheet(vendor: u64, prefixes: u64) -> String {
    let mut csv = "prefix,rate,initial,next,from\n".to_owned();
    for index in 0..prefixes {
        let prefix = 2_000_000 + index * 13;
        let prefix = if index.is_multiple_of(5) { prefix * 100 + vendor } else { prefix };
        let (rate, increment) =
            (1 + (index * 31 + vendor * 7_919) * (vendor + 3) % 9_973, [1, 60][vendor as usize % 2]);
        let from = if (index + vendor) % 20 == 1 { "2090-01-01" } else { "" };
        let _ = writeln!(csv, "{prefix},0.{rate:04},{increment},{increment},{from}");
    }
    csv
}

#[test]
#[ignore = "a measurement that takes minutes"]
fn figure_a_sell_deck_is_derived_from_twenty_vendors_of_200_000_prefixes() {
    const DERIVATION_TARGET: Duration = Duration::from_secs(30);
    let lab = Lab::alone();
    let cluster = Cluster::three_sites(&lab);
    let node = &cluster.members()[0];
    let vendors: Vec<String> = (0..20).map(|vendor| format!("v{vendor}")).collect();
    let mut tables = "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.9213\"\n".to_owned();
    for (name, currency) in
        ["sell"].into_iter().chain(vendors.iter().map(String::as_str)).zip(["EUR", "USD"].iter().cycle())
    {
        let _ = writeln!(tables, "[[deck]]\nname = \"{name}\"\ncurrency = \"{currency}\"");
    }
    node.put_tables(&tables).expect("the tables are valid");
    for (vendor, name) in (0..).zip(&vendors) {
        node.import_rates(name, &sheet(vendor, 200_000)).expect("the sheet is valid");
    }
    let began = Instant::now();
    let derived =
        node.json(&["decks", "derive", "sell", "--vendors", &vendors.join(","), "--nth", "2", "--markup", "15%"]);
    let revision = derived["revision"].as_u64().expect("a number");
    for member in cluster.members() {
        wait_until("the derived deck on every node", DERIVATION_TARGET, || member.own_revision() >= revision);
    }
    let took = began.elapsed();
    report(&format!(
        "derived {} rates from 20 vendors of 200,000 prefixes; active on 3 nodes after {took:?}",
        derived["rates"]
    ));
    assert!(derived["rates"].as_u64() > Some(900_000), "{}", derived["rates"]);
    assert!(took < DERIVATION_TARGET, "{took:?}");
}
