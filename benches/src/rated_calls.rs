//! Measures the cost of rating, least-cost routing and prepaid credit control: a node that does all three, compared
//! with one whose calls are not rated.

use anyhow::Result;
use std::fmt::Write as _;
use std::net::SocketAddr;

use crate::figure::Figure;
use crate::{Benchmark, Options, side_by_side};

/// A call with prices and credit may cost so many times what it costs without.
const MAX_CPU_RATIO: f64 = 1.1;
/// Calls per second through each node. Both must fit on one core.
const CPS: f64 = 200.0;
/// Codes of each price list: 44000, 44001 and so on.
const PREFIXES_PER_DECK: u32 = 1_000;

/// Compares the two nodes.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("priced: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let nodes = [("priced", binary.clone()), ("without prices", binary)];
    let load = (options.rate_of(Benchmark::Priced, CPS), 2 * options.seconds);
    Ok(vec![side_by_side::compare(
        options,
        "with prices and credit",
        nodes,
        |ends, which| tables(ends, which == 0),
        load,
        MAX_CPU_RATIO,
    )?])
}

/// A customer and two carriers. With prices the customer pays in advance, and its calls go to the cheaper of them.
pub(crate) fn tables((caller, callee): (SocketAddr, SocketAddr), is_priced: bool) -> String {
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
        let prices: String = (0..PREFIXES_PER_DECK).map(price).collect();
        let _ = write!(text, "[[deck]]\nname = \"{name}\"\ncurrency = \"EUR\"\nrate = [{prices}]\n");
    }
    text
}
