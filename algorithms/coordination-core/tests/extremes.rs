//! The messages and comparisons with one member, with 64, and with large tables, on a test's
//! default stack.

use coordination_core::commit::{
    Coordinator, Decision, Participant, Parties, Presumption, Standing, Transaction, Vote,
};
use coordination_core::deadlock::Detector;
use coordination_core::election::{Bully, Ring};
use coordination_core::lock::{self, Mode, Owner, Stamp, Table};
use coordination_core::{Member, MemberSet};
use harness::work::{Counted, within};

use crate::{at, ms};

const SIZES: [usize; 2] = [1, Member::COUNT_MAX];

/// Gives the members turns until none sends a message. `turn` returns whether the member sent one.
#[track_caller]
fn settle(members: MemberSet, messages_max: usize, mut turn: impl FnMut(Member) -> bool) {
    let mut messages = 0;
    loop {
        let before = messages;
        for member in members {
            while turn(member) {
                messages += 1;
                assert!(
                    messages <= messages_max,
                    "more than {messages_max} messages"
                );
            }
        }
        if messages == before {
            return;
        }
    }
}

#[test]
fn commit_takes_four_messages_per_participant() {
    for count in SIZES {
        let members = MemberSet::first(count);
        let parties = Parties {
            coordinators: MemberSet::first(1),
            participants: members,
        };
        let id = Transaction(1);
        let mut coordinator = Coordinator::<1_000>::new(Presumption::Abort, ms(100));
        coordinator.begin(at(0), id, members, at(1_000)).unwrap();
        let mut participant = Participant::<1_000>::new(ms(100));
        participant.join(id, parties, at(1_000)).unwrap();
        participant.vote(id, Vote::Yes).unwrap();
        let mut participants = vec![participant; count];

        settle(members, 4 * count, |me| {
            if let Some(record) = coordinator.poll_persist() {
                coordinator.handle_persisted(at(0), record);
            }
            if let Some(sent) = coordinator.poll_transmit() {
                participants[sent.to.index()]
                    .handle_message(Member::FIRST, id, sent.message)
                    .unwrap();
                return true;
            }
            let participant = &mut participants[me.index()];
            if let Some(promise) = participant.poll_persist() {
                participant.handle_persisted(at(0), promise);
            }
            let Some(sent) = participant.poll_transmit() else {
                return false;
            };
            coordinator.handle_message(at(0), me, id, sent.message);
            true
        });
        for participant in &participants {
            assert_eq!(
                participant.standing(id),
                Some(Standing::Decided(Decision::Commit))
            );
        }
    }
}

#[test]
fn bully_election_takes_at_most_quadratic_messages() {
    for count in SIZES {
        let members = MemberSet::first(count);
        let start = |me| Bully::restore(at(0), me, members, None, ms(100));
        let mut nodes: Vec<_> = members.iter().map(start).collect();
        for now in [0, 100, 200, 300].map(at) {
            nodes.iter_mut().for_each(|node| node.handle_timeout(now));
            settle(members, 2 * count * count, |me| {
                let node = &mut nodes[me.index()];
                if let Some(token) = node.poll_persist() {
                    node.handle_persisted(now, token);
                }
                let Some((to, message)) = node.poll_transmit() else {
                    return false;
                };
                nodes[to.index()].handle_message(now, me, message);
                true
            });
        }
        for node in &nodes {
            assert_eq!(node.leader().unwrap().member.index(), count - 1);
        }
    }
}

#[test]
fn ring_election_takes_three_rounds() {
    for count in SIZES {
        let members = MemberSet::first(count);
        let start = |me| Ring::restore(at(0), me, members, None, ms(100));
        let mut nodes: Vec<_> = members.iter().map(start).collect();
        for now in [0, 100, 200, 300].map(at) {
            nodes.iter_mut().for_each(|node| node.handle_timeout(now));
            settle(members, 3 * count, |me| {
                let node = &mut nodes[me.index()];
                if let Some(token) = node.poll_persist() {
                    node.handle_persisted(token);
                }
                let Some((to, message)) = node.poll_transmit() else {
                    return false;
                };
                nodes[to.index()].handle_message(now, message);
                true
            });
        }
        for node in &nodes {
            assert_eq!(node.leader().unwrap().member.index(), count - 1);
        }
    }
}

#[test]
fn longest_deadlock_takes_one_probe_per_edge_and_initiator() {
    let members = MemberSet::first(64);
    let mut nodes: Vec<_> = members
        .iter()
        .map(|me| Detector::<64>::new(me, 0, ms(100)))
        .collect();
    for me in members {
        let next = Member::new((me.index() + 1) % 64).unwrap();
        let number = nodes[me.index()].wait(at(0), next);
        nodes[next.index()].handle_request(me, number);
    }
    nodes
        .iter_mut()
        .for_each(|node| node.handle_timeout(at(100)));
    settle(members, 64 * 64, |me| {
        let Some((to, probe)) = nodes[me.index()].poll_probe() else {
            return false;
        };
        nodes[to.index()].handle_probe(probe);
        true
    });
    assert_eq!(
        nodes
            .iter_mut()
            .find_map(Detector::poll_deadlock)
            .unwrap()
            .len(),
        64
    );
}

#[test]
fn lock_with_a_long_queue_is_handed_over_in_linear_time() {
    let mut table = Table::<Counted, 1_000>::new();
    let mut acquire =
        |owner| table.acquire(Counted(0), Owner(owner), Mode::Exclusive, ms(1 + owner));
    for owner in 0..999 {
        assert!(acquire(owner).is_ok());
    }
    assert_eq!(within(3_000, || acquire(999)), Ok(lock::Standing::Waits));
    within(2_000, || table.handle_time(Stamp { term: 0, at: at(1) }));
    assert_eq!(table.next_holder(None).unwrap().owner, Owner(1));
}
