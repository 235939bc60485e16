//! Textbook protocols with known numbers of states, which test the model checker.
//!
//! The counts are those that TLC and stateright give for the same models, so they show if the
//! checker misses a state or counts one twice.

pub(crate) mod abd;
pub(crate) mod paxos;
pub(crate) mod register;
pub(crate) mod two_phase;

use std::hash::{Hash, Hasher};

use proof_kit::search::space::fold;

/// The fingerprint of anything that can be hashed.
pub(crate) fn fingerprint(value: &impl Hash) -> u64 {
    let mut words = Words(0);
    value.hash(&mut words);
    words.finish()
}

struct Words(u64);

impl Hasher for Words {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = fold(self.0, u64::from(*byte));
        }
    }
}
