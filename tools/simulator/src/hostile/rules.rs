//! The local invariants of a Raft node, which must hold whatever its peers send.
//!
//! Agreement is not one of them: a Byzantine member can break it, as in any crash-fault protocol.
//! Each rule is a function of the state observed before and after an input, so a test can show that
//! it is able to fail.

use core::fmt;

use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{Fault, HardState, Identity, LogIndex, Role, Transmit};

/// The local invariants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// No input panics or overflows.
    NoPanic,
    /// No input stops the machine.
    NoFault,
    /// `check_invariants` holds.
    Invariants,
    /// Term, commit index, log base and delivered index never decrease within an incarnation, and
    /// are correctly ordered.
    Monotone,
    /// One vote in a term.
    OneVote,
    /// Committed entries never change.
    CommittedStays,
    /// A leader's commit index is adopted only as far as its message verifies the log.
    Covered,
    /// Every message is backed by durable state.
    Promises,
    /// The number of messages that one input causes is bounded.
    BoundedOutput,
    /// Messages from other clusters change nothing, and responses from non-members are not counted.
    Strangers,
    /// A refused command changes nothing.
    NoChangeOnError,
    /// After a timeout, the next deadline is in the future.
    NoSpin,
    /// A restart recovers everything that was stored.
    Remembers,
    /// Each read and leadership transfer completes exactly once and in time, and backoff extends
    /// that time only for a reason.
    Ends,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rule::NoPanic => "no-panic",
            Rule::NoFault => "no-fault",
            Rule::Invariants => "invariants",
            Rule::Monotone => "monotone",
            Rule::OneVote => "one-vote",
            Rule::CommittedStays => "committed-stays",
            Rule::Covered => "covered",
            Rule::Promises => "promises",
            Rule::BoundedOutput => "bounded-output",
            Rule::Strangers => "strangers",
            Rule::NoChangeOnError => "no-change-on-error",
            Rule::NoSpin => "no-spin",
            Rule::Remembers => "remembers",
            Rule::Ends => "ends",
        })
    }
}

/// A rule that was broken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broken {
    /// The rule.
    pub rule: Rule,
    /// A description of the violation.
    pub what: String,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.what)
    }
}

/// `Err` unless `holds`.
#[inline]
pub fn check(holds: bool, rule: Rule, what: impl FnOnce() -> String) -> Result<(), Broken> {
    if holds {
        return Ok(());
    }
    Err(broken(rule, what()))
}

#[cold]
fn broken(rule: Rule, what: String) -> Broken {
    Broken { rule, what }
}

/// A node's publicly visible state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct View {
    /// Term and vote.
    pub hard: HardState,
    /// What it knows to be committed.
    pub commit: LogIndex,
    /// The delivered index.
    pub delivered: LogIndex,
    /// What is compacted.
    pub base: LogIndex,
    /// The end of its log.
    pub last: LogIndex,
    /// Its durable end.
    pub durable: LogIndex,
    /// Why it stopped.
    pub fault: Option<Fault>,
}

/// Checks that nothing decreases within an incarnation, and that the indexes are ordered.
#[inline]
pub fn step(before: &View, after: &View) -> Result<(), Broken> {
    check(after.fault.is_none(), Rule::NoFault, || {
        format!("stopped: {:?}", after.fault)
    })?;
    let grows = after.hard.term >= before.hard.term
        && after.commit >= before.commit
        && after.delivered >= before.delivered
        && after.base >= before.base;
    let is_ordered = after.base <= after.commit
        && after.delivered <= after.commit
        && after.commit <= after.last
        && after.durable <= after.last
        && (after.delivered <= after.durable || after.delivered == before.delivered);
    check(grows && is_ordered, Rule::Monotone, || {
        format!("{before:?} became {after:?}")
    })?;
    let keeps = before.hard.vote.is_none()
        || after.hard.term != before.hard.term
        || after.hard.vote == before.hard.vote;
    check(keeps, Rule::OneVote, || {
        format!("{:?} became {:?}", before.hard, after.hard)
    })
}

/// Checks that a message raised the commit index no further than it verifies the log,
/// `[Ongaro14 §3.5]`. Later entries may come from another leader. Acknowledgements are exempt,
/// since a leader commits by counting replicas.
pub fn covered(before: LogIndex, after: LogIndex, body: &Body<'_>) -> Result<(), Broken> {
    let bound = match body {
        Body::Append(append) => {
            let count = append.entries.iter(append.prev.index.next()).count();
            append.prev.index.plus(count as u64)
        }
        Body::Hollow(hollow) => hollow.prev.index.plus(hollow.entries.count()),
        Body::Chunk(chunk) => chunk.snapshot.last.index,
        Body::Ack(_) | Body::VoteReply(_) => return Ok(()),
        Body::PreVote(_)
        | Body::PreVoteReply(_)
        | Body::Vote(_)
        | Body::ReadRequest(_)
        | Body::ReadReply(_)
        | Body::TimeoutNow
        | Body::Quiet(_)
        | Body::QuietReply(_) => before,
    };
    check(after <= bound.max(before), Rule::Covered, || {
        format!("the commit rose from {before} to {after} by {body:?}")
    })
}

/// A node's durable state when it sends a message.
#[derive(Clone, Copy, Debug)]
pub struct Stored {
    /// Its identity.
    pub identity: Identity,
    /// The stored term and vote.
    pub hard: HardState,
    /// The last stored log index.
    pub durable: LogIndex,
    /// The length of its snapshot.
    pub snapshot: u64,
    /// Its role.
    pub role: Role,
}

/// Checks that a message depends only on durable state.
#[inline]
pub fn said(stored: &Stored, transmit: &Transmit<'_>) -> Result<(), Broken> {
    let message = &transmit.message;
    let votes_for = |node: NodeId| stored.hard.vote.is_some_and(|vote| vote.node == node);
    let is_sound = match &message.body {
        Body::Ack(ack) => ack.verified <= stored.durable,
        Body::Vote(vote) => {
            stored.hard.vote == Some(stored.identity) && vote.last.index <= stored.durable
        }
        Body::VoteReply(reply) => !reply.is_granted || votes_for(transmit.to),
        Body::Chunk(chunk) => {
            let len = match chunk.data {
                raft_core::message::ChunkData::Wanted(len) => len,
                raft_core::message::ChunkData::Hollow => 0,
                raft_core::message::ChunkData::Received(_) => {
                    return Err(broken(Rule::Promises, format!("{message:?} has data")));
                }
            };
            let end = chunk.offset.checked_add(u64::from(len));
            stored.role == Role::Leader && end.is_some_and(|end| end <= stored.snapshot)
        }
        Body::Append(_)
        | Body::Hollow(_)
        | Body::ReadReply(_)
        | Body::TimeoutNow
        | Body::Quiet(_) => stored.role == Role::Leader,
        Body::ReadRequest(_) | Body::QuietReply(_) => stored.role == Role::Follower,
        Body::PreVote(_) | Body::PreVoteReply(_) => true,
    };
    let is_own =
        message.term == stored.hard.term && message.incarnation == stored.identity.incarnation;
    check(is_sound && is_own, Rule::Promises, || {
        format!("{stored:?} says {transmit:?}")
    })
}

/// Checks that a restarted node has everything that was reported as stored.
pub fn remembers(promised: HardState, durable: LogIndex, after: &View) -> Result<(), Broken> {
    let hard = after.hard;
    let keeps_vote =
        hard.term > promised.term || promised.vote.is_none() || hard.vote == promised.vote;
    check(
        hard.term >= promised.term && keeps_vote && after.last >= durable,
        Rule::Remembers,
        || format!("{promised:?} and a log up to {durable} came back as {after:?}"),
    )
}

#[cfg(test)]
mod tests {
    use super::super::past::identity;
    use super::*;
    use raft_core::message::{Ack, Round, VoteReply};
    use raft_core::{GroupId, Message, Term};

    fn view(term: u32, vote: Option<u64>, commit: u64) -> View {
        View {
            hard: HardState {
                term: Term::new(term),
                vote: vote.map(identity),
            },
            commit: LogIndex::new(commit),
            last: LogIndex::new(9),
            durable: LogIndex::new(9),
            ..View::default()
        }
    }

    fn rule(found: Result<(), Broken>) -> Option<Rule> {
        found.err().map(|broken| broken.rule)
    }

    #[test]
    fn what_falls_is_noticed() {
        let before = view(3, Some(1), 5);
        assert_eq!(rule(step(&before, &before)), None);
        assert_eq!(rule(step(&before, &view(4, None, 5))), None);
        assert_eq!(
            rule(step(&before, &view(2, Some(1), 5))),
            Some(Rule::Monotone)
        );
        assert_eq!(
            rule(step(&before, &view(3, Some(1), 4))),
            Some(Rule::Monotone)
        );
        assert_eq!(
            rule(step(&before, &view(3, Some(1), 10))),
            Some(Rule::Monotone)
        );
        assert_eq!(
            rule(step(&before, &view(3, Some(2), 5))),
            Some(Rule::OneVote)
        );
        assert_eq!(rule(step(&before, &view(3, None, 5))), Some(Rule::OneVote));
        let stopped = View {
            fault: Some(Fault::WindowDamaged),
            ..before
        };
        assert_eq!(rule(step(&before, &stopped)), Some(Rule::NoFault));
        let early = View {
            delivered: LogIndex::new(5),
            durable: LogIndex::new(4),
            ..before
        };
        assert_eq!(rule(step(&before, &early)), Some(Rule::Monotone));
    }

    #[test]
    fn promises_that_nothing_is_stored_for_are_noticed() {
        let stored = Stored {
            identity: identity(1),
            hard: view(3, Some(2), 0).hard,
            durable: LogIndex::new(4),
            snapshot: 0,
            role: Role::Follower,
        };
        let found = |term, to, body| {
            let message = Message {
                group: GroupId::new(1),
                incarnation: identity(1).incarnation,
                term: Term::new(term),
                body,
            };
            let transmit = Transmit {
                to: NodeId::new(to),
                message,
            };
            rule(said(&stored, &transmit))
        };
        let ack = |verified| {
            Body::Ack(Ack {
                verified: LogIndex::new(verified),
                round: Round::ZERO,
                room: 0,
                reject: None,
                chunk: None,
            })
        };
        let grant = Body::VoteReply(VoteReply { is_granted: true });
        let broken = Some(Rule::Promises);
        assert_eq!(found(3, 2, ack(4)), None);
        assert_eq!(found(3, 2, ack(5)), broken);
        assert_eq!(found(4, 2, ack(4)), broken);
        assert_eq!(found(3, 2, grant), None);
        assert_eq!(found(3, 3, grant), broken);
    }

    #[test]
    fn what_is_forgotten_is_noticed() {
        let promised = view(3, Some(1), 0).hard;
        let end = LogIndex::new(9);
        let found = |after| rule(remembers(promised, end, &after));
        assert_eq!(found(view(3, Some(1), 0)), None);
        assert_eq!(found(view(4, None, 0)), None);
        assert_eq!(found(view(3, None, 0)), Some(Rule::Remembers));
        assert_eq!(found(view(2, Some(1), 0)), Some(Rule::Remembers));
        let short = View {
            last: LogIndex::new(8),
            ..view(3, Some(1), 0)
        };
        assert_eq!(found(short), Some(Rule::Remembers));
    }
}
