//! The handshake's checks for restored and recovered clusters. [`crate::peer`] states the rules.
//!
//! Such a cluster is a *copy* or the *successor* of another. Two successors of the same cluster are
//! *siblings*, or rivals. A cluster has *grown* once a second node has joined it.
//!
//! The cluster's *lineage* records its origin. A *probe* is a handshake with an address of the
//! replaced cluster, which a successor makes to find old members and siblings.

use std::time::{Duration, Instant};

use super::{Peers, State};
use crate::peer::lineage::{self, Lineage};
use crate::peer::{Closed, Conflict, Greeting, Refusal, Stop, Succession};
use crate::{ClusterId, Directory, Error};

/// A conflict is reported for this long after it was last seen.
const CONFLICT_TIME: Duration = Duration::from_secs(60);

/// How a greeting has reached this node.
#[derive(Clone, Copy)]
pub(in crate::peer) enum Source {
    /// The peer has dialled this node, or has answered at the address of a node that is no member.
    Hello,
    /// The peer has answered a dial to the address of a current member.
    Member,
    /// The peer has answered a probe.
    Probe,
}

/// The part of a node's `State` that concerns restored and recovered clusters.
#[derive(Debug, Default)]
pub(super) struct SuccessionState {
    /// The cluster from whose backup this node's cluster was restored.
    pub(super) predecessor: Option<ClusterId>,
    /// The backup that this node is about to restore; see `Settings::backup`.
    pub(super) backup: Option<u64>,
    pub(super) lineage: Option<Lineage>,
    /// The latest conflict with another cluster, and when it was last seen.
    conflict: Option<(Conflict, Instant)>,
    /// A conflict that is still to be logged, once the lock is released.
    unlogged: Option<Conflict>,
    /// See [`Peers::set_federation`].
    federation: Option<ClusterId>,
    /// The addresses at which other clusters of that federation do not answer.
    missing_neighbours: Vec<String>,
    pub(super) is_learner: bool,
    /// See [`Peers::begin_bootstrap`].
    pub(super) is_bootstrapping: bool,
    /// The lineage was set while the node ran, so earlier handshakes lack it.
    is_lineage_late: bool,
}

/// The contents of the files `lineage` and `replaced`, kept so that only changes are written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Stored {
    pub(super) lineage: Option<Lineage>,
    pub(super) stop: Option<Stop>,
}

impl Stored {
    /// Brings the files up to date with the state. The lock is not held during the writes.
    pub(super) fn update(
        &mut self,
        state: &std::sync::Mutex<State>,
        directory: &mut dyn Directory,
    ) -> Result<(), Error> {
        let (own, lineage, stop) = {
            let state = crate::peer::lock(state);
            (
                state.identity.cluster,
                state.succession.lineage.clone(),
                state.stop,
            )
        };

        if let (Some(own), Some(Stop::Replaced { peer, cluster })) = (own, stop)
            && stop != self.stop
        {
            lineage::store_stop(directory, own, (peer, cluster))?;
            self.stop = stop;
        }
        if let Some(lineage) = lineage.filter(|current| Some(current) != self.lineage.as_ref()) {
            lineage.overwrite(directory)?;
            self.lineage = Some(lineage);
        }
        Ok(())
    }
}

impl Greeting {
    /// The lineage in this greeting, if it belongs to the sender's current cluster.
    pub fn own_lineage(&self) -> Option<&Lineage> {
        self.lineage
            .as_ref()
            .filter(|lineage| Some(lineage.cluster) == self.identity.cluster)
    }
}

impl Peers {
    /// The lineage of this node's cluster, if that was restored or recovered.
    pub fn lineage(&self) -> Option<Lineage> {
        self.state().own_lineage().cloned()
    }

    /// Like [`settle`](Self::settle), but only against the cluster that the backup came from, and
    /// only for this start. A cluster that was restored earlier at this address still stops the
    /// node.
    pub fn set_predecessor(&self, cluster: ClusterId) {
        self.state().succession.predecessor = Some(cluster);
    }

    /// Gives a running cluster its lineage, unless it has one that is as firmly decided. The other
    /// members learn it, and a node with a directory stores it.
    pub fn set_lineage(&self, mut lineage: Lineage) {
        let mut state = self.state();
        let is_news = |own: &Lineage| own.authority() < lineage.authority();
        if state.own_lineage().is_none_or(is_news) {
            lineage.has_grown |= lineage.intent().is_some() && state.members.len() > 1;
            state.succession.lineage = Some(lineage);
            state.succession.is_lineage_late = true;
            state.note_change();
        }
    }

    /// Whether this node's cluster is a successor or a copy, if it is either.
    pub fn succession(&self) -> Option<Succession> {
        let state = self.state();
        let mut succession = state.own_lineage()?.succession()?;
        succession.conflict = state.conflict();
        Some(succession)
    }

    /// The addresses that a transport without TCP should [probe](crate::peer::Connection::probe)
    /// each second.
    pub fn addresses_to_probe(&self) -> Vec<String> {
        self.state().addresses_to_probe()
    }

    /// Says that this node's cluster is in a [federation](crate::peer#federations). `missing` has
    /// the addresses at which its other clusters no longer answer. They are probed for a successor.
    pub fn set_federation(&self, federation: ClusterId, missing: Vec<String>) {
        let mut state = self.state();
        if state.succession.missing_neighbours.is_empty() && !missing.is_empty() {
            // The keeper starts the probes.
            state.note_change();
        }
        state.succession.federation = Some(federation);
        state.succession.missing_neighbours = missing;
    }

    /// Logs a new conflict. The lock is free meanwhile, so that a blocked log holds up no status.
    pub(in crate::peer) fn log_conflict(&self) {
        let conflict = self.state().succession.unlogged.take();
        if let (Some(conflict), None) = (conflict, self.stop()) {
            crate::log!(error, "{conflict}");
        }
    }

    /// Says whether this node is a member without a vote, whose answer prevents no recovery.
    pub fn set_learner(&self, is_learner: bool) {
        self.state().succession.is_learner = is_learner;
    }

    /// Says that this node's cluster is new and serves nothing yet. Until
    /// [`end_bootstrap`](Self::end_bootstrap) even a copy can [displace](Stop::Displaced) the node,
    /// which may be a member of that copy whose directory was wiped.
    pub fn begin_bootstrap(&self) {
        self.state().succession.is_bootstrapping = true;
    }

    /// Call it before a new cluster serves.
    pub fn end_bootstrap(&self) {
        self.state().succession.is_bootstrapping = false;
    }
}

impl State {
    /// The lineage of this node's cluster. The stored one may be for a cluster that is not created
    /// yet, or that an interrupted start did not create.
    pub(in crate::peer) fn own_lineage(&self) -> Option<&Lineage> {
        self.succession.lineage.as_ref().filter(|lineage| {
            Some(lineage.cluster) == self.identity.cluster && !lineage.is_proposal()
        })
    }

    /// Whether this node's lineage was set after it had sent `hello`.
    pub(in crate::peer) fn is_lineage_missing_from(&self, hello: &Greeting) -> bool {
        self.succession.is_lineage_late && hello.lineage.is_none()
    }

    /// A recovered node knows its federation from its lineage, before the program has read its log.
    pub(super) fn federation(&self) -> Option<ClusterId> {
        self.succession
            .federation
            .or_else(|| self.own_lineage()?.own_federation())
    }

    /// The backup that this node's cluster has begun with, or is to begin with.
    pub(super) fn backup(&self) -> Option<u64> {
        self.own_lineage()
            .map_or(self.succession.backup, |own| own.backup)
    }

    /// Stops this node if the peer's cluster has replaced this node's.
    pub(in crate::peer) fn check_successor(
        &mut self,
        peer: &Greeting,
        source: Source,
    ) -> Result<(), Closed> {
        let (Some(own), Some(theirs)) = (self.identity.cluster, peer.own_lineage()) else {
            return Ok(());
        };
        let is_other = theirs.cluster != own && peer.identity.program == self.identity.program;
        if !(is_other && theirs.is_successor_at(&peer.address)) {
            return Ok(());
        }

        // Between two federations the ranks of single clusters do not count, or each federation
        // could lose some of its clusters.
        if theirs.replaces_federation(self.federation()) {
            return Err(self.halt_replaced(peer, theirs));
        }
        if self
            .own_lineage()
            .is_some_and(|own| own.replaces_federation(peer.federation))
        {
            return Ok(());
        }

        // `supersedes` covers both a successor of this cluster and a sibling of higher rank.
        let is_superseded = theirs.supersedes(own, self.own_lineage());
        let sibling = self.own_lineage().filter(|own| own.is_sibling_of(theirs));
        let have_both_grown = sibling.is_some_and(|own| own.has_grown && theirs.has_grown);
        let is_binding = match source {
            Source::Member => true,
            // The later one has taken no address of this cluster, so it need not be a correction.
            Source::Hello | Source::Probe if have_both_grown => false,
            Source::Probe => true,
            Source::Hello => !theirs.is_unproven_legacy(),
        };
        if have_both_grown {
            self.raise(Conflict::SecondSuccessor(theirs.cluster));
        }
        if !(is_superseded && is_binding) {
            return Ok(());
        }
        Err(self.halt_replaced(peer, theirs))
    }

    fn halt_replaced(&mut self, peer: &Greeting, theirs: &Lineage) -> Closed {
        let closed = self.halt(Stop::Replaced {
            peer: peer.node(),
            cluster: theirs.cluster,
        });
        self.note_change();
        closed
    }

    /// The conflict to report, unless it is old or the operator has settled it.
    fn conflict(&self) -> Option<Conflict> {
        let (conflict, seen) = self.succession.conflict?;
        let own = self.own_lineage()?;
        let is_open = match conflict {
            Conflict::DialledByOriginal(_) => own.is_inferred_copy(),
            Conflict::SecondSuccessor(_) => true,
        };
        (is_open && seen.elapsed() < CONFLICT_TIME).then_some(conflict)
    }

    fn raise(&mut self, conflict: Conflict) {
        if self.conflict().is_none() {
            self.succession.unlogged = Some(conflict);
        }
        self.succession.conflict = Some((conflict, Instant::now()));
    }

    /// Refuses a dialer whose cluster was replaced by this node's. The answer tells the dialer so.
    pub(in crate::peer) fn check_predecessor(&mut self, peer: &Greeting) -> Result<(), Refusal> {
        let (Some(theirs), Some(own)) = (peer.identity.cluster, self.own_lineage()) else {
            return Ok(());
        };
        let is_active = self.stop.is_none() && own.is_successor_at(&self.announce);
        let is_superseded = own.replaces_peer(peer) || own.supersedes(theirs, peer.own_lineage());
        if is_active && theirs != own.cluster && is_superseded {
            return Err(Refusal::Replaced(theirs));
        }
        if own.is_inferred_copy() && own.replaces_peer(peer) {
            self.raise(Conflict::DialledByOriginal(theirs));
        }
        Ok(())
    }

    /// Refuses the peer if one of the two nodes is about to restore a backup, and the other does
    /// not come from the same backup. Stops this node if a running cluster knows its address.
    pub(super) fn check_backup(&mut self, peer: &Greeting) -> Result<(), Closed> {
        if self.backup() == peer.backup {
            return Ok(());
        }

        let is_restoring = self.identity.cluster.is_none() && self.succession.backup.is_some();
        let remembered = peer.remembers.as_ref().map(|seen| &seen.address);

        // A running cluster knows this address, so the restore must not go ahead. Otherwise a drill
        // at the address of a member that is down would stop that cluster.
        if let Some(cluster) = peer.identity.cluster
            && is_restoring
            && remembered == Some(&self.announce)
        {
            let peer = peer.node();
            return Err(self.halt(Stop::StillRunning { peer, cluster }));
        }

        if is_restoring || (peer.identity.cluster.is_none() && peer.backup.is_some()) {
            return Err(Refusal::Backup.into());
        }
        Ok(())
    }

    /// Marks the cluster as grown, because this node has met another member. It adopts that
    /// member's lineage if it has none, or one of less authority. `has_met_this_node` says that the
    /// member has already accepted this node.
    ///
    /// A new member must not count the cluster as grown before the bootstrap node does. Otherwise a
    /// rival could stop the bootstrap node, and be stopped by the new member.
    pub(super) fn share_lineage(&mut self, member: &Greeting, has_met_this_node: bool) {
        let theirs = member.own_lineage();
        let theirs = theirs.filter(|theirs| theirs.has_grown || has_met_this_node);
        let news = match (self.own_lineage(), theirs) {
            (Some(own), Some(theirs)) if own.authority() < theirs.authority() => Some(theirs),
            (Some(own), _) => Some(own).filter(|own| !own.has_grown),
            (None, theirs) => theirs,
        };
        if let Some(mut lineage) = news.cloned() {
            lineage.has_grown = true;
            self.succession.lineage = Some(lineage);
            self.note_change();
        }
    }

    /// Whether this node may have to probe, now or once it has created its cluster.
    pub(super) fn may_probe(&self) -> bool {
        !self.succession.missing_neighbours.is_empty()
            || self
                .succession
                .lineage
                .as_ref()
                .is_some_and(|lineage| lineage.is_successor_at(&self.announce))
    }

    pub(in crate::peer) fn addresses_to_probe(&self) -> Vec<String> {
        if self.stop.is_some() {
            return Vec::new();
        }
        [
            self.replaced_addresses(),
            self.succession.missing_neighbours.clone(),
        ]
        .concat()
    }

    /// The replaced clusters' addresses at which another cluster may run.
    fn replaced_addresses(&self) -> Vec<String> {
        let lineage = self.own_lineage();
        let Some(lineage) = lineage.filter(|own| own.is_successor_at(&self.announce)) else {
            return Vec::new();
        };

        // Only connected members are skipped, because a recovered directory also remembers members
        // of the old cluster, under the same ids.
        let is_connected_member = |address: &String| {
            let mut connected = self
                .members
                .iter()
                .filter(|member| self.speakers.contains(**member));
            connected.any(|member| {
                let seen = self.history.sighting(*member, None);
                seen.is_some_and(|seen| seen.address == *address)
            })
        };
        let is_foreign =
            |address: &&String| **address != self.announce && !is_connected_member(address);
        lineage
            .addresses
            .iter()
            .filter(is_foreign)
            .cloned()
            .collect()
    }
}
