//! The made-up provider that fills the demo's console: its customers, prices and live traffic.

mod past_cdrs;

pub(super) use past_cdrs::write as write_past_calls;

use super::network::DemoLoopbackNetwork;
use super::partners::{DemoLoadRun, DemoTrafficFlow};
use cli::Client;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

const DEMO_BUSINESS_TABLES_TOML: &str = include_str!("business.toml");

/// A destination with its prices.
struct DemoDestination {
    name: &'static str,
    prefix: &'static str,
    /// Its numbers without their last four digits.
    numbers: &'static str,
    /// The carrier that the plan tries first, and the prefix of that route.
    route: (&'static str, &'static str),
    /// That carrier's price per minute, in millionths of a euro. The others charge a tenth more.
    cost: u64,
    /// The retail price.
    price: u64,
    /// Its share of past calls.
    weight: u64,
}

#[rustfmt::skip]
const DEMO_DESTINATIONS: [DemoDestination; 9] = [
    DemoDestination { name: "United Kingdom mobile", prefix: "447", numbers: "+44770090", route: ("alpha", "44"), cost: 21_000, price: 39_000, weight: 26 },
    DemoDestination { name: "United Kingdom", prefix: "44", numbers: "+44207946", route: ("alpha", "44"), cost: 4_500, price: 12_000, weight: 16 },
    DemoDestination { name: "Germany mobile", prefix: "4915", numbers: "+49151000", route: ("beta", "49"), cost: 32_000, price: 58_000, weight: 14 },
    DemoDestination { name: "Germany", prefix: "49", numbers: "+49302312", route: ("beta", "49"), cost: 5_500, price: 14_000, weight: 8 },
    DemoDestination { name: "France", prefix: "33", numbers: "+3319900", route: ("beta", "33"), cost: 8_000, price: 19_000, weight: 7 },
    DemoDestination { name: "United States", prefix: "1", numbers: "+1202555", route: ("gamma", ""), cost: 4_000, price: 11_000, weight: 14 },
    DemoDestination { name: "Nigeria mobile", prefix: "23480", numbers: "+234800000", route: ("gamma", ""), cost: 98_000, price: 145_000, weight: 21 },
    // Sold below cost, for the profit report to find.
    DemoDestination { name: "Pakistan mobile", prefix: "923", numbers: "+92300000", route: ("gamma", ""), cost: 61_000, price: 55_000, weight: 5 },
    DemoDestination { name: "International networks", prefix: "882", numbers: "+8821600", route: ("delta", "882"), cost: 900_000, price: 1_400_000, weight: 0 },
];

impl DemoDestination {
    /// The price per minute in a deck.
    fn rate(&self, deck: &str) -> u64 {
        match deck {
            "retail" => self.price,
            "wholesale" => self.price * 85 / 100,
            _ if deck == self.route.0 => self.cost,
            _ => self.cost * 11 / 10,
        }
    }
}

/// Formats millionths as a decimal.
fn decimal(millionths: u64) -> String {
    format!("{}.{:06}", millionths / 1_000_000, millionths % 1_000_000)
}

fn decks() -> String {
    let mut text = String::new();
    for deck in ["retail", "wholesale", "alpha", "beta", "gamma", "delta"] {
        let _ = writeln!(text, "[[deck]]\nname = \"{deck}\"\ncurrency = \"EUR\"");
        for destination in &DEMO_DESTINATIONS {
            let (DemoDestination { prefix, name, .. }, rate) = (destination, decimal(destination.rate(deck)));
            let rate = rate.trim_end_matches('0');
            let _ = writeln!(text, "[[deck.rate]]\nprefix = \"{prefix}\"\nrate = \"{rate}\"\ndestination = \"{name}\"");
        }
    }
    text
}

/// Adds the customers, carriers and prices, and makes a few changes for the history to show.
///
/// # Errors
/// The node is unreachable or rejects a change.
pub(super) fn configure(client: &Client, network: DemoLoopbackNetwork) -> anyhow::Result<()> {
    let file = json!({ "name": "business.toml", "text": network.text(DEMO_BUSINESS_TABLES_TOML) + &decks() });
    client.send(
        "PUT",
        "tables",
        &json!({ "files": [file], "who": "demo", "comment": "Customers, carriers and prices" }),
    )?;
    let changes: [(&str, &str, Value); 2] = [
        ("accounts", "More+channels+for+the+new+office", json!({ "key": "acme", "row": { "channels": 250 } })),
        ("trunks", "The+contract+allows+20+CPS", json!({ "key": "gamma", "row": { "cps": 20 } })),
    ];
    for (table, comment, mut change) in changes {
        (change["action"], change["table"]) = ("patch".into(), table.into());
        client.send("POST", &format!("changes?who=demo&comment={comment}"), &json!({ "changes": [change] }))?;
    }
    let payment = json!({ "amount": "40.00", "reference": "first top-up", "who": "demo" });
    client.send("POST", "accounts/initech/payments", &payment).map(drop)
}

/// Starts the customers' calls, which continue until the result is dropped.
///
/// # Errors
/// Fails if a thread cannot be started.
pub(super) fn traffic(network: DemoLoopbackNetwork, ingresses: &[SocketAddr]) -> anyhow::Result<Vec<DemoLoadRun>> {
    let flow = |pbx, carrier, destination: usize, rate, hold_seconds, most| DemoTrafficFlow {
        caller: network.partner((pbx, 5060)),
        callee: network.partner((carrier, 5080)),
        first_number: format!("{}0000", DEMO_DESTINATIONS[destination].numbers),
        rate,
        hold: Duration::from_secs(hold_seconds),
        most,
    };
    let flows = [
        flow(1, 10, 0, 0.8, 25, 100),
        flow(3, 20, 2, 0.4, 30, 9),
        flow(4, 30, 5, 0.3, 35, 100),
        flow(5, 40, 8, 1.0, 1800, 4),
    ];
    flows.into_iter().map(|flow| DemoLoadRun::endless(flow, ingresses)).collect()
}
