//! Readiness: the node is a member, is in contact with its leader, can write to disk, and has
//! caught up since it started.
//!
//! The engines use this to decide whether clients should be sent to the node, as `/readyz` reports.
//!
//! After a restart a node's data may be hours old. It would serve that data to `READONLY` clients,
//! and a rolling restart that did not wait could leave a majority lagging. So it is ready only once
//! it has applied up to a commit index that the leader had at some time after the start: the
//! *target*.
//!
//! No append states that index, since an append's commit index is capped at its last entry. So the
//! node asks with a ReadIndex request. It does so only near the end of the log, or the target would
//! be old by the time the node reaches it. A leader sends as much as fits into the follower's
//! in-memory log *window*, so there are two signs of the end:
//!
//! - An append carries entries beyond its commit index. This holds only from the leader's own first
//!   entry on, because until then the leader does not know what is committed.
//! - An append is empty although the node has room. This holds only once the leader knows of that
//!   room, which it learns from the reply to its first heartbeat round. That reply may be late.
//!
//! A node that has caught up once counts as caught up from then on. `raft_peer_lag_entries` shows
//! later lag, and taking lagging nodes out under load would make it worse. But a node that cannot
//! campaign (a learner, a removed node, or one with a full window or a hung disk) remembers its
//! last leader until it learns of another. So it must also have heard from that leader recently.

use core::time::Duration;

use quorum::NodeId;
use raft_core::message::{Append, Round};
use raft_core::{LogIndex, Term};

/// The longest time without a message from the leader in which a node stays ready. It spans many
/// heartbeats, and is longer than an election.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A journal write that takes longer than this counts as a storage failure.
pub(crate) const STORING_TIME_MAX: Duration = Duration::from_secs(3);

/// Whether a follower's log window has room for more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    /// The leader sends all the entries that it has.
    Ample,
    /// The leader may be holding entries back.
    Scarce,
}

/// The facts about a node, besides its [`Readiness`], that decide whether it is ready.
#[derive(Debug)]
pub(crate) struct Conditions {
    pub(crate) own: NodeId,
    pub(crate) is_member: bool,
    pub(crate) leader: Option<NodeId>,
    /// The time since that leader's last message; `None` if there has been none.
    pub(crate) silence: Option<Duration>,
    /// Why writes do not reach the disk, if so.
    pub(crate) trouble: Option<String>,
    /// The node's applied index.
    pub(crate) applied: LogIndex,
}

/// How far a node has caught up with its leader since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// The leader's commit index is not known yet. Holds the term and the first heartbeat round
    /// that was received from the leader, if any.
    Starting(Option<(Term, Round)>),
    /// The leader of this term had committed up to this index, which is the target.
    CatchingUp(Term, LogIndex),
    /// The target has been applied.
    CaughtUp,
}

impl Default for Readiness {
    fn default() -> Self {
        Self::Starting(None)
    }
}

impl Readiness {
    /// Inspects an append from the leader of `term`. Returns whether it shows the end of the
    /// leader's log, so that the node should now ask for the commit index.
    #[inline]
    pub(crate) fn observe_append(&mut self, term: Term, append: &Append<'_>, room: Room) -> bool {
        let Self::Starting(first) = self else {
            return false;
        };

        let first_round = match *first {
            Some((known, round)) if known == term => round,
            _ => append.round,
        };
        *first = Some((term, first_round));

        let entries = append.entries.iter(append.prev.index.next());
        let last = entries.last().map_or(append.prev, |entry| entry.id);
        let is_end = if append.entries.is_empty() {
            // In the first round, the leader cannot know yet how much room there is.
            room == Room::Ample && append.round > first_round
        } else {
            append.commit < last.index
        };

        // Neither sign counts before the leader's own first entry.
        is_end && last.term == term
    }

    /// Takes the commit index that the leader of `term` has reported as the target, unless there
    /// already is one.
    pub(crate) fn set_target(&mut self, term: Term, committed: LogIndex) {
        if let Self::Starting(_) = self {
            *self = Self::CatchingUp(term, committed);
        }
    }

    /// Advances the state after a turn. `committed` is the commit index if this node is an
    /// established leader, which has no other node to ask.
    #[inline]
    pub(crate) fn tick(&mut self, term: Term, applied: LogIndex, committed: Option<LogIndex>) {
        match (*self, committed) {
            (Self::Starting(_), Some(committed)) => *self = Self::CatchingUp(term, committed),
            (Self::CatchingUp(_, target), _) if applied >= target => *self = Self::CaughtUp,
            // The next leader's log may end before the target, so ask again.
            (Self::CatchingUp(target_term, _), _) if target_term != term => *self = Self::default(),
            (Self::Starting(_) | Self::CatchingUp(..) | Self::CaughtUp, _) => {}
        }
    }

    /// Returns the reason why clients should not be sent to this node, or `None` if it is ready.
    pub(crate) fn obstacle(self, conditions: Conditions) -> Option<String> {
        let Some(leader) = conditions.leader else {
            return Some("no leader is known".into());
        };
        let is_silent = conditions
            .silence
            .is_none_or(|silence| silence > SILENCE_MAX);
        if leader != conditions.own && is_silent {
            return Some(format!("no heartbeat from the leader, node {leader}"));
        }
        if !conditions.is_member {
            return Some("this node is not a member of its group".into());
        }
        if let Some(trouble) = conditions.trouble {
            return Some(format!("writes are not stored: {trouble}"));
        }
        match self {
            Self::Starting(_) => Some("the leader's commit index is not known yet".into()),
            Self::CatchingUp(_, target) => {
                let applied = conditions.applied;
                Some(format!(
                    "catching up: {applied} of {target} entries are applied"
                ))
            }
            Self::CaughtUp => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::{Entries, EntryId};

    const TERM: Term = Term::new(1);

    fn append<'a>(prev: u64, entries: Entries<'a>, commit: u64, round: u64) -> Append<'a> {
        Append {
            prev: EntryId::new(LogIndex::new(prev), TERM),
            commit: LogIndex::new(commit),
            round: Round::new(round),
            entries,
        }
    }

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    /// Node 2, which has just received a message from its leader, node 1.
    fn conditions(applied: u64) -> Conditions {
        Conditions {
            own: NodeId::new(2),
            is_member: true,
            leader: Some(NodeId::new(1)),
            silence: Some(Duration::ZERO),
            trouble: None,
            applied: index(applied),
        }
    }

    #[track_caller]
    fn check(readiness: Readiness, conditions: Conditions, expected: &str) {
        let obstacle = readiness.obstacle(conditions).unwrap();
        assert!(obstacle.contains(expected), "{obstacle}");
    }

    #[test]
    fn a_follower_asks_near_the_end_and_is_ready_when_it_has_what_was_committed_then() {
        let mut readiness = Readiness::default();

        // Two entries of term 1 without payload, so only their headers.
        let two = [[1, 0, 0, 0, 0, 0, 0, 0]; 2].concat();
        let two = Entries::from_bytes(&two);
        assert_eq!(two.iter(index(4)).count(), 2);

        // All entries of the append are committed, so the leader may have more.
        assert!(!readiness.observe_append(TERM, &append(3, two, 5, 1), Room::Ample));

        // The append is empty because nothing fits.
        assert!(!readiness.observe_append(TERM, &append(5, Entries::EMPTY, 5, 2), Room::Scarce));
        assert!(readiness.observe_append(TERM, &append(5, two, 6, 3), Room::Ample));
        readiness.set_target(TERM, index(7));
        readiness.tick(TERM, index(6), None);
        let expected = "catching up: 6 of 7 entries are applied";
        check(readiness, conditions(6), expected);

        // Later messages do not move the target.
        assert!(!readiness.observe_append(TERM, &append(9, Entries::EMPTY, 9, 4), Room::Ample));
        readiness.set_target(TERM, index(9));
        readiness.tick(TERM, index(7), None);
        assert_eq!(readiness.obstacle(conditions(7)), None);
    }

    #[test]
    fn heartbeats_of_a_leader_that_has_not_heard_the_node_yet_are_not_the_end_of_its_log() {
        let mut readiness = Readiness::default();
        // The leader has 9 entries, and holds them back until the node answers.
        let heartbeat = |round| append(7, Entries::EMPTY, 7, round);
        let asks =
            [1, 2].map(|round| readiness.observe_append(TERM, &heartbeat(round), Room::Ample));
        assert_eq!(asks, [false, true]);
        readiness.tick(TERM, index(7), None);
        check(readiness, conditions(7), "is not known yet");
        readiness.set_target(TERM, index(9));
        readiness.tick(TERM, index(7), None);
        check(readiness, conditions(7), "7 of 9 entries");
    }

    #[test]
    fn a_leader_that_does_not_know_yet_what_fits_or_is_committed_is_not_asked() {
        let mut readiness = Readiness::default();

        // The appends are empty because nothing fitted before the restart.
        assert!(!readiness.observe_append(TERM, &append(7, Entries::EMPTY, 7, 5), Room::Ample));
        assert!(!readiness.observe_append(TERM, &append(7, Entries::EMPTY, 7, 5), Room::Ample));

        // A new leader sends entries of an earlier term, with the commit index from before its
        // election.
        let later = Term::new(2);
        let one = Entries::from_bytes(&[1, 0, 0, 0, 0, 0, 0, 0]);
        assert!(!readiness.observe_append(later, &append(7, one, 7, 6), Room::Ample));
        assert!(!readiness.observe_append(later, &append(8, Entries::EMPTY, 8, 7), Room::Ample));
        let own = Entries::from_bytes(&[2, 0, 0, 0, 0, 0, 0, 0]);
        assert!(readiness.observe_append(later, &append(8, own, 7, 7), Room::Ample));
        readiness.set_target(later, index(9));
        // The next leader is asked again.
        readiness.tick(Term::new(3), index(8), None);
        assert_eq!(readiness, Readiness::default());
    }

    #[test]
    fn a_new_leader_knows_what_is_committed() {
        let mut readiness = Readiness::default();
        let leading = |applied| Conditions {
            leader: Some(NodeId::new(2)),
            silence: None,
            ..conditions(applied)
        };
        readiness.tick(TERM, index(7), None);
        assert!(readiness.obstacle(leading(7)).is_some());
        readiness.tick(TERM, index(7), Some(index(8)));
        readiness.tick(TERM, index(7), Some(index(8)));
        assert!(readiness.obstacle(leading(7)).is_some());
        readiness.tick(TERM, index(8), Some(index(9)));
        assert_eq!(readiness.obstacle(leading(8)), None);
    }

    #[test]
    fn a_node_that_is_removed_cut_off_or_cannot_store_is_not_ready() {
        let readiness = Readiness::CaughtUp;
        assert_eq!(readiness.obstacle(conditions(7)), None);
        let lost = Conditions {
            leader: None,
            ..conditions(7)
        };
        check(readiness, lost, "no leader is known");
        let removed = Conditions {
            is_member: false,
            ..conditions(7)
        };
        check(readiness, removed, "is not a member of its group");
        let full = Conditions {
            trouble: Some("no space left".into()),
            ..conditions(7)
        };
        check(readiness, full, "writes are not stored: no space left");
        for silence in [None, Some(SILENCE_MAX + Duration::from_millis(1))] {
            let cut_off = Conditions {
                silence,
                ..conditions(7)
            };
            check(readiness, cut_off, "no heartbeat from the leader, node 1");
        }
    }
}
