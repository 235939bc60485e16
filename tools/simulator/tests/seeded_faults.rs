//! Each oracle detects each of its injected faults ([`Oracle::seeded`]) on its own. Without the
//! fault, the same seeds pass all oracles.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use simulator::linear::{Verdict, search};
use simulator::world::Share;
use simulator::{Bench, Options, Oracle, Sabotage, World, run};

const SEEDS: u64 = 300;

/// Whether `oracle`, judging alone, notices the fault in one of the first seeds, and nothing is
/// noticed by anybody in that seed without it.
fn assert_caught(sabotage: Sabotage, oracle: Oracle) {
    let options = Options {
        bench: Bench::only(oracle),
        sabotage,
        reference: match oracle {
            // Slow, so it looks at one history in many.
            Oracle::Reference => Share::Every,
            _ => Options::default().reference,
        },
        ..Options::default()
    };
    for seed in 1..=SEEDS {
        let Some(violation) = run(seed, options).violation else {
            continue;
        };
        assert_eq!(violation.oracle, oracle);
        let honest = run(seed, Options::default());
        assert_eq!(honest.violation, None, "seed {seed} is sound");
        let others = Options {
            bench: Bench::ALL.without(oracle),
            ..options
        };
        println!(
            "{} caught by {oracle} with seed {seed}; by others: {:?}",
            sabotage.name(),
            run(seed, others).violation.map(|v| v.oracle)
        );
        return;
    }
    panic!("{oracle} does not notice {}", sabotage.name());
}

#[slow]
#[test]
fn each_oracle_notices_its_seeded_faults_alone() {
    let pairs = Oracle::ALL.into_iter().flat_map(|oracle| {
        let faults = oracle.seeded().iter();
        faults.map(move |sabotage| (*sabotage, oracle))
    });
    let pairs: Vec<_> = pairs.collect();
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some((sabotage, oracle)) = pairs.get(next.fetch_add(1, Ordering::Relaxed)) {
            assert_caught(*sabotage, *oracle);
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(work)));
}

#[test]
fn the_search_notices_reads_of_whatever_was_applied_without_the_log() {
    let options = Options {
        bench: Bench::ALL.without(Oracle::Linearizability),
        sabotage: Sabotage::ReadsLocally,
        ..Options::default()
    };
    let is_noticed = |seed: &u64| {
        let mut world = World::blank();
        assert_eq!(world.reset(*seed, options), Ok(()));
        assert_eq!(world.run_to_end(), Ok(()), "no other oracle notices");
        let verdict = search::check(&world.client_history(), 20_000);
        matches!(verdict, Verdict::Contradiction { .. })
    };
    assert!((1..=SEEDS).find(is_noticed).is_some());
}
