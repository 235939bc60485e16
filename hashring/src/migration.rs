//! Online migration (resharding): moving key ranges while clients keep reading and writing.
//!
//! After a node joins, the [plan](crate::plan) lists the ranges that move to it. Copying can take
//! hours, and clients keep writing meanwhile. A write that reaches only the old owner after its
//! range was copied is lost when the new owner takes over.
//!
//! The usual fix is to write to both owners, and to read from the new one with a fallback to the
//! old. That fails in a way that tests rarely catch, because routers do not all switch at once. A
//! router that is behind writes only to the old owner, and another then reads a stale value from
//! the new one. Or a key was deleted on the new owner, and the fallback resurrects it from the old
//! one.
//!
//! Here the plan is executed in order of key [position](Key::position) (the high half of the key's
//! hash), a few small chunks at a time. So two positions, the [`Progress`], describe where every
//! key is. Keys below `moved` have moved, and keys from `opened` on have not started. For the few
//! in between, both owners are consulted and the newest version wins. A router needs only these two
//! numbers and the two placements. A *router* is any client or proxy that sends requests to a key's
//! owners, and the API calls a chunk a *piece*.
//!
//! # The guarantee
//!
//! *A read that begins after a write was acknowledged returns that write or a newer one.* This
//! holds for all failures and interleavings, if you follow these rules:
//!
//! 1. **Version every write.** A node keeps the newest version, whether it comes from a client or
//!    from the copier. A deletion is a version too (a tombstone).
//! 2. **Use both owners.** A write is acknowledged once all nodes of its [`Route`] have it, and a
//!    read consults all of them.
//! 3. **Announce before copying.** After [`poll_piece`](Migration::poll_piece), persist the
//!    [`progress`](Migration::progress) and send it to all routers. Copy only once they all follow
//!    it and their earlier requests have completed.
//! 4. **Drop last.** Old owners keep their data until the migration is done, all routers know that,
//!    and no earlier request is in flight. Each node then drops the keys that it does not own.
//!    [`Plan::drops`] lists them, unless a migration was stopped midway. Only then may tombstones
//!    be discarded.
//!
//! If a single router serves all clients, its reads can skip the new owner, because the old one has
//! every acknowledged write until the chunk has moved.
//!
//! # Several copies
//!
//! A plan with [`copies`](Plan::copies) uses the same calls and has the same guarantee. Each chunk
//! then moves one replica from one node to another, and consecutive chunks can cover the same
//! positions.
//!
//! A write needs acknowledgements from `w` nodes, and a read consults `r` nodes, with `w + r > K`
//! for `K` copies. Both numbers must be the same for all keys at all times, even if the cluster has
//! fewer than `K` nodes. Rules 1 and 3 are unchanged, and the others become:
//!
//! - **Use both owners.** [`holders`](Migration::holders) returns one set of nodes, or two while
//!   the key moves. A write needs `w` nodes of *each* set, and a read consults `r` nodes of *each*
//!   set.
//! - **Copy from the node that leaves.** The node `to` replaces the node `from`, so copy from
//!   `from`. If it is dead, or if it stays because the key had fewer than `K` copies, read from `r`
//!   of the live [`sources`](Plan::sources) and copy the newest version of each key.
//! - **Drop last.** A tombstone may be discarded only once every holder of the key has it.
//!
//! While enough nodes of each set are up, no key has to wait for the others.
//!
//! # Failures
//!
//! - If a copy fails, call [`handle_failed`](Migration::handle_failed). The chunk is retried after
//!   a pause.
//! - If this machine restarts, call [`restore`](Migration::restore) with the saved progress. Chunks
//!   that were in flight are copied again.
//! - If one of two owners is down, the keys of those few chunks wait until it returns or you stop
//!   the migration.
//! - If the ring changes again, or a node is gone for good, call [`stop`](Migration::stop). It
//!   returns the intermediate state as a placement, from which a new migration can start. Nothing
//!   that has moved is lost or has to be moved back first.
//!
//! # Bounds
//!
//! The state is the two placements, `W` chunks and a few numbers. A call takes a few steps per
//! chunk, and one that starts a chunk also advances the plan to its next move. At most `W`
//! consecutive chunks have two owners at a time, so a chunk that cannot be copied soon blocks the
//! rest. In any period, the chunks that are started hold at most the rate times that period, plus
//! `W` chunks.
//!
//! # Limits
//!
//! It does not copy any data itself. If each owner is a replicated group with its own log, use one
//! copy here.

mod midway;
mod route;

use core::num::{NonZeroU32, NonZeroU64};
use core::time::Duration;

use clocks::{Instant, Latest, Reading};

use crate::plan::{Holders, Move, Plan, Positions};
use crate::{Key, Ranged};

pub use midway::Midway;
pub use route::{Progress, Route};

/// The rate limit, retry delay and chunk size of a migration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Pace {
    /// The amount to copy per second, in the unit in which you report sizes, such as bytes or keys.
    pub rate: NonZeroU64,
    /// The delay before a failed chunk is retried.
    pub retry_after: Duration,
    /// The maximum number of positions in a chunk. With `n` keys, a chunk has about
    /// `n * positions_max / 2^32`.
    pub positions_max: NonZeroU32,
}

/// Executes a plan, with at most `W` chunks whose keys have two owners. The API calls a chunk a
/// *piece*.
///
/// - Inputs: [`handle_moved`](Self::handle_moved), [`handle_failed`](Self::handle_failed),
///   [`handle_abandoned`](Self::handle_abandoned).
/// - Outputs: [`poll_piece`](Self::poll_piece), and [`poll_timeout`](Self::poll_timeout) for when
///   to call it.
/// - Commands: [`set_pace`](Self::set_pace), [`stop`](Self::stop). To pause, stop polling.
/// - Queries: [`route`](Self::route), or [`holders`](Self::holders) for several copies, and
///   [`progress`](Self::progress).
///
/// Each `now` is the time since an origin that you choose. A time that goes back is treated as the
/// latest one seen. The exception is two increasing times in a row that are both more than 10 s
/// back. They mean that the clock was corrected, as after a reading far in the future, and every
/// deadline moves back with it.
///
/// ```
/// use core::{num::{NonZeroU32, NonZeroU64}, time::Duration};
/// use hashring::{Key, migration::{Migration, Pace, Route}, plan::Plan};
/// # use hashring::{Placement, Ranged, basis};
/// # struct Halves(u8, u8);
/// # impl Placement for Halves {
/// #     type Node = u8;
/// #     type Basis = basis::Members;
/// #     fn owner(&self, key: Key) -> u8 { if key.position() < 1 << 31 { self.0 } else { self.1 } }
/// #     fn nodes(&self) -> impl Iterator<Item = u8> { [self.0, self.1].into_iter() }
/// # }
/// # impl Ranged for Halves {
/// #     fn piece_end(&self, position: u32) -> u32 { position | (u32::MAX >> 1) }
/// # }
/// # let (old, new) = (Halves(1, 2), Halves(1, 3));
/// # let copy = |_| Some(50_000_000);
///
/// let pace = Pace {
///     rate: NonZeroU64::new(100_000_000).unwrap(), // bytes a second
///     retry_after: Duration::from_secs(30),
///     positions_max: NonZeroU32::new(1 << 30).unwrap(),
/// };
/// let mut migration = Migration::<_, _, 4>::new(Plan::new(&old, &new), pace);
/// let mut now = Duration::ZERO;
/// while let Some(wake) = migration.poll_timeout() {
///     now = now.max(wake); // Here a program sleeps.
///     while let Some(piece) = migration.poll_piece(now) {
///         // Save `migration.progress()`, tell the other routers, and wait for them. Then:
///         match copy(piece) {
///             Some(bytes) => migration.handle_moved(now, piece, bytes),
///             None => migration.handle_failed(now, piece),
///         }
///     }
/// }
/// assert!(migration.progress().is_done());
/// assert_eq!(migration.route(Key::at(u32::MAX)), Route::One(3));
/// assert_eq!(now, Duration::from_millis(500)); // The rate limit delayed the second chunk.
/// ```
#[doc(alias = "resharding")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Migration<Old: Ranged, New, const W: usize, const K: usize = 1> {
    plan: Plan<Old, New, K>,
    pace: Pace,
    /// The chunks whose keys have two owners, in no particular order.
    chunks: [Option<Chunk<Old::Node>>; W],
    /// The rest of the move that is being split into chunks, or `None` if no move is left.
    next: Option<Move<Old::Node>>,
    /// With several copies, a range of positions can have several moves. This is the next one for
    /// the range of the latest chunk, with its index among them.
    next_replica: Option<(Move<Old::Node>, usize)>,
    /// [`Progress::opened`] from before a restart. Keys below it keep two owners until they have
    /// moved.
    opened_before: u64,
    /// The latest time seen.
    now: Duration,
    /// The same time in microseconds, to detect corrections of the clock.
    clock: Latest,
    /// The time at which the rate limit allows the next chunk.
    next_chunk_at: Duration,
}

/// A chunk whose keys have two owners.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Chunk<I> {
    /// The chunk's positions, and its old and new owner.
    moving: Move<I>,
    /// The start of the latest attempt to copy the chunk.
    started_at: Duration,
    state: State,
}

/// How far the copying of a chunk has got.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum State {
    Copying,
    Failed {
        retry_at: Duration,
    },
    /// The chunk keeps its slot until all earlier chunks have moved too.
    Moved,
}

impl<I> Chunk<I> {
    /// When the chunk may be retried, or `None` unless its last attempt failed.
    fn retry_at(&self) -> Option<Duration> {
        match self.state {
            State::Failed { retry_at } => Some(retry_at),
            State::Copying | State::Moved => None,
        }
    }
}

impl<Old: Ranged, New: Ranged<Node = Old::Node>, const W: usize> Migration<Old, New, W> {
    /// The current owner or owners of `key`.
    pub fn route(&self, key: Key) -> Route<Old::Node> {
        self.progress().route(&self.plan, key)
    }
}

impl<Old, New, const W: usize, const K: usize> Migration<Old, New, W, K>
where
    Old: Ranged,
    New: Ranged<Node = Old::Node>,
{
    /// Starts executing `plan`.
    #[must_use]
    pub fn new(plan: Plan<Old, New, K>, pace: Pace) -> Self {
        Self::restore(plan, pace, Progress::default())
    }

    /// Resumes `plan` after a restart, from the last saved progress.
    #[must_use]
    pub fn restore(plan: Plan<Old, New, K>, pace: Pace, progress: Progress) -> Self {
        const { assert!(W > 0, "a migration must allow at least one chunk in flight") };
        let position = u32::try_from(progress.moved).ok();
        Self {
            next: position.and_then(|position| plan.move_from(position)),
            next_replica: None,
            plan,
            pace,
            chunks: [None; W],
            opened_before: progress.opened.min(Progress::END),
            now: Duration::ZERO,
            clock: Latest::default(),
            next_chunk_at: Duration::ZERO,
        }
    }

    /// The next chunk to copy, if there is one and it is due. From now on its keys have two owners:
    /// follow the [rules](self#the-guarantee), then copy, then report.
    #[doc(alias = "poll_chunk")]
    pub fn poll_piece(&mut self, now: Duration) -> Option<Move<Old::Node>> {
        self.advance(now);
        if self.next_chunk_at > self.now {
            return None;
        }

        // Retries come before new chunks, because a failed chunk holds up the progress.
        let now = self.now;
        let mut open_chunks = self.chunks.iter_mut().flatten();
        if let Some(chunk) = open_chunks.find(|chunk| chunk.retry_at().is_some_and(|at| at <= now))
        {
            chunk.state = State::Copying;
            chunk.started_at = now;
            return Some(chunk.moving);
        }

        // All replicas of one range of positions are started before the next range.
        let slot = self.chunks.iter_mut().find(|chunk| chunk.is_none())?;
        let (moving, replica) = match self.next_replica {
            Some(next_replica) => next_replica,
            None => {
                let (moving, rest) = split_chunk(self.next?, self.pace.positions_max);
                self.next = rest.or_else(|| {
                    let position = moving.positions.last.checked_add(1)?;
                    self.plan.move_from(position)
                });
                (moving, 0)
            }
        };

        // Note whether another replica of the same positions has to move next.
        let index = replica + 1;
        let next_replica = (index < K).then(|| self.plan.move_at(moving.positions, index));
        self.next_replica = next_replica.flatten().map(|moving| (moving, index));
        *slot = Some(Chunk {
            moving,
            started_at: now,
            state: State::Copying,
        });
        Some(moving)
    }

    /// When [`poll_piece`](Self::poll_piece) will next return a chunk. It is `None` if the
    /// migration is done, or is waiting for a report on a chunk in flight.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let has_room = self.chunks.iter().any(Option::is_none);
        // A new chunk waits only for the rate limit. Otherwise the earliest retry is next.
        let at = if has_room && (self.next_replica.is_some() || self.next.is_some()) {
            Duration::ZERO
        } else {
            let waiting = self.chunks.iter().flatten();
            waiting.filter_map(Chunk::retry_at).min()?
        };
        let at = at.max(self.next_chunk_at);

        // The deadline may come from a wrong clock reading, which only another reading can reveal.
        let recheck = self.clock.poll_timeout();
        Some(recheck.map_or(at, |soon| at.min(Duration::from_micros(soon.as_micros()))))
    }

    /// Reports that the new owner has the whole chunk, whose size was `size`. Reports for chunks
    /// that are not in flight are ignored.
    pub fn handle_moved(&mut self, now: Duration, chunk: Move<Old::Node>, size: u64) {
        self.advance(now);
        let copy_time = copy_time(size, self.pace.rate);
        let Some(chunk) = self.chunk_in_flight(chunk) else {
            return;
        };
        chunk.state = State::Moved;

        // The size is known only now, so the chunk counts against the rate limit in retrospect:
        // from its start, or from the end of the time that earlier reports have used up.
        let started_at = chunk.started_at;
        self.next_chunk_at = self.next_chunk_at.max(started_at).saturating_add(copy_time);

        // Free the slots of moved chunks, except those that still wait for an earlier chunk.
        let moved = self.progress().moved;
        for slot in &mut self.chunks {
            *slot = slot.filter(|chunk| {
                chunk.state != State::Moved || first_position(chunk.moving) > moved
            });
        }
    }

    /// Reports that the chunk was not completely copied. It is retried after a pause, and its keys
    /// keep two owners meanwhile.
    pub fn handle_failed(&mut self, now: Duration, chunk: Move<Old::Node>) {
        self.advance(now);
        let retry_at = self.now.saturating_add(self.pace.retry_after);
        if let Some(chunk) = self.chunk_in_flight(chunk) {
            chunk.state = State::Failed { retry_at };
        }
    }

    /// Reports that the chunks in flight will get no report, for example because their futures were
    /// cancelled. Each is retried as soon as the rate allows, and a late copy is harmless.
    pub fn handle_abandoned(&mut self) {
        for chunk in self.chunks.iter_mut().flatten() {
            if chunk.state == State::Copying {
                let retry_at = Duration::ZERO;
                chunk.state = State::Failed { retry_at };
            }
        }
    }

    /// Changes the pace, starting with the next chunk.
    pub fn set_pace(&mut self, pace: Pace) {
        self.pace = pace;
    }

    /// Stops the migration, and returns its current state as a placement from which to plan the
    /// next one.
    ///
    /// Chunks in flight revert to their old owners, which have every acknowledged write. Cancel
    /// their copying, although a late copy is harmless.
    #[must_use]
    pub fn stop(self) -> Midway<Old, New> {
        let Progress { moved, .. } = self.progress();
        let Plan { old, new } = self.plan;
        Midway { old, new, moved }
    }

    /// The current replicas of `key`: one set of nodes, or two while it moves.
    pub fn holders(&self, key: Key) -> Route<Holders<Old::Node, K>> {
        self.progress().holders(&self.plan, key)
    }

    /// The current progress. It changes when a chunk is handed out and when one has moved.
    #[must_use]
    pub fn progress(&self) -> Progress {
        let next = self.next.map_or(Progress::END, first_position);
        // `moved` is the lowest position with a replica that is not started or not yet copied.
        let mut moved = self
            .next_replica
            .map_or(next, |(moving, _)| first_position(moving));
        for chunk in self.chunks.iter().flatten() {
            if chunk.state != State::Moved {
                moved = moved.min(first_position(chunk.moving));
            }
        }
        Progress {
            moved,
            opened: next.max(self.opened_before),
        }
    }

    /// Records a clock reading. If the clock was corrected, all stored times move back with it.
    fn advance(&mut self, now: Duration) {
        let reading = Instant::ZERO.saturating_add(now.into());
        if let Reading::Corrected { by } = self.clock.observe(reading) {
            move_back(&mut self.now, by);
            move_back(&mut self.next_chunk_at, by);
            for chunk in self.chunks.iter_mut().flatten() {
                move_back(&mut chunk.started_at, by);
                if let State::Failed { retry_at } = &mut chunk.state {
                    move_back(retry_at, by);
                }
            }
        }
        self.now = self.now.max(now);
    }

    /// The chunk in flight that a report refers to.
    fn chunk_in_flight(&mut self, moving: Move<Old::Node>) -> Option<&mut Chunk<Old::Node>> {
        let mut chunks = self.chunks.iter_mut().flatten();
        chunks.find(|chunk| chunk.moving == moving && chunk.state != State::Moved)
    }
}

fn first_position<I>(moving: Move<I>) -> u64 {
    u64::from(moving.positions.first)
}

/// Splits a move into its first chunk and the rest.
fn split_chunk<I: Copy>(moving: Move<I>, positions_max: NonZeroU32) -> (Move<I>, Option<Move<I>>) {
    let Positions { first, last } = moving.positions;
    let end = first.saturating_add(positions_max.get() - 1).min(last);
    let chunk = Positions { first, last: end };
    let rest = (end < last).then(|| Positions {
        first: end.saturating_add(1),
        last,
    });
    let with_positions = |positions| Move {
        positions,
        ..moving
    };
    (with_positions(chunk), rest.map(with_positions))
}

/// Moves `time` back by `by`. It subtracts in microseconds, because the subtraction of
/// `core::time::Duration` would link in a panic.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn move_back(time: &mut Duration, by: clocks::Duration) {
    *time = clocks::Duration::from(*time).saturating_sub(by).into();
}

/// How long it takes to copy `size` at `rate`, rounded up to microseconds.
fn copy_time(size: u64, rate: NonZeroU64) -> Duration {
    // Whole seconds and the rest are computed separately, so that the product rarely overflows.
    let rest = size % rate;
    let micros = match rest.checked_mul(1_000_000) {
        Some(product) => product.div_ceil(rate.get()),
        // The rate is so high that dividing it by a million first is precise enough.
        None => rest.div_ceil((rate.get() / 1_000_000).max(1)),
    };
    Duration::from_secs(size / rate).saturating_add(Duration::from_micros(micros))
}
