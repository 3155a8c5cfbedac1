//! Finds the customers, carriers and destinations whose calls went bad in the last hour, and since when.
//!
//! The CDR store's quarter-hour rollups select the suspects, whatever the traffic. Only the newest CDRs of the worst
//! suspects are then read, for the exact time and the cause.

mod episode;

use cdr::{
    Cdr, Column, Dimension, Error, Filter, GroupTotals, Measures, OutcomeFilter, Search, Store, TotalsContribution,
    TotalsQuery,
};
use cdr_reports::{TrafficFigures, TrafficSide};
pub use episode::DegradationSymptom;
use episode::{QualityBaseline, QualitySampleBin};
use primitives::clock::Wall;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The length of a quarter of an hour, in milliseconds.
pub const QUARTER_HOUR_MS: u64 = 900_000;
/// The quarters of a survey. The last one is still running.
pub const QUALITY_SURVEY_QUARTER_HOURS: usize = 12;
/// The index of the first quarter of the last hour. Earlier ones show what is usual.
pub const LAST_HOUR_FIRST_QUARTER_INDEX: usize = QUALITY_SURVEY_QUARTER_HOURS - 5;
/// The most subjects whose CDRs one survey reads, and the most CDRs of each.
const MAX_EXAMINED_QUALITY_SUBJECTS: usize = 12;
const MAX_CDRS_PER_QUALITY_SUBJECT: usize = 200;
/// The fewest calls that a steady customer must have left out to count as quiet.
const QUIET_CUSTOMER_MIN_CALL_SHORTFALL: u64 = 15;

/// What a subject is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QualitySubjectKind {
    /// A paying account.
    Account,
    /// An ingress trunk.
    IngressTrunk,
    /// An egress trunk.
    EgressTrunk,
    /// A destination name.
    Destination,
}

/// Something whose calls are judged together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct QualitySubject {
    /// What it is.
    pub kind: QualitySubjectKind,
    /// Its name.
    pub name: String,
}

impl QualitySubject {
    /// The ratios of these sums: by attempt for a carrier, and by call otherwise.
    #[must_use]
    pub fn figures(&self, sums: Measures) -> TrafficFigures {
        TrafficFigures {
            side: if self.kind == QualitySubjectKind::EgressTrunk {
                TrafficSide::Vendor
            } else {
                TrafficSide::Customer
            },
            sums,
        }
    }

    fn filter(&self) -> Filter {
        let (name, calls) =
            (Some(self.name.clone()), Filter { outcome: Some(OutcomeFilter::Final), ..Filter::default() });
        match self.kind {
            QualitySubjectKind::Account => Filter { payer: name, ..calls },
            QualitySubjectKind::IngressTrunk => Filter { ingress_trunk: name, ..calls },
            QualitySubjectKind::EgressTrunk => Filter { egress_trunk: name, ..Filter::default() },
            QualitySubjectKind::Destination => Filter { destination: name, ..calls },
        }
    }
}

/// The sums of each quarter of a survey, oldest first.
pub type QuarterHourTrend = [Measures; QUALITY_SURVEY_QUARTER_HOURS];

/// The sums of the last hour of a trend.
#[must_use]
pub fn recent(trend: &QuarterHourTrend) -> Measures {
    sum(&trend[LAST_HOUR_FIRST_QUARTER_INDEX..])
}

fn sum(quarters: &[Measures]) -> Measures {
    let mut sum = Measures::default();
    quarters.iter().for_each(|quarter| sum += *quarter);
    sum
}

/// A period in which a subject's calls were clearly worse than usual.
#[derive(Clone, PartialEq, Debug)]
pub struct Degradation {
    /// Whose calls.
    pub subject: QualitySubject,
    /// What was worse.
    pub symptom: DegradationSymptom,
    /// When it began; `None` if that was before the survey's first quarter.
    pub since: Option<Wall>,
    /// Whether `since` is the time of a call, rather than an estimate from rollups.
    pub is_exact: bool,
    /// When it ended; `None` while it lasts.
    pub until: Option<Wall>,
    /// The symptom's figure during the period.
    pub value: f64,
    /// The same figure before the last hour, if there were enough calls.
    pub usual: Option<f64>,
    /// The calls of the period; for [`DegradationSymptom::Quiet`], those that were expected.
    pub calls: u64,
    /// The most frequent SIP status code and CDR reason among the period's newest bad calls, if they were not answered.
    pub cause: Option<(u64, String)>,
    /// Another subject that has most of these bad calls, and whose own degradation explains this one.
    pub due_to: Option<QualitySubject>,
}

/// A degradation with the evidence by which it is related to others.
struct DegradationEvidence {
    found: Degradation,
    /// The subjects that most of its bad calls belong to.
    sharing: Vec<QualitySubject>,
    /// How much worse than expected its calls are on average, in margins.
    depth: f64,
    /// The same, summed over its calls.
    weight: f64,
}

impl DegradationEvidence {
    /// Whether `other` has most of this one's bad calls, and is either worse off or a much larger trouble.
    fn is_explained_by(&self, other: &Self) -> bool {
        let (own, its) = (&self.found, &other.found);
        let is_alike = its.symptom == own.symptom && its.until.is_none() && self.sharing.contains(&its.subject);
        let is_worse = (other.depth, other.weight, own.subject.kind) > (self.depth, self.weight, its.subject.kind);
        is_alike && other.weight >= self.weight * if is_worse { 0.6 } else { 2.0 }
    }
}

/// Sets `due_to`, but only to a subject that nothing else explains. Each trouble therefore has an entry without it.
fn related(verdicts: &[DegradationEvidence]) -> Vec<Degradation> {
    let is_cause = |one: &&DegradationEvidence| !verdicts.iter().any(|other| one.is_explained_by(other));
    let causes: Vec<&DegradationEvidence> = verdicts.iter().filter(is_cause).collect();
    let relate = |one: &DegradationEvidence| {
        let cause = causes.iter().find(|cause| one.is_explained_by(cause));
        Degradation { due_to: cause.map(|cause| cause.found.subject.clone()), ..one.found.clone() }
    };
    verdicts.iter().map(relate).collect()
}

/// The traffic of the last three hours.
#[derive(Clone, Debug, Default)]
pub struct CallQualitySurvey {
    /// The start of the first quarter.
    pub start: Wall,
    /// All calls.
    pub total: QuarterHourTrend,
    /// The calls of each subject that had any.
    pub trends: BTreeMap<QualitySubject, QuarterHourTrend>,
    /// The worst first.
    pub degradations: Vec<Degradation>,
    /// The ingress trunks whose calls have a payer. Judging them too would report each customer twice.
    paid_for: BTreeSet<String>,
}

impl CallQualitySurvey {
    /// The start of a quarter.
    #[must_use]
    pub const fn quarter(&self, index: usize) -> Wall {
        Wall(self.start.0 + index as u64 * QUARTER_HOUR_MS)
    }

    /// Surveys the time up to `now`. Only the last two quarters are read if `previous` began at the same time. Blocks.
    ///
    /// # Errors
    /// The store is unavailable.
    pub fn take(store: &dyn Store, now: Wall, previous: Option<&Self>) -> Result<Self, Error> {
        let start =
            Wall((now.0 / QUARTER_HOUR_MS + 1).saturating_sub(QUALITY_SURVEY_QUARTER_HOURS as u64) * QUARTER_HOUR_MS);
        let (mut survey, first) = match previous.filter(|previous| previous.start == start) {
            Some(previous) => (previous.clone(), QUALITY_SURVEY_QUARTER_HOURS - 2),
            None => (Self { start, ..Self::default() }, 0),
        };
        (first..QUALITY_SURVEY_QUARTER_HOURS).try_for_each(|index| survey.read_quarter(store, index))?;
        let mut suspects: Vec<_> =
            survey.trends.iter().filter_map(|(it, trend)| survey.suspect(it, trend, now)).collect();
        suspects.sort_by(|one, other| other.suspicion.total_cmp(&one.suspicion));
        let mut found = Vec::new();
        for (rank, suspect) in suspects.iter().enumerate() {
            let newest =
                if rank < MAX_EXAMINED_QUALITY_SUBJECTS { suspect.newest_calls(store)? } else { RecentCdrs::none(now) };
            found.extend(suspect.verdict(&newest));
        }
        let mut all = related(&found);
        all.sort_by_key(|one| (one.until.is_some(), one.since.is_none(), one.symptom, Reverse(one.calls)));
        survey.degradations = all;
        Ok(survey)
    }

    /// The whole quarter is asked for even while it runs, because the store then needs only its rollup.
    fn read_quarter(&mut self, store: &dyn Store, index: usize) -> Result<(), Error> {
        let span = TotalsQuery { since: self.quarter(index), until: self.quarter(index + 1), ..TotalsQuery::default() };
        let groups = |by: &[Dimension]| Ok(store.totals(&TotalsQuery { by: by.to_vec(), ..span.clone() })?.groups);
        self.trends.values_mut().chain([&mut self.total]).for_each(|trend| trend[index] = Measures::default());
        let mut add = |kind, name: String, sums| {
            if !name.is_empty() {
                self.trends.entry(QualitySubject { kind, name }).or_default()[index] += sums;
            }
        };
        for GroupTotals { key, measures, .. } in groups(&[Dimension::Payer, Dimension::IngressTrunk])? {
            self.total[index] += measures;
            if !key.payer.is_empty() {
                self.paid_for.insert(key.ingress_trunk.clone());
            }
            add(QualitySubjectKind::IngressTrunk, key.ingress_trunk, measures);
            add(QualitySubjectKind::Account, key.payer, measures);
        }
        for (kind, by) in [
            (QualitySubjectKind::EgressTrunk, Dimension::EgressTrunk),
            (QualitySubjectKind::Destination, Dimension::Destination),
        ] {
            groups(&[by])?.into_iter().for_each(|group| add(kind, group.key.get(by).to_owned(), group.measures));
        }
        Ok(())
    }

    fn suspect<'s>(
        &'s self,
        subject: &'s QualitySubject,
        trend: &'s QuarterHourTrend,
        now: Wall,
    ) -> Option<DegradationSuspect<'s>> {
        if subject.kind == QualitySubjectKind::IngressTrunk && self.paid_for.contains(&subject.name) {
            return None;
        }
        let mut suspect = DegradationSuspect { survey: self, subject, trend, now, suspicion: 0.0 };
        let spans = || {
            trend[LAST_HOUR_FIRST_QUARTER_INDEX..]
                .iter()
                .copied()
                .chain([recent(trend)])
                .map(|sums| subject.figures(sums))
        };
        let deviations = suspect.yardsticks().flat_map(|by| spans().map(move |figures| by.deviation_of(&figures)));
        suspect.suspicion = deviations.fold(0.0, f64::max);
        (suspect.suspicion >= episode::SUSPECTED_DEGRADATION_Z_SCORE || suspect.quiet(&[]).is_some()).then_some(suspect)
    }
}

/// All CDRs of a subject that ended after `cut`, oldest first.
struct RecentCdrs {
    cut: Wall,
    rows: Vec<Cdr>,
}

impl RecentCdrs {
    const fn none(now: Wall) -> Self {
        Self { cut: now, rows: Vec::new() }
    }
}

struct DegradationSuspect<'s> {
    survey: &'s CallQualitySurvey,
    subject: &'s QualitySubject,
    trend: &'s QuarterHourTrend,
    now: Wall,
    /// By how many standard errors its worst quarter is worse than usual.
    suspicion: f64,
}

impl DegradationSuspect<'_> {
    fn yardsticks(&self) -> impl Iterator<Item = QualityBaseline> + use<> {
        let earlier = self.subject.figures(sum(&self.trend[..LAST_HOUR_FIRST_QUARTER_INDEX]));
        DegradationSymptom::MEASURED.into_iter().filter_map(move |symptom| QualityBaseline::new(symptom, &earlier))
    }

    fn newest_calls(&self, store: &dyn Store) -> Result<RecentCdrs, Error> {
        let since = self.survey.quarter(LAST_HOUR_FIRST_QUARTER_INDEX);
        let filter = Filter { since: Some(since), until: Some(self.now), ..self.subject.filter() };
        let mut page = store.search(&Search { filter, limit: MAX_CDRS_PER_QUALITY_SUBJECT, ..Search::default() })?;
        page.rows.reverse();
        Ok(RecentCdrs { cut: page.next.map_or(since, |next| next.ended), rows: page.rows })
    }

    /// The quarters up to the cut, and single calls after it.
    fn bins(&self, symptom: DegradationSymptom, RecentCdrs { cut, rows }: &RecentCdrs) -> Vec<QualitySampleBin> {
        let bin = |start, end, sums| QualitySampleBin::new(start, end, symptom, &self.subject.figures(sums));
        let call = |row: &Cdr| QualitySampleBin::new(row.ended(), row.ended(), symptom, &self.figures_of(row));
        let calls: Vec<QualitySampleBin> = rows.iter().filter_map(call).collect();
        let quarter = |(index, sums): (usize, &Measures)| {
            let (start, end) = (self.survey.quarter(index), self.survey.quarter(index + 1));
            let whole = bin(start, end.min(*cut), *sums).filter(|_| start < *cut)?;
            calls.iter().filter(|call| call.start < end).try_fold(whole, QualitySampleBin::without)
        };
        self.trend.iter().enumerate().filter_map(quarter).chain(calls.iter().copied()).collect()
    }

    /// The most serious symptom, preferring one that lasts.
    fn verdict(&self, newest: &RecentCdrs) -> Option<DegradationEvidence> {
        let judge = |baseline: QualityBaseline| {
            let episode = baseline.last_episode(&self.bins(baseline.symptom, newest))?;
            let span = episode.since..=episode.until.unwrap_or(self.now);
            let is_bad = |row: &&Cdr| span.contains(&row.ended()) && baseline.is_bad(&self.figures_of(row));
            let bad: Vec<&Cdr> = newest.rows.iter().filter(is_bad).collect();
            let depth = baseline.depth(episode.value);
            let weight = depth * f64::from(episode.calls);
            let found = Degradation {
                subject: self.subject.clone(),
                symptom: baseline.symptom,
                since: Some(episode.since).filter(|since| *since >= self.survey.quarter(1)),
                is_exact: episode.is_exact,
                until: episode.until,
                value: episode.value,
                usual: baseline.usual,
                calls: episode.calls.into(),
                cause: commonest_cause(&bad),
                due_to: None,
            };
            (*span.end() > self.survey.quarter(LAST_HOUR_FIRST_QUARTER_INDEX)).then(|| DegradationEvidence {
                found,
                sharing: shared_by_most(&bad),
                depth,
                weight,
            })
        };
        let quiet = self.quiet(&newest.rows).map(|found| DegradationEvidence {
            found,
            sharing: Vec::new(),
            depth: 0.0,
            weight: 0.0,
        });
        self.yardsticks()
            .filter_map(judge)
            .chain(quiet)
            .min_by_key(|one| (one.found.until.is_some(), one.found.symptom))
    }

    fn figures_of(&self, row: &Cdr) -> TrafficFigures {
        self.subject.figures(TotalsContribution::of(row).first().map(|fact| fact.measures).unwrap_or_default())
    }

    /// A customer that called steadily, and then stopped.
    fn quiet(&self, newest: &[Cdr]) -> Option<Degradation> {
        let last =
            self.trend.iter().rposition(|sums| sums.calls > 0).filter(|last| *last >= LAST_HOUR_FIRST_QUARTER_INDEX)?;
        let usual = self.trend[last - 3..last].iter().map(|sums| sums.calls).min()?;
        let silent_from = self.survey.quarter(last + 1);
        let calls = usual * self.now.0.saturating_sub(silent_from.0) / QUARTER_HOUR_MS;
        let is_customer = matches!(self.subject.kind, QualitySubjectKind::Account | QualitySubjectKind::IngressTrunk);
        (is_customer && calls >= QUIET_CUSTOMER_MIN_CALL_SHORTFALL).then(|| Degradation {
            subject: self.subject.clone(),
            symptom: DegradationSymptom::Quiet,
            since: Some(newest.last().map_or(silent_from, Cdr::ended)),
            is_exact: !newest.is_empty(),
            until: None,
            value: 0.0,
            usual: u32::try_from(usual * 4).ok().map(f64::from),
            calls,
            cause: None,
            due_to: None,
        })
    }
}

/// The most frequent value, with its count.
fn commonest<T: Ord>(values: impl Iterator<Item = T>) -> Option<(T, usize)> {
    let mut counts = BTreeMap::new();
    values.for_each(|value| *counts.entry(value).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count)
}

fn commonest_cause(rows: &[&Cdr]) -> Option<(u64, String)> {
    let unanswered = rows.iter().filter(|row| !row.is_answered() && !row.is_correction());
    let causes = unanswered.map(|row| (row.integer(Column::SipCode).unwrap_or(0), row.get(Column::Reason)));
    commonest(causes).map(|((code, reason), _)| (code, reason.to_owned()))
}

/// The subjects that at least two thirds of these rows belong to.
fn shared_by_most(rows: &[&Cdr]) -> Vec<QualitySubject> {
    let shared = |kind: QualitySubjectKind| {
        let names = rows.iter().map(|row| match kind {
            QualitySubjectKind::Account => row.customer(),
            QualitySubjectKind::IngressTrunk => row.get(Column::IngressTrunk),
            QualitySubjectKind::EgressTrunk => row.get(Column::EgressTrunk),
            QualitySubjectKind::Destination => row.get(Column::Destination),
        });
        let (name, _) = commonest(names).filter(|(_, count)| count * 3 >= rows.len() * 2)?;
        Some(QualitySubject { kind, name: name.to_owned() })
    };
    [
        QualitySubjectKind::Account,
        QualitySubjectKind::IngressTrunk,
        QualitySubjectKind::EgressTrunk,
        QualitySubjectKind::Destination,
    ]
    .into_iter()
    .filter_map(shared)
    .collect()
}

#[cfg(test)]
mod tests;
