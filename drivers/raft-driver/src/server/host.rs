//! Many Raft groups in one process, with one directory, one port, one journal and a fixed number of
//! threads.
//!
//! Start a [`Host`] on each machine with a [`Builder`]. Then create groups at any of them, and use
//! each through the same [`Handle`](super::Handle) as a standalone node.
//!
//! ```
//! use raft_driver::server::host::{Host, Placement};
//! use raft_driver::server::{Context, InMemory};
//!
//! #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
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
//! # let directory = tempfile::tempdir()?;
//! let host = Host::builder("counters", 1, &directory)
//!     .kind("counter", |_| Ok(Counter::default()))
//!     .bootstrap(&[(1, "127.0.0.1:0")])?; // a real cluster lists three or more
//! # let host = host.with_timeout(std::time::Duration::from_secs(600));
//! host.create::<Counter>("visits", Placement::any(1)).wait()?;
//! assert_eq!(host.group::<Counter>("visits")?.execute(&5).wait()?, 5);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # How it works
//!
//! A *replica* is one group's member on one host. Each replica is the same sans-IO state machine as
//! a standalone [node](super), and produces the same jobs. One event loop serves the replicas that
//! have work, writes all their records with one sync, and passes their other jobs to thread pools.
//!
//! The *catalog*, which is a Raft group too, records which host has which replica. An idle group
//! stops its heartbeats and frees its buffers. The hosts exchange heartbeats instead, and wake the
//! group when one of its hosts fails.

// | Job | Modules |
// |---|---|
// | The API | `builder`, `handle`, `placement`, `status`, and `operator` for the program `quorate` |
// | The event loop | `node`, `setup`, `table`, `counts`, `slowdown` |
// | Threads | `runtime`, `channels`, `pool`, `task`, and their loom `models` |
// | The catalog | `catalog`, `view`, `requests` |
// | Other hosts | `links`, `peers` |
// | Whether a host may stop | `checks` at the host that asks, `inquiries` at those that answer |
// | Storage | `journal`, `files` |
// | Backups and restores | `backup`, `manifest`, `completeness`, `succession` |

mod backup;
mod builder;
pub(super) mod catalog;
mod channels;
mod checks;
mod completeness;
mod counts;
mod disasters;
mod files;
mod handle;
mod inquiries;
mod journal;
mod links;
mod manifest;
pub(crate) mod node;
mod operator;
mod peers;
mod placement;
mod pool;
mod requests;
mod runtime;
mod setup;
mod slowdown;
mod status;
mod succession;
mod table;
pub(crate) mod task;
mod view;

// `channels` and `pool` reach these through `super`, so that the loom models can replace them.
use super::calls::call;
use super::channels::mailbox;
use super::sync;

pub use builder::Builder;
pub use handle::{GroupError, Host};
pub use placement::Placement;
pub use setup::Replica;
pub use status::{Group, Peer, Status};
