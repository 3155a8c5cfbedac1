//! `docs/partners/selling.md`, from the first price list to the first profit: its files are written, its commands typed, and what it promises is
//! seen.

use std::path::Path;

use super::{BEGIN, CTRL_C, FIRST_TERMINAL, typed};
use tests::{Lab, Tool};

/// A block of a page other than prose.
enum Part {
    /// A file with its name.
    File(String, String),
    Commands(String),
    /// The expected output.
    Seen(String),
}

/// Commands, or the file that the paragraph above names last.
fn block(paragraph: &str, text: &str) -> Part {
    let text = format!("{}\n", text.trim_end());
    if text.starts_with("tandem ") || text.starts_with("sleep ") {
        return Part::Commands(text);
    }
    let names = paragraph.split('`').skip(1).step_by(2);
    let name = names.filter(|name| name.ends_with(".toml") || name.ends_with(".csv")).last();
    Part::File(name.unwrap_or_else(|| panic!("no name stands above:\n{text}")).to_owned(), text)
}

/// Blocks are parted by text; an empty line parts nothing but paragraphs.
fn parts(page: &str) -> Vec<Part> {
    let mut parts = Vec::new();
    for (at, text) in page.split("```").enumerate() {
        if at % 2 == 1 {
            parts.push(Part::Seen(text.trim().to_owned()));
            continue;
        }
        let (mut paragraph, mut lines, mut is_over) = (String::new(), String::new(), true);
        for line in text.lines().chain(["end"]) {
            if let Some(line) = line.strip_prefix("    ") {
                lines += &format!("{line}\n");
            } else if line.is_empty() {
                is_over = true;
                lines += if lines.is_empty() { "" } else { "\n" };
            } else {
                if !lines.is_empty() {
                    parts.push(block(&paragraph, &std::mem::take(&mut lines)));
                }
                if std::mem::take(&mut is_over) {
                    paragraph.clear();
                }
                paragraph += line;
            }
        }
    }
    parts
}

#[test]
fn minutes_are_sold_as_the_page_says() {
    if !tests::has(Tool::World) {
        return;
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let text = std::fs::read_to_string(root.join("docs/partners/selling.md")).expect("the page is there");
    let (mut script, mut wanted) =
        (format!("{BEGIN}{FIRST_TERMINAL}mkdir /tmp/selling; cd /tmp/selling\n"), Vec::new());
    for part in parts(&text) {
        match part {
            Part::File(name, text) => script += &format!("cat >{name} <<'END'\n{text}END\n"),
            Part::Commands(text) => script += &text,
            Part::Seen(lines) => wanted.extend(lines.lines().map(str::to_owned)),
        }
    }
    let columns = text.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | `"));
    let columns =
        columns.filter(|(column, _)| column.ends_with("seconds") || column.ends_with("amount") || *column == "profit");
    wanted.extend(
        columns.map(|(column, rest)| format!("\"{column}\":\"{}\"", rest.split('`').next().unwrap_or_default())),
    );
    assert!(wanted.len() > 10, "{wanted:#?}");

    let said = typed(&Lab::beside(), &(script + CTRL_C));
    assert!(!said.contains("FAILED"), "{said}");
    let missing: Vec<&String> = wanted.iter().filter(|line| !said.contains(*line)).collect();
    assert!(missing.is_empty(), "the page promises {missing:#?}, and what was seen is:\n{said}");
}
