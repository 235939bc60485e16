//! The standalone election node.

use clocks::{Instant, Latest, Reading};
use quorum::{Member, MemberSet, System};

use super::elector::Elector;
use super::{Message, RestoreError, Transmit};
use crate::Ballot;
use crate::config::Config;
use crate::synod::Dropped;

/// One node of a ballot leader election. Every member's index must be below `N`.
///
/// In each *round*, members exchange heartbeats and replies. A *working leader* is one that reaches
/// a quorum.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`observe`](Self::observe).
/// - *Requests*: [`campaign`](Self::campaign).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`leader`](Self::leader), [`is_content`](Self::is_content).
///
/// ```
/// use paxos_core::clocks::{Duration, Instant};
/// use paxos_core::elect::Election;
/// use paxos_core::quorum::{MemberSet, systems::Sizes};
/// use paxos_core::{Config, Epoch};
///
/// let members = MemberSet::first(3);
/// let rule = Sizes { read: 2, write: 2 }.among(members)?;
/// let mut nodes = Vec::new();
/// for me in members.iter() {
///     let (learners, timeout) = (MemberSet::EMPTY, Duration::from_millis(10));
///     let config = Config::new(me, Epoch::FIRST, rule, learners, timeout)?;
///     let seed = me.index() as u64;
///     nodes.push((me, Election::<_, _, 3>::restore(config, None, 0, seed, Instant::ZERO)?));
/// }
/// for millisecond in 0..200 {
///     for index in 0..3 {
///         nodes[index].1.handle_timeout(Instant::from_micros(millisecond * 1_000));
///         while let Some(transmit) = nodes[index].1.poll_transmit() {
///             let from = nodes[index].0;
///             nodes[transmit.to.index()].1.handle_message(from, transmit.message)?;
///         }
///     }
/// }
/// let leader = nodes[0].1.leader();
/// assert!(leader.is_some());
/// assert!(nodes.iter().all(|(_, node)| node.leader() == leader && node.is_content()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "BLE")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Election<P, A, const N: usize> {
    config: Config<P, A>,
    elector: Elector<N>,
    clock: Latest,
}

impl<P: System, A: System, const N: usize> Election<P, A, N> {
    /// Creates a member that knows of no leader yet. The timeout, [`Config::patience`], is the
    /// length of a round, and should be a few round trips.
    ///
    /// `highest_used` is the highest ballot that this member may have used before. It must be
    /// stored durably if the ballots are used for consensus. `defer_rounds` is an inverse priority:
    /// the number of rounds that this member waits before it campaigns, 0 for a preferred leader.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if `N` is too small.
    pub fn restore(
        config: Config<P, A>,
        highest_used: Option<Ballot>,
        defer_rounds: u8,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let all_members = config.all_members().union(MemberSet::single(config.me));
        if !all_members.is_subset(MemberSet::first(N)) {
            return Err(RestoreError::MembersOutOfRange);
        }
        let config = config.with_min_timeout();
        let elector = Elector::new(&config, highest_used, defer_rounds, seed, now);
        Ok(Self {
            config,
            elector,
            clock: Latest::new(now),
        })
    }

    /// The ballot of the latest leader that this member knows. Its owner is the leader.
    #[inline]
    #[must_use]
    pub const fn leader(&self) -> Option<Ballot> {
        self.elector.leader()
    }

    /// Whether this member knows a working leader: one that reaches a quorum and so can decide.
    #[doc(alias("has_quorum", "has_working_leader"))]
    #[inline]
    #[must_use]
    pub const fn is_content(&self) -> bool {
        self.elector.has_working_leader()
    }

    /// Records a ballot that another member uses or has promised. The next campaign uses a higher
    /// one, because a lower one would get no votes.
    pub fn observe(&mut self, ballot: Ballot) {
        self.elector.observe(&self.config, ballot);
    }

    /// Claims leadership now, even if there is a working leader. Use it for an operator's command,
    /// or when this member's ballot turned out to be too low. Returns `false` if no ballot is left.
    pub fn campaign(&mut self) -> bool {
        self.elector.campaign(&self.config)
    }

    /// Handles a received message.
    ///
    /// # Errors
    ///
    /// [`Dropped`] if the sender or the contents of the message are invalid.
    pub fn handle_message(&mut self, from: Member, message: Message) -> Result<(), Dropped> {
        self.elector.handle_message(&self.config, from, message)
    }

    /// Fires the timers that are due. Calling it early is harmless.
    ///
    /// This is the only call that tells an election the time. Make it at every wake-up, even if no
    /// timer is due. That lets the election recover from a wrong clock reading far in the future,
    /// as [`Latest`] describes.
    pub fn handle_timeout(&mut self, now: Instant) {
        // Nothing is due, and the clock has not gone back.
        if (self.clock.now()..self.poll_timeout()).contains(&now) {
            return;
        }
        if let Reading::Corrected { .. } = self.clock.observe(now) {
            self.elector.correct_clock(now, self.config.patience);
        }
        self.elector.handle_timeout(&self.config, now, true);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Instant {
        self.elector.next_deadline(&self.clock)
    }

    /// The next message to send.
    #[inline]
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.elector.poll_transmit()
    }
}
