//! The manual's page on selling minutes: its tables, its rate decks and its example calls.

use crate::tables_of;
use clock::Wall;
use model::import::{Deleted, List, RateOptions, Rates};
use routing::{Origin, Query, View};
use std::path::Path;

/// The indented blocks of a page, in order.
fn blocks(page: &str) -> Vec<String> {
    let mut blocks = vec![String::new()];
    for line in page.lines() {
        match line.strip_prefix("    ") {
            Some(line) => {
                let block = blocks.last_mut().expect("one");
                block.push_str(line);
                block.push('\n');
            }
            // An empty line within a document parts nothing.
            None if line.is_empty() && blocks.last().is_some_and(|block| block.starts_with("[[")) => {}
            None => blocks.push(String::new()),
        }
    }
    blocks
}

#[test]
fn the_page_on_selling_minutes_says_what_happens() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/partners/selling.md");
    let page = std::fs::read_to_string(path).expect("the page is there");
    let blocks = blocks(&page);
    let beginning = |begin: &str| blocks.iter().find(|block| block.starts_with(begin)).expect(begin);
    let document: String = beginning("[[account]]")
        .lines()
        .filter(|line| !line.starts_with("tandem "))
        .map(|line| format!("{line}\n"))
        .collect();
    let mut tables = tables_of(&document);
    for (deck, begin) in
        [("acme-sell", "Destination,Code"), ("alpha-buy", "Destination;Dial Code"), ("beta-buy", "prefix,rate")]
    {
        let options = RateOptions {
            deck: deck.into(),
            from: None,
            replace: false,
            dates: None,
            decimal: None,
            deleted: Deleted::Closed,
            now: Wall(0),
        };
        let mut reader = Rates::new(Path::new(deck), options);
        reader.feed(beginning(begin).as_bytes());
        let change = reader.finish().expect("it reads").change(&tables).expect("it fits");
        tables.apply(&change).expect("it applies");
    }
    let view = View::build(&tables, 1);
    let origin = Origin::Trunk(view.trunk("acme-pbx").expect("the customer"));
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `+"));
    let rows: Vec<Vec<&str>> =
        rows.map(|row| row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect()).collect();
    assert_eq!(rows.len(), 4);
    for row in rows {
        let called = format!("+{}", row[0]);
        let query = Query { origin, called: &called, caller: "", at: Wall(0), seed: 1, explain: false, quality: None };
        let (planned, candidates) = view.explain(&query);
        let said = match planned {
            Ok(_) => {
                let first = candidates.into_iter().find(|candidate| candidate.kept).expect("one is tried");
                let (cost, profit) = (first.cost.unwrap_or_default(), first.profit.unwrap_or_default());
                [first.what.replace("trunk ", ""), cost, profit]
            }
            Err(refusal) => [refusal.sip_code().to_string(), String::new(), String::new()],
        };
        assert_eq!(said, row[1..4], "{called}");
    }
}
