//! Random numbers and hashers, which a simulation can repeat.

use std::hash::{BuildHasher, RandomState};

/// Hashes the keys of clients, who must not be able to choose collisions.
#[cfg(not(test))]
pub(crate) type KeyHasher = RandomState;
/// In unit tests a table has the same order in every run.
#[cfg(test)]
pub(crate) type KeyHasher = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;

/// A random number, which differs at every call and every start.
pub(crate) fn seed() -> u64 {
    #[cfg(test)]
    if let Some(machine) = super::simulated::current() {
        return machine.random.borrow_mut().next_u64();
    }
    // Each `RandomState` has new keys.
    RandomState::new().hash_one(())
}
