//! A small wrapper for property tests.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// Runs `test` on `cases` random values. A failure reports the shrunk value.
///
/// Every run has the same values, so a test may assert which kinds of case it has met. The soak test
/// runs ten times as many, from new seeds.
#[track_caller]
pub fn check<S: Strategy>(cases: u32, strategy: S, test: impl Fn(S::Value)) {
    for seed in harness::soak::seeds(0..1) {
        let config = Config {
            failure_persistence: None,
            ..Config::with_cases(cases)
        };
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let result = TestRunner::new_with_rng(config, random).run(&strategy, |value| {
            test(value);
            Ok(())
        });
        result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}
