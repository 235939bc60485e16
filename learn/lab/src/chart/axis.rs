//! An axis that begins and ends at a round number, so that it always has labels.

use std::ops::Range;

use plotters::coord::ranged1d::{KeyPointHint, NoDefaultFormatting, Ranged, ValueFormatter};

/// At least two ticks in ascending order, and the scale between them.
#[derive(Clone, Debug)]
pub(super) struct Axis {
    ticks: Vec<f64>,
    scale: fn(f64) -> f64,
}

/// The most intervals into which the data's range is divided.
const INTERVALS_MAX: f64 = 12.0;

impl Axis {
    pub(super) fn linear(values: &[f64]) -> Self {
        let (low, high) = bounds(values);
        // Counts get no ticks between whole numbers.
        let is_whole = values.iter().all(|value| value.fract() == 0.0);
        let least = ((high - low) / INTERVALS_MAX).max(f64::from(is_whole));
        let step = round_numbers(&[1.0, 2.0, 5.0]).find(|step| *step >= least);
        let step = step.unwrap_or(least);
        let steps = (low / step + 1e-9).floor() as i64..=(high / step - 1e-9).ceil() as i64;
        Self {
            ticks: steps.map(|count| count as f64 * step).collect(),
            scale: |value| value,
        }
    }

    /// For positive values.
    pub(super) fn logarithmic(values: &[f64]) -> Self {
        let (low, high) = bounds(values);
        let digits: &[f64] = match high / low {
            ..10.0 => &[1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0],
            10.0..10_000.0 => &[1.0, 2.0, 5.0],
            _ => &[1.0],
        };
        let all: Vec<_> = round_numbers(digits).collect();
        let first = all.iter().rposition(|tick| *tick <= low).unwrap_or(0);
        let last = all.iter().position(|tick| *tick >= high);
        Self {
            ticks: all[first..=last.unwrap_or(all.len() - 1)].to_vec(),
            scale: f64::ln,
        }
    }

    /// Where a value lies, from 0 to 1.
    pub(super) fn share(&self, value: f64) -> f64 {
        let [start, end, value] = [self.range().start, self.range().end, value].map(self.scale);
        (value - start) / (end - start)
    }
}

/// The least value and the greatest, which are made to differ.
fn bounds(values: &[f64]) -> (f64, f64) {
    let low = values.iter().copied().reduce(f64::min).unwrap_or(1.0);
    let high = values.iter().copied().fold(low, f64::max);
    (low, if high > low { high } else { low + 1.0 })
}

fn round_numbers(digits: &[f64]) -> impl Iterator<Item = f64> {
    (-9..20).flat_map(move |power| digits.iter().map(move |digit| digit * 10_f64.powi(power)))
}

impl Ranged for Axis {
    type FormatOption = NoDefaultFormatting;
    type ValueType = f64;

    fn map(&self, value: &f64, (from, to): (i32, i32)) -> i32 {
        from + (f64::from(to - from) * self.share(*value)).round() as i32
    }

    fn key_points<Hint: KeyPointHint>(&self, _: Hint) -> Vec<f64> {
        self.ticks.clone()
    }

    fn range(&self) -> Range<f64> {
        self.ticks[0]..self.ticks[self.ticks.len() - 1]
    }
}

impl ValueFormatter<f64> for Axis {
    fn format(value: &f64) -> String {
        let text = format!("{value:.9}");
        text.trim_end_matches('0').trim_end_matches('.').into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(axis: &Axis) -> String {
        let labels: Vec<_> = axis.ticks.iter().map(Axis::format).collect();
        labels.join(" ")
    }

    #[test]
    fn a_logarithmic_axis_within_one_decade_has_labels() {
        let axis = Axis::logarithmic(&[160.0, 690.0]);
        assert_eq!(labels(&axis), "150 200 300 400 500 600 800");
    }

    #[test]
    fn percentages_end_at_a_hundred() {
        assert_eq!(Axis::linear(&[0.0, 100.0]).range(), 0.0..100.0);
    }

    #[test]
    fn fractions_and_single_values_have_distinct_labels() {
        let axis = Axis::linear(&[0.0, 0.3]);
        assert_eq!(labels(&axis), "0 0.05 0.1 0.15 0.2 0.25 0.3");
        assert_eq!(labels(&Axis::linear(&[20.0])), "20 21");
    }
}
