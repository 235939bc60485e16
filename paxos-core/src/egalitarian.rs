//! Egalitarian Paxos (EPaxos): state machine replication without a leader.
//!
//! Any member can propose, and is then the command's *owner*. A command that conflicts with no
//! concurrent one commits after one round trip to the nearest fast quorum: 2 of 3, 3 of 5, or 5 of
//! 7 members. Other commands take two round trips. A command may also take two if its owner has
//! missed an earlier conflicting command or a no-op. The group stays available while a majority is
//! up, and there is no election.
//!
//! ```sh
//! cargo add --path "$QUORATE/paxos-core" --features egalitarian
//! ```
//!
//! Each node holds the replicated state itself, and takes care of snapshots, compaction and
//! catching up. The state is divided into *parts*, and two commands conflict if one writes a part
//! that the other uses. This is a complete driver (I/O loop), for three members that replicate four
//! counters, one per part:
//!
//! ```
//! use paxos_core::clocks::{BufferTooSmall, Canonical, DecodeError, Duration, Instant};
//! use paxos_core::egalitarian::{Access, Command, Config, Egalitarian, Outcome, Parts, Recovered};
//! use paxos_core::quorum::{Member, MemberSet};
//!
//! /// Increments one counter, and returns its new value.
//! #[derive(Clone, Debug)]
//! struct Increment(u8);
//!
//! impl Command for Increment {
//!     type Part = u64;
//!     type Output = Option<u64>;
//!     fn access(&self) -> Access {
//!         Access::NONE.write(self.0.into())
//!     }
//!     fn apply(&self, parts: &mut Parts<'_, u64>) -> Option<u64> {
//!         let counter = parts.get_mut(self.0.into())?;
//!         *counter += 1;
//!         Some(*counter)
//!     }
//! }
//!
//! impl Canonical for Increment {
//!     const LEN_MAX: usize = 1;
//!     fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
//!         self.0.put(buffer)
//!     }
//!     fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
//!         u8::take(bytes).map(|(counter, rest)| (Self(counter), rest))
//!     }
//! }
//!
//! type Node = Egalitarian<Increment, 3, 8, 4>; // 3 members, a window of 8, 4 parts
//! type Error = Box<dyn std::error::Error>;
//!
//! fn start(me: Member, journal: &[Vec<u8>], seed: u64, now: Instant) -> Result<Node, Error> {
//!     let mut recovered = Recovered::blank();
//!     for record in journal {
//!         recovered.replay(record)?;
//!     }
//!     let config = Config { me, cluster: 7, timeout: Duration::from_millis(50) };
//!     Ok(Node::restore(config, recovered, seed, now)?) // take the seed from an entropy source
//! }
//!
//! let mut members = Vec::new();
//! for me in MemberSet::first(3) {
//!     let mut node = start(me, &[], 1, Instant::ZERO)?;
//!     node.propose(Increment(0))?; // the three commands conflict
//!     members.push((me, node, Vec::new()));
//! }
//! let (mut buffer, mut answers) = ([0; Node::RECORD_BYTES_MAX], Vec::new());
//!
//! for millisecond in 1..=1_000 {
//!     let now = Instant::from_micros(millisecond * 1_000);
//!     let mut network = Vec::new();
//!     for (me, node, journal) in &mut members {
//!         if millisecond == 300 {
//!             *node = start(*me, journal, 2, now)?; // all members crash and restart
//!         }
//!         node.handle_timeout(now); // not needed before node.poll_timeout()
//!         if let Some(write) = node.poll_persist() {
//!             journal.push(write.record(&mut buffer)?.to_vec()); // add a checksum, and fsync
//!             if write.is_everything() {
//!                 journal.drain(..journal.len() - 1); // earlier records are no longer needed
//!             }
//!             let ticket = write.into_ticket();
//!             node.handle_persisted(now, &ticket)?;
//!         }
//!         while let Some(frame) = node.poll_frame(&mut buffer)? {
//!             network.push((*me, frame.to, frame.bytes.to_vec()));
//!         }
//!         while let Some((_instance, outcome)) = node.poll_outcome() {
//!             match outcome {
//!                 Outcome::Executed(value) => answers.push(value),
//!                 Outcome::Dropped(_) => {} // it had no effect, and may be proposed again
//!                 Outcome::Unknown => {}    // it may have had its effect
//!             }
//!         }
//!     }
//!     for (from, to, bytes) in network {
//!         members[to.index()].1.handle_frame(now, from, &bytes)?; // in production: log an error
//!     }
//! }
//! answers.sort();
//! assert_eq!(answers, [Some(1), Some(2), Some(3)]);
//! assert!(members.iter().all(|(_, node, _)| *node.parts() == [3, 0, 0, 0]));
//! # Ok::<(), Error>(())
//! ```
//!
//! # The driver's contract
//!
//! The [common rules](crate::contract) hold here too: report a write only when it is durable, never
//! start a member from a lost, older or damaged journal, never run two copies of a member at once,
//! and pass the true sender. Replay only what is durable. After a kill or a failed sync, the last
//! record may be in the OS page cache only, so write and sync it again before you start the member.
//!
//! After every call, poll writes, then frames, then outcomes. Answer a client only from an
//! [`Outcome`]; histories are then linearizable, reads included. Even a running member gets
//! [`Outcome::Unknown`] when it falls behind, which is common on links that lose many frames. A
//! client that tries again after that, or after a restart, can have its command executed twice. So
//! plan for deduplication, and keep its table inside the parts.
//!
//! # The idea
//!
//! Each member numbers its own commands. For each such [`Instance`] the members agree on the
//! command and its *dependencies*, so that of two conflicting commands at least one depends on the
//! other, `[Moraru13]`. Dependencies are executed first, and cycles in a fixed order.
//!
//! The owner proposes the dependencies that it knows. If a fast quorum knows no others, they are
//! committed. Otherwise a majority accepts the union of the answers. An instance that stays
//! uncommitted is recovered by another member, and becomes a no-op unless it may have been
//! committed. A proposal that may have been committed on the fast path is first *validated*: a
//! quorum looks for *rivals*, which are conflicting instances that neither depend on it nor are
//! among its dependencies.
//!
//! # Slow members
//!
//! Once a majority has answered, the owner waits half as long again for a fast quorum, and then
//! takes the slow path. So a distant member, or one whose disk hangs, costs little more than a dead
//! one. That wait is much shorter than [`Config::timeout`], so ask
//! [`poll_timeout`](Egalitarian::poll_timeout) again after every call.
//!
//! A member whose own requests take more than two timeouts doubles its wait before a recovery, up
//! to 64 times the usual one, and halves it when they are quick again. So a group whose links or
//! disks become slow goes on, though it may drop some commands while it adapts. After 128 timeouts
//! without a slow instance, the commands of other members halve the wait too, and a member that has
//! fallen silent gets the usual one.
//!
//! # What is proved, and what is only tested
//!
//! The recovery of 2013 is wrong, `[Sutra20]`. This module follows EPaxos\*, `[Ryabinin25]`, whose
//! authors prove its commit and recovery protocols for members that crash and stay down, with
//! unbounded memory. We compared the rules with TLA+ renderings of that paper, and have not read
//! its proofs. **Nothing here is proved of this code**, and these changes are ours and only tested:
//!
//! | Change | Why it should be safe |
//! |---|---|
//! | Dependencies are a number per owner, and include the owner's earlier instances. | Further dependencies only add order. A command can wait for one that it does not conflict with. |
//! | Members restart. | An instance's state is stored before any message about it is sent. A fast-path commit is stored before it is executed or announced. |
//! | A validation is repeated until its rivals are decided. The paper's `Waiting` message, which breaks cycles of recoveries, is left out. | With at most seven members, one of two rivals is always decided without waiting. |
//! | A member takes part in a *window* of `W` unexecuted instances per owner, and forgets executed ones. | It never votes in a forgotten instance. To compute dependencies, it remembers the latest instances that used each part. An owner executes instance `i` before it proposes `i + W`, so every dependency cycle fits the window. |
//! | Execution picks the instance with the fewest transitive dependencies, and runs them together, without recursion. | They form a strongly connected component that depends on no other. |
//! | Snapshots are merged part by part. | All members execute the writes to one part in the same order, so each snapshot reflects a prefix of that order. |
//!
//! `docs/invariants.md` in the repository says what the tests cover.
//!
//! # Limits
//!
//! - The members are fixed. One that has lost its journal cannot return.
//! - The state must be small. It is kept in memory, and a snapshot must fit one frame. The whole
//!   state is written about once per `W` commands of the busiest member, and up to once per command
//!   while that member keeps its window full.
//! - A node holds `(N + 1) · W` commands and the state inline, and a start copies it on the stack
//!   several times. Keep long commands and parts on the heap, as in [`HeapBytes`](crate::HeapBytes).
//! - The fast path has three writes in sequence: the proposal, the answers and the commit.
//! - Batching saves little.
//! - A command waits for the earlier commands of its owner, so under load a few conflicts delay
//!   many commands. `tools/bench/README.md` in the repository has figures.
//! - A command that depends on an instance of a dead member waits three or more timeouts. One that
//!   depends on an instance of a slow member waits for its commit, or as long.
//! - Members are trusted. A forged frame causes no panic, but can corrupt the state or block the
//!   group.

mod command;
mod commit;
mod error;
mod frame;
mod instance;
mod node;
mod pace;
mod recover;
mod slot;
mod state;
mod storage;
mod timeout;
mod window;
mod wire;

pub use crate::multi::Frame;
pub use command::{Access, Command, Parts};
pub use error::{InputError, ProposeError};
pub use instance::Instance;
pub use node::{Config, Counters, Decision, Egalitarian, Outcome};
pub use storage::{Recovered, Write};
