//! The invariants of a single node. Tests and the simulator check them after every step.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//!   compacted entry.
//! - An entry is *delivered* once it has been handed to the application.
//! - A follower's *verified* index is the last one known to match the leader's log.
//! - A *slot* is a member's row in the member table.

use super::{Node, Role, Timer};
use crate::flight::Inflights;
use crate::read::Stage;
use crate::slot::{Flow, Progress};
use crate::types::LogIndex;

impl Node {
    /// Checks all invariants.
    pub(crate) fn check_invariants(&self, memory: &[u8]) -> Result<(), &'static str> {
        self.check_without_log_scan()?;
        self.check_log(memory)
    }

    /// Checks the invariants that need no scan of the log, in O(members).
    pub(crate) fn check_without_log_scan(&self) -> Result<(), &'static str> {
        let (base, last) = (self.window.base(), self.window.last());
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        check(
            base.index <= last.index,
            "the log's base index must not exceed its last index",
        )?;
        check(
            base.index <= self.commit,
            "compacted entries must be committed",
        )?;
        check(
            self.commit <= last.index,
            "the commit index must not exceed the last log index",
        )?;
        check(
            self.delivered <= self.commit,
            "delivered entries must be committed",
        )?;
        check(
            self.storage.log_durable().get() <= last.index,
            "the durable index must not exceed the last log index",
        )?;
        check(
            last.term <= self.term(),
            "the last entry's term must not exceed the current term",
        )?;
        check(
            self.storage.hard_durable().get().term <= self.term(),
            "the current term must not be below the durable term",
        )?;
        check(
            !self.storage.is_witness() || matches!(self.role, Role::Follower(_)),
            "a witness must be a follower",
        )?;
        check(
            self.dirty_since.is_some()
                || self.storage.is_all_durable(last.index)
                || self.fault.is_some(),
            "state that is not durable must have a pending write",
        )?;
        self.check_reads()?;
        self.check_quiet()?;
        self.check_role(last.index)?;
        self.check_no_state_of_other_roles()
    }

    /// Checks that timers and pending work have ended with the role that they belong to.
    fn check_no_state_of_other_roles(&self) -> Result<(), &'static str> {
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        let is_set = |timer| self.timers.is_set(timer);
        if self.is_leader() {
            check(
                !is_set(Timer::Election) && self.incoming.is_none(),
                "a leader must have no election timer and no incoming snapshot",
            )?;
        } else {
            check(
                !is_set(Timer::Quorum)
                    && !is_set(Timer::Transfer)
                    && self.sending.append_due.is_empty(),
                "only a leader may have a leader's timers or pending appends",
            )?;
        }
        let is_campaigning = matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_));
        check(
            is_campaigning || self.sending.vote_request_due.is_empty(),
            "only a campaigning node may have pending vote requests",
        )?;
        check(
            is_campaigning || self.is_leader() || !is_set(Timer::Heartbeat),
            "a follower must have no heartbeat timer",
        )
    }

    /// Checks the invariants that need a scan of the log window.
    fn check_log(&self, memory: &[u8]) -> Result<(), &'static str> {
        let (base, last) = (self.window.base(), self.window.last());
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        let (_, _, _, entries) = self.window.contents(memory);
        let (mut previous, mut count) = (base, 0_u64);
        for entry in entries {
            check(
                entry.id.term >= previous.term,
                "terms in the log must not decrease",
            )?;
            check(
                entry.id.index == previous.index.next(),
                "log indexes must be consecutive",
            )?;
            self.check_payload(entry.kind)?;
            (previous, count) = (entry.id, count + 1);
        }
        check(
            count == u64::from(self.window.len()),
            "every log entry must be decodable",
        )?;
        check(
            previous == last,
            "the cached last entry id must match the log",
        )?;
        let is_latest = match self.window.last_configuration(memory, last.index) {
            Some(latest) => self.membership.index == latest,
            None => self.membership.index <= base.index,
        };
        check(
            is_latest,
            "the active configuration must be the latest in the log",
        )
    }

    /// Checks the batches of pending reads (`crate::read`). In the error strings, a "record" is a
    /// batch, and a batch "gathers" while new reads can still join it.
    fn check_reads(&self) -> Result<(), &'static str> {
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        let batches = self.reads.batches();
        let mut previous_end = 0;
        for (position, batch) in batches.iter().enumerate() {
            check(batch.count > 0, "a read batch must not be empty")?;
            check(
                batch.first >= previous_end,
                "read batches must be in ticket order",
            )?;
            previous_end = batch.end();
            match batch.stage {
                Stage::Gathering => {
                    // On a leader, a lease read may follow a read that waits for a round.
                    let is_last = position.saturating_add(1) == batches.len();
                    check(
                        is_last || self.is_leader(),
                        "on a follower, only the last read batch may be open",
                    )?;
                    check(
                        self.leader.is_some(),
                        "an open read batch requires a known leader",
                    )?;
                }
                Stage::Round { .. } => check(
                    self.is_leader(),
                    "only a leader's reads may await a heartbeat round",
                )?,
                Stage::Requested => check(!self.is_leader(), "a leader must not forward reads")?,
                Stage::Confirmed { .. } | Stage::Failed(_) => {}
            }
        }
        Ok(())
    }

    /// Checks a follower's in-flight appends against the flow control limits.
    fn check_flight(&self, progress: &Progress) -> Result<(), &'static str> {
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        let Flow::Replicate(flight) = &progress.flow else {
            return Ok(());
        };
        let (sum, limit) = (flight.total(), self.config.in_flight);
        check(
            sum.messages <= limit.messages && sum.bytes <= limit.bytes,
            "in-flight messages and bytes must be within the limits",
        )?;
        check(
            progress.next > progress.matched.next() || *flight == Inflights::NONE,
            "acknowledged entries must not count as in flight",
        )
    }

    fn check_role(&self, last: LogIndex) -> Result<(), &'static str> {
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        match &self.role {
            Role::Leader(leader) => {
                check(
                    leader.term_start <= last,
                    "a leader's log must contain the first entry of its term",
                )?;
                check(
                    leader.round_sent_max <= leader.round,
                    "a sent heartbeat round must not exceed the current round",
                )?;
                let me = self.storage.identity;
                for slot in self.slots.iter() {
                    let progress = &slot.progress;
                    check(
                        progress.matched <= last,
                        "a match index must not exceed the leader's last index",
                    )?;
                    check(
                        slot.identity == me || progress.matched < progress.next,
                        "a follower's next index must exceed its match index",
                    )?;
                    check(
                        progress.next <= last.next(),
                        "a next index must not exceed the last index plus one",
                    )?;
                    self.check_flight(progress)?;
                }
            }
            Role::Candidate(_) => {
                check(
                    self.storage.vote() == Some(self.storage.identity),
                    "a candidate must have voted for itself",
                )?;
            }
            Role::Follower(Some(follower)) => {
                check(
                    follower.verified <= last,
                    "the verified index must not exceed the last log index",
                )?;
            }
            Role::Follower(None) | Role::PreCandidate(_) => {}
        }
        Ok(())
    }
}
