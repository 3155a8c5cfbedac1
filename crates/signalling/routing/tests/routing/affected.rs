//! The customers that a change affects.

use primitives::clock::Wall;
use routing::plan::{PricingAdviceScope, SameDeckAndPlanCustomers};
use routing::{IndexRebuildScope, View};
use schema::{ApplyScope, Document, Row, Tables};

const TABLES: &str = r#"
account = [
  { name = "a", currency = "EUR", sell_deck = "sell", plan = "p", channels = 1 },
  { name = "b", currency = "EUR", plan = "p", sell_deck = "sell" },
  { name = "c", currency = "EUR", sell_deck = "own" },
]
user = [
  { name = "a1", account = "a", password = "x" },
  { name = "a2", account = "a", password = "y" },
  { name = "b1", account = "b", password = "x" },
]
trunk = [
  { name = "pbx", account = "c", ingress = { from = ["192.0.2.1"], plan = "q" } },
  { name = "one", egress = { gateways = ["192.0.2.8"], buy_deck = "buy" } },
  { name = "two", egress = { gateways = ["192.0.2.9"] } },
]
plan = [
  { name = "p", route = [{ prefix = "", trunks = ["one"] }] },
  { name = "q", route = [{ prefix = "", trunks = ["two"] }] },
]
deck = [
  { name = "sell", currency = "EUR", rate = [{ prefix = "44", rate = "0.02" }] },
  { name = "own", currency = "EUR" },
  { name = "buy", currency = "USD" },
]
"#;

/// The warnings for a document that `view` includes.
pub(crate) fn advice(view: &View, document: &Document, now: Wall) -> Vec<String> {
    let affected = PricingAdviceScope::by_document(view, document).unwrap_or_default();
    routing::plan::advice(view, &affected, now).into_iter().map(|warning| warning.text).collect()
}

fn groups(affected: &PricingAdviceScope) -> String {
    let describe = |buyers: &SameDeckAndPlanCustomers| format!("{} by {}/{}", buyers.who(), buyers.plan, buyers.deck);
    affected.buyers.iter().map(describe).collect::<Vec<_>>().join("; ")
}

/// Declares `text`, and returns the new view and the affected customers.
fn declare(before: &View, text: &str) -> (View, String) {
    let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
    let mut tables: Tables = before.tables().clone();
    let change = tables.plan_change(&document, ApplyScope::Declare).expect("it is valid");
    tables.apply_unchecked(&change);
    let after = View::rebuild(before, &tables, &IndexRebuildScope::by(&change), 1);
    let all = |view: &View| PricingAdviceScope::by_document(view, &document).as_ref().map(groups);
    assert_eq!(all(&after), all(&View::build(&tables, 1)), "the index is updated as if it were built");
    let keys: Vec<_> = change.put.iter().map(Row::key).chain(change.delete).collect();
    let affected = groups(&PricingAdviceScope::by_rows(before, &after, &keys, Wall(0)));
    (after, affected)
}

#[test]
fn change_affects_only_the_customers_whose_terms_it_changes() {
    let (view, all) = declare(&View::default(), TABLES);
    assert_eq!(all, "accounts a, b by p/sell; account c by q/own");
    for (old, new, expected) in [
        ("channels = 1", "channels = 2", ""),
        ("192.0.2.8", "192.0.2.7", ""),
        ("0.02", "0.03", ""),
        (r#"account = "b""#, r#"account = "a""#, ""),
        (r#""y""#, r#""y", plan = "q""#, "account a by q/sell"),
        (r#""sell" }"#, r#""own" }"#, "account b by p/own"),
        (r#"plan = "q""#, r#"plan = "p", sell_deck = "sell""#, "account c by p/sell"),
        (r#"["two"]"#, r#"["two", "one"]"#, "account c by q/own"),
        (r#"9"]"#, r#"9"], buy_deck = "buy""#, "account c by q/own"),
        ("USD", "GBP", "accounts a, b by p/sell"),
        ("44", "49", "accounts a, b by p/sell"),
    ] {
        assert_eq!(declare(&view, &TABLES.replace(old, new)).1, expected, "{new}");
    }
}
