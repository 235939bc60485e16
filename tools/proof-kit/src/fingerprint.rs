//! Fingerprints: hashes that are equal for states with the same future behaviour.
//!
//! The model checker skips a state whose fingerprint it has seen. Each node and each checker adds
//! its state to a [`Print`], which is short for fingerprint.
//!
//! Times are hashed relative to the present, so that states which differ only by a shift in time
//! are equal. Node ids are hashed through a permutation, so that the model checker can recognise
//! states which differ only by a renaming of nodes (symmetry reduction).

use std::hash::{Hash, Hasher};

use clocks::{Duration, Instant};

use crate::search::space::{fold, mix};

/// The fingerprint (state hash) of a node or a checker.
#[doc(alias("Fingerprint", "StateHash"))]
#[derive(Debug)]
pub struct Print<'a> {
    now: Instant,
    /// The permutation of node ids, for symmetry reduction. Ids beyond its end map to themselves.
    permutation: &'a [u8],
    hasher: WordHasher,
}

impl<'a> Print<'a> {
    pub(crate) fn new(now: Instant, permutation: &'a [u8]) -> Self {
        Print {
            now,
            permutation,
            hasher: WordHasher(0),
        }
    }

    /// Returns the finished hash.
    pub(crate) fn end(self) -> u64 {
        self.hasher.finish()
    }

    /// Adds a value that depends on neither the time nor node ids.
    pub fn value(&mut self, value: &(impl Hash + ?Sized)) {
        value.hash(&mut self.hasher);
    }

    /// Adds a deadline, as the time remaining until it.
    pub fn time(&mut self, at: Instant) {
        let ahead = at.saturating_since(self.now);
        self.hasher.write_u64(ahead.as_micros());
    }

    /// Adds a past instant, as the time since then, capped at `longest`.
    pub fn since(&mut self, at: Instant, longest: Duration) {
        let past = self.now.saturating_since(at).min(longest);
        self.hasher.write_u64(past.as_micros());
    }

    /// Adds a node id, which symmetry reduction may permute.
    pub fn member(&mut self, member: usize) {
        let permuted = self.permutation.get(member);
        let id = permuted.map_or(member as u64, |id| u64::from(*id));
        self.hasher.write_u64(id);
    }
}

/// A fast, deterministic hasher that folds each 64-bit word into its state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WordHasher(pub(crate) u64);

impl Hasher for WordHasher {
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
