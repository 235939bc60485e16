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
//! While only one group has work, the loop's thread writes its records and applies its commands
//! itself, as long as that takes less than 2 ms.
//!
//! The *catalog*, which is a Raft group too, records which host has which replica. An idle group
//! stops its heartbeats and frees its buffers. The hosts exchange heartbeats instead, and wake the
//! group when one of its hosts fails.
//!
//! # Creating and moving groups
//!
//! A group begins from a backup, or with the first state that its kind makes at one of its hosts. A
//! member whose first state differs gets a snapshot.
//!
//! If a group's first host dies while the group is created, `create` ends in `Incomplete` until
//! that host returns. You can also destroy the group, and create it again. Hundreds of calls at
//! once can end in `Incomplete` too. The creation goes on, so repeat them.
//!
//! A move waits while its group has no leader, while the new member's host is down, and while a
//! member that it keeps has stopped. A group that waits for a new member does not fall asleep. If
//! `ok_to_stop` names a group and a voter, look at that member in `groups()` on its host. If the
//! member has stopped, replace it first.
//!
//! Each host stores a copy of the catalog. So groups run and restart while the catalog has no
//! majority, but none can be created or moved.
//!
//! While a state on disk is copied, it is stored twice, both at the sender and at the receiver. A
//! host sends four states at a time. So leave each host free space for four of its largest states,
//! plus four for each other host that may send states to it. A transfer that makes no progress
//! gives its turn to another, at first after ten seconds and then after ever longer times.
//!
//! # Idle groups
//!
//! A group falls asleep after an election timeout without work. It first commits a new `VERSION`,
//! and ends a comparison of states. It wakes when the host of one of its members falls silent,
//! restarts, or stops that member. It also wakes once for the comparison after its last command or
//! a member's start, and a host spreads those over 20 seconds. A snapshot that has failed is tried
//! again only when the group wakes.
//!
//! While many groups are awake, the hosts slow their heartbeats and election timeouts. Deadlines
//! and the clocks in `Context` are not slowed.
//!
//! # What one group can do to another
//!
//! | If a group | Then |
//! |---|---|
//! | panics, or its state cannot be opened | Only that member stops. `groups()` shows why, and a restart of the host tries again. |
//! | hangs in `apply` or a read, or is slow to open | Its thread is replaced, for up to 1,024 such groups, or 48 in a 32-bit process. If that was the loop's thread, the other groups wait for up to a quarter of a heartbeat interval. The catalog has threads of its own. |
//! | sends a large snapshot | Transfers take turns, and the short frames of other groups overtake them. |
//! | keeps old entries, because it is idle or stopped | The host copies them forward, so the journal shrinks. |
//! | has a member that lags | Above `log_bytes_max` for all groups, snapshots replace the longest logs. A member that is catching up keeps its log, up to four times the state. |
//! | cannot commit | Its calls may fill `queue_bytes_max`, and its entries `memory_bytes_max`. Each other group still takes 16 KiB of calls. |
//!
//! The log has a summary of the groups. It shows the elections and snapshots of single groups at
//! the level `DEBUG`.
//!
//! # Memory
//!
//! Beside the states and `memory_bytes_max`, a host holds:
//!
//! | What | At most |
//! |---|---|
//! | entries beyond `memory_bytes_max` | 8 KiB for each member and one command for each leader; a follower takes all that its leader has admitted, up to `window_bytes` |
//! | its own calls | `queue_bytes_max`, and 16 KiB for each member |
//! | forwarded commands and snapshot chunks | an eighth of `memory_bytes_max`, one command for each leader, and 1 MiB for each member that receives a snapshot |
//! | commands on their way to the disk and the state | for each busy member, a buffer of up to 16 MiB for its unwritten entries, and two batches of about 4 MiB |
//! | the index of the logs | about 150 bytes for each write of a member that is still in its log |
//! | the journal, during a start | three times `log_bytes_max` |
//!
//! A state needs as much memory for its snapshots as on a standalone node. The groups share the
//! thread that copies states. Groups that save at the same time use further threads, and glibc may
//! keep a copy of the largest state for each of them.
//!
//! A host also adds threads while states are slow. Each thread that may run your state or serde
//! reserves 32 MiB for its stack. A 32-bit process has room for about 90 of them, and under
//! `mlockall` each takes that much memory.

// | Job | Modules |
// |---|---|
// | The API | `builder`, `handle`, `placement`, `status`, and `operator` for the program `quorate` |
// | The event loop | `core`, `setup`, `table`, `counts`, `slowdown` |
// | Threads | `runtime`, `channels`, `pool`, `task`, `probation`, and their loom `models` |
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
pub(crate) mod core;
mod counts;
mod disasters;
mod files;
mod handle;
mod inquiries;
mod journal;
mod links;
mod manifest;
mod operator;
mod peers;
mod placement;
mod pool;
mod probation;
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

pub(super) use backup::is_part;
pub use builder::Builder;
pub use handle::{GroupError, Host};
pub(super) use manifest::{Manifest, fingerprint_from};
pub use placement::Placement;
pub use setup::Replica;
pub use status::{Group, Peer, Status};
