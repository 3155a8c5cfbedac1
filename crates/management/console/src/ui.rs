//! The components that pages are built from. All text is escaped.

mod field;
mod format;
mod labels;
mod message;
mod qr;
mod revision;

pub(crate) use field::{
    Field, action, etag, fieldset, filters, form, has_error, hidden, more, read_destination, suggestions, zone_of_city,
};
pub(crate) use format::{ago, capitalised, count, duration, grouped, input_time, shortened, simulated, time};
pub(crate) use labels::{destination, label, words};
pub(crate) use message::ErrorRewordingContext;
pub(crate) use qr::qr_code;
pub(crate) use revision::revision_line;

use crate::context::Cx;
use api::{Missing, Problem};
use maud::{Markup, Render, html};
use schema::Kind;

/// What a colour says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum StatusColour {
    #[default]
    Neutral,
    Good,
    Warn,
    Bad,
    Info,
}

impl StatusColour {
    /// The CSS class.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
            Self::Info => "info",
        }
    }
}

pub(crate) fn card(title: impl Render, body: impl Render) -> Markup {
    card_with(title, "", body)
}

pub(crate) fn card_with(title: impl Render, actions: impl Render, body: impl Render) -> Markup {
    html! { section.card { div.card-head { h2 { (title) } div.row { (actions) } } (body) } }
}

/// Puts its children side by side, or below each other on a phone.
pub(crate) fn columns(body: impl Render) -> Markup {
    html! { div.columns { (body) } }
}

/// A row of [`stat`] tiles.
pub(crate) fn stats(tiles: impl Render) -> Markup {
    html! { div.stats { (tiles) } }
}

pub(crate) fn stat(label: impl Render, value: impl Render, note: impl Render, tone: StatusColour) -> Markup {
    html! { div.stat.(tone.class()) { div.label { (label) } div.value { (value) } div.note { (note) } } }
}

pub(crate) fn badge(tone: StatusColour, text: impl Render) -> Markup {
    html! { span.badge.(tone.class()) { (text) } }
}

pub(crate) fn notice(tone: StatusColour, body: impl Render) -> Markup {
    html! { div.notice.(tone.class()) { (body) } }
}

/// An error with its location and fix.
pub(crate) fn problem(problem: &Problem) -> Markup {
    form_problem(problem, &[])
}

/// Like [`problem`], on a page that has fields with these names and labels.
pub(crate) fn form_problem(problem: &Problem, fields: &[(String, String)]) -> Markup {
    const MAX_SHOWN_PROBLEMS: usize = 20;
    html! {
        div.notice.bad role="alert" {
            @for one in std::iter::once(problem).chain(&problem.more).take(MAX_SHOWN_PROBLEMS) {
                p {
                    @let wording = wording(fields, one);
                    strong { (sentence(&wording.statement(&one.error))) }
                    @let hint = wording.hint(one.hint.as_deref().unwrap_or_default());
                    @if !hint.is_empty() { " " (sentence(&hint)) }
                    @if let Some(place) = one.place.as_ref().filter(|_| one.place != one.field) { " (" (place) ")" }
                }
            }
            @if problem.more.len() >= MAX_SHOWN_PROBLEMS { p { "And " (problem.more.len() + 1 - MAX_SHOWN_PROBLEMS) " more." } }
        }
    }
}

fn wording<'f>(fields: &'f [(String, String)], problem: &'f Problem) -> ErrorRewordingContext<'f> {
    ErrorRewordingContext { fields, field: problem.field.as_deref().unwrap_or_default() }
}

/// A warning of a lower crate.
pub(crate) fn warning(message: &str) -> Markup {
    notice(StatusColour::Warn, sentence(&ErrorRewordingContext::default().statement(message)))
}

/// Formats a message of a lower crate as a sentence.
pub(crate) fn sentence(message: &str) -> Markup {
    prose(&(capitalised(message.trim_end_matches('.')) + "."))
}

/// Shows the parts of a text that are in backticks as code.
pub(crate) fn prose(text: &str) -> Markup {
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// Stands in for a list or chart without data, and says how to get some.
pub(crate) fn empty(title: impl Render, hint: impl Render) -> Markup {
    html! { div.empty { strong { (title) } div { (hint) } } }
}

pub(crate) fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! { dl.facts { @for (name, value) in facts { dt { (name) } dd { (value) } } } }
}

/// A bar that is filled to `fraction`, from 0 to 1.
pub(crate) fn meter(fraction: f64, tone: StatusColour, label: impl Render) -> Markup {
    let percent = if fraction.is_nan() { 0.0 } else { fraction.clamp(0.0, 1.0) * 100.0 };
    html! {
        span.meter.(tone.class()) {
            svg aria-hidden="true" { rect width=(format!("{percent:.1}%")) height="100%" {} }
            span { (label) }
        }
    }
}

/// Preformatted text with a button that copies it.
pub(crate) fn code(text: impl Render) -> Markup {
    html! { div.code { pre { (text) } button.small type="button" data-copy { "Copy" } } }
}

/// Links that set a parameter to one of the values. The first is the default.
pub(crate) fn tabs(cx: &Cx, parameter: &str, choices: &[(&str, &str)]) -> Markup {
    let current = cx.value(parameter).or(choices.first().map(|(value, _)| *value));
    html! {
        div.tabs {
            @for (value, label) in choices {
                @let marker = (current == Some(*value)).then_some("true");
                a href=(cx.url_with(&[(parameter, value)])) aria-current=[marker] { (label) }
            }
        }
    }
}

/// A warning that figures are incomplete; nothing if all nodes have answered.
pub(crate) fn missing(nodes: &[Missing]) -> Markup {
    let names: Vec<String> = nodes.iter().map(|missing| format!("{} ({})", missing.node, missing.why)).collect();
    html! { @if !names.is_empty() { (notice(StatusColour::Warn, format!("Not included: {}.", names.join(", ")))) } }
}

/// A region that the browser replaces every two seconds with its namesake from a new copy of the page.
pub(crate) fn live(id: &str, body: impl Render) -> Markup {
    live_every(id, 2, body)
}

pub(crate) fn live_every(id: &str, seconds: u32, body: impl Render) -> Markup {
    html! { div.live id=(id) data-live=(seconds) { (body) } }
}

pub(crate) fn link_button(url: impl Render, label: impl Render) -> Markup {
    html! { a.button href=(url) { (label) } }
}

pub(crate) fn primary_link(url: impl Render, label: impl Render) -> Markup {
    html! { a.button.primary href=(url) { (label) } }
}

/// The heading of a table.
pub(crate) fn table_title(kind: Kind) -> String {
    let title = match kind.as_str() {
        "deck" => "Rate decks",
        "plan" => "Routing plans",
        "user" => "SIP users",
        "port" => "Port orders",
        "ported" => "Ported numbers",
        "dno" => "Do-not-originate list",
        "exchange" => "Exchange rates",
        "band" => "Time bands",
        word => return format!("{}{}s", word[..1].to_uppercase(), &word[1..]),
    };
    title.to_owned()
}

/// The lines of a diff, coloured by their first character.
pub(crate) fn diff(lines: &[String]) -> Markup {
    const MAX_SHOWN_DIFF_LINES: usize = 500;
    let class = |line: &str| match line.get(..2) {
        Some("+ ") => "good",
        Some("- ") => "bad",
        Some("~ ") => "info",
        _ => "neutral",
    };
    html! {
        ul.diff {
            @for line in lines.iter().take(MAX_SHOWN_DIFF_LINES) { li.(class(line)) { (line.replace(" -> ", " → ")) } }
            @if lines.len() > MAX_SHOWN_DIFF_LINES { li { "and " (count((lines.len() - MAX_SHOWN_DIFF_LINES) as u64)) " more" } }
        }
    }
}
