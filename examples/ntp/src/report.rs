//! What is printed: a table of estimates on standard output, events on standard error.

use clocks::bounded::Interval;
use clocks::sync::select::Standing;
use clocks::sync::synchroniser::{Event, Status};
use clocks::{Duration, Estimate, WallTime};

pub(crate) struct Report {
    start: WallTime,
    first: Option<Estimate>,
}

impl Report {
    pub(crate) fn begin(start: WallTime) -> Self {
        println!("the local clock begins at {}", readable(start));
        println!(
            "{:>12} {:>20} {:>8} {:>8} {:>10} {:>10} {:>9}  {:27} {:>8}",
            "local s",
            "offset s",
            "± µs",
            "delay µs",
            "drift ppm",
            "± ppm",
            "every s",
            "shown",
            "± µs"
        );
        Self { start, first: None }
    }

    /// One line: what the servers say of the local clock, and what is made of it.
    pub(crate) fn estimate(
        &mut self,
        estimate: &Estimate,
        servers: impl Iterator<Item = Status>,
        shown: Option<WallTime>,
        bound: Option<Interval>,
    ) {
        let first = *self.first.get_or_insert(*estimate);
        let (drift, drift_error) = drift(&first, estimate);
        let (mut delay, mut interval) = (Duration::MAX, Duration::MAX);
        for server in servers.filter(|server| server.standing == Standing::Survivor) {
            interval = interval.min(server.interval);
            delay = delay.min(
                server
                    .measure
                    .map_or(Duration::MAX, |measure| measure.sample.delay),
            );
        }
        let (Some(shown), Some(bound)) = (shown, bound) else {
            return;
        };
        let shown_error = bound
            .latest()
            .saturating_since(shown)
            .max(shown.saturating_since(bound.earliest()));
        println!(
            "{:12.6} {:20.6} {:8} {:8} {:10.3} {:10.3} {:9.3}  {:27} {:8}",
            seconds(
                estimate
                    .at
                    .as_micros()
                    .saturating_sub(self.start.as_micros())
            ),
            estimate.offset.as_micros() as f64 / 1e6,
            estimate.error.as_micros(),
            delay.as_micros(),
            drift,
            drift_error,
            seconds(interval.as_micros()),
            readable(shown),
            shown_error.as_micros(),
        );
    }
}

pub(crate) fn event(event: &Event, servers: &[String]) {
    match event {
        Event::Synchronised => eprintln!("the servers agree"),
        Event::Lost => eprintln!("the servers agree no more, or are silent"),
        Event::Unreachable { server } => eprintln!("{}: does not answer", servers[*server]),
        Event::Liar { server } => {
            eprintln!("{}: is wrong, says the majority", servers[*server])
        }
        Event::Kiss { server, kiss } => eprintln!("{}: {kiss}", servers[*server]),
    }
}

/// By how many ppm the local clock runs too fast, and how wrong that can be: it is known as exactly as the two offsets
/// are, over the time between them.
fn drift(first: &Estimate, last: &Estimate) -> (f64, f64) {
    let elapsed = last.at.saturating_since(first.at).as_micros() as f64;
    if elapsed == 0.0 {
        return (0.0, f64::INFINITY);
    }
    let gained = first.offset.as_micros() - last.offset.as_micros();
    let error = first.error.saturating_add(last.error).as_micros();
    (gained as f64 / elapsed * 1e6, error as f64 / elapsed * 1e6)
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

fn readable(time: WallTime) -> String {
    /// RFC 3339 has four digits for the year.
    const YEAR_10000_MICROS: u64 = 253_402_300_800_000_000;
    match time.as_micros() {
        YEAR_10000_MICROS.. => "far away".to_owned(),
        micros => {
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_micros(micros);
            humantime::format_rfc3339_micros(time).to_string()
        }
    }
}
