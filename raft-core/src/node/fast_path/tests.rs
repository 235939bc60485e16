//! Differential tests: the fast path must behave exactly like the general path.

extern crate std;

use std::assert_matches;
use std::vec;
use std::vec::Vec;

use clocks::{Duration, Instant, Jitter};
use quorum::NodeId;

use crate::configuration::Change;
use crate::node::outbox::Ready;
use crate::node::poll::Committed;
use crate::node::{Node, Timer};
use crate::raft::Raft;
use crate::{Config, Entries, EntryKind, Event, Term, adapter, compiled};

type TestNode = Raft<Vec<u8>, 3>;

const FRAME_BYTES: usize = 160;

/// Three nodes, and the frames in flight as (sender, receiver, bytes).
struct Group {
    nodes: Vec<TestNode>,
    frames: Vec<(NodeId, NodeId, Vec<u8>)>,
    now: Instant,
    rng: Jitter,
    /// The number of frames received and sent on the fast path.
    fast_frames: [u32; 2],
    /// The number of runs that were proposed, and of entries that were delivered in runs.
    runs: [u32; 2],
}

/// If catch-up from storage ("lending") is compiled out, this enables it, which must have no
/// effect. This driver serves no stored entries, so a member would otherwise stay behind.
fn config(id: u64) -> Config {
    let builder = Config::builder(NodeId::new(id)).frame_bytes_max(FRAME_BYTES);
    let builder = if compiled::CATCH_UP {
        builder
    } else {
        builder.lending()
    };
    builder.build().expect("sound settings")
}

impl Group {
    fn new(seed: u64) -> Self {
        let now = Instant::from_micros(1);
        let first_node = TestNode::found(config(1), vec![0; 2048], seed, now).expect("room");
        let mut group = Group {
            nodes: vec![first_node],
            frames: Vec::new(),
            now,
            rng: Jitter::new(seed),
            fast_frames: [0; 2],
            runs: [0; 2],
        };
        group.settle();
        for id in 2..=3 {
            let group_id = group.nodes[0].group();
            let joiner = TestNode::join(config(id), group_id, vec![0; 2048], seed + id, now);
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

    fn random_below(&mut self, limit: u64) -> usize {
        usize::try_from(self.rng.next_u64() % limit).expect("a small number")
    }

    /// Delivers all frames and advances time until the group is idle.
    fn settle(&mut self) {
        for _ in 0..20 {
            self.now = self.now.saturating_add(Duration::from_millis(40));
            for node_index in 0..self.nodes.len() {
                self.nodes[node_index]
                    .handle_timeout(self.now)
                    .expect("a live node");
            }
            for _ in 0..30 {
                (0..self.nodes.len()).for_each(|node_index| self.drive(node_index));
                while !self.frames.is_empty() {
                    self.deliver(0);
                }
            }
        }
    }

    /// Persists, sends and drains all output of one node, as a driver does after an input.
    fn drive(&mut self, node_index: usize) {
        self.persist(node_index);
        while self.send_next(node_index) {}
        let node = &mut self.nodes[node_index];
        while let Some(committed) = node.poll_committed() {
            assert_matches!(committed, Committed::Command(_) | Committed::Snapshot(_));
        }
        while node.poll_read().is_some() {}
        while node.poll_event().is_some() {}
    }

    fn persist(&mut self, node_index: usize) {
        let node = &mut self.nodes[node_index];
        while let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            node.handle_persisted(self.now, ticket)
                .expect("its own ticket");
        }
    }

    /// Polls the next frame on both paths and compares the results.
    fn send_next(&mut self, node_index: usize) -> bool {
        let one_node = [NodeId::new(1 + self.rng.next_u64() % 3)];
        let ready = match self.random_below(8) {
            0 => Ready::Only(&one_node),
            1 => Ready::Except(&one_node),
            _ => Ready::All,
        };
        let node = &mut self.nodes[node_index];
        let (mut general, was_idle) = (node.clone(), node.node.sending.is_idle.0);
        let (mut buffer, mut general_buffer) = ([0; FRAME_BYTES], [0; FRAME_BYTES]);
        let mut probe = node.clone();
        let (probe_node, memory) = probe.node_and_memory();
        let fast = probe_node
            .try_fast_send(memory, self.now, ready, &mut general_buffer)
            .is_some();
        self.fast_frames[1] += u32::from(fast && !was_idle);
        let draft = node.poll_draft(self.now, ready, &mut buffer).expect("room");
        let frame = draft.map(|draft| draft.fill(0, &[]).expect("an empty snapshot"));
        let expected = {
            let (node, memory) = general.node_and_memory();
            node.write_next(memory, self.now, ready, &mut general_buffer)
        };
        let expected = expected.map(|written| written.map(|it| it.in_buffer(&mut general_buffer)));
        let expected = expected
            .expect("room")
            .map(|draft| draft.fill(0, &[]).expect("an empty snapshot"));
        assert_eq!(frame, expected, "idle: {was_idle}");
        let frame = frame.map(|frame| (frame.to, frame.bytes.to_vec()));
        // A node that knows it has nothing to send does not record the time.
        assert!(was_idle || *node == general, "{node:#?}\n{general:#?}");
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
        let (probe_node, memory) = probe.node_and_memory();
        let fast = probe_node.try_fast_receive(memory, self.now, from, &frame);
        self.fast_frames[0] += u32::from(fast.is_some());
        let chunk = node.handle_frame(self.now, from, &frame);
        let mut expected = None;
        let result = general.handle_frame_slow_path(self.now, from, &frame, &mut expected);
        assert_eq!(chunk, result.map(|()| expected));
        assert!(*node == general, "{node:#?}\n{general:#?}");
        let view: &Node = &node.node;
        let by_general_path = view.quorum_max(&|slot| slot.progress.matched.value());
        assert_eq!(view.matched_by_quorum().value(), by_general_path);
        if let Ok(Some(chunk)) = chunk {
            let receipt = chunk.into_receipt();
            node.handle_stored(self.now, receipt).expect("a live node");
        }
    }

    /// On copies of a node: proposes and delivers a run, and compares that with single calls.
    fn compare_runs(&mut self, node_index: usize, payload: &[u8], count: usize) {
        let node = &self.nodes[node_index];
        let (mut fast, mut general) = (node.clone(), node.clone());
        let entry = [
            &adapter::command_header(node.term(), payload.len()),
            payload,
        ]
        .concat();
        if let Some(first) = fast.propose_run(&entry.repeat(count)) {
            let ids = (0..count).map(|_| general.propose(payload).expect("it was accepted"));
            assert_eq!(ids.collect::<Vec<_>>()[0], first);
            self.runs[0] += 1;
        }
        for entry in Entries::from_bytes(node.committed_run()).iter(node.delivered().next()) {
            if entry.kind == EntryKind::Command {
                assert_eq!(general.poll_committed(), Some(Committed::Command(entry)));
                fast.skip_committed(entry.id.index);
                self.runs[1] += 1;
            }
        }
        assert!(fast == general, "{fast:#?}\n{general:#?}");
    }

    /// Performs one random action on a random node.
    fn step(&mut self) {
        let node_index = self.random_below(self.nodes.len() as u64);
        let now = self.now;
        match self.random_below(40) {
            0..12 => {
                let payload = vec![7; self.random_below(60)];
                self.compare_runs(node_index, &payload, 1 + payload.len() % 7);
                for node in &mut self.nodes {
                    // Followers refuse it, and so does a leader whose log is full.
                    let _ = node.propose(&payload);
                }
            }
            12..16 => {
                self.send_next(node_index);
            }
            16..20 => self.persist(node_index),
            20..28 => self.drive(node_index),
            28..34 if !self.frames.is_empty() => {
                let position = self.random_below(self.frames.len() as u64);
                self.deliver(position);
            }
            34 if !self.frames.is_empty() => drop(self.frames.remove(0)),
            35 => {
                self.now = now.saturating_add(Duration::from_millis(self.random_below(90) as u64));
            }
            36 => self.nodes[node_index]
                .handle_timeout(now)
                .expect("a live node"),
            37 => {
                let index = self.nodes[node_index].delivered();
                let _ = self.nodes[node_index].compact(index, 0, 0);
            }
            38 => {
                let _ = self.nodes[node_index].read(now);
            }
            39 => match self.random_below(4) {
                0 => {
                    let target = NodeId::new(1 + now.as_micros() % 3);
                    let _ = self.nodes[node_index].transfer(now, target);
                }
                1 => drop(self.nodes[node_index].campaign(now)),
                2 => drop(self.nodes[node_index].handle_unreachable(now, NodeId::new(2))),
                _ => self.settle(),
            },
            _ => {}
        }
    }
}

#[test]
fn fast_path_matches_the_general_path() {
    let mut fast = [0; 4];
    for seed in 0..60 {
        let mut group = Group::new(seed);
        for _ in 0..600 {
            group.step();
        }
        group.settle();
        assert!(group.nodes.iter().all(|node| node.term() > Term::ZERO));
        let counted = fast
            .iter_mut()
            .zip([group.fast_frames, group.runs].concat());
        counted.for_each(|(all, one)| *all += one);
    }
    let mut counts = fast.iter().zip([1000, 1000, 100, 100]);
    assert!(counts.all(|(count, least)| *count > least), "{fast:?}");
}

/// Both paths give the same results, so no other test would notice if the fast path were never
/// taken.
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
        for node_index in [0, 1, 2, 0, 1, 2] {
            group.persist(node_index);
            let (from, mut buffer) = (group.nodes[node_index].identity().node, [0; FRAME_BYTES]);
            loop {
                let (node, memory) = group.nodes[node_index].node_and_memory();
                let Some(written) = node.try_fast_send(memory, now, Ready::All, &mut buffer) else {
                    break;
                };
                let frame = written.in_buffer(&mut buffer).fill(0, &[]);
                let frame = frame.expect("no snapshot");
                let mut nodes = group.nodes.iter_mut();
                let receiver = nodes.find(|node| node.identity().node == frame.to);
                let (node, memory) = receiver.expect("a member").node_and_memory();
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
    let expects_event = compiled::EVENTS && !compiled::TRANSFER;
    assert_eq!(group.nodes[0].poll_event(), expects_event.then_some(failed));
    group.settle();
    let leader = usize::from(compiled::TRANSFER);
    assert!(group.nodes[leader].is_leader());

    // The third node misses an entry that is compacted.
    let offline = group.nodes.pop().expect("three nodes");
    let id = group.nodes[leader].propose(b"missed").expect("room");
    group.settle();
    group.nodes[leader]
        .compact(id.index, 0, 0)
        .expect("applied");
    group.nodes.push(offline);
    group.settle();
    assert_eq!(group.nodes[2].snapshot().last, id);

    let third = &mut group.nodes[2];
    third.campaign(Instant::MAX).expect("a live node");
    assert_eq!(third.poll_event().is_some(), compiled::EVENTS);
}
