//! The step of an import that shows the start of the file, and asks what its columns and remarks mean.

use super::{ImportForm, reworded, steps};
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use api::{ImportOption, ImportPreview, ImportQuestion, Imported, Problem, ProposedMapping, add_import_answer};
use maud::{Markup, html};

/// The most questions on one page. An answer often settles those that follow.
const MAX_IMPORT_QUESTIONS_PER_PAGE: usize = 10;

/// The options that fill gaps in a sheet, with their labels. The importer rarely has to ask for them.
const IMPORT_FALLBACK_OPTIONS: [(&str, &str); 2] = [
    ("increment", "Billing increment for rows without one, such as 60/1"),
    ("from", "Effective date for rows without one, such as 2027-01-31"),
];

/// The fields of the sample rates, with their headings.
const SAMPLE_RATE_ROW_COLUMNS: [(&str, &str); 12] = [
    ("prefix", "Prefix"),
    ("destination", "Destination"),
    ("qualifier", "Applies to"),
    ("rate", "Per minute"),
    ("first_rate", "First increment"),
    ("connect_fee", "Connect fee"),
    ("increment", "Increment"),
    ("grace_seconds", "Grace seconds"),
    ("short_call_seconds", "Short-call seconds"),
    ("short_call_fee", "Short-call fee"),
    ("from", "From"),
    ("to", "To"),
];

fn pair(text: &str) -> Option<(String, String)> {
    text.split_once('=').map(|(option, value)| (option.to_owned(), value.to_owned()))
}

/// What earlier pages proposed, whether or not the user accepted it.
pub(super) fn offered(cx: &Cx) -> ProposedMapping {
    ProposedMapping { answers: Vec::new(), offered: cx.values("offered").into_iter().filter_map(pair).collect() }
}

/// The options that earlier pages collected, and those together with this form's answers.
pub(super) fn options(cx: &Cx) -> (ImportForm, ImportForm) {
    let earlier: ImportForm = cx.values("option").into_iter().filter_map(pair).collect();
    let mut all = earlier.clone();
    for question in 0..MAX_IMPORT_QUESTIONS_PER_PAGE {
        let input = |choice: &str| cx.value(&format!("input.{question}.{choice}"));
        let selected = cx.value(&format!("answer.{question}")).and_then(|it| it.split_once(':'));
        // Typing beside an answer selects it, unless another is selected.
        let name = format!("typed.{question}");
        let filled = cx.values(&name).into_iter().filter_map(|it| it.split_once(':')).find(|it| input(it.0).is_some());
        let Some((choice, answer)) = selected.or(filled) else { continue };
        let typed = input(choice).unwrap_or_default();
        pair(&format!("{answer}{typed}")).into_iter().for_each(|answer| add_import_answer(&mut all, answer));
    }
    for (place, header) in (0..).map_while(|place| Some((place, cx.value(&format!("header.{place}"))?))) {
        let field = cx.value(&format!("field.{place}"));
        if field != cx.value(&format!("detected.{place}")) {
            let (option, value) = match field {
                Some(field) => ("column", format!("{header}={field}")),
                None => ("ignore_column", header.to_owned()),
            };
            add_import_answer(&mut all, (option.to_owned(), value));
        }
    }
    for (option, _) in IMPORT_FALLBACK_OPTIONS {
        // An emptied field withdraws its option.
        all.retain(|answer| answer.0 != option || !earlier.contains(answer));
        let is_answered = all.iter().any(|answer| answer.0 == option);
        all.extend(cx.value(option).filter(|_| !is_answered).map(|value| (option.to_owned(), value.to_owned())));
    }
    (earlier, all)
}

pub(super) fn page(
    cx: &Cx,
    draft: &Imported,
    options: &ImportForm,
    proposed: &ProposedMapping,
    problem: Option<&Problem>,
) -> Reply {
    let preview = draft.preview.clone().unwrap_or_default();
    let is_given = |(option, value): &&(String, String)| {
        !proposed.answers.iter().any(|(it, _)| it.option == *option && it.value == *value)
    };
    let is_complete = preview.questions.is_empty() && !proposed.answers.is_empty();
    let fields = html! {
        @for name in ["deck", "replace", "file"] { (ui::hidden(name, cx.value(name).unwrap_or_default())) }
        (ui::hidden("mapped", "true"))
        @for (option, value) in options.iter().filter(is_given) { (ui::hidden("option", format!("{option}={value}"))) }
        @for (option, value) in &proposed.offered { (ui::hidden("offered", format!("{option}={value}"))) }
        @if !preview.columns.is_empty() { (columns(&preview)) }
        @if !proposed.answers.is_empty() { (proposal(proposed)) }
        @if !draft.samples.is_empty() { (samples(draft)) }
        @for (place, one) in preview.questions.iter().take(MAX_IMPORT_QUESTIONS_PER_PAGE).enumerate() { (question(place, one)) }
        @if preview.questions.len() > MAX_IMPORT_QUESTIONS_PER_PAGE { p.muted { (preview.questions.len() - MAX_IMPORT_QUESTIONS_PER_PAGE) " more follow." } }
        div.pair {
            @for (option, label) in IMPORT_FALLBACK_OPTIONS {
                @let value = options.iter().rev().find(|(name, _)| name == option).map(|(_, value)| value.as_str());
                @let value = cx.posted(option).filter(|typed| !typed.is_empty()).or(value);
                label.field { (label) input type="text" name=(option) value=[value]; }
            }
        }
    };
    let body = html! {
        (steps(1))
        @if let Some(problem) = problem { (ui::problem(problem)) }
        @if preview.questions.is_empty() {
            (ui::notice(
                StatusColour::Good,
                format!("All {} rows can be read. Check that the columns are right.", ui::count(draft.rows)),
            ))
        } @else {
            (ui::notice(
                StatusColour::Warn,
                "The sheet leaves questions open. The deck remembers your answers for the next one.",
            ))
        }
        div.card.mapping { (ui::form(cx, "", if is_complete { "Accept mapping" } else { "Continue" }, fields)) }
    };
    let actions = ui::link_button(cx.url_with(&[("deck", cx.required("deck")?), ("file", "")]), "Upload another file");
    cx.page_with(format!("Columns of {}", cx.file("file")?.name), actions, body)
}

fn proposal(proposed: &ProposedMapping) -> Markup {
    html! {
        fieldset.question {
            legend { "Proposed mapping" }
            p.muted { "If a line is wrong, untick it. The next page then lets you choose." }
            @for (answer, text) in &proposed.answers {
                // These are changed in their own fields below.
                @let has_field = IMPORT_FALLBACK_OPTIONS.iter().any(|(option, _)| *option == answer.option);
                div { label {
                    input type="checkbox" name="option" value={ (answer.option) "=" (answer.value) }
                        checked disabled[has_field];
                    span { (ui::prose(text)) }
                } }
            }
        }
    }
}

fn samples(draft: &Imported) -> Markup {
    let is_filled = |(field, _): &(&str, &str)| {
        draft.samples.iter().any(|row| row.get(*field).is_some_and(|value| !value.is_empty()))
    };
    let shown: Vec<_> = SAMPLE_RATE_ROW_COLUMNS.into_iter().filter(is_filled).collect();
    html! {
        div.scroll tabindex="0" role="region" aria-label="Sample rates" {
            table.sheet {
                caption { "Sample rates, as they will be imported" }
                thead { tr { @for (_, heading) in &shown { th { (heading) } } } }
                tbody {
                    @for row in &draft.samples {
                        tr { @for (field, _) in &shown { td { (row.get(*field).map_or("", String::as_str)) } } }
                    }
                }
            }
        }
    }
}

fn columns(preview: &ImportPreview) -> Markup {
    let is_unique =
        |header: &str| preview.columns.iter().filter(|it| it.header.eq_ignore_ascii_case(header)).count() == 1;
    html! {
        div.scroll tabindex="0" role="region" aria-label="The first rows of the sheet" {
            table.sheet {
                thead { tr {
                    @for (place, column) in preview.columns.iter().enumerate() {
                        @let (name, detected) = (format!("field.{place}"), column.field.as_deref().unwrap_or_default());
                        // A stored header still fits when the carrier moves the column; its number does not.
                        @let header =
                            if is_unique(&column.header) { column.header.clone() } else { (place + 1).to_string() };
                        th {
                            (ui::hidden(&format!("header.{place}"), &header))
                            (ui::hidden(&format!("detected.{place}"), detected))
                            label for=(name) { (column.header) }
                            select id=(name) name=(name) {
                                option value="" { "Not imported" }
                                @for field in &preview.fields {
                                    option value=(field) selected[field == detected] { (field.replace('_', " ")) }
                                }
                            }
                        }
                    }
                } }
                tbody {
                    @for row in &preview.rows {
                        tr {
                            @for place in 0..preview.columns.len() {
                                td { (row.get(place).map_or("", String::as_str)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn question(place: usize, ImportQuestion { problem, answers }: &ImportQuestion) -> Markup {
    if answers.is_empty() {
        return ui::problem(problem);
    }
    // The selects above the columns already offer every field.
    let is_new = |(_, answer): &(usize, &ImportOption)| answer.input.as_deref().is_none_or(|it| !it.ends_with("FIELD"));
    html! {
        fieldset.question {
            legend { (ui::sentence(&reworded(&problem.error))) }
            @if let Some(at) = &problem.place { p.muted { (ui::prose(at)) } }
            @for (choice, answer) in answers.iter().enumerate().filter(is_new) {
                @let value = format!("{choice}:{}={}", answer.option, answer.value);
                div {
                    label {
                        input type="radio" name={ "answer." (place) } value=(value);
                        span { (ui::prose(&answer.label())) }
                    }
                    @if let Some(input) = &answer.input {
                        (ui::hidden(&format!("typed.{place}"), &value))
                        input type="text" name={ "input." (place) "." (choice) } aria-label=(input)
                            placeholder=(input.to_lowercase());
                    }
                }
            }
            @if answers.iter().enumerate().any(|answer| !is_new(&answer)) {
                p.muted { "You can choose any column's field in the table above." }
            }
        }
    }
}
