//! A large document that is parsed in chunks gives the same result as if it were parsed whole.

use crate::read;
use proptest::prelude::*;

/// Rows in any order, right and wrong ones; `@` is another number in each.
const ROWS: [&str; 14] = [
    "[[account]]\nname = \"a@\"\ncurrency = \"EUR\"\n",
    "[[deck]]\nname = \"d@\"\ncurrency = \"EUR\"\n",
    "[[deck.rate]]\nprefix = \"@\"\nrate = \"0.01\"\n",
    "[[deck.rate]]\nprefix = \"@\"\n\nrate = \"0.02\"\n",
    "[[plan]]\nname = \"p@\"\n",
    "[[plan.route]]\nprefix = \"@\"\ntrunks = [\n  \"t\", # ]\n]\n",
    "[[plan.route]]\nprefix = \"@\"\n[[plan.route.trunks]]\ntrunk = \"t\"\nweight = 2\n",
    "[[trunk]]\nname = \"t@\"\n[trunk.egress]\ngateways = [\"192.0.2.1\"]\n",
    "[[screen]]\nname = \"s@\"\n[[screen.emergency]]\nnumber = \"112\"\ntrunks = [\"t\"]\n",
    "[[number]]\nnumber = \"+44207000@\"\nto = \"user:u\"\n",
    "[[user]]\nname = 'u@'\npassword = \"\"\"[[user]] \"#\"\"\"\"\n",
    "[[user]]\nname = \"same\"\npassword = \"p\"\n",
    "[[user]]\nname = \"u@\"\npasword = \"p\"\n",
    "[[deck]]\nname = \"d @\"\ncurrency = \"EUR\"\n",
];

/// Remarks of this length part the pieces.
const LONG_COMMENT_BYTES: usize = 300 << 10;

/// The rows, with a remark above each: a long one where the flag is set. The lines are the same either way.
fn text(rows: &[(usize, bool)], is_large: bool) -> String {
    let remark = |is_long: bool| format!("#{}\n", "x".repeat(if is_large && is_long { LONG_COMMENT_BYTES } else { 0 }));
    let mut text = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[plan]]\nname = \"p\"\n".to_owned();
    for (at, (row, is_long)) in rows.iter().enumerate() {
        text += &remark(*is_long);
        text += &ROWS[*row].replace('@', &(100 + at).to_string());
    }
    // Whatever has a megabyte is read in pieces.
    (0..4).for_each(|_| text += &remark(true));
    text
}

/// All that is kept of a document, or all that is wrong with it.
fn messages(text: &str) -> Result<Vec<String>, Vec<String>> {
    let sorted = |mut lines: Vec<String>| {
        lines.sort();
        lines
    };
    let document = read(text).map_err(|errors| sorted(errors.iter().map(ToString::to_string).collect()))?;
    let kept = serde_json::to_value(&document).expect("it can be written");
    let parts = kept.as_object().expect("an object").iter();
    let lines = parts.flat_map(|(name, list)| {
        list.as_array().into_iter().flatten().map(move |entry| format!("{name} {entry}")).collect::<Vec<_>>()
    });
    Ok(sorted(lines.collect()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn a_large_document_yields_the_same_rows_as_a_small_one(rows in prop::collection::vec((0..ROWS.len(), any::<bool>()), 1..12)) {
        prop_assert_eq!(messages(&text(&rows, true)), messages(&text(&rows, false)));
    }

    #[test]
    fn valid_rows_in_any_order_are_all_kept(rows in prop::collection::vec((0..10_usize, any::<bool>()), 1..12)) {
        let large = messages(&text(&rows, true));
        prop_assert!(large.is_ok(), "{:?}", large);
        prop_assert_eq!(large, messages(&text(&rows, false)));
    }
}

#[test]
fn routes_and_rates_may_follow_unrelated_rows() {
    let rows = [(2, true), (5, false), (8, true), (2, false), (5, true), (2, false)];
    let kept = messages(&text(&rows, true)).expect("all of it is right");
    assert_eq!(kept.iter().filter(|line| line.starts_with("rows ")).count(), 2 + rows.len());
}

#[test]
fn large_and_small_documents_reject_the_same_input() {
    let long = format!("#{}\n", "x".repeat(LONG_COMMENT_BYTES)).repeat(4);
    let user = "[[user]]\nname = \"u\"\npassword = \"p\"\n";
    for (text, expected) in [
        (format!("user = []\n{long}{user}"), "t.toml:6: [[user]] is in the same row as another `user`"),
        (
            format!("{user}{long}[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n"),
            "t.toml:8: `deck`: it has no parent row above it",
        ),
        (
            format!(
                "[[trunk]]\nname = \"t\"\negress = {{ gateways = [\"a.example\"] }}\n{long}{user}[trunk.ingress]\n"
            ),
            "t.toml:11: [trunk.ingress] is not below its `[[trunk]]`",
        ),
        (format!("{long}[[deck.rates]]\n"), "t.toml:5: `deck` has no key `rates`; did you mean `rate`?"),
        (format!("{long}[[nubmer]]\n"), "t.toml:5: a document has no key `nubmer`; did you mean `number`?"),
        (format!("{long}[INFO] started\n"), "t.toml:5: [INFO] started is neither"),
    ] {
        let errors = read(&text).expect_err(expected);
        assert!(errors[0].to_string().starts_with(expected), "{}", errors[0]);
        assert!(read(&text.replace("xx", "")).is_err(), "{expected}");
    }
}
