//! SWIM gossip membership with Lifeguard, at a cost per member that does not grow with the group.
//!
//! With all-to-all heartbeats, a thousand members send a million packets per interval. A central
//! monitor is cheaper, but is not monitored itself.
//!
//! In each interval a member pings one other, and covers all of them in random order within a round
//! `[Das02]`. If there is no ack, it asks three others, the *helpers*, to ping indirectly, because
//! the link may be at fault. A member that answers none of them becomes a suspect, which is
//! gossiped to all. It can refute the suspicion, and otherwise is declared failed. Gossip is
//! piggybacked on the protocol's own frames. Occasionally a member also pulls the whole member
//! table of another one (a *table sync*), to catch up on gossip that it has missed.
//!
//! A slow member would suspect healthy ones. With Lifeguard `[Dadgar18]`, a member that gets no
//! acks, or has to refute suspicions, lengthens its own timeouts. The suspicion timeout also
//! shrinks with each independent confirmation.
//!
//! Each member can publish a *note*, a small piece of metadata that is gossiped with its status. A
//! member that has failed or left is called *gone*.
//!
//! A member's status is one number, and the greater number wins. It is ordered first by incarnation
//! (the count of refutations) and then by state: alive, suspected by one, two, three or more
//! members, failed, left. All members therefore converge despite lost, duplicated and late frames.
//! Each frame also carries the sender's view of the receiver, so a member that restarts without
//! state learns at once that it is considered failed, and refutes that.
//!
//! # When the table is full
//!
//! A new member replaces the one that has been gone longest, with seed nodes evicted last. If none
//! is gone, it is rejected, and its frames return [`Refused::Full`]. An evicted member is unknown
//! rather than failed, and can rejoin by sending a frame. Size the table for all members that may
//! be up at once, plus a margin if churn is high.
//!
//! # Deviations
//!
//! - A gossiped failure is treated as a suspicion with the minimum timeout. After a partition each
//!   side considers the other failed. Without this rule they would first convince each other, and
//!   then every member would have to refute.
//! - A helper confirms an indirect ping request at once, which needs no timer. In Lifeguard it
//!   sends a late nack only if it got no ack, and each missing nack slows the requester. Here one
//!   confirmation is enough. Otherwise, after half of a group has crashed, the survivors would
//!   consider themselves slow and take minutes to detect it.
//! - Updates are gossiped round-robin rather than newest first. Each is repeated often enough to
//!   reach all members.
//! - If a frame has no room for a member record, the table is sent one name at a time in the
//!   header, and the receiver pings each member that it does not know.
//! - Time during which the local process was suspended does not count; see [`Awake`](crate::Awake).
//!
//! # Bounds
//!
//! The table holds `N` other members. A call takes O(`N`) time when something has changed or an
//! interval ends, and O(log `N`) otherwise. At most eight frames are queued for the driver; further
//! ones are dropped, as the network might drop them.
//!
//! Frames are neither encrypted nor signed; that is the transport's job. No frame can stop a
//! member, but a forged one can cause suspicions and refutations.

mod event;
mod frame;
mod handle;
mod machine;
mod member;
mod poll;
mod probe;
mod standing;

pub use event::{Event, Refused};
pub use machine::{Config, Swim};
pub use member::Member;
