//! Which customers, carriers and destinations went bad in the last hour, since when, and their figures.

use super::issue::{self, HealthIssue, Severity, Sparkline};
use super::snapshots::{self, known, shown};
use super::snippets::{account_url, clock, counted, figure, sip_status, trunk_url};
use super::summary;
use crate::chart::{self, Chart, Colour, float};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Tone};
use crate::{Cx, EarlyReturn, Reply, url};
use api::Problem;
use cdr::Measures;
use cdr_reports::{Figures, Side};
use control::reports::degradation::{
    Degradation, FIRST_RECENT_QUARTER, SURVEY_QUARTERS, Subject, SubjectKind, Survey, Symptom, Trend, recent,
};
use maud::{Markup, html};
use primitives::clock::Wall;

/// The troubles that are listed above the ranking, unless the user asks for all.
const MAX_SHOWN_ISSUES: usize = 20;

/// How a kind of subject is named.
struct SubjectLabels {
    kind: SubjectKind,
    /// In URLs.
    slug: &'static str,
    one: &'static str,
    many: &'static str,
    /// The parameter of the CDR search that selects its calls.
    filter: &'static str,
}

const SUBJECT_LABELS: [SubjectLabels; 4] = [
    SubjectLabels {
        kind: SubjectKind::Account,
        slug: "customers",
        one: "Customer",
        many: "Customers",
        filter: "charged_to",
    },
    SubjectLabels {
        kind: SubjectKind::Destination,
        slug: "destinations",
        one: "Destination",
        many: "Destinations",
        filter: "destination",
    },
    SubjectLabels {
        kind: SubjectKind::EgressTrunk,
        slug: "egress",
        one: "Egress trunk",
        many: "Egress trunks",
        filter: "egress_trunk",
    },
    SubjectLabels {
        kind: SubjectKind::IngressTrunk,
        slug: "ingress",
        one: "Ingress trunk",
        many: "Ingress trunks",
        filter: "ingress_trunk",
    },
];

fn names(kind: SubjectKind) -> &'static SubjectLabels {
    SUBJECT_LABELS.iter().find(|names| names.kind == kind).expect("every kind has names")
}

/// The name is a parameter, because a destination's may be any text, even `..`.
fn subject_url(subject: &Subject) -> String {
    url(&format!("/quality/{}", names(subject.kind).slug), &[("name", &subject.name)])
}

/// The selected degradations as troubles, the worst first.
pub(super) fn troubles(cx: &Cx, survey: &Survey, selects: impl Fn(&Degradation) -> bool) -> Vec<HealthIssue> {
    let selected = survey.degradations.iter().filter(|found| selects(found));
    let mut all: Vec<HealthIssue> = selected.map(|found| trouble(cx, survey, found)).collect();
    all.sort_by_key(|trouble| trouble.severity);
    all
}

/// Whether an operator has already stopped the subject's calls. No good ones will then follow to end its bad period.
fn is_taken_out(cx: &Cx, Subject { kind, name }: &Subject) -> bool {
    match kind {
        SubjectKind::Account => cx.view().account(name).is_some_and(|account| account.suspended),
        SubjectKind::EgressTrunk => cx.view().trunk(name).is_some_and(|trunk| trunk.is_disabled(api::now())),
        SubjectKind::IngressTrunk | SubjectKind::Destination => false,
    }
}

/// Whether the calls fail because a fraud incident blocks them, as intended.
pub(super) fn is_blocked(found: &Degradation) -> bool {
    found.cause.as_ref().is_some_and(|(code, reason)| *code == 403 && reason.contains("fraud"))
}

/// `from acme`, or `to alpha`.
fn directed(Subject { kind, name }: &Subject) -> String {
    format!("{} {name}", if matches!(kind, SubjectKind::Account | SubjectKind::IngressTrunk) { "from" } else { "to" })
}

/// A sentence on the degradation that explains this one, or on those that this one explains.
fn related(survey: &Survey, found: &Degradation) -> String {
    const MAX_LISTED_NAMES: usize = 4;
    let explained = survey.degradations.iter().filter(|other| other.due_to.as_ref() == Some(&found.subject));
    let names: Vec<&str> = explained.map(|other| &*other.subject.name).collect();
    match (&found.due_to, names.len()) {
        (Some(cause), _) => format!(" These are mostly calls {}.", directed(cause)),
        (None, 0) => String::new(),
        (None, ..=MAX_LISTED_NAMES) => format!(" Also affects {}.", names.join(", ")),
        (None, count) => {
            format!(" Also affects {} and {} more.", names[..MAX_LISTED_NAMES].join(", "), count - MAX_LISTED_NAMES)
        }
    }
}

fn trouble(cx: &Cx, survey: &Survey, found: &Degradation) -> HealthIssue {
    let Degradation { subject, symptom, since, is_exact, until, value, usual, calls, cause, due_to } = found;
    let (what, name, decimals, unit) = match symptom {
        Symptom::Failures => ("Failed calls", "NER", 0, " %"),
        Symptom::NoAnswers => ("Few answers on calls", "ASR", 0, " %"),
        Symptom::Quiet => ("No calls", "Calls per hour", 0, ""),
        Symptom::PoorAudio => ("Poor audio on calls", "MOS", 1, ""),
        Symptom::SlowSetup => ("Slow setup of calls", "PDD", 1, " s"),
    };
    let since_text = since.map(|since| format!("{}{}", if *is_exact { "" } else { "about " }, clock(cx, since)));
    let period = match (since_text, until) {
        (Some(since), None) => format!("since {since}"),
        (Some(since), Some(until)) => format!("from {since} to {}", clock(cx, *until)),
        (None, None) => "for hours".to_owned(),
        (None, Some(until)) => format!("until {}", clock(cx, *until)),
    };
    let usually = usual.map(|usual| format!(", usually {usual:.decimals$}{unit}")).unwrap_or_default();
    let cause = cause.as_ref().map(|(code, reason)| match &**reason {
        reason if summary::GENERIC_REASONS.contains(&reason) => format!(" Mostly {}.", sip_status(*code)),
        reason => format!(" Mostly {}: {reason}.", sip_status(*code)),
    });
    let detail = match symptom {
        Symptom::Quiet => format!("It placed {} calls per hour before.", figure(*usual, 0, "")),
        Symptom::Failures | Symptom::NoAnswers | Symptom::PoorAudio | Symptom::SlowSetup => {
            let (calls, related) = (counted(*calls, "call"), related(survey, found));
            format!("{name} {value:.decimals$}{unit} over {calls}{usually}.{}{related}", cause.unwrap_or_default())
        }
    };
    let (severity, colour) = match (until, since, symptom) {
        (Some(_), ..) => (Severity::Notice, Colour::Muted),
        _ if is_taken_out(cx, subject) || is_blocked(found) => (Severity::Notice, Colour::Muted),
        (None, Some(_), Symptom::Failures) if due_to.is_none() => (Severity::Critical, Colour::Bad),
        (None, ..) => (Severity::Warning, Colour::Warn),
    };
    let course = |trend: &Trend| Sparkline {
        title: name,
        colour,
        values: trend.map(|sums| symptom.figure(&subject.figures(sums))).into(),
    };
    let trouble = HealthIssue::new(severity, format!("{what} {} {period}", directed(subject)), detail);
    HealthIssue { trend: survey.trends.get(subject).map(course), ..trouble.link(subject_url(subject)) }
}

pub(super) async fn page(cx: Cx) -> Reply {
    let reading = snapshots::survey(&cx).await;
    let names = SUBJECT_LABELS.iter().find(|names| cx.value("by") == Some(names.slug)).unwrap_or(&SUBJECT_LABELS[0]);
    let went_bad = shown(reading.as_ref(), |survey| match &troubles(&cx, survey, |_| true)[..] {
        [] => ui::empty("Nothing went bad", "NER, ASR, MOS, PDD and call volume are as in the hours before."),
        troubles => issue::shortlist(&cx, troubles, MAX_SHOWN_ISSUES),
    });
    let survey = known(reading.as_ref());
    let title = survey
        .map_or_else(|| "Last hour".to_owned(), |it| format!("Since {}", clock(&cx, it.quarter(FIRST_RECENT_QUARTER))));
    let tabs = ui::tabs(&cx, "by", &SUBJECT_LABELS.each_ref().map(|names| (names.slug, names.many)));
    let ranking = ranking(&cx, survey, names)?;
    let body = html! {
        (ui::live("went-bad", ui::card("Went bad in the last hour", went_bad)))
        (ui::card_with(&title, tabs, ranking))
    };
    cx.page("Quality", body)
}

fn ranking(cx: &Cx, survey: Option<&Survey>, names: &SubjectLabels) -> Result<Markup, EarlyReturn> {
    let trends = survey.iter().flat_map(|survey| &survey.trends).filter(|(subject, _)| subject.kind == names.kind);
    let row = |(subject, trend): (&Subject, &Trend)| {
        let figures = Some(subject.figures(recent(trend))).filter(|figures| figures.attempts() > 0)?;
        let failed = failed(&figures);
        Some(vec![
            Cell::text(&subject.name).link(subject_url(subject)),
            Cell::count(figures.attempts()),
            Cell::count(failed),
            Cell::percent(figures.ner()),
            Cell::percent(figures.asr()),
            Cell::duration(figures.sums.duration_ms.checked_div(figures.answered()).unwrap_or(0)),
            pdd_seconds(&figures).map_or_else(Cell::none, |pdd| Cell::number(format!("{pdd:.1}")).unit("s")),
            figures.mos().map_or_else(Cell::none, |mos| Cell::number(format!("{mos:.1}"))),
        ])
    };
    let [ner, asr] = ["NER", "ASR"].map(Column::number);
    let [acd, pdd, mos] = ["ACD", "PDD", "MOS"].map(|name| Column::number(name).wide_only());
    let columns = [
        Column::text(names.one),
        Column::number("Calls"),
        Column::number("Failed"),
        ner,
        asr.wide_only(),
        acd,
        pdd,
        mos,
    ];
    List::new("ranking", columns)
        .sorted_by_descending("Failed")
        .empty(
            if survey.is_some() { "No calls in the last hour" } else { "No figures yet" },
            "Calls appear here when they end. Destinations are named by the rate decks.",
        )
        .live()
        .render(cx, trends.filter_map(row))
}

/// The calls or attempts that a network failed to deliver.
const fn failed(Figures { side, sums }: &Figures) -> u64 {
    match side {
        Side::Customer => sums.calls.saturating_sub(sums.effective_calls),
        Side::Vendor => sums.attempts.saturating_sub(sums.effective_attempts),
    }
}

fn pdd_seconds(figures: &Figures) -> Option<f64> {
    Symptom::SlowSetup.figure(figures)
}

pub(super) async fn subject(cx: Cx) -> Reply {
    let names = SUBJECT_LABELS.iter().find(|names| names.slug == cx.param("kind"));
    let names = names.ok_or_else(|| Problem::new(404, "there is no such page"))?;
    let subject = Subject { kind: names.kind, name: cx.required("name")?.to_owned() };
    let reading = snapshots::survey(&cx).await;
    let body = shown(reading.as_ref(), |survey| {
        let troubles = troubles(&cx, survey, |found| found.subject == subject);
        html! {
            @if !troubles.is_empty() { (ui::card("Went bad in the last hour", issue::list(&troubles))) }
            (figures(&cx, survey, &subject))
        }
    });
    let search = |outcome| url("/calls", &[(names.filter, &subject.name), ("outcome", outcome)]);
    let actions = html! {
        @match subject.kind {
            SubjectKind::Account => (ui::link_button(account_url(&subject.name), "Account")),
            SubjectKind::IngressTrunk | SubjectKind::EgressTrunk => (ui::link_button(trunk_url(&subject.name), "Trunk")),
            SubjectKind::Destination => {},
        }
        (ui::link_button(search(""), "All calls"))
        // The search knows only calls that failed in the end, and would hide the attempts that failed over.
        @if subject.kind != SubjectKind::EgressTrunk { (ui::primary_link(search("failed"), "Unanswered calls")) }
    };
    cx.page_with(format!("{} {}", names.one, subject.name), actions, ui::live("subject", body))
}

/// A subject's figures of the last hour, and its charts of the last three.
pub(super) fn figures(cx: &Cx, survey: &Survey, subject: &Subject) -> Markup {
    let Some(trend) = survey.trends.get(subject) else {
        return ui::empty("No calls in the last three hours", "Calls are counted when they end.");
    };
    let hour = subject.figures(recent(trend));
    let starts: Vec<Wall> = (0..SURVEY_QUARTERS).map(|index| survey.quarter(index)).collect();
    let course = |symptom: Symptom| trend.map(|sums| symptom.figure(&subject.figures(sums)));
    let ratios = Chart::new("NER and ASR", labels(cx, &starts))
        .series("NER", Colour::Series(0), course(Symptom::Failures))
        .series("ASR", Colour::Series(1), course(Symptom::NoAnswers))
        .unit(" %");
    let spark = |name, symptom| chart::sparkline(name, Colour::Series(0), course(symptom));
    let acd = hour.sums.duration_ms.checked_div(hour.answered()).map_or_else(|| figure(None, 0, ""), ui::duration);
    let since = format!("since {}", clock(cx, survey.quarter(FIRST_RECENT_QUARTER)));
    html! {
        (ui::stats(html! {
            (ui::stat("Calls", ui::count(hour.attempts()), since, Tone::Neutral))
            (ui::stat("NER", figure(hour.ner(), 0, " %"), counted(failed(&hour), "failure"), Tone::Neutral))
            (ui::stat("ASR", figure(hour.asr(), 0, " %"), format!("ACD {acd}"), Tone::Neutral))
            (ui::stat("PDD", figure(pdd_seconds(&hour), 1, " s"), spark("PDD", Symptom::SlowSetup), Tone::Neutral))
            (ui::stat("MOS", figure(hour.mos(), 1, ""), spark("MOS", Symptom::PoorAudio), Tone::Neutral))
        }))
        (ui::columns(html! {
            (ui::card("Calls per 15 minutes", outcomes(cx, "Calls per 15 minutes", &starts, trend, hour.side)))
            (ui::card("NER and ASR", ratios.lines()))
        }))
    }
}

fn labels(cx: &Cx, starts: &[Wall]) -> Vec<String> {
    starts.iter().map(|start| cx.local(*start).strftime("%H:%M").to_string()).collect()
}

/// The calls of each period as a column, divided by how they ended.
pub(super) fn outcomes(cx: &Cx, title: &str, starts: &[Wall], periods: &[Measures], side: Side) -> Markup {
    let values = |count: fn(&Figures) -> u64| {
        let periods = periods.iter().map(move |sums| Figures { side, sums: *sums });
        periods.map(move |figures| (figures.attempts() > 0).then(|| float(count(&figures))))
    };
    Chart::new(title, labels(cx, starts))
        .series("Answered", Colour::Good, values(Figures::answered))
        .series(
            "Busy or no answer",
            Colour::Muted,
            values(|it| it.attempts().saturating_sub(it.answered() + failed(it))),
        )
        .series("Failed", Colour::Bad, values(failed))
        .columns()
}
