//! The code of `examples/three_nodes` under steady writes, lost packets and crashes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use clocks::Jitter;
use paxos_core::multi::{Role, Slot};
use quorum::{Member, MemberSet};

use crate::three_nodes::catch_up::{Reply, Request};
use crate::three_nodes::cluster::{Cluster, DiskWrite, KEYS, Map, NODES, machine_at, members};
use crate::three_nodes::interface::{Event, Output, Packet, Refusal, Storage};
use crate::three_nodes::node::WINDOW;
use crate::three_nodes::state::{Result, encode};

const FIRST_MEMBERS: MemberSet = MemberSet::first(3);

/// The example's cluster, with checks and counters after each step.
struct Observed {
    cluster: Cluster,
    /// The value of the key `KEYS`, which gives the state its size.
    padding: String,
    /// The number of writes and the members of the states that end before each slot.
    states: BTreeMap<u64, (u64, MemberSet)>,
    /// The receiver and the end of each snapshot of which a chunk was sent.
    transfers: BTreeSet<(Member, u64)>,
    fetched_entries: usize,
}

impl Observed {
    fn new(state_bytes: usize, loss_percent: u64, seed: u64) -> Self {
        println!("Observed::new({state_bytes}, {loss_percent}, {seed})");
        let numbers = (0..state_bytes / 100).map(|number| format!("{number:100}"));
        let padding: String = numbers.collect();
        let mut first = Map::default();
        first.values.insert(KEYS, padding.clone());
        let mut cluster = Cluster::new(FIRST_MEMBERS, first, seed).unwrap();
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
                Packet::Frame(..)
                | Packet::Status { .. }
                | Packet::Request(_)
                | Packet::TakeOver => {}
            }
        }
        for state in self.cluster.nodes.values().map(|node| &node.state) {
            let summary = (state.machine.next_sequence, members(state));
            let agreed = self.states.entry(state.applied).or_insert(summary);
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
                let last = Slot::new(state.applied.saturating_sub(1));
                node.log
                    .as_ref()
                    .is_some_and(|log| log.vote(last).is_some())
                    && members(state) == cluster.wanted_members
                    && state.machine.next_sequence > before + KEYS
                    && state.machine.next_sequence + 5 >= cluster.acknowledged
            })
        });
        for member in self.cluster.wanted_members {
            let state = &self.cluster.nodes[&member].state;
            assert!(state.machine.values[&KEYS] == self.padding);
            for sequence in state.machine.next_sequence - KEYS..state.machine.next_sequence {
                assert_eq!(
                    state.machine.values[&(sequence % KEYS)],
                    format!("value {sequence}")
                );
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

    fn leader(&mut self) -> Member {
        let mut nodes = self.cluster.nodes.iter_mut();
        let leader = nodes.find_map(|(member, node)| node.leading().is_ok().then_some(*member));
        leader.unwrap()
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

/// A packet carries the number of syncs that it has waited for, one after the other. The second
/// write arrives with the votes for the first, and must not delay the answer to that.
#[test]
fn a_write_waits_for_one_sync() {
    /// Counts the syncs in a row.
    struct Counting<'a>(&'a Cell<u32>);

    impl Storage for Counting<'_> {
        fn append_record(&mut self, _: &[u8]) -> Result {
            self.0.update(|syncs| syncs + 1);
            Ok(())
        }
        fn snapshot(&self) -> Result<Vec<u8>> {
            unreachable!()
        }
        fn replace_snapshot(&mut self, _: &[u8]) -> Result {
            unreachable!()
        }
        fn records(&self) -> Result<Vec<Vec<u8>>> {
            unreachable!()
        }
        fn replace_records(&mut self, _: &[u8]) -> Result {
            unreachable!()
        }
    }

    let mut group = Observed::new(0, 0, 1);
    let leader = group.leader();
    let cluster = &mut group.cluster;
    let (now, syncs) = (cluster.now, [const { Cell::new(0) }; NODES]);
    let in_flight = cluster.network.drain(..);
    let mut packets = Vec::from_iter(in_flight.map(|(from, to, packet)| (from, to, packet, 0)));
    let followers = FIRST_MEMBERS.difference(MemberSet::single(leader));
    let mut answers = Vec::new();

    // The first rounds finish the client's writes.
    for round in -3..3 {
        if round == 0 {
            syncs.iter().for_each(|syncs| syncs.set(0));
            assert!(packets.is_empty());
            answers.clear();
        }
        for me in [leader].into_iter().chain(followers) {
            let (node, syncs) = (cluster.nodes.get_mut(&me).unwrap(), &syncs[me.index()]);
            let mut disk = Counting(syncs);
            for (from, _, packet, waited) in packets.extract_if(.., |packet| packet.1 == me) {
                syncs.update(|own| own.max(waited));
                let from = cluster.identities[from.index()];
                node.handle(&mut disk, now, from, packet).unwrap();
            }
            if me == leader && round >= 0 {
                node.propose(now, &encode(&(0, 0, "")).unwrap()).unwrap();
            }
            let turn = node.turn(&mut disk, now, &mut |output| match output {
                Output::Send(to, packet) => packets.push((me, machine_at(to), packet, syncs.get())),
                Output::Applied(..) => answers.push(syncs.get()),
                Output::Unknown(_) | Output::Read(..) | Output::Event(_) => {}
            });
            turn.unwrap();
        }
    }
    assert_eq!(answers, [1, 2]);
}

#[test]
fn a_leader_hands_over_before_it_is_removed() {
    for seed in 0..3 {
        let mut group = Observed::new(0, 0, seed);
        group.run(100);
        let rest = FIRST_MEMBERS.difference(MemberSet::single(group.leader()));
        group.cluster.wanted_members = rest;
        let milliseconds = group.catch_up();
        // An election takes more than a round of 50 ms.
        assert!(milliseconds < 50, "{milliseconds} ms");
        assert_eq!(group.cluster.outcomes_unknown, 0);
    }
}

/// The cluster checks each answer and each read.
#[test]
fn a_deposed_leader_answers_no_write_and_no_read() {
    let mut group = Observed::new(0, 0, 1);
    group.run(100);
    assert!(group.cluster.reads_answered > 0);
    let old = group.leader();
    let acknowledged = group.cluster.acknowledged;
    for _ in 0..1_000 {
        let network = &mut group.cluster.network;
        network.retain(|(from, to, _)| ![*from, *to].contains(&old));
        if let Ok(id) = group.cluster.nodes.get_mut(&old).unwrap().read() {
            // No state passes the check of this read.
            group.cluster.waiting.insert((old, id), u64::MAX);
        }
        group.step();
    }
    assert!(group.cluster.acknowledged > acknowledged + KEYS);
    group.catch_up();
    assert!(group.cluster.outcomes_unknown > 0);
    assert!(
        group
            .cluster
            .waiting
            .keys()
            .all(|(member, _)| *member != old)
    );
}

#[test]
fn a_leader_without_a_majority_ends_its_calls_and_refuses_new_ones() {
    let mut group = Observed::new(0, 0, 1);
    group.run(600);
    let leader = group.leader();
    let others = FIRST_MEMBERS.difference(MemberSet::single(leader));
    group.cluster.crash(others);
    let read = group.cluster.nodes.get_mut(&leader).unwrap().read();
    // No state passes the check of this read.
    group
        .cluster
        .waiting
        .insert((leader, read.unwrap()), u64::MAX);
    group.run(100);
    assert!(
        group.cluster.waiting.len() > 50,
        "a short silence ends nothing"
    );

    group.run(600);
    assert_eq!(group.cluster.waiting.len(), 0);
    assert!(group.cluster.outcomes_unknown > 50);
    let node = group.cluster.nodes.get_mut(&leader).unwrap();
    assert_eq!(node.read().err(), Some(Refusal::CutOff));
    assert_eq!(
        node.propose(group.cluster.now, b"").err(),
        Some(Refusal::CutOff)
    );

    group.cluster.start(others).unwrap();
    group.catch_up();
}

#[test]
fn a_node_that_has_lost_its_disk_votes_only_after_it_is_replaced() {
    let mut group = Observed::new(0, 0, 1);
    let blank = group.cluster.disks[NODES - 1].clone();
    let (leader, wiped) = (group.leader(), group.follower());
    let third = FIRST_MEMBERS.difference([leader, wiped].into_iter().collect());
    group.cluster.crash(third);
    group.cluster.disks[wiped.index()] = blank;
    group.cluster.identities[wiped.index()].incarnation += 1;
    group.cluster.start(MemberSet::single(wiped)).unwrap();
    group.run(5);
    let applied = group.cluster.nodes[&leader].state.applied;
    group.run(500);
    assert_eq!(group.cluster.nodes[&leader].state.applied, applied);
    assert!(group.cluster.nodes[&wiped].log.is_none());

    group.cluster.start(third).unwrap();
    group.catch_up();
    group.cluster.crash(third);
    group.cluster.write(10).unwrap();
}

#[test]
fn a_change_is_refused_unless_a_majority_of_the_next_members_responds() {
    let mut group = Observed::new(0, 0, 1);
    let dead = group.follower();
    group.cluster.crash(MemberSet::single(dead));
    group.run(600);
    let leader = group.leader();
    let mut members = FIRST_MEMBERS.iter();
    let live = members.find(|it| ![leader, dead].contains(it)).unwrap();
    let cluster = &mut group.cluster;
    let node = cluster.nodes.get_mut(&leader).unwrap();
    let mut remove = |member: Member| node.remove(cluster.now, cluster.identities[member.index()]);
    assert_eq!(remove(live), Err(Refusal::NoMajority));
    assert_eq!(remove(leader), Err(Refusal::NoMajority));
    assert_eq!(remove(dead), Ok(false));
}

#[test]
fn a_node_of_another_group_reports_it_and_is_not_added() {
    let mut group = Observed::new(0, 0, 1);
    let stranger = Member::new(NODES - 1).unwrap();
    group.cluster.identities[stranger.index()].group += 1;
    group.cluster.wanted_members = MemberSet::first(NODES);
    group.start_crashed_nodes();
    group.run(200);
    let leader = group.leader();
    let event = Event::WrongGroup(group.cluster.identities[leader.index()].address);
    assert!(group.cluster.events.contains(&(stranger, event)));
    assert_eq!(members(&group.cluster.nodes[&leader].state), FIRST_MEMBERS);
}

#[test]
fn a_lost_frame_costs_no_snapshot() {
    for seed in 0..u64::from(cases!(4_u32)) {
        // A hole lasts only if its retransmission is lost too, which takes a high rate of loss.
        let mut group = Observed::new(0, 5, seed);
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
    assert!(nodes.any(|node| members(&node.state) == FIRST_MEMBERS));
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

#[test]
fn a_source_forgets_a_transfer_whose_receiver_has_died() {
    let mut group = Observed::new(20_000, 0, 1);
    group.keep_follower_away(2_500);
    let request = |cluster: &Cluster| {
        let mut packets = cluster.network.iter();
        packets
            .find(|(.., packet)| matches!(packet, Packet::Request(Request::Chunk { .. })))
            .cloned()
    };
    group.run_until(|cluster| request(cluster).is_some());
    let request = request(&group.cluster).unwrap();
    group.cluster.crash(MemberSet::single(request.0));

    for (silence, is_forgotten) in [(100, false), (600, true)] {
        group.run(silence);
        group.cluster.network.push(request.clone());
        group.step();
        let mut packets = group.cluster.network.iter();
        let begins_again = packets
            .any(|(.., packet)| matches!(packet, Packet::Reply(_, Reply::Chunk { offset: 0, .. })));
        assert_eq!(begins_again, is_forgotten);
    }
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
