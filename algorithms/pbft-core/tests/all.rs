//! All tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod batches;
mod disk;
mod extremes;
mod golden;
mod hazards;
mod idle_traffic;
mod invariants;
mod judge;
mod liar;
mod load;
mod member;
mod net;
mod overload;
mod rules;
mod scenarios;
mod search;
#[cfg(feature = "serde")]
mod serde_checks;
mod simulation;
mod stage;
mod stored;
mod timers;
mod transfer;
mod traps;

use harness::pbft_keys::{Toy, hash};
use pbft_core::{Duration, Instant, Service};

/// Most tests share one instance of the code: up to 13 members, 4 slots, and 3 clients.
pub(crate) const W: usize = 4;
/// Room for a batch of two commands of 16 bytes.
pub(crate) const B: usize = 184;
pub(crate) type Replica = pbft_core::Replica<Toy, 4, W, 3, B>;
pub(crate) type Node = pbft_driver::Node<Log, disk::Medium, Toy, Vec<u8>, 4, W, 3, B>;
pub(crate) type State = pbft_core::Replicated<Log, 3, B>;
pub(crate) type Client = pbft_core::Client<Toy, 16>;

/// The instant `millis` milliseconds after zero.
pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

/// A duration in milliseconds.
pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A service that counts its commands and hashes them in order. Its snapshot needs two frames.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Log {
    pub(crate) count: u64,
    pub(crate) hash: u64,
}

const PADDING: usize = 1_000;

impl Log {
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.count) << 64 | u128::from(self.hash)).to_le_bytes()
    }
}

impl Service for Log {
    fn execute(&mut self, client: u16, command: &[u8], result: &mut [u8]) -> usize {
        self.count += 1;
        self.hash = hash(self.hash ^ u64::from(client), &[command]);
        result[..16].copy_from_slice(&self.to_bytes());
        16
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        stage::count_step();
        out(&[0; PADDING]);
        out(&self.to_bytes());
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut bytes = [0; 16];
        read(&mut [0; PADDING]).and(read(&mut bytes))?;
        let both = u128::from_le_bytes(bytes);
        Some(Log {
            count: (both >> 64) as u64,
            hash: both as u64,
        })
    }
}
