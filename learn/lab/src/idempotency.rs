//! Retried payments on a Raft cluster: at most once, at least once, and exactly once.
//!
//! After a timeout a client cannot know whether its request or the reply was lost. A retry is safe
//! only if the record of executed requests is part of the replicated state `[Ongaro14 §6.3]`.

mod service;

use anyhow::{Result, ensure};
use clap::Args;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use service::{CLIENTS, Design, TIMEOUT, Tally};

/// Options of `idempotency`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Payments of each client.
    #[arg(long, default_value_t = 125, value_parser = crate::within(1..=100_000))]
    payments: u64,
    /// Lost requests and replies per thousand.
    #[arg(long, default_value_t = 100, value_parser = crate::within(0..=500))]
    loss: u64,
    /// The most retries of a payment.
    #[arg(long, default_value_t = 12, value_parser = crate::within(0..=100))]
    retries: u64,
    /// How often the leader is cut off.
    #[arg(long, default_value_t = 5, value_parser = crate::within(0..=100))]
    failovers: u64,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const DESIGNS: [(Design, &str); 4] = [
    (Design::NoRetry, "no retries"),
    (Design::Retry, "plain retries"),
    (Design::LeaderMemory, "keys in the leader's memory"),
    (Design::Sessions, "keys in replicated sessions"),
];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let payments = CLIENTS as u64 * arguments.payments;
    say!(
        "{CLIENTS} clients send {payments} payments to three Raft nodes. Of 1,000 requests and \
         replies {} are lost, and the leader is cut off up to {} times. A client times out after \
         {} ms, and retries up to {} times, with exponential backoff and jitter. A payment's \
         idempotency key is its client and its number.\n",
        arguments.loss,
        arguments.failovers,
        TIMEOUT / 1_000,
        arguments.retries
    );
    let mut table = Table::new([
        "",
        "requests",
        "charged: never",
        "once",
        "more often",
        "client gave up",
    ]);
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for (design, name) in DESIGNS {
        let run = |loss| {
            let tally = service::run(&Arguments { loss, ..*arguments }, design)?;
            ensure!(
                design != Design::Sessions || tally.repeated == 0,
                "a session charged twice"
            );
            Ok(tally)
        };
        let tally = run(arguments.loss)?;
        let counts = [
            tally.requests,
            tally.never,
            tally.once,
            tally.repeated,
            tally.abandoned,
        ];
        table.add_row(name, counts);
        rows.push(tally);
        let point = |loss| {
            let wrong = payments - run(loss)?.once;
            Ok((loss as f64 / 10.0, 100.0 * wrong as f64 / payments as f64))
        };
        lines.push(Line::measured(name, [0, 100, 200, 300], point)?);
    }
    table.print();
    answer([0, 1, 2, 3].map(|index| &rows[index]));
    Chart::new(
        "Payments that were not charged exactly once",
        ["lost requests and replies, %", "payments, %"],
        lines,
    )
    .write()
}

fn answer([single, plain, memory, sessions]: [&Tally; 4]) {
    conclude(
        [
            (
                "Does a timeout mean that the payment failed?",
                format!(
                    "Without retries {} payments timed out, and {} of those were charged anyway.",
                    single.abandoned,
                    single.abandoned - single.never
                ),
            ),
            (
                "Is it safe to retry?",
                format!(
                    "Plain retries charged {} payments more than once. A leader that remembers \
                     keys in its memory did that to {}.{}",
                    plain.repeated,
                    memory.repeated,
                    only_if(
                        memory.repeated > 0,
                        " Its successor does not know those keys."
                    )
                ),
            ),
            (
                "What gives exactly once?",
                format!(
                    "With retries and replicated sessions, {} payments were charged once, {} more \
                     often and {} never.{}",
                    sessions.once,
                    sessions.repeated,
                    sessions.never,
                    only_if(
                        sessions.abandoned > 0,
                        " A client that gives up still does not know the outcome."
                    )
                ),
            ),
        ],
        [
            "--failovers 0: which design looks correct until the first failover?",
            "--retries 2: what is left of exactly once if clients give up early?",
        ],
    );
}
