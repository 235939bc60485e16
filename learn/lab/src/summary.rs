//! Medians and other summary statistics, computed from complete samples.

use clocks::Duration;

/// A sample, sorted.
#[derive(Debug, Default)]
pub(crate) struct Summary(Vec<u64>);

impl Summary {
    pub(crate) fn of(values: impl IntoIterator<Item = u64>) -> Self {
        let mut values: Vec<_> = values.into_iter().collect();
        values.sort_unstable();
        Summary(values)
    }

    pub(crate) fn of_times(times: impl IntoIterator<Item = Duration>) -> Self {
        Summary::of(times.into_iter().map(Duration::as_micros))
    }

    /// The value below which `percent` of the sample lie; zero if it is empty.
    pub(crate) fn percentile(&self, percent: usize) -> u64 {
        let last = self.0.len().saturating_sub(1);
        self.0.get(last * percent / 100).copied().unwrap_or(0)
    }

    pub(crate) fn median(&self) -> u64 {
        self.percentile(50)
    }

    pub(crate) fn max(&self) -> u64 {
        self.percentile(100)
    }

    /// How many values are not zero.
    pub(crate) fn count_above_zero(&self) -> usize {
        self.0.iter().filter(|value| **value > 0).count()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// A percentile of microseconds in milliseconds, or "never" if nothing was measured.
    pub(crate) fn ms(&self, percent: usize) -> String {
        match self.0.is_empty() {
            true => "never".into(),
            false => ms(self.percentile(percent)),
        }
    }

    /// The mean, rounded down.
    pub(crate) fn mean(&self) -> u64 {
        self.mean_hundredths() / 100
    }

    /// The mean, in hundredths.
    pub(crate) fn mean_hundredths(&self) -> u64 {
        let count = self.0.len().max(1) as u64;
        self.0.iter().sum::<u64>() * 100 / count
    }
}

/// `count` consecutive seeds, starting at `first`.
pub(crate) fn seeds(first: u64, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |step| first.wrapping_add(step))
}

/// Microseconds as milliseconds with one decimal, or with more if that would show zero.
pub(crate) fn ms(micros: u64) -> String {
    match micros {
        1..100 => (micros as f64 / 1_000.0).to_string(),
        _ => format!("{}.{}", micros / 1000, micros / 100 % 10),
    }
}

/// A share rounded to one decimal, or a dash if there is no whole.
pub(crate) fn percent(part: u64, whole: u64) -> String {
    match (part * 1_000 + whole / 2).checked_div(whole) {
        Some(0) if part > 0 => "<0.1 %".into(),
        Some(1_000) if part < whole => ">99.9 %".into(),
        Some(permille) => format!("{}.{} %", permille / 10, permille % 10),
        None => "-".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_sample() {
        let summary = Summary::of([5, 1, 4, 2, 3]);
        assert_eq!(
            (summary.percentile(0), summary.median(), summary.max()),
            (1, 3, 5)
        );
        assert_eq!(summary.mean_hundredths(), 300);
        assert_eq!(Summary::default().median(), 0);
        assert_eq!(ms(12_345), "12.3");
    }
}
