//! A group's role in a sharded cluster: the slots that it owns, those that are moving, and the
//! other shards.
//!
//! All of this state is replicated, and saved with the map. [`hashring::handoff`] decides about
//! ownership, and the modules here move the keys accordingly.
//!
//! A move is a two-phase commit. The source freezes the slots, and sends their keys (the cargo) to
//! the target in chunks (pieces). It then commits the move with `Give`, or aborts it with `Thaw`.
//! The target follows with `Take` or `Drop`.
//!
//! Shards learn of each other's slots by exchanging [`View`]s. A *claim* names a slot's owner, with
//! a generation that rises at each change of owner; the claim to another shard's slot is only a
//! *hint*. A *recovery* restarts a shard that lost its majority as a new group, from a survivor
//! that may lack the end of the log.

mod cargo;
mod changes;
mod gate;
mod parked;
mod pieces;
mod plans;
mod relays;
mod saved;
mod view;

use std::collections::BTreeMap;

use hashring::handoff::{Access, Claim, Handoff, Move, Phase, Route, Run};

use super::Store;
use super::entry::Entry;
use super::section::Section;
use super::slot::ALL_SLOTS;
use super::table::Table;
use crate::base::timestamp::Timestamp;
use crate::state::operation::Plan;
pub use cargo::{Cargo, PIECE_BYTES_MAX};
pub use gate::CROSSSLOT;
use parked::Parked;
pub use pieces::Arrival;
use pieces::Pieces;
use plans::Plans;
pub use plans::{LARGE_BYTES, Step, ranges};
use relays::Relays;
pub use view::{Peer, View};

/// The most shards of a cluster.
pub const SHARDS_MAX: usize = 64;

/// The state machine of slot ownership, sized for a whole cluster.
type Machine = Handoff<{ ALL_SLOTS.count() }, SHARDS_MAX>;

/// The replicated state of a shard, apart from its keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Shard {
    /// The id of the cluster.
    cluster: u64,
    /// This shard's own record. Its members stay empty here: a view fills them in from the store's
    /// addresses.
    own: Peer,
    /// The owner of each slot, and the state of the moves in progress.
    handoff: Box<Machine>,
    /// The other shards, including removed ones.
    peers: BTreeMap<u16, Peer>,
    /// The slots that an operator has ordered to be moved.
    plans: Plans,
    /// When the outgoing move was frozen or, once it is given, when it was given.
    moved_at: Timestamp,
    /// Decided moves that their targets have not confirmed yet, at most one for each target.
    parked: Vec<Parked>,
    /// The data received for each incoming move, by the id of its source shard.
    pieces: BTreeMap<u16, Pieces>,
    /// During a recovery, the shards that have answered since they fenced this shard's old moves.
    /// `None` at other times.
    answered_by: Option<Vec<u16>>,
    /// Whether this shard was ever recovered, and so may have lost pieces with its log.
    has_recovered: bool,
    /// Whether another group was recovered in place of this one.
    is_replaced: bool,
    /// Rises with every change of this state.
    changes: u64,
    /// The sequence numbers of the pub/sub messages that shards pass to each other.
    pub(super) relays: Relays,
}

/// Whether the environment variable `KV_PLANTED_BUG` enables this deliberate bug. Tests enable one
/// to show that they catch it. Always `false` without the `trial` feature.
fn is_planted(bug: &str) -> bool {
    thread_local! {
        static PLANTED: Option<String> = std::env::var("KV_PLANTED_BUG").ok();
    }
    cfg!(feature = "trial") && PLANTED.with(|planted| planted.as_deref() == Some(bug))
}

impl Shard {
    fn new(cluster: u64, id: u16, group: u64) -> Self {
        Self {
            cluster,
            own: Peer {
                id,
                group,
                revision: 1,
                ..Peer::default()
            },
            handoff: Box::new(Machine::new(id)),
            peers: BTreeMap::new(),
            plans: Plans::default(),
            moved_at: Timestamp::default(),
            parked: Vec::new(),
            pieces: BTreeMap::new(),
            answered_by: None,
            has_recovered: false,
            is_replaced: false,
            changes: 0,
            relays: Relays::default(),
        }
    }

    /// The id of this shard's cluster.
    pub fn cluster(&self) -> u64 {
        self.cluster
    }

    /// This shard's id in the cluster, from 1.
    pub fn id(&self) -> u16 {
        self.own.id
    }

    /// The group whose log produced this state. Any other group must apply `Recover` before it
    /// serves requests.
    pub fn group(&self) -> u64 {
        self.own.group
    }

    /// A count that rises with every change of this state.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The latest known owner of a slot.
    pub fn claim(&self, slot: u16) -> Claim {
        self.handoff.claim(slot)
    }

    /// Whether this shard owns a slot, frozen or not.
    pub fn holds(&self, slot: u16) -> bool {
        self.handoff.holds(slot)
    }

    /// The owners of all slots, as ascending ranges of slots with the same claim.
    pub fn runs(&self) -> Vec<Run> {
        self.handoff.runs().collect()
    }

    /// The other shards that are not removed.
    pub fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| !peer.is_removed)
    }

    /// Another shard, unless it is removed.
    pub fn peer(&self, id: u16) -> Option<&Peer> {
        self.peers.get(&id).filter(|peer| !peer.is_removed)
    }

    /// The incoming moves whose pieces have all arrived, and that wait for the source's decision.
    pub fn undecided(&self) -> impl Iterator<Item = Move> {
        self.handoff
            .transfers()
            .filter(|transfer| transfer.is_complete())
            .map(|transfer| transfer.of)
    }

    /// Whether the move `number` from the shard `source` has ended here.
    pub fn has_closed(&self, source: u16, number: u64) -> bool {
        number <= self.handoff.closed(source)
    }

    /// The slots that this shard has yet to move.
    pub fn plans(&self) -> &[Plan] {
        &self.plans.list
    }

    /// The move of which this shard is the source, and its phase.
    pub fn outgoing(&self) -> Option<(Move, Phase)> {
        self.handoff.outgoing()
    }

    /// Whether this shard was recovered, and still waits for an answer from another shard. Until
    /// then it may have forgotten moves, and serves no slot.
    pub fn is_recovering(&self) -> bool {
        self.answered_by.is_some()
    }

    /// Whether this shard has left its cluster, or another group has replaced this one.
    pub fn is_removed(&self) -> bool {
        self.own.is_removed || self.is_replaced
    }

    /// Whether `FLUSHALL` can be applied. It counts as a write to every slot.
    pub fn can_clear(&self) -> bool {
        !(self.is_recovering()
            || self.is_removed()
            || matches!(self.outgoing(), Some((_, Phase::Frozen)))
            || self.undecided().next().is_some())
    }

    /// Where a request for a slot is served.
    #[inline]
    pub fn route(&self, slot: u16, access: Access) -> Route {
        match self.handoff.route(slot, access) {
            _ if self.is_recovering() => Route::Down,
            // The other shards no longer count on this one, and may adopt its slots.
            Route::Here if self.is_removed() => Route::Down,
            Route::Wait if is_planted("write-while-frozen") && self.holds(slot) => Route::Here,
            Route::Elsewhere(owner) if self.peer(owner).is_none() => Route::Down,
            route => route,
        }
    }
}

impl Store {
    /// This group's state as a shard, or `None` if it is not in a sharded cluster.
    pub fn shard(&self) -> Option<&Shard> {
        self.shard.as_deref()
    }

    /// The keys of a hash slot. `None` if this group is not a shard, or has no table for the slot.
    fn slot(&self, slot: u16) -> Option<&Section> {
        self.shard().and(self.entries.section(slot))
    }

    /// How many keys of a slot a shard has in memory.
    pub fn slot_len(&self, slot: u16) -> usize {
        self.slot(slot).map_or(0, |section| section.len)
    }

    /// The memory that the keys of a slot take in a shard.
    pub fn slot_bytes(&self, slot: u16) -> usize {
        self.slot(slot).map_or(0, |section| section.bytes)
    }

    /// The keys that a shard has in a slot at `now`, in no order.
    pub fn slot_keys(&self, slot: u16, now: Timestamp) -> impl Iterator<Item = &[u8]> {
        let entries = self.slot(slot).into_iter().flat_map(Section::iter);
        entries
            .filter(move |entry| entry.is_live(now.max(self.clock)))
            .map(Entry::key)
    }

    /// Turns the backup of a shard into a shard of a new cluster. It drops the hints about other
    /// owners, the moves, the plans, and the addresses of the other shards.
    pub fn reshard(&mut self, cluster: u64) {
        let Some(shard) = &mut self.shard else {
            return;
        };

        shard.cluster = cluster;
        shard.plans = Plans::default();
        shard.pieces.clear();
        shard.parked.clear();

        // The shards' backups were taken at different times, so a hint in one could overrule the
        // owner in another. Keep only the slots that this shard holds.
        let held = Vec::from_iter(shard.handoff.runs().filter(|run| run.is_held));
        if let Ok(handoff) =
            Machine::restore(shard.id(), shard.handoff.next_number(), None, &held, &[])
        {
            *shard.handoff = handoff;
        }

        for peer in shard.peers.values_mut() {
            peer.members = Vec::new();
            peer.leader = None;
        }
    }

    /// Turns the backup of a shard into an unsharded map with the same keys.
    pub fn unshard(&mut self) {
        if self.shard.take().is_some() {
            self.move_keys_into(Table::default());
        }
    }

    /// Moves all keys into another table. Takes time in proportion to their number.
    fn move_keys_into(&mut self, table: Table) {
        // The expiry index is divided by section, so the insertions rebuild it.
        self.expiring = Default::default();
        for entry in core::mem::replace(&mut self.entries, table).into_entries() {
            self.insert_entry(entry);
        }
    }
}
