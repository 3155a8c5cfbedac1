//! One thing that needs attention, and how a list of them looks.

use crate::ui::{self, Tone};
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
            Self::Critical => ui::badge(Tone::Bad, "Critical"),
            Self::Warning => ui::badge(Tone::Warn, "Warning"),
            Self::Notice => ui::badge(Tone::Info, "Notice"),
        }
    }
}

pub(super) struct Trouble {
    pub(super) severity: Severity,
    pub(super) title: String,
    pub(super) detail: String,
    /// The page with the details or the remedy.
    pub(super) href: Option<String>,
    /// The course of the figure concerned.
    pub(super) trend: Option<Markup>,
}

impl Trouble {
    pub(super) fn new(severity: Severity, title: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { severity, title: title.into(), detail: detail.into(), href: None, trend: None }
    }

    pub(super) fn link(self, href: String) -> Self {
        Self { href: Some(href), ..self }
    }
}

pub(super) fn list(troubles: &[Trouble]) -> Markup {
    html! {
        ul.troubles {
            @for Trouble { severity, title, detail, href, trend } in troubles {
                li {
                    span { (severity.badge()) }
                    div {
                        strong { @if let Some(href) = href { a href=(href) { (title) } } @else { (title) } }
                        p { (ui::prose(detail)) }
                    }
                    @if let Some(trend) = trend { (trend) }
                }
            }
        }
    }
}
