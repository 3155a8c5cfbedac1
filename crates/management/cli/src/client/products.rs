//! `tandem products`: lists products, and changes their prices.

use super::lists::{PageArguments, list};
use super::numbers::RevisionArguments;
use super::{Client, escape};
use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct ProductsArguments {
    #[command(subcommand)]
    action: Option<ProductsCommand>,
    #[command(flatten)]
    page: PageArguments,
    #[command(flatten)]
    revision: RevisionArguments,
}

#[derive(Subcommand)]
enum ProductsCommand {
    /// Change the price of a fee from a date, for all accounts that have the product.
    Price(NewPrice),
}

#[derive(Args)]
struct NewPrice {
    /// The product's name.
    product: String,
    /// The fee's name.
    fee: String,
    /// The price per unit and period, such as 16.50.
    amount: String,
    /// The first day of the price, such as 2027-03-01.
    #[arg(long, value_name = "DATE")]
    from: String,
}

/// Lists the products, or changes a price.
///
/// # Errors
/// The input is invalid, or the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: ProductsArguments) -> anyhow::Result<ExitCode> {
    let Some(ProductsCommand::Price(price)) = arguments.action else {
        let columns = [
            ("PRODUCT", "name"),
            ("BILLING", "billing"),
            ("CHANNELS", "channels"),
            ("SELL DECK", "sell_deck"),
            ("FEES", "fees"),
        ];
        return list(client, &arguments.page.path("products"), &columns, "no product", summarise);
    };
    let mut product = client.get(&format!("products/{}", escape(&price.product)))?;
    let mut fees = product["fee"].take();
    let Some(fee) = fees.as_array_mut().into_iter().flatten().find(|fee| fee["name"] == *price.fee) else {
        bail!("product {} has no fee `{}`; `tandem products` lists its fees", price.product, price.fee);
    };
    let mut changes = fee["price_changes"].as_array().cloned().unwrap_or_default();
    changes.retain(|change| change["from"] != *price.from);
    changes.push(json!({ "from": price.from, "amount": price.amount }));
    fee["price_changes"] = changes.into();
    let change = json!({ "action": "patch", "table": "products", "key": price.product, "row": { "fee": fees } });
    arguments.revision.submit(client, "changes", &json!({ "changes": [change] }))
}

#[allow(clippy::needless_pass_by_value, reason = "`list` passes each row by value")]
fn summarise(product: Value) -> Value {
    let fees: Vec<String> = product["fee"].as_array().into_iter().flatten().map(describe_fee).collect();
    let channels =
        product["channels"].as_u64().filter(|channels| *channels > 0).map_or("unlimited".into(), Value::from);
    json!({ "billing": product["billing"].as_str().unwrap_or("postpaid"), "channels": channels, "fees": fees.join("; ") })
}

/// `channels: 15 per channel and month, 16 from 2027-03-01`
fn describe_fee(fee: &Value) -> String {
    let text = |row: &Value, key: &str| row[key].as_str().unwrap_or_default().to_owned();
    let period = fee["every"].as_str().unwrap_or("month");
    let mut parts =
        vec![format!("{}: {} per {} and {period}", text(fee, "name"), text(fee, "amount"), text(fee, "per"))];
    for change in fee["price_changes"].as_array().into_iter().flatten() {
        parts.push(format!("{} from {}", text(change, "amount"), text(change, "from")));
    }
    parts.join(", ")
}
