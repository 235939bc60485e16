//! How a leader handles long strings, long transactions and large deletions.
//!
//! Peers take frames of 1 MiB, and a longer one would hold up heartbeats. So a longer write enters
//! the log in [parts](Part), one in each turn. Other requests wait until it is applied: they would
//! be ordered after it anyway, and neither scripts nor the memory quota can look into parts.
//!
//! [`Version::SEVENTH`] of the log's operations raises the *bounds*: the limits on the length of a
//! string and the size of a deletion. A write that earlier versions can encode may need the higher
//! bounds too. The leader then commits an entry of that version first, so that every replica
//! changes its bounds at the same index. It does the same with [`Version::EIGHTH`] before a sum of
//! decimal numbers.
//!
//! Admission control calls `write`, and the event loop calls `advance` after each *turn* (pass) of
//! the engine.

mod bounds;

use core::task::{Context, Poll, Waker};
use std::rc::Rc;

use resp::Protocol;

use super::replica::{Replica, Taken, refuse};
use crate::base::budget::TURN_STEPS_MAX;
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::io::transport::FRAME_BYTES_MAX;
use crate::state::answer::Reply;
use crate::state::command::Write;
use crate::state::operation::Part;
use crate::state::store::Cost;

/// The longest operation that fits one entry with either protocol. The rest of a frame is left for
/// headers.
const ENTRY_BYTES_MAX: usize = FRAME_BYTES_MAX - 512;
/// The most bytes of a long write in one part.
const PART_BYTES_MAX: usize = 960 * 1024;

/// The progress of a long write, and of raising the bounds.
#[derive(Debug, Default)]
pub(super) struct LongWrites {
    /// The write whose last part is not in the log yet.
    unsent: Option<Unsent>,
    /// The last part is in the log, and has not been applied.
    is_in_flight: bool,
    /// Receives the reply to the entry that raises the version.
    raising: Rc<Outbox>,
    /// An estimate of the bytes by which the writes in flight may enlarge keys. It restarts from 0
    /// when no write is in flight.
    growth: usize,
}

/// A long write that is entering the log in parts.
#[derive(Debug)]
struct Unsent {
    /// The whole encoded write.
    operation: Vec<u8>,
    /// The write's timestamp, which all its parts carry.
    stamp: Timestamp,
    /// Where the next part begins.
    offset: usize,
    /// The most bytes of `operation` in one part.
    part_bytes_max: usize,
    /// The checksum of `operation`, which the last part carries.
    checksum: u64,
    reply_to: ReplyHandle,
    reply: Reply,
}

impl LongWrites {
    /// Whether requests have to wait.
    pub(super) fn is_busy(&self) -> bool {
        self.unsent.is_some() || self.is_in_flight
    }
}

/// Whether requests have to wait for a write in parts.
pub(crate) fn is_busy(engine: &dyn Replica) -> bool {
    engine.common().long.is_busy()
}

/// Proposes to raise the bounds if that is necessary. Returns whether the caller must wait for that
/// entry.
pub(crate) fn must_raise_bounds(engine: &mut dyn Replica) -> bool {
    must_raise(engine, Version::SEVENTH, &Write::RaiseBounds)
}

/// Like `must_raise_bounds`, for the version that adds decimal numbers exactly.
pub(crate) fn must_make_sums_exact(engine: &mut dyn Replica) -> bool {
    must_raise(engine, Version::EIGHTH, &Write::ExactSums)
}

/// Proposes `entry`, which raises the log to `version`, if that is necessary and the group takes
/// writes. Returns whether the caller must wait.
fn must_raise(engine: &mut dyn Replica, version: Version, entry: &Write<'_>) -> bool {
    if engine.store().version() >= version || !engine.leads() || engine.objection(version).is_some()
    {
        return false;
    }
    // Such an entry is already in flight.
    if engine.common().long.raising.waiting() > 0 {
        return true;
    }

    let outbox = Rc::default();
    let taken = engine.write(entry, Reply::Outcome, &outbox, Protocol::Resp2);
    // A write that was taken and awaits no reply has been answered with an error.
    let is_refused = taken == Taken::Yes && outbox.waiting() == 0;
    engine.common_mut().long.raising = outbox;
    !is_refused
}

/// Like `must_raise_bounds`, but only if a write of this cost may need the higher bounds.
pub(super) fn must_raise_bounds_for(cost: &Cost, engine: &mut dyn Replica) -> bool {
    let common = engine.common_mut();
    // The cost was computed on the applied map, and writes in flight may still grow its keys.
    let earlier_growth = if common.pending.is_empty() {
        0
    } else {
        common.long.growth
    };
    common.long.growth = earlier_growth
        .saturating_add(cost.growth)
        .saturating_add(cost.moved);
    cost.needs_raised_bounds(earlier_growth) && must_raise_bounds(engine)
}

/// The length beyond which a write enters the log in parts, and the length of those parts. The
/// simulation shortens both for transactions.
fn lens(write: &Write<'_>) -> (usize, usize) {
    match write {
        #[cfg(test)]
        Write::Transaction(_) => crate::base::simulated::current()
            .and_then(|machine| machine.part_bytes)
            .map_or((ENTRY_BYTES_MAX, PART_BYTES_MAX), |len| (len, len)),
        _ => (ENTRY_BYTES_MAX, PART_BYTES_MAX),
    }
}

/// Hands a write to the engine, in parts if it is too long for one entry.
///
/// # Errors
/// The text for the client if the write exceeds a bound. It has not been answered then.
pub(super) fn write(
    engine: &mut dyn Replica,
    write: &Write<'_>,
    reply: Reply,
    outbox: &Rc<Outbox>,
    protocol: Protocol,
) -> Result<Taken, String> {
    // Most writes are far too short for parts, and are not encoded here.
    let (entry_bytes_max, part_bytes_max) = lens(write);
    let long_bytes = match write {
        Write::Transaction(transaction) => transaction.encoded_len_max(),
        _ => write.string_bytes(),
    };
    if long_bytes < entry_bytes_max / 2
        || !engine.leads()
        || engine.awaits_time()
        || is_busy(engine)
    {
        return Ok(engine.write(write, reply, outbox, protocol));
    }

    let now = reply.time().unwrap_or_else(|| engine.time());
    let decoded = write.operation(now);
    let mut operation = Vec::new();
    decoded.encode(&mut operation);
    if operation.len() <= entry_bytes_max {
        return Ok(engine.write(write, reply, outbox, protocol));
    }

    // No cost estimate covers the work on a long write, so other requests wait for the next turn.
    outbox.spend(TURN_STEPS_MAX);
    bounds::check(&decoded.change, operation.len())?;
    if let Some(objection) = engine.objection(decoded.change.version().max(Version::SEVENTH)) {
        return Ok(refuse(outbox, protocol, &objection));
    }

    let reply_to = ReplyHandle::reserve(outbox, reply.size() + operation.len(), protocol);
    engine.common_mut().long.unsent = Some(Unsent {
        checksum: Part::checksum_of(&operation),
        operation,
        stamp: now.time,
        offset: 0,
        part_bytes_max,
        reply_to,
        reply,
    });
    Ok(Taken::Yes)
}

/// Proposes the next part of a long write after a turn. Returns whether another turn should follow
/// at once.
pub(crate) fn advance(engine: &mut dyn Replica) -> bool {
    let leads = engine.leads();
    let common = engine.common_mut();

    // Once the last part is applied or the leadership is lost, the waiting requests can proceed.
    if common.long.is_in_flight {
        common.long.is_in_flight = leads && !common.pending.is_empty();
        return !common.long.is_in_flight;
    }

    let Some(mut unsent) = common.long.unsent.take() else {
        return false;
    };
    let end = unsent
        .operation
        .len()
        .min(unsent.offset + unsent.part_bytes_max);
    let is_last = end == unsent.operation.len();
    let part = Part {
        offset: unsent.offset as u64,
        checksum: is_last.then_some(unsent.checksum),
        bytes: &unsent.operation[unsent.offset..end],
    };
    let part = Write::Part(unsent.stamp, part);
    let reply = if is_last {
        unsent.reply.clone()
    } else {
        Reply::Outcome
    };

    // The part gets an outbox of its own. A reply that is there at once is a refusal, which ends
    // the write.
    let outbox = Rc::<Outbox>::default();
    let reply_to = &unsent.reply_to;
    let taken = engine.write(&part, reply, &outbox, reply_to.protocol);
    let common = engine.common_mut();
    match outbox.poll_take(&mut Context::from_waker(Waker::noop())) {
        _ if taken == Taken::NoRoom => common.long.unsent = Some(unsent),
        Poll::Ready(refusal) => reply_to.fill(|encoder| encoder.encoded(&refusal)),
        Poll::Pending if is_last => {
            // The client gets the reply to the last part.
            common.pending.readdress_last(unsent.reply_to);
            common.long.is_in_flight = true;
        }
        Poll::Pending => {
            unsent.offset = end;
            common.long.unsent = Some(unsent);
        }
    }
    taken == Taken::Yes
}
