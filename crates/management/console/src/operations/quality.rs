//! Which customers, carriers and destinations went bad in the last hour, since when, and their figures.

use super::issue::{self, HealthIssue, Sparkline};
use super::quality_subjects::{QUALITY_SUBJECT_LABELS, QualitySubjectLabels, subject_url};
use super::snapshots::{self, known, shown};
use super::snippets::{account_url, clock, counted, figure, trunk_url};
use crate::chart::{self, Chart, SeriesColour, float};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply, url};
use api::{Finding, Problem, Severity};
use cdr::Measures;
use cdr_reports::{TrafficFigures, TrafficSide};
use control::findings;
use control::reports::degradation::{
    CallQualitySurvey, Degradation, DegradationSymptom, LAST_HOUR_FIRST_QUARTER_INDEX, QUALITY_SURVEY_QUARTER_HOURS,
    QualitySubject, QualitySubjectKind, QuarterHourTrend, recent,
};
use maud::{Markup, html};
use primitives::clock::Wall;

/// The troubles that are listed above the ranking, unless the user asks for all.
const MAX_SHOWN_QUALITY_ISSUES: usize = 20;

/// The selected degradations as troubles, the worst first.
pub(super) fn troubles(
    cx: &Cx,
    survey: &CallQualitySurvey,
    selects: impl Fn(&Degradation) -> bool,
) -> Vec<HealthIssue> {
    let selected = survey.degradations.iter().filter(|found| selects(found));
    let mut all: Vec<HealthIssue> = selected.map(|found| trouble(cx, survey, found)).collect();
    all.sort_by_key(|trouble| trouble.severity);
    all
}

/// A finding with the course of its figure; `None` if it is not about a degradation of this survey.
pub(super) fn chart_finding(cx: &Cx, survey: &CallQualitySurvey, finding: &Finding) -> Option<HealthIssue> {
    let is_its_cause = |found: &&Degradation| {
        let subject_type = findings::quality::subject_type(found.subject.kind);
        finding.check == "quality" && subject_type == finding.subject_type && found.subject.name == finding.subject
    };
    Some(to_issue(cx, survey, survey.degradations.iter().find(is_its_cause)?, finding.clone()))
}

fn trouble(cx: &Cx, survey: &CallQualitySurvey, found: &Degradation) -> HealthIssue {
    to_issue(cx, survey, found, findings::quality::describe_degradation(&cx.view(), survey, found, api::now()))
}

fn to_issue(cx: &Cx, survey: &CallQualitySurvey, found: &Degradation, finding: Finding) -> HealthIssue {
    let Degradation { subject, symptom, since, is_exact, until, .. } = found;
    let since = since.map(|since| format!("{}{}", if *is_exact { "" } else { "about " }, clock(cx, since)));
    let period = match (since, until) {
        (Some(since), None) => format!("since {since}"),
        (Some(since), Some(until)) => format!("from {since} to {}", clock(cx, *until)),
        (None, None) => "for hours".to_owned(),
        (None, Some(until)) => format!("until {}", clock(cx, *until)),
    };
    let colour = match finding.severity {
        Severity::Critical => SeriesColour::Bad,
        Severity::Warning => SeriesColour::Warn,
        Severity::Notice => SeriesColour::Muted,
    };
    let course = |trend: &QuarterHourTrend| Sparkline {
        title: findings::quality::figure_name(*symptom),
        colour,
        values: trend.map(|sums| symptom.figure(&subject.figures(sums))).into(),
    };
    let finding = Finding { what: format!("{} {period}", finding.what), since: None, ..finding };
    HealthIssue { trend: survey.trends.get(subject).map(course), ..HealthIssue::from_finding(cx, &finding) }
}

pub(super) async fn page(cx: Cx) -> Reply {
    let reading = snapshots::survey(&cx).await;
    let names = QUALITY_SUBJECT_LABELS
        .iter()
        .find(|names| cx.value("by") == Some(names.slug))
        .unwrap_or(&QUALITY_SUBJECT_LABELS[0]);
    let went_bad = shown(reading.as_ref(), |survey| match &troubles(&cx, survey, |_| true)[..] {
        [] => ui::empty("Nothing went bad", "NER, ASR, MOS, PDD and call volume are as in the hours before."),
        troubles => issue::shortlist(&cx, troubles, MAX_SHOWN_QUALITY_ISSUES),
    });
    let survey = known(reading.as_ref());
    let title = survey.map_or_else(
        || "Last hour".to_owned(),
        |it| format!("Since {}", clock(&cx, it.quarter(LAST_HOUR_FIRST_QUARTER_INDEX))),
    );
    let tabs = ui::tabs(&cx, "by", &QUALITY_SUBJECT_LABELS.each_ref().map(|names| (names.slug, names.many)));
    let ranking = ranking(&cx, survey, names)?;
    let body = html! {
        (ui::live("went-bad", ui::card("Went bad in the last hour", went_bad)))
        (ui::card_with(&title, tabs, ranking))
    };
    cx.page("Quality", body)
}

fn ranking(cx: &Cx, survey: Option<&CallQualitySurvey>, names: &QualitySubjectLabels) -> Result<Markup, EarlyReturn> {
    let trends = survey.iter().flat_map(|survey| &survey.trends).filter(|(subject, _)| subject.kind == names.kind);
    let row = |(subject, trend): (&QualitySubject, &QuarterHourTrend)| {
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
const fn failed(TrafficFigures { side, sums }: &TrafficFigures) -> u64 {
    match side {
        TrafficSide::Customer => sums.calls.saturating_sub(sums.effective_calls),
        TrafficSide::Vendor => sums.attempts.saturating_sub(sums.effective_attempts),
    }
}

fn pdd_seconds(figures: &TrafficFigures) -> Option<f64> {
    DegradationSymptom::SlowSetup.figure(figures)
}

pub(super) async fn subject(cx: Cx) -> Reply {
    let names = QUALITY_SUBJECT_LABELS.iter().find(|names| names.slug == cx.param("kind"));
    let names = names.ok_or_else(|| Problem::new(404, "there is no such page"))?;
    let subject = QualitySubject { kind: names.kind, name: cx.required("name")?.to_owned() };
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
            QualitySubjectKind::Account => (ui::link_button(account_url(&subject.name), "Account")),
            QualitySubjectKind::IngressTrunk | QualitySubjectKind::EgressTrunk => (ui::link_button(trunk_url(&subject.name), "Trunk")),
            QualitySubjectKind::Destination => {},
        }
        (ui::link_button(search(""), "All calls"))
        // The search knows only calls that failed in the end, and would hide the attempts that failed over.
        @if subject.kind != QualitySubjectKind::EgressTrunk { (ui::primary_link(search("failed"), "Unanswered calls")) }
    };
    cx.page_with(format!("{} {}", names.one, subject.name), actions, ui::live("subject", body))
}

/// A subject's figures of the last hour, and its charts of the last three.
pub(super) fn figures(cx: &Cx, survey: &CallQualitySurvey, subject: &QualitySubject) -> Markup {
    let Some(trend) = survey.trends.get(subject) else {
        return ui::empty("No calls in the last three hours", "Calls are counted when they end.");
    };
    let hour = subject.figures(recent(trend));
    let starts: Vec<Wall> = (0..QUALITY_SURVEY_QUARTER_HOURS).map(|index| survey.quarter(index)).collect();
    let course = |symptom: DegradationSymptom| trend.map(|sums| symptom.figure(&subject.figures(sums)));
    let ratios = Chart::new("NER and ASR", labels(cx, &starts))
        .series("NER", SeriesColour::Series(0), course(DegradationSymptom::Failures))
        .series("ASR", SeriesColour::Series(1), course(DegradationSymptom::NoAnswers))
        .unit(" %");
    let spark = |name, symptom| chart::sparkline(name, SeriesColour::Series(0), course(symptom));
    let acd = hour.sums.duration_ms.checked_div(hour.answered()).map_or_else(|| figure(None, 0, ""), ui::duration);
    let since = format!("since {}", clock(cx, survey.quarter(LAST_HOUR_FIRST_QUARTER_INDEX)));
    html! {
        (ui::stats(html! {
            (ui::stat("Calls", ui::count(hour.attempts()), since, StatusColour::Neutral))
            (ui::stat("NER", figure(hour.ner(), 0, " %"), counted(failed(&hour), "failure"), StatusColour::Neutral))
            (ui::stat("ASR", figure(hour.asr(), 0, " %"), format!("ACD {acd}"), StatusColour::Neutral))
            (ui::stat("PDD", figure(pdd_seconds(&hour), 1, " s"), spark("PDD", DegradationSymptom::SlowSetup), StatusColour::Neutral))
            (ui::stat("MOS", figure(hour.mos(), 1, ""), spark("MOS", DegradationSymptom::PoorAudio), StatusColour::Neutral))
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
pub(super) fn outcomes(cx: &Cx, title: &str, starts: &[Wall], periods: &[Measures], side: TrafficSide) -> Markup {
    let values = |count: fn(&TrafficFigures) -> u64| {
        let periods = periods.iter().map(move |sums| TrafficFigures { side, sums: *sums });
        periods.map(move |figures| (figures.attempts() > 0).then(|| float(count(&figures))))
    };
    Chart::new(title, labels(cx, starts))
        .series("Answered", SeriesColour::Good, values(TrafficFigures::answered))
        .series(
            "Busy or no answer",
            SeriesColour::Muted,
            values(|it| it.attempts().saturating_sub(it.answered() + failed(it))),
        )
        .series("Failed", SeriesColour::Bad, values(failed))
        .columns()
}
