//! Checks the journal against its model under power cuts, kills, I/O errors and a full disk.

use harness::journal_histories::{Counters, Step, World, small_options};
use node_io::Journal;
use node_io::journal::{BLOCK_BYTES, Batch};
use node_io::testing::{Fault, SimulatedDirectory};

use crate::seeds::{each_seed, history};

const EVERYDAY: [&str; 8] = [
    "created",
    "empty batch",
    "oversized batch",
    "grew",
    "recycled",
    "replaced",
    "dropped",
    "found closed",
];
const BOTH_OUTCOMES: [&str; 2] = [
    "interrupted operation took effect",
    "interrupted operation had no effect",
];

fn small() -> Step {
    Step::Append(vec![(3, 20)])
}

/// Takes the step once for each of its operations, on a copy in which that operation fails.
fn interrupt(world: &World, step: &Step, fault: Fault, mut then: impl FnMut(World, u64)) {
    for after in 0.. {
        let mut copy = world.fork();
        copy.apply(&Step::Inject(after, fault));
        copy.apply(step);
        if copy.directory.operations() <= world.directory.operations() + after {
            return;
        }
        world.counters.add("fault");
        then(copy, after);
    }
}

/// Interrupts each operation of each step of some histories. `then` also gets a fresh seed.
fn interrupt_histories(
    (seeds, steps): (u64, usize),
    fault: Fault,
    then: impl Fn(World, u64),
) -> Counters {
    let counters = Counters::default();
    each_seed(seeds, |seed| {
        let (mut world, steps) = history(seed, steps, Step::healthy, &counters);
        for (index, step) in (0..).zip(&steps) {
            let seed = seed << 32 | index << 20;
            interrupt(&world, step, fault, |copy, at| then(copy, seed | at << 10));
            world.run(std::slice::from_ref(step));
        }
    });
    counters
}

/// Checks that the journal opens, keeps the recovered records through a power cut, and accepts
/// writes.
fn survives(mut world: World, stop: Step, seed: u64) {
    world.run(&[stop, Step::Start]);
    if seed.is_multiple_of(2) {
        world.run(&[Step::PowerCut(seed + 1)]);
    }
    world.run(&[small(), Step::PowerCut(seed + 2), Step::Start]);
}

#[slow]
#[test]
fn histories_match_the_model() {
    let counters = Counters::default();
    each_seed(100, |seed| {
        let (mut world, steps) = history(seed, 150, Step::healthy, &counters);
        world.run(&steps);
        world.run(&[Step::Close, Step::Start]);
    });
    counters.assert_reached(&EVERYDAY);
    counters.assert_reached(&["read", "released the reserve", "found crashed"]);
}

#[slow]
#[test]
fn a_power_cut_at_any_operation_loses_nothing() {
    let counters = interrupt_histories((6, 50), Fault::PowerCut, |world, seed| {
        for seed in seed..seed + 4 {
            survives(world.fork(), Step::PowerCut(seed), seed);
        }
    });
    counters.assert_reached(&EVERYDAY);
    counters.assert_reached(&BOTH_OUTCOMES);
    counters.assert_reached(&["found torn"]);
}

#[slow]
#[test]
fn a_kill_at_any_operation_loses_nothing() {
    let counters = interrupt_histories((6, 50), Fault::PowerCut, |world, seed| {
        for seed in seed..seed + 2 {
            survives(world.fork(), Step::Kill, seed);
        }
    });
    counters.assert_reached(&EVERYDAY);
    counters.assert_reached(&BOTH_OUTCOMES);
}

#[slow]
#[test]
fn a_second_power_cut_at_any_operation_of_the_recovery_loses_nothing() {
    let counters = interrupt_histories((3, 30), Fault::PowerCut, |world, seed| {
        for stop in [Step::PowerCut(seed), Step::Kill] {
            let mut world = world.fork();
            world.apply(&stop);
            interrupt(&world, &Step::Start, Fault::PowerCut, |mut world, at| {
                world.counters.add("second cut");
                world.run(&[Step::PowerCut(seed + at + 1), Step::Start]);
            });
        }
    });
    counters.assert_reached(&BOTH_OUTCOMES);
    counters.assert_reached(&[
        "second cut",
        "found torn",
        "recycled",
        "replaced",
        "dropped",
    ]);
}

#[slow]
#[test]
fn after_a_failed_operation_a_power_cut_loses_nothing_that_a_restart_has_shown() {
    let counters = interrupt_histories((6, 50), Fault::ErrorLosingNames, |mut world, seed| {
        survives(world.fork(), Step::Kill, seed);
        // The model knows whether the journal must now refuse all calls or keep working.
        for step in [
            small(),
            Step::ReleaseSpace,
            Step::DropBefore(1),
            Step::Close,
        ] {
            world.apply(&step);
        }
        survives(world.fork(), Step::Kill, seed + 1);
        survives(world, Step::PowerCut(seed), seed);
    });
    counters.assert_reached(&EVERYDAY);
    counters.assert_reached(&BOTH_OUTCOMES);
    counters.assert_reached(&["call of a failed journal", "refused operation"]);
}

#[slow]
#[test]
fn a_fault_at_any_operation_around_the_next_segment_loses_nothing() {
    let counters = Counters::default();
    let large = Step::Append(vec![(0, 7 * BLOCK_BYTES as usize)]);
    // The work has not begun, is half done, or is done, when each of these steps meets it.
    for last in [small(), large, Step::ReleaseSpace, Step::Close] {
        for done in 0..3 {
            let mut world = World::new(small_options(), Vec::new(), &counters);
            world.run(&vec![small(); 5]);
            for step in [Step::Background(done), last.clone(), Step::Background(2)] {
                for fault in [Fault::PowerCut, Fault::ErrorLosingNames] {
                    interrupt(&world, &step, fault, |mut world, at| {
                        survives(world.fork(), Step::Kill, at);
                        world.apply(&Step::Background(2));
                        world.apply(&small());
                        survives(world, Step::PowerCut(at), at);
                    });
                }
                world.run(&[step]);
            }
            survives(world, Step::PowerCut(0), 0);
        }
    }
    counters.assert_reached(&["took the next segment", "oversized batch", "fault"]);
}

#[slow]
#[test]
fn faults_in_close_succession_lose_nothing() {
    let counters = Counters::default();
    each_seed(600, |seed| {
        let (mut world, steps) = history(seed, 150, Step::any, &counters);
        for step in &steps {
            world.apply(step);
        }
        world.apply(&Step::Capacity(None));
        survives(world, Step::Kill, seed);
    });
    counters.assert_reached(&EVERYDAY);
    counters.assert_reached(&BOTH_OUTCOMES);
    counters.assert_reached(&["full", "found torn", "call of a failed journal"]);
    counters.assert_reached(&["took the next segment"]);
}

#[test]
fn a_failed_repair_of_a_torn_manifest_copy_keeps_the_whole_one() {
    let counters = Counters::default();
    let mut world = World::new(small_options(), Vec::new(), &counters);
    world.run(&[small(), Step::Close]);
    each_seed(12, |seed| {
        interrupt(&world, &Step::Start, Fault::PowerCut, |mut world, _| {
            world.apply(&Step::PowerCut(seed));
            interrupt(&world, &Step::Start, Fault::Error, |mut world, _| {
                world.apply(&Step::Kill);
                interrupt(&world, &Step::Start, Fault::PowerCut, |mut world, at| {
                    world.run(&[Step::PowerCut(seed + 100 * at), Step::Start]);
                });
            });
        });
    });
    counters.assert_reached(&["failed journal", "found closed"]);
}

#[slow]
#[test]
fn a_failed_directory_sync_loses_nothing_after_a_restart() {
    let counters = Counters::default();
    for migrated in [0, 12] {
        let world = World::new(small_options(), vec![vec![(0, 1)]; migrated], &counters);
        let go_on = |mut world: World, seed| {
            world.run(&[Step::Kill, Step::Start]);
            world.run(&vec![small(); 12]);
            world.run(&[Step::PowerCut(seed), Step::Start]);
        };
        interrupt(
            &world,
            &Step::Start,
            Fault::ErrorLosingNames,
            |mut world, _| {
                world.apply(&Step::Kill);
                go_on(world.fork(), 0);
                interrupt(&world, &Step::Start, Fault::PowerCut, |mut world, at| {
                    world.run(&[Step::PowerCut(at), Step::Start]);
                });
            },
        );
        let mut world = world.fork();
        for _ in 0..6 {
            interrupt(&world, &small(), Fault::ErrorLosingNames, go_on);
            world.run(&[small()]);
        }
    }
    counters.assert_reached(&BOTH_OUTCOMES);
}

#[test]
fn release_space_after_a_failed_replacement_keeps_live_segments() {
    let counters = Counters::default();
    let mut world = World::new(small_options(), Vec::new(), &counters);
    world.run(&vec![small(); 12]);
    let replace = Step::Replace(vec![(0, 1)]);
    interrupt(&world, &replace, Fault::Error, |mut world, at| {
        world.run(&[Step::ReleaseSpace, Step::PowerCut(at), Step::Start]);
    });
    counters.assert_reached(&BOTH_OUTCOMES);
}

#[slow]
#[test]
fn a_full_disk_of_any_capacity_loses_nothing_and_can_be_compacted() {
    let counters = Counters::default();
    for capacity in (0..60 * BLOCK_BYTES).step_by(BLOCK_BYTES as usize / 2) {
        for len in [20, 5000] {
            let migrated = vec![vec![(0, len)]; (capacity % 3) as usize];
            let mut world = World::new(small_options(), migrated, &counters);
            world.apply(&Step::Capacity(Some(capacity)));
            if !world.apply(&Step::Start) {
                counters.add("too small for a journal");
                let files = world.directory.files();
                assert!(!files.keys().any(|name| name.starts_with("segment")));
                world.run(&[Step::Capacity(None), Step::Start]);
                continue;
            }
            let append = Step::Append(vec![(0, len)]);
            for round in 0..3 {
                while world.apply(&append) {}
                for stop in [Step::Kill, Step::PowerCut(round), Step::Close] {
                    world.fork().run(&[stop, Step::Start, Step::Read(1)]);
                }
                world.run(&[Step::PowerCut(round), Step::Start]);
                let has_reserve = world.directory.files().contains_key("reserve");
                // Only the smallest disks have no room for it.
                assert!(has_reserve || capacity < 24 * BLOCK_BYTES, "{capacity}");
                world.run(&[Step::ReleaseSpace]);
                let is_compacted = world.apply(&Step::Replace(vec![(1, len)]));
                assert!(is_compacted || !has_reserve, "{capacity}, round {round}");
                if is_compacted {
                    counters.add("compacted");
                }
            }
            world.run(&[Step::Capacity(None), append, Step::PowerCut(0), Step::Start]);
        }
    }
    counters.assert_reached(&["too small for a journal", "full", "compacted"]);
}

#[test]
fn a_start_on_a_full_disk_makes_the_last_batch_durable_in_place() {
    let counters = Counters::default();
    let mut world = World::new(small_options(), Vec::new(), &counters);
    // The fifth batch fills the segment, and its sync fails.
    world.run(&vec![small(); 4]);
    world.run(&[Step::Capacity(Some(0)), Step::Inject(1, Fault::Error)]);
    assert!(!world.apply(&small()));
    world.run(&[Step::Kill, Step::Start, Step::PowerCut(0), Step::Start]);
    assert!(!world.apply(&small()));
    counters.assert_reached(&["interrupted operation took effect", "full"]);
}

#[test]
fn a_failed_replacement_keeps_its_batch_for_the_next_attempt() {
    let directory = SimulatedDirectory::new();
    Journal::open(directory.clone(), small_options(), |_, _| {}).unwrap();
    let failures = (0..).take_while(|after| {
        let copy = directory.fork();
        let (mut journal, _) = Journal::open(copy.clone(), small_options(), |_, _| {}).unwrap();
        let mut batch = Batch::new();
        batch.push(0, &[b"all"]);
        copy.inject(*after, Fault::Error);
        let has_failed = journal.replace(&mut batch).is_err();
        assert_eq!(batch.is_empty(), !has_failed);
        has_failed
    });
    assert_eq!(failures.count(), 6);
}

#[test]
fn a_journal_with_only_its_reserve_left_is_refused() {
    let directory = SimulatedDirectory::new();
    directory.put("reserve", &[0; 4096]);
    let opened = Journal::open(directory, small_options(), |_, _| {});
    assert!(opened.unwrap_err().to_string().contains("it is missing"));
}
