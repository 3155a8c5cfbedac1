//! The manual lists the columns that the importer knows.

use importer::{DeletedPrefixPolicy, RateOptions, Rates};
use std::collections::BTreeSet;
use std::path::Path;

#[test]
fn manual_lists_every_rate_sheet_column() {
    let options = RateOptions {
        deck: "d".into(),
        from: None,
        replace: false,
        dates: None,
        decimal: None,
        deleted: DeletedPrefixPolicy::Closed,
        now: primitives::clock::Wall(0),
    };
    let mut file = Rates::new(Path::new("rates.csv"), options);
    file.feed(b"prefix,unheard_of\n");
    let refused = file.finish().expect_err("no price")[0].to_string();
    let page = include_str!("../../../../../docs/billing/records-and-rates.md");
    let section = page.split("\n## ").find(|section| section.starts_with("Rate sheets\n")).expect("the section");
    let keys = section.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once("` | ")?.0));
    let fields = refused.split_once("the fields are ").expect("the error lists the fields").1;
    assert_eq!(keys.collect::<BTreeSet<_>>(), fields.split(", ").collect());
}
