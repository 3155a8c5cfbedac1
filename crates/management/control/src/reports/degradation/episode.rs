//! Finds the last period in which a figure was worse than usual, by a cumulative sum (CUSUM) over its samples.

use cdr_reports::TrafficFigures;
use primitives::clock::Wall;

/// The deviation, in standard errors, from which a subject's CDRs are worth reading.
pub(super) const SUSPECTED_DEGRADATION_Z_SCORE: f64 = 3.0;
/// The deviation from which a period is reported. It is high because thousands of subjects are tested all day.
const REPORTED_DEGRADATION_Z_SCORE: f64 = 5.0;
/// The fewest calls in a reported period.
const MIN_DEGRADATION_EPISODE_CALLS: u32 = 5;
/// The fewest earlier calls that show what is usual.
const MIN_BASELINE_CALLS: u32 = 20;
/// A period is over once this many more good than bad calls have followed it.
const DEGRADATION_RECOVERY_CALLS: f64 = 15.0;

/// What can go bad, the most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DegradationSymptom {
    /// The network effectiveness ratio (NER) fell. Its figure is in percent.
    Failures,
    /// The answer-seizure ratio (ASR) fell. Its figure is in percent.
    NoAnswers,
    /// A steady customer stopped calling. Its figure is calls per hour.
    Quiet,
    /// The MOS fell.
    PoorAudio,
    /// The post-dial delay (PDD) rose. Its figure is in seconds.
    SlowSetup,
}

impl DegradationSymptom {
    /// The symptoms whose figure is an average over calls.
    pub(super) const MEASURED: [Self; 4] = [Self::Failures, Self::NoAnswers, Self::PoorAudio, Self::SlowSetup];

    /// The symptom's figure for the sums of a quarter of an hour; `None` if there is nothing to average.
    #[must_use]
    pub fn figure(self, figures: &TrafficFigures) -> Option<f64> {
        let float = |count: u64| u32::try_from(count).ok().map(f64::from);
        match self {
            Self::Failures => figures.ner(),
            Self::NoAnswers => figures.asr(),
            Self::Quiet => float(figures.attempts() * 4),
            Self::PoorAudio => figures.mos(),
            Self::SlowSetup => Some(float(figures.pdd_ms()?)? / 1_000.0),
        }
    }

    /// The number of calls that the figure is an average of.
    fn calls(self, figures: &TrafficFigures) -> u32 {
        let calls = match self {
            Self::Failures | Self::NoAnswers | Self::Quiet => figures.attempts(),
            Self::PoorAudio => figures.sums.mos_count,
            Self::SlowSetup => figures.sums.pdd_count,
        };
        u32::try_from(calls).unwrap_or(u32::MAX)
    }
}

/// A figure over a span of time, or of a single call if the span is empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct QualitySampleBin {
    pub(super) start: Wall,
    end: Wall,
    calls: u32,
    value: f64,
}

impl QualitySampleBin {
    pub(super) fn new(start: Wall, end: Wall, symptom: DegradationSymptom, figures: &TrafficFigures) -> Option<Self> {
        Some(Self { start, end, calls: symptom.calls(figures), value: symptom.figure(figures)? })
    }

    /// The bin without the calls of `part`; `None` if none remain.
    pub(super) fn without(self, part: &Self) -> Option<Self> {
        let calls = self.calls.checked_sub(part.calls).filter(|calls| *calls > 0)?;
        Some(Self { calls, value: (self.sum() - part.sum()) / f64::from(calls), ..self })
    }

    fn sum(&self) -> f64 {
        f64::from(self.calls) * self.value
    }
}

/// The number of calls in these bins, and their average.
fn average(bins: &[QualitySampleBin]) -> (u32, f64) {
    let calls = bins.iter().fold(0, |calls: u32, bin| calls.saturating_add(bin.calls));
    (calls, bins.iter().map(QualitySampleBin::sum).sum::<f64>() / f64::from(calls))
}

/// A bad period.
pub(super) struct DegradationEpisode {
    pub(super) since: Wall,
    pub(super) is_exact: bool,
    pub(super) until: Option<Wall>,
    pub(super) calls: u32,
    pub(super) value: f64,
}

/// What one subject's figure is compared with.
#[derive(Clone, Copy)]
pub(super) struct QualityBaseline {
    pub(super) symptom: DegradationSymptom,
    /// The figure of the earlier calls.
    pub(super) usual: Option<f64>,
    /// `usual`, unless that is unknown or bad itself.
    expected: f64,
    /// The change that makes the figure bad; negative if lower is worse.
    margin: f64,
    /// The standard deviation among single calls.
    spread: f64,
}

impl QualityBaseline {
    /// `None` if the symptom cannot be judged. A dialler's ASR or a satellite's PDD is bad only against its own past.
    pub(super) fn new(symptom: DegradationSymptom, earlier: &TrafficFigures) -> Option<Self> {
        let usual = symptom.figure(earlier).filter(|_| symptom.calls(earlier) >= MIN_BASELINE_CALLS);
        let ratio = |percent: f64, margin: f64| {
            let share = percent.clamp(5.0, 95.0);
            (percent, margin, (share * (100.0 - share)).sqrt())
        };
        let (expected, margin, spread) = match symptom {
            DegradationSymptom::Failures => ratio(usual.unwrap_or(95.0).max(75.0), -25.0),
            DegradationSymptom::NoAnswers => ratio(usual?, -(usual? / 2.0).max(5.0)),
            DegradationSymptom::PoorAudio => (usual.unwrap_or(4.2).max(3.5), -0.5, 0.4),
            DegradationSymptom::SlowSetup => (usual?, 2.5, usual?.max(2.0)),
            DegradationSymptom::Quiet => return None,
        };
        Some(Self { symptom, usual, expected, margin, spread })
    }

    /// By how many standard errors an average is worse than expected.
    fn deviation(&self, (calls, value): (u32, f64)) -> f64 {
        (value - self.expected) * self.margin.signum() * f64::from(calls).sqrt() / self.spread
    }

    /// Like [`Self::deviation`], for sums; 0 if they have no figure.
    pub(super) fn deviation_of(&self, figures: &TrafficFigures) -> f64 {
        self.symptom.figure(figures).map_or(0.0, |value| self.deviation((self.symptom.calls(figures), value)))
    }

    /// How much worse than expected a value is, in margins.
    pub(super) fn depth(&self, value: f64) -> f64 {
        (value - self.expected) / self.margin
    }

    /// Whether these sums, such as those of one call, are beyond the margin.
    pub(super) fn is_bad(&self, figures: &TrafficFigures) -> bool {
        self.symptom.figure(figures).is_some_and(|value| self.depth(value) > 1.0)
    }

    /// The last bad period among bins in chronological order.
    pub(super) fn last_episode(&self, bins: &[QualitySampleBin]) -> Option<DegradationEpisode> {
        let (mut last, mut first, mut worst, mut sum, mut peak) = (None, 0, None, 0.0, 0.0);
        for (index, bin) in bins.iter().enumerate() {
            // A call as expected counts -1, and one at the margin counts 0.
            sum += f64::from(bin.calls) * (self.depth(bin.value) - 1.0);
            if sum > peak {
                (peak, worst) = (sum, Some(index));
            } else if sum <= 0.0 || peak - sum >= DEGRADATION_RECOVERY_CALLS {
                last = worst.and_then(|worst| self.episode(&bins[..=worst], first, true)).or(last);
                (first, worst, sum, peak) = (index + 1, None, 0.0, 0.0);
            }
        }
        worst.and_then(|worst| self.episode(&bins[..=worst], first, false)).or(last)
    }

    /// The period from bin `first` to the last bin, unless chance explains it.
    fn episode(&self, bins: &[QualitySampleBin], first: usize, is_over: bool) -> Option<DegradationEpisode> {
        let (calls, value) = average(&bins[first..]);
        if calls < MIN_DEGRADATION_EPISODE_CALLS || self.deviation((calls, value)) < REPORTED_DEGRADATION_Z_SCORE {
            return None;
        }
        // The change lies somewhere in the first bad bin or the one before. Each is a mix of good and bad calls, and
        // the mix tells for how long it was bad.
        let bad = if first + 1 < bins.len() { average(&bins[first + 1..]).1 } else { value };
        let bad_ms = |bin: &QualitySampleBin| {
            let share = ((bin.value - self.expected) / (bad - self.expected)).clamp(0.0, 1.0);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is from 0 to 1,000")]
            let thousandths = (share * 1_000.0).round() as u64;
            bin.end.0.saturating_sub(bin.start.0) * thousandths / 1_000
        };
        let earlier_ms: u64 = bins[first.saturating_sub(1)..=first].iter().map(bad_ms).sum();
        let (since, until) = (Wall(bins[first].end.0.saturating_sub(earlier_ms)), bins.last().filter(|_| is_over));
        Some(DegradationEpisode { since, is_exact: earlier_ms == 0, until: until.map(|bin| bin.end), calls, value })
    }
}
