//! The seeded RNG from which a simulation draws all of its choices.
//!
//! One seed gives several independent streams. So if one part of a simulation draws more numbers,
//! those of the other parts stay the same. The generator is SplitMix64, from [`Jitter`].

use clocks::{Duration, Jitter};

/// The part of a simulation that draws the numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stream {
    /// The configuration and the fault rates of a run (swarm testing).
    Swarm,
    /// Packet loss, delay and duplication.
    Network,
    /// When and where faults strike.
    Faults,
    /// Write latency, and which writes survive a crash.
    Disk,
    /// Proposals, membership changes and compaction.
    Workload,
    /// The seeds of the state machines, and their clocks.
    Hosts,
}

/// A seeded source of numbers; the same seed and stream give the same numbers everywhere.
#[derive(Clone, Debug)]
pub struct Random(Jitter);

impl Random {
    /// Creates the generator for one stream of a seed.
    pub fn new(seed: u64, stream: Stream) -> Self {
        // Hash the seed and mix in the stream's number, so that each stream starts in its own
        // state.
        let mut mixer = Jitter::new(seed);
        let mixed = mixer.next_u64() ^ ((stream as u64 + 1) << 32);
        Random(Jitter::new(mixed))
    }

    /// A uniformly distributed `u64`.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number in `0..bound`, or zero if `bound` is zero.
    ///
    /// It multiplies a random `u64` by `bound` and keeps the high 64 bits, without rejection
    /// sampling. The bias is negligible for the bounds of a simulation, and every draw costs the
    /// same.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A number in `0..bound`, for indexes.
    #[inline]
    pub fn index(&mut self, bound: usize) -> usize {
        // The result is below `bound`, so the cast back to `usize` loses nothing.
        self.below(bound as u64) as usize
    }

    /// A number in `min..=max`.
    #[inline]
    pub fn between(&mut self, min: u64, max: u64) -> u64 {
        min + self.below(max.saturating_sub(min).saturating_add(1))
    }

    /// Returns true with a probability of `permille` in a thousand.
    ///
    /// If `permille` is zero, no number is drawn, so a disabled fault does not shift the stream.
    #[inline]
    pub fn chance(&mut self, permille: u64) -> bool {
        permille > 0 && self.below(1000) < permille
    }

    /// A random element of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// A duration in `min..=max`.
    #[inline]
    pub fn duration(&mut self, min: Duration, max: Duration) -> Duration {
        Duration::from_micros(self.between(min.as_micros(), max.as_micros()))
    }
}
