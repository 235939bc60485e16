//! Several users edit one document on replicas that are sometimes partitioned. Which edits are
//! lost, and which conflicts need manual resolution?
//!
//! Last-writer-wins loses edits, and not only concurrent ones: a write stamped by a fast clock
//! beats later writes by users who had read it. A version vector detects concurrent writes. But if
//! there are too many users for an entry each, and the vector has one per replica, it cannot tell
//! which versions a user had read, so all of them stay as siblings. Adding one dot per version
//! fixes that, `[Preguica10]`, `[Almeida14]`.

mod document;
mod group;
mod replica;
mod runs;
mod walkthrough;

use anyhow::{Result, ensure};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{ms, percent};
use crate::time;
use document::Document;
use replica::{Dotted, LastWriter, OneVector, Replica};
use runs::{Tally, measure};

/// Options of `conflicts`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Random histories.
    #[arg(long, default_value_t = 200, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Edits of each history, one a second: up to 128.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(3..=i64::from(Document::LINES_MAX)))]
    edits: u32,
    /// The greatest clock skew between replicas. A bare number is milliseconds.
    #[arg(long, default_value = "2s", value_parser = time::millis(0..=3_600_000))]
    skew: Duration,
    /// The longest time from reading the document to saving it. A bare number is milliseconds.
    #[arg(long, default_value = "4s", value_parser = time::millis(0..=3_600_000))]
    typing: Duration,
}

/// Other clocks that the last writer is tried with, in milliseconds.
const SKEWS: [u64; 5] = [0, 1_000, 3_000, 10_000, 30_000];

/// The ways to keep the document, in the order in which they are shown.
const WAYS: [&str; 3] = [
    "last writer wins",
    "version vector",
    "dotted version vectors",
];

const LOST: &str = "edits lost";
const IGNORED: &str = "lost to a version that their author had read";

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    walkthrough::tell()?;
    let last_writer = measure::<LastWriter>(arguments)?;
    let one_vector = measure::<OneVector>(arguments)?;
    let dotted = measure::<Dotted>(arguments)?;
    say!(
        "\n{} histories of {} edits, one a second, by 6 people at 3 replicas. One replica is cut off for the middle third. Clocks \
         are up to {} ms apart.\n",
        arguments.seeds,
        arguments.edits,
        time::in_ms(arguments.skew)
    );
    table([&last_writer, &one_vector, &dotted]);
    by_skew(arguments)?;
    ensure!(
        dotted.lost == 0 && dotted.false_conflicts == 0,
        "dotted version vectors lost an edit or showed a false conflict"
    );
    draw(arguments, [&last_writer, &one_vector, &dotted])?;
    conclude(
        [
            (
                "What is lost if the latest version wins?",
                format!(
                    "{} of the edits. {} of all were lost to a version that their own author had read{}.",
                    percent(last_writer.lost, last_writer.edits),
                    percent(last_writer.ignored, last_writer.edits),
                    only_if(
                        last_writer.ignored > 0,
                        ": a clock that is ahead beats later edits"
                    )
                ),
            ),
            (
                "What does it take to lose nothing?",
                format!(
                    "A version vector lost {} edits, and showed a false conflict to {} of the \
                     readers. Dotted version vectors lost none and showed none.",
                    one_vector.lost,
                    percent(one_vector.false_conflicts, one_vector.answers)
                ),
            ),
        ],
        [
            "--skew 0: which edits does the last writer still lose?",
            "--typing 0: what remains if each edit is saved right after its read?",
        ],
    );
    Ok(())
}

/// What the last writer loses by clocks that are less or more wrong.
fn by_skew(setting: &Arguments) -> Result<()> {
    say!("\nThe last writer, by how far the clocks are apart");
    let mut table = Table::new(["clocks apart by up to", LOST, IGNORED]);
    for skew in SKEWS {
        let skew = Duration::from_millis(skew);
        let tally = measure::<LastWriter>(&Arguments { skew, ..*setting })?;
        table.add([
            &format!("{} s", ms(skew.as_millis())),
            &percent(tally.lost, tally.edits),
            &percent(tally.ignored, tally.edits),
        ]);
    }
    table.print();
    Ok(())
}

fn table(tallies: [&Tally; 3]) {
    let [one, two, three] = WAYS;
    let mut table = Table::new(["", one, two, three]);
    let of_edits = |pick: fn(&Tally) -> u64| tallies.map(|tally| percent(pick(tally), tally.edits));
    table.add_row(LOST, of_edits(|tally| tally.lost));
    table.add_row(IGNORED, of_edits(|tally| tally.ignored));
    table.add_row(
        "readers shown a false conflict (*)",
        tallies.map(|tally| percent(tally.false_conflicts, tally.answers)),
    );
    table.add_row(
        "most versions side by side",
        tallies.map(|tally| tally.versions_max),
    );
    let context = [
        LastWriter::CONTEXT_BYTES,
        OneVector::CONTEXT_BYTES,
        Dotted::CONTEXT_BYTES,
    ];
    let version = [
        LastWriter::VERSION_BYTES,
        OneVector::VERSION_BYTES,
        Dotted::VERSION_BYTES,
    ];
    table.add_row("bytes of context, read and sent back", context);
    table.add_row("bytes stored with each version", version);
    table.print();
}

/// What is lost and what stands side by side, over time.
fn draw(arguments: &Arguments, [last_writer, one_vector, dotted]: [&Tally; 3]) -> Result<()> {
    let line = |name: &str, sums: &[u64]| {
        let means = sums.iter().map(|sum| *sum as f64 / arguments.seeds as f64);
        Line::new(name, (0..).map(f64::from).zip(means))
    };
    let (from, to) = arguments.cut();
    let title = format!(
        "Edits lost, and versions side by side: {} histories of one document",
        arguments.seeds
    );
    let spans = [(
        f64::from(from),
        f64::from(to),
        "one of 3 replicas is cut off",
    )];
    let lines = [
        line("last writer wins: edits lost", &last_writer.lost_after),
        line(
            "version vector: versions side by side",
            &one_vector.versions_after,
        ),
        line(
            "dotted version vectors: versions side by side",
            &dotted.versions_after,
        ),
        line("dotted version vectors: edits lost", &dotted.lost_after),
    ];
    Chart::new(
        title,
        [
            "edits, one a second",
            "edits or versions, mean of all histories",
        ],
        lines,
    )
    .with_spans(spans)
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTING: Arguments = Arguments {
        seeds: 20,
        seed: 1,
        edits: 60,
        skew: Duration::from_millis(10_000),
        typing: Duration::from_millis(4_000),
    };

    #[test]
    fn dots_lose_nothing_and_the_last_writer_does() {
        let dotted = measure::<Dotted>(&SETTING).unwrap();
        assert_eq!((dotted.lost, dotted.false_conflicts), (0, 0));
        assert!(dotted.versions_max > 1);
        let last_writer = measure::<LastWriter>(&SETTING).unwrap();
        assert!(last_writer.lost > last_writer.ignored && last_writer.ignored > 0);
    }

    #[test]
    fn clocks_that_agree_lose_only_what_was_written_at_once() {
        let skew = Duration::ZERO;
        let tally = measure::<LastWriter>(&Arguments { skew, ..SETTING }).unwrap();
        assert!(tally.lost > 0);
        assert_eq!(tally.ignored, 0);
    }

    #[test]
    fn one_vector_loses_nothing_and_piles_up_what_is_replaced() {
        let one_vector = measure::<OneVector>(&SETTING).unwrap();
        let dotted = measure::<Dotted>(&SETTING).unwrap();
        assert_eq!(one_vector.lost, 0);
        assert!(one_vector.false_conflicts > 0);
        assert!(one_vector.versions_max > dotted.versions_max);
    }
}
