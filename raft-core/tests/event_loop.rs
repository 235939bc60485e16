//! The code of `examples/event_loop`, under steady writes, lost frames and power cuts.

#[path = "../examples/event_loop/cluster.rs"]
mod cluster;
#[path = "../examples/event_loop/node.rs"]
mod node;
#[path = "../examples/event_loop/storage.rs"]
mod storage;

use std::collections::BTreeMap;

use clocks::{Duration, Jitter};
use node::{Origin, Output, StateMachine};
use node_io::testing::{Fault, SimulatedDirectory};
use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{Change, DropReason, Event, GroupId, wire};

const ONE: NodeId = NodeId::new(1);
const TWO: NodeId = NodeId::new(2);
const THREE: NodeId = NodeId::new(3);
const FOUR: NodeId = NodeId::new(4);

/// The example's cluster on simulated disks. A step is 5 ms, and the window holds the commands of
/// about 100 steps.
struct Group {
    cluster: cluster::Cluster<SimulatedDirectory>,
    disks: BTreeMap<NodeId, SimulatedDirectory>,
    /// How much longer the frames to a node take, in milliseconds.
    delays: BTreeMap<NodeId, u64>,
    /// How many first chunks of a snapshot were sent.
    transfers: u32,
}

impl Group {
    /// Three voters, led by node 1.
    fn new(seed: u64) -> Self {
        let disks = [ONE, TWO, THREE, FOUR].map(|id| (id, SimulatedDirectory::new()));
        let disks = BTreeMap::from(disks);
        let mut group = Group {
            cluster: cluster::Cluster::bootstrap(ONE, disks[&ONE].clone(), seed).unwrap(),
            disks,
            delays: BTreeMap::new(),
            transfers: 0,
        };
        for id in [TWO, THREE] {
            group.start(id);
            group.cluster.add_voter(id).unwrap();
        }
        group
    }

    fn start(&mut self, id: NodeId) {
        self.cluster.start(id, self.disks[&id].clone()).unwrap();
    }

    fn step(&mut self) -> node::Result {
        self.cluster.step()?;
        let now = self.cluster.now;
        let network = self.cluster.network.iter_mut();
        for frame in network.filter(|frame| frame.arrival == now) {
            let delay = self.delays.get(&frame.to).copied().unwrap_or(0);
            frame.arrival = now.saturating_add(Duration::from_millis(5 + delay));
            self.transfers += u32::from(is_first_chunk(&frame.bytes));
        }
        Ok(())
    }

    fn run(&mut self, steps: u32) {
        (0..steps).for_each(|_| self.step().unwrap());
    }

    /// Runs, and checks that the commands of all but the last steps are acknowledged.
    fn run_without_refusals(&mut self, steps: u32) {
        let before = self.cluster.acknowledged.len();
        self.run(steps);
        let expected = (steps - 2) * self.cluster.commands_per_step;
        assert!(self.cluster.acknowledged.len() - before >= expected as usize);
    }

    fn lag(&self, id: NodeId) -> u64 {
        let delivered = |id| self.cluster.nodes[&id].raft.delivered();
        delivered(ONE).since(delivered(id))
    }

    fn stranded(&self) -> Option<NodeId> {
        self.cluster.nodes[&ONE].raft.stranded_member()
    }

    /// Node 3 has just returned and needs a snapshot. Each chunk takes `delay_ms` longer.
    fn with_returned_voter(delay_ms: u64) -> Self {
        let mut group = Group::new(1);
        group.cluster.crash(THREE);
        group.run(150);
        group.transfers = 0;
        group.delays.insert(THREE, delay_ms);
        group.start(THREE);
        group
    }
}

fn is_first_chunk(frame: &[u8]) -> bool {
    let body = wire::decode(frame).map(|message| message.body);
    matches!(body, Ok(Body::Chunk(chunk)) if chunk.offset == 0)
}

#[test]
fn restart_refuses_to_bootstrap() {
    let mut group = Group::new(1);
    group.cluster.crash(ONE);
    let again = cluster::Cluster::bootstrap(ONE, group.disks[&ONE].clone(), 2);
    let error = again.err().unwrap().to_string();
    assert!(error.contains("without bootstrapping"), "{error}");
    let disk = group.disks[&ONE].clone();
    group.cluster.start_as(ONE, Origin::Restart, disk).unwrap();
    group.cluster.verify().unwrap();
}

#[test]
fn restart_refuses_a_wiped_disk() {
    let mut cluster = Group::new(1).cluster;
    let restarted = cluster.start_as(ONE, Origin::Restart, SimulatedDirectory::new());
    assert!(restarted.unwrap_err().is::<node::EmptyStorage>());
}

#[test]
fn node_of_another_group_reports_it() {
    let mut group = Group::new(1);
    let (origin, disk) = (Origin::Join(GroupId::new(7)), SimulatedDirectory::new());
    group.cluster.start_as(FOUR, origin, disk).unwrap();
    let (now, identity) = (
        group.cluster.now,
        group.cluster.nodes[&FOUR].raft.identity(),
    );
    let leader = group.cluster.leader().unwrap();
    assert_eq!(leader.add_voter(now, identity), Ok(false));
    group.run(40);
    let dropped = Event::Dropped {
        from: ONE,
        reason: DropReason::WrongGroup,
        count: 1,
    };
    assert!(group.cluster.events.contains(&(FOUR, dropped)));
}

/// A frame carries the number of syncs that it has waited for, one after the other. The second
/// write arrives with the acknowledgements of the first, and must not delay the answer to that.
#[test]
fn write_waits_for_one_sync() {
    let mut group = Group::new(1);
    group.cluster.verify().unwrap();
    group.run(5);
    let Group { cluster, disks, .. } = &mut group;
    let now = cluster.now;
    let mut syncs = BTreeMap::from([ONE, TWO, THREE].map(|id| (id, 0)));
    let (mut frames, mut answers) = (Vec::<(NodeId, NodeId, Vec<u8>, u32)>::new(), Vec::new());

    for id in [ONE, TWO, THREE].repeat(2).into_iter().chain([ONE]) {
        let (node, disk) = (cluster.nodes.get_mut(&id).unwrap(), &disks[&id]);
        let mut before = syncs[&id];
        for (from, _, frame, waited) in frames.extract_if(.., |frame| frame.1 == id) {
            node.handle_frame(now, from, &frame).unwrap();
            before = before.max(waited);
        }
        if id == ONE {
            node.propose(&[0; 8]).unwrap();
        }
        let operations = disk.operations();
        // An append to the journal is one write and one sync.
        let waited = || before + (disk.operations() - operations).div_ceil(2) as u32;
        node.turn(now, &mut |output| match output {
            Output::Send(to, frame) => frames.push((id, to, frame.to_vec(), waited())),
            Output::Applied(..) => answers.push(waited()),
            _ => {}
        })
        .unwrap();
        syncs.insert(id, waited());
    }
    assert_eq!(answers, [1, 2]);
}

/// In the idle group, a voter is dead that has the whole log.
#[test]
fn leader_hands_over_before_it_is_removed() {
    for (seed, dead) in [(1, None), (2, Some(TWO)), (3, Some(FOUR))] {
        let mut group = Group::new(seed);
        group.start(FOUR);
        group.cluster.add_voter(FOUR).unwrap();
        if let Some(dead) = dead {
            group.cluster.verify().unwrap();
            group.cluster.crash(dead);
            group.run(50);
        }
        let began = group.cluster.now;
        group.cluster.remove(ONE).unwrap();
        group.cluster.commands_per_step = 1;
        group.cluster.write(1).unwrap();
        // The shortest election timeout is 500 ms.
        let took = group.cluster.now.saturating_since(began);
        assert!(took < Duration::from_millis(200), "seed {seed}: {took:?}");
        group.cluster.verify().unwrap();
    }
}

/// The cluster checks each answer.
#[cfg(feature = "reads")]
#[test]
fn read_at_a_lagging_follower_sees_every_acknowledged_write() {
    let mut group = Group::new(1);
    group.delays.insert(THREE, 50);
    group.cluster.reader = Some(THREE);
    group.run(100);
    assert!(group.lag(THREE) > 20 && group.cluster.reads_answered > 20);
}

#[test]
fn lost_frame_costs_a_distant_voter_no_snapshot() {
    let mut group = Group::new(1);
    group.delays.insert(THREE, 10);
    group.cluster.loss_percent = 2;
    group.cluster.commands_per_step = 2;
    group.run(2_000);
    assert!(group.cluster.nodes[&ONE].raft.base().index.value() > 3_500);
    assert_eq!(group.transfers, 0);
    group.cluster.verify().unwrap();
}

/// The transfer takes longer than the commands that fill half of the window.
#[test]
fn voter_catches_up_while_writes_go_on() {
    let mut group = Group::with_returned_voter(30);
    group.run_without_refusals(250);
    assert!(group.transfers > 0);
    assert!(group.lag(THREE) < 60, "{}", group.lag(THREE));
    assert_eq!(group.stranded(), None);
    group.cluster.verify().unwrap();
}

#[test]
fn stranded_voter_is_reported_and_catches_up_in_a_pause() {
    let mut group = Group::with_returned_voter(100);
    group.run_without_refusals(100);
    assert_eq!(group.stranded(), None, "the first transfer proves nothing");
    group.run_without_refusals(250);
    assert_eq!(group.stranded(), Some(THREE));
    assert_eq!(group.cluster.alarms.first(), Some(&THREE));

    for _ in 0..600 {
        group.cluster.commands_per_step = u32::from(group.stranded().is_none());
        group.run(1);
    }
    assert_eq!(group.stranded(), None);
    assert!(group.lag(THREE) < 60, "{}", group.lag(THREE));
}

#[test]
fn dead_voter_is_not_reported_as_stranded() {
    let mut group = Group::with_returned_voter(100);
    group.run(350);
    assert_eq!(group.stranded(), Some(THREE));
    group.cluster.crash(THREE);
    group.run_without_refusals(150);
    assert_eq!(group.stranded(), None);
}

#[test]
fn damaged_snapshot_is_sent_again() {
    let mut group = Group::with_returned_voter(0);
    for _ in 0..100 {
        if group.transfers == 0 {
            group.run(1);
        }
    }
    let mut frames = group.cluster.network.iter_mut();
    let chunk = frames.find(|frame| is_first_chunk(&frame.bytes)).unwrap();
    *chunk.bytes.last_mut().unwrap() ^= 1;
    group.run(100);
    assert_eq!(group.transfers, 2);
    group.cluster.verify().unwrap();
}

#[test]
fn transfer_right_after_a_change_of_voters_elects_its_target() {
    let promote = Change::Promote(FOUR);
    let cases: [(&[Change], NodeId); 4] = [
        (&[promote], FOUR),
        (&[promote], TWO),
        (&[promote, Change::Remove(ONE)], FOUR),
        (&[Change::Remove(THREE)], TWO),
    ];
    for seed in 0..40 {
        let (changes, target) = cases[seed as usize % cases.len()];
        let mut group = Group::new(seed);
        group.cluster.commands_per_step = 0;
        group.start(FOUR);
        let learner = group.cluster.nodes[&FOUR].raft.identity();
        let now = group.cluster.now;
        let leader = group.cluster.leader().unwrap();
        assert_eq!(leader.add_voter(now, learner), Ok(false));
        let mut random = Jitter::new(seed);
        group.delays = [ONE, TWO, THREE, FOUR]
            .map(|id| (id, 5 * random.below(4)))
            .into();
        group.run(100);

        let now = group.cluster.now;
        let raft = &mut group.cluster.leader().unwrap().raft;
        raft.change(now, changes).unwrap();
        raft.transfer(now, target).unwrap();
        group.run(60);
        assert!(group.cluster.nodes[&target].raft.is_leader(), "seed {seed}");
    }
}

/// Returns how many power cuts hit a write, and how many snapshot transfers began.
fn run_with_faults(seed: u64) -> (u32, u32) {
    println!("replay: run_with_faults({seed})");
    let mut random = Jitter::new(seed);
    let mut group = Group::new(seed);
    group.cluster.loss_percent = random.below(6);
    group.cluster.commands_per_step = 3;
    let mut torn_writes = 0;

    for _ in 0..5 {
        let victim = NodeId::new(1 + random.below(3));
        let disk = group.disks[&victim].clone();
        match random.below(5) {
            0 | 1 => {
                disk.inject(random.below(200), Fault::PowerCut);
                torn_writes += u32::from((0..400).any(|_| group.step().is_err()));
                group.cluster.crash(victim);
                disk.power_cycle(random.next_u64());
                group.run(random.below(300) as u32);
                group.start(victim);
            }
            2 => {
                for id in [ONE, TWO, THREE] {
                    group.cluster.crash(id);
                    group.disks[&id].power_cycle(random.next_u64());
                    group.start(id);
                }
            }
            3 => {
                // The node hears nothing for a while, and later gets the frames out of order.
                group.delays.insert(victim, 1_500);
                group.run(250);
                group.delays.clear();
            }
            _ => {
                group.cluster.crash(victim);
                group.cluster.remove(victim).unwrap();
                group.disks.insert(victim, SimulatedDirectory::new());
                group.start(victim);
                group.cluster.add_voter(victim).unwrap();
            }
        }
        group.run(40);
        group.cluster.write(20).unwrap();
        group.cluster.catch_up(victim).unwrap();
    }
    group.cluster.verify().unwrap();
    (torn_writes, group.transfers)
}

fn check_faults(seeds: impl Iterator<Item = u64>) {
    let (torn_writes, transfers): (Vec<_>, Vec<_>) = seeds.map(run_with_faults).unzip();
    assert!(torn_writes.iter().any(|count| *count > 0));
    assert!(transfers.iter().any(|count| *count > 0));
}

#[test]
fn acknowledged_writes_survive_faults() {
    check_faults(0..2);
}

#[slow]
#[test]
fn acknowledged_writes_survive_faults_with_more_seeds() {
    check_faults(harness::soak::seeds(2..40));
}

#[test]
fn check_notices_disks_that_lose_synced_writes() {
    let mut group = Group::new(1);
    let older = [ONE, TWO, THREE].map(|id| (id, group.disks[&id].fork()));
    group.cluster.write(50).unwrap();
    group.cluster.network.clear();
    for (id, disk) in older {
        group.cluster.crash(id);
        group.cluster.start(id, disk).unwrap();
    }
    let error = group.cluster.verify().unwrap_err();
    assert!(error.to_string().ends_with("was lost"), "{error}");
}

#[test]
fn check_notices_a_repeated_command() {
    let mut group = Group::new(1);
    group.cluster.verify().unwrap();
    let differ = "the histories differ";
    for (id, expected) in [
        (ONE, differ),
        (TWO, differ),
        (THREE, "a command was applied twice"),
    ] {
        group
            .cluster
            .nodes
            .get_mut(&id)
            .unwrap()
            .state
            .apply(&[0; 8])
            .unwrap();
        assert_eq!(group.cluster.verify().unwrap_err().to_string(), expected);
    }
}

#[test]
fn node_stops_when_a_leader_contradicts_its_committed_entries() {
    // The same seed gives the same history, so the others' disks are older copies of this group's.
    let mut later = Group::new(1);
    later.cluster.write(50).unwrap();
    let mut group = Group::new(1);
    group.cluster.crash(ONE);
    group.cluster.write(100).unwrap();

    group.disks.insert(ONE, later.disks[&ONE].clone());
    drop(later);
    group.start(ONE);
    let error = (0..1_000)
        .find_map(|_| group.step().err())
        .expect("the node stops");
    assert!(error.to_string().contains("an older copy"), "{error}");
}
