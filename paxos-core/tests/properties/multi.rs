//! Simulates Multi-Paxos with lost, duplicated and reordered frames, and crashes between any two
//! steps.

use std::collections::BTreeSet;
use std::rc::Rc;

use clocks::{BufferTooSmall, Canonical, DecodeError, Duration, Instant, Jitter};
use paxos_core::multi::{
    Entry, Multi, ReadState, ReadTicket, Recovered, Role, Slot, Survey, SurveyTicket,
};
use quorum::systems::{ReadWrite, Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{first_config, member, replayed};

const WINDOW: usize = 8;
type Node = Multi<u32, Threshold, Threshold, 5, WINDOW>;

struct Host {
    node: Node,
    /// The records that were written and synced.
    journal: Vec<Vec<u8>>,
    /// The state of the application, which keeps all commands, as if each were durable at once.
    applied: Vec<Entry<u32>>,
    /// The end of a snapshot that waits for its compaction.
    snapshot: Option<Slot>,
    survey: Survey,
    /// A pending read, and the most slots that any member had applied when it started.
    read: Option<(Read, usize)>,
}

/// A read at the leader, or a quorum read.
#[derive(Clone, Copy)]
enum Read {
    Led(ReadTicket),
    Surveyed(SurveyTicket),
}

const LEASE: Duration = Duration::from_millis(300);

struct Simulation {
    hosts: Vec<Host>,
    rule: ReadWrite<Threshold, Threshold>,
    network: Vec<(Member, Member, Vec<u8>)>,
    random: Jitter,
    now: Instant,
    commands: u32,
    decided: Vec<Entry<u32>>,
    /// How many reads were answered: by a leader, by a survey, under a lease.
    reads: [u32; 3],
    /// Whether leaders are lent time.
    has_leases: bool,
    is_proposing: bool,
    /// Whether members compact only as `snapshot_due` and `can_compact` say, or at random.
    follows_advice: bool,
    advised_compactions: u32,
}

impl Simulation {
    fn new(count: usize, promise: usize, seed: u64) -> Self {
        let rule = read_write(MemberSet::first(count), promise, count + 1 - promise);
        let mut sim = Self {
            hosts: Vec::new(),
            rule: rule.expect("the quorums intersect"),
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
            commands: 0,
            decided: Vec::new(),
            reads: [0; 3],
            has_leases: seed.is_multiple_of(10),
            is_proposing: true,
            follows_advice: false,
            advised_compactions: 0,
        };
        for index in 0..count {
            let node = sim.started(index, &[], 0);
            sim.hosts.push(Host {
                node,
                survey: Survey::new(sim.random.next_u64()),
                journal: Vec::new(),
                applied: Vec::new(),
                snapshot: None,
                read: None,
            });
        }
        sim
    }

    fn started(&mut self, index: usize, journal: &[Vec<u8>], applied: usize) -> Node {
        let config = first_config(member(index), self.rule, Duration::from_millis(150));
        let recovered = replayed(journal);
        let seed = self.random.next_u64();
        let applied = Slot::new(applied as u64);
        let node = Node::restore(config, recovered, applied, 0, seed, self.now);
        let node = node.expect("a valid state");
        if self.has_leases {
            node.with_lease(self.now, LEASE, 0)
        } else {
            node
        }
    }

    fn persist(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if let Some(write) = host.node.poll_persist() {
            let mut buffer = [0; Recovered::<u32, WINDOW>::RECORD_BYTES_MAX];
            let record = write.record(&mut buffer).expect("room").to_vec();
            let ticket = write.into_ticket();
            host.journal.push(record);
            let done = host.node.handle_persisted(self.now, &ticket);
            done.expect("its own ticket");
        }
    }

    fn send(&mut self, index: usize) {
        let mut buffer = [0; 64];
        let Host { node, survey, .. } = &mut self.hosts[index];
        let asked = survey.poll_frame(&mut buffer, node).expect("room");
        if let Some(frame) = asked {
            let (to, bytes) = (frame.to, frame.bytes.to_vec());
            self.network.push((member(index), to, bytes));
            return;
        }
        let frame = node.poll_frame(&mut buffer);
        if let Some(frame) = frame.expect("room") {
            let (to, bytes) = (frame.to, frame.bytes.to_vec());
            self.network.push((member(index), to, bytes));
        }
    }

    fn apply(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        while let Some(chosen) = host.node.poll_chosen() {
            assert_eq!(
                chosen.slot.number(),
                host.applied.len() as u64,
                "once, in order"
            );
            match self.decided.get(host.applied.len()) {
                Some(decided) => {
                    assert_eq!(decided, chosen.entry, "two entries were chosen in one slot")
                }
                None => self.decided.push(*chosen.entry),
            }
            host.applied.push(*chosen.entry);
        }
        let applied = Slot::new(host.applied.len() as u64);
        if self.follows_advice {
            host.snapshot = host.snapshot.or(host.node.snapshot_due());
            if let Some(slot) = host.snapshot.take_if(|slot| host.node.can_compact(*slot)) {
                assert!(slot <= applied, "a snapshot of slots that are not applied");
                host.node.compact(slot);
                self.advised_compactions += 1;
            }
        } else if self.random.below(3) == 0 {
            host.node.compact(applied);
        }
    }

    /// Makes this member the leader.
    fn lead(&mut self, index: usize) {
        for step in 0..20_000 {
            if self.hosts[index].node.role() == Role::Leader {
                return;
            }
            if step % 1_000 == 0 {
                for host in &mut self.hosts {
                    host.node.resign();
                }
                self.hosts[index].node.campaign(self.now);
            }
            self.step(true);
        }
        panic!("it does not become the leader");
    }

    fn read(&mut self, index: usize) {
        let known = self.decided.len();
        let host = &mut self.hosts[index];
        if host.node.is_fresh(self.now) && waived(&host.node).is_none() {
            assert!(host.applied.len() >= known, "a stale lease read");
            self.reads[2] += 1;
        }
        let Some((read, before)) = &mut host.read else {
            let asked = host.node.read().ok().map(Read::Led);
            let read = asked.filter(|_| self.random.below(2) == 0);
            let read =
                read.unwrap_or_else(|| Read::Surveyed(host.survey.read(self.now, &host.node)));
            host.read = Some((read, known));
            return;
        };
        let (state, way) = match read {
            Read::Led(ticket) => (host.node.read_state(ticket), 0),
            Read::Surveyed(ticket) => (host.survey.read_state(ticket, &host.node), 1),
        };
        match state {
            ReadState::Pending => return,
            ReadState::Lost => {}
            ReadState::Ready => {
                assert!(host.applied.len() >= *before, "a stale read");
                self.reads[way] += 1;
            }
        }
        host.read = None;
    }

    /// Copies a snapshot to the member that needs one.
    fn transfer(&mut self, index: usize) {
        if let Some(from) = self.hosts[index].node.ahead() {
            self.copy_state(from.index(), index);
        }
        if let Some(to) = self.hosts[index].node.lagging().iter().next() {
            self.copy_state(index, to.index());
        }
    }

    fn copy_state(&mut self, from: usize, to: usize) {
        let state = self.hosts[from].applied.clone();
        let host = &mut self.hosts[to];
        if host.applied.len() < state.len() {
            host.node.install(Slot::new(state.len() as u64));
            host.applied = state;
        }
    }

    fn step(&mut self, is_fault_free: bool) {
        let index = self.random.below(self.hosts.len() as u64) as usize;
        match self.random.below(if is_fault_free { 19 } else { 21 }) {
            0..=2 => self.persist(index),
            3..=5 => self.send(index),
            6..=11 if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, to, bytes) = match self.random.below(8) {
                    0 => self.network[position].clone(),
                    _ => self.network.swap_remove(position),
                };
                if is_fault_free || self.random.below(6) > 0 {
                    let host = &mut self.hosts[to.index()];
                    host.survey.handle_frame(self.now, from, &bytes, &host.node);
                    let handled = host.node.handle_frame(self.now, from, &bytes);
                    handled.expect("a valid message");
                }
            }
            6..=12 => {
                self.now = self.now.saturating_add(Duration::from_millis(1));
                for host in &mut self.hosts {
                    host.node.fail_over(self.now);
                    host.node.handle_timeout(self.now);
                    host.survey.handle_timeout(self.now, &mut host.node);
                }
            }
            13..=14 => self.apply(index),
            15 if !is_fault_free && self.now.as_micros().is_multiple_of(3_000) => {
                // False evidence that the leader is down.
                for Host { node, .. } in &mut self.hosts {
                    if let Some(leader) = node.leader() {
                        node.handle_peer_down(self.now, leader, waived(node));
                    }
                }
            }
            15 => self.transfer(index),
            16 => self.read(index),
            17..=18 => {
                if self.is_proposing && self.hosts[index].node.propose(self.commands).is_ok() {
                    self.commands += 1;
                }
            }
            19 => {
                self.hosts[index].node.campaign(self.now);
            }
            _ => {
                let journal = self.hosts[index].journal.clone();
                let applied = self.hosts[index].applied.len();
                self.hosts[index].node = self.started(index, &journal, applied);
                self.hosts[index].survey = Survey::new(self.random.next_u64());
                self.hosts[index].read = None;
            }
        }
    }
}

/// The node's ballot, if its leader serves no lease reads in it.
fn waived(node: &Node) -> Option<paxos_core::Ballot> {
    node.ballot().filter(|it| it.round().is_multiple_of(3))
}

fn converged(seed: u64) -> Simulation {
    let count = 1 + seed as usize % 5;
    let promise = 1 + seed as usize / 5 % count;
    let mut sim = Simulation::new(count, promise, seed);
    // Long enough for leases to end.
    let steps = if sim.has_leases { 12_000 } else { 1_500 };
    for _ in 0..steps {
        sim.step(false);
    }
    // After the faults, commands are decided.
    (0..1_000).for_each(|_| sim.step(true));
    run_until(&mut sim, seed, |sim| sim.decided.len() > 10);
    catch_up(&mut sim, seed);
    sim
}

#[test]
fn group_that_compacts_only_as_advised_outlives_faults_and_many_windows() {
    for seed in 0..100 {
        let count = 1 + seed as usize % 5;
        let mut sim = Simulation::new(count, 1 + seed as usize / 5 % count, seed);
        sim.follows_advice = true;
        for _ in 0..3 {
            (0..1_000).for_each(|_| sim.step(false));
            (0..1_000).for_each(|_| sim.step(true));
        }
        sim.advised_compactions = 0;
        run_until(&mut sim, seed, |sim| {
            sim.decided.len() > 5 * WINDOW && sim.advised_compactions > 10
        });
        catch_up(&mut sim, seed);
    }
}

/// Ends the proposals, because a leader that is a write quorum alone can stay ahead of its
/// followers for as long as they arrive. Then every member has to catch up.
fn catch_up(sim: &mut Simulation, seed: u64) {
    sim.is_proposing = false;
    run_until(sim, seed, |sim| {
        (sim.hosts.iter()).all(|host| host.applied.len() == sim.decided.len())
    });
}

fn run_until(sim: &mut Simulation, seed: u64, is_done: fn(&Simulation) -> bool) {
    for _ in 0..200_000 {
        if is_done(sim) {
            return;
        }
        sim.step(true);
    }
    let nodes = sim.hosts.iter().map(|host| &host.node);
    panic!("seed {seed}: no progress: {:#?}", nodes.collect::<Vec<_>>());
}

#[test]
fn followers_catch_up_with_a_leader_that_is_a_write_quorum_alone() {
    let mut sim = Simulation::new(5, 5, 1);
    sim.lead(0);
    // The leader decides alone, and its frames pile up in the network.
    for _ in 0..1_000 {
        sim.commands += u32::from(sim.hosts[0].node.propose(sim.commands).is_ok());
        sim.persist(0);
        sim.send(0);
        sim.apply(0);
    }
    let is_behind = |host: &Host| host.applied.len() + WINDOW < sim.decided.len();
    assert!(sim.hosts[1..].iter().all(is_behind));

    let commands = sim.commands;
    catch_up(&mut sim, 1);
    assert!(sim.hosts.iter().all(|host| host.applied == sim.decided));
    assert_eq!(sim.commands, commands, "they chased further commands");
}

#[slow]
#[test]
fn all_members_apply_the_same_entries_under_faults() {
    let (mut most, mut reads) = (0, [0; 3]);
    for seed in harness::soak::seeds(0..2_000) {
        let sim = converged(seed);
        let commands = sim.decided.iter().filter_map(|entry| match entry {
            Entry::Command(command) => Some(*command),
            Entry::Noop | Entry::Stop(_) => None,
        });
        let distinct: BTreeSet<u32> = commands.clone().collect();
        assert_eq!(distinct.len(), commands.count(), "a command came twice");
        most = most.max(distinct.len());
        for (all, reads) in reads.iter_mut().zip(sim.reads) {
            *all += reads;
        }
    }
    let is_enough = most > 50 && reads.iter().all(|reads| *reads > 500);
    assert!(is_enough, "only {most} commands, {reads:?} reads");
}

/// A value that owns heap memory, like those of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Shared(Rc<u32>);

impl Canonical for Shared {
    const LEN_MAX: usize = 4;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        u32::take(bytes).map(|(number, rest)| (Self(Rc::new(number)), rest))
    }
}

#[test]
fn compaction_frees_the_values() {
    let config = first_config(
        member(0),
        read_write(MemberSet::first(1), 1, 1).expect("the quorums intersect"),
        Duration::from_millis(150),
    );
    let blank = Recovered::blank();
    let restored = Multi::restore(config, blank, Slot::ZERO, 0, 7, Instant::ZERO);
    let mut node: Multi<Shared, Threshold, Threshold, 1, WINDOW> = restored.expect("a valid state");
    let persist = |node: &mut Multi<Shared, Threshold, Threshold, 1, WINDOW>| {
        while let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            let done = node.handle_persisted(Instant::ZERO, &ticket);
            done.expect("its own ticket");
        }
    };
    node.campaign(Instant::ZERO);
    persist(&mut node);
    let value = Shared(Rc::new(1));
    let slot = node.propose(value.clone()).expect("it leads alone");
    assert_eq!(node.window(), Slot::ZERO..slot.plus(1));
    persist(&mut node);
    assert!(node.poll_chosen().is_some());
    assert_eq!(Rc::strong_count(&value.0), 2);
    assert_eq!(node.compact(slot.plus(1)), slot.plus(1));
    assert_eq!(Rc::strong_count(&value.0), 1);
}

#[test]
fn a_record_with_a_damaged_end_changes_nothing() {
    let mut sim = Simulation::new(1, 1, 7);
    let node = &mut sim.hosts[0].node;
    node.campaign(Instant::ZERO);
    sim.persist(0);
    for command in 0..3 {
        sim.hosts[0].node.propose(command).expect("it leads");
    }
    sim.persist(0);
    let [first, second] = &sim.hosts[0].journal[..] else {
        panic!("two writes");
    };
    let mut recovered = Recovered::<u32, WINDOW>::blank();
    recovered.replay(first).expect("its own record");
    let before = format!("{recovered:?}");
    assert!(recovered.replay(&second[..second.len() - 1]).is_err());
    assert_eq!(format!("{recovered:?}"), before);
    recovered.replay(second).expect("its own record");
    assert_ne!(format!("{recovered:?}"), before);
}

#[test]
fn frames_for_a_member_that_is_not_ready_stay_pending() {
    let mut sim = Simulation::new(3, 2, 7);
    sim.lead(0);
    let [ready, gone] = [1, 2].map(|index| MemberSet::single(member(index)));
    let drain = |node: &mut Node, ready| {
        let mut buffer = [0; 64];
        let mut recipients = MemberSet::EMPTY;
        while let Some(frame) = node.poll_short_frame_to(ready, &mut buffer).expect("room") {
            recipients.insert(frame.to);
        }
        recipients
    };
    drain(&mut sim.hosts[0].node, ready.union(gone));
    sim.hosts[0].node.propose(1_000_000).expect("it leads");
    let node = &mut sim.hosts[0].node;
    assert_eq!(drain(node, ready), ready);
    assert_eq!(drain(node, ready), MemberSet::EMPTY);
    assert_eq!(drain(node, gone), gone);
}

#[test]
fn a_vote_is_acknowledged_as_soon_as_it_is_durable() {
    let mut sim = Simulation::new(3, 2, 7);
    sim.lead(0);
    // No time passes from here on, and a write ends only after the frames that came before it are
    // answered.
    let deliver = |sim: &mut Simulation| {
        for index in 0..3 {
            for _ in 0..9 {
                sim.send(index);
            }
        }
        for (from, to, bytes) in core::mem::take(&mut sim.network) {
            let handled = sim.hosts[to.index()]
                .node
                .handle_frame(sim.now, from, &bytes);
            handled.expect("a valid message");
        }
    };
    for _ in 0..9 {
        deliver(&mut sim);
        (0..3).for_each(|index| sim.persist(index));
    }
    let slot = sim.hosts[0].node.propose(1_000_000);
    let slot = slot.expect("it leads");
    deliver(&mut sim);
    deliver(&mut sim);
    (0..3).for_each(|index| sim.persist(index));
    deliver(&mut sim);
    assert_eq!(sim.hosts[0].node.chosen(), slot.plus(1));
}

#[test]
fn a_new_leader_is_not_deposed_by_a_round_that_began_before_it() {
    for seed in 0..20 {
        let mut sim = Simulation::new(3, 2, seed);
        sim.lead(0);
        for _ in 0..3_000 {
            sim.step(true);
        }
        sim.lead(1);
        for _ in 0..6_000 {
            sim.step(true);
            assert_eq!(sim.hosts[1].node.role(), Role::Leader, "seed {seed}");
        }
    }
}
