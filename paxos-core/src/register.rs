//! CASPaxos: a linearizable replicated register without a log or a leader, `[Rystsov18]`.
//!
//! # The problem
//!
//! A handful of microcontrollers share a configuration word, a lock, a counter. A replicated log does that, and needs a window,
//! compaction, snapshots and a leader for a few bytes. One [`synod`](crate::synod) does not: its value never changes.
//!
//! # The idea
//!
//! Whoever wants to change the value goes through both phases of Paxos, but proposes in the second what it makes of the value
//! that it found in the first. Nobody leads, any member can begin, and an acceptor keeps one value, not a history.
//!
//! The function that makes the new value of the old one is the caller's own code: the machine hands it a [`Turn`] when it has
//! the right to propose, and the turn comes again if somebody was faster.
//!
//! To accept a change is to promise the next ballot of the same member as well. So who changes the value twice in a row needs
//! one round trip for the second time, until somebody else comes in between.
//!
//! # What has become of a change
//!
//! A change that met with a failure can still take effect, and doing it again could do it twice. Each [`State`] knows the ballot
//! that it was first proposed in and how many changes led to it. So the machine finds out by itself, with one exception: if somebody
//! else has changed the value after the failure, and be it once, nobody can tell any more whether this change was before that one.
//! Then the answer is [`Outcome::Unknown`]. An application that must know writes into the value whose change it was.
//!
//! # Reading
//!
//! What a [`Turn`] shows is what the next value is made of. It need not be chosen, and may never be. So a read is a turn that
//! [keeps](Turn::keep) the value, and the [`Outcome`] is what may be told.
//!
//! # When the members change
//!
//! [`Turn::stop`] writes the last state of the epoch, which says who goes on, in words of the application. From then on every
//! request of the old members ends with [`Outcome::Stopped`]. Each member of the next epoch
//! [enters](crate::synod::Memory::enter) it with that state, so they have the value from the start.
//!
//! The driver:
//!
//! 1. hands the state to the members of the next epoch, makes the memory durable there in place of the one that they had, and starts
//!    them with the next epoch and the new rule. Whoever is handed the state once more refuses it;
//! 2. fetches it from the sender when a message is refused with [`Dropped::LaterEpoch`](crate::synod::Dropped::LaterEpoch);
//! 3. leaves those who are members no more running for a while, for whoever has not heard of it.
//!
//! Each register has its own end. One that nobody has made has none, so nobody may make it in the next epoch until so many have
//! left the old one that the others are no quorum.
//!
//! # When it is not needed any more
//!
//! [`Turn::delete`] takes the value away for everybody who asks later. Once everybody has accepted that, each member can
//! [forget](crate::synod::Memory::forget) the register, also one that did not delete it, and keeps a [`Floor`] for all those that
//! it has forgotten in that epoch. If one of them is needed again, it begins [above](crate::synod::Memory::above_in) the floor.
//! While a member is away nobody forgets anything.
//!
//! # Many registers
//!
//! A machine is needed while something happens. In between the memory does, which the medium has anyway: see
//! [`Register::resting`].
//!
//! # What a paper calls it
//!
//! | `[Rystsov18]` | here |
//! |---|---|
//! | change function | what the caller does with a [`Turn`] |
//! | proposer, acceptor | [`Register`], which is both |
//! | one-round-trip optimisation | a turn that comes without a first phase |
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
