//! Checks the journal against its model, with each block and each file damaged in turn.

use std::collections::BTreeSet;

use harness::journal_histories::{Counters, Damage, Step, World, small_options};

use crate::seeds::{each_seed, history};

/// Damages every block of every file, every few steps of some histories.
fn damage_every_block(stop: &Step) -> Counters {
    let counters = Counters::default();
    each_seed(6, |seed| {
        let (mut world, steps) = history(seed, 48, Step::healthy, &counters);
        for (turn, steps) in steps.chunks(8).enumerate() {
            world.run(steps);
            let mut stopped = world.fork();
            stopped.run(std::slice::from_ref(stop));
            for (name, bytes) in stopped.directory.files() {
                for damage in Damage::all(bytes.len(), seed as usize * 48 + turn) {
                    stopped.check_damage(&name, &damage);
                }
            }
        }
    });
    counters.assert_reached(&["refused", "harmless", "recycled", "dropped", "replaced"]);
    counters
}

/// Replaces every file with each of its earlier states, after each step of some histories.
fn restore_older_copies(stop: &Step) -> Counters {
    let counters = Counters::default();
    each_seed(12, |seed| {
        let (mut world, steps) = history(seed, 40, Step::healthy, &counters);
        let mut older = BTreeSet::new();
        world.run(&[Step::Start]);
        for step in steps {
            older.extend(world.directory.files());
            world.run(&[step]);
            let mut stopped = world.fork();
            stopped.run(std::slice::from_ref(stop));
            let files = stopped.directory.files();
            older.retain(|(name, _)| files.contains_key(name));
            for (name, bytes) in &older {
                stopped.check_damage(name, &Damage::Older(bytes.clone()));
            }
        }
    });
    counters.assert_reached(&["refused", "harmless"]);
    counters
}

#[slow]
#[test]
fn damage_to_any_block_of_a_closed_journal_is_refused_or_harmless() {
    damage_every_block(&Step::Close);
}

#[slow]
#[test]
fn damage_to_any_block_after_a_crash_costs_at_most_the_last_batch() {
    let lost = ["last batch lost as torn", "last batch lost without a trace"];
    damage_every_block(&Step::Kill).assert_reached(&lost);
}

#[slow]
#[test]
fn an_older_copy_of_any_file_of_a_closed_journal_is_refused_or_harmless() {
    restore_older_copies(&Step::Close);
}

#[slow]
#[test]
fn an_older_copy_of_any_file_after_a_crash_costs_only_what_is_documented() {
    let limits = [
        "newest segment rolled back",
        "drop undone by an older manifest",
    ];
    restore_older_copies(&Step::Kill).assert_reached(&limits);
}

#[test]
fn an_older_manifest_cannot_undo_a_replacement_in_the_first_batch() {
    for between in [Step::Start, Step::Kill] {
        let counters = Counters::default();
        let mut world = World::new(small_options(), Vec::new(), &counters);
        world.run(&[Step::Start]);
        let older = Damage::Older(world.directory.files()["journal"].clone());
        // It is too large for the first segment.
        world.run(&[Step::Replace(vec![(0, 30_000)]), between, Step::Close]);
        world.check_damage("journal", &older);
        counters.assert_reached(&["refused"]);
    }
}

#[slow]
#[test]
fn every_bit_of_the_manifest_and_of_a_batch_is_checked() {
    let counters = Counters::default();
    let mut world = World::new(small_options(), Vec::new(), &counters);
    let append = Step::Append(vec![(1, 3), (2, 5)]);
    world.run(&[append.clone(), append, Step::DropBefore(1), Step::Close]);
    let first = "segment-0000000001";
    for (name, block) in [("journal", 0), ("journal", 1), ("journal", 2), (first, 2)] {
        for bit in 0..80 * 8 {
            world.check_damage(name, &Damage::Flip(block * 4096 * 8 + bit));
        }
    }
    counters.assert_reached(&["refused", "harmless"]);
}

#[test]
fn zeros_after_the_manifest_are_not_damage() {
    use node_io::journal::{Batch, Journal};

    for (padding, is_opened) in [(0, true), (1, false)] {
        let directory = node_io::testing::SimulatedDirectory::new();
        let (mut journal, _) =
            Journal::open(directory.clone(), small_options(), |_, _| {}).unwrap();
        let mut batch = Batch::new();
        batch.push(0, &[b"kept"]);
        journal.append(&mut batch).unwrap();
        let padded = [directory.files()["journal"].clone(), vec![padding; 5000]].concat();
        directory.put("journal", &padded);
        let mut records = Vec::new();
        let opened = Journal::open(directory, small_options(), |_, it| {
            records.push(it.bytes.to_vec())
        });
        assert_eq!(
            (opened.is_ok(), records == [b"kept"]),
            (is_opened, is_opened)
        );
    }
}
