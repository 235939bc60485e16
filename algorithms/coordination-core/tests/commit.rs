//! Step-by-step tests of two-phase commit: its costs, and known pitfalls.

use std::assert_matches;

use coordination_core::commit::*;
use coordination_core::{Instant, MemberSet};

use crate::commit_node::member;
use crate::{at, ms};

const LATE: Instant = at(1_000);
const PAYMENT: Transaction = Transaction(7);

/// A coordinator (member 0) and two participants, whose writes complete at once.
struct Group {
    coordinator: Coordinator<2>,
    participants: [Participant<2>; 2],
    /// Members that neither send nor receive.
    gone: MemberSet,
    messages: usize,
    /// The number of writes on the critical path.
    writes: usize,
}

impl Group {
    fn new(presumption: Presumption) -> Self {
        Self {
            coordinator: Coordinator::new(presumption, ms(100)),
            participants: [const { Participant::new(ms(100)) }; 2],
            gone: MemberSet::EMPTY,
            messages: 0,
            writes: 0,
        }
    }

    fn begin(&mut self, votes: [Vote; 2]) {
        let both = [1, 2].map(member).into_iter().collect();
        self.coordinator.begin(at(0), PAYMENT, both, LATE).unwrap();
        for (index, vote) in votes.into_iter().enumerate() {
            let parties = Parties {
                coordinators: MemberSet::single(member(0)),
                participants: MemberSet::single(member(2 - index)),
            };
            let participant = &mut self.participants[index];
            participant.join(PAYMENT, parties, LATE).unwrap();
            participant.vote(PAYMENT, vote).unwrap();
        }
    }

    /// Runs until all nodes are idle.
    fn settle(&mut self, now: Instant) {
        loop {
            let mut sent = Vec::new();
            if !self.gone.contains(member(0)) {
                sent.extend(self.coordinator.poll_transmit().map(|it| (0, it)));
                if let Some(record) = self.coordinator.poll_persist() {
                    self.coordinator.handle_persisted(now, record);
                    self.writes += 1;
                    continue;
                }
            }
            for (index, participant) in self.participants.iter_mut().enumerate() {
                if self.gone.contains(member(index + 1)) {
                    continue;
                }
                if let Some(promise) = participant.poll_persist() {
                    participant.handle_persisted(now, promise);
                    self.writes += 1;
                }
                sent.extend(participant.poll_transmit().map(|it| (index + 1, it)));
            }
            if sent.is_empty() {
                return;
            }
            for (from, it) in sent {
                self.messages += 1;
                let from = member(from);
                match it.to.index() {
                    to if self.gone.contains(member(to)) => {}
                    0 => self
                        .coordinator
                        .handle_message(now, from, it.transaction, it.message),
                    to => {
                        let participant = &mut self.participants[to - 1];
                        participant
                            .handle_message(from, it.transaction, it.message)
                            .unwrap();
                    }
                }
            }
        }
    }

    fn standings(&self) -> [Option<Standing>; 2] {
        [0, 1].map(|index| self.participants[index].standing(PAYMENT))
    }
}

/// A "no" lets the coordinator forget, and after a crash the participant would presume a commit.
#[test]
fn prepared_participant_votes_no_only_once_its_abort_is_stored() {
    let (coordinator, peer) = (member(0), member(2));
    let parties = Parties {
        coordinators: MemberSet::single(coordinator),
        participants: MemberSet::single(peer),
    };
    let abort = Message::Decided {
        decision: Decision::Abort,
        wants_answer: false,
    };
    let asked = |participant: &mut Participant<1>| {
        let prepare = participant.handle_message(coordinator, PAYMENT, Message::Prepare);
        assert_eq!(prepare, Ok(()));
        participant.poll_transmit().map(|it| it.message)
    };
    // A write that is still in flight may reach the storage too.
    for has_write_ended in [false, true] {
        let mut participant = Participant::new(ms(100));
        participant.join(PAYMENT, parties, LATE).unwrap();
        participant.vote(PAYMENT, Vote::Yes).unwrap();
        assert_eq!(asked(&mut participant), None);
        if has_write_ended {
            participant.handle_persisted(at(0), Promise::Prepared(PAYMENT, parties));
            assert_eq!(asked(&mut participant), Some(Message::Voted(Vote::Yes)));
        }
        participant.handle_message(peer, PAYMENT, abort).unwrap();
        assert_eq!(asked(&mut participant), None);
        participant.handle_persisted(at(0), Promise::Decided(PAYMENT, Decision::Abort));
        assert_eq!(asked(&mut participant), Some(Message::Voted(Vote::No)));
    }
}

/// Checks the cost table in the module's docs. Each participant writes once to prepare, and once
/// for the outcome.
#[test]
fn presumptions_cost_the_documented_messages_and_writes() {
    use Decision::{Abort, Commit};
    use Vote::{No, ReadOnly, Yes};
    let cases = [
        // The coordinator stores `Decided` and `Over`.
        (Presumption::Nothing, [Yes, Yes], Commit, 8, 4 + 2),
        (Presumption::Abort, [Yes, Yes], Commit, 8, 4 + 2),
        // It stores `Began` and `Over`, which is the commit.
        (Presumption::Commit, [Yes, Yes], Commit, 6, 4 + 2),
        (Presumption::Nothing, [Yes, No], Abort, 6, 3 + 2),
        (Presumption::Abort, [Yes, No], Abort, 5, 3),
        // The no-voter acknowledges too.
        (Presumption::Commit, [Yes, No], Abort, 8, 3 + 2),
        (Presumption::Abort, [ReadOnly, ReadOnly], Commit, 4, 0),
        (Presumption::Commit, [ReadOnly, ReadOnly], Commit, 4, 2),
    ];
    for (presumption, votes, decision, messages, writes) in cases {
        let mut group = Group::new(presumption);
        group.begin(votes);
        group.settle(at(0));
        let case = format!("{presumption:?}, {votes:?}");
        assert_eq!(
            group.coordinator.decision(PAYMENT),
            Some(decision),
            "{case}"
        );
        assert_eq!((group.messages, group.writes), (messages, writes), "{case}");
        assert_eq!(group.coordinator.poll_timeout(), None, "{case}");
        for (standing, vote) in group.standings().into_iter().zip(votes) {
            let expected = match vote {
                ReadOnly => Standing::ReadOnly,
                Yes | No => Standing::Decided(decision),
            };
            assert_eq!(standing, Some(expected), "{case}");
        }
    }
}

#[test]
fn blocked_participants_report_that_they_are_in_doubt() {
    let mut group = Group::new(Presumption::Abort);
    group.begin([Vote::Yes; 2]);
    // The coordinator sends both `Prepare`s and crashes.
    for _ in 0..2 {
        let it = group.coordinator.poll_transmit().unwrap();
        let participant = &mut group.participants[it.to.index() - 1];
        participant
            .handle_message(member(0), it.transaction, it.message)
            .unwrap();
    }
    group.gone.insert(member(0));
    group.settle(at(0));
    for round in 1..9 {
        for participant in &mut group.participants {
            participant.handle_timeout(at(round * 100));
        }
        group.settle(at(round * 100));
    }
    // Each has learned that the other is in doubt too, so both wait for the coordinator.
    let uncertain = [2, 1].map(|other| MemberSet::single(member(other)));
    let blocked = uncertain.map(|uncertain| Some(Standing::InDoubt { uncertain }));
    assert_eq!(group.standings(), blocked);

    // It restarts with no record of the transaction, which is therefore presumed aborted.
    group.coordinator = Coordinator::new(Presumption::Abort, ms(100));
    group.gone = MemberSet::EMPTY;
    for participant in &mut group.participants {
        participant.handle_timeout(at(2_000));
    }
    group.settle(at(2_000));
    assert_eq!(
        group.standings(),
        [Some(Standing::Decided(Decision::Abort)); 2]
    );
}

#[test]
fn a_participant_that_knows_the_outcome_tells_its_peers() {
    let mut group = Group::new(Presumption::Commit);
    group.begin([Vote::Yes; 2]);
    group.gone.insert(member(2));
    group.settle(at(0));
    // Only participant 2's vote is missing. It arrives, and then the decision reaches only
    // participant 1.
    let prepare = group.participants[1].handle_message(member(0), PAYMENT, Message::Prepare);
    assert_eq!(prepare, Ok(()));
    let promise = group.participants[1].poll_persist().unwrap();
    group.participants[1].handle_persisted(at(0), promise);
    let vote = group.participants[1].poll_transmit().unwrap();
    group
        .coordinator
        .handle_message(at(0), member(2), PAYMENT, vote.message);
    group.settle(at(0));
    group.gone = MemberSet::single(member(0));
    assert_matches!(group.standings()[1], Some(Standing::InDoubt { .. }));
    // It asks the coordinator first.
    for now in [at(100), at(200)] {
        group.participants[1].handle_timeout(now);
        group.settle(now);
    }
    assert_eq!(
        group.standings(),
        [Some(Standing::Decided(Decision::Commit)); 2]
    );
}

#[test]
fn a_participant_that_has_not_voted_frees_those_in_doubt() {
    let mut one = Participant::<1>::new(ms(100));
    let parties = Parties {
        coordinators: MemberSet::EMPTY,
        participants: MemberSet::EMPTY,
    };
    one.join(PAYMENT, parties, LATE).unwrap();
    one.handle_message(member(2), PAYMENT, Message::Ask)
        .unwrap();
    let answer = one.poll_transmit().map(|it| it.message);
    let decision = Decision::Abort;
    let wants_answer = false;
    assert_eq!(
        answer,
        Some(Message::Decided {
            decision,
            wants_answer
        })
    );
    // The abort is final.
    assert_eq!(one.vote(PAYMENT, Vote::Yes), Err(VoteError::Over));
    one.handle_message(member(0), PAYMENT, Message::Prepare)
        .unwrap();
    assert_eq!(
        one.poll_transmit().map(|it| it.message),
        Some(Message::Voted(Vote::No))
    );
}

#[test]
fn a_yes_vote_is_stored_before_it_is_sent() {
    let mut one = Participant::<1>::new(ms(100));
    let parties = Parties {
        coordinators: MemberSet::single(member(0)),
        participants: MemberSet::EMPTY,
    };
    one.join(PAYMENT, parties, LATE).unwrap();
    one.vote(PAYMENT, Vote::Yes).unwrap();
    // Under presumed commit, preparing before `Prepare` could commit a transaction that never
    // began.
    assert_eq!(one.poll_persist(), None);
    one.handle_message(member(0), PAYMENT, Message::Prepare)
        .unwrap();
    assert_eq!(one.poll_transmit(), None);
    let promise = one.poll_persist().unwrap();
    assert_eq!(promise, Promise::Prepared(PAYMENT, parties));
    one.handle_persisted(at(0), promise);
    assert_eq!(
        one.poll_transmit().map(|it| it.message),
        Some(Message::Voted(Vote::Yes))
    );

    // After a crash it asks for the outcome.
    let mut again = Participant::<1>::new(ms(100));
    again.recover(at(0), promise).unwrap();
    assert_eq!(
        again.poll_transmit().map(|it| it.message),
        Some(Message::Inquire)
    );
    assert_eq!(
        again.recover(at(0), Promise::Prepared(Transaction(8), parties)),
        Err(Full)
    );
    assert_eq!(
        again.join(Transaction(8), parties, LATE),
        Err(JoinError::Full)
    );
    assert_eq!(again.join(PAYMENT, parties, LATE), Err(JoinError::Known));
    assert_eq!(
        again.vote(Transaction(8), Vote::No),
        Err(VoteError::Unknown)
    );
}

#[test]
fn refused_calls_change_nothing() {
    let mut coordinator = Coordinator::<1>::new(Presumption::Abort, ms(100));
    let two = MemberSet::first(2);
    coordinator.begin(at(0), PAYMENT, two, LATE).unwrap();
    let before = coordinator.clone();
    let begin = |coordinator: &mut Coordinator<1>, transaction, who| {
        coordinator.begin(at(0), transaction, who, LATE)
    };
    assert_eq!(
        begin(&mut coordinator, PAYMENT, two),
        Err(BeginError::Known)
    );
    assert_eq!(
        begin(&mut coordinator, Transaction(8), two),
        Err(BeginError::Full)
    );
    let nobody = begin(&mut coordinator, Transaction(8), MemberSet::EMPTY);
    assert_eq!(nobody, Err(BeginError::Nobody));
    assert_eq!(coordinator.abort(at(0), Transaction(8)), Err(TooLate));
    assert_eq!(coordinator, before);

    // A Byzantine or amnesiac coordinator contradicts the known outcome.
    let mut one = Participant::<1>::new(ms(100));
    one.recover(at(0), Promise::Decided(PAYMENT, Decision::Abort))
        .unwrap();
    let before = one.clone();
    let wants_answer = true;
    let decision = Decision::Commit;
    let commit = Message::Decided {
        decision,
        wants_answer,
    };
    assert_eq!(
        one.handle_message(member(0), PAYMENT, commit),
        Err(Contradiction)
    );
    assert_eq!(one, before);
}

#[allow(dead_code, reason = "its main function")]
#[path = "../examples/paxos_commit.rs"]
mod paxos_commit;

/// Wherever the first coordinator crashes, the banks can block with one coordinator but never with
/// three.
#[slow]
#[test]
fn one_crash_among_three_coordinators_blocks_no_participant() {
    let outcomes = |coordinators| {
        let outcomes = (0..20).map(move |crash_after| paxos_commit::run(coordinators, crash_after));
        outcomes.map(|[one, other]| match (one, other) {
            (Some(Standing::Decided(one)), Some(Standing::Decided(other))) if one == other => {
                Some(one)
            }
            (Some(Standing::InDoubt { .. }), Some(Standing::InDoubt { .. })) => None,
            other => panic!("{other:?}"),
        })
    };
    let alone: Vec<_> = outcomes(1).collect();
    assert!(
        alone.contains(&None) && alone.contains(&Some(Decision::Commit)),
        "{alone:?}"
    );
    let three: Vec<_> = outcomes(3).collect();
    assert!(!three.contains(&None), "{three:?}");
    for decision in [Decision::Commit, Decision::Abort] {
        assert!(three.contains(&Some(decision)), "{three:?}");
    }
}
