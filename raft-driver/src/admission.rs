//! Automatic bootstrap and admission: nodes discover or create their group, and the leader adds
//! them.
//!
//! A joining node repeats its request, and each time the leader takes the next step that is
//! possible. The leader keeps no state about it, so a new leader continues where the old one
//! stopped.
//!
//! - *Only one group*: the seed with the lowest id bootstraps it, once all other seeds have
//!   recently answered that they are blank (have empty storage). So a seed that lost its disk waits
//!   instead of creating a second group.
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
//!   the previous period. [`Pace`] defines all intervals.

mod founders;
mod leader;
mod machine;
mod pace;

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{EntryKind, GroupId, Identity, LogIndex, Standing};

use crate::Origin;
use crate::disk::low_half;
use crate::message::DriverMessage;
use crate::protocol::Protocol;
use crate::state::fnv1a;
pub(crate) use founders::Founders;
pub(crate) use leader::admit;
pub(crate) use machine::{Holder, Machine};
#[cfg(feature = "runner")]
pub(crate) use pace::Backoff;
use pace::Pace;

#[derive(Clone, Debug)]
pub(crate) struct Admission<const N: usize> {
    id: NodeId,
    seed: u64,
    seeds: Vec<NodeId, N>,
    /// The leader as reported by other nodes, which need not be a seed. Initially this node.
    leader: NodeId,
    /// When to ask again.
    next: Instant,
    pace: Pace,
    /// This incarnation's identity is durable.
    is_stored: bool,
    /// A committed configuration has, or may have, included this incarnation. A later one without
    /// it means that it was removed.
    was_admitted: bool,
    stage: Stage,
    /// Requests admission even if the local configuration lists this node.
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
    Formed,
}

/// For each seed, the time until which it counts as blank. Only a blank node tracks this.
#[derive(Clone, Debug)]
pub(crate) struct Blanks<const N: usize>([Instant; N]);

impl<const N: usize> Blanks<N> {
    pub(crate) const fn new() -> Self {
        Blanks([Instant::ZERO; N])
    }
}

/// The nonce of a period. `seed` makes it specific to this incarnation. It is never zero.
#[inline(never)]
fn stamp(seed: u64, period: u64) -> u32 {
    low_half(fnv1a(Some(seed), &period.to_le_bytes())) | 1
}

/// The number of voters, in the incoming configuration if a change is in progress.
fn voters<P: Protocol + ?Sized>(raft: &P) -> usize {
    let seats = raft.members();
    seats.filter(|seat| seat.standing.is_in_incoming()).count()
}

/// Whether a joint configuration adds or removes a voter.
fn changes_voters<P: Protocol + ?Sized>(raft: &P) -> bool {
    let mut standings = raft.members().map(|seat| seat.standing);
    standings.any(|it| it.is_in_incoming() != it.is_in_outgoing())
}

impl<const N: usize> Admission<N> {
    /// The state of a blank node that has no seeds to contact.
    pub(crate) const fn without_seeds(id: NodeId, seed: u64) -> Self {
        Admission {
            id,
            seed,
            seeds: Vec::new(),
            leader: id,
            next: Instant::ZERO,
            pace: Pace::DEFAULT,
            is_stored: false,
            was_admitted: false,
            stage: Stage::Formed,
            #[cfg(feature = "std")]
            is_in_doubt: false,
        }
    }

    pub(crate) fn new<B, P: Holder<B>>(
        id: NodeId,
        seed: u64,
        origin: Origin<'_>,
        machine: &Machine<B, P, N>,
    ) -> Self {
        let seeds = match origin {
            Origin::Seeds(seeds) => seeds,
            Origin::Found | Origin::Join(_) | Origin::Before => &[],
        };
        let mut admission = Admission {
            seeds: seeds.iter().copied().take(N).collect(),
            ..Admission::without_seeds(id, seed)
        };
        if let Some(raft) = machine.raft() {
            // Only an uncompacted log without commands can belong to an unfinished bootstrap.
            let (first, last) = (raft.base().index.value() + 1, raft.last().index.value());
            let has_commands = raft.base().index > LogIndex::ZERO
                || (first..=last).any(|index| {
                    let entry = raft.entry(LogIndex::new(index));
                    entry.is_some_and(|entry| entry.kind == EntryKind::Command)
                });
            let is_growing = changes_voters(raft) || voters(raft) < 2;
            if admission.listed().len() > 1 && !has_commands && is_growing {
                admission.stage = Stage::Forming;
            }
            admission.is_stored = true;
            admission.was_admitted = raft.was_member();
        }
        admission
    }

    /// Derives all waits from the shortest election timeout, instead of from the default one.
    pub(crate) fn with_election_timeout(mut self, timeout: Duration) -> Self {
        self.pace = Pace::new(timeout);
        self
    }

    #[cfg(feature = "runner")]
    pub(crate) fn back_off(&mut self, backoff: Option<Backoff>) {
        self.pace.back_off(backoff);
    }

    /// Also sends the requests to this leader, in case no seed is left in its group.
    #[cfg(feature = "runner")]
    pub(crate) fn note_leader(&mut self, leader: NodeId) {
        if !self.seeds.contains(&leader) {
            self.leader = leader;
        }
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

    /// The initial members, until they all vote.
    pub(crate) fn founders(&self) -> &[NodeId] {
        if self.is_bootstrapping() {
            &self.seeds
        } else {
            &[]
        }
    }

    /// The seeds, if this node is one of them. Other nodes use the seeds only as contacts.
    fn listed(&self) -> &[NodeId] {
        let is_one = self.seeds.contains(&self.id);
        if is_one { &self.seeds } else { &[] }
    }

    /// Whether this incarnation is not admitted yet, or is a learner. A removed node does not ask
    /// to rejoin.
    fn wants_admission<P: Protocol + ?Sized>(&self, raft: &P) -> bool {
        #[cfg(feature = "std")]
        if self.is_in_doubt {
            return true;
        }
        let mut seats = raft.members().peekable();
        let is_unknown = seats.peek().is_none();
        let own = seats.find(|seat| seat.identity == raft.identity());
        own.map_or(is_unknown || !self.was_admitted, |seat| {
            seat.standing == Standing::Learner
        })
    }

    /// Admission counts only once it is committed. If the leader is replaced before that, the
    /// joining node has to ask again.
    fn note_membership<P: Protocol + ?Sized>(&mut self, raft: &P) {
        if !self.was_admitted && raft.configuration_index() <= raft.commit() {
            self.was_admitted = raft.is_seated();
        }
    }

    pub(crate) const fn is_bootstrapping(&self) -> bool {
        !matches!(self.stage, Stage::Formed)
    }

    pub(crate) const fn is_founding(&self) -> bool {
        matches!(self.stage, Stage::Founding)
    }

    #[cfg(feature = "std")]
    pub(crate) const fn note_formed(&mut self) {
        self.stage = Stage::Formed;
    }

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
        self.pace.stamp_age_max()
    }

    /// The message with which a leader tells a member where to request admission.
    #[cfg(feature = "std")]
    pub(crate) fn invitation(&self, group: GroupId, now: Instant) -> DriverMessage<'static> {
        DriverMessage::Member {
            group,
            stamp: stamp(self.seed, self.pace.period(now)),
            leader: self.id,
        }
    }

    pub(crate) const fn note_stored(&mut self) {
        self.is_stored = true;
    }

    /// After a clock correction, asks again at once and discards earlier answers.
    pub(crate) const fn restart_waits<B, P>(
        &mut self,
        machine: &mut Machine<B, P, N>,
        now: Instant,
    ) {
        self.next = now;
        if let Machine::Blank(_, blanks) = machine {
            *blanks = Blanks::new();
        }
    }

    pub(crate) fn deadline<P: Protocol + ?Sized>(&self, raft: Option<&P>) -> Option<Instant> {
        let is_waiting =
            !self.seeds.is_empty() && raft.is_none_or(|raft| self.wants_admission(raft));
        is_waiting.then_some(self.next)
    }

    /// Whether this is the lowest seed, and all others have recently reported empty storage.
    fn may_found(&self, blanks: &Blanks<N>, now: Instant) -> bool {
        let mut founders = self.listed().iter().zip(&blanks.0).peekable();
        let is_ready = |(seed, until): (&NodeId, &Instant)| {
            *seed == self.id || *seed > self.id && now < *until
        };
        founders.peek().is_some() && founders.all(is_ready)
    }

    fn note_blank(&self, blanks: &mut Blanks<N>, from: NodeId, now: Instant) {
        let seeds = self.seeds.iter().zip(&mut blanks.0);
        for (_, until) in seeds.filter(|(seed, _)| **seed == from) {
            *until = now.saturating_add(self.pace.answer_lifetime());
        }
    }

    /// Joins `group`, or bootstraps a new group if it is `None`.
    fn begin<B, P: Holder<B>>(
        &mut self,
        machine: &mut Machine<B, P, N>,
        group: Option<GroupId>,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let Some((config, raft)) = machine.leave_blank() else {
            return Ok(());
        };
        self.stage = match group {
            _ if self.listed().len() < 2 => Stage::Formed,
            None => Stage::Founding,
            Some(_) => Stage::Forming,
        };
        self.pace.restart();
        match group {
            None => raft.found_in(config, self.seed, now),
            Some(group) => raft.join_in(config, group, self.seed, now),
        }
    }

    /// Handles an admission message. Returns the joining node that this node, as the leader, is to
    /// [`admit`].
    pub(crate) fn meet<B, P: Holder<B>>(
        &mut self,
        machine: &mut Machine<B, P, N>,
        now: Instant,
        from: NodeId,
        message: DriverMessage<'_>,
        send: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<Option<Identity>, RestoreError> {
        let (seed, period) = (self.seed, self.pace.period(now));
        if let Some(position) = self.seeds.iter().position(|seed| *seed == from)
            && self.pace.note_heard(position)
        {
            self.next = now;
        }
        let is_fresh = |given| {
            [period, period.wrapping_sub(1)]
                .map(|at| stamp(seed, at))
                .contains(&given)
        };
        let raft = match machine {
            Machine::Member(raft) => raft.get(),
            Machine::Blank(_, blanks) => {
                match message {
                    DriverMessage::Blank { stamp } => {
                        send(from, DriverMessage::BlankToo { stamp });
                    }
                    DriverMessage::BlankToo { stamp } if is_fresh(stamp) => {
                        self.note_blank(blanks, from, now);
                    }
                    DriverMessage::Member { group, stamp, .. } => {
                        // The stamp depends on the sender's incarnation and clock, so even a device
                        // without an entropy source gets a new incarnation.
                        self.seed = fnv1a(Some(self.seed), &stamp.to_le_bytes());
                        self.next = now;
                        self.begin(machine, Some(group), now)?;
                    }
                    _ => {}
                }
                return Ok(None);
            }
        };
        let group = raft.group();
        let leader = raft.leader().unwrap_or(self.id);
        let redirect = DriverMessage::Member {
            group,
            stamp: stamp(seed, period),
            leader,
        };
        let answer = match message {
            // The requester derives its incarnation from this stamp, so it differs each time. A
            // bootstrap node announces its group only once that is durable.
            DriverMessage::Blank { .. } if self.is_stored && raft.members().next().is_some() => {
                DriverMessage::Member {
                    group,
                    stamp: stamp(seed, now.as_micros()),
                    leader,
                }
            }
            // A node must not be admitted under an incarnation that is not durable yet.
            DriverMessage::Member {
                group: other,
                stamp,
                leader,
            } if other == group && self.is_stored && self.wants_admission(raft) => {
                self.leader = leader;
                if leader != from {
                    // Wait for the next retry, or two nodes that name each other as leader would
                    // keep this node busy.
                    return Ok(None);
                }
                // The leader is reachable, and each request advances the admission one step.
                self.pace.restart();
                self.next = self.next.min(now.saturating_add(self.pace.interval()));
                newcomer(raft, stamp)
            }
            DriverMessage::Newcomer {
                group: other,
                incarnation,
                stamp,
            } if other == group => {
                if raft.is_leader() && is_fresh(stamp) {
                    return Ok(Some(Identity::new(from, incarnation)));
                }
                if raft.leader().is_none() {
                    // Its answer would name itself as leader, and cause another request at once.
                    return Ok(None);
                }
                redirect
            }
            _ => return Ok(None),
        };
        send(from, answer);
        Ok(None)
    }

    /// Bootstraps the group if that is due, or sends the next discovery or admission request.
    pub(crate) fn introduce<B, P: Holder<B>>(
        &mut self,
        machine: &mut Machine<B, P, N>,
        now: Instant,
        latest: Instant,
        send: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<(), RestoreError> {
        if let Machine::Blank(_, blanks) = machine
            && self.may_found(blanks, latest)
        {
            self.begin(machine, None, now)?;
        }
        let raft = machine.raft();
        // A node that was partitioned during the bootstrap may next see the group shrinking back to
        // one voter.
        let is_formed = |raft: &P::Target| match voters(raft) {
            0 | 1 => changes_voters(raft),
            _ => !raft.is_joint(),
        };
        if self.is_bootstrapping() && raft.is_some_and(is_formed) {
            self.stage = Stage::Formed;
        }
        raft.into_iter().for_each(|raft| self.note_membership(raft));
        if latest < self.next {
            return Ok(());
        }
        self.next = latest.saturating_add(self.pace.interval());
        if self.deadline(raft).is_none() {
            return Ok(());
        }
        let is_direct = self.pace.note_asked() && self.leader != self.id;
        let message = match raft {
            None => DriverMessage::Blank {
                stamp: stamp(self.seed, self.pace.period(now)),
            },
            Some(_) if !self.is_stored => return Ok(()),
            Some(raft) => newcomer(raft, 0),
        };
        let seeds = self.seeds.iter().copied();
        let leader = Some(self.leader).filter(|it| !self.seeds.contains(it));
        for to in seeds.chain(leader) {
            if to != self.id && (!is_direct || to == self.leader) {
                send(to, message);
            }
        }
        Ok(())
    }
}

pub(crate) fn newcomer<P: Protocol + ?Sized>(raft: &P, stamp: u32) -> DriverMessage<'static> {
    DriverMessage::Newcomer {
        group: raft.group(),
        incarnation: raft.identity().incarnation,
        stamp,
    }
}
