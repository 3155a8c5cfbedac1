//! The limits in the manual must match the code. Keys, commands, paths and metrics are checked by their own crates.

use std::fs;

use crate::links::{pages, root};
use crate::source::crates;

/// The number or text that a constant, or a field of defaults, is given in a source file: `NAME: u32 = 5;` or `name:
/// 5,`.
fn given<'s>(source: &'s str, name: &str) -> Option<&'s str> {
    let starts = source.match_indices(name).filter(|(at, _)| !source[..*at].ends_with(is_of_word));
    let mut rests = starts.filter_map(|(at, _)| source[at + name.len()..].strip_prefix(':'));
    rests.find_map(|rest| {
        let end = rest.find([';', '\n']).unwrap_or(rest.len());
        let value = match rest[..end].split_once(" = ") {
            Some((_, value)) => value,
            None if rest[..end].ends_with(" =") => rest[end..].split(';').next().unwrap_or_default(),
            None => rest.split([',', '}']).next().unwrap_or_default(),
        };
        let value = value.trim();
        // Anything else is the type of the field.
        let is_value = value.starts_with(|sign: char| sign.is_ascii_digit() || matches!(sign, '"' | '('));
        (is_value || value.starts_with("Duration::from_")).then_some(value)
    })
}

fn is_of_word(sign: char) -> bool {
    sign.is_alphanumeric() || sign == '_'
}

/// A whole number, or a product or shift of two.
fn number(text: &str) -> Option<u64> {
    let plain = |text: &str| text.trim().trim_end_matches(".0").replace('_', "").parse::<u64>().ok();
    if let Some((number, bits)) = text.split_once("<<") {
        return Some(plain(number)? << plain(bits)?);
    }
    text.split('*').map(plain).product()
}

/// `200000` as people read it.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> =
        digits.as_bytes().rchunks(3).rev().filter_map(|part| std::str::from_utf8(part).ok()).collect();
    groups.join(",")
}

/// The ways in which a page may write a value.
fn ways(value: &str) -> Vec<String> {
    let units = |number: u64, units: &[(u64, &str)]| -> Vec<String> {
        let fitting = units.iter().filter(|(size, _)| number > 0 && number.is_multiple_of(*size));
        fitting.map(|(size, unit)| format!("{}{unit}", grouped(number / size))).collect()
    };
    let within = |open: &str| value.strip_prefix(open)?.split(')').next();
    if let Some(text) = within("\"") {
        return vec![text.trim_end_matches('"').to_owned()];
    }
    if let Some(seconds) = within("Duration::from_secs(").and_then(number) {
        return units(seconds * 1000, &[(1, " ms"), (1000, " s"), (60_000, " min"), (3_600_000, " h")]);
    }
    if let Some(ms) = within("Duration::from_millis(").and_then(number) {
        return units(ms, &[(1, " ms"), (1000, " s")]);
    }
    let first = value.trim_start_matches('(').split([',', ')']).next().unwrap_or_default();
    let sizes = [(1, ""), (1 << 10, " KB"), (1 << 20, " MB"), (1 << 30, " GB")];
    number(first).map_or_else(Vec::new, |number| units(number, &sizes))
}

/// Whether a line has this value, and not as a part of a longer number.
fn has_value(line: &str, value: &str) -> bool {
    line.match_indices(value).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + value.len()..].chars().next();
        !before.is_some_and(|sign| sign.is_ascii_digit() || sign == ',')
            && !after.is_some_and(|sign| sign.is_ascii_digit())
    })
}

/// The mismatch, if any, in a line that names its sources: `<!-- runtime/switch/src/node.rs MAX_LIVE_CALLS -->`.
fn outdated(line: &str) -> Vec<String> {
    let mut parts = line.split("<!-- ");
    let output = parts.next().unwrap_or_default();
    parts.filter_map(|source| differs(output, source)).collect()
}

fn differs(output: &str, source: &str) -> Option<String> {
    let (path, name) = source.split_once(" -->")?.0.split_once(' ')?;
    let Ok(text) = fs::read_to_string(crates().join(path)) else { return Some(format!("there is no crates/{path}")) };
    let Some(value) = given(&text, name) else { return Some(format!("crates/{path} has no {name}")) };
    let ways = ways(value);
    (!ways.iter().any(|way| has_value(output, way))).then(|| format!("{name} of crates/{path} is {value}"))
}

#[test]
fn pages_state_the_limits_of_the_code() {
    let mut wrong = Vec::new();
    let mut seen = 0;
    for page in pages(&root().join("docs")) {
        let text = fs::read_to_string(&page).expect("a page is UTF-8");
        for (at, line) in text.lines().enumerate().filter(|(_, line)| line.contains(".rs ") && line.contains("<!-- ")) {
            seen += 1;
            wrong.extend(outdated(line).into_iter().map(|why| format!("{}:{}: {why}", page.display(), at + 1)));
        }
    }
    let limits = fs::read_to_string(root().join("docs/reference/limits.md")).expect("the page");
    let is_limit =
        |line: &&str| line.split(" | ").nth(1).is_some_and(|limit| limit.contains(|sign: char| sign.is_ascii_digit()));
    let unheld = limits.lines().filter(is_limit).filter(|line| !line.contains(".rs "));
    wrong.extend(unheld.map(|line| format!("this limit names no source: {line}")));
    assert!(seen > 50, "only {seen} values were found: the test looks for the wrong signs");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn values_are_read_as_they_are_written() {
    let source = "/// MAX: 3\npub limit: Duration,\nconst MAX_ALL: usize = 9;\npub const MAX: usize = 4 << 20;\nSelf { limit: Duration::from_secs(4 * 3600), b: 1_500 }\nconst T: &str = \"a, b\";\nconst P: (f64, f64) = (20_000.0, 1.0);";
    let of = |name| ways(given(source, name).expect(name));
    assert_eq!(of("MAX_ALL"), ["9"]);
    assert_eq!(of("limit").last().map(String::as_str), Some("4 h"));
    assert_eq!((of("b"), of("T"), of("P")), (vec!["1,500".into()], vec!["a, b".into()], vec!["20,000".into()]));
    assert!(has_value("| 4 MB |", "4 MB") && !has_value("| 14 MB |", "4 MB") && !has_value("| 1,200 |", "200"));
}
