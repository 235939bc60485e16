//! One node, without sockets: its records, its journal, and what it has to send to its peers.
//!
//! Two rules keep the CRDTs sound when a node crashes or its disk decays:
//!
//! - An answer leaves only when all changes of this node are durable.
//! - A record leaves only when one more batch is durable after that, which *seals* those changes.
//!   Recovery may drop the last batch, and the node then uses its dots again, but no peer has seen
//!   them. Damage to an earlier batch keeps the node from starting.
//!
//! What peers send is sealed where it came from, so it is synced a little later.

mod barrier;
mod hello;
mod link;
mod receive;
mod route;
mod sweep;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use anyhow::ensure;
use hashring::Key;
use membership_core::swim::{self, Event, Swim};
use node_io::{Directory, Folder};
use replication_core::{Duration, Instant, MemberSet};

use crate::frame::{self, Bytes, Frame, Message, Note, Status};
use crate::meta::Meta;
use crate::roster::{Entry, Id, NODES_MAX, Owners, Roster, View};
use crate::storage::{BATCH_BYTES_MAX, Contents, STEP_BYTES, Storage};
use crate::store::Store;
use crate::value::Change;

use barrier::Barrier;
pub use hello::Refusal;
pub use link::{Link, Protocol};
use route::Forwards;
pub use route::Outcome;
pub use sweep::EXPULSION_DELAY;
use sweep::Sweep;

/// How often the failure detector asks one other node.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// How often a node with a full disk looks for room.
const ROOM_INTERVAL: Duration = Duration::from_secs(2);
/// How a node that can be no member any more is replaced.
const REPLACE: &str = "run MESH.REMOVE for its id at another node, and start it with a new --id, \
                       an empty directory and --join";

/// What a node does as long as it knows no other one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// It is a mesh of its own.
    Bootstrap,
    /// It asks to be added to a mesh.
    Join,
}

/// The state of a node.
#[derive(Debug)]
pub struct Node<D = Folder> {
    /// Its number.
    pub id: Id,
    /// What it stores of itself.
    pub meta: Meta,
    /// Its records.
    pub store: Store,
    /// Its journal.
    pub storage: Storage<D>,
    /// The peers that are connected.
    pub links: BTreeMap<Id, Link>,
    /// The wait for the writes that other nodes have acknowledged.
    pub barrier: Barrier,
    owners: Owners,
    /// Whether it has a change of its own that is not durable; one that is not sealed.
    is_dirty: bool,
    is_unsealed: bool,
    /// Whether this run has stored a position yet.
    has_position: bool,
    /// See [`Status::is_current`].
    is_current: bool,
    /// Set while the disk is full: when to look for room.
    next_probe: Option<Instant>,
    failure: Option<String>,
    swim: Box<Swim<u8, NODES_MAX>>,
    forwards: Forwards,
    sweep: Sweep,
    change: Change,
}

impl<D: Directory> Node<D> {
    /// The node in this directory, or a new one. Other nodes reach it at `address`.
    ///
    /// # Errors
    /// The directory cannot be used, is damaged, or belongs to a node with another id.
    pub fn open(directory: D, id: Id, address: &str, start: Start) -> anyhow::Result<Self> {
        let complete = |contents: &mut Contents| complete(contents.meta.take(), id, address, start);
        let (storage, meta, mut store) = Storage::open(directory, id, complete)?;
        let owners = meta.roster.owners();
        store.place(&owners);
        let config = swim::Config {
            group: 0,
            interval: PROBE_INTERVAL,
        };
        let random = |salt: u8| RandomState::new().hash_one(salt);
        Ok(Self {
            id,
            is_current: meta.settled == MemberSet::single(id.member()),
            meta,
            store,
            storage,
            links: BTreeMap::new(),
            barrier: Barrier::default(),
            owners,
            is_dirty: false,
            is_unsealed: false,
            has_position: false,
            next_probe: None,
            failure: None,
            swim: Box::new(Swim::new(Instant::ZERO, id.number(), [], config, random(1))),
            // A late answer to an earlier run must not fit.
            forwards: Forwards::new(random(2)),
            sweep: Sweep::default(),
            change: Change::default(),
        })
    }

    /// Which nodes there are.
    pub fn view(&self) -> View {
        self.owners.view
    }

    /// Why the node has to stop, with the remedy. It then acknowledges and sends nothing.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Lets the node stop for a reason that the caller has found.
    pub fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }

    /// Whether it has never known another node, and holds nothing.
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
        self.on_roster_changed();
        Ok(())
    }

    /// Whether a change of this node is not durable yet. Answers wait for [`sync`](Self::sync) then.
    pub fn is_dirty(&self) -> bool {
        self.is_dirty || self.failure.is_some()
    }

    /// Whether copies wait for one more [`sync`](Self::sync).
    pub fn is_unsealed(&self) -> bool {
        self.is_unsealed
    }

    /// Whether the next batch is large enough. Further requests wait for a sync then.
    pub fn is_batch_full(&self) -> bool {
        self.storage.pending.len() >= BATCH_BYTES_MAX
    }

    /// Whether a client or a peer waits for a sync.
    pub fn wants_sync(&self) -> bool {
        let is_awaited = self.is_unsealed && self.links.values().any(Link::is_awaited);
        self.is_dirty() || is_awaited || self.is_batch_full()
    }

    /// Makes everything durable, and releases the frames that were waiting for that.
    ///
    /// # Errors
    /// The journal cannot be written, or the node has a [`failure`](Self::failure).
    pub fn sync(&mut self) -> anyhow::Result<()> {
        self.sync_and_compact(0)
    }

    /// As [`sync`](Self::sync), with a larger step in compacting the journal if that is due.
    ///
    /// # Errors
    /// As [`sync`](Self::sync).
    pub fn tidy(&mut self) -> anyhow::Result<()> {
        self.sync_and_compact(STEP_BYTES)
    }

    /// Releases the frames that need no sync.
    pub fn release(&mut self) {
        if !self.is_dirty() {
            for link in self.links.values_mut() {
                link.release_answers();
                if !self.is_unsealed {
                    link.release_all();
                }
            }
        }
    }

    /// Lets the failure detector, the repairs, the barrier and the sweep do what is due.
    pub fn advance(&mut self, now: Instant) {
        self.swim.handle_timeout(now);
        let mut buffer = [0; 256];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            if let Some(link) = Id::try_from(to).ok().and_then(|to| self.links.get_mut(&to)) {
                link.send_urgent(&Message::Swim(Bytes(frame)));
            }
        }
        let mut lost = Vec::new();
        while let Some(event) = self.swim.poll_event() {
            if let Event::Failed(number) = event
                && let Ok(peer) = Id::try_from(number)
            {
                match self
                    .links
                    .get(&peer)
                    .is_some_and(|it| it.is_in_contact(now))
                {
                    true => self.watch(now, peer),
                    false => lost.push(peer),
                }
            }
        }
        for (peer, link) in &mut self.links {
            link.advance(now, &self.store, self.owners.view);
            lost.extend(link.is_stuck(now).then_some(*peer));
        }
        lost.into_iter().for_each(|peer| self.disconnect(peer));
        self.watch_disk(now);
        self.settle();
        self.barrier.advance(now, &mut self.links);
        self.advance_forwards(now);
        self.advance_sweep(now);
        let status = self.status();
        self.links.values_mut().for_each(|link| link.tell(&status));
    }

    /// A peer is connected in both directions, and has passed [`handle_hello`](Self::handle_hello).
    /// Frames of an earlier connection must not be handled any more.
    pub fn handle_connected(&mut self, now: Instant, peer: Id, protocol: Protocol) {
        self.disconnect(peer);
        let mut link = Link::new((self.id, peer), protocol);
        link.tell(&self.status());
        // The roster may have changed since the hello.
        link.begin_again(&self.meta.roster);
        self.links.insert(peer, link);
        self.watch(now, peer);
    }

    /// Tells the failure detector that a peer runs.
    fn watch(&mut self, now: Instant, peer: Id) {
        let joined = self.swim.join(now, peer.number());
        joined.expect("there is room for every other id");
    }

    /// Ends the connection to a peer. What was not sent is left to the repair.
    pub fn disconnect(&mut self, peer: Id) {
        if self.links.remove(&peer).is_some() {
            self.is_current &= !self.links.is_empty();
            self.sweep.abandon();
            self.retry_forwards(|owner| owner == peer, route::Writes::Abandon);
        }
    }

    /// Whether a peer is connected, answers in time, and is not suspected of having failed.
    pub fn reaches(&self, peer: Id) -> bool {
        let member = self.swim.member(peer.number());
        let is_responsive = |link: &Link| link.is_open() && !link.flush.is_stalled;
        self.links.get(&peer).is_some_and(is_responsive)
            && !member.is_some_and(|it| it.is_suspected())
    }

    /// Whether it has all that its peers had for it when they connected.
    pub fn is_caught_up(&self) -> bool {
        self.is_current && self.meta.settled == self.view().members
    }

    /// Whether the last comparison with a peer found no difference, the peer has sent all that this
    /// node lacked, and nothing is left to hand over. The comparison alone can end before the peer's
    /// first repair does, and until then this node forwards its requests.
    pub fn is_level_with(&self, peer: Id) -> bool {
        let is_level = |link: &Link| link.repair.is_level && link.has_sent_all(self.view());
        self.links.get(&peer).is_some_and(is_level) && !self.is_handing_over()
    }

    fn status(&self) -> Status {
        let mut positions = self.meta.positions.latest;
        // Peers must not hear of a position before this node has checked what they remember.
        positions[self.id.member().index()] = 0;
        Status {
            cluster: self.meta.cluster,
            settled: self.meta.settled,
            is_current: self.is_current,
            totals_floor: self.meta.floor.totals,
            positions,
        }
    }

    fn sync_and_compact(&mut self, step_bytes: usize) -> anyhow::Result<()> {
        if let Some(failure) = &self.failure {
            anyhow::bail!("{failure}");
        }
        if self.is_dirty && !core::mem::replace(&mut self.has_position, true) {
            self.meta.positions.begin_run(self.id);
            self.store_meta();
        }
        let position = self.is_dirty.then(|| self.meta.positions.advance(self.id));
        if self.is_dirty || self.is_unsealed {
            let latest = self.meta.positions.latest[self.id.member().index()];
            Note::Position(self.id, latest).write(&mut self.storage.pending);
        }
        if let Err(error) = self.storage.sync(&self.meta, &self.store, step_bytes) {
            self.failure = Some(error.to_string());
            return Err(error.into());
        }
        self.is_unsealed = core::mem::take(&mut self.is_dirty);
        for link in self.links.values_mut() {
            link.handle_synced(position, &self.store);
        }
        self.release();
        Ok(())
    }

    /// A node with a full disk takes no records from peers, so it has to catch up afterwards.
    fn watch_disk(&mut self, now: Instant) {
        if !self.storage.is_full() {
            return;
        }
        if self.next_probe.is_none() {
            tracing::warn!(
                "the disk is full, so this node only reads and deletes; free some space"
            );
        }
        self.is_current = false;
        if self.next_probe.is_none_or(|next| now >= next) {
            self.next_probe = Some(now.saturating_add(ROOM_INTERVAL));
            self.storage.probe();
        }
        if !self.storage.is_full() {
            tracing::info!("the disk has room again");
            self.next_probe = None;
            let peers: Vec<Id> = self.links.keys().copied().collect();
            peers.into_iter().for_each(|peer| self.disconnect(peer));
        }
    }

    /// Takes note when the node has caught up with the peers that it reaches, and with all members.
    fn settle(&mut self) {
        let view = self.view();
        let is_joining = self.meta.settled.is_empty() && self.meta.roster.is_alone();
        let is_behind = self.links.values().any(|link| !link.has_sent_all(view));
        if is_joining || is_behind || self.storage.is_full() {
            return;
        }
        let has_all = view.members.is_subset(self.connected());
        self.is_current |= has_all || !self.links.is_empty();
        if has_all && self.meta.settled != view.members {
            self.meta.settled = view.members;
            self.store_meta();
        }
        let is_first = view.members.iter().next() == Some(self.id.member());
        let is_upgraded = self
            .links
            .values()
            .all(|it| it.protocol == Protocol::Current);
        if has_all && is_first && is_upgraded && self.meta.cluster.is_none() {
            self.meta.cluster = Some(self.meta.incarnation());
            self.store_meta();
        }
    }

    /// This node and its connected peers.
    fn connected(&self) -> MemberSet {
        let nodes = self.links.keys().chain([&self.id]);
        nodes.map(|id| id.member()).collect()
    }

    /// Keeps a change of this node, and stages its copies for the other owners.
    fn publish_change(&mut self, hash: Key) {
        if self.change.records.is_empty() {
            return;
        }
        self.is_dirty = true;
        let owners = self.owners.of(hash);
        for (peer, link) in &mut self.links {
            if owners.contains(peer.member()) {
                link.send_copy(hash, &self.change);
            }
        }
        self.keep_change(hash);
    }

    fn keep_change(&mut self, hash: Key) {
        for frames in self.change.compact() {
            self.storage.pending.extend_from_slice(frames);
        }
        self.put_change(hash);
    }

    /// Puts the changed records into the store only.
    fn put_change(&mut self, hash: Key) {
        for record in frame::records(&self.change.records) {
            self.store.put(hash, self.owners.of(hash), record);
        }
        self.change.clear();
    }

    fn store_meta(&mut self) {
        Note::Meta(Box::new(self.meta.clone())).write(&mut self.storage.pending);
    }

    fn on_roster(&mut self, roster: &Roster) {
        let mut joined = self.meta.roster.clone();
        if !joined.join(roster) {
            return;
        }
        match hello::expulsion(self.id, &joined.0[&self.id]) {
            Some(why) => self.failure = Some(why),
            None => {
                self.meta.roster = joined;
                self.on_roster_changed();
            }
        }
    }

    fn on_roster_changed(&mut self) {
        let before = core::mem::replace(&mut self.owners, self.meta.roster.owners()).view;
        let view = self.view();
        if view.members != before.members {
            self.store.place(&self.owners);
        }
        // New members only take keys away, and this node gets no more copies of those.
        if !self.meta.settled.is_empty() {
            self.meta.settled = self.meta.settled | view.members;
        }
        self.store_meta();
        self.is_dirty = true;
        self.sweep.abandon();
        let expelled = self
            .links
            .keys()
            .filter(|it| !view.admitted.contains(it.member()));
        let expelled: Vec<Id> = expelled.copied().collect();
        expelled.into_iter().for_each(|peer| self.disconnect(peer));
        for link in self.links.values_mut() {
            link.begin_again(&self.meta.roster);
        }
    }

    /// Stops the node, because a peer has proved that it has lost changes of its own.
    fn fail_with_amnesia(&mut self, witness: Id) {
        let (id, witness) = (self.id.number(), witness.number());
        self.failure = Some(format!(
            "node {id} has lost changes that node {witness} remembers, so its directory is an \
             older copy or damaged; {REPLACE}"
        ));
    }
}

/// What a node stores of itself, given what it has stored and how it is started.
fn complete(stored: Option<Meta>, id: Id, address: &str, start: Start) -> anyhow::Result<Meta> {
    let mut meta = stored.unwrap_or(Meta::new(id, Roster::default(), MemberSet::EMPTY));
    let fresh = Entry::new(address)?;
    let own = meta.roster.0.entry(id).or_insert(fresh);
    ensure!(!own.is_expelled(), "its node was expelled; {REPLACE}");
    if own.address.1 != address {
        own.address = (own.address.0 + 1, address.into());
    }
    if meta.roster.is_alone() {
        ensure!(
            start == Start::Bootstrap || meta.roster.0.len() == 1,
            "it holds a restored mesh, which cannot join another; leave out --join"
        );
        (meta.settled, meta.cluster) = match start {
            Start::Bootstrap => (MemberSet::single(id.member()), Some(meta.incarnation())),
            Start::Join => (MemberSet::EMPTY, None),
        };
    }
    Ok(meta)
}

/// The frame at the front of bytes that this node has encoded itself.
fn reread(mut frame: &[u8]) -> Option<Message<'_>> {
    match frame::take(&mut frame) {
        Ok(Some(Frame::Message(message))) => Some(message),
        _ => None,
    }
}
