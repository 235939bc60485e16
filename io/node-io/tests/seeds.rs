//! Seeded input for the storage tests.

use harness::bytes::Bytes;
use harness::journal_histories::{Counters, Step, World, small_options};
use node_io::testing::{Fault, SimulatedDirectory};

/// Bytes that depend only on the seed.
pub(crate) fn noise(mut seed: u64, len: usize) -> Vec<u8> {
    let next = |_| {
        seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 40) as u8
    };
    (0..len).map(next).collect()
}

/// Runs `count` seeds. `SEED=N` runs only seed N, and `SEEDS=N` runs N seeds.
pub(crate) fn each_seed(count: u64, mut test: impl FnMut(u64)) {
    struct Replay(u64);
    impl Drop for Replay {
        fn drop(&mut self) {
            let thread = std::thread::current();
            if let (true, Some(name)) = (std::thread::panicking(), thread.name()) {
                println!(
                    "replay: SEED={} cargo test-all -p quorate-node-io {name}",
                    self.0
                );
            }
        }
    }
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect("a number"));
    let all = harness::soak::seeds(0..number("SEEDS").unwrap_or(count));
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        let _replay = Replay(seed);
        test(seed);
    }
}

/// A new model and its steps. Every other history begins with a migration.
pub(crate) fn history(
    seed: u64,
    steps: usize,
    step: fn(&mut Bytes<'_>) -> Step,
    counters: &Counters,
) -> (World, Vec<Step>) {
    let noise = noise(seed, 16 * steps + 128);
    let mut bytes = Bytes::new(&noise);
    let migrated = (0..seed % 2 * 7).map(|_| Step::shape(&mut bytes)).collect();
    let steps = (0..steps).map(|_| step(&mut bytes)).collect();
    (World::new(small_options(), migrated, counters), steps)
}

/// Runs `work` on a copy of the directory for each of its operations, with the fault at that one,
/// and once without a fault. `check` gets the copy, and whether `work` has succeeded.
pub(crate) fn each_fault(
    directory: &SimulatedDirectory,
    work: impl Fn(&mut SimulatedDirectory) -> bool,
    mut check: impl FnMut(&SimulatedDirectory, bool),
) {
    for fault in [Fault::PowerCut, Fault::Error] {
        for after in 0.. {
            let mut copy = directory.fork();
            copy.inject(after, fault);
            let is_done = work(&mut copy);
            copy.restart();
            check(&copy, is_done);
            if copy.operations() <= directory.operations() + after {
                assert!(is_done && after > 0);
                break;
            }
        }
    }
}
