//! Multi-Paxos: a replicated log, agreed on slot by slot in a bounded window.
//!
//! # The problem
//!
//! A replicated program needs many decisions in one order. One [`synod`](crate::synod) for each costs two round trips a
//! decision, and the memory of all that ever were.
//!
//! # The idea
//!
//! The first phase is the same for all slots, so a leader goes through it once, for all slots at a time, and then needs one
//! round trip for a decision, `[Lamport98 §3.1]`. Slots are independent: they are accepted in any order, and a lost frame is one
//! retransmission, not a rewind. Whoever takes over asks a quorum for its votes, proposes again what may have been chosen, and
//! fills holes with nothing at all.
//!
//! The window has `W` slots. It moves on when the application has made its state durable elsewhere and says so.
//!
//! # What a paper calls it
//!
//! | `[Lamport98]`, `[Lamport01]` | here |
//! |---|---|
//! | ballot of all decrees | [`Ballot`](crate::Ballot), promised for all slots at once |
//! | instance, decree number | [`Slot`] |
//! | ledger | the window of votes, durable before it is told |
//! | president, distinguished proposer | leader |
//! | "olive-day decree" | [`Entry::Noop`] |
//!
//! # Two modes
//!
//! It orders commands slot by slot, not by client: after a change of leaders a later command can be chosen while an earlier one is
//! not. Whoever sends *differences* of a state instead of commands takes a log of [`Link`]s and a [`Chain`], where a command counts
//! only together with those before it.
//!
//! # Three ways to read
//!
//! | | asks | where |
//! |---|---|---|
//! | [`Multi::read`] | enough members, whether they still follow | at the leader |
//! | [`Multi::is_fresh`] | nobody, but needs clocks that keep to a drift, and delays the next leader | at the leader |
//! | [`Survey`] | enough members, how far they are | anywhere |
//!
//! # Deviations
//!
//! In `[Hawblitzel15]` the window moves when a quorum has stored its state. Here each member lets go of what it has stored itself, so
//! nobody waits for anybody. That is safe because a slot that one member has let go of is chosen: a later leader meets either a
//! vote for it or a member that is ahead, and then fetches a copy of that state ([`Multi::ahead`]). Price: who is behind needs such a
//! copy more often.

mod canonical;
mod chain;
mod clock;
mod error;
mod frame;
mod lead;
mod lease;
mod node;
mod peer;
mod phase;
mod poll;
mod prepare;
mod read;
mod stop;
mod storage;
mod survey;

pub use crate::durable::log::{Recovered, Write};
pub use crate::entry::{Entry, Slot};
pub use chain::{Chain, ChainError, Link};
pub use error::{ProposeError, RestoreError};
pub use frame::{FrameError, Refused, may_overtake};
pub use node::{Chosen, Multi, Role};
pub use poll::Frame;
pub use read::{ReadState, ReadTicket};
pub use survey::{Survey, SurveyTicket};
