//! Prints: numbers that are the same for situations that go on in the same way.

use std::hash::{Hash, Hasher};

use clocks::{Duration, Instant};

use crate::search::space::{fold, mix};

/// The fingerprint (state hash) of a node or a checker.
#[doc(alias("Fingerprint", "StateHash"))]
#[derive(Debug)]
pub struct Print<'a> {
    now: Instant,
    /// The number that each member has after a renaming.
    names: &'a [u8],
    words: Words,
}

impl<'a> Print<'a> {
    pub(crate) fn new(now: Instant, names: &'a [u8]) -> Self {
        Print {
            now,
            names,
            words: Words(0),
        }
    }

    pub(crate) fn end(self) -> u64 {
        self.words.finish()
    }

    /// Anything that stays what it is.
    pub fn value(&mut self, value: &(impl Hash + ?Sized)) {
        value.hash(&mut self.words);
    }

    /// A moment that is waited for: it counts by how far it lies ahead.
    pub fn time(&mut self, at: Instant) {
        let ahead = at.saturating_since(self.now);
        self.words.write_u64(ahead.as_micros());
    }

    /// A moment that is looked back at, for so long.
    pub fn since(&mut self, at: Instant, longest: Duration) {
        let past = self.now.saturating_since(at).min(longest);
        self.words.write_u64(past.as_micros());
    }

    /// The number of a member: members that are alike may change places.
    pub fn member(&mut self, member: usize) {
        let name = self.names.get(member);
        self.words
            .write_u64(name.map_or(member as u64, |name| u64::from(*name)));
    }
}

/// Folds words, not bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Words(pub(crate) u64);

impl Hasher for Words {
    fn finish(&self) -> u64 {
        mix(self.0)
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, word: u8) {
        self.write_u64(u64::from(word));
    }

    fn write_u16(&mut self, word: u16) {
        self.write_u64(u64::from(word));
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(u64::from(word));
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = fold(self.0, word);
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }
}
