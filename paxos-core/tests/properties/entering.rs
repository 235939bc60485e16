//! Members that enter an epoch with the wrong storage, or twice.

use clocks::Instant;
use paxos_core::multi::{Entry, RestoreError, Slot};
use paxos_core::register::{Outcome, Register, State, Turn};
use paxos_core::synod::{Memory, Witness};
use paxos_core::{Config, EnterError, Epoch};
use quorum::MemberSet;
use quorum::systems::{Sizes, Threshold};

use crate::cluster::{Cluster, Node, TIMEOUT, config, member, replayed};

const NOW: Instant = Instant::ZERO;

fn second() -> Epoch {
    Epoch::FIRST.next().expect("a second epoch")
}

/// A group whose first epoch has ended in slot 1.
fn stopped() -> Cluster {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.nodes[0].stop(9).expect("it leads");
    cluster.settle();
    assert!(cluster.nodes.iter().all(Node::is_over));
    cluster
}

#[test]
fn the_journal_of_the_previous_epoch_does_not_stop_the_next_one() {
    let mut cluster = stopped();
    cluster.epoch = second();
    // The journals are never rewritten, so from the second start on they hold both epochs.
    for command in 1..4 {
        (0..3).for_each(|index| cluster.restart(index));
        cluster.lead(1);
        assert!(cluster.chooses(command));
    }
    let commands = [1, 2, 3].map(Entry::Command);
    assert!(
        cluster
            .applied
            .iter()
            .all(|applied| applied[2..] == commands)
    );
}

#[test]
fn a_vote_after_the_stop_is_not_replayed_into_the_next_epoch() {
    let mut cluster = Cluster::led_by(3, 0);
    for command in 1..4 {
        cluster.nodes[0].propose(command).expect("it leads");
    }
    cluster.persist(0);
    cluster.outbox(0);
    cluster.down.insert(member(0));
    cluster.lead(1);
    cluster.nodes[1].stop(9).expect("it leads");
    cluster.settle();
    cluster.applied[0] = vec![Entry::Stop(9)];
    (cluster.epoch, cluster.down) = (second(), MemberSet::EMPTY);
    for _ in 0..2 {
        (0..3).for_each(|index| cluster.restart(index));
        cluster.lead(0);
        assert_eq!(cluster.applied, [[Entry::Stop(9)]; 3]);
        // Replaying all records again changes nothing.
        cluster.journals[0].extend_from_within(..);
    }
    assert_eq!(cluster.nodes[0].propose(4), Ok(Slot::new(1)));
}

#[test]
fn the_journal_of_a_later_epoch_is_refused() {
    let mut cluster = stopped();
    cluster.begin_next_epoch(3);
    cluster.lead(0);
    let (old, base) = (config(0, 3, Epoch::FIRST), Slot::new(2));
    let restored = Node::restore(old, replayed(&cluster.journals[0]), base, 0, 9, NOW);
    assert_eq!(restored.err(), Some(RestoreError::StateTooOld { base }));
}

#[test]
fn a_running_log_enters_an_epoch_once() {
    let (cluster, stop) = (stopped(), Slot::new(1));
    let entered = cluster.nodes[0].enter(second(), stop).expect("a new epoch");
    let restore =
        |applied| Node::restore(config(0, 3, second()), entered.clone(), applied, 0, 9, NOW);
    assert!(restore(stop).is_err(), "the state must contain the stop");
    let node = restore(stop.plus(1)).expect("a valid state");
    assert_eq!(node.window(), stop.plus(1)..stop.plus(1));
    for epoch in [Epoch::FIRST, second()] {
        assert_eq!(node.enter(epoch, stop).err(), Some(EnterError::Entered));
    }
}

type Shared = Register<u32, Threshold, Threshold>;

/// Stores what is pending and hands the turn to `decide`.
fn serve(node: &mut Shared, decide: fn(Turn<'_, u32, Threshold, Threshold>)) {
    if let Some(turn) = node.poll_turn(NOW) {
        decide(turn);
    }
    if let Some(write) = node.poll_persist() {
        let ticket = write.into_ticket();
        node.handle_persisted(NOW, &ticket).expect("its own");
    }
}

/// The state with which a group of one ends the first epoch.
fn last_state() -> State<u32> {
    let mut node = Shared::restore(config(0, 1, Epoch::FIRST), Memory::BLANK, 1);
    node.request(NOW).expect("it is idle");
    loop {
        serve(&mut node, |turn| turn.stop(77));
        if let Some(Outcome::Stopped(last)) = node.poll_outcome() {
            return *last;
        }
    }
}

/// What learner 5 reads in `epoch`. Members 2 to 4 are witnesses and a phase 1 quorum. Member 0
/// takes part if it is given a state, and member 1 is down.
fn read(epoch: Epoch, full_member: Option<Memory<State<u32>>>) -> Option<Option<u32>> {
    let rule = Sizes { read: 2, write: 4 }.among(MemberSet::first(5));
    let (rule, learners) = (
        rule.expect("the quorums intersect"),
        MemberSet::single(member(5)),
    );
    let config = |me| Config::new(member(me), epoch, rule, learners, TIMEOUT).expect("a member");
    let start = |me, memory| {
        let node = Shared::restore(config(me), memory, me as u64);
        node.with_witnesses(MemberSet::from_bits(0b11100))
            .expect("allowed")
    };
    let (mut learner, mut full_member) = (
        start(5, Memory::BLANK),
        full_member.map(|memory| start(0, memory)),
    );
    let mut witnesses = [2, 3, 4].map(|me| Witness::restore(config(me), Memory::BLANK, 1));
    learner.request(NOW).expect("it is idle");
    for _ in 0..10 {
        serve(&mut learner, |turn| turn.keep());
        let mut answers = Vec::new();
        while let Some(sent) = learner.poll_transmit() {
            match (sent.to.index(), &mut full_member) {
                (0, Some(full_member)) => {
                    full_member
                        .handle_message(NOW, member(5), sent.message)
                        .expect("a valid message");
                    serve(full_member, |turn| turn.keep());
                    answers.extend(full_member.poll_transmit().map(|answer| (sent.to, answer)));
                }
                (index @ 2..=4, _) => {
                    let witness = &mut witnesses[index - 2];
                    witness
                        .handle_message(member(5), &sent.message)
                        .expect("a valid message");
                    let ticket = witness.poll_persist().expect("news").into_ticket();
                    witness.handle_persisted(&ticket).expect("its own");
                    answers.extend(witness.poll_transmit().map(|answer| (sent.to, answer)));
                }
                _ => {}
            }
        }
        // The witnesses answer first.
        for (from, answer) in answers.into_iter().rev() {
            learner
                .handle_message(NOW, from, answer.message)
                .expect("a valid message");
        }
        if let Some(Outcome::Kept(state)) = learner.poll_outcome() {
            return Some(state.map(|state| *state.value()));
        }
    }
    None
}

#[test]
fn witnesses_alone_do_not_hide_the_value_that_an_epoch_began_with() {
    let last = last_state();
    let entered = Memory::BLANK.enter(&last).expect("the last state");
    assert_eq!(
        read(second(), None),
        None,
        "it waits for a voter with values"
    );
    assert_eq!(read(second(), Some(entered)), Some(Some(77)));
    // A register that never had a value.
    assert_eq!(read(second(), Some(Memory::BLANK)), Some(None));
    assert_eq!(read(Epoch::FIRST, None), Some(None));
}
