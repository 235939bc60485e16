//! Sizes a replica's log window within the memory budget of its host.
//!
//! A window begins at 8 KiB, grows on demand, and shrinks when its group is idle or memory is short.
//! Uncommitted entries cannot leave a window, so a budget could deadlock. Two rules prevent that:
//!
//! - Only proposals wait for memory. A follower always takes what its leader has admitted, and that
//!   counts against the proposals on its own host.
//! - One leader at a time may exceed the budget by one command, until that is committed.
//!
//! Forwarded commands and the chunks of snapshots wait outside the windows, in an eighth of the budget
//! on top. A queue may take as much as it leaves, so those that are stuck never take all. An empty one
//! always takes a message, and the senders repeat what is dropped.

use std::any::Any;
use std::mem;

use clocks::Instant;
use raft_core::LogIndex;

use super::exports::Exports;
use crate::server::prelude::*;
use crate::server::replica::Replica;
use crate::server::replica::env::Env;

const BYTES_MIN: usize = 8 << 10;
/// Up to this size a window also grows only to be cut less often.
const BUSY_BYTES_MAX: usize = 1 << 20;
/// Covers the protocol's reserve and its two configurations.
const RESERVED_BYTES: usize = 1 << 10;
const QUEUED_BYTES_MIN: usize = 1 << 20;

/// The memory of all windows on a host, beyond the smallest size of each.
pub(crate) struct Budget {
    pub(crate) used_bytes: usize,
    /// What other hosts have sent, and waits for a window or for the disk.
    pub(crate) queued_bytes: usize,
    /// The groups that make or keep a [snapshot for a member](super::exports).
    pub(super) exports: Exports,
    bytes_max: usize,
    /// The replica that exceeds the budget, and the entry that it does so for.
    borrower: Option<(u32, LogIndex)>,
}

impl Budget {
    pub(crate) const fn new(bytes_max: usize) -> Self {
        Budget {
            used_bytes: 0,
            queued_bytes: 0,
            exports: Exports::NONE,
            bytes_max,
            borrower: None,
        }
    }

    const fn has_room(&self, bytes: usize) -> bool {
        self.used_bytes + bytes <= self.bytes_max
    }
}

pub(super) struct Window {
    pub(super) seat: u32,
    bytes: usize,
    bytes_max: usize,
    /// Its part of the budget's.
    queued_bytes: usize,
    /// The protocol knows `bytes_max`. It does not when it has just been started.
    is_announced: bool,
    /// The longest input since the window was last empty, which bounds the gap in their ring.
    longest: usize,
    /// The end and the base of the log, and when each was first seen.
    last: (LogIndex, Instant),
    base: (LogIndex, Instant),
}

impl Window {
    /// A size that holds the entries of records of this length, however short each entry is.
    pub(super) fn bytes_to_restore(records_bytes: usize) -> usize {
        (4 * records_bytes).next_power_of_two().max(BYTES_MIN)
    }

    pub(super) fn new(seat: u32, bytes: usize, bytes_max: usize) -> Self {
        Window {
            seat,
            bytes,
            bytes_max,
            queued_bytes: 0,
            is_announced: false,
            longest: bytes,
            last: Default::default(),
            base: Default::default(),
        }
    }

    pub(super) const fn enter(&self, budget: &mut Budget) {
        budget.used_bytes += self.bytes - BYTES_MIN;
    }

    pub(super) fn leave(&mut self, budget: &mut Budget) {
        budget.used_bytes -= self.bytes - BYTES_MIN;
        budget.borrower.take_if(|(seat, _)| *seat == self.seat);
        budget.queued_bytes -= mem::take(&mut self.queued_bytes);
        self.bytes = BYTES_MIN;
    }

    /// Follows a frame or a turn.
    pub(super) fn count_queues(&mut self, replica: &Replica, budget: &mut Budget) {
        let bytes = replica.proposals.queued_bytes + replica.incoming.held_bytes();
        budget.queued_bytes += bytes;
        budget.queued_bytes -= mem::replace(&mut self.queued_bytes, bytes);
    }

    pub(super) const fn is_smallest(&self) -> bool {
        self.bytes == BYTES_MIN
    }

    /// Whether the log has not changed for a while.
    pub(super) fn is_idle(&self, env: &Env) -> bool {
        env.since(self.last.1) >= env.election_min
    }

    /// The smallest size from `bytes` on that takes `added` bytes beside those that are `used`.
    fn size_for(&self, mut bytes: usize, used: usize, added: usize) -> usize {
        let needed = used + used.min(self.longest) + 2 * added + RESERVED_BYTES;
        // The table of offsets takes an eighth.
        while bytes / 8 * 7 < needed && bytes < self.bytes_max {
            bytes = self.bytes_max.min(2 * bytes);
        }
        bytes
    }

    fn resize(&mut self, raft: &mut crate::Machine, bytes: usize, budget: &mut Budget) {
        if bytes == self.bytes && self.is_announced {
            return;
        }
        if raft.resize_window(vec![0; bytes], self.bytes_max) {
            budget.used_bytes = budget.used_bytes + bytes - self.bytes;
            (self.bytes, self.is_announced) = (bytes, true);
        } else {
            // An entry is longer than was thought.
            self.longest = self.bytes;
        }
    }

    /// Precedes a frame, which may hold entries.
    pub(super) fn make_room(&mut self, replica: &mut Replica, len: usize, budget: &mut Budget) {
        let limit = QUEUED_BYTES_MIN.max(budget.bytes_max / 8);
        replica.env.queued_bytes_max = limit.saturating_sub(budget.queued_bytes).max(1);
        if let Some(raft) = raft_of(&mut replica.machine) {
            let added = if raft.is_leader() { 0 } else { len };
            let bytes = self.size_for(self.bytes, raft.log_bytes(), added);
            self.resize(raft, if added == 0 { self.bytes } else { bytes }, budget);
            self.longest = self.longest.max(added);
        }
    }

    /// Precedes a turn, which may propose commands.
    pub(super) fn fit(&mut self, replica: &mut Replica, budget: &mut Budget) {
        let (env, Some(raft)) = (&replica.env, raft_of(&mut replica.machine)) else {
            return;
        };
        let (used, delivered) = (raft.log_bytes(), raft.delivered());
        let (base, last) = (raft.base().index, raft.last().index);
        let is_cut_often = base != self.base.0 && env.since(self.base.1) < env.heartbeat;
        for (seen, index) in [(&mut self.base, base), (&mut self.last, last)] {
            if seen.0 != index {
                *seen = (index, env.now);
            }
        }
        if used == 0 {
            self.longest = 0;
        }
        let waiting = || (replica.proposals.waiting_bytes()).take_while(|_| raft.is_leader());
        let (first, all) = (waiting().next().unwrap_or(0), waiting().sum::<usize>());
        // The call may have ended before it was proposed, and a state that hangs delivers nothing.
        let is_repaid = |index| raft.commit() >= index || (last < index && first == 0);
        (budget.borrower).take_if(|(seat, index)| {
            *seat == self.seat && (is_repaid(*index) || !raft.is_leader())
        });
        let all = all.min(self.bytes_max / 4).max(first);
        // Without room for one more it is cut at once, and a new member never counts as caught up.
        let mut wanted = self.size_for(self.bytes, used, all + first);
        if is_cut_often && self.bytes < BUSY_BYTES_MAX.min(self.bytes_max / 2) {
            wanted = wanted.max(2 * self.bytes);
        }
        let is_short = !budget.has_room(wanted - self.bytes);
        let mut bytes = wanted;
        if is_short || (all == 0 && self.is_idle(env)) {
            // What is delivered leaves the window first.
            let needed = self.size_for(BYTES_MIN, used, first);
            replica.store.is_cramped |= needed > BYTES_MIN && delivered > base && delivered == last;
            bytes = needed.min(self.bytes);
            if needed > self.bytes && budget.has_room(needed - self.bytes) {
                bytes = needed;
            } else if needed > self.bytes && first > 0 && base == last && budget.borrower.is_none()
            {
                (bytes, budget.borrower) = (needed, Some((self.seat, last.next())));
            }
        }
        self.resize(raft, bytes, budget);
        self.longest = self.longest.max(all);
    }
}

type Holder = crate::admission::Machine<
    Box<crate::server::Machine>,
    Box<crate::server::Machine>,
    { crate::member::MEMBERS_MAX },
>;

/// A host runs only Raft.
pub(super) fn raft_of(machine: &mut Holder) -> Option<&mut crate::Machine> {
    (machine.raft_mut()? as &mut dyn Any).downcast_mut()
}
