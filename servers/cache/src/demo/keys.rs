//! The keys of the demo's workload: their popularity, and their expected values.
//!
//! The clients in [`load`](super::load) share one [`Keys`]. A key is identified by its rank, from 0
//! for the most popular.
//!
//! Popularity follows Zipf's distribution: the key of rank r is requested in proportion to 1 / r. A
//! table stands in for the database behind the cache, and also checks reads: a value that was never
//! written is wrong, and one that was replaced before the read began is stale.

use hashring::hash::mix64;

/// The padding in each value, which makes the working set larger than the cache.
const VALUE_LEN: usize = 256;

/// A deterministic pseudo-random number generator: a counter that is passed through a hash
/// function.
#[derive(Debug)]
pub struct Rng(u64);

impl Rng {
    /// A generator whose sequence is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(mix64(seed))
    }

    /// A uniformly distributed number, at least 0 and below 1.
    pub fn next_f64(&mut self) -> f64 {
        // The step is 2^64 divided by the golden ratio, as in SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        // An `f64` has 53 bits of precision.
        (mix64(self.0) >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// The result of checking a value that a read returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The value was current at some time during the read, or its replacement was not acknowledged
    /// yet.
    Right,
    /// The value had been replaced before the read began.
    Old,
    /// The value was never written to this key.
    Wrong,
}

/// The versions of one key. Each change increments the version, and each value contains the version
/// that wrote it.
#[derive(Clone, Copy, Debug, Default)]
struct Versions {
    /// The version that the database holds.
    written: u32,
    /// The latest version that the cache has acknowledged.
    acknowledged: u32,
}

/// All keys of the workload.
#[derive(Debug)]
pub struct Keys {
    /// The cumulative distribution: for each key, the share of requests for it and all more popular
    /// keys.
    shares: Vec<f64>,
    versions: Vec<Versions>,
}

impl Keys {
    /// Creates `count` keys, none of which has been changed.
    pub fn new(count: usize) -> Self {
        let weights = (1..=count).map(|rank| 1.0 / rank as f64);
        let mut sum = 0.0;
        let sums = weights.map(|weight| {
            sum += weight;
            sum
        });
        let mut shares: Vec<f64> = sums.collect();
        shares.iter_mut().for_each(|share| *share /= sum);
        Self {
            shares,
            versions: vec![Versions::default(); count],
        }
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.versions.len()
    }

    /// Picks a key according to its popularity.
    pub fn draw(&self, rng: &mut Rng) -> usize {
        let sample = rng.next_f64();
        let key = self.shares.partition_point(|share| *share < sample);
        key.min(self.shares.len() - 1)
    }

    /// The name of a key.
    pub fn name(key: usize) -> String {
        format!("item:{key}")
    }

    /// The key's current value in the database: its number, its version and the padding.
    pub fn value(&self, key: usize) -> String {
        let written = self.versions[key].written;
        format!("{key}:{written}:{}", "x".repeat(VALUE_LEN))
    }

    /// Gives the key a new value in the database.
    pub fn change(&mut self, key: usize) {
        self.versions[key].written += 1;
    }

    /// Records that the cache has acknowledged the database's current value.
    pub fn acknowledge(&mut self, key: usize) {
        self.versions[key].acknowledged = self.versions[key].written;
    }

    /// The oldest version that a read which begins now may return.
    pub fn oldest(&self, key: usize) -> u32 {
        self.versions[key].acknowledged
    }

    /// Checks the result of a read that had to return version `oldest` or a later one.
    pub fn check(&self, key: usize, oldest: u32, value: &[u8]) -> Verdict {
        let text = String::from_utf8_lossy(value);
        let mut parts = text.split(':');
        let is_same_key = parts.next() == Some(&key.to_string());
        let version: Option<u32> = parts.next().and_then(|digits| digits.parse().ok());
        match version {
            Some(version) if is_same_key && version <= self.versions[key].written => {
                if version < oldest {
                    Verdict::Old
                } else {
                    Verdict::Right
                }
            }
            _ => Verdict::Wrong,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_key_is_wanted_most() {
        let keys = Keys::new(1000);
        let mut rng = Rng::new(1);
        let mut counts = vec![0; 1000];
        (0..100_000).for_each(|_| counts[keys.draw(&mut rng)] += 1);
        // 1 / (1 + 1/2 + ... + 1/1000) is 13.4 %.
        assert!((12_500..14_500).contains(&counts[0]), "{}", counts[0]);
        assert!(counts[0] > counts[1] && counts[1] > counts[10]);
    }

    #[test]
    fn check_detects_old_and_wrong_values() {
        let mut keys = Keys::new(3);
        let first = keys.value(1);
        keys.change(1);
        let second = keys.value(1);
        assert_eq!(
            keys.check(1, keys.oldest(1), first.as_bytes()),
            Verdict::Right
        );
        keys.acknowledge(1);
        assert_eq!(
            keys.check(1, keys.oldest(1), first.as_bytes()),
            Verdict::Old
        );
        assert_eq!(
            keys.check(1, keys.oldest(1), second.as_bytes()),
            Verdict::Right
        );
        for wrong in [&keys.value(2), "1:2:x", "1:", ""] {
            assert_eq!(
                keys.check(1, 0, wrong.as_bytes()),
                Verdict::Wrong,
                "{wrong}"
            );
        }
    }
}
