//! A booking across three microservices, as an orchestrated and as a choreographed saga.
//!
//! Each step commits at once, and is compensated if a later one fails `[GarciaMolina87]`. That is
//! atomic in the end only if steps are idempotent, and it is never isolated.

mod booking;

use anyhow::{Result, ensure};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms, seeds};
use crate::time;
use booking::{Booking, Design, End, TIMEOUT};

/// Options of `saga`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Bookings for each row.
    #[arg(long, default_value_t = 1_000, value_parser = crate::within(1..))]
    seeds: u64,
    /// The percentage of payments that are declined.
    #[arg(long, default_value_t = 20, value_parser = crate::within(0..=100))]
    declined: u64,
    /// Lost messages per thousand.
    #[arg(long, default_value_t = 100, value_parser = crate::within(0..=500))]
    loss: u64,
    /// Messages per thousand at which the orchestrator, or a choreographed service, restarts.
    #[arg(long, default_value_t = 20, value_parser = crate::within(0..=500))]
    crashes: u64,
    /// One-way latency, which varies by half. A bare number is milliseconds.
    #[arg(long, default_value = "10ms", value_parser = time::millis(0..=1_000))]
    latency: Duration,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const DESIGNS: [(Design, &str); 4] = [
    (Design::Uncompensated, "no compensation"),
    (Design::Unguarded, "not idempotent"),
    (Design::Orchestrated, "orchestrated"),
    (Design::Choreographed, "choreographed"),
];

/// All bookings of one design.
struct Row(Vec<Booking>);

impl Row {
    fn of(arguments: &Arguments, design: Design) -> Result<Self> {
        let all = seeds(arguments.seed, arguments.seeds)
            .map(|seed| booking::run(arguments, design, seed));
        let row = Self(all.collect::<Result<_>>()?);
        let is_atomic = matches!(design, Design::Orchestrated | Design::Choreographed);
        ensure!(
            !is_atomic || row.count(End::Wrong) == 0,
            "{design:?}: a saga was not atomic"
        );
        Ok(row)
    }

    fn count(&self, end: End) -> usize {
        self.0.iter().filter(|it| it.end == end).count()
    }

    fn messages(&self) -> String {
        let all: u64 = self.0.iter().map(|it| it.messages).sum();
        format!("{:.1}", all as f64 / self.0.len() as f64)
    }

    fn time(&self) -> String {
        ms(Summary::of(self.0.iter().map(|it| it.time)).mean())
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "{} trips each need a flight, a hotel and a payment, from three services. {} % of the \
         payments are declined. Messages take {} and are repeated after {}. Of 1,000 messages, {} are \
         lost, and at {} the saga's process restarts from its stored state. The first two rows are \
         orchestrated sagas with a part left out. The orchestrator gives up on a step after a few \
         attempts; the choreographed services retry for ever.\n",
        arguments.seeds,
        arguments.declined,
        time::text(arguments.latency),
        time::text(TIMEOUT),
        arguments.loss,
        arguments.crashes
    );
    let mut table = Table::new([
        "",
        "booked",
        "undone",
        "stuck",
        "wrong",
        "messages, mean",
        "ms, mean",
    ]);
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for (design, name) in DESIGNS {
        let row = Row::of(arguments, design)?;
        let [booked, undone, stuck, wrong] =
            [End::Booked, End::Undone, End::Stuck, End::Wrong].map(|end| row.count(end));
        table.add([
            &name,
            &booked,
            &undone,
            &stuck,
            &wrong,
            &row.messages(),
            &row.time(),
        ]);
        rows.push(row);
        let point = |loss| {
            let wrong = Row::of(&Arguments { loss, ..*arguments }, design)?.count(End::Wrong);
            Ok((
                loss as f64 / 10.0,
                100.0 * wrong as f64 / arguments.seeds as f64,
            ))
        };
        lines.push(Line::measured(name, [0, 50, 100, 200, 300], point)?);
    }
    table.print();
    say!(
        "Wrong: a step was left behind, or done twice. Stuck: the saga reports that a compensation got no answer."
    );
    answer([0, 1, 2, 3].map(|index| &rows[index]));
    Chart::new(
        "Trips that end half booked, or booked twice",
        ["lost messages, %", "wrong trips, %"],
        lines,
    )
    .write()
}

fn answer([uncompensated, unguarded, orchestrated, choreographed]: [&Row; 4]) {
    let visible = Summary::of(orchestrated.0.iter().filter_map(|it| it.visible));
    let isolation = match visible.count() {
        0 => "No flight was cancelled, so this run cannot show it.".into(),
        count => format!(
            "No. In {count} orchestrated sagas, other customers saw a seat taken for a median of \
             {} ms before it was cancelled.",
            visible.ms(50)
        ),
    };
    conclude(
        [
            (
                "What makes a saga all or nothing?",
                format!(
                    "Without compensation, {} trips ended wrong. With compensation alone {} did, \
                     and with idempotent steps as well {}.{}",
                    uncompensated.count(End::Wrong),
                    unguarded.count(End::Wrong),
                    orchestrated.count(End::Wrong),
                    only_if(
                        unguarded.count(End::Wrong) > 0,
                        " A retry repeats a step whose reply was lost or late."
                    )
                ),
            ),
            (
                "Orchestration or choreography?",
                format!(
                    "The orchestrator took {} messages and {} ms, and has a trip's state in one \
                     place. Services that call their neighbours took {} messages and {} ms, and \
                     each knows only its own step.{}",
                    orchestrated.messages(),
                    orchestrated.time(),
                    choreographed.messages(),
                    choreographed.time(),
                    only_if(
                        orchestrated.count(End::Booked) < choreographed.count(End::Booked),
                        " They booked more trips only because they never give up: that comes from \
                         the retry policy, which also affects messages and time."
                    )
                ),
            ),
            ("Is a saga isolated?", isolation),
        ],
        [
            "--loss 0 --crashes 0: which mistake would a test on a perfect network miss?",
            "--latency 100ms: what happens when replies take longer than the timeout?",
        ],
    );
}
