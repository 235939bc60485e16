//! Regression tests for synods, registers and elections.

use std::assert_matches;

use clocks::{Canonical, Duration, Instant};
use paxos_core::elect::{self, Election};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Acceptor, Memory, Message, Synod, Transmit, Vote};
use paxos_core::{Ballot, Config, Epoch, Ticket};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{config, member};

type One = Synod<u8, Threshold, Threshold>;
type Shared = Register<u8, Threshold, Threshold>;

fn trio(me: usize) -> Config<Threshold, Threshold> {
    config(me, 3, Epoch::FIRST)
}

/// Runs three nodes for two seconds, and drops the messages for which `is_lost` holds.
fn talk(nodes: &mut [One], now: &mut Instant, is_lost: impl Fn(Member, &Transmit<u8>) -> bool) {
    for _ in 0..2_000 {
        *now = now.saturating_add(Duration::from_millis(1));
        for index in 0..nodes.len() {
            nodes[index].handle_timeout(*now);
            while let Some(write) = nodes[index].poll_persist() {
                let ticket = write.into_ticket();
                let done = nodes[index].handle_persisted(*now, &ticket);
                done.expect("its own ticket");
            }
            while let Some(transmit) = nodes[index].poll_transmit() {
                let from = member(index);
                if !is_lost(from, &transmit) {
                    let to = &mut nodes[transmit.to.index()];
                    let handled = to.handle_message(*now, from, transmit.message);
                    handled.expect("a valid message");
                }
            }
        }
    }
}

#[test]
fn a_node_that_saw_only_the_prepare_learns_the_chosen_value() {
    let mut now = Instant::ZERO;
    let mut nodes = [0, 1, 2].map(|me| One::restore(trio(me), Memory::BLANK, me as u64, now));
    nodes[0].propose(now, 7).expect("the first proposal");
    talk(&mut nodes, &mut now, |_, transmit| {
        let is_prepare = matches!(transmit.message, Message::Prepare { .. });
        transmit.to == member(2) && !is_prepare
    });
    assert_eq!(nodes[0].chosen(), Some(&7));
    talk(&mut nodes, &mut now, |_, _| false);
    assert_eq!(nodes[2].chosen(), Some(&7));
    // The chosen value is not stored, so the node asks again after a restart.
    let mut blank = One::restore(trio(2), Memory::BLANK, 9, now);
    let ballot = Ballot::first(Epoch::FIRST, member(0));
    let prepare = Message::Prepare { ballot };
    let handled = blank.handle_message(now, member(0), prepare);
    handled.expect("a valid message");
    let memory = *blank.poll_persist().expect("a promise").fact();
    nodes[2] = One::restore(trio(2), memory, 9, now);
    talk(&mut nodes, &mut now, |_, _| false);
    assert_eq!(nodes[2].chosen(), Some(&7));
    assert!(nodes.iter().all(|node| node.poll_timeout().is_none()));
}

fn stored<F>(write: Option<paxos_core::Write<'_, F>>) -> Ticket {
    write.expect("something to store").into_ticket()
}

#[test]
fn a_duplicate_accept_does_not_cancel_the_promise_to_another_proposer() {
    let first = Ballot::first(Epoch::FIRST, member(0));
    let second = first.next(member(1)).expect("a second round");
    let mut acceptor = Acceptor::restore(Memory::BLANK, 1);
    let vote = Vote {
        ballot: first,
        value: 7_u8,
    };
    acceptor.handle_accept(vote).expect("the first value");
    acceptor.handle_prepare(second);
    acceptor.handle_accept(vote).expect("the same value");
    let ticket = stored(acceptor.poll_persist());
    acceptor.handle_persisted(&ticket).expect("its own ticket");
    let accepted = Message::Accepted { ballot: first };
    assert_eq!(acceptor.poll_transmit(), Some((member(0), accepted)));
    let promise = Message::Promise {
        ballot: second,
        vote: Some(vote),
    };
    assert_eq!(acceptor.poll_transmit(), Some((member(1), promise)));
    assert_eq!(acceptor.poll_transmit(), None);
}

/// A register uses one round per change, so a member that was down is many rounds behind.
#[test]
fn a_member_that_missed_millions_of_changes_rejoins() {
    let now = Instant::ZERO;
    let mut lagging = Shared::restore(trio(0), Memory::BLANK, 1);
    let far = [0, 0, 0, 0x10, 0, 0, 0, 1];
    let ballot = Ballot::from_bytes(&far).expect("a ballot");
    let handled = lagging.handle_message(now, member(1), Message::Prepare { ballot });
    assert_eq!(handled, Ok(()));
}

/// It has forgotten what it proposed in its ballot from before the restart.
#[test]
fn a_restarted_member_does_not_lead_with_its_old_ballot() {
    let mut now = Instant::ZERO;
    let start = |me: usize, above, now| {
        let node = Election::<_, _, 3>::restore(trio(me), above, 0, me as u64 + 1, now);
        node.expect("room for three")
    };
    let mut nodes = [0, 1, 2].map(|me| start(me, None, now));
    let mut old = None;
    for step in 0..2_000 {
        now = now.saturating_add(Duration::from_millis(1));
        if step == 1_000 {
            old = nodes[0].leader();
            let leader = old.expect("a leader").member().index();
            nodes[leader] = start(leader, old, now);
        }
        for index in 0..3 {
            nodes[index].handle_timeout(now);
            while let Some(elect::Transmit { to, message }) = nodes[index].poll_transmit() {
                let handled = nodes[to.index()].handle_message(member(index), message);
                handled.expect("a valid message");
            }
            let leads = nodes[index]
                .leader()
                .is_some_and(|it| it.member() == member(index));
            let is_old = step >= 1_000 && nodes[index].leader() == old;
            assert!(!leads || !is_old, "a ballot is used twice");
        }
    }
    assert!(nodes.iter().all(Election::is_content));
}

const DELETED: u8 = 0;
const VALUE: u8 = 1;
const GONE: u8 = 3;

/// A state that another member wrote in this ballot.
fn foreign(ballot: Ballot, version: u32, value: u8) -> Vote<State<u8>> {
    state(ballot, version, [VALUE, value])
}

fn state(ballot: Ballot, version: u32, kind_and_value: [u8; 2]) -> Vote<State<u8>> {
    let mut bytes = [0; 14];
    let origin = ballot.to_bytes(&mut bytes).expect("room").len();
    bytes[origin..12].copy_from_slice(&version.to_be_bytes());
    bytes[12..].copy_from_slice(&kind_and_value);
    let value = State::from_bytes(&bytes).expect("a state");
    Vote { ballot, value }
}

/// Saturated versions are all equal, so they no longer show whether a change led to the value.
#[test]
fn a_change_is_not_repeated_after_versions_saturate() {
    let mut now = Instant::ZERO;
    let mut node = Shared::restore(trio(2), Memory::BLANK, 1);
    node.request(now).expect("it is idle");
    let mut rival = Ballot::first(Epoch::FIRST, member(1));
    for value in [1, 2] {
        let ticket = stored(node.poll_persist());
        node.handle_persisted(now, &ticket).expect("its own ticket");
        let request = node.poll_transmit().expect("a request").message;
        let Message::Prepare { ballot } = request else {
            panic!("{request:?}");
        };
        let vote = Some(foreign(rival, u32::MAX, value));
        let promise = Message::Promise { ballot, vote };
        let handled = node.handle_message(now, member(1), promise);
        handled.expect("a later ballot");
        if value == 1 {
            node.poll_turn(now).expect("a quorum").write(9);
            rival = ballot.next(member(1)).expect("another round");
            let refused = Message::Refused { promised: rival };
            let handled = node.handle_message(now, member(1), refused);
            handled.expect("a later ballot");
            now = now.saturating_add(Duration::from_secs(10));
            node.handle_timeout(now);
        }
    }
    assert!(node.poll_turn(now).is_none());
    // The found state is proposed again, so that it is chosen before the caller sees it.
    let ticket = stored(node.poll_persist());
    node.handle_persisted(now, &ticket).expect("its own ticket");
    let request = node.poll_transmit().expect("a request").message;
    let Message::Accept(Vote { ballot, .. }) = request else {
        panic!("{request:?}");
    };
    let handled = node.handle_message(now, member(1), Message::Accepted { ballot });
    handled.expect("its own ballot");
    let outcome = node.poll_outcome();
    assert_matches!(outcome, Some(Outcome::Unknown(Some(_))));
}

/// If phase 2 needs all members, a proposer must notice that its own vote was replaced.
#[test]
fn a_proposer_retries_if_its_own_vote_is_replaced_before_it_is_stored() {
    let mut now = Instant::ZERO;
    let mut pair = config(0, 2, Epoch::FIRST);
    pair.rule = read_write(MemberSet::first(2), 1, 2).expect("the quorums intersect");
    let mut node = Shared::restore(pair, Memory::BLANK, 1);
    node.request(now).expect("it is idle");
    let ticket = stored(node.poll_persist());
    node.handle_persisted(now, &ticket).expect("its own ticket");
    node.poll_turn(now)
        .expect("its own promise is enough")
        .write(1);
    let ticket = stored(node.poll_persist());
    let Some(Message::Accept(vote)) = node.poll_transmit().map(|sent| sent.message) else {
        panic!("it does not ask the other one");
    };
    // The other member accepts that and changes the value at once, before the first write ends.
    let ballot = vote.ballot;
    let accepted = node.handle_message(now, member(1), Message::Accepted { ballot });
    accepted.expect("its own ballot");
    let later = ballot
        .next(member(1))
        .expect("another round")
        .next(member(1));
    let later = foreign(later.expect("another round"), 2, 2);
    let handled = node.handle_message(now, member(1), Message::Accept(later));
    handled.expect("a later ballot");
    node.handle_persisted(now, &ticket).expect("its own ticket");
    let ticket = stored(node.poll_persist());
    node.handle_persisted(now, &ticket).expect("its own ticket");
    now = now.saturating_add(Duration::from_secs(10));
    node.handle_timeout(now);
    let ticket = stored(node.poll_persist());
    node.handle_persisted(now, &ticket).expect("its own ticket");
    assert!(node.poll_transmit().is_some(), "it has given up");
}

/// Versions restart when a deleted register is recreated, so they say nothing about earlier
/// changes.
#[test]
fn a_change_that_may_have_been_deleted_is_not_made_again() {
    assert!(gets_a_second_turn(None));
    assert!(
        !gets_a_second_turn(Some(DELETED)),
        "the change would be applied twice"
    );
}

/// Whether a preempted change is offered again, after the node has accepted a state of this kind.
fn gets_a_second_turn(kind: Option<u8>) -> bool {
    let mut now = Instant::ZERO;
    let mut node = Shared::restore(trio(2), Memory::BLANK, 1);
    let store = |node: &mut Shared, now| {
        let ticket = stored(node.poll_persist());
        node.handle_persisted(now, &ticket).expect("its own ticket");
    };
    node.request(now).expect("it is idle");
    let mut rival = Ballot::first(Epoch::FIRST, member(1));
    for vote in [None, Some(1)] {
        store(&mut node, now);
        let mut sent = std::iter::from_fn(|| node.poll_transmit());
        let ballot = sent.find_map(|sent| match sent.message {
            Message::Prepare { ballot } => Some(ballot),
            _ => None,
        });
        let ballot = ballot.expect("a request");
        let vote = vote.map(|version| foreign(rival, version, 5));
        let handled = node.handle_message(now, member(1), Message::Promise { ballot, vote });
        handled.expect("its own ballot");
        if rival.round() == 1 {
            node.poll_turn(now).expect("a quorum").write(9);
            store(&mut node, now);
            // Another member may have found and deleted the write, and recreated the register.
            let later = ballot
                .next(member(1))
                .expect("another round")
                .next(member(1));
            let later = later.expect("another round");
            if let Some(kind) = kind {
                let deleted = Message::Accept(state(later, 2, [kind, 0]));
                node.handle_message(now, member(1), deleted)
                    .expect("a later ballot");
                store(&mut node, now);
            }
            rival = later.next(member(1)).expect("another round");
            let refused = Message::Refused { promised: rival };
            node.handle_message(now, member(1), refused)
                .expect("a later ballot");
            now = now.saturating_add(Duration::from_secs(10));
            node.handle_timeout(now);
        }
    }
    node.poll_turn(now).is_some()
}

/// A value may have been accepted between the two ballots.
#[test]
fn a_deletion_proposed_again_in_a_higher_ballot_cannot_be_forgotten() {
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let later = ballot.next(member(0)).expect("another round");
    let may_forget = |accepted: Ballot| {
        let mut acceptor = Acceptor::restore(Memory::BLANK, 1);
        let value = state(ballot, 2, [GONE, 0]).value;
        let vote = Vote {
            ballot: accepted,
            value,
        };
        acceptor.handle_accept(vote).expect("the first one");
        acceptor.memory().forget().is_some()
    };
    assert!(may_forget(ballot));
    assert!(!may_forget(later));
}
