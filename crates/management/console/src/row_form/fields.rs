//! Renders the fields of a row.

use super::layout::{FormLayout, has_entries, is_country};
use super::reader::{entries, index_in, typed};
use crate::Cx;
use crate::ui::{self, ErrorRewordingContext, Field};
use maud::{Markup, Render as _, html};
use schema::Kind;
use schema::column::{Column, JsonType, ReferenceKind, TableDescription, plain};
use serde_json::Value;
use std::collections::BTreeSet;

/// The most entries of a list that are shown, which bounds the size of a page. Further ones stay as they are.
const MAX_LIST_FIELD_ENTRIES: usize = 300;
const QUOTING_HINT: &str = "Write \"\" for empty text, and use quotes to keep a leading or trailing space.";

/// A column with the name of its field, and its value.
type ColumnField<'v> = (&'static Column, String, &'v Value);

pub(super) struct FieldRenderer<'f> {
    pub(super) cx: &'f Cx,
    pub(super) layout: FormLayout<'f>,
    /// The account whose rows the pickers offer.
    pub(super) account: Option<&'f str>,
}

impl<'f> FieldRenderer<'f> {
    pub(super) fn all(&self, row: &Value) -> Markup {
        let usual = self.layout.usual(row);
        let value = |path: &str| path.split('.').fold(row, |table, key| &table[key]);
        let items = usual.iter().map(|&(column, path)| (column, path.to_owned(), value(path))).collect();
        let (first, shown) = (self.group(items, &[], true), Vec::from_iter(usual.iter().map(|(_, path)| *path)));
        let rest = self.section(self.layout.kind.section(), row, "", &shown);
        html! { (first) @if !rest.0.is_empty() { (ui::more(self.cx, "More settings", rest)) } }
    }

    fn label(&self, name: &str) -> String {
        ui::label(&format!("{}.{name}", self.layout.kind))
    }

    /// The fields of a table, except those that are `shown` already. `path` is empty or ends with a dot.
    fn section(&self, section: &'static TableDescription, row: &Value, path: &str, shown: &[&str]) -> Markup {
        let items = section.columns.iter().map(|column| (column, format!("{path}{}", column.key), &row[column.key]));
        let items = items.filter(|(column, name, _)| self.layout.has(column, name) && !shown.contains(&name.as_str()));
        self.group(items.collect(), shown, false)
    }

    fn group(&self, items: Vec<ColumnField<'_>>, shown: &[&str], is_usual: bool) -> Markup {
        let (compound, simple): (Vec<ColumnField<'_>>, Vec<ColumnField<'_>>) =
            items.into_iter().partition(|(column, ..)| column.nested().is_some() || has_entries(column));
        html! {
            @if !simple.is_empty() {
                div.fields { @for (column, name, value) in &simple { (self.field(column, name, value)) } }
            }
            @for (column, name, value) in &compound { (self.compound(column, name, value, shown, is_usual)) }
        }
    }

    /// A nested table, or a list with entries.
    fn compound(&self, column: &Column, name: &str, value: &Value, shown: &[&str], is_usual: bool) -> Markup {
        let body = match column.nested().filter(|_| !column.is_list) {
            Some(inner) => self.section(inner, value, &format!("{name}."), shown),
            None => self.list(column, name, value),
        };
        if body.0.is_empty() {
            return body;
        }
        let is_filled = self.cx.form.iter().any(|(field, typed)| field.starts_with(name) && !typed.is_empty());
        html! {
            @if is_usual {
                fieldset.part { legend { (self.label(name)) } (body) }
            } @else {
                details open[is_filled || column.is_required || !value.is_null() || ui::has_error(&body)] {
                    summary { (self.label(name)) } (body)
                }
            }
        }
    }

    /// The stored and the posted entries, and an empty one that the script copies.
    fn list(&self, column: &Column, name: &str, value: &Value) -> Markup {
        let (stored, label) = (entries(column, value), self.label(name));
        let filled = self.cx.form.iter().filter(|(_, typed)| !typed.is_empty());
        let used: BTreeSet<usize> =
            filled.filter_map(|(field, _)| index_in(field, name)).chain(0..stored.len()).collect();
        let spare = used.last().map_or(0, |last| last + 1);
        let entry = |at: usize| {
            let (name, value) = (format!("{name}[{at}]"), stored.get(at).unwrap_or(&Value::Null));
            match column.nested() {
                Some(inner) => self.section(inner, value, &format!("{name}."), &[]),
                None => self.field(column, &name, value),
            }
        };
        html! {
            p.hint { (self.hint(column, name)) @if column.key == "rules" { " " (QUOTING_HINT) } }
            div.entries {
                @for at in used.into_iter().take(MAX_LIST_FIELD_ENTRIES).chain([spare]) {
                    div.entry role="group" aria-label={ (label) " " (at + 1) } data-entry={ (name) "[" (at) "]" } {
                        (entry(at))
                        button.small type="button" data-remove { "Remove" }
                    }
                }
                button.small type="button" data-add { "Add another" }
            }
        }
    }

    /// The first sentence of a column's description, without the TOML syntax of its examples.
    fn hint(&self, column: &Column, name: &str) -> Markup {
        let meaning = plain(column.meaning).replace("[\"", "").replace("\"]", "").replace('"', "");
        let first = meaning.split(". ").next().unwrap_or_default();
        let (section, above) = (self.layout.kind.section(), name.strip_suffix(column.key).unwrap_or_default());
        let keys = first.split('`').skip(1).step_by(2).map(|key| format!("{above}{key}"));
        let fields: Vec<_> =
            keys.filter(|it| section.column(it).is_some()).map(|it| (it.clone(), self.label(&it))).collect();
        html! {
            (ui::sentence(&ErrorRewordingContext { fields: &fields, field: name }.statement(first)))
            @if let Some(zero) = meaning.split(". ").skip(1).find(|it| it.starts_with("0 ")) { " " (ui::sentence(zero)) }
            @if column.unset == "all" { " Leave it empty for all." }
            @if name == "prefix" { " Leave it empty for the default, which matches every number." }
        }
    }

    fn field(&self, column: &Column, name: &str, value: &Value) -> Markup {
        let mut field = self.control(column, name, value).value(typed(value));
        let may_be_empty = name == "prefix" || (column.is_secret() && !self.layout.is_new);
        if column.is_required && name == column.key && !may_be_empty {
            field = field.required();
        }
        // The entries of a list have no room for hints.
        if name.contains('[') { field.render() } else { field.hint(self.hint(column, name)).render() }
    }

    fn control(&self, column: &Column, name: &str, value: &Value) -> Field<'f> {
        let (cx, label) = (self.cx, &self.label(name));
        let default = column.default.as_ref().map(typed).unwrap_or_default().replace('\n', ", ").replace('"', "");
        let select = |choices: Vec<(&str, String)>| {
            let unset = choices.iter().find(|(own, _)| *own == default).map(|(_, text)| format!("Default: {text}"));
            Field::select(cx, name, label, [("", unset.unwrap_or_default())].into_iter().chain(choices))
        };
        match (column.kind(), column.keywords(), column.value.refers) {
            _ if column.is_secret() && self.layout.is_new && !value.is_null() => Field::text(cx, name, label),
            _ if column.is_secret() && self.layout.is_new => Field::secret(cx, name, label),
            _ if column.is_secret() => Field::secret(cx, name, label).placeholder("Unchanged if empty"),
            (_, _, Some(refers)) => self.picker(column, refers, name, label),
            (_, Some(words), _) => select(words.into_iter().map(|word| (word, word.replace('_', " "))).collect()),
            (JsonType::Boolean, ..) => select(vec![("true", "yes".to_owned()), ("false", "no".to_owned())]),
            _ if is_country(column) => Field::country(cx, name, label),
            _ if column.key == "content" => Field::area(cx, name, label),
            _ if column.key == "timezone" => Field::zone(cx, name, label),
            _ if column.is_list && default.is_empty() => Field::area(cx, name, label).placeholder("One per line"),
            _ if column.is_list => Field::area(cx, name, label).placeholder(&default),
            _ => Field::text(cx, name, label).placeholder(&default),
        }
    }

    fn picker(&self, column: &Column, refers: ReferenceKind, name: &str, label: &str) -> Field<'f> {
        let Self { cx, account, layout } = *self;
        match refers {
            ReferenceKind::Destination => Field::destination_among(cx, name, label, account, |kind| match column.key {
                "members" => matches!(kind, Kind::User | Kind::Trunk),
                _ => kind != Kind::Plan || !matches!(layout.kind, Kind::User | Kind::Group | Kind::Menu | Kind::Queue),
            }),
            ReferenceKind::CallerId | ReferenceKind::Number => Field::row(cx, name, label, Kind::Number, account),
            ReferenceKind::Table(table) => match Kind::of_word(table) {
                Some(Kind::Zone) => {
                    Field::row(cx, name, label, Kind::Zone, None).choice("invalid", "An invalid caller ID")
                }
                Some(Kind::Account) if layout.kind == Kind::Number => Field::customer(cx, label),
                Some(kind) => Field::row(cx, name, label, kind, account.filter(|_| kind == Kind::Announcement)),
                None => Field::text(cx, name, label),
            },
        }
    }
}
