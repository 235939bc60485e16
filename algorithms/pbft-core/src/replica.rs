//! The PBFT replica. It orders requests with the other members, and tells its driver what to
//! execute, store and send.
//!
//! This file has the state, and each submodule one concern: [`admit`] (filtering and verification),
//! [`queue`] (pending requests), [`order`] (the three phases), [`timer`] and [`view`] (view
//! changes), [`checkpoint`], [`transfer`] and [`pause`] (state transfer), [`repair`]
//! (retransmission), [`evidence`], [`durable`] and [`record`] (persistence), and [`poll`]
//! (sending).
//!
//! # Terms
//!
//! - A *view* is the period of one primary, like a term in Raft. It is *established* once its view
//!   change has completed.
//! - A *slot* is the state of one sequence number. The *window* is the `W` slots after the *stable*
//!   checkpoint, which is the latest one that a quorum has signed and this replica has stored.
//! - A *certificate* is a quorum of signatures for one statement.
//! - A slot is *decided* once its request is known to be committed.

mod admit;
mod checkpoint;
mod durable;
mod evidence;
mod handle;
mod order;
mod pause;
mod poll;
mod queue;
mod record;
mod repair;
mod slot;
mod timer;
mod transfer;
mod view;

pub use admit::{Admit, Verified};
pub use checkpoint::Committed;
pub use durable::{Ticket, Write};
pub use handle::Errand;
pub use record::{Recovery, Replay, RestoreError};

use core::fmt;

use clocks::Latest;

use self::checkpoint::{Certified, CheckpointVotes};
use self::durable::Storage;
use self::pause::Pause;
use self::poll::Unsent;
use self::queue::Queue;
use self::repair::Unanswered;
use self::slot::Slot;
use self::timer::ViewTimer;
use self::transfer::Transfer;
use self::view::Change;
use crate::keys::debug_without_keys;
use crate::members::{Set, Table};
use crate::service::BLOCK_BYTES;
use crate::wire::{ENVELOPE_BYTES, PART_BYTES, REQUEST_BYTES};
use crate::{
    Batching, Checkpoint, Config, ConfigError, Digest, Evidence, Instant, Keys, Sequence,
    Statement, View, Vote,
};

/// A PBFT replica in a group of at most 3`F` + 1, with a window of `W` slots, for `C` clients whose
/// commands have at most `B` bytes.
///
/// `F` is 1 to 4. `W` is even, from 2 to 64; there is a checkpoint after every `W / 2` slots. All
/// members need the same `W`, `C` and `B`. The replica owns its [`Keys`], which may be a reference.
///
/// | purpose | methods |
/// |---|---|
/// | construction | [`found`](Replica::found), [`Recovery`], [`vacant`](Replica::vacant) |
/// | inputs | [`handle_frame`](Replica::handle_frame), [`handle_timeout`](Replica::handle_timeout), [`handle_persisted`](Replica::handle_persisted) |
/// | outputs | [`poll_persist`](Replica::poll_persist), [`poll_committed`](Replica::poll_committed), [`poll_transmit`](Replica::poll_transmit), [`poll_timeout`](Replica::poll_timeout) |
/// | operations | [`suspect`](Replica::suspect), [`set_batching`](Replica::set_batching) |
/// | diagnostics | [`is_suspecting`](Replica::is_suspecting), [`lag`](Replica::lag), [`diverged`](Replica::diverged) |
///
/// After each call, poll until nothing is left. The `Node` of `pbft-driver` is such a loop.
///
/// A call takes O(n·W) steps, and O(C) for each request that it proposes or executes. It checks at
/// most 2f + 3 signatures and those of the requests in one batch, and makes at most W + 2.
#[doc(alias = "PBFT")]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Replica<K, const F: usize, const W: usize, const C: usize, const B: usize> {
    config: Config,
    keys: K,
    /// All members but this one.
    peers: Set,
    batching: Batching,
    /// The latest reading of the clock.
    time: Latest,

    view: View,
    /// False from entering a view until its new-view message is complete.
    is_established: bool,
    /// Each member's view change for this view. Only the entries of the members in `basis` are
    /// valid. Once the view is established, they form its new-view message.
    changes: Table<Change<W>, F>,
    /// The members whose view change has been received.
    basis: Set,
    /// The latest view that each member is known to have entered.
    views: Table<View, F>,
    timer: ViewTimer,

    /// The window, as a ring: each of the `W` sequence numbers after the stable checkpoint has the
    /// index `sequence % W`.
    slots: [Slot<F, B>; W],
    /// The client requests that wait to be executed.
    queue: Queue<C, B>,
    /// All slots up to here are committed.
    decided: Sequence,
    /// The last executed slot. It is below the stable checkpoint only while a damaged snapshot is
    /// being replaced.
    executed: Sequence,
    /// How many requests of the slot after `executed` have been handed out.
    executed_in_batch: u16,
    /// The digests that the members in `reporters` have reported as decided for the slot after
    /// `decided`. A replica that has missed the votes catches up from these.
    reports: Table<Digest, F>,
    reporters: Set,

    /// The stable checkpoint, whose snapshot is stored.
    stable: Certified<F>,
    /// A later checkpoint, whose snapshot is still to be saved or fetched.
    certified: Option<Certified<F>>,
    /// The votes for the next checkpoint.
    ballot: CheckpointVotes<F>,
    /// The progress of fetching a snapshot.
    transfer: Transfer,
    /// As the primary: the wait for members that are fetching a snapshot.
    pause: Pause,

    /// The next retransmit tick, at which peers are asked for missing messages.
    tick: Option<Instant>,
    /// The members that have caught up: their latest status matched this replica's.
    in_sync: Set,
    unanswered: Unanswered,
    /// The members whose messages came too early. They are asked to resend once this replica has
    /// advanced.
    deferred: Set,
    /// Proofs of equivocation, at most one against each member.
    evidence: [Option<Evidence>; F],
    /// The recipients of the messages that are still to be sent.
    unsent: Unsent<F>,
    /// Tracks which parts of this state are not durable yet.
    storage: Storage,
}

impl<K: fmt::Debug, const F: usize, const W: usize, const C: usize, const B: usize> fmt::Debug
    for Replica<K, F, W, C, B>
{
    debug_without_keys! {
        Replica:
        config, peers, batching, time, view, is_established, changes, basis, views, timer,
        slots, queue, decided, executed, executed_in_batch, reports, reporters, stable, certified,
        ballot, transfer, pause, tick, in_sync, unanswered, deferred, evidence, unsent, storage,
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The maximum frame size, except for snapshot chunks, which the driver may make longer.
    pub const FRAME_BYTES: usize = {
        // The fields of a pre-prepare: view and sequence number (12), optional request (1 for the
        // flag), signature (64), and optional certificate with its flag and view (5).
        let pre_prepare = ENVELOPE_BYTES + 12 + 1 + REQUEST_BYTES + B + 64 + 5 + Self::QUORUM_BYTES;
        let view_change = ENVELOPE_BYTES + Self::CHANGE_BYTES;
        // A frame of this size must also hold one block of a snapshot.
        assert!(pre_prepare >= PART_BYTES + BLOCK_BYTES);
        if pre_prepare > view_change {
            pre_prepare
        } else {
            view_change
        }
    };

    /// The maximum record size.
    pub const RECORD_BYTES: usize = {
        // The fields of `write_head`: the flag of a full record (1), the group (14), the member and
        // the capacities (6), the view with its flag (5), the optional checkpoint (1 + 48) with its
        // certificate, and the count of view changes (1).
        let head = 1 + 14 + 6 + 5 + 1 + 48 + Self::QUORUM_BYTES + 1;
        // The fields of `write_slots`: the sequence number (8), the stance and a flag (2), the
        // optional request (1), and the optional certificate with its view (5).
        let slot = 8 + 2 + 1 + REQUEST_BYTES + B + 5 + Self::QUORUM_BYTES;
        head + (2 * F + 1) * Self::CHANGE_BYTES + W * slot
    };

    /// The size of an encoded quorum: a count, and 2F + 1 votes.
    const QUORUM_BYTES: usize = 1 + 65 * (2 * F + 1);
    /// The size of an encoded view change: view and checkpoint, W claims with their count, and a
    /// vote.
    const CHANGE_BYTES: usize = 12 + 1 + 4 * W + 65;

    /// Bootstraps a member that has never run. The seed must differ at each start.
    ///
    /// A member that has lost its disk may contradict its earlier votes, so it counts as one of the
    /// f faulty members.
    ///
    /// # Errors
    ///
    /// See [`ConfigError`].
    #[doc(alias = "bootstrap")]
    pub fn found(config: Config, keys: K, seed: u64, now: Instant) -> Result<Self, ConfigError> {
        config.check(F)?;
        let mut replica = Self::vacant(config, keys, seed);
        replica.begin(now);
        Ok(replica)
    }

    /// An uninitialised replica, for firmware with little stack. Put it where it will stay, and
    /// make no other call until its [`replay`](Replica::replay) has finished. The seed must differ
    /// at each start.
    #[doc(alias = "uninit")]
    #[inline(always)]
    pub fn vacant(config: Config, keys: K, seed: u64) -> Self {
        const {
            assert!(F >= 1 && F <= 4, "F is 1 to 4");
            assert!(
                W >= 2 && W <= 64 && W.is_multiple_of(2),
                "W is even, from 2 to 64"
            );
            assert!(C >= 1 && C <= 1 << 15, "C is 1 to 32,768");
            assert!(B <= 60_000, "a command has at most 60,000 bytes");
        }
        Replica {
            config,
            keys,
            peers: config.group.all().without(Set::one(config.me)),
            batching: Batching::Off,
            time: Latest::default(),
            view: 0,
            is_established: true,
            changes: Table::new(Change::NONE),
            basis: Set::EMPTY,
            views: Table::new(0),
            timer: ViewTimer::NEW,
            slots: [Slot::EMPTY; W],
            queue: Queue::EMPTY,
            decided: 0,
            executed: 0,
            executed_in_batch: 0,
            reports: Table::new(Digest::NULL),
            reporters: Set::EMPTY,
            stable: Certified::INITIAL,
            certified: None,
            ballot: CheckpointVotes::EMPTY,
            transfer: Transfer::NONE,
            pause: Pause::NONE,
            tick: None,
            in_sync: Set::EMPTY,
            unanswered: Unanswered::NONE,
            deferred: Set::EMPTY,
            evidence: [None; F],
            unsent: Unsent::NOTHING,
            storage: Storage::new(seed),
        }
    }

    /// Starts the replica: schedules a record of its whole state, and asks the others for their
    /// status.
    fn begin(&mut self, now: Instant) {
        self.time = Latest::new(now);
        self.storage.mark_all_changed();
        self.request_status(self.peers);
        self.mark_status_changed();
    }

    /// The replica's configuration.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Sets whether the replica accepts and proposes batches. The setting is not stored: make this
    /// call after each start. [`Batching`] says how to change it in a running group.
    pub const fn set_batching(&mut self, batching: Batching) {
        self.batching = batching;
    }

    /// The replica's keys.
    pub const fn keys(&self) -> &K {
        &self.keys
    }

    /// The current view, or the one that the replica is changing to.
    pub const fn view(&self) -> View {
        self.view
    }

    /// Whether the view change to the current view has completed.
    pub const fn is_established(&self) -> bool {
        self.is_established
    }

    /// Whether this replica is the primary of an established view.
    pub fn is_primary(&self) -> bool {
        self.is_established && self.primary() == self.config.me
    }

    /// The last slot that was executed, or that a loaded snapshot covers.
    pub const fn executed(&self) -> Sequence {
        self.executed
    }

    /// The checkpoint at which the window begins; `None` before the first one.
    pub fn stable(&self) -> Option<Checkpoint> {
        self.stable.unless_initial().map(|stable| stable.checkpoint)
    }

    const fn now(&self) -> Instant {
        self.time.now()
    }

    fn primary(&self) -> u8 {
        self.config.group.primary(self.view)
    }

    /// The low watermark, h in the paper: the stable checkpoint's sequence number.
    fn low(&self) -> Sequence {
        self.stable.checkpoint.sequence
    }

    /// The sequence numbers between the watermarks, which are those that have a slot.
    fn window(&self) -> core::ops::Range<Sequence> {
        self.low() + 1..self.low() + 1 + W as u64
    }

    /// The bit of a slot in a `u64` bit set of slots.
    const fn bit(sequence: Sequence) -> u64 {
        1 << (sequence % W as u64)
    }

    /// The sequence number that an index of the ring currently holds.
    fn sequence_at(&self, index: u32) -> Sequence {
        let first = self.low() + 1;
        let width = W as u64;
        first + (u64::from(index) + width - first % width) % width
    }

    /// The index of a sequence number in the ring, or `None` outside the window.
    fn index_of(&self, sequence: Sequence) -> Option<usize> {
        let index = usize::try_from(sequence % W as u64).ok();
        // One comparison checks both watermarks: a number below the window wraps to a large one.
        index.filter(|_| sequence.wrapping_sub(self.low() + 1) < W as u64)
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn slot(&self, sequence: Sequence) -> Option<&Slot<F, B>> {
        self.slots.get(self.index_of(sequence)?)
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn slot_mut(&mut self, sequence: Sequence) -> Option<&mut Slot<F, B>> {
        let index = self.index_of(sequence)?;
        self.slots.get_mut(index)
    }

    fn sign(&self, statement: &Statement) -> Vote {
        Vote {
            signer: self.config.me,
            signature: statement.sign(self.config.group, &self.keys),
        }
    }
}

/// The keys are secret and are left out.
#[cfg(feature = "defmt")]
impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize> defmt::Format
    for Replica<K, F, W, C, B>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Replica {{ me: {}, view: {}, is_established: {}, executed: {}, .. }}",
            self.config.me,
            self.view(),
            self.is_established(),
            self.executed()
        );
    }
}
