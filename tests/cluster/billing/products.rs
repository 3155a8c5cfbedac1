//! The guide to products, typed on a real node.

use std::time::Duration;

use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Lab, Node, Page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn product_is_charged_and_its_price_change_is_previewed_as_documented() {
    let (lab, page) = (Lab::shared(), Page::read("billing/products.md"));
    let node = Node::start(&lab, &Tables::default().with(&page.listings("toml").concat()));
    let run = |command: &String| {
        let (status, output) = node.cli(&command.split_whitespace().skip(1).collect::<Vec<_>>());
        assert_eq!(status, Some(0), "{command}: {output}");
        output
    };
    wait_until("the fees are charged", WAIT_TIMEOUT, || {
        node.json(&["accounts"])["accounts"][0]["monthly_fees"] == "300.00"
    });
    let listings: String = page.commands("").iter().map(run).collect();
    assert!(listings.contains("channels: 15 per channel and month"), "{listings}");

    let preview: String = page.commands("Change a price").iter().map(run).collect();
    assert!(preview.contains("account acme: monthly fees change from 300.00 to 320.00 EUR on 2036-03-01"), "{preview}");
    let account = &node.json(&["accounts"])["accounts"][0];
    assert_eq!(
        account["undue_fees"].as_str(),
        account["balance"].as_str().and_then(|balance| balance.strip_prefix('-'))
    );
}
