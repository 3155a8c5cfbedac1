//! Forms and their fields. A field shows the submitted value if there is one, so a rejected form loses nothing.

mod picker;

pub(crate) use picker::{read_destination, suggestions, zone_of_city};

use super::StatusColour;
use crate::context::Cx;
use api::Code;
use maud::{Markup, Render, html};
use schema::RowKey;

/// A form that is posted to `action`, or to this page if that is empty.
pub(crate) fn form(cx: &Cx, action: impl AsRef<str>, submit: impl Render, fields: impl Render) -> Markup {
    let action = if action.as_ref().is_empty() { cx.url_with(&[]) } else { action.as_ref().to_owned() };
    html! {
        form.form method="post" action=(action) enctype="multipart/form-data" {
            (hidden("_csrf", &cx.user.csrf))
            (fields)
            div.row.submit { button.primary { (submit) } }
        }
    }
}

/// A form that sets this page's query parameters.
pub(crate) fn filters(cx: &Cx, submit: impl Render, fields: impl Render) -> Markup {
    let unknown = |name| control::reports::filters::unknown_name(cx.view().tables(), name, cx.value(name)?);
    let names =
        ["trunk", "account", "payer", "vendor", "user"].into_iter().filter(|_| cx.principal().account.is_none());
    html! {
        form.filters action=(cx.path()) { (fields) button.primary { (submit) } }
        @for warning in names.filter_map(unknown) { (super::notice(StatusColour::Warn, super::capitalised(&warning))) }
    }
}

/// A form that consists of one button.
pub(crate) fn action(cx: &Cx, url: impl Render, label: impl Render, tone: StatusColour) -> Markup {
    html! { form.action method="post" action=(url) { (hidden("_csrf", &cx.user.csrf)) button.(tone.class()) { (label) } } }
}

pub(crate) fn hidden(name: &str, value: impl Render) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}

pub(crate) fn fieldset(legend: impl Render, fields: impl Render) -> Markup {
    html! { fieldset { legend { (legend) } div.fields { (fields) } } }
}

/// Whether one of these fields is marked as wrong. The quotes in users' text are escaped, so it cannot match.
pub(crate) fn has_error(fields: &Markup) -> bool {
    fields.0.contains("aria-invalid=\"true\"")
}

/// Fields that few users need. They are hidden unless the page's error may concern them.
pub(crate) fn more(cx: &Cx, summary: &str, fields: Markup) -> Markup {
    let is_unplaced = cx.problem.as_ref().is_some_and(|problem| problem.field.is_none());
    html! { details open[is_unplaced || has_error(&fields)] { summary { (summary) } (fields) } }
}

/// The hidden field `etag`: the version of a row that the form was made from. It is renewed only once the user has been
/// told of a conflict.
pub(crate) fn etag(cx: &Cx, key: &RowKey) -> Markup {
    let is_shown = cx.problem.as_ref().is_some_and(|problem| problem.code == Code::PreconditionFailed);
    let current = || cx.view().tables().show(key, &cx.audience()).map(|shown| shown.etag).unwrap_or_default();
    hidden("etag", cx.value("etag").filter(|_| !is_shown).map_or_else(current, str::to_owned))
}

enum FieldControl {
    /// An `input` element of this type.
    Input(&'static str),
    Number,
    Area,
    Select(Vec<(String, String)>),
}

/// A labelled field.
pub(crate) struct Field<'c> {
    cx: &'c Cx,
    name: String,
    label: String,
    control: FieldControl,
    default: String,
    hint: Option<Markup>,
    placeholder: Option<String>,
    autocomplete: &'static str,
    suggestions: Vec<String>,
    /// The URL of the suggestions for what the user has typed.
    source: Option<String>,
    /// What the script treats the field as.
    role: Option<&'static str>,
    is_required: bool,
    /// Whether a password, or a value that is not among the choices, is shown again.
    keeps_value: bool,
    is_destination: bool,
}

impl<'c> Field<'c> {
    fn new(cx: &'c Cx, name: &str, label: &str, control: FieldControl) -> Self {
        Self {
            cx,
            name: name.to_owned(),
            label: label.to_owned(),
            control,
            default: String::new(),
            hint: None,
            placeholder: None,
            autocomplete: "off",
            suggestions: Vec::new(),
            source: None,
            role: None,
            is_required: false,
            keeps_value: false,
            is_destination: false,
        }
    }

    pub(crate) fn text(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("text"))
    }

    /// A text field for a decimal. Browsers would localise the value of a number field.
    pub(crate) fn number(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Number)
    }

    /// Never shows a submitted value again.
    pub(crate) fn password(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("password")).autocomplete("new-password")
    }

    /// A password in the tables. Empty means unchanged there, so a form that is shown again must still hold it.
    pub(crate) fn secret(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self { keeps_value: true, ..Self::password(cx, name, label) }
    }

    pub(crate) fn area(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Area)
    }

    /// Submits `true` if it is ticked. Any default other than `false` ticks it.
    pub(crate) fn checkbox(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("checkbox"))
    }

    pub(crate) fn datetime(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("datetime-local"))
    }

    pub(crate) fn date(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("date"))
    }

    pub(crate) fn file(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self::new(cx, name, label, FieldControl::Input("file"))
    }

    /// `choices` are values with their labels.
    pub(crate) fn select(
        cx: &'c Cx,
        name: &str,
        label: &str,
        choices: impl IntoIterator<Item = (impl ToString, impl ToString)>,
    ) -> Self {
        let choices = choices.into_iter().map(|(value, label)| (value.to_string(), label.to_string())).collect();
        Self::new(cx, name, label, FieldControl::Select(choices))
    }

    /// Adds a choice to a select, or renames the one with this value.
    pub(crate) fn choice(mut self, value: impl ToString, label: impl ToString) -> Self {
        if let FieldControl::Select(choices) = &mut self.control {
            let new = (value.to_string(), label.to_string());
            match choices.iter_mut().find(|(own, _)| *own == new.0) {
                Some(known) => *known = new,
                None => choices.push(new),
            }
        }
        self
    }

    /// The value until the user submits another one.
    pub(crate) fn value(self, default: impl ToString) -> Self {
        Self { default: default.to_string(), ..self }
    }

    pub(crate) fn hint(self, hint: impl Render) -> Self {
        Self { hint: Some(hint.render()), ..self }
    }

    pub(crate) fn placeholder(self, example: impl ToString) -> Self {
        Self { placeholder: Some(example.to_string()), ..self }
    }

    pub(crate) fn autocomplete(self, autocomplete: &'static str) -> Self {
        Self { autocomplete, ..self }
    }

    pub(crate) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Offers values while the user types.
    pub(crate) fn suggest(self, values: impl IntoIterator<Item = impl ToString>) -> Self {
        Self { suggestions: values.into_iter().take(2000).map(|value| value.to_string()).collect(), ..self }
    }
}

impl Render for Field<'_> {
    fn render(&self) -> Markup {
        let Self { cx, name, label, control, hint, placeholder, is_required, source, role, .. } = self;
        let is_checkbox = matches!(control, FieldControl::Input("checkbox"));
        // A browser omits a checkbox that is not ticked.
        let default = if is_checkbox && !cx.form.is_empty() { "" } else { &self.default };
        let value = cx.raw(name).unwrap_or(default);
        let number = value.strip_prefix("number:").filter(|_| self.is_destination);
        let value = if number.is_some() { picker::TYPED_NUMBER_CHOICE } else { value };
        cx.drawn.lock().labels.push((name.clone(), label.clone()));
        let problems = cx.problem.iter().flat_map(|first| std::iter::once(first).chain(&first.more));
        let is_named = |field: &str| {
            field.strip_prefix(name.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('['))
        };
        let invalid = problems.filter_map(|problem| problem.field.as_deref()).any(is_named).then_some("true");
        // A page may have several forms with the same field.
        let id = format!("{name}-{}", cx.next_id());
        let (hint_id, list_id) = (format!("{id}-hint"), format!("{id}-list"));
        let described = hint.as_ref().map(|_| &hint_id);
        let list = (!self.suggestions.is_empty() || source.is_some()).then_some(&list_id);
        let input = |kind: &str, mode: Option<&str>| {
            let shown = match kind {
                "password" if self.keeps_value => cx.posted(name),
                "password" | "file" => None,
                "checkbox" => Some("true"),
                _ => Some(value),
            };
            html! {
                input id=(id) name=(name) type=(kind) value=[shown] inputmode=[mode] list=[list] placeholder=[placeholder]
                    checked[is_checkbox && !matches!(value, "" | "false")] required[*is_required]
                    autocomplete=(self.autocomplete) aria-invalid=[invalid] aria-describedby=[described]
                    data-source=[source] data-role=[role];
            }
        };
        html! {
            div.field.check[is_checkbox] {
                label for=(id) { (label) }
                @match control {
                    FieldControl::Input(kind) => { (input(kind, None)) }
                    FieldControl::Number => { (input("text", Some("decimal"))) }
                    FieldControl::Area => {
                        textarea id=(id) name=(name) rows=(value.lines().count().clamp(2, 12) + 1) placeholder=[placeholder]
                            required[*is_required] aria-invalid=[invalid] aria-describedby=[described] { (value) }
                    }
                    FieldControl::Select(choices) => {
                        select id=(id) name=(name) required[*is_required] aria-invalid=[invalid] aria-describedby=[described]
                            data-role=[role] {
                            @for (own, label) in choices { option value=(own) selected[own == value] { (label) } }
                            @if self.keeps_value && !choices.iter().any(|(own, _)| own == value) {
                                option value=(value) selected { (super::destination(value)) }
                            }
                        }
                        @if self.is_destination {
                            @let name = format!("{name}-typed");
                            input.typed name=(name) value=[cx.raw(&name).or(number)] list=[list] data-source=[source]
                                aria-label={ (label) ": phone number" } placeholder="+447700900123" autocomplete="off";
                        }
                    }
                }
                @if let Some(id) = list { datalist id=(id) { @for value in &self.suggestions { option value=(value) {} } } }
                @if let Some(hint) = hint { div.hint id=(hint_id) { (hint) } }
            }
        }
    }
}
