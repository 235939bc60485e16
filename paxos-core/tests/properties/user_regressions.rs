//! Regression tests for bugs that users of registers, synods and elections found.

use std::assert_matches;

use clocks::{Canonical, Duration, Instant};
use paxos_core::elect::{self, Election};
use paxos_core::register::{Floor, Outcome, Register, State};
use paxos_core::synod::{Memory, Message, Synod, Witness};
use paxos_core::{Ballot, Config, ConfigError, EnterError, Epoch};
use quorum::systems::Threshold;
use quorum::{Member, MemberSet};

use crate::cluster::{config, member};
use crate::roles::version;

type Node = Register<u32, Threshold, Threshold>;

const ALL_MEMBERS: [usize; 4] = [0, 1, 2, 3];

fn trio(me: usize, epoch: Epoch, learners: MemberSet) -> Config<Threshold, Threshold> {
    Config {
        learners,
        ..config(me, 3, epoch)
    }
}

fn ballot(round: u64, member: u64) -> Ballot {
    Ballot::from_bytes(&(round << 8 | member).to_be_bytes()).expect("a ballot")
}

/// Members that share a register. No message is lost between the members in `up`.
struct Shared {
    nodes: Vec<Node>,
    now: Instant,
}

impl Shared {
    fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self {
            nodes: nodes.into_iter().collect(),
            now: Instant::ZERO,
        }
    }

    fn store(&mut self, index: usize) {
        while let Some(write) = self.nodes[index].poll_persist() {
            let ticket = write.into_ticket();
            let stored = self.nodes[index].handle_persisted(self.now, &ticket);
            stored.expect("its own ticket");
        }
    }

    fn settle(&mut self, up: &[usize]) {
        let mut has_progress = true;
        while core::mem::take(&mut has_progress) {
            for index in up {
                self.store(*index);
                while let Some(transmit) = self.nodes[*index].poll_transmit() {
                    let to = transmit.to.index();
                    if up.contains(&to) {
                        has_progress = true;
                        // Members that disagree about the membership reject each other's messages.
                        let _ = self.nodes[to].handle_message(
                            self.now,
                            member(*index),
                            transmit.message,
                        );
                    }
                }
            }
        }
    }

    /// Runs a request at `index`, and returns the resulting state if there is a value.
    fn change(
        &mut self,
        index: usize,
        up: &[usize],
        mut decide: impl FnMut(Option<State<u32>>) -> Option<u32>,
    ) -> Option<State<u32>> {
        self.nodes[index].request(self.now).expect("it is idle");
        for _ in 0..10_000 {
            self.settle(up);
            if let Some(turn) = self.nodes[index].poll_turn(self.now) {
                match decide(turn.current().copied()) {
                    Some(next) => turn.write(next),
                    None => turn.keep(),
                }
                self.settle(up);
            }
            match self.nodes[index].poll_outcome() {
                Some(Outcome::Applied(state)) => return Some(*state),
                Some(Outcome::Kept(state)) => return state.copied(),
                Some(other) => panic!("{other:?}"),
                None => {}
            }
            self.now = self.now.saturating_add(Duration::from_millis(10));
            for index in up {
                self.nodes[*index].handle_timeout(self.now);
            }
        }
        panic!("no progress");
    }

    fn read(&mut self, index: usize, up: &[usize]) -> Option<u32> {
        let state = self.change(index, up, |_| None);
        state.map(|state| *state.value())
    }
}

#[test]
fn a_learner_unknown_to_the_deleting_member_does_not_resurrect_the_value() {
    let learner = MemberSet::single(member(3));
    // Member 1 still has the configuration from before the learner came.
    let start = |me: usize, memory| {
        let learners = if me == 1 { MemberSet::EMPTY } else { learner };
        Node::restore(trio(me, Epoch::FIRST, learners), memory, 9 + me as u64)
    };
    let mut shared = Shared::new(ALL_MEMBERS.map(|me| start(me, Memory::BLANK)));
    shared.change(0, &ALL_MEMBERS, |_| Some(7));
    shared.nodes[1].request(shared.now).expect("it is idle");
    shared.settle(&ALL_MEMBERS);
    let turn = shared.nodes[1].poll_turn(shared.now);
    turn.expect("a quorum has promised").delete();
    shared.settle(&ALL_MEMBERS);
    assert_matches!(shared.nodes[1].poll_outcome(),
        Some(Outcome::Applied(state)) if state.is_deleted());
    for (me, node) in shared.nodes.iter_mut().enumerate().take(3) {
        let floor = node.resting().and_then(Memory::forget);
        let floor = floor.expect("all members known to member 1 have accepted the deletion");
        let mut bytes = [0; 9];
        let ballot = floor.to_bytes(&mut bytes[1..]).expect("room").len();
        bytes[0] = 1;
        let memory = Memory::from_bytes(&bytes[..=ballot]).expect("a promise");
        *node = start(me, memory);
    }
    assert_eq!(shared.read(3, &ALL_MEMBERS), None, "the learner");
    assert_eq!(shared.read(0, &ALL_MEMBERS), None, "a member that asks it");
}

/// The stored state of a member with a vote in this round.
fn after_rounds(round: u64, version: u32) -> Memory<State<u32>> {
    let mut bytes = vec![2];
    let ballot = ballot(round, 0);
    for _ in 0..3 {
        bytes.extend_from_slice(ballot.to_bytes(&mut [0; 8]).expect("room"));
    }
    bytes.extend_from_slice(&version.to_be_bytes());
    bytes.extend_from_slice(&[1, 0, 0, 0, 5]);
    Memory::from_bytes(&bytes).expect("a vote")
}

#[test]
fn a_member_more_rounds_behind_than_the_jump_limit_rejoins() {
    let memory = |me| match me {
        0 => Memory::BLANK,
        _ => after_rounds(5 << 32, 9),
    };
    let start = |me| Node::restore(trio(me, Epoch::FIRST, MemberSet::EMPTY), memory(me), 3);
    // The third member is down, so every quorum needs the member that is behind.
    let mut shared = Shared::new([0, 1, 2].map(start));
    assert_eq!(shared.read(1, &[0, 1]), Some(5));
    let mut shared = Shared::new([0, 1, 2].map(start));
    assert_eq!(shared.read(0, &[0, 1]), Some(5));
}

#[test]
fn two_byzantine_prepares_do_not_lock_a_member_out() {
    let start = |me| Node::restore(trio(me, Epoch::FIRST, MemberSet::EMPTY), Memory::BLANK, 3);
    let mut shared = Shared::new([0, 1, 2].map(start));
    for round in [1 << 32, 1 << 33] {
        let ballot = ballot(round, 2);
        let handled =
            shared.nodes[0].handle_message(shared.now, member(2), Message::Prepare { ballot });
        assert_eq!(handled, Ok(()));
        shared.store(0);
    }
    shared.change(1, &[0, 1], |_| Some(7));
    assert_eq!(shared.read(0, &[0, 1]), Some(7));
}

/// One message raises the known ballot by at most 2^32 rounds, so a few cannot exhaust an epoch.
#[test]
fn a_ballot_too_far_ahead_is_not_promised() {
    let mut node = Node::restore(trio(0, Epoch::FIRST, MemberSet::EMPTY), Memory::BLANK, 3);
    let ballot = ballot((1 << 40) - 1, 1);
    let prepare = Message::Prepare { ballot };
    for _ in 0..9 {
        let handled = node.handle_message(Instant::ZERO, member(1), prepare);
        assert_eq!(handled, Ok(()));
        assert!(node.poll_persist().is_none() && node.poll_transmit().is_none());
    }
    node.request(Instant::ZERO).expect("it is idle");
    let promised = node
        .poll_persist()
        .expect("its own attempt")
        .fact()
        .promised();
    assert_eq!(promised.map(Ballot::round), Some((9 << 32) + 1));
}

#[test]
fn a_witness_that_is_many_rounds_behind_rejoins() {
    let rule = trio(2, Epoch::FIRST, MemberSet::EMPTY);
    let mut witness = Witness::restore(rule, Memory::BLANK, 3);
    let ballot = ballot(3 << 32, 0);
    let prepare = Message::<u32>::Prepare { ballot };
    let mut asked = 0;
    while witness.poll_persist().is_none() {
        let handled = witness.handle_message(member(0), &prepare);
        assert_eq!(handled, Ok(()));
        asked += 1;
    }
    assert_eq!(asked, 3);
}

#[test]
fn an_election_hears_of_a_leader_that_is_far_ahead() {
    let rule = trio(0, Epoch::FIRST, MemberSet::EMPTY);
    let mut now = Instant::ZERO;
    let mut node = Election::<_, _, 3>::restore(rule, None, 0, 1, now).expect("room for three");
    let leader = ballot(3 << 32, 1);
    for _ in 0..5 {
        while let Some(elect::Transmit { to, message }) = node.poll_transmit() {
            let elect::Message::Ask { round } = message else {
                panic!("{message:?}");
            };
            let answer = elect::Message::Answer {
                round,
                leader: Some(leader),
                is_content: true,
            };
            assert_eq!(node.handle_message(to, answer), Ok(()));
        }
        now = node.poll_timeout();
        node.handle_timeout(now);
    }
    assert_eq!((node.leader(), node.is_content()), (Some(leader), true));
}

/// Compare-and-swap on the version fails once versions saturate, because all states look the same.
#[test]
fn the_origin_reveals_a_change_that_saturated_versions_hide() {
    let memory = after_rounds(1, u32::MAX);
    let start = |me| Node::restore(trio(me, Epoch::FIRST, MemberSet::EMPTY), memory, 3);
    let mut shared = Shared::new([0, 1, 2].map(start));
    let up = [0, 1, 2];
    let seen = shared.change(0, &up, |_| None).expect("a value");
    let changed = shared.change(1, &up, |_| Some(6)).expect("a value");
    assert_eq!(version(&seen), version(&changed));
    let unless_changed = |state: Option<State<u32>>| {
        let origin = state.map(|state| state.origin());
        (origin == Some(seen.origin())).then_some(7)
    };
    let state = shared.change(0, &up, unless_changed);
    assert_eq!(state, Some(changed));
}

#[test]
fn a_second_copy_of_the_final_state_does_not_replace_newer_state() {
    let next = Epoch::FIRST.next().expect("a second one");
    let start = |me| Node::restore(trio(me, Epoch::FIRST, MemberSet::EMPTY), Memory::BLANK, 3);
    let mut shared = Shared::new([0, 1, 2].map(start));
    shared.nodes[0].request(shared.now).expect("it is idle");
    shared.settle(&[0, 1, 2]);
    let turn = shared.nodes[0].poll_turn(shared.now);
    turn.expect("all have promised").stop(1);
    shared.settle(&[0, 1, 2]);
    let Some(Outcome::Stopped(last)) = shared.nodes[0].poll_outcome() else {
        panic!("the epoch is over");
    };
    let last = *last;
    let old = *shared.nodes[2].resting().expect("it is idle");
    let begun = old.enter(&last).expect("it has not begun the next epoch");
    assert_eq!(Memory::BLANK.enter(&last), Ok(begun), "a new member");
    assert_eq!(begun.enter(&last), Err(EnterError::Entered));
    let start = |me| Node::restore(trio(me, next, MemberSet::EMPTY), begun, 4);
    let mut shared = Shared::new([0, 1, 2].map(start));
    let written = shared.change(0, &[0, 2], |_| Some(5)).expect("a value");
    // Another member of the old epoch hands the same state to member 2.
    let memory = *shared.nodes[2].resting().expect("it is idle");
    assert_eq!(memory.enter(&last), Err(EnterError::Entered));
    assert_eq!(memory.enter(&written), Err(EnterError::NotLast));
    assert_eq!(shared.read(1, &[1, 2]), Some(5));
}

/// With a promise in a later epoch a member takes part in no earlier one.
#[test]
fn the_floor_of_a_later_epoch_is_refused() {
    let floor = |epoch: u64| Floor::from_bytes(&(epoch << 48 | 1 << 8).to_be_bytes());
    let [first, second] = [0, 1].map(|epoch| floor(epoch).expect("a floor"));
    let next = Epoch::FIRST.next().expect("a second one");
    let made = |epoch, floor| Memory::<State<u32>>::above_in(epoch, floor).is_some();
    assert!(made(Epoch::FIRST, first) && made(next, first) && made(next, second));
    assert!(made(Epoch::FIRST, Floor::default()));
    assert!(!made(Epoch::FIRST, second));
}

#[test]
fn the_config_of_a_non_member_is_refused() {
    let Config {
        epoch,
        rule,
        patience,
        ..
    } = trio(0, Epoch::FIRST, MemberSet::EMPTY);
    let new = |me, learners| Config::new(me, epoch, rule, learners, patience);
    let (third, fourth) = (member(2), member(3));
    assert_eq!(new(fourth, MemberSet::EMPTY), Err(ConfigError::Stranger));
    assert!(new(fourth, MemberSet::single(fourth)).is_ok());
    assert!(new(third, MemberSet::EMPTY).is_ok());
}

#[test]
fn an_election_without_room_for_all_members_is_refused() {
    let restore = |me: usize| {
        let config = trio(me, Epoch::FIRST, MemberSet::EMPTY);
        Election::<_, _, 2>::restore(config, None, 0, 1, Instant::ZERO)
    };
    let refused = restore(0).expect_err("N is too small");
    assert_eq!(refused, elect::RestoreError::MembersOutOfRange);
}

type One = Synod<u32, Threshold, Threshold>;

/// Runs the nodes in `up` for a minute.
fn talk(nodes: &mut [One], up: &[usize], now: &mut Instant) {
    for _ in 0..6_000 {
        *now = now.saturating_add(Duration::from_millis(10));
        for index in up {
            let node = &mut nodes[*index];
            node.handle_timeout(*now);
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                node.handle_persisted(*now, &ticket).expect("its own");
            }
            while let Some(transmit) = nodes[*index].poll_transmit() {
                let to = transmit.to.index();
                if up.contains(&to) {
                    let from = Member::new(*index).expect("few");
                    let handled = nodes[to].handle_message(*now, from, transmit.message);
                    handled.expect("a valid message");
                }
            }
        }
    }
}

#[test]
fn a_node_that_starts_after_the_decision_learns_it() {
    let learner = MemberSet::single(member(3));
    let start = |me, now| {
        One::restore(
            trio(me, Epoch::FIRST, learner),
            Memory::BLANK,
            me as u64,
            now,
        )
    };
    let mut now = Instant::ZERO;
    let mut nodes = ALL_MEMBERS.map(|me| start(me, now));
    nodes[0].propose(now, 5).expect("the first proposal");
    talk(&mut nodes, &[0, 1], &mut now);
    for late in [2, 3] {
        nodes[late] = start(late, now);
    }
    talk(&mut nodes, &ALL_MEMBERS, &mut now);
    assert!(nodes.iter().all(|node| node.chosen() == Some(&5)));
    assert!(nodes.iter().all(|node| node.poll_timeout().is_none()));
}

#[test]
fn a_learner_that_missed_the_decision_can_ask_for_it() {
    let learner = MemberSet::single(member(3));
    let mut now = Instant::ZERO;
    let start = |me| {
        let config = trio(me, Epoch::FIRST, learner);
        One::restore(config, Memory::BLANK, me as u64, now)
    };
    let mut nodes = ALL_MEMBERS.map(start);
    // Nothing has been proposed, so all nodes eventually stop asking.
    talk(&mut nodes, &ALL_MEMBERS, &mut now);
    assert!(nodes.iter().all(|node| node.poll_timeout().is_none()));
    nodes[0].propose(now, 5).expect("the first proposal");
    talk(&mut nodes, &[0, 1, 2], &mut now);
    talk(&mut nodes, &ALL_MEMBERS, &mut now);
    assert_eq!(nodes[3].chosen(), None);
    nodes[3].ask(now);
    talk(&mut nodes, &ALL_MEMBERS, &mut now);
    assert_eq!(nodes[3].chosen(), Some(&5));
}
