//! The popularity of keys, and their expected values.
//!
//! Popularity follows Zipf's distribution: the key of rank r is requested in proportion to 1 / r. A
//! table stands in for the database behind the cache, and also checks reads: a value that was never
//! written is wrong, and one that was replaced before the read began is stale.

use hashring::hash::mix64;

/// How long a value is, to make the cache smaller than what is wanted.
const VALUE_LEN: usize = 256;

/// A deterministic pseudo-random number generator.
#[derive(Debug)]
pub struct Dice(u64);

impl Dice {
    /// Different seeds give different numbers.
    pub fn new(seed: u64) -> Self {
        Self(mix64(seed))
    }

    /// A number from 0 to 1.
    pub fn roll(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        // The 53 bits that such a number has room for.
        (mix64(self.0) >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// What a value that was read says about the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is what it should be.
    Right,
    /// It had been replaced before the read began.
    Old,
    /// It was never written to this key.
    Wrong,
}

#[derive(Clone, Copy, Debug, Default)]
struct Truth {
    /// The number of the value that the key holds.
    written: u32,
    /// The number of the last value that the cache has acknowledged.
    acknowledged: u32,
}

/// All keys of the workload.
#[derive(Debug)]
pub struct Keys {
    /// For each key which share of all requests is for it and for those before.
    shares: Vec<f64>,
    truths: Vec<Truth>,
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
            truths: vec![Truth::default(); count],
        }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.truths.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.truths.is_empty()
    }

    /// Picks a key according to its popularity.
    pub fn draw(&self, dice: &mut Dice) -> usize {
        let roll = dice.roll();
        let key = self.shares.partition_point(|share| *share < roll);
        key.min(self.shares.len() - 1)
    }

    /// The name of a key.
    pub fn name(key: usize) -> String {
        format!("item:{key}")
    }

    /// What the database holds.
    pub fn value(&self, key: usize) -> String {
        let written = self.truths[key].written;
        format!("{key}:{written}:{}", "x".repeat(VALUE_LEN))
    }

    /// Changes what the database holds.
    pub fn change(&mut self, key: usize) {
        self.truths[key].written += 1;
    }

    /// Records that the cache has acknowledged the database's current value.
    pub fn acknowledge(&mut self, key: usize) {
        self.truths[key].acknowledged = self.truths[key].written;
    }

    /// The oldest version that a read which begins now may return.
    pub fn oldest(&self, key: usize) -> u32 {
        self.truths[key].acknowledged
    }

    /// Checks the result of a read that had to return version `oldest` or a later one.
    pub fn judge(&self, key: usize, oldest: u32, value: &[u8]) -> Verdict {
        let text = String::from_utf8_lossy(value);
        let mut parts = text.split(':');
        let is_own = parts.next() == Some(&key.to_string());
        let number: Option<u32> = parts.next().and_then(|number| number.parse().ok());
        match number {
            Some(number) if is_own && number <= self.truths[key].written => match number < oldest {
                true => Verdict::Old,
                false => Verdict::Right,
            },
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
        let mut dice = Dice::new(1);
        let mut counts = vec![0; 1000];
        (0..100_000).for_each(|_| counts[keys.draw(&mut dice)] += 1);
        // 1 / (1 + 1/2 + ... + 1/1000) is 13.4 %.
        assert!((12_500..14_500).contains(&counts[0]), "{}", counts[0]);
        assert!(counts[0] > counts[1] && counts[1] > counts[10]);
    }

    #[test]
    fn judge_knows_right_from_old_and_wrong() {
        let mut keys = Keys::new(3);
        let first = keys.value(1);
        keys.change(1);
        let second = keys.value(1);
        assert_eq!(
            keys.judge(1, keys.oldest(1), first.as_bytes()),
            Verdict::Right
        );
        keys.acknowledge(1);
        assert_eq!(
            keys.judge(1, keys.oldest(1), first.as_bytes()),
            Verdict::Old
        );
        assert_eq!(
            keys.judge(1, keys.oldest(1), second.as_bytes()),
            Verdict::Right
        );
        for wrong in [&keys.value(2), "1:2:x", "1:", ""] {
            assert_eq!(
                keys.judge(1, 0, wrong.as_bytes()),
                Verdict::Wrong,
                "{wrong}"
            );
        }
    }
}
