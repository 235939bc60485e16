//! A simulation in which a lost frame has to cost round trips, and not a heartbeat interval.
//!
//! Time passes in steps of 1 ms, and in each step a member takes all frames that have arrived.

use clocks::{Duration, Instant};
use paxos_core::multi::{Multi, Recovered, Role, Slot};
use paxos_core::{Config, Epoch};
use quorum::systems::{Sizes, Threshold};
use quorum::{Member, MemberSet};

use crate::cluster::member;

type Command = [u8; 100];
type Node = Multi<Command, Threshold, Threshold, 3, WINDOW>;

pub(crate) const WINDOW: usize = 128;

/// A frame takes one step, so a round trip takes two.
pub(crate) const ROUND_TRIP_MS: u64 = 2;
pub(crate) const HEARTBEAT_MS: u64 = 50 * ROUND_TRIP_MS;

pub(crate) struct Group {
    pub(crate) nodes: [Node; 3],
    commands_per_frame: usize,
    now_ms: u64,
    /// The sender, the receiver and the bytes of each frame in flight.
    network: Vec<(Member, usize, Vec<u8>)>,
    /// For each member, whether it misses each of its next frames with commands, last frame first.
    losses: [Vec<bool>; 3],
    /// The frames with commands that were sent.
    pub(crate) long_frames: usize,
    /// The bytes of all frames that were sent.
    pub(crate) bytes: usize,
    /// The links that drop every frame, as sender and receiver.
    pub(crate) cut: &'static [(usize, usize)],
    /// Whether each member compacts the slots that it has applied.
    pub(crate) compacts: [bool; 3],
}

impl Group {
    /// Three voters, of which the first leads.
    pub(crate) fn new(commands_per_frame: usize) -> Self {
        let mut group = Self::just_elected(commands_per_frame);
        group.pass(10 - group.now_ms);
        group
    }

    /// Like [`new`](Self::new), but no follower has answered the leader yet.
    fn just_elected(commands_per_frame: usize) -> Self {
        let nodes = [0, 1, 2].map(|index| {
            let rule = Sizes { read: 2, write: 2 }.among(MemberSet::first(3));
            let timeout = Duration::from_millis(HEARTBEAT_MS);
            let (me, learners) = (member(index), MemberSet::EMPTY);
            let config = Config::new(me, Epoch::FIRST, rule.unwrap(), learners, timeout).unwrap();
            Node::restore(config, Recovered::blank(), Slot::ZERO, 0, 1, Instant::ZERO).unwrap()
        });
        let mut group = Group {
            nodes,
            commands_per_frame,
            now_ms: 0,
            network: Vec::new(),
            losses: Default::default(),
            long_frames: 0,
            bytes: 0,
            cut: &[],
            compacts: [true; 3],
        };
        group.elect(0);
        group
    }

    /// Lets this member campaign, and returns as soon as it leads.
    fn elect(&mut self, index: usize) {
        assert!(self.nodes[index].campaign(Instant::from_micros(self.now_ms * 1_000)));
        let has_won = (0..10).any(|_| {
            self.step();
            self.nodes[index].role() == Role::Leader
        });
        assert!(has_won);
    }

    /// Proposes up to `count` commands, and returns how many the leader took.
    pub(crate) fn propose(&mut self, count: usize) -> usize {
        let proposed = (0..count).map_while(|_| self.nodes[0].propose([1; 100]).ok());
        proposed.count()
    }

    /// Makes both followers miss these of their next frames with commands, counted from 0.
    pub(crate) fn lose(&mut self, frames: &[usize]) {
        let all = (0..=frames[frames.len() - 1]).rev();
        let losses: Vec<bool> = all.map(|frame| frames.contains(&frame)).collect();
        self.losses = [Vec::new(), losses.clone(), losses];
    }

    pub(crate) fn pass(&mut self, millis: u64) {
        (0..millis).for_each(|_| self.step());
    }

    fn step(&mut self) {
        self.now_ms += 1;
        let now = Instant::from_micros(self.now_ms * 1_000);
        for (from, to, frame) in self.network.drain(..) {
            let is_long = frame.len() > size_of::<Command>();
            self.long_frames += usize::from(is_long);
            self.bytes += frame.len();
            let is_cut = self.cut.contains(&(from.index(), to));
            if !(is_cut || is_long && self.losses[to].pop() == Some(true)) {
                self.nodes[to].handle_frame(now, from, &frame).unwrap();
            }
        }
        let mut buffer = vec![0; Node::FRAME_BYTES_MIN + (self.commands_per_frame - 1) * 101];
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.handle_timeout(now);
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                node.handle_persisted(now, &ticket).unwrap();
            }
            while node.poll_chosen().is_some() {}
            if self.compacts[index] {
                node.compact(node.applied());
            }
            while let Some(frame) = node.poll_frame(&mut buffer).unwrap() {
                let from = Member::new(index).unwrap();
                self.network
                    .push((from, frame.to.index(), frame.bytes.to_vec()));
            }
        }
    }
}

/// Writes steadily while both followers miss a frame now and then, each time at another place in a
/// burst. Returns whether the leader refused a command.
fn assert_choices_go_on(commands_per_frame: usize, commands_per_step: usize) -> bool {
    let mut group = Group::new(commands_per_frame);
    let (mut chosen_at_ms, mut was_full) = (group.now_ms, false);
    for loss in 0..16 {
        group.lose(&[loss]);
        let mut steps_since_loss = 0;
        while steps_since_loss < 6 * ROUND_TRIP_MS {
            let chosen = group.nodes[0].chosen();
            was_full |= group.propose(commands_per_step) < commands_per_step;
            group.step();
            if group.nodes[0].chosen() > chosen {
                chosen_at_ms = group.now_ms;
            }
            assert!(
                group.now_ms - chosen_at_ms <= 4 * ROUND_TRIP_MS,
                "loss {loss} stops the log, with {commands_per_frame} commands in a frame"
            );
            steps_since_loss += u64::from(group.losses.iter().all(Vec::is_empty));
        }
    }
    was_full
}

#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat() {
    assert!(!assert_choices_go_on(1, 2));
}

#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat_with_a_full_window() {
    for commands_per_frame in [1, 10, 64] {
        assert!(assert_choices_go_on(commands_per_frame, usize::MAX));
    }
}

#[test]
fn lost_frame_costs_no_heartbeat_if_the_buffer_holds_more_commands_than_an_acknowledgement() {
    let mut group = Group::new(100);
    group.lose(&[0]);
    assert_eq!(group.propose(110), 110);
    (0..3 * ROUND_TRIP_MS).for_each(|_| group.step());
    let leader = &group.nodes[0];
    assert_eq!(leader.chosen(), leader.window().end);
    assert_eq!(group.long_frames, 2 * 3);
}

#[test]
fn each_lost_frame_of_a_burst_is_sent_once_more_and_no_other() {
    let long_hole: Vec<usize> = (0..64).collect();
    for lost in [&[0][..], &[3, 4, 5], &[1, 7, 8, 40], &[2, 90], &long_hole] {
        let mut group = Group::new(1);
        group.lose(lost);
        assert_eq!(group.propose(100), 100);
        (0..4 * ROUND_TRIP_MS).for_each(|_| group.step());
        let leader = &group.nodes[0];
        assert_eq!(leader.chosen(), leader.window().end, "{lost:?}");
        assert_eq!(group.long_frames, 2 * (100 + lost.len()), "{lost:?}");
    }
}

#[test]
fn heartbeat_repairs_a_lost_retransmission() {
    let mut group = Group::new(1);
    group.lose(&[0, 10]);
    assert_eq!(group.propose(10), 10);
    let end = group.nodes[0].window().end;
    (0..10 * ROUND_TRIP_MS).for_each(|_| group.step());
    assert_eq!(group.long_frames, 2 * 11);
    assert!(group.nodes[0].chosen() < end);
    (0..2 * HEARTBEAT_MS).for_each(|_| group.step());
    assert_eq!(group.nodes[0].chosen(), end);
    assert_eq!(group.long_frames, 2 * 12);
}

#[test]
fn later_writes_do_not_put_off_the_repair_of_a_lost_retransmission() {
    let mut group = Group::new(1);
    group.lose(&[0, 2]);
    assert_eq!(group.propose(2), 2);
    let end = group.nodes[0].window().end;
    for step in 1..=2 * HEARTBEAT_MS + 2 * ROUND_TRIP_MS {
        group.step();
        assert!(step > 10 * ROUND_TRIP_MS || group.nodes[0].chosen() < end);
        if step % (HEARTBEAT_MS / 4) == 0 {
            assert_eq!(group.propose(1), 1);
        }
    }
    assert!(group.nodes[0].chosen() >= end);
}

#[test]
fn hole_is_not_sent_again_while_the_transport_has_a_backlog() {
    let mut group = Group::new(1);
    group.lose(&[0, 2]);
    assert_eq!(group.propose(2), 2);
    for _ in 0..3 * HEARTBEAT_MS {
        group.nodes[0].handle_backlog(member(1));
        group.nodes[0].handle_backlog(member(2));
        group.step();
    }
    assert_eq!(group.long_frames, 2 * 3);
    (0..2 * HEARTBEAT_MS).for_each(|_| group.step());
    assert_eq!(group.long_frames, 2 * 4);
}

#[test]
fn first_reply_does_not_make_a_new_leader_repeat_the_frames_in_flight() {
    let mut group = Group::just_elected(1);
    assert_eq!(group.propose(10), 10);
    group.pass(3 * ROUND_TRIP_MS);
    assert_eq!(group.nodes[0].chosen(), group.nodes[0].window().end);
    assert_eq!(group.long_frames, 2 * 10);
}

#[test]
fn follower_that_lags_at_an_election_gets_its_slots_with_its_first_reply() {
    for (lacking, bursts) in [(1, 1), (8, 1), (100, 4)] {
        let mut group = Group::new(1);
        (group.cut, group.compacts) = (&[(0, 2)], [false; 3]);
        assert_eq!(group.propose(lacking), lacking);
        group.pass(2 * ROUND_TRIP_MS);
        group.elect(1);
        assert!(group.nodes[2].chosen() < group.nodes[1].chosen());
        group.pass((1 + bursts) * ROUND_TRIP_MS);
        assert_eq!(group.nodes[2].chosen(), group.nodes[1].chosen());
    }
}

#[test]
fn first_heartbeat_repairs_the_loss_of_all_frames_of_a_new_leader() {
    let mut group = Group::just_elected(1);
    group.cut = &[(0, 1), (0, 2)];
    assert_eq!(group.propose(10), 10);
    group.pass(2 * ROUND_TRIP_MS);
    group.cut = &[];
    group.pass(HEARTBEAT_MS + ROUND_TRIP_MS);
    assert_eq!(group.nodes[0].chosen(), group.nodes[0].window().end);
}

#[test]
fn each_of_eight_heartbeats_repeats_a_whole_burst_that_is_lost_again() {
    for losses in 1..=8 {
        let mut group = Group::new(1);
        group.lose(&Vec::from_iter(0..8 * losses));
        assert_eq!(group.propose(8), 8);
        group.pass((losses as u64 + 1) * HEARTBEAT_MS);
        let leader = &group.nodes[0];
        assert_eq!(leader.chosen(), leader.window().end, "{losses}");
    }
}
