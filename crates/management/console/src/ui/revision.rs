//! Rewords the lines of a stored revision, such as `~ number +44…: to "user:a" -> "menu:b"`, in the labels of the
//! forms.

use super::labels::{destination, label};
use schema::Kind;
use schema::column::{Column, ReferenceKind};

/// Splits at each `separator` that is outside the strings, lists and tables of TOML.
fn split<'t>(text: &'t str, separator: &str) -> Vec<&'t str> {
    let (mut parts, mut start, mut depth, mut quote, mut is_escaped) = (Vec::new(), 0, 0, None, false);
    for (at, letter) in text.char_indices() {
        match (quote, letter) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), _) => quote = (open != letter).then_some(open),
            (None, '"' | '\'') => quote = Some(letter),
            (None, '[' | '{' | '(') => depth += 1,
            (None, ']' | '}' | ')') => depth -= 1,
            (None, _) if depth == 0 && at >= start && text[at..].starts_with(separator) => {
                parts.push(&text[start..at]);
                start = at + separator.len();
            }
            (None, _) => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

fn value(column: &Column, toml: &str) -> String {
    let toml = toml.trim();
    let within = |open, close| toml.strip_prefix::<char>(open)?.strip_suffix::<char>(close);
    if let Some(items) = within('[', ']').filter(|items| !items.is_empty()) {
        let items = split(items, ",").into_iter().filter(|item| !item.trim().is_empty());
        return items.map(|item| value(column, item)).collect::<Vec<_>>().join(", ");
    }
    let field = |field: &str| {
        let (key, toml) = field.trim().split_once(" = ")?;
        let inner = column.nested()?.columns.iter().find(|inner| inner.key == key)?;
        Some(format!("{} {}", label(&format!("{}.{key}", column.key)), value(inner, toml)))
    };
    if let Some(fields) =
        within('{', '}').and_then(|it| split(it, ",").into_iter().map(field).collect::<Option<Vec<_>>>())
    {
        return format!("[{}]", fields.join("; "));
    }
    match (within('"', '"'), toml) {
        (Some(to), _) if column.value.refers == Some(ReferenceKind::Destination) => destination(to),
        (Some(text), _) if !text.is_empty() && text == text.trim() && !text.contains('\\') => text.to_owned(),
        (_, "(none)" | "[]") => column
            .default
            .as_ref()
            .filter(|it| toml != "[]" && !it.is_null())
            .map_or_else(|| "none".to_owned(), |default| value(column, &default.to_string())),
        (_, "true") => "yes".to_owned(),
        (_, "false") => "no".to_owned(),
        _ => toml.to_owned(),
    }
}

/// `path` is the table and the sections above `columns`. `None` if the column is unknown.
fn difference(columns: &[Column], path: &str, keys: &str, values: &str) -> Option<String> {
    let (key, below) = keys.split_once('.').unwrap_or((keys, ""));
    // A password is stored as two hashes.
    let key = if key.starts_with("ha1") { "password" } else { key };
    let (column, path) = (columns.iter().find(|column| column.key == key)?, format!("{path}.{key}"));
    let name = label(&path);
    Some(match split(values, " -> ")[..] {
        _ if !below.is_empty() => format!("{name} ({})", difference(&column.nested()?.columns, &path, below, values)?),
        [old, new] if key != "audio" => format!("{name} {} -> {}", value(column, old), value(column, new)),
        _ if key == "audio" || values == "(secret) changed" => format!("{name} changed"),
        _ => format!("{name} {values}"),
    })
}

/// One line of a revision. Any part that is not understood stays as it is.
pub(crate) fn revision_line(line: &str) -> String {
    let kind = line.strip_prefix("~ ").and_then(|row| Kind::of_word(row.split(' ').next()?));
    let Some((kind, (row, all))) = kind.zip(line.split_once(": ")) else { return line.to_owned() };
    let reword = |part: &str| {
        let known = |(keys, values)| difference(&kind.section().columns, kind.as_str(), keys, values);
        part.split_once(' ').and_then(known).unwrap_or_else(|| part.to_owned())
    };
    let mut parts: Vec<String> = split(all, ", ").into_iter().map(reword).collect();
    parts.dedup();
    format!("{row}: {}", parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Change, Document, Tables};

    #[test]
    fn stored_changes_are_shown_with_labels() {
        let change = |text: String| {
            let document = Document::parse(&[("tables.toml".into(), text)]).unwrap();
            Change { put: document.rows().cloned().collect(), delete: Vec::new() }
        };
        for (table, old, new, expected) in [
            (
                "user",
                "password = 'twelve and more'",
                "password = 'another long one'\nchannels = 3",
                "Password changed; Channels 10 -> 3",
            ),
            ("group", "members = ['user:a']", "members = ['user:a', 'trunk:b']", "Members Phone a -> Phone a, Trunk b"),
            (
                "menu",
                "prompt = 'p'\noptions = [{ digits = '1', to = 'user:a' }]",
                "prompt = 'p'\noptions = [{ digits = '1', to = 'group:b' }]",
                "Options [Digits 1; Calls go to Phone a] -> [Digits 1; Calls go to Ring group b]",
            ),
        ] {
            let [old, new] = [old, new].map(|keys| change(format!("[[{table}]]\nname = 'x'\naccount = 'c'\n{keys}")));
            let mut tables = Tables::default();
            tables.apply_unchecked(&old);
            assert_eq!(revision_line(&new.lines(&tables).concat()), format!("~ {table} x: {expected}"));
        }
        let text = r#"~ account x: invoice.name "A, plan (b" -> "\", c", later 1 -> 2"#;
        assert_eq!(revision_line(text), r#"~ account x: Invoice (Legal name A, plan (b -> "\", c"); later 1 -> 2"#);
    }
}
