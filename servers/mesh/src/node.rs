//! One node, without sockets: its records, its journal, and the frames for its peers.
//!
//! [`server`](crate::server) drives it. Clients' operations enter through [`Node::perform`], peers'
//! frames through [`Node::handle_frames`], and time through [`Node::advance`]. Outgoing frames
//! collect in the outbox of each [`Link`]. The [crate documentation](crate#terms) defines record,
//! dot, roster, stray, barrier, repair and sweep.
//!
//! Changes are written to the journal in batches. Two rules keep the CRDTs sound after a crash or
//! disk corruption:
//!
//! - An answer is sent only when all changes of this node are durable.
//! - A record is sent only when one more batch is durable after that, which *seals* those changes.
//!   Recovery may drop the last batch, and the node then reuses its dots, but no peer has seen
//!   them. Damage to an earlier batch keeps the node from starting.
//!
//! Records from peers were already sealed at their origin, so they need no sync of their own, and
//! are written with a later batch.

mod barrier;
mod coverage;
mod hello;
mod link;
mod memory;
mod persist;
mod rank;
mod receive;
mod route;
mod sweep;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use anyhow::ensure;
use membership_core::swim::{self, Event, Swim};
use node_io::{Directory, Folder};
use replication_core::{Duration, Instant, MemberSet};

use crate::frame::{self, Bytes, Frame, Message, Status};
use crate::meta::Meta;
use crate::roster::{Entry, Id, NODES_MAX, Owners, Roster, View};
use crate::storage::{Contents, Storage};
use crate::store::Store;
use crate::value::Change;

use barrier::Barrier;
pub use hello::Refusal;
pub use link::Link;
use route::Forwards;
pub use route::Outcome;
pub use sweep::EXPULSION_DELAY;
use sweep::Sweep;

/// How often the failure detector probes one other node.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// How often a node with a full disk checks for free space.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The advice to the operator of a node that can no longer be a member.
const REPLACE: &str = "run MESH.REMOVE for its id at another node, and start it with a new --id, \
                       an empty directory and --join";

/// What the caller of [`Node::open`] expects in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// No node. It gets the first node of a new mesh.
    Init,
    /// A node of a mesh, or else it gets one that asks to be added to an existing mesh.
    Join,
    /// A node of a mesh.
    Resume,
}

/// The state of a node.
#[derive(Debug)]
pub struct Node<D = Folder> {
    /// The id that the operator gave this node.
    pub id: Id,
    /// The persistent metadata, including the roster.
    pub meta: Meta,
    /// The records, in memory.
    pub store: Store,
    /// The journal, and the batch that it writes next.
    pub storage: Storage<D>,
    /// The state of each connected peer.
    pub links: BTreeMap<Id, Link>,
    /// Makes requests wait for the writes of other nodes, and writes for their own copies.
    pub barrier: Barrier,
    /// Whether the data directory was deleted or moved, so that a restart may not find a write.
    pub is_directory_lost: bool,
    /// The [memory of the records](Store::memory) at which this node refuses new data, if any.
    pub memory_max: Option<usize>,
    /// The placement of keys, derived from the roster in `meta`.
    owners: Owners,
    /// How often this node has changed a key or removed a node since it started.
    changes: u64,
    /// Whether a change of this node is not durable yet.
    is_dirty: bool,
    /// Whether the last batch holds a change of this node, which one more batch must seal.
    is_unsealed: bool,
    /// Whether this run of the process has stored a journal position yet. See `meta::Positions`.
    has_position: bool,
    /// Whether this node has caught up since it started or was last cut off. It is sent to the
    /// peers as [`Status::is_current`].
    is_current: bool,
    /// Whether this node discards the copies from its peers, because it has no [`memory`] for them.
    is_memory_full: bool,
    /// While the disk is full, when to check for free space next.
    next_disk_check: Option<Instant>,
    /// While the members refuse this node, the node whose expulsion it has missed.
    missed_expulsion: Option<Id>,
    /// Why the node must stop.
    failure: Option<String>,
    /// The SWIM failure detector.
    swim: Box<Swim<u8, NODES_MAX>>,
    /// The operations that were forwarded to other nodes, and are not answered yet.
    forwards: Forwards,
    /// The garbage collection of strays and tombstones.
    sweep: Sweep,
    /// The change that is being applied. It is empty between operations, and keeps its buffers.
    change: Change,
}

impl<D: Directory> Node<D> {
    /// Opens the node in `directory`, or creates one. Other nodes reach it at `address`.
    ///
    /// # Errors
    /// The directory cannot be used, is damaged, belongs to a node with another id, or is not as
    /// `start` expects.
    pub fn open(directory: D, id: Id, address: &str, start: Start) -> anyhow::Result<Self> {
        let complete =
            |contents: &mut Contents| complete_meta(contents.meta.take(), id, address, start);
        let (storage, meta, mut store) = Storage::open(directory, id, complete)?;
        let owners = meta.roster.owners();
        store.place(&owners);

        let config = swim::Config {
            group: 0,
            interval: PROBE_INTERVAL,
        };
        // Each `RandomState` has different random keys, which makes it a source of seeds.
        let random = |salt: u8| RandomState::new().hash_one(salt);
        Ok(Self {
            id,
            // Only a node that is alone in its mesh cannot have missed writes while it was down.
            is_current: meta.settled == MemberSet::single(id.member()),
            meta,
            store,
            storage,
            links: BTreeMap::new(),
            barrier: Barrier::new(Duration::from_secs(1)),
            is_directory_lost: false,
            memory_max: None,
            owners,
            changes: 0,
            is_dirty: false,
            is_unsealed: false,
            has_position: false,
            is_memory_full: false,
            next_disk_check: None,
            missed_expulsion: None,
            failure: None,
            swim: Box::new(Swim::new(Instant::ZERO, id.number(), [], config, random(1))),
            // Request numbers start at random, so that a late answer to an earlier run of the
            // process matches no request.
            forwards: Forwards::new(random(2)),
            sweep: Sweep::default(),
            change: Change::default(),
        })
    }

    /// The members, admitted nodes and known ids of the current roster.
    pub fn view(&self) -> View {
        self.owners.view
    }

    /// If the node has to stop, returns the reason and the remedy. A failed node acknowledges and
    /// sends nothing.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Makes the node stop for a reason that the caller has found. An earlier reason is kept.
    pub fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }

    /// Whether this node has never known another node, and holds no records.
    pub fn is_blank(&self) -> bool {
        self.meta.roster.is_alone() && self.store.bytes() == 0
    }

    /// Removes a node from the mesh permanently, so that it owns no keys.
    ///
    /// # Errors
    /// There is no such node, or it is the last one.
    pub fn remove(&mut self, id: Id) -> Result<(), &'static str> {
        if self.view().members.iter().eq([id.member()]) {
            return Err("this is the last node");
        }

        let entry = self.meta.roster.0.get_mut(&id);
        entry.ok_or("there is no such node")?.is_removed = true;
        self.changes += 1;
        self.on_roster_changed();
        Ok(())
    }

    /// Does the due work of the failure detector, the repairs, the barrier and the sweep.
    pub fn advance(&mut self, now: Instant) {
        self.swim.handle_timeout(now);
        let mut buffer = [0; 256];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            if let Some(link) = Id::try_from(to).ok().and_then(|to| self.links.get_mut(&to)) {
                link.send_urgent(&Message::Swim(Bytes(frame)));
            }
        }

        // Disconnect the peers that the failure detector reports as failed, or whose link is stuck.
        let mut lost = Vec::new();
        while let Some(event) = self.swim.poll_event() {
            if let Event::Failed(number) = event
                && let Ok(peer) = Id::try_from(number)
            {
                // A long transfer can delay the answer to a probe, but its progress shows that the
                // peer is running.
                let link = self.links.get(&peer);
                if link.is_some_and(|link| link.is_transferring(now)) {
                    self.mark_alive(now, peer);
                } else {
                    lost.push(peer);
                }
            }
        }

        for (peer, link) in &mut self.links {
            link.advance(now, &self.store, peer.member(), self.owners.view);
            if link.is_stuck(now) {
                lost.push(*peer);
            }
        }
        lost.into_iter().for_each(|peer| self.disconnect(peer));

        self.watch_disk(now);
        self.watch_memory();
        self.update_admission();
        self.update_progress();
        self.barrier.advance(now, &mut self.links);
        self.advance_forwards(now);
        self.advance_sweep(now);

        let status = self.status();
        self.links
            .values_mut()
            .for_each(|link| link.send_status(&status));
    }

    /// Starts the link to a peer that is connected in both directions, and has passed
    /// [`handle_hello`](Self::handle_hello). The caller must not pass on any more frames of an
    /// earlier connection.
    pub fn handle_connected(&mut self, now: Instant, peer: Id) {
        self.disconnect(peer);
        let mut link = Link::new();
        link.send_status(&self.status());
        // The roster may have changed since the hello.
        link.announce_roster(&self.meta.roster);
        self.links.insert(peer, link);
        self.mark_alive(now, peer);
    }

    /// Tells the failure detector that `peer` is running.
    fn mark_alive(&mut self, now: Instant, peer: Id) {
        let joined = self.swim.join(now, peer.number());
        joined.expect("there is room for every other id");
    }

    /// Drops the link to a peer, if there is one. The repair on the next connection makes up for
    /// the records that were not sent.
    pub fn disconnect(&mut self, peer: Id) {
        if self.links.remove(&peer).is_some() {
            // A node that has lost its last peer misses writes from now on.
            self.is_current &= !self.links.is_empty();
            self.sweep.abandon();
            self.retry_forwards(|pending| pending.node == peer);
        }
    }

    /// Whether a peer is connected, answers in time, and is not suspected of having failed.
    pub fn reaches(&self, peer: Id) -> bool {
        let member = self.swim.member(peer.number());
        let is_responsive = |link: &Link| link.is_open() && !link.flush.is_stalled;
        self.links.get(&peer).is_some_and(is_responsive)
            && !member.is_some_and(|member| member.is_suspected())
    }

    /// How long a round trip to the most distant peer takes without load.
    pub fn round_trip(&self) -> Duration {
        let times = self.links.values().filter_map(|link| link.flush.round_trip);
        times.max().unwrap_or_default()
    }

    /// Whether this node has received the records that it lacked from its connected peers, and has
    /// at some time caught up with all current members.
    pub fn is_caught_up(&self) -> bool {
        self.is_current && self.meta.settled == self.view().members
    }

    /// Whether this node is in sync with `peer`: each has received the records that it lacked, and
    /// no strays are left to hand over. Writes in flight do not count.
    ///
    /// A comparison without a difference is not enough. It can end before the peer's first repair
    /// does, and until then this node forwards its requests.
    pub fn is_in_sync_with(&self, peer: Id) -> bool {
        let is_in_sync = |link: &Link| {
            // A node without room discards what it receives, and is not current.
            let keeps_up = self.is_current && link.status.is_some_and(|status| status.is_current);
            let has_ours = link.repair.is_in_sync || (link.repair.is_delivered && keeps_up);
            has_ours && link.has_sent_all(self.view())
        };
        self.links.get(&peer).is_some_and(is_in_sync) && !self.is_handing_over()
    }

    /// The replication progress that this node reports to its peers.
    fn status(&self) -> Status {
        let mut positions = self.meta.positions.latest;
        // Peers must not learn this node's position before it has checked the one that they
        // remember. Otherwise a new position could hide lost batches.
        positions[self.id.member().index()] = 0;
        Status {
            cluster: self.meta.cluster,
            settled: self.meta.settled,
            is_current: self.is_current,
            totals_floor: self.meta.floor.totals,
            positions,
        }
    }

    /// Whether this node may have discarded records on its present connections, for lack of room.
    fn discards_copies(&self) -> bool {
        self.storage.is_full() || self.is_memory_full
    }

    /// While the disk is full, checks periodically whether it has room again.
    fn watch_disk(&mut self, now: Instant) {
        if !self.storage.is_full() {
            return;
        }

        if self.next_disk_check.is_none() {
            tracing::warn!(
                "the disk is full, so this node only reads and deletes; free some space"
            );
        }

        // A node with a full disk discards the records from its peers, so it falls behind.
        self.is_current = false;
        if self.next_disk_check.is_none_or(|next| now >= next) {
            self.next_disk_check = Some(now.saturating_add(DISK_CHECK_INTERVAL));
            self.storage.probe();
        }

        if !self.storage.is_full() {
            tracing::info!("the disk has room again");
            self.next_disk_check = None;
            // New connections start with a repair, which brings the discarded records.
            Id::all().for_each(|peer| self.disconnect(peer));
        }
    }

    /// Sets `is_current` once this node has caught up with the connected peers, and updates
    /// `Meta::settled` if those include all members.
    fn update_progress(&mut self) {
        let view = self.view();
        let is_behind = self.links.values().any(|link| !link.has_sent_all(view));
        if self.meta.is_joining() || is_behind || self.discards_copies() {
            return;
        }

        let has_all_members = view.members.is_subset(self.connected());
        // Without a link, only the sole member of a mesh can be sure that it misses no write.
        self.is_current |= has_all_members || !self.links.is_empty();
        if has_all_members && self.meta.settled != view.members {
            self.meta.settled = view.members;
            self.store_meta();
        }

        // A mesh that release 2 created has no cluster id. Its lowest member chooses one when all
        // members are connected.
        let is_lowest_member = view.members.iter().next() == Some(self.id.member());
        if has_all_members && is_lowest_member && self.meta.cluster.is_none() {
            self.meta.cluster = Some(self.meta.incarnation());
            self.store_meta();
        }
    }

    /// This node and its connected peers.
    fn connected(&self) -> MemberSet {
        let nodes = self.links.keys().chain([&self.id]);
        nodes.map(|id| id.member()).collect()
    }

    /// Merges a peer's roster into this node's. The node fails if the result expels it.
    fn on_roster(&mut self, roster: &Roster) {
        let mut merged = self.meta.roster.clone();
        if !merged.join(roster) {
            return;
        }

        match hello::expulsion(self.id, &merged.0[&self.id]) {
            Some(why) => self.failure = Some(why),
            None => {
                self.meta.roster = merged;
                self.on_roster_changed();
            }
        }
    }

    /// Recomputes the owners of all keys, stores the roster, and sends it to the peers.
    fn on_roster_changed(&mut self) {
        let before = core::mem::replace(&mut self.owners, self.meta.roster.owners()).view;
        let view = self.view();
        if view.members != before.members {
            self.store.place(&self.owners);
        }

        // A new member only takes keys away from this node, so this node has nothing to fetch and
        // counts as caught up with it. Recording the new member also records that this node gets no
        // more copies of the keys that moved there.
        if !self.meta.settled.is_empty() {
            self.meta.settled = self.meta.settled | view.members;
        }
        self.store_meta();
        self.is_dirty = true;
        self.sweep.abandon();

        let expelled = Id::all().filter(|peer| !view.admitted.contains(peer.member()));
        expelled.for_each(|peer| self.disconnect(peer));
        for link in self.links.values_mut() {
            link.announce_roster(&self.meta.roster);
        }
    }

    /// Stops the node, because `witness` remembers changes of this node that this node has lost.
    fn fail_with_data_loss(&mut self, witness: Id) {
        let id = self.id;
        self.failure = Some(format!(
            "node {id} has lost changes that node {witness} remembers, so its directory is an \
             older copy or damaged; {REPLACE}"
        ));
    }
}

/// Returns the metadata that a node starts with: the stored metadata, if there is any, updated for
/// `address` and `start`.
fn complete_meta(
    stored: Option<Meta>,
    id: Id,
    address: &str,
    start: Start,
) -> anyhow::Result<Meta> {
    let is_in_mesh = stored.as_ref().is_some_and(|meta| !meta.is_joining());
    match start {
        Start::Init => ensure!(
            !is_in_mesh,
            "it holds a node already; name an empty directory"
        ),
        // An empty directory may be a lost disk, whose mesh is only out of reach.
        Start::Resume => ensure!(
            is_in_mesh,
            "it holds no node; give --join with the address of another node, and a new --id if \
             the directory was lost; only for a new mesh, run `mesh init` once"
        ),
        Start::Join => {}
    }

    let mut meta = stored.unwrap_or(Meta::new(id, Roster::default(), MemberSet::EMPTY));
    let fresh = Entry::new(address)?;
    let own = meta.roster.0.entry(id).or_insert(fresh);
    ensure!(!own.is_expelled(), "its node was expelled; {REPLACE}");

    // The entry's address is a pair of a version and the text. The higher version makes the new
    // address win when rosters are merged.
    if own.address.1 != address {
        own.address = (own.address.0 + 1, address.into());
    }

    if start == Start::Init {
        meta.settled = MemberSet::single(id.member());
    }
    // A mesh takes its id from the node that has founded or restored it.
    if meta.roster.is_alone() && !meta.is_joining() {
        meta.cluster = Some(meta.incarnation());
    }
    Ok(meta)
}

/// Decodes the message at the start of `frame`, which this node has encoded itself.
fn decode_own_message(mut frame: &[u8]) -> Option<Message<'_>> {
    match frame::take(&mut frame) {
        Ok(Some(Frame::Message(message))) => Some(message),
        _ => None,
    }
}
