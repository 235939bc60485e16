//! Casper FFG in a partition, with Byzantine validators that vote on both sides.

mod keys;
mod network;

use std::ops::RangeInclusive;

use anyhow::Result;
use chains::stake::{Config, Evidence, Offence, SignedVote};
use clap::{Args, value_parser};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use network::{Network, VALIDATORS};

/// Options of `proof-of-stake`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// How many of the nine validators are Byzantine: 0 to 7.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(..=7))]
    byzantine: u8,
    /// Another seed draws other proposers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const SIDES: [&str; 2] = ["west", "east"];
const EPOCH_BLOCKS: u32 = 4;
const PARTITION: RangeInclusive<u64> = 13..=48;
const SLOTS: u64 = 64;

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let byzantine = arguments.byzantine;
    let config = Config {
        chain: arguments.seed,
        stakes: [1; VALIDATORS],
        epoch_blocks: EPOCH_BLOCKS,
    };
    let members = [0, 1].map(|side| {
        Vec::from_iter((0..VALIDATORS as u8).filter(|it| *it < byzantine || it % 2 == side))
    });
    let (from, to) = PARTITION.into_inner();
    say!(
        "{VALIDATORS} validators have equal stakes and sign with Ed25519. There is a checkpoint every {EPOCH_BLOCKS} blocks. Votes of two \
         thirds of the stake justify it, and it is final once they link it to the next. The network is partitioned from slot {from} to \
         {to}. Byzantine validators, {byzantine} here, vote on both sides.\n"
    );
    let mut network = Network::new(config, &members)?;
    let mut lines = SIDES.map(|side| {
        ["head", "final checkpoint"].map(|what| Line::new(format!("{side}: {what}"), []))
    });
    let (mut conflict, mut shared) = (None, Vec::new());
    for slot in 0..=SLOTS {
        network.is_partitioned = PARTITION.contains(&slot);
        network.run_slot(slot);
        shared.push((slot as f64, network.shared_height() as f64));
        conflict = conflict.or(network.has_conflict().then_some(slot));
        for ([head, finalized], side) in lines.iter_mut().zip(&network.sides) {
            head.points
                .push((slot as f64, side.node.head().height as f64));
            finalized
                .points
                .push((slot as f64, side.node.finalized().height as f64));
        }
    }
    let growth = |line: &Line| line.points[to as usize].1 - line.points[from as usize - 1].1;
    let mut table = Table::new([
        "side",
        "validators",
        "blocks added while apart",
        "finalized while apart",
        "undone",
        "final at the end",
    ]);
    for (index, side) in network.sides.iter().enumerate() {
        let ([added, finalized], last) =
            (lines[index].each_ref().map(growth), side.node.finalized());
        table.add([
            &SIDES[index],
            &members[index].len(),
            &added,
            &finalized,
            &side.undone,
            &format!("{:?} at {}", last.hash, last.height),
        ]);
    }
    table.print();
    let guilty = print_evidence(&network, config.chain);
    let progress = match lines
        .each_ref()
        .map(|[_, finalized]| growth(finalized) > 0.0)
    {
        [true, true] => "Both sides did.",
        [true, false] => "Only the west did.",
        [false, true] => "Only the east did.",
        [false, false] => "Neither side did.",
    };
    let safety = if network.has_conflict() {
        "Yes, and the end of the partition did not reunite the sides."
    } else {
        "No: the final checkpoints are on one chain."
    };
    let honest = guilty.iter().filter(|it| **it >= byzantine).count();
    let blame = format!(
        "The links convict {} of {VALIDATORS} validators, and {honest} of the honest ones.{}",
        guilty.len(),
        only_if(
            guilty.is_empty() && byzantine > 0,
            " A side with less than two thirds of the stake forms no link, so the Byzantine votes there are in none. Double voting is \
             still an offence, but proving it would take the single votes."
        )
    );
    let mut lines = Vec::from_iter(lines.into_iter().flatten());
    let mut title = format!("Casper FFG with {byzantine} of {VALIDATORS} validators Byzantine");
    let mut spans = vec![(from as f64, to as f64, "partition")];
    if let Some(slot) = conflict {
        title += &format!(": conflict from slot {slot}");
        spans.push((slot as f64, SLOTS as f64, "final checkpoints conflict"));
    }
    lines.push(Line::new("last block that both sides share", shared));
    Chart::new(title, ["slot", "height, blocks"], lines)
        .with_spans(spans)
        .write()?;
    conclude(
        [
            (
                "Which side finalized blocks during the partition?",
                progress.into(),
            ),
            ("Are conflicting checkpoints final?", safety.into()),
            (
                "What can an outsider prove with the supermajority links and the public keys?",
                blame,
            ),
        ],
        [
            "--byzantine 2: less than a third. Can both sides finalize?",
            "--byzantine 0: what stops in the partition, and what goes on?",
        ],
    );
    Ok(())
}

/// Returns the validators that the links convict.
fn print_evidence(network: &Network, chain: u64) -> Vec<u8> {
    let mut table = Table::new(["validator", "offence", "one vote", "another vote"]);
    let describe = |SignedVote { vote, .. }| {
        format!(
            "{} to {} ({:?})",
            vote.source.height, vote.target.height, vote.target.hash
        )
    };
    let mut guilty = Vec::new();
    for suspect in 0..VALIDATORS as u8 {
        if let Some(evidence) = Evidence::find(suspect, &network.links, chain, &network.keys)
            && let Some((validator, offence)) = evidence.verify(chain, &network.keys)
        {
            let offence = match offence {
                Offence::DoubleVote => "double vote",
                Offence::SurroundVote => "surround vote",
            };
            table.add([
                &validator,
                &offence,
                &describe(evidence.0),
                &describe(evidence.1),
            ]);
            guilty.push(validator);
        }
    }
    if !guilty.is_empty() {
        say!("\nSlashing evidence, with the heights of source and target:");
        table.print();
    }
    guilty
}
