//! The page on call records has the causes and reasons that the code writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::links::root;
use crate::source::{crates, rust_files};
use crate::syntax::tokens_with_texts;

const PAGE: &str = "docs/reference/records.md";
/// The files in which calls are rejected and ended, and their CDR reasons are chosen.
const CALL_ENDING_FILES: [&str; 6] = [
    "signalling/call-record/src/lib.rs",
    "signalling/call/src",
    "signalling/routing/src/plan.rs",
    "signalling/sip/src/tls_fault.rs",
    "runtime/switch/src/media.rs",
    "signalling/trunk/src/cause.rs",
];
/// All files that write reasons, including one-word reasons.
const REASON_FILES: [&str; 12] = [
    "signalling/call-record/src",
    "signalling/call/src",
    "management/cli/src",
    "management/control/src",
    "cdr/cdr-log/src",
    "signalling/routing/src",
    "signalling/sip/src",
    "signalling/stir/src",
    "runtime/switch/src",
    "node/tandem/src",
    "config/schema/src/dialled.rs",
    "signalling/trunk/src",
];
/// In a statement with one of these, a string is a log message, a diagnostic or a SIP reason phrase rather than a CDR
/// reason.
const NON_REASON_MARKERS: [&str; 9] = [
    "reason_phrase",
    "NETWORK_BLOCKED_PHRASE",
    "allow",
    "assert",
    "debug_assert",
    "expect",
    "interruption",
    "tracing",
    "write_str",
];

fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The code of files and folders below `crates/`.
fn code(places: &[&str]) -> String {
    let places = places.iter().map(|place| crates().join(place));
    let files = places.flat_map(|path| if path.is_file() { vec![path] } else { rust_files(&path) });
    // A dry run writes no CDR.
    let files = files.filter(|path| !path.iter().any(|part| part == "dry_run"));
    files.map(|path| fs::read_to_string(path).expect("a source file is UTF-8")).collect()
}

/// The rows of the table below a heading, as cells.
fn table<'p>(page: &'p str, heading: &str) -> Vec<Vec<&'p str>> {
    let (_, below) = page.split_once(&format!("\n{heading}\n")).unwrap_or_else(|| panic!("{PAGE} has no `{heading}`"));
    let rows = below.split("\n#").next().unwrap_or_default().lines().filter_map(|line| line.strip_prefix("| "));
    rows.skip(1).map(|row| row.trim_end_matches(" |").split(" | ").collect()).collect()
}

/// The code spans in the first column of a table.
fn names<'p>(page: &'p str, heading: &str) -> Vec<&'p str> {
    table(page, heading).iter().flat_map(|row| row[0].split('`').skip(1).step_by(2)).collect()
}

/// The reasons in a source file, each with its preceding cause: strings of several words, and one-word strings that
/// give the reason for ending a call.
fn reasons(source: &str) -> Vec<(&str, Option<u8>)> {
    let tokens = tokens_with_texts(source);
    let texts = tokens.iter().enumerate().filter_map(|(at, token)| Some((at, token.text.strip_prefix('"')?)));
    let reasons = texts.filter_map(|(at, text)| {
        // A placeholder adds detail, as in `destination not allowed ({0})`.
        let reason = text.trim_end_matches('"').split(" (").next()?;
        let begins =
            tokens[..at].iter().rposition(|token| matches!(token.text, ";" | "{" | "}")).map_or(0, |end| end + 1);
        let before: Vec<&str> = tokens[begins..at].iter().map(|token| token.text).collect();
        let (is_ending, cause): (bool, Option<u8>) = match before.as_slice() {
            [.., cause, ",", "EndedBy", "::", _, ","] => (true, cause.parse().ok()),
            [.., cause, ","] => (false, cause.parse().ok()),
            _ => (false, None),
        };
        let is_plain = reason.starts_with(char::is_alphabetic)
            && reason.chars().all(|sign| sign.is_alphabetic() || matches!(sign, ' ' | '\''));
        let is_aside = before.iter().any(|word| NON_REASON_MARKERS.contains(word));
        let is_reason = is_plain && !is_aside && (is_ending || reason.contains(' '));
        is_reason.then_some((reason, cause.filter(|cause| (1..=127).contains(cause))))
    });
    reasons.collect()
}

/// The arms of a function that is one `match`.
fn arms<'s>(source: &'s str, function: &str) -> Vec<(&'s str, &'s str)> {
    let (_, body) = source.split_once(&format!("fn {function}(")).unwrap_or_else(|| panic!("no function `{function}`"));
    let lines = body.split("\n\n").next().unwrap_or_default().lines();
    lines.filter_map(|line| line.trim().strip_suffix(',')?.split_once(" => ")).collect()
}

#[test]
fn page_lists_exactly_the_cdr_reasons_of_the_code() {
    let (page, endings, writers) = (read(PAGE), code(&CALL_ENDING_FILES), code(&REASON_FILES));
    // The call also gives the reasons for which its actions fail and texts are rejected.
    let actions = read("docs/integrate/call-control.md");
    let texts = read("docs/partners/messages.md");
    let documented =
        [names(&page, "## Reasons"), names(&actions, "## Failures"), names(&texts, "## Rejected texts")].concat();
    let given: BTreeSet<&str> = reasons(&endings).into_iter().map(|(reason, _)| reason).collect();
    assert!(given.len() > 50, "only {given:?} were found: the test looks for the wrong signs");
    let undocumented: Vec<_> = given.iter().filter(|reason| !documented.contains(reason)).collect();
    assert!(undocumented.is_empty(), "{PAGE} does not say what these reasons mean: {undocumented:#?}");
    let unknown: Vec<_> = documented.iter().filter(|reason| !writers.contains(&format!("\"{reason}"))).collect();
    assert!(unknown.is_empty(), "no code gives these reasons of {PAGE}: {unknown:#?}");
}

#[test]
fn the_page_has_the_causes_of_the_code() {
    let (page, source, plans) =
        (read(PAGE), read("crates/signalling/trunk/src/cause.rs"), read("crates/signalling/routing/src/plan.rs"));
    let mut documented = BTreeMap::new();
    for row in table(&page, "## Causes") {
        documented.extend(row[0].split(", ").map(|code| (code, row[1])));
    }
    // Not a rejection, so it needs no cause.
    assert_eq!(documented.remove("200"), Some("16"));
    let arms_of_codes = arms(&source, "q850_of_sip");
    let causes = arms_of_codes.iter().flat_map(|(codes, cause)| codes.split(" | ").map(move |code| (code, *cause)));
    let causes: BTreeMap<&str, &str> =
        causes.map(|(code, cause)| (if code == "_" { "all others" } else { code }, cause)).collect();
    assert_eq!(documented, causes);

    let own = table(&page, "### Causes generated by Tandem");
    let own: BTreeSet<u8> = own.iter().map(|row| row[0].parse().expect("a cause")).collect();
    let endings = code(&CALL_ENDING_FILES);
    let mut given: BTreeSet<u8> = reasons(&endings).into_iter().filter_map(|(_, cause)| cause).collect();
    let of_refusals = [&source, &plans].map(|source| arms(source, "q850"));
    given.extend(of_refusals.iter().flatten().filter_map(|(_, cause)| cause.parse::<u8>().ok()));
    assert!(given.len() > 10, "only {given:?} were found: the test looks for the wrong signs");
    assert!(given.is_subset(&own), "{PAGE} does not say when the node gives {:?}", given.difference(&own));
}

#[test]
fn reasons_are_distinguished_from_other_texts() {
    let source = r#"fn f() {
        tracing::info!("a line of the log");
        let x = y.expect("a panic that never comes");
        self.end(core, 102, "dialog gone");
        Ending::new(200, 16, EndedBy::Callee, "transferred");
        give_up(487, EndedBy::Caller, "cancelled", None);
        match z { A => (503, "the carrier's way (of {0})"), B => "word", C => "a: b c" }
    }
    #[cfg(test)]
    mod tests { const T: &str = "nobody hears this"; }"#;
    let expected: [(&str, Option<u8>); 4] =
        [("dialog gone", Some(102)), ("transferred", Some(16)), ("cancelled", None), ("the carrier's way", None)];
    assert_eq!(reasons(source), expected);
}
