//! The figures of a comparison, as the tables of the benchmarks have them.

use std::fmt::{self, Display};

/// The median of some turns, with the least and the most of them.
pub struct Spread {
    /// Of an even number of turns, the higher of the two in the middle.
    pub median: f64,
    least: f64,
    most: f64,
}

impl Spread {
    /// Summarises a value of each turn.
    ///
    /// # Panics
    /// There is no turn.
    pub fn of(turns: impl IntoIterator<Item = f64>) -> Self {
        let mut turns = Vec::from_iter(turns);
        turns.sort_by(f64::total_cmp);
        Spread {
            median: turns[turns.len() / 2],
            least: turns[0],
            most: turns[turns.len() - 1],
        }
    }

    /// Divides each turn by the turn of `base` that ran next to it, so that a slow period of the
    /// machine cancels out.
    #[must_use]
    pub fn of_ratios(turns: &[f64], base: &[f64]) -> Self {
        Self::of(turns.iter().zip(base).map(|(turn, base)| turn / base))
    }
}

impl Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, least, most] = [self.median, self.least, self.most].map(figure);
        write!(f, "{median} ({least} to {most})")
    }
}

/// Writes a positive number with two decimals below 10, with one below 100, and otherwise with
/// commas between the thousands.
#[must_use]
pub fn figure(value: f64) -> String {
    match value {
        ..9.995 => format!("{value:.2}"),
        ..99.95 => format!("{value:.1}"),
        _ => {
            let mut digits = format!("{value:.0}");
            for at in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
                digits.insert(at, ',');
            }
            digits
        }
    }
}

#[test]
fn a_ratio_compares_turns_that_ran_next_to_each_other() {
    let ratio = Spread::of_ratios(&[1.0, 30.0, 8.0], &[2.0, 40.0, 4.0]);
    assert_eq!(ratio.to_string(), "0.75 (0.50 to 2.00)");
}

#[test]
fn larger_figures_have_fewer_decimals_and_commas() {
    let figures = [0.5, 9.999, 99.99, 999.0, 1000.0, 123_456.0, 1_234_567.0].map(figure);
    assert_eq!(
        figures.join(" "),
        "0.50 10.0 100 999 1,000 123,456 1,234,567"
    );
}
