//! Golden bytes for the driver messages that bootstrap, join and forward commands.
//!
//! The tests play the peer with bytes that are spelled out here, so a change to both the encoder
//! and the decoder fails them too. Stamps, incarnations and the number of a start are drawn by
//! their sender, so only their positions are fixed.

use raft_core::{Identity, Incarnation};
use raft_driver::{Disk, Instant, NodeId, Origin, Outcome, Output, Why};

use crate::cluster::{Command, Driver, start};
use crate::stored::{LOGGED, empty_flash, stored_cluster};
use crate::world::{List, seeded};

const BLANK: &[u8] = &[0];
const MEMBER: &[u8] = &[1];
const NEWCOMER: &[u8] = &[2];
const COMMAND: &[u8] = &[7];
const TAKEN: &[u8] = &[4];
const BLANK_TOO: &[u8] = &[5];

const STAMP: &[u8] = &[0xa1, 0xa2, 0xa3, 0xa4];
const GROUP: &[u8] = &[0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18];
/// The low half of the FNV-1a hash of "test".
const NAME: &[u8] = &[0x25, 0x2b, 0x7c, 0x19];
const NODE_1: &[u8] = &[1, 0, 0, 0, 0, 0, 0, 0];
const SEEDS: Origin<'_> = seeded(&[NodeId::new(1), NodeId::new(2)]);

/// The driver messages and the outcomes that a node has produced.
#[derive(Default)]
struct Said {
    messages: Vec<Vec<u8>>,
    outcomes: Vec<Outcome<usize>>,
}

impl Said {
    fn note(&mut self, output: Output<'_, List, Command>) {
        match output {
            Output::Send { bytes, .. } if bytes[0] < 16 => self.messages.push(bytes.to_vec()),
            Output::Answer { outcome, .. } => self.outcomes.push(outcome),
            _ => {}
        }
    }

    #[track_caller]
    fn only(mut self) -> Vec<u8> {
        assert_eq!(self.messages.len(), 1, "{:?}", self.messages);
        self.messages.remove(0)
    }
}

fn serve(node: &mut Driver<impl Disk<List>>, now: Instant) -> Said {
    let mut said = Said::default();
    node.serve(now, &mut |output| said.note(output)).unwrap();
    said
}

fn tell(node: &mut Driver<impl Disk<List>>, now: Instant, from: NodeId, parts: &[&[u8]]) -> Said {
    let mut said = Said::default();
    let out = &mut |output: Output<'_, List, Command>| said.note(output);
    node.handle(now, from, &parts.concat(), out).unwrap();
    said
}

#[test]
fn empty_seeds_bootstrap_with_the_released_messages() {
    let (now, peer) = (Instant::ZERO, NodeId::new(2));
    let mut node = start(1, SEEDS, empty_flash(), now);
    let answer = tell(&mut node, now, peer, &[BLANK, STAMP, NAME]).only();
    assert_eq!(answer, [BLANK_TOO, STAMP, NAME].concat());

    serve(&mut node, now);
    // With two seeds, the node first listens for a running group.
    let now = Instant::from_micros(2_000_000);
    let question = serve(&mut node, now).only();
    assert_eq!(question, [BLANK, &question[1..5], NAME].concat());
    assert!(node.raft().is_none());
    tell(&mut node, now, peer, &[BLANK_TOO, &question[1..]]);
    serve(&mut node, now);
    assert!(node.raft().is_some());
}

#[test]
fn newcomer_asks_to_join_with_the_released_messages() {
    let (now, peer) = (Instant::ZERO, NodeId::new(1));
    let mut node = start(2, SEEDS, empty_flash(), now);
    let member = [MEMBER, GROUP, STAMP, NODE_1, NAME];
    tell(&mut node, now, peer, &member);
    serve(&mut node, now);
    let raft = node.raft().unwrap();
    assert_eq!(raft.group().value(), 0x1817_1615_1413_1211);
    let incarnation = raft.identity().incarnation.value().to_le_bytes();
    let request = tell(&mut node, now, peer, &member).only();
    assert_eq!(
        request,
        [NEWCOMER, GROUP, &incarnation, STAMP, NAME].concat()
    );
}

#[test]
fn leader_adds_a_newcomer_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, peer, leader) = (cluster.now, NodeId::new(9), cluster.leader().unwrap());
    let (id, node) = &mut cluster.nodes[leader];
    let id = &id.value().to_le_bytes();
    let group = &node.raft().unwrap().group().value().to_le_bytes();
    let incarnation = &[0x21, 0x22, 0x23, 0x24];

    // The newcomer sends no name, as one of release 9, and a node without seeds has none.
    let answer = tell(node, now, peer, &[BLANK, STAMP]).only();
    assert_eq!(answer, [MEMBER, group, &answer[9..13], id].concat());
    let answer = tell(node, now, peer, &[NEWCOMER, group, incarnation, &[0; 4]]).only();
    let stamp = &answer[9..13];
    assert_eq!(answer, [MEMBER, group, stamp, id].concat());
    tell(node, now, peer, &[NEWCOMER, group, incarnation, stamp]);
    let added = Identity::new(peer, Incarnation::new(0x2423_2221));
    let mut members = node.raft().unwrap().members();
    assert!(members.any(|seat| seat.identity == added));
}

#[test]
fn leader_takes_a_forwarded_command_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let follower = cluster.nodes[(leader + 1) % 3].0;
    let node = &mut cluster.nodes[leader].1;
    let raft = node.raft().unwrap();
    let group = &raft.group().value().to_le_bytes();
    let term = &raft.term().value().to_le_bytes();
    let index = &(raft.last().index.value() + 1).to_le_bytes();
    let (start, count) = (&[0x31, 0x32, 0x33, 0x34], &[0x41, 0x42, 0x43, 0x44]);
    let command = &(LOGGED + 1).to_le_bytes();
    let request: [&[u8]; 6] = [COMMAND, group, term, start, count, command];
    let answer = tell(node, now, follower, &request).only();
    assert_eq!(answer, [TAKEN, start, count, index, term].concat());
    cluster.settle(LOGGED + 1);
}

#[test]
fn follower_forwards_commands_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let leader_id = cluster.nodes[leader].0;
    let node = &mut cluster.nodes[(leader + 1) % 3].1;
    let raft = node.raft().unwrap();
    let group = &raft.group().value().to_le_bytes();
    let (term, next) = (
        &raft.term().value().to_le_bytes(),
        raft.last().index.value() + 1,
    );
    let command = (LOGGED + 1).to_le_bytes();
    let answers = [
        (0, Some(Outcome::Not(Why::Busy))),
        (u64::MAX, Some(Outcome::Unknown)),
        (next, None),
    ];
    for (count, (index, outcome)) in (0..).zip(answers) {
        let mut said = Said::default();
        node.execute(now, command, &mut |output| said.note(output));
        let request = said.only();
        let (start, count) = (&request[13..17], &[count, 0, 0, 0]);
        let expected: [&[u8]; 6] = [COMMAND, group, term, start, count, &command];
        assert_eq!(request, expected.concat());
        let taken = [TAKEN, start, count, &index.to_le_bytes(), term];
        assert_eq!(tell(node, now, leader_id, &taken).outcomes.pop(), outcome);
    }
    // The last client waits for the entry at that index.
    let raft = cluster.nodes[leader].1.raft_mut().unwrap();
    raft.propose(&command).unwrap();
    cluster.settle(LOGGED + 1);
    assert_eq!(cluster.outcomes, [Outcome::Done(LOGGED as usize + 1)]);
}

/// The frames themselves have their golden bytes in `raft-core`.
#[test]
fn raft_frames_have_no_envelope() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let (from, node) = &mut cluster.nodes[leader];
    let (from, mut frames) = (*from, Vec::new());
    let entry = node.raft_mut().unwrap().propose(&[0; 4]).unwrap();
    let out = &mut |output: Output<'_, List, Command>| {
        if let Output::Send { to, bytes } = output {
            frames.push((to, bytes.to_vec()));
        }
    };
    node.serve(now, out).unwrap();
    for (id, node) in &mut cluster.nodes {
        let raft = node.raft_mut().unwrap();
        for (_, frame) in frames.iter().filter(|(to, _)| to == id) {
            raft.handle_frame(now, from, frame).unwrap();
        }
        assert_eq!(raft.last(), entry);
    }
}
