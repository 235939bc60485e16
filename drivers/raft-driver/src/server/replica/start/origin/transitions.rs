//! Updates the [record of how the node came into its cluster](super) while the replica runs: when
//! admission has bootstrapped or joined a cluster, when a recovery completes, and when a restored
//! node has finished listening.
//!
//! A node that has restored a backup *listens* before it serves: it waits for messages from a
//! running cluster, in case the node has only lost its disk.

use std::io;

use clocks::Instant;
use raft_core::{GroupId, LogIndex};

use super::{Began, fingerprint};
use crate::admission;
use crate::message::DriverMessage;
use crate::server::apply::applier::Item;
use crate::server::replica::Replica;
use crate::server::replica::env::log;
use crate::server::report::restore_outcome::REJOINED;
use crate::server::{Consensus, RestoreOutcome, Stop};

impl Replica {
    /// Stores how the node has entered its cluster, before the journal gets a record that depends
    /// on that. The file is written only twice in a directory's lifetime, so the event loop may
    /// block.
    pub(in crate::server::replica) fn review_origin(&mut self) -> Result<(), Stop> {
        // Once the node has a cluster, the prepared restore is decided. If this node has
        // bootstrapped the cluster, the restored one takes its place. If it has joined a running
        // cluster, the restore is discarded, and the leader's snapshot has to replace the state.
        let has_begun = self.raft().is_some();
        if let Some(restored) = self.origin.prepared.take_if(|_| has_begun) {
            self.origin.needs_snapshot = !self.admission.is_founding();
            if self.admission.is_founding() {
                // Admission has just created an empty cluster, of which nothing is stored or sent.
                self.machine = admission::MaybeMember::Member(restored);
            }
        }

        self.review_restore();

        // The leader has sent its log from index 1 and no snapshot, so the log does not fit the
        // state.
        let has_first_entry = |raft: &Consensus| raft.entry(LogIndex::new(1)).is_some();
        if self.origin.needs_snapshot && self.raft().is_some_and(has_first_entry) {
            let why = "the running cluster has not begun with this node's backup; to join it, start \
                       with an empty state and without the backup";
            return Err(Stop::State(why.into()));
        }

        let Some(raft) = self.machine.raft() else {
            // This does nothing unless the node is listening. Its clock is zero at its start.
            if self.env.since(Instant::ZERO) >= self.env.listening_time() {
                return self.end_listening();
            }
            return Ok(());
        };

        // Record a new cluster, or the end of a bootstrap.
        let origin = &mut self.origin;
        let began = match (origin.began(), self.admission.is_founding()) {
            (None, true) => origin.founding(&self.admission),
            (None, false) if !raft.is_voter() => Began::Joined,
            (None | Some(Began::Founding(_)), false) => Began::Formed,
            (Some(_), _) => return Ok(()),
        };
        // This is the node's first cluster, so the state belongs to it from now on.
        if origin.began().is_none() {
            self.applying.batch.push(Item::Bind(raft.group()));
        }
        origin.replace(raft.group(), began).map_err(Stop::storage)
    }

    /// Finds out whether a start with a backup has begun a new cluster, or rejoined a running one.
    ///
    /// A new cluster grows from one voter to all initial members in one step, and only then gets
    /// its list of members. So a node that sees a list or several voters before it has a vote has
    /// come later. It cannot miss that, because it gets its vote only after it has acknowledged the
    /// configuration that made it a learner.
    fn review_restore(&mut self) {
        let origin = &mut self.origin;
        let Some(raft) = self.machine.raft().filter(|_| origin.is_restore_open) else {
            return;
        };
        if matches!(origin.began(), Some(Began::Restoring(_))) {
            return;
        }

        let has_formed = || raft.voters().count() > 1 || self.membership.list(raft).is_some();
        if raft.is_voter() {
            origin.restore_outcome = Some(RestoreOutcome::Restored);
        } else if origin.needs_snapshot || has_formed() {
            log!(warn, self.env, "{REJOINED}");
            origin.restore_outcome = Some(RestoreOutcome::Rejoined);
        }
        origin.is_restore_open = origin.restore_outcome.is_none();
    }

    /// Completes a start, once the journal has a record of the node's cluster. It binds the state
    /// to that cluster, and after a recovery it forgets the lost cluster.
    pub(in crate::server::replica::start) fn finish_origin(&mut self) -> io::Result<()> {
        let origin = &mut self.origin;
        let Some(raft) = self.machine.raft() else {
            return Ok(());
        };
        self.applying.bind(raft.group())?;
        if origin.is_recovering() {
            self.verifier.divergence.forget()?;
            origin.facts.drain(..origin.facts.len() - 1);
            origin.store()?;
        }

        // Until a restored node has finished listening, it appears to the others to be in no
        // cluster.
        if let (Some(Began::Restoring(_)), Some(_)) = (origin.began(), &origin.storage) {
            origin.held = self.machine.take();
        }
        Ok(())
    }

    /// Whether this node has stored a cluster whose first members have all joined.
    pub(crate) fn has_formed(&self) -> bool {
        let has_list = |raft| self.membership.list(raft).is_some();
        self.stored_group().is_some() && self.raft().is_some_and(has_list)
    }

    pub(crate) const fn is_listening(&self) -> bool {
        self.origin.is_listening()
    }

    /// The fingerprint of the backup that this node is restoring, while it is in no cluster yet.
    pub(crate) fn restoring(&self) -> Option<u64> {
        let backup = self.origin.backup.filter(|_| self.raft().is_none());
        backup.map(fingerprint)
    }

    /// Handles a message that arrives while the node listens for a running cluster.
    pub(in crate::server::replica) fn handle_while_listening(
        &mut self,
        message: DriverMessage<'_>,
    ) -> Result<(), Stop> {
        match message {
            DriverMessage::Member { group, .. } | DriverMessage::Newcomer { group, .. } => {
                self.note_known(group)
            }
            _ => Ok(()),
        }
    }

    /// Notes that a member of `cluster` knows this node. If the node is listening and has restored
    /// another cluster, this fails, and the node refuses to start again.
    pub(crate) fn note_known(&mut self, cluster: GroupId) -> Result<(), Stop> {
        let own = self.origin.held.as_ref().map(|raft| raft.group());
        let Some(own) = own.filter(|own| *own != cluster) else {
            return Ok(());
        };
        let stored = self.origin.replace(own, Began::Superseded(cluster.value()));
        stored.map_err(Stop::storage)?;
        Err(Stop::RestoredAgain(cluster))
    }

    /// Starts the restored cluster, because no member of a running one has been heard from. A
    /// runtime whose transport has a handshake can be sure of that sooner than the replica, and
    /// calls this early.
    pub(crate) fn end_listening(&mut self) -> Result<(), Stop> {
        let origin = &mut self.origin;
        if let Some(&Began::Restoring(backup)) = origin.began()
            && let Some(raft) = origin.held.take()
        {
            let stored = origin.replace(raft.group(), Began::Restored(backup));
            stored.map_err(Stop::storage)?;
            self.machine = admission::MaybeMember::Member(raft);
        }
        Ok(())
    }
}
