//! Multi-Paxos: a replicated log, agreed on slot by slot in a bounded window.
//!
//! A replicated state machine needs a sequence of decisions. One [`synod`](crate::synod) per
//! decision would cost two round trips each, and unbounded memory.
//!
//! In Multi-Paxos a leader runs phase 1 once for all slots, and then needs one round trip per
//! decision, `[Lamport98 §3.1]`. Slots are independent and can be accepted in any order, so a lost
//! frame causes one retransmission and no rewind. A new leader collects the votes of a quorum,
//! proposes again whatever may have been chosen, and fills the gaps with no-ops.
//!
//! The window holds `W` slots. It advances when the application has made its state durable and
//! calls [`Multi::compact`], and [`Multi::snapshot_due`] says when. It is an array inside the node,
//! or memory that the caller passes to [`Recovered::blank_in`]. On a server, start with
//! [`ServerLog`].
//!
//! # Terms
//!
//! | `[Lamport98]`, `[Lamport01]` | Here |
//! |---|---|
//! | ballot of all decrees | [`Ballot`](crate::Ballot), promised for all slots at once |
//! | instance, decree number | [`Slot`] |
//! | ledger | the window of votes, each durable before it is acknowledged |
//! | president, distinguished proposer | leader |
//! | "olive-day decree" | [`Entry::Noop`] |
//!
//! # Ordering
//!
//! Commands are ordered by slot, not by client. After a leader change, a later command can be
//! chosen while an earlier one is lost. To replicate state *deltas* rather than commands, use a log
//! of [`Link`]s with a [`Chain`], which applies a command only if those before it were applied.
//!
//! # Linearizable reads
//!
//! | Call | Cost | Where |
//! |---|---|---|
//! | [`Multi::read`] | a quorum confirms the leader (`ReadIndex`) | leader |
//! | [`Multi::is_fresh`] | no messages, but leases need bounded clock drift and delay failover | leader |
//! | [`Survey`] | a quorum reports its progress | any member |
//!
//! # Retransmission
//!
//! The leader sends a slot again as soon as a member acknowledges one of the 64 slots after it. A
//! frame has at most 64 slots, so its loss costs a round trip. The repair takes one or two timeouts
//! in three cases:
//!
//! - The retransmission is lost too.
//! - No later frame follows.
//! - Several frames in a row are lost, with more than 64 slots together.
//!
//! A member that makes no progress is sent less and less, because it may be down, have a full
//! window or need a snapshot. It gets the remaining slots as soon as it acknowledges one, answers
//! again or has installed its snapshot. That costs one more round trip.
//!
//! A member that catches up gets its slots in bursts, so that heartbeats do not wait behind them on
//! a slow uplink. The first burst has eight frames, which must pass your link within half a
//! timeout. New commands are not limited, so propose no more than the link carries.
//!
//! # Deviations
//!
//! In `[Hawblitzel15]` the window advances when a quorum has stored its state. Here each member
//! compacts as soon as its own state is stored, without waiting for the others. That is safe
//! because a compacted slot is chosen. A later leader finds either a vote for it, or a member that
//! is ahead, from which it fetches a snapshot ([`Multi::ahead`]). The cost is that lagging members
//! need snapshots more often.

// Rustdoc shows the methods of `Multi` in the order of these modules. Every loop needs the first
// five.
mod node;

mod lead;
mod poll;
mod snapshot;
mod storage;

mod status;

mod read;
mod stop;

mod lease;
mod prepare;

mod failover;
mod transport;
mod vectored;

mod canonical;
mod chain;
mod clock;
mod error;
mod frame;
mod pace;
mod peer;
mod phase;
mod server_log;
mod survey;

pub use crate::durable::log::{Recovered, SlotVote, WindowMemory, Write};
pub use crate::entry::{Entry, Slot};
pub use chain::{Chain, ChainError, Link};
pub use error::{MemoryTooSmall, ProposeError, RestoreError};
pub use frame::{FrameError, Refused, is_read_query, may_overtake};
pub use node::{Chosen, Multi, Role};
pub use poll::Frame;
pub use read::{ReadState, ReadTicket};
pub use server_log::{SERVER_WINDOW, ServerLog};
pub use survey::{Survey, SurveyTicket};
pub use vectored::VectoredFrame;
