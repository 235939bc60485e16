//! Tests for your state machine: a cluster in one thread, and checks of determinism and upgrades.
//! Feature `testing`.
//!
//! A [`Cluster`] runs the same protocol, journal and snapshot code as a real node, on virtual time,
//! a simulated network and simulated disks. An election takes microseconds, and a run is repeated
//! exactly by its seed. [`check_state`] needs no cluster, and is quick enough for a fuzz target.
//!
//! Before a new release of your program ships, [`replay`] checks it against what earlier releases
//! have [recorded](record), and a `Cluster` can roll it out with `restart_as`.
//!
//! ```
//! use raft_driver::server::{Context, InMemory};
//! use raft_driver::testing::{Cluster, check_state};
//!
//! #[derive(Clone, Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
//! struct Counter(u64);
//!
//! impl InMemory for Counter {
//!     type Command = u64;
//!     type Answer = u64;
//!     fn apply(&mut self, amount: u64, _: &Context) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//! }
//!
//! check_state(Counter::default, &[1, 2, u64::MAX])?;
//!
//! let mut cluster = Cluster::new(3, |_| Counter::default());
//! let first = cluster.leader();
//! assert_eq!(cluster.block_on(cluster.handle(first).execute(&5))?, 5);
//!
//! cluster.kill(first);
//! let second = cluster.leader();
//! assert_eq!(cluster.block_on(cluster.handle(second).execute(&2))?, 7);
//!
//! cluster.restart(first);
//! cluster.assert_converged();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a mistake in a test is reported by a panic"
)]

mod check;
pub(crate) mod cluster;
mod difference;
#[cfg(feature = "host")]
mod hosts;
mod network;
mod nodes;
mod recording;
mod stepping;

pub use check::{check_state, check_state_by};
pub use cluster::Cluster as ClusterOf;
pub(crate) use cluster::refuse_to_block;
pub use difference::{Difference, DifferenceKind};
#[cfg(feature = "host")]
pub use hosts::Hosts;
#[doc(hidden)]
pub use network::Chaos;
pub use node_io::testing::{Fault, SimulatedDirectory};
pub use recording::{record, replay, replay_by};

/// A cluster in one thread. See [`ClusterOf`] for its methods.
pub type Cluster<S> = ClusterOf<S, crate::protocol::Machine>;
