//! The form of a row, and the JSON Merge Patch (RFC 7396) that a submitted form means.
//!
//! A field is named by its path, as in the API's errors: `egress.gateways[0].address`.

use super::values::{label, referenced, text};
use crate::Cx;
use crate::ui::{self, Field};
use api::Problem;
use maud::{Markup, Render as _, html};
use schema::Kind;
use schema::column::{Column, Section, Type, plain};
use serde_json::{Map, Value};

/// The keys that the form leaves alone: hashes follow the password, and Tandem or imports write the others.
const OMITTED: [&str; 6] = ["ha1", "ha1_sha256", "import", "audio", "file", "overrides"];
/// How many empty entries a list of tables offers.
const SPARE: usize = 2;
const QUOTES: &str = "Write \"\" for empty text, and use quotes to keep a leading or trailing space.";

fn is_editable(kind: Kind, column: &Column) -> bool {
    !OMITTED.contains(&column.key) && kind.child().is_none_or(|child| child.as_str() != column.key)
}

/// Whether a list of rows may have this column.
pub(super) fn is_shown(kind: Kind, column: &Column) -> bool {
    is_editable(kind, column) && !column.is_secret()
}

/// What a field holds for this value. A list has one entry per line.
fn typed(value: &Value) -> String {
    match (value.as_array(), value.as_str()) {
        (Some(items), _) => items.iter().map(typed).collect::<Vec<_>>().join("\n"),
        (_, Some(exact)) if needs_quotes(exact) => format!("\"{exact}\""),
        _ => text(value),
    }
}

/// Whether text would be misread without quotes, because fields are trimmed and an empty one has no value.
fn needs_quotes(mut text: &str) -> bool {
    while let Some(inner) = within_quotes(text) {
        text = inner;
    }
    text.is_empty() || text != text.trim()
}

fn within_quotes(text: &str) -> Option<&str> {
    text.strip_prefix('"')?.strip_suffix('"')
}

/// The inverse of [`typed`]. Quotes that protect nothing, such as those of a display name, are part of the value.
fn unquoted(text: &str) -> &str {
    within_quotes(text).filter(|inner| needs_quotes(inner)).unwrap_or(text)
}

/// A value with a merge patch applied.
fn merged(old: &Value, patch: Value) -> Value {
    let Value::Object(changes) = patch else { return patch };
    let mut fields = old.as_object().cloned().unwrap_or_default();
    for (key, change) in changes {
        let value = merged(&old[key.as_str()], change);
        fields.insert(key, value);
    }
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

/// The entries of a list of tables, with the short form written out.
fn entries(section: &Section, list: &Value) -> Vec<Value> {
    let key = section.columns.iter().find(|column| column.is_required).map_or("", |column| column.key);
    let long = |item: &Value| if item.is_string() { Value::from_iter([(key, item.clone())]) } else { item.clone() };
    list.as_array().into_iter().flatten().map(long).collect()
}

pub(super) fn fields(cx: &Cx, kind: Kind, section: &Section, row: &Value) -> Markup {
    group(cx, kind, section, row, "", true)
}

fn group(cx: &Cx, kind: Kind, section: &Section, row: &Value, path: &str, has_hints: bool) -> Markup {
    let columns = section.columns.iter().filter(|column| is_editable(kind, column));
    let (nested, simple): (Vec<&Column>, _) = columns.partition(|column| matches!(column.kind(), Type::Object(_)));
    html! {
        div.fields.dense[!has_hints] {
            @for column in simple { (field(cx, column, &format!("{path}{}", column.key), &row[column.key], has_hints)) }
        }
        @for column in nested {
            @if let Type::Object(inner) = column.kind() {
                @let (name, value) = (format!("{path}{}", column.key), &row[column.key]);
                @let is_filled = cx.form.iter().any(|(field, typed)| field.starts_with(&name) && !typed.is_empty());
                details open[is_filled || column.is_required || !text(value).is_empty()] {
                    summary { (label(column.key)) }
                    @if column.is_list {
                        p.hint { (hint(column)) " Empty the fields of an entry to remove it. " (QUOTES) }
                        @let entries = entries(inner, value);
                        @for at in 0..entries.len() + SPARE {
                            fieldset.entry aria-label=(format!("{} {}", label(column.key), at + 1)) {
                                (group(cx, kind, inner, entries.get(at).unwrap_or(&Value::Null), &format!("{name}[{at}]."), false))
                            }
                        }
                    } @else {
                        (group(cx, kind, inner, value, &format!("{name}."), true))
                    }
                }
            }
        }
    }
}

/// The first sentence of a column's description, without the TOML syntax of its examples.
fn hint(column: &Column) -> Markup {
    ui::sentence(
        plain(column.meaning)
            .replace("[\"", "")
            .replace("\"]", "")
            .replace('"', "")
            .split(". ")
            .next()
            .unwrap_or_default(),
    )
}

fn field(cx: &Cx, column: &Column, name: &str, value: &Value, has_hint: bool) -> Markup {
    let (label, default) = (label(column.key), column.default.as_ref().map(text).unwrap_or_default());
    let select = |words: Vec<&str>| {
        let unset = if default.is_empty() { String::new() } else { format!("Default: {default}") };
        Field::select(
            cx,
            name,
            &label,
            [("", unset.as_str())].into_iter().chain(words.into_iter().map(|word| (word, word))),
        )
    };
    let mut field = match (column.kind(), column.keywords()) {
        _ if column.is_secret() => Field::password(cx, name, &label).placeholder("Unchanged if empty"),
        _ if column.is_list => {
            Field::area(cx, name, &label).placeholder(if default.is_empty() { "One per line" } else { &default })
        }
        (Type::Boolean, _) => select(vec!["true", "false"]),
        (_, Some(words)) => select(words),
        _ => Field::text(cx, name, &label).placeholder(&default),
    };
    if referenced(column) == Some(Kind::Profile) {
        field = field.suggest(cx.view().tables().profile_names());
    } else if let Some(kind) = referenced(column) {
        field = field.suggest(cx.view().tables().list((kind, None), None, (None, None)).map(|row| row.key().id()));
    }
    if has_hint {
        // The type of such a column is the only place that shows its syntax.
        let has_syntax = column.label.starts_with("`\"") && (column.is_list || column.keywords().is_none());
        let syntax = has_syntax.then(|| ui::sentence(&plain(&column.label).replace('"', "")));
        field = field.hint(html! { (hint(column)) @if let Some(syntax) = syntax { " " (syntax) } });
    }
    field.value(typed(value)).render()
}

/// The fields that the user has changed from `original`. For a new row, that is `Null` and the result is the row.
pub(super) fn patch(cx: &Cx, kind: Kind, section: &Section, original: &Value) -> Result<Value, Problem> {
    let posted = |name: &str| cx.form.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str());
    let patch = Value::Object(Reader { kind, posted: &posted }.changes(section, original, "")?);
    section.check(&patch, "")?;
    Ok(patch)
}

struct Reader<'f> {
    kind: Kind,
    posted: &'f dyn Fn(&str) -> Option<&'f str>,
}

impl Reader<'_> {
    fn changes(&self, section: &Section, original: &Value, path: &str) -> Result<Map<String, Value>, Problem> {
        let mut changes = Map::new();
        for column in section.columns.iter().filter(|column| is_editable(self.kind, column)) {
            let change = self.change(column, &original[column.key], &format!("{path}{}", column.key))?;
            changes.extend(change.map(|value| (column.key.to_owned(), value)));
        }
        Ok(changes)
    }

    /// The new value of a column, `Null` to remove it, or `None` if it is unchanged.
    fn change(&self, column: &Column, old: &Value, name: &str) -> Result<Option<Value>, Problem> {
        let Type::Object(inner) = column.kind() else { return self.simple(column, old, name) };
        if !column.is_list {
            let path = format!("{name}.");
            let changes = self.changes(inner, old, &path)?;
            let is_emptied = self.changes(inner, &Value::Null, &path)?.is_empty();
            return Ok((!changes.is_empty()).then(|| if is_emptied { Value::Null } else { changes.into() }));
        }
        // A merge patch replaces a list as a whole.
        let (old, mut new, mut is_changed) = (entries(inner, old), Vec::new(), false);
        for at in 0..old.len() + SPARE {
            let path = format!("{name}[{at}].");
            let entry = old.get(at).unwrap_or(&Value::Null);
            let changes = self.changes(inner, entry, &path)?;
            is_changed |= !changes.is_empty();
            if !self.changes(inner, &Value::Null, &path)?.is_empty() {
                new.push(merged(entry, changes.into()));
            }
        }
        Ok(is_changed.then(|| if new.is_empty() { Value::Null } else { new.into() }))
    }

    fn simple(&self, column: &Column, old: &Value, name: &str) -> Result<Option<Value>, Problem> {
        let Some(posted) = (self.posted)(name) else { return Ok(None) };
        // Free text may contain commas.
        let is_separator = |sign: char| column.is_list && (sign == '\n' || sign == ',' && !column.value.is_free_text);
        let items: Vec<&str> = posted.split(is_separator).map(str::trim).filter(|item| !item.is_empty()).collect();
        // The default route has the empty prefix.
        if items.is_empty() && name == "prefix" {
            return Ok((*old != "").then(|| "".into()));
        }
        if [items.join("\n"), posted.replace('\r', "")].contains(&typed(old)) {
            return Ok(None);
        }
        let parse = |item: &&str| match column.kind() {
            Type::Integer => item.parse::<u64>().map(Value::from).map_err(|_| {
                Problem::new(422, format!("`{item}` is not a whole number")).field(name).hint("use digits only")
            }),
            Type::Boolean => Ok((*item == "true").into()),
            Type::Text | Type::Object(_) => Ok(unquoted(item).into()),
        };
        let mut values: Vec<Value> = items.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Some(if column.is_list && !values.is_empty() { values.into() } else { values.pop().unwrap_or_default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn read(kind: Kind, original: &Value, form: &[(&'static str, &'static str)]) -> Result<Value, Problem> {
        let posted = |name: &str| form.iter().find(|(own, _)| *own == name).map(|(_, value)| *value);
        Reader { kind, posted: &posted }.changes(kind.section(), original, "").map(Value::Object)
    }

    #[test]
    fn patch_has_only_the_changed_fields() {
        let original = json!({
            "name": "alpha", "channels": 30, "cps": 5,
            "ingress": { "from": ["192.0.2.1/32", "192.0.2.2/32"] },
            "egress": { "tech_prefix": "99", "gateways": [{ "address": "a.example" }, { "address": "b.example" }] },
        });
        let form = [
            ("name", "alpha"),
            ("channels", " 40"),
            ("cps", ""),
            ("ingress.from", "192.0.2.1/32\r\n192.0.2.2/32\r\n"),
            ("ingress.password", ""),
            ("egress.tech_prefix", "99"),
            ("egress.gateways[0].address", ""),
            ("egress.gateways[1].address", "b.example"),
            ("egress.gateways[1].weight", "7"),
        ];
        let egress = json!({ "gateways": [{ "address": "b.example", "weight": 7 }] });
        assert_eq!(read(Kind::Trunk, &original, &form), Ok(json!({ "channels": 40, "cps": null, "egress": egress })));
    }

    #[test]
    fn any_text_can_be_shown_and_entered() {
        for value in ["", " ", "^ab ", "\"\"", "\"", "\" a\"", "\"Alice\"", "plain"] {
            assert_eq!(unquoted(typed(&value.into()).trim()), value);
        }
    }

    #[test]
    fn untouched_rule_survives_the_addition_of_another() {
        let rule = json!({ "action": "called", "match": "^ab ", "value": "" });
        let original = json!({ "egress": { "rules": [rule] } });
        let form = [
            ("egress.rules[0].action", "called"),
            ("egress.rules[0].match", "\"^ab \""),
            ("egress.rules[0].value", "\"\""),
            ("egress.rules[1].action", "caller"),
            ("egress.rules[1].value", "\"\""),
        ];
        assert_eq!(read(Kind::Trunk, &original, &form[..3]), Ok(json!({})));
        let rules = json!([rule, { "action": "caller", "value": "" }]);
        assert_eq!(read(Kind::Trunk, &original, &form), Ok(json!({ "egress": { "rules": rules } })));
    }

    #[test]
    fn emptied_section_is_removed_and_a_wrong_number_names_its_field() {
        let original = json!({ "ingress": { "from": ["192.0.2.1/32"] } });
        assert_eq!(read(Kind::Trunk, &original, &[("ingress.from", "")]), Ok(json!({ "ingress": null })));
        let problem = read(Kind::Trunk, &original, &[("egress.timeout_seconds", "4 s")]).unwrap_err();
        assert_eq!(problem.field.as_deref(), Some("egress.timeout_seconds"));
    }

    #[test]
    fn route_may_have_the_empty_prefix_and_keeps_its_short_form() {
        let form = [("prefix", ""), ("trunks[0].trunk", "alpha")];
        assert_eq!(
            read(Kind::Route, &Value::Null, &form),
            Ok(json!({ "prefix": "", "trunks": [{ "trunk": "alpha" }] }))
        );
        assert_eq!(read(Kind::Route, &json!({ "prefix": "", "trunks": ["alpha"] }), &form), Ok(json!({})));
    }
}
