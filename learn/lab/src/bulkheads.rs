//! A shop whose recommendation service hangs: the bulkhead and health check of `resilience-core`,
//! and graceful degradation.

use std::ops::Range;

use anyhow::Result;
use clap::{Args, value_parser};
use clocks::{Duration, Instant};
use proof_kit::random::{Random, Stream};
use resilience_core::bulkhead::Place;
use resilience_core::health::{Check, Rules};
use resilience_core::{Bulkhead, Deadline};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use crate::summary::percent;
use crate::time;

/// Options of `bulkheads`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The shop's worker threads: 1 to 1,000.
    #[arg(long, default_value_t = 24, value_parser = value_parser!(u16).range(1..=1_000))]
    workers: u16,
    /// How long a worker waits for recommendations: 20ms to 3s.
    #[arg(long, default_value = "1s", value_parser = time::millis(20..=3_000))]
    timeout: Duration,
    /// Another seed gives other arrivals.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const RUN_MS: u64 = 8_000;
const OUTAGE_MS: Range<u64> = 1_000..6_000;
const SERVICE_MS: u64 = 10;
/// A probe has failed if it is unanswered when the next is due.
const PROBE_MS: u64 = 200;
const SAMPLE_MS: u64 = 500;
const REQUESTS_PER_SECOND: u64 = 400;
const BULKHEAD_CALLS: usize = 8;

/// Each includes those before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Defence {
    Timeout,
    Bulkhead,
    HealthCheck,
    Fallback,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Answer {
    Full,
    Degraded,
    Error,
}

#[derive(Debug)]
struct Request {
    at_ms: u64,
    is_checkout: bool,
    answer: Answer,
    has_timed_out: bool,
}

struct Shop<'a> {
    arguments: &'a Arguments,
    defence: Defence,
    /// When each busy worker finishes, and its slot in the bulkhead.
    busy: Vec<(Instant, Option<Place>)>,
    bulkhead: Bulkhead<BULKHEAD_CALLS>,
    health: Check,
}

impl Shop<'_> {
    fn serve(&mut self, at_ms: u64, is_checkout: bool) -> Request {
        let now = Instant::from_micros(at_ms * 1_000);
        for place in self
            .busy
            .extract_if(.., |(until, _)| *until <= now)
            .filter_map(|it| it.1)
        {
            self.bulkhead.leave(place);
        }
        let mut request = Request {
            at_ms,
            is_checkout,
            answer: Answer::Error,
            has_timed_out: false,
        };
        if self.busy.len() >= self.arguments.workers.into() {
            return request;
        }
        let deadline = Deadline::after(now, self.arguments.timeout);
        let is_guarded = !is_checkout && self.defence >= Defence::Bulkhead;
        let is_healthy = self.defence < Defence::HealthCheck || self.health.is_good();
        let place = (is_guarded && is_healthy)
            .then(|| self.bulkhead.enter(now, deadline).ok())
            .flatten();
        let is_admitted = !is_guarded || place.is_some();
        request.has_timed_out = is_admitted && !is_checkout && OUTAGE_MS.contains(&at_ms);
        if is_admitted && !request.has_timed_out {
            request.answer = Answer::Full;
        } else if self.defence == Defence::Fallback {
            request.answer = Answer::Degraded;
        }
        if request.has_timed_out {
            self.busy.push((deadline.at(), place));
        } else if request.answer != Answer::Error {
            self.busy
                .push((now.saturating_add(Duration::from_millis(SERVICE_MS)), place));
        }
        request
    }
}

/// Returns all requests, and the milliseconds in which the health check was bad.
fn run(arguments: &Arguments, defence: Defence) -> (Vec<Request>, Range<u64>) {
    let mut shop = Shop {
        arguments,
        defence,
        busy: Vec::new(),
        bulkhead: Bulkhead::new(),
        health: Check::new(),
    };
    // The service was healthy before the run.
    while !shop.health.is_good() {
        shop.health.handle_success(&Rules::DEFAULT);
    }
    let mut random = Random::new(arguments.seed, Stream::Workload);
    let (mut requests, mut bad) = (Vec::new(), RUN_MS..RUN_MS);
    for ms in 0..RUN_MS {
        if ms.is_multiple_of(PROBE_MS) && OUTAGE_MS.contains(&ms.saturating_sub(PROBE_MS)) {
            shop.health.handle_failure(&Rules::DEFAULT);
        } else if ms % PROBE_MS == SERVICE_MS && !OUTAGE_MS.contains(&(ms - SERVICE_MS)) {
            shop.health.handle_success(&Rules::DEFAULT);
        }
        if !shop.health.is_good() {
            bad = bad.start.min(ms)..ms + 1;
        }
        if random.chance(REQUESTS_PER_SECOND) {
            requests.push(shop.serve(ms, random.chance(500)));
        }
    }
    (requests, bad)
}

/// What became of the requests that arrived during the outage.
#[derive(Debug, Default)]
struct Tally {
    checkouts: u64,
    checkouts_failed: u64,
    pages: u64,
    pages_failed: u64,
    degraded: u64,
    timeouts: u64,
}

impl Tally {
    fn of(requests: &[Request]) -> Self {
        let mut tally = Self::default();
        for request in requests.iter().filter(|it| OUTAGE_MS.contains(&it.at_ms)) {
            let failed = u64::from(request.answer == Answer::Error);
            if request.is_checkout {
                tally.checkouts += 1;
                tally.checkouts_failed += failed;
            } else {
                tally.pages += 1;
                tally.pages_failed += failed;
            }
            tally.degraded += u64::from(request.answer == Answer::Degraded);
            tally.timeouts += u64::from(request.has_timed_out);
        }
        tally
    }
}

fn line(name: &str, requests: &[Request]) -> Line {
    let samples = requests.chunk_by(|a, b| a.at_ms / SAMPLE_MS == b.at_ms / SAMPLE_MS);
    let points = samples.map(|sample| {
        let served = sample
            .iter()
            .filter(|it| it.answer != Answer::Error)
            .count();
        let middle = sample[0].at_ms / SAMPLE_MS * SAMPLE_MS + SAMPLE_MS / 2;
        (middle as f64, 100.0 * served as f64 / sample.len() as f64)
    });
    Line::new(name, points)
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Range { start, end } = OUTAGE_MS;
    say!(
        "A shop gets {REQUESTS_PER_SECOND} requests a second, of {SERVICE_MS} ms each, and refuses those that find its pool of {} busy. \
         Half are checkouts. Half are product pages, whose worker waits up to {} for a recommendation service. That service hangs from \
         {start} ms to {end} ms, and the table counts the requests of that time.\n\n\
         Each row adds a defence. The bulkhead allows {BULKHEAD_CALLS} calls to the service at once. The health check probes it every \
         {PROBE_MS} ms, and stops the calls while it is down. The fallback is a page without recommendations.\n",
        arguments.workers,
        time::text(arguments.timeout)
    );
    let mut table = Table::new([
        "defence",
        "checkouts failed",
        "pages failed",
        "pages degraded",
        "calls timed out",
    ]);
    let mut lines = Vec::new();
    let defences = [
        ("timeout only", Defence::Timeout),
        ("+ bulkhead", Defence::Bulkhead),
        ("+ health check", Defence::HealthCheck),
        ("+ fallback", Defence::Fallback),
    ];
    let [(plain, _), (bulkhead, _), (checked, bad), (fallback, _)] =
        defences.map(|(name, defence)| {
            let (requests, bad) = run(arguments, defence);
            let tally = Tally::of(&requests);
            table.add([
                &name,
                &percent(tally.checkouts_failed, tally.checkouts),
                &percent(tally.pages_failed, tally.pages),
                &percent(tally.degraded, tally.pages),
                &tally.timeouts,
            ]);
            lines.push(line(name, &requests));
            (tally, bad)
        });
    table.print();
    let title = "Checkouts and product pages while one dependency hangs";
    Chart::new(title, ["time of arrival, ms", "requests served, %"], lines)
        .with_spans([(start as f64, end as f64, "recommendations hang")])
        .write()?;
    let cascade = match (plain.checkouts_failed, bulkhead.checkouts_failed) {
        (0, 0) => "No: a worker was free for every checkout, even without the bulkhead.".into(),
        (without, with) => format!(
            "Without the bulkhead, {without} of {} found no free worker. With it, {} failed.",
            plain.checkouts,
            match with {
                0 => "none".into(),
                _ => format!("{with} still"),
            }
        ),
    };
    conclude(
        [
            (
                "Checkouts need no recommendations. Did they fail too?",
                cascade,
            ),
            (
                "What did the health check add?",
                format!(
                    "It noticed the outage after {} ms, and the recovery after {} ms. Calls that timed out went from {} to {}.",
                    bad.start - start,
                    bad.end - end,
                    bulkhead.timeouts,
                    checked.timeouts
                ),
            ),
            (
                "And graceful degradation?",
                format!(
                    "Of {} pages, {} failed without the fallback, and {} with it.",
                    checked.pages, checked.pages_failed, fallback.pages_failed
                ),
            ),
        ],
        [
            "--workers 8: the bulkhead is as large as the pool. What does it protect?",
            "--timeout 30ms: is a short timeout enough for the checkouts?",
        ],
    );
    Ok(())
}
