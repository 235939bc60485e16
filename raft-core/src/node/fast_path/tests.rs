//! Differential tests: the fast path must behave exactly like the general path.

extern crate std;

use std::vec;
use std::vec::Vec;

use clocks::{Duration, Instant, Jitter};
use quorum::NodeId;

use crate::configuration::Change;
use crate::node::outbox::{Draft, Ready};
use crate::node::poll::Committed;
use crate::node::{Node, Timer};
use crate::raft::Raft;
use crate::{Config, Event, Term, compiled};

type Machine = Raft<Vec<u8>, 3>;

const FRAME_BYTES: usize = 160;

/// Three nodes, and the frames in flight as (sender, receiver, bytes).
struct Group {
    nodes: Vec<Machine>,
    frames: Vec<(NodeId, NodeId, Vec<u8>)>,
    now: Instant,
    rng: Jitter,
    /// The number of frames received and sent on the fast path.
    fast: [u32; 2],
}

/// If lending is compiled out, enabling it must have no effect: this driver never answers a fetch.
fn config(id: u64) -> Config {
    let builder = Config::builder(NodeId::new(id)).frame_bytes_max(FRAME_BYTES);
    let builder = if compiled::LENDING {
        builder
    } else {
        builder.lending()
    };
    builder.build().expect("sound settings")
}

impl Group {
    fn new(seed: u64) -> Self {
        let now = Instant::from_micros(1);
        let first_node = Machine::found(config(1), vec![0; 2048], seed, now).expect("room");
        let mut group = Group {
            nodes: vec![first_node],
            frames: Vec::new(),
            now,
            rng: Jitter::new(seed),
            fast: [0; 2],
        };
        group.settle();
        for id in 2..=3 {
            let name = group.nodes[0].group();
            let joiner = Machine::join(config(id), name, vec![0; 2048], seed + id, now);
            let joiner = joiner.expect("room");
            let identity = joiner.identity();
            group.nodes.push(joiner);
            for change in [Change::AddLearner(identity), Change::Promote(identity.node)] {
                group.settle();
                group.nodes[0]
                    .force_change(&[change])
                    .expect("one at a time");
            }
        }
        group.settle();
        group
    }

    fn below(&mut self, limit: u64) -> usize {
        usize::try_from(self.rng.next_u64() % limit).expect("a small number")
    }

    /// Delivers all frames and advances time until the group is idle.
    fn settle(&mut self) {
        for _ in 0..20 {
            self.now = self.now.saturating_add(Duration::from_millis(40));
            for at in 0..self.nodes.len() {
                self.nodes[at]
                    .handle_timeout(self.now)
                    .expect("a live node");
            }
            for _ in 0..30 {
                (0..self.nodes.len()).for_each(|at| self.serve(at));
                while !self.frames.is_empty() {
                    self.deliver(0);
                }
            }
        }
    }

    /// What a driver does after an input.
    fn serve(&mut self, at: usize) {
        self.persist(at);
        while self.send_next(at) {}
        let node = &mut self.nodes[at];
        while let Some(committed) = node.poll_committed() {
            assert!(matches!(
                committed,
                Committed::Command(_) | Committed::Snapshot(_)
            ));
        }
        while node.poll_read().is_some() {}
        while node.poll_event().is_some() {}
    }

    fn persist(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        while let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            node.handle_persisted(self.now, ticket)
                .expect("its own ticket");
        }
    }

    /// Polls the next frame on both paths and compares the results.
    fn send_next(&mut self, at: usize) -> bool {
        let some = [NodeId::new(1 + self.rng.next_u64() % 3)];
        let ready = match self.below(8) {
            0 => Ready::Only(&some),
            1 => Ready::Except(&some),
            _ => Ready::All,
        };
        let node = &mut self.nodes[at];
        let (mut general, was_silent) = (node.clone(), node.node.sending.is_idle.0);
        let (mut buffer, mut other) = ([0; FRAME_BYTES], [0; FRAME_BYTES]);
        let mut probe = node.clone();
        let (twin, memory) = probe.parts();
        let fast = twin
            .try_fast_send(memory, self.now, ready, &mut other)
            .is_some();
        self.fast[1] += u32::from(fast && !was_silent);
        let draft = node.poll_draft(self.now, ready, &mut buffer).expect("room");
        let frame = draft.map(|draft| draft.fill(0, &[]).expect("an empty snapshot"));
        let expected = {
            let (node, memory) = general.parts();
            node.write_next(memory, self.now, ready, &mut other)
        };
        let expected = expected.map(|written| written.map(|it| Draft(it.in_buffer(&mut other))));
        let expected = expected
            .expect("room")
            .map(|draft| draft.fill(0, &[]).expect("an empty snapshot"));
        assert_eq!(frame, expected, "silent: {was_silent}");
        let frame = frame.map(|frame| (frame.to, frame.bytes.to_vec()));
        // A node that knows it has nothing to send does not record the time.
        assert!(was_silent || *node == general, "{node:#?}\n{general:#?}");
        let from = node.identity().node;
        let Some((to, bytes)) = frame else {
            return false;
        };
        self.frames.push((from, to, bytes));
        true
    }

    /// Delivers a frame on both paths and compares the results.
    fn deliver(&mut self, position: usize) {
        let (from, to, frame) = self.frames.remove(position);
        let Some(node) = self
            .nodes
            .iter_mut()
            .find(|node| node.identity().node == to)
        else {
            return;
        };
        let mut general = node.clone();
        let mut probe = node.clone();
        let (twin, memory) = probe.parts();
        let fast = twin.try_fast_receive(memory, self.now, from, &frame);
        self.fast[0] += u32::from(fast.is_some());
        let piece = node.handle_frame(self.now, from, &frame);
        let mut expected = None;
        let done = general.handle_any_frame(self.now, from, &frame, &mut expected);
        assert_eq!(piece, done.map(|()| expected));
        assert!(*node == general, "{node:#?}\n{general:#?}");
        let view: &Node = &node.node;
        let counted = view.quorum_max(&|slot| slot.progress.matched.value());
        assert_eq!(view.matched_by_quorum().value(), counted);
        if let Ok(Some(piece)) = piece {
            let receipt = piece.into_receipt();
            node.handle_stored(self.now, receipt).expect("a live node");
        }
    }

    /// Performs one random action on a random node.
    fn step(&mut self) {
        let at = self.below(self.nodes.len() as u64);
        let now = self.now;
        match self.below(40) {
            0..12 => {
                let payload = vec![7; self.below(60)];
                for node in &mut self.nodes {
                    // Followers refuse it, and so does a leader whose log is full.
                    let _ = node.propose(&payload);
                }
            }
            12..16 => {
                self.send_next(at);
            }
            16..20 => self.persist(at),
            20..28 => self.serve(at),
            28..34 if !self.frames.is_empty() => {
                let position = self.below(self.frames.len() as u64);
                self.deliver(position);
            }
            34 if !self.frames.is_empty() => drop(self.frames.remove(0)),
            35 => self.now = now.saturating_add(Duration::from_millis(self.below(90) as u64)),
            36 => self.nodes[at].handle_timeout(now).expect("a live node"),
            37 => {
                let index = self.nodes[at].delivered();
                let _ = self.nodes[at].compact(index, 0, 0);
            }
            38 => {
                let _ = self.nodes[at].read(now);
            }
            39 => match self.below(4) {
                0 => drop(self.nodes[at].transfer(now, NodeId::new(1 + now.as_micros() % 3))),
                1 => drop(self.nodes[at].campaign(now)),
                2 => drop(self.nodes[at].handle_unreachable(now, NodeId::new(2))),
                _ => self.settle(),
            },
            _ => {}
        }
    }
}

#[test]
fn fast_path_matches_the_general_path() {
    let mut fast = [0; 2];
    for seed in 0..60 {
        let mut group = Group::new(seed);
        for _ in 0..600 {
            group.step();
        }
        group.settle();
        assert!(group.nodes.iter().all(|node| node.term() > Term::ZERO));
        let counted = fast.iter_mut().zip(group.fast);
        counted.for_each(|(all, one)| *all += one);
    }
    assert!(fast.iter().all(|count| *count > 1000), "{fast:?}");
}

/// The general path does the same, so only this test notices a fast path that is never taken.
#[test]
fn every_frame_of_a_steady_group_takes_the_fast_path() {
    let mut group = Group::new(1);
    // An entry is sent, acknowledged and announced as committed. A heartbeat is acknowledged.
    for (command, expected) in [(Some(b"x"), 6), (None, 4)] {
        let leader = &mut group.nodes[0];
        match command {
            Some(command) => drop(leader.propose(command).expect("room")),
            None => {
                group.now = leader
                    .node
                    .timers
                    .deadline(Timer::Heartbeat)
                    .expect("it leads");
                leader.handle_timeout(group.now).expect("a live node");
            }
        }
        let (now, mut frames) = (group.now, 0);
        for at in [0, 1, 2, 0, 1, 2] {
            group.persist(at);
            let (from, mut buffer) = (group.nodes[at].identity().node, [0; FRAME_BYTES]);
            loop {
                let (node, memory) = group.nodes[at].parts();
                let Some(written) = node.try_fast_send(memory, now, Ready::All, &mut buffer) else {
                    break;
                };
                let frame = Draft(written.in_buffer(&mut buffer)).fill(0, &[]);
                let frame = frame.expect("no snapshot");
                let mut nodes = group.nodes.iter_mut();
                let receiver = nodes.find(|node| node.identity().node == frame.to);
                let (node, memory) = receiver.expect("a member").parts();
                assert_eq!(
                    node.try_fast_receive(memory, now, from, frame.bytes),
                    Some(())
                );
                frames += 1;
            }
        }
        assert_eq!(frames, expected, "{command:?}");
    }
}

/// CI also runs this with the flags of `compiled.rs`.
#[test]
fn group_works_with_and_without_optional_parts() {
    let mut group = Group::new(1);
    let (now, successor) = (group.now, NodeId::new(2));
    group.nodes[0].transfer(now, successor).expect("a voter");
    let failed = Event::TransferFailed { to: successor };
    let is_told = compiled::EVENTS && !compiled::TRANSFER;
    assert_eq!(group.nodes[0].poll_event(), is_told.then_some(failed));
    group.settle();
    let leader = usize::from(compiled::TRANSFER);
    assert!(group.nodes[leader].is_leader());

    // The third node misses an entry that is compacted.
    let away = group.nodes.pop().expect("three nodes");
    let id = group.nodes[leader].propose(b"missed").expect("room");
    group.settle();
    group.nodes[leader]
        .compact(id.index, 0, 0)
        .expect("applied");
    group.nodes.push(away);
    group.settle();
    assert_eq!(group.nodes[2].snapshot().last, id);

    let third = &mut group.nodes[2];
    third.campaign(Instant::MAX).expect("a live node");
    assert_eq!(third.poll_event().is_some(), compiled::EVENTS);
}
