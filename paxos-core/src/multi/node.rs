//! The Multi-Paxos node: its state, proposals, and the dispatch of incoming frames.
//!
//! A *frame* is one encoded message. The *window* holds the uncompacted log slots. An *epoch* is a
//! period of fixed membership, which a *stop* entry ends. `config.patience` is the timeout.

use core::{fmt, iter};

use clocks::{Canonical, Instant, Latest};
use quorum::{Member, MemberSet, System};

use super::error::{ProposeError, RestoreError};
use super::frame::{FrameError, Header, Refused, check_entries};
use super::peer::Peer;
use super::phase::{Gap, Lease, PendingQueries, PendingReplies, Phase};
use super::storage::PERSIST_TIMEOUT;
use super::{Entry, Slot, SlotVote, WindowMemory};
use crate::Ballot;
use crate::config::Config;
use crate::durable::log::{Log, Recovered};
use crate::elect::{self, Elector};

/// The role of a member.
///
/// ```
/// use paxos_core::multi::Role;
///
/// let roles = format!("{}, {}, {}", Role::Follower, Role::Candidate, Role::Leader);
/// assert_eq!(roles, "follower, candidate, leader");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Role {
    /// Accepts what a leader proposes.
    Follower,
    /// Runs phase 1, collecting promises and votes.
    Candidate,
    /// Has completed phase 1, and proposes commands.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

/// A chosen entry, borrowed from the window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Chosen<'a, V> {
    /// The slot of the entry.
    pub slot: Slot,
    /// The chosen entry.
    pub entry: &'a Entry<V>,
}

/// One node of a Multi-Paxos log. Every member's index must be below `N`. `W` is the length of the
/// window, a power of two.
///
/// `M` is the window's memory. By default that is an array inside the node, which is copied on the
/// stack several times during a start. For a window of more than about 64 KiB, provide the memory
/// with [`Recovered::blank_in`]. A window of 1 MB overflows a thread's default stack, even if you
/// box the node. [`ServerLog`](super::ServerLog) is a short name for a node with such memory.
///
/// Every loop needs these calls, which the first five sections below have:
///
/// | To | Call |
/// |---|---|
/// | start | [`restore`](Self::restore) |
/// | pass inputs | [`propose`](Self::propose), [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout) |
/// | send and apply | [`poll_frame`](Self::poll_frame), [`poll_chosen`](Self::poll_chosen) |
/// | store | [`poll_persist`](Self::poll_persist), [`handle_persisted`](Self::handle_persisted) |
/// | free the window | [`snapshot_due`](Self::snapshot_due), [`can_compact`](Self::can_compact), [`compact`](Self::compact) |
/// | help a member that lags | [`lagging`](Self::lagging), [`ahead`](Self::ahead), [`install`](Self::install) |
/// | sleep | [`poll_timeout`](Self::poll_timeout) |
///
/// A frame or a chosen entry is returned once. A write and a timeout are returned until they are
/// handled.
///
/// After any input, send the frames and apply the chosen entries before you store, and again after
/// [`handle_persisted`](Self::handle_persisted). Every order is safe, but with this one a leader
/// stores its votes while its followers do, so a write waits for one sync instead of two.
///
/// ```
/// use paxos_core::multi::{Entry, Multi, Recovered, Slot};
///
/// # use clocks::{Duration, Instant};
/// # use paxos_core::{Config, Epoch};
/// # use quorum::{Member, MemberSet, systems::Sizes};
/// # let rule = Sizes { read: 1, write: 1 }.among(MemberSet::first(1))?;
/// # let (learners, timeout) = (MemberSet::EMPTY, Duration::from_millis(50));
/// # let config = Config::new(Member::FIRST, Epoch::FIRST, rule, learners, timeout)?;
/// # let now = Instant::ZERO;
/// // A group of one with a window of 8 slots.
/// let recovered = Recovered::<u32, 8>::blank();
/// let mut node = Multi::<_, _, _, 1, 8>::restore(config, recovered, Slot::ZERO, 0, 42, now)?;
/// assert!(node.campaign(now)); // or wait for the election
/// assert!(!node.is_leader()); // its promise is not stored yet
/// for command in 0..2 {
///     while let Some(write) = node.poll_persist() {
///         // Append write.record(&mut buffer)? to the journal here.
///         let ticket = write.into_ticket();
///         node.handle_persisted(now, &ticket)?;
///     }
///     node.propose(command)?;
/// }
/// assert!(node.is_leader());
/// let first = node.poll_chosen().map(|chosen| *chosen.entry);
/// assert_eq!(first, Some(Entry::Command(0)));
/// assert_eq!(node.poll_chosen(), None); // the second one is not stored yet
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("MultiPaxos", "Multi-Paxos"))]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Multi<V, P, A, const N: usize, const W: usize, M = [SlotVote<V>; W]> {
    pub(super) config: Config<P, A>,
    pub(super) log: Log<V, W, M>,
    pub(super) phase: Phase,
    pub(super) peers: [Peer; N],
    pub(super) pending: PendingReplies,
    /// Slots that this member must obtain, or make room for, before it can lead.
    pub(super) gap: Option<Gap>,
    pub(super) elector: Elector<N>,
    /// The next slot that `poll_chosen` returns.
    pub(super) applied: Slot,
    /// The last applied entry was a stop.
    pub(super) is_stopped: bool,
    /// The current heartbeat round, which reads wait for.
    pub(super) round: u32,
    /// No frame of this round has been sent yet, so new reads can still share it.
    pub(super) is_round_unsent: bool,
    /// On a candidate or leader: when to send the next heartbeat and retransmit.
    pub(super) next_heartbeat: Instant,
    /// All voters and learners except this member.
    pub(super) others: MemberSet,
    /// The members that are due a request, whether new or retransmitted.
    pub(super) request_due: MemberSet,
    /// The last recipient of a request, for round-robin sending.
    pub(super) last_recipient: Member,
    /// The unanswered queries of members that read from a quorum instead of the leader.
    pub(super) quorum_reads: PendingQueries<N>,
    pub(super) lease: Lease,
    pub(super) clock: Latest,
}

/// # Starting, proposing, applying and receiving
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Restores a member from its replayed journal.
    ///
    /// A state that contains an [`Entry::Stop`] belongs to the next epoch, so `config` must be that
    /// epoch's. If the journal is still that of an earlier epoch, as after a crash during the
    /// change, the member enters the epoch of `config` at `applied`.
    ///
    /// `applied` is the first slot that the application's state does not cover. `seed` must differ
    /// at every start. `defer_rounds` is an inverse election priority: the number of rounds that
    /// this member waits before it campaigns, 0 for a preferred leader.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if `N` is too small, or the state is older than the journal allows.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits of the seed are enough"
    )]
    pub fn restore(
        config: Config<P, A>,
        mut recovered: Recovered<V, W, M>,
        applied: Slot,
        defer_rounds: u8,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let (config, log) = (config.with_min_timeout(), &mut recovered.log);
        let elector = Elector::new(&config, log.promised(), defer_rounds, seed, now);
        let all_members = config.all_members().union(MemberSet::single(config.me));
        if !all_members.is_subset(MemberSet::first(N)) {
            return Err(RestoreError::MembersOutOfRange);
        }
        let epoch = log.promised().map_or(config.epoch, Ballot::epoch);
        if applied < log.base() || config.epoch < epoch {
            return Err(RestoreError::StateTooOld { base: log.base() });
        }
        if epoch < config.epoch {
            log.forget_epoch();
        }
        log.set_timeout(PERSIST_TIMEOUT, config.patience);
        log.start_incarnation(seed as u32);
        let first_kept = log.first_to_keep(applied);
        let is_stopped = first_kept < applied && applied <= log.chosen();
        // The slots that the application has applied are chosen, even if the local votes differ.
        log.install(first_kept);
        // The application recovered this state, so it is durable. Without this, a crash between a
        // snapshot and `compact` would leave the window full.
        log.compact(first_kept);
        Ok(Self {
            elector,
            applied,
            is_stopped,
            round: 0,
            is_round_unsent: false,
            log: recovered.log,
            phase: Phase::Following,
            peers: [Peer::default(); N],
            pending: PendingReplies::default(),
            gap: None,
            next_heartbeat: Instant::ZERO,
            others: config.others(),
            request_due: MemberSet::EMPTY,
            last_recipient: config.me,
            quorum_reads: PendingQueries::EMPTY,
            lease: Lease::default(),
            clock: Latest::new(now),
            config,
        })
    }

    /// Proposes a command and returns its slot. [`poll_chosen`](Self::poll_chosen) later shows
    /// whether it was chosen there.
    ///
    /// # Errors
    ///
    /// [`ProposeError`], which returns the command.
    #[inline]
    pub fn propose(&mut self, command: V) -> Result<Slot, ProposeError<V>> {
        self.append(command, Entry::Command)
    }

    #[inline]
    pub(super) fn append(
        &mut self,
        value: V,
        kind: fn(V) -> Entry<V>,
    ) -> Result<Slot, ProposeError<V>> {
        let Phase::Leading {
            ballot, has_stop, ..
        } = self.phase
        else {
            return Err(ProposeError::NotLeader(value, self.leader()));
        };
        let slot = self.log.end();
        if has_stop {
            return Err(ProposeError::Stopping(value));
        }
        if slot >= self.log.window_end() {
            return Err(ProposeError::WindowFull(value));
        }
        self.log.accept(slot, ballot, kind(value));
        self.request_due = self.others;
        Ok(slot)
    }

    /// The next chosen entry. Each is returned once, in order, and none follows an [`Entry::Stop`].
    #[inline]
    pub fn poll_chosen(&mut self) -> Option<Chosen<'_, V>> {
        let slot = self.applied;
        if slot >= self.log.chosen() || self.is_stopped {
            return None;
        }
        let (_, entry) = self.log.vote(slot)?;
        self.applied = slot.plus(1);
        self.is_stopped = matches!(entry, Entry::Stop(_));
        Some(Chosen { slot, entry })
    }

    /// Handles a received frame. A late or duplicate one is harmless and returns `Ok`.
    ///
    /// # Errors
    ///
    /// [`FrameError`] if the frame is malformed or refused. The node's state is unchanged.
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: Member,
        frame: &[u8],
    ) -> Result<(), FrameError> {
        self.on_frame(now, from, frame, iter::empty())?;
        self.read_clock(now);
        Ok(())
    }

    /// Stops the node and returns its memory, which [`Recovered::blank_in`] can use again.
    #[must_use]
    pub fn into_memory(self) -> M {
        self.log.into_memory()
    }

    /// `decoded` holds the entries of an accept request whose `frame` has only the header.
    #[inline]
    pub(super) fn on_frame(
        &mut self,
        now: Instant,
        from: Member,
        frame: &[u8],
        decoded: impl Iterator<Item = Entry<V>>,
    ) -> Result<(), FrameError> {
        if !self.others.contains(from) {
            // The sender may be a new member of a later epoch.
            let is_later =
                Header::take(frame).is_ok_and(|(_, ballot, _)| ballot.epoch() > self.config.epoch);
            return Err(FrameError::Refused(if is_later {
                Refused::LaterEpoch
            } else {
                Refused::Stranger
            }));
        }
        if let [elect::ASK | elect::ANSWER, ..] = frame {
            let message = elect::Message::from_bytes(frame)?;
            if let elect::Message::Answer { leader, .. } = message
                && leader.is_some_and(|leader| leader.epoch() > self.config.epoch)
            {
                return Err(FrameError::Refused(Refused::LaterEpoch));
            }
            let result = self.elector.handle_message(&self.config, from, message);
            if result.is_ok() && self.is_stalled() && self.is_replaceable() {
                self.elector.ignore_requests();
            }
            return result.map_err(|_| FrameError::Refused(Refused::ForeignBallot));
        }
        let (header, ballot, rest) = Header::take(frame)?;
        let is_reply = matches!(
            header,
            Header::Promise { .. } | Header::Accepted { .. } | Header::Refused
        );
        // Shortcut: nearly every frame has the highest known ballot, which needs no further check.
        let latest = self.elector.highest_seen();
        let is_within_limit =
            latest == Some(ballot) || self.config.is_within_jump_limit(latest, ballot);
        if !is_within_limit || (!is_reply && ballot.member() != from) {
            return self.on_unexpected_ballot(from, ballot, is_reply);
        }
        match header {
            Header::Prepare { from: first } => {
                // While a lease is granted, ignore higher ballots. The candidate will retransmit.
                let is_lease_granted =
                    self.is_lease_granted(now) && self.log.promised() < Some(ballot);
                if !is_lease_granted && self.follow(from, ballot) {
                    self.pending.promise = true;
                    self.set_first_requested_slot(first);
                }
            }
            Header::Accept {
                first,
                chosen,
                round,
                wants_reply,
            } => {
                #[cfg(target_os = "none")]
                check_entries(rest, Entry::<V>::take)?;
                #[cfg(not(target_os = "none"))]
                check_entries(rest, Entry::<V>::skip)?;
                if self.follow(from, ballot) {
                    self.grant_lease(now);
                    self.elector.acquit_leader();
                    self.pending.accepted |= wants_reply;
                    self.pending.round = round;
                    self.on_accept(first, chosen, ballot, rest, decoded);
                }
            }
            Header::Promise {
                from: first,
                base,
                end,
            } => {
                self.on_promise(now, from, ballot, (first, base, end), rest)?;
            }
            Header::Accepted {
                end,
                ack_bitmap,
                round,
            } => {
                self.on_accepted(now, from, ballot, (end, ack_bitmap), round);
            }
            Header::Refused => self.on_refused(ballot),
            Header::ReadQuery { round, end } => self.on_read_query(from, round, end),
            Header::ReadReply { .. } => {}
            Header::Resigned => self.on_resigned(ballot),
        }
        Ok(())
    }

    /// Refuses a ballot that is of another epoch or is not its sender's. A ballot that is only too
    /// far ahead is ignored, but each such frame moves the highest known ballot closer to it.
    #[cold]
    fn on_unexpected_ballot(
        &mut self,
        from: Member,
        ballot: Ballot,
        is_reply: bool,
    ) -> Result<(), FrameError> {
        if ballot.epoch() > self.config.epoch {
            return Err(FrameError::Refused(Refused::LaterEpoch));
        }
        if ballot.epoch() != self.config.epoch || !(is_reply || ballot.member() == from) {
            return Err(FrameError::Refused(Refused::ForeignBallot));
        }
        self.elector.observe(&self.config, ballot);
        Ok(())
    }

    /// Promises `ballot` and follows its owner. Queues a nack and returns `false` if a higher
    /// ballot is promised.
    #[inline]
    fn follow(&mut self, from: Member, ballot: Ballot) -> bool {
        if self.log.promised() > Some(ballot) {
            self.pending.refusals.insert(from);
            return false;
        }
        if self.log.promised() < Some(ballot) {
            self.log.promise(ballot);
            self.elector.follow(&self.config, ballot);
            self.become_following();
        }
        true
    }

    /// Accepts what the leader proposes, as far as the window has room.
    #[inline]
    fn on_accept(
        &mut self,
        first: Slot,
        chosen: Slot,
        ballot: Ballot,
        mut entries: &[u8],
        decoded: impl Iterator<Item = Entry<V>>,
    ) {
        // A heartbeat needs no reply, unless it shows that the leader has a wrong idea of this
        // log's end.
        let mut is_progress = !entries.is_empty() || first != self.log.durable_end();
        let mut slot = first;
        while let Ok((entry, rest)) = Entry::take(entries) {
            if !self.log.accept(slot, ballot, entry) {
                break;
            }
            (slot, entries) = (slot.plus(1), rest);
        }
        for entry in decoded {
            is_progress = true;
            if !self.log.accept(slot, ballot, entry) {
                break;
            }
            slot = slot.plus(1);
        }
        // If votes are not durable yet, `handle_persisted` queues the acknowledgement.
        self.pending.accepted |= is_progress && !self.log.has_unwritten_votes();
        self.log.learn_chosen(chosen);
    }

    pub(super) fn become_following(&mut self) {
        self.end_lease();
        if let Phase::Leading {
            is_stop_parked: true,
            ..
        } = self.phase
        {
            // Discard the stop, which was never sent.
            self.log.take_parked_stop();
        }
        self.phase = Phase::Following;
        self.pending = PendingReplies {
            refusals: self.pending.refusals,
            ..PendingReplies::default()
        };
        self.set_first_requested_slot(Slot::ZERO);
        self.request_due = MemberSet::EMPTY;
    }

    #[inline]
    pub(super) fn peer(&mut self, member: Member) -> Option<&mut Peer> {
        self.peers.get_mut(member.index())
    }
}
