//! CASPaxos: a linearizable replicated register without a log or a leader, `[Rystsov18]`.
//!
//! Suppose that a few microcontrollers share a setting, a lock or a counter. A replicated log would
//! need a window, compaction, snapshots and a leader for those few bytes. A single
//! [`synod`](crate::synod) is not enough, because its value never changes.
//!
//! In CASPaxos each change runs both phases of Paxos, and phase 2 proposes a function of the value
//! found in phase 1. Any member can start a change, and an acceptor stores one value, not a
//! history.
//!
//! The change function is the caller's own code. After phase 1 the node offers a [`Turn`], with
//! which the caller inspects the value and decides. If another member preempts the change, the turn
//! is offered again.
//!
//! Accepting a change also promises the same member's next ballot. So consecutive changes by one
//! member take one round trip each after the first, until another member intervenes.
//!
//! # Outcomes
//!
//! A preempted change can still take effect, so a blind retry could apply it twice. Each [`State`]
//! records the ballot in which it was first proposed and the number of changes that led to it,
//! which lets the node work out what happened. There is one exception. If another member has
//! changed the value since, even once, there is no way to tell whether this change came first. The
//! result is then [`Outcome::Unknown`]. An application that needs to know must record the writer in
//! the value.
//!
//! # Reading
//!
//! The value that a [`Turn`] shows is only the basis for the next one. It may not be chosen, and
//! may never be. To read, [keep](Turn::keep) the value and give the client the [`Outcome`].
//!
//! # Reconfiguration
//!
//! An *epoch* is a period of fixed membership. [`Turn::stop`] writes the final state of the epoch,
//! which names the next members in the application's own format. Every later request in the old
//! epoch ends with [`Outcome::Stopped`]. Each member of the next epoch
//! [enters](crate::synod::Memory::enter) it with that state, and so has the value from the start.
//!
//! The driver (the application's I/O loop) must:
//!
//! 1. Send the state to the members of the next epoch. Each durably replaces its stored state with
//!    the result of `enter`, and starts with the new epoch and quorums. A member refuses a second
//!    copy.
//! 2. Fetch the state from the sender when a message is dropped with
//!    [`Dropped::LaterEpoch`](crate::synod::Dropped::LaterEpoch).
//! 3. Keep removed members running for a while, for members that have not learned of the stop.
//!
//! Each register is stopped separately, so nothing stops one that does not exist yet. Do not create
//! such a register in the next epoch while the members still in the old epoch form a quorum: they
//! could create it there too.
//!
//! # Deletion
//!
//! [`Turn::delete`] removes the value for all later requests. Once all members have accepted the
//! deletion, any of them can [forget](crate::synod::Memory::forget) the register, that is, remove
//! it from storage. For all the registers that it has forgotten in an epoch, a member keeps a
//! single ballot, the [`Floor`]: the highest that it had promised in any of them. A register that
//! is needed again [starts](crate::synod::Memory::above_in) with that promise. While a member is
//! down, no deletion can be forgotten.
//!
//! # Many registers
//!
//! A register needs a state machine only while it is active. An idle one is just its stored state:
//! see [`Register::resting`]. So a node can have thousands.
//!
//! With a 16-byte value, an active register takes 288 bytes on a 64-bit host. An idle one takes 48
//! bytes, or none if you reload it from storage
//! (`cargo test -p quorate-paxos-core --test properties an_idle_register`).
//!
//! # Terms
//!
//! | `[Rystsov18]` | Here |
//! |---|---|
//! | change function | what the caller does with a [`Turn`] |
//! | proposer, acceptor | [`Register`], which is both |
//! | one-round-trip optimisation | a turn without phase 1 |
//! | identity change, read | [`Turn::keep`] |
//! | tombstone, garbage collection, age | [`Turn::delete`], [`forget`](crate::synod::Memory::forget), [`Floor`] |

mod change;
mod delete;
mod epoch;
mod node;
mod turn;

pub use delete::Floor;
pub use node::{Busy, Outcome, Register};
pub use turn::{State, Turn};
