//! The code of `examples/three_nodes` under steady writes, lost packets and crashes.

use std::collections::{BTreeMap, BTreeSet};

use clocks::Jitter;
use paxos_core::multi::{Role, Slot};
use quorum::{Member, MemberSet};

use crate::three_nodes::catch_up::{Reply, Request};
use crate::three_nodes::cluster::{Cluster, DiskWrite, KEYS};
use crate::three_nodes::node::{NODES, Packet, WINDOW};
use crate::three_nodes::state::State;

const FIRST_MEMBERS: MemberSet = MemberSet::first(3);

/// The example's cluster, with checks and counters after each step.
struct Observed {
    cluster: Cluster,
    /// The value of the key `KEYS`, which gives the state its size.
    padding: String,
    /// The number of writes and the members of the states that end before each slot.
    states: BTreeMap<Slot, (u64, MemberSet)>,
    /// The receiver and the end of each snapshot of which a chunk was sent.
    transfers: BTreeSet<(Member, Slot)>,
    fetched_entries: usize,
}

impl Observed {
    fn new(state_bytes: usize, loss_percent: u64, seed: u64) -> Self {
        println!("Observed::new({state_bytes}, {loss_percent}, {seed})");
        let numbers = (0..state_bytes / 100).map(|number| format!("{number:100}"));
        let padding: String = numbers.collect();
        let mut first = State::new(FIRST_MEMBERS);
        first.map.insert(KEYS, padding.clone());
        let mut cluster = Cluster::new(&first, seed).unwrap();
        cluster.loss_percent = loss_percent;
        cluster.start(FIRST_MEMBERS).unwrap();
        cluster.write(1).unwrap();
        Self {
            cluster,
            padding,
            states: BTreeMap::new(),
            transfers: BTreeSet::new(),
            fetched_entries: 0,
        }
    }

    fn step(&mut self) {
        self.cluster.step().unwrap();
        for (_, to, packet) in &self.cluster.network {
            match packet {
                Packet::Reply(_, Reply::Chunk { end, .. }) => {
                    _ = self.transfers.insert((*to, *end))
                }
                Packet::Reply(_, Reply::Entries { entries, .. }) => {
                    self.fetched_entries += entries.len()
                }
                Packet::Frame(_) | Packet::Status { .. } | Packet::Request(_) => {}
            }
        }
        for state in self.cluster.nodes.values().map(|node| &node.state) {
            let summary = (state.next_sequence, state.members());
            let agreed = self.states.entry(state.applied()).or_insert(summary);
            assert_eq!(summary, *agreed, "the nodes have applied different logs");
        }
    }

    fn run(&mut self, milliseconds: u64) {
        (0..milliseconds).for_each(|_| self.step());
    }

    fn run_until(&mut self, is_done: impl Fn(&Cluster) -> bool) -> u64 {
        let milliseconds = (1..30_000).find(|_| {
            self.step();
            is_done(&self.cluster)
        });
        milliseconds.expect("done within 30 simulated seconds")
    }

    /// Runs until the members have applied new writes, and their own logs keep up with the client.
    /// Checks their maps, and returns the simulated milliseconds.
    fn catch_up(&mut self) -> u64 {
        let before = self.cluster.acknowledged;
        let milliseconds = self.run_until(|cluster| {
            cluster.wanted_members.iter().all(|member| {
                let node = &cluster.nodes[&member];
                let state = &node.state;
                let last = Slot::new(state.applied().number().saturating_sub(1));
                node.log
                    .as_ref()
                    .is_some_and(|log| log.vote(last).is_some())
                    && state.members() == cluster.wanted_members
                    && state.next_sequence > before + KEYS
                    && state.next_sequence + 5 >= cluster.acknowledged
            })
        });
        for member in self.cluster.wanted_members {
            let state = &self.cluster.nodes[&member].state;
            assert!(state.map[&KEYS] == self.padding);
            for sequence in state.next_sequence - KEYS..state.next_sequence {
                assert_eq!(state.map[&(sequence % KEYS)], format!("value {sequence}"));
            }
        }
        milliseconds
    }

    fn follower(&self) -> Member {
        let role = |member: &Member| self.cluster.nodes[member].log.as_ref().unwrap().role();
        let mut members = FIRST_MEMBERS.iter();
        members
            .find(|member| role(member) == Role::Follower)
            .unwrap()
    }

    fn keep_follower_away(&mut self, milliseconds: u64) {
        let away = MemberSet::single(self.follower());
        self.cluster.crash(away);
        self.run(milliseconds);
        self.cluster.start(away).unwrap();
    }

    fn start_crashed_nodes(&mut self) {
        let running = self.cluster.nodes.keys().copied().collect();
        let crashed = MemberSet::first(NODES).difference(running);
        self.cluster.start(crashed).unwrap();
    }
}

#[test]
fn the_example_runs_to_its_end() {
    crate::three_nodes::main().unwrap();
}

#[test]
fn a_lost_frame_costs_no_snapshot() {
    for seed in 0..u64::from(cases!(4_u32)) {
        let mut group = Observed::new(0, 1, seed);
        let mut steps_with_a_hole = 0;
        for _ in 0..5_000 {
            group.step();
            let mut logs = group.cluster.nodes.values().flat_map(|node| &node.log);
            let has_hole =
                logs.any(|log| log.chosen() < log.window().end && log.vote(log.chosen()).is_none());
            steps_with_a_hole += u32::from(has_hole);
        }
        group.catch_up();
        assert!(steps_with_a_hole > 500 && group.cluster.acknowledged > 4_000);
        assert_eq!(group.transfers.len(), 0);
        assert_eq!(group.fetched_entries, 0, "the leader's window suffices");
        let mut disks = group.cluster.disks.iter();
        assert!(disks.all(|disk| disk.records.len() < WINDOW));
    }
}

#[test]
fn a_member_that_misses_a_stop_needs_no_snapshot() {
    let mut group = Observed::new(0, 0, 1);
    group.start_crashed_nodes();
    group.cluster.wanted_members = MemberSet::first(NODES);
    group.keep_follower_away(500);
    let mut nodes = group.cluster.nodes.values();
    assert!(nodes.any(|node| node.state.members() == FIRST_MEMBERS));
    group.catch_up();
    assert!(group.transfers.is_empty() && group.fetched_entries > 0);
}

#[test]
fn a_member_that_misses_two_windows_fetches_entries_instead_of_a_large_state() {
    let mut group = Observed::new(100_000, 1, 1);
    group.keep_follower_away(3_000);
    group.catch_up();
    assert!(group.transfers.is_empty() && group.fetched_entries > 2 * WINDOW);
}

#[slow]
#[test]
fn one_transfer_suffices_although_the_window_turns_over_meanwhile() {
    for seed in 0..3 {
        let mut group = Observed::new(2_000_000, 1, seed);
        group.keep_follower_away(1_000);
        // After a restart no node has the entries before its snapshot.
        group.cluster.start(FIRST_MEMBERS).unwrap();
        let before = group.cluster.acknowledged;
        let milliseconds = group.catch_up();
        let writes = group.cluster.acknowledged - before;
        assert!(
            writes > 2 * WINDOW as u64 && writes > milliseconds * 3 / 4,
            "{writes} writes in {milliseconds} ms"
        );
        assert_eq!(group.transfers.len(), 1);
    }
}

#[test]
fn a_transfer_begins_again_if_its_source_restarts() {
    let mut group = Observed::new(20_000, 0, 1);
    group.keep_follower_away(2_500);
    group.run_until(|cluster| {
        let mut packets = cluster.network.iter();
        packets.any(|(.., packet)| matches!(packet, Packet::Request(Request::Chunk { .. })))
    });
    let (receiver, _) = *group.transfers.first().unwrap();
    let others = FIRST_MEMBERS.difference(MemberSet::single(receiver));
    group.cluster.start(others).unwrap();
    group.step();
    let mut packets = group.cluster.network.iter();
    assert!(packets.any(|(.., packet)| matches!(
        packet,
        Packet::Reply(Request::Chunk { .. }, Reply::Chunk { offset: 0, .. })
    )));
    group.catch_up();
}

/// The client never repeats an acknowledged write, and a state applies no write after a missing one.
/// So `catch_up` fails if one is lost.
#[slow]
#[test]
fn acknowledged_writes_survive_crashes_and_changes_of_members() {
    const WRITES: [DiskWrite; 3] = [
        DiskWrite::Snapshot,
        DiskWrite::Record,
        DiskWrite::FullRecord,
    ];
    let mut failed_writes = [0; 3];
    let mut transfers = 0;
    let mut epochs = 0;
    for seed in 0..20 {
        let mut group = Observed::new(20_000, seed % 5, seed);
        let mut random = Jitter::new(!seed);
        let mut duplicates = Vec::new();
        for _ in 0..20 {
            let victim = random.below(NODES as u64) as usize;
            let write = random.below(3) as usize;
            group.cluster.disks[victim].failing = Some(WRITES[write]);
            let nodes = MemberSet::from_bits(1 + random.below((1 << NODES) - 1));
            match random.below(3) {
                0 => group.cluster.crash(nodes),
                1 => group.cluster.wanted_members = nodes,
                _ => {}
            }
            for _ in 0..random.below(1_500) {
                group.step();
                let network = &mut group.cluster.network;
                match random.below(40) {
                    0 => network.append(&mut duplicates),
                    1..5 => duplicates.extend_from_slice(network),
                    _ => {}
                }
            }
            failed_writes[write] += u32::from(group.cluster.disks[victim].failing.take().is_none());
            group.start_crashed_nodes();
        }
        group.catch_up();
        transfers += group.transfers.len();
        epochs += group.cluster.nodes[&Member::FIRST]
            .state
            .epoch()
            .unwrap()
            .number();
    }
    println!("{failed_writes:?} failed writes, {transfers} transfers, {epochs} epochs");
    assert!(failed_writes.iter().all(|count| *count >= 20));
    assert!(transfers >= 20 && epochs >= 60);
}
