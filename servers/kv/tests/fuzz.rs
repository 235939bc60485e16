//! Runs the fuzz targets on their corpora, and on seeded mutations. `SEEDS=N` asks for more.

use kv::chaos::fuzz;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

fn run(name: &str, target: fn(&[u8]) -> bool) {
    let mut corpus = Vec::from_iter(harness::corpus::committed(name).into_values());
    corpus.sort();
    corpus.retain(|input| target(input));
    assert!(
        corpus.len() >= 2,
        "the corpus does not get past the decoder"
    );
    let config = Config {
        cases: std::env::var("SEEDS").map_or(150, |seeds| seeds.parse().unwrap()),
        failure_persistence: None,
        ..Config::default()
    };
    let byte = prop_oneof![any::<u8>(), 0..3u8, b'0'..=b'9', Just(0xff)];
    let inputs = (any::<Index>(), vec((any::<Index>(), byte), 1..4)).prop_map(|(input, edits)| {
        let mut input = input.get(&corpus).clone();
        edits
            .iter()
            .for_each(|(at, byte)| *at.get_mut(&mut input) = *byte);
        input
    });
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let result = TestRunner::new_with_rng(config, rng).run(&inputs, |input| {
        target(&input);
        Ok(())
    });
    result.unwrap();
}

macro_rules! targets {
    ($($name:ident)*) => {$(
        #[slow]
        #[test]
        fn $name() {
            run(stringify!($name), fuzz::$name);
        }
    )*};
}

targets! { kv_backups kv_entries kv_scripts kv_shards kv_snapshots }
