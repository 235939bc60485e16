//! The CAP theorem: one workload on a consistent and on an available service, during a partition.
//!
//! A partitioned service must either refuse some requests or give inconsistent answers,
//! `[Gilbert02]`. Both choices run the same workload: register reads and writes by one client per
//! node. The consistent group sends everything through a Raft log. In the other, each node answers
//! locally and replicates later.

mod consistent;
mod workload;

use anyhow::{Result, ensure};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms};
use workload::{End, Log, Phase, Request};

use crate::eventual::{Eventual, GOSSIP};
use crate::time;

/// Options of `cap`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Chooses the history.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes: 3 to 7, of which the largest minority is cut off.
    #[arg(long, default_value_t = 5, value_parser = crate::within(3..=7))]
    hosts: u64,
}

/// One step of the experiment, in which each client may ask once.
const STEP: Duration = Duration::from_millis(5);
const LATENCY: (Duration, Duration) = (Duration::from_micros(500), Duration::from_millis(2));

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let hosts = arguments.hosts as usize;
    let minority: Vec<_> = (0..(hosts - 1) / 2).collect();
    say!(
        "{hosts} nodes have a client each. After 1 s a partition cuts off {} of them for 2 s. Then \
         the clients pause for 500 ms while the replicas converge. After that they only read, to \
         see which writes survived, so they send half as many requests.\n",
        minority.len()
    );
    let (quorum, is_kept) = consistent::run(hosts, &minority, arguments.seed)?;
    let (at_once, gone, level) = eventual(hosts, &minority, arguments.seed);
    table("Through a quorum (Raft)", &quorum, &minority);
    let lost = quorum.answered_writes() - is_kept;
    say!("writes that were answered and are not in the log of every node: {lost}\n");
    table(
        "Eventually consistent (local answers, anti-entropy, last writer wins)",
        &at_once,
        &minority,
    );
    say!(
        "all nodes say the same {} ms after the cut has healed\n\
         writes that were answered during the cut and gone after it: {gone}",
        level.as_millis()
    );
    ensure!(lost == 0, "an answered write is lost");
    let is_apart = |it: &Request| it.phase == Phase::Cut && minority.contains(&it.client);
    let refused = quorum.count(|it| is_apart(it) && !it.is_answered());
    let asked = quorum.count(is_apart);
    let stale = at_once.count(|it| is_apart(it) && at_once.is_stale(it));
    let read = at_once.count(|it| is_apart(it) && it.value.is_none());
    let wrong = quorum.count(|it| quorum.is_stale(it));
    conclude(
        [
            (
                "What does consistency cost?",
                format!(
                    "On the smaller side {refused} of {asked} requests got no answer while the network was cut. Overall \
                     {wrong} reads were stale, and {lost} acknowledged writes are lost."
                ),
            ),
            (
                "What does availability cost?",
                format!(
                    "There {stale} of {read} reads were stale. After the healing all nodes agree in {} ms, at the price of \
                     {gone} acknowledged writes.",
                    level.as_millis()
                ),
            ),
            ("And without a partition?", before(&quorum, &at_once)),
        ],
        [
            "--hosts 3: how many nodes are cut off now, and which clients are refused?",
            "--seed 2: which of these numbers change, and which cannot?",
        ],
    );
    say!("\nThe same with real processes, and with conflicts kept instead of lost:");
    say!("  cargo run --release --bin mesh -- demo");
    draw(arguments, &quorum, &at_once)
}

/// The trade of latency against consistency, before the partition.
fn before(quorum: &Log, eventual: &Log) -> String {
    let [(fresh, slow), (stale, fast)] = [quorum, eventual].map(|log| {
        let is_before = |it: &Request| it.phase == Phase::Before;
        let stale = log.count(|it| is_before(it) && log.is_stale(it));
        (stale, latencies(log, is_before).ms(50))
    });
    format!(
        "Before it, Raft answered in {slow} ms with {fresh} stale reads. The eventual store, which \
         gossips every {}, answered in {fast} ms with {stale}.{}",
        time::text(GOSSIP),
        only_if(
            stale > 0,
            " CAP does not force those: the store chooses latency over consistency (PACELC)."
        )
    )
}

/// How long those of these requests took that were answered.
fn latencies(log: &Log, is: impl Fn(&Request) -> bool) -> Summary {
    let answered = log.ends().filter(|it| is(it) && it.is_answered());
    Summary::of_times(answered.map(|it| it.ended.saturating_sub(it.began)))
}

/// The workload on nodes that answer alone, how many answered writes the merge took away, and how long it took.
fn eventual(hosts: usize, minority: &[usize], seed: u64) -> (Log, usize, Duration) {
    let mut group = Eventual::new(hosts, LATENCY, seed);
    let mut log = Log::new(hosts, seed);
    let mut level = None;
    for (now, phase) in workload::steps() {
        match phase {
            Phase::Cut => group.split(minority),
            Phase::Before | Phase::Healing | Phase::After => group.split(&[]),
        }
        for mut request in log.ask(now, phase) {
            let Request { client, key, .. } = request;
            let end = match request.value {
                Some(value) => {
                    request.stamp = Some(group.write(client, key, value));
                    End::Written
                }
                None => End::Read(group.read(client, key)),
            };
            log.end(request, now, end);
        }
        group.advance(STEP);
        if phase == Phase::Healing && group.is_level() {
            level.get_or_insert(now.saturating_add(STEP).saturating_sub(workload::CUT.1));
        }
    }
    let gone = log.gone(minority, |key| group.read(0, key));
    (log, gone, level.unwrap_or(workload::END))
}

fn table(name: &str, log: &Log, minority: &[usize]) {
    say!("{name}");
    let head = [
        "when, where",
        "asked",
        "answered",
        "refused",
        "timed out",
        "stale",
        "ms (median)",
    ];
    let mut table = Table::new(head);
    for (phase, when) in [
        (Phase::Before, "before"),
        (Phase::Cut, "during"),
        (Phase::After, "after"),
    ] {
        for (is_minority, side) in [(false, "majority"), (true, "minority")] {
            let is =
                |it: &Request| it.phase == phase && minority.contains(&it.client) == is_minority;
            let times = latencies(log, is);
            table.add([
                &format!("{when} the cut, {side}"),
                &log.count(is),
                &times.count(),
                &log.count(|it| is(it) && it.end == End::Refused),
                &log.count(|it| is(it) && it.end == End::NoAnswer),
                &log.count(|it| is(it) && log.is_stale(it)),
                &ms(times.median()),
            ]);
        }
    }
    table.print();
}

/// What is refused or not answered, and what is stale, over time.
fn draw(arguments: &Arguments, quorum: &Log, at_once: &Log) -> Result<()> {
    let bins = workload::END.as_micros() / BIN.as_micros();
    let line = |name: &str, log: &Log, is: &dyn Fn(&Request) -> bool| {
        let point = |bin| {
            let count = log.count(|it| it.began.as_micros() / BIN.as_micros() == bin && is(it));
            ((bin as f64 + 0.5) * time::in_ms(BIN), count as f64)
        };
        Line::new(name, (0..bins).map(point))
    };
    let [cut, healed, resumed, end] = [
        workload::CUT.0,
        workload::CUT.1,
        workload::HEALED,
        workload::END,
    ]
    .map(time::in_ms);
    let title = format!(
        "{} nodes under a partition: refuse, or answer with what may be old",
        arguments.hosts
    );
    let spans = [
        (cut, healed, "partition"),
        (healed, resumed, "clients pause"),
        (resumed, end, "clients only read"),
    ];
    let lines = [
        line("quorum: answered", quorum, &|end| end.is_answered()),
        line("quorum: refused, or no answer", quorum, &|end| {
            !end.is_answered()
        }),
        line("eventual: answered", at_once, &|end| end.is_answered()),
        line("eventual: stale reads", at_once, &|end| {
            at_once.is_stale(end)
        }),
    ];
    Chart::new(title, ["time, ms", "requests in 100 ms"], lines)
        .with_spans(spans)
        .write()
}

const BIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn count(log: &Log, phase: Phase, side: &[usize], is: impl Fn(&Request) -> bool) -> usize {
        let ends = log
            .ends()
            .filter(|end| end.phase == phase && side.contains(&end.client));
        ends.filter(|end| is(end)).count()
    }

    #[test]
    fn the_quorum_refuses_and_is_never_stale() {
        for seed in 1..4 {
            let (log, kept) = consistent::run(5, &[0, 1], seed).unwrap();
            assert_eq!(log.ends().filter(|end| log.is_stale(end)).count(), 0);
            assert_eq!(kept, log.answered_writes());
            assert!(count(&log, Phase::Cut, &[0, 1], |end| !end.is_answered()) > 100);
            assert!(count(&log, Phase::Cut, &[2, 3, 4], |end| end.is_answered()) > 100);
        }
    }

    #[test]
    fn answers_at_once_are_never_refused_and_sometimes_stale_and_lost() {
        for seed in 1..4 {
            let (log, gone, level) = eventual(5, &[0, 1], seed);
            assert!(level < workload::CUT.0, "it takes some rounds of gossip");
            assert!(
                log.ends()
                    .all(|end| end.phase != Phase::After || !log.is_stale(end))
            );
            assert!(log.ends().all(|end| end.is_answered()));
            assert!(count(&log, Phase::Cut, &[0, 1, 2, 3, 4], |end| log.is_stale(end)) > 50);
            assert!(gone > 0);
        }
    }
}
