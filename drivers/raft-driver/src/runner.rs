//! An async Raft node for firmware: a [`Runner`] in one task, and a [`Handle`] in any others.
//!
//! Implement [`StateMachine`], and give [`new`] a [`Storage`], a [`Link`], a [`Timer`] and static
//! [`Resources`]. The runner bootstraps or joins the group, encrypts its messages, stores the log
//! and snapshots, and sleeps until a message, a call or a timeout arrives. It needs no allocator,
//! and works with any executor. A *board* is a microcontroller that runs one node.
//!
//! ```
//! use raft_driver::links::{Link, Timer};
//! use raft_driver::runner::{self, Handle, Resources, Settings, StateMachine, Storage};
//! use raft_driver::{NodeId, serde};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! # #[serde(crate = "raft_driver::serde")]
//! struct Counter(u32);
//!
//! impl StateMachine for Counter {
//!     type Command = u32;
//!     type Answer = u32;
//!     fn apply(&mut self, step: u32) -> u32 {
//!         self.0 = self.0.wrapping_add(step);
//!         self.0
//!     }
//! }
//!
//! async fn node(
//!     settings: Settings<'static>,
//!     (flash, link, timer): (impl Storage, impl Link, impl Timer),
//!     resources: &'static mut Resources<Counter>,
//!     spawn: impl FnOnce(Handle<'static, Counter>),
//! ) {
//!     let (counter, mut runner) = runner::new(settings, flash, link, timer, resources);
//!     spawn(counter); // a task that calls `counter.execute(&1).await`
//!     panic!("{}", runner.run().await);
//! }
//! ```
//!
//! The runner and its handles share their state through `Cell` and `RefCell`, and are neither
//! `Send` nor `Sync`. So they stay on one executor, and share nothing with an interrupt or another
//! thread.
//!
//! The README has a whole program, and the repository's `docs/hardware.md` is the manual.

mod calls;
mod comparison;
#[cfg(feature = "std")]
mod directory;
mod error;
mod freshness;
mod handle;
mod keys;
mod membership;
mod migration;
mod network;
mod outbox;
mod preset;
mod repeats;
mod replay;
mod reports;
mod run;
mod staging;
mod starts;
mod state;
mod storage;
mod superseded;
mod versions;
#[cfg(feature = "voters")]
mod voters;

use core::cell::RefCell;

use links::{Link, Timer};
use quorum::NodeId;
use raft_core::{Config, ConfigBuilder};

use crate::admission::Backoff;
use calls::{CALLS, Call, Maybe, Shared};
#[cfg(feature = "std")]
pub use directory::InDirectory;
pub use error::{CallError, Error, Event};
pub use handle::Handle;
pub use preset::Preset;
pub use run::Runner;
use staging::Bytes;
use starts::Starts;
pub use state::StateMachine;
pub use storage::{AsyncFlash, BlockingFlash, Storage};

/// Implements `Debug` and `defmt::Format` with only the name, for types that hold drivers or keys.
macro_rules! opaque {
    ([$($generics:tt)*] $type:ty, $name:literal) => {
        impl<$($generics)*> core::fmt::Debug for $type {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct($name).finish_non_exhaustive()
            }
        }

        #[cfg(feature = "defmt")]
        impl<$($generics)*> defmt::Format for $type {
            fn format(&self, f: defmt::Formatter<'_>) {
                defmt::write!(f, "{=str} {{ .. }}", $name);
            }
        }
    };
}
use opaque;

/// A node's id, its group's seeds and key, and its timers. The type is not `Clone`, because two
/// runners must not use the same entropy.
#[must_use]
pub struct Settings<'a> {
    node: NodeId,
    seeds: &'a [NodeId],
    key: &'a [u8; 32],
    entropy: u64,
    /// During the trial of an update: the version to which the bootloader can still revert.
    trial: Maybe<u8>,
    raft: ConfigBuilder,
    /// How far the pauses between requests for admission grow. It is `None` without a preset, and
    /// the election timeout then decides.
    backoff: Option<Backoff>,
}

opaque!([] Settings<'_>, "Settings");

impl<'a> Settings<'a> {
    /// The settings of `node`, with timers for Ethernet. Other links need a
    /// [`preset`](Self::preset).
    ///
    /// `seeds` are the initial members, the same on all nodes, as in
    /// [`Origin::Seeds`](crate::Origin::Seeds). A node that is not among them joins their group.
    /// List all initial boards: a sole seed with erased storage starts a second group if the first
    /// is asleep or off. Once the group exists, an update may replace the seeds with its current
    /// members.
    ///
    /// `key` is random, secret, and used only by this group. `entropy` is new at each call, from
    /// the chip's random number generator: after the flash was erased or restored, it is what keeps
    /// nonces from repeating.
    pub const fn new(node: NodeId, seeds: &'a [NodeId], key: &'a [u8; 32], entropy: u64) -> Self {
        Self {
            node,
            seeds,
            key,
            entropy,
            trial: Maybe::None,
            raft: Config::builder(node),
            backoff: None,
        }
    }

    /// Sets all timers to fit a link. An update may change them one board at a time: the group
    /// takes the new ones when an updated board leads.
    pub const fn preset(mut self, preset: Preset) -> Self {
        self.raft = preset.apply(self.raft);
        self.backoff = Some(preset.backoff);
        self
    }

    /// Changes Raft's settings. The runner derives its own timers from the election timeout, and
    /// overrides `frame_bytes_max` and `hold_compaction`.
    ///
    /// For a link without a preset, set `election_timeout` to at least ten round trips, including
    /// the writes to flash. Set `heartbeat_interval` to at most half of that. Raise
    /// `persist_timeout` if erases are slow.
    pub fn raft(mut self, change: impl FnOnce(ConfigBuilder) -> ConfigBuilder) -> Self {
        self.raft = change(self.raft);
        self
    }

    /// Declares that the bootloader can still revert to firmware whose [`StateMachine::VERSION`] is
    /// `previous_version`. Until [`Handle::confirm_update`], the group treats this node as running
    /// that version, and the node stops with [`Error::NoDowngrade`] if it cannot convert its state
    /// to that version.
    ///
    /// If the lowest seed creates a group during the trial of a higher version, it sends no first
    /// snapshot. The initial members then need the same default state.
    pub const fn on_trial(mut self, previous_version: u8) -> Self {
        self.trial = Maybe::Some(previous_version);
        self
    }
}

/// The state and the buffers of a node, for a `static`. They start as zeros, so they take no flash.
///
/// - `WINDOW` is the length of the log in RAM, at least 1,024 bytes. A snapshot is taken when half
///   of it is used, so a larger one wears the flash less.
/// - `SNAPSHOT` is the length of the longest state in postcard's format, plus one byte. It is less
///   than `WINDOW`. A longer state ends in [`CallError::StateTooLarge`].
/// - `FRAME` is the length of the longest message on the link, the same on all nodes. A command
///   can have 78 bytes less, if `WINDOW` is several times as long.
/// - `MEMBERS` is the largest number of members.
///
/// In RAM, the resources take the size of the state, `2 * (WINDOW + SNAPSHOT) + 5 * FRAME` bytes,
/// and about 400 more. The Raft node itself is in the future of [`Runner::run`].
pub struct Resources<
    S: StateMachine,
    const WINDOW: usize = 2048,
    const SNAPSHOT: usize = 512,
    const FRAME: usize = 256,
    const MEMBERS: usize = 5,
> {
    /// The state and the status, which the handles share with the runner.
    shared: Shared<S>,
    /// The slots of the calls in flight.
    calls: [Call<S::Answer, [u8; FRAME]>; CALLS],
    buffers: Buffers<WINDOW, SNAPSHOT, FRAME>,
}

opaque!(
    [S: StateMachine, const WINDOW: usize, const SNAPSHOT: usize, const FRAME: usize, const MEMBERS: usize]
    Resources<S, WINDOW, SNAPSHOT, FRAME, MEMBERS>, "Resources"
);

/// The part of the resources that the runner does not share with its handles.
struct Buffers<const WINDOW: usize, const SNAPSHOT: usize, const FRAME: usize> {
    /// The part of the log that is in RAM.
    window: [u8; WINDOW],
    /// The record that is being written or replayed.
    record: RefCell<Bytes<[u8; WINDOW]>>,
    /// The snapshot that the log starts with.
    base_snapshot: RefCell<Bytes<[u8; SNAPSHOT]>>,
    /// A newer snapshot, taken or received, to which no record refers yet.
    fresh: Bytes<[u8; SNAPSHOT]>,
    /// The message that was received last.
    inbox: [u8; FRAME],
    /// The outgoing messages of one turn: one Raft frame, and as much again for other messages.
    outbox: [[u8; FRAME]; 2],
}

impl<S, const WINDOW: usize, const SNAPSHOT: usize, const FRAME: usize, const MEMBERS: usize>
    Resources<S, WINDOW, SNAPSHOT, FRAME, MEMBERS>
where
    S: StateMachine,
{
    /// Creates unused resources. Sizes that cannot work together do not compile.
    #[must_use]
    pub const fn new() -> Self {
        const {
            assert!(WINDOW >= 1024, "WINDOW must be at least 1,024");
            assert!(SNAPSHOT < WINDOW, "SNAPSHOT must be less than WINDOW");
            assert!(FRAME >= 128, "FRAME must be at least 128");
            assert!(FRAME <= 0xffff, "FRAME must be at most 65,535");
        }
        Self {
            shared: Shared::new(),
            calls: [const { Call::new() }; CALLS],
            buffers: Buffers {
                window: [0; WINDOW],
                record: RefCell::new(Bytes::new()),
                base_snapshot: RefCell::new(Bytes::new()),
                fresh: Bytes::new(),
                inbox: [0; FRAME],
                outbox: [[0; FRAME]; 2],
            },
        }
    }
}

impl<S, const WINDOW: usize, const SNAPSHOT: usize, const FRAME: usize, const MEMBERS: usize>
    Default for Resources<S, WINDOW, SNAPSHOT, FRAME, MEMBERS>
where
    S: StateMachine,
{
    fn default() -> Self {
        Self::new()
    }
}

/// Creates a node, and returns its handle and its runner. Nothing happens until [`Runner::run`] is
/// awaited.
///
/// `link` must carry at least `FRAME` bytes, and must not be sealed (encrypted and authenticated)
/// already. The runner seals it, and keeps its start number, which prevents the reuse of nonces, in
/// `storage`.
pub fn new<
    'a,
    S: StateMachine,
    D: Storage,
    L: Link,
    T: Timer,
    const WINDOW: usize,
    const SNAPSHOT: usize,
    const FRAME: usize,
    const MEMBERS: usize,
>(
    settings: Settings<'a>,
    storage: D,
    link: L,
    timer: T,
    resources: &'a mut Resources<S, WINDOW, SNAPSHOT, FRAME, MEMBERS>,
) -> (
    Handle<'a, S>,
    Runner<'a, S, D, L, T, WINDOW, SNAPSHOT, FRAME, MEMBERS>,
) {
    // These are set here, because `Resources::new` has to leave everything zero.
    resources.shared.snapshot_bytes_max.set(SNAPSHOT);
    resources.shared.old_key.set(keys::OldKey::Absent);
    resources.shared.trial.set(settings.trial);

    let [first, second] = &resources.calls;
    let handle = Handle {
        shared: &resources.shared,
        calls: [first, second],
    };
    let runner = Runner {
        starts: Starts::new(settings.entropy, settings.node),
        settings,
        storage,
        link,
        timer,
        handle,
        buffers: &mut resources.buffers,
    };
    (handle, runner)
}
