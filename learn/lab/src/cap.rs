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
use workload::{End, Log, Operation, Phase};

use crate::eventual::{Eventual, GOSSIP};
use crate::time;

/// Options of `cap`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Chooses the history.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes: 3 to 7, of which the largest minority is cut off.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(3..=7))]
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
    ensure!(
        is_kept == quorum.answered_writes(),
        "an answered write is lost"
    );
    let of_minority = |log: &Log, is: &dyn Fn(&workload::Ended) -> bool| {
        let ends = log.ends();
        let ends = ends.filter(|end| end.phase == Phase::Cut && minority.contains(&end.client));
        ends.filter(|end| is(end)).count()
    };
    let refused = of_minority(&quorum, &|end| !end.end.is_answer());
    let asked = of_minority(&quorum, &|_| true);
    let stale = of_minority(&at_once, &|end| at_once.is_stale(end));
    let read = of_minority(&at_once, &|end| matches!(end.end, End::Read(_)));
    let wrong = quorum.ends().filter(|end| quorum.is_stale(end)).count();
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
        let ends = || {
            log.ends()
                .filter(|it| it.phase == Phase::Before && it.end.is_answer())
        };
        let times = Summary::of_times(ends().map(|end| end.ended.saturating_sub(end.began)));
        (ends().filter(|end| log.is_stale(end)).count(), times.ms(50))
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
        for (client, operation) in log.ask(phase) {
            match operation {
                Operation::Write { key, value } => {
                    let stamp = group.write(client, key, value);
                    log.stamps.insert(value, stamp);
                    log.end(client, now, now, phase, operation, End::Written);
                }
                Operation::Read { key } => {
                    let value = group.read(client, key);
                    log.end(client, now, now, phase, operation, End::Read(value));
                }
            }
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
    for phase in [Phase::Before, Phase::Cut, Phase::After] {
        for is_minority in [false, true] {
            let ends = log
                .ends()
                .filter(|end| end.phase == phase && minority.contains(&end.client) == is_minority);
            let ends: Vec<_> = ends.collect();
            let count = |is: fn(&End) -> bool| ends.iter().filter(|end| is(&end.end)).count();
            let answered = ends.iter().filter(|end| end.end.is_answer());
            let times = Summary::of_times(answered.map(|end| end.ended.saturating_sub(end.began)));
            let side = if is_minority { "minority" } else { "majority" };
            table.add([
                &format!("{}, {side}", phase.name()),
                &ends.len(),
                &count(End::is_answer),
                &count(|end| *end == End::Refused),
                &count(|end| *end == End::NoAnswer),
                &ends.iter().filter(|end| log.is_stale(end)).count(),
                &ms(times.median()),
            ]);
        }
    }
    table.print();
}

/// What is refused or not answered, and what is stale, over time.
fn draw(arguments: &Arguments, quorum: &Log, at_once: &Log) -> Result<()> {
    let bins = workload::END.as_micros() / BIN.as_micros();
    let line = |name: &str, log: &Log, is: &dyn Fn(&workload::Ended) -> bool| {
        let mut counts = vec![0_u32; bins as usize];
        for end in log.ends().filter(|end| is(end)) {
            if let Some(count) = counts.get_mut((end.began.as_micros() / BIN.as_micros()) as usize)
            {
                *count += 1;
            }
        }
        let at = |bin: usize| (bin as f64 + 0.5) * time::in_ms(BIN);
        Line::new(
            name,
            counts
                .into_iter()
                .enumerate()
                .map(|(bin, count)| (at(bin), f64::from(count))),
        )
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
        line("quorum: answered", quorum, &|end| end.end.is_answer()),
        line("quorum: refused, or no answer", quorum, &|end| {
            !end.end.is_answer()
        }),
        line("eventual: answered", at_once, &|end| end.end.is_answer()),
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

    fn count(
        log: &Log,
        phase: Phase,
        side: &[usize],
        is: impl Fn(&workload::Ended) -> bool,
    ) -> usize {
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
            assert!(count(&log, Phase::Cut, &[0, 1], |end| !end.end.is_answer()) > 100);
            assert!(count(&log, Phase::Cut, &[2, 3, 4], |end| end.end.is_answer()) > 100);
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
            assert!(log.ends().all(|end| end.end.is_answer()));
            assert!(count(&log, Phase::Cut, &[0, 1, 2, 3, 4], |end| log.is_stale(end)) > 50);
            assert!(gone > 0);
        }
    }
}
