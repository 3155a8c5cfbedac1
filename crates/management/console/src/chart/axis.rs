//! The vertical axis of a chart: its range, and ticks at round numbers.

/// The most intervals between ticks, not counting the rounding at both ends.
const MAX_AXIS_TICK_INTERVALS: f64 = 4.0;

/// A range that includes zero and ends at ticks.
#[derive(PartialEq, Debug)]
pub(super) struct Axis {
    step: f64,
    /// The lowest and highest tick, in steps.
    low: i32,
    high: i32,
}

impl Axis {
    /// The smallest such range that contains all values, which must be finite.
    #[expect(clippy::cast_possible_truncation, reason = "the range is a few steps")]
    pub(super) fn covering(values: impl Iterator<Item = f64>) -> Self {
        let (low, high) = values.fold((0.0, 0.0), |(low, high): (f64, f64), value| (low.min(value), high.max(value)));
        if high - low < 1e-9 {
            return Self { step: 1.0, low: 0, high: 1 };
        }
        let least = (high - low) / MAX_AXIS_TICK_INTERVALS;
        let power = 10_f64.powf(least.log10().floor());
        let steps = [1.0, 2.0, 5.0].map(|factor| factor * power);
        let step = steps.into_iter().find(|step| *step >= least).unwrap_or(10.0 * power);
        Self { step, low: (low / step).floor() as i32, high: (high / step).ceil() as i32 }
    }

    pub(super) fn ticks(&self) -> impl Iterator<Item = f64> {
        (self.low..=self.high).map(|tick| f64::from(tick) * self.step)
    }

    /// The distance of a value from the top, in percent.
    pub(super) fn y(&self, value: f64) -> f64 {
        100.0 * (f64::from(self.high) - value / self.step) / f64::from(self.high - self.low)
    }

    /// A tick's text, short enough for the margin.
    pub(super) fn label(&self, tick: f64) -> String {
        match self.step {
            _ if tick == 0.0 => number(0.0),
            step if step >= 5e5 => number(tick / 1e6) + "M",
            step if step >= 5e2 => number(tick / 1e3) + "k",
            _ => number(tick),
        }
    }
}

/// A number with at least three significant digits, thousands separators and no trailing zeros.
pub(super) fn number(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0, 0.1].into_iter().take_while(|limit| value.abs() < *limit).count();
    let text = format!("{:.decimals$}", value.abs());
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let (sign, fraction) = (if value < 0.0 { "-" } else { "" }, fraction.trim_end_matches('0'));
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{sign}{}{point}{fraction}", crate::ui::count(whole.parse().unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_cover_the_values_and_zero() {
        let labels = |values: &[f64]| {
            let axis = Axis::covering(values.iter().copied());
            axis.ticks().map(|tick| axis.label(tick)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(labels(&[37.0, 100.0]), "0 50 100");
        assert_eq!(labels(&[-0.12, 0.25]), "-0.2 -0.1 0 0.1 0.2 0.3");
        assert_eq!(labels(&[1_730.0]), "0 0.5k 1k 1.5k 2k");
        assert_eq!(labels(&[0.0]), "0 1");
    }
}
