//! The budget of one request: the bound on its reply, and on the work that it causes.
//!
//! A short request can name a large value many times, so its own length bounds nothing. Instead,
//! work is counted in steps. A step is one byte of a reply, or work that takes about as long.
//!
//! - A **reply** is written to an [`Encoder`](resp::encode::Encoder) with a budget, which counts
//!   the bytes. A read that looks at more than it returns also calls `spend`.
//! - A **log entry** has a [`Cost`](crate::state::store::Cost), known before it is applied.
//! - A **script** pays for its reads and writes from one budget.
//! - A **connection** [reserves](crate::base::outbox::Outbox::with_reservation) the steps of each
//!   request that waits, so a pipeline is taken only as fast as it is answered.
//!
//! Replicas have to agree on the cost of an entry. [`STEPS_MAX`], [`ITEM`], [`VISIT`] and [`scan`]
//! can therefore change only with a new [`Version`](crate::base::version::Version).

/// The budget of one reply, one log entry or one script, in steps.
pub const STEPS_MAX: usize = 64 * 1024 * 1024;

/// The steps that all clients together may use before their requests wait for the node to serve its
/// peers.
pub const TURN_STEPS_MAX: usize = STEPS_MAX / 4;

/// The steps for finding or changing one item of a collection.
pub const ITEM: usize = 256;

/// The steps for visiting one item while iterating over a collection.
pub const VISIT: usize = 32;

/// The steps for hashing or moving `len` bytes without keeping a copy.
pub const fn scan(len: usize) -> usize {
    len / 4
}

/// The reply to a request that exceeds its budget.
pub const EXCEEDED: &str = "ERR the request needs more than 64 MiB of reply or as much work, and changed nothing: split it, or use COUNT";

/// The reply to a read that does not fit only because unread replies have used up the
/// [shared buffer](super::backlog).
pub const NO_ROOM: &str = "TRYAGAIN there is no room for so large a reply now";

/// The reply to a write whose own reply turned out too large.
pub const REPLY_DROPPED: &str =
    "ERR the write took place, but there is no room for its reply: ask for less at once";
