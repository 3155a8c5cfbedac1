//! One thing that needs attention, and how a list of them looks.

use crate::Cx;
use crate::chart::{self, SeriesColour};
use crate::ui::{self, StatusColour};
use maud::{Markup, html};

/// How urgent a trouble is, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Severity {
    /// Calls fail or money is lost.
    Critical,
    Warning,
    /// Intended, or over.
    Notice,
}

impl Severity {
    fn badge(self) -> Markup {
        match self {
            Self::Critical => ui::badge(StatusColour::Bad, "Critical"),
            Self::Warning => ui::badge(StatusColour::Warn, "Warning"),
            Self::Notice => ui::badge(StatusColour::Info, "Notice"),
        }
    }
}

pub(super) struct HealthIssue {
    pub(super) severity: Severity,
    pub(super) title: String,
    pub(super) detail: String,
    /// The page with the details or the remedy.
    pub(super) href: Option<String>,
    pub(super) trend: Option<Sparkline>,
}

/// The course of the figure concerned. It is drawn only if its trouble is shown.
pub(super) struct Sparkline {
    pub(super) title: &'static str,
    pub(super) colour: SeriesColour,
    pub(super) values: Vec<Option<f64>>,
}

impl HealthIssue {
    pub(super) fn new(severity: Severity, title: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { severity, title: title.into(), detail: detail.into(), href: None, trend: None }
    }

    pub(super) fn link(self, href: String) -> Self {
        Self { href: Some(href), ..self }
    }
}

/// The first `limit` troubles, with a link to all. In an outage, every customer has one.
pub(super) fn shortlist(cx: &Cx, troubles: &[HealthIssue], limit: usize) -> Markup {
    let shown = if cx.value("all").is_some() { troubles.len() } else { troubles.len().min(limit) };
    html! {
        (list(&troubles[..shown]))
        @if shown < troubles.len() { p.more { a href=(cx.url_with(&[("all", "1")])) { "Show all " (troubles.len()) } } }
    }
}

pub(super) fn list(troubles: &[HealthIssue]) -> Markup {
    html! {
        ul.troubles {
            @for HealthIssue { severity, title, detail, href, trend } in troubles {
                li {
                    span { (severity.badge()) }
                    div {
                        strong { @if let Some(href) = href { a href=(href) { (title) } } @else { (title) } }
                        p { (ui::prose(detail)) }
                    }
                    @if let Some(it) = trend { (chart::sparkline(it.title, it.colour, it.values.iter().copied())) }
                }
            }
        }
    }
}
