//! The separate roles of single-decree Paxos, and the states that they store.

use clocks::{Canonical, Instant};
use paxos_core::register::{Floor, State};
use paxos_core::synod::{Contradiction, Dropped, Learner, Memory, Message, Proposer, Synod, Vote};
use paxos_core::{Ballot, EnterError, Epoch};
use quorum::MemberSet;

use crate::cluster::{config, member};
use crate::host::bytes_of;

/// A ballot of the first epoch.
pub(crate) fn ballot(round: u64, owner: u64) -> Ballot {
    Ballot::from_bytes(&(round << 8 | owner).to_be_bytes()).unwrap()
}

/// The number of changes that led to a state. In the stored form, it follows the origin.
pub(crate) fn version<V: Canonical>(state: &State<V>) -> u32 {
    u32::take(&bytes_of(state)[Ballot::LEN_MAX..]).unwrap().0
}

fn vote(round: u64, value: u32) -> Vote<u32> {
    let ballot = ballot(round, 0);
    Vote { ballot, value }
}

#[test]
fn learner_counts_the_votes_of_the_highest_ballot() {
    let rule = config(0, 3, Epoch::FIRST).rule;
    let mut learner = Learner::new(vote(2, 7));
    learner.handle_vote(member(0), vote(2, 7)).unwrap();
    learner.handle_vote(member(1), vote(1, 6)).unwrap();
    let refused = learner.handle_vote(member(1), vote(2, 8));
    assert_eq!(refused.unwrap_err().ballot, ballot(2, 0));
    assert_eq!(learner.accepted(), MemberSet::first(1));

    learner.handle_vote(member(1), vote(3, 9)).unwrap();
    assert_eq!(learner.chosen(rule.write()), None);
    learner.handle_vote(member(2), vote(3, 9)).unwrap();
    assert_eq!(learner.chosen(rule.write()), Some(&9));
}

#[test]
fn promise_of_a_witness_counts_once_the_value_of_its_vote_is_known() {
    let mut proposer = Proposer::new(Epoch::FIRST, member(0), Some(ballot(8, 1)));
    let mut attempt = proposer.prepare().unwrap();
    let own = attempt.ballot();
    let refused = attempt.handle_unseen(member(4), own, own);
    assert_eq!(refused, Err(Contradiction { ballot: own }));

    for (witness, round) in [(4, 2), (2, 3), (3, 3), (4, 2)] {
        attempt
            .handle_unseen(member(witness), own, ballot(round, 0))
            .unwrap();
    }
    attempt
        .handle_promise(member(0), own, Some(vote(1, 6)))
        .unwrap();
    assert_eq!(attempt.promised(), MemberSet::first(1));
    attempt
        .handle_promise(member(1), own, Some(vote(3, 7)))
        .unwrap();
    assert_eq!(attempt.promised(), MemberSet::first(4));

    // Three members have voted in round 3. A lower vote is a promise, but not a fourth vote.
    let rule = config(0, 7, Epoch::FIRST).rule;
    for (witness, round, chosen) in [(4, 2, None), (5, 3, Some(&7))] {
        attempt
            .handle_unseen(member(witness), own, ballot(round, 0))
            .unwrap();
        assert_eq!(attempt.promised(), MemberSet::first(witness + 1));
        assert_eq!(attempt.chosen(rule.write()), chosen);
    }
}

#[test]
fn node_without_a_value_asks_eight_times_and_learns_only_one() {
    let mut now = Instant::ZERO;
    let mut node = Synod::restore(config(0, 3, Epoch::FIRST), Memory::<u32>::BLANK, 1, now);
    for queries in [2, 2, 2, 2, 2, 2, 2, 2, 0] {
        now = node.poll_timeout().unwrap();
        node.handle_timeout(now);
        assert_eq!(std::iter::from_fn(|| node.poll_transmit()).count(), queries);
    }
    assert_eq!(node.poll_timeout(), None);

    node.ask(now);
    assert!(node.poll_transmit().is_some());
    let results =
        [7, 7, 8].map(|value| node.handle_message(now, member(1), Message::Chosen { value }));
    assert_eq!(results, [Ok(()), Ok(()), Err(Dropped::Contradiction)]);
    assert_eq!((node.chosen(), node.poll_timeout()), (Some(&7), None));
}

#[test]
fn new_states_of_a_register_have_the_right_promise() {
    let origin = bytes_of(&ballot(3, 1));
    let floor = Floor::from_bytes(&origin).unwrap();
    let above = Memory::<State<u16>>::above_in(Epoch::FIRST, floor).unwrap();
    assert_eq!((above.promised(), above.vote()), (Some(ballot(3, 1)), None));

    let [value, stop] = [1, 2].map(|kind| {
        State::<u16>::from_bytes(&[&origin[..], &[0, 0, 0, 9, kind, 0, 42]].concat()).unwrap()
    });
    assert_eq!(Memory::BLANK.enter(&value), Err(EnterError::NotLast));
    let entered = Memory::BLANK.enter(&stop).unwrap();
    assert_eq!(entered.promised().map(Ballot::epoch), Epoch::new(1));
    let state = entered.vote().unwrap().value;
    assert_eq!((*state.value(), version(&state)), (42, 9));
}
