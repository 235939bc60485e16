//! The election algorithm. Its methods borrow the configuration, so that the Multi-Paxos node that
//! embeds it need not store a second copy.
//!
//! A *round* is one period of heartbeats (`Ask`) and replies (`Answer`), and lasts about
//! `config.patience`, the timeout. A *working leader* is a leader that reaches a
//! quorum. `rule.read()` and `rule.write()` are the quorums of phases 1 and 2.

mod probe;

use clocks::{Duration, Instant, Jitter, Latest};
use quorum::{Member, MemberSet, System};

use super::round::Round;
use super::{Message, Transmit};
use crate::Ballot;
use crate::config::Config;
use crate::synod::Dropped;

/// Rounds that a member sits out after resigning. The others need two to notice that there is no
/// leader.
const ROUNDS_AFTER_RESIGNING: u8 = 4;

/// The state of an election. See [`Election`](super::Election) for the methods of the same name.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Elector<const N: usize> {
    leader: Option<Ballot>,
    /// The highest ballot seen.
    highest_seen: Option<Ballot>,
    has_working_leader: bool,
    /// Rounds to wait before campaigning.
    defer_rounds: u8,
    /// Consecutive rounds in which this member could have campaigned, but waited.
    rounds_deferred: u8,
    /// Remaining rounds in which this member does not campaign, because another member has just
    /// taken over or this one has resigned.
    rounds_to_sit_out: u8,
    round: Round,
    /// The members that are due a heartbeat in this round.
    heartbeat_due: MemberSet,
    /// The members that are due a reply.
    reply_due: MemberSet,
    /// The round of each member's latest request, which the reply echoes.
    request_round: [u32; N],
    /// The end of the round, or of its current tick if it [has several](super::length).
    round_end: Instant,
    jitter: Jitter,
}

impl<const N: usize> Elector<N> {
    pub(crate) fn new<P: System, A: System>(
        config: &Config<P, A>,
        highest_used: Option<Ballot>,
        defer_rounds: u8,
        seed: u64,
        now: Instant,
    ) -> Self {
        let mut election = Self {
            leader: None,
            highest_seen: config.if_current_epoch(highest_used),
            has_working_leader: false,
            defer_rounds,
            rounds_deferred: 0,
            rounds_to_sit_out: 0,
            round: Round::default(),
            heartbeat_due: MemberSet::EMPTY,
            reply_due: MemberSet::EMPTY,
            request_round: [0; N],
            round_end: now,
            jitter: Jitter::new(seed),
        };
        // Send heartbeats at once, so that the first round can hear replies.
        election.begin_round(config, now);
        election
    }

    #[inline]
    pub(crate) const fn leader(&self) -> Option<Ballot> {
        self.leader
    }

    #[inline]
    pub(crate) const fn has_working_leader(&self) -> bool {
        self.has_working_leader
    }

    /// Raises `highest_seen` towards `ballot`. One message may raise it only by a bounded step, so
    /// that a faulty member cannot use up all ballots.
    pub(crate) fn observe<P: System, A: System>(&mut self, config: &Config<P, A>, ballot: Ballot) {
        self.highest_seen = self
            .highest_seen
            .max(config.cap_jump(self.highest_seen, ballot));
    }

    /// Follows a new candidate whose ballot this member has promised, and gives it a full round to
    /// show that it can lead.
    pub(crate) fn follow<P: System, A: System>(&mut self, config: &Config<P, A>, ballot: Ballot) {
        self.observe(config, ballot);
        if self.leader < Some(ballot) {
            self.leader = Some(ballot);
            self.round.probes.reset_count();
            (self.has_working_leader, self.rounds_to_sit_out) =
                (false, self.rounds_to_sit_out.max(1));
        }
    }

    /// Steps down, and sits out some rounds so that another member takes over.
    pub(crate) const fn resign(&mut self) {
        (self.leader, self.has_working_leader) = (None, false);
        self.rounds_to_sit_out = ROUNDS_AFTER_RESIGNING;
    }

    #[inline]
    pub(crate) const fn highest_seen(&self) -> Option<Ballot> {
        self.highest_seen
    }

    pub(crate) fn handle_message<P: System, A: System>(
        &mut self,
        config: &Config<P, A>,
        from: Member,
        message: Message,
    ) -> Result<(), Dropped> {
        if !config.others().contains(from) {
            return Err(Dropped::Stranger);
        }
        match message {
            Message::Ask { round } => {
                if let Some(request_round) = self.request_round.get_mut(from.index()) {
                    *request_round = round;
                    self.reply_due.insert(from);
                }
            }
            Message::Answer {
                round,
                leader,
                is_content,
            } => {
                if let Some(leader) =
                    leader.filter(|leader| !config.is_within_jump_limit(self.highest_seen, *leader))
                {
                    let capped = config.cap_jump(self.highest_seen, leader);
                    self.highest_seen = Some(capped.ok_or(Dropped::ForeignBallot)?);
                    // The ballot is too far ahead to reach in one step. Replies in later rounds
                    // close the distance.
                    return Ok(());
                }
                if round == self.round.number {
                    self.round
                        .record_reply(from, self.leader, leader, is_content);
                } else {
                    self.round.length.has_late_reply = true;
                }
            }
        }
        Ok(())
    }

    /// Ends the round if its time is up. If `can_lead` is false, this member does not campaign, and
    /// does not report itself as a working leader.
    pub(crate) fn handle_timeout<P: System, A: System>(
        &mut self,
        config: &Config<P, A>,
        now: Instant,
        can_lead: bool,
    ) {
        if now < self.round_end {
            return;
        }
        let heard = self.round.replied.union(MemberSet::single(config.me));
        let has_quorum =
            config.rule.read().is_quorum(heard) && config.rule.write().is_quorum(heard);
        if self.round.length.tick(has_quorum) {
            self.end_round(config, can_lead);
            self.begin_round(config, now);
        } else {
            self.begin_tick(config, now);
        }
    }

    /// Handles a clock that was set back to `now`: the round ends after one more timeout at the
    /// latest.
    pub(crate) fn correct_clock(&mut self, now: Instant, timeout: Duration) {
        self.round_end = self.round_end.min(now.saturating_add(timeout));
    }

    /// The end of the round, or the time at which `clock` wants another reading if that is earlier.
    #[inline]
    pub(crate) const fn next_deadline(&self, clock: &Latest) -> Instant {
        match clock.poll_timeout() {
            Some(recheck) if recheck.as_micros() < self.round_end.as_micros() => recheck,
            Some(_) | None => self.round_end,
        }
    }

    /// Drops the heartbeat requests that have not been answered yet.
    #[inline]
    pub(crate) const fn ignore_requests(&mut self) {
        self.reply_due = MemberSet::EMPTY;
    }

    #[inline]
    pub(crate) const fn poll_timeout(&self) -> Instant {
        self.round_end
    }

    #[inline]
    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit> {
        if let Some(to) = self.reply_due.iter().next() {
            self.reply_due.remove(to);
            let round = self.request_round.get(to.index()).copied()?;
            let message = Message::Answer {
                round,
                leader: self.leader.filter(|_| self.round.probes.count() == 0),
                is_content: self.has_working_leader,
            };
            return Some(Transmit { to, message });
        }
        let to = self.heartbeat_due.iter().next()?;
        self.heartbeat_due.remove(to);
        let round = self.round.number;
        let message = Message::Ask { round };
        Some(Transmit { to, message })
    }

    /// Counts `peer` as alive in this round, because other traffic shows that it is, although its
    /// reply may be late. The reply still counts if it arrives.
    #[inline]
    pub(crate) fn handle_contact(&mut self, me: Member, peer: Member) {
        let round = &mut self.round;
        match self.leader.map(Ballot::member) {
            Some(leader) if leader == me => drop(round.supporters.insert(peer)),
            Some(leader) if leader == peer => {
                round.live_leader = round.live_leader.max(self.leader)
            }
            Some(_) | None => {}
        }
    }

    fn leads(&self, me: Member) -> bool {
        self.leader.is_some_and(|leader| leader.member() == me)
    }

    /// Evaluates the round's replies, and campaigns if no working leader is known.
    fn end_round<P: System, A: System>(&mut self, config: &Config<P, A>, can_lead: bool) {
        let (round, followed) = (self.round, self.leader);
        let leads = can_lead && self.leads(config.me) && round.reported_leader <= self.leader;
        self.highest_seen = self.highest_seen.max(round.highest_reported);
        // Others may still follow this member's ballot from before a restart. It cannot resume that
        // ballot, because it has forgotten what it proposed.
        let is_own_old_ballot = round.reported_leader > self.leader
            && round
                .reported_leader
                .is_some_and(|reported_leader| reported_leader.member() == config.me);
        // Otherwise follow any leader that a peer reports as working, even one that this member
        // cannot hear.
        if !is_own_old_ballot {
            self.leader = self.leader.max(round.reported_leader);
        }
        let me = MemberSet::single(config.me);
        self.has_working_leader = if leads {
            config.rule.write().is_quorum(round.supporters.union(me))
        } else {
            self.leader.is_some() && round.live_leader == self.leader
        };
        if self.has_working_leader || self.leader != followed {
            self.round.probes.reset_count();
        }
        let can_win = can_lead
            && config.voters().contains(config.me)
            && config.rule.read().is_quorum(round.replied.union(me));
        // If a peer follows a higher ballot whose owner is unreachable, it cannot go back to a
        // lower one, so this leader must campaign with a still higher ballot. A ballot that this
        // member observed only during this round, outside the replies, is not considered until the
        // next round, so that its owner has time to reply.
        let is_overtaken =
            leads && round.highest_at_start.max(round.highest_reported) > self.leader;
        let has_no_working_leader =
            !self.has_working_leader && (round.reported_leader.is_none() || is_own_old_ballot);
        let is_sitting_out = self.rounds_to_sit_out > 0;
        self.rounds_to_sit_out = self.rounds_to_sit_out.saturating_sub(1);
        if is_sitting_out || !can_win || !(has_no_working_leader || is_overtaken) {
            self.rounds_deferred = 0;
        } else if self.rounds_deferred < self.defer_rounds && !leads {
            self.rounds_deferred = self.rounds_deferred.saturating_add(1);
        } else {
            self.campaign(config);
        }
    }

    /// Claims leadership with a ballot above all that were seen. Returns `false` if none is left.
    pub(crate) fn campaign<P: System, A: System>(&mut self, config: &Config<P, A>) -> bool {
        let ballot = match self.highest_seen {
            Some(highest_seen) => highest_seen.next(config.me),
            None => Some(Ballot::first(config.epoch, config.me)),
        };
        if ballot.is_some() {
            (self.leader, self.highest_seen) = (ballot, ballot);
            (self.has_working_leader, self.rounds_deferred) = (true, 0);
            self.round.probes.reset_count();
        }
        ballot.is_some()
    }

    fn begin_round<P: System, A: System>(&mut self, config: &Config<P, A>, now: Instant) {
        self.round = self.round.next(self.highest_seen);
        self.begin_tick(config, now);
    }

    /// Asks the members that have not replied, and waits for a timeout. That is jittered, so that
    /// two members do not keep campaigning simultaneously.
    fn begin_tick<P: System, A: System>(&mut self, config: &Config<P, A>, now: Instant) {
        self.heartbeat_due = config.others().difference(self.round.replied);
        let timeout = config.patience;
        let longest = timeout.saturating_add(Duration::from_micros(timeout.as_micros() / 4));
        self.round_end = now.saturating_add(self.jitter.between(timeout, longest));
    }
}
