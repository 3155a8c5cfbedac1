//! Rewords the messages of the API for a page: keys become labels, and advice for other clients is left out.

use super::labels::{ends_with, label, without_indexes};
use control::logins::random_secret;
use schema::Kind;
use schema::column::TableDescription;
use std::sync::LazyLock;

/// What marks a clause as advice for the command line or the API.
const CLI_ADVICE_MARKERS: [&str; 5] = ["`--", "=true`", "/api/", "PATCH", "see `tandem "];
/// Where such advice begins in a clause that is otherwise of use.
const CLI_ADVICE_PREFIXES: [&str; 4] = [" (`--", ": `--", ", in one request to /api/", ", without quotes"];
const SECRET_SHELL_HINT: &str = "generate one with `echo whsec_$(openssl rand -base64 32)`";

/// The paths of all columns, such as `trunk.ingress.from`.
static COLUMN_PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
    fn collect(section: &TableDescription, above: &str, paths: &mut Vec<String>) {
        for column in &section.columns {
            let path = format!("{above}.{}", column.key);
            if let Some(inner) = column.nested() {
                collect(inner, &path, paths);
            }
            paths.push(path);
        }
    }
    let mut paths = Vec::new();
    for kind in Kind::WORDS.iter().filter_map(|word| Kind::of_word(word)) {
        collect(kind.section(), kind.as_str(), &mut paths);
    }
    paths
});

/// What a message is about.
#[derive(Clone, Copy, Default)]
pub(crate) struct ErrorRewordingContext<'f> {
    /// The names and labels of the page's fields.
    pub(crate) fields: &'f [(String, String)],
    /// The path of the field in question; empty if it is unknown.
    pub(crate) field: &'f str,
}

impl ErrorRewordingContext<'_> {
    /// An error, warning or description. Its first clause always stays.
    pub(crate) fn statement(self, message: &str) -> String {
        self.labelled(&for_browser(message, 1))
    }

    /// How to fix an error. It is empty if a page offers no such way.
    pub(crate) fn hint(self, hint: &str) -> String {
        // Hexadecimal digits are also Base64.
        let offered = hint.replace(SECRET_SHELL_HINT, &format!("you can use `whsec_{}`", random_secret()));
        let text = self.labelled(&for_browser(&offered, 0));
        match self.on_form("across").filter(|_| hint.contains("`move=") || hint.contains("`allow_foreign=")) {
            Some(label) if text.is_empty() => format!("if that is intended, tick “{label}”"),
            Some(label) => format!("{text}, or tick “{label}”"),
            None => text,
        }
    }

    /// The label of the page's field with this key. Of several, the one next to the field in question is meant.
    fn on_form(self, key: &str) -> Option<String> {
        let shared = |name: &str| name.split('.').zip(self.field.split('.')).take_while(|(a, b)| a == b).count();
        let named = self.fields.iter().rev().filter(|(name, _)| ends_with(&without_indexes(name), key));
        named.max_by_key(|(name, _)| shared(name)).map(|(_, label)| label.clone())
    }

    /// The label for a word in backticks, unless it is more likely a value. `table` is the message's first word.
    fn of_key(self, key: &str, table: &str) -> Option<String> {
        let is_near = |path: &&String| key.contains(['_', '.']) || path.split('.').next() == Some(table);
        let known = || COLUMN_PATHS.iter().filter(is_near).find(|path| ends_with(path, key)).map(|path| label(path));
        self.on_form(key).or_else(known)
    }

    fn labelled(self, message: &str) -> String {
        let is_table =
            |word: &str| Kind::of_word(word).is_some() || COLUMN_PATHS.iter().any(|path| ends_with(path, word));
        // The readers of rows name the key and its table.
        let (mut text, rest) = match message.splitn(5, '`').collect::<Vec<_>>()[..] {
            ["", key, " of ", table, rest] if is_table(table) => {
                let own = self.on_form(&without_indexes(self.field));
                (own.unwrap_or_else(|| label(&format!("{table}.{key}"))), rest)
            }
            ["", table, " has no ", key, ""] if is_table(table) => {
                (self.on_form(key).unwrap_or_else(|| label(&format!("{table}.{key}"))), " is missing")
            }
            ["", table, rest, ..] if rest.starts_with(": ") && is_table(table) => {
                (label(table), &message[table.len() + 2..])
            }
            _ => (String::new(), message),
        };
        let table = message.split(' ').next().unwrap_or_default();
        for (at, part) in rest.split('`').enumerate() {
            if at % 2 == 0 {
                text += &without_headings(part);
                continue;
            }
            let before = text.split_whitespace().next_back().unwrap_or_default();
            let is_name = Kind::of_word(before).is_some() || matches!(before, "column" | "create" | "mean");
            let (key, value) = part.split_once(" = ").unwrap_or((part, "…"));
            let found = self.of_key(key, table).or_else(|| (key != part && is_table(key)).then(|| label(key)));
            text += &match found.filter(|_| !is_name) {
                Some(label) if value.contains('…') => format!("“{label}”"),
                Some(label) if matches!(before, "has" | "with" | "without") => {
                    format!("“{label}” set to {}", value.trim_matches('"'))
                }
                Some(label) => format!("“{label}” to {}", value.trim_matches('"')),
                None if without_headings(part) != part => without_headings(part),
                None => format!("`{part}`"),
            };
        }
        text.replace("write “", "set “").replace("send “", "set “")
    }
}

/// Removes the clauses that are for other clients, except among the first `kept`.
fn for_browser(message: &str, kept: usize) -> String {
    let is_useful =
        |part: &str| !part.starts_with("`tandem ") && !CLI_ADVICE_MARKERS.iter().any(|it| part.contains(it));
    let clause = |(at, clause): (usize, &str)| {
        let end = CLI_ADVICE_PREFIXES.iter().filter_map(|tail| clause.find(tail)).min().unwrap_or(clause.len());
        clause[..end].split(", or ").filter(|part| at < kept || is_useful(part)).collect::<Vec<_>>().join(", or ")
    };
    message.split("; ").enumerate().map(clause).filter(|clause| !clause.is_empty()).collect::<Vec<_>>().join("; ")
}

/// Replaces TOML headings, such as `[[screen]]` and `[trunk.ingress]`.
fn without_headings(text: &str) -> String {
    let word = |word: &str| {
        let (path, rest) = word.strip_prefix('[')?.trim_start_matches('[').split_once(']')?;
        let rest = rest.trim_start_matches(']');
        match Kind::of_word(path) {
            Some(kind) => Some(format!("{kind}{rest}")),
            None => COLUMN_PATHS.iter().any(|known| known == path).then(|| format!("“{}”{rest}", label(path))),
        }
    };
    text.split(' ').map(|it| word(it).unwrap_or_else(|| it.to_owned())).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_become_labels_and_names_stay() {
        for (message, expected) in [
            ("`from` of `ingress`: \"1.2\" is wrong", "Source addresses: \"1.2\" is wrong"),
            ("`number` has no `to`", "Calls go to is missing"),
            ("`account`: `credit_limit` is for postpaid accounts", "Account: “Credit limit” is for postpaid accounts"),
            ("trunk a: `from` is that of trunk `media`", "trunk a: “Source addresses” is that of trunk `media`"),
            ("no [[screen]] has one; write [number.location]", "no screen has one; set “Emergency location”"),
            ("`test` is not [2001:db8::1]:5060", "`test` is not [2001:db8::1]:5060"),
            ("`--1` is not a number", "`--1` is not a number"),
        ] {
            assert_eq!(ErrorRewordingContext::default().statement(message), expected);
        }
    }

    #[test]
    fn hints_name_only_what_the_page_offers() {
        let fields = [("ingress.password", "Theirs"), ("egress.password", "Ours"), ("across", "Allow")];
        let fields = fields.map(|(name, label)| (name.to_owned(), label.to_owned()));
        let form = ErrorRewordingContext { fields: &fields, field: "egress.username" };
        let foreign = "use another, or add `allow_foreign=true` (`--allow-foreign` on the command line)";
        for (hint, expected) in [
            ("write `password = \"…\"`", "set “Ours”"),
            ("write `billing = \"prepaid\"`", "set “Billing” to prepaid"),
            ("to move it, add `move=true` (`--move` on the command line)", "if that is intended, tick “Allow”"),
            (foreign, "use another, or tick “Allow”"),
            ("choose another key, or change the row with PATCH", "choose another key"),
            ("create it again, in one request to /api/v1/changes", "create it again"),
            ("`tandem decks` lists them", ""),
        ] {
            assert_eq!(form.hint(hint), expected);
        }
        assert_eq!(ErrorRewordingContext::default().hint(foreign), "use another");
        assert!(form.hint(SECRET_SHELL_HINT).starts_with("you can use `whsec_"));
    }
}
