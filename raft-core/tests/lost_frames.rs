//! A simulation in which a lost frame has to cost round trips, and not a heartbeat interval.
//!
//! Time passes in steps of 1 ms, and in each step a node takes all frames that have arrived. So a
//! follower sends one rejection for all the appends after a gap, as it does in an event loop.

use std::collections::VecDeque;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{Change, Config, Raft, Ready};

const FRAME_BYTES: usize = 1_200;
/// A frame takes one step, so a round trip takes two.
const ROUND_TRIP_MS: u64 = 2;
const HEARTBEAT_MS: u64 = 50 * ROUND_TRIP_MS;

#[derive(Clone, Copy, Debug)]
struct Load {
    window_bytes: usize,
    command_bytes: usize,
    /// The leader proposes this many commands in each step, or as many as it takes.
    commands_per_step: usize,
}

struct Group {
    nodes: [Raft<Vec<u8>, 3>; 3],
    load: Load,
    now_ms: u64,
    /// The sender, the receiver and the bytes of each frame in flight.
    network: VecDeque<(usize, usize, Vec<u8>)>,
    /// For each node, how many frames with commands it receives before it misses one.
    loss_after: [Option<u64>; 3],
    refusals: u32,
}

fn id(place: usize) -> NodeId {
    NodeId::new(place as u64)
}

impl Group {
    /// Three voters, of which the first leads.
    fn new(load: Load) -> Self {
        let heartbeats = |count| Duration::from_millis(count * HEARTBEAT_MS);
        let config = |place| {
            let builder = Config::builder(id(place)).frame_bytes_max(FRAME_BYTES);
            let builder = builder.heartbeat_interval(heartbeats(1));
            let builder = builder.election_timeout(heartbeats(5), heartbeats(10));
            builder.build().unwrap()
        };
        let window = || vec![0; load.window_bytes];
        let first = Raft::found(config(0), window(), 1, Instant::ZERO).unwrap();
        let [second, third] = [1, 2].map(|place| {
            let seed = 1 + place as u64;
            Raft::join(config(place), first.group(), window(), seed, Instant::ZERO).unwrap()
        });
        let learners = [&second, &third].map(|node| Change::AddLearner(node.identity()));
        let mut group = Group {
            nodes: [first, second, third],
            load,
            now_ms: 0,
            network: VecDeque::new(),
            loss_after: [None; 3],
            refusals: 0,
        };
        group.idle(12 * HEARTBEAT_MS);
        for changes in [learners, [1, 2].map(id).map(Change::Promote)] {
            let now = group.now();
            group.nodes[0].change(now, &changes).unwrap();
            group.idle(4 * HEARTBEAT_MS);
        }
        group
    }

    fn now(&self) -> Instant {
        Instant::from_micros(self.now_ms * 1_000)
    }

    fn idle(&mut self, millis: u64) {
        (0..millis).for_each(|_| self.step());
    }

    fn propose(&mut self) {
        let command = vec![1; self.load.command_bytes];
        for _ in 0..self.load.commands_per_step {
            if self.nodes[0].propose(&command).is_err() {
                self.refusals += 1;
                return;
            }
        }
    }

    fn step(&mut self) {
        self.now_ms += 1;
        let (now, command_bytes) = (self.now(), self.load.command_bytes);
        for (from, to, frame) in self.network.drain(..) {
            if frame.len() > command_bytes
                && let Some(frames) = self.loss_after[to]
            {
                self.loss_after[to] = frames.checked_sub(1);
                if frames == 0 {
                    continue;
                }
            }
            _ = self.nodes[to].handle_frame(now, id(from), &frame).unwrap();
        }
        let mut buffer = [0; FRAME_BYTES];
        for (place, raft) in self.nodes.iter_mut().enumerate() {
            raft.handle_timeout(now).unwrap();
            while let Some(write) = raft.poll_persist() {
                let ticket = write.into_ticket();
                raft.handle_persisted(now, ticket).unwrap();
            }
            while raft.poll_committed().is_some() {}
            if let Some(index) = raft.snapshot_due(command_bytes)
                && raft.can_compact(index, command_bytes)
            {
                raft.compact(index, 0, 0).unwrap();
            }
            while let Some(draft) = raft.poll_draft(now, Ready::All, &mut buffer).unwrap() {
                let frame = draft.fill(0, &[]).unwrap();
                let to = frame.to.value() as usize;
                self.network.push_back((place, to, frame.bytes.to_vec()));
            }
        }
    }
}

/// Writes steadily while both followers miss a frame now and then, each time at another place in a
/// burst. Returns how often the leader refused a command.
fn assert_commits_go_on(load: Load) -> u32 {
    let mut group = Group::new(load);
    let mut committed_at_ms = group.now_ms;
    for loss in 0..24 {
        group.loss_after = [None, Some(loss), Some(loss)];
        let mut steps_since_loss = 0;
        while steps_since_loss < 10 * ROUND_TRIP_MS {
            let commit = group.nodes[0].commit();
            group.propose();
            group.step();
            if group.nodes[0].commit() > commit {
                committed_at_ms = group.now_ms;
            }
            assert!(
                group.now_ms - committed_at_ms <= 4 * ROUND_TRIP_MS,
                "loss {loss} stops the commits under {load:?}"
            );
            steps_since_loss += u64::from(group.loss_after == [None; 3]);
        }
    }
    group.refusals
}

#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat() {
    let refusals = assert_commits_go_on(Load {
        window_bytes: 64 << 10,
        command_bytes: 900,
        commands_per_step: 1,
    });
    assert_eq!(refusals, 0);
}

#[test]
fn lost_frame_costs_round_trips_and_no_heartbeat_with_a_full_window() {
    for (window_bytes, command_bytes) in [(8 << 10, 100), (16 << 10, 900), (64 << 10, 900)] {
        let refusals = assert_commits_go_on(Load {
            window_bytes,
            command_bytes,
            commands_per_step: usize::MAX,
        });
        assert!(refusals > 0);
    }
}
