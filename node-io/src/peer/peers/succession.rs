//! The handshake's checks for restored and recovered clusters. [`crate::peer`] states the rules.
//!
//! Such a cluster is a *successor* of the one that it replaces. Two successors of the same cluster
//! are *siblings*, or rivals, and only one of them may go on. A cluster has *grown* once a second
//! node has joined it. A *drill* is a trial restore, which must not stop the real cluster.
//!
//! The cluster's *lineage* records its origin. A *probe* is a handshake with an address of the
//! replaced cluster, which a successor makes to find siblings.

use quorum::NodeId;

use super::State;
use crate::peer::lineage::{self, Lineage};
use crate::peer::{Closed, Greeting, Refusal, Stop};
use crate::{Directory, Error};

/// An earlier sibling has to answer this many probes, a second apart, before a node yields to it.
const RIVAL_ANSWERS_MIN: u8 = 6;

/// How a greeting has reached this node.
#[derive(Clone, Copy)]
pub(in crate::peer) enum Source {
    /// The peer has dialled this node.
    Hello,
    /// The peer has answered a dial to the address of a current member.
    Member,
    /// The peer has answered a probe.
    Probe,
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
            (state.identity.cluster, state.lineage.clone(), state.stop)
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
    fn own_lineage(&self) -> Option<&Lineage> {
        self.lineage
            .as_ref()
            .filter(|lineage| Some(lineage.cluster) == self.identity.cluster)
    }
}

impl State {
    /// The lineage of this node's cluster. The stored one may be for a cluster that is not created
    /// yet, or that an interrupted start did not create.
    pub(in crate::peer) fn own_lineage(&self) -> Option<&Lineage> {
        self.lineage
            .as_ref()
            .filter(|lineage| Some(lineage.cluster) == self.identity.cluster)
    }

    /// The backup that this node's cluster has begun with, or is to begin with.
    pub(super) fn backup(&self) -> Option<u64> {
        self.own_lineage().map_or(self.backup, |own| own.backup)
    }

    /// Stops this node if the peer's cluster has replaced this node's. Unless the operator has
    /// asked for the replacement explicitly, only the answer to a dial counts, because it proves
    /// that the peer is at the address that was dialled.
    pub(in crate::peer) fn check_successor(
        &mut self,
        peer: &Greeting,
        source: Source,
    ) -> Result<(), Closed> {
        let (Some(own), Some(theirs)) = (self.identity.cluster, peer.own_lineage()) else {
            return Ok(());
        };
        // A successor at an address that the replaced cluster never had is a copy, and stops no
        // node unless the operator has asked for that.
        let is_other = theirs.cluster != own && peer.identity.program == self.identity.program;
        if !(is_other && theirs.is_active_at(&peer.address)) {
            return Ok(());
        }

        // `supersedes` covers both a successor of this cluster and a sibling of higher rank.
        let is_superseded = theirs.supersedes(own, self.own_lineage());
        let must_stop = match source {
            _ if theirs.is_explicit => is_superseded,
            Source::Hello => false,
            Source::Member => is_superseded,
            Source::Probe => self.yields_to_probed(peer.node(), theirs),
        };
        if !must_stop {
            return Ok(());
        }

        let closed = self.halt(Stop::Replaced {
            peer: peer.node(),
            cluster: theirs.cluster,
        });
        self.note_change();
        Err(closed)
    }

    /// Whether this node has to stop for the cluster of `node`, which has answered a probe.
    ///
    /// A probe reaches addresses that this cluster has given up, where a drill may run by now. So
    /// of two grown clusters the later one yields here, although it has the higher rank.
    fn yields_to_probed(&mut self, node: NodeId, theirs: &Lineage) -> bool {
        let Some(own) = self.own_lineage().filter(|own| own.is_sibling_of(theirs)) else {
            return false;
        };
        if own.is_explicit || !own.has_grown {
            // The special rule is only for grown clusters that are not explicit, so the rank
            // decides.
            return own.rank() < theirs.rank();
        }

        // This cluster has grown, so it yields neither to a single node nor to a later cluster.
        if !theirs.has_grown || own.rank() < theirs.rank() {
            return false;
        }

        // Wait before yielding. If this cluster has taken the address of a member of the earlier
        // cluster, it is a correction, and the earlier cluster stops in the meantime.
        let rival = (theirs.cluster, node);
        let answers = self.rival_answers.entry(rival).or_default();
        *answers = answers.saturating_add(1);
        *answers >= RIVAL_ANSWERS_MIN
    }

    /// Refuses a dialer whose cluster was replaced by this node's. The answer tells the dialer so.
    pub(in crate::peer) fn check_predecessor(&self, peer: &Greeting) -> Result<(), Refusal> {
        let (Some(theirs), Some(own)) = (peer.identity.cluster, self.own_lineage()) else {
            return Ok(());
        };
        let is_active = self.stop.is_none() && own.is_active_at(&self.announce);
        if is_active && theirs != own.cluster && own.supersedes(theirs, peer.own_lineage()) {
            return Err(Refusal::Replaced(theirs));
        }
        Ok(())
    }

    /// Refuses the peer if one of the two nodes is about to restore a backup, and the other does
    /// not come from the same backup. Stops this node if a running cluster knows its address.
    pub(super) fn check_backup(&mut self, peer: &Greeting) -> Result<(), Closed> {
        if self.backup() == peer.backup {
            return Ok(());
        }

        let is_restoring = self.identity.cluster.is_none() && self.backup.is_some();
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

    /// Marks the cluster as grown, because this node has met another member. A node without a
    /// lineage adopts that member's. `has_met_this_node` says that the member has already accepted
    /// this node.
    ///
    /// A new member must not count the cluster as grown before the bootstrap node does. Otherwise a
    /// rival could stop the bootstrap node, and be stopped by the new member.
    pub(super) fn share_lineage(&mut self, member: &Greeting, has_met_this_node: bool) {
        let theirs = member.own_lineage();
        let known = self
            .own_lineage()
            .or(theirs.filter(|theirs| theirs.has_grown || has_met_this_node));
        if let Some(known) = known
            && !self.own_lineage().is_some_and(|own| own.has_grown)
        {
            let mut lineage = known.clone();
            lineage.has_grown = true;
            self.lineage = Some(lineage);
            self.note_change();
        }
    }

    /// Whether this node may have to probe, now or once it has created its cluster.
    pub(super) fn may_probe(&self) -> bool {
        self.lineage
            .as_ref()
            .is_some_and(|lineage| lineage.is_active_at(&self.announce))
    }

    /// The replaced clusters' addresses at which another cluster may run.
    pub(in crate::peer) fn addresses_to_probe(&self) -> Vec<String> {
        let lineage = self.own_lineage().filter(|_| self.stop.is_none());
        let Some(lineage) = lineage.filter(|own| own.is_active_at(&self.announce)) else {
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
