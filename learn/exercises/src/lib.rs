#![forbid(unsafe_code)]
#![doc = include_str!("../README.md")]

pub mod cache;
pub mod clock;
pub mod election;
mod explore;
pub mod paxos;
pub mod quorum;
pub mod raft;
pub mod ring;

use proof_kit::Random;
use proof_kit::random::Stream;

/// What holds, or what is wrong.
pub type Verdict = Result<String, String>;

/// Tries cases of growing length, many of each, and fails with the first complaint: it has the shortest case.
fn shortest(
    lengths: core::ops::RangeInclusive<usize>,
    complaint: impl Fn(usize, &mut Random) -> Option<String>,
) -> Result<(), String> {
    const SEEDS: u64 = 2_000;
    for len in lengths {
        for seed in 0..SEEDS {
            complaint(len, &mut Random::new(seed, Stream::Workload)).map_or(Ok(()), Err)?;
        }
    }
    Ok(())
}
