//! Automatic bootstrap and admission: nodes discover or create their group, and the leader adds
//! them.
//!
//! [`Node`](crate::Node) and the server each own an [`Admission`], pass it the admission messages,
//! and drive it in every turn (`exchange.rs`). The *seeds* are the nodes that a new node contacts.
//! To *found* a group is to bootstrap it, and the *founders* are its initial members. An
//! *incarnation* is one lifetime of a node's storage.
//!
//! A joining node repeats its request, and each time the leader takes the next step that is
//! possible. The leader keeps no state about the request, so a new leader continues where the old
//! one stopped.
//!
//! These rules make that safe:
//!
//! - *Only one group*: the seed with the lowest id bootstraps it, once all other seeds have
//!   recently answered that they are blank (have empty storage). So a seed that lost its disk waits
//!   instead of creating a second group. [`installation`] has the further rules of a `Node`.
//! - *No early data loss*: the bootstrap node accepts no command while it is the only voter. The
//!   group grows from one voter to all seeds in one step, because with two voters the failure of
//!   either would stop it. Until then the bootstrap node stores the initial members, which override
//!   the arguments of a restart: in its [records](founders), or on a server in the file `origin`.
//! - *A node that lost its disk* returns as a new incarnation. The old incarnation is removed
//!   first, because its votes and acknowledgements are lost.
//! - *A voter that this leader has never heard from* blocks admission, because its capacity for
//!   members is unknown. If it is gone for good, an operator removes it.
//! - *Delayed messages* cannot bootstrap a group or remove a member: a response must echo the
//!   requester's stamp, a nonce that is specific to its incarnation and valid for the current and
//!   the previous period. [`Retry`] defines all intervals.

mod exchange;
mod founders;
mod installation;
mod leader;
mod maybe_member;
mod origin;
mod retry;

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
#[cfg(feature = "std")]
use raft_core::GroupId;
use raft_core::{EntryKind, LogIndex, Standing};

use crate::disk::low_half;
use crate::message::DriverMessage;
use crate::protocol::Protocol;
use crate::state::fnv1a;
pub(crate) use founders::Founders;
use installation::Listening;
pub(crate) use leader::admit;
pub(crate) use maybe_member::{Holder, MaybeMember};
pub(crate) use origin::Name;
pub use origin::Origin;
#[cfg(feature = "runner")]
pub(crate) use retry::Backoff;
use retry::Retry;

/// One node's progress in bootstrapping or joining its group.
#[derive(Clone, Debug)]
pub(crate) struct Admission<const N: usize> {
    id: NodeId,
    /// The random seed for stamps and for a new incarnation.
    entropy: u64,
    /// The seed nodes, which this node asks for its group.
    seeds: Vec<NodeId, N>,
    /// The name of the installation, if the admission messages carry one.
    name: Option<Name>,
    /// The leader as reported by other nodes, which need not be a seed. Initially this node.
    leader: NodeId,
    /// When to send the next request.
    next_request_at: Instant,
    retry: Retry,
    /// This incarnation's identity is durable.
    is_stored: bool,
    /// A committed configuration has, or may have, included this incarnation. A later one without
    /// it means that it was removed.
    was_admitted: bool,
    stage: Stage,
    /// Whether to request admission even if the local configuration lists this node. A server sets
    /// this when the node may have been removed without learning of it.
    #[cfg(feature = "std")]
    pub(crate) is_in_doubt: bool,
}

/// The progress of the bootstrap. Until all initial members are voters, the group would not survive
/// the loss of the bootstrap node, and accepts no command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// This is the bootstrap node. Its seeds are the initial members, and it keeps them stored.
    Founding,
    /// The bootstrap seems unfinished, as inferred by another initial member or from storage of an
    /// earlier release. Nothing is stored, and a wrong guess only refuses commands.
    Forming,
    /// The bootstrap has finished, or this node has no part in one.
    Formed,
}

/// What only a blank node tracks.
#[derive(Clone, Debug)]
pub(crate) struct Blanks<const N: usize> {
    /// For each seed, in the order of `Admission::seeds`: the time until which its report of empty
    /// storage is trusted.
    trusted_until: [Instant; N],
    listening: Listening,
}

impl<const N: usize> Blanks<N> {
    pub(crate) const fn new() -> Self {
        Blanks {
            trusted_until: [Instant::ZERO; N],
            listening: Listening::NOT_BEGUN,
        }
    }
}

/// The nonce of a period. `entropy` makes it specific to this incarnation. It is never zero.
#[inline(never)]
fn stamp(entropy: u64, period: u64) -> u32 {
    low_half(fnv1a(Some(entropy), &period.to_le_bytes())) | 1
}

/// The number of voters, in the incoming configuration if a change is in progress.
fn voters<P: Protocol + ?Sized>(raft: &P) -> usize {
    raft.members()
        .filter(|seat| seat.standing.is_in_incoming())
        .count()
}

/// Whether a joint configuration adds or removes a voter.
fn changes_voters<P: Protocol + ?Sized>(raft: &P) -> bool {
    let mut standings = raft.members().map(|seat| seat.standing);
    standings.any(|standing| standing.is_in_incoming() != standing.is_in_outgoing())
}

impl<const N: usize> Admission<N> {
    /// The state of a blank node that has no seeds to contact.
    pub(crate) const fn without_seeds(id: NodeId, entropy: u64) -> Self {
        Admission {
            id,
            entropy,
            seeds: Vec::new(),
            name: None,
            leader: id,
            next_request_at: Instant::ZERO,
            retry: Retry::DEFAULT,
            is_stored: false,
            was_admitted: false,
            stage: Stage::Formed,
            #[cfg(feature = "std")]
            is_in_doubt: false,
        }
    }

    /// The state of a node that is starting. If it already has a group, its log shows whether the
    /// bootstrap may be unfinished.
    pub(crate) fn new<B, P: Holder<B>>(
        id: NodeId,
        entropy: u64,
        seeds: &[NodeId],
        machine: &MaybeMember<B, P, N>,
    ) -> Self {
        let mut admission = Admission {
            seeds: seeds.iter().copied().take(N).collect(),
            ..Admission::without_seeds(id, entropy)
        };

        if let Some(raft) = machine.raft() {
            // A bootstrap has no commands. A snapshot may hold some, so it counts as one.
            let first = raft.base().index.value() + 1;
            let last = raft.last().index.value();
            let has_commands = raft.base().index > LogIndex::ZERO
                || (first..=last).any(|index| {
                    let entry = raft.entry(LogIndex::new(index));
                    entry.is_some_and(|entry| entry.kind == EntryKind::Command)
                });
            let is_growing = changes_voters(raft) || voters(raft) < 2;
            if admission.initial_members().len() > 1 && !has_commands && is_growing {
                admission.stage = Stage::Forming;
            }

            admission.is_stored = true;
            admission.was_admitted = raft.was_member();
        }
        admission
    }

    /// Derives all waits from the shortest election timeout, instead of from the default one.
    pub(crate) fn with_election_timeout(mut self, timeout: Duration) -> Self {
        self.retry = Retry::new(timeout);
        self
    }

    /// Sends this name with each admission message, and joins only a group that sends it too.
    pub(crate) const fn set_name(&mut self, name: Option<Name>) {
        self.name = name;
    }

    /// Enables backoff between requests. With `None`, the election timeout decides the longest
    /// pause.
    #[cfg(feature = "runner")]
    pub(crate) fn back_off(&mut self, backoff: Option<Backoff>) {
        self.retry.back_off(backoff);
    }

    /// Replaces the seeds with the initial members that this node stored at bootstrap, if any.
    pub(crate) fn resume_founding(&mut self, founders: &[NodeId]) {
        if !founders.is_empty() {
            self.seeds = Vec::from_slice(founders).unwrap_or_default();
            self.stage = Stage::Founding;
        }
    }

    /// Passes the parts of a record to `store`, prefixed with the initial members during bootstrap.
    pub(crate) fn with_founders<R>(&self, parts: &[&[u8]], store: impl FnOnce(&[&[u8]]) -> R) -> R {
        let founders: &[NodeId] = match self.stage {
            Stage::Founding => &self.seeds,
            Stage::Forming | Stage::Formed => &[],
        };
        founders::prefix::<N, R>(founders, parts, store)
    }

    /// The initial members, or an empty slice once they all vote.
    pub(crate) fn founders(&self) -> &[NodeId] {
        if self.is_bootstrapping() {
            &self.seeds
        } else {
            &[]
        }
    }

    /// The seeds, if this node is one of them. Other nodes use the seeds only as contacts.
    pub(crate) fn initial_members(&self) -> &[NodeId] {
        let is_seed = self.seeds.contains(&self.id);
        if is_seed { &self.seeds } else { &[] }
    }

    /// Whether this incarnation is not admitted yet, or is a learner. A removed node does not ask
    /// to rejoin.
    fn wants_admission<P: Protocol + ?Sized>(&self, raft: &P) -> bool {
        #[cfg(feature = "std")]
        if self.is_in_doubt {
            return true;
        }

        let mut members = raft.members().peekable();
        let has_no_configuration = members.peek().is_none();
        let own = members.find(|seat| seat.identity == raft.identity());
        // A node that is missing from the configuration was removed, if it was ever admitted.
        own.map_or(has_no_configuration || !self.was_admitted, |seat| {
            seat.standing == Standing::Learner
        })
    }

    /// Sets `was_admitted` once a committed configuration includes this incarnation. An uncommitted
    /// one does not count: a new leader may drop it, and the node then has to ask again.
    fn note_membership<P: Protocol + ?Sized>(&mut self, raft: &P) {
        if !self.was_admitted && raft.configuration_index() <= raft.commit() {
            self.was_admitted = raft.is_seated();
        }
    }

    /// Whether the bootstrap is unfinished, so that commands are refused.
    pub(crate) const fn is_bootstrapping(&self) -> bool {
        !matches!(self.stage, Stage::Formed)
    }

    /// Whether this is the bootstrap node, and it still has to store the initial members.
    pub(crate) const fn is_founding(&self) -> bool {
        matches!(self.stage, Stage::Founding)
    }

    /// Ends the bootstrap. A server calls this if its stored origin shows that the group has
    /// formed.
    #[cfg(feature = "std")]
    pub(crate) const fn note_formed(&mut self) {
        self.stage = Stage::Formed;
    }

    /// Whether this incarnation's identity is durable.
    #[cfg(feature = "std")]
    pub(crate) const fn is_stored(&self) -> bool {
        self.is_stored
    }

    /// Whether a committed configuration has included this incarnation.
    #[cfg(feature = "std")]
    pub(crate) const fn was_admitted(&self) -> bool {
        self.was_admitted
    }

    /// An upper bound on the age of a valid admission request, which echoes the leader's stamp.
    #[cfg(feature = "std")]
    pub(crate) const fn request_age_max(&self) -> Duration {
        self.retry.stamp_age_max()
    }

    /// The message with which a leader tells a member where to request admission.
    #[cfg(feature = "std")]
    pub(crate) fn invitation(&self, group: GroupId, now: Instant) -> DriverMessage<'static> {
        DriverMessage::Member {
            group,
            stamp: stamp(self.entropy, self.retry.period(now)),
            leader: self.id,
        }
    }

    /// Notes that a record has become durable, and with it this incarnation's identity.
    pub(crate) const fn note_stored(&mut self) {
        self.is_stored = true;
    }

    /// After a clock correction, asks again at once and discards earlier answers.
    pub(crate) const fn restart_waits<B, P>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        now: Instant,
    ) {
        self.next_request_at = now;
        if let MaybeMember::Blank(_, blanks) = machine {
            *blanks = Blanks::new();
        }
    }

    /// When the next request is due, if this node still has to send any.
    pub(crate) fn deadline<P: Protocol + ?Sized>(&self, raft: Option<&P>) -> Option<Instant> {
        let is_waiting =
            !self.seeds.is_empty() && raft.is_none_or(|raft| self.wants_admission(raft));
        is_waiting.then_some(self.next_request_at)
    }
}

/// This incarnation's request for admission, which echoes the leader's `stamp`.
pub(crate) fn newcomer<P: Protocol + ?Sized>(raft: &P, stamp: u32) -> DriverMessage<'static> {
    DriverMessage::Newcomer {
        group: raft.group(),
        incarnation: raft.identity().incarnation,
        stamp,
    }
}
