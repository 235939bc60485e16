//! `--max-memory`: the leader refuses writes that store new data once the map has reached a size.
//!
//! The quota is no part of the replicated state. Replicas apply whatever is in the log, so nodes
//! with different quotas stay equal. Writes in flight count as if they replaced nothing, and so the
//! map exceeds the quota by about one write, however many clients there are.
//!
//! New consumers and longer names of keys may take an eighth more, so that fresh workers can drain
//! a full queue. Pending entries are never refused.
//!
//! A batch of slots that another shard sends reserves the memory of its keys before it is copied.

use core::cell::{Cell, RefCell};
use core::num::NonZeroUsize;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use raft_core::LogIndex;

use super::replica::{Outlook, Replica};
use crate::base::budget::STEPS_MAX;
use crate::base::memory;
use crate::state::store::{Cost, Shard};

/// Redis's own text, by which client libraries recognise the error.
pub(super) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// A reservation ends if its source is silent for this long before its last piece.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The limit on the map, and what this leader's writes in flight will add to it.
#[derive(Debug, Default)]
pub(crate) struct Quota {
    max: Cell<Option<NonZeroUsize>>,
    /// The limit for arriving slots if the quota is higher, or off.
    ceiling: Cell<Option<usize>>,
    in_flight: RefCell<InFlight>,
    /// The memory reserved for arriving slots, by source shard.
    reservations: RefCell<BTreeMap<u16, Reservation>>,
    refusals: Cell<u64>,
}

#[derive(Debug)]
struct Reservation {
    /// The number of the move.
    number: u64,
    bytes: usize,
    renewed_at: Instant,
}

/// The growth of the map that this leader's unapplied writes may cause.
#[derive(Debug, Default)]
struct InFlight {
    /// The term in which the writes were proposed.
    term: u64,
    /// Each write's index, and its shares of `bytes` and `copy_margin`.
    writes: VecDeque<(LogIndex, usize, usize)>,
    /// The bytes that the writes add, according to their costs.
    bytes: usize,
    /// By how much more any key may grow, because values are renamed or copied to it.
    copy_margin: usize,
}

impl InFlight {
    /// Forgets the writes that are applied, or were lost with the leadership.
    fn settle(&mut self, engine: &dyn Replica) {
        let term = engine.term_number();
        let applied = engine.applied();
        let is_stale = core::mem::replace(&mut self.term, term) != term;
        while let Some((_, bytes, copy_margin)) = self
            .writes
            .pop_front_if(|(index, ..)| is_stale || *index <= applied)
        {
            self.bytes -= bytes;
            self.copy_margin -= copy_margin;
        }
    }

    /// By how much the copies that a write makes may exceed its cost, which was computed on the
    /// applied map.
    fn copy_margin_of(&self, cost: &Cost) -> usize {
        cost.copies
            .saturating_mul(self.bytes + self.copy_margin)
            .min(STEPS_MAX)
    }
}

/// The quota's decision on a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    Refuse,
    /// Its size is known only once the writes in flight are applied.
    Wait,
}

impl Quota {
    /// Sets the limit in bytes as the operator gave it, where 0 means none. The default is half of
    /// what the system allows the process.
    pub(crate) fn configure(&self, max: Option<usize>) {
        let allowed = memory::allowed();
        let max = max.or(allowed.map(|bytes| bytes / 2));
        self.ceiling.set(allowed.map(|bytes| bytes / 4 * 3));
        self.max.set(max.and_then(NonZeroUsize::new));
        if let Some(max) = self.max.get() {
            tracing::info!("the map may take {max} bytes (--max-memory)");
        }
    }

    /// The limit in bytes as Redis shows it, where 0 means none.
    pub(crate) fn max(&self) -> usize {
        self.max.get().map_or(0, NonZeroUsize::get)
    }

    /// The number of writes that were refused.
    pub(crate) fn refusals(&self) -> u64 {
        self.refusals.get()
    }

    /// Decides whether a write fits the quota, and counts a refusal.
    pub(super) fn judge(&self, cost: &Cost, engine: &dyn Replica) -> Verdict {
        let Some(max) = self.max.get().filter(|_| engine.leads()) else {
            return Verdict::Pass;
        };

        let in_flight = &mut *self.in_flight.borrow_mut();
        in_flight.settle(engine);
        let store = engine.store();
        let max = max.get();
        let reserved = store.shard().map_or(0, |shard| self.reserved(shard));
        let used = store.used_memory() + in_flight.bytes + reserved;

        // A write that stores nothing is never refused, so that clients can free memory.
        if (cost.growth > 0 && used >= max)
            || (cost.bookkeeping > 0 && used >= max.saturating_add(max / 8))
        {
            self.refusals.update(|count| count + 1);
            return Verdict::Refuse;
        }

        // A copy may be larger than its cost says, if writes in flight grow its source.
        if cost.copies > 0 && used + in_flight.copy_margin + in_flight.copy_margin_of(cost) >= max {
            Verdict::Wait
        } else {
            Verdict::Pass
        }
    }

    /// Drops the reservations that have ended, and returns the bytes that the others have not used
    /// yet.
    fn reserved(&self, shard: &Shard) -> usize {
        let reservations = &mut *self.reservations.borrow_mut();
        reservations.retain(|source, reservation| {
            // Once all pieces have arrived, the reservation holds until the move is decided.
            let is_complete = || shard.undecided().any(|arrival| arrival.source == *source);
            !shard.has_closed(*source, reservation.number)
                && (reservation.renewed_at.elapsed() < RESERVATION_TIMEOUT || is_complete())
        });

        let unused = |(source, reservation): (&u16, &Reservation)| {
            let staged = shard.staged().find(|(id, _)| id == source);
            reservation
                .bytes
                .saturating_sub(staged.map_or(0, |(_, bytes)| bytes))
        };
        reservations.iter().map(unused).sum()
    }

    /// Reserves `bytes` for move `number` from the shard `source`, or renews that reservation.
    ///
    /// # Errors
    /// `OOM` if the map has no room for it, and `TRYAGAIN` if other moves have reserved that room.
    pub(crate) fn reserve_move(
        &self,
        (source, number): (u16, u64),
        bytes: usize,
        engine: &dyn Replica,
    ) -> Result<(), String> {
        let limits = self.max.get().map(NonZeroUsize::get).into_iter();
        let (Some(shard), Some(max)) = (
            engine.store().shard(),
            limits.chain(self.ceiling.get()).min(),
        ) else {
            return Ok(());
        };

        // Called only to drop the reservations that have ended.
        self.reserved(shard);
        let earlier = self.reservations.borrow_mut().remove(&source);
        let mut reservation = Reservation {
            number,
            bytes,
            renewed_at: Instant::now(),
        };
        match earlier {
            // The request is from an older move, whose late piece the log will refuse.
            Some(later) if later.number > number => reservation = later,
            Some(same) if same.number == number && same.bytes >= bytes => {
                reservation.bytes = same.bytes
            }
            _ => {
                let in_flight = &mut *self.in_flight.borrow_mut();
                in_flight.settle(engine);
                // Staged pieces are part of the map's memory already. Count those of other sources
                // as arriving, and those of this source not at all, since `bytes` includes them.
                let mut used = engine.store().used_memory();
                let mut arriving = self.reserved(shard);
                for (id, staged) in shard.staged() {
                    used = used.saturating_sub(staged);
                    arriving += if id == source { 0 } else { staged };
                }

                let id = shard.id();
                let room = max.saturating_sub(used + in_flight.bytes);
                if bytes > room {
                    return Err(format!(
                        "OOM shard {id} has room for {room} more bytes of its {max}, and the keys need {bytes}: give it more memory (--max-memory), or choose another shard"
                    ));
                }
                if bytes > room.saturating_sub(arriving) {
                    return Err(format!(
                        "TRYAGAIN shard {id} has reserved its memory for other moves"
                    ));
                }
            }
        }

        self.reservations.borrow_mut().insert(source, reservation);
        Ok(())
    }

    /// Accounts for a write that has just been appended to the log.
    pub(super) fn reserve(&self, cost: &Cost, engine: &mut dyn Replica) {
        let bytes = cost.growth + cost.bookkeeping;
        if (bytes == 0 && cost.moved == 0) || self.max.get().is_none() {
            return;
        }

        let index = match engine.outlook() {
            Outlook::Clear(horizon) => horizon.end,
            // A new leader does not know the index yet, but it is after all applied entries.
            Outlook::Soon => engine.applied().next(),
            Outlook::NotLeader => return,
        };

        let in_flight = &mut *self.in_flight.borrow_mut();
        let copy_margin = in_flight.copy_margin_of(cost) + cost.moved.min(STEPS_MAX);
        in_flight.writes.push_back((index, bytes, copy_margin));
        in_flight.copy_margin += copy_margin;
        in_flight.bytes += bytes;
    }
}
