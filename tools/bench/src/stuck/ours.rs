//! The `paxos-core` log with its leader election. Node numbers are member indexes.

use std::collections::VecDeque;

use clocks::{Canonical, Duration, Instant};
use paxos_core::multi::{Multi, Recovered, Role, Slot};
use paxos_core::{Config, Epoch, elect};
use quorum::systems::ReadWrite;
use quorum::{Majority, Member, MemberSet};

use super::world::{Sent, Subject};

/// The tick length, and a timeout short enough that each election round ends within one tick.
const ROUND: Duration = Duration::from_millis(100);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(80);

type Machine = Multi<u8, Majority, Majority, 9, 256>;

struct Node {
    machine: Machine,
    now: Instant,
    /// Everything that it was ever offered to write ends before this slot.
    end: Slot,
    base: Slot,
}

pub(super) struct Ours {
    members: Vec<Member>,
    nodes: Vec<Node>,
}

impl Subject for Ours {
    type Message = Vec<u8>;

    fn new(ids: &[u64], seed: u64) -> Self {
        let member = |id: &u64| Member::new(*id as usize).expect("small numbers");
        let members: Vec<_> = ids.iter().map(member).collect();
        let majority = Majority::new(members.iter().copied().collect());
        let node = |me: &Member| {
            let config = Config {
                me: *me,
                epoch: Epoch::FIRST,
                rule: ReadWrite::new(majority, majority).expect("majorities meet"),
                learners: MemberSet::EMPTY,
                patience: ELECTION_TIMEOUT,
            };
            let (blank, seed) = (Recovered::blank(), seed << 8 | me.index() as u64);
            let machine = Multi::restore(config, blank, Slot::ZERO, 0, seed, Instant::ZERO);
            Node {
                machine: machine.expect("a sound configuration"),
                now: Instant::ZERO,
                end: Slot::ZERO,
                base: Slot::ZERO,
            }
        };
        let nodes = members.iter().map(node).collect();
        Self { members, nodes }
    }

    fn tick(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.now = node.now.saturating_add(ROUND);
        node.machine.handle_timeout(node.now);
    }

    fn hear(&mut self, sent: Sent<Self::Message>) {
        let (from, node) = (self.members[sent.from], &mut self.nodes[sent.to]);
        let heard = node.machine.handle_frame(node.now, from, &sent.message);
        heard.expect("a frame of this group");
    }

    fn say(&mut self, at: usize, out: &mut VecDeque<Sent<Self::Message>>) {
        let node = &mut self.nodes[at];
        while let Some(write) = node.machine.poll_persist() {
            let last = write.slots().last().map(|(slot, _, _)| slot.plus(1));
            node.end = node.end.max(last.unwrap_or_default());
            let ticket = write.into_ticket();
            let persisted = node.machine.handle_persisted(node.now, &ticket);
            persisted.expect("its own ticket");
        }
        let mut buffer = [0; 1024];
        while let Some(frame) = node.machine.poll_frame(&mut buffer).expect("room") {
            let to = self.members.iter().position(|member| *member == frame.to);
            out.push_back(Sent {
                from: at,
                to: to.expect("a member"),
                is_heartbeat_answer: matches!(
                    elect::Message::from_bytes(frame.bytes),
                    Ok(elect::Message::Answer { .. })
                ),
                message: frame.bytes.to_vec(),
            });
        }
        while node.machine.poll_chosen().is_some() {}
    }

    fn leads(&self, at: usize) -> bool {
        self.nodes[at].machine.role() == Role::Leader
    }

    fn propose(&mut self, at: usize) {
        let proposed = self.nodes[at].machine.propose(0);
        proposed.expect("a leader with room");
    }

    fn decided(&self, at: usize) -> u64 {
        self.nodes[at].machine.chosen().number()
    }

    fn entries(&self, at: usize) -> u64 {
        self.nodes[at].end.number()
    }

    fn cut_back(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.base = node.machine.compact(node.machine.chosen());
    }

    fn kept_from(&self, at: usize) -> u64 {
        self.nodes[at].base.number()
    }
}
