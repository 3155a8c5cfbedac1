//! `docs/billing/selling.md`, from three vendors' sheets to the rate notice and the first profit: its commands are
//! typed as written, and the output that it shows must appear.

use super::{CTRL_C, FIRST_TERMINAL, SHELL_PRELUDE, root, typed};
use tests::{Lab, Page, Tool};

/// A line with single spaces and without its dates, which depend on the day of the test.
fn normalised(line: &str) -> String {
    let is_date = |word: &str| word.starts_with("20") && word.get(4..5) == Some("-") && word.get(7..8) == Some("-");
    line.split_whitespace().map(|word| if is_date(word) { "DATE" } else { word }).collect::<Vec<_>>().join(" ")
}

#[test]
fn minutes_are_sold_as_documented() {
    if !tests::has(Tool::World) {
        return;
    }
    let page = Page::read("billing/selling.md");
    let commands: String = page.headings().into_iter().flat_map(|heading| page.blocks(heading)).collect();
    let text = std::fs::read_to_string(root().join("docs/billing/selling.md")).expect("the page is there");
    let mut wanted: Vec<String> = text.split("```").skip(1).step_by(2).flat_map(str::lines).map(normalised).collect();
    let columns = page.table("Make the first profit").into_iter().skip(1);
    wanted.extend(columns.map(|row| format!("{}:{}", row[0], row[1]).replace('`', "\"")));
    assert!(wanted.len() > 30, "{wanted:#?}");

    let output = typed(&Lab::beside(), &format!("{SHELL_PRELUDE}{FIRST_TERMINAL}{commands}{CTRL_C}"));
    assert!(!output.contains("FAILED"), "{output}");
    let seen = output.lines().map(normalised).collect::<Vec<_>>().join("\n");
    let missing: Vec<&String> = wanted.iter().filter(|line| !seen.contains(*line)).collect();
    assert!(missing.is_empty(), "the page shows {missing:#?}, but the output is:\n{output}");
}
