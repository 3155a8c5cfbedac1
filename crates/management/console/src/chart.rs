//! Charts as inline SVG: time series, sparklines and rankings.
//!
//! A chart has no `viewBox`. Positions are percentages, so it fills any width while its text keeps its size. Colours
//! are CSS classes, so it follows the theme and needs no `style` attribute, which the content security policy forbids.

mod axis;
pub(crate) mod ladder;

use axis::{Axis, number};
use maud::{Markup, html};
use std::fmt::Write as _;

/// The most labels on the horizontal axis, which is what fits a phone.
const MAX_AXIS_LABELS: usize = 5;

/// The colour of a series.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SeriesColour {
    /// One of six colours without a meaning; the index wraps around.
    Series(usize),
    Good,
    Warn,
    Bad,
    Muted,
}

impl SeriesColour {
    /// The CSS class that sets `--ink`.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Series(index) => ["ink-1", "ink-2", "ink-3", "ink-4", "ink-5", "ink-6"][index % 6],
            Self::Good => "ink-good",
            Self::Warn => "ink-warn",
            Self::Bad => "ink-bad",
            Self::Muted => "ink-muted",
        }
    }
}

/// A count as a chart's value.
#[expect(clippy::cast_precision_loss, reason = "a chart shows three digits")]
pub(crate) const fn float(count: u64) -> f64 {
    count as f64
}

/// `part` of `whole` in percent.
fn share(part: usize, whole: usize) -> f64 {
    100.0 * float(part as u64) / float(whole.max(1) as u64)
}

fn percent(value: f64) -> String {
    format!("{value:.2}%")
}

fn finite(values: impl IntoIterator<Item = impl Into<Option<f64>>>) -> Vec<Option<f64>> {
    values.into_iter().map(|value| value.into().filter(|value| value.is_finite())).collect()
}

struct Series {
    name: String,
    colour: SeriesColour,
    values: Vec<Option<f64>>,
}

/// The lower and upper end of a value in a stack.
type StackedChartBand = Option<(f64, f64)>;

/// One or more series over the same, evenly spaced points in time.
pub(crate) struct Chart {
    title: String,
    labels: Vec<String>,
    unit: String,
    series: Vec<Series>,
}

impl Chart {
    /// A chart with one label per point. The title is for screen readers; the surrounding card shows its own.
    pub(crate) fn new(title: impl Into<String>, labels: Vec<String>) -> Self {
        Self { title: title.into(), labels, unit: String::new(), series: Vec::new() }
    }

    /// Adds a series with one value per label. `None` is a gap.
    pub(crate) fn series(
        mut self,
        name: impl Into<String>,
        colour: SeriesColour,
        values: impl IntoIterator<Item = impl Into<Option<f64>>>,
    ) -> Self {
        let mut values = finite(values);
        values.resize(self.labels.len(), None);
        self.series.push(Series { name: name.into(), colour, values });
        self
    }

    /// Sets the suffix of values. With `%`, the axis reaches at least 100.
    pub(crate) fn unit(self, unit: impl Into<String>) -> Self {
        Self { unit: unit.into(), ..self }
    }

    /// Draws a line per series.
    pub(crate) fn lines(&self) -> Markup {
        let axis = self.axis(self.series.iter().flat_map(|series| series.values.iter().flatten().copied()));
        let marks = html! {
            @for series in &self.series {
                path class={ "line " (series.colour.class()) } d=(line(&series.values, &axis)) {}
            }
        };
        self.frame(&axis, &marks)
    }

    /// Draws the series as stacked areas.
    pub(crate) fn areas(&self) -> Markup {
        let (axis, stacks) = self.stacks();
        let marks = html! {
            @for (series, bands) in self.series.iter().zip(&stacks).rev() {
                @let tops: Vec<_> = bands.iter().map(|band| band.map(|(_, top)| top)).collect();
                path class={ "area " (series.colour.class()) } d=(area(bands, &axis)) {}
                path class={ "line " (series.colour.class()) } d=(line(&tops, &axis)) {}
            }
        };
        self.frame(&axis, &marks)
    }

    /// Draws the series as stacked columns.
    pub(crate) fn columns(&self) -> Markup {
        let (axis, stacks) = self.stacks();
        // A few columns must not become slabs.
        let width = (share(1, self.labels.len()) * 0.72).min(9.0);
        let path = |bands: &[StackedChartBand]| {
            let mut path = String::new();
            for (index, (from, to)) in bands.iter().enumerate().filter_map(|(index, band)| Some((index, (*band)?))) {
                let (left, from, to) = (centre(index, bands.len()) - width / 2.0, axis.y(from), axis.y(to));
                let _ = write!(path, "M{left:.2} {from:.2}V{to:.2}h{width:.2}V{from:.2}z");
            }
            path
        };
        let marks = html! {
            @for (series, bands) in self.series.iter().zip(&stacks) {
                path class={ "column " (series.colour.class()) } d=(path(bands)) {}
            }
        };
        self.frame(&axis, &marks)
    }

    fn axis(&self, values: impl Iterator<Item = f64>) -> Axis {
        Axis::covering(values.chain((self.unit.trim() == "%").then_some(100.0)))
    }

    /// Stacks positive values upwards and negative ones downwards.
    fn stacks(&self) -> (Axis, Vec<Vec<StackedChartBand>>) {
        let mut ends = vec![[0.0; 2]; self.labels.len()];
        let stack = |(value, ends): (&Option<f64>, &mut [f64; 2])| {
            let end = &mut ends[usize::from((*value)? < 0.0)];
            Some((std::mem::replace(end, *end + (*value)?), *end))
        };
        let stacks = self.series.iter().map(|one| one.values.iter().zip(&mut ends).map(stack).collect()).collect();
        (self.axis(ends.into_iter().flatten()), stacks)
    }

    fn frame(&self, axis: &Axis, marks: &Markup) -> Markup {
        let count = self.labels.len();
        if self.series.iter().flat_map(|series| &series.values).all(Option::is_none) {
            return html! { p.chart-empty { "No data in this period" } };
        }
        let step = count.div_ceil(MAX_AXIS_LABELS);
        html! {
            figure.chart {
                svg.plot role="img" aria-label=(self.description()) {
                    @for tick in axis.ticks() {
                        @let y = percent(axis.y(tick));
                        line.grid.zero[tick == 0.0] x1="0" x2="100%" y1=(y) y2=(y) {}
                        text.tick x="-8" y=(y) dy="4" text-anchor="end" { (axis.label(tick)) }
                    }
                    svg viewBox="0 0 100 100" preserveAspectRatio="none" { (marks) }
                    @for (index, label) in self.labels.iter().enumerate() {
                        @if index % step == step / 2 {
                            text.tick x=(percent(centre(index, count))) y="100%" dy="18" text-anchor="middle" {
                                (label)
                            }
                        }
                        rect.probe x=(percent(share(index, count))) width=(percent(share(1, count))) height="100%" {
                            title { (self.tooltip(index)) }
                        }
                    }
                }
                @if self.series.len() > 1 {
                    figcaption {
                        @for series in &self.series { span class=(series.colour.class()) { (series.name) } }
                    }
                }
            }
        }
    }

    fn tooltip(&self, index: usize) -> String {
        let value = |one: &Series| Some(format!("\n{}: {}{}", one.name, number(one.values[index]?), self.unit));
        self.series.iter().filter_map(value).fold(self.labels[index].clone(), |text, line| text + &line)
    }

    fn description(&self) -> String {
        let [first, last] = [self.labels.first(), self.labels.last()].map(|label| label.map_or("", String::as_str));
        let series = |one: &Series| format!(" {}: {}.", one.name, summary(&one.values, &self.unit));
        self.series.iter().map(series).fold(format!("{}, {first} to {last}.", self.title), |text, more| text + &more)
    }
}

/// A series in words.
fn summary(values: &[Option<f64>], unit: &str) -> String {
    let known = || values.iter().flatten().copied();
    let Some(last) = known().next_back() else { return "no data".to_owned() };
    let [low, high, last] = [known().fold(last, f64::min), known().fold(last, f64::max), last].map(number);
    format!("lowest {low}{unit}, highest {high}{unit}, latest {last}{unit}")
}

/// The horizontal position of a point, in percent.
fn centre(index: usize, count: usize) -> f64 {
    share(2 * index + 1, 2 * count)
}

/// The stretches of a series between its gaps, with the horizontal position of each value.
fn stretches<T: Copy>(values: &[Option<T>]) -> Vec<Vec<(f64, T)>> {
    let placed = |(index, value): (usize, &Option<T>)| Some((centre(index, values.len()), (*value)?));
    // The first and the last value extend to the edges.
    let edge = |x: f64, value: Option<&Option<T>>| Some((x, (*value?)?));
    let inner = values.iter().enumerate().map(placed);
    let points: Vec<_> =
        [edge(0.0, values.first())].into_iter().chain(inner).chain([edge(100.0, values.last())]).collect();
    let stretches = points.split(Option::is_none).filter(|stretch| !stretch.is_empty());
    stretches.map(|stretch| stretch.iter().flatten().copied().collect()).collect()
}

fn polyline(points: impl Iterator<Item = (f64, f64)>, axis: &Axis) -> String {
    points.fold("M".to_owned(), |path, (x, value)| path + &format!(" {x:.2} {:.2}", axis.y(value)))
}

fn line(values: &[Option<f64>], axis: &Axis) -> String {
    // With round caps, the final segment of length zero shows a lone value as a dot.
    stretches(values).into_iter().map(|points| polyline(points.into_iter(), axis) + "h0").collect()
}

fn area(bands: &[StackedChartBand], axis: &Axis) -> String {
    let outline = |points: Vec<(f64, (f64, f64))>| {
        let top = points.iter().map(|(x, (_, top))| (*x, *top));
        polyline(top.chain(points.iter().rev().map(|(x, (bottom, _))| (*x, *bottom))), axis) + "z"
    };
    stretches(bands).into_iter().map(outline).collect()
}

/// A small line without axes, scaled from zero.
pub(crate) fn sparkline(
    title: &str,
    colour: SeriesColour,
    values: impl IntoIterator<Item = impl Into<Option<f64>>>,
) -> Markup {
    let values = finite(values);
    let axis = Axis::covering(values.iter().flatten().copied());
    let bands: Vec<StackedChartBand> = values.iter().map(|value| value.map(|value| (0.0, value))).collect();
    html! {
        svg class={ "sparkline " (colour.class()) } viewBox="0 0 100 100" preserveAspectRatio="none" role="img"
            aria-label={ (title) ": " (summary(&values, "")) } {
            path.area d=(area(&bands, &axis)) {}
            path.line d=(line(&values, &axis)) {}
        }
    }
}

/// One row of a ranking.
pub(crate) struct RankingBar {
    pub(crate) label: String,
    pub(crate) href: Option<String>,
    pub(crate) value: f64,
    /// The value as it is shown.
    pub(crate) text: String,
    pub(crate) colour: SeriesColour,
}

/// A ranking as horizontal bars, in the given order. Negative values extend to the left.
pub(crate) fn bars(bars: impl IntoIterator<Item = RankingBar>) -> Markup {
    let bars: Vec<RankingBar> = bars.into_iter().collect();
    let values = || bars.iter().map(|bar| bar.value);
    let (low, high) = (values().fold(0.0, f64::min), values().fold(0.0, f64::max));
    let scaled = |value: f64| percent(100.0 * value / (high - low).max(f64::MIN_POSITIVE));
    html! {
        ul.bars {
            @for bar in &bars {
                li {
                    span { @if let Some(href) = &bar.href { a href=(href) { (bar.label) } } @else { (bar.label) } }
                    svg class=(bar.colour.class()) aria-hidden="true" {
                        rect x=(scaled(bar.value.min(0.0) - low)) width=(scaled(bar.value.abs()))
                        height="100%" rx="3" {}
                    }
                    span.num { (bar.text) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart(values: [Option<f64>; 4]) -> Chart {
        Chart::new("Profit", ["a", "b", "c", "<d>"].map(str::to_owned).into()).series("EUR", SeriesColour::Good, values)
    }

    #[test]
    fn a_gap_breaks_the_line() {
        let drawn = chart([Some(4.0), Some(0.0), Some(f64::NAN), Some(2.0)]).lines().into_string();
        assert!(drawn.contains(r#"d="M 0.00 0.00 12.50 0.00 37.50 100.00h0M 87.50 50.00 100.00 50.00h0""#), "{drawn}");
        assert!(drawn.contains("Profit, a to &lt;d&gt;. EUR: lowest 0, highest 4, latest 2."), "{drawn}");
        assert!(chart([None; 4]).lines().into_string().contains("No data"));
    }

    #[test]
    fn gains_stack_upwards_and_losses_downwards() {
        let chart = chart([Some(2.0), Some(-1.0), None, None]).series("more", SeriesColour::Bad, [1.0, 3.0, -2.0]);
        assert_eq!(chart.stacks().1[1], [Some((2.0, 3.0)), Some((0.0, 3.0)), Some((0.0, -2.0)), None]);
    }
}
