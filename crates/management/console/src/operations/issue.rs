//! How a finding, and a list of them, looks.

use super::snippets::{account_url, clock, moment, spending_url, trunk_url};
use crate::chart::{self, SeriesColour};
use crate::ui::{self, StatusColour};
use crate::{Cx, url};
use api::{Finding, Severity};
use maud::{Markup, html};

fn badge(severity: Severity) -> Markup {
    match severity {
        Severity::Critical => ui::badge(StatusColour::Bad, "Critical"),
        Severity::Warning => ui::badge(StatusColour::Warn, "Warning"),
        Severity::Notice => ui::badge(StatusColour::Info, "Notice"),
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
    pub(super) fn from_finding(cx: &Cx, finding: &Finding) -> Self {
        let title = match &finding.node {
            Some(node) => format!("Node {node}: {}", finding.what),
            None => ui::capitalised(&finding.what),
        };
        let since = finding.since.as_deref().map(|since| format!("since {}", clock(cx, moment(since))));
        let sentences = finding.evidence.iter().chain(&since).chain([&finding.fix]);
        let detail = Vec::from_iter(sentences.map(|sentence| ui::capitalised(sentence) + ".")).join(" ");
        Self {
            severity: finding.severity,
            title: title.replace('`', ""),
            detail,
            href: subject_url(finding),
            trend: None,
        }
    }
}

/// The page with a finding's details or remedy.
fn subject_url(finding: &Finding) -> Option<String> {
    let name = &finding.subject;
    Some(match (&*finding.check, &*finding.subject_type) {
        ("fraud", _) => spending_url(name),
        ("authentication", _) => url("/rejections", &[("sources.q", name)]),
        ("quality", subject_type) => super::quality_subjects::finding_url(subject_type, name)?,
        ("vendors", "trunk") => "/vendors".to_owned(),
        (_, "trunk") => trunk_url(name),
        (_, "account") => account_url(name),
        _ => return None,
    })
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
                    span { (badge(*severity)) }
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
