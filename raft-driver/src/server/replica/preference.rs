//! Moves the leadership to the voter with the highest [priority](crate::server::Settings::priority).
//!
//! Elections ignore priorities: a survivor that waited for a preferred member would delay the
//! failover whenever that member is down too, or has the shorter log. Instead each member puts its
//! priority into its [summaries](super::peers) once it is *steady*, and a leader of lower priority
//! transfers to it. A transfer loses no command.
//!
//! A member is steady when it has been ready for a while. That time doubles whenever the member
//! loses the leadership against its will, so a member that cannot keep it causes no flapping.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::Term;

use super::Replica;
use super::env::Env;
use super::membership::{is_settled, voters};
use super::peers::bit_of;
use super::soundness::is_sound;
use crate::server::Machine;
use crate::server::roster::Roster;

/// A member is steady after this many of the longest election timeouts.
const STEADY_TIMEOUTS: u64 = 10;
/// How often that time doubles at most.
const DOUBLINGS_MAX: u32 = 5;

#[derive(Default)]
pub(super) struct Preference {
    /// When this node started, was last out of service, or lost the leadership.
    disturbed: Instant,
    doublings: u32,
    last_ready: Instant,
    /// Whether this node led at the last review, and was not handing over.
    was_leader: bool,
    /// This node begins no transfer before this instant. So an operator's transfer stands.
    held_until: Instant,
    /// The term and the time of this node's last transfer. One that fails holds up commands, so it
    /// is not repeated soon.
    tried: Option<(Term, Instant)>,
}

fn steady_time(env: &Env, doublings: u32) -> Duration {
    env.election_max
        .saturating_mul(STEADY_TIMEOUTS << doublings)
}

impl Preference {
    /// This node's priority, if it is steady.
    pub(super) fn offer(&self, env: &Env) -> Option<u8> {
        let is_steady = env.since(self.disturbed) >= steady_time(env, self.doublings);
        (is_steady && !env.is_hosted()).then_some(env.settings.priority)
    }

    fn observe(&mut self, env: &Env, raft: &Machine, is_ready: bool) {
        if is_ready {
            self.last_ready = env.now;
        }
        // No member is ready during an election, so a short wait is no disturbance.
        if env.since(self.last_ready) > env.election_max.saturating_mul(2) {
            self.disturbed = env.now;
        }

        if self.was_leader && !raft.is_leader() {
            let is_repeated = env.since(self.disturbed) < steady_time(env, DOUBLINGS_MAX + 1);
            self.doublings = if is_repeated {
                DOUBLINGS_MAX.min(self.doublings + 1)
            } else {
                0
            };
            self.disturbed = env.now;
        }
        self.was_leader = raft.is_leader() && raft.transferring_to().is_none();
    }
}

/// At the leader: the best voter whose priority is above this node's, and that could lead now.
fn preferred(env: &Env, raft: &Machine, list: &Roster) -> Option<NodeId> {
    // The previous leader may have died just now, and still look sound. It lacks this term.
    let caught_up = env.caught_up_index().max(list.terms.latest_start()?);
    let rank = |node| {
        let summary = env.summary(node)?;
        let priority = summary.priority?;
        (priority > env.settings.priority).then_some(())?;

        // A voter that hears fewer voters than this node does would be the worse leader.
        let heard = voters(raft).filter(|voter| env.is_heard(raft, *voter));
        let missed = heard.fold(0, |bits, voter| bits | bit_of(raft, voter)) & summary.unheard;
        let matched = raft.matched(node)?;
        let can_lead = missed == 0 && matched >= caught_up;
        (can_lead && is_sound(env, raft, node)).then_some((priority, matched, node))
    };
    voters(raft).filter_map(rank).max().map(|(.., node)| node)
}

impl Replica {
    /// Tracks whether this node is steady. At the leader, it begins a transfer if one is due.
    pub(super) fn review_preference(&mut self) {
        if self.env.is_hosted() {
            return;
        }
        let is_ready = self.closing.is_none() && self.waiting().is_none();
        let env = &self.env;
        let preference = &mut self.preference;
        let Some(raft) = self.machine.raft_mut() else {
            return;
        };

        preference.observe(env, raft, is_ready);
        if self.closing.is_some() {
            preference.disturbed = env.now;
        }
        if self.membership.transfer.is_some() {
            preference.held_until = env.now.saturating_add(steady_time(env, 0));
            preference.was_leader = false;
        }

        let is_recent = |(term, at)| term == raft.term() && env.since(at) < steady_time(env, 0);
        // With the current list, this node has delivered any transfer that made it the leader.
        if is_ready
            && preference.was_leader
            && env.now >= preference.held_until
            && !preference.tried.is_some_and(is_recent)
            && let Some(list) = self.membership.current_list(raft)
            && is_settled(raft)
            && let Some(to) = preferred(env, raft, list)
            && raft.transfer(env.now, to).is_ok()
        {
            tracing::info!("this leader hands over to node {to}, which has a higher priority");
            preference.was_leader = false;
            preference.tried = Some((raft.term(), env.now));
        }
    }
}
