//! Witnesses: their safety rules, and their effect on availability.

use std::assert_matches;

use clocks::{Canonical, Duration, Instant};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{
    Memory, Message, Permit, Preparation, Proposer, Synod, Vote, Witness, WitnessError,
};
use paxos_core::{Ballot, Epoch};
use quorum::MemberSet;
use quorum::expression::Builder;
use quorum::systems::{ReadWrite, Threshold, read_write};

use crate::cluster::{config, member};
use crate::group::{Group, Rule, counting};
use crate::host::{OneValue, WithWitness};

type One = Synod<u8, Threshold, Threshold>;

/// The index of the witness in a group of three.
const WITNESS: usize = 2;

fn restored(me: usize, memory: Memory<u8>, now: Instant) -> One {
    let node = One::restore(config(me, 3, Epoch::FIRST), memory, me as u64, now);
    let witnesses = MemberSet::single(member(WITNESS));
    node.with_witnesses(witnesses)
        .expect("two others are full members")
}

/// Two full members and a witness. Members in `down` neither send nor receive.
struct Trio {
    members: [One; 2],
    witness: Witness<Threshold, Threshold>,
    now: Instant,
    down: MemberSet,
}

impl Trio {
    fn new() -> Self {
        let now = Instant::ZERO;
        Self {
            members: [0, 1].map(|me| restored(me, Memory::BLANK, now)),
            witness: Witness::restore(config(WITNESS, 3, Epoch::FIRST), Memory::BLANK, 7),
            now,
            down: MemberSet::EMPTY,
        }
    }

    /// Runs for a minute with these members down.
    fn run_without(&mut self, down: &[usize]) {
        self.down = down.iter().map(|index| member(*index)).collect();
        for _ in 0..60_000 {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for index in [0, 1, WITNESS] {
                if !self.down.contains(member(index)) {
                    self.work(index);
                }
            }
        }
    }

    fn work(&mut self, index: usize) {
        let mut envelopes = Vec::new();
        if let Some(node) = self.members.get_mut(index) {
            node.handle_timeout(self.now);
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                let done = node.handle_persisted(self.now, &ticket);
                done.expect("its own ticket");
            }
            envelopes.extend(std::iter::from_fn(|| node.poll_transmit()));
        } else {
            while let Some(write) = self.witness.poll_persist() {
                let ticket = write.into_ticket();
                let done = self.witness.handle_persisted(&ticket);
                done.expect("its own ticket");
            }
            envelopes.extend(std::iter::from_fn(|| self.witness.poll_transmit()));
        }
        for envelope in envelopes {
            let from = member(index);
            if self.down.contains(envelope.to) {
                continue;
            }
            let handled = match self.members.get_mut(envelope.to.index()) {
                Some(node) => node.handle_message(self.now, from, envelope.message),
                None => self.witness.handle_message(from, &envelope.message),
            };
            handled.expect("a valid message");
        }
    }

    fn chosen(&self) -> [Option<u8>; 2] {
        [0, 1].map(|index| self.members[index].chosen().copied())
    }
}

#[test]
fn one_member_and_a_witness_decide() {
    let mut trio = Trio::new();
    trio.members[0]
        .propose(trio.now, 7)
        .expect("the first proposal");
    trio.run_without(&[1]);
    assert_eq!(trio.chosen(), [Some(7), None]);
}

#[test]
fn the_group_waits_for_the_only_member_that_stores_a_value() {
    let mut trio = Trio::new();
    trio.members[0]
        .propose(trio.now, 7)
        .expect("the first proposal");
    trio.run_without(&[1]);
    trio.members[1].propose(trio.now, 9).expect("it knows none");
    trio.run_without(&[0]);
    assert_eq!(
        trio.chosen(),
        [Some(7), None],
        "member 1 cannot know the value"
    );
    trio.run_without(&[]);
    assert_eq!(trio.chosen(), [Some(7), Some(7)]);
}

#[test]
fn a_witness_asked_too_early_holds_a_vote_whose_value_is_lost() {
    let mut trio = Trio::new();
    // Member 0 has stored its promise and not its vote. The witness has accepted the ballot, and
    // then member 0 crashes.
    let node = &mut trio.members[0];
    node.propose(trio.now, 7).expect("the first proposal");
    let memory = *node.poll_persist().expect("a promise").fact();
    let ballot = memory.promised().expect("its own");
    let asked = Message::<u8>::AcceptUnseen {
        ballot,
        next: ballot,
    };
    let handled = trio.witness.handle_message(member(0), &asked);
    handled.expect("a valid request");
    trio.members[0] = restored(0, memory, trio.now);
    trio.members[0]
        .propose(trio.now, 7)
        .expect("it has forgotten");
    trio.run_without(&[1]);
    assert_eq!(trio.chosen(), [None, None], "member 1 might have the value");
    // Together, the full members know that there is no value.
    trio.run_without(&[WITNESS]);
    assert_eq!(trio.chosen(), [Some(7), Some(7)]);
}

/// After random faults, a member that stays down blocks the group only if it owns the ballot of the
/// witness's vote.
#[slow]
#[test]
fn only_the_owner_of_the_witnessed_ballot_can_block_the_group() {
    let (mut decided, mut missed) = (0, 0);
    for seed in harness::soak::seeds(0..5_000) {
        let mut group = Group::<WithWitness<OneValue>>::new(counting(2, MemberSet::first(3)), seed);
        group.loss = 50;
        for _ in 0..seed % 500 {
            group.step();
        }
        group.hosts.remove(1);
        group.network.clear();
        if group.work() {
            decided += 1;
            continue;
        }
        missed += 1;
        let voted = group.hosts[1].1.voted().expect("the witness has voted");
        assert_eq!(voted.member(), member(1), "seed {seed}");
    }
    assert!(decided > 50 && missed > 50, "{decided}, {missed}");
}

fn ballots() -> [Ballot; 3] {
    let first = Ballot::first(Epoch::FIRST, member(0));
    let second = first.next(member(2)).expect("a second round");
    [first, second, second.next(member(1)).expect("a third")]
}

/// Phase 1 of the third ballot.
fn third() -> Preparation<u8> {
    let [_, second, third] = ballots();
    let mut proposer = Proposer::new(Epoch::FIRST, member(1), Some(second));
    let preparation = proposer.prepare().expect("a third ballot");
    assert_eq!(preparation.ballot(), third);
    preparation
}

/// Of six members, phase 1 needs three and phase 2 four, and 4 and 5 are witnesses. Members 0, 2, 4
/// and 5 accepted 7 in the first ballot, so it is chosen. Then 2 and 4 accepted it in the second
/// ballot. Now 0 and 2 are down.
#[test]
fn the_latest_vote_of_a_witness_hides_its_earlier_ones() {
    let rule = read_write(MemberSet::first(6), 3, 4).expect("the quorums intersect");
    let [first, second, third_ballot] = ballots();
    let mut preparation = third();
    for index in [1, 3] {
        let handled = preparation.handle_promise(member(index), third_ballot, None);
        handled.expect("a valid message");
    }
    for (index, voted) in [(4, second), (5, first), (4, second), (5, first)] {
        let handled = preparation.handle_unseen(member(index), third_ballot, voted);
        handled.expect("a valid message");
    }
    // Members 1, 3 and 5 are a quorum without a vote in the second ballot, so nothing was chosen
    // there. The same argument with the last vote of 4 would wrongly conclude that nothing was
    // chosen in the first ballot either.
    let Err(mut preparation) = preparation.permit(rule.read()) else {
        panic!("7 is chosen, but no promise has reported it");
    };
    let vote = Vote {
        ballot: first,
        value: 7,
    };
    let handled = preparation.handle_promise(member(0), third_ballot, Some(vote));
    handled.expect("a valid message");
    let permit = preparation.permit(rule.read());
    let found = permit.as_ref().map(Permit::found);
    assert_eq!(found, Ok(Some(&7)), "the second ballot need not be known");
}

#[test]
fn a_witness_that_answers_first_counts_once_the_value_is_reported() {
    let rule = read_write(MemberSet::first(3), 2, 2).expect("the quorums intersect");
    let [first, second, ballot] = ballots();
    let vote = |ballot, value| Some(Vote { ballot, value });
    for (value_of, is_chosen) in [(first, true), (second, false)] {
        let mut preparation = third();
        let unseen = preparation.handle_unseen(member(2), ballot, first);
        assert_eq!(unseen, Ok(()));
        assert!(preparation.promised().is_empty());
        let told = preparation.handle_promise(member(0), ballot, vote(value_of, 7));
        assert_eq!(told, Ok(()));
        assert_eq!(preparation.promised().len(), 2);
        assert_eq!(preparation.chosen(rule.write()).is_some(), is_chosen);
    }
}

#[test]
fn witnesses_must_be_voters_but_neither_a_quorum_nor_the_proposer() {
    let with = |witnesses| {
        let node = One::restore(config(0, 3, Epoch::FIRST), Memory::BLANK, 1, Instant::ZERO);
        node.with_witnesses(MemberSet::from_bits(witnesses)).err()
    };
    assert_eq!(with(0b000), None);
    assert_eq!(with(0b100), None);
    assert_eq!(with(0b001), Some(WitnessError::Proposer));
    assert_eq!(with(0b110), Some(WitnessError::Quorum));
    assert_eq!(with(0b1000), Some(WitnessError::Stranger));
}

const DOCUMENT: &str = include_str!("../../src/synod/witness.rs");

/// Whether the members in `left` can complete phase 1 after `voters` have accepted a value.
fn is_permitted(rule: &Rule, full_members: MemberSet, left: MemberSet, voters: MemberSet) -> bool {
    let [ballot, _, third_ballot] = ballots();
    let mut preparation = third();
    for who in left.iter() {
        let has_voted = voters.contains(who);
        let handled = if full_members.contains(who) {
            let vote = has_voted.then_some(Vote { ballot, value: 7 });
            preparation.handle_promise(who, third_ballot, vote)
        } else if has_voted {
            preparation.handle_unseen(who, third_ballot, ballot)
        } else {
            preparation.handle_promise(who, third_ballot, None)
        };
        handled.expect("a valid message");
    }
    preparation.permit(rule.read()).is_ok()
}

/// A vote that only witnesses hold never blocks a valid configuration.
#[test]
fn full_members_need_no_witness_unless_the_witnesses_are_a_quorum() {
    let all_members = MemberSet::first(5);
    for accept in 1..=5 {
        let rule = counting(6 - accept, all_members);
        for witnesses in (0..all_members.bits()).map(MemberSet::from_bits) {
            let full_members = all_members.difference(witnesses);
            let makes_progress = is_permitted(&rule, full_members, all_members, witnesses);
            assert_ne!(makes_progress, rule.write().is_quorum(witnesses));
        }
    }
}

/// Whether the members in `left` can decide. With `is_sure`, that must hold whichever members
/// accepted an earlier proposal.
fn makes_progress(rule: &Rule, full_members: MemberSet, left: MemberSet, is_sure: bool) -> bool {
    let all_members = rule.read().members();
    let can_go_on = |voters| is_permitted(rule, full_members, left, MemberSet::from_bits(voters));
    let is_kept = |voters: &u64| {
        !MemberSet::from_bits(*voters)
            .intersection(full_members)
            .is_empty()
    };
    let mut histories = (0..=all_members.bits()).filter(is_kept);
    rule.write().is_quorum(left) && (can_go_on(0) && (!is_sure || histories.all(can_go_on)))
}

/// How many arbitrary members may be down.
fn failures_tolerated(rule: &Rule, full_members: MemberSet, is_sure: bool) -> usize {
    let all_members = rule.read().members();
    let sets = (0..=all_members.bits()).map(MemberSet::from_bits);
    let stopped = sets.filter(|down| {
        let left = all_members.difference(*down);
        !makes_progress(rule, full_members, left, is_sure)
    });
    stopped.map(MemberSet::len).min().unwrap_or(0) - 1
}

/// A rule whose phase 2 needs three members, two of them full ones.
fn two_full_members(all_members: MemberSet, full_members: MemberSet) -> Rule {
    let accept = Builder::new()
        .choose(3, all_members)
        .choose(2, full_members);
    let pair = ReadWrite::with_dual(accept.all_of(2).build().expect("a rule"));
    ReadWrite::new(*pair.write(), *pair.read()).expect("the quorums intersect")
}

#[test]
fn the_documented_availability_with_witnesses_is_correct() {
    let mut rows = Vec::new();
    for (full_members, witnesses, accept) in [(3, 0, 2), (2, 1, 2), (5, 0, 3), (3, 2, 3), (3, 2, 4)]
    {
        let count = full_members + witnesses;
        let rule = counting(count + 1 - accept, MemberSet::first(count as usize));
        rows.push((full_members, witnesses, accept.to_string(), rule));
    }
    let rule = two_full_members(MemberSet::first(5), MemberSet::first(3));
    rows.push((3, 2, "3, with two full members".into(), rule));
    for (full_members, witnesses, accept, rule) in rows {
        let kept = MemberSet::first(full_members as usize);
        let [any, sure] = [false, true].map(|is_sure| failures_tolerated(&rule, kept, is_sure));
        let row = format!("/// | {full_members} + {witnesses} | {accept} | {any} | {sure} |\n");
        assert!(DOCUMENT.contains(&row), "{row}");
    }
}

/// Full members send a witness only prepare requests and accept requests without a value.
#[test]
fn a_witness_is_never_sent_a_value() {
    let mut trio = Trio::new();
    trio.members[0]
        .propose(trio.now, 7)
        .expect("the first proposal");
    let mut told: Vec<Message<u8>> = Vec::new();
    for _ in 0..1_000 {
        trio.now = trio.now.saturating_add(Duration::from_millis(1));
        trio.work(1);
        trio.work(WITNESS);
        let node = &mut trio.members[0];
        node.handle_timeout(trio.now);
        while let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            node.handle_persisted(trio.now, &ticket)
                .expect("its own ticket");
        }
        while let Some(envelope) = node.poll_transmit() {
            if envelope.to == member(WITNESS) {
                told.push(envelope.message);
                let handled = trio.witness.handle_message(member(0), &envelope.message);
                handled.expect("a valid message");
            }
        }
    }
    let ballot = Ballot::first(Epoch::FIRST, member(0));
    let asked = [
        Message::Prepare { ballot },
        Message::AcceptUnseen {
            ballot,
            next: ballot,
        },
    ];
    assert_eq!(told, asked);
    assert_eq!(trio.chosen(), [Some(7), None]);
}

/// Full members enter the next epoch with the final state. The witness just keeps its old vote.
#[test]
fn a_witness_keeps_its_state_in_the_next_epoch() {
    let now = Instant::ZERO;
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let mut witness = Witness::restore(config(WITNESS, 3, Epoch::FIRST), Memory::BLANK, 1);
    let asked = Message::<u8>::AcceptUnseen {
        ballot,
        next: ballot,
    };
    let handled = witness.handle_message(member(1), &asked);
    handled.expect("a valid request");
    let memory = *witness.poll_persist().expect("a vote").fact();

    let mut bytes = [0; 14];
    ballot.to_bytes(&mut bytes).expect("room");
    // Version 1, a stop, and the value 7.
    bytes[11..].copy_from_slice(&[1, 2, 7]);
    let last = State::<u8>::from_bytes(&bytes).expect("a state");
    let next = Epoch::FIRST.next().expect("a second epoch");
    let begun = Memory::BLANK.enter(&last).expect("it is the last one");
    let mut witness = Witness::restore(config(WITNESS, 3, next), memory, 2);
    let node = Register::restore(config(0, 3, next), begun, 3);
    let node = node.with_witnesses(MemberSet::single(member(WITNESS)));
    let mut node = node.expect("two others are full members");
    node.request(now).expect("it is idle");
    for _ in 0..10 {
        if let Some(turn) = node.poll_turn(now) {
            assert_eq!(turn.current().map(State::value), Some(&7));
            turn.write(8);
        }
        if let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            node.handle_persisted(now, &ticket).expect("its own ticket");
        }
        while let Some(envelope) = node.poll_transmit() {
            if envelope.to == member(WITNESS) {
                let handled = witness.handle_message(member(0), &envelope.message);
                handled.expect("a valid message");
            }
        }
        if let Some(write) = witness.poll_persist() {
            let ticket = write.into_ticket();
            witness.handle_persisted(&ticket).expect("its own ticket");
        }
        while let Some(envelope) = witness.poll_transmit() {
            let handled = node.handle_message(now, member(WITNESS), envelope.message);
            handled.expect("a valid message");
        }
    }
    let outcome = node.poll_outcome();
    assert_matches!(outcome, Some(Outcome::Applied(state)) if *state.value() == 8);
}
