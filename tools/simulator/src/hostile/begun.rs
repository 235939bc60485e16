//! Tracks the reads and leadership transfers that the node has started and must complete.
//!
//! Whatever peers send, each ticket completes exactly once, in the same incarnation, within the
//! maximum election timeout (or the cluster's leader stickiness period, if that is longer). The
//! same holds for a transfer. The driver remembers a few tickets and checks that each completes.
//!
//! Backoff multiplies that time, by a factor that the node itself reports. So the factor is checked
//! too: it doubles at most once for each sign that the timeouts are too short, and only up to 16.

use clocks::{Duration, Instant};
use heapless::Vec;
use raft_core::message::Body;
use raft_core::{ReadOutcome, ReadTicket, Role};

use super::rules::{Broken, Rule, check};
use super::subject::{ELECTION_MAX, Subject};

/// The maximum number of pending reads.
const READS: usize = 12;
/// The documented limit of the backoff factor is 16.
const DOUBLINGS_MAX: u32 = 4;

/// The pending reads and leadership transfers.
#[derive(Clone, Default, Debug)]
pub struct Begun {
    reads: Vec<(ReadTicket, Instant), READS>,
    /// The deadline of the pending leadership transfer.
    handover: Option<Instant>,
    /// The logarithm of the backoff factor, as it was last seen.
    doublings: u32,
    /// The node has had a sign that its election timeout is too short, and not yet backed off.
    may_back_off: bool,
    /// How many reads ended.
    pub ended: u64,
}

impl Begun {
    /// Forgets all pending operations, because the node has been replaced.
    pub fn forget(&mut self) {
        self.reads.clear();
        self.handover = None;
        (self.doublings, self.may_back_off) = (0, false);
    }
}

impl Subject {
    /// By when something that begins now must be over.
    fn over_by(&self) -> Instant {
        let stickiness = self.raft.stickiness();
        let longest = stickiness.max(ELECTION_MAX);
        let longest = longest.saturating_mul(self.raft.backoff_factor().into());
        // One microsecond more, because a timer is due at its deadline.
        let longest = longest.saturating_add(Duration::from_micros(1));
        self.now.saturating_add(longest)
    }

    /// Call it before a message. A grant to a node without a leader may have come too late.
    pub(super) fn note_grant(&mut self, body: &Body<'_>) {
        let is_granted = matches!(body, Body::VoteReply(reply) if reply.is_granted)
            || matches!(body, Body::PreVoteReply(reply) if reply.is_granted);
        self.begun.may_back_off |= is_granted && self.raft.leader().is_none();
    }

    /// Whether a timeout that expires now may be a reason to back off.
    pub(super) fn is_timeout_a_sign(&self) -> bool {
        let raft = &self.raft;
        let is_writing_vote = raft.hard_state() != self.promised;
        let is_voter = |it: raft_core::Standing| it.is_in_incoming() || it.is_in_outgoing();
        match raft.role() {
            // Only a leader without other voters, whose learners are slow.
            Role::Leader => {
                (raft.members()).all(|it| it.identity == raft.identity() || !is_voter(it.standing))
            }
            // It asks for votes only once it has nothing left to store.
            Role::Candidate => self.taken.is_some() || raft.clone().poll_persist().is_some(),
            Role::Follower if raft.leader().is_some() => raft.reads() > 0,
            Role::Follower | Role::PreCandidate => is_writing_vote,
        }
    }

    /// Checks the backoff factor after an input. `is_sign` says whether that input may double it.
    pub(super) fn check_backoff(&mut self, is_sign: bool) -> Result<(), Broken> {
        let (begun, factor) = (&mut self.begun, self.raft.backoff_factor());
        // At the end of time every new timeout has expired already, so one call handles several.
        let most = match self.now == Instant::from_micros(u64::MAX) {
            true => DOUBLINGS_MAX,
            false => begun.doublings + u32::from(is_sign || begun.may_back_off),
        };
        let (before, most) = (1_u32 << begun.doublings, 1 << most.min(DOUBLINGS_MAX));
        check((1..=most).contains(&factor), Rule::Ends, || {
            format!("the backoff factor goes from {before} to {factor}, and may be {most} at most")
        })?;
        begun.doublings = factor.ilog2();
        // A node that follows a leader starts afresh.
        let follows = self.raft.leader().is_some() && !self.raft.is_leader();
        begun.may_back_off &= factor <= before && !follows;
        Ok(())
    }

    /// Starts a read unless too many are pending. Returns whether it was rejected.
    pub fn begin_read(&mut self) -> Result<bool, Broken> {
        if self.begun.reads.is_full() {
            return Ok(false);
        }
        let over_by = self.over_by();
        let Ok(ticket) = self.raft.read(self.now) else {
            return Ok(true);
        };
        self.is_drained = false;
        let is_new = self.begun.reads.iter().all(|(known, _)| *known != ticket);
        check(is_new, Rule::Ends, || format!("{ticket:?} is given twice"))?;
        let kept = self.begun.reads.push((ticket, over_by));
        check(kept.is_ok(), Rule::Ends, || "no slot is left".into())?;
        Ok(false)
    }

    /// Starts a leadership transfer. Returns whether it was rejected.
    pub fn begin_handover(&mut self, to: quorum::NodeId) -> bool {
        let over_by = self.over_by();
        let is_refused = self.raft.transfer(self.now, to).is_err();
        if !is_refused {
            self.is_drained = false;
            self.begun.handover = Some(over_by);
        }
        is_refused
    }

    /// Collects the completed reads. `forgets` injects a fault: one is collected but not recorded.
    pub fn end_reads(&mut self, forgets: bool) -> Result<(), Broken> {
        while let Some(outcome) = self.raft.poll_read() {
            // The next one may go on now.
            self.is_drained = false;
            self.begun.ended += 1;
            let ticket = outcome.ticket();
            let known = self.begun.reads.iter().position(|(it, _)| *it == ticket);
            if !self.is_judged {
                continue;
            }
            check(known.is_some(), Rule::Ends, || {
                format!("{outcome:?} ends a read that is not pending")
            })?;
            if let (Some(place), false) = (known, forgets) {
                let _ = self.begun.reads.remove(place);
            }
            if let ReadOutcome::Ready { index, .. } = outcome {
                let delivered = self.raft.delivered();
                check(index <= delivered, Rule::Ends, || {
                    format!("{outcome:?}, and only {delivered} was delivered")
                })?;
            }
        }
        if !self.is_judged {
            self.begun.reads.clear();
            return Ok(());
        }
        let (known, begun) = (self.raft.reads(), self.begun.reads.len() as u64);
        check(known == begun, Rule::Ends, || {
            format!("{begun} reads are pending, and the machine knows of {known}")
        })
    }

    /// Checks that no read or transfer is overdue.
    pub fn look_for_overdue(&mut self) -> Result<(), Broken> {
        let (now, end) = (self.now, Instant::from_micros(u64::MAX));
        let is_overdue = |over_by: &Instant| *over_by <= now && *over_by < end;
        let late = self.begun.reads.iter().find(|(_, by)| is_overdue(by));
        check(late.is_none(), Rule::Ends, || {
            format!("at {now:?} {late:?} is still pending")
        })?;
        if self.raft.transferring_to().is_none() {
            self.begun.handover = None;
        }
        let late = self.begun.handover.filter(is_overdue);
        check(late.is_none(), Rule::Ends, || {
            format!("at {now:?} the leadership transfer with deadline {late:?} is still pending")
        })
    }
}
