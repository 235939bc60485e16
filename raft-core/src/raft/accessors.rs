//! The details of a [`Raft`] for monitoring and tests, and its `Clone`, `Eq`, `Hash` and `Debug`.
//!
//! Vocabulary:
//!
//! - The *window* holds the uncompacted log, and its *base* is the last compacted entry.
//! - A `Seat` is a member of a configuration, and its `Standing` is its role, such as voter or
//!   learner.
//! - A *slot* is a member's row in the member table.
//! - A *quiet* node is quiescent: its idle group has stopped heartbeats.

use core::fmt;
use core::hash::{Hash, Hasher};

use clocks::{Duration, Instant};
use quorum::{MemberSet, NodeId};

use super::Raft;
use crate::entry::Entry;
use crate::flight::InFlight;
use crate::node;
use crate::progress::{CatchingUp, MemberProgress};
use crate::slot::{Flow, find};
use crate::types::{EntryId, HardState, Identity, LogIndex};

/// # Inspection, for monitoring and tests
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Whether this node leads and has committed an entry of its own term.
    pub fn is_established(&self) -> bool {
        self.view().is_established()
    }

    /// Whether this node is quiescent, see [`quiet_after`](crate::ConfigBuilder::quiet_after).
    #[doc(alias = "is_quiescent")]
    pub fn is_quiet(&self) -> bool {
        self.view().is_quiet()
    }

    /// Term and vote, durable or not.
    pub fn hard_state(&self) -> HardState {
        self.node.storage.hard()
    }

    /// The term and vote that are durable.
    pub fn durable_hard_state(&self) -> HardState {
        self.node.storage.hard_durable().get()
    }

    /// On a candidate or pre-candidate: the members that have granted their vote, in order of node
    /// id. Otherwise empty.
    pub fn grants(&self) -> impl Iterator<Item = Identity> + '_ {
        let granted = match &self.node.role {
            node::Role::PreCandidate(votes) | node::Role::Candidate(votes) => votes.granted,
            node::Role::Follower(_) | node::Role::Leader(_) => MemberSet::EMPTY,
        };
        self.identities(granted)
    }

    /// On a candidate or pre-candidate: the voters that have refused it, in order of node id. A
    /// voter refuses if its log is newer, if it has voted for another node, or if it still hears a
    /// leader. Voters that are neither here nor in [`grants`](Raft::grants) have not answered.
    ///
    /// Each attempt asks all voters again, so the set is empty for one round trip per election
    /// timeout.
    pub fn refusals(&self) -> impl Iterator<Item = Identity> + '_ {
        let refused = match &self.node.role {
            node::Role::PreCandidate(votes) | node::Role::Candidate(votes) => votes.refused,
            node::Role::Follower(_) | node::Role::Leader(_) => MemberSet::EMPTY,
        };
        self.identities(refused)
    }

    fn identities(&self, members: MemberSet) -> impl Iterator<Item = Identity> + '_ {
        members
            .iter()
            .filter_map(|member| Some(self.node.slots.get(member.index())?.identity))
    }

    /// On a follower that has heard from its leader: the last index at which its log is known to
    /// match the leader's, durable or not.
    pub fn verified(&self) -> Option<LogIndex> {
        match &self.node.role {
            node::Role::Follower(follower) => follower.as_ref().map(|follower| follower.verified),
            node::Role::PreCandidate(_) | node::Role::Candidate(_) | node::Role::Leader(_) => None,
        }
    }

    /// The last compacted entry, which is the last one that the snapshot covers.
    pub fn base(&self) -> EntryId {
        self.node.window.base()
    }

    /// The last index that is durable on this node.
    pub fn durable(&self) -> LogIndex {
        self.node.storage.log_durable().get()
    }

    /// The index of the active configuration's entry; at or before the base if it comes from the
    /// snapshot.
    pub fn configuration_index(&self) -> LogIndex {
        self.node.membership.index
    }

    /// Whether the active configuration is a joint one.
    pub fn is_joint(&self) -> bool {
        self.node.membership.voters.is_joint()
    }

    /// Whether this node is a witness, which votes but never applies entries, leads or serves
    /// reads.
    pub fn is_witness(&self) -> bool {
        self.view().is_witness()
    }

    /// On a leader: the match index of `member`.
    pub fn matched(&self, member: NodeId) -> Option<LogIndex> {
        self.progress(member).map(|progress| progress.matched)
    }

    /// On a leader: the replication progress of `member`. For the leader itself, only `matched` is
    /// meaningful.
    pub fn progress(&self, member: NodeId) -> Option<MemberProgress> {
        if !self.is_leader() {
            return None;
        }
        let slot = find(&self.node.slots, member)?;
        let progress = &self.node.slots.get(slot.index())?.progress;
        Some(MemberProgress {
            matched: progress.matched,
            next: progress.next,
            room: progress.room,
            catching_up: match progress.flow {
                Flow::Probe { .. } => CatchingUp::Probing,
                Flow::Replicate(_) => CatchingUp::Replicating,
                Flow::Fetch { .. } => CatchingUp::Lending,
                Flow::Snapshot { index, offset, .. } => CatchingUp::Snapshot {
                    index,
                    stored: offset,
                },
            },
            contact: progress.heard_at,
        })
    }

    /// How long a voter refuses to vote after hearing from a leader. It is part of the group's
    /// configuration, and zero until one is known.
    pub fn stickiness(&self) -> Duration {
        self.node.membership.stickiness
    }

    /// On a leader: the appends in flight to `member`, as counted for
    /// [`in_flight`](crate::ConfigBuilder::in_flight).
    pub fn in_flight(&self, member: NodeId) -> Option<InFlight> {
        self.view().in_flight(member)
    }

    /// The size of the uncommitted entries in bytes, headers included; zero if the log is damaged.
    /// Takes O(1).
    pub fn uncommitted_bytes(&self) -> u32 {
        let bytes = self.view().uncommitted_bytes(self.memory.as_ref());
        bytes.unwrap_or_default()
    }

    /// The member that holds back [`compact`](Raft::compact) up to `index`, and when the hold
    /// expires. It is always `None` without
    /// [`hold_compaction`](crate::ConfigBuilder::hold_compaction).
    pub fn held(&self, index: LogIndex) -> Option<(NodeId, Instant)> {
        self.view().held(index)
    }

    /// The entry at `index`, if it is in the window.
    pub fn entry(&self, index: LogIndex) -> Option<Entry<'_>> {
        self.node.window.entry(self.memory.as_ref(), index)
    }

    /// Whether at least `percent` of the log window is used, or another entry as long as its
    /// longest would not fit. To decide when to compact, use
    /// [`snapshot_due`](Raft::snapshot_due), which also considers the other members.
    ///
    /// This also counts entries, because the window holds at most one per 32 bytes. Short commands
    /// reach that limit long before the [bytes](Raft::log_bytes) run out.
    pub fn is_log_filled(&self, percent: u8) -> bool {
        self.node.window.is_filled(percent)
    }

    /// The size of the entries in the log window, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.node.window.used() as usize
    }

    /// The log window's capacity for entries, in bytes. A leader refuses commands somewhat below
    /// it.
    pub fn log_bytes_max(&self) -> usize {
        self.node.window.capacity() as usize
    }

    /// The number of [reads](Raft::read) that are pending, or whose outcome has not been fetched.
    pub fn reads(&self) -> u64 {
        self.node.reads.count()
    }

    /// The target of the leadership transfer in progress.
    pub fn transferring_to(&self) -> Option<NodeId> {
        self.view().transferring_to()
    }

    /// Checks the node's invariants, for tests and simulators. Takes O(log window).
    ///
    /// # Errors
    ///
    /// A description of the violated invariant.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        self.view().check_invariants(self.memory.as_ref())
    }

    /// The part of [`check_invariants`](Raft::check_invariants) that does not scan the log. It
    /// takes O(members), so it can run after every step.
    ///
    /// # Errors
    ///
    /// A description of the violated invariant.
    #[doc(hidden)]
    pub fn check_numbers(&self) -> Result<(), &'static str> {
        self.view().check_without_log_scan()
    }

    /// The entries in the window, independent of their positions in the buffer.
    fn contents(&self) -> impl Iterator<Item = Entry<'_>> {
        self.node.window.contents(self.memory.as_ref()).3
    }

    fn base_configuration(&self) -> &[u8] {
        self.node.window.base_configuration(self.memory.as_ref())
    }
}

impl<B: Clone, const N: usize> Clone for Raft<B, N> {
    fn clone(&self) -> Self {
        Raft {
            node: self.node.clone(),
            memory: self.memory.clone(),
        }
    }

    /// Reuses the existing buffer.
    fn clone_from(&mut self, source: &Self) {
        self.node.clone_from(&source.node);
        self.memory.clone_from(&source.memory);
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> PartialEq for Raft<B, N> {
    fn eq(&self, other: &Self) -> bool {
        self.node == other.node
            && self.base_configuration() == other.base_configuration()
            && self.contents().eq(other.contents())
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Eq for Raft<B, N> {}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Hash for Raft<B, N> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.node.hash(state);
        self.base_configuration().hash(state);
        for entry in self.contents() {
            entry.hash(state);
        }
    }
}

impl<B, const N: usize> fmt::Debug for Raft<B, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.fmt(f)
    }
}
