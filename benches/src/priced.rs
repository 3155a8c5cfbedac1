//! Measures the cost of rating, least-cost routing and prepaid credit control: a node that does all three, compared
//! with one whose calls are not rated.

use anyhow::Result;
use std::fmt::Write as _;
use std::net::SocketAddr;

use crate::Options;
use crate::beside;
use crate::figure::{Figure, Limit, Spread};
use crate::node::Node;
use crate::signalling::{Switch, WARM};

/// A call with prices and credit may cost so many times what it costs without.
const LIMIT: f64 = 1.1;
/// Calls per second through each node.
const RATE: f64 = 1000.0;
/// Seconds of calls that make one sample.
const SAMPLE: u64 = 16;
/// The nodes.
const NODES: [&str; 2] = ["priced", "without prices"];
/// Codes of each price list: 44000, 44001 and so on.
const CODES: u32 = 1_000;

/// Two nodes on one core, called at the same time ([`beside`]), in one order and in the other.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("priced: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let mut samples = [const { Vec::new() }; NODES.len()];
    for turned in [false, true] {
        let folder = tempfile::tempdir()?;
        let mut switches = Vec::new();
        for (place, number) in (0..NODES.len()).zip(0..) {
            let which = if turned { NODES.len() - 1 - place } else { place };
            let node = Node::beside(binary.clone(), folder.path(), options.core, number + 1)?;
            let process = node.start()?;
            node.apply(&tables(beside::ends_of(number.into()), which == 0))?;
            switches.push(Switch { name: NODES[which], process, address: node.sip() });
        }
        beside::costs(&switches, RATE, WARM)?;
        for _ in 0..options.repeat.max(1) {
            let (mut costs, clean) = beside::costs(&switches, RATE, SAMPLE)?;
            if turned {
                costs.reverse();
            }
            eprintln!(
                "  at {RATE:.0}/s each: {:.1} µs a call, without prices {:.1}, clean: {clean}",
                costs[0], costs[1]
            );
            samples.iter_mut().zip(costs).for_each(|(samples, cost)| samples.push(cost));
        }
    }
    Ok(vec![Figure {
        name: format!("CPU a call with prices and credit (2 × {RATE:.0}/s)"),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name: NODES[1],
        pairs: Spread::of_pairs(&samples[0], &samples[1]),
        limit: Limit::Ratio(LIMIT),
    }])
}

/// A customer and two carriers. With prices the customer pays in advance, and its calls go to the cheaper of them.
fn tables((caller, callee): (SocketAddr, SocketAddr), is_priced: bool) -> String {
    let (credit, order) = match is_priced {
        true => ("billing = \"prepaid\"\nbalance = \"1000000\"\nsell_deck = \"sell\"", "cost"),
        false => ("billing = \"postpaid\"", "priority"),
    };
    let mut text = format!(
        "[[account]]\nname = \"customer\"\ncurrency = \"EUR\"\n{credit}\n[[trunk]]\nname = \"in\"\naccount = \"customer\"\n\
         media = \"bypass\"\ningress = {{ from = [\"{}/32\"], plan = \"all\", caller_policy = \"pass\" }}\n\
         [[plan]]\nname = \"all\"\norder = \"{order}\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [\"alpha\", \"beta\"]\n",
        caller.ip()
    );
    for name in ["alpha", "beta"] {
        let deck = if is_priced { format!(", buy_deck = \"{name}\"") } else { String::new() };
        let _ = write!(
            text,
            "[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"{name}\"\naccount = \"{name}\"\n\
             media = \"bypass\"\negress = {{ gateways = [{{ address = \"{callee}\" }}], timeout_seconds = 4{deck} }}\n"
        );
    }
    let lists = [("sell", 300), ("alpha", 200), ("beta", 100)];
    for (name, rate) in lists.into_iter().filter(|_| is_priced) {
        let price = |code: u32| format!("{{ prefix = \"{}\", rate = \"0.{:04}\" }},", 44_000 + code, rate + code % 7);
        let prices: String = (0..CODES).map(price).collect();
        let _ = write!(text, "[[deck]]\nname = \"{name}\"\ncurrency = \"EUR\"\nrate = [{prices}]\n");
    }
    text
}
