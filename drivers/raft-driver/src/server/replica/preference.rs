//! Moves the leadership to the voter with the highest
//! [priority](crate::server::Settings::priority).
//!
//! Elections ignore priorities: a survivor that waited for a preferred member would delay the
//! failover whenever that member is down too, or has the shorter log. Instead each member puts its
//! priority into its [summaries](super::summaries) once it is *steady*, and a leader of lower
//! priority transfers to it. A transfer loses no command.
//!
//! A member is steady when it has been ready for a while, the *basic time*. It withdraws its
//! priority after an outage, and when it loses the leadership against its will. After its first
//! withdrawal it only has to become steady again. The second withdrawal doubles the wait, and so
//! does each later one, up to a limit. The other members count the withdrawals, so a member that
//! keeps failing causes no flapping, even if it restarts each time.
//!
//! The priority in a member's summaries is called its *offer*. The replica calls
//! [`Replica::review_preference`] about once per heartbeat.

use clocks::{Duration, Instant};
use node_io::sorted::SortedMap;
use quorum::NodeId;
use raft_core::Term;

use super::Replica;
use super::env::Env;
use super::membership::is_settled;
use super::soundness::is_sound;
use super::summaries::bit_of;
use crate::server::Consensus;
use crate::server::format::roster::Roster;

/// A member is steady after this many of the longest election timeouts.
const STEADY_TIMEOUTS: u64 = 10;
/// The most times that the wait for a steady member is doubled.
const DOUBLINGS_MAX: u32 = 5;

/// Tracks whether this node and the other voters are steady.
#[derive(Default)]
pub(super) struct Preference {
    /// When this node started, was last out of service, or lost the leadership.
    disturbed: Instant,
    /// When this node was last seen ready to serve calls.
    last_ready: Instant,
    /// Whether this node led at the last review, and was not handing over.
    was_leader: bool,
    /// This node begins no transfer before this instant, so that it does not undo an operator's
    /// transfer at once.
    held_until: Instant,
    /// The term and the time of this node's last transfer. A transfer that fails delays commands,
    /// so it is not repeated soon.
    tried: Option<(Term, Instant)>,
    offers: SortedMap<NodeId, Offer>,
}

/// The history of another voter's offer.
#[derive(Default)]
struct Offer {
    /// Since when the voter's summaries have carried its priority. `None` while they do not.
    since: Option<Instant>,
    /// How often the voter has withdrawn its offer lately.
    withdrawals: u32,
}

impl Offer {
    /// Updates the history. `is_made` says whether the voter's current summary has a priority.
    fn observe(&mut self, env: &Env, is_made: bool) {
        if is_made {
            self.since.get_or_insert(env.now);
        } else if let Some(since) = self.since.take() {
            // An offer that has lasted twice the longest wait clears the earlier withdrawals.
            let has_lasted = env.since(since) > steady_time(env, DOUBLINGS_MAX + 1);
            let earlier = if has_lasted { 0 } else { self.withdrawals };
            self.withdrawals = earlier.min(DOUBLINGS_MAX) + 1;
        }
    }

    /// Whether the offer has lasted long enough to act on it. The voter has already waited the
    /// basic time before it made the offer, so only the rest is required here.
    fn is_due(&self, env: &Env) -> bool {
        // The first withdrawal does not double the wait.
        let wait = steady_time(env, self.withdrawals.saturating_sub(1));
        let rest = wait.saturating_sub(steady_time(env, 0));
        self.since.is_some_and(|since| env.since(since) >= rest)
    }
}

/// How long a member must be ready to count as steady, with the basic time doubled this often.
fn steady_time(env: &Env, doublings: u32) -> Duration {
    env.election_max
        .saturating_mul(STEADY_TIMEOUTS << doublings)
}

impl Preference {
    /// This node's priority, if it is steady.
    pub(super) fn offer(&self, env: &Env) -> Option<u8> {
        let is_steady = env.since(self.disturbed) >= steady_time(env, 0);
        (is_steady && !env.is_hosted()).then_some(env.settings.priority)
    }

    /// Records disturbances of this node, and the offers of the voters.
    fn observe(&mut self, env: &Env, raft: &Consensus, is_ready: bool) {
        if is_ready {
            self.last_ready = env.now;
        }
        // No member is ready during an election, so a short wait is no disturbance.
        if env.since(self.last_ready) > env.election_max.saturating_mul(2) {
            self.disturbed = env.now;
        }

        if self.was_leader && !raft.is_leader() {
            self.disturbed = env.now;
        }
        self.was_leader = raft.is_leader() && raft.transferring_to().is_none();

        self.offers
            .retain(|node, _| raft.voters().any(|voter| voter == *node));
        for voter in raft.voters() {
            let priority = env.summary(voter).and_then(|summary| summary.priority);
            let offer = self.offers.entry(voter).or_default();
            offer.observe(env, priority.is_some());
        }
    }

    /// At the leader: the best voter whose priority is above this node's, and that could lead now.
    /// `list` is the replicated list of members, which also records where each term begins.
    fn preferred(&self, env: &Env, raft: &Consensus, list: &Roster) -> Option<NodeId> {
        // The previous leader may have died just now, and still look healthy. It has no entry of
        // the current term, so require the log up to the first such entry, `latest_start`.
        let caught_up = env.caught_up_index().max(list.terms.latest_start()?);
        let rank = |node| {
            let summary = env.summary(node)?;
            let priority = summary.priority?;
            if priority <= env.settings.priority || !self.offers.get(&node)?.is_due(env) {
                return None;
            }

            // A voter that hears fewer voters than this node does would be the worse leader.
            let heard = raft.voters().filter(|voter| env.is_heard(raft, *voter));
            let missed = heard.fold(0, |bits, voter| bits | bit_of(raft, voter)) & summary.unheard;
            let matched = raft.matched(node)?;
            let can_lead = missed == 0 && matched >= caught_up;
            (can_lead && is_sound(env, raft, node)).then_some((priority, matched, node))
        };
        raft.voters().filter_map(rank).max().map(|(.., node)| node)
    }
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
        // An operator's request for a transfer is a log entry. Every member that delivers the entry
        // sets `transfers.delivered`, and so holds back its own transfers here. Losing the
        // leadership to such a request is no disturbance.
        if self.membership.transfers.delivered.is_some() {
            preference.held_until = env.now.saturating_add(steady_time(env, 0));
            preference.was_leader = false;
        }

        let is_recent = |(term, at)| term == raft.term() && env.since(at) < steady_time(env, 0);
        // `current_list` is `Some` only once this node has delivered all entries of earlier terms.
        // If an operator's request made this node the leader, that request is among those entries,
        // so the step above has already set `held_until` for it.
        if is_ready
            && preference.was_leader
            && env.now >= preference.held_until
            && !preference.tried.is_some_and(is_recent)
            && let Some(list) = self.membership.current_list(raft)
            && is_settled(raft)
            && let Some(to) = preference.preferred(env, raft, list)
            && raft.transfer(env.now, to).is_ok()
        {
            node_io::log!(
                info,
                "this leader hands over to node {to}, which has a higher priority"
            );
            preference.was_leader = false;
            preference.tried = Some((raft.term(), env.now));
        }
    }
}
