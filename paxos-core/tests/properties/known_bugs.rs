//! Bugs known from other Paxos implementations.

use clocks::Instant;
use paxos_core::multi::{Entry, Slot};
use paxos_core::synod::{
    Acceptor, Contradiction, Learner, Memory, Message, Preparation, Proposer, Synod, Vote,
};
use paxos_core::{Ballot, Epoch};
use quorum::systems::Threshold;
use quorum::{Member, MemberSet};

use crate::cluster::{Cluster, TIMEOUT, WINDOW, config, member};
use crate::group::{Group, counting};
use crate::host::{Counter, Host};

fn majority() -> Threshold {
    Threshold::new(MemberSet::first(3), 2).expect("a rule")
}

fn ballot(round: u64, owner: usize) -> Ballot {
    let mut ballot = Ballot::first(Epoch::FIRST, member(owner));
    while ballot.round() < round {
        ballot = ballot.next(member(owner)).expect("few rounds");
    }
    ballot
}

fn vote(ballot: Ballot, value: u8) -> Option<Vote<u8>> {
    Some(Vote { ballot, value })
}

fn store(acceptor: &mut Acceptor<u8>) {
    while let Some(write) = acceptor.poll_persist() {
        let ticket = write.into_ticket();
        acceptor.handle_persisted(&ticket).expect("its own ticket");
    }
}

fn preparation() -> Preparation<u8> {
    let above = Some(ballot(9, 2));
    let mut proposer = Proposer::new(Epoch::FIRST, member(0), above);
    proposer.prepare().expect("a tenth round")
}

#[test]
fn accepting_implies_a_promise() {
    let mut acceptor = Acceptor::restore(Memory::BLANK, 1);
    let vote = vote(ballot(5, 1), 7).expect("a vote");
    acceptor.handle_accept(vote).expect("the first value");
    acceptor.handle_prepare(ballot(4, 0));
    let promised = ballot(5, 1);
    let refused = Message::Refused { promised };
    assert_eq!(acceptor.poll_transmit(), Some((member(0), refused)));
}

#[test]
fn the_ballot_of_a_failed_attempt_is_not_reused() {
    let mut proposer = Proposer::new(Epoch::FIRST, member(0), None);
    let first = proposer.prepare::<u8>().expect("a round").ballot();
    // A refusal reports a ballot that is no higher than what this proposer knows.
    proposer.observe(Ballot::first(Epoch::FIRST, member(0)));
    let second = proposer.prepare::<u8>().expect("a round").ballot();
    assert!(second > first);
}

#[test]
fn a_restart_does_not_repeat_a_ballot() {
    let now = Instant::ZERO;
    let mut storage = Memory::BLANK;
    let mut last = None;
    for start in 0..10 {
        let mut node = Synod::restore(config(0, 3, Epoch::FIRST), storage, start, now);
        node.propose(now, 7).expect("the first proposal");
        assert_eq!(node.poll_transmit(), None, "the ballot is not stored yet");
        let write = node.poll_persist().expect("a promise of its own");
        storage = *write.fact();
        let ticket = write.into_ticket();
        node.handle_persisted(now, &ticket).expect("its own ticket");
        let message = node.poll_transmit().expect("a request").message;
        let Message::Prepare { ballot } = message else {
            panic!("{message:?}");
        };
        assert!(last < Some(ballot));
        last = Some(ballot);
    }
}

#[test]
fn answers_to_an_earlier_attempt_do_not_count() {
    let mut preparation = preparation();
    let old = ballot(9, 0);
    let handled = preparation.handle_promise(member(1), old, None);
    assert_eq!(
        (handled, preparation.promised()),
        (Ok(()), MemberSet::EMPTY)
    );
    let mut learner = Learner::new(vote(ballot(10, 0), 7).expect("a vote"));
    learner.handle_accepted(member(1), old);
    assert_eq!(learner.accepted(), MemberSet::EMPTY);
}

#[test]
fn a_duplicate_promise_counts_once() {
    let mut preparation = preparation();
    let ballot = preparation.ballot();
    for _ in 0..2 {
        let handled = preparation.handle_promise(member(1), ballot, None);
        assert_eq!(handled, Ok(()));
    }
    assert!(preparation.permit(&majority()).is_err());
}

#[test]
fn the_latest_vote_counts_and_not_the_first_or_the_most_frequent() {
    let five = Threshold::new(MemberSet::first(5), 3).expect("a rule");
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        let mut preparation = preparation();
        let ballot_now = preparation.ballot();
        for from in order {
            let vote = match from {
                3 => vote(ballot(8, 2), 30),
                _ => vote(ballot(3, 1), 10),
            };
            let handled = preparation.handle_promise(member(from), ballot_now, vote);
            assert_eq!(handled, Ok(()));
        }
        let permit = preparation.permit(&five).expect("a quorum");
        assert_eq!(permit.accept(99).value, 30);
    }
}

#[test]
fn two_values_in_one_ballot_are_an_error_and_not_a_choice() {
    let mut preparation = preparation();
    let (now, then) = (preparation.ballot(), ballot(3, 1));
    let handled = preparation.handle_promise(member(1), now, vote(then, 10));
    assert_eq!(handled, Ok(()));
    let handled = preparation.handle_promise(member(2), now, vote(then, 11));
    assert_eq!(handled, Err(Contradiction { ballot: then }));
    assert!(preparation.permit(&majority()).is_err());
}

#[test]
fn two_members_in_one_round_have_different_ballots() {
    assert_ne!(ballot(3, 1), ballot(3, 2));
    assert!(ballot(3, 1) < ballot(3, 2) && ballot(3, 2) < ballot(4, 0));
    let second = Epoch::FIRST.next().expect("a next one");
    assert!(ballot(1_000, 2) < Ballot::first(second, member(0)));
}

#[test]
fn the_promise_survives_compaction_and_a_restart() {
    let mut cluster = Cluster::led_by(3, 0);
    for command in 0..WINDOW as u32 {
        cluster.nodes[0].propose(command).expect("there is room");
    }
    cluster.settle();
    let old = cluster.nodes[0].clone();
    cluster.lead(1);
    for index in 0..3 {
        cluster.nodes[index].compact(Slot::new(WINDOW as u64));
        cluster.persist(index);
        cluster.restart(index);
    }
    // The old leader does not know of the new one, and no member accepts its proposal.
    cluster.nodes[0] = old;
    cluster.nodes[0].compact(Slot::new(WINDOW as u64));
    cluster.nodes[0]
        .propose(99)
        .expect("it thinks that it leads");
    cluster.settle();
    assert!(
        cluster
            .applied
            .iter()
            .all(|applied| !applied.contains(&Entry::Command(99)))
    );
    cluster.lead(1);
    assert!(
        cluster.chooses(100),
        "a current leader's proposal is accepted"
    );
}

#[test]
fn no_promise_is_sent_after_a_failed_write() {
    let mut acceptor = Acceptor::<u8>::restore(Memory::BLANK, 1);
    acceptor.handle_prepare(ballot(1, 1));
    let ticket = acceptor.poll_persist().expect("a promise").into_ticket();
    let ended = acceptor.handle_persist_failed(&ticket);
    assert_eq!((ended, acceptor.poll_transmit()), (Ok(()), None));
    store(&mut acceptor);
    assert!(acceptor.poll_transmit().is_some());
}

/// No later proposal follows that would carry the lost entry along.
#[test]
fn the_last_proposal_is_decided_although_each_request_for_it_got_lost() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    assert!(!cluster.outbox(0).is_empty(), "these are lost");
    cluster.pass(3 * TIMEOUT.as_micros() / 1000);
    assert!(cluster.all_applied(&[Entry::Command(7)]));
}

#[test]
fn the_last_proposal_is_decided_although_each_answer_got_lost() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    for index in 1..3 {
        cluster.persist(index);
        assert!(!cluster.outbox(index).is_empty(), "these are lost");
    }
    cluster.pass(3 * TIMEOUT.as_micros() / 1000);
    assert!(cluster.all_applied(&[Entry::Command(7)]));
}

/// The first change reaches one other member of five, and its proposer restarts. The second is
/// acknowledged without that member. A later quorum that includes it must see the second change, so
/// the two ballots must differ.
#[test]
fn an_acknowledged_change_survives_an_earlier_one_that_got_lost() {
    let members = MemberSet::first(5);
    let mut group = Group::<Counter>::new(counting(3, members), 1);
    let [proposer, holder] = [0, 4].map(member);
    let mut play = |index: usize, lost: &dyn Fn(Member, Member, u8) -> bool| {
        group.hosts[index].1.submit(group.now);
        for _ in 0..60 {
            group.pass();
            let envelopes = &mut group.network;
            envelopes.retain(|envelope| !lost(envelope.from, envelope.to, envelope.bytes[0]));
        }
        if index == 0 {
            let now = group.now;
            group.hosts[0].1.restart(now.as_micros(), now, true);
        }
        group.hosts[index].1.decided().last().copied()
    };
    let lost = play(0, &|_, to, kind| to != holder && kind == 4);
    assert_eq!(lost, None);
    let acknowledged = play(0, &|from, to, _| from == holder || to == holder);
    let seen = play(2, &|from, to, _| from == proposer || to == proposer);
    assert!(
        acknowledged.is_some() && seen > acknowledged,
        "{acknowledged:?} {seen:?}"
    );
}
