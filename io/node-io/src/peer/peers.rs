//! The state that all connections of one node share, and the rules for admitting a peer.
//!
//! Connections lock the `State` to check their peer's greeting, and to record what they learn from
//! it. They never touch the disk: a background thread, the keeper, stores each change afterwards.
//!
//! The [parent module](super) explains start numbers, which detect a directory that was rolled
//! back, and lineages, which tell a restored cluster from the one that it replaces.
//!
//! A cluster that was restored or recovered from another is its *successor* or a *copy*. A node's
//! *succession* is its stored part in this: its lineage, and whether it was replaced.
//! `Stop::Replaced` ends a node whose cluster has a successor. `Closed::Replaced` is unrelated: it
//! ends one connection that is no longer needed.

mod listening;
mod on_demand;
mod sightings;
mod succession;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::ops::DerefMut;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::greeting::is_plain;
use super::speakers::Speakers;
use super::{Closed, Greeting, History, Lineage, Refusal, Settings, Stop};
use super::{lineage, lock, probe};
use crate::identity::check_program;
use crate::net::Loopback;
use crate::sorted::SortedSet;
use crate::{ClusterId, Complaints, Directory, Error, Identity, random};
pub(super) use succession::Source;
use succession::{Stored, SuccessionState};

/// A running node draws a new start number this often.
const RENEWAL_TIME: Duration = Duration::from_secs(3600);
/// The delay before a failed write of the history is retried.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// A node's knowledge of itself and its peers, which all of its connections share. Clones refer to
/// the same node.
#[derive(Clone, Debug)]
pub struct Peers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    settings: Settings,
    complaints: Complaints,
    state: Arc<Mutex<State>>,
    /// The thread that owns the directory, and stores the changes of `state`.
    keeper: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) identity: Identity,
    /// The address at which peers reach this node.
    announce: String,
    /// The address at which it listens, unless a proxy stands before that.
    bound: Option<SocketAddr>,
    /// Set if that is a loopback address, once another machine has been dialled.
    loopback: Option<Loopback>,
    #[cfg(feature = "tls")]
    pub(super) trials: super::trials::Trials,
    /// Differs between runs, so that peers can tell two processes with the same node id apart.
    process: u64,
    /// The latest start number that is stored. Only a stored number may be announced.
    pub(super) start: Option<u64>,
    history: History,
    /// Notifies the keeper thread of a change. Dropping it ends that thread.
    changed: Option<SyncSender<()>>,
    pub(super) members: SortedSet<NodeId>,
    /// The members that are dialled only when there is a frame for them.
    on_demand: SortedSet<NodeId>,
    /// Counts the changes of `members` and `on_demand`.
    pub(super) members_version: u64,
    /// The process that is connected under each peer's id.
    pub(super) speakers: Speakers,
    /// The number of connections that either end has refused.
    pub(super) refusals: u64,
    /// The first member of a cluster that has sought another node here, while this one had none.
    dialled_by: Option<(NodeId, ClusterId)>,
    /// Why this node has to stop. The first reason is kept.
    stop: Option<Stop>,
    succession: SuccessionState,
}

impl Peers {
    /// Loads the state of the node that owns this directory, and records a new start. A thread
    /// keeps the directory, and stores the files `peers`, `lineage` and `replaced` there, until the
    /// last clone and the last connection are dropped.
    ///
    /// # Errors
    ///
    /// One of those files is damaged or cannot be read, or the settings are not valid. If `peers`
    /// cannot be written, as on a full disk, the node warns and goes on with its previous start
    /// number.
    pub fn open(
        mut directory: impl Directory + Send + 'static,
        identity: Identity,
        settings: Settings,
    ) -> Result<Self, Error> {
        let history = History::load(&mut directory)?.unwrap_or_default();
        let mut stored = Stored {
            lineage: Lineage::load(&mut directory)?,
            stop: lineage::load_stop(&mut directory, identity.cluster)?,
        };

        let mut shared = Shared::new(identity, settings, history, random()?)?;
        let (changed, changes) = sync_channel(1);
        let state = Arc::clone(&shared.state);
        {
            let mut state = lock(&state);
            state.changed = Some(changed);
            state.succession.lineage.clone_from(&stored.lineage);
            state.stop = stored.stop.or(state.stop);
        }

        // The thread that sends probes is started only if the node turns out to need it.
        let probes_over_tcp = shared.settings.probes_over_tcp;
        let mut prober = probes_over_tcp.then(|| shared.without_directory());

        // The first start number is stored here, so that the first handshake can announce it.
        // `is_stored` says whether the latest writes succeeded. `renewed_at` is when a new start
        // number was last stored, or `None` if this run has stored none yet.
        let history = lock(&state).history.clone();
        let mut storable_sightings = history.sightings.clone();
        let mut is_stored = store(
            || lock(&state),
            &mut directory,
            history,
            Some(random()?),
            true,
        );
        let mut renewed_at = is_stored.then(Instant::now);

        let keep = move || {
            loop {
                // The lineage may be learned later, so this is checked after every change.
                if let Some(peers) = prober.take_if(|peers| peers.state().may_probe()) {
                    let thread = thread::Builder::new().name("probes".into());
                    if let Err(error) = thread.spawn(move || probe::run(&peers)) {
                        crate::log!(
                            warn,
                            "this node cannot look for a second successor: {error}"
                        );
                    }
                }

                // Wait for a change, for the next renewal, or for the retry of a failed write.
                let age = renewed_at.map_or(RENEWAL_TIME, |at| at.elapsed());
                let wait = if is_stored {
                    RENEWAL_TIME.saturating_sub(age)
                } else {
                    RETRY_TIME
                };
                if changes.recv_timeout(wait) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }

                // The lineage goes first. A member of a copy that remembered its peers without it
                // could displace another node. So new sightings wait until the lineage is stored.
                let mut history = lock(&state).history.clone();
                let updated = stored.update(&state, &mut directory);
                match updated {
                    Ok(()) => storable_sightings.clone_from(&history.sightings),
                    Err(_) => history.sightings.clone_from(&storable_sightings),
                }

                // The rest of the history is stored in any case, because it may record a rollback.
                // It gets a new start number if one is due.
                let is_renewal_due = renewed_at.is_none_or(|at| at.elapsed() >= RENEWAL_TIME);
                let start = random().ok().filter(|_| is_renewal_due);
                is_stored = store(|| lock(&state), &mut directory, history, start, is_stored);
                if is_stored && is_renewal_due {
                    renewed_at = Some(Instant::now());
                }

                // A failure to store `lineage` or `replaced` is retried in the same way.
                if let Err(error) = updated {
                    crate::log!(debug, "the succession is not stored yet: {error}");
                    is_stored = false;
                }
            }
        };
        let keeper = thread::Builder::new().name("peers".into()).spawn(keep);
        shared.keeper = Some(keeper.map_err(Error::io("a thread"))?);

        #[cfg(feature = "tls")]
        if let (super::Security::Tls(tls), true) = (&shared.settings.security, probes_over_tcp) {
            let started = super::trials::start(shared.without_directory(), tls.clone());
            started.map_err(Error::io("a thread"))?;
        }
        Ok(Self(Arc::new(shared)))
    }

    /// Creates a node that does no I/O, for a simulation or a node without a directory. The last
    /// start number in `history` is announced, and `process` has to differ from one run to the
    /// next.
    ///
    /// # Errors
    ///
    /// The name of the program or the announced address is not valid.
    pub fn new(
        identity: Identity,
        settings: Settings,
        history: History,
        process: u64,
    ) -> Result<Self, Error> {
        let shared = Shared::new(identity, settings, history, process)?;
        Ok(Self(Arc::new(shared)))
    }

    /// The settings that the node was created with.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Another handle to this node that does not keep its directory locked, as for a status.
    #[must_use]
    pub fn detached(&self) -> Self {
        self.0.without_directory()
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        self.state().identity.clone()
    }

    /// A copy of this node's current history.
    pub fn history(&self) -> History {
        self.state().history.clone()
    }

    /// Reports that the node has created or joined a cluster. Call it before the first frame of
    /// that cluster is sent. Until then the node talks to nodes of any cluster; from now on no
    /// frame of another cluster is delivered. This stores nothing; see [`Identity::store`].
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.state().identity.cluster = Some(cluster);
    }

    /// Sets all members, including this node if it is one. Their connections are never closed to
    /// make room.
    pub fn set_members(&self, members: impl IntoIterator<Item = NodeId>) {
        let mut state = self.state();
        state.members = members.into_iter().collect();
        state.members_version += 1;
    }

    /// Declares that this node's address is its own, whatever another cluster remembers. Call it
    /// for a cluster that was restored from a backup, whose old members may still be running.
    ///
    /// Otherwise a member of another cluster that has met this node's id at this address stops the
    /// node with [`Stop::Displaced`]. Meeting a member of its own cluster settles a node too.
    pub fn settle(&self) {
        self.state().settle();
    }

    /// How many connections this node has refused or was refused, since it started.
    pub fn refusals(&self) -> u64 {
        self.state().refusals
    }

    /// The first member of a cluster that has dialled this address for another node, while this
    /// node had no cluster, and that member's cluster. This node may have lost its id with its
    /// directory, so it should create no cluster.
    pub fn dialled_by(&self) -> Option<(NodeId, ClusterId)> {
        self.state().dialled_by
    }

    /// Why this node has to stop, if it has to. From then on no connection carries a frame.
    /// [`Stop::RolledBack`] and [`Stop::Replaced`] are stored, at the latest when the last clone is
    /// dropped, and then hold for every later start in this cluster. The caller logs the stop.
    pub fn stop(&self) -> Option<Stop> {
        self.state().stop
    }

    pub(super) fn complaints(&self) -> &Complaints {
        &self.0.complaints
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }
}

/// Stores the history, with a new start number if one is given, and returns whether that worked. A
/// failure is logged only if the previous write succeeded (`was_stored`).
///
/// `history` is a copy, so that connections do not wait for the disk.
fn store<Guard: DerefMut<Target = State>>(
    lock: impl Fn() -> Guard,
    directory: &mut dyn Directory,
    mut history: History,
    start: Option<u64>,
    was_stored: bool,
) -> bool {
    if let Some(start) = start {
        history.add_start(start);
    }

    let stored = history.store(directory);
    match &stored {
        Ok(()) => {
            // Only the starts are copied back, because the rest may have changed during the write.
            let mut state = lock();
            state.start = history.starts.last().copied();
            state.history.starts = history.starts;
        }
        Err(error) if was_stored => crate::log!(warn, "rollback detection is out of date: {error}"),
        Err(_) => {}
    }
    stored.is_ok()
}

impl Shared {
    fn new(
        identity: Identity,
        settings: Settings,
        history: History,
        process: u64,
    ) -> Result<Self, Error> {
        check_program(&identity.program)?;
        if !is_plain(&settings.announce) {
            let rule = "an announced address has at most 255 bytes, and no blanks";
            return Err(Error::Misuse(rule));
        }
        let mut state = State::new(identity, &settings.announce, history, process);
        state.succession.backup = settings.backup;
        Ok(Self {
            settings,
            complaints: Complaints::default(),
            state: Arc::new(Mutex::new(state)),
            keeper: None,
        })
    }

    /// Another handle to the same state, for a thread that must not keep the directory locked.
    fn without_directory(&self) -> Peers {
        Peers(Arc::new(Self {
            settings: self.settings.clone(),
            complaints: Complaints::default(),
            state: Arc::clone(&self.state),
            keeper: None,
        }))
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        // Once its channel is closed, the thread stores any last change and releases the directory.
        if let Some(keeper) = self.keeper.take() {
            lock(&self.state).changed = None;
            let _ = keeper.join();
        }
    }
}

impl State {
    fn new(identity: Identity, announce: &str, history: History, process: u64) -> Self {
        // A stored rollback does not stop a new cluster that was recovered from this directory.
        let cluster = identity.cluster.map_or(0, ClusterId::value);
        let rolled_back = history.rolled_back.filter(|(_, stored)| *stored == cluster);
        Self {
            identity,
            announce: announce.to_owned(),
            bound: None,
            loopback: None,
            #[cfg(feature = "tls")]
            trials: Default::default(),
            process,
            start: history.starts.last().copied(),
            stop: rolled_back.map(|(peer, _)| Stop::RolledBack { peer }),
            history,
            changed: None,
            members: SortedSet::new(),
            on_demand: SortedSet::new(),
            members_version: 0,
            speakers: Speakers::default(),
            refusals: 0,
            dialled_by: None,
            succession: SuccessionState::default(),
        }
    }

    /// Whether a node that was opened with a directory still runs.
    pub(super) fn is_open(&self) -> bool {
        self.changed.is_some()
    }

    /// Checks a peer's hello or answer. An error refuses the peer, or stops this node.
    pub(super) fn check_greeting(&mut self, peer: &Greeting) -> Result<(), Closed> {
        let own = &self.identity;
        if peer.identity.program != own.program {
            return Err(Refusal::Program(peer.identity.program.clone()).into());
        }
        self.check(peer)?;
        self.check_backup(peer)?;

        let own = &self.identity;
        if let Some(wanted) = peer.to.filter(|to| *to != own.node) {
            let found = own.node;
            if let (None, Some(cluster)) = (own.cluster, peer.identity.cluster) {
                self.dialled_by.get_or_insert((peer.node(), cluster));
            }
            return Err(Refusal::Address { wanted, found }.into());
        }
        if peer.node() == own.node {
            return Err(Refusal::OwnId.into());
        }

        // A peer that has seen a start which is missing here proves that this directory is older.
        if let Some(seen) = &peer.remembers
            && seen.incarnation == own.incarnation
            && !self.history.starts.contains(&seen.start)
        {
            // Store the stop, because the next run may reach only peers that cannot detect the
            // rollback.
            let cluster = own.cluster.map_or(0, ClusterId::value);
            self.history.rolled_back = Some((peer.node(), cluster));
            self.note_change();
            return Err(self.halt(Stop::RolledBack { peer: peer.node() }));
        }

        if peer.identity.cluster == own.cluster {
            // This must precede the ping that tells the peer that this node has accepted it.
            // The peer's greeting alone does not show that the peer has accepted this node.
            let has_met_this_node = false;
            self.share_lineage(peer, has_met_this_node);
        }
        Ok(())
    }

    /// Checks the conditions that can change while a connection lasts: this node may have stopped,
    /// and either end may have learned its cluster.
    pub(super) fn check(&mut self, peer: &Greeting) -> Result<(), Closed> {
        if let Some(stop) = self.stop {
            return Err(Closed::Stop(stop));
        }

        let clusters = peer.identity.cluster.zip(self.identity.cluster);
        let Some((theirs, ours)) = clusters.filter(|(theirs, ours)| theirs != ours) else {
            return Ok(());
        };

        // The peer is in another cluster, and is at least refused. This node's directory was wiped
        // or swapped, and the node stops, if all of these hold:
        // 1. The peer wants to reach this node's id.
        // 2. It has met that id at this address. A peer with a wrong address in its list has not.
        // 3. This node has not claimed the address as its own; see `Peers::settle`.
        // 4. The peer's cluster is not the one from whose backup this start has restored.
        // 5. This node's lineage does not name the peer's cluster or federation as its origin.
        // 6. The peer's cluster is no copy, or this node's has never served.
        let remembered = peer.remembers.as_ref().map(|seen| &seen.address);
        if peer.to == Some(self.identity.node)
            && remembered.is_some_and(|address| !address.is_empty() && *address == self.announce)
            && self.history.settled.as_ref() != Some(&self.announce)
            && self.succession.predecessor != Some(theirs)
            && !self
                .own_lineage()
                .is_some_and(|own| own.replaces_peer(peer))
            && (self.succession.is_bootstrapping
                || !peer.own_lineage().is_some_and(Lineage::is_copy))
        {
            return Err(self.halt(Stop::Displaced {
                peer: peer.node(),
                cluster: theirs,
            }));
        }
        Err(Refusal::Cluster { theirs, ours }.into())
    }

    /// Stops this node, and returns the error that closes the calling connection.
    ///
    /// It logs nothing. The log may block, and this may be the thread on which the program has yet
    /// to record the stop.
    pub(super) fn halt(&mut self, stop: Stop) -> Closed {
        Closed::Stop(*self.stop.get_or_insert(stop))
    }

    /// Asks the keeper thread to store the state, without waiting for it.
    fn note_change(&self) {
        // If one notice is waiting, the thread will see this change too.
        let _ = self.changed.as_ref().map(|changed| changed.try_send(()));
    }
}
