//! Reads a posted form as a JSON Merge Patch (RFC 7396).

use super::layout::{FormLayout, has_entries};
use crate::ui;
use api::Problem;
use schema::column::{Column, CustomerAccess, JsonType, ReferenceKind, TableDescription};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// What a field holds for this value. A list has one entry per line.
pub(super) fn typed(value: &Value) -> String {
    match (value.as_array(), value.as_str()) {
        (Some(items), _) => items.iter().map(typed).collect::<Vec<_>>().join("\n"),
        (_, Some(exact)) if needs_quotes(exact) => format!("\"{exact}\""),
        (_, Some(text)) => text.to_owned(),
        _ if value.is_null() => String::new(),
        _ => value.to_string(),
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
pub(super) fn merged(old: &Value, patch: Value) -> Value {
    let Value::Object(changes) = patch else { return patch };
    let mut fields = old.as_object().cloned().unwrap_or_default();
    for (key, change) in changes {
        let value = merged(&old[key.as_str()], change);
        fields.insert(key, value);
    }
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

fn is_blank(value: &Value) -> bool {
    value.is_null() || value.as_object().is_some_and(Map::is_empty)
}

/// The entries of a list, with the short form of a table written out.
pub(super) fn entries(column: &Column, list: &Value) -> Vec<Value> {
    let long = |item: &Value| match column.nested().and_then(TableDescription::short_form) {
        Some(key) if item.is_string() => Value::from_iter([(key, item.clone())]),
        _ => item.clone(),
    };
    list.as_array().into_iter().flatten().map(long).collect()
}

/// The index of the entry of `list` that a field belongs to.
pub(super) fn index_in(field: &str, list: &str) -> Option<usize> {
    field.strip_prefix(list)?.strip_prefix('[')?.split_once(']')?.0.parse::<u16>().ok().map(usize::from)
}

pub(super) struct FormReader<'f> {
    /// The country of national numbers.
    pub(super) country: Option<schema::Country>,
    pub(super) layout: FormLayout<'f>,
    pub(super) posted: BTreeMap<&'f str, &'f str>,
}

impl FormReader<'_> {
    /// The fields that the user has changed from `original`. `path` is empty or ends with a dot.
    pub(super) fn changes(
        &self,
        section: &TableDescription,
        original: &Value,
        path: &str,
    ) -> Result<Map<String, Value>, Problem> {
        let (mut changes, mut problems) = (Map::new(), Vec::new());
        for column in &section.columns {
            let (name, old) = (format!("{path}{}", column.key), &original[column.key]);
            let change = match column.nested() {
                _ if !self.layout.has(column, &name) => Ok(None),
                _ if has_entries(column) => self.list(column, old, &name),
                Some(inner) => self.table(inner, old, &name),
                None => self.simple(column, old, &name),
            };
            match change {
                Ok(change) => changes.extend(change.map(|value| (column.key.to_owned(), value))),
                Err(problem) => problems.push(problem),
            }
        }
        Problem::unless_none(problems).map(|()| changes)
    }

    /// The patch of a nested table, `Null` if the user has emptied it, or `None` if it is unchanged.
    fn table(&self, section: &TableDescription, old: &Value, name: &str) -> Result<Option<Value>, Problem> {
        let changes = Value::Object(self.changes(section, old, &format!("{name}."))?);
        let has_unseen =
            self.layout.rights.is_some() && section.columns.iter().any(|it| it.customer == CustomerAccess::Hidden);
        let is_emptied = !has_unseen && is_blank(&merged(old, changes.clone()));
        Ok((!is_blank(&changes)).then_some(if is_emptied { Value::Null } else { changes }))
    }

    /// A merge patch replaces a list as a whole.
    fn list(&self, column: &Column, old: &Value, name: &str) -> Result<Option<Value>, Problem> {
        let (old, mut new) = (entries(column, old), Vec::new());
        let posted: &BTreeMap<&str, &str> = &self.posted;
        let fields =
            posted.range::<&str, _>(name..).map(|(field, _)| *field).take_while(|field| field.starts_with(name));
        for at in fields.filter_map(|field| index_in(field, name)).chain(0..old.len()).collect::<BTreeSet<usize>>() {
            let (name, entry) = (format!("{name}[{at}]"), old.get(at).unwrap_or(&Value::Null));
            let change = match column.nested() {
                Some(inner) => self.table(inner, entry, &name)?,
                None => self.simple(column, entry, &name)?,
            };
            new.push(change.map_or_else(|| entry.clone(), |change| merged(entry, change)));
        }
        new.retain(|entry| !is_blank(entry));
        Ok((new != old).then(|| if new.is_empty() { Value::Null } else { new.into() }))
    }

    /// The new value of one field, `Null` to remove it, or `None` if it is unchanged.
    fn simple(&self, column: &Column, old: &Value, name: &str) -> Result<Option<Value>, Problem> {
        let posted = match self.posted.get(name) {
            None => return Ok(None),
            Some(_) if column.value.refers == Some(ReferenceKind::Destination) => {
                ui::read_destination(name, self.country, |name| self.posted.get(name).copied())?
            }
            Some(text) => (*text).to_owned(),
        };
        let is_list = column.is_list && !has_entries(column);
        // Free text may contain commas.
        let is_separator = |sign: char| is_list && (sign == '\n' || sign == ',' && !column.value.is_free_text);
        let items: Vec<&str> = posted.split(is_separator).map(str::trim).filter(|item| !item.is_empty()).collect();
        // The default route has the empty prefix.
        if items.is_empty() && name == "prefix" {
            return Ok((*old != "").then(|| "".into()));
        }
        if [items.join("\n"), posted.replace('\r', "")].contains(&typed(old)) {
            return Ok(None);
        }
        let parse = |item: &&str| match column.kind() {
            JsonType::Integer => item.parse::<u64>().map(Value::from).map_err(|_| {
                Problem::new(422, format!("`{item}` is not a whole number")).field(name).hint("use digits only")
            }),
            JsonType::Boolean => Ok((*item == "true").into()),
            JsonType::Text if column.value.format == Some("e164") => Ok(importer::typed_number(item, self.country)
                .map_or_else(|| (*item).into(), |number| number.to_string().into())),
            JsonType::Text if column.key == "timezone" => Ok(ui::zone_of_city(item).into()),
            JsonType::Text | JsonType::Object(_) => Ok(unquoted(item).into()),
        };
        let mut values: Vec<Value> = items.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Some(if is_list && !values.is_empty() { values.into() } else { values.pop().unwrap_or_default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Kind;
    use serde_json::json;

    fn read(kind: Kind, original: &Value, form: &[(&'static str, &'static str)]) -> Result<Value, Problem> {
        let layout = FormLayout {
            kind,
            only: None,
            is_new: original.is_null(),
            has_account: false,
            rights: None,
            reseller_columns: None,
        };
        FormReader { country: None, layout, posted: form.iter().copied().collect() }
            .changes(kind.section(), original, "")
            .map(Value::Object)
    }

    #[test]
    fn entries_are_added_and_removed_in_one_patch() {
        let form = [
            ("members[0]", ""),
            ("members[2]", "trunk:pbx"),
            ("members[2]-typed", "+442071230000"),
            ("members[3]", "number"),
            ("members[3]-typed", "+44 (0)7700 900123"),
            ("members[10]", "number"),
            ("members[10]-typed", "Phone carol"),
            ("members[11]", ""),
        ];
        let members = ["user:bob", "trunk:pbx", "number:+447700900123", "user:carol"];
        let original = json!({ "members": ["user:alice", "user:bob"] });
        assert_eq!(read(Kind::Group, &original, &form), Ok(json!({ "members": members })));
        assert_eq!(read(Kind::Group, &original, &form[..4]).unwrap_err().field.as_deref(), Some("members[3]"));
    }

    #[test]
    fn section_keeps_the_columns_that_have_no_field() {
        let original = json!({ "ingress": { "from": ["192.0.2.1/32"], "username": "pbx" } });
        assert_eq!(read(Kind::Trunk, &original, &[("ingress.from", "")]), Ok(json!({ "ingress": { "from": null } })));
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
