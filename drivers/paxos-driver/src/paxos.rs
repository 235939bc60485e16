//! The Multi-Paxos node, with the log, membership and catch-up that the driver needs.
//!
//! `paxos_core::multi` decides the slots of one *epoch*, which is a period of fixed membership.
//! This module moves its decisions to the committed log. A *vote* is a value that this node has
//! accepted for a slot. A *marker* is a new leader's first value, which begins a term (see
//! `crate::log`).
//!
//! Members also send each other a `Status` as a heartbeat. From it they learn which node leads,
//! which members are behind, and whether a disk has lost data.
//!
//! This file has the state, and the steps that follow every input. The submodules add the methods
//! for one concern each, and `protocol` is the driver's entry point.

mod catch_up;
mod epochs;
mod frames;
mod leading;
mod protocol;
mod reads;
mod start;
mod storage;

use clocks::{Duration, Instant, Jitter, Latest, Reading};
use heapless::Vec;
use paxos_core::multi::{self, Multi, Survey};
use quorum::NodeId;
use quorum::systems::Threshold;
use raft_core::adapter::Common;
use raft_core::{Event, LogIndex, Role, Term};

use crate::Value;
use crate::configuration::Configuration;
use crate::log::{Log, Refusal, entry_of, skips_marker, slot_after};
use crate::record::Owner;
use crate::wire::{CatchUpRequest, Status};
use catch_up::CatchUp;
use leading::Leading;
use reads::Reads;
use storage::Storage;

/// This node's protocol state for the current epoch, if it is a member.
#[derive(Clone, Debug)]
struct Acceptor<V, const N: usize, const W: usize> {
    multi: Multi<V, Threshold, Threshold, N, W>,
    /// Runs the quorum reads.
    survey: Survey,
}

/// What this node knows of another member.
#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    /// The member's latest status. Its other frames are ignored until the first one arrives.
    status: Option<Status>,
    /// When that status arrived.
    #[cfg(feature = "std")]
    status_heard: Instant,
    /// The commit index in the member's latest frame.
    commit: LogIndex,
    /// The highest stored index that the member has reported. It is echoed in each status, so that
    /// a member whose disk was rolled back notices that.
    stored: LogIndex,
    /// When the member's last frame arrived.
    heard: Instant,
    /// Like `heard`, but counts only the frames that it sent while it could hear this node.
    contact: Instant,
    /// Whether a status has to be sent to the member.
    is_status_due: bool,
    /// The member's latest catch-up request, and when that arrived.
    request: Option<(CatchUpRequest, Instant)>,
    /// Whether `request` still has to be answered.
    is_answer_due: bool,
}

/// The state that events have reported so far. A difference from the current state is an event.
#[derive(Clone, Copy, Debug, Default)]
struct Reported {
    /// `None` until the first event.
    role: Option<(Role, Term)>,
    leader: (Option<NodeId>, Term),
    /// The index of the configuration, and whether its change was still joint.
    configuration: (LogIndex, bool),
    is_removed: bool,
    /// Whether a write of this node has exceeded its timeout.
    is_stalled: bool,
}

/// A member of a Multi-Paxos group of up to `N` members, as a sans-IO state machine. The committed
/// log is in the memory `B`, and up to `W` values of type `V` are in flight; `W` is a power of two.
/// [`Node`](crate::Node) and the server drive it through [`Protocol`](crate::Protocol).
///
/// - **Slots.** [`Multi`] decides them. A chosen slot moves to the committed log at once, so votes
///   are kept only for the slots in flight. A command is stored twice, as a vote and as an entry,
///   and the second write is batched with the next vote.
/// - **Terms** count the leaders along the committed log, so that each command has one outcome.
/// - **Catching up.** A member that lacks chosen entries asks for them, and gets entries or a
///   snapshot from the leader or, without one, from any member. That also brings it into a later
///   epoch.
/// - **Members** change from one epoch to the next. The change is *joint* until a majority of the
///   new voters has stored it. Until then removed members stay, and no other change begins.
/// - **Incarnations.** A vote counts only for the cluster, epoch and incarnation that its frame
///   names, so a member with an empty disk is a new member. A member whose disk is an older copy
///   stops when another member shows that it had reported more. A member also stops if the votes of
///   such a copy have helped to replace its committed entries.
/// - **Reads** are quorum reads ([`Survey`]), at any member.
#[derive(Clone, Debug)]
pub struct Paxos<B, V, const N: usize, const W: usize> {
    settings: Common,
    /// This node's group and identity.
    owner: Owner,
    log: Log<B, N>,
    /// The configuration that `acceptor` and `peers` belong to. It follows that of the log at once.
    configuration: Configuration<N>,
    /// `None` while this node is not a member of `configuration`.
    acceptor: Option<Acceptor<V, N, W>>,
    /// Indexed by the member's position in the configuration.
    peers: [Peer; N],
    /// Non-members whose status has not been answered yet.
    non_members: Vec<NodeId, N>,
    /// A majority of this epoch's voters is not yet known to have stored its configuration.
    is_joint: bool,
    /// This node was a member, and a completed change has removed it.
    is_removed: bool,
    /// This node has stopped for good, because its disk or another member's has lost stored state.
    has_amnesia: bool,
    /// The loss behind `has_amnesia` is another member's, and not this node's own. Only servers
    /// tell the two apart.
    #[cfg(feature = "std")]
    is_contradicted: bool,
    /// The highest term in the log or in any status.
    term: Term,
    /// The node that claims to lead in `term`.
    leader: Option<NodeId>,
    /// When the leader was last heard from.
    leader_heard: Instant,
    leading: Leading,
    storage: Storage,
    catch_up: CatchUp<N>,
    reads: Reads,
    /// An estimate of the total size of the votes, for limiting their memory while this node lags.
    vote_bytes: usize,
    /// The latest time that the driver has passed in.
    clock: Latest,
    next_heartbeat: Instant,
    /// The random number generator, for ids and seeds.
    jitter: Jitter,
    reported: Reported,
    /// A pending event that cannot be derived from the node's state.
    event: Option<Event>,
}

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    const fn me(&self) -> NodeId {
        self.owner.identity.node
    }

    const fn commit_index(&self) -> LogIndex {
        self.log.end.id.index
    }

    fn multi(&self) -> Option<&Multi<V, Threshold, Threshold, N, W>> {
        self.acceptor.as_ref().map(|acceptor| &acceptor.multi)
    }

    fn multi_role(&self) -> multi::Role {
        self.multi().map_or(multi::Role::Follower, Multi::role)
    }

    /// The other members, each with this node's knowledge of it.
    fn others(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        let nodes = self
            .configuration
            .members
            .iter()
            .map(|seat| seat.identity.node);
        nodes
            .zip(&self.peers)
            .filter(|(node, _)| *node != self.me())
    }

    fn peer(&self, node: NodeId) -> Option<&Peer> {
        self.others()
            .find(|(other, _)| *other == node)
            .map(|(_, peer)| peer)
    }

    /// The time that has passed since `earlier`.
    fn since(&self, earlier: Instant) -> Duration {
        self.clock.now().saturating_since(earlier)
    }

    /// Whether `earlier` lies within the longest election timeout before now.
    fn is_recent(&self, earlier: Instant) -> bool {
        self.since(earlier) < self.settings.election_timeout_max
    }

    /// Whether frames have recently passed between this node and `peer` in both directions.
    fn is_responsive(&self, peer: &Peer) -> bool {
        peer.status.is_some_and(|status| status.hears_you) && self.is_recent(peer.contact)
    }

    /// Schedules a status for every other member.
    fn schedule_statuses(&mut self) {
        self.peers
            .iter_mut()
            .for_each(|peer| peer.is_status_due = true);
        #[cfg(feature = "std")]
        self.skip_fellow_learners();
    }

    /// On a server's learner: cancels the statuses for the other learners, which may be dozens.
    ///
    /// Their statuses are still answered. One that leads or is ahead may have been promoted without
    /// this node's knowledge, so it stays in contact.
    #[cfg(feature = "std")]
    fn skip_fellow_learners(&mut self) {
        if self.acceptor.is_none() || self.is_voter() {
            return;
        }
        let commit = self.commit_index();
        let oldest = self
            .clock
            .now()
            .saturating_sub(self.settings.election_timeout_max);
        for (seat, peer) in self.configuration.members.iter().zip(&mut self.peers) {
            if seat.standing == raft_core::Standing::Learner {
                // The version and the limits in a status hold only while it is renewed.
                peer.status = peer.status.filter(|_| peer.heard >= oldest);
                peer.is_status_due = peer
                    .status
                    .is_some_and(|status| status.leads || peer.commit > commit);
            }
        }
    }

    /// Reads the clock. After a backward correction, all timers restart from the corrected time.
    fn observe(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.clock.observe(now) {
            for peer in &mut self.peers {
                peer.heard = now;
                peer.contact = now;
                peer.request = None;
                // The age of the status is unknown, so it gets the earliest time.
                #[cfg(feature = "std")]
                {
                    peer.status_heard = Instant::ZERO;
                }
            }
            self.next_heartbeat = now;
            self.leader_heard = now;
            self.leading.restart_timers(now);
            self.catch_up.restart_timers(now);
        }
    }

    /// Runs the steps that follow every input.
    fn advance(&mut self) {
        self.learn();
        self.end_joint();
        self.update_leadership();
        self.advance_reads();
    }

    /// Moves chosen values from the votes to the committed log.
    fn learn(&mut self) {
        while let Some(Acceptor { multi, .. }) = &mut self.acceptor
            && let slot = slot_after(self.log.end.id.index)
            && slot < multi.chosen()
            && let Some((_, decision)) = multi.vote(slot)
        {
            if cfg!(feature = "std") && skips_marker(self.log.end.id, decision) {
                return self.stop_contradicted();
            }
            let entry = entry_of(self.log.end.id, decision);
            let begins_term = entry.id.term > self.log.end.id.term;
            let len = entry.payload.len();
            if let Err(refusal) = self.log.push(&entry) {
                // The value stays among the votes, and is tried again after the next input.
                return self.note_refusal(refusal);
            }

            let _ = multi.poll_chosen();
            multi.compact(slot.plus(1));
            self.leading.note_chosen(len);
            self.note_committed();
            // The successor is told to campaign once nothing is in flight. Servers answer a read
            // only when they know that its node has their term.
            if self.leading.successor().is_some() || (cfg!(feature = "std") && begins_term) {
                // Two things cannot wait for the next heartbeat. The target of a leadership
                // transfer is told to campaign as soon as nothing is in flight. And on servers,
                // other members answer this node's reads only once they know that its log has the
                // new term.
                self.schedule_statuses();
            }
        }
    }

    /// Follows the term and the epoch of the committed log, after it has grown.
    fn note_committed(&mut self) {
        self.catch_up.note_progress(self.clock.now());
        self.note_term(self.log.end.id.term);
        if self.log.configuration.epoch != self.configuration.epoch {
            self.enter_epoch(multi::Recovered::blank());
        }
    }

    /// Moves to `term` if it is newer. Its leader is not known yet.
    fn note_term(&mut self, term: Term) {
        if term > self.term {
            self.term = term;
            self.leader = None;
            self.leading.depose();
        }
    }

    /// Stops this node, because another member's committed log differs from this node's.
    const fn stop_contradicted(&mut self) {
        self.has_amnesia = true;
        #[cfg(feature = "std")]
        {
            self.is_contradicted = true;
        }
    }

    /// Reports a full log window to the driver, if that is why the log has refused an entry.
    fn note_refusal(&mut self, refusal: Refusal) {
        if refusal == Refusal::NoRoom {
            self.event = Some(Event::WindowFull);
        }
    }
}

#[cfg(feature = "defmt")]
impl<B, V, const N: usize, const W: usize> defmt::Format for Paxos<B, V, N, W> {
    fn format(&self, f: defmt::Formatter<'_>) {
        let (epoch, commit) = (self.log.configuration.epoch, self.log.end.id);
        defmt::write!(
            f,
            "Paxos {{ epoch: {}, commit: {}, leader: {}, .. }}",
            epoch,
            commit,
            self.leader
        );
    }
}
